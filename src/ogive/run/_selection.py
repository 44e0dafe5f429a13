"""The scenes that runs, regions and the explorer take from a source, by the same two rules.

Scenes whose reader pays are left out, unless the user has agreed. And where a source holds several products of an
acquisition, a run stays with the one that it knows, or else takes the best. The others are its fallbacks
(`_fallbacks.py`). An acquisition of which `search.leave_out` names a product is left out whole.
"""

import logging
from collections import defaultdict
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any

import pystac

from ..core._advice import advise
from ..core._files import expand_home
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._runtime.words import format_count
from ..errors import ItemError, SearchError
from ..scenes import _acquisitions, _assets, sensors
from ..scenes._query import NarrowedSource, Needs
from ..scenes._remote import endpoints, signing
from ..scenes._remote.payment import costs_money
from .config import RunConfig

log = logging.getLogger("ogive")

UNPAID = "in a bucket whose reader pays; to agree, set AWS_REQUEST_PAYER=requester"
NOTES = "ogive:notes"
"""Key in the `extra_fields` of the scenes of a run: the warnings about payment, if there are any."""
FREE_SCENES_FIX = advise('for free Landsat and Sentinel-2 L2A, set {source="planetary-computer"}')


class FoundScenes(pystac.ItemCollection):
    """The scenes of a run. `fallbacks` has the other products of their acquisitions, as in `Selection`."""

    fallbacks: Mapping[str, Sequence[pystac.Item]] = MappingProxyType({})


@dataclass
class Selection:
    """The choice of a run among the scenes of a source.

    Parameters
    ----------
    config : RunConfig
    source : as in `search`
    known : set of str
        The ids of the scenes that the run has used so far.
    is_resumed : bool
        The run must get its pairs again. If it has used none of an archive's further collections, they stay out.
    max_cloud : float, optional
        Scenes that state more cloud are left out [percent].
    left_out : dict
        Ids of scenes by the reason why they are not used; filled by the searches.
    fallbacks : dict
        The products that may replace a chosen one, by its id, the best first; filled by the searches.
    """

    config: RunConfig
    source: Any
    known: Set[str] = frozenset()
    is_resumed: bool = False
    max_cloud: float | None = None
    left_out: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    fallbacks: dict[str, list[pystac.Item]] = field(default_factory=dict)

    def narrow(self, bands: tuple[str, ...] | None = None) -> NarrowedSource:
        """Return the source to search; see `Needs` for the bands."""
        needs = Needs(self._list_unpaid_sensors(), self.max_cloud, bands, self._select, self._choose)
        return NarrowedSource(expand_home(self.source), needs)

    def collect(self, scenes: list[pystac.Item]) -> FoundScenes:
        """Return the chosen scenes with their fallbacks and their notes, which are also logged.

        To lack a sensor that nobody has asked for is no reason for a warning.
        """
        unsearched = self.describe_unsearched()
        for note in (notes := self.list_warnings(scenes)):
            log.log(logging.INFO if note in unsearched else logging.WARNING, "%s", note)
        found = FoundScenes(scenes, extra_fields={NOTES: notes} if notes else {}, clone_items=False)
        found.fallbacks = self.fallbacks
        return found

    def describe_unsearched(self) -> list[str]:
        """Name the sensors that the archive is not asked for."""
        return [
            f"{name} is left out: it is free in planetary-computer, but here it is {UNPAID}"
            for name in self._list_unpaid_sensors()
        ]

    def list_warnings(self, scenes: list[pystac.Item]) -> list[str]:
        """Say what was left out for want of payment, and how many of the chosen scenes are paid for."""
        warnings = self.describe_unsearched()
        if count := len(self.left_out.get(UNPAID, ())):
            warnings.append(
                f"{format_count(count, 'scene is left out: it is', 'scenes are left out: they are')} {UNPAID}"
            )
        if count := sum(is_billed(item, self.config) for item in scenes):
            warnings.append(f"reading {format_count(count, 'scene')} bills your AWS account")
        return warnings

    def refuse_unpaid(self, empty: SearchError) -> None:
        """Raise a SearchError that names payment, if that may be why a search was empty."""
        if warnings := self.list_warnings([]):
            fix = FREE_SCENES_FIX if UNPAID in self.left_out else empty.fix
            value = "; ".join([str(empty.value), *warnings])
            raise SearchError(empty.what, rule="no free scene is left", value=value, fix=fix) from None

    def _list_unpaid_sensors(self) -> tuple[str, ...]:
        endpoint = endpoints.find_endpoint(self.source)
        if endpoint is None or self.config.search.sensor is not None:
            return ()
        sign = signing.signer(self.config.cube.sign or endpoint.signer or "none")
        return tuple(name for name, bucket in endpoint.paid.items() if signing.needs_payment_consent(bucket, sign))

    def _select(self, items: list[pystac.Item]) -> list[pystac.Item]:
        if self.is_resumed and self.known and (endpoint := endpoints.find_endpoint(self.source)):
            unused = set(endpoint.further) - {item.collection_id for item in items if item.id in self.known}
            items = [item for item in items if item.collection_id not in unused]
        selected = []
        for item in items:
            with wrap_parse_errors(f"item {item.id!r:.80}"):
                if self.max_cloud is not None and sensors.cloud_cover(item) > self.max_cloud:
                    self.left_out[f"more than {self.max_cloud:.0f} % cloudy"].add(item.id)
                elif any(signing.needs_payment_consent(*file) for file in _list_images(item, self.config)):
                    self.left_out[UNPAID].add(item.id)
                else:
                    selected.append(item)
        return selected

    def _choose(self, versions: list[pystac.Item]) -> pystac.Item:
        """Choose a product of an acquisition. If that is one of `search.leave_out`, the caller drops it."""
        for ids in (self.known, self.config.search.leave_out):
            if named := [item for item in versions if item.id in ids]:
                versions = named
                break
        chosen, *others = versions
        self.fallbacks[chosen.id] = [item for item in others if _list_images(item, self.config)]
        return chosen


def is_billed(item: pystac.Item, config: RunConfig) -> bool:
    """Return True if reading a scene costs the user money."""
    return any(costs_money(*file) for file in _list_images(item, config))


def list_image_keys(item: pystac.Item, config: RunConfig) -> list[str]:
    """Return the assets of a scene that are matched; raise ItemError if it lacks one."""
    band = config.cube.band
    names = band.get(sensors.sensor_of(item).name) if isinstance(band, dict) else band
    return [sensors.band_asset(item, name) for name in (names if isinstance(names, list) else [names])]


def href_of(item: pystac.Item, key: str) -> str:
    """Return the address of the file that holds a band."""
    return _acquisitions.asset_href(item, _assets.split_key(item, key)[0])


def _list_images(item: pystac.Item, config: RunConfig) -> list[tuple[str, signing.Sign | None]]:
    """Return the address and the signer of each matched file."""
    try:
        keys = list_image_keys(item, config)
    except ItemError:  # reported where the scene is used
        return []
    sign = signing.signer(config.cube.sign or item.properties.get(signing.SIGNER_PROPERTY) or "none")
    return [(href_of(item, key), sign) for key in keys]

"""The two rules by which runs, regions and the explorer select scenes from a source.

1. Scenes in a requester-pays bucket are left out, unless the user has agreed to pay.
2. If a source holds several products of one acquisition, a run stays with the product that it has used, or else takes
   the best. The others are fallbacks (`_fallbacks.py`). If `search.leave_out` names one product, all are left out.
"""

import logging
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType

import pystac

from .._advice import advise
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

SceneSource = str | Path | Iterable[pystac.Item]
"""The argument `source` of `search`: the name or address of an archive, a file or folder, or items."""

UNPAID = "in a bucket whose reader pays; to agree, set AWS_REQUEST_PAYER=requester"
NOTES = "ogive:notes"
"""The key under which the `extra_fields` of a run's scenes hold any warnings about requester-pays data."""
FREE_SCENES_FIX = advise('for free Landsat and Sentinel-2 L2A, set {source="planetary-computer"}')


class FoundScenes(pystac.ItemCollection):
    """The scenes of a run. `fallbacks` lists, by scene id, the other products of the same acquisition."""

    fallbacks: Mapping[str, Sequence[pystac.Item]] = MappingProxyType({})
    source: SceneSource | None = None
    """Where the scenes were found, and where those of other years may be borrowed."""


@dataclass
class Selection:
    """The rules by which a run selects scenes from a source, and a record of the scenes that it did not select.

    Searching the source that `narrow()` returns fills `left_out` and `fallbacks`.

    Parameters
    ----------
    config : RunConfig
    source : as in `search`
    known : set of str
        The ids of the scenes that the run has used so far.
    is_resumed : bool
        True if the run must get the same pairs again. An archive's `further` collections are then left out, except
        those from which the run has used a scene.
    max_cloud : float, optional
        Scenes that state more cloud are left out [percent].
    left_out : dict
        The ids of the scenes that are not used, by the reason.
    fallbacks : dict
        The products that may replace a chosen product, the best first, by the id of the chosen one.
    """

    config: RunConfig
    source: SceneSource
    known: Set[str] = frozenset()
    is_resumed: bool = False
    max_cloud: float | None = None
    left_out: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    fallbacks: dict[str, list[pystac.Item]] = field(default_factory=dict)

    def narrow(self, bands: tuple[str, ...] | None = None) -> NarrowedSource:
        """Return the source with this selection's rules, to be passed to `search`; see `Needs` for the bands."""
        needs = Needs(self._list_unpaid_sensors(), self.max_cloud, bands, self._select, self._choose)
        return NarrowedSource(expand_home(self.source), needs)

    def collect(self, scenes: list[pystac.Item]) -> FoundScenes:
        """Return the chosen scenes with their fallbacks and the notes on payment, and log these notes.

        A sensor that was not searched is logged as information only, because the user has not asked for it.
        """
        unsearched = self.describe_unsearched()
        notes = self.list_warnings(scenes)
        for note in notes:
            log.log(logging.INFO if note in unsearched else logging.WARNING, "%s", note)
        collection = FoundScenes(scenes, extra_fields={NOTES: notes} if notes else {}, clone_items=False)
        collection.fallbacks = self.fallbacks
        collection.source = self.source
        return collection

    def describe_unsearched(self) -> list[str]:
        """Return a sentence for each sensor that is not searched, because its scenes would cost money here."""
        return [
            f"{name} is left out: it is free in planetary-computer, but here it is {UNPAID}"
            for name in self._list_unpaid_sensors()
        ]

    def list_warnings(self, scenes: list[pystac.Item]) -> list[str]:
        """Return sentences on what was left out because the user has not agreed to pay, and on billed scenes."""
        warnings = self.describe_unsearched()
        if n_unpaid := len(self.left_out.get(UNPAID, ())):
            subject = format_count(n_unpaid, "scene is left out: it is", "scenes are left out: they are")
            warnings.append(f"{subject} {UNPAID}")
        if n_billed := sum(is_billed(item, self.config) for item in scenes):
            warnings.append(f"reading {format_count(n_billed, 'scene')} bills your AWS account")
        return warnings

    def refuse_unpaid(self, empty: SearchError) -> None:
        """Raise a SearchError about payment if that may be why a search found nothing; `empty` is its error."""
        if warnings := self.list_warnings([]):
            fix = FREE_SCENES_FIX if UNPAID in self.left_out else empty.fix
            value = "; ".join([str(empty.value), *warnings])
            raise SearchError(empty.what, rule="no free scene is left", value=value, fix=fix) from None

    def _list_unpaid_sensors(self) -> tuple[str, ...]:
        """List the archive's requester-pays sensors that the user has not agreed to pay for.

        The list is empty if the run file names a sensor.
        """
        endpoint = endpoints.find_endpoint(self.source)
        if endpoint is None or self.config.search.sensor is not None:
            return ()
        sign = signing.signer(self.config.cube.sign or endpoint.signer or "none")
        return tuple(name for name, bucket in endpoint.paid.items() if signing.needs_payment_consent(bucket, sign))

    def _select(self, items: list[pystac.Item]) -> list[pystac.Item]:
        """Return the scenes that the run may use, and add the cloudy and the unpaid ones to `left_out`."""
        if self.is_resumed and self.known and (endpoint := endpoints.find_endpoint(self.source)):
            used_collections = {item.collection_id for item in items if item.id in self.known}
            unused_collections = set(endpoint.further) - used_collections
            items = [item for item in items if item.collection_id not in unused_collections]
        selected = []
        for item in items:
            with wrap_parse_errors(f"item {item.id!r:.80}"):
                if self.max_cloud is not None and sensors.cloud_cover(item) > self.max_cloud:
                    self.left_out[f"more than {self.max_cloud:.0f} % cloudy"].add(item.id)
                elif any(signing.needs_payment_consent(href, sign) for href, sign in _list_images(item, self.config)):
                    self.left_out[UNPAID].add(item.id)
                else:
                    selected.append(item)
        return selected

    def _choose(self, versions: list[pystac.Item]) -> pystac.Item:
        """Choose one of the products of an acquisition, and add the others to `fallbacks`.

        A product that the run has used comes first. Next is one in `search.leave_out`, which the caller then drops.
        """
        for ids in (self.known, self.config.search.leave_out):
            if named := [item for item in versions if item.id in ids]:
                versions = named
                break
        chosen, *others = versions
        self.fallbacks[chosen.id] = [item for item in others if _list_images(item, self.config)]
        return chosen


def is_billed(item: pystac.Item, config: RunConfig) -> bool:
    """Return True if reading a scene costs the user money."""
    return any(costs_money(href, sign) for href, sign in _list_images(item, config))


def list_image_keys(item: pystac.Item, config: RunConfig) -> list[str]:
    """Return the asset keys of the bands that are matched in a scene; raise ItemError if it lacks one."""
    band = config.cube.band
    names = band.get(sensors.sensor_of(item).name) if isinstance(band, dict) else band
    if isinstance(names, list):
        return [sensors.band_asset(item, name) for name in names]
    return [sensors.band_asset(item, names)]


def href_of(item: pystac.Item, key: str) -> str:
    """Return the address of the file that holds a band."""
    asset_key = _assets.split_key(item, key)[0]
    return _acquisitions.asset_href(item, asset_key)


def _list_images(item: pystac.Item, config: RunConfig) -> list[tuple[str, signing.Sign | None]]:
    """Return the URL of each band that is matched in a scene, with the function that signs it for access."""
    try:
        keys = list_image_keys(item, config)
    except ItemError:  # reported where the scene is used
        return []
    sign = signing.signer(config.cube.sign or item.properties.get(signing.SIGNER_PROPERTY) or "none")
    return [(href_of(item, key), sign) for key in keys]

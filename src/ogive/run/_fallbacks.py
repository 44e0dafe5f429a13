"""Reading of low-resolution previews, during which an unreadable scene is replaced by a fallback.

A fallback is another product of the same acquisition. Runs and regions preview each new scene anyway, so this costs no
extra request if all scenes are readable. Once a fallback is matched, `Selection` knows its id and chooses it again.
"""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

import pandas as pd
import pystac
import xarray as xr

from ..core._runtime.tasks import get_current_client
from ..core._runtime.unreadable import record_unreadable
from ..core._runtime.words import format_count
from ..cube._open import preview_scenes
from ..errors import ReadError, join_names
from ._selection import FoundScenes
from ._steps.previews import GetClient, preview_on_workers
from .config import RunConfig

log = logging.getLogger("ogive")

Fallbacks = Mapping[str, Sequence[pystac.Item]]
Preview = Callable[[list[pystac.Item]], tuple[dict[str, float], dict[str, ReadError]]]
"""A function that previews scenes. It returns, by id, their usable fractions and the errors of the unreadable ones."""


class Previews(NamedTuple):
    """The result of previewing scenes; the keys are ids of scenes."""

    fractions: dict[str, float]
    """The fraction of usable pixels."""
    errors: dict[str, ReadError]
    """The error of each scene that can never be read, and has no readable fallback."""
    replacements: dict[str, pystac.Item]
    """The fallback that replaces an unreadable scene."""


def preview_with_fallbacks(
    items: list[pystac.Item], list_fallbacks: Callable[[str], Sequence[pystac.Item]], preview: Preview
) -> Previews:
    """Preview scenes, and replace each unreadable one by its first readable fallback, if it has one."""
    if not items:
        return Previews({}, {}, {})
    fractions, errors = preview(items)
    replacements = {}
    for scene in list(errors):
        for fallback in list_fallbacks(scene):
            fallback_fractions, fallback_errors = preview([fallback])
            if not fallback_errors:
                fractions |= fallback_fractions
                replacements[scene] = fallback
                del errors[scene]
                break
    return Previews(fractions, errors, replacements)


def get_fallbacks(items: pystac.ItemCollection | None) -> Fallbacks:
    """Return, by scene id, the other products of the same acquisition. Only `FoundScenes` have any."""
    return items.fallbacks if isinstance(items, FoundScenes) else {}


def preview_run(
    config: RunConfig,
    items: pystac.ItemCollection,
    fallbacks: Fallbacks,
    cube: xr.Dataset,
    skip: Collection[str],
    known: Mapping[str, float] = MappingProxyType({}),
    get_client: GetClient = get_current_client,
) -> tuple[pystac.ItemCollection, pd.Series]:
    """Preview the scenes of a run on the grid of its cube, except those with the ids in `skip`.

    `known` holds the usable fractions of earlier previews, by id; these scenes are not read again.

    Returns
    -------
    pystac.ItemCollection
        The scenes with their replacements; `items` itself if none is replaced.
    pd.Series
        The fraction of usable pixels by scene id, as from `usable_share`.
    """
    new_items = [item for item in items if item.id not in skip and item.id not in known]
    known = {**known, **preview_on_workers(config, new_items, cube, get_client)}
    previews = preview_with_fallbacks(
        [item for item in new_items if item.id not in known],
        lambda scene: fallbacks.get(scene, ()),
        lambda scenes: preview_scenes(scenes, cube, config.cube.band, config.cube.sign),
    )
    for error in previews.errors.values():
        record_unreadable(error)
    new_ids = {scene: item.id for scene, item in previews.replacements.items()}
    warn_of_fallbacks(new_ids)
    if previews.replacements:
        scenes = [previews.replacements.get(item.id, item) for item in items]
        items = pystac.ItemCollection(scenes, extra_fields=items.extra_fields, clone_items=False)
    fractions = {**previews.fractions, **known}
    if previews.errors and sum(scene not in previews.errors for scene in fractions) < 2:
        raise next(iter(previews.errors.values()))
    ids = [new_ids.get(scene, scene) for scene in cube["scene_id"].values]
    in_cube_order = {scene: fractions[scene] for scene in ids if scene in fractions}
    return items, pd.Series(in_cube_order, name="usable", dtype=float)


def warn_of_fallbacks(new_ids: Mapping[str, str]) -> None:
    """Log which products were replaced; `new_ids` maps the id of each unreadable product to that of its fallback."""
    if new_ids:
        count = format_count(len(new_ids), "unreadable product is", "unreadable products are")
        names = join_names(f"{old} by {new}" for old, new in sorted(new_ids.items()))
        log.warning("%s replaced by another of the same acquisition: %s", count, names)

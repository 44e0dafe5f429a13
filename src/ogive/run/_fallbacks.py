"""Reading of low-resolution previews, during which an unreadable scene is replaced by a fallback.

A fallback is another product of the same acquisition. Runs and regions preview each new scene anyway, which reveals a
lost file. Once a fallback is matched, `Selection` knows its id and chooses it again.

Whole overviews do not prove a whole file: some of Earth Search's reprocessed files have most of their tiles damaged.
So a window is read at full resolution from each product that its own collection holds twice. Doing so for every
product with a fallback would nearly double the downloads from Earth Search, whose two collections overlap.
"""

import logging
import math
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import NamedTuple

import pandas as pd
import pystac
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox

from ..core._affine import apply_affine
from ..core._runtime.tasks import get_current_client
from ..core._runtime.unreadable import record_unreadable
from ..core._runtime.words import format_count
from ..core.grid import geobox_of
from ..cube._open import open_cube, preview_scenes
from ..cube._previews import map_previews
from ..cube._window_reader import is_remote
from ..errors import ReadError, join_names
from ._selection import FoundScenes
from ._steps.previews import GetClient, preview_on_workers
from .config import RunConfig

log = logging.getLogger("ogive")

Fallbacks = Mapping[str, Sequence[pystac.Item]]
Preview = Callable[[list[pystac.Item]], tuple[dict[str, float], dict[str, ReadError]]]
"""A function that previews scenes. It returns, by id, their usable fractions and the errors of the unreadable ones."""
_TRIAL_PX = 1024
"""The side of the window that is read at full resolution. It meets up to four tiles of a file of Earth Search."""


class Previews(NamedTuple):
    """The result of previewing scenes; the keys are ids of scenes."""

    fractions: dict[str, float]
    """The fraction of usable pixels."""
    errors: dict[str, ReadError]
    """The error of each scene that can never be read, and has no readable fallback."""
    replacements: dict[str, pystac.Item]
    """The fallback that replaces an unreadable scene."""


def preview_with_fallbacks(
    items: list[pystac.Item],
    list_fallbacks: Callable[[str], Sequence[pystac.Item]],
    preview: Preview,
    find_damage: Callable[[list[pystac.Item]], dict[str, ReadError]],
) -> Previews:
    """Preview scenes, and replace each unreadable one by its first readable fallback, if it has one.

    `find_damage` reads scenes at full resolution, and returns the errors by id.
    """
    if not items:
        return Previews({}, {}, {})
    fractions, errors = preview(items)
    usable = [item for item in items if fractions.get(item.id, 0) > 0]
    if doubtful := [item for item in usable if _is_published_twice(item, list_fallbacks(item.id))]:
        for scene, error in find_damage(doubtful).items():
            errors[scene] = error
            del fractions[scene]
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


def _is_published_twice(item: pystac.Item, fallbacks: Sequence[pystac.Item]) -> bool:
    return any(fallback.collection_id == item.collection_id for fallback in fallbacks)


def find_damaged(config: RunConfig, grid: GeoBox, items: list[pystac.Item]) -> dict[str, ReadError]:
    """Read the middle of each scene's part of a grid; return the errors of the scenes that can never be read."""
    cube = open_cube(items, config.cube.band, grid=grid, sign=config.cube.sign, cloud_mask=config.cube.cloud_mask)
    area = grid.extent.geom

    def read_middle(k: int) -> None:
        seen = area & shapely.from_wkt(str(cube["footprint"].values[k]) or area.wkt)
        middle = (area if seen.is_empty else seen).centroid
        column, row = apply_affine(~grid.affine, middle.x, middle.y)
        y, x = (slice(max(0, int(at) - _TRIAL_PX // 2), int(at) + _TRIAL_PX // 2) for at in (row, column))
        cube[["image", "mask"]].isel(time=k, y=y, x=x).load()

    outcomes = map_previews(read_middle, range(cube.sizes["time"]), is_remote=is_remote(cube["image"].variable))
    return {scene: error for scene, error in zip(cube["scene_id"].values, outcomes, strict=True) if error is not None}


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
    from_workers = preview_on_workers(config, new_items, cube, get_client)

    def preview(scenes: list[pystac.Item]) -> tuple[dict[str, float], dict[str, ReadError]]:
        unread = [item for item in scenes if item.id not in from_workers]
        fractions, errors = preview_scenes(unread, cube, config.cube.band, config.cube.sign) if unread else ({}, {})
        return fractions | {item.id: from_workers[item.id] for item in scenes if item.id in from_workers}, errors

    find_damage = partial(find_damaged, config, geobox_of(cube))
    previews = preview_with_fallbacks(new_items, lambda scene: fallbacks.get(scene, ()), preview, find_damage)
    for error in previews.errors.values():
        record_unreadable(error)
    new_ids = {scene: item.id for scene, item in previews.replacements.items()}
    warn_of_fallbacks(new_ids)
    if previews.replacements:
        scenes = [previews.replacements.get(item.id, item) for item in items]
        items = pystac.ItemCollection(scenes, extra_fields=items.extra_fields, clone_items=False)
    fractions = {**dict.fromkeys(previews.errors, math.nan), **previews.fractions, **known}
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

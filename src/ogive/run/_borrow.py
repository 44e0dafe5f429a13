"""Add the borrowed scenes to a run of one area; `_defaults/borrowing.py` has the rule.

The run's own scenes decide its grid, baselines and alignment, so borrowing changes none of its own pairs.
"""

import logging
from collections.abc import Collection
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import pandas as pd
import pystac
import xarray as xr

from ..core._runtime.quiet import suppress_log
from ..core.grid import geobox_of
from ..cube._overcast import find_overcast
from ..cube._pixel_sizes import mark_own_pixels
from ..cube._repeats import find_native_pixels, mark_native_pixels
from ..errors import GridError, ItemError, SearchError, join_names
from ._defaults.borrowing import SCENES_PER_SIDE, choose_scenes, gains_by_borrowing, list_annual_pairs
from ._defaults.choices import Choices, may_borrow
from ._fallbacks import Fallbacks, preview_run
from ._search import find_beside, open_on_grid
from ._steps.alignment import Alignment, align_update
from ._steps.changed_settings import ChangedSetting, refuse_change
from ._steps.period import read_borrowed
from ._steps.scenes import select_items
from ._steps.zones import drop_scenes, list_copies
from .config import RunConfig

log = logging.getLogger("ogive")

_PREVIEWS_PER_SIDE = 3 * SCENES_PER_SIDE
"""The cloud that a whole scene states says little about one glacier, so more scenes are previewed than borrowed."""


class RunScenes(NamedTuple):
    """The scenes that a run pairs, and what it has decided about them."""

    items: pystac.ItemCollection
    """The scenes of the run's own dates, aligned."""
    cube: xr.Dataset
    choices: Choices
    alignment: Alignment | None
    """None if no pixel may be read."""


def borrow_scenes(config: RunConfig, found: pystac.ItemCollection, own: RunScenes, *, is_update: bool) -> RunScenes:
    """Return a run's scenes with the borrowed ones in cube, choices and alignment; `found` is the result of its search.

    The scenes that the stored matches have borrowed stay. Only a new run or an update adds others.
    """
    choices = own.choices
    stored = read_borrowed(config)
    kept = (stored or set()) - {item.id for item in own.items}
    if kept and not config.search.borrow:
        refuse_change(ChangedSetting("search.borrow", f"false, but the run has borrowed {join_names(sorted(kept))}"))
    choices = replace(choices, borrowed=tuple(sorted(kept)))
    own = own._replace(choices=choices)
    may_add = (is_update or stored is None) and may_borrow(config) and gains_by_borrowing(choices.survey)
    if not (kept or may_add):
        return own

    try:
        beside = find_beside(config, found, {*kept, *own.cube["scene_id"].values})
    except SearchError as error:
        if kept:  # the stored matches need them
            raise
        text = "no scene is borrowed from the years before and after, so the errors are wider: %s. Fix: %s"
        log.warning(text, error.problem, "borrow them later with `ogive update`")
        return own
    items = [item for item in beside if may_add or item.id in kept]
    lacks_previews = not kept <= choices.usable.keys()  # the saved choices were lost
    if items and (may_add or lacks_previews):
        # The user has not asked for these scenes, so their faults must not stop the run.
        try:
            with suppress_log():
                items, choices = _choose_items(config, items, beside.fallbacks, own, kept)
        except (ItemError, GridError) as error:
            log.warning("no further scene is borrowed from the years before and after: %s", error)
    items = [item for item in items if item.id in choices.borrowed]
    if not items:
        return own._replace(choices=choices)

    alignment = own.alignment
    if alignment is not None and alignment.shifts:
        unshifted = pystac.ItemCollection([*found, *items], clone_items=False)
        aligned, alignment = align_update(config, unshifted, alignment, alignment.shifts.keys())
        items = [item for item in aligned if item.id in choices.borrowed]
    cube = _open_together(config, own, items)
    if choices.native_pixels and alignment is not None:
        borrowed = drop_scenes(cube, set(own.cube["scene_id"].values))
        choices = replace(choices, native_pixels=find_native_pixels(borrowed, choices.native_pixels))
    return RunScenes(own.items, mark_native_pixels(cube, choices.native_pixels), choices, alignment)


def _choose_items(
    config: RunConfig, items: list[pystac.Item], fallbacks: Fallbacks, own: RunScenes, kept: Collection[str]
) -> tuple[list[pystac.Item], Choices]:
    """Preview the likeliest scenes of other years. Return them, and the choices that name the best of them."""
    choices = own.choices
    if own.alignment is not None:
        likeliest = _choose_ids(config, own, items, (), _PREVIEWS_PER_SIDE) | set(kept)
        items = [item for item in items if item.id in likeliest]
        cube = _open_together(config, own, items)
        collection = pystac.ItemCollection(items, clone_items=False)
        readable, shares = preview_run(config, collection, fallbacks, cube, (), choices.usable)
        choices = choices.keep_previews(shares)
        usable = set(shares.index[shares > 0])
        if config.cube.cloud_mask:
            usable -= set(find_overcast([*own.items, *readable], cube, config.cube.band))
        items = [item for item in readable if item.id in usable or item.id in kept]
    borrowed = _choose_ids(config, own._replace(choices=choices), items, kept, SCENES_PER_SIDE)
    return items, replace(choices, borrowed=tuple(sorted(borrowed)))


def _choose_ids(
    config: RunConfig, own: RunScenes, items: list[pystac.Item], kept: Collection[str], count: int
) -> set[str]:
    """Return the ids of the `count` best items on each side of the run's years, and those that are `kept`."""
    cube = _open_together(config, own, items)
    cube = drop_scenes(cube, list_copies(items, cube, keep=kept))
    is_own = np.isin(cube["scene_id"].values, own.cube["scene_id"].values)
    return choose_scenes(list_annual_pairs(config, cube, is_own, own.choices.usable), cube, kept, count)


def _open_together(config: RunConfig, own: RunScenes, items: list[pystac.Item]) -> xr.Dataset:
    """Open a run's own scenes and some others on its grid."""
    with suppress_log():
        cube = open_on_grid(config, [*select_items(own.items, own.cube), *items], geobox_of(own.cube))
    return mark_own_pixels(cube) if config.cube.resolution is None else cube


def add_borrowed_pairs(config: RunConfig, pairs: pd.DataFrame, cube: xr.Dataset, choices: Choices) -> pd.DataFrame:
    """Add the annual pairs of the borrowed scenes to the pairs of a cube's other scenes."""
    is_own = ~np.isin(cube["scene_id"].values, choices.borrowed)
    if is_own.all():
        return pairs
    positions = np.flatnonzero(is_own)
    table = pairs.assign(i1=positions[pairs["i1"]], i2=positions[pairs["i2"]])
    annual = list_annual_pairs(config, cube, is_own, choices.usable)
    if not annual.empty:
        table = pd.concat([table, annual[pairs.columns]]).sort_values(["i1", "i2"], ignore_index=True)
    table["pair_id"] = np.arange(len(table))
    table.attrs = pairs.attrs
    return table

"""The survey of a region's unit before matching: which scenes show its ice, how fast it is, and which months match.

A month's *match rate* is the share of the visible ice that short pairs of that month match. Each survey is one task.
"""

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from os.path import exists
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from numpy.typing import NDArray

from ... import filters, flags
from ...core._inputs.urls import is_url
from ...core._pixels import finite
from ...cube import open_cube, quality
from ...cube._io.loaders import with_overviews
from ...cube._previews import map_previews
from ...cube._window_reader import is_remote
from ...errors import PairError, ReadError
from ...track import track
from .._defaults.choices import Choices, choose
from .._defaults.survey import Survey, sample_windows, survey_speed
from .._fallbacks import find_damaged, preview_with_fallbacks
from .._steps.stored_pairs import list_pair_ids
from ..config import RunConfig
from ._ice import add_ice_pixels
from ._logs import only_new_warnings
from ._pairs import find_own_scenes, list_candidates, needs_thinning, select_scenes_on_ice, tabulate_pairs
from ._scenes import UnitScenes
from ._units import Unit

_PREVIEW_CELLS = 2
"""Side of a preview's pixel [cells]: 160 m for Sentinel-2, whose files hold an overview of that resolution."""
_MAX_FILES_CHECKED = 16
"""Largest number of local files that workers are asked about; each file costs a query of every worker."""
_WINDOW_PX = 256
"""Side of a window for match rates [px], at full resolution: a coarser chip would match the rock beside the snow."""
_PAIRS_PER_MONTH = 2
"""Number of pairs from which the match rate of a month is measured."""
_RATE_DAYS = 10.0
"""Preferred baseline of the pairs from which match rates are measured."""
_MAX_RATE_DAYS = 35.0
"""Longest baseline of the pairs from which match rates are measured."""


class SurveyedUnit(NamedTuple):
    """The result of `survey_unit`."""

    unit: Unit
    """The unit with the clear share of each previewed scene, and with its chosen baselines and search range."""
    unreadable: dict[str, str]
    """The error of each scene that can never be read, by id. The unit does not record these, so a later run retries."""


def sample_local_scenes(units: Sequence[UnitScenes]) -> list[str]:
    """List a few files of scenes, spread over units and dates, that this process sees and workers must see too."""
    unit_stride = max(1, math.ceil(len(units) / _MAX_FILES_CHECKED))
    hrefs: list[str] = []
    for scenes in units[::unit_stride]:
        for item in scenes.unpack():
            hrefs.extend(asset.href for asset in item.assets.values())
    files = [href for href in hrefs if not is_url(href) and exists(href)]  # noqa: PTH110  # a long name is no error
    file_stride = max(1, math.ceil(len(files) / _MAX_FILES_CHECKED))
    return files[::file_stride]


def survey_unit(
    unit: Unit, scenes: UnitScenes, config: RunConfig, shapes: NDArray[np.object_] | None = None
) -> SurveyedUnit:
    """Preview the new scenes of a unit, and with them choose its baselines and search range.

    If its pairs need thinning, also measure the missing monthly match rates. `shapes` are from `select_shapes`.

    Raises
    ------
    ReadError
        A scene cannot be read for the moment, or most cannot be read at all.
    """
    with only_new_warnings():
        unit = add_ice_pixels(unit, shapes, config)
        items = select_scenes_on_ice(unit, scenes.replace_unreadable(unit.usable).unpack())
        new_items = [item for item in items if item.id not in unit.usable]
        preview = partial(_preview, unit, config=config)
        find_damage = partial(find_damaged, config, unit.grid)
        previews = preview_with_fallbacks(new_items, scenes.unpack_fallbacks, preview, find_damage)
        items = [previews.replacements.get(item.id, item) for item in items]
        if 2 * len(previews.errors) > len(items):
            raise next(iter(previews.errors.values()))
        usable = unit.usable | previews.fractions
        unit = replace(unit, usable=dict(sorted(usable.items())))
        clear = [item for item in items if unit.usable.get(item.id, 0) > 0]
        if len(clear) > 1:
            with suppress(PairError):  # clouds have left no pair; later scenes may bring some
                unit = replace(unit, choices=_complete_choices(unit, clear, config))
    return SurveyedUnit(unit, {scene: str(error) for scene, error in previews.errors.items()})


def _complete_choices(unit: Unit, items: list[pystac.Item], config: RunConfig) -> Choices:
    """Return a unit's choices with the missing monthly match rates. New scenes make it choose again."""
    cube = unit.open_cube(items, config)
    rates = unit.choices.survey.match_rates if unit.choices else ()
    # Use the default baselines, so that a resumed run looks at the same pairs.
    with suppress(PairError):
        pairs = list_candidates(replace(unit, choices=None), cube, config)
        if needs_thinning(pairs, config):
            rates = _measure_match_rates(unit, items, pairs, rates, config)
    ids = tuple(sorted(item.id for item in items))
    if unit.choices is not None and not unit.choices.has_unseen(ids):
        return replace(unit.choices, survey=replace(unit.choices.survey, match_rates=rates))

    def survey(candidates: pd.DataFrame) -> Survey:
        # Under snow only the rock matches, and the ice would seem to need no long pairs.
        bare_ice_by_month = Survey(match_rates=rates).estimate_bare_ice()
        bare_ice = pd.Series(bare_ice_by_month[cube["time"].dt.month.values - 1], cube["scene_id"].values)
        usable = pd.Series(unit.usable) * bare_ice
        wanted = unit.unpack_wanted_cells()
        ice = unit.unpack_ice_cells()
        speed = survey_speed(pystac.ItemCollection(items), cube, candidates, usable, config.cube, wanted, ice)
        return replace(speed, match_rates=rates)

    return replace(choose(config, cube, None, survey, find_own_scenes(cube, config)), scenes=ids)


def _measure_match_rates(
    unit: Unit, items: list[pystac.Item], pairs: pd.DataFrame, known: tuple[float | None, ...], config: RunConfig
) -> tuple[float | None, ...]:
    """Return the share of the visible ice that matches in each calendar month, keeping the `known` values.

    Missing months are measured with a few pairs in a few windows on the ice.
    """
    rates: list[float | None] = list(known) if known else [None] * 12
    missing_months = [month for month, rate in enumerate(rates) if rate is None]
    pairs = _select_monthly_pairs(pairs, missing_months)
    if pairs.empty:
        return tuple(rates)
    scene_ids = {*pairs["id1"], *pairs["id2"]}
    cube = unit.open_cube([item for item in items if item.id in scene_ids], config)
    table = tabulate_pairs(cube, list_pair_ids(pairs), 0, config)
    kernel = unit.make_kernel(config)
    step = unit.step
    ice = unit.unpack_ice_cells()
    ice_pixels = unit.unpack_ice_pixels()
    if ice_pixels is not None:  # leave out the rim
        at_cell_centres = ice_pixels[step // 2 :: step, step // 2 :: step]
        ice = ice & at_cell_centres[: ice.shape[0], : ice.shape[1]]

    n_matched = np.zeros(12)
    n_shown = np.zeros(12)
    for rows, columns in sample_windows(ice, math.ceil(_WINDOW_PX / step)):
        y = slice(rows.start * step, rows.stop * step)
        x = slice(columns.start * step, columns.stop * step)
        cells = ice[rows, columns]
        options: dict[str, Any] = {"where": cells, "ice": False if ice_pixels is None else ice_pixels[y, x]}
        velocity = track(cube.isel(y=y, x=x), table, kernel, stack="none", unreadable=config.unreadable, **options)
        velocity = filters.local_median(velocity.compute(scheduler="synchronous"))
        months = pairs["month"].to_numpy()[velocity["pair_id"].values]
        is_valid = np.isfinite(velocity["vx"].values[:, cells])
        is_hidden = (velocity["flag"].values[:, cells] & np.uint16(flags.NO_DATA | flags.OUTSIDE)) != 0
        np.add.at(n_matched, months, is_valid.sum(1))
        np.add.at(n_shown, months, (is_valid | ~is_hidden).sum(1))
    for month in np.flatnonzero(n_shown):
        rates[month] = round(float(n_matched[month] / n_shown[month]), 2)
    return tuple(rates)


def _select_monthly_pairs(pairs: pd.DataFrame, months: list[int]) -> pd.DataFrame:
    """Select the clearest short pairs of each of these months, and add the column `month`; January is 0."""
    middle = pairs["t1"] + (pairs["t2"] - pairs["t1"]) / 2
    pairs = pairs.assign(
        month=middle.dt.month - 1,
        masked=(1 - pairs["clear1"] * pairs["clear2"]).round(1),
        baseline_misfit=(pairs["date_dt"] - _RATE_DAYS).abs().round(),
    )
    pairs = pairs[pairs["month"].isin(months) & pairs["same_orbit"] & (pairs["date_dt"] <= _MAX_RATE_DAYS)]
    best_first = pairs.sort_values(["masked", "baseline_misfit"])
    return best_first.groupby("month").head(_PAIRS_PER_MONTH).sort_index()


def _preview(unit: Unit, items: list[pystac.Item], config: RunConfig) -> tuple[dict[str, float], dict[str, ReadError]]:
    """Return the share of the ice that each scene shows, and the errors of those that can never be read."""
    ice_rows, ice_columns = np.nonzero(unit.unpack_ice_cells())
    rows = ice_rows // _PREVIEW_CELLS
    columns = ice_columns // _PREVIEW_CELLS
    top = int(rows.min())
    left = int(columns.min())
    on_ice = (rows - top, columns - left)
    grid = unit.cells.zoom_out(_PREVIEW_CELLS)[top : int(rows.max()) + 1, left : int(columns.max()) + 1]
    section = config.cube
    shares = {}
    errors = {}
    options: dict[str, Any] = {"loader": with_overviews("odc"), "resampling": "nearest", "sign": section.sign}
    cube: xr.Dataset = open_cube(items, section.band, grid=grid, cloud_mask=section.cloud_mask, **options)

    def read_share(k: int) -> float:
        is_usable = quality.usable(cube["mask"][k].values)
        if is_usable[on_ice].any():
            is_usable &= finite(cube["image"][k].values)
        share = float(is_usable[on_ice].mean())
        return math.ceil(1000 * share) / 1000  # upwards, so that a tiny share does not become 0

    outcomes = map_previews(read_share, range(cube.sizes["time"]), is_remote=is_remote(cube["image"].variable))
    for scene, outcome in zip(cube["scene_id"].values, outcomes, strict=True):
        if isinstance(outcome, ReadError):
            errors[scene] = outcome
        else:
            shares[scene] = outcome
    return shares, errors

"""A rough estimate of the ice speed, from a few pairs matched on reduced images before a run chooses its pairs."""

import math
from dataclasses import dataclass

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from numpy.typing import NDArray

from ...clean import filters
from ...core import grid as grids
from ...core import ground
from ...core._runtime.progress import begin_step
from ...core._runtime.words import format_count
from ...cube import open_cube
from ...kernels import Multipass
from ...track import track
from ...track.ladder import ANNUAL
from ..config import CubeSection

MAX_SHIFT_PX = 512
"""Largest displacement that a run searches for by itself [px]; the halo of its blocks grows with it."""
_SHORT_BASELINES_DAYS = (20.0, 10.0, 30.0)
"""Target baselines, one for each third of the period: fast ice keeps its surface, and slower ice moves a pixel."""
_REDUCTION_FACTOR, _MIN_SIDE_PX, _MAX_SIDE_PX = 4, 256, 1024
"""Images are reduced 4 times, which costs 1/16; less where fewer than 256 px would be left, more beyond 1024 px."""
_CHIP_PX, _STEP_PX = 16, 8
"""Chip size and grid step, in pixels of the reduced images."""
_FASTEST_QUANTILE = 0.995
"""Quantile of the displacements: a tongue that covers 1 % of the area counts, a patch of false matches does not."""
_MIN_VALID_FRACTION = 0.1
"""A pair with a smaller fraction of valid cells is treated as cloud or snow."""
_MAX_SCENE_OFFSET_PX = 2.0
"""Largest displacement that may be just the offset between two scenes [px]."""
_SLOW_SHIFT_RANGE_PX = 1.0, 20.0
"""Yearly displacement of slow ice: measurable, yet less than a pixel in the 16 days of a short pair."""
_MIN_SLOW_FRACTION = 0.01
"""Fraction of the valid cells that must be slow; fewer are just the margins of fast ice."""


@dataclass(frozen=True)
class Survey:
    """The result of a survey; a field is None if it could not be measured.

    Parameters
    ----------
    pairs : int
        Number of pairs matched.
    fastest : float or None
        Speed of the fastest ice [meter/year]; 0 where nothing moved measurably.
    slow_ice : bool or None
        True if some ice needs annual pairs.
    match_rates : tuple of float or None
        The share of the cloud-free ice that short pairs match in each month, from January on. Empty but for the units
        of a region whose archive is dense.
    """

    pairs: int = 0
    fastest: float | None = None
    slow_ice: bool | None = None
    match_rates: tuple[float | None, ...] = ()

    def estimate_bare_ice(self) -> NDArray[np.float64]:
        """Return the match rate of each month per that of the best, interpolated where unknown; 1 without any."""
        rates = np.array(self.match_rates, np.float64)
        months = np.flatnonzero(np.isfinite(rates))
        if not rates[months].any():
            return np.ones(12)
        return np.asarray(np.interp(np.arange(12), months, rates[months] / rates[months].max(), period=12), np.float64)


def survey_speed(
    items: pystac.ItemCollection,
    cube: xr.Dataset,
    candidates: pd.DataFrame,
    usable_fraction: pd.Series,
    section: CubeSection,
    where: NDArray[np.bool_] | None = None,
) -> Survey:
    """Match up to three short and two annual pairs, on at most 1024 x 1024 px.

    Parameters
    ----------
    items, cube
        The scenes of the run, and their cube.
    candidates : pd.DataFrame
        From `candidate_pairs(cube)`.
    usable_fraction : pd.Series
        From `usable_share`.
    section : CubeSection
    where : (y, x) bool, optional
        The ground to look at, on any grid that spans the cube. Only that is read, in this thread, at any size of cube.
    """
    # 1. The reduced cube.
    full_grid = grids.geobox_of(cube)
    least_factor = math.ceil(max(full_grid.shape) / _MAX_SIDE_PX) if where is None else 1
    factor = max(min(_REDUCTION_FACTOR, min(full_grid.shape) // _MIN_SIDE_PX), least_factor)
    rows, columns = (int(n) // factor for n in full_grid.shape)
    pairs = _select_clearest_pairs(candidates, usable_fraction)
    if min(rows, columns) < 4 * _CHIP_PX or pairs.empty:
        return Survey()
    begin_step(f"measuring the speed of the ice in {format_count(len(pairs), 'pair')}")
    scene_ids = set(pairs["id1"]) | set(pairs["id2"])
    grid = full_grid[: rows * factor, : columns * factor].zoom_to((rows, columns))
    scenes = [item for item in items if item.id in scene_ids]
    read_options = section.model_dump(include={"loader", "sign", "cloud_mask"})
    reduced = open_cube(scenes, section.band, grid=grid, resampling="average", **read_options)
    if "band" in reduced.dims:
        reduced = reduced.isel(band=0, drop=True)
    position = {scene: k for k, scene in enumerate(reduced["scene_id"].values)}
    pairs = pairs.assign(i1=pairs["id1"].map(position), i2=pairs["id2"].map(position))

    # 2. Displacements in pixels of the full images.
    max_shift = max(32, min(MAX_SHIFT_PX // factor, max(rows, columns) // 2))
    kernel = Multipass(chip=_CHIP_PX, step=_STEP_PX, max_shift=max_shift)
    cells = None if where is None else _reduce_mask(where, (rows // _STEP_PX, columns // _STEP_PX))
    velocity = track(reduced, pairs, kernel, where=cells)
    if cells is None:
        velocity = filters.local_median(velocity)[["vx", "vy"]].compute()
    else:  # in a task, which must not submit others
        velocity = filters.local_median(velocity.compute(scheduler="synchronous"))
    n_cells = velocity["vx"][0].size if cells is None else int(cells.sum())
    speed_per_px = ground.pixel_size(full_grid) * grids.YEAR_DAYS / pairs["date_dt"].to_numpy()
    shifts = [
        _measure_motion((velocity["vx"].values[k] + 1j * velocity["vy"].values[k]) / v)
        for k, v in enumerate(speed_per_px)
    ]

    # 3. Fast ice shows in short pairs, slow ice in annual ones.
    noise_px = max(1.0, factor / 2)
    speeds: dict[bool, list[float]] = {False: [], True: []}
    shows_slow_ice = []
    for shift, speed, annual in zip(shifts, speed_per_px, ANNUAL.contains(pairs), strict=True):
        if shift.size >= _MIN_VALID_FRACTION * n_cells:
            largest = float(np.quantile(shift, _FASTEST_QUANTILE))
            speeds[annual].append(largest * speed if largest >= noise_px else 0.0)
            if annual:
                shows_slow_ice.append(
                    np.mean((shift >= _SLOW_SHIFT_RANGE_PX[0]) & (shift <= _SLOW_SHIFT_RANGE_PX[1]))
                    >= _MIN_SLOW_FRACTION
                )
    # Take the median, so that one pair with drifting cloud or sea ice does not decide. Annual pairs lose fast ice, so
    # they give its speed alone only if the survey has no other pairs.
    medians = [float(np.median(values)) for values in speeds.values() if values]
    is_measured = bool(speeds[False]) or (bool(medians) and ANNUAL.contains(pairs).all())
    # At a stronger reduction a small glacier is smaller than a chip, so slow ice cannot be ruled out.
    slow_ice = True if any(shows_slow_ice) else False if shows_slow_ice and factor <= _REDUCTION_FACTOR else None
    return Survey(len(pairs), max(medians) if is_measured else None, slow_ice)


def _reduce_mask(mask: NDArray[np.bool_], shape: tuple[int, int]) -> NDArray[np.bool_]:
    """Return the cells of a coarser grid of the same extent that hold a cell of the mask."""
    reduced = np.zeros(shape, np.bool_)
    reduced[*(k * n // size for k, n, size in zip(np.nonzero(mask), shape, mask.shape, strict=True))] = True
    return reduced


def _select_clearest_pairs(candidates: pd.DataFrame, usable_fraction: pd.Series) -> pd.DataFrame:
    """Select the clearest short pair of each third of the period, and the clearest annual pair of each half."""
    usable = np.minimum(*(candidates[name].map(usable_fraction).to_numpy(float) for name in ("id1", "id2")))
    # Unreadable scenes have a fraction of NaN, and are dropped too.
    candidates = candidates.assign(masked=np.round(1 - usable, 1))[usable > 0]
    annual = ANNUAL.contains(candidates)
    others = candidates[~annual]
    short = others[others["date_dt"] <= max(2 * max(_SHORT_BASELINES_DAYS), 2 * candidates["date_dt"].min())]
    rows = []
    for group, target_days in ((short, _SHORT_BASELINES_DAYS), (candidates[annual], (grids.YEAR_DAYS,) * 2)):
        for period, target in zip(np.array_split(group.index, len(target_days)), target_days, strict=True):
            ranked = group.loc[period].assign(distance=np.abs(np.log(group.loc[period, "date_dt"] / target)))
            rows += list(ranked.sort_values(["masked", "cloud", "distance", "pair_id"]).index[:1])
    return candidates.loc[sorted(rows)].reset_index(drop=True)


def _measure_motion(shifts: NDArray[np.complexfloating]) -> NDArray[np.float64]:
    """Return the lengths of one pair's valid displacements (x + iy), after removing its scene offset [px]."""
    shifts = shifts[np.isfinite(shifts)]
    stationary = shifts[np.abs(shifts) <= _MAX_SCENE_OFFSET_PX]
    offset = np.median(stationary.real) + 1j * np.median(stationary.imag) if stationary.size else 0.0
    return np.asarray(np.abs(shifts - offset), np.float64)

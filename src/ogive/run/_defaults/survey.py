"""How fast the ice is, roughly: a few pairs matched on reduced images before a run chooses its own."""

import logging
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
from ...cube import open_cube
from ...kernels import Multipass
from ...track import track
from ...track.ladder import ANNUAL, on_rung
from ..config import CubeSection

log = logging.getLogger("ogive")

MAX_SHIFT = 512
"""Largest displacement that a run searches for by itself [px]; the halo of its blocks grows with it."""
_BASELINES = (20.0, 10.0, 30.0)
"""Of the short pairs, one in each third of the period [days]: fast ice keeps its surface, slower ice moves a pixel."""
_REDUCTION, _LEAST_SIDE, _MOST_SIDE = 4, 256, 1024
"""Images are reduced 4 times, which costs 1/16; less where fewer than 256 px would be left, more beyond 1024 px."""
_CHIP, _STEP = 16, 8
"""[reduced px]"""
_FASTEST = 0.995
"""Quantile of the displacements: a tongue that covers 1 % of the area counts, a patch of false matches does not."""
_LEAST_VALID = 0.1
"""Share of the cells below which a pair is taken for cloud or snow."""
_OFFSET = 2.0
"""Up to here a displacement may be the offset between two scenes [px]."""
_SLOW_SHIFT = 1.0, 20.0
"""Slow ice moves so far in a year [px]: measurably, yet less than a pixel in the 16 days of a short pair."""
_SLOW_SHARE = 0.01
"""Of the valid cells; fewer are the margins of fast ice."""


@dataclass(frozen=True)
class Survey:
    """What a survey measured; None where it could not.

    Parameters
    ----------
    pairs : int
        How many it matched.
    fastest : float or None
        Speed of the fastest ice [meter/year]; 0 where nothing moved measurably.
    slow_ice : bool or None
        Whether there is ice that needs pairs of a year.
    """

    pairs: int = 0
    fastest: float | None = None
    slow_ice: bool | None = None


def survey_speed(
    items: pystac.ItemCollection, cube: xr.Dataset, candidates: pd.DataFrame, share: pd.Series, section: CubeSection
) -> Survey:
    """Match up to three short pairs and two of a year, on at most 1024 x 1024 px.

    Parameters
    ----------
    items, cube
        Of the run.
    candidates : pd.DataFrame
        From `candidate_pairs(cube)`.
    share : pd.Series
        From `usable_share`.
    section : CubeSection
    """
    # 1. The reduced cube.
    full = grids.geobox_of(cube)
    factor = max(min(_REDUCTION, min(full.shape) // _LEAST_SIDE), math.ceil(max(full.shape) / _MOST_SIDE))
    rows, columns = (int(n) // factor for n in full.shape)
    pairs = _clearest(candidates, share)
    if min(rows, columns) < 4 * _CHIP or pairs.empty:
        return Survey()
    begin_step(f"measuring the speed of the ice in {len(pairs)} pairs")
    used = set(pairs["id1"]) | set(pairs["id2"])
    grid = full[: rows * factor, : columns * factor].zoom_to((rows, columns))
    scenes = [item for item in items if item.id in used]
    reading = section.model_dump(include={"loader", "sign", "cloud_mask"})
    reduced = open_cube(scenes, section.band, grid=grid, resampling="average", **reading)
    if "band" in reduced.dims:
        reduced = reduced.isel(band=0, drop=True)
    position = {scene: k for k, scene in enumerate(reduced["scene_id"].values)}
    pairs = pairs.assign(i1=pairs["id1"].map(position), i2=pairs["id2"].map(position))

    # 2. Displacements in pixels of the full images.
    reach = max(32, min(MAX_SHIFT // factor, max(rows, columns) // 2))
    velocity = filters.local_median(track(reduced, pairs, Multipass(chip=_CHIP, step=_STEP, max_shift=reach)))
    velocity = velocity[["vx", "vy"]].compute()
    per_pixel = ground.pixel_size(full) * grids.YEAR_DAYS / pairs["date_dt"].to_numpy()
    shifts = [_motion((velocity["vx"].values[k] + 1j * velocity["vy"].values[k]) / v) for k, v in enumerate(per_pixel)]

    # 3. Fast ice shows in short pairs, slow ice in those of a year.
    noise = max(1.0, factor / 2)
    speeds: dict[bool, list[float]] = {False: [], True: []}
    slow = []
    for shift, speed, annual in zip(shifts, per_pixel, on_rung(pairs, ANNUAL), strict=True):
        if shift.size >= _LEAST_VALID * velocity["vx"][0].size:
            largest = float(np.quantile(shift, _FASTEST))
            speeds[annual].append(largest * speed if largest >= noise else 0.0)
            if annual:
                slow.append(np.mean((shift >= _SLOW_SHIFT[0]) & (shift <= _SLOW_SHIFT[1])) >= _SLOW_SHARE)
    # The median, so that one pair with drifting cloud or sea ice does not decide. Long pairs lose fast ice: on their
    # own they say nothing about it, unless there are no others.
    medians = [float(np.median(values)) for values in speeds.values() if values]
    known = bool(speeds[False]) or (bool(medians) and on_rung(pairs, ANNUAL).all())
    # Further reduced, a small glacier is less than a chip.
    slow_ice = True if any(slow) else False if slow and factor <= _REDUCTION else None
    return Survey(len(pairs), max(medians) if known else None, slow_ice)


def _clearest(candidates: pd.DataFrame, share: pd.Series) -> pd.DataFrame:
    """The clearest short pair of each third of the period, and the clearest annual one of each half."""
    usable = np.minimum(*(candidates[name].map(share).to_numpy(float) for name in ("id1", "id2")))
    # Scenes that cannot be read have no share.
    candidates = candidates.assign(masked=np.round(1 - usable, 1))[usable > 0]
    annual = on_rung(candidates, ANNUAL)
    others = candidates[~annual]
    short = others[others["date_dt"] <= max(2 * max(_BASELINES), 2 * candidates["date_dt"].min())]
    rows = []
    for group, ideals in ((short, _BASELINES), (candidates[annual], (grids.YEAR_DAYS,) * 2)):
        for part, ideal in zip(np.array_split(group.index, len(ideals)), ideals, strict=True):
            ranked = group.loc[part].assign(distance=np.abs(np.log(group.loc[part, "date_dt"] / ideal)))
            rows += list(ranked.sort_values(["masked", "cloud", "distance", "pair_id"]).index[:1])
    return candidates.loc[sorted(rows)].reset_index(drop=True)


def _motion(shifts: NDArray[np.complexfloating]) -> NDArray[np.float64]:
    """Lengths of the valid displacements (x + iy) of one pair, less the offset between its scenes [px]."""
    shifts = shifts[np.isfinite(shifts)]
    still = shifts[np.abs(shifts) <= _OFFSET]
    offset = np.median(still.real) + 1j * np.median(still.imag) if still.size else 0.0
    return np.asarray(np.abs(shifts - offset), np.float64)

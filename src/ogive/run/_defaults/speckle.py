"""The part of the survey that only radar needs: whether the pattern of the ice outlasts its speckle.

Crevasses and debris can be followed for months. Smooth snow has only its speckle, which lasts for days. Longer pairs
of it match the rock beside it or the relief beneath it, and read too slow.
"""

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ...core._runtime.quiet import suppress_log
from ...kernels import Speckle
from ...track import track
from ...track.ladder import SHORT
from .survey import sample_windows

_KERNEL = Speckle(chip=32, search=24)
"""A larger chip would reach the rock. The search follows ice of 5 m a day through the longer pairs."""
_WINDOW_CELLS = 12
_STACKED_PAIRS = 3
_MIN_CORRELATION_RATIO = 0.6
"""A pattern lasts if the longer pairs keep this share of the correlation of the shortest ones."""
_MIN_ICE_SHARE = 0.5
"""Long pairs are taken if the pattern lasts on this share of the ice that matches at all."""
_MIN_AREA_SHARE = 0.75
"""The same share without outlines, when half of the area may be rock."""


def is_surface_brief(cube: xr.Dataset, candidates: pd.DataFrame, ice: NDArray[np.bool_] | None) -> bool:
    """Test in a few windows whether most ice matches much worse after a month or more than after one repeat.

    `ice` is a mask of the cube's pixels. Without pairs of both lengths, the answer is False.
    """
    stacks = _choose_stacks(candidates)
    step = _KERNEL.step
    shape = (cube.sizes["y"] // step, cube.sizes["x"] // step)
    on_ice = (
        np.ones(shape, np.bool_) if ice is None else ice[step // 2 :: step, step // 2 :: step][: shape[0], : shape[1]]
    )
    if not stacks or not on_ice.any():
        return False
    cells = np.zeros(shape, np.bool_)
    for window in sample_windows(on_ice, _WINDOW_CELLS):
        cells[window] = on_ice[window]
    if "band" in cube.dims:
        cube = cube.isel(band=0, drop=True)

    correlations = []
    for pairs in stacks:
        with suppress_log():
            matches = track(cube, pairs, _KERNEL, stack=[list(range(len(pairs)))], where=cells, unreadable="flag")
            matches = matches.compute(scheduler="synchronous")
        correlations.append(np.where(np.isfinite(matches["vx"].values[0]), matches["corr"].values[0], 0)[cells])
    short = np.array(correlations[::2])
    long = np.array(correlations[1::2])
    n_lasting = (long > _MIN_CORRELATION_RATIO * short).sum()
    n_matched = (np.maximum(short, long) > 0).sum()
    return bool(n_lasting <= (_MIN_AREA_SHARE if ice is None else _MIN_ICE_SHARE) * n_matched)


def _choose_stacks(candidates: pd.DataFrame) -> list[pd.DataFrame]:
    """Return a short and a long stack from early in the period, and the same from late in it; or none."""
    pairs = candidates[candidates["view"] == candidates["view"].mode().iloc[0]]
    groups = []
    for in_range in (SHORT[0].contains(pairs), SHORT[1].contains(pairs) | SHORT[2].contains(pairs)):
        if not in_range.any():
            return []
        days = pairs["date_dt"].round()
        groups.append(pairs[days == days[in_range].max()])
    stacks = []
    for start in groups[1]["t1"].quantile([0.25, 0.75]):
        for group in groups:
            nearest = (group["t1"] - start).abs().nsmallest(min(_STACKED_PAIRS, *map(len, groups))).index
            stacks.append(group.loc[nearest].sort_index(ignore_index=True))
    return stacks

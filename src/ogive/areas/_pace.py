"""What the mean of a glacier gains from its pace.

A cell's error allows for all changes of speed and all shading that its own pairs cannot exclude, and its neighbours may
share these. The pace has pooled the cells of a whole outline, and so tells how much they can share at most.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..core._velocity.error_parts import Sharing, find_parts, read_parts
from ..core._velocity.map_variables import PACE_ID
from ..invert._pace.outputs import SHARE
from ._source import Times

Float = NDArray[np.float64]

_MAX_DAYS = 183
"""Longer windows gain nothing: their errors are mostly lasting ones, which a pace does not see."""


class PaceGain(NamedTuple):
    """The pace in T windows of a place."""

    error: Float
    """(T,): 1 sigma [meter/year]."""
    cover: Float
    """(T,): the share of their outlines' flow that the cells of the place hold."""
    year_ratio: float = 1.0
    """The error of the pace in a year, over that in a window; the largest of the place's outlines."""

    def blend(self, variance: Float, noise: Float) -> Float:
        """Return the variance (2, T) of the place's mean, from that without a pace and the mean noise of its cells."""
        of_part = np.maximum(variance, np.minimum(self.error, noise) ** 2)
        return np.asarray((1 - self.cover) * of_part + self.cover * self.error**2)

    def blend_years(self, persistence: Float, unpaced: Float, variance: Float) -> Float:
        """Return the `PERIODS` (4, T) of the place, where `blend` has turned the variance `unpaced` into `variance`.

        A year has the error of the pace as far as the place covers its outlines. The rest keeps that of the cells.
        """
        quarter, year, *correlations = persistence
        factor = np.sqrt(np.maximum(unpaced.sum(0) / np.maximum(variance.sum(0), 1e-300), 1))
        of_cells = np.maximum(np.minimum(year * factor, 1), year)
        quarter = np.where(of_cells > year, np.maximum(quarter, of_cells), quarter)
        of_pace = np.minimum(self.year_ratio, of_cells)
        return np.stack([quarter, np.sqrt((1 - self.cover) * of_cells**2 + self.cover * of_pace**2), *correlations])


def read_pace_gain(
    times: Times, block: NDArray[Any], at: NDArray[np.int64], valid: NDArray[np.bool_], weights: Float
) -> PaceGain:
    """Return the pace of the cells in `block` (layers, T, n), which holds the times `at`; zeros if none is stated."""
    parts = [part for part in find_parts(times.layers, times.kind) if part.sharing is Sharing.OUTLINE]
    if not parts:
        return PaceGain(np.zeros(len(at)), np.zeros(len(at)))
    layers = times.name_layers(block, at)
    sigma = np.sqrt(read_parts(layers, parts, "vx").outline) * valid
    error = sigma @ weights / np.maximum(valid @ weights, 1e-100)
    if SHARE not in layers:
        return PaceGain(error, np.zeros(len(at)))
    numbers = np.nan_to_num(layers[PACE_ID][0]).astype(np.intp)
    shares = np.nan_to_num(layers[SHARE]) * valid
    cover = np.zeros(len(at))
    for number in np.unique(numbers):
        is_inside = numbers == number
        cover += np.minimum(shares[:, is_inside].sum(1, dtype=np.float64), 1) * weights[is_inside].sum()
    days = np.diff(times.spans[at])[:, 0]
    window_days = float(np.median(days))
    ratios = [times.compare_pace_errors(k, window_days) for k in np.unique(numbers) if 0 < k <= len(times.paces)]
    return PaceGain(error, np.minimum(cover, 1) * (days <= _MAX_DAYS), max(ratios, default=1.0))

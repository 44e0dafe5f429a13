"""What the mean of a glacier gains from its pace.

A cell's error allows for all changes of speed and all shading that its own pairs cannot exclude, and its neighbours may
share these. The pace has pooled the cells of a whole outline, and so tells how much they can share at most.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..core._velocity.error_parts import Sharing, find_parts, read_parts
from ..core._velocity.map_variables import OUTLINE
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

    def blend(self, variance: Float, noise: Float) -> Float:
        """Return the variance (2, T) of the place's mean, from that without a pace and the mean noise of its cells."""
        of_part = np.maximum(variance, np.minimum(self.error, noise) ** 2)
        return np.asarray((1 - self.cover) * of_part + self.cover * self.error**2)


def read_pace_gain(times: Times, block: NDArray[Any], at: NDArray[np.int64], weights: Float) -> PaceGain:
    """Return the pace of the cells in `block` (layers, T, n), which holds the times `at`; zeros if none is stated."""
    layers = times.name_layers(block, at)
    parts = [part for part in find_parts(layers, times.kind) if part.sharing is Sharing.OUTLINE]
    if not parts:
        return PaceGain(np.zeros(len(at)), np.zeros(len(at)))
    valid = times.valid(block)
    sigma = np.sqrt(read_parts(layers, parts, "vx").outline) * valid
    error = sigma @ weights / np.maximum(valid @ weights, 1e-100)
    if SHARE not in layers:
        return PaceGain(error, np.zeros(len(at)))
    numbers = np.nan_to_num(layers[OUTLINE][0]).astype(np.intp)
    shares = np.nan_to_num(layers[SHARE]) * valid
    cover = np.zeros(len(at))
    for number in np.unique(numbers):
        is_inside = numbers == number
        cover += np.minimum(shares[:, is_inside].sum(1, dtype=np.float64), 1) * weights[is_inside].sum()
    return PaceGain(error, np.minimum(cover, 1) * (np.diff(times.spans[at])[:, 0] <= _MAX_DAYS))


def keep_long_errors(persistence: Float, before: Float, after: Float) -> Float:
    """Return the `PERIODS` (4, T) that leave a year its error, where the variance (2, T) of its windows has fallen."""
    factor = np.sqrt(np.maximum(before.sum(0) / np.maximum(after.sum(0), 1e-300), 1))
    quarter, year, *correlations = persistence
    raised = np.maximum(np.minimum(year * factor, 1), year)
    return np.stack([np.where(raised > year, np.maximum(quarter, raised), quarter), raised, *correlations])

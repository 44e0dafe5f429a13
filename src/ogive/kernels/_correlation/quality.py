"""From correlation peaks to flags: pure functions on arrays."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...core._jit.cache import njit
from ...core._jit.simd import LEAN

CLEAN, MASKED, EMPTY = 0, 1, 2
"""Classes of points: all pixels valid; some masked; too few to match."""
MIN_VALID = 0.5
"""Least share of a chip's pixels that must be valid in image 1."""
MIN_SEARCHED = 0.5
"""Least share of the displacements that must have enough pixels. On the synthetic glacier, 43 % of the matches whose
place in image 2 is mostly masked are gross errors, 0.7 % of the others."""
GRADIENT = ("dxdx", "dxdy", "dydx", "dydy")
"""The gradient of (dx, dy) along (x, y) [px/px]."""


class Rules(NamedTuple):
    """The settings by which the peaks of a match are tested and refined; `NCC` explains the names."""

    least: NDArray[np.float64]
    """Least number of common pixels of each chip."""
    min_correlation: float
    max_peak_ratio: float
    strides: Sequence[int]
    """Distances of the neighbours that judge each chip size [cells]."""
    tolerance: float
    """The largest difference between a vector and a neighbour that agrees with it [px]."""
    refine: str
    margin: int


def flag_peaks(
    peaks: NDArray[np.float32], kind: NDArray[np.uint8], min_correlation: float, max_peak_ratio: float
) -> dict[str, NDArray[Any]]:
    """Return the displacements, quality and flags of one chip size.

    Parameters
    ----------
    peaks : (8, ny, nx) float32
        dy, dx, corr, second peak, mean |r|, rim, refined, share searched.
    kind : (ny, nx) uint8
        CLEAN, MASKED or EMPTY.
    min_correlation, max_peak_ratio : float

    Returns
    -------
    dict of (ny, nx) arrays
        `dy`, `dx`, `corr`, `snr`, `peak_ratio`, `flag`.
    """
    quality = np.empty((3, *kind.shape), np.float32)
    flag = np.empty(kind.shape, np.uint16)
    limits = np.float32(min_correlation), np.float32(max_peak_ratio)
    _flag_peaks(peaks.reshape(len(peaks), -1), kind.ravel(), *limits, quality.reshape(3, -1), flag.ravel())
    corr, snr, peak_ratio = quality
    return {"dy": peaks[0], "dx": peaks[1], "corr": corr, "snr": snr, "peak_ratio": peak_ratio, "flag": flag}


@njit(**LEAN)
def _flag_peaks(
    peaks: NDArray[np.float32],
    kind: NDArray[np.uint8],
    min_correlation: np.float32,
    max_peak_ratio: np.float32,
    quality: NDArray[np.float32],
    flag: NDArray[np.uint16],
) -> None:
    for k in range(kind.size):
        _, _, corr, second_peak, mean, rim, refined, searched = peaks[:, k]
        quality[:, k] = np.nan
        # Where most displacements have no common pixels the true one may hide under the mask: no answer is better.
        if kind[k] == EMPTY or corr <= -1.5 or searched < MIN_SEARCHED:
            flag[k] = flags.NO_DATA
        elif mean <= 0:
            flag[k] = flags.FLAT
        else:
            quality[0, k] = corr
            quality[1, k] = corr / mean if mean > 0 else 0
            quality[2, k] = max(second_peak, np.float32(0)) / corr if corr > 0 else 1
            flag[k] = (
                flags.RIM * (rim > 0)
                | flags.LOW_CORRELATION * (corr < min_correlation)
                | flags.AMBIGUOUS * (quality[2, k] > max_peak_ratio)
                | flags.NOT_REFINED * (rim == 0 and refined == 0)
            )


def median_of_nine(field: NDArray[np.float32]) -> NDArray[np.float32]:
    """Return the median of the values in 3 x 3 cells; NaN where there is none."""
    padded = np.pad(field, 1, constant_values=np.nan)
    nine = [padded[j : j + field.shape[0], i : i + field.shape[1]] for j in range(3) for i in range(3)]
    ordered = np.sort(np.stack(nine), axis=0)  # NaN last
    count = np.isfinite(ordered).sum(0)
    middle = np.take_along_axis(ordered, np.maximum(count - 1, 0)[None] // 2, 0)[0]
    return np.where(count > 0, middle, np.float32(np.nan))

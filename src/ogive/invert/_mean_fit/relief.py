"""What standing relief may hide: the error from long pairs that are stuck, and yet have passed as good.

`classes` finds stuck pairs only where the ice is known to move farther than the noise. On slower ice two kinds of
evidence remain: long pairs that contradict each other, and short pairs that do not confirm them.
"""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .._numerics.median import square
from .._numerics.structs import JIT
from .model import HIDDEN_PX_PER_YEAR, UNSTEADY_FRACTION, Cell
from .pairs import SHORT_YEARS, Pairs

Float = NDArray[np.float64]
Complex = NDArray[np.complex128]

_HIDDEN_ODDS = 4.0
"""The odds that ice hides behind standing relief, where pairs of a year show no motion."""
_MAX_LOG_EVIDENCE = 4.0
"""Short pairs may also differ because the speed has changed, so they never make ice that clearly moves a suspect."""
_SLOW_PX_PER_YEAR = 0.5
"""Prior 1 sigma of a flow that is too slow to tell stuck pairs from good ones."""
_UNKNOWN_VARIANCE = 1e20
_CHANCE_RATIO = 2.0
"""Noise alone often scatters a few pairs along the flow by so many times the variance across it."""
_BLEND_PX_PER_YEAR = 2.0
"""On ice of about this speed or less, the peak of the surface merges with that of the relief."""


class Hidden(NamedTuple):
    """The flow that cells near zero may hide."""

    probability: Float
    variance: Float
    """The variance that it adds to each component [(meter/year)^2]."""


@njit(**JIT)
def measure_contradiction(cell: Cell, n: int, pairs: Pairs, flow: complex, exposure: float, pixel: float) -> float:
    """Return the error along the flow from good long pairs that disagree on the speed [meter/year].

    Noise scatters them alike in all directions, and stuck pairs along the flow alone. If half of them are stuck, the
    others lie two sigmas of that scatter above them. `exposure` is the prior that the cell's mean is of stuck pairs.
    """
    speed = math.sqrt(square(flow))
    total = 0.0
    mean = 0j
    for k in range(n):
        if pairs.years[cell.pair[k]] >= SHORT_YEARS:
            total += cell.precision[k] * cell.travel[k] ** 2
            mean += cell.precision[k] * cell.travel[k] * cell.shift[k]
    if not (total > 0 and speed > 0):
        return 0.0
    mean *= 1 / total
    heading = flow.conjugate() * (1 / speed)
    excess = 0.0
    for k in range(n):
        if pairs.years[cell.pair[k]] >= SHORT_YEARS:
            residual = (cell.shift[k] - mean * cell.travel[k]) * heading
            excess += cell.precision[k] * (residual.real**2 - _CHANCE_RATIO * residual.imag**2)
    scatter = math.sqrt(max(excess / total - (UNSTEADY_FRACTION * speed) ** 2, 0.0))
    # Stuck pairs do not move backwards.
    shortfall = 2 * min(scatter, speed)
    probability = exposure * math.exp(-((speed / (_BLEND_PX_PER_YEAR * pixel)) ** 2) / 2)
    return math.sqrt(probability) * shortfall


def weigh_hidden_flow(flow: Complex, exposure: Float, short: Complex, short_variance: Float, pixel: float) -> Hidden:
    """Judge cells that read about zero by their short pairs, which either scatter around that or show a hidden flow.

    Parameters
    ----------
    flow : complex array
        From all pairs [meter/year].
    exposure : float array
        The prior that this is a mean of stuck pairs.
    short, short_variance : complex array and float array
        From the short pairs; NaN where there are none.
    pixel : float
        Of the images [m].
    """
    prior_odds = _HIDDEN_ODDS * exposure * np.exp(-((np.abs(flow) / pixel) ** 2) / 2)
    squared_difference = np.nan_to_num(np.abs(short - flow) ** 2)
    variance = np.nan_to_num(short_variance, nan=_UNKNOWN_VARIANCE)
    hidden_variance = (HIDDEN_PX_PER_YEAR * pixel) ** 2
    resolved = hidden_variance / (hidden_variance + variance)
    log_evidence = squared_difference * resolved / (2 * variance) - np.log1p(hidden_variance / variance)
    odds = prior_odds * np.exp(np.minimum(log_evidence, _MAX_LOG_EVIDENCE))
    probability = odds / (1 + odds)
    # On ice that moves about as far as matches scatter, stuck pairs pass for good ones, and slow the mean.
    slow_variance = (_SLOW_PX_PER_YEAR * pixel) ** 2
    slowed = exposure * (slow_variance / (slow_variance + variance)) ** 2
    # Of a difference that noise explains, only as much is flow as the prior allows.
    significant = 1 - 2 * variance / np.maximum(squared_difference, 2 * variance)
    real_share = np.maximum(resolved, significant)
    return Hidden(probability, np.maximum(probability * real_share**2 / 2, slowed) * squared_difference)

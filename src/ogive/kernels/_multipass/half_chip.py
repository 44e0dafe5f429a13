"""Curved flow: a chip measures the mean displacement over itself, and one of half the width a quarter of that bias.

The half chip has twice the noise, so it counts only as far as the bias exceeds that noise. Where the bias is far
larger, the two are extrapolated towards a chip without width (Richardson).
"""

import numpy as np
from numpy.typing import NDArray

from .deform import dilate, smooth_field
from .lattice import Cells, Field, Refined, Refiner
from .plan import Plan

NAN = np.float32(np.nan)
MIN_WIDTH_PX = 10
"""Least width of a half chip [px]: the error of a narrower one is too uncertain to weigh it by."""
MIN_BIAS_PER_NOISE = 0.22
"""Least bias at which a half chip is tried [px], per noise-to-signal ratio of the whole: about its own noise."""
MAX_WEIGHT = 1.2
"""Largest weight of the half chip. 4/3 would cancel the biases of both, and adds as much noise as it gains."""
MAX_TRUSTED_ERROR_PX = 0.035
"""The error above which the half chip's weight falls in proportion [px]. Shadows and haze move a half chip more than
its error shows. Without this limit, real pairs that were bent by a known field lose up to a quarter of their accuracy;
with it they gain up to 9 %."""
MAX_DIFFERENCE_PX = 1.5
"""A half chip that differs by more from the whole [px] has matched other ground."""


def estimate_bias(field: Field, plan: Plan) -> NDArray[np.float32]:
    """Estimate what the smallest chip smooths away of a field, in the larger component [px]; NaN beside a gap.

    Examples
    --------
    >>> parabola = np.broadcast_to(np.float32(8 * np.arange(5)) ** 2 / 200, (2, 5, 5))
    >>> round(float(estimate_bias(parabola, Plan((32,), 8))[2, 2]), 3), round(32**2 / 24 / 100, 3)
    (0.427, 0.427)
    """
    mean_step = measure_diagonal_steps(field, plan.stride).mean(0)
    neighbours_to_corner = plan.chips[0] / (2 * plan.stride * plan.cell)
    return np.asarray(neighbours_to_corner**2 / 3 * np.abs(mean_step).max(0), np.float32)


def measure_diagonal_steps(field: Field, stride: int) -> NDArray[np.float32]:
    """Return how each cell's four diagonal neighbours differ from it, (4, 2, ny, nx) [px]."""
    neighbours = [np.roll(field, (k * stride, m * stride), (1, 2)) for k in (-1, 1) for m in (-1, 1)]
    return np.asarray(np.stack(neighbours) - field)


def pool_bias(bias: NDArray[np.float32], plan: Plan) -> NDArray[np.float32]:
    """Return the root mean square of the bias over 3 x 3 neighbours.

    It is steadier than the bias, and not zero where the curvature changes its sign.
    """
    return np.asarray(np.sqrt(smooth_field(np.stack([bias, bias]) ** 2, plan.stride)[0]), np.float32)


def sharpen(
    refiner: Refiner, plan: Plan, start: Field, whole: Refined, bias: NDArray[np.float32]
) -> tuple[Refined, NDArray[np.float32]]:
    """Return the refined matches of `whole` chips with their half chips weighed in, and the weight of these.

    `start` is NaN at cells that may not serve as neighbours; `bias` [px] is NaN at those that stay as they are.
    """
    corr = whole.corr.clip(0.01, 1)
    wanted: Cells = (bias > MIN_BIAS_PER_NOISE * np.sqrt((1 - corr) / corr)) & (plan.middle >= MIN_WIDTH_PX)
    shows_strain = np.isfinite(start[0])
    start = np.where(dilate(wanted, plan.strain_radius(plan.middle)), start, NAN)
    half = refiner.refine(start, np.full(bias.shape, plan.middle), wanted, shows_strain)
    difference = half.field - whole.field
    noise = np.sqrt((half.error**2).mean(0))
    is_used = (bias > noise) & (np.abs(difference).max(0) < MAX_DIFFERENCE_PX)
    weight = np.minimum(bias / noise - 1, MAX_WEIGHT) * np.minimum(MAX_TRUSTED_ERROR_PX / noise, 1)
    weight = np.where(is_used, weight, np.float32(0))
    # A quarter of the half chip's variance is that of the whole, whose own error also holds the bias that goes.
    share = np.minimum(weight, 1)
    variance = (1 - share) * whole.error**2 + share * (0.25 + 0.75 * weight**2) * half.error**2
    field = np.where(is_used, whole.field + weight * difference, whole.field)
    return Refined(field, np.where(is_used, np.sqrt(variance), whole.error), whole.corr), weight

"""The mean velocity of each cell from its own pairs: their classes and their mean are found in turn."""

import math
from typing import Any

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.references import borrow
from .._numerics.median import square
from .._numerics.structs import JIT
from .classes import classify, count_classes, find_median, is_random, measure_unsteadiness
from .gains import fit_gain, measure_coverage, set_travel_times
from .model import (
    BIAS_FRACTION,
    BIAS_PX,
    CONTRADICTION,
    EXPOSURE,
    GAIN,
    GAIN_SPREAD,
    GAIN_VARIANCE,
    IMAGE_SHARE,
    IS_RANDOM,
    MEMORY_YEARS,
    MIN_GAIN_SIGMA,
    N_PRIOR,
    N_RESULT,
    PACE,
    SEASON_YEARS,
    START_GAIN,
    START_GAIN_VARIANCE,
    START_VARIANCE,
    START_X,
    START_Y,
    STUCK_FACTOR,
    SUN_PX,
    VX,
    VY,
    Cell,
    Model,
)
from .pairs import Pairs
from .relief import measure_contradiction
from .weights import solve_weights, split_errors

_ITERATIONS = 3


def make_prior(rows: Any) -> Any:
    """Return the prior (..., N_PRIOR) of cells of which only their rows in `Pairs.gained` are known."""
    prior = np.full((*rows.shape, N_PRIOR), np.nan)
    prior[..., STUCK_FACTOR] = 1.0
    prior[..., PACE] = rows
    prior[..., START_GAIN] = 1.0
    prior[..., START_GAIN_VARIANCE] = GAIN_SPREAD**2
    return prior


def fit_cells(vectors: Any, variances: Any, pairs: Pairs, prior: Any, pixel: float) -> tuple[Any, Any]:
    """Fit C cells to P pairs.

    Parameters
    ----------
    vectors : (C, P) complex64
        Velocities [meter/year], NaN where there is none.
    variances : (2, C, P) float32
        Of their components, without the parts that `pairs` lists and without the chip's smoothing.
    pairs : Pairs
    prior : (C, N_PRIOR) float64
    pixel : float
        Of the images [m].

    Returns
    -------
    result : (C, N_RESULT) float64
        NaN in cells without a vector.
    classes : (2, C, P) float32
        The probabilities that a vector is good, and that it is stuck.
    """
    n_cells, n_pairs = vectors.shape
    result, classes = np.full((n_cells, N_RESULT), np.nan), np.zeros((2, n_cells, n_pairs), np.float32)
    images = np.zeros((2, pairs.intervals.shape[1]))
    cell = Cell._make((np.empty(n_pairs, np.int64), np.empty(n_pairs, complex), *np.empty((11, n_pairs)), *images))
    _fit_cells(vectors, variances, pairs, prior, float(pixel), cell, result, classes)
    return result, classes


@njit(**JIT)
def _fit_cells(
    vectors: Any, variances: Any, table: Pairs, prior: Any, pixel: float, space: Cell, result: Any, classes: Any
) -> None:
    cell, pairs = borrow(space), borrow(table)
    for c in range(vectors.shape[0]):
        # 1. The valid pairs, and the sizes of the errors that they share.
        n, log_noise, local_share, total = 0, 0.0, 0.0, 0.0
        for p in range(vectors.shape[1]):
            local = (variances[0, c, p] + variances[1, c, p]) * pairs.years[p] ** 2
            noise = (local + pairs.registration[0, p] ** 2 + pairs.registration[1, p] ** 2) / 2
            if noise > 0 and math.isfinite(vectors[c, p].real + vectors[c, p].imag + noise):
                cell.pair[n], cell.shift[n], cell.noise[n] = p, vectors[c, p] * pairs.years[p], noise
                cell.stuck_prior[n] = pairs.stuck[p] * prior[c, STUCK_FACTOR]
                cell.gained[n] = pairs.gained[int(prior[c, PACE]), p]
                n, log_noise, total = n + 1, log_noise + math.log(noise) / noise, total + 1 / noise
                local_share += local / (2 * noise**2)
        if n == 0:
            continue
        typical = math.exp(log_noise / total)  # by precision: noisy pairs must not spoil the images of precise ones
        matching = typical * local_share / total  # without the offsets of whole images
        image = IMAGE_SHARE * typical / 2
        sun = min(matching, (SUN_PX * pixel) ** 2)
        bias = min(BIAS_PX * pixel, BIAS_FRACTION * math.sqrt(matching))
        model = Model(image, sun, bias, 0.0, 0.0, 0.0, 0.0, 0.0)
        # 2. Classes, gain and mean in turn. The prior flow has a say in the classes, but not in the cell's own mean.
        gain = prior[c, START_GAIN]
        gain_variance = prior[c, START_GAIN_VARIANCE]
        set_travel_times(cell, n, pairs, gain)
        start = complex(prior[c, START_X], prior[c, START_Y])
        start_variance = prior[c, START_VARIANCE]
        flow, flow_variance = (start, start_variance) if math.isfinite(start_variance) else find_median(cell, n)
        own, variance = flow, flow_variance
        stuck_ratio = 1.0
        for _ in range(_ITERATIONS):
            unsteady = measure_unsteadiness(cell, n, pairs, flow, flow_variance)
            season = SEASON_YEARS**2 * square(flow)
            walk = unsteady**2 * square(flow) * MEMORY_YEARS
            of_gain = (gain_variance + MIN_GAIN_SIGMA**2) * square(flow)
            model = Model(image, sun, bias, season, unsteady, walk, square(flow), of_gain)
            stuck_ratio = classify(cell, n, pairs, model, flow, flow_variance, stuck_ratio, pixel)
            gain, gain_variance = fit_gain(cell, n, pairs, flow, prior[c, START_GAIN], prior[c, START_GAIN_VARIANCE])
            set_travel_times(cell, n, pairs, gain)
            own, variance = solve_weights(cell, n, pairs, model)
            start_share = variance / (variance + start_variance) if math.isfinite(start_variance) else 0.0
            flow = own + start_share * (start - own) if start_share else own
            # Both rest on the cell's short pairs, so together they are no more precise than the better one.
            flow_variance = min(variance, start_variance) if start_share else variance
        # 3. The results.
        result[c, VX], result[c, VY] = own.real, own.imag
        split_errors(cell, n, pairs, model, own, variance, variances, c, result)
        count_classes(cell, n, pairs, c, result, classes)
        result[c, GAIN] = gain
        result[c, GAIN_VARIANCE] = gain_variance
        measure_coverage(cell, n, pairs, c, result)
        result[c, CONTRADICTION] = measure_contradiction(cell, n, pairs, own, result[c, EXPOSURE], pixel)
        result[c, IS_RANDOM] = is_random(cell, n, pairs, own, pixel)

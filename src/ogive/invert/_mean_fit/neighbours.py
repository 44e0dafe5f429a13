"""Neighbours share strength: each cell becomes a weighted mean of the cells within `RADIUS_CELLS`.

A neighbour's variance is its own, plus how much the flow may differ on the way to it. So a cell with precise pairs
keeps its value. No way leads across the outline, and a neighbour that differs significantly, as beyond a shear margin,
loses its weight.
"""

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .._numerics.structs import JIT

Float = NDArray[np.float64]

RADIUS_CELLS = 4
STRAIN_PER_YEAR, SPEED_FRACTION = 0.1, 0.17
"""Adjacent cells differ by this strain rate times their distance, plus this fraction of their speed."""
_VARIATION_SHARE = 1 / 3
"""Share of the variance on the way to a neighbour that counts against it: a slope cancels between opposite ones."""
_SIGNIFICANT_VARIANCES = 9.0
"""A squared difference beyond so many variances is an edge of the flow, or a blunder."""
_BIAS_SHARE = 0.15
"""Share of that variance which is left as an error of the mean."""


class Estimates(NamedTuple):
    """Velocities on (y, x), NaN where there is none, with 1 sigma of one component [meter/year]."""

    flow: NDArray[np.complex128]
    local: Float
    """The error that neighbours can reduce."""
    common: Float
    """The error that they share."""


class Pooled(NamedTuple):
    """The means of the windows, on (y, x) [meter/year]."""

    flow: NDArray[np.complex128]
    errors: Float
    """(y, x, K): the weighted means of the errors that were given."""
    cells: Float
    """The number of cells among which the local error is shared."""
    bias: Float
    """1 sigma of the flow's own variation that the mean hides."""
    own_share: Float
    """The weight of the cell itself."""
    around: NDArray[np.complex128]
    around_variance: Float
    """The velocity that the neighbours alone predict for the cell, and its variance."""


def pool_neighbours(
    own: Estimates, errors: Float, expected: tuple[Any, Float], side: NDArray[np.int8], cell: float, sharing: float
) -> Pooled:
    """Average the estimates around each cell.

    Parameters
    ----------
    own : Estimates
    errors : (y, x, K) float
        Errors to average with the same weights.
    expected : (y, x) complex and (y, x) float
        The best velocity so far and its variance; NaN in cells that get no result.
    side : (y, x) int8
        Only cells with the same number share.
    cell : float
        Side of a cell [m].
    sharing : float
        The flow's variance is divided by it in the weights.
    """
    flow, around = np.full((2, *side.shape), np.nan * (1 + 1j))
    cells, bias, own_share, around_variance = np.full((4, *side.shape), np.nan)
    pooled = Pooled(flow, np.zeros(errors.shape), cells, bias, own_share, around, around_variance)
    rule = STRAIN_PER_YEAR * cell, float(sharing)
    _pool(own, errors, *expected, side, rule, _WINDOW, np.empty(len(_WINDOW)), pooled)
    pooled.errors[np.isnan(pooled.bias)] = np.nan
    return pooled


def _list_window() -> NDArray[np.int64]:
    """List the cells of a window from its centre outwards: row, column, and the index of the cell before on the way."""
    span = range(-RADIUS_CELLS, RADIUS_CELLS + 1)
    cells = [(dy, dx) for dy in span for dx in span if math.hypot(dy, dx) < RADIUS_CELLS + 1]
    cells.sort(key=lambda cell: max(map(abs, cell)))

    def step_back(dy: int, dx: int) -> int:
        ring = max(abs(dy), abs(dx), 1)
        return cells.index((round(dy * (ring - 1) / ring), round(dx * (ring - 1) / ring)))

    return np.array([(*cell, step_back(*cell)) for cell in cells], np.int64)


_WINDOW = _list_window()


@njit(**JIT)
def _pool(
    own: Estimates, errors: Any, flow: Any, variance: Any, side: Any, rule: Any, window: Any, ways: Any, out: Pooled
) -> None:
    step, sharing = rule
    for y in range(side.shape[0]):
        for x in range(side.shape[1]):
            if not math.isfinite(variance[y, x]):
                continue
            least_common = _measure_ways(own, flow, side, y, x, step, window, ways)
            total = others = local = squares = bias = 0.0
            mean = around = complex(0.0, 0.0)
            for k in range(len(window)):
                row, column, way = y + window[k, 0], x + window[k, 1], ways[k]
                if not (math.isfinite(way) and math.isfinite(own.local[row, column])):
                    continue
                variation = _VARIATION_SHARE * way
                # An error that all cells share gives none of them more weight.
                noise = own.local[row, column] ** 2 + (own.common[row, column] - least_common) ** 2
                value, distance_squared = own.flow[row, column], window[k, 0] ** 2 + window[k, 1] ** 2
                excess = (value.real - flow[y, x].real) ** 2 + (value.imag - flow[y, x].imag) ** 2
                excess = max(excess - _SIGNIFICANT_VARIANCES * (noise + variance[y, x] + variation), 0.0)
                # Cells farther out are many, but the flow deviates alike in them.
                weight = 1 / (noise + distance_squared * (variation / sharing + 4 * excess))
                total, mean, bias = total + weight, mean + weight * value, bias + weight * math.sqrt(way)
                local += weight * own.local[row, column]
                squares += (weight * own.local[row, column]) ** 2
                for part in range(errors.shape[2]):
                    out.errors[y, x, part] += weight * errors[row, column, part]
                if k:
                    others, around = others + weight, around + weight * value
            if total > 0:
                out.flow[y, x], out.cells[y, x] = mean * (1 / total), local**2 / squares
                out.bias[y, x], out.own_share[y, x] = math.sqrt(_BIAS_SHARE) * bias / total, 1 - others / total
                for part in range(errors.shape[2]):
                    out.errors[y, x, part] /= total
            if others > 0:
                out.around[y, x], out.around_variance[y, x] = around * (1 / others), 1 / others + (bias / others) ** 2


@njit(**JIT)
def _measure_ways(own: Estimates, flow: Any, side: Any, y: int, x: int, step: float, window: Any, ways: Any) -> float:
    """Put into `ways` the variance of the flow between a cell and each neighbour; infinite where no way leads.

    Returns the least common error among those that are reached.
    """
    speed, least_common = math.sqrt(flow[y, x].real ** 2 + flow[y, x].imag ** 2), math.inf
    for k in range(len(window)):
        row, column, before = y + window[k, 0], x + window[k, 1], window[k, 2]
        ways[k] = math.inf
        if 0 <= row < side.shape[0] and 0 <= column < side.shape[1] and side[row, column] == side[y, x]:
            there = math.sqrt(flow[row, column].real ** 2 + flow[row, column].imag ** 2)
            difference = step + SPEED_FRACTION * ((speed + there) / 2 if math.isfinite(there) else speed)
            length = math.sqrt((window[k, 0] - window[before, 0]) ** 2 + (window[k, 1] - window[before, 1]) ** 2)
            ways[k] = ways[before] + difference**2 * length if k else 0.0
            if math.isfinite(ways[k]) and own.common[row, column] < least_common:
                least_common = own.common[row, column]
    return least_common

"""Spatial smoothing of the mean velocity: a Markov random field, solved in a window around each cell.

Adjacent cells are linked by a "tie": a normal prior on the difference of their velocities. So a cell with precise pairs
keeps its value, and a noisy one follows the precise cells around it. No tie crosses the glacier's outline. A
significant jump, as at a shear margin, loosens its tie, and a cell that differs much from its surroundings loses
weight.
"""

import math
from typing import NamedTuple

import numpy as np
from numpy.lib.recfunctions import structured_to_unstructured, unstructured_to_structured
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.median import clear, square
from ...core._jit.references import borrow
from ...core._jit.simd import FOUR
from .._numerics.banded import PIVOTS, factorise, pad_width, solve
from .._numerics.structs import JIT
from .classes import compute_student_weight
from .model import Complex, Float, Mask

RADIUS_CELLS = 4
"""A window reaches this far from its centre."""
STRAIN_PER_YEAR = 0.07
"""The prior 1 sigma of the velocity difference of adjacent cells includes this strain rate times their distance."""
SPEED_FRACTION = 0.15
"""The prior 1 sigma of the velocity difference of adjacent cells includes this fraction of the higher speed."""
JUMP_VARIANCES = 9.0
"""A squared difference between adjacent cells beyond this many variances counts as a discontinuity of the flow."""
ROUNDS = 2
"""How often each window is solved. Weights come first from the cells' own estimates, then from the last solution."""

_SIDE = 2 * RADIUS_CELLS + 1
"""The number of cells along the side of a window."""
_SIZE = _SIDE**2
"""The number of cells in a window. They are numbered row by row."""
_CENTRE = _SIZE // 2
"""The number of the cell at the centre."""
_BAND_WIDTH = _SIDE + 1
"""The width of the band of the normal matrix: a cell is tied to the next cell, and to the cell one row on."""
_STRIDE = pad_width(_BAND_WIDTH)
"""The distance between two diagonal elements in `_Window.matrix`."""
_N_SIDES = len(FOUR)
"""The number of right-hand sides that `banded` solves at once; three are used."""
_EAST = 0
"""The right-hand side whose solution is vx."""
_NORTH = 1
"""The right-hand side whose solution is vy."""
_IMPULSE = 2
"""The right-hand side that is 1 at the centre. Its solution is each cell's posterior covariance with the centre."""
_RIDGE = 1e-10
"""This fraction is added to the diagonal, so that cells which no estimate reaches have a solution too."""


class Estimates(NamedTuple):
    """The velocity of each cell (y, x) from its own pairs, before smoothing. Errors are NaN where a cell has none."""

    flow: Complex
    """The velocity [meter/year]."""
    local_error: Float
    """1 sigma of the part of a component's error that averaging with neighbouring cells can reduce [meter/year]."""
    common_error: Float
    """1 sigma of the part of a component's error that neighbouring cells share [meter/year]."""


class Ties(NamedTuple):
    """The prior on the velocity difference of adjacent cells: 1 sigma = `step` + `fraction` * the higher speed."""

    step: float
    """The difference on ice at rest [meter/year]."""
    fraction: float
    """The growth of the difference with the speed."""
    strength: float
    """A factor on the precision of this prior; more gives a smoother map."""


class Pooled(NamedTuple):
    """The spatially smoothed velocities (y, x). Each is a weighted mean of the estimates of the cells around it."""

    flow: Complex
    """The velocity [meter/year]."""
    errors: NDArray[np.void]
    """The records of errors that were given, averaged with the same weights."""
    effective_cells: Float
    """The number of equal cells whose mean would reduce an independent local error as much."""
    smoothing_error: Float
    """1 sigma of the true spatial variation of the velocity that the smoothing removes [meter/year]."""
    own_share: Float
    """The weight of the cell itself, from 0 to 1."""


class _Window(NamedTuple):
    """The cells of the window that is being solved, row by row. The arrays are refilled for each window."""

    is_tied: Mask
    """True if the cell is on the map, and on the same side of the glacier's outline as the window's centre."""
    own_flow: Complex
    """The cell's own estimate; 0 where there is none."""
    own_variance: Float
    """The variance of the own estimate; infinite where there is none."""
    flow: Complex
    """The solution so far."""
    precision: Float
    """The precision of the own estimate, times its robust weight."""
    matrix: Float
    """The normal matrix, and then its factor, as `banded` stores them."""
    sides: Float
    """The right-hand sides, and then their solutions; `_N_SIDES` entries for each cell."""


def pool_neighbours(own: Estimates, errors: NDArray[np.void], is_wanted: Mask, is_ice: Mask, ties: Ties) -> Pooled:
    """Smooth the cells' velocities by solving a Markov random field in a window around each cell.

    Parameters
    ----------
    own : Estimates
    errors : (y, x) records
        Errors to average with the same weights as the flow; the fields are float64, and may have any names.
    is_wanted : (y, x) bool
        The cells to solve for. The others are NaN, and so are those that no estimate reaches.
    is_ice : (y, x) bool
    ties : Ties
    """
    # The compiled code takes the fields along a last axis. Copies have one layout, so it is compiled once.
    stacked_errors = np.array(structured_to_unstructured(errors), order="C")
    pooled = Pooled(
        flow=np.full(is_ice.shape, complex(np.nan, np.nan)),
        errors=np.zeros_like(stacked_errors),
        effective_cells=np.full(is_ice.shape, np.nan),
        smoothing_error=np.full(is_ice.shape, np.nan),
        own_share=np.full(is_ice.shape, np.nan),
    )
    window = _Window(
        is_tied=np.empty(_SIZE, np.bool_),
        own_flow=np.empty(_SIZE, complex),
        own_variance=np.empty(_SIZE),
        flow=np.empty(_SIZE, complex),
        precision=np.empty(_SIZE),
        matrix=np.empty((_SIZE + PIVOTS) * _STRIDE),
        sides=np.empty((_SIZE + PIVOTS) * _N_SIDES),
    )
    _pool(own, stacked_errors, np.array(is_wanted, order="C"), np.array(is_ice, order="C"), ties, window, pooled)
    pooled.errors[np.isnan(pooled.smoothing_error)] = np.nan
    return pooled._replace(errors=unstructured_to_structured(pooled.errors, dtype=errors.dtype))


@njit(**JIT)
def _pool(
    own: Estimates, errors: Float, is_wanted: Mask, is_ice: Mask, ties: Ties, window_arrays: _Window, pooled: Pooled
) -> None:
    """Fill `pooled`, one window after another."""
    window = borrow(window_arrays)
    for y in range(is_ice.shape[0]):
        for x in range(is_ice.shape[1]):
            if not is_wanted[y, x]:
                continue
            has_estimate = _load_window(window, own, is_ice, y, x)
            if not has_estimate:
                continue
            for _ in range(ROUNDS):
                _solve_window(window, ties)
            _store_centre(window, own, errors, y, x, pooled)


@njit(**JIT)
def _load_window(window: _Window, own: Estimates, is_ice: Mask, y: int, x: int) -> bool:
    """Fill `window` with the estimates around a cell on its side of the outline; return False if there is none."""
    least_common_error = math.inf
    for k in range(_SIZE):
        row, column = _locate(y, x, k)
        is_on_map = 0 <= row < is_ice.shape[0] and 0 <= column < is_ice.shape[1]
        window.is_tied[k] = is_on_map and is_ice[row, column] == is_ice[y, x]
        window.own_flow[k] = 0.0
        window.own_variance[k] = math.inf
        if window.is_tied[k] and math.isfinite(own.local_error[row, column]):
            window.own_flow[k] = own.flow[row, column]
            window.own_variance[k] = own.local_error[row, column] ** 2
            least_common_error = min(least_common_error, own.common_error[row, column])
        window.flow[k] = window.own_flow[k]
    # An error that all cells share gives none of them more weight, so only the excess over the least one counts.
    for k in range(_SIZE):
        if math.isfinite(window.own_variance[k]):
            window.own_variance[k] += (own.common_error[_locate(y, x, k)] - least_common_error) ** 2
    return math.isfinite(least_common_error)


@njit(**JIT)
def _locate(y: int, x: int, k: int) -> tuple[int, int]:
    """Return the row and the column of cell k of the window around (y, x)."""
    return y + k // _SIDE - RADIUS_CELLS, x + k % _SIDE - RADIUS_CELLS


@njit(**JIT)
def _solve_window(window: _Window, ties: Ties) -> None:
    """Solve the window once, with weights from its current `flow`, and replace that flow by the solution.

    Also sets the window's `precision`, `matrix` and `sides`.
    """
    clear(window.matrix, len(window.matrix))
    clear(window.sides, len(window.sides))
    for k in range(_SIZE):
        squared_distance = square(window.own_flow[k] - window.flow[k]) / window.own_variance[k]
        window.precision[k] = compute_student_weight(squared_distance) / window.own_variance[k]
        window.matrix[k * _STRIDE] += window.precision[k]
        window.sides[k * _N_SIDES + _EAST] = window.precision[k] * window.own_flow[k].real
        window.sides[k * _N_SIDES + _NORTH] = window.precision[k] * window.own_flow[k].imag
        if k % _SIDE < _SIDE - 1:
            _add_tie(window, k, k + 1, ties)
        if k + _SIDE < _SIZE:
            _add_tie(window, k, k + _SIDE, ties)
        diagonal = window.matrix[k * _STRIDE]
        window.matrix[k * _STRIDE] = diagonal * (1 + _RIDGE) if diagonal > 0 else 1.0
    window.sides[_CENTRE * _N_SIDES + _IMPULSE] = 1.0
    factorise(window.matrix, _SIZE, _BAND_WIDTH, _STRIDE, window.matrix)
    solve(window.matrix, _SIZE, _BAND_WIDTH, _STRIDE, window.sides, FOUR)
    for k in range(_SIZE):
        window.flow[k] = complex(window.sides[k * _N_SIDES + _EAST], window.sides[k * _N_SIDES + _NORTH])


@njit(**JIT, forceinline=True)
def _add_tie(window: _Window, a: int, b: int, ties: Ties) -> None:
    """Add the prior on the difference between cell a and the later cell b to the window's normal matrix."""
    if not (window.is_tied[a] and window.is_tied[b]):
        return
    speed = math.sqrt(max(square(window.flow[a]), square(window.flow[b])))
    variance = (ties.step + ties.fraction * speed) ** 2
    expected_variance = window.own_variance[a] + window.own_variance[b] + variance
    jump_variance = square(window.own_flow[a] - window.own_flow[b]) - JUMP_VARIANCES * expected_variance
    precision = ties.strength / (variance + max(jump_variance, 0.0))
    window.matrix[a * _STRIDE] += precision
    window.matrix[b * _STRIDE] += precision
    window.matrix[a * _STRIDE + b - a] = -precision


@njit(**JIT)
def _store_centre(window: _Window, own: Estimates, errors: Float, y: int, x: int, pooled: Pooled) -> None:
    """Write the solution at the window's centre into `pooled`, unless the centre is connected to no estimate.

    The weight of an estimate is its precision, times the posterior covariance of its cell with the centre. The weights
    add up to 1 but for the ridge, or to 0 if the centre is cut off.
    """
    total_weight = 0.0
    for k in range(_SIZE):
        total_weight += window.sides[k * _N_SIDES + _IMPULSE] * window.precision[k]
    if not total_weight > 0.5:
        return
    mean = 0j
    mean_local_error = 0.0
    independent_variance = 0.0
    noise_variance = 0.0
    for k in range(_SIZE):
        if window.precision[k] > 0:
            row, column = _locate(y, x, k)
            weight = window.sides[k * _N_SIDES + _IMPULSE] * window.precision[k] / total_weight
            mean += weight * window.own_flow[k]
            mean_local_error += weight * own.local_error[row, column]
            independent_variance += (weight * own.local_error[row, column]) ** 2
            noise_variance += weight**2 / window.precision[k]
            for field in range(errors.shape[2]):
                pooled.errors[y, x, field] += weight * errors[row, column, field]
    posterior_variance = window.sides[_CENTRE * _N_SIDES + _IMPULSE] / total_weight
    pooled.flow[y, x] = mean
    pooled.effective_cells[y, x] = mean_local_error**2 / independent_variance
    pooled.smoothing_error[y, x] = math.sqrt(max(posterior_variance - noise_variance, 0.0))
    pooled.own_share[y, x] = posterior_variance * window.precision[_CENTRE]

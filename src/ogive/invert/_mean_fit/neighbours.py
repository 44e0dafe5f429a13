"""Neighbours share strength: the flow is a Markov random field, solved in a window around each cell.

Adjacent cells are tied by how much the flow may differ between them. So a cell with precise pairs keeps its value, and
a noisy one follows the precise cells around it. No tie crosses the outline. A significant jump, as at a shear margin,
loosens its tie, and a cell that misfits its surroundings loses weight.
"""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.references import borrow
from ...core._jit.simd import FOUR
from .._numerics.banded import PIVOTS, factorise, pad_width, solve
from .._numerics.median import clear, square
from .._numerics.structs import JIT
from .classes import weigh_misfit

Float = NDArray[np.float64]
Complex = NDArray[np.complex128]

RADIUS_CELLS = 4
STRAIN_PER_YEAR, SPEED_FRACTION = 0.07, 0.15
"""Adjacent cells differ by this strain rate times their distance, plus this fraction of the faster one's speed."""
JUMP_VARIANCES = 9.0
"""A squared difference beyond so many variances is an edge of the flow."""
ROUNDS = 2
"""The first solution takes the speeds from the cells' own estimates, and the second from the first."""

_SIDE = 2 * RADIUS_CELLS + 1
_SIZE = _SIDE**2
_CENTRE = _SIZE // 2
_BAND_WIDTH = _SIDE + 1
_STRIDE = pad_width(_BAND_WIDTH)
_EAST, _NORTH, _IMPULSE = range(3)
"""The right-hand sides. The response to an impulse at the centre gives the weights and the posterior variance."""
_N_SIDES = len(FOUR)
_RIDGE = 1e-10
"""This fraction is added to the diagonal, so that cells which no estimate reaches have a solution too."""


class Estimates(NamedTuple):
    """Velocities on (y, x), with 1 sigma of one component; the errors are NaN where there is none [meter/year]."""

    flow: Complex
    local: Float
    """The error that neighbours can reduce."""
    common: Float
    """The error that they share."""


class Ties(NamedTuple):
    """The 1 sigma by which the flow of adjacent cells differs is `step` plus `fraction` of the faster one's speed."""

    step: float
    """[meter/year]"""
    fraction: float
    strength: float
    """A factor on the precision of every tie."""


class Pooled(NamedTuple):
    """The solutions at the centres of the windows, on (y, x); each is a weighted mean of estimates [meter/year]."""

    flow: Complex
    errors: Float
    """(y, x, K): the same means of the errors that were given."""
    cells: Float
    """The number of cells among which the local error is shared."""
    bias: Float
    """1 sigma of the flow's own variation that the mean hides."""
    own_share: Float
    """The weight of the cell itself."""


class _Window(NamedTuple):
    """Work space for the cells of a window, row by row."""

    is_tied: NDArray[np.bool_]
    """The cell is on the map, and on the same side of the outline as the centre."""
    own: Complex
    noise: Float
    """The cell's own estimate and its variance; 0 and infinite where there is none."""
    flow: Complex
    """The solution so far."""
    precision: Float
    """The precision of the own estimate, with its robust weight."""
    matrix: Float
    sides: Float
    """The normal equations, as `banded` stores them."""


def pool_neighbours(
    own: Estimates, errors: Float, is_wanted: NDArray[np.bool_], is_ice: NDArray[np.bool_], ties: Ties
) -> Pooled:
    """Solve for the flow around each cell.

    Parameters
    ----------
    own : Estimates
    errors : (y, x, K) float
        Errors to average with the same weights.
    is_wanted : (y, x) bool
        The other cells are NaN, and so are those that no estimate reaches.
    is_ice : (y, x) bool
    ties : Ties
    """
    cells, bias, own_share = np.full((3, *is_ice.shape), np.nan)
    pooled = Pooled(np.full(is_ice.shape, complex(np.nan, np.nan)), np.zeros(errors.shape), cells, bias, own_share)
    window = _Window(
        is_tied=np.empty(_SIZE, np.bool_),
        own=np.empty(_SIZE, complex),
        noise=np.empty(_SIZE),
        flow=np.empty(_SIZE, complex),
        precision=np.empty(_SIZE),
        matrix=np.empty((_SIZE + PIVOTS) * _STRIDE),
        sides=np.empty((_SIZE + PIVOTS) * _N_SIDES),
    )
    # Copies have one layout, so the function is compiled once.
    _pool(own, errors, np.array(is_wanted, order="C"), np.array(is_ice, order="C"), ties, window, pooled)
    pooled.errors[np.isnan(pooled.bias)] = np.nan
    return pooled


@njit(**JIT)
def _pool(
    own: Estimates,
    errors: Float,
    is_wanted: NDArray[np.bool_],
    is_ice: NDArray[np.bool_],
    ties: Ties,
    space: _Window,
    out: Pooled,
) -> None:
    window = borrow(space)
    for y in range(is_ice.shape[0]):
        for x in range(is_ice.shape[1]):
            if not (is_wanted[y, x] and _read_window(own, is_ice, y, x, window)):
                continue
            for _ in range(ROUNDS):
                _solve_window(window, ties)
            _average_window(window, own, errors, y, x, out)


@njit(**JIT)
def _read_window(own: Estimates, is_ice: NDArray[np.bool_], y: int, x: int, window: _Window) -> bool:
    """Fill the window around a cell with the estimates on its side of the outline; return False if there is none."""
    least_common = math.inf
    for k in range(_SIZE):
        row, column = _locate(y, x, k)
        is_on_map = 0 <= row < is_ice.shape[0] and 0 <= column < is_ice.shape[1]
        window.is_tied[k] = is_on_map and is_ice[row, column] == is_ice[y, x]
        window.own[k] = 0.0
        window.noise[k] = math.inf
        if window.is_tied[k] and math.isfinite(own.local[row, column]):
            window.own[k] = own.flow[row, column]
            window.noise[k] = own.local[row, column] ** 2
            least_common = min(least_common, own.common[row, column])
        window.flow[k] = window.own[k]
    # An error that all cells share gives none of them more weight.
    for k in range(_SIZE):
        if math.isfinite(window.noise[k]):
            window.noise[k] += (own.common[_locate(y, x, k)] - least_common) ** 2
    return math.isfinite(least_common)


@njit(**JIT)
def _locate(y: int, x: int, k: int) -> tuple[int, int]:
    """Return the row and the column of cell k of the window around (y, x)."""
    return y + k // _SIDE - RADIUS_CELLS, x + k % _SIDE - RADIUS_CELLS


@njit(**JIT)
def _solve_window(window: _Window, ties: Ties) -> None:
    """Weigh the estimates and the ties by the window's `flow`, and replace that by the solution."""
    clear(window.matrix, len(window.matrix))
    clear(window.sides, len(window.sides))
    for k in range(_SIZE):
        misfit = square(window.own[k] - window.flow[k]) / window.noise[k]
        window.precision[k] = weigh_misfit(misfit) / window.noise[k]
        window.matrix[k * _STRIDE] += window.precision[k]
        window.sides[k * _N_SIDES + _EAST] = window.precision[k] * window.own[k].real
        window.sides[k * _N_SIDES + _NORTH] = window.precision[k] * window.own[k].imag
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
    """Add the tie between cell a and the later cell b to the window's `matrix`."""
    if not (window.is_tied[a] and window.is_tied[b]):
        return
    speed = math.sqrt(max(square(window.flow[a]), square(window.flow[b])))
    variance = (ties.step + ties.fraction * speed) ** 2
    jump = square(window.own[a] - window.own[b]) - JUMP_VARIANCES * (window.noise[a] + window.noise[b] + variance)
    precision = ties.strength / (variance + max(jump, 0.0))
    window.matrix[a * _STRIDE] += precision
    window.matrix[b * _STRIDE] += precision
    window.matrix[a * _STRIDE + b - a] = -precision


@njit(**JIT)
def _average_window(window: _Window, own: Estimates, errors: Float, y: int, x: int, out: Pooled) -> None:
    """Store the solution at the centre as a weighted mean, unless no tie leads from there to an estimate."""
    total = 0.0
    for k in range(_SIZE):
        total += window.sides[k * _N_SIDES + _IMPULSE] * window.precision[k]
    if not total > 0.5:
        return
    mean = 0j
    local_error = 0.0
    independent_variance = 0.0
    noise_variance = 0.0
    for k in range(_SIZE):
        if window.precision[k] > 0:
            row, column = _locate(y, x, k)
            weight = window.sides[k * _N_SIDES + _IMPULSE] * window.precision[k] / total
            mean += weight * window.own[k]
            local_error += weight * own.local[row, column]
            independent_variance += (weight * own.local[row, column]) ** 2
            noise_variance += weight**2 / window.precision[k]
            for part in range(errors.shape[2]):
                out.errors[y, x, part] += weight * errors[row, column, part]
    posterior_variance = window.sides[_CENTRE * _N_SIDES + _IMPULSE] / total
    out.flow[y, x] = mean
    out.cells[y, x] = local_error**2 / independent_variance
    out.bias[y, x] = math.sqrt(max(posterior_variance - noise_variance, 0.0))
    out.own_share[y, x] = posterior_variance * window.precision[_CENTRE]

"""Reading a fitted cell: sums of displacements and their covariances, eight at a time.

Each sum is a column of a panel. Its first rows are factors on the unknowns, and `whiten` turns them into the shares
of independent errors. Further rows hold two errors that the fit cannot see: the position between the knots, and what
stuck pairs leave. So the covariance of any two sums is the dot product of their columns.
"""

from typing import Any, NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.simd import EIGHT, lanes_of, load, store
from .._numerics.median import clear, make_full
from .._numerics.skyline import TILE, Skyline, make_aligned, whiten
from .._numerics.structs import JIT
from .cell import fill_ice_shapes
from .model import BEND_SHARE, MONTH_DAYS, N_ICE_SHAPES, Cell

_LASTING_DAYS = 200.0
"""Memory of the error from stuck pairs: whether they win or lose is decided anew for each summer that they span."""
_CORNER_FRACTION = 0.5
"""1 sigma of the position at a jump, as a fraction of the bend there that no parabola explains."""
_PRIOR_FREEDOM = 4.0
"""Degrees of freedom that the stated errors are worth: on stable ground they are right to within a factor of two."""


class Reader(NamedTuple):
    """One component of a fitted cell, and the panel in which sums are collected."""

    factor: Skyline
    solution: Any
    velocity: float
    """The velocity to which the solution is relative [m/day]."""
    rough: Any
    """1 sigma of the position near each knot, beyond that of the fit [m]."""
    jumps: Any
    """From `whiten_jumps`; empty without jumps."""
    panel: Any
    values: Any
    rest: Any
    shading: Any
    """`finish` leaves the sums in `values`, and their variances in `shading` (due to shading) and `rest`."""
    shapes: Any
    """Work space."""


@njit(**JIT)
def open_reader(cell: Cell, factor: Skyline, solution: Any, velocity: float, rough: Any, jumps: Any) -> Reader:
    """Return a reader with an empty panel."""
    panel = make_aligned(solution.size + 2 * cell.knots.size * TILE)
    values, rest, shading = make_full(TILE, 0.0), make_full(TILE, 0.0), make_full(TILE, 0.0)
    return Reader(factor, solution, velocity, rough, jumps, panel, values, rest, shading, make_full(N_ICE_SHAPES, 0.0))


@njit(**JIT)
def reset(reader: Reader) -> None:
    """Empty the panel."""
    clear(reader.panel, reader.panel.size)
    clear(reader.values, TILE)


@njit(**JIT)
def add_span(cell: Cell, reader: Reader, column: int, start: float, end: float, weight: float) -> None:
    """Add a multiple of the displacement between two times to a sum."""
    _add_position(cell, reader, column, start, -weight)
    _add_position(cell, reader, column, end, weight)


@njit(**JIT, inline="always")
def _add_position(cell: Cell, reader: Reader, column: int, time: float, weight: float) -> None:
    state, panel, n_knots = cell.state[0], reader.panel, cell.knots.size
    reader.values[column] += weight * reader.velocity * (time - state.middle)
    u = (time - state.origin) / state.spacing
    inside = min(max(u, 0.0), n_knots - 1.0)
    k = min(int(inside), n_knots - 2)
    for knot, share in ((k, k + 1 - inside), (k + 1, inside - k)):
        panel[cell.knots[knot] * TILE + column] += weight * share
        panel[reader.solution.size + knot * TILE + column] += weight * share
    if u != inside:  # beyond the knots the walk goes on at its last velocity
        panel[cell.terms[k].at[3 if u > 0 else 2] * TILE + column] += weight * (u - inside)
    fill_ice_shapes(time, state.middle, reader.shapes)
    for m in range(N_ICE_SHAPES):
        panel[(state.border + m) * TILE + column] += weight * reader.shapes[m]


@njit(**JIT)
def finish(cell: Cell, reader: Reader) -> None:
    """Complete the values, and turn the columns into shares of independent errors."""
    state, panel, size, n_knots = cell.state[0], reader.panel, reader.solution.size, cell.knots.size
    values = load(reader.values, 0, EIGHT)
    for row in range(0, size, TILE):
        values += reader.solution[row] * load(panel, row, EIGHT)
    store(reader.values, 0, values)
    whiten(reader.factor, panel[:size])
    # The lasting error is autoregressive. Each of its innovations acts on all later steps of the position.
    kept, sigma = np.exp(-state.spacing / _LASTING_DAYS), np.sqrt(state.lasting) * state.spacing
    step = reach = way = lanes_of(EIGHT)
    for k in range(n_knots - 1, -1, -1):
        factors = load(panel, size + k * TILE, EIGHT)
        step += factors
        reach, way = step + kept * reach, way + k * factors
        store(panel, size + k * TILE, reader.rough[k] * factors)
        store(panel, size + (n_knots + k) * TILE, sigma * (np.sqrt(1 - kept**2) if k > 1 else 1.0) * reach)
    # No step ends at the first knot, so its row takes the steady error.
    store(panel, size + n_knots * TILE, np.sqrt(state.steady) * state.spacing * way)
    rest = shading = lanes_of(EIGHT)
    for row in range(0, panel.size, TILE):
        shares = load(panel, row, EIGHT)
        # The two waves of shading are the last unknowns, so their rows hold all that they explain.
        if size - 2 * TILE <= row < size:
            shading += shares * shares
        else:
            rest += shares * shares
    store(reader.rest, 0, _widen(cell) * rest)
    store(reader.shading, 0, _widen(cell) * shading)


@njit(**JIT)
def measure_covariance(cell: Cell, reader: Reader, a: int, b: int, with_shading: bool) -> float:
    """Return the covariance of two finished sums."""
    panel, size, total = reader.panel, reader.solution.size, 0.0
    for row in range(0, panel.size, TILE):
        if with_shading or not size - 2 * TILE <= row < size:
            total += panel[row + a] * panel[row + b]
    return _widen(cell) * total


@njit(**JIT)
def _widen(cell: Cell) -> float:
    """Return a factor on variances whose size is itself uncertain, so that 1.96 sigma hold 95 % of Student's t."""
    freedom = _PRIOR_FREEDOM + cell.state[0].freedom
    return float((1 + 1.2 / freedom + 4.3 / freedom**3) ** 2)


@njit(**JIT)
def measure_seen_flow(cell: Cell, factor: Skyline, solution: Any, velocity: float) -> tuple[float, float]:
    """Return the mean velocity on the days of the good pairs, weighted as they are, and its 1 sigma."""
    reader = open_reader(cell, factor, solution, velocity, make_full(cell.knots.size, 0.0), solution[:0])
    weights, total = make_full(cell.images.size, 0.0), 0.0
    for pair in cell.pairs:
        weight = pair.weight * pair.days / (pair.stated[0] + pair.stated[1])
        weights[pair.first], weights[pair.second] = weights[pair.first] - weight, weights[pair.second] + weight
        total += weight * pair.days
    if total == 0:
        return 0.0, np.inf
    for i in range(weights.size):
        _add_position(cell, reader, 0, cell.images[i].time, weights[i] / total)
    finish(cell, reader)
    # A few pairs that happen to agree are no more certain than they state.
    return reader.values[0], np.sqrt(max(reader.rest[0] + reader.shading[0], 1 / (2 * total)))


@njit(**JIT)
def measure_roughness(cell: Cell, x: Any, y: Any) -> Any:
    """Return 1 sigma of the position near each knot that straight lines miss, from both components' solutions.

    A fit rounds the corner that a jump makes in the position, the more the farther apart the images are.
    """
    n, spacing = cell.knots.size, cell.state[0].spacing
    rough, gap, previous = make_full(n, 0.0), make_full(n, 0.0), cell.images[0]
    for image in cell.images:
        for k in range(previous.knot, image.knot + 2):
            gap[k] = max(gap[k], min(image.time - previous.time, 2 * MONTH_DAYS))
        previous = image
    for k in range(n):
        reach, corner = max(2, round(gap[k] / spacing)), 0.0
        if 2 * reach <= k < n - 2 * reach:
            # A parabola bends four times as much over twice the distance, and a corner twice as much.
            corner = max(_measure_bend(cell, x, y, k, reach) - _measure_bend(cell, x, y, k, 2 * reach) / 4, 0.0)
        event = min(cell.terms[max(k - 1, 0)].variance[0], cell.terms[min(k, n - 2)].variance[0])
        rough[k] = np.sqrt((_CORNER_FRACTION * corner) ** 2 + BEND_SHARE * event / 4)
    return rough


@njit(**JIT)
def _measure_bend(cell: Cell, x: Any, y: Any, k: int, reach: int) -> float:
    a, b, c = cell.knots[k - reach] * TILE, cell.knots[k] * TILE, cell.knots[k + reach] * TILE
    return float(np.hypot(x[a] - 2 * x[b] + x[c], y[a] - 2 * y[b] + y[c]))

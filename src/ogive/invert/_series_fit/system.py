"""The linear system of one component of a cell, for given weights and variances."""

from typing import Any

from ...core._jit.cache import njit
from ...core._jit.simd import EIGHT, add_to, load, total
from .._numerics.median import make_full
from .._numerics.skyline import TILE, Skyline, allocate, colour, factorise, invert, locate, make_aligned, whiten
from .._numerics.structs import JIT
from .model import N_SHAPES, Cell


@njit(**JIT)
def solve(cell: Cell, c: int, axis: complex) -> Any:
    """Solve for the component along an axis, with variances number `c`.

    Returns the factor and a panel, whose first column is the solution. The others are draws of its error.
    """
    matrix, images, start = allocate(_find_skyline(cell)), cell.images, cell.state[0].start
    values, base, sides = matrix.values, matrix.base, make_aligned(matrix.top.size * TILE * TILE)
    for pair in cell.pairs:
        if pair.weight > 0.0:
            a, b, weight = images[pair.first].at[0], images[pair.second].at[0], pair.weight / pair.variance[c]
            pull = weight * ((pair.shift - start * pair.days) * axis.conjugate()).real
            values[locate(base, a, a)] += weight
            values[locate(base, b, b)] += weight
            values[locate(base, a, b)] -= weight
            sides[a * TILE] -= pull
            sides[b * TILE] += pull
    for term in cell.terms:
        _add_square(values, base, term.at, term.factor, 1 / term.variance[c])
    border = cell.state[0].border
    for i in range(images.size):
        image, weight = images[i], 1 / images[i].variance[c]
        _add_square(values, base, image.at, image.factor, weight)
        for first in range(0, N_SHAPES, TILE):
            shapes, panel = weight * load(cell.shapes, i * N_SHAPES + first, EIGHT), base[(border + first) // TILE]
            for m in range(image.at.size):
                add_to(values, panel + image.at[m] * TILE, image.factor[m] * shapes)
            for m in range(first + TILE):
                add_to(values, panel + (border + m) * TILE, cell.shapes[i * N_SHAPES + m] * shapes)
    factorise(matrix)
    whiten(matrix, sides)
    seed = 1  # of a minimal standard generator, which gives random signs
    for row in range(0, sides.size, TILE):
        seed = seed * 48271 % 2147483647
        for k in range(1, TILE):
            sides[row + k] = 2.0 * (seed >> (k + 8) & 1) - 1.0
    colour(matrix, sides)
    return matrix, sides


@njit(**JIT)
def _find_skyline(cell: Cell) -> Any:
    """Return the first tile of each panel. Only pairs with a weight count, so stuck ones cost nothing."""
    border, images = cell.state[0].border, cell.images
    top = make_full((border + N_SHAPES) // TILE, 0)
    for panel in range(border // TILE):
        top[panel] = panel
    for pair in cell.pairs:
        if pair.weight > 0.0:
            _reach(top, images[pair.first].at[0], images[pair.second].at[0])
    for image in images:
        for a in image.at:
            _reach(top, a, min(image.at[0], image.at[1], image.at[3]))
    for term in cell.terms:
        for a in term.at:
            _reach(top, a, min(term.at[0], term.at[1], term.at[2]))
    return top


@njit(**JIT, forceinline=True)
def _reach(top: Any, a: int, b: int) -> None:
    top[max(a, b) >> 3] = min(top[max(a, b) >> 3], min(a, b) >> 3)


@njit(**JIT, forceinline=True)
def _add_square(values: Any, base: Any, at: Any, factor: Any, weight: float) -> None:
    for a in range(at.size):
        for b in range(a + 1):
            values[locate(base, at[a], at[b])] += weight * factor[a] * factor[b]


@njit(**JIT, forceinline=True)
def _combine(values: Any, base: Any, solution: Any, at: Any, factor: Any) -> tuple[float, float]:
    """Return the value and the variance of a weighted sum of unknowns."""
    value = variance = 0.0
    for a in range(at.size):
        value += factor[a] * solution[at[a] * TILE]
        for b in range(a + 1):
            variance += (1.0 if a == b else 2.0) * factor[a] * factor[b] * values[locate(base, at[a], at[b])]
    return value, variance


@njit(**JIT)
def measure_misses(cell: Cell, c: int, axis: complex, matrix: Skyline, solution: Any) -> None:
    """Give each pair, image and term its `miss` and `doubt`; overwrites the factor."""
    invert(matrix)
    values, base, images, border = matrix.values, matrix.base, cell.images, cell.state[0].border
    for term in cell.terms:
        term.miss[c], term.doubt[c] = _combine(values, base, solution, term.at, term.factor)
    for i in range(images.size):
        image = images[i]
        miss, doubt = _combine(values, base, solution, image.at, image.factor)
        for first in range(0, N_SHAPES, TILE):
            shapes, panel = load(cell.shapes, i * N_SHAPES + first, EIGHT), base[(border + first) // TILE]
            sums = 0.0 * shapes
            for m in range(image.at.size):
                sums += 2.0 * image.factor[m] * load(values, panel + image.at[m] * TILE, EIGHT)
            for m in range(first + TILE):
                factor = (2.0 if m < first else 1.0) * cell.shapes[i * N_SHAPES + m]
                sums += factor * load(values, panel + (border + m) * TILE, EIGHT)
            doubt += total(sums * shapes)
        for m in range(N_SHAPES):
            miss += cell.shapes[i * N_SHAPES + m] * solution[(border + m) * TILE]
        image.miss[c], image.doubt[c], image.position[c] = -miss, doubt, solution[image.at[0] * TILE]
    for pair in cell.pairs:
        a, b = images[pair.first].at[0], images[pair.second].at[0]
        moved = solution[b * TILE] - solution[a * TILE]
        pair.miss[c] = ((pair.shift - cell.state[0].start * pair.days) * axis.conjugate()).real - moved
        if min(a, b) >> 3 >= matrix.top[max(a, b) >> 3]:
            doubt = values[locate(base, a, a)] + values[locate(base, b, b)] - 2 * values[locate(base, a, b)]
        else:
            # The inverse is not known above the skyline. The draws are precise enough to judge a pair.
            doubt = 0.0
            for k in range(1, TILE):
                doubt += (solution[b * TILE + k] - solution[a * TILE + k]) ** 2 / (TILE - 1)
        pair.doubt[c] = max(doubt, 0.0)

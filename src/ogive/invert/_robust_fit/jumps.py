"""Jumps of the velocity: the error that a smooth fit makes by rounding the corner in the displacement.

A window that holds the whole corner loses nothing. One that ends in it gives a part of its displacement to the next
window, and the errors of a random walk do not show that. So each jump of the fit is sharpened again: the lines before
and after it are extended until they meet. The distance of this corner from the fit is an error, as far as the pairs
allow the corner. Where they show that the change was gradual, little is added.
"""

from typing import Any

import numpy as np

from ...core._jit.cache import njit
from .._numerics.median import make_full, median_of_copy
from .._numerics.structs import JIT, Cell

STANDS_OUT = 4.0
"""A jump changes the velocity so many times as fast as the median knot does. A sinusoid reaches 1.4, noise seldom 3."""
FLANK_TOLERANCE = 0.15
"""Fraction of a jump by which the velocity may leave its mean before and after it: more is a pulse or a season."""
FIRST, LAST, TIME, DIRECTION, _, START, BEFORE, AFTER, FRACTION, FIELDS = range(10)
"""Columns of a jump: first and last knot, time of the corner [knot], direction (x and y), along that the position at
the first knot [m] and the velocity before and after [m/knot], and the fraction of the corner that counts as error."""


@njit(**JIT)
def find_jumps(cell: Cell, scale: Any) -> Any:
    """Jumps (J, `FIELDS`) of a fitted cell whose residuals are `scale` times the given errors."""
    p, steps, first, last = cell.p, make_full(cell.n + 1, 0.0), cell.n, 0
    for k in range(1, cell.n):
        steps[k] = _step(p, k, 1.0, 0.0) ** 2 + _step(p, k, 0.0, 1.0) ** 2
    accepted = make_full(cell.knot.size, 0)
    for j in range(cell.weight.size):
        if cell.weight[j] > 0.0:
            accepted[cell.image1[j]] = accepted[cell.image2[j]] = 1
    for i in range(accepted.size):
        if accepted[i]:
            first, last = min(first, cell.knot[i]), cell.knot[i]
    # Before and after the pairs the velocity stands still, which says nothing about the ice.
    least = STANDS_OUT**2 * median_of_copy(steps[first + 1 :], max(last - first, 0))
    jumps, count = np.empty((cell.n // 2 + 1, FIELDS)), 0
    for k in range(1, cell.n):
        if (
            steps[k] > max(least, steps[k - 1])
            and steps[k] >= steps[k + 1]
            and _sharpen(cell, accepted, k, jumps[count])
        ):
            # Noise can give one jump two peaks.
            if count and abs(jumps[count, TIME] - jumps[count - 1, TIME]) < 1.0:
                continue
            jumps[count, FRACTION] = 1.0
            jumps[count, FRACTION] = _estimate_error_fraction(cell, scale, jumps[count])
            count += 1
    return jumps[:count]


@njit(**JIT)
def rounding(p: Any, jump: Any, knot: Any, fraction: Any) -> Any:
    """Distance [m] of the corner of a jump from the fit, at a time between two knots; along the jump."""
    time = knot + fraction
    if not jump[FIRST] < time < jump[LAST]:
        return 0.0
    corner = jump[START] + jump[BEFORE] * (time - jump[FIRST])
    corner += (jump[AFTER] - jump[BEFORE]) * max(time - jump[TIME], 0.0)
    x, y = jump[DIRECTION], jump[DIRECTION + 1]
    fitted = (1.0 - fraction) * _along(p, knot, x, y) + fraction * _along(p, knot + 1, x, y)
    return jump[FRACTION] * (corner - fitted)


@njit(**JIT)
def _along(p: Any, k: Any, x: Any, y: Any) -> Any:
    """Displacement at a knot along a direction."""
    return p[2 * k] * x + p[2 * k + 1] * y


@njit(**JIT)
def _step(p: Any, k: Any, x: Any, y: Any) -> Any:
    """Change of the velocity at a knot along a direction [m/knot]."""
    return _along(p, k - 1, x, y) - 2.0 * _along(p, k, x, y) + _along(p, k + 1, x, y)


@njit(**JIT)
def _sharpen(cell: Cell, accepted: Any, peak: Any, jump: Any) -> Any:
    """Fill `jump` with the corner around the knot `peak`; returns whether the change there is a jump."""
    p, n = cell.p, cell.n
    x, y = _step(p, peak, 1.0, 0.0), _step(p, peak, 0.0, 1.0)
    largest = np.hypot(x, y)
    x, y = x / largest, y / largest
    # The corner reaches to the first knots at which the velocity has stopped rising.
    first, last = peak - 1, peak + 1
    while first > 0 and _step(p, first, x, y) > 0.1 * largest:
        first -= 1
    while last < n and _step(p, last, x, y) > 0.1 * largest:
        last += 1
    if first == 0 or last == n:
        return False
    flank = max((last - first) // 2, 2)
    start, before = _flank_line(cell, accepted, first, -flank, (x, y))
    end, after = _flank_line(cell, accepted, last, flank, (x, y))
    if not after > before:
        return False
    for k in range(max(first - flank, 0), min(last + flank, n)):
        outside = k < first or k >= last
        velocity = _along(p, k + 1, x, y) - _along(p, k, x, y)
        if outside and abs(velocity - (before if k < first else after)) > FLANK_TOLERANCE * (after - before):
            return False
    time = first + (after * (last - first) - (end - start)) / (after - before)
    jump[FIRST], jump[LAST], jump[TIME], jump[DIRECTION], jump[DIRECTION + 1] = first, last, time, x, y
    jump[START], jump[BEFORE], jump[AFTER] = start, before, after
    return first < time < last


@njit(**JIT)
def _flank_line(cell: Cell, accepted: Any, knot: Any, flank: Any, direction: Any) -> Any:
    """Position at a knot [m] and velocity [m/knot] of the line through the accepted images on one side of it.

    The images reach `flank` knots away (negative: earlier), or further until they are a knot apart; NaN if they never
    are. Knots would not do: between distant images the fit swings.
    """
    size, nearest, spread = cell.knot.size, np.nan, 0.0
    count, times, squares, positions, products = 0.0, 0.0, 0.0, 0.0, 0.0
    for number in range(size):
        i = number if flank > 0 else size - 1 - number
        time = cell.knot[i] + cell.fraction[i] - knot
        away = time if flank > 0 else -time
        if not accepted[i] or away < -0.25:
            continue
        if away > abs(flank) + 0.25 and spread >= 1.0:
            break
        nearest = away if count == 0.0 else nearest
        spread, position = away - nearest, cell.at[i, 0] * direction[0] + cell.at[i, 1] * direction[1]
        count, times, squares = count + 1.0, times + time, squares + time * time
        positions, products = positions + position, products + time * position
    if spread < 1.0:
        return np.nan, np.nan
    velocity = (count * products - times * positions) / (count * squares - times * times)
    return (positions - velocity * times) / count, velocity


@njit(**JIT)
def _estimate_error_fraction(cell: Cell, scale: Any, jump: Any) -> Any:
    """Fraction of a corner that counts as error, from the residuals of the pairs near it."""
    offsets, at = make_full(cell.knot.size, 0.0), cell.at
    tip = rounding(cell.p, jump, np.int64(jump[TIME]), jump[TIME] % 1.0)
    for i in range(offsets.size):
        # Only images near the tip can show a corner; further out the two curves differ by noise.
        offset = rounding(cell.p, jump, cell.knot[i], cell.fraction[i])
        offsets[i] = offset if offset * tip > 0.25 * tip * tip else 0.0
    product, square = 0.0, 0.0
    for j in range(cell.weight.size):
        i, k = cell.image1[j], cell.image2[j]
        offset = offsets[k] - offsets[i]
        if offset != 0.0:
            x, y = cell.dx[j] - at[k, 0] + at[i, 0], cell.dy[j] - at[k, 1] + at[i, 1]
            # The fit may have rejected the very pairs that saw the corner.
            explained = np.hypot(x - offset * jump[DIRECTION], y - offset * jump[DIRECTION + 1]) < 0.5 * abs(offset)
            weight = cell.precision[j] if explained else cell.weight[j]
            product += weight * offset * (x * jump[DIRECTION] + y * jump[DIRECTION + 1])
            square += weight * offset * offset
    if not square > 0.0:
        return 1.0
    # Probability of the whole corner against none. Least squares finds only a part of a corner whose shape is off.
    probability = 1.0 / (1.0 + np.exp((0.5 * square - product) / scale**2))
    return min(max(2.0 * product / square, np.sqrt(probability)), 1.0)

"""The pixels of one strip, as a table with a column for each, so that every loop takes a vector of them at a time.

Search and fit use only the pixels that tell most: the half with the largest values, or gradients, holds nine tenths of
the information. They are chosen in image 1 alone, so the choice favours no displacement.
"""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    absolute,
    allocate_padded,
    double,
    lane,
    largest,
    load,
    numbers,
    single,
    store,
    store_chosen,
    total,
    weights,
    where,
)

Table = NDArray[np.float32]
"""(rows, pixels): a row for each quantity, a column for each pixel."""
Y, X, ACROSS, OWN, ALONG, SLOPE_ALONG, SLOPE_ACROSS, LISTED = range(8)
"""Rows of the table of pixels, and their number: the place in the images [px]; the place across and along the strip,
from -1 to 1; texture 1, and its derivatives. The template has only the rows up to `OWN`."""
TEMPLATE_HALF_WIDTH = 0.5
"""The template holds this inner share of the strip."""
MIN_TEMPLATE_VALUE = 0.7
"""There it holds the pixels that are this bright or dark."""
ACROSS_STEEPNESS = 0.25
"""The weight of the squared derivative across the strip in a pixel's steepness: the ice moves along it."""
MIN_STEEPNESS = 0.5
"""The least steepness of a pixel of the fit, per the mean of the strip."""
_SPARE_VECTORS = 2
"""Room behind the last pixel of a table."""
_FAR = 1e6
"""Beyond every pixel of a strip [px]."""


class Images(NamedTuple):
    """The planes that strips read; the pairs of a stack lie below each other."""

    side: NDArray[np.uint8]
    """1 on rock, 2 on ice, 0 where masked."""
    first: NDArray[np.float32]
    gradient_y: NDArray[np.float32]
    gradient_x: NDArray[np.float32]
    second: NDArray[np.float32]
    spline: NDArray[np.float32]
    """The coefficients of `second`."""
    height: int
    """The rows of one pair."""


class Strip(NamedTuple):
    """The place and shape of a strip."""

    y: float
    x: float
    """The middle [px]."""
    tangent_y: float
    tangent_x: float
    curvature_behind: float
    curvature_ahead: float
    """[1/px]"""
    side: float
    """The side of the outline, as in `Images.side`."""
    length_fraction: float
    """The share of the full length."""


def allocate_table(rows: int, half_width: float, half_length: float, pairs: int) -> Table:
    """Return a table with room for the pixels of a strip of this size [px]."""
    vectors = math.ceil(4 * (half_width + 1) * (half_length + 1) * pairs / WIDTH) + _SPARE_VECTORS
    # An odd number of vectors: rows a power of two apart would compete for the same lines of the processor's cache.
    return allocate_padded((rows, (vectors | 1) * WIDTH))


@njit(**LEAN)
def list_pixels(images: Images, strip: Strip, half_width: float, half_length: float, pixels: Table) -> int:
    """Fill the table with the pixels of a strip that lie on its own side, and return their number.

    Places are computed in float64: a single pixel more or less moves a vector by a thousandth of a pixel.
    """
    line = images.first.shape[1]
    pitch = pixels.shape[1]
    count = 0
    ty = np.float32(strip.tangent_y)
    tx = np.float32(strip.tangent_x)
    # u runs along the image axis that is nearer to the strip, and v crosses the strip along the other one. Vectors
    # lie along the rows of the image: across an upright strip, and along a lying one.
    is_upright = abs(ty) > abs(tx)
    major, minor, sign = (ty, tx, 1) if is_upright else (tx, ty, -1)
    fraction = strip.y % 1
    per_major = 1 / np.float64(major)
    u_reach = half_length * abs(major)
    v_reach = half_width / abs(major)
    u_stop = math.ceil(fraction + u_reach)
    # The centre line leaves its tangent by curvature * distance² / 2, which is 1 / major times as far along v.
    bend_behind = sign * strip.curvature_behind / (2 * major)
    bend_ahead = sign * strip.curvature_ahead / (2 * major)
    for top in range(int(strip.y), images.first.shape[0], images.height):
        for u in range(math.ceil(fraction - u_reach), u_stop, 1 if is_upright else WIDTH):
            us = double(single(u) if is_upright else numbers() + u)
            distance = (us - fraction) * per_major
            centre = fraction + distance * (minor + distance * where(distance > 0, double(bend_ahead), bend_behind))
            is_within = us < u_stop
            lowest = highest = lane(centre, 0)
            if not is_upright:
                lowest = -largest(where(is_within, 0 - centre, -_FAR))
                highest = largest(where(is_within, centre, -_FAR))
            for v in range(math.ceil(lowest - v_reach), math.ceil(highest + v_reach), WIDTH if is_upright else 1):
                y = top + (u if is_upright else v)
                x = int(strip.x) + (v if is_upright else u)
                at = y * line + x
                offset = (numbers() + v if is_upright else single(v)) - centre
                across = offset * (sign * major / half_width)
                is_inside = is_within & (offset >= -v_reach) & (offset < v_reach)
                is_own = is_inside & (weights(images.side, at) == strip.side)
                down = load(images.gradient_y, at)
                right = load(images.gradient_x, at)
                store(pixels, Y * pitch + count, single(y))
                store_chosen(pixels, X * pitch + count, numbers() + x, is_own)
                store_chosen(pixels, ACROSS * pitch + count, across, is_own)
                store_chosen(pixels, ALONG * pitch + count, distance * (1 / half_length), is_own)
                store_chosen(pixels, SLOPE_ALONG * pitch + count, ty * down + tx * right, is_own)
                store_chosen(pixels, SLOPE_ACROSS * pitch + count, ty * right - tx * down, is_own)
                count += store_chosen(pixels, OWN * pitch + count, load(images.first, at), is_own)
    _pad(pixels, count)
    return count


@njit(**LEAN)
def _pad(pixels: Table, count: int) -> None:
    """Add a vector of pixels without weight: they lie on the edge of the strip, at the place of its first pixel."""
    for row in range(LISTED):
        value = pixels[row, 0] if row <= X else np.float32(row == ACROSS)
        store(pixels, row * pixels.shape[1] + count, single(value))


@njit(**LEAN)
def select_template(pixels: Table, count: int, template: Table) -> tuple[int, float]:
    """Copy the bright and dark pixels of the inner half of the strip; return their number and their sum of squares."""
    pitch = pixels.shape[1]
    used = 0
    squares = single(0)
    for p in range(0, count, WIDTH):
        own = load(pixels, OWN * pitch + p)
        across = load(pixels, ACROSS * pitch + p)
        is_chosen = (absolute(across) < TEMPLATE_HALF_WIDTH) & (absolute(own) > MIN_TEMPLATE_VALUE)
        squares += where(is_chosen, own * own, 0)
        store_chosen(template, Y * pitch + used, load(pixels, Y * pitch + p), is_chosen)
        store_chosen(template, X * pitch + used, load(pixels, X * pitch + p), is_chosen)
        store_chosen(template, ACROSS * pitch + used, across, is_chosen)
        used += store_chosen(template, OWN * pitch + used, own, is_chosen)
    return used, total(squares)


@njit(**LEAN)
def keep_steep_pixels(pixels: Table, count: int, steepness: NDArray[np.float32]) -> int:
    """Keep the pixels with steep gradients; return their number. `steepness` is a spare row."""
    pitch = pixels.shape[1]
    kept = 0
    summed = double(0)
    for p in range(0, count, WIDTH):
        slope_along = load(pixels, SLOPE_ALONG * pitch + p)
        slope_across = load(pixels, SLOPE_ACROSS * pitch + p)
        across = load(pixels, ACROSS * pitch + p)
        values = (slope_along * slope_along + ACROSS_STEEPNESS * slope_across * slope_across) * (1 - across * across)
        store(steepness, p, values)
        summed += values
    least = MIN_STEEPNESS * total(summed) / count
    for p in range(0, count, WIDTH):
        is_steep = double(load(steepness, p)) > least
        store_chosen(pixels, Y * pitch + kept, load(pixels, Y * pitch + p), is_steep)
        store_chosen(pixels, X * pitch + kept, load(pixels, X * pitch + p), is_steep)
        store_chosen(pixels, ACROSS * pitch + kept, load(pixels, ACROSS * pitch + p), is_steep)
        store_chosen(pixels, ALONG * pitch + kept, load(pixels, ALONG * pitch + p), is_steep)
        store_chosen(pixels, SLOPE_ALONG * pitch + kept, load(pixels, SLOPE_ALONG * pitch + p), is_steep)
        store_chosen(pixels, SLOPE_ACROSS * pitch + kept, load(pixels, SLOPE_ACROSS * pitch + p), is_steep)
        kept += store_chosen(pixels, OWN * pitch + kept, load(pixels, OWN * pitch + p), is_steep)
    _pad(pixels, kept)
    return kept

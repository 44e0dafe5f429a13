"""Weighted means over the valid pixels around each one, by the rules of `enhance`: the high-pass, and the contrast."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..core._jit.cache import njit
from ..core._jit.simd import (
    LEAN,
    WIDTH,
    absolute,
    allocate_padded,
    ensure_padded,
    load,
    root,
    round_to_vectors,
    store,
    where,
)

Image = NDArray[np.float32]
TOTAL, WEIGHT, FINE_TOTAL, FINE_WEIGHT, COLUMNS = range(5)
"""The scratch rows of the filter."""
_LESS_MEAN, _MEAN_ROOT, _PER_CONTRAST = range(3)
"""The results that the filter can give."""
ROUNDING = 2e-6
"""A pixel that differs from its mean by at most this share of it has no texture."""


def less_mean(image: Image, valid: NDArray[np.bool_], taps: Image, fine: Image) -> tuple[Image, NDArray[np.bool_]]:
    """Return the image, or its narrow mean with the taps `fine`, minus its mean with `taps`.

    Taps go from the centre outwards.
    """
    return _filter(_LESS_MEAN, image, valid, taps, fine), valid


def average_roots(image: Image, valid: NDArray[np.bool_], taps: Image) -> Image:
    """Return the mean fourth root of the absolute values; 0 where masked."""
    return _filter(_MEAN_ROOT, image, valid, taps, taps[:1])


def even_out_contrast(image: Image, valid: NDArray[np.bool_], taps: Image) -> Image:
    """Return the image divided by its root mean square; 0 where masked, and where it is 0 all around.

    Examples
    --------
    >>> even_out_contrast(np.float32([[0, 0, 0, -8, 8]]), np.ones((1, 5), bool), np.float32([0.5, 0.25]))[0, [0, 4]]
    array([0., 1.], dtype=float32)
    """
    return _filter(_PER_CONTRAST, ensure_padded(image, np.float32), valid, taps, taps[:1])


def _filter(kind: int, image: Image, valid: NDArray[np.bool_], taps: Image, fine: Image) -> Image:
    reach = taps.size - 1
    line = round_to_vectors(round_to_vectors(image.shape[1]) + 2 * reach)
    ring = allocate_padded((2, 2 * reach + 1, line))
    rows = allocate_padded((COLUMNS + 1, line))
    out = allocate_padded(image.shape, blank=False)
    _filter_rows(kind, image, valid, taps, fine, ring, np.zeros(ring.shape[1], np.int64), rows, out)
    return out


@njit(**LEAN)
def _filter_rows(
    kind: int, image: Any, valid: Any, taps: Any, fine: Any, ring: Any, slots: Any, rows: Any, out: Any
) -> None:
    """Filter the image row by row, in one pass through memory.

    `ring` holds the rows in reach and their weights; `slots` says where, from the upmost on.
    """
    (height, width), (_, depth, line), reach = image.shape, ring.shape, taps.size - 1
    changed = 0  # the last row whose mask is not that of the row before; what is outside the window is masked
    for new in range(height + reach):
        # 1. A row comes in.
        pixels, weights = ring[0, new % depth, reach:], ring[1, new % depth, reach:]
        source, usable = image[min(new, height - 1)], valid[min(new, height - 1)]
        before, differs = valid[min(max(new - 1, 0), height - 1)], new == height
        for x in range(width):
            differs |= usable[x] != before[x]
        changed = new if differs else changed
        # One array in each loop, or the compiler takes one pixel at a time. The ring may have these weights already.
        for x in range(width if changed > new - depth else 0):
            weights[x] = usable[x] & (new < height)
        for x in range(width):
            value = source[x]
            pixels[x] = value if weights[x] > 0 else np.float32(0)
        if kind != _LESS_MEAN:
            for x in range(0, width, WIDTH):
                at = new % depth * line + reach + x
                values = load(ring, at)
                store(ring, at, values * values if kind == _PER_CONTRAST else root(root(absolute(values))))
        if new < reach:
            continue
        # 2. The means of the row in the middle. Weights stay as they are while all rows in reach have one mask.
        for k in range(depth):
            slots[k] = (new + 1 + k) % depth * line
        for row in range(4 if fine.size > 1 else 2):
            if row % 2 == 0 or changed > new - depth:
                _convolve(ring[row % 2], slots, taps if row < FINE_TOTAL else fine, width, rows, row)
        # 3. The difference, exactly 0 where it is only rounding: a constant area then has no texture at all.
        for x in range(0, width, WIDTH):
            at = slots[reach] + reach + x
            centre, mean = load(ring, at), load(rows, TOTAL * line + x) / load(rows, WEIGHT * line + x)
            if fine.size > 1:
                centre = load(rows, FINE_TOTAL * line + x) / load(rows, FINE_WEIGHT * line + x)
            kept = (absolute(centre - mean) > ROUNDING * absolute(mean)) & (load(ring, depth * line + at) > 0)
            result = where(kept, centre - mean, 0)
            to = (new - reach) * width + x
            if kind != _LESS_MEAN:
                result = centre - result
            if kind == _PER_CONTRAST:
                result = where(result > 0, load(image, to) / root(result), 0)
            store(out, to, result)


@njit(**LEAN)
def _convolve(ring: Any, slots: Any, taps: Any, width: Any, rows: Any, row: Any) -> Any:
    """Convolve one row with taps x taps: down the columns, then along the row, two vectors at a time."""
    line, reach = rows.shape[1], slots.size // 2
    for along in range(2):
        source, to = (rows, row * line) if along else (ring, COLUMNS * line)
        middle = COLUMNS * line + reach if along else slots[reach]
        for x in range(0, width if along else line, 2 * WIDTH):
            left, right = taps[0] * load(source, middle + x), taps[0] * load(source, middle + x + WIDTH)
            for k in range(1, taps.size):
                before = x + (middle - k if along else slots[reach - k])
                after = x + (middle + k if along else slots[reach + k])
                left += taps[k] * (load(source, before) + load(source, after))
                right += taps[k] * (load(source, before + WIDTH) + load(source, after + WIDTH))
            store(rows, to + x, left)
            store(rows, to + x + WIDTH, right)

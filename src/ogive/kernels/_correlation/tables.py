"""What belongs to one scene and serves all its pairs: tables of chips, and the image in polyphase order.

A table holds mean and deviation of the chip that starts at each pixel. Both orders put what a row of points needs at
one displacement side by side in memory.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, WIDTH, allocate_padded, double, filled, fused, load, root, single, store, where
from ..subpixel import JIT

FAINT = 0.25
"""Range of a chip per its brightness below which products in float32 put a peak a thousandth of a pixel off."""


def zeroed(image: NDArray[np.float32], valid: NDArray[np.bool_]) -> tuple[NDArray[np.float32], NDArray[np.bool_]]:
    """A copy with 0 where the image is not valid or not finite, and the pixels that are both.

    Examples
    --------
    >>> [part.tolist() for part in zeroed(np.array([[1, np.nan, 3, -np.inf]], "f4"), np.arange(4)[None] != 2)]
    [[[1.0, 0.0, 0.0, 0.0]], [[True, False, False, False]]]
    """
    out, usable = allocate_padded(image.shape, blank=False), np.empty(image.shape, np.bool_)
    usable[:] = valid
    _zero(np.require(image, np.float32, ["C", "W"]).ravel(), usable.ravel(), out.ravel())
    return out, usable


@njit(**LEAN)
def _zero(image: Any, usable: Any, out: Any) -> Any:
    for k in range(image.size):
        value = image[k]
        is_usable = usable[k] & (abs(value) < np.float32(np.inf))
        usable[k], out[k] = is_usable, value if is_usable else np.float32(0)


def phases(planes: NDArray[np.float32], valid: NDArray[np.bool_], step: int) -> NDArray[np.float32]:
    """Planes (n, h, w) in polyphase order: pixel (y, x) at [:, y, x % step, x // step], NaN where it is not valid.

    Examples
    --------
    >>> phases(np.arange(5, dtype="f4")[None, None], np.arange(5)[None] != 2, 2)[0, 0].tolist()
    [[0.0, nan, 4.0], [1.0, 3.0, 0.0]]
    """
    out = allocate_padded((*planes.shape[:2], step, planes.shape[2] // step + 1), blank=False)
    for plane, phased in zip(planes, out, strict=True):
        _phases(plane, valid, np.zeros(phased[0].size, np.float32), phased)
    return out


@njit(**LEAN)
def _phases(image: Any, valid: Any, row: Any, out: Any) -> Any:
    height, step, cells = out.shape
    for y in range(height):
        for x in range(image.shape[1]):
            value = image[y, x]
            row[x] = value if valid[y, x] else np.float32(np.nan)
        for phase in range(step):
            for cell in range(cells):
                out[y, phase, cell] = row[cell * step + phase]


def columns_of(phased: NDArray[np.float32], first: int, count: int) -> NDArray[np.int64]:
    """Where in a row of polyphase order so many neighbouring pixels lie."""
    cell, phase = np.divmod(np.arange(first, first + count), phased.shape[-2])
    return np.asarray(phase * phased.shape[-1] + cell)


class Table:
    """`(mean * sqrt(n), 1 / sqrt(sum of squared deviations))` of chips, 0 where flat; made where a pair asks for them.

    Parameters
    ----------
    phased : (h, step, columns) float32
        An image in polyphase order. Chips that leave it, or see a masked pixel, get values of no meaning.
    chip, first : int
        Width of the chips, and where the first one starts in y and x [px].
    places : int
        Chips along each side of a cell.
    cells : (int, int)
        Rows J and columns I; rows are whole vectors.
    """

    def __init__(self, phased: NDArray[np.float32], chip: int, first: int, places: int, cells: tuple[int, int]) -> None:
        self._phased, self._chip, self._first = phased, chip, first
        self._values = allocate_padded((2, places, places, *cells), blank=False)
        self._made = np.zeros((cells[0], cells[1] // WIDTH), np.bool_)

    def of(self, wanted: NDArray[np.bool_], beyond: int) -> NDArray[np.float32]:
        """The table, filled at the wanted cells and at so many to the right of and below them.

        The chip that starts at first + (step j + v, step i + u) stands at [:, v, u, j, i].
        """
        (ny, nx), (_, places, _, height, width) = wanted.shape, self._values.shape
        wider, missing = np.zeros((ny, width), np.bool_), np.zeros((height, width // WIDTH), np.bool_)
        for k in range(beyond + 1):
            wider[:, k : k + nx] |= wanted
        vectors = wider.reshape(ny, -1, WIDTH).any(2)
        for k in range(beyond + 1):
            missing[k : k + ny] |= vectors
        missing &= ~self._made
        j, edges = np.nonzero(np.diff(missing, prepend=False, append=False))
        if j.size:
            phased, chip, first, line = self._phased, self._chip, self._first, self._phased[0].size
            runs = np.stack([j[::2], WIDTH * edges[::2], WIDTH * edges[1::2]], 1)
            rows, columns = line * np.arange(chip + places), columns_of(phased, first, chip + places)
            down = allocate_padded((2, places, filled(line) + WIDTH), np.float64, behind=first + chip + width)
            _tables(
                phased,
                chip,
                first,
                runs,
                rows,
                columns,
                down,
                allocate_padded((2, places, WIDTH), np.float64),
                self._values,
            )
            self._made |= missing
        return self._values


@njit(**LEAN)
def _tables(
    phased: Any, chip: Any, first: Any, runs: Any, rows: Any, columns: Any, down: Any, across: Any, out: Any
) -> Any:
    """Fill `runs` of cells, each (row, first column, end)."""
    height, step, pitch = phased.shape
    _, places, _, cells_y, cells_x = out.shape
    for run in range(runs.shape[0]):
        j, start, stop = runs[run, 0], runs[run, 1], runs[run, 2]
        y = first + j * step
        fitting = min(places, height - chip - y + 1)
        left, right = start + first // step, min(pitch, stop + (first + chip + places - 2) // step)
        for phase in range(0, rows[1], pitch):
            for x in range(phase + left, phase + right, WIDTH):
                _boxes(phased, y * rows[1] + x, 0, rows, chip, fitting, down, x)
        for v in range(fitting):
            for i in range(start, stop, WIDTH):
                _boxes(down, v * down.shape[2] + i, down.size // 2, columns, chip, places, across, 0)
                for u in range(places):
                    mean, squares = load(across, u * WIDTH) * (1.0 / chip), load(across, (places + u) * WIDTH)
                    spread = single(squares - mean * mean)
                    to = ((v * places + u) * cells_y + j) * cells_x + i
                    store(out, to, mean)
                    # A variance at the level of rounding is none.
                    store(out, to + out.size // 2, where(spread > 1e-12 * single(squares), 1 / root(spread), 0))


@njit(**LEAN)
def _boxes(values: Any, at: Any, gap: Any, offsets: Any, chip: Any, count: Any, out: Any, to: Any) -> Any:
    """out[:, k, to] = sums of `chip` values from offset k on, and of their squares, for `count` of k.

    Squares stand a `gap` behind their values; without one they are made here. A sum is the end of the first box and
    what follows it: nothing is taken off, so a bright neighbour leaves no rounding behind.
    """
    pitch, half = out.shape[2], out.size // 2
    for start in range(0, count, chip):
        sums = squares = double(0)
        for k in range(start + chip - 1, start - 1, -1):
            value = double(load(values, at + offsets[k]))
            sums += value
            squares = squares + load(values, at + gap + offsets[k]) if gap else fused(value, value, squares)
            if k < count:
                store(out, to + k * pitch, sums)
                store(out, to + k * pitch + half, squares)
        sums = squares = double(0)
        for k in range(start + 1, min(count, start + chip)):
            last = at + offsets[k + chip - 1]
            value = double(load(values, last))
            sums += value
            squares = squares + load(values, last + gap) if gap else fused(value, value, squares)
            store(out, to + k * pitch, load(out, to + k * pitch) + sums)
            store(out, to + k * pitch + half, load(out, to + k * pitch + half) + squares)


@njit(**LEAN)
def faint(image: Any, valid: Any, first: Any, step: Any, chip: Any, out: Any) -> Any:
    """Which chips are `FAINT`, by 5 x 5 of their pixels."""
    for i in range(out.shape[0]):
        for j in range(out.shape[1]):
            low, high, alike = np.inf, -np.inf, 0
            for k in range(25):
                y, x = first + i * step + k // 5 * (chip - 1) // 4, first + j * step + k % 5 * (chip - 1) // 4
                if valid[y, x]:
                    low, high, alike = min(low, image[y, x]), max(high, image[y, x]), alike + 1
                    if high - low >= FAINT * abs(high):
                        alike = 0
                        break
            # A few pixels of a chip that is mostly masked may be alike by chance.
            out[i, j] = alike >= 6


def eroded(valid: NDArray[np.bool_], reach: int) -> NDArray[np.bool_]:
    """The pixels without a masked one in the square of that reach around them; beyond the image nothing is masked."""
    out, line = allocate_padded(valid.shape, np.bool_, blank=False), np.ones(valid.shape[1] + 2 * reach, np.uint8)
    _erode(np.require(valid, np.bool_, ["C", "W"]).view(np.uint8), reach, line, out.view(np.uint8))
    return out


@njit(**LEAN)
def _erode(valid: Any, reach: Any, line: Any, out: Any) -> Any:
    """Down the columns into `line`, whose ends stay valid; then along it."""
    (height, width), middle = valid.shape, line[reach:]
    for y in range(height):
        own, kept = valid[y], out[y]
        for x in range(width):
            middle[x] = own[x]
        for near in range(max(0, y - reach), min(height, y + reach + 1)):
            other = valid[near]
            for x in range(width):
                middle[x] &= other[x]
        for x in range(width):
            kept[x] = line[x]
        for shift in range(1, 2 * reach + 1):
            other = line[shift:]
            for x in range(width):
                kept[x] &= other[x]


def integral(valid: NDArray[np.bool_]) -> NDArray[np.int32]:
    """Integral image of the pixels that are not valid: one row and column larger."""
    out = np.empty((valid.shape[0] + 1, valid.shape[1] + 1), np.int32)
    out[0] = 0
    _integrate(valid, np.zeros_like(out[0]), out)
    return out


@njit(**LEAN)
def _integrate(valid: Any, along: Any, out: Any) -> Any:
    """The counts `along` a row are made anew only where it differs from the one above."""
    for y in range(valid.shape[0]):
        differs, count = y == 0, 0
        for x in range(valid.shape[1] if y else 0):
            differs |= valid[y, x] != valid[y - 1, x]
        for x in range(valid.shape[1] if differs else 0):
            count += not valid[y, x]
            along[x + 1] = count
        for x in range(along.size):
            out[y + 1, x] = out[y, x] + along[x]


@njit(**JIT)
def reduced(image: Any, valid: Any, factor: Any) -> Any:
    """Means over factor x factor pixels, of the valid ones; valid where half of them are."""
    h, w = image.shape[0] // factor, image.shape[1] // factor
    out, usable = np.zeros((h, w), np.float32), np.zeros((h, w), np.bool_)
    for y in range(h):
        for x in range(w):
            total, count = np.float32(0), 0
            for j in range(factor):
                for i in range(factor):
                    if valid[y * factor + j, x * factor + i]:
                        total += image[y * factor + j, x * factor + i]
                        count += 1
            if 2 * count >= factor * factor:
                out[y, x], usable[y, x] = total / np.float32(count), True
    return out, usable

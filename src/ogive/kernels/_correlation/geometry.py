"""Where the chips of the output cells lie in a window, and how a window is prepared for the search.

Every chip is centred on its cell and a whole number of blocks wide; blocks are anchored to the cells and so to the
cube's grid. The origin of a geometry with several chip sizes is that of the largest.
"""

import math
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...errors import ParameterError
from . import tables as _tables

MAX_BLOCK = 8
"""Widest block on a GPU [px]: the sums of wider ones lose digits. Narrow blocks cost more sums."""


class Pass(NamedTuple):
    """Chips that are searched alike."""

    limit: int
    """Half the width of the search windows [px]."""
    wanted: NDArray[np.bool_]
    """The cells that are searched with each chip size, (sizes, ny, nx)."""
    centre: NDArray[np.int64] | None = None
    """(2, ny, nx): the displacement that each is searched round [px]; by default none."""
    precise: bool = False
    """Whether to use the six sums of masked chips, in float64."""


def bounding_box(cells: NDArray[np.bool_]) -> tuple[slice, slice]:
    """Return the rows and columns that hold all of these cells; there must be one.

    Examples
    --------
    >>> bounding_box(np.pad(np.ones((1, 2), bool), 3))
    (slice(3, 4, None), slice(3, 5, None))
    """
    rows, columns = (np.flatnonzero(cells.any(axis)) for axis in (1, 0))
    return slice(int(rows[0]), int(rows[-1]) + 1), slice(int(columns[0]), int(columns[-1]) + 1)


def check_centred(chips: tuple[int, ...], step: int) -> None:
    """Refuse chips that cannot be centred on their cells.

    Raises
    ------
    ParameterError
        Chip and step of different parity.
    """
    if any((chip - step) % 2 for chip in chips):
        raise ParameterError(
            "chip and step",
            rule="must both be even or both be odd, so that chips are centred on their cells",
            value=f"chip={chips[0] if len(chips) == 1 else chips}, step={step}",
            fix="add 1 to the chip",
        )


def check_limits(min_correlation: float, max_peak_ratio: float) -> None:
    """Refuse thresholds that no correlation can meet.

    Raises
    ------
    ParameterError
        One outside of 0 ... 1.
    """
    for name, value in (("min_correlation", min_correlation), ("max_peak_ratio", max_peak_ratio)):
        if not 0 <= value <= 1:
            raise ParameterError(name, rule="must lie in 0 ... 1", value=value)


def check_window(image: NDArray[np.float32], halo: int, step: int, about: str) -> None:
    """Refuse a window smaller than one cell with its halo.

    Raises
    ------
    ParameterError
        With the least width, and what it is for (`about`).
    """
    least = 2 * halo + step
    if min(image.shape[-2:]) < least:
        raise ParameterError(
            "image",
            rule=f"must be at least {least} px wide for {about}",
            value=image.shape,
            fix="use a smaller chip or search, or a larger area",
        )


@dataclass(frozen=True)
class Geometry:
    """Chips and search of a matching run.

    Parameters
    ----------
    chips : tuple of int
        Chip widths [px], rising, all of the parity of the step.
    step : int
        Grid step [px].
    search : int
        Largest displacement that may be asked for [px].
    origin : int
        First pixel of the largest chip of cell (0, 0), in y and x.
    """

    chips: tuple[int, ...]
    step: int
    search: int
    origin: int

    @cached_property
    def block(self) -> int:
        """Width of a block on a GPU [px]: it divides the step, every chip, and what a larger chip has on each side."""
        largest = self.chips[-1]
        common = math.gcd(self.step, *self.chips, *((largest - c) // 2 for c in self.chips))
        narrow = max(w for w in range(1, MAX_BLOCK + 1) if common % w == 0)
        # A prime width would leave blocks of one pixel.
        return narrow if narrow > 2 or common > 2 * MAX_BLOCK else common

    @cached_property
    def counts(self) -> NDArray[np.int64]:
        """Chip widths in blocks."""
        return np.array(self.chips, np.int64) // self.block

    @cached_property
    def cuts(self) -> NDArray[np.int64]:
        """Edges of the blocks along a cell on the CPU [px]: as few as let every chip begin and end on one.

        Examples
        --------
        >>> [Geometry((32,), step, 8, 0).cuts.tolist() for step in (8, 10, 48)]
        [[0, 8], [0, 2, 10], [0, 32, 48]]
        >>> Geometry((32, 64), 32, 8, 0).cuts.tolist()
        [0, 16, 32]
        """
        return np.unique([0, self.step, *(self._chip_edges % self.step).flat])

    @cached_property
    def spans(self) -> NDArray[np.int64]:
        """First block and number of blocks of each chip of cell (0, 0), along an axis: (chips, 2).

        Examples
        --------
        >>> Geometry((16, 32, 64), 8, 8, 0).spans.tolist()
        [[3, 2], [2, 4], [0, 8]]
        """
        cells, rest = np.divmod(self._chip_edges, self.step)
        blocks = cells * (self.cuts.size - 1) + self.cuts.searchsorted(rest)
        return np.asarray(np.diff(blocks, prepend=0))

    @property
    def _chip_edges(self) -> NDArray[np.int64]:
        """Begin and end of each chip, from the begin of the largest [px]."""
        return (self.chips[-1] + np.outer(self.chips, (-1, 1))) // 2

    @cached_property
    def sizes(self) -> tuple["Geometry", ...]:
        """One geometry for each chip size."""
        return tuple(replace(self, chips=(chip,), origin=self.first(chip)) for chip in self.chips)

    def corners(self, chip: int, shape: tuple[int, int]) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """Return the first pixels of the chips of all cells: y (ny, 1) and x (1, nx)."""
        y, x = (self.first(chip) + self.step * np.arange(n) for n in shape)
        return y[:, None], x[None]

    def first(self, chip: int) -> int:
        """Return the first pixel of a chip of cell (0, 0)."""
        return self.origin + (self.chips[-1] - chip) // 2


@dataclass
class SearchScene:
    """One scene window, prepared for the search: the filtered image, 0 where masked, and its mask."""

    image: NDArray[np.float32]
    valid: NDArray[np.bool_]
    geometry: Geometry

    @cached_property
    def invalid(self) -> NDArray[np.int32] | None:
        """Integral image of the masked pixels, one row and column larger; None where nothing is masked."""
        if self.valid.all():
            return None
        return _tables.integral(self.valid)

    def with_chip(self, chip: int) -> "SearchScene":
        """Return the same window for a search with a narrower chip around the same centres; both share `invalid`."""
        scene = SearchScene(
            self.image, self.valid, replace(self.geometry, chips=(chip,), origin=self.geometry.first(chip))
        )
        scene.invalid = self.invalid
        return scene

    def without_mask(self) -> "SearchScene":
        """Return the same window, with its masked pixels as valid zeros."""
        scene = SearchScene(self.image, np.broadcast_to(np.True_, self.image.shape), self.geometry)
        scene.invalid = None
        return scene

    def count_masked(self, y: NDArray[np.int64], x: NDArray[np.int64], width: int) -> NDArray[np.int32]:
        """Count the masked pixels in the squares of `width` that begin at (y, x); both broadcast."""
        if self.invalid is None:
            return np.zeros(np.broadcast_shapes(y.shape, x.shape), np.int32)
        return _tables.count_in_squares(self.invalid, y * self.invalid.shape[1] + x, width)

    def faint(self, chip: int, shape: tuple[int, ...]) -> NDArray[np.bool_]:
        """Return the cells of little contrast on a high level, such as bright snow unfiltered."""
        out = np.empty(shape, np.bool_)
        _tables.faint(self.image, self.valid, self.geometry.first(chip), self.geometry.step, chip, out)
        return out

"""Searching and refining some cells of a window, with only the pixels that those cells need."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...core._jit.simd import allocate_padded
from .._contract import Displacements
from .._correlation.geometry import Geometry, Pass, SearchScene, bounding_box
from .._correlation.quality import MIN_VALID, Rules
from .._correlation.tables import erode
from .._refinement import refine, scene
from ..ncc import MIN_COMMON

Cells = NDArray[np.bool_]
Places = NDArray[np.int64]
"""(n, 2): the row and column of some cells."""
Field = NDArray[np.float32]
"""Displacements (2, ny, nx): dy and dx [px], NaN where there is none."""
Widths = NDArray[np.int64]
"""The width of each cell's chip, (ny, nx) [px]."""
Engine = Callable[[Sequence[tuple[SearchScene, SearchScene]], Sequence[Pass], Rules], Displacements]
"""The search of whole pixels: `short_search`, or an engine of NCC."""
QUALITY = ("corr", "snr", "peak_ratio", "valid_fraction")


class Image(NamedTuple):
    """A filtered window, 0 where masked, and its mask; None: every pixel counts, beyond the window too."""

    pixels: NDArray[np.float32]
    valid: NDArray[np.bool_] | None


class Lattice(NamedTuple):
    """Square cells on a window."""

    corner: tuple[int, int]
    """First pixel (y, x) of cell (0, 0)."""
    step: int
    shape: tuple[int, int]

    def centres(self, axis: int) -> NDArray[np.float64]:
        """Return the middles of the cells along an axis, from the edge of the window [px]."""
        return np.asarray(self.corner[axis] + self.step * (np.arange(self.shape[axis]) + 0.5), np.float64)


class Matches(NamedTuple):
    """The result of a search, for all cells of a lattice."""

    field: Field
    flag: NDArray[np.uint16]
    quality: NDArray[np.float32]
    """(4, ny, nx): `QUALITY`."""

    @property
    def valid(self) -> Cells:
        """Cells with a vector."""
        return np.asarray(np.isfinite(self.field[0]))

    @property
    def corr(self) -> NDArray[np.float32]:
        """The correlation at the peak."""
        return np.asarray(self.quality[QUALITY.index("corr")])

    @property
    def peak_ratio(self) -> NDArray[np.float32]:
        """The second highest peak as a share of the highest."""
        return np.asarray(self.quality[QUALITY.index("peak_ratio")])

    def without(self, cells: Cells, flag: int) -> "Matches":
        """Return a copy in which the valid vectors of `cells` are removed and get `flag`."""
        lost = cells & self.valid
        return Matches(np.where(lost, np.float32(np.nan), self.field), self.flag | lost * np.uint16(flag), self.quality)

    def replace_cells(self, cells: Cells, other: "Matches") -> "Matches":
        """Return a copy that has the matches of another search at `cells`."""
        return Matches(
            field=np.where(cells, other.field, self.field),
            flag=np.where(cells, other.flag, self.flag),
            quality=np.where(cells, other.quality, self.quality),
        )


class Search(NamedTuple):
    """Cells that are searched alike."""

    wanted: Cells
    limit: int
    """Half the width of the search windows [px]."""
    centre: NDArray[np.int64] | None = None
    """(2, ny, nx): the displacement that each is searched around [px]; by default none."""


class Searcher:
    """The pixels of a pair under some cells, cut out once for several searches.

    Parameters
    ----------
    engine : Engine
    pair : sequence of Image
    lattice : Lattice
    cells : (ny, nx) bool
        The cells that may be searched.
    chip, reach : int
        The widest chip, and the largest displacement of any search [px].
    one_sum : bool
        Masked pixels count as 0, the mean of a high-passed image. A correlation then needs one sum instead of six.
    """

    def __init__(
        self,
        engine: Engine,
        pair: Sequence[Image],
        lattice: Lattice,
        cells: Cells,
        chip: int,
        reach: int,
        one_sum: bool = False,
    ) -> None:
        self._engine = engine
        self._shape = lattice.shape
        self._scenes = list[SearchScene]()
        self._one_sum = one_sum
        if cells.any():
            self._box = bounding_box(cells)
            geometry = Geometry((chip,), lattice.step, reach, reach)
            self._scenes = [SearchScene(*cut_chips(image, lattice, self._box, chip, reach), geometry) for image in pair]

    def search(self, chip: int, *searches: Search) -> Matches:
        """Return the highest peak of each wanted cell, however low; the other cells get NO_DATA."""
        matches = Matches(
            np.full((2, *self._shape), np.nan, np.float32),
            np.full(self._shape, flags.NO_DATA, np.uint16),
            np.full((len(QUALITY), *self._shape), np.nan, np.float32),
        )
        matches.quality[QUALITY.index("valid_fraction")] = 0
        searches = tuple(search for search in searches if search.wanted.any())
        if not searches:
            return matches
        box = self._box
        first, second = (scene.with_chip(chip) for scene in self._scenes)
        passes = [
            Pass(s.limit, s.wanted[box][None].copy(), None if s.centre is None else s.centre[:, *box] * s.wanted[box])
            for s in searches
        ]
        rules = Rules(np.array([max(16, int(MIN_COMMON * chip * chip))], np.float64), 0.0, 1.0, [1], 1.0, "quadric", 0)
        if self._one_sum:
            peaks = _search_unmasked(self._engine, first, second, passes, rules)
        else:
            peaks = self._engine([(first, second)], passes, rules)
        matches.field[:, *box] = peaks["dy"], peaks["dx"]
        matches.flag[box] = peaks["flag"]
        matches.quality[:, *box] = [peaks[name] for name in QUALITY]
        return matches


def _search_unmasked(
    engine: Engine, first: SearchScene, second: SearchScene, passes: list[Pass], rules: Rules
) -> Displacements:
    """Search as if no pixel were masked, and correct the peaks for the share of those that are."""
    (chip,) = first.geometry.chips
    shape = passes[0].wanted.shape[1:]
    y, x = first.geometry.corners(chip, (shape[0], shape[1]))

    def share_valid(scene: SearchScene, shift: tuple[int, int] | NDArray[np.int64] = (0, 0)) -> NDArray[np.float32]:
        return np.asarray(1 - scene.count_masked(y + shift[0], x + shift[1], chip) / chip**2, np.float32)

    first_share = share_valid(first)
    for search in passes:
        second_share = share_valid(second) if search.centre is None else share_valid(second, search.centre)
        search.wanted[0] &= (first_share >= MIN_VALID) & (second_share >= MIN_COMMON)
    peaks = engine([(first.without_mask(), second.without_mask())], passes, rules)
    return peaks | {"valid_fraction": first_share}


def search_cells(
    engine: Engine, pair: Sequence[Image], lattice: Lattice, chip: int, search: Search, one_sum: bool = False
) -> Matches:
    """Search some cells once, around no displacement."""
    return Searcher(engine, pair, lattice, search.wanted, chip, search.limit, one_sum).search(chip, search)


class Refined(NamedTuple):
    """Matches refined on the images; where that failed, the start is kept and error and correlation are NaN."""

    field: Field
    error: Field
    corr: NDArray[np.float32]


class Refiner:
    """The pixels of a pair under the cells that have a start, prepared once for whole chips and half ones.

    With a `guide`, a field without spikes or small gaps, chips add up the sums of blocks that are displaced by it.
    """

    def __init__(
        self, pair: Sequence[Image], lattice: Lattice, start: Field, chips: Widths, guide: Field | None = None
    ) -> None:
        self._step = lattice.step
        self._guide = guide
        started = np.isfinite(start[0])
        if started.any():
            chip = int(chips[started].max())
            if guide is not None:
                started = ~erode(~started, refine.reach(chip, lattice.step))
                start = np.concatenate([start, np.where(started, guide, np.float32(np.nan))])
            self._box = bounding_box(started)
            reach = int(np.nanmax(np.abs(start))) + 1 + refine.PIXELS
            self._centre = reach + (chip - 1) / 2
            self._scenes = [scene.prepare(*cut_chips(image, lattice, self._box, chip, reach)) for image in pair]

    def refine(self, start: Field, chips: Widths, wanted: Cells, shows_strain: Cells) -> Refined:
        """Refine the wanted cells; their strain comes from the neighbours in `shows_strain` that have a start."""
        refined = Refined(start.copy(), np.full_like(start, np.nan), np.full_like(start[0], np.nan))
        if not (np.isfinite(start[0]) & wanted).any():
            return refined
        box = self._box
        first, second = self._scenes
        dy, dx = start[:, *self._box]
        options: dict[str, Any] = {"only": wanted[box], "guide": None if self._guide is None else self._guide[:, *box]}
        result = refine.refine(
            first, second, dy, dx, shows_strain[box], chips[box], centre=self._centre, step=self._step, **options
        )
        is_refined = (result["iterations"] > 0) & wanted[box]
        np.copyto(refined.field[:, *box], [result["dy"], result["dx"]], where=is_refined)
        np.copyto(refined.error[:, *box], [result["dy_error"], result["dx_error"]], where=is_refined)
        np.copyto(refined.corr[box], np.minimum(result["corr"], 1), where=is_refined)
        return refined


def list_cells(cells: Cells) -> Places:
    """Return the places of the cells that are True."""
    return np.stack(np.divmod(np.flatnonzero(cells), cells.shape[1]), 1)


def cut_chips(
    image: Image, lattice: Lattice, box: tuple[slice, slice], chip: int, reach: int
) -> tuple[NDArray[np.float32], NDArray[np.bool_]]:
    """Return the pixels and mask under the chips of a box of cells, and so many pixels around them."""
    step = lattice.step
    rim = (chip - lattice.step) // 2 + reach
    first = [corner + step * cells.start - rim for corner, cells in zip(lattice.corner, box, strict=True)]
    shape = tuple(step * (cells.stop - cells.start) + 2 * rim for cells in box)
    valid = np.ones(shape, np.bool_) if image.valid is None else cut(image.valid, first, shape)
    return cut(image.pixels, first, shape), valid


def cut(plane: NDArray[Any], first: Sequence[int], shape: tuple[int, ...]) -> NDArray[Any]:
    """Return a copy of a rectangle of a plane, 0 beyond its edges.

    Examples
    --------
    >>> cut(np.ones((2, 2), np.float32), (-1, 1), (2, 2)).tolist()
    [[0.0, 0.0], [1.0, 0.0]]
    """
    spans = [
        (min(max(k, 0), n), min(max(k + size, 0), n)) for k, size, n in zip(first, shape, plane.shape, strict=True)
    ]
    inside = plane[tuple(slice(*span) for span in spans)]
    out = allocate_padded(shape, plane.dtype, blank=inside.shape != shape)
    if inside.size:
        out[tuple(slice(low - k, high - k) for k, (low, high) in zip(first, spans, strict=True))] = inside
    return out

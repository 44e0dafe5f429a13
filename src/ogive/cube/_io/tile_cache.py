"""Pixels as files hold them: for all windows of a run each internal tile is fetched and decoded once.

A block and its halo cut through up to nine internal tiles of a file, and so do its neighbours. What was decoded stays
in pieces, as the file has them (mostly 2 bytes a pixel), until the memory that a run may keep is full: then the piece
goes that nobody has asked for longest. Outside of runs nothing is kept, because a file may change.
"""

import math
import mmap
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, groupby, product
from operator import itemgetter
from typing import Any, NamedTuple, cast

import numpy as np
import rasterio
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...core._affine import joined, placed
from ...core._inputs.untrusted import driver_of_scene
from ...core._inputs.urls import is_url
from . import cache_policy
from .handles import CLOSING

PIECE = 256
"""Pixels along a side of what is kept or forgotten as one: of a tile at a region's edge few rows are wanted again."""
_IDLE = 60.0
"""How long pieces outlive their last use [s]."""
_NO_MARGINS = cache_policy.NOTHING.margins
Place = tuple[int, int]
Area = tuple[slice, slice]
Read = Callable[[slice, slice], NDArray[Any]]
Meaning = Callable[[NDArray[np.float32]], NDArray[Any]]
"""Makes of the numbers of a file what they stand for, pixel by pixel, and may overwrite them; NaN is no data."""


@dataclass(frozen=True)
class Layout:
    """How a file holds its pixels.

    Parameters
    ----------
    geobox : GeoBox
    nodata : float or None
    unit : (int, int)
        Rows and columns that are decoded together, in whole pieces.
    """

    geobox: GeoBox
    nodata: float | None
    unit: tuple[int, int]


def _whole_pieces(block: int) -> int:
    """Pixels to read together: whole pieces, and whole tiles of the file where that is not many more.

    Examples
    --------
    >>> [_whole_pieces(block) for block in (1024, 640, 128, 1, 10980)]
    [1024, 1280, 256, 256, 11008]
    """
    both = math.lcm(block, PIECE)
    return both if both <= 2 * max(block, PIECE) else -(-block // PIECE) * PIECE


class Pieces:
    """What is kept of files, and who is reading what."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._layouts: dict[Any, Layout] = {}
        self._pieces: OrderedDict[Any, NDArray[Any]] = OrderedDict()
        self._size = 0
        self._reading: dict[Any, threading.Event] = {}
        self._announced: dict[Any, threading.Event] = {}
        """Files that other threads are about to read."""
        self._regions: set[Any] = set()
        """What was announced."""
        self._used = 0.0
        self._sweeper: threading.Thread | None = None

    def layout(self, file: Any, look: Callable[[], Layout]) -> Layout:
        """That of a file, looked at once."""
        if file not in self._layouts:
            self._layouts[file] = look()
        return self._layouts[file]

    def announce(self, file: Any, kept: cache_policy.Kept, window: GeoBox) -> bool:
        """Note that another thread will `fill` the region round a window, unless one was told to before."""
        (up, _), (left, _) = kept.margins
        region = (file, *placed(window.affine, -left, -up))
        with self._lock:
            if region in self._regions:
                return False
            self._regions.add(region)
            self._announced.setdefault(file, threading.Event())
            return True

    def begin(self, file: Any) -> None:
        """Let go on who waits for `fill` to begin."""
        with self._lock:
            if event := self._announced.pop(file, None):
                event.set()

    def wait(self, file: Any) -> None:
        """Wait until it is known what another thread reads of a file, if one was announced."""
        if event := self._announced.get(file):
            event.wait()

    def fill(self, file: Any, region: Area, unit: Place, most: int, read: Read, first: Area | None = None) -> None:
        """Read what is missing of a region: the part that is wanted `first`, then the rest row by row.

        Whoever wants some of it has it as soon as it is there.
        """
        rows, columns = (_cover(side, PIECE) for side in region)
        _, mine, _ = self._claim(file, product(rows, columns), unit)
        self.begin(file)
        urgent = [
            at for at in mine if first and at[0] in _cover(first[0], unit[0]) and at[1] in _cover(first[1], unit[1])
        ]
        later = groupby((at for at in mine if at not in urgent), key=itemgetter(0))
        lines = [urgent, *(list(units) for _, units in later)]
        try:
            while lines:
                for part in _rectangles(lines[0]):
                    found = _read_part(part, unit, read)
                    self._keep(file, found, [(rows.start, rows.stop), (columns.start, columns.stop)], most)
                self._release(file, lines.pop(0))
        finally:
            self._release(file, chain.from_iterable(lines))

    def under(
        self, file: Any, rows: slice, columns: slice, unit: Place, kept: cache_policy.Kept, read: Read
    ) -> dict[Place, NDArray[Any]]:
        """The pieces under a window of a file: those that are there, and the others from the file.

        Parameters
        ----------
        file : hashable
            Its name, and that of the run.
        rows, columns : slice
            Inside the file.
        unit : (int, int)
            Of its layout.
        kept : Kept
            How much may be kept, of all files, and how far beyond the window [px of the file].
        read : callable
            Reads rows and columns; beyond the file there are none.
        """
        pieces: dict[Place, NDArray[Any]] = {}
        region = [
            (max(0, side.start - before) // PIECE, -(-(side.stop + after) // PIECE))
            for side, (before, after) in zip((rows, columns), kept.margins, strict=True)
        ]
        missing = set(product(_cover(rows, PIECE), _cover(columns, PIECE)))
        spent = set(product(*map(_inner, (rows, columns), kept.margins, [kept.shared] * 2)))
        while missing:
            # What is not there is read here, unless another thread is at it.
            found, mine, others = self._claim(file, missing, unit)
            try:
                for part in _rectangles(mine):
                    found |= _read_part(part, unit, read)
                    self._keep(file, {at: found[at] for at in found.keys() - spent}, region, kept.most)
            finally:
                self._release(file, mine)
            pieces |= {place: found[place] for place in missing & found.keys()}
            missing -= found.keys()
            if missing and not mine:
                others[0].wait()
        with self._lock:
            self._size -= sum(self._pieces.pop((file, at)).nbytes for at in spent if (file, at) in self._pieces)
        return pieces

    def _claim(
        self, file: Any, places: Iterable[Place], unit: Place
    ) -> tuple[dict[Place, NDArray[Any]], list[Place], list[threading.Event]]:
        """Pieces that are there; units that this thread reads; those that others read."""
        found: dict[Place, NDArray[Any]] = {}
        mine: set[Place] = set()
        others = []
        with self._lock:
            self._used = time.monotonic()
            for place in places:
                at = (place[0] * PIECE // unit[0], place[1] * PIECE // unit[1])
                if (file, place) in self._pieces:
                    self._pieces.move_to_end((file, place))
                    found[place] = self._pieces[file, place]
                elif (file, at) in self._reading and at not in mine:
                    others.append(self._reading[file, at])
                elif at not in mine:
                    mine.add(at)
                    self._reading[file, at] = threading.Event()
        return found, sorted(mine), others

    def _release(self, file: Any, units: Iterable[Place]) -> None:
        with self._lock:
            for at in units:
                self._reading.pop((file, at)).set()

    def _keep(self, file: Any, pieces: dict[Place, NDArray[Any]], region: list[Place], most: int) -> None:
        """Keep what the region wants; the rest of a tile at its rim would only drive out others."""
        with self._lock:
            for place, piece in pieces.items():
                wanted = all(first <= at < last for at, (first, last) in zip(place, region, strict=True))
                if wanted and (file, place) not in self._pieces:
                    self._pieces[file, place] = _apart(piece)
                    self._size += piece.nbytes
            while self._size > most:
                self._size -= self._pieces.popitem(last=False)[1].nbytes
            if self._sweeper is None:
                self._sweeper = threading.Thread(target=self._sweep, name="ogive-pixels", daemon=True)
                self._sweeper.start()

    def _sweep(self) -> None:
        """Give the memory back when nobody has asked for a while: a worker lives on after a run."""
        while True:
            time.sleep(_IDLE / 4)
            with self._lock:
                if time.monotonic() > self._used + _IDLE:
                    self._forget()
                    self._sweeper = None
                    return

    def _forget(self) -> None:
        self._pieces.clear()
        self._layouts.clear()
        self._regions.clear()
        self._size = 0

    def forget(self) -> None:
        """Give the memory back."""
        with self._lock:
            self._forget()


def _cover(side: slice, length: int) -> range:
    """Which parts of that length a row or column of pixels lies in."""
    return range(side.start // length, -(-side.stop // length))


def _inner(side: slice, margins: Place, shared: int | None) -> range:
    """The pieces along a side of a window that nobody else wants; at the end of a region no neighbour follows."""
    if shared is None:
        return range(0)
    before, after = (shared if margin else 0 for margin in margins)
    return range(-(-(side.start + before) // PIECE), (side.stop - after) // PIECE)


def _apart(piece: NDArray[Any]) -> NDArray[Any]:
    """A copy in pages of its own, which go back to the system with it; a view would keep all that was read.

    What an allocator has given to one thread it keeps for that thread: eight readers would each hold their most.
    """
    if piece.nbytes < PIECE**2 or not hasattr(mmap, "MAP_POPULATE"):
        return piece.copy()
    pages = mmap.mmap(-1, piece.nbytes, mmap.MAP_PRIVATE | mmap.MAP_POPULATE)
    copy = np.frombuffer(pages, piece.dtype).reshape(piece.shape)
    copy[:] = piece
    return copy


def _rectangles(units: list[Place]) -> Iterator[tuple[Place, Place]]:
    """Sorted units as one rectangle where they fill it, else row by row: what is read at once takes fewer requests.

    Examples
    --------
    >>> list(_rectangles([(0, 0), (0, 1), (1, 0), (1, 1)])), list(_rectangles([(0, 0), (0, 1), (1, 0), (1, 2)]))
    ([((0, 0), (2, 2))], [((0, 0), (1, 2)), ((1, 0), (2, 1)), ((1, 2), (2, 3))])
    """
    if not units:
        return
    (top, left), (bottom, right) = np.min(units, 0).tolist(), np.max(units, 0).tolist()
    if len(units) == (bottom - top + 1) * (right - left + 1):
        yield (top, left), (bottom + 1, right + 1)
        return
    first = last = units[0]
    for unit in [*units[1:], (-1, -1)]:
        if unit != (last[0], last[1] + 1):
            yield first, (last[0] + 1, last[1] + 1)
            first = unit
        last = unit


def _read_part(part: tuple[Place, Place], unit: Place, read: Read) -> dict[Place, NDArray[Any]]:
    (top, left), (bottom, right) = part
    area = slice(top * unit[0], bottom * unit[0]), slice(left * unit[1], right * unit[1])
    return _cut(read(*area), area)


def _cut(pixels: NDArray[Any], area: Area) -> dict[Place, NDArray[Any]]:
    """Pixels of whole units as pieces; at the ends of a file they are smaller."""
    top, left = (side.start // PIECE for side in area)
    return {
        (top + i // PIECE, left + j // PIECE): pixels[i : i + PIECE, j : j + PIECE]
        for i in range(0, pixels.shape[0], PIECE)
        for j in range(0, pixels.shape[1], PIECE)
    }


def _pasted(pieces: dict[Place, NDArray[Any]], rows: slice, columns: slice) -> NDArray[Any]:
    """The pixels of a window, from the pieces under it."""
    out = np.empty((rows.stop - rows.start, columns.stop - columns.start), next(iter(pieces.values())).dtype)
    for (i, j), piece in pieces.items():
        top, left = i * PIECE - rows.start, j * PIECE - columns.start
        inside = piece[max(0, -top) : out.shape[0] - top, max(0, -left) : out.shape[1] - left]
        out[max(0, top) : top + PIECE, max(0, left) : left + PIECE] = inside
    return out


PIECES = Pieces()
"""Those of this process."""


class _Source:
    """A file that is opened when it is first needed: of one whose pieces are all there nothing is asked."""

    def __init__(self, href: str) -> None:
        self._href = href
        self._open: Any = None
        self._remote = is_url(href)

    def __enter__(self) -> "_Source":
        return self

    def __exit__(self, *_: object) -> None:
        if self._open is None:
            return
        if self._remote:
            CLOSING.close(self._open)
        else:
            self._open.close()

    @property
    def file(self) -> Any:
        """The open file."""
        if self._open is None:
            with CLOSING.reading() if self._remote else nullcontext():
                self._open = rasterio.open(self._href, driver=driver_of_scene(self._href), sharing=False)
        return self._open

    def layout(self, crs: Any) -> Layout:
        """How it holds its pixels; one without a coordinate system has that of its item."""
        geobox = GeoBox(self.file.shape, self.file.transform, self.file.crs or crs)
        height, width = self.file.block_shapes[0]
        return Layout(geobox, self.file.nodata, (_whole_pieces(height), _whole_pieces(width)))

    def read(self, rows: slice, columns: slice) -> NDArray[Any]:
        """Pixels of the first band, as they are stored."""
        height, width = self.file.shape
        window = (rows.start, min(rows.stop, height)), (columns.start, min(columns.stop, width))
        with CLOSING.reading() if self._remote else nullcontext():
            return np.asarray(self.file.read(1, window=window))


def pixels(
    href: str, name: str, crs: Any, window: GeoBox, resampling: str, meaning: Meaning = np.asarray
) -> NDArray[Any] | None:
    """A window whose pixels are those of a file, or equal parts of them.

    Parameters
    ----------
    href : str
        Where the file can be read now.
    name : str
        Its lasting address.
    crs : optional
        Coordinate system of a file that does not name its own.
    window : GeoBox
    resampling : str
        Coarser pixels are cut for "nearest" alone.
    meaning : callable
        Default: the numbers as float32, NaN where there is no data.

    Returns
    -------
    array, or None
        None: the window lies otherwise in the file.
    """
    run, kept = cache_policy.kept()
    PIECES.wait((run, name))
    with _Source(href) as source:
        # 1. Where the window lies in the file.
        layout = PIECES.layout((run, name), partial(source.layout, crs)) if kept.most else source.layout(crs)
        place = place_in(layout.geobox, window, resampling)
        if place is None:
            return None
        inside = place.inside(window.shape, layout.geobox.shape)
        if any(side.stop <= side.start for side in inside):
            return meaning(np.full(window.shape, np.nan, np.float32))
        # 2. The pixels, as they are stored.
        starts = [side.start + first for side, first in zip(inside, place[:2], strict=True)]
        stops = [side.stop + first for side, first in zip(inside, place[:2], strict=True)]
        rows, columns = (
            slice(start // place.parts, -(-stop // place.parts)) for start, stop in zip(starts, stops, strict=True)
        )
        if kept.most:
            margins = [tuple(-(-n // place.parts) for n in side) for side in kept.margins]
            shared = kept.shared and -(-kept.shared // place.parts) + 1  # the pixel on the edge may be cut
            kept = replace(kept, margins=cast(cache_policy.Margins, tuple(margins)), shared=shared)
            stored = _pasted(PIECES.under((run, name), rows, columns, layout.unit, kept, source.read), rows, columns)
        else:
            stored = source.read(rows, columns)
    # 3. What they mean. Coarser pixels are those of masks, whose zeros are "no data" without a tag, too.
    values = stored.astype(np.float32)
    nodata = 0.0 if layout.nodata is None and place.parts > 1 else layout.nodata
    if nodata is not None and not np.float32(stored.min()) > np.float32(nodata):
        values[values == np.float32(nodata)] = np.nan
    values = meaning(values)
    if place.parts > 1:
        (y, x), (height, width) = (start % place.parts for start in starts), (side.stop - side.start for side in inside)
        wide = np.stack([values] * place.parts, -1).reshape(len(values), -1)  # `repeat` is slow along the last axis
        values = wide[:, x : x + width].repeat(place.parts, 0)[y : y + height]
    if values.shape == tuple(window.shape):
        return values
    out = np.full(window.shape, meaning(np.full((1, 1), np.nan, np.float32)))
    out[inside[0], inside[1]] = values
    return out


def fill(href: str, name: str, crs: Any, window: GeoBox, resampling: str) -> None:
    """Read what the region round a window wants of a file, for the reads that follow; parameters as in `pixels`."""
    run, kept = cache_policy.kept()
    with _Source(href) as source:
        layout = PIECES.layout((run, name), partial(source.layout, crs))
        place = place_in(layout.geobox, window, resampling)
        if place is None:
            return
        region, own = (place.under(window.shape, around, layout.geobox.shape) for around in (kept.margins, _NO_MARGINS))
        if all(side.stop > side.start for side in region):
            PIECES.fill((run, name), region, layout.unit, kept.most, source.read, own if kept.is_awaited else None)


class _Place(NamedTuple):
    """Where a window lies in a file: its first pixel, and into how many parts it cuts each one along a side."""

    row: int
    column: int
    parts: int

    def inside(self, shape: Any, file: Any) -> list[slice]:
        """The part of the window that the file reaches, along both axes."""
        return [
            slice(max(0, -first), min(count, length * self.parts - first))
            for first, count, length in zip(self[:2], shape, file, strict=True)
        ]

    def under(self, shape: Any, margins: cache_policy.Margins, file: Any) -> Area:
        """The pixels of the file under the window and its margins."""
        rows, columns = (
            slice(max(0, (first - before) // self.parts), min(length, -(-(first + count + after) // self.parts)))
            for first, count, (before, after), length in zip(self[:2], shape, margins, file, strict=True)
        )
        return rows, columns


def place_in(file: GeoBox, window: GeoBox, resampling: str) -> _Place | None:
    """Where a window lies in a file; None where it has to be resampled."""
    place = _place(file, window)
    return place if place is not None and (place.parts == 1 or resampling == "nearest") else None


def _place(file: GeoBox, window: GeoBox) -> _Place | None:
    """None where the pixels of the window are no whole parts of the file's.

    Examples
    --------
    >>> from affine import Affine
    >>> file = GeoBox((100, 100), Affine(20, 0, 600000, 0, -20, 5000000), "EPSG:32632")
    >>> _place(file, file[3:9, 2:9]), _place(file, file.zoom_out(0.5)[3:9, 2:9]), _place(file, file.rotate(1))
    (_Place(row=3, column=2, parts=1), _Place(row=3, column=2, parts=2), None)
    """
    if file.crs != window.crs:
        return None
    a = joined(~file.affine, window.affine)
    parts = round(1 / a.a) if 0 < a.a < 1.5 else 0
    row, column = a.f * parts, a.c * parts
    whole = max(abs(row - round(row)), abs(column - round(column))) <= _NEAR
    if not parts or max(abs(a.a * parts - 1), abs(a.e * parts - 1), abs(a.b), abs(a.d)) > 1e-9 or not whole:
        return None
    return _Place(round(row), round(column), parts)


_NEAR = 1e-3
"""Pixels that are off by less coincide."""

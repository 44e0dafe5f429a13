"""Reading windows whose pixels coincide with those of a file: no resampling, and through the tile cache in a run."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple, cast

import numpy as np
import rasterio
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...core._affine import compose_affine
from ...core._inputs.untrusted import driver_of_scene
from ...core._inputs.urls import is_url
from . import cache_policy
from .cache_policy import NO_MARGINS, Margins
from .handles import CLOSER
from .hedging import hedge
from .tile_cache import TILE_CACHE, Area, Layout, assemble, unit_side

Decoder = Callable[[NDArray[np.float32]], NDArray[Any]]
"""Converts raw values to physical values or mask bits, pixel by pixel, possibly in place; NaN is no data."""
_ALIGNMENT_TOLERANCE_PX = 1e-3
"""Pixels that are offset by less than this coincide."""
_REMOTE_OPEN_OPTIONS = {"OVERVIEW_LEVEL": "NONE"}
"""Makes GDAL read all of a header while it opens a file. Otherwise the first read asks for the rest while rasterio
holds the GIL, and a stall there would stop every thread."""


class _LazyFile:
    """A lazily opened file: no request is sent if all its tiles are cached.

    A remote file may be open under several addresses (see `hedging`). A request has its dataset to itself, and closes
    it if it ends after the source.
    """

    def __init__(self, href: str) -> None:
        self._href = href
        self._remote = is_url(href)
        self._lock = threading.Lock()
        self._idle: dict[str, Any] = {}
        """The open datasets that no request is using, by address."""
        self._is_closed = False

    def __enter__(self) -> "_LazyFile":
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._is_closed = True
            datasets, self._idle = self._idle, {}
        for dataset in datasets.values():
            self._close(dataset)

    def layout(self, crs: Any) -> Layout:
        """Read the layout; `crs` applies if the file has no coordinate system."""

        def fetch(address: str) -> Layout:
            with self._borrow(address) as file:
                geobox = GeoBox(file.shape, file.transform, file.crs or crs)
                height, width = file.block_shapes[0]
                return Layout(geobox, file.nodata, (unit_side(height), unit_side(width)))

        return hedge(self._href, fetch, kind="header")

    def read(self, rows: slice, columns: slice) -> NDArray[Any]:
        """Read the stored values of the first band."""

        def fetch(address: str) -> NDArray[Any]:
            with self._borrow(address) as file:
                window = (rows.start, min(rows.stop, file.height)), (columns.start, min(columns.stop, file.width))
                return np.asarray(file.read(1, window=window))

        if not self._idle:
            hedge(self._href, self._open, kind="header")
        return hedge(self._href, fetch, kind="tiles", pixels=(rows.stop - rows.start) * (columns.stop - columns.start))

    def _open(self, address: str) -> None:
        with self._borrow(address):
            pass

    @contextmanager
    def _borrow(self, address: str) -> Iterator[Any]:
        """Yield the dataset of an address, which is opened if none is idle."""
        with self._lock:
            dataset = self._idle.pop(address, None)
        try:
            with CLOSER.reading() if self._remote else nullcontext():
                if dataset is None:
                    open_options = _REMOTE_OPEN_OPTIONS if self._remote else {}
                    dataset = rasterio.open(address, driver=driver_of_scene(self._href), sharing=False, **open_options)
                yield dataset
        finally:
            if dataset is not None:
                self._give_back(address, dataset)

    def _give_back(self, address: str, dataset: Any) -> None:
        with self._lock:
            is_kept = not self._is_closed and self._idle.setdefault(address, dataset) is dataset
        if not is_kept:
            self._close(dataset)

    def _close(self, dataset: Any) -> None:
        if self._remote:
            CLOSER.close(dataset)
        else:
            dataset.close()


def read_aligned(
    href: str, name: str, crs: Any, window: GeoBox, resampling: str, decoder: Decoder = np.asarray
) -> NDArray[Any] | None:
    """Read a window whose pixels equal those of a file, or subdivide them evenly.

    Parameters
    ----------
    href : str
        The signed address.
    name : str
        The unsigned address, which is the key in the cache.
    crs : optional
        Coordinate system of a file that declares none.
    window : GeoBox
    resampling : str
        Coarser pixels are subdivided only for "nearest".
    decoder : callable
        Default: the raw values as float32, NaN where there is no data.

    Returns
    -------
    array, or None
        None if the window has to be resampled.
    """
    run, policy = cache_policy.current_run(), cache_policy.current_policy()
    TILE_CACHE.wait((run, name))
    with _LazyFile(href) as source:
        # 1. Locate the window in the file.
        layout = TILE_CACHE.layout((run, name), partial(source.layout, crs)) if policy.max_bytes else source.layout(crs)
        position = locate_window(layout.geobox, window, resampling)
        if position is None:
            return None
        inside = position.inside(window.shape, layout.geobox.shape)
        if any(side.stop <= side.start for side in inside):
            return decoder(np.full(window.shape, np.nan, np.float32))
        # 2. Read the stored values.
        starts = [side.start + first for side, first in zip(inside, position[:2], strict=True)]
        stops = [side.stop + first for side, first in zip(inside, position[:2], strict=True)]
        rows, columns = (
            slice(start // position.factor, -(-stop // position.factor))
            for start, stop in zip(starts, stops, strict=True)
        )
        if policy.max_bytes:
            margins = [tuple(-(-n // position.factor) for n in side) for side in policy.margins]
            border_px = (
                policy.shared_border_px and -(-policy.shared_border_px // position.factor) + 1
            )  # + a split edge pixel
            policy = replace(policy, margins=cast(Margins, tuple(margins)), shared_border_px=border_px)
            stored = assemble(
                TILE_CACHE.tiles_under((run, name), rows, columns, layout.unit, policy, source.read), rows, columns
            )
        else:
            stored = source.read(rows, columns)
    # 3. Decode them. Only masks have coarser pixels, and their zeros are "no data" even without a nodata tag.
    values = stored.astype(np.float32)
    nodata = 0.0 if layout.nodata is None and position.factor > 1 else layout.nodata
    if nodata is not None and not np.float32(stored.min()) > np.float32(nodata):
        values[values == np.float32(nodata)] = np.nan
    values = decoder(values)
    if position.factor > 1:
        (y, x), (height, width) = (
            (start % position.factor for start in starts),
            (side.stop - side.start for side in inside),
        )
        wide = np.stack([values] * position.factor, -1).reshape(len(values), -1)  # `repeat` is slow along the last axis
        values = wide[:, x : x + width].repeat(position.factor, 0)[y : y + height]
    if values.shape == tuple(window.shape):
        return values
    out = np.full(window.shape, decoder(np.full((1, 1), np.nan, np.float32)))
    out[inside[0], inside[1]] = values
    return out


def fill_cache(href: str, name: str, crs: Any, window: GeoBox, resampling: str) -> None:
    """Cache the region around a window for the reads that follow; parameters as in `read_aligned`."""
    run, policy = cache_policy.current_run(), cache_policy.current_policy()
    with _LazyFile(href) as source:
        layout = TILE_CACHE.layout((run, name), partial(source.layout, crs))
        position = locate_window(layout.geobox, window, resampling)
        if position is None:
            return
        region, window_area = (
            position.file_area(window.shape, margins, layout.geobox.shape) for margins in (policy.margins, NO_MARGINS)
        )
        if all(side.stop > side.start for side in region):
            TILE_CACHE.fill(
                (run, name),
                region,
                layout.unit,
                policy.max_bytes,
                source.read,
                window_area if policy.is_awaited else None,
            )


class _Position(NamedTuple):
    """The position of a window in a file: its first pixel, and window pixels per file pixel along a side."""

    row: int
    column: int
    factor: int

    def inside(self, shape: Any, file: Any) -> list[slice]:
        """Return the rows and columns of the window that the file covers."""
        return [
            slice(max(0, -first), min(count, length * self.factor - first))
            for first, count, length in zip(self[:2], shape, file, strict=True)
        ]

    def file_area(self, shape: Any, margins: Margins, file: Any) -> Area:
        """Return the rows and columns of the file under the window and its margins."""
        rows, columns = (
            slice(max(0, (first - before) // self.factor), min(length, -(-(first + count + after) // self.factor)))
            for first, count, (before, after), length in zip(self[:2], shape, margins, file, strict=True)
        )
        return rows, columns


def locate_window(file: GeoBox, window: GeoBox, resampling: str) -> _Position | None:
    """Locate a window in a file; None if it has to be resampled."""
    position = _locate(file, window)
    return position if position is not None and (position.factor == 1 or resampling == "nearest") else None


def _locate(file: GeoBox, window: GeoBox) -> _Position | None:
    """Locate a window in a file; None unless its pixels subdivide the file's evenly.

    Examples
    --------
    >>> from affine import Affine
    >>> file = GeoBox((100, 100), Affine(20, 0, 600000, 0, -20, 5000000), "EPSG:32632")
    >>> tuple(_locate(file, window) for window in (file[3:9, 2:9], file.zoom_out(0.5)[3:9, 2:9], file.rotate(1)))
    (_Position(row=3, column=2, factor=1), _Position(row=3, column=2, factor=2), None)
    """
    if file.crs != window.crs:
        return None
    a = compose_affine(~file.affine, window.affine)
    factor = round(1 / a.a) if 0 < a.a < 1.5 else 0
    row, column = a.f * factor, a.c * factor
    is_aligned = max(abs(row - round(row)), abs(column - round(column))) <= _ALIGNMENT_TOLERANCE_PX
    if not factor or max(abs(a.a * factor - 1), abs(a.e * factor - 1), abs(a.b), abs(a.d)) > 1e-9 or not is_aligned:
        return None
    return _Position(round(row), round(column), factor)

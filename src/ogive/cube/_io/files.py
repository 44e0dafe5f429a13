"""A file of a scene that is opened once for several reads, and only if one of them needs it."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

import numpy as np
import rasterio
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...core._inputs.untrusted import driver_of_scene
from ...core._inputs.urls import is_url
from ...core._runtime.handles import CLOSER
from .hedging import hedge
from .tile_cache import Layout, unit_side

_REMOTE_OPEN_OPTIONS = {"OVERVIEW_LEVEL": "NONE"}
"""Makes GDAL read all of a header while it opens a file. Otherwise the first read asks for the rest while rasterio
holds the GIL, and a stall there would stop every thread."""


class LazyFile:
    """A lazily opened file: no request is sent if all its tiles are cached.

    A remote file may be open under several addresses (see `hedging`). A request has its dataset to itself, and closes
    it if it ends after the source. With `overviews`, a read of fewer pixels than its window has may take them from one.
    A read is late if it takes much longer than others of the same `content`, because masks compress far better.
    """

    def __init__(self, href: str, content: str = "image", *, overviews: bool = False) -> None:
        self._href = href
        self._content = content
        self._remote = is_url(href)
        self._open_options = _REMOTE_OPEN_OPTIONS if self._remote and not overviews else {}
        self._lock = threading.Lock()
        self._idle: dict[str, Any] = {}
        """The open datasets that no request is using, by address."""
        self._is_closed = False

    def __enter__(self) -> "LazyFile":
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._is_closed = True
            datasets = self._idle
            self._idle = {}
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

    def read(self, rows: slice, columns: slice, shape: tuple[int, int] | None = None) -> NDArray[Any]:
        """Read the stored values of the first band; with `shape`, only so many of them."""

        def fetch(address: str) -> NDArray[Any]:
            with self._borrow(address) as file:
                window = (rows.start, min(rows.stop, file.height)), (columns.start, min(columns.stop, file.width))
                return np.asarray(file.read(1, window=window, out_shape=shape))

        if not self._idle:
            hedge(self._href, self._open, kind="header")
        height, width = shape or (rows.stop - rows.start, columns.stop - columns.start)
        return hedge(self._href, fetch, kind=f"{self._content} tiles", pixels=height * width)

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
                    driver = driver_of_scene(self._href)
                    dataset = rasterio.open(address, driver=driver, sharing=False, **self._open_options)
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

"""Reading the previews of many scenes: remote ones at the same time, because each mostly waits for its server."""

import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import TypeVar

import xarray as xr

from ..core._pixels import finite
from ..core._runtime.interrupts import abandon_when
from ..errors import ReadError
from . import quality
from ._window_reader import is_remote

Scene = TypeVar("Scene")
Preview = TypeVar("Preview")

_THREADS = 16
"""Scenes that are previewed at once; the rate limit of an archive applies in addition."""


def read_usable_fractions(image: xr.Variable, mask: xr.Variable, scenes: Sequence[int]) -> Iterator[float | ReadError]:
    """Yield the fraction of usable pixels in the scenes at these positions; see `map_previews` for errors."""

    def read_fraction(k: int) -> float:
        is_good = quality.usable(mask[k].values) & finite(image[k].values)
        return float(is_good.mean())

    return map_previews(read_fraction, scenes, is_remote=is_remote(image))


def map_previews(
    read: Callable[[Scene], Preview], scenes: Sequence[Scene], *, is_remote: bool
) -> Iterator[Preview | ReadError]:
    """Yield the preview of each scene in their order, or its error if it can never be read.

    Raises
    ------
    ReadError
        A scene is temporarily unreadable.
    """
    has_left = threading.Event()

    def try_read(scene: Scene) -> Preview | ReadError:
        try:
            with abandon_when(has_left.is_set):
                return read(scene)
        except ReadError as error:
            if not error.permanent:
                raise
            return error

    if not is_remote:
        yield from map(try_read, scenes)
        return
    pool = ThreadPoolExecutor(_THREADS, "ogive-preview")
    try:
        # In the caller's context, which holds its options and the cluster of an archive's rate limit.
        for future in [pool.submit(copy_context().run, try_read, scene) for scene in scenes]:
            yield future.result()
    finally:
        has_left.set()
        pool.shutdown(cancel_futures=True)

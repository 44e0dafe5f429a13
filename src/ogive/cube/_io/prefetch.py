"""Scenes of an archive are read before blocks ask for them, so that a network's waiting costs no processor time.

A block knows all its scenes when it begins. What its region wants of each is fetched by threads of their own, in the
order in which it is needed, while the first pairs are matched; the next blocks of the region find it there. Whatever
goes wrong here is said by the read that follows, which tries again.
"""

import os
import threading
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from functools import cache
from typing import Any

from odc.geo.geobox import GeoBox
from rasterio.env import get_gdal_config, set_gdal_config

from ...core._inputs.urls import is_url
from . import cache_policy
from .backscatter import RadarFile
from .read import FAILURES, Asset, signed_for
from .tile_cache import PIECES, fill

CONNECTIONS = 8
"""Files that a process reads ahead at once; archives with a limit of their own keep to it."""


def read_ahead(assets: Iterable[Asset], window: GeoBox, resampling: str, sign: Any) -> None:
    """Begin to read what the region round a window wants of files on the network.

    Parameters
    ----------
    assets : iterable of Asset
    window, resampling, sign
        As in `_read.read`.
    """
    run, kept = cache_policy.kept()
    for asset in (part for whole in assets for part in (whole.slices if isinstance(whole, RadarFile) else [whole])):
        # An image of one's own is read otherwise; a file on a disk comes as soon as it is asked for.
        if (
            kept.most
            and (type(asset) is Asset or (isinstance(asset, RadarFile) and asset.is_plain))
            and is_url(asset.href)
            and PIECES.announce((run, asset.href), kept, window)
        ):
            _readers(os.getpid()).submit(copy_context().run, _fill, (run, asset.href), asset, window, resampling, sign)


@cache
def _readers(_process: int) -> ThreadPoolExecutor:
    """The threads of a process; a copy of it (fork) has none."""
    return ThreadPoolExecutor(CONNECTIONS, "ogive-ahead")


def end(run: str) -> None:
    """Read nothing more for a run that has ended in this process, and give its memory back."""
    _ended.add(run)
    PIECES.forget()


_ended: set[str] = set()
"""Runs: what waits to be read for them would keep an interrupted program from ending."""


class _SmallCache:
    """While any thread reads ahead, GDAL keeps few decoded tiles: they are kept as pieces, and would be there twice."""

    MOST = 64 * 2**20
    """Bytes; left to itself GDAL takes a twentieth of the machine's memory."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._readers = self._usual = 0

    def __enter__(self) -> None:
        with self._lock:
            if self._readers == 0:
                self._usual = get_gdal_config("GDAL_CACHEMAX")
                set_gdal_config("GDAL_CACHEMAX", min(self._usual, self.MOST))
            self._readers += 1

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._readers -= 1
            if self._readers == 0:
                set_gdal_config("GDAL_CACHEMAX", self._usual)


_SMALL_CACHE = _SmallCache()


def _fill(file: Any, asset: Asset, window: GeoBox, resampling: str, sign: Any) -> None:
    try:
        if file[0] in _ended:
            return
        with suppress(*FAILURES), signed_for(asset, sign, 0 if cache_policy.is_known(asset.href) else 1) as signed:
            with _SMALL_CACHE:
                fill(signed.href, signed.name, asset.geobox.crs, window, resampling)
            cache_policy.learn(asset.href)
    finally:
        PIECES.begin(file)

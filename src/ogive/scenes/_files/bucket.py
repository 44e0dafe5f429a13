"""Opening an image in a bucket, to read its header.

rasterio holds the GIL while GDAL looks for sidecar files or reads a picture's metadata, which would stop every other
thread. So GDAL gets only georeferenced files from the bucket, and sees no sidecars there.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import rasterio
from rasterio.session import DummySession

from ... import options
from ...core._runtime.handles import CLOSER
from ...core._storage.copies import list_parts
from ...core._storage.paths import BucketPath, read_file
from .._remote.signing import s3_settings


@contextmanager
def open_in_bucket(address: str, driver: str) -> Iterator[Any]:
    """Open an image where it lies. A picture, or a file that needs its sidecars, is downloaded for that time."""
    if driver not in ("PNG", "JPEG"):
        with _open_remote(address, driver) as file:
            if file.crs and not file.transform.is_identity:
                yield file
                return
    with TemporaryDirectory(prefix="ogive-") as folder:
        for part in map(BucketPath, list_parts(address)):
            if (content := read_file(part)) is not None:
                Path(folder, part.name).write_bytes(content)
        with rasterio.open(Path(folder, BucketPath(address).name), driver=driver) as file:
            yield file


@contextmanager
def _open_remote(address: str, driver: str) -> Iterator[Any]:
    settings = options.current()
    gdal = {
        "GDAL_DISABLE_READDIR_ON_OPEN": "EMPTY_DIR",
        # The user may have replaced a file since the last search.
        "CPL_VSIL_CURL_NON_CACHED": "/vsis3/:/vsigs/",
        "GDAL_HTTP_TIMEOUT": str(settings.timeout),
        "GDAL_HTTP_MAX_RETRY": str(settings.attempts - 1),
        "GDAL_HTTP_RETRY_DELAY": str(settings.backoff),
        "GTIFF_USE_DEFER_STRILE_LOADING": "NO",
        "GDAL_NUM_THREADS": "1",
    }
    with rasterio.Env(session=DummySession(), **gdal, **s3_settings()), CLOSER.reading():
        # Without overviews, GDAL reads the whole header at once.
        file = rasterio.open(address, driver=driver, sharing=False, OVERVIEW_LEVEL="NONE")
        try:
            yield file
        finally:
            CLOSER.close(file)

"""Folders for caches: below the home, or temporary ones on a node without a writable home."""

import atexit
import os
import shutil
import sys
import tempfile
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from pathlib import Path

_CUPY_VARIABLE = "CUPY_CACHE_DIR"


def choose_cache(folder: str) -> Path:
    """Return a folder, such as `~/.cache`, if it can be made and written; else one that ends with this process."""
    with suppress(OSError, RuntimeError):  # the second: there is no home at all
        path = Path(folder).expanduser()
        nearest = next(place for place in (path, *path.absolute().parents) if place.exists())
        if nearest.is_dir() and os.access(nearest, os.W_OK):
            return path
    return _make_temporary(folder)


@cache
def _make_temporary(_: str) -> Path:
    folder = tempfile.mkdtemp(prefix="ogive-cache-")  # a name that others can guess would let them plant code
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return Path(folder)


def choose_cupy_cache() -> None:
    """Give CuPy a folder that it can write.

    CuPy makes that folder when it is imported, and Dask imports it wherever it is installed. So on a node without a
    writable home nothing would work, not even on the CPU.
    """
    if _CUPY_VARIABLE not in os.environ and "cupy" not in sys.modules and find_spec("cupy") is not None:
        own = "~/.cupy/kernel_cache"
        if (folder := choose_cache(own)) != Path(os.path.expanduser(own)):  # noqa: PTH111  # it never raises
            os.environ[_CUPY_VARIABLE] = str(folder)

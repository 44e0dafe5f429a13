"""A folder for the code that CuPy compiles."""

import atexit
import os
import shutil
import sys
import tempfile
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

_VARIABLE = "CUPY_CACHE_DIR"


def choose_cupy_cache() -> None:
    """Point CuPy to a temporary folder if it cannot write its own, below the home.

    CuPy makes that folder when it is imported, and Dask imports it wherever it is installed. So on a node without a
    writable home nothing would work, not even on the CPU.
    """
    if _VARIABLE in os.environ or "cupy" in sys.modules or find_spec("cupy") is None:
        return
    with suppress(OSError, RuntimeError):  # the second: there is no home at all
        folder = Path.home() / ".cupy" / "kernel_cache"
        folder.mkdir(parents=True, exist_ok=True)
        if os.access(folder, os.W_OK):
            return
    # A name that others can guess would let them plant code.
    os.environ[_VARIABLE] = tempfile.mkdtemp(prefix="ogive-cupy-")
    atexit.register(shutil.rmtree, os.environ[_VARIABLE], ignore_errors=True)

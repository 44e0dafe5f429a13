"""The cache of a compiled function on disk, valid as long as a checksum that the caller gives is the same.

Code that a container image ships next to the sources is used even if that folder is read-only
(`python -m ogive.precompile`).

numba has no public way to do either, so this file, and no other, builds on its private cache classes. Importing it
fails if they have changed, and `cache` then does without it.
"""

# mypy: disable-error-code="no-untyped-call"

import glob
import inspect
import logging
import sys
import uuid
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any

from numba import config
from numba.core import caching
from numba.misc.appdirs import AppDirs

log = logging.getLogger("ogive")
_METHODS = {
    caching.FunctionCache: {
        "__init__": 2,
        "load_overload": 3,
        "_load_overload": 3,
        "save_overload": 3,
        "_index_key": 3,
    },
    caching.IndexDataCacheFile: {
        "__init__": 4,
        "load": 2,
        "save": 3,
        "_load_index": 1,
        "_save_index": 2,
        "_save_data": 3,
    },
    caching.CompileResultCacheImpl: {"get_filename_base": 3, "rebuild": 3},
    caching._CacheLocator: {"get_suitable_cache_subpath": 1, "get_cache_path": 1, "get_source_stamp": 1},
}
"""The methods of numba that are called or overridden here, and how many parameters each has."""


def _check_numba() -> None:
    for owner, methods in _METHODS.items():
        for name, count in methods.items():
            if len(inspect.signature(getattr(owner, name)).parameters) != count:
                raise ImportError(f"{owner.__name__}.{name} has other parameters")


_check_numba()


class _CacheImpl(caching.CompileResultCacheImpl):
    """File names and folder of one function's cache."""

    def __init__(self, function: Any, stamp: str) -> None:
        path = Path(function.__code__.co_filename).resolve()
        self._lineno = function.__code__.co_firstlineno
        self._locator = _Locator(path, self._lineno, stamp)
        flags = getattr(sys, "abiflags", "")  # Windows has none
        self._filename_base = self.get_filename_base(f"{path.stem}.{function.__qualname__}", flags)


class _Locator(caching._CacheLocator):
    """The first folder that can be written: that of NUMBA_CACHE_DIR, the one beside the source, the user's."""

    def __init__(self, path: Path, line: int, stamp: str) -> None:
        self._line, self._stamp, self.shipped = line, stamp, path.parent / "__pycache__"
        self._py_file = str(path)  # numba names it where it says that code cannot be kept
        below = self.get_suitable_cache_subpath(str(path))
        users = Path(AppDirs(appname="numba", appauthor=False).user_cache_dir, below)
        chosen = [Path(config.CACHE_DIR, below)] if config.CACHE_DIR else []  # type: ignore[attr-defined]
        candidates = [*chosen, self.shipped, users]
        self._folder = next((folder for folder in candidates if _writable(folder)), candidates[0])

    def get_cache_path(self) -> str:
        """Return the folder for new code."""
        return str(self._folder)

    def get_source_stamp(self) -> str:
        """Return the checksum that cached code must match."""
        return self._stamp

    def get_disambiguator(self) -> str:
        """Return the line number, which distinguishes functions of one name."""
        return str(self._line)


class _Files(caching.IndexDataCacheFile):
    """An index, and a file for each signature; an index of other sources counts as empty."""

    def load(self, key: Any) -> Any:
        """Return the code for a signature, or None."""
        try:
            return super().load(key)
        except Exception:  # truncated by a full disk or a crash; pickle raises many kinds of error
            return None

    def save(self, key: Any, data: Any) -> None:
        """Write the code under a new name, then the index, so that the index never points to stale code."""
        try:
            names = self._load_index()
        except Exception:
            names = {}
        base = self._index_name.removesuffix(".nbi")
        name = names.get(key) or f"{base}.{uuid.uuid4().hex[:16]}.nbc"
        self._save_data(name, data)
        self._save_index({**names, key: name})
        if not names:  # all others are of other sources
            for file in Path(self._cache_path).glob(f"{glob.escape(base)}.*.nbc"):
                if file.name != name:
                    file.unlink(missing_ok=True)


class CodeCache(caching.FunctionCache):
    """The compiled code of one function, on disk. Whatever goes wrong here, the function is compiled and works.

    Parameters
    ----------
    function : function
    stamp : callable
        Returns the checksum of the function's dependencies; called at the first lookup.
    """

    _warned = False

    def __init__(self, function: Any, stamp: Callable[[], str]) -> None:
        self._function, self._stamp, self._is_open = function, stamp, False

    def __getattr__(self, name: str) -> Any:
        """Open the cache at its first use: a process defines 250 functions and calls a few."""
        if name.startswith("__") or vars(self).get("_is_open", True):
            raise AttributeError(name)
        self._is_open, stamp = True, self._stamp()
        self._impl_class = partial(_CacheImpl, stamp=stamp)  # type: ignore[assignment]
        super().__init__(self._function)
        del self._cache_file  # numba's own, which must not serve if the next lines fail
        locator = self._impl.locator
        self._cache_file, self._shipped = (
            _Files(folder, self._impl.filename_base, stamp)
            for folder in (locator.get_cache_path(), str(locator.shipped))
        )
        return getattr(self, name)

    def _load_overload(self, signature: Any, target: Any) -> Any:
        """Load code, preferring that shipped next to the sources, as in a read-only container image."""
        try:
            if not self._enabled:
                return None
            key = self._index_key(signature, target.codegen())
            data = self._shipped.load(key) or self._cache_file.load(key)
            return None if data is None else self._impl.rebuild(target, data)
        except Exception as error:
            self._warn_of_numba(error)
            return None

    def save_overload(self, signature: Any, data: Any) -> None:
        """Cache code for other processes; on failure, warn and continue."""
        try:
            super().save_overload(signature, data)
        except OSError as error:
            self._warn(
                f"in {self._cache_path} ({error.strerror or error})",
                "set NUMBA_CACHE_DIR to a folder that can be written, or make room",
            )
        except Warning:  # numba's, where warnings are errors
            raise
        except Exception as error:
            self._warn_of_numba(error)

    def _warn_of_numba(self, error: Exception) -> None:
        self._warn(f"with this release of numba ({error!r})", "update ogive, or install an earlier numba")

    @staticmethod
    def _warn(reason: str, fix: str) -> None:
        if not CodeCache._warned:
            CodeCache._warned = True
            message = "compiled code cannot be kept %s: every process compiles it anew, which takes minutes. Fix: %s"
            log.warning(message, reason, fix)


@cache
def _writable(folder: Path) -> bool:
    # On Windows, tempfile answers a refusal by trying other names, two billion of them.
    probe = folder / f"{uuid.uuid4().hex}.probe"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        probe.touch(exist_ok=False)
        probe.unlink()
    except OSError:
        return False
    return True

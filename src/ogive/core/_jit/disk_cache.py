"""The cache of compiled code: one file for each function and signature, which begins with the checksum of its sources.

Code is taken from the wheel, from beside the sources even if these are read-only (`python -m ogive.precompile`), from
the folder for new code, or from another process that is compiling it (`sharing`).

numba has no public way to store code elsewhere, so this file, and no other, uses two of its private methods. Importing
it fails if they have changed, and `cache` then does without it.
"""

# mypy: disable-error-code="no-untyped-call"

import gc
import hashlib
import inspect
import logging
import uuid
import zlib
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

import cloudpickle
from numba import config, types
from numba.core import event, serialize
from numba.core.compiler import CompileResult
from numba.misc.appdirs import AppDirs

from .._runtime.progress import show_compiling
from .function import Compiled
from .sharing import fetch_from_cluster, lock_on_machine, send_to_cluster
from .target import SHIPPED, TARGET

log = logging.getLogger("ogive")
_BESIDE_SOURCES = Path(__file__).resolve().with_name("__pycache__") / TARGET
_GC_THRESHOLD = 100_000
"""New objects between garbage collections while compiling. At Python's default they take 6 % of the time."""

if [len(inspect.signature(method).parameters) for method in (CompileResult._reduce, CompileResult._rebuild)] != [1, 10]:
    raise ImportError("CompileResult is stored in another way")


class CodeCache:
    """The cache of one function, as numba calls it. Whatever goes wrong here, the function is compiled and works."""

    _warned = False

    def __init__(self, function: Compiled, stamp: str) -> None:
        self._name = f"{function.py_func.__module__.rpartition('.')[2]}.{function.py_func.__name__}"
        self._function, self._stamp, self._held = function.py_func, stamp, function.compiling
        self.cache_path = _choose_folder()

    def load_overload(self, signature: Any, context: Any) -> Any:
        """Return compiled code; or None, and other processes wait for `save_overload`."""
        context.refresh()
        name = self._name_file(signature)
        if not (data := self._read(name)):
            show_compiling()
            with event.trigger_event("ogive:cache miss"):
                data = self._wait_for_others(name)
        if data:
            self._held.close()
            try:
                return CompileResult._rebuild(context, *cloudpickle.loads(data))
            except Exception as error:
                self._warn_of_numba(error)
        self._held.callback(gc.set_threshold, gc.get_threshold()[0])
        gc.set_threshold(_GC_THRESHOLD)
        return None

    def save_overload(self, signature: Any, compiled: Any) -> None:
        """Store code for other processes; on failure, warn and continue."""
        with self._held:
            try:
                if compiled.library.has_dynamic_globals:
                    self._warn(f"for {self._name}, which holds an address", "pass large arrays as arguments")
                    return
                code = zlib.compress(self._stamp.encode() + serialize.dumps(compiled._reduce()), 1)
            except Exception as error:
                self._warn_of_numba(error)
                return
            self._write(name := self._name_file(signature), code)
            send_to_cluster(self._name_on_cluster(name), code)

    def _wait_for_others(self, name: str) -> bytes | None:
        lock_on_machine(self.cache_path / name, self._held)
        if data := self._read(name):
            return data
        if code := fetch_from_cluster(self._name_on_cluster(name), self._held):
            self._write(name, code)
            return self._unpack(code)
        return None

    def _name_file(self, signature: Any) -> str:
        text = f"{self._function.__module__} {self._function.__qualname__} {_describe(signature)}"
        return f"{self._name}-{hashlib.sha256(text.encode()).hexdigest()[:16]}.nbc"

    def _name_on_cluster(self, name: str) -> str:
        return f"ogive/{TARGET}/{self._stamp}/{name}"

    def _read(self, name: str) -> bytes | None:
        for folder in (*SHIPPED, _BESIDE_SOURCES, self.cache_path):
            with suppress(OSError):
                if data := self._unpack((folder / name).read_bytes()):
                    return data
        return None

    def _unpack(self, code: bytes) -> bytes | None:
        """Return the pickled code, or None if it is damaged or of other sources."""
        with suppress(zlib.error):
            if (data := zlib.decompress(code)).startswith(self._stamp.encode()):
                return data[len(self._stamp) :]
        return None

    def _write(self, name: str, code: bytes) -> None:
        draft = self.cache_path / f"{uuid.uuid4().hex}.part"
        try:
            draft.write_bytes(code)
            draft.replace(self.cache_path / name)
        except OSError as error:
            with suppress(OSError):
                draft.unlink()
            fix = "set NUMBA_CACHE_DIR to a folder that can be written, or make room"
            self._warn(f"in {self.cache_path} ({error.strerror or error})", fix)

    def _warn_of_numba(self, error: Exception) -> None:
        self._warn(f"with this release of numba ({error!r})", "update ogive, or install an earlier numba")

    @staticmethod
    def _warn(reason: str, fix: str) -> None:
        if not CodeCache._warned:
            CodeCache._warned = True
            message = "compiled code cannot be kept %s: every process compiles it anew, which takes a minute. Fix: %s"
            log.warning(message, reason, fix)


def _describe(kind: Any) -> str:
    """Return a text for a signature. numba's own lacks the names of a tuple's fields, on whose order code depends."""
    items: Any = kind if isinstance(kind, tuple | types.BaseTuple) else None
    if items is None:
        return str(kind)
    return f"{getattr(kind, 'instance_class', '')}{getattr(kind, 'fields', '')}({','.join(map(_describe, items))})"


@cache
def _choose_folder() -> Path:
    """Return the first folder that can be written: below NUMBA_CACHE_DIR, beside the sources, in the user's cache."""
    # Two installations of different versions would overwrite each other's files.
    below = Path(f"ogive-{hashlib.sha256(bytes(_BESIDE_SOURCES.parent)).hexdigest()[:8]}", TARGET)
    chosen = [config.CACHE_DIR / below] if config.CACHE_DIR else []  # type: ignore[attr-defined]
    folders: list[Path] = [*chosen, _BESIDE_SOURCES, AppDirs(appname="numba", appauthor=False).user_cache_dir / below]
    return next(filter(_is_writable, folders), folders[0])


def _is_writable(folder: Path) -> bool:
    # On Windows, tempfile answers a refusal by trying other names, two billion of them.
    probe = folder / f"{uuid.uuid4().hex}.probe"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        probe.touch(exist_ok=False)
        probe.unlink()
    except OSError:
        return False
    return True

"""`njit` for the functions of this package, whose compiled code is cached on disk, and when that code is stale.

numba reuses cached code as long as the function's own file is unchanged. Our functions call those of other files and
read their constants. So here the cache is valid only while the files of all called functions, their options and the
constants that they use are unchanged (`hash_dependencies`, `disk_cache`).

If numba's private methods do not fit `disk_cache`, numba's own cache is used, in a folder named by the checksum of the
whole package. If that fails too, every process compiles.
"""

import hashlib
import logging
import os
import re
import threading
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any, TypeVar, cast

import numba
import numpy as np

from .function import Compiled

log = logging.getLogger("ogive")
F = TypeVar("F", bound=Callable[..., Any])
PACKAGE = Path(__file__).resolve().parents[2]
IMPORT = re.compile(rb"^[ \t]*from (\.+)([\w.]*) import (\([^)]*\)|[^\n#]*)", re.MULTILINE)
"""A relative import, the only form in which files of the package import each other."""
JIT: dict[str, Any] = {"nogil": True, "cache": True, "error_model": "numpy", "fastmath": False}
"""The options of `njit` for the fits, with strict arithmetic."""
_CACHE_DIR_LOCK = threading.Lock()


def njit(*, cache: bool = False, **options: Any) -> Callable[[F], F]:
    """Compile as `numba.njit` does, but sooner (see `function`), and with a cache that never holds stale code."""

    def decorate(function: F) -> F:
        if numba.config.DISABLE_JIT:  # type: ignore[attr-defined]
            return function
        if cache:
            _checksum(_file_of(function.__code__.co_filename))  # now: the file may change before the first call
        return cast(F, Compiled(function, options, partial(_make_entry, cache=cache)))

    return decorate


def _make_entry(function: Compiled, cache: bool) -> Any:
    entry: Any = numba.njit(**function.targetoptions)(function.py_func)
    if not cache:
        return entry
    if (code_cache := _code_cache_class()) and hasattr(entry, "_cache"):
        entry._cache = code_cache(function, hash_dependencies(function))
        return entry
    return _cache_by_checksum(function.py_func, function.targetoptions) or entry


@cache
def _code_cache_class() -> Any:
    """Return `CodeCache`, or None if it does not fit this release of numba."""
    try:
        from .disk_cache import CodeCache
    except Exception as error:
        log.info("numba %s caches in another way (%r): any change of ogive recompiles", numba.__version__, error)
        return None
    return CodeCache


def _cache_by_checksum(function: Any, options: dict[str, Any]) -> Any:
    """Compile with numba's own cache in the folder for these sources; return None if that folder is unusable."""
    config: Any = numba.config
    try:
        with _CACHE_DIR_LOCK:
            previous = config.CACHE_DIR
            config.CACHE_DIR = str(folder := _checksum_folder(previous))
            try:
                cached: Any = numba.njit(cache=True, **options)(function)
            finally:
                config.CACHE_DIR = previous
        # Where it cannot write, numba silently takes another folder, whose code may be stale.
        if Path(cached.stats.cache_path).is_relative_to(folder):
            return cached
    except Exception as error:
        log.debug("%s has no cache: %r", function.__qualname__, error)
    _warn_of_no_cache()
    return None


@cache
def _checksum_folder(chosen: str) -> Path:
    """Return a folder named by the checksum of all sources, below `chosen` or the user's cache."""
    files = sorted(PACKAGE.rglob("*.py"))
    sources = "\n".join(f"{file.relative_to(PACKAGE).as_posix()} {_checksum(file)}" for file in files)
    parent = chosen or os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(parent, f"ogive-{hashlib.sha256(sources.encode()).hexdigest()[:16]}")


@cache
def _warn_of_no_cache() -> None:
    log.warning(
        "compiled code cannot be kept with numba %s: every process compiles it anew, which takes a minute. "
        "Fix: set NUMBA_CACHE_DIR to a folder that can be written, update ogive, or install an earlier numba",
        numba.__version__,
    )


@cache
def _file_of(name: str) -> Path:
    return Path(name).resolve()


def hash_dependencies(function: Any) -> str:
    """Hash the files, options and constants on which a compiled function depends.

    Examples
    --------
    >>> half, third = (njit()(eval(f"lambda x: x / {k}", {"__name__": "mine"})) for k in (2, 3))
    >>> hash_dependencies(half) == hash_dependencies(third)
    False
    """
    pending, functions, parts = [("", function)], set[int](), {_checksum(PACKAGE / "core/_jit/function.py")}
    while pending:
        name, value = pending.pop()
        # Unwrap numba's dispatchers and intrinsics.
        inner = getattr(value, "py_func", getattr(value, "_defn", value))
        if not isinstance(inner, FunctionType):
            parts.add(f"{name} = {_stable_repr(value)}")
        elif id(inner) not in functions:
            functions.add(id(inner))
            file = _file_of(inner.__code__.co_filename)
            options = getattr(inner.__globals__.get(inner.__name__, value), "targetoptions", {})
            if file.is_relative_to(PACKAGE):
                parts.add(f"{file.relative_to(PACKAGE).as_posix()} {_checksum(file)} {_stable_repr(options)}")
                pending += _find_references(inner)
            else:
                parts.add(
                    f"{inner.__qualname__} {inner.__code__.co_code.hex()} {_stable_repr(inner.__code__.co_consts)}"
                )
    return hashlib.sha256("\n".join(sorted(parts)).encode()).hexdigest()


def _find_references(function: FunctionType) -> Iterator[tuple[str, Any]]:
    """Yield the closure values, globals and attributes of our modules that a function uses."""
    module = function.__module__
    cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
    yield from ((f"{module} {function.__qualname__}.{name}", cell.cell_contents) for name, cell in cells)
    codes = [function.__code__]
    for code in codes:
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    names = {name for code in codes for name in code.co_names}
    for name in names & function.__globals__.keys():
        value = function.__globals__[name]
        if isinstance(value, ModuleType) and value.__name__.split(".")[0] == PACKAGE.name:
            yield from ((f"{value.__name__}.{part}", vars(value)[part]) for part in names & vars(value).keys())
        else:
            yield f"{module}.{name}", value


def _stable_repr(value: Any) -> str:
    """Return a text for a constant that is equal in every process."""
    match value:
        case dict():
            return str(sorted(f"{key}: {_stable_repr(item)}" for key, item in value.items()))
        case set() | frozenset():
            return str(sorted(map(_stable_repr, value)))
        case tuple() | list():
            return str([*map(_stable_repr, value)])
        case np.ndarray():
            return f"{value.dtype} {value.shape} {hashlib.sha256(value.tobytes()).hexdigest()}"
        case None | bool() | int() | float() | complex() | str() | bytes() | np.generic() | np.dtype():
            return repr(value)
        case type():  # a named tuple, for one
            return f"{value.__module__}.{value.__qualname__} {getattr(value, '_fields', '')}"
    return f"{type(value).__qualname__} {getattr(value, '__name__', '')}"


@cache
def _checksum(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


@cache
def source_stamp(path: Path) -> str:
    """Hash a file of the package and all package files that it imports, directly or indirectly.

    Examples
    --------
    >>> source_stamp(PACKAGE / "errors.py") == source_stamp(PACKAGE / "flags.py")
    False
    """
    sources, pending = {path}, [path]
    while pending:
        new = _scan_imports(pending.pop())[1] - sources
        sources |= new
        pending += new
    digest = hashlib.sha256()
    for file in sorted(sources):
        digest.update(file.relative_to(PACKAGE).as_posix().encode() + _scan_imports(file)[0])
    return digest.hexdigest()


@cache
def _scan_imports(path: Path) -> tuple[bytes, frozenset[Path]]:
    """Return the checksum of a file, and the package files that it imports."""
    text = path.read_bytes()
    imported = set()
    for dots, module, names in IMPORT.findall(text):
        origin = path.parents[len(dots) - 1].joinpath(*module.decode().split("."))
        # In `from origin import name`, the name is either a submodule or an attribute of the module.
        files = [origin / f"{name.decode()}.py" for name in re.findall(rb"\w+", re.sub(rb"\bas \w+", b"", names))]
        imported |= {file for file in files if file.is_file()}
        if not all(file.is_file() for file in files):
            imported |= {file for file in (origin.with_suffix(".py"), origin / "__init__.py") if file.is_file()}
    return hashlib.sha256(text).digest(), frozenset(imported)

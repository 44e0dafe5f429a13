"""`njit` for the functions of this package, whose compiled code is cached on disk, and when that code is stale.

numba takes cached code again as long as the file of the function is the same. Here functions call those of other files
and read their constants. So cached code is valid as long as the files of all functions that it calls, their options
and the constants that they name are the same (`made_of`, `_code_cache`).

With a numba whose private classes do not fit `_code_cache`, numba's own cache serves, in a folder that is named by the
checksum of the whole package. Where that fails, too, each process compiles.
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

log = logging.getLogger("ogive")
F = TypeVar("F", bound=Callable[..., Any])
PACKAGE = Path(__file__).resolve().parents[2]
IMPORT = re.compile(rb"^[ \t]*from (\.+)([\w.]*) import (\([^)]*\)|[^\n#]*)", re.MULTILINE)
"""Files of the package name each other like this only."""
_CACHE_DIR_LOCK = threading.Lock()


def njit(*, cache: bool = False, **options: Any) -> Callable[[F], F]:
    """`numba.njit`, with a cache that never holds stale code."""

    def compiled(function: F) -> F:
        plain: Any = numba.njit(**options)(function)
        if not cache or plain is function:  # NUMBA_DISABLE_JIT
            return cast(F, plain)
        if (code_cache := _code_cache_class()) and hasattr(plain, "_cache"):
            _checksum(_file_of(function.__code__.co_filename))  # now: the file may change before the first call
            plain._cache = code_cache(function, partial(made_of, function))
            return cast(F, plain)
        return cast(F, _cache_by_checksum(function, options) or plain)

    return compiled


@cache
def _code_cache_class() -> Any:
    """`CodeCache`, or None if it does not fit this release of numba."""
    try:
        from .disk_cache import CodeCache
    except Exception as error:
        log.info("numba %s caches in another way (%r): any change of ogive compiles all anew", numba.__version__, error)
        return None
    return CodeCache


def _cache_by_checksum(function: Any, options: dict[str, Any]) -> Any:
    """The function with numba's own cache in the folder of these very sources, or None if it cannot be there."""
    config: Any = numba.config
    try:
        with _CACHE_DIR_LOCK:
            usual = config.CACHE_DIR
            config.CACHE_DIR = str(folder := _checksum_folder(usual))
            try:
                cached: Any = numba.njit(cache=True, **options)(function)
            finally:
                config.CACHE_DIR = usual
        # Where it cannot write, numba silently takes another folder, whose code may be stale.
        if Path(cached.stats.cache_path).is_relative_to(folder):
            return cached
    except Exception as error:
        log.debug("%s has no cache: %r", function.__qualname__, error)
    _warn_of_no_cache()
    return None


@cache
def _checksum_folder(chosen: str) -> Path:
    """A folder that is named by all sources of the package, below the chosen one or the user's cache."""
    files = sorted(PACKAGE.rglob("*.py"))
    sources = "\n".join(f"{file.relative_to(PACKAGE).as_posix()} {_checksum(file)}" for file in files)
    parent = chosen or os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(parent, f"ogive-{hashlib.sha256(sources.encode()).hexdigest()[:16]}")


@cache
def _warn_of_no_cache() -> None:
    log.warning(
        "compiled code cannot be kept with numba %s: every process compiles it anew, which takes minutes. "
        "Fix: set NUMBA_CACHE_DIR to a folder that can be written, update ogive, or install an earlier numba",
        numba.__version__,
    )


@cache
def _file_of(name: str) -> Path:
    return Path(name).resolve()


def made_of(function: Any) -> str:
    """A checksum of all that a compiled function is made of.

    Examples
    --------
    >>> half, third = (njit()(eval(f"lambda x: x / {k}", {"__name__": "mine"})) for k in (2, 3))
    >>> made_of(half) == made_of(third)
    False
    """
    unread, functions, parts = [("", function)], set[int](), set[str]()
    while unread:
        name, value = unread.pop()
        # Behind what numba makes of a function, and behind one that writes machine code itself.
        inner = getattr(value, "py_func", getattr(value, "_defn", value))
        if not isinstance(inner, FunctionType):
            parts.add(f"{name} = {_told(value)}")
        elif id(inner) not in functions:
            functions.add(id(inner))
            file = _file_of(inner.__code__.co_filename)
            options = getattr(inner.__globals__.get(inner.__name__, value), "targetoptions", {})
            if file.is_relative_to(PACKAGE):
                parts.add(f"{file.relative_to(PACKAGE).as_posix()} {_checksum(file)} {_told(options)}")
                unread += _named(inner)
            else:
                parts.add(f"{inner.__qualname__} {inner.__code__.co_code.hex()} {_told(inner.__code__.co_consts)}")
    return hashlib.sha256("\n".join(sorted(parts)).encode()).hexdigest()


def _named(function: FunctionType) -> Iterator[tuple[str, Any]]:
    """What a function takes from elsewhere: the values around it, globals, and parts of our modules."""
    place = function.__module__
    cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
    yield from ((f"{place} {function.__qualname__}.{name}", cell.cell_contents) for name, cell in cells)
    codes = [function.__code__]
    for code in codes:
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    names = {name for code in codes for name in code.co_names}
    for name in names & function.__globals__.keys():
        value = function.__globals__[name]
        if isinstance(value, ModuleType) and value.__name__.split(".")[0] == PACKAGE.name:
            yield from ((f"{value.__name__}.{part}", vars(value)[part]) for part in names & vars(value).keys())
        else:
            yield f"{place}.{name}", value


def _told(value: Any) -> str:
    """A constant in words that are the same in every process."""
    match value:
        case dict():
            return str(sorted(f"{key}: {_told(item)}" for key, item in value.items()))
        case set() | frozenset():
            return str(sorted(map(_told, value)))
        case tuple() | list():
            return str([*map(_told, value)])
        case np.ndarray():
            return f"{value.dtype} {value.shape} {hashlib.sha256(value.tobytes()).hexdigest()}"
        case None | bool() | int() | float() | complex() | str() | bytes() | np.generic():
            return repr(value)
        case type():  # a named tuple, for one
            return f"{value.__module__}.{value.__qualname__} {getattr(value, '_fields', '')}"
    return f"{type(value).__qualname__} {getattr(value, '__name__', '')}"


@cache
def _checksum(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


@cache
def source_stamp(path: Path) -> str:
    """A checksum of a file of the package and of all its files that this one imports, itself or through others.

    Examples
    --------
    >>> source_stamp(PACKAGE / "errors.py") == source_stamp(PACKAGE / "flags.py")
    False
    """
    sources, unread = {path}, [path]
    while unread:
        new = _source(unread.pop())[1] - sources
        sources |= new
        unread += new
    digest = hashlib.sha256()
    for file in sorted(sources):
        digest.update(file.relative_to(PACKAGE).as_posix().encode() + _source(file)[0])
    return digest.hexdigest()


@cache
def _source(path: Path) -> tuple[bytes, frozenset[Path]]:
    """Checksum of a file, and the files of the package that it imports."""
    text = path.read_bytes()
    imported = set()
    for dots, module, names in IMPORT.findall(text):
        place = path.parents[len(dots) - 1].joinpath(*module.decode().split("."))
        # `from place import name`: a module of a package, else something that the module itself holds.
        files = [place / f"{name.decode()}.py" for name in re.findall(rb"\w+", re.sub(rb"\bas \w+", b"", names))]
        imported |= {file for file in files if file.is_file()}
        if not all(file.is_file() for file in files):
            imported |= {file for file in (place.with_suffix(".py"), place / "__init__.py") if file.is_file()}
    return hashlib.sha256(text).digest(), frozenset(imported)

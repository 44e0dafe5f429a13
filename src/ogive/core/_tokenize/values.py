"""Checksums of values, functions and objects that are the same in every run of a script.

What pickling gives, or the names of dask, changes with places in memory and with the order of imports.
"""

import datetime as dt
import hashlib
import re
import sys
import zlib
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, partial
from pathlib import Path
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._jit.cache import PACKAGE
from .bytecode import is_library, members, parts, state

_WRITTEN = (
    type(None),
    bool,
    int,
    float,
    complex,
    bytes,
    range,
    slice,
    type(...),
    np.generic,
    np.dtype,
    Path,
    Enum,
    re.Pattern,
    dt.date,
    dt.time,
    dt.timedelta,
    dt.tzinfo,
    GeoBox,
)
"""Values that are what they look like in print."""
_HOLD_NOTHING = frozenset({"_thread", "itertools", "logging", "threading"})
"""Modules whose objects are no values: locks, counters, loggers."""
_LARGE = 2**30
"""Bytes in memory that are looked at in full, a third of a second; of more, every thousandth value."""
_CHUNK_BYTES = 2**20
"""Larger arrays are hashed by a CRC of each part of this size, which is several times faster than SHA-256."""
VERSION = 2
"""Version 1 hashed only the row and column sums of large arrays; it remains to compare with stores that used it."""


def code_of(function: Any) -> dict[str, str]:
    """A checksum of what somebody's own function does, by the version of Python that has compiled it.

    Examples
    --------
    >>> one, two = (eval(f"lambda a: a + {k}", {"__name__": "mine"}) for k in (1, 2))
    >>> code_of(one) == code_of(two)
    False
    """
    name, look = f"python {sys.version_info[0]}.{sys.version_info[1]} code", Look(version=1)
    checksums = {name: look(function).hex()[:16]}
    if look.saw_large:
        checksums[f"{name} and arrays"] = Look()(function).hex()[:16]
    return checksums


class Look:
    """Checksums of whatever a graph holds."""

    def __init__(self, version: int = VERSION) -> None:
        self.version = version
        self.saw_large = False
        """Whether an array was hashed on which the versions differ."""
        self.names: dict[Any, bytes] = {}
        """Steps by the name that dask gives them."""
        self.files: set[Path] = set()
        self.writings: set[str] = set()
        self.unseen: set[str] = set()
        self.known: dict[int, tuple[Any, bytes]] = {}
        """Checksums by identity; the things are held, or others would take their place in memory."""
        self.above: list[int] = []
        self.left = _LARGE

    def __call__(self, value: Any) -> bytes:
        """The checksum of a value, or the value where that is short."""
        kind = type(value)
        if kind is str:
            return self.names.get(value) or f"str {value}".encode()
        how = _how(kind)  # type: ignore[arg-type]
        if how is None:
            return f"{kind.__name__} {value!r}".encode()
        if id(value) in self.known:
            return self.known[id(value)][1]
        if id(value) in self.above:  # it holds itself
            return f"above {len(self.above) - self.above.index(id(value))}".encode()
        self.above.append(id(value))
        checksum = joined(kind.__name__, how(self, value))
        self.above.pop()
        if kind is not tuple:
            self.known[id(value)] = value, checksum
        return checksum

    def _name(self, thing: Any) -> list[bytes]:
        """A library's function or class; of this package, its file is noted too."""
        module = str(getattr(thing, "__module__", None) or "")
        file = getattr(sys.modules.get(module), "__file__", None)
        if module.partition(".")[0] == "ogive" and file is not None and Path(file).is_relative_to(PACKAGE):
            self.files.add(Path(file))
        return [f"{module}.{getattr(thing, '__qualname__', getattr(thing, '__name__', ''))}".encode()]

    def _function(self, value: FunctionType) -> Iterable[bytes]:
        return self._name(value) if is_library(value) else parts(value, self)

    def _class(self, value: type) -> Iterable[bytes]:
        return self._name(value) if is_library(value) else self._items(members(value))

    def _builtin(self, value: Any) -> Iterable[bytes]:
        owner = getattr(value, "__self__", None)
        return self._name(value) if isinstance(owner, ModuleType | None) else [*self._name(value), self(owner)]

    def _each(self, value: Iterable[Any]) -> Iterable[bytes]:
        return map(self, value)

    def _any_order(self, value: Iterable[Any]) -> Iterable[bytes]:
        return sorted(map(self, value))

    def _items(self, value: Mapping[Any, Any]) -> Iterable[bytes]:
        return sorted(joined("item", (self(key), self(item))) for key, item in value.items())

    def _array(self, value: NDArray[Any]) -> Iterable[bytes]:
        about = f"{value.dtype} {value.shape}".encode()
        if value.dtype.kind in "OT":
            return [about, *map(self, value.ravel().tolist())]
        self.left -= value.nbytes
        if self.left < 0:
            self.unseen.add("999 of 1000 values of what is in memory beyond 1 GB")
            value = value.reshape(-1)[::1000]
        data = np.ascontiguousarray(value).reshape(-1).view(np.uint8)
        is_large = data.size > _CHUNK_BYTES
        self.saw_large |= is_large
        return [about, _hash_large(data) if is_large and self.version > 1 else _hash_version_1(data)]

    def _table(self, value: Any) -> Iterable[bytes]:
        columns = [value.to_numpy()] if value.ndim == 1 else [value[name].to_numpy() for name in value.columns]
        index = [] if isinstance(value, pd.Index) else [value.index]
        return map(self, [*index, *getattr(value, "columns", ()), *columns])

    def _variable(self, value: xr.Variable) -> Iterable[bytes]:
        # Asked for by its name, data that are read lazily would be read.
        return [self(value.dims), self(state(value)["_data"])]

    def _labelled(self, value: xr.DataArray | xr.Dataset) -> Iterable[bytes]:
        whole = value if isinstance(value, xr.Dataset) else value.to_dataset(name="values")
        return self._items(dict(whole.variables))

    def _object(self, value: Any) -> Iterable[bytes]:
        """All that it holds, if that can be told; else its class, and a note."""
        kind = type(value)
        package = str(kind.__module__).partition(".")[0]
        if hasattr(value, "py_func"):  # a function that numba has compiled
            return [self(value.py_func)]
        if package != "dask" and callable(value) and is_library(kind):
            curried = [self(getattr(value, name)) for name in ("func", "args", "keywords") if hasattr(value, name)]
            if curried or hasattr(value, "__name__"):
                return curried or self._name(value)
        if package == "dask":
            # A task has its own key, a reference that of another one.
            contents = {
                name: item for name, item in state(value).items() if not name.startswith("_") and name != "name"
            }
            contents = {name: item for name, item in contents.items() if name != "key" or len(contents) == 1}
        elif package == "xarray":
            return [*self._name(kind), *self._lazy(value)]
        elif is_dataclass(value):
            contents = {f.name: getattr(value, f.name, None) for f in fields(value)}
        elif package == "ogive" or not is_library(kind):
            contents = state(value)
        else:
            self.unseen |= set() if package in _HOLD_NOTHING else {f"{kind.__module__}.{kind.__qualname__}"}
            return self._name(kind)
        return [self(kind), *self._items(contents)]

    def _lazy(self, value: Any) -> Iterable[bytes]:
        """xarray's layers above a file, and the file."""
        inner = [getattr(value, name) for name in ("array", "key", "func", "tuple") if hasattr(value, name)]
        if inner:
            return map(self, inner)
        file, name = _file_of(value)
        if file is None:
            self.unseen.add(f"{type(value).__module__}.{type(value).__qualname__}")
        return [str(file).encode(), str(name).encode()]


HOW: list[tuple[Any, Callable[[Look, Any], Iterable[bytes]]]] = [
    (FunctionType, Look._function),
    (type, Look._class),
    (MethodType, lambda look, value: (look(value.__func__), look(value.__self__))),
    (partial, lambda look, value: (look(value.func), look(value.args), look(value.keywords))),
    ((BuiltinFunctionType, np.ufunc, ModuleType), Look._builtin),
    (np.ndarray, Look._array),
    ((list, tuple), Look._each),
    ((set, frozenset), Look._any_order),
    (dict, Look._items),
    ((pd.Index, pd.Series, pd.DataFrame), Look._table),
    (xr.Variable, Look._variable),
    ((xr.DataArray, xr.Dataset), Look._labelled),
    (np.random.SeedSequence, lambda look, value: (look(value.entropy), look(value.spawn_key))),
    (np.random.BitGenerator, lambda look, value: (look(value.state),)),
    (np.random.Generator, lambda look, value: (look(value.bit_generator),)),
    (np.random.RandomState, lambda look, value: (look(value.get_state()),)),
]
"""Types and the functions that split their values into parts; the first match wins, the default is `_object`."""


def register_tokenizer(value_type: type, split: Callable[[Look, Any], Iterable[bytes]]) -> None:
    """Define how values of a type and of its subclasses are hashed; the latest registration wins.

    Parameters
    ----------
    value_type : type
    split : callable
        Takes the tokenizer and a value, and returns the tokens of the parts that identify the value. The name of the
        value's class is hashed with them.
    """
    HOW.insert(0, (value_type, split))
    _how.cache_clear()


@cache
def _how(kind: type) -> Callable[[Look, Any], Iterable[bytes]] | None:
    """How to look at things of a class; None where they are what they look like in print."""
    if issubclass(kind, _WRITTEN):
        return None
    return next((how for kinds, how in HOW if issubclass(kind, kinds)), Look._object)


def _file_of(value: Any) -> tuple[str | None, Any]:
    """The file behind an array of xarray, with size and date where it lies here, and the name of the array in it."""
    source = getattr(value, "datastore", getattr(value, "manager", None))
    if source is not None:  # netCDF, or an image
        opened = getattr(source, "_manager", source)
        names: Collection[Any] = [getattr(source, "_filename", None), *getattr(opened, "_args", ())]
        name = next((str(name) for name in names if isinstance(name, str | Path)), None)
        return name and _dated(Path(name)), getattr(value, "variable_name", None)
    if not hasattr(value, "get_array"):
        return None, None
    array = value.get_array()  # Zarr
    root = getattr(array.store, "root", None)
    if root is None:
        return (None if "memory" in str(array.store) else str(array.store)), array.path
    places = [Path(root, array.path, name) for name in ("zarr.json", ".zarray")]
    return next((_dated(place) for place in places if place.exists()), None), array.path


def _dated(file: Path) -> str:
    if not file.exists():
        return str(file).split("?")[0]
    about = file.stat()
    return f"{file.name} {about.st_size} {about.st_mtime_ns}"


def _hash_large(data: NDArray[np.uint8]) -> bytes:
    """Hash every byte of a large array."""
    parts = (data[start : start + _CHUNK_BYTES] for start in range(0, data.size, _CHUNK_BYTES))
    return joined("parts", (zlib.crc32(part.data).to_bytes(4, "little") for part in parts))


def _hash_version_1(data: NDArray[np.uint8]) -> bytes:
    """Hash every byte of a small array; of a large one, the sums along rows and columns."""
    rows = data.size // 8192 if data.size > _CHUNK_BYTES else 0
    words = data[: rows * 8192].view(np.uint64).reshape(rows, -1 if rows else 1024)
    digest = hashlib.sha256(data[rows * 8192 :].tobytes())
    for axis in (0, 1):
        digest.update(words.sum(axis, dtype=np.uint64).tobytes())
    return digest.digest()


def joined(kind: str, texts: Iterable[bytes]) -> bytes:
    """One checksum of several; where one ends and the next begins counts, too."""
    digest = hashlib.sha256(kind.encode())
    for text in texts:
        digest.update(len(text).to_bytes(8, "little") + text)
    return digest.digest()

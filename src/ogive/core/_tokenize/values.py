"""Tokens (checksums) of values, functions and objects that are equal in every run of a script.

Pickles and Dask's own tokens cannot serve: they change with memory addresses and with the order of imports.
"""

import datetime as dt
import hashlib
import re
import sys
import zlib
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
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
from odc.geo.geobox import GeoBox, GeoboxTiles

from .._inputs.urls import strip_signature
from .._jit.cache import PACKAGE
from .bytecode import class_members, function_tokens, is_library, object_state

Rule = Callable[["Tokenizer", Any], Iterable[bytes]]
"""A function that splits a value into the tokens of its parts."""

_REPR_TYPES = (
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
"""Types whose `repr` identifies their values."""
_STATELESS_MODULES = frozenset({"_abc", "_thread", "itertools", "logging", "odc.loader._rio", "threading"})
"""Modules whose objects do not affect a result: locks, counters, loggers, caches of abstract classes, odc's driver."""
_MAX_HASHED_BYTES = 2**30
"""Bytes of arrays that are hashed in full, in a third of a second; beyond them, every thousandth value is hashed."""
_CHUNK_BYTES = 2**20
"""Arrays above this size are hashed by a CRC of each part of this size, which is several times faster than SHA-256."""
VERSION = 3
"""Raise it when a value gets another token. Stores of earlier versions then resume with a warning."""


class Tokenizer:
    """Computes the tokens of the values in a Dask graph, and records what it meets on the way.

    Parameters
    ----------
    rules : sequence of (type, callable)
        Rules for further types and their subclasses; they take precedence over the built-in ones. The callable takes
        the tokenizer and a value, and returns the tokens of the parts that identify the value.

    Examples
    --------
    >>> by_length = Tokenizer(rules=[(list, lambda tokenizer, value: [tokenizer(len(value))])])
    >>> by_length([1, 2]) == by_length([3, 4]), Tokenizer()([1, 2]) == Tokenizer()([3, 4])
    (True, False)
    """

    def __init__(self, rules: Sequence[tuple[Any, Rule]] = ()) -> None:
        self._rule_for = cache(partial(_find_rule, (*rules, *_RULES)))
        self.names: dict[Any, bytes] = {}
        """The tokens of layers, by their names in Dask's graph."""
        self.files: set[Path] = set()
        """Source files of the ogive functions and classes that were hashed by name."""
        self.write_ids: set[str] = set()
        """Identifiers of the writes that produced the stores which the graph reads."""
        self.unhashed: set[str] = set()
        """Descriptions of the values that could not be hashed in full."""
        self._cache: dict[int, tuple[Any, bytes]] = {}
        """Tokens by `id`, each with its value: a value that was freed would pass its `id` on to another."""
        self._ancestors: list[int] = []
        """The `id` of each value that contains the current one, outermost first."""
        self._bytes_left = _MAX_HASHED_BYTES

    def __call__(self, value: Any) -> bytes:
        """Return the token of a value: its checksum, or its text if it is a string or a scalar."""
        value_type = type(value)
        if value_type is str:
            # The signature of an address changes from one search to the next.
            text = strip_signature(value) if value.startswith(("https://", "http://")) else value
            return self.names.get(value) or f"str {text}".encode()
        rule = self._rule_for(value_type)  # type: ignore[arg-type]
        if rule is None:
            return f"{value_type.__name__} {value!r}".encode()
        if id(value) in self._cache:
            return self._cache[id(value)][1]
        if id(value) in self._ancestors:  # a reference cycle
            return f"above {len(self._ancestors) - self._ancestors.index(id(value))}".encode()
        self._ancestors.append(id(value))
        checksum = hash_parts(value_type.__name__, rule(self, value))
        self._ancestors.pop()
        if value_type is not tuple:
            self._cache[id(value)] = value, checksum
        return checksum

    def _name(self, value: Any) -> list[bytes]:
        """Identify a library's function or class by name; for one of ogive, also record its source file."""
        module = str(getattr(value, "__module__", None) or "")
        file = getattr(sys.modules.get(module), "__file__", None)
        if module.partition(".")[0] == "ogive" and file is not None and Path(file).is_relative_to(PACKAGE):
            self.files.add(Path(file))
        return [f"{module}.{getattr(value, '__qualname__', getattr(value, '__name__', ''))}".encode()]

    def _function(self, value: FunctionType) -> Iterable[bytes]:
        return self._name(value) if is_library(value) else function_tokens(value, self)

    def _class(self, value: type) -> Iterable[bytes]:
        return self._name(value) if is_library(value) else self._items(class_members(value))

    def _builtin(self, value: Any) -> Iterable[bytes]:
        owner = getattr(value, "__self__", None)
        return self._name(value) if isinstance(owner, ModuleType | None) else [*self._name(value), self(owner)]

    def _sequence(self, value: Iterable[Any]) -> Iterable[bytes]:
        return map(self, value)

    def _set(self, value: Iterable[Any]) -> Iterable[bytes]:
        return sorted(map(self, value))

    def _items(self, value: Mapping[Any, Any]) -> Iterable[bytes]:
        return sorted(hash_parts("item", (self(key), self(item))) for key, item in value.items())

    def _array(self, value: NDArray[Any]) -> Iterable[bytes]:
        header = f"{value.dtype} {value.shape}".encode()
        if value.dtype.hasobject:
            return [header, *map(self, value.ravel().tolist())]
        self._bytes_left -= value.nbytes
        if self._bytes_left < 0:
            self.unhashed.add("999 of 1000 values of what is in memory beyond 1 GB")
            value = value.reshape(-1)[::1000]
        data = np.ascontiguousarray(value).reshape(-1).view(np.uint8)
        return [header, _hash_large(data) if data.size > _CHUNK_BYTES else _hash_small(data)]

    def _table(self, value: Any) -> Iterable[bytes]:
        columns = [value.to_numpy()] if value.ndim == 1 else [value[name].to_numpy() for name in value.columns]
        index = [] if isinstance(value, pd.Index) else [value.index]
        return map(self, [*index, *getattr(value, "columns", ()), *columns])

    def _variable(self, value: xr.Variable) -> Iterable[bytes]:
        # Accessing `.data` would load lazily read data.
        return [self(value.dims), self(object_state(value)["_data"])]

    def _dataset(self, value: xr.DataArray | xr.Dataset) -> Iterable[bytes]:
        dataset = value if isinstance(value, xr.Dataset) else value.to_dataset(name="values")
        return self._items(dict(dataset.variables))

    def _object(self, value: Any) -> Iterable[bytes]:
        """Tokenize the state of an object if that is possible; else only its class, which is recorded as unhashed."""
        value_type = type(value)
        package = str(value_type.__module__).partition(".")[0]
        if hasattr(value, "py_func"):  # a function that numba has compiled
            return [self(value.py_func)]
        if package == "distributed" and hasattr(value, "key"):  # a chunk of a persisted array
            return [repr(value.key).encode()]
        if package != "dask" and callable(value) and is_library(value_type):
            wrapped = getattr(value, "pyfunc", getattr(value, "__wrapped__", len))  # by `np.vectorize` or `cache`
            if isinstance(wrapped, partial) or not is_library(wrapped):
                return [self(wrapped)]
            curried = [self(getattr(value, name)) for name in ("func", "args", "keywords") if hasattr(value, name)]
            if curried or hasattr(value, "__name__"):
                return curried or self._name(value)
        if package == "dask":
            # The key of a task is its arbitrary name; the key of a reference identifies another task.
            contents = {
                name: item for name, item in object_state(value).items() if not name.startswith("_") and name != "name"
            }
            contents = {name: item for name, item in contents.items() if name != "key" or len(contents) == 1}
        elif package in ("xarray", "rioxarray"):
            return [*self._name(value_type), *self._lazy(value)]
        elif is_dataclass(value):
            contents = {f.name: getattr(value, f.name, None) for f in fields(value)}
        elif package == "ogive" or not is_library(value_type):
            contents = object_state(value)
        else:
            if _STATELESS_MODULES.isdisjoint((package, value_type.__module__)):
                self.unhashed.add(f"{value_type.__module__}.{value_type.__qualname__}")
            return self._name(value_type)
        return [self(value_type), *self._items(contents)]

    def _lazy(self, value: Any) -> Iterable[bytes]:
        """Tokenize xarray's lazy wrappers around a file, and the file."""
        inner = [getattr(value, name) for name in ("array", "key", "func", "tuple") if hasattr(value, name)]
        if inner:
            return map(self, inner)
        file, name = _file_of(value)
        if file is None:
            self.unhashed.add(f"{type(value).__module__}.{type(value).__qualname__}")
        return [str(file).encode(), str(name).encode()]


_RULES: tuple[tuple[Any, Rule], ...] = (
    (FunctionType, Tokenizer._function),
    (type, Tokenizer._class),
    (MethodType, lambda tokenizer, value: (tokenizer(value.__func__), tokenizer(value.__self__))),
    (partial, lambda tokenizer, value: (tokenizer(value.func), tokenizer(value.args), tokenizer(value.keywords))),
    ((BuiltinFunctionType, np.ufunc, ModuleType), Tokenizer._builtin),
    (BaseException, lambda tokenizer, value: (tokenizer(type(value)), tokenizer(value.args))),
    (GeoboxTiles, lambda tokenizer, value: (tokenizer(value.base), tokenizer(value.chunks))),
    (np.ma.MaskedArray, lambda tokenizer, value: (tokenizer(value.data), tokenizer(value.mask))),
    (np.ndarray, Tokenizer._array),
    ((list, tuple), Tokenizer._sequence),
    ((set, frozenset), Tokenizer._set),
    (dict, Tokenizer._items),
    ((pd.Index, pd.Series, pd.DataFrame), Tokenizer._table),
    (xr.Variable, Tokenizer._variable),
    ((xr.DataArray, xr.Dataset), Tokenizer._dataset),
    (np.random.SeedSequence, lambda tokenizer, value: (tokenizer(value.entropy), tokenizer(value.spawn_key))),
    (np.random.BitGenerator, lambda tokenizer, value: (tokenizer(value.state),)),
    (np.random.Generator, lambda tokenizer, value: (tokenizer(value.bit_generator),)),
    (np.random.RandomState, lambda tokenizer, value: (tokenizer(value.get_state()),)),
)
"""The built-in rules by type; the first match wins, and the default is `_object`."""


def _find_rule(rules: Sequence[tuple[Any, Rule]], value_type: type) -> Rule | None:
    """Return the first rule that matches a type; None if `repr` identifies its values."""
    if issubclass(value_type, _REPR_TYPES):
        return None
    return next((rule for types, rule in rules if issubclass(value_type, types)), Tokenizer._object)


def _file_of(value: Any) -> tuple[str | None, Any]:
    """Return the file behind a lazy array of xarray (with size and date if it is local), and the array's name in it."""
    source = getattr(value, "datastore", getattr(value, "manager", None))
    if source is not None:  # netCDF, or an image
        manager = getattr(source, "_manager", source)
        names: Collection[Any] = [getattr(source, "_filename", None), *getattr(manager, "_args", ())]
        name = next((str(name) for name in names if isinstance(name, str | Path)), None)
        return name and _file_signature(Path(name)), getattr(value, "variable_name", None)
    if not hasattr(value, "get_array"):
        return None, None
    array = value.get_array()  # Zarr
    root = getattr(array.store, "root", None)
    if root is None:
        return (None if "memory" in str(array.store) else str(array.store)), array.path
    metadata_files = [Path(root, array.path, name) for name in ("zarr.json", ".zarray")]
    return next((_file_signature(file) for file in metadata_files if file.exists()), None), array.path


def _file_signature(file: Path) -> str:
    if not file.exists():
        return str(file).split("?")[0]
    stat = file.stat()
    return f"{file.name} {stat.st_size} {stat.st_mtime_ns}"


def _hash_large(data: NDArray[np.uint8]) -> bytes:
    """Hash every byte of a large array."""
    chunks = (data[start : start + _CHUNK_BYTES] for start in range(0, data.size, _CHUNK_BYTES))
    return hash_parts("parts", (zlib.crc32(chunk.data).to_bytes(4, "little") for chunk in chunks))


def _hash_small(data: NDArray[np.uint8]) -> bytes:
    # The zeros keep the tokens that stores have recorded.
    return hashlib.sha256(data.tobytes() + bytes(8192)).digest()


def hash_parts(label: str, parts: Iterable[bytes]) -> bytes:
    """Hash a label and several parts. Lengths are hashed too, so moving a boundary between parts changes the hash."""
    digest = hashlib.sha256(label.encode())
    for part in parts:
        digest.update(len(part).to_bytes(8, "little") + part)
    return digest.digest()

"""What a function does, as a checksum: its byte code, defaults, closure, and the functions and values that it names.

Functions of this package and of the libraries below it are known by their names: a release that mends one must not make
another computation of every unfinished run. All others are somebody's own, and change from one try to the next.
"""

import dis
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from types import CodeType, FunctionType, ModuleType
from typing import Any

LIBRARIES = sys.stdlib_module_names | {
    "bottleneck",
    "cloudpickle",
    "cupy",
    "cv2",
    "cytoolz",
    "dask",
    "distributed",
    "geopandas",
    "geoutils",
    "icechunk",
    "numba",
    "numcodecs",
    "numpy",
    "odc",
    "ogive",
    "onnxruntime",
    "pandas",
    "pyproj",
    "rasterio",
    "rioxarray",
    "scipy",
    "shapely",
    "skimage",
    "sklearn",
    "tlz",
    "toolz",
    "torch",
    "xarray",
    "xdem",
    "zarr",
}
"""Packages whose functions are known by name."""
_FILLS = frozenset({"add", "append", "appendleft", "clear", "extend", "insert", "pop", "popleft", "remove", "update"})
"""Methods that change what they belong to."""
_ATTRIBUTES = ("LOAD_ATTR", "LOAD_METHOD")
_GLOBALS = ("LOAD_GLOBAL", "LOAD_NAME")
_LOADS = (*_GLOBALS, "LOAD_DEREF")
"""Steps of byte code that name an attribute, a global value, any value."""


def is_library(thing: Any) -> bool:
    """Whether a function or class is known by its name.

    Examples
    --------
    >>> import numpy as np
    >>> is_library(len), is_library(np.add), is_library(type("Mine", (), {"__module__": "mine"}))
    (True, True, False)
    """
    module = getattr(thing, "__module__", None) or getattr(type(thing), "__module__", "")
    return str(module).partition(".")[0] in LIBRARIES


def parts(function: FunctionType, checksum: Callable[[Any], bytes]) -> Iterator[bytes]:
    """What a function is made of.

    Parameters
    ----------
    function : function
    checksum : callable
        Of any value that the function has or names.

    Examples
    --------
    >>> def scaled(factor):
    ...     return lambda x: x * factor
    >>> def told(function):
    ...     return b"|".join(parts(function, lambda value: repr(value).encode()))
    >>> told(scaled(2)) == told(scaled(2)), told(scaled(2)) == told(scaled(3))
    (True, False)
    """
    code = function.__code__
    yield from _code(code, skipped=function.__doc__)
    yield checksum(function.__defaults__)
    yield checksum(function.__kwdefaults__)
    # What a function fills itself, a list of calls or a cache, is no part of what it does.
    filled = set(_filled(code))
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        if name not in filled:
            yield name.encode()
            try:
                yield checksum(cell.cell_contents)
            except ValueError:  # not set yet
                continue
    steps = [step for inner in _all(code) for step in dis.get_instructions(inner)]
    attributes = {step.argval for step in steps if step.opname in _ATTRIBUTES}
    for name in sorted({step.argval for step in steps if step.opname in _GLOBALS} - filled):
        if name in function.__globals__:
            yield name.encode()
            yield from _named(function.__globals__[name], attributes, checksum)


def _named(value: Any, attributes: Iterable[str], checksum: Callable[[Any], bytes]) -> Iterator[bytes]:
    """A global value; of somebody's own module, what is used of it."""
    if isinstance(value, ModuleType) and value.__name__.partition(".")[0] not in LIBRARIES:
        yield from (checksum(vars(value)[name]) for name in sorted(attributes) if name in vars(value))
    else:
        yield checksum(value)


def _code(code: CodeType, skipped: str | None = None) -> Iterator[bytes]:
    """Byte code and constants, without what tells where it is written: file, lines and docstring."""
    yield code.co_code
    yield repr((code.co_names, code.co_varnames, code.co_freevars, code.co_flags)).encode()
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _code(constant)
        elif isinstance(constant, frozenset):
            yield repr(sorted(map(repr, constant))).encode()
        elif constant is not skipped or skipped is None:
            yield repr(constant).encode()


def _all(code: CodeType) -> Iterator[CodeType]:
    """A function's code and that of all functions in it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _all(constant)


def _filled(code: CodeType) -> Iterator[str]:
    """Names whose values the code changes: `seen.append(...)`, `cache[key] = ...`, `nonlocal count; count += 1`."""
    for inner in _all(code):
        steps = [i for i in dis.get_instructions(inner) if i.opname not in ("CACHE", "PUSH_NULL", "COPY_FREE_VARS")]
        for k, step in enumerate(steps):
            if step.opname in ("STORE_GLOBAL", "STORE_DEREF"):
                yield step.argval
            before = steps[max(0, k - 2) : k]
            if step.opname in _ATTRIBUTES and step.argval in _FILLS:
                yield from (i.argval for i in before[-1:] if i.opname in _LOADS)
            elif step.opname == "STORE_SUBSCR":
                yield from (i.argval for i in before[:1] if i.opname in _LOADS)


def state(value: Any) -> dict[str, Any]:
    """What an object holds, without what it has worked out and kept for itself."""
    attributes = dict(getattr(value, "__dict__", {}))
    for kind in type(value).__mro__:
        slots = vars(kind).get("__slots__", ())
        names = (slots,) if isinstance(slots, str) else slots
        attributes |= {name: getattr(value, name) for name in names if hasattr(value, name) and name != "__weakref__"}
    cached = [name for name in attributes if isinstance(getattr(type(value), name, None), cached_property)]
    return {name: part for name, part in attributes.items() if name not in cached}


def members(kind: type) -> dict[str, Any]:
    """What somebody's own class says of its objects: functions and constants."""
    own: dict[str, Any] = {}
    for cls in reversed(kind.__mro__):
        if not is_library(cls):
            for name, member in vars(cls).items():
                inner = getattr(member, "__func__", getattr(member, "fget", getattr(member, "func", member)))
                if isinstance(inner, FunctionType) or not (name.startswith("__") or hasattr(member, "__get__")):
                    own[name] = inner
    return own

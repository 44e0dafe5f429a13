"""Tokens of a function: its byte code, defaults and closure, and the functions and values that it refers to.

Functions of ogive and of the libraries below it are identified by name, so that a release which fixes one does not turn
every unfinished run into another computation. All other functions are the user's, and may change between two attempts.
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
    "stackstac",
    "tlz",
    "toolz",
    "torch",
    "xarray",
    "xdem",
    "zarr",
}
"""Packages whose functions are identified by name."""
_ATTRIBUTE_LOADS = ("LOAD_ATTR", "LOAD_METHOD")
_GLOBAL_LOADS = ("LOAD_GLOBAL", "LOAD_NAME")
"""Instructions that load an attribute, and a global variable."""


def is_library(value: Any) -> bool:
    """Return whether a function or class belongs to one of the `LIBRARIES`, and so is identified by name.

    Examples
    --------
    >>> import numpy as np
    >>> is_library(len), is_library(np.add), is_library(type("Mine", (), {"__module__": "mine"}))
    (True, True, False)
    """
    module = getattr(value, "__module__", None) or getattr(type(value), "__module__", "")
    return str(module).partition(".")[0] in LIBRARIES


def function_tokens(function: FunctionType, tokenize: Callable[[Any], bytes]) -> Iterator[bytes]:
    """Yield the tokens that identify a function.

    Parameters
    ----------
    function : function
    tokenize : callable
        Returns the token of a value that the function holds or refers to.

    Examples
    --------
    >>> def scaled(factor):
    ...     return lambda x: x * factor
    >>> def token(function):
    ...     return b"|".join(function_tokens(function, lambda value: repr(value).encode()))
    >>> token(scaled(2)) == token(scaled(2)), token(scaled(2)) == token(scaled(3))
    (True, False)
    """
    code = function.__code__
    yield from _code_tokens(code, skipped=function.__doc__)
    yield tokenize(function.__defaults__)
    yield tokenize(function.__kwdefaults__)
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        yield name.encode()
        try:
            yield tokenize(cell.cell_contents)
        except ValueError:  # not set yet
            continue
    instructions = [instruction for inner in _walk_code(code) for instruction in dis.get_instructions(inner)]
    attributes = {instruction.argval for instruction in instructions if instruction.opname in _ATTRIBUTE_LOADS}
    for name in sorted({instruction.argval for instruction in instructions if instruction.opname in _GLOBAL_LOADS}):
        if name in function.__globals__:
            yield name.encode()
            yield from _global_tokens(function.__globals__[name], attributes, tokenize)


def _global_tokens(value: Any, attributes: Iterable[str], tokenize: Callable[[Any], bytes]) -> Iterator[bytes]:
    """Yield the token of a global value; for a module of the user's, the tokens of the attributes that are used."""
    if isinstance(value, ModuleType) and value.__name__.partition(".")[0] not in LIBRARIES:
        yield from (tokenize(vars(value)[name]) for name in sorted(attributes) if name in vars(value))
    else:
        yield tokenize(value)


def _code_tokens(code: CodeType, skipped: str | None = None) -> Iterator[bytes]:
    """Yield byte code and constants, without file name, line numbers and docstring."""
    yield code.co_code
    yield repr((code.co_names, code.co_varnames, code.co_freevars, code.co_flags)).encode()
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _code_tokens(constant)
        elif isinstance(constant, frozenset):
            yield repr(sorted(map(repr, constant))).encode()
        elif constant is not skipped or skipped is None:
            yield repr(constant).encode()


def _walk_code(code: CodeType) -> Iterator[CodeType]:
    """Yield a function's code and that of all functions nested in it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _walk_code(constant)


def object_state(value: Any) -> dict[str, Any]:
    """Return the attributes of an object, without its cached properties."""
    attributes = dict(getattr(value, "__dict__", {}))
    for cls in type(value).__mro__:
        slots = vars(cls).get("__slots__", ())
        names = (slots,) if isinstance(slots, str) else slots
        attributes |= {name: getattr(value, name) for name in names if hasattr(value, name) and name != "__weakref__"}
    cached = [name for name in attributes if isinstance(getattr(type(value), name, None), cached_property)]
    return {name: part for name, part in attributes.items() if name not in cached}


def class_members(user_class: type) -> dict[str, Any]:
    """Return the functions and constants that a user's class defines or inherits from other classes of the user's."""
    members: dict[str, Any] = {}
    for cls in reversed(user_class.__mro__):
        if not is_library(cls):
            for name, member in vars(cls).items():
                inner = getattr(member, "__func__", getattr(member, "fget", getattr(member, "func", member)))
                if isinstance(inner, FunctionType) or not (name.startswith("__") or hasattr(member, "__get__")):
                    members[name] = inner
    return members

"""Which argument made a public function fail: one of a type that its annotation does not allow, or an unknown one.

Arguments are examined only after a failure, so whatever works by duck typing keeps working. If all of them are in
order, the fault is ours, and the original exception goes on.
"""

import difflib
import inspect
from collections.abc import Callable, Iterable, Mapping, Sequence
from numbers import Integral, Real
from os import PathLike
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin

import numpy as np

from ..._advice import advise
from ...errors import OgiveError, ParameterError

_EQUIVALENTS: dict[Any, Any] = {int: Integral, float: Real, bool: bool | np.bool_, Path: PathLike}
_WORDS: dict[Any, str] = {int: "a whole number", float: "a number", bool: "True or False", str: "text", Path: "a path"}


class ArgumentError(ParameterError, TypeError):
    """An argument is missing, unknown or of a wrong type. It is also the TypeError that Python raises for these."""


def call_with_diagnosis(function: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
    """Call a function; if it fails inside because of a wrong argument, raise an error that names it.

    Examples
    --------
    >>> def halve(speed: float) -> float:
    ...     return speed / 2
    >>> call_with_diagnosis(halve, [{}], {})
    Traceback (most recent call last):
        ...
    ogive.core._inputs.wrong_types.ArgumentError: speed: must be a number (found dict {}). Fix: pass a number
    """
    try:
        return function(*args, **kwargs)
    except OgiveError:
        raise
    except Exception as error:
        if (diagnosis := _diagnose(function, args, kwargs, error)) is None:
            raise
        raise diagnosis from error


def _diagnose(
    function: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any], error: Exception
) -> ParameterError | None:
    signature = inspect.signature(function)
    try:
        arguments = signature.bind(*args, **kwargs).arguments
    except TypeError as mismatch:
        names = list(signature.parameters)
        close = [match for name in kwargs if name not in names for match in difflib.get_close_matches(name, names, 1)]
        fix = advise("write {$close=}", close=close[0]) if close else f"its arguments are {', '.join(names)}"
        return ArgumentError(function.__name__, rule=str(mismatch), fix=fix)
    # Disks and memory fail whatever the arguments are.
    if isinstance(error, OSError | MemoryError | Warning):
        return None
    for name, value in arguments.items():
        parameter = signature.parameters[name]
        is_single = parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
        if is_single and value is not parameter.default and not _conforms(value, parameter.annotation):
            expected = _describe(parameter.annotation)
            fix = f"pass {expected}" + (", or leave it out" if parameter.default is not parameter.empty else "")
            return ArgumentError(name, rule=f"must be {expected}", value=_show(value), fix=fix)
    # A dataset that lacks a variable, such as a map of one component or a cube of images.
    for name, value in arguments.items():
        variables = getattr(value, "data_vars", None)
        if isinstance(error, KeyError) and variables is not None and "No variable named" in str(error):
            rule = f"lacks a variable that {function.__name__} needs"
            fix = "pass the whole dataset, as the step before gives it"
            return ParameterError(name, rule=rule, value=str(error).strip("\"'").partition(". ")[0], fix=fix)
    return None


def _conforms(value: Any, annotation: Any) -> bool:
    """Test a value against an annotation; True where that cannot be decided."""
    origin = get_origin(annotation)
    parts = get_args(annotation)
    if origin in (Union, UnionType):
        return any(_conforms(value, part) for part in parts)
    if origin is Literal:
        return isinstance(value, str | int) and value in parts
    if origin in (tuple, list, Sequence):
        if not isinstance(value, Sequence | np.ndarray) or isinstance(value, str) or getattr(value, "ndim", 1) == 0:
            return False
        types = parts if origin is tuple and ... not in parts else parts[:1] * len(value)
        return len(types) == len(value) and all(map(_conforms, value, types))
    if origin is Iterable and isinstance(value, str | list | tuple):
        return all(_conforms(entry, parts[0]) for entry in value)
    if origin in (dict, Mapping):
        return isinstance(value, Mapping) and all(_conforms(entry, parts[1]) for entry in value.values())
    if annotation is inspect.Parameter.empty:
        return True
    try:
        return isinstance(value, _EQUIVALENTS.get(annotation, origin or annotation))
    except TypeError:  # Any, a protocol, or an annotation in quotes
        return True


def _describe(annotation: Any) -> str:
    """Put an annotation into words."""
    origin = get_origin(annotation)
    parts = get_args(annotation)
    if origin in (Union, UnionType):
        return " or ".join(dict.fromkeys(_describe(part) for part in parts if part is not NoneType))
    if origin is Literal:
        return " or ".join(map(repr, parts))
    if origin in (tuple, list, Sequence, Iterable):
        count = f"{len(parts)} entries" if origin is tuple and ... not in parts else "entries"
        return f"a list of {count}, each {_describe(parts[0])}"
    if origin in (dict, Mapping):
        return f"a dict whose values are each {_describe(parts[1])}"
    if annotation in _WORDS:
        return _WORDS[annotation]
    if annotation is Any:
        return "anything"
    name = getattr(origin or annotation, "__name__", str(annotation))
    article = "an" if name[0] in "AEIOU" else "a"
    return f"{article} {name}"


def _show(value: Any) -> str:
    if value is None:
        return "None"
    if isinstance(value, str | int | float | list | tuple | dict):
        return f"{type(value).__name__} {value!r}"
    return type(value).__name__

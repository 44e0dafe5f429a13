"""Arguments that arrive as text: quoted numbers, booleans and lists, and paths that begin with `~`.

Run files, forms, tables and `sys.argv` give `"32"` for 32, and YAML reads `1e3` as text. Such a string is converted
if the parameter's annotation allows no strings, and refused if it spells no value of that type.
"""

import difflib
import inspect
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import fields
from functools import wraps
from types import NoneType, UnionType
from typing import Any, ParamSpec, SupportsFloat, TypeVar, Union, get_args, get_origin

from ..._advice import advise, advise_caller
from ...errors import OgiveError, ParameterError, quote_value
from .._files import expand_home

P = ParamSpec("P")
R = TypeVar("R")

PATH_NAMES = frozenset(
    {"path", "folder", "output", "source", "files", "config", "archive", "weights", "table", "stakes", "positions"}
    | {"aoi", "outlines", "places", "ice", "rock", "water", "dem", "background", "dates", "clip", "line", "points"}
)
"""Parameters that may name a file."""
_DATASET_NAMES = frozenset({"data", "dataset", "ds", "velocity"})
"""Names of the first parameter in different functions; a call may use any of them."""
_NUMBER = re.compile(r"[-+]?((\d+\.?\d*|\.\d+)(e[-+]?\d+)?|inf)", re.IGNORECASE)
_BOOLEANS = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}
_SEQUENCE_TYPES = (tuple, list, Sequence)


class ArgumentError(ParameterError, TypeError):
    """An argument is missing, unknown or no number. It is also the TypeError that Python raises for these."""


def accepts_text(function: Callable[P, R]) -> Callable[P, R]:
    """Decorate a public function: its arguments pass through `read_argument` and `expand_home`.

    It is called by `call_checked`, and fixes are fitted to its parameters (`advise_caller`).
    """
    parameters = inspect.signature(function).parameters
    by_position = [name for name, p in parameters.items() if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]
    aliases = _DATASET_NAMES - set(parameters) if _DATASET_NAMES & set(by_position[:1]) else frozenset()

    def read(name: str, value: Any) -> Any:
        if name in PATH_NAMES:
            value = type(value)(map(expand_home, value)) if type(value) in (list, tuple) else expand_home(value)
        is_typed = name in parameters and name != "when"  # "2019" is a year, and 2019 may be a position
        return read_argument(name, value, parameters[name].annotation) if is_typed else value

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> R:
        positional: Any = (*map(read, by_position, args), *args[len(by_position) :])
        if not args and len(used := aliases & set(kwargs)) == 1 and by_position[0] not in kwargs:
            kwargs[by_position[0]] = kwargs.pop(*used)
        keywords: Any = {name: read(name, value) for name, value in kwargs.items()}
        with advise_caller(parameters):
            return call_checked(function, positional, keywords)

    return call


def call_checked(function: Callable[..., R], args: Sequence[Any], kwargs: Mapping[str, Any]) -> R:
    """Call a function, unless an argument is missing, unknown, or no number where one is needed.

    Other types are not checked, so that duck typing works. An unforeseen exception gets a note that lists them.

    Examples
    --------
    >>> def halve(speed: float) -> float:
    ...     return speed / 2
    >>> call_checked(halve, [{}], {})
    Traceback (most recent call last):
        ...
    ogive.core._inputs.arguments.ArgumentError: speed: must be a number (found dict {}). Fix: pass a number
    """
    signature = inspect.signature(function)
    names = list(signature.parameters)
    try:
        bound = signature.bind(*args, **kwargs).arguments
    except TypeError as mismatch:
        close = [match for name in kwargs if name not in names for match in difflib.get_close_matches(name, names, 1)]
        fix = advise("write {$close=}", close=close[0]) if close else f"its arguments are {', '.join(names)}"
        raise ArgumentError(function.__name__, rule=str(mismatch), fix=fix) from None
    named = (p for p in signature.parameters.values() if p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD))
    given = [(parameter, bound[parameter.name]) for parameter in named if parameter.name in bound]
    for parameter, value in given:
        numeric = (int, float) if value is None else (int, float, int | None, float | None)
        if parameter.annotation in numeric and parameter.name != "when" and not isinstance(value, SupportsFloat):
            found = "None" if value is None else f"{type(value).__name__} {quote_value(value)}"
            raise ArgumentError(parameter.name, rule="must be a number", value=found, fix="pass a number")
    try:
        return function(*args, **kwargs)
    except (TypeError, AttributeError, LookupError, ValueError) as error:
        if not isinstance(error, OgiveError):
            error.add_note(f"Check the arguments of {function.__name__}:")
            for parameter, value in given:
                expected = re.sub(r"\w+\.(?=\w)", "", inspect.formatannotation(parameter.annotation))
                error.add_note(f"  {parameter.name} takes {expected}, and got {type(value).__name__}")
        raise


def read_fields(options: Any) -> None:
    """Pass the fields of a dataclass through `read_argument`. Call it first in `__post_init__`."""
    for field in fields(options):
        original = getattr(options, field.name, None)
        if (value := read_argument(field.name, original, field.type)) is not original:
            object.__setattr__(options, field.name, value)


def read_argument(name: str, value: Any, annotation: Any) -> Any:
    """Convert a string, or a list with strings, for a numeric or boolean parameter; leave anything else unchanged.

    Raises
    ------
    ParameterError
        The string spells no value of the annotated type.

    Examples
    --------
    >>> read_argument("chip", "[16, 32]", int | tuple[int, ...]), read_argument("title", "32", str | None)
    ((16, 32), '32')
    """
    if not _has_text(value) or not (types := _scalar_types(annotation)) <= {int, float, bool, NoneType}:
        return value
    parsed = read_text(value)
    if types <= {bool, NoneType} and parsed in (0, 1):
        return bool(parsed)
    if not _matches(parsed, annotation):
        expected = "true or false" if bool in types else "a number" if float in types else "a whole number"
        if not _matches(1, annotation) and bool not in types:
            expected = "a list of numbers"
        example = "True" if bool in types else "[10, 60]" if "list" in expected else "2.5" if float in types else "32"
        shown = f"the text {value!r}" if isinstance(value, str) else f"text in {value!r}"
        fix = advise(
            "write the value alone, without quotes or a unit, as in {$name=$example}", name=name, example=example
        )
        raise ParameterError(name, rule=f"must be {expected}", value=shown, fix=fix)
    return float(parsed) if isinstance(parsed, int) and int not in types and float in types else parsed


def read_text(value: Any) -> Any:
    """Parse the number, boolean or list of numbers that a string spells; leave any other string unchanged.

    Examples
    --------
    >>> [read_text(text) for text in ("32", "1e3", "0.5", "False", "[5, 60]", "[[5, 60], [300, 400]]", "0,5", "nir")]
    [32, 1000, 0.5, False, (5, 60), ((5, 60), (300, 400)), (0, 5), 'nir']
    """
    if isinstance(value, list | tuple):
        return tuple(map(read_text, value)) if _has_text(value) else value
    if not isinstance(value, str):
        return value
    text = value.strip().lower()
    if _NUMBER.fullmatch(text):
        number = float(text)
        return int(number) if number.is_integer() and ("." not in text or "e" in text) else number
    if text in _BOOLEANS:
        return _BOOLEANS[text]
    inner = text[1:-1] if text[:1] + text[-1:] in ("[]", "()") else text
    parts = re.findall(r"[\[(][^\[\]()]*[\])]|[^,\s][^,]*", inner)
    if (inner == text and "," not in text) or parts == [text] or not parts or len(text) > 200:
        return value
    entries = tuple(map(read_text, parts))
    return value if _has_text(entries) else entries


def _has_text(value: Any) -> bool:
    return isinstance(value, str) or (isinstance(value, list | tuple) and any(map(_has_text, value)))


def _scalar_types(annotation: Any) -> set[Any]:
    """Return the scalar types in an annotation, looking inside unions and sequences."""
    if get_origin(annotation) in (Union, UnionType, *_SEQUENCE_TYPES):
        return {scalar for part in get_args(annotation) if part is not ... for scalar in _scalar_types(part)}
    return {annotation if isinstance(annotation, type) else object}


def _matches(value: Any, annotation: Any) -> bool:
    """Test whether a value has the annotated type. The called function checks its range."""
    origin = get_origin(annotation)
    parts = get_args(annotation)
    if origin in (Union, UnionType):
        return any(_matches(value, part) for part in parts)
    if origin in _SEQUENCE_TYPES:
        if not isinstance(value, list | tuple):
            return False
        entry_types = parts if origin is tuple and ... not in parts else parts[:1] * len(value)
        return len(entry_types) == len(value) and all(map(_matches, value, entry_types))
    if isinstance(value, bool):
        return annotation is bool
    return isinstance(value, int | float if annotation is float else annotation)

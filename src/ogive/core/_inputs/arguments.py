"""Arguments that arrive as text: numbers, truth values and lists in quotes, and paths that begin with `~`.

Run files, forms, tables and `sys.argv` give `"32"` for 32, and YAML reads `1e3` as text. Such a text is taken for its
value where the annotation of the parameter allows no text; one that has no such value is refused.
"""

import inspect
import re
from collections.abc import Callable, Sequence
from dataclasses import fields
from functools import wraps
from types import NoneType, UnionType
from typing import Any, ParamSpec, TypeVar, Union, get_args, get_origin

from ...errors import ParameterError
from .._files import expand_home

P = ParamSpec("P")
R = TypeVar("R")

PATH_NAMES = frozenset(
    {
        *(
            "path",
            "folder",
            "output",
            "source",
            "files",
            "config",
            "archive",
            "weights",
            "table",
            "stakes",
            "positions",
        ),
        *("aoi", "outlines", "places", "ice", "rock", "water", "dem", "background", "dates"),
    }
)
"""Parameters that may name a file."""
_NUMBER = re.compile(r"[-+]?((\d+\.?\d*|\.\d+)(e[-+]?\d+)?|inf)", re.IGNORECASE)
_TRUTH = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}
_LISTS = (tuple, list, Sequence)


def accepts_text(function: Callable[P, R]) -> Callable[P, R]:
    """Decorate a public function, so that its arguments pass through `read_argument` and `expand_home`."""
    parameters = inspect.signature(function).parameters
    by_position = [name for name, p in parameters.items() if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]

    def read(name: str, value: Any) -> Any:
        if name in PATH_NAMES:
            value = type(value)(map(expand_home, value)) if type(value) in (list, tuple) else expand_home(value)
        return read_argument(name, value, parameters[name].annotation) if name in parameters else value

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> R:
        first: Any = (*map(read, by_position, args), *args[len(by_position) :])
        named: Any = {name: read(name, value) for name, value in kwargs.items()}
        return function(*first, **named)

    return call


def read_fields(options: Any) -> None:
    """Pass the fields of a dataclass through `read_argument`; the first line of its `__post_init__`."""
    for field in fields(options):
        given = getattr(options, field.name, None)
        if (value := read_argument(field.name, given, field.type)) is not given:
            object.__setattr__(options, field.name, value)


def read_argument(name: str, value: Any, kind: Any) -> Any:
    """Read a text, or a list with texts, given for a parameter of numbers or truth values; all else stays as it is.

    Raises
    ------
    ParameterError
        The text is no value of this kind.

    Examples
    --------
    >>> read_argument("chip", "[16, 32]", int | tuple[int, ...]), read_argument("title", "32", str | None)
    ((16, 32), '32')
    """
    if not _has_text(value) or not (leaves := _leaves(kind)) <= {int, float, bool, NoneType}:
        return value
    read = read_text(value)
    if leaves <= {bool, NoneType} and read in (0, 1):
        return bool(read)
    if not _fits(read, kind):
        wanted = "true or false" if bool in leaves else "a number" if float in leaves else "a whole number"
        if not _fits(1, kind) and bool not in leaves:
            wanted = "a list of numbers"
        example = "True" if bool in leaves else "[10, 60]" if "list" in wanted else "2.5" if float in leaves else "32"
        found = f"the text {value!r}" if isinstance(value, str) else f"text in {value!r}"
        fix = f"write the value alone, without quotes or a unit, as in {name}={example}"
        raise ParameterError(name, rule=f"must be {wanted}", value=found, fix=fix)
    return float(read) if isinstance(read, int) and int not in leaves and float in leaves else read


def read_text(value: Any) -> Any:
    """Read the number, truth value or list of numbers that a text spells; any other text stays as it is.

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
    if text in _TRUTH:
        return _TRUTH[text]
    inner = text[1:-1] if text[:1] + text[-1:] in ("[]", "()") else text
    parts = re.findall(r"[\[(][^\[\]()]*[\])]|[^,\s][^,]*", inner)
    if (inner == text and "," not in text) or parts == [text] or not parts or len(text) > 200:
        return value
    entries = tuple(map(read_text, parts))
    return value if _has_text(entries) else entries


def _has_text(value: Any) -> bool:
    return isinstance(value, str) or (isinstance(value, list | tuple) and any(map(_has_text, value)))


def _leaves(kind: Any) -> set[Any]:
    """The types of single values in an annotation."""
    if get_origin(kind) in (Union, UnionType, *_LISTS):
        return {leaf for part in get_args(kind) if part is not ... for leaf in _leaves(part)}
    return {kind if isinstance(kind, type) else object}


def _fits(value: Any, kind: Any) -> bool:
    """Whether a value is of the kind that an annotation names; its range is the function's concern."""
    origin, parts = get_origin(kind), get_args(kind)
    if origin in (Union, UnionType):
        return any(_fits(value, part) for part in parts)
    if origin in _LISTS:
        if not isinstance(value, list | tuple):
            return False
        kinds = parts if origin is tuple and ... not in parts else parts[:1] * len(value)
        return len(kinds) == len(value) and all(map(_fits, value, kinds))
    if isinstance(value, bool):
        return kind is bool
    return isinstance(value, int | float if kind is float else kind)

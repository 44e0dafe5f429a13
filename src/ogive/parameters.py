"""Names, defaults and help of parameters, parsed from the docstrings of their classes and functions.

The documentation of a parameter is written once, in the docstring of its dataclass or function. Forms read it here.
"""

import inspect
import re
import sys
from dataclasses import MISSING, dataclass, fields, is_dataclass
from typing import Any, get_type_hints

from docstring_parser import numpydoc
from pydantic import BaseModel

from .core import registry


@dataclass(frozen=True)
class Parameter:
    """One parameter.

    Parameters
    ----------
    name : str
    default : Any
        `inspect.Parameter.empty` where there is none.
    kind : Any
        Its type.
    help : str
        Its description; one paragraph.
    unit : str
        The unit that the help has in brackets; "" if there is none.
    choices : tuple of str
        The allowed names; empty if the parameter is not a choice.
    """

    name: str
    default: Any
    kind: Any
    help: str
    unit: str = ""
    choices: tuple[str, ...] = ()


def parameters(what: Any) -> list[Parameter]:
    """List the parameters of a dataclass, a function or a section of the run file.

    Parameters
    ----------
    what : type or callable
        With a docstring in NumPy style, or a pydantic model with descriptions.

    Examples
    --------
    >>> from ogive import NCC
    >>> step = next(p for p in parameters(NCC) if p.name == "step")
    >>> step.default, step.unit, step.help
    (8, 'px', 'Grid step between vectors [px]; the output cell.')
    >>> next(p.choices for p in parameters(NCC) if p.name == "refine")
    ('translation', 'quadric', 'fixed', 'affine')
    """
    if inspect.isclass(what) and issubclass(what, BaseModel):
        return [
            _build_parameter(
                name, info.get_default(call_default_factory=True), info.annotation, "", info.description or ""
            )
            for name, info in what.model_fields.items()
        ]
    docs = _collect_docs(what)
    annotations = get_type_hints(what)
    return [
        _build_parameter(name, default, annotations.get(name, Any), *docs.get(name, ("", "")))
        for name, default in _read_defaults(what).items()
    ]


def _collect_docs(what: Any) -> dict[str, tuple[str, str]]:
    """Return type and help of every parameter, following references such as "as in `NCC`"."""
    # A subclass documents only what it changes.
    family = reversed(what.__mro__) if inspect.isclass(what) else (what,)
    docs: dict[str, tuple[str, str]] = {}
    for member in family:
        for entry in numpydoc.parse(member.__doc__).params:
            if entry.args[0] == "param":  # not an attribute
                texts = entry.type_name or "", " ".join((entry.description or "").split())
                docs |= {name.strip("* "): texts for name in entry.arg_name.split(",")}
    for name, (type_text, help_text) in docs.items():
        reference = re.search(r"[Aa]s (?:for|in) `(\w+)`\.?$", help_text)
        if reference:
            referenced = _collect_docs(getattr(sys.modules[what.__module__], reference[1]))
            type_text, referenced_help = referenced.get(name, (type_text, ""))
            docs[name] = type_text, f"{help_text[: reference.start()].rstrip(' ,')} {referenced_help}".strip()
    return docs


def _read_defaults(what: Any) -> dict[str, Any]:
    empty = inspect.Parameter.empty
    if is_dataclass(what):
        return {f.name: empty if f.default is MISSING else f.default for f in fields(what)}
    return {name: p.default for name, p in inspect.signature(what).parameters.items()}


def _build_parameter(name: str, default: Any, annotation: Any, type_text: str, help_text: str) -> Parameter:
    brackets = re.search(r"\[([^\][]{1,20})\]", help_text)
    unit = brackets[1] if brackets and brackets[1] != "1" else ""
    return Parameter(name, default, annotation, help_text, unit, _parse_choices(type_text, help_text))


def _parse_choices(type_text: str, help_text: str) -> tuple[str, ...]:
    """Return the names in braces, or the keys of the registered table that the help points to."""
    braces = re.search(r"\{([^}]*)\}", type_text)
    if braces:
        return tuple(part.strip().strip("\"'") for part in braces[1].split(","))
    table = re.search(r"a name in `([\w.]+)`", help_text)
    return tuple(registry.load("tables", table[1])) if table and table[1] in registry.ENTRIES["tables"] else ()

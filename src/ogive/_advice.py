"""The fixes of errors and warnings, in the words of the place where the user stands.

A fix is written once, for Python. Run files, commands and the explorer each have a `Vocabulary`, and translate the
fixes that pass through them, as does the function that a program has called. Only the names that a fix has marked
with `advise` are translated; any other string is text. `tests/test_advice.py` finds names that lack their mark.
"""

import ast
import logging
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from enum import Enum
from string import Template
from typing import Any, NamedTuple

from .errors import OgiveError, Quoted, get_message

_MARK = re.compile(r"\{((?:[^{}]|\{[^{}]*\})*)\}")  # its value may be a dict


class Form(Enum):
    """The way in which a fix writes a name."""

    KEYWORD = "crs="
    FUNCTION = "ogive.regrid, or open_cube(sign=...)"
    KEY = "stable.crs, or other words that a vocabulary may replace"


class Mention(NamedTuple):
    """A marked name, its value (`...` without one), and its words. The argument of a call is `function.argument`."""

    name: str
    value: Any
    form: Form
    text: str

    def __str__(self) -> str:
        return self.text


def is_python(mention: Mention) -> bool:
    """Return True if only a program can use the name."""
    return mention.form is not Form.KEY


class Step(NamedTuple):
    """One thing to do: its alternatives, and the place where it can be done, if that is elsewhere."""

    options: list[list[str | Mention]]
    place: str = ""

    def __str__(self) -> str:
        return self.place + ", or ".join("".join(map(str, option)) for option in self.options)


class Advice(Quoted):
    """A string that knows the steps in it. `+` and pickling keep them; f-strings and `str` give plain text."""

    parts: list[str | Step]

    def __new__(cls, *parts: str | Step) -> "Advice":
        advice = super().__new__(cls, "".join(map(str, parts)))
        advice.parts = [inner for part in parts for inner in (part.parts if isinstance(part, Advice) else [part])]
        return advice

    def __add__(self, other: str) -> "Advice":
        return Advice(self, other)

    def __radd__(self, other: str) -> "Advice":
        return Advice(other, self)


def advise(*options: str, **values: object) -> str:
    """Make one step of a fix; join further steps and other text to it with `+`.

    The options are alternatives, as literals or as other advice. Braces mark an argument, `{crs='EPSG:32607'}` or
    `{crs=}`, one of another function, `{open_cube(items, sign=...)}`, a function, `{ogive.regrid}`, or a key,
    `{cube.buffer: 0}`. An alternative that the user cannot follow is dropped; if none is left, all stay and say where
    they apply. The values replace each `$name` after the marks are read, so they may come from the user.

    Examples
    --------
    >>> "close it; " + advise("rename $file", "pass {overwrite=True}", file="{a}.tif")
    'close it; rename {a}.tif, or pass overwrite=True'
    """
    step = Step([])
    for option in options:
        step.options.append([])
        for word in option.parts if isinstance(option, Advice) else _read_template(option, values):
            first, *others = word.options if isinstance(word, Step) else [[word]]
            step.options[-1].extend(first)
            step.options.extend(map(list, others))
    return Advice(step)


def _read_template(template: str, values: Mapping[str, object]) -> Iterator[str | Mention]:
    for k, text in enumerate(_MARK.split(template)):  # text and marks take turns
        yield _read_mark(text, values) if k % 2 else _fill(text, values)


def _fill(template: str, values: Mapping[str, object]) -> str:
    return Template(template).safe_substitute(values) if values else template


def _read_mark(mark: str, values: Mapping[str, object]) -> Mention:
    """Read what stands in the braces. A call with a single keyword stands for that argument."""
    name, sign, value = [*re.split(r"([(=]|: )", mark, maxsplit=1), "", ""][:3]
    name = _fill(name, values)
    form = Form.KEYWORD if sign == "=" and name.isidentifier() else Form.KEY
    if sign == "(" or name.startswith("ogive."):
        form = Form.FUNCTION
        name = name.removeprefix("ogive.")
        _, *keyword = re.split(r"(\w+)=", value.removesuffix(")"))
        name, value = (f"{name}.{keyword[0]}", keyword[1]) if len(keyword) == 2 else (f"{name}()", "")
    literal: Any = {"true": True, "false": False, "null": None}.get(value, ...)
    with suppress(ValueError, SyntaxError, TypeError):  # no value, or a placeholder such as <outlines>
        literal = ast.literal_eval(_fill(value, values))
    return Mention(name, literal, form, _fill(mark, values))


_STORED: list[str] = []


def register_stored(fix: str) -> str:
    """Register a constant fix that ledgers or attributes hold as plain text, so that it gets its marks back."""
    _STORED.append(fix)
    return fix


def _restore_marks(text: str) -> str:
    for fix in _STORED:
        before, label, after = text.partition(f"Fix: {fix}")
        if label and after[:1] in ("", ".", ";", ")"):
            return Advice(_restore_marks(before), "Fix: ", fix, _restore_marks(after))
    return text


@dataclass(frozen=True)
class Vocabulary:
    """The names that one way of using ogive, such as commands or run files, has for the things that fixes mention.

    Parameters
    ----------
    names : mapping of str to str
        Its own name for an argument (`sign`), the argument of one function (`open_cube.sign`), a function
        (`make_pairs()`), or the key of a run file (`cube.sign`).
    spell : callable
        Its own name and a value, or `...` for none -> the words, which are a mark for the next vocabulary.
    lacks : callable
        A mention that is not in `names` -> True if the user cannot follow it.
    verb : str
        The word for "pass".
    then : str
        A further step, after one in which a name was replaced.
    in_python : bool
        The user writes Python already, so no step says "in Python".

    Examples
    --------
    >>> shell = Vocabulary({"crs": "--crs"}, lambda flag, value: f"{flag} {value}", is_python)
    >>> shell.translate(advise("pass {crs='EPSG:32607'}", "pass {grid=}"))
    'pass --crs EPSG:32607'
    >>> shell.translate("2 scenes are left out. Fix: " + advise("use {ogive.regrid}"))
    '2 scenes are left out. Fix: in Python, use ogive.regrid'
    """

    names: Mapping[str, str]
    spell: Callable[[str, Any], str]
    lacks: Callable[[Mention], bool] = lambda _: False
    verb: str = "pass"
    then: str = ""
    in_python: bool = False

    def translate(self, text: str) -> str:
        """Translate the steps in a fix or a message, and leave the rest as it is."""
        parts = Advice(*(part if isinstance(part, Step) else _restore_marks(part) for part in Advice(text).parts)).parts
        if not any(isinstance(part, Step) for part in parts):
            return text
        return Advice(*(self._translate_step(part) if isinstance(part, Step) else part for part in parts))

    def translate_error(self, error: OgiveError) -> None:
        """Translate the fix of an error, and that of another error which it quotes."""
        fix = self.translate(error.fix)
        value = error.value and self.translate(error.value)
        if (fix, value) != (error.fix, error.value):
            error.value = value
            error.reword(fix=fix)

    def _translate_step(self, step: Step) -> str | Step:
        mentions = [word for option in step.options for word in option if isinstance(word, Mention)]
        lacking = [mention for mention in mentions if mention.name not in self.names and self.lacks(mention)]
        possible = [option for option in step.options if not any(word in lacking for word in option)]
        if (lacking and step.place) or (not possible and self.in_python):
            return step
        if not possible:
            return Step(step.options, "in Python, " if any(map(is_python, lacking)) else "in a run file, ")
        renamed = Step([self._rename(option) for option in possible], step.place)
        return Advice(renamed, f"; {self.then}") if self.then and renamed != step else renamed

    def _rename(self, option: list[str | Mention]) -> list[str | Mention]:
        words = list(option)
        for k, word in enumerate(option):
            if isinstance(word, Mention) and word.name in self.names:
                words[k] = _read_mark(self.spell(self.names[word.name], word.value), {})
                if f" {words[k - 1]}".endswith(" pass "):
                    words[k - 1] = str(words[k - 1]).removesuffix("pass ") + f"{self.verb} "
        return words


_in_use: ContextVar[tuple[Vocabulary, ...]] = ContextVar("ogive_vocabularies", default=())


@contextmanager
def advise_in(vocabulary: Vocabulary) -> Iterator[None]:
    """Translate the fixes of the errors that leave this context, and of its log; the innermost context comes first."""
    token = _in_use.set((vocabulary, *_in_use.get()))
    try:
        yield
    except OgiveError as error:
        vocabulary.translate_error(error)
        raise
    finally:
        _in_use.reset(token)


_is_in_call: ContextVar[bool] = ContextVar("ogive_is_in_call", default=False)
_OWNERS = {"partial": "open_velocity", "sign": "open_cube"}
"""Arguments that are advised long after their function has returned, or where it opens a path for another one."""


@contextmanager
def advise_caller(parameters: Collection[str]) -> Iterator[None]:
    """Fit the fixes of errors to the parameters of a function, if the user has called it and no other code of ogive.

    Examples
    --------
    >>> with advise_caller(["velocity", "clip"]):
    ...     raise OgiveError("clip", fix=advise("give {crs=}", "open it with {partial=True}"))
    Traceback (most recent call last):
        ...
    ogive.errors.OgiveError: clip. Fix: open it with ogive.open_velocity(..., partial=True)
    """
    is_outermost = not (_is_in_call.get() or _in_use.get())
    token = _is_in_call.set(True)
    try:
        yield
    except OgiveError as error:
        if is_outermost:
            _make_vocabulary(parameters).translate_error(error)
        raise
    finally:
        _is_in_call.reset(token)


def _make_vocabulary(parameters: Collection[str]) -> Vocabulary:
    """Make the vocabulary of a function: it names the owners of some arguments, and lacks those for reading places."""
    missing = {"crs", "outlines"} - set(parameters)
    # Maps draw their `outlines` and tables list them; only functions that take an area or a grid look up ids in them.
    if {"aoi", "grid", "source"}.isdisjoint(parameters):
        missing.add("outlines")
    return Vocabulary(
        {name: f"ogive.{owner}(..., {name}=" for name, owner in _OWNERS.items() if name not in parameters},
        lambda call, value: f"{call}{'...' if value is ... else repr(value)})",
        lambda mention: mention.form is Form.KEYWORD and mention.name in missing,
        verb="use",
        in_python=True,
    )


def translate(text: str) -> str:
    """Translate the fixes in a text as the log does here."""
    for vocabulary in _in_use.get():
        text = vocabulary.translate(text)
    return text


def _translate_record(record: logging.LogRecord) -> bool:
    if _in_use.get() and isinstance(record.args, tuple):
        record.args = tuple(
            translate(get_message(arg)) if isinstance(arg, str | OgiveError) else arg for arg in record.args
        )
    return True


# Warnings pass their advice as an argument. This filter comes first, because others join the arguments into plain text.
logging.getLogger("ogive").filters.insert(0, _translate_record)

"""The vocabularies of runs, derived from the schema of the run file; see `core/_advice.py`."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import fields
from typing import Any, get_args

from ..core._advice import Form, Mention, Vocabulary, is_python
from ..kernels import KERNELS
from ..track.pairs import PairRules
from .config import RunConfig, Section

_CALLERS = {
    "search": ("search",),
    "cube": ("open_cube",),
    "pairs": ("make_pairs", "PairRules"),
    "kernel": tuple(kernel.__name__ for kernel in KERNELS.values()),
    "stable": ("masks.stable",),
    "invert": ("invert",),
}
"""The sections that arguments are looked up in, in this order, and the functions that get their fields."""


def list_fields() -> dict[str, list[str]]:
    """Return the fields of each section of a run file."""
    sections = {
        name: list(model.model_fields)
        for name, field in RunConfig.model_fields.items()
        for model in (field.annotation, *get_args(field.annotation))
        if isinstance(model, type) and issubclass(model, Section)
    }
    parameters = (field.name for kernel in KERNELS.values() for field in fields(kernel))  # type: ignore[arg-type]
    return sections | {"pairs": [field.name for field in fields(PairRules)], "kernel": list(dict.fromkeys(parameters))}


_FIELDS = list_fields()
KEYS = frozenset(["kernel.name", *(f"{section}.{name}" for section, names in _FIELDS.items() for name in names)])
"""All keys of a run file that lie in a section."""


def _map_arguments(sections: Iterable[str]) -> dict[str, str]:
    """Return the key for each argument; the first section that has a name gets it."""
    names: dict[str, str] = {}
    for section in sections:
        for name in _FIELDS[section]:
            for argument in (name, *(f"{function}.{name}" for function in _CALLERS.get(section, ()))):
                names.setdefault(argument, f"{section}.{name}")
    # `search.source` is a key already, and no argument of the function `search`.
    return {argument: key for argument, key in names.items() if argument != key}


def _spell_key(key: str, value: Any) -> str:
    return key if value is ... else f"{key}: {json.dumps(value, default=str)}"


def _spell_keyword(key: str, value: Any) -> str:
    section, _, name = key.partition(".")
    text = "..." if value is ... else repr(value)
    if section == "search":  # its fields are keywords of their own
        return f"{name}={text}"
    return f"{section}={{{name!r}: {text}}}" if name else f"{section}={text}"


def _is_other_keyword(mention: Mention) -> bool:
    return mention.form is Form.KEYWORD and mention.name not in ("overwrite", "repair")


_TOP_LEVEL = {name: name for name in ("stack", "unreadable", "max_backscatter_change", "workers")}
RUN_FILE = Vocabulary(
    _map_arguments(_CALLERS) | _TOP_LEVEL | {"max_change": "max_backscatter_change"},
    _spell_key,
    _is_other_keyword,
    verb="set",
)
"""The vocabulary of the functions that take a run file."""
UPDATE = Vocabulary({"overwrite": "`ogive run --overwrite`"}, lambda words, _: words, verb="use")
"""The vocabulary of `update`, which replaces nothing."""
OUTPUT = Vocabulary({"another path": "another output"}, lambda words, _: words)
"""The vocabulary of the stores of a run, whose paths follow from its output."""
AREA_KEYS = Vocabulary(_map_arguments(["areas"]), _spell_key, lambda mention: mention.name == "outlines", verb="set")
"""The vocabulary of the section `areas`, whose steps have their own `crs` and `every`, and do not use
`search.outlines`."""
MEASURE = Vocabulary(
    {key: key for key in KEYS} | {"search.aoi": "search.area", "search.datetime": "search.dates"}, _spell_keyword
)
"""The vocabulary of `measure`, applied after `RUN_FILE`."""
MEASURE_REGION = Vocabulary(
    {key: key for key in KEYS} | {f"region.{name}": f"search.{name}" for name in _FIELDS["region"]}, _spell_keyword
)
"""The vocabulary of `measure_region`, which also takes the fields of `region` as keywords."""


def name_keys(section: str, *arguments: str, **others: str) -> Vocabulary:
    """Make the vocabulary of one step of an analysis; advice that needs any further argument is dropped.

    Parameters
    ----------
    section : str
    *arguments : str
        The arguments that the step takes from the fields of the same names.
    **others : str
        The keys for its other arguments.

    Examples
    --------
    >>> from ogive.core._advice import advise
    >>> keys = name_keys("elevation", "datum", ice="stable.ice")
    >>> keys.translate(advise("pass {datum='EGM96'}", "pass {grid=}") + "; " + advise("pass {ice=}"))
    'set elevation.datum: "EGM96"; set stable.ice'
    """
    names = {argument: f"{section}.{argument}" for argument in arguments} | others
    return Vocabulary(names, _spell_key, is_python, verb="set")


def name_controls(labels: Mapping[str, str]) -> Vocabulary:
    """Make the vocabulary of a form.

    Parameters
    ----------
    labels : mapping of str to str
        The words for each control, by the key of a run file that it sets, or by another name as in `Vocabulary`.

    Examples
    --------
    >>> from ogive.core._advice import advise
    >>> form = name_controls({"kernel.search": "“Search range”"})
    >>> form.translate(advise("match again with {search=24}", "set {cube.cloud_mask: false}", "use {ogive.regrid}"))
    'match again with “Search range” at 24'
    """

    def spell(label: str, value: Any) -> str:
        if isinstance(value, bool):
            return label if value else f"{label} switched off"
        return label if value is ... else f"{label} at {value}"

    arguments = {argument: labels[key] for argument, key in RUN_FILE.names.items() if key in labels}
    return Vocabulary(arguments | dict(labels), spell, lambda name: is_python(name) or name.name in KEYS, verb="use")

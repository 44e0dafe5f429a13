"""Rewording of the fixes that errors suggest, so that they name keys of a run file instead of Python arguments.

Each `Vocabulary` maps names for one context, and is derived from the schema of the run file. `_advice.py` explains
how a suggested fix ("advice") marks the names to be translated.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import fields
from typing import get_args

from .._advice import Form, Mention, Vocabulary, is_python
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
"""The functions that receive the fields of each section as arguments. An argument's name is looked up in the sections
in this order."""


def list_fields() -> dict[str, list[str]]:
    """Return the fields of each section of a run file."""
    sections = {}
    for name, field in RunConfig.model_fields.items():
        for model in (field.annotation, *get_args(field.annotation)):  # a section may be optional
            if isinstance(model, type) and issubclass(model, Section):
                sections[name] = list(model.model_fields)
    sections["pairs"] = [rule.name for rule in fields(PairRules)]
    parameters = []
    for kernel in KERNELS.values():
        parameters += [parameter.name for parameter in fields(kernel)]  # type: ignore[arg-type]
    sections["kernel"] = list(dict.fromkeys(parameters))
    return sections


_FIELDS = list_fields()
KEYS = frozenset(["kernel.name", *(f"{section}.{name}" for section, names in _FIELDS.items() for name in names)])
"""All keys of a run file that lie in a section."""


def _map_arguments(sections: Iterable[str]) -> dict[str, str]:
    """Return the key of the run file for each argument, given alone or as `function.argument`.

    If several sections have a field of that name, the first of them wins.
    """
    keys: dict[str, str] = {}
    for section in sections:
        for name in _FIELDS[section]:
            key = f"{section}.{name}"
            keys.setdefault(name, key)
            for function in _CALLERS.get(section, ()):
                keys.setdefault(f"{function}.{name}", key)
    # `search.source` is a key already, and no argument of the function `search`.
    return {argument: key for argument, key in keys.items() if argument != key}


def _spell_key(key: str, value: object) -> str:
    """Format a setting as `key: value`, as in a run file; only the key if `value` is `...`."""
    return key if value is ... else f"{key}: {json.dumps(value, default=str)}"


def _spell_keyword(key: str, value: object) -> str:
    """Write a setting as a keyword argument of `measure`."""
    section, _, name = key.partition(".")
    text = "..." if value is ... else repr(value)
    if section == "search":  # its fields are keywords of their own
        return f"{name}={text}"
    if not name:
        return f"{section}={text}"
    return f"{section}={{{name!r}: {text}}}"


def _is_other_keyword(mention: Mention) -> bool:
    return mention.form is Form.KEYWORD and mention.name not in ("overwrite", "repair")


_TOP_LEVEL = {name: name for name in ("stack", "unreadable", "max_backscatter_change", "workers")}
RUN_FILE = Vocabulary(
    _map_arguments(_CALLERS) | _TOP_LEVEL | {"max_change": "max_backscatter_change"},
    _spell_key,
    _is_other_keyword,
    verb="set",
)
"""The rewording of errors for functions that take a run file: Python arguments become its keys."""
UPDATE = Vocabulary({"overwrite": "`ogive run --overwrite`"}, lambda words, _: words, verb="use")
"""The rewording of errors for `update`, which cannot overwrite and so points to `ogive run --overwrite`."""
OUTPUT = Vocabulary({"another path": "another output"}, lambda words, _: words)
"""The rewording of errors about a run's stores: the user chooses the output folder, not the path of a store."""
AREA_KEYS = Vocabulary(_map_arguments(["areas"]), _spell_key, lambda mention: mention.name == "outlines", verb="set")
"""The rewording of errors for the section `areas`. It has its own `crs` and `every`, and does not use
`search.outlines`."""
MEASURE = Vocabulary(
    {key: key for key in KEYS} | {"search.aoi": "search.area", "search.datetime": "search.dates"}, _spell_keyword
)
"""The rewording of errors for `measure`: keys of a run file become its keywords. It is applied after `RUN_FILE`."""
MEASURE_REGION = Vocabulary(
    {key: key for key in KEYS} | {f"region.{name}": f"search.{name}" for name in _FIELDS["region"]}, _spell_keyword
)
"""The rewording of errors for `measure_region`, which also takes the fields of the section `region` as keywords."""


def name_keys(section: str, *arguments: str, **others: str) -> Vocabulary:
    """Make a `Vocabulary` that rewords the errors of an analysis step with the keys of a run file.

    A suggested fix is dropped if it needs an argument that is not listed here.

    Parameters
    ----------
    section : str
    *arguments : str
        The arguments that the step takes from the fields of the same names.
    **others : str
        The keys for its other arguments.

    Examples
    --------
    >>> from ogive._advice import advise
    >>> keys = name_keys("elevation", "datum", ice="stable.ice")
    >>> keys.translate(advise("pass {datum='EGM96'}", "pass {grid=}") + "; " + advise("pass {ice=}"))
    'set elevation.datum: "EGM96"; set stable.ice'
    """
    names = {argument: f"{section}.{argument}" for argument in arguments} | others
    return Vocabulary(names, _spell_key, is_python, verb="set")


def name_controls(labels: Mapping[str, str]) -> Vocabulary:
    """Make a `Vocabulary` that rewords errors with the labels of a form's controls, such as those of the explorer.

    Parameters
    ----------
    labels : mapping of str to str
        The words for each control, by the key of a run file that it sets, or by another name as in `Vocabulary`.

    Examples
    --------
    >>> from ogive._advice import advise
    >>> form = name_controls({"kernel.search": "“Search range”"})
    >>> form.translate(advise("match again with {search=24}", "set {cube.cloud_mask: false}", "use {ogive.regrid}"))
    'match again with “Search range” at 24'
    """

    def spell(label: str, value: object) -> str:
        if isinstance(value, bool):
            return label if value else f"{label} switched off"
        return label if value is ... else f"{label} at {value}"

    arguments = {argument: labels[key] for argument, key in RUN_FILE.names.items() if key in labels}
    return Vocabulary(arguments | dict(labels), spell, lambda name: is_python(name) or name.name in KEYS, verb="use")

"""Reading of a run file before its values are validated: strings stay as they were written, and paths are expanded.

YAML converts whatever looks like a date, a number or a boolean: `title: 2022`, `datetime: 2022-05-01`. So the file is
read twice, once as usual and once with all values as strings. A field that accepts or parses a string gets the string.
A line without a value is ignored.
"""

import os
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from glob import glob
from pathlib import Path
from types import UnionType
from typing import Any, Union, get_args, get_origin

from pydantic import BaseModel

from ..._advice import advise
from ...core._inputs.text import YamlError, load_plain_yaml, load_yaml_as_strings, read_yaml_file
from ...core._inputs.untrusted import is_web
from ...core._inputs.urls import is_url
from ...errors import OgiveError, ParameterError, command
from ...scenes._places.files import LAYER_MARK

PATHS: dict[str, tuple[str, ...]] = {
    "": ("output", "background"),
    "search": ("source", "aoi", "outlines", "files"),
    "region": ("outlines",),
    "kernel": ("weights",),
    "stable": ("ice", "rock", "water", "dem"),
    "areas": ("polygons", "lines", "gates", "glaciers"),
    "elevation": ("dems", "dates", "geoid", "altimetry", "reference", "thickness", "bed", "thickness_error", "gates"),
    "structure": ("fronts", "centreline", "rifts"),
}
"""Fields that name files or folders, by section; "" is the top level."""
_ONLY_PATHS = {
    "": ("output",),
    "elevation": ("dems", "geoid", "altimetry", "thickness", "bed", "gates"),
    "structure": PATHS["structure"],
}
"""Fields whose text is always a path, even if it is a pattern or no such file exists. Others may hold a name."""
TRUE = "(?i:true|yes|on)"
"""The words that YAML reads as True."""
FALSE = "(?i:false|no|off)"
"""The words that YAML reads as False."""
_NO_PATHS = {
    "thickness": "velocity",
    "reference": r"altimetry|[-\d]+",
    "thickness_error": r"[.\d]+",
    "fronts": f"{TRUE}|{FALSE}",
}
"""Patterns, by field, of values that are never paths, even if such a file exists. For example, `thickness: velocity` is
a keyword, although `velocity` is also the default output folder."""
_VARIABLE = r"\$(\w+|\{[^}]*\})"
_QUOTES = " “”„‟‘’«»"
"""The quotation marks that word processors insert, which YAML treats as ordinary characters."""
_INIT = "ogive init run.yaml"


def read(path: Path, model: type[BaseModel]) -> dict[str, Any]:
    """Read the sections of a run file, ready to be checked by `model`.

    Raises
    ------
    ParameterError
        The file is missing, empty, too large or no YAML, or a path has a variable that is not set.
    """
    try:
        text = read_yaml_file(path)
        content = load_plain_yaml(text)
        written = load_yaml_as_strings(text)
    except OgiveError:
        raise
    except (OSError, YamlError) as error:
        fix = getattr(error, "fix", "") or _INIT
        raise ParameterError(str(path), rule="must be a readable YAML file", value=error, fix=fix) from None
    if content is None:
        content = {}
        written = {}
    if not isinstance(content, dict):
        rule = "must hold named sections"
        raise ParameterError(str(path), rule=rule, value=type(content).__name__, fix=_INIT)
    settings = _parse_section(content, written, model)
    if all(name in model.model_fields and value in ({}, None) for name, value in settings.items()):
        fix = advise("say at least {search.aoi} or {search.source}")
        fix += f"; `{command('ogive', 'init', '--force', path)}` writes all fields"
        raise ParameterError(str(path), rule="is empty: it names no area and no scenes", fix=fix)
    query = settings.get("search")
    if isinstance(query, dict) and query.get("aoi") == "":  # as a path, it would mean the folder of the run file
        del query["aoi"]
    _resolve_paths(settings, path)
    return settings


def _resolve_paths(settings: dict[str, Any], run_file: Path) -> None:
    """Expand the paths in all path fields of `settings`, and resolve them against the run file's folder, in place."""
    folder = run_file.resolve().parent
    for section, names in PATHS.items():
        fields = settings.get(section) if section else settings
        if not isinstance(fields, dict):
            continue
        for name in names:
            key = f"{section}.{name}" if section else name
            always = name in _ONLY_PATHS.get(section, ())
            resolve = partial(_resolve_path, folder=folder, always=always, what=f"{run_file}: {key}")
            convert_paths(fields, name, resolve)
    # Only a batch job knows these, so they may hold its variables. A cluster called "local" is no folder of that name.
    for name in ("cluster", "workers"):
        text = settings.get(name)
        if isinstance(text, str) and ("$" in text or text.endswith(".json")):
            settings[name] = _resolve_path(text, folder, text.endswith(".json"), f"{run_file}: {name}")


def make_paths_absolute(settings: dict[str, Any]) -> None:
    """Make paths and patterns absolute, so that they hold from any folder, in place. Texts that name no file stay."""
    for section, names in PATHS.items():
        fields = settings.get(section) if section else settings
        if isinstance(fields, dict):
            for name in names:
                convert_paths(fields, name, _make_absolute)


def _make_absolute(text: str) -> str:
    expanded = os.path.expanduser(text)  # noqa: PTH111
    names_files = os.path.exists(expanded) or ("*" in text and bool(glob(expanded)))  # noqa: PTH110, PTH207
    return os.fspath(Path(text).expanduser().absolute()) if names_files else text


def convert_paths(section: dict[str, Any], name: str, convert: Callable[[str], str | None]) -> None:
    """Replace the path in a field of `PATHS`, or each path in its list, by `convert(path)`. Changes `section` in place.

    The name of a layer after a path is kept. Keywords and numbers that match `_NO_PATHS` are not converted.
    """
    value = section.get(name)
    if isinstance(value, str):
        if name in _NO_PATHS and re.fullmatch(_NO_PATHS[name], value):
            return
        path, mark, layer = value.partition(LAYER_MARK)
        section[name] = f"{convert(path)}{mark}{layer}" if mark else convert(value)
    elif isinstance(value, list) and name in ("dems", "altimetry"):
        section[name] = [convert(entry) if isinstance(entry, str) else entry for entry in value]


def several(value: Any, *, always: bool = False) -> Any:
    """Split the text `a, b` or `[a, b]` into a list. If all parts are numbers, they are converted.

    With `always`, a text without a comma becomes a list too. A value that is no text is returned unchanged.

    Examples
    --------
    >>> several("red, nir"), several("10, 60"), several("nir"), several("nir", always=True)
    (['red', 'nir'], [10, 60], 'nir', ['nir'])
    """
    if not isinstance(value, str):
        return value
    bracketed = re.fullmatch(r"\s*\[([^][]*)\]\s*", value)  # a list in quotes
    if bracketed:
        parts = [part.strip(" '\"") for part in bracketed[1].split(",")]
    elif "," in value or always:
        parts = [part.strip() for part in value.split(",")]
    else:
        return value
    if all(re.fullmatch(r"[-+]?\d+(\.\d*)?", part) for part in parts):
        return [float(part) if "." in part else int(part) for part in parts]
    return [part for part in parts if part]


def _parse_section(
    content: Mapping[Any, Any], written: Mapping[str, Any], model: type[BaseModel] | None
) -> dict[str, Any]:
    """Return the fields of a section that have a value. `null` counts as a value only if the field accepts None.

    `content` is the section as YAML reads it, and `written` the same with all values as texts. Without a `model`, the
    section takes any field. A field that the model does not know is kept, so that the model refuses it.
    """
    declared = {} if model is None else model.model_fields
    fields: dict[str, Any] = {}
    for value, (name, text) in zip(content.values(), written.items(), strict=True):
        annotation = declared[name].annotation if name in declared else Any
        is_known = model is None or name in declared
        accepts_none = annotation is Any or type(None) in get_args(annotation)
        if value is None and is_known and (text == "" or not accepts_none):
            continue
        fields[name] = _parse_value(value, text, annotation)
    return fields


def _parse_value(value: Any, text: Any, annotation: object) -> Any:
    """Choose between a value as YAML reads it and its `text` as written, by the type annotation of its field."""
    types = get_args(annotation) if get_origin(annotation) in (Union, UnionType) else (annotation,)
    models = [member for member in types if isinstance(member, type) and issubclass(member, BaseModel)]
    if isinstance(value, dict):
        if models:
            return _parse_section(value, text, models[0])
        if annotation == dict[str, Any]:
            return _parse_section(value, text, None)
    if value is None or "typing.Any" in str(annotation):
        return value
    return _restore_texts(value, text)


def _restore_texts(value: Any, text: Any) -> Any:
    """Return `text`, the nested values as the strings that were written, but with None where `value` has None."""
    if isinstance(value, dict):
        entries = zip(value.values(), text.items(), strict=True)
        return {name: _restore_texts(entry, entry_text) for entry, (name, entry_text) in entries}
    if isinstance(value, list):
        return [_restore_texts(entry, entry_text) for entry, entry_text in zip(value, text, strict=True)]
    return None if value is None else text


def _resolve_path(text: str, folder: Path, always: bool, what: str) -> str:
    """Expand the variables and the `~` in a path, and resolve it against `folder`, which holds the run file.

    Unless `always` is set, a text that names no file is not made a path, because it may be a name. `what` names the
    field in errors.
    """
    if re.search(r"[\t\n\r\x07\x08\x0b\x0c\x1b\0]", text) and not text.lstrip().startswith("{"):
        fix = "write a path without quotes, or with /: a backslash in double quotes begins a special character"
        raise ParameterError(what, rule="must not have special characters", value=repr(text), fix=fix)
    if not _exists(folder / text):
        text = text.strip(_QUOTES)
    if always and is_url(text):
        return text
    if is_web(text):
        return text
    if _exists(folder / text):
        return str(folder / text)
    expanded = os.path.expandvars(text)
    if expanded.startswith("~"):
        with suppress(RuntimeError):  # no such user: then it is a name
            expanded = str(Path(expanded).expanduser())
    if is_web(expanded):
        # Variables may hold secrets, and a URL is sent to its host. So a variable is expanded only at its beginning.
        return expanded if re.fullmatch(_VARIABLE + r"(/[^$]*)?", text) else text
    unset = re.search(_VARIABLE, expanded)
    if unset and not text.lstrip().startswith("{"):
        name = unset[1].strip("{}")
        shell_command = "set" if os.name == "nt" else "export"
        rule = f"needs the variable {name}, which is not set"
        raise ParameterError(what, rule=rule, value=text, fix=f"{shell_command} {name}=...")
    if always and is_url(expanded):  # a hub names its bucket in a variable
        return expanded
    if always or Path(expanded).is_absolute() or _exists(folder / expanded):
        return str(folder / expanded)
    return expanded


def _exists(path: Path) -> bool:
    try:
        return path.exists()
    except (OSError, ValueError):  # longer than a name may be, or not one at all
        return False

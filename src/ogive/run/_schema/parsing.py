"""What a run file says, before it is checked: texts as they were written, paths as a shell reads them.

YAML makes dates, numbers and truth values of what looks like them: `title: 2022`, `datetime: 2022-05-01`. Where a field
takes a text, or converts one, it gets what was written. A line without a value says nothing.
"""

import os
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import UnionType
from typing import Any, Union, get_args, get_origin

from pydantic import BaseModel

from ...core._advice import advise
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
"""Fields that name files or folders, by section."""
_ONLY_PATHS = {
    "": ("output",),
    "elevation": ("dems", "geoid", "altimetry", "thickness", "bed", "gates"),
    "structure": PATHS["structure"],
}
"""Fields that hold no names of other things, so that a pattern or a missing file is a path, too."""
TRUE, FALSE = "(?i:true|yes|on)", "(?i:false|no|off)"
"""The words that YAML takes for truth values."""
_NO_PATHS = {
    "thickness": "velocity",
    "reference": r"altimetry|[-\d]+",
    "thickness_error": r"[.\d]+",
    "fronts": f"{TRUE}|{FALSE}",
}
"""Values that are no path, even if a file has that name: `velocity` is also the default output."""
_VARIABLE = r"\$(\w+|\{[^}]*\})"
_QUOTES = " “”„‟‘’«»"
"""The quotation marks that word processors insert, which YAML takes for letters."""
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
        content, written = load_plain_yaml(text), load_yaml_as_strings(text)
    except OgiveError:
        raise
    except (OSError, YamlError) as error:
        fix = getattr(error, "fix", "") or _INIT
        raise ParameterError(str(path), rule="must be a readable YAML file", value=error, fix=fix) from None
    content, written = ({}, {}) if content is None else (content, written)
    if not isinstance(content, dict):
        rule = "must hold named sections"
        raise ParameterError(str(path), rule=rule, value=type(content).__name__, fix=_INIT)
    said = _section(content, written, model)
    if all(name in model.model_fields and value in ({}, None) for name, value in said.items()):
        fix = (
            advise("say at least {search.aoi} or {search.source}")
            + f"; `{command('ogive', 'init', '--force', path)}` writes all fields"
        )
        raise ParameterError(str(path), rule="is empty: it names no area and no scenes", fix=fix)
    if isinstance(query := said.get("search"), dict) and query.get("aoi") == "":  # not the folder of the run file
        del query["aoi"]
    for section, names in PATHS.items():
        part = said if not section else said.get(section)
        for name in names if isinstance(part, dict) else ():
            what = f"{path}: {section}{'.' if section else ''}{name}"
            always = name in _ONLY_PATHS.get(section, ())
            convert_paths(part, name, partial(_path, folder=path.resolve().parent, always=always, what=what))
    return said


def convert_paths(section: Any, name: str, convert: Callable[[str], Any]) -> None:
    """Convert in place the text of a field of `PATHS`, or each text of a field that may list files."""
    value = section.get(name)
    if isinstance(value, str) and not (name in _NO_PATHS and re.fullmatch(_NO_PATHS[name], value)):
        path, mark, layer = value.partition(LAYER_MARK)
        section[name] = f"{convert(path)}{mark}{layer}" if mark else convert(value)
    elif isinstance(value, list) and name in ("dems", "altimetry"):
        section[name] = [convert(entry) if isinstance(entry, str) else entry for entry in value]


def several(value: Any, *, always: bool = False) -> Any:
    """Read the text `a, b` or `[a, b]` as a list, of numbers where they are numbers; with `always` also one text alone.

    Examples
    --------
    >>> several("red, nir"), several("10, 60"), several("nir"), several("nir", always=True)
    (['red', 'nir'], [10, 60], 'nir', ['nir'])
    """
    if not isinstance(value, str):
        return value
    if bracketed := re.fullmatch(r"\s*\[([^][]*)\]\s*", value):  # a list in quotes
        parts = [part.strip(" '\"") for part in bracketed[1].split(",")]
    elif "," in value or always:
        parts = [part.strip() for part in value.split(",")]
    else:
        return value
    numbers = all(re.fullmatch(r"[-+]?\d+(\.\d*)?", part) for part in parts)
    return [float(part) if "." in part else int(part) for part in parts] if numbers else [p for p in parts if p]


def _section(content: Mapping[Any, Any], written: Mapping[str, Any], model: type[BaseModel] | None) -> dict[str, Any]:
    """Return the fields of a section that have a value; `null` is one where the field knows it."""
    said: dict[str, Any] = {}
    for value, (name, text) in zip(content.values(), written.items(), strict=True):
        kind = Any if model is None or name not in model.model_fields else model.model_fields[name].annotation
        known = model is None or name in model.model_fields
        if value is None and known and (text == "" or not (kind is Any or type(None) in get_args(kind))):
            continue
        said[name] = _value(value, text, kind)
    return said


def _value(value: Any, text: Any, kind: Any) -> Any:
    """Return one value as a field of this type takes it."""
    kinds = get_args(kind) if get_origin(kind) in (Union, UnionType) else (kind,)
    section = next((k for k in kinds if isinstance(k, type) and issubclass(k, BaseModel)), None)
    if isinstance(value, dict) and (section or kind == dict[str, Any]):
        return _section(value, text, section)
    if value is None or "typing.Any" in str(kind):
        return value
    return _texts(value, text)


def _texts(value: Any, text: Any) -> Any:
    """Return the values as they were written, with None where YAML reads None."""
    if isinstance(value, dict):
        return {name: _texts(v, t) for v, (name, t) in zip(value.values(), text.items(), strict=True)}
    if isinstance(value, list):
        return [_texts(v, t) for v, t in zip(value, text, strict=True)]
    return None if value is None else text


def _path(text: str, folder: Path, always: bool, what: str) -> str:
    """Return a path with its variables and its home folder filled in, from the folder of the run file on.

    With `always` it is a path in any case; else a text that is no file may be a name.
    """
    if re.search(r"[\t\n\r\x07\x08\x0b\x0c\x1b\0]", text) and not text.lstrip().startswith("{"):
        fix = "write a path without quotes, or with /: a backslash in double quotes begins a special character"
        raise ParameterError(what, rule="must not have special characters", value=repr(text), fix=fix)
    if not _exists(folder / text):
        text = text.strip(_QUOTES)
    if always and is_url(text):
        return text
    if is_web(text) or _exists(folder / text):
        return text if is_web(text) else str(folder / text)
    full = os.path.expandvars(text)
    if full.startswith("~"):
        with suppress(RuntimeError):  # no such user: then it is a name
            full = str(Path(full).expanduser())
    if is_web(full):
        # Variables may hold secrets, and an address is sent to its host. So only its beginning may be one.
        return full if re.fullmatch(_VARIABLE + r"(/[^$]*)?", text) else text
    if (unset := re.search(_VARIABLE, full)) and not text.lstrip().startswith("{"):
        name = unset[1].strip("{}")
        fix = f"{'set' if os.name == 'nt' else 'export'} {name}=..."
        raise ParameterError(what, rule=f"needs the variable {name}, which is not set", value=text, fix=fix)
    if always and is_url(full):  # a hub names its bucket in a variable
        return full
    return str(folder / full) if always or Path(full).is_absolute() or _exists(folder / full) else full


def _exists(path: Path) -> bool:
    try:
        return path.exists()
    except (OSError, ValueError):  # longer than a name may be, or not one at all
        return False

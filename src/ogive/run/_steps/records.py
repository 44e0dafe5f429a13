"""The results of an analysis in a run's folder, their record `<section>.json`, and the checksums of their inputs.

The record names each result before the result is written, so only stores and files that a run wrote are deleted.
"""

import hashlib
import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from glob import iglob
from importlib.metadata import version
from pathlib import Path
from typing import Any

import geopandas as gpd
import pandas as pd
from pydantic import BaseModel

from ... import store
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._inputs.urls import strip_secrets
from ...core._storage import open_ledger, storage_of
from ...core._storage._ledger import COMPLETE, STATUS, Ledger, attributes_of, is_store
from ...core._storage.paths import AnyPath, as_path, delete_file, put_file, reading
from ...core._tables.table import unescape_formula
from ...errors import ParameterError
from ...store._resume import state_token
from .._own_files import delete_own
from .._schema.parsing import PATHS, convert_paths
from ..config import ANALYSES, SERIES, VELOCITY, RunConfig, locate_internal

_TEXT_COLUMNS = ("id", "name", "scene_id", "note")
_DATE_COLUMNS = ("time", "date", "mid_date", "start", "end")
_REVISIONS = {"elevation": "+2", "structure": "+2"}
"""Revision of each analysis, which is appended to the version in its checksum. Raise it when results change within one
version of ogive: an update then renews the stored results."""


class Record(BaseModel):
    """The saved state of one analysis: which results it has written, and what the report says of them.

    Attributes
    ----------
    results : list of str
        The names of its stores and files.
    scene_days : dict of str to str
        The day of each scene that it has read, by id.
    problems : list of str
        The results that could not be computed, and why.
    methods : str
        Its sentences for the methods paragraph.
    facts : dict
        Numbers and notes that the report needs, and that are in none of the stores and files.
    """

    results: list[str] = []
    scene_days: dict[str, str] = {}
    problems: list[str] = []
    methods: str = ""
    facts: dict[str, Any] = {}


def record_path(output: str | Path, name: str) -> AnyPath:
    """Return the path of the record of an analysis."""
    return locate_internal(output, f"{name}.json")


def load_record(output: str | Path, name: str) -> Record:
    """Read the record of an analysis; return an empty record if the file is missing or damaged."""
    try:
        record = Record.model_validate_json(record_path(output, name).read_bytes())
    except (OSError, ValueError):
        return Record()
    known_names = ANALYSES[name].list_all_results()
    record.results = [result for result in record.results if result in known_names]
    return record


def save_record(output: str | Path, name: str, record: Record) -> None:
    """Write the record of an analysis into a run's folder."""
    put_file(record_path(output, name), record.model_dump_json(indent=2))


def list_results(output: str | Path) -> list[AnyPath]:
    """List the stores and files of all analyses in a run's folder."""
    paths = []
    for name in ANALYSES:
        paths += [as_path(output) / result for result in load_record(output, name).results]
    return paths


def read_result_table(path: AnyPath) -> pd.DataFrame:
    """Read a table of an analysis, with its dates, and with names as text even if they look like numbers."""
    with wrap_parse_errors(f"file {path}", ParameterError), reading(path) as local:
        if path.suffix == ".gpkg":
            features: pd.DataFrame = gpd.read_file(local)
            return features
        table = pd.read_csv(local, encoding="utf-8-sig", converters=dict.fromkeys(_TEXT_COLUMNS, unescape_formula))
        dates = {name: pd.to_datetime(table[name]) for name in _DATE_COLUMNS if name in table}
        return table.assign(**dates)


def remove_results(config: RunConfig, results: Iterable[str]) -> None:
    """Delete these stores and files from the run's folder, except those that its settings now name as inputs."""
    inputs = list_inputs(config)
    for result in results:
        path = as_path(config.output) / result
        if path.resolve() in inputs:
            continue
        if path.suffix == ".zarr":
            store.remove(storage_of(path))
        else:
            delete_own(path.parent, [result])


def remove_analysis(config: RunConfig, name: str) -> None:
    """Delete the results of an analysis, and then its record."""
    record = load_record(config.output, name)
    if record != Record():
        remove_results(config, record.results)
        delete_file(record_path(config.output, name))


def list_inputs(config: RunConfig, sections: Iterable[str] = PATHS) -> set[Path]:
    """Return the resolved paths that these sections of a run file name. Results of earlier runs may be among them."""
    inputs = set()

    def add(text: str) -> None:
        with suppress(OSError, ValueError):  # a text that is no path
            inputs.add(Path(text).resolve())

    settings = config.model_dump()
    for section in sections:
        fields = settings.get(section, {}) if section else settings  # "" is the top level
        for name in PATHS[section]:
            convert_paths(fields, name, add)
    return inputs


def hash_settings(config: RunConfig, name: str) -> str:
    """Hash the settings that an analysis depends on, as `run.json` holds them."""
    settings = getattr(config, name).model_dump_json() + config.stable.model_dump_json()
    return hash_content(strip_secrets(settings))


def hash_inputs(config: RunConfig, name: str) -> str:
    """Hash the version of ogive, and the names, sizes and times of the local files of a section and of `stable`."""
    output = as_path(config.output).resolve()
    files: set[Path] = set()
    for path in list_inputs(config, (name, "stable")):
        files.update(_list_files(path, output))
    file_states = []
    for file in sorted(files):
        stat = file.stat()
        file_states.append((str(file), stat.st_size, stat.st_mtime_ns))
    method = version("ogive") + _REVISIONS.get(name, "")
    return hash_content([method, file_states])


def hash_velocity(output: str | Path, *, has_series: bool) -> str:
    """Return a checksum that changes when a run's velocity or series store changes, without reading their values."""
    return hash_stores(output, (VELOCITY, SERIES) if has_series else (VELOCITY,))


def hash_stores(output: str | Path, names: Iterable[str]) -> str:
    """Hash the state of the named stores in a run's folder. Missing and unfinished stores are left out."""
    tokens = []
    for name in names:
        path = as_path(output) / name
        if is_finished_store(path):
            tokens.append(state_token(Ledger(storage_of(path)), open_ledger(path)[1], True))
    return hash_content(tokens)


def is_finished_store(path: AnyPath) -> bool:
    """Return True if there is a complete store at the path."""
    return is_store(storage_of(path)) and attributes_of(storage_of(path)).get(STATUS) == COMPLETE


def _list_files(path: Path, output: AnyPath) -> Iterator[Path]:
    """Yield the files of a folder or a pattern, or a file with its sidecars, such as those of a shapefile."""
    if os.path.isdir(path):  # noqa: PTH112  # no error for a name that is too long
        files = list(path.rglob("*"))
        if output not in path.parents:  # the folder may contain the run's own results, which are no inputs
            files = [file for file in files if output not in file.parents]
    elif os.path.isfile(path):  # noqa: PTH113
        files = [path, *(path.with_suffix(suffix) for suffix in (".dbf", ".prj", ".tfw"))]
    else:
        files = [Path(file) for file in iglob(str(path), recursive=True)]  # noqa: PTH207
    return filter(Path.is_file, files)


def hash_content(content: Any) -> str:
    """Hash anything that JSON can hold."""
    return hashlib.sha256(json.dumps(content).encode()).hexdigest()[:32]

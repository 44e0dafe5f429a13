"""What the catalogs hold, and whether the archives in them answer: `og.catalog.table()` and `og.catalog.check()`.

An archive may be silent for as long as it likes, also within a library that cannot be interrupted. So archives are
tried in another process (`_trial.py`), all at once, and that process ends in time.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import pandas as pd

from ..core._inputs.urls import strip_secrets
from ..errors import ParameterError, SearchError
from ._intake import Mosaic, StacCube, StacItems, Velocity, open_catalog
from ._region import RegionItems, RegionMosaic

GLACIER = (86.8, 27.93, 86.88, 28.0)
"""Khumbu Glacier, where archives are tried: far enough south that every satellite works there all winter."""
WEEKS = 8
"""The age of the oldest scenes that a trial searches for: the final version of a Landsat scene takes weeks."""
_GIVES = {
    StacItems: "scenes",
    StacCube: "a cube of scenes",
    Velocity: "velocities",
    Mosaic: "a map of velocities",
    RegionItems: "STAC items",
    RegionMosaic: "velocities",
}


@dataclass(frozen=True)
class Trial:
    """The outcome of trying one collection of an archive.

    Attributes
    ----------
    archive, collection : str
        The name in the catalog; the level of the sensor, "" where nothing was found that would tell it.
    works : bool
    seconds : float
    said : str
        What was found and read, or what fails, and the cure.
    """

    archive: str
    collection: str
    works: bool
    seconds: float
    said: str

    def __str__(self) -> str:
        """Return the trial as one line."""
        verdict = "works" if self.works else "FAILS"
        return f"{self.archive:<18}  {self.collection:<14}  {verdict}  {self.seconds:4.1f} s  {self.said}"


def table(names: Iterable[str] | None = None) -> pd.DataFrame:
    """List the names in all catalogs, shipped and own; nothing is asked.

    Parameters
    ----------
    names : iterable of str, optional
        Default: all.

    Returns
    -------
    pandas.DataFrame
        `name`, `gives`, `from` (address or path).

    Raises
    ------
    SearchError
        No such name.

    Examples
    --------
    >>> table(["rgi70"]).iloc[0].tolist()
    ['rgi70', 'a table: RGI 7.0', '~/.ogive/rgi70.gpkg']
    """
    rows = []
    for name, reader in _entries(names).items():
        about = reader.data.metadata
        detail = about.get("title") or ", ".join(about.get("collections") or ())
        gives = _GIVES.get(type(reader), "a table")
        rows.append((name, f"{gives}: {detail}" if detail else gives, strip_secrets(str(reader.data.url))))
    return pd.DataFrame(rows, columns=["name", "gives", "from"])


def check(
    names: Iterable[str] | None = None, aoi: Any = None, datetime: str | None = None, *, limit: float = 60.0
) -> Iterator[Trial]:
    """Try archives: search each collection, and read a few pixels of one scene with the signer of the archive.

    Where the requester pays, pixels are read only if a signer or `AWS_REQUEST_PAYER=requester` agrees to it; they cost
    a fraction of a cent.

    Parameters
    ----------
    names : iterable of str, optional
        Archives of scenes in the catalogs, shipped or own. Default: all.
    aoi : optional
        As in `ogive.search`. Default: what the entry of the catalog says, else a glacier in the Himalaya.
    datetime : str, optional
        As in `ogive.search`. Default: what the entry says, else the last eight weeks.
    limit : float
        Most time for an archive [s].

    Yields
    ------
    Trial
        One for each collection, when it is done.

    Raises
    ------
    SearchError
        No such archive, or no such area.
    ParameterError
        A `limit` that is not positive, or dates that are none.

    Examples
    --------
    >>> list(check(["rgi70"]))
    Traceback (most recent call last):
        ...
    ogive.errors.SearchError: catalog entry 'rgi70': must be an archive of scenes (found a table). Fix: use one of ...
    """
    from ..scenes._query import parse_interval
    from ..scenes.aoi import resolve_aoi

    if not limit > 0:
        raise ParameterError("limit", rule="must be positive [s]", value=limit, fix="use 60")
    parse_interval(datetime)
    asked: dict[str, Any] = {} if aoi is None else {"aoi": resolve_aoi(aoi).__geo_interface__}
    asked |= {} if datetime is None else {"datetime": datetime}
    since = pd.Timestamp.now("UTC") - pd.Timedelta(weeks=WEEKS)
    usual = {"aoi": GLACIER, "datetime": f"{since:%Y-%m-%d}/.."}
    readers = _entries(None)
    archives = {name: reader for name, reader in readers.items() if isinstance(reader, StacItems | StacCube)}
    chosen = archives if names is None else _entries(names)
    for name in chosen:
        if name not in archives:
            gives = _GIVES.get(type(readers[name]), "a table")
            fix = f"use one of {', '.join(archives)}"
            raise SearchError(f"catalog entry {name!r}", rule="must be an archive of scenes", value=gives, fix=fix)
    yield from _run_trials([task for name in chosen for task in _tasks(name, archives[name], usual, asked)], limit)


def _entries(names: Iterable[str] | None) -> dict[str, Any]:
    """Return the entries of all catalogs by name, as intake's readers."""
    catalog = open_catalog()
    every = list(catalog)
    wanted = every if names is None else list(dict.fromkeys(names))
    for name in wanted:
        if name not in every:
            raise SearchError(
                f"catalog entry {name!r}", rule="must be in a catalog", fix=f"use one of {', '.join(every)}"
            )
    return {name: catalog[name] for name in wanted}


def _tasks(name: str, reader: Any, usual: Mapping[str, Any], asked: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the queries for `_trial.py`: one for each collection that the catalog names, else that of the entry."""
    query = {key: value for key, value in reader.kwargs.items() if key not in ("args", "load")}
    load = {key: value for key, value in reader.kwargs.get("load", {}).items() if key in ("band", "sign")}
    named = query.get("sensor") or reader.data.metadata.get("collections")
    levels = [named] if isinstance(named, str) else list(named or [None])
    common = {"archive": name, "source": reader.data.url, "load": load}
    return [{**common, "query": {**usual, **query, **asked, "sensor": level}} for level in levels]


def _run_trials(tasks: list[dict[str, Any]], limit: float) -> Iterator[Trial]:
    """Yield each trial when it is done, and at last those that were still silent when the process ended."""
    if not tasks:
        return
    waiting: dict[int | str, dict[str, Any]] = {"begun": {}, **dict(enumerate(tasks))}
    command = [sys.executable, "-P", "-m", f"{__package__}._trial"]
    pipe = subprocess.PIPE
    with (
        tempfile.TemporaryFile("w+", encoding="utf-8", errors="replace") as errors,
        subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=errors, encoding="utf-8") as process,
    ):
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            # By way of its input: arguments can be seen by every user of a machine, and an address may hold a key.
            with suppress(BrokenPipeError), process.stdin:
                json.dump({"limit": limit, "tasks": tasks}, process.stdin, default=str)
            for line in process.stdout:
                number, answers = json.loads(line)
                task = waiting.pop(number)
                yield from (Trial(task["archive"], **answer) for answer in answers)
                if not waiting:
                    break
        finally:
            process.kill()
        reason = f"no answer within {limit:g} s. Fix: try again later, or check the network, if others fail, too"
        if waiting.pop("begun", None) is not None:
            errors.seek(0)
            reason = f"could not be tried: {strip_secrets(errors.read().strip().rpartition(chr(10))[2])}"
    for task in waiting.values():
        yield Trial(task["archive"], task["query"]["sensor"] or "", False, limit, reason)

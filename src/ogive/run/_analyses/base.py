"""The base class of an analysis, and the object through which it writes its results."""

import logging
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pandas as pd
import xarray as xr

from ... import areas, store
from ..._advice import Vocabulary, advise_in, translate
from ...core._runtime.progress import begin_step
from ...core._runtime.retries import BUSY_FIX
from ...core._storage.paths import AnyPath
from ...core.kinds import kind_of
from ...errors import GridError, ItemError, MaskError, OgiveError, ParameterError, ReadError, SearchError, get_message
from .._own_files import put_own, writing_own
from .._steps.records import Record, save_record
from .._steps.scenes import Scenes
from ..config import RunConfig
from ..report import Chapter

if TYPE_CHECKING:
    from matplotlib.figure import Figure

log = logging.getLogger("ogive")

WriteStore = Callable[..., object]
"""A function that writes a store. It takes a dataset, the store's name in the run's folder, and options of
`store.write`."""


def is_lasting(error: OgiveError) -> bool:
    """Return True if an error is permanent: the data do not allow the result, so a retry would fail too."""
    if isinstance(error, ReadError):
        return error.permanent
    return error.fix != BUSY_FIX and isinstance(error, GridError | ItemError | MaskError | ParameterError | SearchError)


class Results:
    """Writes the results of one analysis into a run's folder, and keeps its record.

    Parameters
    ----------
    output : Path
    name : str
        The section of the run file.
    record : Record
        The record of the analysis, which this object updates. At first its `results` are the stores that an earlier
        attempt has left.
    write_store : callable
    """

    def __init__(self, output: AnyPath, name: str, record: Record, write_store: WriteStore) -> None:
        self.output = output
        self.name = name
        self.record = record
        self._write_store = write_store
        self.written: list[str] = []

    def add_store(self, dataset: xr.Dataset, name: str) -> xr.Dataset:
        """Write or resume a store, open it, and keep its warnings for the report."""
        with self._adding(name) as path:
            chunked = dataset if dataset.chunks else dataset.chunk()
            self._write_store(chunked, name, overwrite=True, resume=True)
        stored = store.open_store(path)
        self.add_notes(name, stored.attrs.get("note"), stored.attrs.get("error_note"))
        return stored

    def add_notes(self, name: str, *notes: str | None) -> None:
        """Keep the warnings about a result for the report, with their advice reworded to name keys of the run file."""
        notes_by_result = self.record.facts.setdefault("notes", {})
        sentences = []
        for note in notes:
            if note:
                sentences += [translate(sentence) for sentence in _split_sentences(note)]
        # A result repeats the notes of its inputs.
        earlier = {sentence for kept in notes_by_result.values() for sentence in kept}
        notes_by_result[name] = [sentence for sentence in sentences if sentence not in earlier]

    def count_gaps(self, name: str, maps: xr.Dataset, variable: str, ice: xr.Variable | None) -> None:
        """Record for the report which share of the cells has a value in `variable`, and which share has each flag.

        The cells are those of the mask `ice`, or without it all cells.
        """
        flag = maps["flag"].variable
        is_counted = xr.ones_like(flag, bool)
        if ice is None:
            self.record.facts.setdefault("of_area", []).append(name)
        else:
            is_counted = is_counted & ice
        cells_by_reason = {"valid": maps[variable].variable.notnull()}
        for bit, reason in kind_of(maps).flags.items():
            cells_by_reason[reason] = (flag & bit) != 0
        lazy_counts = {reason: (cells & is_counted).sum() for reason, cells in cells_by_reason.items()}
        counts = xr.Dataset(lazy_counts | {"all": is_counted.sum()}).compute()
        n_cells = max(int(counts["all"]), 1)
        shares = {}
        for reason in cells_by_reason:
            if int(counts[reason]) or reason == "valid":
                shares[reason] = int(counts[reason]) / n_cells
        self.record.facts.setdefault("gaps", {})[name] = shares

    def add_table(self, table: pd.DataFrame, name: str) -> None:
        """Write a table as CSV or GeoPackage."""
        with self._adding(name), writing_own(self.output, name) as local:
            areas.write_table(table, local)

    def add_figure(self, figure: "Figure", stem: str) -> None:
        """Write a figure as PNG."""
        from ...view import style  # loads matplotlib

        with self._adding(f"{stem}.png") as path:
            put_own(self.output, path.name, style.picture(figure))

    @contextmanager
    def attempt(self, what: str, keys: Vocabulary) -> Iterator[None]:
        """Wrap the computation of one result. If the data do not allow it, record why, and let the run go on.

        The run's velocities are complete without that result. An error that a retry might avoid is raised instead.
        """
        begin_step(f"computing {what}")
        try:
            with advise_in(keys):
                yield
        except OgiveError as error:
            if not is_lasting(error):
                raise
            self.add_problem(f"Missing or incomplete: {what}. {translate(get_message(error))}")

    def add_problem(self, text: str) -> None:
        """Warn of a missing result, now and in the report."""
        self.record.problems.append(text if text.endswith(".") else f"{text}.")
        log.warning("%s", text)

    @contextmanager
    def _adding(self, name: str) -> Iterator[AnyPath]:
        """Yield the path for a result. Its name enters the record before the writing, and `written` after it."""
        if name not in self.record.results:
            self.record.results.append(name)
            save_record(self.output, self.name, self.record)
        yield self.output / name
        self.written.append(name)


def _split_sentences(note: str) -> list[str]:
    """Split a note into sentences, each with a capital and a full stop. A "Fix:" stays with the sentence before it."""
    parts = [part.rstrip(".") for part in re.split(r"(?<=\.) (?!Fix:)", note)]
    return [f"{part[0].upper()}{part[1:]}." for part in parts if part]


class Analysis(ABC):
    """One section of a run file that derives results from the velocities."""

    @abstractmethod
    def __init__(self, config: RunConfig, velocity: xr.Dataset, scenes: Scenes, *, read_pixels: bool) -> None:
        """Open and check the inputs, and write nothing.

        Only the grid and the dates of `velocity` may be used. `config.output` may be a temporary folder.
        """

    def list_scene_days(self) -> dict[str, str]:
        """Return the day of each scene that the analysis reads, by id."""
        return {}

    def hash_scenes(self) -> str:
        """Hash the scenes that the results come from; "" if no image is read."""
        return ""

    def write_masks(self, config: RunConfig) -> None:  # noqa: B027  # most analyses have none
        """Save data by which velocities are masked, such as calving fronts; called before the velocity is written."""

    @abstractmethod
    def explain(self) -> str:
        """Say what will be read and written."""

    @abstractmethod
    def write(self, velocity: xr.Dataset, mean: xr.Dataset, series: xr.Dataset | None, results: Results) -> None:
        """Compute and write all results."""

    @staticmethod
    @abstractmethod
    def report(config: RunConfig, record: Record) -> Chapter:
        """Describe the results from their files; the inputs may be gone."""

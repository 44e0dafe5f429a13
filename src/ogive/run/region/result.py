"""The result of a region's run, and the state of its units."""

import json
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import ArrayLike, NDArray

from ... import store
from ...core._storage import storage_of
from ...core._storage._ledger import is_store
from ...core._velocity.period import record_years
from ...core._velocity.rock_check import STABLE_GROUND, label_ground
from ...errors import ParameterError, StoreError, join_names
from ...products.regional._matches import MATCHES, UNITS
from ...products.regional._registration.cleaning import DEFAULT_CLEANING, Cleaner, Cleaning
from ...products.regional._registration.table import REGISTRATION, ShiftSource, read_table
from ...products.regional._table import CSV
from ...products.regional._tasks import read_state
from ...products.regional.layout import MOSAIC
from ...products.regional.ownership import find_owners
from .._display import embed_report, format_html, format_rows, shorten_path
from .._replaced import StoreVersions
from ._report import summarize_region
from ._units import load_units
from .plan import UNIT_NAMES

OUTCOMES = "outcomes"
"""The name of the state file with the problems of the units in the last run."""


@dataclass(frozen=True, repr=False)
class RegionResult:
    """The products of a region. A notebook displays it with its map.

    Parameters
    ----------
    output : str
        The folder or URL.
    units : GeoDataFrame
        One row for each unit: its scenes, pairs and blocks, its `status` ("done", "failed" or "skipped"), its
        `problem`, and the share of its pairs that are registered `on_rock` of its own.
    glaciers : GeoDataFrame
        One row for each glacier and year, as in `glaciers.parquet`.
    notes : dict of str to str
        What is missing, and how the pairs were registered.
    cleaning : tuple, optional
        The filters and corrections that `open_unit` applies.
    years : tuple of int, optional
        The years that the pairs of `open_unit` measure.
    """

    output: str
    units: gpd.GeoDataFrame
    glaciers: gpd.GeoDataFrame
    notes: dict[str, str]
    cleaning: Cleaning = DEFAULT_CLEANING
    years: tuple[int, ...] = ()
    _versions: StoreVersions = field(init=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_versions", StoreVersions.read(self.output))

    @property
    def files(self) -> dict[str, str]:
        """The path or URL of each product."""
        names = {
            "mosaic": MOSAIC,
            "table": CSV,
            "catalog": "stac/catalog.json",
            "map": "map.png",
            "report": "report.html",
        }
        return {kind: f"{self.output}/{name}" for kind, name in names.items()}

    @property
    def summary(self) -> dict[str, str]:
        """The rows that are printed first: place, images, years, speeds, and the measured share of the ice."""
        return summarize_region(self.glaciers, self.units)

    @property
    def failed(self) -> dict[str, str]:
        """The error of each unit that failed; the same call tries these again."""
        rows = self.units[self.units["status"] == "failed"]
        return dict(zip(rows["unit"], rows["problem"], strict=True))

    def open_mosaic(self) -> xr.Dataset:
        """Lazily open the annual velocities."""
        return store.open_store(self._versions.locate(MOSAIC))

    def open_unit(self, name: str) -> xr.Dataset:
        """Lazily open the pairs of a unit, corrected and filtered, for a time series of one of its glaciers.

        Pairs across orbits still hold their parallax: pass a selection of the cells to `ogive.correct.parallax`.

        Raises
        ------
        ParameterError
            There is no such unit with matches.
        """
        names = self.units.loc[self.units["on_rock"].notna(), "unit"].tolist()
        if name not in names:
            raise ParameterError(
                "name", rule="must be a unit with matches", value=repr(name), fix=f"one of {join_names(names)}"
            )
        raw = store.open_store(self._versions.locate(f"{UNITS}/{name}/{MATCHES}"))
        table = read_table(storage_of(self.output), name, REGISTRATION)
        cleaner = Cleaner(self.output, name, table, self.cleaning)
        pairs = cleaner.clean(raw)
        if self.years:
            pairs = record_years(pairs, self.years)
        if cleaner.glaciers is None or not (table["stable_shift_flag"] == ShiftSource.ROCK).any():
            return pairs
        return pairs.assign({STABLE_GROUND: label_ground(cleaner.glaciers.rock)})

    def find_owners(self, x: ArrayLike, y: ArrayLike, crs: Any) -> dict[str, NDArray[np.bool_]]:
        """Return for each unit, by name, a mask of the points that take their velocity from it.

        A point can have several owners: each Landsat path counts in addition to Sentinel-2.
        """
        areas = [unit.area for unit in load_units(storage_of(self.output), self.units["unit"])]
        x, y = np.broadcast_arrays(np.asarray(x, float), np.asarray(y, float))
        return find_owners(areas, x, y, str(crs))

    def to_json(self) -> str:
        """Serialise the paths, the summary, the notes and the units as JSON."""
        units = pd.DataFrame(self.units.drop(columns="geometry")).to_json(orient="records", date_format="iso")
        texts = {"summary": self.summary, "notes": self.notes}
        return json.dumps({"output": self.output, **self.files, **texts, "units": json.loads(units)})

    def __repr__(self) -> str:
        return format_rows(self.list_rows())

    def _repr_html_(self) -> str:
        rows = self.list_rows()
        if "Replaced" in rows:
            return format_html(rows, None, {})
        picture = None
        with suppress(FileNotFoundError):
            picture = storage_of(self.output).get("map.png")
        return format_html(rows, picture, {}) + embed_report(self.files["report"])

    def list_rows(self) -> dict[str, str]:
        """Return what is printed: the summary, the notes, and the paths of the products."""
        if replaced := self._versions.describe_change():
            return replaced | self.summary | self.notes
        return self.summary | self.notes | {kind.title(): shorten_path(path) for kind, path in self.files.items()}


def read_status(output: str | Path) -> pd.DataFrame:
    """Return the state of each unit of a region, and of its mosaic, also while it runs.

    Returns
    -------
    pd.DataFrame
        `unit`, `status` ("waiting", "running or interrupted", "done" or "failed"), the `blocks` of its store, how many
        of them are `done` and `failed`, and the `problem` of the last run.
    """
    storage = storage_of(output)
    problems = read_state(storage, OUTCOMES).get("problems", {})
    keys = {name: f"{UNITS}/{name}/{MATCHES}" for name in read_state(storage, UNIT_NAMES).get("names", [])}
    keys["mosaic"] = MOSAIC
    rows = []
    for name, key in keys.items():
        path = f"{storage.name}/{key}"
        problem = problems.get(name, "")
        count = {"blocks": 0, "done": 0, "failed": 0}
        state = "waiting"
        try:
            if is_store(storage_of(path)):
                count = {column: number for column, number in store.status(path).items() if column in count}
                state = "done" if count["done"] == count["blocks"] else "running or interrupted"
        except StoreError as error:
            problem = problem or str(error)
        if problem or count["failed"]:
            state = "failed"
        rows.append({"unit": name, "status": state, **count, "problem": problem})
    return pd.DataFrame(rows)

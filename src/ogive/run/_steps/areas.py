"""Mean velocities over named places, and change between two periods: the sections `areas` and `change` of a run.

Their settings are checked before the matching, and their results are computed for the report.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox

from ... import areas
from ..._advice import advise, advise_in
from ...areas._periods import period_text, periods_of
from ...areas._selection import require_bounds, within
from ...core import grid
from ...core._runtime.progress import begin_step
from ...core._storage.paths import AnyPath, as_path
from ...core._velocity.median_map import locate
from ...cube.places import name_points
from ...errors import MaskError, ParameterError, StoreError, get_message
from ...export import to_geotiff
from .._advice import AREA_KEYS
from .._own_files import writing_own
from ..config import AREAS, RunConfig

log = logging.getLogger("ogive")

CHANGE_BANDS = ["dv", "dv_error", "p_value", "dvx", "dvy"]
"""Bands of the GeoTIFF of a change."""
_LINE_KEYS = ("lines", "gates")


@dataclass
class AreaResults:
    """The results of the sections `areas` and `change`, by kind of place, such as "polygons" or "gates"."""

    places: dict[str, gpd.GeoDataFrame] = field(default_factory=dict)
    """The polygons, lines, gates and glaciers, in the coordinate system of the grid."""
    means: dict[str, gpd.GeoDataFrame] = field(default_factory=dict)
    """The mean velocity of each place, as tables from `areas.table`."""
    changes: dict[str, gpd.GeoDataFrame] = field(default_factory=dict)
    """The change in velocity of each place between the two periods, as tables from `areas.change_table`."""
    change: xr.Dataset | None = None
    """The map of the change in velocity between the two periods, from `areas.change`."""
    files: list[AnyPath] = field(default_factory=list)
    """The files that were written."""
    problems: list[str] = field(default_factory=list)
    """A sentence for each result that failed."""


def check_areas(config: RunConfig, velocity: xr.Dataset) -> None:
    """Read every place of the section `areas`, and check that the results can be written to their folder.

    Raises
    ------
    MaskError, ParameterError
        A place cannot be read, is of the wrong kind, or is off the grid; a result would replace its input.
    """
    geobox = grid.geobox_of(velocity)
    folder = as_path(config.output) / AREAS
    sources = config.areas.sources()
    for kind, source in sources.items():
        read_run_places(config, kind, geobox)
        if isinstance(source, str) and Path(source).resolve().parent == folder.resolve():
            fix = "move the file to another folder"
            raise ParameterError(f"areas.{kind}", rule="must not lie among the results", value=source, fix=fix)
    if (sources or config.change.wanted) and folder.exists() and not folder.is_dir():
        raise ParameterError(str(folder), rule="must be a folder for the tables", fix="rename this file")


def check_periods(config: RunConfig, dataset: xr.Dataset) -> None:
    """Refuse periods that the pairs or windows of a dataset cover too little, and points that lie off the map.

    Raises
    ------
    ParameterError
    """
    if config.points and "time" in dataset.dims:  # only a series is plotted at them
        locate(dataset, name_points(config.points, grid.geobox_of(dataset)))
    if not (config.areas.sources() or config.change.wanted):
        return
    bounds = require_bounds(dataset, "areas")
    requested = {}
    if config.areas.sources() and config.areas.every is not None:
        requested["areas.every"] = periods_of(config.areas.every, bounds)
    if config.change.wanted:
        for name, when in config.change:
            requested[f"change.{name}"] = np.array([areas.period(when)])
    for name, periods in requested.items():
        used_bounds = require_bounds(within(dataset, periods, name), name)
        starts = periods[:, 0]
        ends = periods[:, 1]
        overlap = np.minimum(ends, used_bounds.max()) - np.maximum(starts, used_bounds.min())
        cover = float(np.max(overlap / (ends - starts)))
        if cover < config.areas.min_cover:
            raise ParameterError(
                name,
                rule=f"needs data on {config.areas.min_cover:.0%} of a period's days (areas.min_cover)",
                value=f"at most {cover:.0%}, from data of {period_text((bounds.min(), bounds.max()))}",
                fix=advise("choose shorter periods, widen {search.datetime}", "lower {areas.min_cover}"),
            )


@contextmanager
def log_once() -> Iterator[None]:
    """Drop repeated log messages: every table of one dataset gives the same warnings."""
    seen: set[str] = set()

    def is_new(record: logging.LogRecord) -> bool:
        repeated = record.getMessage() in seen
        seen.add(record.getMessage())
        return not repeated

    log.addFilter(is_new)
    try:
        yield
    finally:
        log.removeFilter(is_new)


def choose_dataset(velocity: xr.Dataset, series: xr.Dataset | None) -> xr.Dataset:
    """Return the series if it has any valid value, otherwise the pairs."""
    return series if series is not None and series["vx"].notnull().any() else velocity


def write_areas(config: RunConfig, dataset: xr.Dataset) -> AreaResults:
    """Compute the tables and the map of change, and write them into the run's folder.

    A result that fails, for example because a file has gone, is listed in `problems` and does not stop the run, whose
    velocities are complete.
    """
    results = AreaResults()
    for kind in config.areas.sources():
        with _note_failure(kind, results.problems):
            _write_tables(config, dataset, kind, results)
    if config.change.wanted:
        with _note_failure("change", results.problems):
            _write_change_map(config, dataset, results)
    return results


@contextmanager
def _note_failure(name: str, problems: list[str]) -> Iterator[None]:
    """Catch an error in computing the results for `name`: log it, and append it to `problems`."""
    try:
        with advise_in(AREA_KEYS):
            yield
    except (MaskError, ParameterError, StoreError) as error:
        problem = f"The results for {name} are missing or incomplete: {get_message(error)}"
        problems.append(problem)
        log.warning("%s", problem)


def _write_tables(config: RunConfig, dataset: xr.Dataset, kind: str, results: AreaResults) -> None:
    """Write the mean velocities of one kind of place, and their change if asked for. Adds both to `results`."""
    section = config.areas
    results.places[kind] = read_run_places(config, kind, grid.geobox_of(dataset))
    source = section.sources()[kind]
    options: dict[str, Any] = {"names": section.column(kind), "crs": section.crs, "min_cover": section.min_cover}
    begin_step(f"computing the means of the {kind}")
    means = areas.table(dataset, source, every=section.every, **options)
    _save_table(config, means, kind, results.files)
    results.means[kind] = means
    if config.change.wanted:
        changes = areas.change_table(dataset, source, before=config.change.before, after=config.change.after, **options)
        _save_table(config, changes, f"{kind}-change", results.files)
        results.changes[kind] = changes


def _save_table(config: RunConfig, table: gpd.GeoDataFrame, stem: str, files: list[AnyPath]) -> None:
    """Write a table in each format that the run asks for, and append the paths to `files`."""
    output = as_path(config.output)
    for suffix in config.areas.formats:
        name = f"{AREAS}/{stem}.{suffix}"
        with writing_own(output, name) as local:
            areas.write_table(table, local)
        files.append(output / name)


def _write_change_map(config: RunConfig, dataset: xr.Dataset, results: AreaResults) -> None:
    """Write the map of the change between the two periods as a GeoTIFF. Adds it to `results`."""
    periods = config.change
    change = areas.change(dataset, before=periods.before, after=periods.after, min_cover=config.areas.min_cover)
    results.change = change.compute()
    output = as_path(config.output)
    name = f"{AREAS}/change.tif"
    with writing_own(output, name) as local:
        to_geotiff(results.change, local, variable=CHANGE_BANDS)
    results.files.append(output / name)


def read_run_places(config: RunConfig, kind: str, geobox: GeoBox) -> gpd.GeoDataFrame:
    """Read the polygons or lines that the setting `areas.<kind>` names, in the coordinate system of the grid."""
    section = config.areas
    name = f"areas.{kind}"
    try:
        with advise_in(AREA_KEYS):
            source = section.sources()[kind]
            places = areas.read_places(source, geobox, names=section.column(kind), crs=section.crs)
    except (MaskError, ParameterError) as error:
        error.reword(what=f"{name}: {error.what}")
        raise
    shapes = places.geometry.to_numpy()
    if kind in _LINE_KEYS:
        has_wrong_type = shapely.get_dimensions(shapes) == 2
        rule = "must hold open lines"
        fitting_key = "polygons"
    else:
        has_wrong_type = shapely.get_dimensions(shapes) == 1
        rule = "must hold polygons"
        fitting_key = "lines"
    if has_wrong_type.any():
        raise MaskError(
            name,
            rule=rule,
            value=repr(places["name"][has_wrong_type].iloc[0]),
            fix=advise("name it in {areas.$key}", key=fitting_key),
        )
    on_grid = shapely.intersects(shapes, geobox.extent.geom)
    # A file of a whole region may extend beyond the grid, but every place typed into the run file must be on it.
    is_typed = isinstance(source, dict) and "features" not in source
    is_in_area = on_grid.all() if is_typed else on_grid.any()
    if not is_in_area:
        box = tuple(round(side) for side in geobox.boundingbox)
        fix = advise(
            "give longitude and latitude in this order", "map coordinates within $box", "set {areas.crs}", box=box
        )
        raise MaskError(name, rule="must lie in the area", value=repr(places["name"][~on_grid].iloc[0]), fix=fix)
    return places

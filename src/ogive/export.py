"""Copies for other tools: GeoTIFF, GeoPackage, netCDF, point tables, the ITS_LIVE datacube layout, cubes for TICOI.

Every writer writes under a temporary name beside the target and renames at the end, so a failed or interrupted
export leaves nothing that looks finished, and what was there before stays until the new file is complete. Cubes and
maps pass through block by block. Paths are local; copy the result to an object store with the tools of the store.
Where pairs are not corrected by stable ground, the copy and the log say so. Copies of pictures without a georeference
have a local coordinate system and no latitudes.
"""

import logging
import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from itertools import chain
from pathlib import Path
from typing import Any

import numpy as np
import xarray as xr
from zarr.abc.buffer import Buffer
from zarr.storage import LocalStore

from .core import grid, ground, kinds, provenance
from .core._attrs import ESTIMATOR
from .core._datasets import When, check_directions, standard_input
from .core._datasets.lengths import lengths_attribute
from .core._files import expand_home
from .core._runtime.words import format_count
from .core._storage.saving import saving
from .core._velocity import not_asked
from .core._velocity.map_variables import MAP_VARIABLES
from .core._velocity.median_map import locate as locate
from .core._velocity.median_map import map_at as map_at
from .core._velocity.median_map import time_dimension as time_dimension
from .cube.places import name_points
from .errors import ParameterError
from .formats import _itslive, _ticoi_layout
from .formats._own_rasters import PERIOD
from .formats._point_tables import describe_table
from .invert._apply_map import average_pairs
from .products import _netcdf
from .products._gis import write_bands, write_map, write_points
from .products._layers import describe_estimator, find_main_map, period_of, read_maps, select_layers
from .products._netcdf import COMPRESSED, spans, write_netcdf
from .products._point_rows import tabulate_named, tabulate_valid, write_csv, write_parquet
from .products._vectors import vector_tables
from .store._points import read_by_point
from .store._schema import add_derived, itslive_attributes

log = logging.getLogger("ogive")

_MAX_ZEROED_SHARE = 0.1
"""Share of the moving vectors that rounding may turn into 0 without a warning. Still ground stays below this share if
its noise exceeds 1.3 m/yr, and with that much noise rounding biases no mean."""


def _saving(
    dataset: xr.Dataset, path: str | Path, overwrite: bool | None, places: Any = None
) -> AbstractContextManager[Path]:
    """Return a context that gives a temporary path, and renames it to `path`; the inputs are never replaced."""
    return saving(path, overwrite, inputs=(dataset.encoding.get("source"), places))


def _carry_attributes(dataset: xr.Dataset, when: int | None = None) -> dict[str, str]:
    """Return the attributes of every export: metres of the map or of the ground, the correction, unmatched cells."""
    attrs = lengths_attribute(dataset) | provenance.correction_attributes(dataset, when)
    cells = not_asked.find_cells(dataset)
    share = 0.0 if cells is None else float(cells.mean().values)
    if share:
        attrs["not_asked"] = f"{100 * share:.0f} % of the grid is empty: {not_asked.LABEL} (see all_cells)"
    return attrs


def _finish(dataset: xr.Dataset, path: str | Path, when: int | None = None) -> Path:
    """Warn if the file holds pairs without a correction, and return its path."""
    if sentence := provenance.correction(dataset, when).sentence:
        log.warning("%s: %s", Path(path).name, sentence)
    return Path(expand_home(path))


@standard_input(directions="unused", dataset="cells", of_run="map", all_pairs=True)
def to_geotiff(
    dataset: xr.Dataset,
    path: str | Path,
    *,
    variable: str | Sequence[str] | None = None,
    when: When = None,
    all_dates: bool = False,
    clip: Any = None,
    cog: bool = True,
    overwrite: bool | None = None,
) -> Path:
    """Write maps as a (cloud-optimised) GeoTIFF, one float32 band for each variable, NaN = no data.

    Parameters
    ----------
    dataset : xr.Dataset
        A map or the result of a run, pairs or a series; or maps of another kind, such as those of `ogive.elevation`
        and `ogive.structure`. The tags `first_date`, `last_date` and `estimator` say what the file holds;
        `before` and `after` name the periods of a change.
    path : path
        Target file.
    variable : str or sequence of str, optional
        Names of maps; several become bands with descriptions. Default: `v`; of another kind, its main map.
    when : int or str, optional
        Position in time, or a date, month, year or period, whose mean velocity is written.
        None: all times, as in `view.speed_map`.
    all_dates : bool
        One band for each variable and date, in the order of time and named by its period. The file is tiled,
        but not cloud-optimised.
    clip : outlines or mask, optional
        Cells outside it have no data.
    cog : bool
        Cloud-optimised, with overviews; False: tiled GeoTIFF.
    overwrite : bool, optional
        True replaces whatever is at the path, False nothing. Default: only an earlier export that is unchanged.

    Returns
    -------
    Path

    Raises
    ------
    StoreError
        The path must not be replaced, or its folder is missing.
    ParameterError
        See `map_at`.
    """
    names = _list_variables(find_main_map(dataset) if variable is None else variable)
    if any(re.match(r"d?v[xy]|d[xy]|e[xy]{2}", name) for name in names):
        check_directions(dataset, "dataset")
    target = _saving(dataset, path, overwrite, clip)
    in_every_map = {name for name, row in MAP_VARIABLES.items() if not row.is_optional}
    if not all_dates and all(name in in_every_map or name not in dataset for name in names):
        dataset = average_pairs(dataset, when)
    tags = _tags(dataset, when) | _period(dataset, when)
    tags[ESTIMATOR] = describe_estimator(dataset, when, all_dates=all_dates)
    units = {name: _read_unit(dataset, name) for name in names}
    with target as part:
        if all_dates:
            write_bands(*select_layers(dataset, names, when, clip), part, tags, units)
        else:
            blocks = read_maps(dataset, names, when, clip)
            first_block = next(blocks)  # reading it checks `variable` and `when`
            blocks = chain([first_block], blocks)
            if time_dimension(dataset) and ESTIMATOR not in dataset.attrs:
                tags["composite"] = "median over time" if when is None else f"position {when}"
            write_map(blocks, grid.geobox_of(dataset), names, part, tags, units, cog=cog)
    return _finish(dataset, path, when)


def _list_variables(variable: object) -> list[str]:
    """Return the argument `variable` of `to_geotiff` as a list of names."""
    names: list[Any] = [variable]
    if isinstance(variable, Iterable) and not isinstance(variable, str):
        names = list(variable)
    if not names or not all(isinstance(name, str) for name in names):
        raise ParameterError("variable", rule="must be a name or a list of names", value=variable, fix="write 'v'")
    return names


def _read_unit(dataset: xr.Dataset, name: str) -> str:
    """Return the unit that a map states; without one, meter/year for a name that begins with v, and else ""."""
    if name in dataset and dataset[name].attrs.get("units"):
        return str(dataset[name].attrs["units"])
    return "meter/year" if name.startswith("v") else ""


def _tags(dataset: xr.Dataset, when: int | None) -> dict[str, str]:
    """Return the global attributes that a GeoTIFF or a GeoPackage keeps."""
    kept: tuple[str, ...] = ("title", "institution", "provenance", "schema_version", "year_length_days")
    kept += ("before", "after")  # the two periods of a change
    if not kinds.is_built_in(kinds.kind_of(dataset)):
        kept += ("kind", "vertical_datum", "reference_time", "time_coverage_start", "time_coverage_end")
    tags = {name: str(dataset.attrs[name]) for name in kept if name in dataset.attrs}
    return tags | _carry_attributes(dataset, when)


def _period(dataset: xr.Dataset, when: int | None) -> dict[str, str]:
    """Return tags with the first and the last date of a map; none if the dataset has no dates."""
    dates = period_of(dataset, when)
    if dates is None:
        return {}
    return {tag: str(date.astype("M8[us]")) for tag, date in zip(PERIOD, dates, strict=True)}


@standard_input(dataset="cells", of_run="map", all_pairs=True)
def to_geopackage(
    dataset: xr.Dataset,
    path: str | Path,
    *,
    when: When = None,
    all_dates: bool = False,
    spacing: float | None = None,
    clip: Any = None,
    overwrite: bool | None = None,
) -> Path:
    """Write valid vectors as points of a GeoPackage, for arrows in a GIS.

    Columns: `x`, `y`; `vx`, `vy`, `v` and their 1-sigma errors [meter/year], of a mosaic `vx_std` and `vy_std`;
    `count`; `direction` [degree, clockwise from the y axis of the map]; `first_date`, `last_date`. Then
    follow the columns of `to_points` from `velocity_unit` on, which let `open_velocity` read a single map back.
    Columns that the dataset lacks are left out. The errors of a median over time are those of a typical single date.

    Parameters
    ----------
    dataset : xr.Dataset
        A map or the result of a run, pairs or a series.
    path : path
        Ends in `.gpkg`.
    when, clip, overwrite
        As in `to_geotiff`.
    all_dates : bool
        A point for each cell and date, block by block.
    spacing : float, optional
        Distance between points [m], rounded to whole cells. Values are not averaged. Default: every cell.

    Raises
    ------
    ParameterError
        Another suffix, no vectors, or a spacing that is not positive.
    StoreError
        The path must not be replaced, or its folder is missing.
    """
    _suffix(path, ".gpkg")
    with _saving(dataset, path, overwrite, clip) as part:
        if not all_dates:
            dataset = average_pairs(dataset, when)
        tables = (describe_table(rows, dataset) for rows in vector_tables(dataset, when, all_dates, spacing, clip))
        write_points(tables, grid.geobox_of(dataset).crs, part, _tags(dataset, when))
    return _finish(dataset, path, when)


def _assert_placed(dataset: xr.Dataset, layout: str) -> None:
    """Refuse a dataset without a georeference, which the `layout` of another program cannot hold."""
    if ground.is_picture_grid(grid.geobox_of(dataset)):
        rule = f"comes from pictures without a georeference, and the layout of {layout} needs a place on Earth"
        raise ParameterError("dataset", rule=rule, fix="write netCDF, a GeoTIFF or a GeoPackage instead")


@standard_input(dataset="cells", of_run="map", all_pairs=True)
def to_netcdf(dataset: xr.Dataset, path: str | Path, *, overwrite: bool | None = None) -> Path:
    """Write a velocity or a series as CF netCDF-4, block by block.

    The `_FillValue` is NaN for floats and 0 for chip sizes; flags have none, because each of their values has a
    meaning. Dates are float64 days since 1970-01-01 (exact to a microsecond); `time_bnds` is encoded like its time
    axis. Texts are arrays of characters. Pairs keep their order. `v_error` and some global attributes are added, as in
    a store, for programs that read ITS_LIVE cubes.

    Parameters
    ----------
    dataset : xr.Dataset
        velocity or series, lazy or in memory.
    path : path
        Target file.
    overwrite : bool, optional
        True replaces whatever is at the path, False nothing. Default: only an earlier export that is unchanged.

    Raises
    ------
    StoreError
        The path must not be replaced, its folder is missing, or h5netcdf and h5py are not installed.
    GridError
        The dataset has no coordinate system.
    """
    whole = add_derived(dataset)
    whole = whole.assign_attrs(itslive_attributes(whole) | provenance.correction_attributes(dataset))
    out, encoding = _netcdf.layout(whole)
    with _saving(dataset, path, overwrite) as part:
        write_netcdf(out, encoding, part)
    return _finish(dataset, path)


@standard_input(velocity=("cells", "pairs"), of_run="pairs", all_pairs=True)
def to_itslive(velocity: xr.Dataset, path: str | Path, *, author: str = "ogive", overwrite: bool | None = None) -> Path:
    """Write a velocity as a Zarr version 2 store in the layout of the ITS_LIVE datacubes.

    Velocities are int16 in steps of 1 m/yr, in chunks (pairs, 10, 10), with consolidated metadata. Speeds above
    32 766 m/yr become missing. Readers of ITS_LIVE cubes, GDAL's Zarr driver among them, open the store as it is.
    A warning says so if the rounding turns more than 10 % of the moving vectors into 0; `to_netcdf` does not round.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x).
    path : path
        Target folder, by custom `*.zarr`.
    author : str
        Global attribute. Some readers (TICOI) recognise an ITS_LIVE cube only by the author string of ITS_LIVE; set
        it for such a reader if you must, but do not pass the copy on under their name.
    overwrite : bool, optional
        True replaces whatever is at the path, False nothing. Default: only an earlier export that is unchanged.

    Raises
    ------
    StoreError
        The path must not be replaced, or its folder is missing.
    ParameterError
        No pairs, a missing variable, or a sensor code that does not fit.
    """
    _assert_placed(velocity, "ITS_LIVE")
    out, encoding = _itslive.layout(velocity, author)
    out.attrs |= _carry_attributes(velocity)
    moving = 0
    zeroed = 0

    def count_zeroed(block: xr.Dataset) -> None:
        nonlocal moving, zeroed
        larger = np.maximum(np.abs(block["vx"].values), np.abs(block["vy"].values))
        moving += int((larger > 0).sum())
        zeroed += int(((larger > 0) & (larger <= 0.5)).sum())

    with _saving(velocity, path, overwrite) as part:
        _write_zarr(out, encoding, part, count_zeroed)
    if zeroed:
        text = "%s: the layout of ITS_LIVE rounds to whole m/yr, which turns %d of %s into 0. Fix: write netCDF"
        level = logging.WARNING if zeroed > _MAX_ZEROED_SHARE * moving else logging.INFO
        log.log(level, text, Path(path).name, zeroed, format_count(moving, "vector"))
    return _finish(velocity, path)


@standard_input(dataset=("cells", "times"), of_run="pairs", all_pairs=True)
def to_ticoi(dataset: xr.Dataset, path: str | Path, *, author: str = "ogive", overwrite: bool | None = None) -> Path:
    """Write a velocity or a series so that the generic loader of TICOI opens it: netCDF (`.nc`) or Zarr (`.zarr`).

    Dimensions (mid_date, y, x): `vx`, `vy` float32 [meter/year], `date1`, `date2`, `errorx`, `errory`, `sensor` (`S2A`,
    `L8`), `source`; attribute `proj4`. That loader deletes values with a component of exactly 0; such components are
    written as 0.001 m/yr. A series is given as its windows: `date1` and `date2` are their edges.

    Parameters
    ----------
    dataset : xr.Dataset
        velocity or series.
    path : path
        Target; its suffix selects the format.
    author : str
        Global attribute. The names of some authors make TICOI choose another loader.
    overwrite : bool, optional
        True replaces whatever is at the path, False nothing. Default: only an earlier export that is unchanged.

    Raises
    ------
    ParameterError
        Another suffix, no pairs, or a missing variable.
    StoreError
        The path must not be replaced, its folder is missing, or netCDF cannot be written.
    """
    is_netcdf = _suffix(path, ".nc", ".zarr") == ".nc"
    _assert_placed(dataset, "TICOI")
    out, encoding = _ticoi_layout.layout(dataset, author)
    out.attrs["history"] = _netcdf.history(dataset.attrs, "export.to_ticoi")
    out.attrs |= _carry_attributes(dataset)
    if is_netcdf:
        for name, variable_encoding in encoding.items():
            chunks = variable_encoding.pop("chunks", None)
            if out[name].ndim == 3:
                variable_encoding.update({"chunksizes": chunks, **COMPRESSED})
    with _saving(dataset, path, overwrite) as part:
        if is_netcdf:
            write_netcdf(out, encoding, part)
        else:
            _write_zarr(out, encoding, part)
    return _finish(dataset, path)


def _suffix(path: str | Path, *known: str) -> str:
    """Return the suffix of a path, and refuse one that is not `known`."""
    suffix = Path(path).suffix.lower()
    if suffix not in known:
        raise ParameterError("path", rule=f"must end in {' or '.join(known)}", value=str(path))
    return suffix


class _GuardedStore(LocalStore):
    """A Zarr store in a folder that keeps the error of its first failed write in `error`, and skips all later writes.

    Zarr would raise at once and leave its other writes running. They would create the folder again after its removal.
    """

    error: OSError | None = None

    async def set(self, key: str, value: Buffer) -> None:
        await self._write(super().set, key, value)

    async def set_if_not_exists(self, key: str, value: Buffer) -> None:
        await self._write(super().set_if_not_exists, key, value)

    async def _write(self, write: Callable[[str, Buffer], Awaitable[None]], key: str, value: Buffer) -> None:
        try:
            if self.error is None:
                await write(key, value)
        except OSError as error:
            self.error = error


def _write_zarr(
    out: xr.Dataset,
    encoding: dict[str, dict[str, Any]],
    part: Path,
    inspect: Callable[[xr.Dataset], None] = lambda _: None,
) -> None:
    """Write a Zarr version 2 store, in the blocks of `vx`; `inspect` is called with each block before it is encoded."""
    cube_names = [name for name in out.data_vars if out[name].ndim == 3]
    # All other variables are computed now, so that they are written with the metadata.
    out = out.assign(out.drop_vars(cube_names).compute())
    cubes = out[cube_names].drop_vars(["mid_date", "y", "x"])
    store = _GuardedStore(part)
    try:
        out.to_zarr(store, mode="w", zarr_format=2, consolidated=True, encoding=encoding, compute=False)
        # Block after block, because one graph over all of them holds every pair of the whole map at once. Computed
        # before it is written, so that no thread still writes into a store that a failure removes.
        for block in spans(cubes["vx"]):
            if store.error is None:
                values = cubes.isel(block).compute()
                inspect(values)
                values.to_zarr(store, region=block, zarr_format=2, consolidated=True)
    finally:
        if store.error is not None:
            raise store.error


@standard_input(dataset="cells", of_run="series", all_pairs=True)
def to_points(
    dataset: xr.Dataset,
    path: str | Path,
    points: Any = None,
    *,
    overwrite: bool | None = None,
) -> Path:
    """Write velocities as a table: `.csv`, `.parquet` or `.gpkg`, by the suffix.

    Columns: `name` (named points only); `pair_id`, `acquisition_date_img1`, `acquisition_date_img2`, `mid_date` or
    `time`; `x`, `y` [m]; `lon`, `lat` [degree, WGS 84]; `vx`, `vy`, `v` and their errors [meter/year]; `count`;
    `flag`; `correction`, where pairs are not corrected by stable ground; `first_date`, `last_date` of a window;
    `velocity_unit`; `crs` of `x`, `y`, `vx` and `vy`, such as "EPSG:32632"; `cell_width`, `cell_height`; `lengths`,
    "ground" or "map". Columns that the dataset lacks are left out. `open_velocity` reads the table back.
    In CSV, a name that a spreadsheet would compute, such as `=1+1`, gets an apostrophe in front. ogive accepts that
    apostrophe in the tables that it reads.

    Parameters
    ----------
    dataset : xr.Dataset
        velocity or series.
    path : path
        Target file.
    points : (x, y), a list or mapping of them, a vector file or a GeoDataFrame, optional
        Map coordinates, or longitude and latitude.
        Each point gives one row for every time, valid or not, from the cell that holds it.
        None: one row for every valid pixel and time, block by block.
    overwrite : bool, optional
        True replaces whatever is at the path, False nothing. Default: only an earlier export that is unchanged.

    Raises
    ------
    ParameterError
        Another suffix, or a point outside the grid.
    StoreError
        The path must not be replaced, or its folder is missing.
    """
    suffix = _suffix(path, ".csv", ".parquet", ".gpkg")
    if not {"vx", "vy"} <= set(dataset.data_vars):
        raise ParameterError("dataset", rule="needs vx and vy", fix="pass pairs, a series or a mosaic")
    if points is None:
        tables = tabulate_valid(dataset)
    else:
        places = name_points(points, grid.geobox_of(dataset))
        rows, columns = locate(dataset, places)
        not_asked.warn_of_points("to_points", dataset, places)
        cells = read_by_point(dataset).isel(y=xr.DataArray(rows, dims="name"), x=xr.DataArray(columns, dims="name"))
        tables = tabulate_named(cells.assign_coords(name=list(places)), dataset)
    with _saving(dataset, path, overwrite, points) as part:
        if suffix == ".csv":
            write_csv(tables, part)
        elif suffix == ".gpkg":
            write_points(tables, grid.geobox_of(dataset).crs, part, _tags(dataset, None))
        else:
            write_parquet(tables, part)
    return _finish(dataset, path)

"""Point tables as velocities: those of ITS_LIVE (CSV) as one cell, those of `export.to_points` on their grid."""

import logging
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
import pyproj
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from ..core import grid, ground, provenance
from ..core._attrs import RATE, TIME
from ..core._crs import get_transformer
from ..core._datasets.lengths import lengths_attribute
from ..core._datasets.variables import DATES
from ..core._sensor_files import list_radar_codes
from ..core._tables.table import Table
from ..errors import StoreError, join_names
from ._assembly import ERRORS, MAPS, assemble, attributes
from ._pictures import export_crs, restore_crs
from ._readings import NOTHING, UNDERSTOOD, Given, reading_of
from ._velocity_maps import PERIOD

log = logging.getLogger("ogive")

CELL = 120.0
"""Cells of the ITS_LIVE grid [m]."""
_NEEDED = ("mid_date", "lon", "lat", "vx", "vy", "vx_error", "vy_error", "date_dt", "epsg")
UNIT = "meter/year"
_OWN_NEEDED = ("x", "y", "vx", "vy", "velocity_unit", "crs", "cell_width", "cell_height")
_RATES = (*MAPS, *ERRORS, "v_error")
_OWN_TEXTS = (*DATES, *PERIOD, "time", "velocity_unit", "crs", ground.LENGTHS, "correction")
_TEXTS = ("mid_date", "mission", "satellite", *_OWN_TEXTS)
_COLUMNS = frozenset((*_NEEDED, *_OWN_NEEDED, *_TEXTS, *_RATES, "pair_id", "count", "flag"))
_MAX_SIDE_CELLS = 200_000
"""The most cells along a side of the grid: more than Antarctica has in cells of 30 m."""


def describe_table(rows: pd.DataFrame, dataset: xr.Dataset) -> pd.DataFrame:
    """Add the columns that say what the numbers of a dataset's rows mean, by which `open_point` reads them back."""
    box = grid.geobox_of(dataset)
    crs = f"EPSG:{box.crs.epsg}" if box.crs is not None and box.crs.epsg else export_crs(box.crs)
    columns: dict[str, Any] = {"velocity_unit": UNIT, "crs": crs}
    columns |= {"cell_width": abs(box.resolution.x), "cell_height": abs(box.resolution.y)}
    columns |= lengths_attribute(dataset)
    # Texts have their type in a block without rows, too.
    return rows.assign(**columns).astype({name: "string" for name, value in columns.items() if isinstance(value, str)})


def open_point(name: str, given: Given = NOTHING) -> xr.Dataset:
    """Open a point table of ogive or of ITS_LIVE."""
    source: str | pd.DataFrame = name
    if (suffix := Path(name).suffix.lower()) in (".parquet", ".gpkg") and not Path(name).is_file():
        raise StoreError(name, rule="does not exist", fix="name a local file")
    if suffix == ".parquet":
        source = pd.read_parquet(name)
    elif suffix == ".gpkg":
        # Not by GDAL, which goes by the content of a file and would follow a virtual one to other sources.
        with closing(sqlite3.connect(f"{Path(name).resolve().as_uri()}?mode=ro", uri=True)) as database:
            has_layer = database.execute("SELECT 1 FROM sqlite_master WHERE name = 'velocity' AND type = 'table'")
            source = pd.read_sql("SELECT * FROM velocity", database) if has_layer.fetchone() else pd.DataFrame()
    table = Table(source, _COLUMNS, _TEXTS, StoreError)
    is_own = suffix != ".csv" or "velocity_unit" in table.names
    return (_open_own if is_own else _open_itslive)(table, name, given)


def _open_own(table: Table, name: str, given: Given) -> xr.Dataset:
    """Open a table of `export.to_points` as pairs, a series or a map. Cells without a row have no data."""
    given.assert_unneeded(name)
    dates = DATES if "mid_date" in table.names else PERIOD if "time" in table.names else ()
    missing = [column for column in (*_OWN_NEEDED, *dates) if column not in table.names]
    if missing or table.index.empty:
        value = f"no {join_names(missing)}" if missing else "no row"
        raise StoreError(name, rule="must be a table of export.to_points", value=value, fix="export the data with it")
    # 1. The layer and the cell of each row.
    box, rows, columns = _locate_rows(table, name)
    keys = pd.DataFrame({"pair_id": table.numbers("pair_id") if "pair_id" in table.names else np.zeros(rows.size)})
    for column in dates:
        (keys[column],) = table.dates(column)
    if keys.isna().to_numpy().any():
        raise StoreError(name, rule=f"needs {join_names(keys)} in every row", fix="delete the other rows")
    layers = keys.groupby(list(keys)).ngroup().to_numpy()
    first_rows = np.unique(layers, return_index=True)[1]
    cells = np.stack([layers, rows, columns])
    shape = (first_rows.size, *box.shape)
    # 2. The maps.
    values = {column: table.numbers(column).astype(np.float32) for column in _RATES if column in table.names}
    unit = {"units": _read_constant(table, "velocity_unit", name)}
    values = {n: reading_of(n, xr.Variable("row", v, unit), name, given).of(v) for n, v in values.items()}
    distinct = pd.DataFrame({"cell": np.ravel_multi_index(tuple(cells), shape), **values}).drop_duplicates()
    if distinct["cell"].duplicated().any():
        if dates:
            rule = "has different rows for one cell and date"
            fix = "open each export for itself"
        else:
            rule = "has different rows for one cell"
            fix = "write several dates with export.to_points"
        raise StoreError(name, rule=rule, fix=fix)
    dims = ("mid_date" if dates == DATES else "time", "y", "x")
    maps = {n: xr.DataArray(_spread(v, cells, shape, np.nan), dims=dims, attrs=RATE) for n, v in values.items()}
    others = {
        column: (dims, _spread(table.numbers(column).astype(dtype), cells, shape, fill), attrs)
        for column, dtype, fill, attrs in (
            ("count", "float32", 0, {"units": "1", "grid_mapping": "mapping"}),
            ("flag", "uint16", flags.NO_DATA, {**flags.attributes(), "grid_mapping": "mapping"}),
        )
        if column in table.names
    }
    # 3. Their dates.
    by_layer = {column: keys[column].to_numpy("M8[ns]")[first_rows] for column in dates}
    origin = {"layout": "table of ogive", "path": name}
    if dates == DATES:
        for error in values.keys() & ERRORS:
            if np.array_equal(values[error], values[error][first_rows][layers], equal_nan=True):
                by_layer[error] = values[error][first_rows]
                del maps[error]
        by_layer["mid_date"] = table.dates("mid_date")[0][first_rows]
        out = assemble(maps, by_layer, box, np.array("ogive"), **origin).assign(others)
        if "correction" in table.names:
            uncorrected = (table.labels("correction")[first_rows] == "uncorrected").sum()
            out.attrs |= {provenance.UNCORRECTED_PAIRS: f"{uncorrected} of {first_rows.size}"} if uncorrected else {}
    else:
        out = xr.Dataset({**maps, **others}, grid.georeference(box), attributes("series" if dates else "mosaic"))
        if dates:
            time = ("time", table.dates("time")[0][first_rows], {**TIME, "bounds": "time_bnds"})
            out = out.assign_coords(time=time, time_bnds=(("time", "bnds"), np.stack(list(by_layer.values()), 1)))
        out = provenance.record(out if dates else out.squeeze("time"), "open_velocity", **origin)
        if "correction" in table.names:
            log.warning("%s: its column correction says %r", name, table.labels("correction")[0])
    if ground.LENGTHS in table.names:
        out.attrs[ground.LENGTHS] = _read_constant(table, ground.LENGTHS, name)
    return out


def _read_constant(table: Table, column: str, name: str) -> str:
    entries = pd.unique(table.labels(column) if column in _TEXTS else table.numbers(column))
    if len(entries) != 1:
        raise StoreError(
            name, rule=f"must have one {column}", value=join_names(entries), fix="open each export for itself"
        )
    return str(entries[0])


def _locate_rows(table: Table, name: str) -> tuple[GeoBox, NDArray[np.int64], NDArray[np.int64]]:
    """Return the smallest grid that holds all points, and the row and the column of each."""
    width, height = (float(_read_constant(table, column, name)) for column in ("cell_width", "cell_height"))
    x = table.numbers("x")
    y = table.numbers("y")
    with np.errstate(all="ignore"):
        cells = np.stack([(y.max() - y) / height, (x - x.min()) / width])
        is_centred = (np.abs(cells - cells.round()) < 0.05) & (cells >= 0) & (cells < _MAX_SIDE_CELLS)
    if not is_centred.all():
        rule = f"must have x and y at the centres of the cells of one grid, {width:g} by {height:g} each"
        raise StoreError(name, rule=rule, fix="export it again")
    rows, columns = cells.round().astype(np.int64)
    affine = Affine(width, 0, x.min() - width / 2, 0, -height, y.max() + height / 2)
    crs = restore_crs(pyproj.CRS.from_user_input(_read_constant(table, "crs", name)))
    return GeoBox((int(rows.max()) + 1, int(columns.max()) + 1), affine, crs.to_string()), rows, columns


def _spread(values: NDArray[Any], cells: NDArray[np.int64], shape: tuple[int, ...], fill: float) -> Any:
    """Put values into their cells (3, N) of a cube; lazily, because two distant points span a large one."""
    empty = da.full(shape, fill, dtype=values.dtype, chunks=("auto", 512, 512))
    return empty.map_blocks(_fill_block, values=values, cells=cells, meta=np.empty((0, 0, 0), values.dtype))


def _fill_block(block: NDArray[Any], values: NDArray[Any], cells: NDArray[np.int64], block_info: Any) -> NDArray[Any]:
    start, stop = np.array(block_info[0]["array-location"]).T[:, :, None]
    inside = ((cells >= start) & (cells < stop)).all(0)
    filled = block.copy()
    filled[tuple(cells[:, inside] - start)] = values[inside]
    return filled


def _open_itslive(table: Table, name: str, given: Given) -> xr.Dataset:
    """Open a point table of ITS_LIVE (CSV) as a velocity of one cell, the cell centred on the point.

    The tables have no acquisition dates; `point_dates` finds them, as whole days.
    """
    missing = [c for c in _NEEDED if c not in table.names]
    if missing:
        rule = f"is no point table of ITS_LIVE: columns {missing} are missing"
        raise StoreError(name, rule=rule, value=join_names(table.raw_headings), fix=f"understood are {UNDERSTOOD}")
    table.drop_remarks(["lon", "lat"], ["mid_date"])
    places = pd.DataFrame(
        {"lon": table.numbers("lon", "degree"), "lat": table.numbers("lat", "degree"), "epsg": table.numbers("epsg")}
    )
    places = places.dropna().drop_duplicates()
    if len(places) != 1:
        raise StoreError(name, rule="must hold one point", value=len(places), fix="open one file for each point")
    lon, lat, epsg = places.iloc[0]
    x, y = get_transformer(4326, int(epsg)).transform(lon, lat)
    box = GeoBox((1, 1), Affine(CELL, 0, x - CELL / 2, 0, -CELL, y + CELL / 2), f"EPSG:{int(epsg)}")
    (middle,) = table.dates("mid_date")
    codes = {c: table.labels(c).astype(str) for c in ("mission", "satellite") if c in table.names}
    radar = np.zeros(middle.size, bool)
    if len(codes) == 2:
        radar = np.isin(np.char.add(codes["mission"], codes["satellite"].astype("U1")), list_radar_codes())
    first, second = point_dates(middle, table.numbers("date_dt"), float(lon), radar)
    pairs: dict[str, Any] = {"acquisition_date_img1": first, "acquisition_date_img2": second, "mid_date": middle}
    rates = {}
    for column in (*MAPS, *ERRORS):
        if column in table.names:
            unit = {"units": table.unit(column)} if table.unit(column) else {}
            values = xr.Variable("mid_date", table.numbers(column).astype(np.float32), unit)
            rates[column] = reading_of(column, values, name, given, default="m/yr").of(values.values)
    pairs |= {column: rates[column] for column in ERRORS}
    pairs["stable_shift_flag"] = np.ones(middle.size, np.uint8)  # ITS_LIVE registers its pairs
    pairs |= {f"{c}_img{k}": code for c, code in codes.items() for k in (1, 2)}
    axes = ("mid_date", "y", "x")
    maps = {column: xr.DataArray(rates[column][:, None, None], dims=axes).chunk() for column in MAPS if column in rates}
    velocity = assemble(maps, pairs, box, np.array("ITS_LIVE"), layout="point table", path=name)
    return velocity.assign_attrs({ground.LENGTHS: ground.MAP})  # the tables are cut from cubes of version 2


def point_dates(
    middle: NDArray[Any], days: NDArray[np.float64], longitude: float, radar: NDArray[np.bool_]
) -> tuple[NDArray[Any], NDArray[Any]]:
    """Return the acquisition dates (whole days) from the middle date and the baseline truncated to whole days.

    Orbits repeat at the same time of day, so the true baseline is a whole number of days, as given or one more: the one
    that puts optical images into daylight, or that is a multiple of 6 days for Sentinel-1. Where the microseconds of
    `middle` are a date (YYMMDD) within two days of the first image, they are its date. On the 47 530 optical pairs of a
    real cube, which has all dates, both are exact.

    Examples
    --------
    >>> middle = np.array(["2016-11-08T21:16:57.161024", "2018-12-02T03:19:43.374202"], "M8[ns]")
    >>> first, second = point_dates(middle, np.array([30.0, 35.0]), -146.98, np.array([False, True]))
    >>> first.astype("M8[D]").tolist()
    [datetime.date(2016, 10, 24), datetime.date(2018, 11, 14)]
    >>> ((second - first) / np.timedelta64(1, "D")).tolist()
    [30.0, 36.0]
    """
    day = np.timedelta64(86400 * 10**9, "ns")
    first = middle - days / 2 * day
    hour = (first - first.astype("M8[D]")) / day
    noon = 0.5 - longitude / 360
    night = np.abs((hour - noon + 0.5) % 1 - 0.5) > 0.25
    length = days + np.where(radar, (days + 1) % 6 == 0, night)
    first = middle - length / 2 * day
    token = pd.DatetimeIndex(middle).round("us").microsecond  # pandas and others store it with noise below 1 us
    noted = np.asarray(pd.to_datetime([f"{t:06d}" for t in token], format="%y%m%d", errors="coerce"), "M8[ns]")
    close = np.abs(noted - first) <= np.timedelta64(2, "D")  # not a date is not close
    first = np.where(close, noted, first.astype("M8[D]").astype("M8[ns]"))
    return first, first + length * day

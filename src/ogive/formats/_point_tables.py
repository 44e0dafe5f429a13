"""Point tables of ITS_LIVE (CSV) as velocities of one cell."""

from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core._crs import get_transformer
from ..core._tables.table import Table
from ..errors import StoreError, listed
from ._assembly import ERRORS, MAPS, assemble
from ._readings import NOTHING, UNDERSTOOD, Given, reading_of

CELL = 120.0
"""Cells of the ITS_LIVE grid [m]."""
_NEEDED = ("mid_date", "lon", "lat", "vx", "vy", "vx_error", "vy_error", "date_dt", "epsg")
_TEXTS = ("mid_date", "mission", "satellite")
_COLUMNS = frozenset((*_NEEDED, *_TEXTS, *MAPS, *ERRORS))


def open_point(name: str, given: Given = NOTHING) -> xr.Dataset:
    """A point table of ITS_LIVE (CSV) as a velocity of one cell, the cell centred on the point.

    The tables have no acquisition dates; `point_dates` finds them, as whole days.
    """
    table = Table(name, _COLUMNS, _TEXTS, StoreError)
    missing = [c for c in _NEEDED if c not in table.names]
    if missing:
        rule = f"is no point table of ITS_LIVE: columns {missing} are missing"
        raise StoreError(name, rule=rule, value=listed(table.raw_headings), fix=f"understood are {UNDERSTOOD}")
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
        radar = (codes["mission"] == "S") & np.char.startswith(codes["satellite"], "1")
    first, second = point_dates(middle, table.numbers("date_dt"), float(lon), radar)
    pairs: dict[str, Any] = {"acquisition_date_img1": first, "acquisition_date_img2": second, "mid_date": middle}
    rates = {}
    for column in (*MAPS, *ERRORS):
        if column in table.names:
            unit = {"units": table.unit(column)} if table.unit(column) else {}
            values = xr.Variable("mid_date", table.numbers(column).astype(np.float32), unit)
            rates[column] = reading_of(column, values, name, given, default="m/yr").of(values.values)
    pairs |= {column: rates[column] for column in ERRORS}
    pairs |= {f"{c}_img{k}": code for c, code in codes.items() for k in (1, 2)}
    axes = ("mid_date", "y", "x")
    maps = {column: xr.DataArray(rates[column][:, None, None], dims=axes).chunk() for column in MAPS if column in rates}
    return assemble(maps, pairs, box, np.array("ITS_LIVE"), layout="point table", path=name)


def point_dates(
    middle: NDArray[Any], days: NDArray[np.float64], longitude: float, radar: NDArray[np.bool_]
) -> tuple[NDArray[Any], NDArray[Any]]:
    """Acquisition dates (whole days) from the middle date and the baseline truncated to whole days.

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

"""Velocities from positions measured on the ice."""

import logging
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pyproj
from numpy.typing import NDArray

from ..core import grid, ground
from ..core._crs import get_transformer
from ..core._dates import parse_duration
from ..core._inputs.arguments import accepts_text
from ..core._runtime.words import format_count
from ..core._tables.table import Table
from ..core._tables.when import list_date_columns, read_dates
from ..errors import ParameterError, join_names
from ._tables import find, read_table

log = logging.getLogger("ogive")

_DAY = np.timedelta64(86400, "s")


@accepts_text
def gps(
    positions: str | Path | pd.DataFrame,
    *,
    crs: Any = None,
    station: str | None = None,
    interval: str | None = None,
    sigma: float | None = None,
) -> pd.DataFrame:
    """Velocities of stations or stakes from their positions, as `validate.stakes` reads them.

    Parameters
    ----------
    positions : path or pd.DataFrame
        A text file or workbook, or a table: columns lon and lat [degree, WGS 84] and time, or year with month and
        day or day of the year, in any order and under the usual spellings; rows without a position are left
        out, and so are stations with a single one, which the log names. If there: the name of the station, and `sigma`,
        the standard error of a position in each horizontal direction [m, or the unit in its heading].
    crs : optional
        Projected coordinate system of the velocities to compare with: adds x, y of the middle and vx, vy along its
        axes, in metres on the ground as those of `track`.
    station : str, optional
        The one wanted of a table of several, or the name to give where the table has none; default the file's.
    interval : str, optional
        Shortest time between the two positions of a row, e.g. `"90D"`: each row starts where the last one ended.
        `"0D"` goes from each position to the next. Default: one row for each station, first to last position.
    sigma : float, optional
        Standard error of every position [m], in place of a column.

    Returns
    -------
    pd.DataFrame
        `name`, `t1`, `t2`, `lon`, `lat` (middle), `distance` [m, on the ellipsoid], `azimuth` [degree from north], `v`
        [meter/year of 365 d; a rate per year of 365.25 d is 0.07 % larger]; with crs `x`, `y`, `vx`, `vy`; where
        sigma is known `v_error`, with crs `vx_error`, `vy_error`: positions independent of each other.

    Raises
    ------
    ParameterError
        A column is missing or unreadable, the station is not there, no station has two positions, two positions of a
        station have the same time.

    Examples
    --------
    >>> a = pd.DataFrame({"Longitude": [0.0, 0.001], "Latitude": [0.0, 0.0], "Date": ["2020-01-01", "2020-12-31"]})
    >>> table = gps(a, station="A", sigma=0.5)
    >>> round(float(table["v"][0]), 2), round(float(table["azimuth"][0]), 1), round(float(table["v_error"][0]), 3)
    (111.32, 90.0, 0.707)
    """
    shortest = None if interval is None else parse_duration(interval, "interval")
    table = read_table(positions)
    places = table.require_columns("lon, lat", find(table, "lon", "lat"))
    table.drop_remarks(places, table.require_columns("time, or year and month", list_date_columns(table)))
    times = read_dates(table, "positions", "delete or mend the wrong column").to_dates("positions")
    lon, lat = (table.numbers(column, "degree") for column in places)
    given = pd.DataFrame({"lon": lon, "lat": lat, "time": times})
    sigma_column = find(table, "sigma")
    if sigma is not None:
        given["sigma"] = float(sigma)
    elif sigma_column:
        given["sigma"] = table.numbers(sigma_column[0], "m")
    else:
        given["sigma"] = np.nan
    default = station or ("" if isinstance(positions, pd.DataFrame) else Path(positions).stem)
    given["name"] = _names(table, default, station)
    if station is not None:
        given = given[given["name"] == station.strip()]
    given = given.dropna(subset=["lon", "lat", "time"])
    rows = []
    left_out = []
    for _, station_positions in given.groupby("name", sort=False):
        try:
            rows.append(_velocities(station_positions.sort_values("time"), shortest, crs))
        except _TooShort as error:
            left_out.append(error)
    if not rows:
        raise left_out[0] if left_out else ParameterError("positions", rule="needs at least two", value=0)
    if left_out:
        log.warning("left out: %s", join_names(left_out))
    return pd.concat(rows, ignore_index=True)


class _TooShort(ParameterError):
    """A station cannot have a velocity; others of its table can."""


def _names(table: Table, default: str, station: str | None) -> NDArray[np.object_]:
    """The station of each position; "" where a name is missing among others, whose rows belong to none."""
    column = find(table, "name")
    if not column:
        return np.full(len(table.index), default, object)
    names = table.labels(column[0])
    known = names != ""
    if not known.any() and len(names):
        if station is None:
            fix = "fill it in, or delete it if all positions are of one station"
            raise ParameterError(f"column {column[0]!r}", rule="has no names", fix=fix)
        return np.full(len(names), station.strip(), object)
    if station is not None and station.strip() not in set(names):
        stations = join_names(sorted(set(names[known])))
        raise ParameterError("station", rule=f"must be one of {stations}", value=station)
    if not known.all():
        log.warning("left out: %s without a name in column %r", format_count((~known).sum(), "position"), column[0])
    names[~known] = None
    return names


def _velocities(positions: pd.DataFrame, shortest: pd.Timedelta | None, crs: Any) -> pd.DataFrame:
    """Compute the velocities between the positions of one station, which are sorted by time."""
    when = positions["time"].to_numpy("M8[ns]")
    name = str(positions["name"].iloc[0])
    if when.size < 2:
        raise _TooShort("positions", rule=f"needs at least two of station {name!r}", value=when.size)
    if not (np.diff(when) > np.timedelta64(0, "ns")).all():
        rule = f"two positions of station {name!r} have the same time"
        raise ParameterError("positions", rule=rule, fix="name the stations in a column, or average the positions")
    ends = _ends(when, shortest)
    if ends.size < 2:
        raise _TooShort("interval", rule=f"longer than the positions of {name!r} reach", value=str(shortest))
    when = when[ends]
    lon = positions["lon"].to_numpy(np.float64)[ends]
    lat = positions["lat"].to_numpy(np.float64)[ends]
    sigma = positions["sigma"].to_numpy(np.float64)[ends]
    years = np.diff(when) / _DAY / grid.YEAR_DAYS
    azimuth, _, distance = pyproj.Geod(ellps="WGS84").inv(lon[:-1], lat[:-1], lon[1:], lat[1:])
    columns = {
        "name": name,
        "t1": when[:-1],
        "t2": when[1:],
        "lon": (lon[:-1] + lon[1:]) / 2,
        "lat": (lat[:-1] + lat[1:]) / 2,
        "distance": distance,
        "azimuth": np.asarray(azimuth) % 360,
        "v": distance / years,
    }
    if crs is not None:
        x, y = get_transformer("EPSG:4326", crs).transform(lon, lat)
        columns |= {"x": (x[:-1] + x[1:]) / 2, "y": (y[:-1] + y[1:]) / 2}
        scale = ground.stretch_at(str(pyproj.CRS.from_user_input(crs)), columns["x"], columns["y"])
        columns |= dict(zip(("vx", "vy"), ground.to_ground(scale, np.diff(x) / years, np.diff(y) / years), strict=True))
    if np.isfinite(sigma).any():
        error = np.hypot(sigma[:-1], sigma[1:]) / years
        columns["v_error"] = error
        if crs is not None:
            columns["vx_error"] = error
            columns["vy_error"] = error
    return pd.DataFrame(columns)


def _ends(when: NDArray[np.datetime64], shortest: pd.Timedelta | None) -> NDArray[np.int64]:
    """Positions at which rows begin and end: the first and the last, or steps no shorter than wanted.

    Examples
    --------
    >>> when = np.array(["2020-01-01", "2020-01-05", "2020-01-12", "2020-01-14"], "M8[ns]")
    >>> _ends(when, pd.Timedelta("8D")).tolist(), _ends(when, None).tolist()
    ([0, 2], [0, 3])
    """
    if shortest is None:
        return np.array([0, when.size - 1])
    ends = [0]
    for k in range(1, when.size):
        if when[k] - when[ends[-1]] >= shortest.to_timedelta64():
            ends.append(k)
    return np.array(ends)

"""Tables of stakes and positions: the usual spellings of their columns."""

from pathlib import Path

import pandas as pd

from ..core._tables.table import Table
from ..core._tables.when import DATE_COLUMNS
from ..scenes._places.tables import HEADINGS

SPELLINGS: dict[str, tuple[str, ...]] = {
    **HEADINGS,
    "x1": ("x1", "x_1", "easting1", "easting_1"),
    "y1": ("y1", "y_1", "northing1", "northing_1"),
    "lon1": ("lon1", "lon_1", "longitude1", "longitude_1"),
    "lat1": ("lat1", "lat_1", "latitude1", "latitude_1"),
    "vx": ("vx", "v_x"),
    "vy": ("vy", "v_y"),
    "v": ("v", "speed", "velocity", "v_h"),
    "vx_error": ("vx_error", "vx_sigma", "vx_err", "sigma_vx"),
    "vy_error": ("vy_error", "vy_sigma", "vy_err", "sigma_vy"),
    "v_error": ("v_error", "v_sigma", "v_err", "sigma_v", "error", "sigma", "uncertainty"),
    "sigma": ("sigma", "position_sigma", "sigma_position", "position_error"),
}
"""Column names in lower case, without units, the preferred one first."""
INTERVALS = (
    ("t1", "t2"),
    ("date1", "date2"),
    ("date_1", "date_2"),
    ("date0", "date1"),
    ("start", "end"),
    ("start_date", "end_date"),
    ("date_start", "date_end"),
)


_DATES = {*DATE_COLUMNS, *(name for pair in INTERVALS for name in pair)}
_TEXTS = {*SPELLINGS["name"], *_DATES, *(name.replace("date", "time") for name in _DATES)}
_KNOWN = {*_TEXTS, *(name for names in SPELLINGS.values() for name in names)}


def read_table(given: str | Path | pd.DataFrame) -> Table:
    """A table of stakes or positions.

    Examples
    --------
    >>> read_table(pd.DataFrame({"Lon [degree]": [1.0], "Date 1": ["2020-01-01"], "lat, °N": [2.0]})).names
    ['lon', 'date_1', 'lat']
    """
    return Table(given, _KNOWN, _TEXTS)


def find(table: Table, *names: str) -> list[str]:
    """Columns of the table that hold these quantities; none unless all are there."""
    present = set(table.names)
    columns = [next((c for c in SPELLINGS[name] if c in present), None) for name in names]
    return [c for c in columns if c is not None] if None not in columns else []

"""Tables and lines with dates, as figures and the explorer read and colour them."""

from typing import Any

import geopandas as gpd
import matplotlib as mpl
import numpy as np
from matplotlib.colors import ListedColormap
from matplotlib.dates import DateFormatter

from ..core._inputs.untrusted import wrap_parse_errors
from ..errors import ParameterError
from ._tables import read_table, to_days

DATE_COLOURS = ListedColormap(mpl.colormaps["plasma"](np.linspace(0.3, 1, 180)))
"""The colours of dates: plasma without its dark end, which would vanish on water."""


def read_dated(source: Any, name: str, numbers: list[str], made_by: str) -> Any:
    """Read a table in the order of time, with `day` for the axis, and a `name` that is empty if it had none."""
    table = read_table(source, name, ["time", *numbers], made_by)
    with wrap_parse_errors(name, ParameterError):
        table = table.astype(dict.fromkeys(numbers, float)).assign(day=to_days(table["time"]))
    if table["day"].isna().any():
        raise ParameterError(name, rule="needs a time in every row", fix="drop the rows without one")
    return table.assign(name=table.get("name", "")).sort_values("day", kind="stable")


def read_lines(lines: Any, name: str) -> gpd.GeoDataFrame:
    """Return dated lines in the order of time, with the column `day` for an axis; `name` is for errors."""
    table = read_dated(lines, name, [], "structure.find_fronts")
    if not isinstance(table, gpd.GeoDataFrame) or table.crs is None:
        fix = "pass what structure.find_fronts gives; plot_fronts draws positions"
        raise ParameterError(name, rule="must be lines with a coordinate system", fix=fix)
    return table


def format_day(day: float) -> str:
    """Return the date of a number on an axis."""
    return str(DateFormatter("%Y-%m-%d")(day))  # type: ignore[no-untyped-call]

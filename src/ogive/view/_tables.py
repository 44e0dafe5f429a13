"""What graphs of tables share: reading them, choosing names, dates, hollow points and the legend."""

from collections.abc import Callable, Sequence
from os import PathLike
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from matplotlib.axes import Axes

from ..core._files import expand_home
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._tables.table import unescape_formula
from ..errors import ParameterError, join_names
from ..scenes.aoi import read_vector
from ..store import open_store
from . import style

_VECTOR_SUFFIXES = (".gpkg", ".geojson", ".shp", ".fgb")
_WHOLE = 0.95
"""The cover from which a value counts as measured everywhere; others are drawn hollow."""
_PARTLY = f"less than {100 * _WHOLE:.0f} % measured"


def mark_partial(ax: Axes, x: Any, y: Any, cover: pd.Series, colour: str) -> None:
    """Make the points hollow of which a part is not measured."""
    x = np.asarray(x, float)
    y = np.asarray(y, float)
    if (partial := (cover < _WHOLE).to_numpy() & np.isfinite(x + y)).any():
        ax.plot(x[partial], y[partial], "o", ms=4.5, mfc="white", mec=colour, zorder=5, label=_PARTLY)


def read_table(
    source: Any, name: str, columns: list[str], made_by: str, tabulate: Callable[..., pd.DataFrame] | None = None
) -> pd.DataFrame:
    """Read a table with these columns, from itself, its file, or the dataset or store that `tabulate` takes."""
    fix = f"pass what {made_by} gives"
    if isinstance(source, str | PathLike) and Path(source).suffix.lower() == ".csv":
        if not Path(expand_home(source)).is_file():
            raise ParameterError(name, rule="must be a file that exists", value=str(source), fix=fix)
        with wrap_parse_errors(str(source), ParameterError):
            source = pd.read_csv(expand_home(source), encoding="utf-8-sig", converters={"name": unescape_formula})
    elif isinstance(source, str | PathLike) and Path(source).suffix.lower() in _VECTOR_SUFFIXES:
        source = read_vector(source, name, ParameterError)
    elif isinstance(source, str | PathLike) and tabulate is not None:
        source = open_store(str(source))
    if isinstance(source, xr.Dataset) and tabulate is not None:
        source = tabulate(source)
    if not isinstance(source, pd.DataFrame):
        raise ParameterError(name, rule="must be a table", value=type(source).__name__, fix=fix)
    table: pd.DataFrame = source.reset_index(drop=not any(source.index.names))
    if missing := [column for column in columns if column not in table]:
        raise ParameterError(name, rule=f"lacks {join_names(missing)}", fix=fix)
    if table.empty:
        raise ParameterError(name, rule="has no rows", fix=fix)
    return table.astype({"name": str}) if "name" in table else table


def choose_names(known: list[str], names: Sequence[str] | str | None, most: int, which: str) -> tuple[list[str], str]:
    """Return the names to draw, and a note for the title if some are left out unasked."""
    if names is None:
        note = f": the {which} {most} of {len(known)}" if len(known) > most else ""
        return known[:most], note
    chosen = [names] if isinstance(names, str) else list(map(str, names))
    if unknown := [name for name in chosen if name not in known]:
        raise ParameterError("names", rule=f"must be among {join_names(known)}", value=join_names(unknown))
    if not 0 < len(chosen) <= most:
        raise ParameterError("names", rule=f"must be 1 to {most} names", value=len(chosen), fix="draw several figures")
    return chosen, ""


def to_days(dates: pd.Series) -> Any:
    """Return dates, also as text, as the numbers of an axis."""
    return style.day_number(pd.to_datetime(dates, format="ISO8601", utc=True).dt.tz_localize(None).to_numpy())


def escape(name: str) -> str:
    """Keep a name as text: a dollar sign starts a formula, and a leading underscore hides it from the legend."""
    if name.startswith("_"):
        name = f" {name}"
    return name.replace("$", r"\$")

"""The fronts, rifts and mapped outlines in the folder of a run, as coloured lines for the map."""

from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
from matplotlib.colors import to_hex

from ..core._storage.paths import AnyPath, reading
from ..errors import ParameterError
from ..scenes.aoi import read_vector
from ..view import style
from ..view._dated import DATE_COLOURS, format_day, read_lines

FRONTS = "fronts.gpkg"
POSITIONS = "fronts.csv"
RIFTS = "rifts.gpkg"
OUTLINES = "mapped_outlines.gpkg"
_MOST_DATES = 24
"""The most dates of one file that are drawn at once; more could not be told apart, and each is a widget."""
_OUTLINE_COLOUR = "#00e676"


class Trace(NamedTuple):
    """Shapes of one colour; those with `words` are named in the legend."""

    shapes: list[Any]
    colour: str
    words: str


class Traces:
    """The lines of a run in the coordinate system `crs`; each file is read once, when it is first drawn."""

    def __init__(self, folder: AnyPath | None, crs: Any) -> None:
        self._folder = folder
        self._crs = str(crs)
        self._tables: dict[str, gpd.GeoDataFrame | None] = {}

    def select(self, date: np.datetime64 | None, *, outlines: bool) -> list[Trace]:
        """Return the fronts and rifts nearest to a date, or of all dates; and the mapped outlines, if wanted.

        Raises
        ------
        ParameterError
            A file cannot be read. It is left out from then on.
        """
        traces = []
        if outlines and (table := self._read(OUTLINES)) is not None:
            traces.append(Trace(list(table.geometry), _OUTLINE_COLOUR, "mapped outline"))
        if (table := self._read(FRONTS)) is not None:
            traces += _colour_by_date(table, date, "front")
        if (table := self._read(RIFTS)) is not None:
            traces += _colour_by_date(table, date, "rift")[::-1]  # the earlier and shorter lie on top
        return traces

    def _read(self, name: str) -> gpd.GeoDataFrame | None:
        """Read the rows that have a shape; None if there are none."""
        if name not in self._tables:
            self._tables[name] = None
            if self._folder is not None and (path := self._folder / name).is_file():
                with reading(path) as local:
                    table = read_vector(local, name, ParameterError)
                if len(table) and table.crs is not None:
                    table = table if name == OUTLINES else read_lines(table, name)
                    table = table[~(table.geometry.isna() | table.geometry.is_empty)]
                    self._tables[name] = table.to_crs(self._crs) if len(table) else None
        return self._tables[name]


def _colour_by_date(table: gpd.GeoDataFrame, date: np.datetime64 | None, word: str) -> list[Trace]:
    days = np.unique(table["day"])
    if date is None:
        shown = days[np.unique(np.linspace(0, days.size - 1, _MOST_DATES).round().astype(int))]
    else:
        shown = days[[np.abs(days - style.day_number(date)).argmin()]]
    shares = (shown - days[0]) / np.ptp(days) if days.size > 1 else [0.5]
    return [
        Trace(
            list(table.geometry[table["day"] == day]),
            to_hex(DATE_COLOURS(float(share))),
            f"{word} {format_day(day)}" if day in (shown[0], shown[-1]) else "",
        )
        for day, share in zip(shown, shares, strict=True)
    ]

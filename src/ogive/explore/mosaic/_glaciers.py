"""The table by glacier of a region: the outlines in view, the glacier at a place, and its rows."""

import html
import json
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import shapely

from ... import limits
from ...errors import ParameterError, StoreError

TABLE = "glaciers.parquet"
_SMALLEST_PIXELS = 40
"""A smaller outline would hide the colours of its glacier."""
_MAX_VERTICES = 20_000
"""The most vertices of outlines that are drawn at a time."""
_BATCH_ROWS = 10_000
_SPEEDS = {"mean": "v_whole", "error": "v_whole_error", "median": "v_median", "90 %": "v_p90"}
_NO_REMARKS = {"covered": 0.0, "seasonal": 0.0, "incomplete": False, "months": "", "reason": ""}


class Glaciers:
    """The rows of all glaciers, and one outline for each on the grid of the mosaic.

    Parameters
    ----------
    content : bytes
        The bytes of the GeoParquet file.
    crs : str
        The coordinate system of the grid.

    Raises
    ------
    StoreError
        The file is damaged, or is another table.
    """

    def __init__(self, content: bytes, crs: str) -> None:
        try:
            file = pq.ParquetFile(pa.BufferReader(content))
            geometry = json.loads((file.schema_arrow.metadata or {})[b"geo"])["primary_column"]
            self._rows = file.read([name for name in file.schema_arrow.names if name != geometry]).to_pandas()
            self._rows["id"] = self._rows["id"].astype(str)
            # Each year repeats the outline; only the first is decoded.
            first, start, shapes = ~self._rows["id"].duplicated().to_numpy(), 0, [np.empty(0, object)]
            for batch in file.iter_batches(_BATCH_ROWS, columns=[geometry]):
                wkb = batch[0].filter(pa.array(first[start : start + len(batch)])).to_numpy(zero_copy_only=False)
                shapes.append(gpd.GeoSeries.from_wkb(wkb, crs=4326).to_crs(crs).to_numpy())
                start += len(batch)
        except (pa.ArrowException, OSError, KeyError, ValueError, shapely.errors.ShapelyError) as error:
            rule = "must be the GeoParquet table of a region"
            raise StoreError(TABLE, rule=rule, value=repr(error), fix="delete it, and run the region again") from error
        self.outlines = pd.Series(np.concatenate(shapes), self._rows["id"][first].to_numpy())
        self._tree = shapely.STRtree(self.outlines.to_numpy())
        west, south, east, north = shapely.bounds(self.outlines.to_numpy()).T
        self._sizes = np.maximum(east - west, north - south)

    def in_view(self, bounds: tuple[float, float, float, float], pixel_size: float) -> Any:
        """Return the largest outlines in a box (west, south, east, north), simplified to the pixels [m]."""
        seen = self._tree.query(shapely.box(*bounds))
        seen = seen[self._sizes[seen] >= _SMALLEST_PIXELS * pixel_size]
        seen = seen[np.argsort(-self._sizes[seen], kind="stable")][: limits.DRAWN.most]
        shapes = shapely.simplify(self.outlines.to_numpy()[seen], pixel_size / 2)
        fits = np.cumsum(shapely.get_num_coordinates(shapes)) <= _MAX_VERTICES
        fits[:1] = True
        return shapes[fits]

    def at(self, x: float, y: float) -> str | None:
        """Return the id of the glacier at a place; of nested ones, the smallest."""
        under = self._tree.query(shapely.Point(x, y), predicate="intersects")
        return str(self.outlines.index[under[self._sizes[under].argmin()]]) if under.size else None

    def find(self, text: str) -> str:
        """Return the id that is this text, or the only one that contains it; case does not matter.

        Raises
        ------
        ParameterError
            There is none, or there are several.
        """
        if text in self.outlines.index:
            return text
        ids = self.outlines.index.str.casefold()
        matches = self.outlines.index[ids == text.casefold()]
        matches = matches if len(matches) else self.outlines.index[ids.str.contains(text.casefold(), regex=False)]
        if len(matches) != 1:
            examples = ", ".join((matches if len(matches) else self.outlines.index)[:3])
            rule = f"must name one id of {TABLE}, not {len(matches)}"
            raise ParameterError("glacier", rule=rule, value=text, fix=f"type an id such as {examples}")
        return str(matches[0])

    def tabulate(self, glacier: str) -> str:
        """Return the rows of a glacier as HTML."""
        rows = self._rows[self._rows["id"] == glacier].sort_values("year")
        if "v_whole" not in rows:  # the tables of the first releases
            rows = rows.assign(v_whole=rows["v_mean"], v_whole_error=rows["v_error"])
        lines = ["".join(f"<th>{head}</th>" for head in ("year", "covered", *_SPEEDS))]
        for row in rows.fillna(_NO_REMARKS).itertuples():
            speeds = ("" if pd.isna(v := getattr(row, name)) else f"{v:.1f}" for name in _SPEEDS.values())
            cells = (f"{row.year:d}", f"{row.covered:.0%}", *speeds)
            lines.append("".join(f"<td>{cell}</td>" for cell in cells))
            # In a line of their own: a narrow window would cut off another column. `to_html` spans no cells.
            if remarks := html.escape(_describe_row(row)):
                lines.append(f'<td></td><td colspan="{len(cells) - 1}" class="ogive-help">{remarks}</td>')
        table = f'<table class="ogive-table"><tr>{"</tr><tr>".join(lines)}</tr></table>'
        return f"<b>{html.escape(glacier)}</b>, {rows['area_km2'].iloc[0]:.2f} km²; speeds in m/yr{table}"


def _describe_row(row: Any) -> str:
    seasonal = f"{max(row.seasonal, 0.01):.0%} seasonal ({row.months})" if row.seasonal else ""
    incomplete = "incomplete" if row.incomplete else ""
    remarks = (seasonal, incomplete, row.reason)
    return "; ".join(filter(None, remarks))

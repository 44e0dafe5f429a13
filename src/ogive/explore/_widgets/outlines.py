"""Outlines of a region on the map: those in view, as finely as it shows them."""

import math
from os import PathLike
from typing import Any

import geopandas as gpd
import ipyleaflet
import numpy as np
import shapely

from ... import limits
from ...errors import SearchError
from ...scenes._places.features import read_features
from ...scenes._places.names import ID_COLUMNS, NAME_COLUMNS
from .areas import BELOW, OUTLINE, AreaMap

_ROW = "row"
"""The property of a drawn outline that leads to the exact one."""
_WIDTH, _HEIGHT = 1800, 1200
"""The size of the area that is drawn around the middle of the map [pixel]: a little more than any window shows."""
_SMALLEST = 1.5
"""Side of an outline that is still seen [pixel]."""
_VERTICES = 60_000
"""The most vertices that are drawn at a time: about a megabyte for the browser."""


class Outlines:
    """A layer of outlines that follows the view.

    Parameters
    ----------
    source : path
        Vector file.
    leaflet : AreaMap

    Attributes
    ----------
    bounds : tuple
        West, south, east, north of all of them [degrees].
    layer : ipyleaflet.GeoJSON
    """

    def __init__(self, source: str | PathLike[str], leaflet: AreaMap) -> None:
        frame = read_features(source, f"outlines {str(source)!r}", error_class=SearchError)
        frame = frame[~(frame.geometry.isna() | frame.geometry.is_empty)].to_crs(4326)
        self._names = [name for name in (*ID_COLUMNS, *NAME_COLUMNS) if name in frame]
        self._frame = frame.reset_index(drop=True)
        self._boxes = frame.bounds.to_numpy()
        west, south, east, north = (float(side) for side in frame.total_bounds)
        self.bounds = west, south, east, north
        self._map = leaflet
        self.layer = ipyleaflet.GeoJSON(
            data=self.in_view(), hover_style={"fillOpacity": 0.35}, name="outlines", pane=BELOW
        )
        leaflet.observe(self._on_move, ["center", "zoom"])

    def exact(self, feature: dict[str, Any]) -> Any:
        """Return the outline as the file has it, of one that was drawn."""
        row = feature.get("properties", {}).get(_ROW)
        return feature["geometry"] if row is None else self._frame.geometry[row].__geo_interface__

    def touches(self, shape: Any) -> bool:
        """Test whether a glacier lies under a shape in longitude and latitude."""
        return bool(len(self._frame.sindex.query(shape, predicate="intersects")))

    def in_view(self) -> dict[str, Any]:
        """Return the largest outlines in view as GeoJSON, without what is finer than a pixel."""
        lat, lon = self._map.center
        pixel = 360 / 256 / 2**self._map.zoom
        tall = pixel * max(math.cos(math.radians(lat)), 0.05)
        west, south, east, north = self._boxes.T
        size = np.maximum((east - west) / pixel, (north - south) / tall)
        seen = (abs(west + east - 2 * lon) <= _WIDTH * pixel + east - west) & (size >= _SMALLEST)
        seen &= abs(south + north - 2 * lat) <= _HEIGHT * tall + north - south
        rows = np.flatnonzero(seen)
        rows = rows[np.argsort(-size[rows], kind="stable")][: limits.DRAWN.most]
        shapes = shapely.simplify(self._frame.geometry.to_numpy()[rows], tall / 2)
        fits = np.cumsum(shapely.get_num_coordinates(shapes)) <= _VERTICES
        fits[:1] = True
        rows = rows[fits]
        shapes = shapes[fits]
        digits = max(0, math.ceil(-math.log10(tall / 4)))
        drawn = self._frame.loc[rows, self._names].assign(**{_ROW: rows})
        shapes = shapely.transform(shapes, lambda places: places.round(digits))
        found: dict[str, Any] = gpd.GeoDataFrame(drawn, geometry=shapes, crs=4326).__geo_interface__
        del found["bbox"]  # NaN where nothing is in view, which JSON does not know
        for feature in found["features"]:  # a style of the layer would copy them all
            feature["properties"]["style"] = {**OUTLINE, "pane": BELOW}
        return found

    def _on_move(self, _: Any) -> None:
        self.layer.data = self.in_view()

"""Outlines of a region on the map: those in view, as finely as it shows them."""

import math
import re
import unicodedata
from os import PathLike
from typing import Any

import geopandas as gpd
import ipyleaflet
import numpy as np
import shapely

from ...core import limits
from ...errors import SearchError
from ...scenes._places.features import read_features
from .areas import BELOW, OUTLINE, AreaMap

IDS = ("rgi_id", "RGIId")
"""Columns that hold the ids of the Randolph Glacier Inventory, versions 7 and 6."""
NAMES = ("glac_name", "Name", "name", "NAME")
"""Columns that hold the names of glaciers."""
_GENERIC = re.compile("(glacier|glaciar|ghiacciaio|gletscher|gletsjer|ferner|kees|breen|jokull)$")
"""Words for glacier, which inventories often leave out or abbreviate."""
_ROW = "row"
"""The property of a drawn outline that leads to the exact one."""
_WIDTH, _HEIGHT = 1800, 1200
"""What is drawn around the middle of the map [pixel]: a little more than any window shows."""
_SMALLEST = 1.5
"""Side of an outline that is still seen [pixel]."""
_VERTICES = 60_000
"""Drawn at a time: about a megabyte for the browser."""
_OFFERED = 50
"""Glaciers listed for a name."""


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
        self._names = [name for name in (*IDS, *NAMES) if name in frame]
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
        """The outline as the file has it, of one that was drawn."""
        row = feature.get("properties", {}).get(_ROW)
        return feature["geometry"] if row is None else self._frame.geometry[row].__geo_interface__

    def find_by_name(self, text: str) -> list[dict[str, Any]]:
        """The glaciers with this name or else with all its words in theirs, as features, the largest first."""
        column, words = next((name for name in NAMES if name in self._names), None), _words(text)
        if column is None or not words:
            return []
        names = {row: " ".join(_words(str(name))) for row, name in self._frame[column].dropna().items()}
        rows = [row for row, name in names.items() if name == " ".join(words)]
        rows = rows or [row for row, name in names.items() if all(word in name for word in words)]
        # The RGI has "FR4N01235A08 dArgentiere" for Glacier d'Argentière.
        stems = [stem for word in words if len(stem := _GENERIC.sub("", word)) > 2]
        rows = rows or [row for row, name in names.items() if stems and all(stem in name for stem in stems)]
        rows.sort(key=lambda row: -self._frame.geometry[row].area)
        return [{"properties": {**self._frame.loc[row, self._names].dropna(), _ROW: row}} for row in rows[:_OFFERED]]

    def touches(self, shape: Any) -> bool:
        """Whether a glacier lies under a shape in longitude and latitude."""
        return bool(len(self._frame.sindex.query(shape, predicate="intersects")))

    def in_view(self) -> dict[str, Any]:
        """The largest outlines in view as GeoJSON, without what is finer than a pixel."""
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
        rows, shapes = rows[fits], shapes[fits]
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


def _words(name: str) -> list[str]:
    """The words of a name without case and accents.

    >>> _words("Glacier d'Argentière")
    ['glacier', 'd', 'argentiere']
    """
    letters = (c for c in unicodedata.normalize("NFKD", name.casefold()) if not unicodedata.combining(c))
    return "".join(c if c.isalnum() else " " for c in letters).split()

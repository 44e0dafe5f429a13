"""Where scenes have data, as cubes and tables of scenes carry it: text (WKT) in a coordinate system."""

from collections.abc import Sequence
from functools import cache
from typing import Any, Self

import numpy as np
import pyproj
import pystac
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core._inputs.untrusted import understood
from . import _assets, sensors
from ._acquisitions import OVERPASS, date_of, footprint_of, time_error

DETAILS = "ogive:scenes"
"""Key in the `attrs` of a table of scenes: its `Details`."""
_FILLED = 0.97
"""A footprint that covers this share of its file is the box of the file."""
_TWINS = 0.1
"""Boxes of one overpass whose edges differ by less than this share of their sides were cut out for one area."""


class Details(dict[str, tuple[str, bool, float]]):
    """By id: footprint in degrees, whether it is loose, error of the time [hours]. Pairs need them, readers do not."""

    def __deepcopy__(self, memo: Any) -> Self:
        """Itself: pandas copies `attrs` in every operation."""
        return self


def details(items: Sequence[pystac.Item]) -> Details:
    """Those of some items, without a look at their files' grids: any footprint may be a box."""
    shapes = np.array([footprint_of(item) for item in items], object)
    texts, loose = shapely.to_wkt(shapes, 7), _loose(items, shapes, np.ones(len(items), bool))
    return Details({item.id: (texts[k] or "", bool(loose[k]), time_error(item)) for k, item in enumerate(items)})


def coordinates(items: Sequence[pystac.Item], files: Sequence[GeoBox], grid: GeoBox) -> dict[str, Any]:
    """Coordinates of a cube: the footprint of each item within its file, and whether it is loose."""

    @cache
    def box_of(file: GeoBox) -> Any:
        extent = file.extent
        outline = extent.geom if file.crs == grid.crs else shapely.segmentize(extent.geom, extent.geom.length / 64)
        return moved(np.array([outline]), str(file.crs), str(grid.crs))[0]

    stated = []
    for item in items:
        with understood(f"item {item.id!r:.80}"):
            # Images of one's own may have been moved since their outline was noted.
            stated.append(footprint_of(item) if sensors.sensor_of(item).well_placed else None)
    boxes = np.array([box_of(file) for file in files], object)
    inside = shapely.intersection(moved(np.array(stated, object), "EPSG:4326", str(grid.crs)), boxes)
    # An outline that misses its own file says nothing.
    shapes = np.where(shapely.area(inside) > 0, inside, boxes)
    boxed = ~(shapely.area(shapes) < _FILLED * shapely.area(boxes))
    texts = [text or "" for text in shapely.to_wkt(shapes, 9 if grid.crs and grid.crs.geographic else 3)]
    return {
        "footprint": ("time", np.array(texts, object), {"long_name": "where the scene has data", "crs": str(grid.crs)}),
        "footprint_is_loose": ("time", _loose(items, shapes, boxed), {"long_name": "parts of it may have no data"}),
    }


def _loose(items: Sequence[pystac.Item], shapes: NDArray[Any], boxed: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Which footprints may hold ground without data: boxes of askew frames, or of exports beyond their tile."""
    loose, bounds = np.zeros(len(items), bool), shapely.bounds(shapes)
    seconds = np.array([date_of(item).timestamp() for item in items])
    for k in np.flatnonzero(boxed).tolist():
        item = items[k]
        files = [asset.extra_fields for asset in item.assets.values() if _assets.FILLED in asset.extra_fields]
        if files:
            loose[k] = not files[0][_assets.FILLED] or _assets.PARTS in files[0]
        elif not sensors.sensor_of(item).tile_pattern:
            loose[k] = True
        else:
            near = bounds[np.abs(seconds - seconds[k]) <= OVERPASS.total_seconds()]
            sides = np.tile(bounds[k, 2:] - bounds[k, :2], 2)
            loose[k] = (np.abs(near - bounds[k]) < _TWINS * sides).all(axis=1).sum() > 1
    return loose


def moved(shapes: NDArray[Any], source: str, target: str) -> NDArray[Any]:
    """Shapes in another coordinate system, corner by corner; None for those that it cannot show."""
    if source != target:
        transformer = pyproj.Transformer.from_crs(source, target, always_xy=True)
        shapes = shapely.transform(shapes, lambda xy: np.stack(transformer.transform(*xy.T.tolist()), axis=1))
    shapes = shapes.copy()
    shapes[~np.isfinite(shapely.bounds(shapes)).all(axis=1)] = None
    return np.asarray(shapely.make_valid(shapes))

"""Simplify polygons that have far more vertices than images can show: their buffers would exhaust the memory."""

from typing import Any

import geopandas as gpd
import numpy as np
import shapely
from odc.geo.geobox import GeoBox

from ...core import ground
from ...errors import OgiveError
from .outlines import keep_polygons
from .systems import metres_per_unit

_PIXEL_M = 10.0
"""The pixel of Sentinel-2. It also serves coarser grids, so that images and velocities get the same outline."""
_MANY_VERTICES = 100_000
_FEW_VERTICES = 10_000
"""A polygon with many vertices is always simplified, one with few never, and one between them if it is jagged."""
_MAX_VERTICES_PER_PX = 10
"""A polygon is jagged if it has more along each pixel of its convex hull."""


def thin_out(
    table: gpd.GeoDataFrame, geobox: GeoBox | None, what: str, error_class: type[OgiveError]
) -> gpd.GeoDataFrame:
    """Simplify dense polygons to a quarter of a pixel, and jagged ones to a pixel at most.

    Raises
    ------
    OgiveError
        One is still jagged then.
    """
    shapes = table.geometry.to_numpy(copy=True)
    counts = shapely.get_num_coordinates(shapes) * (shapely.get_dimensions(shapes) == 2)
    if not (counts > _FEW_VERTICES).any():
        return table
    pixel_m = min(ground.pixel_size(geobox), _PIXEL_M) if geobox is not None and ground.is_map(geobox) else _PIXEL_M
    pixel = pixel_m / metres_per_unit(table.crs)
    for k in np.flatnonzero(counts > _FEW_VERTICES):
        if counts[k] > _MANY_VERTICES or _is_jagged(shapes[k], pixel):
            # Tried on the boundary, because GEOS repairs a simplified polygon, which takes minutes if it is jagged.
            boundary = keep_polygons(shapes[k]).boundary
            tolerances = (share * pixel for share in (0.25, 0.5, 1))
            enough = (
                step for step in tolerances if not _is_jagged(boundary.simplify(step, preserve_topology=False), pixel)
            )
            if (tolerance := next(enough, None)) is None:
                rule = f"has an outline that zigzags by over {pixel_m:g} m, many times within each pixel"
                raise error_class(what, rule=rule, value=f"{counts[k]:,} vertices", fix="smooth it in a GIS")
            shapes[k] = shapes[k].simplify(tolerance, preserve_topology=False)
    return table.assign(**{table.geometry.name: gpd.array.from_shapely(shapes, table.crs)})


def _is_jagged(shape: Any, pixel: float) -> bool:
    return bool(shapely.get_num_coordinates(shape) > _MAX_VERTICES_PER_PX * shape.convex_hull.length / pixel)

"""Outlines as people draw them -> polygons: lines that meet form rings, and a ring within another is a hole."""

import logging
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from numpy.typing import NDArray
from scipy.spatial import KDTree

from ...errors import OgiveError
from .labels import list_own_names
from .outlines import read_years
from .systems import metres_per_unit

log = logging.getLogger("ogive")

Shapes = NDArray[Any]

_GAP_M = 15.0
"""A gap of half a Landsat pixel is closed. The limit ignores the grid, so a file has one outline on every grid."""
_GAP_SHARES = (0.002, 0.02)
"""The least and the most of a line's length that its gap may be: the outline of an ice shelf is drawn more coarsely."""


def close_rings(table: gpd.GeoDataFrame, *, keep_named: bool = False) -> gpd.GeoDataFrame:
    """Turn the lines that form rings into polygons; all other geometries stay.

    A ring belongs to the row of its first line. Rows that have nothing left are dropped.

    Parameters
    ----------
    table : GeoDataFrame
    keep_named : bool
        Keep rows apart that all have their own names: gates may form a box, and one place may lie within another.

    Examples
    --------
    >>> sides = shapely.linestrings([[(0, 0), (900, 0), (900, 900)], [(0, 3), (0, 900), (900, 900)]])
    >>> lines = gpd.GeoDataFrame(geometry=[*sides, shapely.box(100, 100, 200, 200).exterior], crs=32632)
    >>> close_rings(lines).area.tolist()
    [800000.0]
    """
    shapes = table.geometry.to_numpy(copy=True)
    if not np.isin(shapely.get_type_id(shapes), (1, 2, 5, 7)).any():
        return table
    parts, rows = _explode(shapely.force_2d(shapes))
    is_line = shapely.get_dimensions(parts) == 1
    names = list_own_names(table).to_numpy(object)
    has_own_names = keep_named and (names != "").all() and pd.Index(names).is_unique
    # Surveys of different years neither join nor cut each other.
    groups = np.arange(len(table)) if has_own_names else np.nan_to_num(read_years(table))
    is_closed = is_line & shapely.is_closed(parts) & (shapely.get_num_coordinates(parts) > 3)
    rings = list(parts[is_closed])
    owners = list(rows[is_closed])
    is_used = is_closed.copy()
    for group in np.unique(groups[rows[is_line & ~is_closed]]):
        (pieces,) = np.nonzero(is_line & ~is_closed & (groups[rows] == group))
        middles = shapely.STRtree(shapely.line_interpolate_point(parts[pieces], 0.5, normalized=True))
        for ring in _join(parts[pieces], table.crs):
            if len(on_ring := pieces[middles.query(ring, "dwithin", 1e-9 * ring.length)]):
                rings.append(ring)
                owners.append(rows[on_ring].min())
                is_used[on_ring] = True
    areas = _cut_holes(rings, groups[np.array(owners, int)])
    changed = np.unique(rows[is_used])
    remaining: dict[int, list[Any]] = {row: [] for row in changed}
    for row, part in (*zip(rows[~is_used], parts[~is_used], strict=True), *zip(owners, areas, strict=True)):
        if row in remaining and part is not None:
            remaining[row].append(part)
    shapes[changed] = [_collect(own) for own in remaining.values()]
    is_kept = np.ones(len(table), bool)
    is_kept[changed] = ~shapely.is_empty(shapes[changed])
    return table.assign(**{table.geometry.name: gpd.array.from_shapely(shapes, table.crs)})[is_kept]


def check_open_lines(table: gpd.GeoDataFrame, what: str, error_class: type[OgiveError]) -> None:
    """Refuse open lines beside polygons that may be an outline, and warn of others; centrelines lie within a polygon.

    Raises
    ------
    OgiveError
        A line returns near its start, or the lines are longer than half of all outlines.
    """
    parts, _ = _explode(table.geometry.to_numpy())
    lines, polygons = (parts[shapely.get_dimensions(parts) == dimension] for dimension in (1, 2))
    if not len(lines) or not len(polygons):
        return
    line, polygon = shapely.STRtree(polygons).query(lines, "intersects")
    within = shapely.length(shapely.intersection(lines[line], shapely.make_valid(polygons[polygon])))
    is_outside = np.bincount(line, within, len(lines)) < shapely.length(lines) / 2
    if not is_outside.any():
        return
    stray = shapely.get_parts(shapely.line_merge(shapely.multilinestrings(lines[is_outside])))
    lengths = shapely.length(stray)
    starts, ends = shapely.get_point(stray, 0), shapely.get_point(stray, -1)
    longest = lengths.argmax()
    value = f"the longest from {_format(starts[longest])} to {_format(ends[longest])}"
    if (shapely.distance(starts, ends) < lengths / 2).any() or lengths.sum() > shapely.length(polygons).sum() / 2:
        fix = "let their ends meet, or delete them if they are no outline"
        raise error_class(what, rule="has open lines outside its polygons", value=value, fix=fix)
    log.warning("%s: %d open lines outside its polygons are left out, %s", what, len(stray), value)


def _explode(shapes: Shapes) -> tuple[Shapes, NDArray[np.intp]]:
    """Return the single geometries, also of collections that hold multiple ones, and the row of each."""
    members, rows = shapely.get_parts(shapes, return_index=True)
    parts, index = shapely.get_parts(members, return_index=True)
    is_kept = ~shapely.is_empty(parts) & np.isfinite(shapely.bounds(parts)).all(axis=1)
    return parts[is_kept], rows[index][is_kept]


def _collect(parts: list[Any]) -> Any:
    if len(parts) == 1:
        return parts[0]
    are_polygons = all(part.geom_type == "Polygon" for part in parts)
    return shapely.MultiPolygon(parts) if are_polygons else shapely.GeometryCollection(parts)


def _join(pieces: Shapes, crs: Any) -> list[Any]:
    """Return the rings that open lines form, where they meet at their ends or nearly so."""
    unique = shapely.from_wkb(pd.unique(shapely.to_wkb(shapely.normalize(pieces))))
    lines = shapely.get_parts(shapely.line_merge(shapely.multilinestrings(unique)))
    faces, _, _, crossed = shapely.polygonize_full([*lines, *_bridge_gaps(lines[~shapely.is_closed(lines)], crs)])
    return [*shapely.get_exterior_ring(shapely.get_parts(faces)), *shapely.get_parts(crossed)]


def _bridge_gaps(lines: Shapes, crs: Any) -> Shapes:
    """Return a straight line between each two ends that are nearest to each other, and near enough."""
    if not len(lines):
        return lines
    ends = shapely.get_coordinates(np.concatenate([shapely.get_point(lines, 0), shapely.get_point(lines, -1)]))
    east = np.cos(np.radians(ends[:, 1].mean())) if crs is not None and crs.is_geographic else 1.0
    gaps, nearest = (np.asarray(column)[:, 1] for column in KDTree(ends * (east, 1)).query(ends * (east, 1), k=2))
    lengths = np.tile(shapely.length(lines), 2)
    lengths = np.maximum(lengths, lengths[nearest])
    limits = np.clip(_GAP_M / metres_per_unit(crs), *np.outer(_GAP_SHARES, lengths))
    own = np.arange(len(ends))
    is_gap = (gaps > 0) & (gaps <= limits) & (nearest[nearest] == own) & (own < nearest)
    return np.asarray(shapely.linestrings(np.stack([ends[is_gap], ends[nearest[is_gap]]], axis=1)))


def _cut_holes(rings: list[Any], groups: NDArray[Any]) -> Shapes:
    """Return the polygon of each ring; None for a hole. Only rings of one group cut each other."""
    areas = np.array([shapely.Polygon(shapely.get_coordinates(ring)) for ring in rings], object)
    outer, inner = shapely.STRtree(areas).query(areas, "contains_properly")
    outer, inner = np.stack([outer, inner])[:, groups[outer] == groups[inner]]
    sizes = shapely.area(areas)
    holes: dict[int, list[Any]] = {}
    is_hole = np.zeros(len(areas), bool)
    for k in sorted(set(inner), key=lambda k: -sizes[k]):
        around = outer[inner == k]
        parents = around[sizes[around] == sizes[around].min()]
        is_hole[k] = not is_hole[parents[0]]
        for parent in parents if is_hole[k] else ():
            holes.setdefault(parent, []).append(areas[k].exterior)
    for k, own in holes.items():
        areas[k] = shapely.Polygon(areas[k].exterior, own)
    areas[is_hole] = None
    return areas


def _format(point: Any) -> str:
    return f"({point.x:.8g}, {point.y:.8g})"

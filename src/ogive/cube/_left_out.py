"""Warnings of ground that was asked for, but that a cube does not show."""

import logging
from collections.abc import Iterable, Sequence
from typing import Any

import geopandas as gpd
import numpy as np
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from shapely.geometry.base import BaseGeometry

from .._advice import advise
from ..errors import join_names
from ..scenes._footprints import reproject_shapes
from ..scenes.aoi import resolve_aoi
from ._clip import aoi_parts

log = logging.getLogger("ogive")

REGION_FIX = advise(
    "use {ogive.measure_region}", "map outlines across tiles and zones with the section `region` of a run file"
)
_SLIVER_FRACTION, _SLIVER_KM2 = 0.01, 1.0
"""A cut below both this fraction and this area is not worth a warning; the area matters for ice caps and united
outlines."""
_RIM_PIXELS = 2
"""Footprints are rounded, and outlines bend between coordinate systems."""
_EQUAL_AREA = "EPSG:6933"
_ID_COLUMNS = ("rgi_id", "rgiid", "glac_id", "glimsid", "id", "name", "glac_name")


def warn_if_beyond_scenes(aoi: Any, footprints: Iterable[str], grid: GeoBox) -> None:
    """Warn of the outlines, or parts of an area, that reach beyond all footprints (WKT, on the map of the grid)."""
    covered = _unite(footprints, grid)
    if covered.is_empty:
        return
    parts = aoi_parts(aoi)
    shapes = parts.to_numpy()
    # Far from the grid its map distorts areas, or ends.
    areas = shapely.area(reproject_shapes(shapes, "EPSG:4326", _EQUAL_AREA)) / 1e6
    outside = _shares_outside(reproject_shapes(shapes, "EPSG:4326", str(grid.crs)), covered)
    is_cut = (outside > _SLIVER_FRACTION) | (outside * areas > _SLIVER_KM2)
    if not is_cut.any():
        return
    share = np.average(outside, weights=areas if areas.sum() else None)
    text = f"{100 * share:.3g} % of the area lies outside all scenes and is left out"
    is_table = isinstance(aoi, gpd.GeoDataFrame | gpd.GeoSeries)
    if len(parts) > 1:
        whole = int((outside == 1).sum())
        text += f": {is_cut.sum():,} of {len(parts):,} {'glaciers' if is_table else 'separate outlines'}"
        text += f", {whole:,} of them wholly"
    if (ids := _read_ids(aoi)) is not None and len(ids) == len(parts):
        text += f" ({join_names(ids[is_cut])})"
    log.warning("open_cube: %s. Fix: add scenes that cover it; %s", text, REGION_FIX)


def warn_if_not_shared(searched: Sequence[float], footprints: Iterable[str], grid: GeoBox) -> None:
    """Warn if the ground that all scenes share lacks a part of the searched box [degrees] that some of them show."""
    area = reproject_shapes(np.array([resolve_aoi(tuple(searched))]), "EPSG:4326", str(grid.crs))
    seen = shapely.intersection(area, _unite(footprints, grid))
    if not shapely.area(seen)[0] > 0:
        return
    # Twice the rim, because the footprints have one, too.
    share = _shares_outside(seen, grid.pad(2 * _RIM_PIXELS).extent.geom)[0]
    if share > _SLIVER_FRACTION:
        log.warning(
            "open_cube: without aoi the cube covers only the ground that all scenes share; %.3g %% of what they show "
            "of the searched area is left out. Fix: %s",
            100 * share,
            advise("pass the area as {aoi=}"),
        )


def _unite(footprints: Iterable[str], grid: GeoBox) -> BaseGeometry:
    shapes = shapely.make_valid(shapely.from_wkt(sorted(set(footprints) - {""})))
    return shapely.union_all(shapes).buffer(_RIM_PIXELS * abs(grid.affine.a), join_style="mitre")


def _shares_outside(shapes: NDArray[Any], covered: BaseGeometry) -> NDArray[np.float64]:
    """Return the share of each shape outside an area; a point or line that touches it counts as inside."""
    shapely.prepare(covered)
    touches = shapely.intersects(covered, shapes)
    shares = np.where(touches, 0.0, 1.0)
    crossing = touches & ~shapely.covers(covered, shapes) & (shapely.area(shapes) > 0)
    shares[crossing] = shapely.area(shapely.difference(shapes[crossing], covered)) / shapely.area(shapes[crossing])
    return shares


def _read_ids(aoi: Any) -> NDArray[Any] | None:
    """Return the ids or names of the outlines that have a geometry; None if the area has none."""
    if not isinstance(aoi, gpd.GeoDataFrame):
        return None
    rows = aoi[~(aoi.geometry.isna() | aoi.geometry.is_empty)]
    columns = (rows[column] for name in _ID_COLUMNS for column in rows if str(column).lower() == name)
    return next((values.to_numpy() for values in columns if values.notna().all()), None)

"""Choosing the one grid of a cube, and checking it against the scenes."""

import logging
import math
from collections import Counter
from collections.abc import Sequence
from statistics import median_high
from typing import Any

import numpy as np
import pyproj
from affine import Affine
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import ground
from ..errors import GridError, ParameterError, join_names
from ..scenes import sensors
from ._clip import aoi_bounds
from ._io.rasters import OwnFile
from ._pixel_sizes import choose_pixel
from ._stack import Scene
from ._zones import choose_zone, reproject_grid, shift_hemisphere

log = logging.getLogger("ogive")

_NATIVE_PIXEL_TOLERANCE = 0.02
"""A requested pixel size within this fraction of a native one means that one: the scale of Web Mercator changes by so
much within a scene of 100 km."""


def choose_grid(
    scenes: Sequence[Scene], aoi: Any, buffer: float, resolution: float | None, *, is_stack: bool = False
) -> GeoBox:
    """Choose a grid on the pixels of a reference scene.

    Without an AOI it covers what all scenes share. A stack of rasters is not matched, so its grid covers them all, and
    has their median pixel.
    """
    # 1. One coordinate system.
    crs = _choose_crs(scenes, aoi, buffer)
    files = [band.asset.geobox for scene in scenes for band in scene.bands]
    on_map = {file: reproject_grid(file, crs) for file in dict.fromkeys(files)}
    if others := {str(file.crs) for file in on_map if shift_hemisphere(file, crs).crs != crs}:
        log.info("images in %s are resampled to %s", join_names(sorted(others)), pyproj.CRS(str(crs)).name)
    images = [on_map[file] for file in files]
    # 2. The size of a pixel; the first scene that has it is the reference, unless it comes from another zone.
    if is_stack:
        sizes = [abs(image.resolution.x) for image in images]
        pixel = resolution or median_high(sizes)
    else:
        sizes = [min(abs(on_map[band.asset.geobox].resolution.x) for band in scene.bands) for scene in scenes]
        pixel = resolution or choose_pixel(sizes)
    if not (pixel > 0 and math.isfinite(pixel)):
        raise ParameterError("resolution", rule="must be positive [m]", value=pixel)
    if not (buffer >= 0 and math.isfinite(buffer)):
        raise ParameterError("buffer", rule="must be 0 or more [m]", value=buffer)
    if resolution:
        pixel = _pixel_in_map_units(resolution, images)
    candidates = [image for image in images if math.isclose(abs(image.resolution.x), pixel)] or images
    foreign = {on_map[file] for file in set(_list_products(scenes)) if shift_hemisphere(file, crs).crs != crs}
    reference = next((image for image in candidates if image not in foreign), candidates[0])
    # 3. The area: the union or intersection of the scenes, or the AOI clipped to their union.
    boxes = np.array([tuple(image.boundingbox) for image in images])
    if aoi is None and is_stack:
        (left, bottom) = boxes[:, :2].min(0)
        (right, top) = boxes[:, 2:].max(0)
    elif aoi is None:
        left, bottom = boxes[:, :2].max(0)
        right, top = boxes[:, 2:].min(0)
        if left >= right or bottom >= top:
            raise GridError("scenes", rule="must share an area when no AOI is given", fix=advise("pass {aoi=}"))
    else:
        margin = ground.on_map(buffer, reference) if buffer else 0.0
        left, bottom, right, top = aoi_bounds(aoi, reference.crs, margin)
        (west, south) = boxes[:, :2].min(0)
        (east, north) = boxes[:, 2:].max(0)
        # An AOI outside all scenes is refused by check_overlap.
        if left < east and right > west and bottom < north and top > south:
            left = max(left, west)
            bottom = max(bottom, south)
            right = min(right, east)
            top = min(top, north)
    # 4. Snap outwards to the reference's pixels; the tolerance leaves an edge on a pixel boundary where it is.
    a = reference.affine
    x0 = math.floor((left - a.c) / pixel + 1e-6)
    x1 = math.ceil((right - a.c) / pixel - 1e-6)
    y0 = math.floor((a.f - top) / pixel + 1e-6)
    y1 = math.ceil((a.f - bottom) / pixel - 1e-6)
    if max(y1 - y0, x1 - x0) > sensors.LARGEST:
        raise GridError(
            "grid",
            rule=f"must have at most {sensors.LARGEST} pixels a side",
            value=(y1 - y0, x1 - x0),
            fix="choose a smaller area or a larger resolution",
        )
    transform = Affine(pixel, 0, a.c + x0 * pixel, 0, -pixel, a.f - y0 * pixel)
    return GeoBox((max(1, y1 - y0), max(1, x1 - x0)), transform, reference.crs)


def _list_products(scenes: Sequence[Scene]) -> list[GeoBox]:
    """Return the grids of the images that come from an archive."""
    return [band.asset.geobox for scene in scenes for band in scene.bands if not isinstance(band.asset, OwnFile)]


def _choose_crs(scenes: Sequence[Scene], aoi: Any, buffer: float) -> Any:
    """Return the zone of the archive's scenes; without any, the system of most images, or their UTM zone."""
    if products := _list_products(scenes):
        return choose_zone(products, aoi, buffer)
    assets = [band.asset for scene in scenes for band in scene.bands]
    commonest = Counter(str(asset.geobox.crs) for asset in assets).most_common(1)[0][0]
    image: Any = next(asset.geobox for asset in assets if str(asset.geobox.crs) == commonest)
    return image.to_crs("utm").crs if image.crs.geographic else image.crs


def _pixel_in_map_units(resolution: float, images: list[GeoBox]) -> float:
    """Convert a requested pixel size [m] to units of the map, and snap it to a native one that is close."""
    if not ground.is_map(images[0]):
        return resolution
    pixel = ground.on_map(resolution, images[0])
    native = min((abs(image.resolution.x) for image in images), key=lambda size: abs(size - pixel))
    return native if pixel != resolution and abs(native / pixel - 1) < _NATIVE_PIXEL_TOLERANCE else pixel


def check_overlap(grid: GeoBox, scenes: Sequence[Scene]) -> None:
    """Refuse a grid that no scene touches, which would silently give a cube of NaN."""
    extent = grid.extent
    if not any(extent.intersects(s.bands[0].asset.geobox.extent.to_crs(str(grid.crs))) for s in scenes):
        box = [round(v) for v in scenes[0].bands[0].asset.geobox.boundingbox]
        raise GridError(
            "AOI",
            rule="must lie inside at least one scene",
            value=[round(v) for v in grid.boundingbox],
            fix=f"the first scene covers {box} in {grid.crs}",
        )

"""One coordinate system for scenes of several: archives deliver the same ground in neighbouring UTM zones."""

from collections import Counter
from collections.abc import Sequence
from typing import Any

import shapely
from affine import Affine
from odc.geo.geobox import GeoBox

from ..core._affine import compose_affine
from ._clip import aoi_bounds

_FALSE_NORTHING_M = 10_000_000.0
"""The southern code of a UTM zone differs from the northern one by this northing alone."""


def shift_hemisphere(grid: GeoBox, crs: Any) -> GeoBox:
    """Return the same pixels in `crs` if that is the other half of the grid's UTM zone, or else the grid.

    Examples
    --------
    >>> from odc.geo import CRS
    >>> landsat = GeoBox((9, 9), Affine(30, 0, 600015, 0, -30, -5100015), "EPSG:32618")
    >>> shift_hemisphere(landsat, CRS("EPSG:32718")).affine.f, shift_hemisphere(landsat, CRS("EPSG:32719")).affine.f
    (4899985.0, -5100015.0)
    """
    if grid.crs is None or crs is None or grid.crs == crs:
        return grid
    north, south = sorted((grid.crs.epsg or 0, crs.epsg or 0))
    if not (32601 <= north <= 32660 and south == north + 100):
        return grid
    northing = _FALSE_NORTHING_M if crs.epsg == south else -_FALSE_NORTHING_M
    return GeoBox(grid.shape, compose_affine(Affine.translation(0, northing), grid.affine), crs)


def reproject_grid(image: GeoBox, crs: Any) -> GeoBox:
    """Return an image's grid in another coordinate system, with about the same pixel size, rounded."""
    if (shifted := shift_hemisphere(image, crs)).crs == crs:
        return shifted
    reprojected = image.to_crs(crs)
    size = float(f"{abs(reprojected.resolution.x):.2g}")
    return GeoBox.from_bbox(reprojected.boundingbox, resolution=size)


def choose_zone(images: Sequence[GeoBox], aoi: Any, buffer: float) -> Any:
    """Return the coordinate system whose sharpest images cover most of an area, or else the one that most of them have.

    Parameters
    ----------
    images : sequence of GeoBox
    aoi : as in `search`, or None
    buffer : float
        Margin around the area [m].
    """
    if len({str(image.crs) for image in images}) == 1:
        return images[0].crs
    finest = min(abs(image.resolution.x) for image in images)
    sharpest = Counter(image for image in images if abs(image.resolution.x) == finest)

    def score(crs: Any) -> tuple[float, int]:
        shifted = {image: shift_hemisphere(image, crs) for image in sharpest}
        native = [image for image in sharpest if shifted[image].crs == crs]
        count = sum(sharpest[image] for image in native)
        if aoi is None or crs.geographic:
            return 0.0, count
        area = shapely.box(*aoi_bounds(aoi, crs, buffer))
        covered = shapely.union_all([shifted[image].extent.geom for image in native]).intersection(area)
        return round(covered.area / area.area, 2) if covered.area else 0.0, count

    return max(sorted({image.crs for image in sharpest}, key=str), key=score)

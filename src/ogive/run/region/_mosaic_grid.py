"""The grid of a region's mosaic: a projection that suits the range, with cell edges at multiples of the cell size."""

import math

import numpy as np
import shapely
from affine import Affine
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core import ground
from ...core._crs import get_transformer
from ...errors import GridError
from ...products.regional.layout import RIM_M
from ...products.regional.outlines import Outlines, to_degrees, to_geocentric
from ..config import RunConfig
from ._units import Unit

_MAX_UTM_DISTANCE_M = 500_000.0
"""Largest distance from the central meridian at which UTM is used. It stretches lengths by 0.3 % there."""
_MAX_RADIUS_M = 4_000_000.0
"""Largest radius of a mosaic. Beyond it, a stereographic projection stretches by over 10 %. The Andes just fit."""
_MAX_CELLS = 200_000
"""Largest number of cells along a side of the mosaic."""
_MAX_STRETCH = 3.0
"""Largest factor by which the size of a cell on the ground may differ from its size on the map."""


def lay_grid(outlines: Outlines, units: list[Unit], config: RunConfig) -> tuple[GeoBox | None, GridError | None]:
    """Return (grid of the mosaic, None), or (None, error) if no single projection can hold all outlines.

    That error is returned and not raised, so that the whole world can be priced, though it cannot be run.
    """
    resolution = config.region.resolution
    if resolution is not None:
        finest_pixel_size = min(ground.pixel_size(unit.grid) for unit in units)
        _check_resolution(resolution, finest_pixel_size, outlines)
    try:
        crs = config.region.crs or choose_crs(outlines)
    except GridError as error:
        return None, error
    return _make_grid(outlines, crs, resolution or _choose_resolution(units)), None


def _choose_resolution(units: list[Unit]) -> float:
    """Return the mosaic's cell size [m], to two digits: that of most of the ice in the sensor with the finest pixels.

    The finest cell size of any unit is not used, because one tile of small cirques would quadruple the mosaic.
    """
    sharpest = min(units, key=lambda unit: ground.pixel_size(unit.grid))
    peers = [unit for unit in units if unit.sensor == sharpest.sensor]

    def sum_ice_km2(step: int) -> float:
        return sum(unit.ice_km2 for unit in peers if unit.step == step)

    usual_step = max(sorted({unit.step for unit in peers}), key=sum_ice_km2)
    cell_size = min(ground.pixel_size(unit.cells) for unit in peers if unit.step == usual_step)
    return float(f"{cell_size:.2g}")


def choose_crs(outlines: Outlines) -> str:
    """Choose the mosaic's projection: UTM if the range fits, else a polar or a local stereographic projection.

    Raises
    ------
    GridError
        The outlines span more than one map can show.
    """
    lon, lat, radius = (outlines.table[name].to_numpy() for name in ("lon", "lat", "radius"))
    points = to_geocentric(lon, lat)
    box_centre = (points.min(0) + points.max(0)) / 2
    middle_lon, middle_lat = map(float, to_degrees(box_centre))
    from_middle = np.linalg.norm(points - to_geocentric(middle_lon, middle_lat), axis=1)
    reach = float((from_middle + radius).max())
    if reach > _MAX_RADIUS_M:
        rule = f"must lie within {_MAX_RADIUS_M / 1000:.0f} km of their centre, for one mosaic"
        fix = "make a run for each range, such as each region of the RGI"
        raise GridError("region.outlines", rule=rule, value=f"{reach / 1000:.0f} km", fix=fix)
    if middle_lat < -60:
        return "EPSG:3031"
    zone = int((middle_lon + 180) // 6) % 60 + 1
    central_meridian = 6 * zone - 183
    angle = np.radians(lon - central_meridian)
    from_axis = np.hypot(points[:, 0], points[:, 1])
    from_meridian = np.abs(np.sin(angle)) * from_axis + radius
    if (from_meridian <= _MAX_UTM_DISTANCE_M).all() and (np.cos(angle) > 0).all() and lat.max() < 84:
        return f"EPSG:{(32600 if middle_lat >= 0 else 32700) + zone}"
    if lat.min() > 58:
        return "EPSG:3413"
    return f"+proj=stere +lat_0={round(middle_lat)} +lon_0={round(middle_lon)} +datum=WGS84 +units=m +type=crs"


def _check_resolution(resolution: float, pixel: float, outlines: Outlines) -> None:
    """Refuse a cell size [m] below a pixel or above the largest glacier; it may have been given in km or degrees.

    Raises
    ------
    GridError
    """
    widest = 2 * float(outlines.table["radius"].max())
    if not float(f"{pixel:.2g}") <= resolution <= widest:
        rule = f"must be in metres, between a pixel ({pixel:.2g} m) and the largest glacier ({widest:.0f} m)"
        raise GridError("region.resolution", rule=rule, value=f"{resolution:g}", fix="leave it out")


def _make_grid(outlines: Outlines, crs: str, resolution: float) -> GeoBox:
    """Return the grid that holds all outlines and their rim; `resolution` is in metres of the map.

    Raises
    ------
    GridError
        The map cannot show the outlines, or the grid would be too large.
    """
    metres_per_unit = ground.map_unit(crs)
    transformer = get_transformer(4326, crs)
    corners = []
    for positions in outlines.batches():
        x, y = transformer.transform(*shapely.get_coordinates(outlines.in_degrees(positions)).T)
        corners += [(x.min(), y.min()), (x.max(), y.max())]
    fix = advise("leave {region.crs} out", "choose a map of this part of the Earth")
    if not np.isfinite(corners).all():
        raise GridError("region.crs", rule="must be able to show all outlines", value=crs, fix=fix)
    size = resolution / metres_per_unit
    rim = RIM_M / metres_per_unit
    # The edges of the grid, counted in cells from the origin of the map.
    left, bottom = (math.floor((value - rim) / size) for value in np.min(corners, 0))
    right, top = (math.ceil((value + rim) / size) for value in np.max(corners, 0))
    if max(right - left, top - bottom) > _MAX_CELLS:
        rule = f"must give at most {_MAX_CELLS} cells along a side"
        value = f"{top - bottom} x {right - left}"
        raise GridError("region.resolution", rule=rule, value=value, fix=advise("choose larger cells [m]", fix))
    shape = (max(2, top - bottom), max(2, right - left))
    grid = GeoBox(shape, Affine(size, 0, left * size, 0, -size, top * size), crs)
    if not 1 / _MAX_STRETCH < ground.pixel_size(grid) / resolution < _MAX_STRETCH:
        value = f"a cell of {resolution:g} m is {ground.pixel_size(grid):.3g} m on the ground"
        raise GridError("region.crs", rule="must be roughly true to scale on the outlines", value=value, fix=fix)
    return grid

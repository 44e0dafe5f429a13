"""Metres on the ground: how long a step on the map really is.

A map projection stretches. One unit of a UTM grid is a metre within .1 %, one of a polar stereographic grid within 4 %
over the ice sheets; of Web Mercator at 60 degrees north it is half a metre, of a grid in feet a foot. Whatever turns
pixels or map coordinates into metres, or back, asks here:

    a measurement (velocity, distance)          `stretch` or `stretch_at`, then `to_ground` or `to_map`
    a size that is asked for or only compared   `pixel_size` and `on_map`: a map that is nearly true counts as true

A small displacement (dx, dy) on the map is S (dx, dy) on the ground, where the symmetric matrix S is the square root of
the projection's metric on the ellipsoid. Lengths are then right in every direction, and components stay along the axes
of the map as far as the projection keeps angles; where it keeps all of them, S is one number.
"""

import math
from functools import cache
from typing import Any

import numpy as np
import pyproj
import shapely
from numpy.typing import ArrayLike, NDArray
from odc.geo.geobox import GeoBox

from ..errors import GridError
from ._affine import placed
from ._crs import get_transformer
from .grid import coordinates

Float = NDArray[np.float64]

LENGTHS, GROUND, MAP = "lengths", "ground", "map"
"""The attribute of a velocity that says whether its metres are those of the ground or of the map, and what it says.
Stores without it were matched before it was there, and hold metres of the map."""
_STEP = 100.0
"""Half the way over which a projection is differenced [m]: what its curvature and rounding add stays below 1e-9."""
_SPACING = 4096.0
"""Distance of the places between which S is interpolated [m on the map]; that is off by less than 1e-7."""
TRUE = 0.002
"""Along lines a map that is as true as this counts as true, so that distances stay round; UTM is true within .001."""
NOMINAL = 0.05
"""Sizes follow the ground only on maps that are further off than this: those made for the ice sheets are not, and a
pixel of 30 m stays one there."""


def stretch(geobox: GeoBox, rows: slice = slice(None), columns: slice = slice(None)) -> Float:
    """S at the centres of cells, the same bits whichever part of a grid is asked for.

    Parameters
    ----------
    geobox : GeoBox
        The whole grid.
    rows, columns : slice
        The part of it.

    Returns
    -------
    (3, y, x) float64
        S_xx, S_xy, S_yy [metre per unit of the map]; NaN where the projection knows no ground.

    Raises
    ------
    GridError
        The grid is in degrees.

    Examples
    --------
    >>> from affine import Affine
    >>> mercator = GeoBox((1, 2), Affine(10, 0, 1113190, 0, -10, 8399730), "EPSG:3857")
    >>> stretch(mercator)[:, 0, 0].round(4).tolist()
    [0.5013, 0.0, 0.5004]
    """
    crs, axes = str(geobox.crs), coordinates(geobox)
    y, x = axes["y"].values[rows], axes["x"].values[columns]
    spacing = _SPACING / _system(crs)[1]
    if max(abs(geobox.resolution.x), abs(geobox.resolution.y)) >= spacing:
        return stretch_at(crs, *np.meshgrid(x, y))
    # Nodes are multiples of the spacing, so that neither blocks nor the corner of the grid move them.
    (above, down, rows_of), (left, right, columns_of) = (_nodes(values / spacing) for values in (y, x))
    nodes = stretch_at(crs, *np.meshgrid(spacing * columns_of, spacing * rows_of))
    # `take` keeps the order in memory, which indexing would turn round for all that follows.
    along = nodes.take(left, 2) * (1 - right) + nodes.take(left + 1, 2) * right
    return np.asarray(along.take(above, 1) * (1 - down)[:, None] + along.take(above + 1, 1) * down[:, None])


def _nodes(places: Float) -> tuple[NDArray[np.int64], Float, Float]:
    """For each place the number of the node before it and the way past that node; and the nodes."""
    before = np.floor(places)
    nodes = np.arange(before.min(), before.max() + 2)
    return (before - nodes[0]).astype(np.int64), places - before, nodes


def stretch_at(crs: str, x: ArrayLike, y: ArrayLike) -> Float:
    """S at places on the map, (3, ...): S_xx, S_xy, S_yy [metre per unit of the map].

    Examples
    --------
    >>> stretch_at("EPSG:3413", [0.0], [-0.6e6]).round(4)[:, 0].tolist()
    [1.0287, 0.0, 1.0287]
    """
    x, y = np.asarray(x, np.float64), np.asarray(y, np.float64)
    step = _STEP / _system(crs)[1]
    with np.errstate(invalid="ignore"):  # places beyond the projection are infinitely far away
        around = _space(crs, np.stack([x + step, x - step, x, x]), np.stack([y, y, y + step, y - step]))
        along_x, along_y = (around[:, 0] - around[:, 1]) / (2 * step), (around[:, 2] - around[:, 3]) / (2 * step)
        xx, xy, yy = (along_x**2).sum(0), (along_x * along_y).sum(0), (along_y**2).sum(0)
        area = np.sqrt(xx * yy - xy**2)
        root = np.sqrt(xx + yy + 2 * area)
        # Rounding is no shear.
        xy = np.where(np.abs(xy) < 1e-9 * area, 0.0, xy)
        found: Float = np.stack([xx + area, xy, yy + area]) / root
        return found


def rounded(at: NDArray[Any], crs: Any, tolerance: float = TRUE) -> Float:
    """S where numbers are to stay round: a map that is as true as `tolerance` counts as true.

    Examples
    --------
    >>> rounded(np.array([0.9996, 0.0, 0.9996]), "EPSG:32632").tolist()
    [1.0, 0.0, 1.0]
    """
    true = map_unit(crs) * np.array([1.0, 0.0, 1.0]).reshape(3, *[1] * (at.ndim - 1))
    return np.where((np.abs(at - true) < tolerance * map_unit(crs)).all(0), true, at)


def to_ground(at: Any, dx: Any, dy: Any) -> tuple[Any, Any]:
    """Displacements or velocities on the map, in units of the map, as metres on the ground; `at` is S at their places.

    Examples
    --------
    >>> half = np.array([0.5, 0.0, 0.5])
    >>> to_map(half, *to_ground(half, 8.0, 6.0))
    (np.float64(8.0), np.float64(6.0))
    """
    return at[0] * dx + at[1] * dy, at[1] * dx + at[2] * dy


def to_map(at: Any, vx: Any, vy: Any) -> tuple[Any, Any]:
    """The way back from `to_ground`."""
    area = at[0] * at[2] - at[1] ** 2
    return (at[2] * vx - at[1] * vy) / area, (at[0] * vy - at[1] * vx) / area


def pixel_size(geobox: GeoBox) -> float:
    """Side of a pixel, or cell, on the ground in the middle of a grid [m], the mean of all directions.

    Examples
    --------
    >>> from affine import Affine
    >>> corner = Affine(10, 0, 600000, 0, -10, 8400000)
    >>> [round(pixel_size(GeoBox((10, 10), corner, crs)), 3) for crs in ("EPSG:32632", "EPSG:3857")]
    [10.0, 5.008]
    """
    return metres_per_unit(geobox) * math.sqrt(abs(geobox.resolution.x * geobox.resolution.y))


def on_map(length: float, geobox: GeoBox) -> float:
    """A length that is asked for [m], such as a margin, in units of the map.

    Examples
    --------
    >>> from affine import Affine
    >>> corner = Affine(10, 0, 600000, 0, -10, 8400000)
    >>> [round(on_map(1000.0, GeoBox((10, 10), corner, crs))) for crs in ("EPSG:32632", "EPSG:3857")]
    [1000, 1997]
    """
    return length / metres_per_unit(geobox)


def metres_per_unit(geobox: GeoBox, tolerance: float = NOMINAL) -> float:
    """Metres on the ground per unit of the map in the middle of a grid; by definition on a map as true as `tolerance`.

    Examples
    --------
    >>> from affine import Affine
    >>> metres_per_unit(GeoBox((10, 10), Affine(10, 0, 600000, 0, -10, 8400000), "EPSG:32632"))
    1.0
    """
    scale, unit = _scale(geobox), map_unit(geobox.crs)
    return unit if abs(scale / unit - 1) < tolerance else scale


def _scale(geobox: GeoBox) -> float:
    """Metres on the ground per unit of the map in the middle of a grid, the mean of all directions."""
    assert_map(geobox)
    x, y = placed(geobox.affine, geobox.shape.x / 2, geobox.shape.y / 2)
    xx, xy, yy = stretch_at(str(geobox.crs), x, y)
    return math.sqrt(float(xx * yy - xy**2))


def places_along(line: shapely.LineString, spacing: float, geobox: GeoBox) -> tuple[Float, Float, Float, float]:
    """Places on a line of the map, evenly spaced on the ground.

    Parameters
    ----------
    line : LineString
        In the coordinate system of the grid.
    spacing : float
        [m].
    geobox : GeoBox

    Returns
    -------
    distance, x, y : (n,) float64
        Distance from the start [m], and the places.
    length : float
        Of the whole line [m].

    Examples
    --------
    >>> from affine import Affine
    >>> grid = GeoBox((10, 10), Affine(10, 0, 1113190, 0, -10, 8399730), "EPSG:3857")
    >>> distance, x, _, length = places_along(shapely.LineString([(1113200, 8399700), (1113260, 8399700)]), 10.0, grid)
    >>> distance.tolist(), (x - x[0]).round(1).tolist(), round(length, 1)
    ([0.0, 10.0, 20.0, 30.0], [0.0, 19.9, 39.9, 59.8], 30.1)
    """
    unit = map_unit(geobox.crs)
    corners = shapely.get_coordinates(line)
    # As finely as the scale may change; corners are not cut.
    fine = np.linspace(0, line.length, 2 + int(line.length * unit / _SPACING))
    on_line = np.union1d(fine, np.cumsum(np.hypot(*np.diff(corners, axis=0).T))[:-1])
    at = shapely.get_coordinates(shapely.line_interpolate_point(line, on_line))
    middles = (at[1:] + at[:-1]) / 2
    steps = to_ground(stretch_at(str(geobox.crs), *middles.T), *np.diff(at, axis=0).T)
    on_ground = np.concatenate([[0.0], np.cumsum(np.hypot(*steps))])
    true = abs(on_ground[-1] / (unit * line.length) - 1) < TRUE
    length = unit * line.length if true else float(on_ground[-1])
    # A whole number of steps, forgiving the rounding of a line that ends on one.
    distance: Float = spacing * np.arange(int(length / spacing + 1e-6) + 1, dtype=np.float64)
    places = distance / unit if true else np.interp(distance, on_ground, on_line)
    x, y = shapely.get_coordinates(shapely.line_interpolate_point(line, places)).T
    return distance, x, y, length


def is_map(geobox: GeoBox) -> bool:
    """Whether a grid lies on a map, and not in degrees."""
    return bool(pyproj.CRS.from_user_input(str(geobox.crs)).is_projected)


def assert_map(geobox: GeoBox) -> None:
    """Refuse a grid in degrees, where pixels are no squares on the ground and a chip has another shape everywhere.

    Raises
    ------
    GridError
        Says how to open the scenes on a map.
    """
    if is_map(geobox):
        return
    crs = _map_for(geobox)
    raise GridError(
        "grid",
        rule="must lie on a map in metres or feet, because degrees are no lengths",
        value=geobox.crs,
        fix=f"reproject the images (gdalwarp -t_srs {crs} -r cubic), or have them resampled: "
        f'open_cube(items, grid=ogive.grid.geobox_of(cube).to_crs("{crs}"))',
    )


def assert_nearly_true(geobox: GeoBox) -> None:
    """Refuse to take units of a map for metres where they are something else.

    Raises
    ------
    GridError
        One is more than 5 % off.
    """
    scale = _scale(geobox)
    if abs(scale - 1) >= NOMINAL:
        raise GridError(
            "grid",
            rule="velocities in metres of the map are wrong where these are no metres on the ground",
            value=f"{geobox.crs}, on which one is {scale:.3f} m",
            fix="match anew, into another folder or with overwrite=True: velocities then are metres on the ground",
        )


def _map_for(geobox: GeoBox) -> str:
    """The UTM zone of a grid in degrees; near the poles the maps of the ice sheets."""
    lon, lat = placed(geobox.affine, geobox.shape.x / 2, geobox.shape.y / 2)
    if not -80 <= lat <= 84:
        return "EPSG:3413" if lat > 0 else "EPSG:3031"
    return f"EPSG:{(32601 if lat >= 0 else 32701) + int((lon + 180) // 6) % 60}"


def map_unit(crs: Any) -> float:
    """Metres in a unit of a map projection, by definition.

    Examples
    --------
    >>> map_unit("EPSG:32632"), round(map_unit("EPSG:2263"), 6)
    (1.0, 0.304801)
    """
    return _system(str(crs))[1]


def _space(crs: str, x: Float, y: Float) -> Float:
    """Places on the map as points in space, (3, ...) [m]: neither the poles nor 180 degrees are special there."""
    to_degrees, _, to_space = _system(crs)
    return np.stack(to_space.transform(*to_degrees.transform(x, y), np.zeros(x.shape)))


@cache
def _system(crs: str) -> tuple[pyproj.Transformer, float, pyproj.Transformer]:
    """The way from the map to longitude and latitude, metres in a unit of the map, and the way on into space."""
    system = pyproj.CRS.from_user_input(crs)
    globe, geodetic = system.get_geod(), system.geodetic_crs
    if not system.is_projected or globe is None or geodetic is None:
        raise GridError(
            "coordinate system",
            rule="must be that of a map, because degrees are no lengths",
            value=system.name,
            fix="use the UTM zone of the place, for example EPSG:32632",
        )
    angles = f"+proj=unitconvert +xy_in={geodetic.axis_info[0].unit_conversion_factor!r} +xy_out=rad"
    to_space = f"+proj=pipeline +step {angles} +step +proj=cart +a={globe.a!r} +b={globe.b!r}"
    return (
        get_transformer(system, geodetic),
        float(system.axis_info[0].unit_conversion_factor),
        pyproj.Transformer.from_pipeline(to_space),
    )

"""Metres on the ground: how long a step on the map really is.

A map projection stretches. One unit of a UTM grid is a metre within .1 %, one of a polar stereographic grid within 4 %
over the ice sheets; of Web Mercator at 60 degrees north it is half a metre, of a grid in feet a foot. All conversions
between pixels or map coordinates and metres go through this module:

    a measurement (velocity, distance)      `stretch` or `stretch_at`, then `to_ground` or `to_map`
    a requested size, or one to compare     `pixel_size` and `on_map`, which ignore small scale errors

A small displacement (dx, dy) on the map is S (dx, dy) on the ground, where the symmetric matrix S is the square root of
the projection's metric on the ellipsoid. Lengths are then right in every direction, and components stay along the axes
of the map as far as the projection preserves angles; in a conformal projection, S is a scalar.
"""

import math
from functools import cache
from typing import Any, NamedTuple

import numpy as np
import pyproj
import shapely
from numpy.typing import ArrayLike, NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..errors import GridError
from ._affine import apply_affine
from ._crs import get_transformer
from .grid import coordinates

Float = NDArray[np.float64]

LENGTHS, GROUND, MAP = "lengths", "ground", "map"
"""Name and values of the attribute that declares whether a velocity is in metres on the ground or on the map.
Stores without it predate it, and hold metres of the map."""
PICTURE_GRID = "grid of pictures without a place"
"""Name of the local coordinate system of pictures without a georeference; stores hold it."""
_DIFFERENCE_STEP_M = 100.0
"""Half the interval of the central differences; errors from curvature and rounding stay below 1e-9."""
_NODE_SPACING_M = 4096.0
"""Distance on the map between the nodes at which S is evaluated; interpolation errs by less than 1e-7."""
TRUE = 0.002
"""Scale error that is ignored along lines, so that distances stay round numbers; that of UTM is within .001."""
NOMINAL = 0.05
"""Scale error that is ignored in sizes. The polar stereographic maps of the ice sheets stay below it, so a pixel of
30 m counts as 30 m there."""


def stretch(geobox: GeoBox, rows: slice = slice(None), columns: slice = slice(None)) -> Float:
    """Compute S at the cell centres. The result is bit-identical for any window of the grid.

    Parameters
    ----------
    geobox : GeoBox
        The full grid.
    rows, columns : slice
        The window.

    Returns
    -------
    (3, y, x) float64
        S_xx, S_xy, S_yy [metre per unit of the map]; NaN outside the projection's domain.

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
    crs = str(geobox.crs)
    axes = coordinates(geobox)
    y = axes["y"].values[rows]
    x = axes["x"].values[columns]
    spacing = _NODE_SPACING_M / _load_projection(crs).unit_m
    if max(abs(geobox.resolution.x), abs(geobox.resolution.y)) >= spacing:
        return stretch_at(crs, *np.meshgrid(x, y))
    # Nodes are multiples of the spacing, so that neither blocks nor the corner of the grid move them.
    above, down, node_rows = _locate_between_nodes(y / spacing)
    left, right, node_columns = _locate_between_nodes(x / spacing)
    nodes = stretch_at(crs, *np.meshgrid(spacing * node_columns, spacing * node_rows))
    # `take` preserves the memory order; fancy indexing would transpose it for all later steps.
    along = nodes.take(left, 2) * (1 - right) + nodes.take(left + 1, 2) * right
    return np.asarray(along.take(above, 1) * (1 - down)[:, None] + along.take(above + 1, 1) * down[:, None])


def _locate_between_nodes(positions: Float) -> tuple[NDArray[np.int64], Float, Float]:
    """Return the index of the node before each position, the fraction past that node, and the nodes."""
    before = np.floor(positions)
    nodes = np.arange(before.min(), before.max() + 2)
    return (before - nodes[0]).astype(np.int64), positions - before, nodes


def stretch_at(crs: str, x: ArrayLike, y: ArrayLike) -> Float:
    """Compute S at points on the map, (3, ...): S_xx, S_xy, S_yy [metre per unit of the map].

    Examples
    --------
    >>> stretch_at("EPSG:3413", [0.0], [-0.6e6]).round(4)[:, 0].tolist()
    [1.0287, 0.0, 1.0287]
    """
    x = np.asarray(x, np.float64)
    y = np.asarray(y, np.float64)
    step = _DIFFERENCE_STEP_M / _load_projection(crs).unit_m
    with np.errstate(invalid="ignore"):  # points outside the projection are infinitely far away
        around = _to_geocentric(crs, np.stack([x + step, x - step, x, x]), np.stack([y, y, y + step, y - step]))
        along_x = (around[:, 0] - around[:, 1]) / (2 * step)
        along_y = (around[:, 2] - around[:, 3]) / (2 * step)
        xx = (along_x**2).sum(0)
        xy = (along_x * along_y).sum(0)
        yy = (along_y**2).sum(0)
        area = np.sqrt(xx * yy - xy**2)
        root = np.sqrt(xx + yy + 2 * area)
        # Do not mistake rounding errors for shear.
        xy = np.where(np.abs(xy) < 1e-9 * area, 0.0, xy)
        matrix: Float = np.stack([xx + area, xy, yy + area]) / root
        return matrix


def round_scale(at: NDArray[Any], crs: Any, tolerance: float = TRUE) -> Float:
    """Replace S by the nominal scale wherever it differs by less than `tolerance`, so that numbers stay round.

    Examples
    --------
    >>> round_scale(np.array([0.9996, 0.0, 0.9996]), "EPSG:32632").tolist()
    [1.0, 0.0, 1.0]
    """
    nominal = map_unit(crs) * np.array([1.0, 0.0, 1.0]).reshape(3, *[1] * (at.ndim - 1))
    return np.where((np.abs(at - nominal) < tolerance * map_unit(crs)).all(0), nominal, at)


def to_ground(at: Any, dx: Any, dy: Any) -> tuple[Any, Any]:
    """Convert displacements or velocities from map units to metres on the ground; `at` is S at their positions.

    Examples
    --------
    >>> half = np.array([0.5, 0.0, 0.5])
    >>> to_map(half, *to_ground(half, 8.0, 6.0))
    (np.float64(8.0), np.float64(6.0))
    """
    return at[0] * dx + at[1] * dy, at[1] * dx + at[2] * dy


def to_map(at: Any, vx: Any, vy: Any) -> tuple[Any, Any]:
    """Convert metres on the ground to map units; the inverse of `to_ground`."""
    area = at[0] * at[2] - at[1] ** 2
    return (at[2] * vx - at[1] * vy) / area, (at[0] * vy - at[1] * vx) / area


def pixel_size(geobox: GeoBox) -> float:
    """Return the side of a pixel or cell on the ground [m] at the grid's centre, averaged over all directions.

    Examples
    --------
    >>> from affine import Affine
    >>> corner = Affine(10, 0, 600000, 0, -10, 8400000)
    >>> [round(pixel_size(GeoBox((10, 10), corner, crs)), 3) for crs in ("EPSG:32632", "EPSG:3857")]
    [10.0, 5.008]
    """
    return metres_per_unit(geobox) * math.sqrt(abs(geobox.resolution.x * geobox.resolution.y))


def on_map(length: float, geobox: GeoBox) -> float:
    """Convert a requested length [m], such as a margin, to map units.

    Examples
    --------
    >>> from affine import Affine
    >>> corner = Affine(10, 0, 600000, 0, -10, 8400000)
    >>> [round(on_map(1000.0, GeoBox((10, 10), corner, crs))) for crs in ("EPSG:32632", "EPSG:3857")]
    [1000, 1997]
    """
    return length / metres_per_unit(geobox)


def metres_per_unit(geobox: GeoBox, tolerance: float = NOMINAL) -> float:
    """Return metres on the ground per map unit at the grid's centre; the nominal value if within `tolerance`.

    Examples
    --------
    >>> from affine import Affine
    >>> metres_per_unit(GeoBox((10, 10), Affine(10, 0, 600000, 0, -10, 8400000), "EPSG:32632"))
    1.0
    """
    scale = _scale_at_centre(geobox)
    unit = map_unit(geobox.crs)
    return unit if abs(scale / unit - 1) < tolerance else scale


def cell_size(geobox: GeoBox, tolerance: float = NOMINAL) -> tuple[float, float]:
    """Return the height and the width of a cell [m], by `metres_per_unit`."""
    unit = metres_per_unit(geobox, tolerance)
    return abs(geobox.affine.e) * unit, abs(geobox.affine.a) * unit


def _scale_at_centre(geobox: GeoBox) -> float:
    """Return metres on the ground per map unit at the grid's centre, averaged over all directions."""
    assert_map(geobox)
    x, y = apply_affine(geobox.affine, geobox.shape.x / 2, geobox.shape.y / 2)
    xx, xy, yy = stretch_at(str(geobox.crs), x, y)
    return math.sqrt(float(xx * yy - xy**2))


def places_along(line: shapely.LineString, spacing: float, geobox: GeoBox) -> tuple[Float, Float, Float, float]:
    """Sample a line of the map at points that are evenly spaced on the ground.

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
        Distance from the start [m], and the map coordinates.
    length : float
        Length of the line [m].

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
    # Sample as finely as the scale may change, and at every vertex.
    fine = np.linspace(0, line.length, 2 + int(line.length * unit / _NODE_SPACING_M))
    on_line = np.union1d(fine, np.cumsum(np.hypot(*np.diff(corners, axis=0).T))[:-1])
    points = shapely.get_coordinates(shapely.line_interpolate_point(line, on_line))
    middles = (points[1:] + points[:-1]) / 2
    steps = to_ground(stretch_at(str(geobox.crs), *middles.T), *np.diff(points, axis=0).T)
    on_ground = np.concatenate([[0.0], np.cumsum(np.hypot(*steps))])
    is_true_to_scale = abs(on_ground[-1] / (unit * line.length) - 1) < TRUE
    length = unit * line.length if is_true_to_scale else float(on_ground[-1])
    # The tolerance retains the last point of a line whose length is a multiple of the spacing.
    distance: Float = spacing * np.arange(int(length / spacing + 1e-6) + 1, dtype=np.float64)
    map_distance = distance / unit if is_true_to_scale else np.interp(distance, on_ground, on_line)
    x, y = shapely.get_coordinates(shapely.line_interpolate_point(line, map_distance)).T
    return distance, x, y, length


def is_map(geobox: GeoBox) -> bool:
    """Test whether a grid is projected, rather than in degrees."""
    return bool(pyproj.CRS.from_user_input(str(geobox.crs)).is_projected)


def is_picture_grid(geobox: GeoBox) -> bool:
    """Test whether a grid is that of pictures without a georeference, which has no north and no latitudes."""
    return pyproj.CRS.from_user_input(str(geobox.crs)).name == PICTURE_GRID


def assert_velocity_map(geobox: GeoBox, what: str) -> None:
    """Refuse a velocity on a grid in degrees. Reprojecting its cells would leave its vectors unturned."""
    if not is_map(geobox):
        fix = advise(
            "use the original on its own map",
            "save east and north components as NAME_vx.tif and NAME_vy.tif, and call "
            "{ogive.open_velocity(..., crs='EPSG:4326')}, which puts them on a map and turns them",
        )
        rule = "must lie on a map in metres or feet, because degrees are no lengths"
        raise GridError(what, rule=rule, value=geobox.crs, fix=fix)


def assert_map(geobox: GeoBox) -> None:
    """Refuse a grid in degrees, where pixels are not square on the ground and a chip's shape varies with latitude.

    Raises
    ------
    GridError
        Explains how to open the scenes on a projected grid.
    """
    if is_map(geobox):
        return
    crs = choose_projection(geobox)
    raise GridError(
        "grid",
        rule="must lie on a map in metres or feet, because degrees are no lengths",
        value=geobox.crs,
        fix=advise(
            "reproject the images (gdalwarp -t_srs $crs -r cubic)",
            'have them resampled: {open_cube(items, grid=ogive.grid.geobox_of(cube).to_crs("$crs"))}',
            crs=crs,
        ),
    )


def assert_nearly_true(geobox: GeoBox) -> None:
    """Refuse a grid whose map units are not close to metres on the ground.

    Raises
    ------
    GridError
        A map unit differs from a metre by more than 5 %.
    """
    scale = _scale_at_centre(geobox)
    if abs(scale - 1) >= NOMINAL:
        raise GridError(
            "grid",
            rule="velocities in metres of the map are wrong where these are no metres on the ground",
            value=f"{geobox.crs}, on which one is {scale:.3f} m",
            fix=advise(
                "match again, into another folder or with {overwrite=True}: velocities then are metres on the ground"
            ),
        )


def choose_projection(geobox: GeoBox) -> str:
    """Choose a projection for a grid in degrees: its UTM zone, or polar stereographic near the poles."""
    lon, lat = apply_affine(geobox.affine, geobox.shape.x / 2, geobox.shape.y / 2)
    if not -80 <= lat <= 84:
        return "EPSG:3413" if lat > 0 else "EPSG:3031"
    return f"EPSG:{(32601 if lat >= 0 else 32701) + int((lon + 180) // 6) % 60}"


def map_unit(crs: Any) -> float:
    """Return the nominal length of a projection's unit [m].

    Examples
    --------
    >>> map_unit("EPSG:32632"), round(map_unit("EPSG:2263"), 6)
    (1.0, 0.304801)
    """
    return _load_projection(str(crs)).unit_m


def _to_geocentric(crs: str, x: Float, y: Float) -> Float:
    """Convert map coordinates to geocentric ones, (3, ...) [m], which are smooth at the poles and at 180 degrees."""
    projection = _load_projection(crs)
    return np.stack(projection.to_geocentric.transform(*projection.to_degrees.transform(x, y), np.zeros(x.shape)))


class _Projection(NamedTuple):
    """A projected coordinate system: its unit, and the two steps from map to geocentric coordinates."""

    to_degrees: pyproj.Transformer
    unit_m: float
    to_geocentric: pyproj.Transformer


@cache
def _load_projection(crs: str) -> _Projection:
    system = pyproj.CRS.from_user_input(crs)
    ellipsoid = system.get_geod()
    geodetic = system.geodetic_crs
    if not system.is_projected or ellipsoid is None or geodetic is None:
        raise GridError(
            "coordinate system",
            rule="must be that of a map, because degrees are no lengths",
            value=system.name,
            fix="use the UTM zone of the place, for example EPSG:32632",
        )
    angles = f"+proj=unitconvert +xy_in={geodetic.axis_info[0].unit_conversion_factor!r} +xy_out=rad"
    pipeline = f"+proj=pipeline +step {angles} +step +proj=cart +a={ellipsoid.a!r} +b={ellipsoid.b!r}"
    return _Projection(
        to_degrees=get_transformer(system, geodetic),
        unit_m=float(system.axis_info[0].unit_conversion_factor),
        to_geocentric=pyproj.Transformer.from_pipeline(pipeline),
    )

"""Flux gates: read from a user's lines, or laid across the flow from margin to margin."""

import logging
from collections.abc import Sequence
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid, ground
from ..core._datasets import standard_input
from ..core._velocity import not_asked
from ..core._velocity.median_map import map_at
from ..cube.places import as_point, name_places, read_line, read_shapes
from ..errors import MaskError, ParameterError, join_names
from ..invert._apply_map import average_pairs
from ..products.flowline import flowline
from ..scenes._places.files import LINES, POINTS_OR_LINES
from ._flux.inputs import check_velocity
from ._flux.resampling import read_ice, sample_maps, to_pixels

log = logging.getLogger("ogive")

Float = NDArray[np.float64]

_STILL = 0.05
"""The share of the largest speed so far at which a gate reaches the margin, if there are no outlines."""
_WIDEST_GAP_CELLS = 8
"""The widest gap in the velocities that a gate crosses without outlines; a wider one may be masked rock."""
_BEYOND_CELLS = 1.5
"""A gate goes this far past the margin, so that no interpolated ice is left out."""
SAME_LINE = "same line as "
"""The words in the note of a gate, last in it, by which a sum knows that it has counted this line."""
_NO_MARGIN = "no margin was found on one side"


def read_gates(gates: Any, geobox: GeoBox, names: str | None = None, crs: Any = None) -> gpd.GeoDataFrame:
    """Read gates as single lines with different names, on the map of a grid; a row may have no geometry.

    Raises
    ------
    MaskError
        They cannot be read, or one is a polygon.
    """
    frame = read_shapes(gates, geobox, LINES, names=names, crs=crs)
    shapes = frame.geometry.to_numpy()
    if (is_polygon := (shapely.get_dimensions(shapes) == 2) | shapely.is_closed(shapes)).any():
        value = join_names(frame["name"][is_polygon])
        fix = "draw an open line across the glacier, from margin to margin"
        raise MaskError("gates", rule="must be lines, not polygons or rings", value=value, fix=fix)
    rows = []
    frame = _drop_repeated(frame)
    for name, note, shape in zip(frame["name"], frame["note"], frame.geometry, strict=True):
        parts = [None] if shape is None else shapely.get_parts(shapely.line_merge(shape))
        rows += [(name, note, part) for part in parts]
    lines = gpd.GeoDataFrame(rows, columns=["name", "note", "geometry"], crs=frame.crs)
    number = " (" + (lines.groupby("name").cumcount() + 1).astype(str) + ")"
    return lines.assign(name=lines["name"] + number.where(lines["name"].duplicated(keep=False), ""))


def _drop_repeated(gates: gpd.GeoDataFrame) -> gpd.GeoDataFrame:
    """Drop a line that is listed again, in either direction, unless it has a name of its own."""
    is_numbered = gates["name"] == np.arange(1, len(gates) + 1).astype(str)
    keys = pd.DataFrame({"name": gates["name"], "line": gates.normalize().to_wkb()})
    is_repeated = keys["line"].notna() & keys["line"].duplicated()
    is_dropped = is_repeated & (is_numbered | keys.duplicated())
    if is_dropped.any():
        log.warning("gates listed twice count once: %s", join_names(gates["name"][is_dropped]))
    return gates[~is_dropped]


def note_twins(gates: gpd.GeoDataFrame) -> list[str]:
    """Return a note for each gate that has the line of an earlier one, in either direction; "" for the others."""
    first: dict[bytes, str] = {}
    twins = [
        first.setdefault(line, name) if line else name for name, line in zip(gates["name"], gates.normalize().to_wkb())
    ]
    return ["" if twin == name else SAME_LINE + twin for name, twin in zip(gates["name"], twins)]


@standard_input(of_run="map", all_pairs=True)
def lay_gates(
    velocity: xr.Dataset, line_or_point: Any, *, at: float | Sequence[float] | None = None, ice: Any = None
) -> gpd.GeoDataFrame:
    """Lay straight gates at right angles to the mean flow, from margin to margin.

    Parameters
    ----------
    velocity : xr.Dataset
        A map or the result of a run; also pairs or a series, as in `view.speed_map`. Of a large store, pass the
        `overview`.
    line_or_point
        One or several points on the ice, or one line along it, such as the table of `flowline`.
    at : float or sequence of float, optional
        Where the gates cross [m]: along the flow from each point, negative upstream, or along the line. Default: at the
        points, or in the middle of the line.
    ice : optional
        Outlines or a mask, whose margins end the gates. Without them, or where they go on to the edge of the grid, a
        gate ends where the speed has fallen to 5 %.

    Returns
    -------
    GeoDataFrame
        `name`, `distance` [m], `note` and `geometry`: each line runs from the right bank to the left.

    Raises
    ------
    ParameterError
        A place is off the grid or not on moving ice, or a distance is beyond the line.

    Examples
    --------
    >>> from ogive.testing.mass import GlacierMass
    >>> mass = GlacierMass()
    >>> y, x = mass.glacier.centre_line(0.5)
    >>> lay_gates(mass.velocity(windows=1), (x, y), at=[-1000, 0])["name"].tolist()
    ['gate 1 at -1000 m', 'gate 1 at 0 m']
    """
    velocity = average_pairs(check_velocity(velocity))
    flow = map_at(velocity, ["vx", "vy"])
    geobox = grid.geobox_of(flow)
    is_ice = None if ice is None else read_ice(ice, geobox).values
    rows = []
    for name, distance, centre in _find_centres(velocity, line_or_point, at):
        if not_asked.read_at(velocity, *centre).any():
            raise not_asked.refuse(name, tuple(centre.round().tolist()))
        across = _find_direction(flow, name, centre)
        (right, has_right), (left, has_left) = (_find_margin(flow, is_ice, name, centre, s * across) for s in (-1, 1))
        notes = [] if has_right and has_left else [_NO_MARGIN]
        open_ends = [end for end, has_margin in ((right, has_right), (left, has_left)) if not has_margin]
        if any(not_asked.read_at(velocity, *end).any() for end in open_ends):
            notes.append(f"it ends in {not_asked.CELLS} ({not_asked.FIX})")
        rows.append((name, distance, "; ".join(notes), shapely.LineString([right, left])))
    return gpd.GeoDataFrame(rows, columns=["name", "distance", "note", "geometry"], crs=str(geobox.crs))


def _find_centres(velocity: xr.Dataset, place: Any, at: Any) -> list[tuple[str, float, Float]]:
    """Return the name, the distance and the point on the map of each gate."""
    geobox = grid.geobox_of(velocity)
    # A bare list of points is a line, as everywhere else.
    is_line = isinstance(place, list | tuple | np.ndarray) and len(place) > 1 and np.ndim(place[0]) == 1
    places = {} if is_line else name_places(place, geobox, prefer=POINTS_OR_LINES)
    points = {name: as_point(shape, geobox) for name, shape in places.items()}
    if not points or None in points.values():
        return _place_along(place, "gate", at, geobox)
    centres = []
    for name, point in points.items():
        label = f"gate {name}" if str(name).isdigit() else str(name)
        if at is None:
            centres.append((label, 0.0, np.array(point)))
        else:
            centres += _place_along(flowline(velocity, point), label, at, geobox)
    return centres


def _place_along(line: Any, label: str, at: Any, geobox: GeoBox) -> list[tuple[str, float, Float]]:
    curve, start = read_line(line, geobox)
    along, x, y, length = ground.places_along(curve, ground.pixel_size(geobox) / 8, geobox)
    try:
        distances = np.array(round(start + length / 2) if at is None else at, np.float64).ravel()
    except (TypeError, ValueError):
        distances = np.empty(0)
    if not len(distances) or not ((distances >= start - 1) & (distances <= start + length + 1)).all():
        rule = f"must be distances along the line, from {start:.0f} to {start + length:.0f} m"
        raise ParameterError("at", rule=rule, value=repr(at), fix="choose distances in that range")
    return [
        (f"{label} at {d:g} m", float(d), np.array([np.interp(d - start, along, axis) for axis in (x, y)]))
        for d in distances
    ]


def _find_direction(flow: xr.Dataset, name: str, centre: Float) -> Float:
    """Return the unit vector on the map to the left of the mean flow of 5 x 5 cells."""
    geobox = grid.geobox_of(flow)
    offsets = abs(geobox.affine.a) * (np.indices((5, 5)).reshape(2, -1) - 2)
    x, y = centre[:, None] + offsets
    vectors = np.array(list(sample_maps(flow, x, y, geobox.crs).values()))
    vectors = vectors[:, np.isfinite(vectors).all(axis=0)]
    mean = vectors.sum(axis=1)
    # Noise points all ways, so its mean is far shorter than its vectors.
    if not np.hypot(*mean) > 0.8 * np.hypot(*vectors).sum():
        rule = "must lie on the grid, on ice with a clear flow"
        fix = "choose a place near the centre line"
        raise ParameterError(name, rule=rule, value=tuple(centre.round().tolist()), fix=fix)
    return np.asarray(np.array([-mean[1], mean[0]]) / np.hypot(*mean))


def _find_margin(
    flow: xr.Dataset, is_ice: NDArray[np.bool_] | None, name: str, centre: Float, direction: Float
) -> tuple[Float, bool]:
    """Follow a ray to the margin; return its end, and whether that is a margin and not just the end of the data."""
    geobox = grid.geobox_of(flow)
    step = abs(geobox.affine.a) / 2
    shape = np.array(geobox.shape.yx)
    ray = centre[:, None] + direction[:, None] * step * np.arange(2 * int(np.hypot(*shape)) + 2)
    cells = np.floor(np.array(to_pixels(ray[0], ray[1], geobox.crs, geobox)) + 0.5).astype(np.int64)
    is_inside = np.asarray(((cells >= 0) & (cells < shape[:, None])).all(axis=0))
    rows, columns = cells[:, is_inside]
    if not is_inside[0] or (is_ice is not None and not is_ice[rows[0], columns[0]]):
        value = tuple(centre.round().tolist())
        fix = "choose a place near the centre line"
        raise ParameterError(name, rule="must lie on the ice", value=value, fix=fix)
    speed = np.hypot(flow["vx"].values[rows, columns], flow["vy"].values[rows, columns])
    is_beyond = speed < _STILL * np.fmax.accumulate(speed)
    if is_ice is not None and not is_ice[rows, columns].all():
        is_beyond = ~is_ice[rows, columns]
    else:
        index = np.arange(len(speed))
        last_valid = np.maximum.accumulate(np.where(np.isfinite(speed), index, 0))
        is_lost = index - last_valid > 2 * _WIDEST_GAP_CELLS
        if is_lost.any() and not is_beyond[: is_lost.argmax()].any():
            return centre + direction * step * (last_valid[is_lost.argmax()] + 2 * _BEYOND_CELLS), False
    end = min(is_beyond.argmax() + 2 * _BEYOND_CELLS, len(rows) - 1) if is_beyond.any() else len(rows) - 1
    return centre + direction * step * end, bool(is_beyond.any())

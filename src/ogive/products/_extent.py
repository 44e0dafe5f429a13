"""The ground that sources cover: a grid that holds several, and warnings where a grid cuts one.

Outlines are compared in the columns and rows of the result's grid, whatever its coordinate system.
"""

import logging
from collections.abc import Sequence

import numpy as np
import shapely
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from shapely.geometry.base import BaseGeometry

from .._advice import advise
from ..core import grid
from ..core._affine import apply_affine, compose_affine
from ..core._crs import get_transformer
from ..errors import GridError, join_names
from ._copies import read_satellites, read_sources

log = logging.getLogger("ogive")

_SAME_GROUND_FRACTION = 0.9
"""A grid that covers this fraction of another holds it: runs over one area differ by the margins of their chips."""
_MAX_GROWTH = 4
"""The default grid has at most so many times the cells of its tiles; beyond, it would be mostly empty."""
_MAX_CELLS = 2**26
"""Cells of a grid around all sources: a square of 1000 km at 120 m, whose `Weights` take some gigabytes."""
_POINTS_PER_OUTLINE = 128


def outline_on(own: GeoBox, box: GeoBox) -> BaseGeometry:
    """Return the outline of a grid in the columns and rows of `box`; empty where that map cannot show it.

    Examples
    --------
    >>> box = GeoBox((2, 2), Affine(100, 0, 0, 0, -100, 200), "EPSG:32632")
    >>> [round(side) for side in outline_on(box.translate_pix(3, 1), box).bounds]
    [3, 1, 5, 3]
    """
    frame = _frame(own)
    x, y = apply_affine(own.affine, *shapely.get_coordinates(frame.segmentize(frame.length / _POINTS_PER_OUTLINE)).T)
    if own.crs != box.crs:
        x, y = get_transformer(str(own.crs), str(box.crs)).transform(x, y)
    if not np.isfinite([x, y]).all():
        return shapely.Polygon()
    return shapely.make_valid(shapely.Polygon(np.column_stack(apply_affine(~box.affine, x, y))))


def _frame(box: GeoBox) -> BaseGeometry:
    return shapely.box(0, 0, box.width, box.height)


def holds(outer: GeoBox, inner: GeoBox) -> bool:
    """Test whether a grid covers nearly all of another."""
    frame = _frame(inner)
    return bool(outline_on(outer, inner).intersection(frame).area >= _SAME_GROUND_FRACTION * frame.area)


def _extend(first: GeoBox, others: Sequence[GeoBox]) -> GeoBox:
    """Add rows and columns to a grid until it holds the others."""
    bounds = shapely.total_bounds([_frame(first), *(outline_on(other, first) for other in others)])
    # The tolerance leaves an edge on a cell's boundary where it is.
    (left, top) = np.floor(bounds[:2] + 1e-6).tolist()
    (right, bottom) = np.ceil(bounds[2:] - 1e-6).tolist()
    moved = compose_affine(first.affine, Affine.translation(left, top))
    return GeoBox((int(bottom - top), int(right - left)), moved, first.crs)


def grid_around(boxes: Sequence[GeoBox]) -> GeoBox:
    """Extend the first grid to hold all.

    Raises
    ------
    GridError
        They lie too far apart.
    """
    box = _extend(boxes[0], boxes[1:])
    if box.width * box.height > _MAX_CELLS:
        raise GridError(
            'like="all"',
            rule=f"must give a grid of at most {_MAX_CELLS:,} cells",
            value=f"{box.height:,} x {box.width:,}",
            fix="select a part of each velocity, or put the one with the largest cells first",
        )
    return box


def default_grid(velocities: Sequence[xr.Dataset]) -> GeoBox:
    """Return the grid of the first velocity, extended to hold its neighbouring tiles.

    A tile has the same producer as the first and names its satellites. A velocity that holds the first is no neighbour:
    it adds pairs to that ground, and may be a thousand times as large.
    """
    first = grid.geobox_of(velocities[0])
    producers = set(read_sources(velocities[0]))
    tiles = [
        box
        for velocity in velocities[1:]
        if (box := grid.geobox_of(velocity)) != first
        and set(read_sources(velocity)) == producers
        and (read_satellites(velocity, 1) != "").any()
        and not holds(box, first)
        and _share_cut(box, first) > 0
    ]
    if not tiles:
        return first
    box = _extend(first, tiles)
    if box.width * box.height > _MAX_GROWTH * sum(tile.width * tile.height for tile in (first, *tiles)):
        return first
    log.info("fuse: the grid is extended to %d x %d cells for %d tiles", box.height, box.width, len(tiles) + 1)
    return box


def _share_cut(own: GeoBox, box: GeoBox) -> float:
    """Return the share of a grid that lies outside `box`; 0 for a rim narrower than the larger of their cells."""
    outline = outline_on(own, box)
    frame = _frame(box)
    if not (inside := outline.intersection(frame).area):
        return 1.0
    cell = max(1.0, (outline.area / (own.width * own.height)) ** 0.5)
    return 0.0 if frame.buffer(0.999 * cell, join_style="mitre").covers(outline) else float(1 - inside / outline.area)


def warn_if_cut(boxes: Sequence[GeoBox], box: GeoBox, *, is_chosen: bool) -> None:
    """Warn of sources that reach beyond the grid; if the caller chose it, only of those that lie wholly outside."""
    shares = [0.0 if own == box else _share_cut(own, box) for own in boxes]
    cut = [
        f"{'all' if share == 1 else f'{min(100 * share, 99.9):.3g} %'} of velocities[{k}]"
        for k, share in enumerate(shares)
        if share == 1 or (share and not is_chosen)
    ]
    if cut:
        keep = (
            advise("check {like=}")
            if is_chosen
            else advise("{like=velocities[0]} says that the ground of the first is enough")
        )
        text = "fuse: ground outside the grid of the result is left out: %s. Fix: %s; %s"
        log.warning(text, join_names(cut), advise('{like="all"} holds every source'), keep)


def warn_if_disjoint(own: GeoBox, box: GeoBox) -> None:
    """Warn if `regrid` is asked for ground that its map does not have."""
    if _share_cut(own, box) == 1:
        log.warning(
            "regrid: the velocity lies wholly outside the grid, so every cell is NaN: it covers %s in %s, the grid %s "
            "in %s. Fix: check like, and the coordinate systems of both",
            *(part for one in (own, box) for part in ([round(side, 3) for side in one.boundingbox], one.crs)),
        )

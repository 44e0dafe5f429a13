"""The curvilinear box: a band along a centreline, in metres on the ground along it and across it."""

from typing import Any, NamedTuple

import numpy as np
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from ...core import ground
from ...cube.places import read_line
from ...errors import ParameterError

Floats = NDArray[np.float64]

DEFAULT_WIDTH_M = 1000.0
"""The default width of the box: within the walls of most calving glaciers, and enough to average over single calving
events."""
_STRIPS = 200
_NODES = 2000
"""Points along the centreline at which distances on the map are converted to those on the ground."""


class Box(NamedTuple):
    """A centreline on a map, and the width of the band along it [m]."""

    curve: shapely.LineString
    width: float
    geobox: GeoBox
    start: float
    """The distance of the centreline's first point [m]."""
    on_map: Floats
    on_ground: Floats
    """Distances of the centreline's nodes from the first, in units of the map and in metres."""

    @classmethod
    def along(cls, centreline: Any, width: float, geobox: GeoBox) -> "Box":
        """Lay a box along a line in any form, on the map of a grid."""
        try:
            curve, start = read_line(centreline, geobox)
        except ParameterError as error:
            raise ParameterError("centreline", rule=error.rule, value=error.value, fix=error.fix) from error
        length = ground.places_along(curve, curve.length, geobox)[3]
        distance, x, y, _ = ground.places_along(curve, length / _NODES, geobox)
        on_map = np.asarray(shapely.line_locate_point(curve, shapely.points(x, y)), np.float64)
        return cls(curve, width, geobox, start, on_map, distance)

    @property
    def length(self) -> float:
        """The length of the centreline [m]."""
        return float(self.on_ground[-1])

    @property
    def strips(self) -> Floats:
        """The offsets of the middles of strips of equal width, positive to the left of the centreline [m]."""
        return np.asarray(((np.arange(_STRIPS) + 0.5) / _STRIPS - 0.5) * self.width)

    def locate(self, x: Floats, y: Floats) -> tuple[Floats, Floats]:
        """Return the distance along and the offset across [m] of points of the map; NaN beyond the line's ends."""
        reached = shapely.line_locate_point(self.curve, shapely.points(x, y))
        step = 1e-6 * self.curve.length
        foot, behind, ahead = (
            shapely.get_coordinates(shapely.line_interpolate_point(self.curve, np.maximum(reached + shift, 0))).T
            for shift in (0, -step, step)
        )
        dx = x - foot[0]
        dy = y - foot[1]
        side = np.sign((ahead - behind)[0] * dy - (ahead - behind)[1] * dx)
        along = np.interp(reached, self.on_map, self.on_ground)
        scale = np.interp(
            reached, self.on_map, np.gradient(self.on_ground) / np.maximum(np.gradient(self.on_map), step)
        )
        is_beside = (reached > 0) & (reached < self.curve.length - step)
        return np.where(is_beside, along, np.nan), np.where(is_beside, side * np.hypot(dx, dy) * scale, np.nan)

    def lay_out(self, spacing: float) -> tuple[Floats, Floats]:
        """Return x and y (across, along) of points `spacing` metres apart; the first row is on the right.

        The corners of the centreline are rounded, so that the rows neither tear nor cross.
        """
        _, x, y, _ = ground.places_along(self.curve, spacing, self.geobox)
        sigma = self.width / spacing / 2
        margin = int(4 * sigma) + 1
        padded = np.pad(np.stack([x, y]), ((0, 0), (margin, margin)), mode="reflect", reflect_type="odd")
        middle = ndimage.gaussian_filter1d(padded, sigma, axis=1)[:, margin:-margin]
        tangent = np.gradient(middle, axis=1)
        tangent /= np.maximum(np.hypot(*tangent), 1e-12)
        half = int(np.ceil(self.width / spacing / 2))
        offsets = np.arange(-half, half + 1)[:, None] * spacing * self.curve.length / self.length
        return middle[0] - offsets * tangent[1], middle[1] + offsets * tangent[0]

    def cross(self, front: Any) -> Floats:
        """Return the distance along [m] at which a front crosses each of `strips`; NaN where it does not.

        Where it folds back and crosses three times or more, this is the distance that leaves the same area behind it.
        """
        strips = self.strips
        crossings = [np.empty((0, strips.size))]
        for part in shapely.get_parts(front):
            fine = shapely.segmentize(part, self.width / 100 * self.curve.length / self.length)
            along, across = (values[:, None] for values in self.locate(*shapely.get_coordinates(fine).T))
            # Inside a bend of the centreline, the nearest point on it jumps, and may change sides.
            is_near = (np.abs(across[:-1]) < self.width) & (np.abs(np.diff(across, axis=0)) < self.width / 10)
            k = np.flatnonzero(is_near)
            crosses = (across[k] <= strips) != (across[k + 1] <= strips)
            share = (strips - across[k]) / np.where(crosses, across[k + 1] - across[k], np.nan)
            crossings.append(along[k] + share * (along[k + 1] - along[k]))
        ordered = np.sort(np.concatenate(crossings), axis=0)
        count = np.isfinite(ordered).sum(0)
        by_area = np.nansum(ordered * (-1.0) ** np.arange(len(ordered))[:, None], axis=0)
        # An even number comes from a hook at the end of a trace, or from parts that overlap.
        mean = np.nansum(ordered, axis=0) / np.where(count, count, np.nan)
        return np.asarray(np.where(count % 2 == 1, by_area, mean))


def bridge_gaps(distances: Floats) -> Floats:
    """Fill the gaps between the strips that a front crosses with straight lines; its ends stay open."""
    seen = np.flatnonzero(np.isfinite(distances))
    if not seen.size:
        return distances
    return np.asarray(np.interp(np.arange(distances.size), seen, distances[seen], left=np.nan, right=np.nan))

"""The truth for real outlines: ice that stands still at its margins, and drains towards its terminus."""

from typing import Any

import geopandas as gpd
import numpy as np
import shapely
from numpy.typing import NDArray
from scipy import ndimage, sparse
from scipy.sparse.linalg import spsolve

from ...core._crs import get_transformer
from ...errors import ParameterError
from ..textures import Floats
from .layout import lay_tiles, outline_grid
from .spec import RangeSpec

_SPEED_PER_WIDTH = (0.07, 0.2)
"""Range of a glacier's top speed per its width [1/yr]: 10 to 30 m/yr in a cirque of 150 m, 70 to 200 on a kilometre."""
_MIN_SPACING_M = 5.0
_MAX_NODES = 60_000
_TIME_STEPS = 3


class OutlinedFlow:
    """One glacier, with the methods of `Flow`; its own coordinates are those of the local map.

    The speed rises with the solution of Poisson's equation in the outline: across a straight valley it is 1 - x^4, and
    tributaries are slower than their trunk. The direction is that of a potential flow from all ice to the terminus.

    Attributes
    ----------
    width : float
        Diameter of the largest disc in the outline [m].
    """

    depth = 20.0
    edge = 10.0

    def __init__(self, outline: Any, terminus: tuple[float, float], speed_per_width: float) -> None:
        self.outline = outline
        self._spacing = max(_MIN_SPACING_M, np.sqrt(outline.area / _MAX_NODES))
        self._left, self._bottom, right, top = outline.buffer(4 * self._spacing).bounds
        x, y = np.meshgrid(np.arange(self._left, right, self._spacing), np.arange(self._bottom, top, self._spacing))
        ice = shapely.contains_xy(outline, x, y)
        nodes = np.where(ice, ndimage.distance_transform_edt(ice) - 0.5, 0.5 - ndimage.distance_transform_edt(~ice))
        self._inside = self._spacing * nodes
        self.width = 2 * float(self._inside.max())
        bulge = _solve_poisson(np.ones(ice.shape), ice)
        speed = speed_per_width * self.width * (1 - (1 - bulge / bulge.max()) ** 2)
        # The ice conducts, and a fringe around it barely does, so that the flow follows the margins.
        fringed = nodes > -2
        distance = np.hypot(x - terminus[0], y - terminus[1])
        is_outlet = distance <= distance[ice].min() + 2 * self._spacing
        north, east = np.gradient(_solve_poisson(fringed * (speed / speed.max() + 0.05), fringed & ~is_outlet))
        heading = ndimage.gaussian_filter(ice * np.exp(1j * np.arctan2(-north, -east)), 20.0 / self._spacing)
        self._velocity = speed * np.exp(1j * np.angle(heading))
        self.renewal_speeds = (float(np.median(speed[ice])),)

    def locate(self, x: Floats, y: Floats) -> tuple[Floats, Floats]:
        """Return the points as they are."""
        return x, y

    def inside(self, x: Floats, y: Floats) -> Floats:
        """Return the distance from the outline, positive on the ice."""
        return self._sample(self._inside, x + 1j * y)

    def lane_speed(self, y: Floats) -> Floats:
        """Return the speed that sets the pace at which the texture is renewed."""
        return np.full(y.shape, self.renewal_speeds[0])

    def carry(self, x: Floats, y: Floats, years: float) -> NDArray[Any]:
        """Return x + iy of the same ice some years later."""
        at = x + 1j * y
        step = years / _TIME_STEPS
        for _ in range(_TIME_STEPS):
            at = at + step * self._sample(self._velocity, at + step / 2 * self._sample(self._velocity, at))
        return np.asarray(at)

    def velocity(self, x: Floats, y: Floats) -> tuple[Floats, Floats]:
        """Return vx and vy at points; 0 off the ice."""
        velocity = self._sample(self._velocity, x + 1j * y) * (self.inside(x, y) > 0)
        return velocity.real, velocity.imag

    def sample_speeds(self, margin: float) -> Floats:
        """Return the speeds on a lattice, farther than `margin` inside the outline."""
        return np.asarray(np.abs(self._velocity[self._inside > margin]))

    def _sample(self, values: NDArray[Any], points: NDArray[Any]) -> NDArray[Any]:
        at = (points - complex(self._left, self._bottom)) / self._spacing
        return np.asarray(ndimage.map_coordinates(values, [at.imag, at.real], order=1, mode="nearest"))


def _solve_poisson(conductance: Floats, free: NDArray[np.bool_]) -> Floats:
    """Solve div(conductance grad u) = -1 on the free nodes, none of which is on the border; u is 0 on the others."""
    flat = conductance.ravel()
    offsets = [1, free.shape[1]]
    diagonals: Any = [np.minimum(flat[k:], flat[:-k]) for k in offsets]
    links: Any = sparse.diags(diagonals, offsets)
    links = links + links.T
    nodes = np.flatnonzero(free)
    out = np.zeros(free.shape)
    # A tiny leak drains the parts that have no way out.
    matrix = (sparse.diags(links @ np.ones(flat.size) + 1e-10) - links).tocsr()
    out[free] = spsolve(matrix[nodes][:, nodes], np.ones(nodes.size))
    return out


def fill_outlines(spec: RangeSpec, inventory: gpd.GeoDataFrame) -> list[OutlinedFlow]:
    """Make a glacier of each outline of the RGI that lies wholly under the tiles.

    Raises
    ------
    ParameterError
        None does.
    """
    ground = shapely.union_all([outline_grid(grid, spec.local_crs) for grid in lay_tiles(spec).values()])
    shapes = shapely.force_2d(inventory.to_crs(spec.local_crs).geometry.to_numpy())
    rates = np.random.default_rng([spec.seed, 0]).uniform(*_SPEED_PER_WIDTH, len(shapes))
    if not (covered := np.flatnonzero(shapely.contains(ground, shapes))).size:
        raise ParameterError("inventory", rule="must have an outline under the tiles", fix="choose another centre")
    return [OutlinedFlow(shapes[k], _find_terminus(spec, shapes[k], inventory.iloc[k]), rates[k]) for k in covered]


def _find_terminus(spec: RangeSpec, outline: Any, attributes: Any) -> tuple[float, float]:
    """Return the terminus that the RGI 7 states; in the RGI 6, the farthest point in the direction of the aspect."""
    if "termlon" in attributes:
        x, y = get_transformer(4326, spec.local_crs).transform(attributes["termlon"], attributes["termlat"])
    else:
        aspect = np.radians(attributes["Aspect"])
        points = shapely.get_coordinates(outline)
        x, y = points[np.argmax(points @ [np.sin(aspect), np.cos(aspect)])]
    return x, y

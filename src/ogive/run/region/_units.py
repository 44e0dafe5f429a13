"""A unit of a region: one Sentinel-2 tile, or one Landsat path and row.

Its first run fixes its area, its grid and its cells. Its record also holds the results of its survey.
"""

import base64
import math
import zlib
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Any

import numpy as np
import pyproj
import pystac
import shapely
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from pydantic import TypeAdapter

from ...core import grid as grids
from ...core import ground
from ...core._crs import get_transformer
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._storage._ledger import seal, unseal
from ...core._storage.objects import Storage
from ...cube import open_cube
from ...errors import GridError, StoreError
from ...kernels import Kernel
from ...products.regional._matches import MATCHES, UNITS
from ...products.regional._tasks import put_if_changed
from ...products.regional.ownership import UnitArea
from ...scenes import _acquisitions, _footprints, sensors
from ...store.migrations.runs import upgrade_unit
from .._defaults.choices import Choices, SavedChoices
from ..config import RunConfig
from ._scenes import list_image_keys

RECORD = "unit.json"
_SIMPLIFY_FRACTION = 1e-4
"""Tolerance with which the polygon of a unit is simplified, as a fraction of its perimeter."""
_MAX_SPARSE_PIXELS = 1e9
"""Number of pixels above which a unit's grid must not be mostly empty, because its masks would waste memory."""
_MIN_FILLED_FRACTION = 0.1
"""Least fraction of a grid of more than `_MAX_SPARSE_PIXELS` that its images must fill."""


@dataclass(frozen=True)
class Unit:
    """One Sentinel-2 tile, or one Landsat path and row.

    Parameters
    ----------
    area : UnitArea
        The unit's name, coordinate system and polygon.
    scenes : str
        The key of the unit's scenes in `RegionPlan.scenes`. If later scenes cover more ground, a second unit with the
        same key takes the new ground.
    sensor : str
    shape, affine
        The grid of the images.
    step : int
        The side of a cell [px].
    ice, rock : str
        Masks of the cells to match, from `pack_mask`: the ice with its rim, and a sample of stable ground.
    ice_km2 : float
        The area of the ice that the unit owns.
    choices : Choices, optional
        Baselines and search range; None until the unit is surveyed.
    usable : dict of str to float
        The share of the unit's ice that each previewed scene shows, by id.
    strips : bool
        Margins are matched in strips. Only `Multipass` does that.
    ice_pixels : str
        The mask of all ice on the grid of the images, from `pack_mask`. Empty without strips, and until the survey.
    """

    area: UnitArea
    scenes: str
    sensor: str
    shape: tuple[int, int]
    affine: tuple[float, ...]
    step: int
    ice: str = field(default="", repr=False)
    rock: str = field(default="", repr=False)
    ice_km2: float = 0.0
    choices: SavedChoices | None = None
    usable: dict[str, float] = field(default_factory=dict, repr=False)
    strips: bool = False
    ice_pixels: str = field(default="", repr=False)

    @property
    def name(self) -> str:
        """The name of its folder."""
        return self.area.name

    @property
    def grid(self) -> GeoBox:
        """The grid of its images."""
        return GeoBox(self.shape, Affine(*self.affine), self.area.crs)

    @property
    def cells(self) -> GeoBox:
        """The grid of its matches."""
        return grids.coarsen(self.grid, self.step)

    def unpack_masks(self) -> tuple[NDArray[np.bool_], NDArray[np.bool_]]:
        """Return the masks (y, x) of its stable ground and of its ice."""
        return self.unpack_rock_cells(), self.unpack_ice_cells()

    def unpack_rock_cells(self) -> NDArray[np.bool_]:
        """Return the mask (y, x) of the cells that are matched as stable ground."""
        return self._unpack_cells(self.rock)

    def unpack_ice_cells(self) -> NDArray[np.bool_]:
        """Return the mask (y, x) of the cells that are matched as ice, with its rim."""
        return self._unpack_cells(self.ice)

    def unpack_wanted_cells(self) -> NDArray[np.bool_]:
        """Return the mask (y, x) of all cells that are matched: the argument `where` of `track`."""
        return self.unpack_rock_cells() | self.unpack_ice_cells()

    def _unpack_cells(self, text: str) -> NDArray[np.bool_]:
        height, width = self.shape
        return _unpack_mask(text, (height // self.step, width // self.step))

    def unpack_ice_pixels(self) -> NDArray[np.bool_] | None:
        """Return the mask of the ice on the images, or None without strips: the argument `ice` of `track`."""
        return _unpack_mask(self.ice_pixels, self.shape) if self.strips else None

    def make_kernel(self, config: RunConfig, history: Mapping[str, Any] | None = None) -> Kernel:
        """Build the kernel of the run file, with the unit's cell size and search range; see `Choices.kernel`."""
        return replace(self.choices or Choices(), step=self.step).kernel(config, history)

    def with_masks(self, rock: NDArray[np.bool_], ice: NDArray[np.bool_], ice_km2: float) -> "Unit":
        """Return a copy of the unit with these masks of stable ground and ice, and this area of ice."""
        return replace(self, rock=pack_mask(rock), ice=pack_mask(ice), ice_km2=ice_km2)

    def store_in(self, output: Storage) -> str:
        """Return the path or URL of the unit's store of matches."""
        return f"{output.name}/{UNITS}/{self.name}/{MATCHES}"

    def open_cube(self, items: list[pystac.Item], config: RunConfig) -> xr.Dataset:
        """Lazily open scenes on the unit's image grid."""
        return open_cube(items, grid=self.grid, **config.cube.model_dump(exclude={"resolution", "buffer"}))


_ADAPTER = TypeAdapter(Unit)


def pack_mask(mask: NDArray[np.bool_]) -> str:
    """Compress a mask into text."""
    return base64.b64encode(zlib.compress(np.packbits(mask).tobytes())).decode()


def _unpack_mask(text: str, shape: tuple[int, int]) -> NDArray[np.bool_]:
    packed = np.frombuffer(zlib.decompress(base64.b64decode(text)), np.uint8)
    return np.unpackbits(packed, count=math.prod(shape)).reshape(shape).view(np.bool_)


def save_unit(output: Storage, unit: Unit) -> None:
    """Write the record of a unit, unless it is unchanged."""
    content = _ADAPTER.dump_python(unit, mode="json")
    put_if_changed(output, f"{UNITS}/{unit.name}/{RECORD}", seal(content))


def load_unit(output: Storage, name: str) -> Unit | None:
    """Read the record of a unit; None if its folder was deleted.

    Raises
    ------
    StoreError
        The record is damaged.
    """
    key = f"{UNITS}/{name}/{RECORD}"
    try:
        data = output.get(key)
    except FileNotFoundError:
        return None
    try:
        with wrap_parse_errors(key, StoreError):
            return _ADAPTER.validate_python(upgrade_unit(unseal(data)))
    except StoreError as error:
        fix = "delete the unit's folder to match it again"
        raise StoreError(f"{output.name}/{key}", rule="is damaged", value=error.value, fix=fix) from None


def load_units(output: Storage, names: Iterable[str]) -> list[Unit]:
    """Read the records of these units, except those whose folders were deleted."""
    units = [load_unit(output, name) for name in names]
    return [unit for unit in units if unit is not None]


def outline_unit(name: str, group: str, items: list[pystac.Item], config: RunConfig) -> Unit:
    """Make a unit whose grid holds all its scenes at their native pixels, and whose area holds their footprints.

    The cells to match are not chosen yet.

    Raises
    ------
    OgiveError
        The items do not state their grids, or these are in degrees, or far apart.
    """
    # 1. The map that most scenes have, and the finest pixels on that map.
    scene_grids = [sensors.scene_geobox(item, list_image_keys(item, config)[0]) for item in items]
    counts = Counter(_name_crs(str(grid.crs)) for grid in scene_grids)
    crs = max(sorted(counts), key=lambda candidate: counts[candidate])
    distinct_grids = {(str(grid.crs), grid.affine, *grid.shape): grid for grid in scene_grids}.values()
    on_that_map = [grid for grid in distinct_grids if _name_crs(str(grid.crs)) == crs]
    reference = min(on_that_map, key=lambda grid: abs(grid.resolution.x))
    ground.assert_map(reference)
    pixel_size = abs(reference.resolution.x)

    # 2. The box around all scenes.
    boxes = np.array([_project_bounds(grid, crs) for grid in distinct_grids])
    west, south = boxes[:, :2].min(0)
    east, north = boxes[:, 2:].max(0)
    filled_area = (boxes[:, 2:] - boxes[:, :2]).prod(1).sum()
    max_area = max(_MAX_SPARSE_PIXELS * pixel_size**2, filled_area / _MIN_FILLED_FRACTION)
    if not (np.isfinite(boxes).all() and (east - west) * (north - south) <= max_area):
        raise GridError("images", rule="lie too far apart for one grid", fix="make a run for the images of each place")

    # 3. That box in whole pixels of the reference.
    origin_x = reference.affine.c
    origin_y = reference.affine.f
    left = math.floor((west - origin_x) / pixel_size + 1e-6)
    top = math.floor((origin_y - north) / pixel_size + 1e-6)
    right = math.ceil((east - origin_x) / pixel_size - 1e-6)
    bottom = math.ceil((origin_y - south) / pixel_size - 1e-6)

    corners = _outline_footprints(items, crs, shapely.box(west, south, east, north))
    return Unit(
        area=UnitArea(name, group, 0, crs, corners),
        scenes=name,
        sensor=sensors.sensor_of(items[0]).name,
        shape=(bottom - top, right - left),
        affine=(pixel_size, 0.0, origin_x + left * pixel_size, 0.0, -pixel_size, origin_y - top * pixel_size),
        step=config.make_kernel().step,
    )


def _project_bounds(grid: GeoBox, crs: str) -> tuple[float, float, float, float]:
    """Return the west, south, east and north bounds of a grid in another coordinate system."""
    return get_transformer(_name_crs(str(grid.crs)), crs).transform_bounds(*grid.boundingbox)


def _outline_footprints(items: list[pystac.Item], crs: str, box: shapely.Polygon) -> tuple[tuple[float, float], ...]:
    """Return the corners, counter-clockwise, of the convex hull of the scenes' footprints within a box.

    If a scene states no footprint, or the hull is empty, these are the corners of the box.
    """
    footprints = project_footprints(items, crs)
    hull = shapely.MultiPoint(shapely.get_coordinates(footprints)).convex_hull.intersection(box)
    if shapely.is_missing(footprints).any() or hull.area == 0:
        hull = box
    ring = shapely.get_exterior_ring(shapely.simplify(hull, _SIMPLIFY_FRACTION * hull.length))
    vertices = shapely.get_coordinates(ring)
    if not shapely.is_ccw(ring):
        vertices = vertices[::-1]
    corners = vertices[:-1].round(1)  # the last vertex repeats the first
    return tuple((x, y) for x, y in corners.tolist())


@cache
def _name_crs(crs: str) -> str:
    """Return the EPSG code of a coordinate system, or else `crs` unchanged: files spell one system in many ways."""
    code = pyproj.CRS(crs).to_epsg(min_confidence=90)
    return f"EPSG:{code}" if code else crs


def project_footprints(items: list[pystac.Item], crs: str) -> NDArray[np.object_]:
    """Return the footprint of each scene in the coordinate system `crs`; None for a scene that states none."""
    footprints = np.array([_acquisitions.footprint_of(item) for item in items], object)
    return _footprints.reproject_shapes(footprints, "EPSG:4326", crs)

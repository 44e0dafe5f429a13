"""The velocity that rifts, fronts and strain rates take."""

from typing import Any

import xarray as xr
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid, ground
from ..core._datasets.axes import reorder, unusual_axes
from ..core._datasets.lengths import convert_to_ground
from ..core._datasets.values import decode_values
from ..core._velocity import not_asked
from ..cube.places import read_line
from ..errors import ParameterError


def warn_of_line(function: str, velocity: xr.Dataset, line: Any) -> None:
    """Warn if most of a line has no velocity because the run did not match its cells."""
    if not_asked.find_cells(velocity) is not None:
        geobox = grid.geobox_of(velocity)
        _, x, y, _ = ground.places_along(read_line(line, geobox)[0], ground.pixel_size(geobox), geobox)
        not_asked.warn_of_share(function, "the line", not_asked.read_at(velocity, x, y), not_asked.MAX_SHARE)


def read_velocity(velocity: Any) -> xr.Dataset:
    """Return a velocity in m/yr on the ground."""
    fix = advise("pass what {ogive.open_velocity} gives", "leave {velocity=} out")
    if not isinstance(velocity, xr.Dataset):
        raise ParameterError("velocity", rule="must be an xarray.Dataset", value=type(velocity).__name__, fix=fix)
    if not all(name in velocity and {"y", "x"} <= set(velocity[name].dims) for name in ("vx", "vy")):
        raise ParameterError("velocity", rule="needs maps of vx and vy", value=list(velocity.data_vars), fix=fix)
    read_map_grid(velocity)
    return convert_to_ground(decode_values(reorder(velocity, unusual_axes(velocity)), "velocity"))


def read_map_grid(velocity: xr.Dataset) -> GeoBox:
    """Return the grid of a velocity, and refuse one in degrees."""
    geobox = grid.geobox_of(velocity)
    ground.assert_velocity_map(geobox, "velocity")
    return geobox

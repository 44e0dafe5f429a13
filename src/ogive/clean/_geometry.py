"""The error of pairs whose images were orthorectified differently (in two "geometries").

The ice appears to jump between two geometries. All such pairs, and all their cells, share that jump.
"""

import logging
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ..core._attrs import GEOMETRIES, PAIR_ATTRIBUTES
from ..core._velocity.error_parts import GEOMETRY, add_part
from ..core._velocity.vector_errors import has_matcher_errors
from ..scenes.sensors._geometry import JUMP_M, is_mixed, name_geometry
from ..track._geometries import describe_mixed

log = logging.getLogger("ogive")

_SCENE_FIELDS = ("image_id", "mission_img", "sensor_img", "acquisition_date_img")


def read_geometries(velocity: xr.Dataset, baselines: Mapping[str, str] | None = None) -> NDArray[Any]:
    """Return the elevation model or collection of both images, (2, pairs); "" for third-party products.

    These labels are optional. Without them, they follow from ids and dates, and from the processing `baselines` by id.
    """
    if all(name in velocity.variables for name in GEOMETRIES):
        return np.array([np.ravel(velocity.variables[name].values).tolist() for name in GEOMETRIES], str)
    names = [[f"{field}{k}" for field in _SCENE_FIELDS] for k in "12"]
    if not (set(velocity.variables) >= {*names[0], *names[1]} and has_matcher_errors(velocity)):
        return np.full((2, velocity.sizes.get("mid_date", 1)), "")

    def infer(scene: str, mission: str, instrument: str, date: np.datetime64) -> str:
        sensor = "landsat" if mission == "L" else "sentinel-2" if instrument == "MSI" else "other"
        return name_geometry(scene, sensor, (baselines or {}).get(scene, ""), date)

    return np.array([list(map(infer, *(np.ravel(velocity[name].values) for name in image))) for image in names], str)


def label_geometries(velocity: xr.Dataset, baselines: Mapping[str, str] | None = None) -> xr.Dataset:
    """Add coordinates that name the elevation model or collection of each image, unless the pairs have them."""
    if all(name in velocity.variables for name in GEOMETRIES):
        return velocity
    labels = zip(GEOMETRIES, read_geometries(velocity, baselines).astype(object), strict=True)
    return velocity.assign_coords({name: ("mid_date", values, PAIR_ATTRIBUTES[name]) for name, values in labels})


def list_jumps(geometries: NDArray[Any], days: NDArray[Any]) -> NDArray[np.float32]:
    """Return the signed velocity error from a 1-sigma jump between two geometries, (jumps, pairs) [meter/year].

    Each combination of two geometries (elevation models or collections) is one independent jump.
    """
    mixed = is_mixed(*geometries)
    kinds = sorted({tuple(sorted(pair)) for pair in geometries.T[mixed]})
    signs = [1.0 * np.equal(geometries.T, kind).all(1) - np.equal(geometries.T, kind[::-1]).all(1) for kind in kinds]
    return np.asarray(np.reshape(signs, (len(kinds), mixed.size)) * JUMP_M * grid.YEAR_DAYS / days, np.float32)


def add_geometry_error(velocity: xr.Dataset, *, warn: bool = True) -> xr.Dataset:
    """Widen the errors of pairs that mix two elevation models or collections, only once; lazy if the input is."""
    if GEOMETRY.variable in velocity or not (mixed := is_mixed(*read_geometries(velocity))).any():
        return velocity
    error = (mixed * JUMP_M * grid.YEAR_DAYS / grid.pair_days(velocity).values).astype(np.float32)
    velocity = label_geometries(velocity)
    if warn:
        log.warning("%s", describe_geometries(velocity))
    return add_part(velocity, GEOMETRY, xr.Variable("mid_date", error))


def describe_geometries(velocity: xr.Dataset) -> str:
    """Return the warning about pairs that mix two elevation models or collections; "" if there are none."""
    ids = [velocity.get(f"image_id{k}", velocity[f"acquisition_date_img{k}"]).values.tolist() for k in "12"]
    return describe_mixed(read_geometries(velocity), np.array(ids, str), grid.pair_days(velocity).values)

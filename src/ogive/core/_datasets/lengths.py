"""Velocities in metres of the map, and on the ground: which a dataset holds, and the conversion to the ground.

Readers set the attribute `lengths`, and steps pass it on. Where two velocities meet, `match_lengths` makes them agree.
"""

import logging
from collections.abc import Mapping
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...errors import ParameterError
from .. import grid, ground
from .._affine import apply_affine
from .values import SPEED_NAMES

log = logging.getLogger("ogive")


def lengths_of(velocity: xr.Dataset) -> str | None:
    """Return whether a velocity is in metres of the map or of the ground; None if it does not say.

    Raises
    ------
    ParameterError
        Its attribute has another value.
    """
    lengths: str | None = velocity.attrs.get(ground.LENGTHS)
    if lengths not in (None, ground.GROUND, ground.MAP):
        fix = advise('correct it, as in {velocity.assign_attrs(lengths="map")}')
        raise ParameterError("attribute lengths", rule='must be "ground" or "map"', value=repr(lengths), fix=fix)
    return lengths


def lengths_attribute(*velocities: xr.Dataset) -> dict[str, str]:
    """Return the attribute for a result of these velocities; none unless all declare the same."""
    lengths, *others = {velocity.attrs.get(ground.LENGTHS) for velocity in velocities}
    return {} if others or lengths is None else {ground.LENGTHS: lengths}


def match_lengths(velocities: Mapping[str, xr.Dataset], crs: Any) -> list[xr.Dataset]:
    """Return velocities in the same metres, for use on the map `crs`; the keys name them in a warning.

    Metres of that map stay unless they meet others. A velocity that declares nothing is never changed.
    """
    declared = {name: lengths for name, velocity in velocities.items() if (lengths := lengths_of(velocity))}
    for name, velocity in velocities.items():
        if declared and name not in declared and (error := _scale_error(grid.geobox_of(velocity))) >= ground.TRUE:
            log.warning(
                "%s does not declare whether it is in metres of the map or of the ground, which differ by %.1f %% "
                "here. Fix: %s",
                name,
                100 * error,
                advise('look it up, and call {assign_attrs(lengths="map")} or {assign_attrs(lengths="ground")}'),
            )
    if all(lengths == ground.MAP and grid.geobox_of(velocities[name]).crs == crs for name, lengths in declared.items()):
        return list(velocities.values())
    return [convert_to_ground(velocity) for velocity in velocities.values()]


def convert_to_ground(velocity: xr.Dataset) -> xr.Dataset:
    """Convert a north-up velocity in metres of the map, with its errors, lazily; return any other as it is.

    On a grid that is true to scale within `ground.TRUE`, as in UTM, the numbers stay.

    Examples
    --------
    >>> box = GeoBox.from_bbox((0, -600_100, 100, -600_000), "EPSG:3413", resolution=100)
    >>> maps = {"vx": (("y", "x"), [[1000.0]]), "vy": (("y", "x"), [[0.0]])}
    >>> round(convert_to_ground(xr.Dataset(maps, grid.georeference(box), {"lengths": "map"}))["vx"].item())
    1029
    """
    if lengths_of(velocity) != ground.MAP:
        return velocity
    box = grid.geobox_of(velocity)
    out = velocity.assign_attrs({ground.LENGTHS: ground.GROUND})
    speeds = {str(name): velocity.variables[name] for name in velocity.data_vars if SPEED_NAMES.fullmatch(str(name))}
    if not speeds or _scale_error(box) < ground.TRUE:
        return out
    # 1. The scale at each cell, and at the centre for the numbers of whole pairs.
    rows, columns = (np.arange(size) for size in box.shape.yx)
    if chunks := max(speeds.values(), key=lambda speed: speed.ndim).chunksizes:
        axes = da.from_array(rows, (chunks["y"],)), "y", da.from_array(columns, (chunks["x"],)), "x"
        meta = np.empty((0, 0, 0), np.float32)
        cells = da.blockwise(_scale, "cyx", *axes, box=box, new_axes={"c": 3}, align_arrays=False, meta=meta)
    else:
        cells = _scale(rows, columns, box)
    at_cells = xr.Variable(("part", "y", "x"), cells)
    at_centre = _scale(rows[[rows.size // 2]], columns[[columns.size // 2]], box).ravel()
    # 2. Errors take the scale of their axis; vectors are also sheared where the map does not keep angles.
    scaled = {}
    for name, speed in speeds.items():
        at: Any = at_cells if {"y", "x"} <= set(speed.dims) else at_centre
        scaled[name] = speed * {"vx": at[0], "vy": at[2]}.get(name[:2], (at[0] + at[2]) / 2)
    if "vx" in speeds and "vy" in speeds:
        scaled |= {name: scaled[name] + speeds[other] * at_cells[1] for name, other in (("vx", "vy"), ("vy", "vx"))}
        scaled["v"] = (scaled["vx"] ** 2 + scaled["vy"] ** 2) ** 0.5
    return out.assign({name: (scaled[name].dims, scaled[name].data, speed.attrs) for name, speed in speeds.items()})


def _scale(rows: NDArray[Any], columns: NDArray[Any], box: GeoBox) -> NDArray[np.float32]:
    """Return `ground.stretch` of a window, for a metre of the map."""
    stretch = ground.stretch(box, slice(rows[0], rows[-1] + 1), slice(columns[0], columns[-1] + 1))
    return (stretch / ground.map_unit(box.crs)).astype(np.float32)


def _scale_error(box: GeoBox) -> float:
    """Return the largest fraction by which a metre of a grid differs from one on the ground."""
    if not ground.is_map(box):
        return 0.0
    x, y = apply_affine(box.affine, *np.meshgrid(np.linspace(0, box.shape.x, 3), np.linspace(0, box.shape.y, 3)))
    stretch = ground.stretch_at(str(box.crs), x, y) / ground.map_unit(box.crs)
    return float(np.nan_to_num(np.abs(stretch.T - [1, 0, 1])).max())

"""The cells that a run did not match: how every reader finds them, and what it says about them.

A run of one glacier matches only that glacier, its places and a sample of rock. The other cells are no gaps: nothing
is filled into them, a place that lies mostly in them has no value, and only another run can measure them.
Velocities carry them as `flags.NOT_ASKED`; products with other flags, or none, as the map `not_asked`.
"""

import logging
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ..._advice import advise
from ...errors import ParameterError, join_names
from .. import grid
from .._affine import apply_affine
from .._inputs.off_map import is_on_grid

log = logging.getLogger("ogive")

LAYER = "not_asked"
CELLS = "cells that were not asked for"
FIX = advise("set {all_cells} in a new run")
LABEL = "not matched, being outside the chosen glacier"
"""The short form, for legends and tags."""
MAX_SHARE = 0.5
"""A place with a larger share of such cells has no value: its others are the rim of a neighbour, or rock."""
MIN_SHARE = 0.05
"""A smaller share is not worth a word."""
_LAYER_ATTRIBUTES = {"long_name": f"1 in {CELLS}; to measure them, {FIX}", "grid_mapping": "mapping"}


def find_in_flags(flag: Any, axis: Any = 0) -> Any:
    """Find the cells that were not asked for, and that no other source covers, in flags with times along `axis`.

    Examples
    --------
    >>> find_in_flags(np.array([[flags.NOT_ASKED] * 3, [flags.OUTSIDE, flags.FLAT, 0]], np.uint16)).tolist()
    [True, False, False]
    """
    is_outside = flag & np.uint16(flags.OUTSIDE | flags.INTERPOLATED) == flags.OUTSIDE
    return flags.has(flag, flags.NOT_ASKED).any(axis) & is_outside.all(axis)


def find_cells(dataset: xr.Dataset) -> xr.Variable | None:
    """Return the mask (y, x) of these cells, lazy if the dataset is; None if it has none.

    A lazy dataset is not read: it can have such cells only if its provenance shows that cells were chosen.
    """
    if LAYER in dataset:
        layer = dataset.variables[LAYER]
        return (layer > MAX_SHARE).any([dim for dim in layer.dims if dim not in ("y", "x")])
    flag = dataset.variables.get("flag")
    if flag is None or "vx" not in dataset or flag.dtype != np.uint16 or not {"y", "x"} <= set(flag.dims):
        return None
    has_chosen_cells = '"where"' in str(dataset.attrs.get("provenance", ""))
    if not has_chosen_cells and (flag.chunks is not None or not flags.has(flag.values, flags.NOT_ASKED).any()):
        return None
    cells: xr.Variable = find_in_flags(flag, [dim for dim in flag.dims if dim not in ("y", "x")])
    return xr.Variable(("y", "x"), cells.transpose("y", "x").data)


def read_cells(dataset: xr.Dataset) -> NDArray[np.bool_]:
    """Read the mask (y, x) of these cells."""
    cells = find_cells(dataset)
    return np.zeros((dataset.sizes["y"], dataset.sizes["x"]), np.bool_) if cells is None else cells.values


def read_at(dataset: xr.Dataset, x: Any, y: Any) -> NDArray[np.bool_]:
    """Test which points (n,) of the map lie in these cells. Only the window around the points is read."""
    x, y = np.atleast_1d(x, y)
    is_inside = np.zeros(x.shape, np.bool_)
    if (cells := find_cells(dataset)) is None:
        return is_inside
    geobox = grid.geobox_of(dataset)
    if (on_grid := is_on_grid(geobox, x, y)).any():
        columns, rows = np.floor(apply_affine(~geobox.affine, x[on_grid], y[on_grid])).astype(np.intp)
        window = cells[rows.min() : rows.max() + 1, columns.min() : columns.max() + 1].values
        is_inside[on_grid] = window[rows - rows.min(), columns - columns.min()]
    return is_inside


def add_flag(maps: xr.Dataset, cells: xr.Variable | None) -> xr.Dataset:
    """Give a map of velocities a `flag` that tells these cells from its gaps; none if there are no such cells."""
    if cells is None:
        return maps
    reason = cells * np.uint16(flags.NOT_ASKED) | ~cells * np.uint16(flags.NO_DATA)
    flag = (maps["vx"].isnull().variable * reason).astype(np.uint16)
    return maps.assign(flag=(flag.dims, flag.data, {**flags.attributes(), "grid_mapping": "mapping"}))


def add_layer(maps: xr.Dataset, velocity: xr.Dataset) -> xr.Dataset:
    """Give a product on the grid of a velocity the map `not_asked`; none if there are no such cells."""
    if (cells := find_cells(velocity)) is None:
        return maps
    chunks = next((array.chunksizes for array in maps.values() if array.chunks and "y" in array.dims), None)
    cells = cells.compute() if chunks is None else cells.chunk({axis: chunks[axis] for axis in ("y", "x")})
    return maps.assign({LAYER: (("y", "x"), cells.data.astype(np.uint8), _LAYER_ATTRIBUTES)})


def describe_share(share: float) -> str:
    """Say how much of a place lies in these cells; "" if it is little.

    Examples
    --------
    >>> describe_share(0.8), describe_share(0.01)
    ('80 % lies in cells that were not asked for (set all_cells in a new run)', '')
    """
    return f"{100 * share:.0f} % lies in {CELLS} ({FIX})" if share >= MIN_SHARE else ""


def warn(function: str, subject: str, level: int = logging.WARNING) -> None:
    """Log that something, given with its verb, is in these cells."""
    log.log(level, "%s: %s in %s. Fix: %s", function, subject, CELLS, FIX)


def warn_of_share(function: str, what: str, is_inside: NDArray[np.bool_], least: float = MIN_SHARE) -> None:
    """Warn if more than the share `least` of the samples of a line, or of the cells of a mask, are such cells."""
    if is_inside.size and (share := is_inside.mean()) > least:
        warn(function, f"{100 * share:.0f} % of {what} lies")


def warn_of_mask(function: str, dataset: xr.Dataset, mask: NDArray[np.bool_]) -> None:
    """Warn if a mask (y, x) lies mostly in these cells."""
    warn_of_share(function, "the mask", read_cells(dataset)[mask], MAX_SHARE)


def warn_of_points(function: str, dataset: xr.Dataset, points: Mapping[Any, tuple[float, float]]) -> None:
    """Warn of the named points (x, y) that lie in these cells."""
    x, y = np.reshape(list(points.values()), (-1, 2)).T
    if names := [str(name) for name, is_inside in zip(points, read_at(dataset, x, y), strict=True) if is_inside]:
        warn(function, f"{join_names(names)} {'lies' if len(names) == 1 else 'lie'}")


def refuse(what: str, value: Any) -> ParameterError:
    """Make the error for a place that has no velocity because it lies in these cells."""
    return ParameterError(what, rule=f"must not lie in {CELLS}", value=value, fix=FIX)

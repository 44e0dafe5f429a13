"""The public `map_overlapping`: displacements in pixels, from the same blocks that `track` converts to velocities."""

import json
from collections.abc import Callable, Sequence
from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core import grid as grids
from ..core import ground
from ..core._attrs import ATTRIBUTES
from ..core._datasets.axes import unusual_axes
from ..core._inputs.arguments import accepts_text
from ..cube._any_array import as_cube, as_pixels
from ..errors import GridError, PairError, ParameterError
from ..kernels import Kernel
from . import blocks as block_layer
from ._dataset import build_dataset
from ._image_faults import check_composites
from ._provenance import describe_kernel
from ._scenes import locate_pairs
from ._track import check_grid, matcher
from .pairs import pairing_table, tabulate_pairs

_LENGTHS = {
    "dx": "displacement towards higher columns",
    "dy": "displacement towards higher rows",
    "dx_error": "error of dx, one standard deviation",
    "dy_error": "error of dy, one standard deviation",
    "chip": "side of the chip",
}


@accepts_text
def map_overlapping(
    kernel: Kernel | Callable[..., Any] | str,
    images: Any,
    pairs: pd.DataFrame | Sequence[Sequence[int]],
    *,
    tile: int | None = None,
    batch: int | None = None,
) -> xr.Dataset:
    """Apply a matching kernel to pairs of images, tile by tile with a halo; lazy, and in pixels.

    `track` matches in the same way, and converts the result to velocities on the map.

    Parameters
    ----------
    kernel : Kernel, str or callable
        Such as `NCC()` or `Multipass()`, which here searches up to its `max_shift` in every pair. A plain function is
        wrapped in `ogive.kernels.Custom` with its defaults.
    images : xr.DataArray, xr.Dataset or array
        On (time, y, x) or (time, band, y, x): anything that `track` takes, or a NumPy or Dask array. They need no dates
        and no georeference. NaN and the attribute `nodata` mark gaps.
    pairs : sequence of (int, int), or pd.DataFrame
        The positions of image 1 and image 2 along `time`, or the table of `make_pairs`.
    tile, batch : int, optional
        Cells along a block's side, pairs in a block. Like the chunks of `images`, they never change the result.

    Returns
    -------
    xr.Dataset
        On (pair, y, x), with one cell for each `kernel.step` pixels. `dx` and `dy` lead from image 1 to image 2 [px],
        towards higher columns and rows of the array. Their quality is in `dx_error`, `dy_error`, `corr`, `snr`,
        `peak_ratio`, `valid_fraction`, `chip` and `flag`. `y` and `x` are the means of the coordinates of each cell's
        pixels. `i1` and `i2` are the positions of the images, and `t1` and `t2` their times if they have any.
        Dated images on a north-up map also give the variables of `track`, if each image 2 is later than its image 1.
        `open_velocity`, `invert` and all other steps then take the result as pairs along `mid_date`.

    Raises
    ------
    ParameterError
        The images have other dimensions, the chip does not fit into them, or the kernel cannot compare their bands.
    PairError
        There is no pair, or a position lies outside the images.

    Examples
    --------
    >>> from ogive import NCC
    >>> image = np.random.default_rng(0).random((96, 96))
    >>> images = np.stack([image, np.roll(image, 2, axis=1)])
    >>> shifts = map_overlapping(NCC(chip=16, search=4, step=8), images, [(0, 1)]).compute()
    >>> dict(shifts.sizes), round(float(shifts["dx"].median()), 1)
    ({'pair': 1, 'y': 12, 'x': 12}, 2.0)
    """
    if not (isinstance(kernel, Kernel | str) or callable(kernel)) or isinstance(kernel, type):
        rule = "must be a kernel or a function"
        fix = "call it as in map_overlapping(ogive.NCC(), images, pairs)"
        raise ParameterError("kernel", rule=rule, value=type(kernel).__name__, fix=fix)
    kernel = matcher(kernel)
    cube = as_pixels(_name_dimensions(images), "images")
    positions = _read_positions(pairs, cube)
    blocks = block_layer.plan(cube, len(positions), kernel, tile, batch)
    arrays = block_layer.map_overlapping(cube, list(positions[:, None]), kernel, blocks)

    variables = {name: (("pair", "y", "x"), array, _describe_output(name)) for name, array in arrays.items()}
    coords: dict[str, Any] = {}
    for axis, n_cells in zip(("y", "x"), blocks.cells, strict=True):
        coords[axis] = cube[axis].values[: n_cells * kernel.step].reshape(n_cells, -1).mean(1, dtype=np.float64)
    for number, scenes in enumerate(positions.T, 1):
        coords[f"i{number}"] = ("pair", scenes)
        if "time" in cube.coords:
            coords[f"t{number}"] = ("pair", cube["time"].values[scenes])
    provenance = json.dumps({"kernel": describe_kernel(kernel)}, sort_keys=True, default=str)
    shifts = xr.Dataset(variables, coords, {"kind": "generic", "provenance": provenance})
    velocity = _convert_to_velocity(arrays, cube, positions, kernel, blocks)
    if velocity is None:
        return shifts
    velocity = velocity.swap_dims(mid_date="pair").assign_attrs(kind="generic")
    velocity = velocity.assign({name: shifts.variables[name] for name in shifts if name not in velocity})
    return velocity.assign_coords({name: shifts.variables[name] for name in shifts.coords if name not in velocity})


def _convert_to_velocity(
    arrays: dict[str, da.Array],
    images: xr.Dataset,
    positions: NDArray[np.int64],
    kernel: Kernel,
    blocks: block_layer.Blocks,
) -> xr.Dataset | None:
    """Return the displacements as `track` would; None if the images lack what that takes."""
    try:
        cube = as_cube(images, "images")
        geobox = grids.geobox_of(cube)
        check_grid(geobox)
    except (GridError, ParameterError):
        return None
    pairs = tabulate_pairs(pairing_table(cube), positions[:, 0], positions[:, 1])
    if unusual_axes(cube) or (pairs["date_dt"] <= 0).any():
        return None
    check_composites(cube, pairs["date_dt"])
    layers = pairs.assign(pixel=abs(geobox.resolution.x))
    return build_dataset(arrays, cube, layers=layers, kernel=kernel, blocks=blocks, settings={}, lengths=ground.GROUND)


def _name_dimensions(images: Any) -> xr.Dataset | xr.DataArray:
    if isinstance(images, xr.Dataset | xr.DataArray):
        return images
    if getattr(images, "ndim", 0) not in (3, 4):
        rule = "must be an array on (time, y, x) or (time, band, y, x)"
        value = getattr(images, "shape", type(images).__name__)
        raise ParameterError("images", rule=rule, value=value, fix="join single images with `np.stack(images)`")
    return xr.DataArray(images, dims=("time", "y", "x") if images.ndim == 3 else ("time", "band", "y", "x"))


def _read_positions(pairs: pd.DataFrame | Sequence[Sequence[int]], cube: xr.Dataset) -> NDArray[np.int64]:
    """Return the positions (pairs, 2) of the images along time. Negative ones count from the end."""
    if isinstance(pairs, pd.DataFrame):
        located = locate_pairs(as_cube(cube, "images"), pairs) if "id1" in pairs else pairs
        pairs = located.filter(["i1", "i2"]).to_numpy().tolist()
    positions = np.array(list(pairs), object)
    count = cube.sizes["time"]
    are_inside = all(isinstance(k, int | np.integer) and -count <= k < count for k in positions.flat)
    if positions.shape[1:] != (2,) or not are_inside:
        rule = f"must be one or more pairs of positions from 0 to {count - 1}"
        fix = "pass a list such as [(0, 1), (0, 2)], or the table of make_pairs"
        raise PairError("pairs", rule=rule, value=positions.tolist(), fix=fix)
    return positions.astype(np.int64) % count


def _describe_output(name: str) -> dict[str, Any]:
    if name in _LENGTHS:
        return {"long_name": _LENGTHS[name], "units": "pixel"}
    return flags.attributes() if name == "flag" else dict(ATTRIBUTES.get(name, {}))

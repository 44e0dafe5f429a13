"""Convert displacements in pixels to velocities in meter/year, lazily and block by block. No other module does.

The names of the block functions enter the checksum that identifies a store.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import dask.array as da
import numpy as np
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid, ground
from .blocks import Blocks

Float = NDArray[np.float32]
_MAX_CHIP_SIZE_M = np.iinfo(np.uint16).max


def convert_to_velocity(
    arrays: dict[str, da.Array], geobox: GeoBox, days: NDArray[np.float64], blocks: Blocks, lengths: str
) -> dict[str, da.Array]:
    """Convert the outputs of a kernel to velocities, their errors and chip sizes.

    Parameters
    ----------
    arrays : dict of dask array (pairs, ny, nx)
        Outputs of the kernel: `dx`, `dy` (down), `dx_error`, `dy_error` and `chip` [px].
    geobox : GeoBox
        Grid of the images.
    days : (pairs,) float64
        Baselines of the pairs.
    blocks : Blocks
    lengths : {"ground", "map"}
        As in `track`.

    Returns
    -------
    dict of dask array
        `vx`, `vy`, `v`, `vx_error_px`, `vy_error_px` [meter/year], `chip_size_width`, `chip_size_height` [m].
    """
    pixel = float(abs(geobox.resolution.x))
    per_pixel = wrap_pair_factors(pixel * grid.YEAR_DAYS / days, blocks)
    if lengths == ground.MAP:
        converted = _convert_on_map(arrays, pixel, per_pixel)
    else:
        converted = _convert_on_ground(arrays, geobox, blocks, per_pixel)
    converted["v"] = da.hypot(converted["vx"], converted["vy"])
    return converted


def _convert_on_map(arrays: dict[str, da.Array], pixel: float, per_pixel: da.Array) -> dict[str, da.Array]:
    """Convert to metres of the map. `per_pixel` is the velocity of one pixel of displacement, for each pair."""
    chip_size = da.minimum(da.rint(arrays["chip"] * np.float32(pixel)), _MAX_CHIP_SIZE_M).astype(np.uint16)
    return {
        "vx": arrays["dx"] * per_pixel,
        "vy": arrays["dy"] * -per_pixel,
        "vx_error_px": arrays["dx_error"] * per_pixel,
        "vy_error_px": arrays["dy_error"] * per_pixel,
        "chip_size_width": chip_size,
        "chip_size_height": chip_size,
    }


def _convert_on_ground(
    arrays: dict[str, da.Array], geobox: GeoBox, blocks: Blocks, per_pixel: da.Array
) -> dict[str, da.Array]:
    """Convert to metres on the ground, with the scale of the map at each cell."""
    cells = grid.coarsen(geobox, blocks.step)
    chunks = ((3,), *blocks.chunks[1:])
    meta = np.empty((0, 0, 0), np.float32)
    scale = da.map_blocks(_stretch, cells=cells, tile=blocks.tile, chunks=chunks, dtype=np.float32, meta=meta)
    converted = {}
    for axis, name in enumerate(("vx", "vy")):
        operands = [arrays["dx"], "byx", arrays["dy"], "byx", scale, "cyx", per_pixel, "byx"]
        converted[name] = _blockwise(partial(_along, axis=axis), np.float32, *operands)
    for axis, component in enumerate("xy"):
        operands = [arrays[f"d{component}_error"], "byx", scale, "cyx", per_pixel, "byx"]
        converted[f"v{component}_error_px"] = _blockwise(partial(_convert_error, axis=axis), np.float32, *operands)
    pixel = float(abs(geobox.resolution.x))
    for axis, name in enumerate(("chip_size_width", "chip_size_height")):
        convert_chip = partial(_convert_chip_size, axis=axis, pixel=pixel, crs=str(geobox.crs))
        converted[name] = _blockwise(convert_chip, np.uint16, arrays["chip"], "byx", scale, "cyx")
    return converted


def wrap_pair_factors(values: NDArray[np.float64], blocks: Blocks) -> da.Array:
    """Wrap one factor per pair as a Dask array; cast to float32 once, so that every block uses the same number."""
    factors: da.Array = da.from_array(values.astype(np.float32)[:, None, None], chunks=(blocks.chunks[0], 1, 1))
    return factors


def _blockwise(function: Callable[..., NDArray[Any]], dtype: type[np.generic], *operands: da.Array | str) -> da.Array:
    """Apply a function to each block (pairs, y, x).

    The operands are arrays in the same chunks, each followed by its axes: b for pairs, y, x, and c for the three
    components of the map's scale, which are one chunk.
    """
    meta = np.empty((0, 0, 0), dtype)
    blocks: da.Array = da.blockwise(
        function, "byx", *operands, dtype=dtype, meta=meta, concatenate=True, align_arrays=False
    )
    return blocks


def _stretch(cells: GeoBox, tile: int, block_id: tuple[int, ...]) -> Float:
    """Return the scale from the map to the ground (`ground.stretch`) at the cells of one tile, (3, ny, nx)."""
    _, y, x = block_id
    rows = slice(y * tile, (y + 1) * tile)
    columns = slice(x * tile, (x + 1) * tile)
    return ground.stretch(cells, rows, columns).astype(np.float32)


def _along(right: Float, down: Float, scale: Float, per_pixel: Float, *, axis: int) -> Float:
    """Return the velocity along x (axis 0) or y (axis 1); rows grow downwards, y grows upwards."""
    # `scale` holds xx, xy and yy of a symmetric matrix, so its row for an axis begins at that index.
    velocity: Float = scale[axis] * right
    velocity -= scale[axis + 1] * down
    velocity *= per_pixel
    return velocity


def _convert_error(error: Float, scale: Float, per_pixel: Float, *, axis: int) -> Float:
    """Convert an error along x (axis 0) or y (axis 1) from pixels to meter/year."""
    return np.asarray(error * scale[2 * axis] * per_pixel)


def _convert_chip_size(
    chip: NDArray[np.uint16], scale: Float, *, axis: int, pixel: float, crs: str
) -> NDArray[np.uint16]:
    """Return the width (axis 0) or height (axis 1) of a chip [m]; a round number on maps nearly true to scale."""
    # If the extremes round to the same value, so does everything between them.
    extremes = np.stack([scale.min((1, 2)), scale.max((1, 2))], 1)
    extremes = ground.round_scale(extremes, crs, ground.NOMINAL)
    if np.array_equal(extremes[:, 0], extremes[:, 1]):
        rounded_scale = extremes[:, :1]
    else:
        rounded_scale = ground.round_scale(scale, crs, ground.NOMINAL)
    pixel_m = rounded_scale[2 * axis] * pixel
    return np.asarray(np.minimum(np.rint(chip * pixel_m), _MAX_CHIP_SIZE_M), np.uint16)

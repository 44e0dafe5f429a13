"""Pixels between two images become meter/year here, and only here; lazy, block by block."""

from functools import partial
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid, ground
from ..core._storage import storage_of
from ..core._storage._ledger import attributes_of, is_store
from .blocks import Blocks

Float = NDArray[np.float32]
_LARGEST = np.iinfo(np.uint16).max


def in_metres(
    arrays: dict[str, da.Array], geobox: GeoBox, days: NDArray[np.float64], blocks: Blocks, lengths: str
) -> dict[str, da.Array]:
    """Velocities, their errors and the sizes of chips.

    Parameters
    ----------
    arrays : dict of dask array (pairs, ny, nx)
        What the kernel found: `dx`, `dy` (down), `dx_error`, `dy_error` and `chip` [px].
    geobox : GeoBox
        Of the images.
    days : (pairs,) float64
        Between the images.
    blocks : Blocks
    lengths : {"ground", "map"}
        As in `track`.

    Returns
    -------
    dict of dask array
        `vx`, `vy`, `v`, `vx_error_px`, `vy_error_px` [meter/year], `chip_size_width`, `chip_size_height` [m].
    """
    pixel = float(abs(geobox.resolution.x))
    per_pixel = of_pairs(pixel * grid.YEAR_DAYS / days, blocks)
    chip = arrays["chip"]
    if lengths == ground.MAP:
        size = da.minimum(da.rint(chip * np.float32(pixel)), _LARGEST).astype(np.uint16)
        out = {"vx": arrays["dx"] * per_pixel, "vy": arrays["dy"] * -per_pixel}
        out |= {f"v{c}_error_px": arrays[f"d{c}_error"] * per_pixel for c in "xy"}
        out |= {"chip_size_width": size, "chip_size_height": size}
    else:
        cells, chunks = grid.coarsen(geobox, blocks.step), ((3,), *blocks.chunks[1:])
        meta = np.empty((0, 0, 0), np.float32)
        scale = da.map_blocks(_stretch, cells=cells, tile=blocks.tile, chunks=chunks, dtype=np.float32, meta=meta)
        moved = [arrays["dx"], "byx", arrays["dy"], "byx", scale, "cyx", per_pixel, "byx"]
        out = {f"v{c}": _blockwise(partial(_along, axis=k), np.float32, *moved) for k, c in enumerate("xy")}
        for k, c in enumerate("xy"):
            spread = [arrays[f"d{c}_error"], "byx", scale, "cyx", per_pixel, "byx"]
            out[f"v{c}_error_px"] = _blockwise(partial(_scaled, axis=k), np.float32, *spread)
        for k, side in enumerate(("width", "height")):
            sized = partial(_sized, axis=k, pixel=pixel, crs=str(geobox.crs))
            out[f"chip_size_{side}"] = _blockwise(sized, np.uint16, chip, "byx", scale, "cyx")
    return {**out, "v": da.hypot(out["vx"], out["vy"])}


def lengths_of(path: str | Path) -> str:
    """The `lengths` of `track` that continue a store; "ground" where none has been begun."""
    target = storage_of(path)
    return str(attributes_of(target).get(ground.LENGTHS, ground.MAP)) if is_store(target) else ground.GROUND


def of_pairs(values: NDArray[np.float64], blocks: Blocks) -> da.Array:
    """A factor for each pair; float32 once, so that every block multiplies by the same number."""
    factors: da.Array = da.from_array(values.astype(np.float32)[:, None, None], chunks=(blocks.chunks[0], 1, 1))
    return factors


def _blockwise(function: Any, dtype: Any, *operands: Any) -> da.Array:
    """Blocks (pairs, y, x) of operands that are cut alike; the three numbers of the scale are one block."""
    meta = np.empty((0, 0, 0), dtype)
    blocks: da.Array = da.blockwise(
        function, "byx", *operands, dtype=dtype, meta=meta, concatenate=True, align_arrays=False
    )
    return blocks


def _stretch(cells: GeoBox, tile: int, block_id: tuple[int, ...]) -> Float:
    """`ground.stretch` of one tile."""
    rows, columns = (slice(k * tile, (k + 1) * tile) for k in block_id[1:])
    return ground.stretch(cells, rows, columns).astype(np.float32)


def _along(right: Float, down: Float, scale: Float, per_pixel: Float, *, axis: int) -> Float:
    """Velocity along x (axis 0) or y (1); rows grow downwards, y grows upwards."""
    moved: Float = scale[axis] * right
    moved -= scale[axis + 1] * down
    moved *= per_pixel
    return moved


def _scaled(error: Float, scale: Float, per_pixel: Float, *, axis: int) -> Float:
    return np.asarray(error * scale[2 * axis] * per_pixel)


def _sized(chip: NDArray[np.uint16], scale: Float, *, axis: int, pixel: float, crs: str) -> NDArray[np.uint16]:
    """Side of a chip [m], round on maps that are nearly true."""
    # Where the extremes round to the same, so does all between them.
    ends = ground.rounded(np.stack([scale.min((1, 2)), scale.max((1, 2))], 1), crs, ground.NOMINAL)
    even = np.array_equal(ends[:, 0], ends[:, 1])
    side = (ends[:, :1] if even else ground.rounded(scale, crs, ground.NOMINAL))[2 * axis] * pixel
    return np.asarray(np.minimum(np.rint(chip * side), _LARGEST), np.uint16)

"""The blocks of `trend`: one tile of all DEMs each.

    stack ──window + halo of every DEM──► fit_block ──► {name: map} (tile, tile)

A lazily indexed stack is read inside the task. Maps in Dask chunks or in memory get their halo from Dask.
"""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any
from uuid import uuid4

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...core.blocks import BlockCost, BlockJob, JobContext, pick
from ...cube._overlap import split_with_halo
from ...cube._unreadable import unwrap_lazy
from ...cube._window_reader import Blocks, Span
from . import model
from .kernel import fit_block
from .model import HALO_PX, Dates, Settings

OUTPUTS = {
    "dhdt": (model.RATE, np.float32),
    "dhdt_error": (model.ERROR, np.float32),
    "dhdt_shared_error": (model.SHARED_ERROR, np.float32),
    "dhdt_rejected": (model.REJECTED, np.float32),
    "elevation": (model.HEIGHT, np.float32),
    "elevation_error": (model.HEIGHT_ERROR, np.float32),
    "lowest_elevation": (model.LOWEST, np.float32),
    "span": (model.SPAN, np.float32),
    "count": (model.COUNT, np.uint16),
    "flag": (model.FLAG, np.uint16),
}
"""The plane of the kernel's result and the type of each variable."""
MASKS = {"stable": model.STABLE, "ice": model.ICE}
_BYTES_PER_READ_PIXEL = 64
"""Memory to read and resample the window of one DEM."""


@dataclass(eq=False)
class TrendJob(BlockJob):
    """The fit of one tile.

    Parameters
    ----------
    indexed : dict of str to xr.Variable
        The maps that the job reads by itself.
    chunked : tuple of str
        The names of the maps whose windows are arguments of the task.
    dates : Dates
    settings : Settings
    metres_per_unit : float
        1; the field is part of the identity of stored jobs.
    blocks : Blocks
    """

    indexed: dict[str, xr.Variable]
    chunked: tuple[str, ...]
    dates: Dates
    settings: Settings
    metres_per_unit: float
    blocks: Blocks

    def __call__(self, *blocks: Any) -> dict[str, NDArray[Any]]:
        """Compute a block from its position (y, x) and the windows of the chunked maps."""
        rows, columns = (self.blocks.window(axis, int(blocks[axis][0])) for axis in (0, 1))
        windows = dict(zip(self.chunked, blocks[2:], strict=True))
        windows |= {name: read_window(variable, rows, columns) for name, variable in self.indexed.items()}
        planes = fit_block(*prepare_windows(windows, self.metres_per_unit), self.dates, self.settings)
        masks = {name: windows[name][HALO_PX:-HALO_PX, HALO_PX:-HALO_PX] == 1 for name in MASKS if name in windows}
        block = {name: planes[plane].astype(dtype) for name, (plane, dtype) in OUTPUTS.items()}
        return block | {name: mask.astype(np.uint8) for name, mask in masks.items()}

    def cost(self, context: JobContext) -> BlockCost:
        """Return the peak memory of the largest window, and the bytes of all windows."""
        heights, widths = ([size + 2 * HALO_PX for size in sizes] for sizes in self.blocks.chunks[1:])
        dems = self.dates.years.size
        # Dask holds the chunks of a window, too; outputs exist as planes, as variables and compressed.
        copies = 3 if "elevation" in self.chunked else 1
        pixel_bytes = 4 * dems * copies + _BYTES_PER_READ_PIXEL + 3 * 4 * model.PLANES
        pixels = sum(heights) * sum(widths)
        return BlockCost(
            memory_bytes=pixel_bytes * max(heights) * max(widths),
            read_bytes=4 * dems * pixels,
            scenes=dems,
            amplification=pixels / math.prod(self.blocks.cells),
        )

    def sources(self) -> Iterable[xr.Variable]:
        """Return the heights, if the job reads them by itself."""
        return [self.indexed["elevation"]] if "elevation" in self.indexed else []

    def warm_up(self, context: JobContext) -> None:
        """Compile the kernel, or load it."""
        empty = np.full((self.dates.years.size, 2 * HALO_PX + 1, 2 * HALO_PX + 1), np.nan, np.float32)
        fit_block(*prepare_windows({"elevation": empty}, 1.0), self.dates, self.settings)


def read_window(variable: xr.Variable, rows: Span, columns: Span) -> NDArray[Any]:
    """Read a window of heights (time, y, x) or of a mask (y, x), with NaN or 0 beyond the edges."""
    spans = list(zip((rows, columns), variable.shape[-2:], strict=True))
    inside = tuple(slice(max(0, start), min(size, stop)) for (start, stop), size in spans)
    target = tuple(
        slice(part.start - span[0], part.stop - span[0]) for part, (span, _) in zip(inside, spans, strict=True)
    )
    shape = (rows[1] - rows[0], columns[1] - columns[0])
    if variable.ndim == 2:
        mask = np.zeros(shape, np.uint8)
        mask[target] = variable[inside].values == 1
        return mask
    heights = np.full((variable.shape[0], *shape), np.nan, np.float32)
    # One DEM at a time, so that reading needs no second copy of the window.
    for dems in [slice(None)] if variable.chunks else range(variable.shape[0]):
        heights[(dems, *target)] = variable[(dems, *inside)].values
    return heights


def prepare_windows(
    windows: Mapping[str, NDArray[Any]], metres_per_unit: float = 1.0
) -> tuple[NDArray[np.float32], NDArray[np.uint8]]:
    """Return the heights [m] and the classes of the surface, as the kernel takes them."""
    heights = np.require(windows["elevation"], np.float32, ["C", "W"])
    if any(np.isinf(dem).any() for dem in heights):
        heights = np.where(np.isinf(heights), np.float32(np.nan), heights)
    surface = np.full(heights.shape[1:], model.OTHER, np.uint8)
    for name, code in MASKS.items():
        if name in windows:
            surface[windows[name] == 1] = code
    return heights if metres_per_unit == 1 else heights * np.float32(metres_per_unit), surface


def map_blocks(maps: Mapping[str, xr.Variable], dates: Dates, settings: Settings, tile: int) -> dict[str, da.Array]:
    """Return the lazy variables of the trend of `elevation`, and the masks among the maps."""
    _, height, width = maps["elevation"].shape
    blocks = Blocks((height, width), 1, tile, batch=1, step=1, halo=HALO_PX)
    tiles = blocks.chunks[1:]
    indexed = {name: variable for name, variable in maps.items() if _is_lazily_indexed(variable)}
    chunked = {name: variable for name, variable in maps.items() if name not in indexed}
    operands: list[Any] = []
    for axis, sizes in zip("yx", tiles, strict=True):
        operands += [da.from_array(np.arange(len(sizes)), chunks=1), axis]
    for variable in chunked.values():
        operands += [_split(variable, tiles), "tyx"[-variable.ndim :]]
    results = da.blockwise(
        TrendJob(indexed, tuple(chunked), dates, settings, 1.0, blocks),
        "yx",
        *operands,
        name=f"trend-{uuid4().hex}",
        dtype=object,
        concatenate=True,
        align_arrays=False,
        adjust_chunks=dict(zip("yx", tiles, strict=True)),
        meta=np.empty((0, 0), object),
    )
    dtypes = {name: dtype for name, (_, dtype) in OUTPUTS.items()} | {name: np.uint8 for name in MASKS if name in maps}
    return {name: pick(results, name, dtype) for name, dtype in dtypes.items()}


def _is_lazily_indexed(variable: xr.Variable) -> bool:
    return variable.chunks is None and not isinstance(unwrap_lazy(variable), np.ndarray)


def _split(variable: xr.Variable, tiles: tuple[tuple[int, ...], ...]) -> da.Array:
    """Cut a map in Dask chunks or in memory into windows."""
    values = variable.data
    if not isinstance(values, da.Array):
        # Without a name, Dask would hash all pixels.
        values = da.from_array(values, (*[-1] * (values.ndim - 2), *tiles), name=f"dems-{uuid4().hex}")
    if values.ndim == 2:
        return split_with_halo((values == 1).astype(np.uint8), tiles, HALO_PX, 0)
    return split_with_halo(values.astype(np.float32), tiles, HALO_PX, np.nan)

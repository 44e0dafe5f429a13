"""The blocks of `strain_rates`: some times of one tile each.

layers ──tile + halo──► each time: states, variances ──► fit_map ──► {name: (time, y, x)}
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar
from uuid import uuid4

import dask.array as da
import numpy as np
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ... import flags
from ...core import ground
from ...core._inputs.numbers import check_count
from ...core._velocity.error_parts import subtract_parts
from ...core.blocks import BlockCost, BlockJob, JobContext, pick
from ...core.kinds import COMPONENTS
from .fit import fit_map
from .halos import Chunks, locate_block, number_blocks, split_layer
from .inputs import StrainInput
from .model import FILLED, MISSING, NOT_ICE, RATE_NAMES, Codes, FitWeights, Float, Real

Layers = Mapping[str, NDArray[Any]]

_TILE_CELLS, _MIN_TILE_CELLS = 512, 128
"""Default side of a block of few and of many times: the halo of the default width adds 6 and 27 % to it."""
_BLOCK_VALUES = 2**22
"""Most cells times maps in a block of the default size: 200 MB of rates."""
_WORK_BYTES = 200
"""Memory for each cell of the one map that is being fitted."""


@dataclass(eq=False)
class StrainJob(BlockJob):
    """The rates of one block.

    Parameters
    ----------
    names : tuple of str
        The layers of `StrainInput`, in the order of the arguments.
    factors : dict of str to float
    geobox : GeoBox
    is_on_map : bool
    window : FitWeights
    chunks : (tuple, tuple, tuple) of int
        Sizes of the blocks along the time, y and x.
    """

    names: tuple[str, ...]
    factors: dict[str, float]
    geobox: GeoBox
    is_on_map: bool
    window: FitWeights
    chunks: Chunks

    outputs: ClassVar[tuple[str, ...]] = RATE_NAMES

    @property
    def margin(self) -> int:
        """Cells around a block whose rates it needs."""
        return 0

    @property
    def halo(self) -> int:
        """Cells around a block whose velocities it needs."""
        return self.margin + self.window.halo

    def __call__(self, *blocks: Any) -> dict[str, NDArray[Any]]:
        """Compute a block from its position (time, y, x) and the windows of the layers."""
        (_, count), (top, rows), (left, columns) = locate_block(self.chunks, blocks[:3])
        inverse = self._invert_stretch(top - self.margin, left - self.margin, rows, columns)
        # A layer of the time alone has one value for each map.
        windows = [block[:, None, None] if block.ndim == 1 else block for block in blocks[3:]]
        maps = np.empty((count, len(self.outputs), rows, columns), np.float32)
        flag = np.empty((count, rows, columns), np.uint8)
        for k in range(count):
            layers = {name: w[k] if w.ndim == 3 else w for name, w in zip(self.names, windows, strict=True)}
            self.fill(layers, inverse, maps[k], flag[k])
        return {name: maps[:, plane] for plane, name in enumerate(self.outputs)} | {"flag": flag}

    def fill(self, layers: Layers, inverse: Float, maps: Real, flag: Codes) -> None:
        """Compute the outputs and the flag of one time."""
        fit_map(*self.prepare(layers), inverse, self.window, maps, flag, np.empty((2, 0, 0), np.float32))

    def prepare(self, layers: Layers) -> tuple[Float, Real, Codes]:
        """Return the velocities [m/yr], the variances of their noise, and the states of the cells."""
        shape = layers["vx"].shape
        flow = np.empty((2, *shape))
        noise = np.full((2, *shape), np.nan, np.float32)
        for k, name in enumerate(COMPONENTS):
            np.multiply(layers[name], self.factors[name], out=flow[k], dtype=np.float64)
            if f"{name}_error" in layers:
                noise[k] = self._noise_variance(layers, name)
        state = np.zeros(shape, np.uint8)
        is_missing = ~(np.isfinite(layers["vx"]) & np.isfinite(layers["vy"]))
        if "flag" in layers:
            bits = layers["flag"].astype(np.uint16, copy=False)
            np.copyto(state, FILLED, where=(bits & np.uint16(flags.INTERPOLATED)) != 0)
            is_missing |= flags.invalid(bits)
        np.copyto(state, MISSING, where=is_missing)
        if "ice" in layers:
            np.copyto(state, NOT_ICE, where=~layers["ice"])
        return flow, noise, state

    def _noise_variance(self, layers: Layers, component: str) -> Real:
        """Return the variance of a component without what all cells share, which cancels in a gradient."""
        total, fallback, shared = (
            layers[name].astype(np.float32, copy=False) * np.float32(self.factors[name])
            if (name := f"{component}_{part}") in layers
            else None
            for part in ("error", "fallback", "shared")
        )
        assert total is not None
        total = total if fallback is None else np.where(np.isnan(total), fallback, total)
        variance: Real = np.square(total) if shared is None else subtract_parts(total, shared)
        return variance

    def _invert_stretch(self, top: int, left: int, rows: int, columns: int) -> Float:
        """Return map units per metre (3, y, x) in a block and its margin, which repeats the edge of the grid."""
        height, width = self.geobox.shape
        y = np.clip(top + np.arange(rows + 2 * self.margin), 0, height - 1)
        x = np.clip(left + np.arange(columns + 2 * self.margin), 0, width - 1)
        if self.is_on_map:
            return np.tile(
                np.array([1.0, 0.0, 1.0])[:, None, None] / ground.map_unit(self.geobox.crs), (y.size, x.size)
            )
        stretch = ground.stretch(self.geobox, slice(y[0], y[-1] + 1), slice(x[0], x[-1] + 1))
        xx, xy, yy = ground.round_scale(stretch, self.geobox.crs).take(y - y[0], 1).take(x - x[0], 2)
        inverse: Float = np.stack([yy, -xy, xx]) / (xx * yy - xy * xy)
        return inverse

    def cost(self, context: JobContext) -> BlockCost:
        """Return the peak memory of the largest block, and the bytes of all windows."""
        heights, widths = ([size + 2 * self.halo for size in sizes] for sizes in self.chunks[1:])
        read = 4 * sum(operand.ndim == 3 for operand in context.inputs)
        # Dask holds the chunks of a window, too; outputs exist as variables and compressed.
        cell_bytes = max(self.chunks[0]) * (3 * read + 2 * 4 * (len(self.outputs) + 1)) + _WORK_BYTES
        cells = sum(heights) * sum(widths)
        return BlockCost(
            memory_bytes=cell_bytes * max(heights) * max(widths),
            read_bytes=read * sum(self.chunks[0]) * cells,
            amplification=cells / math.prod(self.geobox.shape.yx),
        )

    def warm_up(self, context: JobContext) -> None:
        """Compile the fit, or load it."""
        empty = np.full((2 * self.halo + 1,) * 2, np.nan)
        side = 2 * self.margin + 1
        maps = np.empty((len(self.outputs), 1, 1), np.float32)
        flag = np.empty((1, 1), np.uint8)
        self.fill({"vx": empty, "vy": empty}, np.ones((3, side, side)), maps, flag)


def describe_job(
    source: StrainInput, tile: Any
) -> tuple[tuple[str, ...], dict[str, float], GeoBox, bool, FitWeights, Chunks]:
    """Return the fields of a `StrainJob`. Its blocks follow the chunks of the velocity where they can."""
    if tile is not None:
        check_count("tile", tile)
    vx = source.layers["vx"]
    count, *shape = vx.shape if source.time else (1, *vx.shape)
    stored = [max(vx.chunksizes.get(axis, (1,))) for axis in (source.time, "y", "x")]
    side = min(max(math.isqrt(_BLOCK_VALUES // stored[0]) // 32 * 32, _MIN_TILE_CELLS), _TILE_CELLS)
    sides = [int(tile or side // size * size or side) for size in stored[1:]]
    most = max(1, _BLOCK_VALUES // math.prod(map(min, sides, shape)))
    batch = min(stored[0], most) if vx.chunks else most
    chunks = da.core.normalize_chunks((batch, *sides), (count, *shape))
    return tuple(source.layers), source.factors, source.geobox, source.is_on_map, source.window, chunks


def map_blocks(job: StrainJob, source: StrainInput) -> dict[str, da.Array]:
    """Return the lazy outputs of a job, each on (time, y, x)."""
    operands = number_blocks(job.chunks)
    for name, layer in source.layers.items():
        # Beyond the grid, the ice goes on without velocities.
        operands += split_layer(layer, job.chunks, job.halo, {"ice": True, "flag": flags.OUTSIDE}.get(name, np.nan))
    results = da.blockwise(
        job,
        "tyx",
        *operands,
        name=f"strain-{uuid4().hex}",
        dtype=object,
        align_arrays=False,
        adjust_chunks=dict(zip("tyx", job.chunks, strict=True)),
        meta=np.empty((0, 0, 0), object),
    )
    return {name: pick(results, name, np.float32) for name in job.outputs} | {"flag": pick(results, "flag", np.uint8)}

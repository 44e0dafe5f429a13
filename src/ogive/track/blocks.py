"""The Dask layer: one output chunk = one task.

A block is a batch of pairs x a tile of cells. Its function reads each scene window it needs once, with the kernel's
halo around it, prepares each scene once, and runs every pair of the batch:

    cube (lazily indexed) ──window + halo──► prepare (once per scene) ──► match (once per pair) ──► {name: array}

On a cube that reads windows the overlap is a *read window*: one task per block, nothing is exchanged. On a cube that
already lives in Dask chunks the same function gets its window from Dask's own overlap exchange. Both paths, and every
tiling, give the same bits (tests/track/test_blocks.py).
"""

import math
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from functools import wraps
from typing import Any
from uuid import uuid4

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core._runtime.allocator import memory_reused
from ..core.blocks import get_output
from ..core.blocks import pick as pick
from ..cube import quality
from ..cube._overlap import overlapped
from ..cube._window_reader import Blocks as Blocks
from ..cube._window_reader import Windows as Windows
from ..cube._window_reader import begin_reading as begin_reading
from ..cube._window_reader import read_bytes as read_bytes
from ..cube._window_reader import read_window
from ..errors import ParameterError
from ..kernels import NCC, Kernel, Multiband, Multipass
from ..kernels.ncc import Prepared
from ._matching import Measured, leave_to_earlier, match

OUTPUTS: dict[str, Any] = {
    "dy": np.float32,
    "dx": np.float32,
    "dy_error": np.float32,
    "dx_error": np.float32,
    "corr": np.float32,
    "snr": np.float32,
    "peak_ratio": np.float32,
    "valid_fraction": np.float32,
    "chip": np.uint16,
    "flag": np.uint16,
}
"""What every kernel returns for each pair, and its type; a kernel's `extras` are float32."""

BATCH = 32
"""Pairs in a block. More would save reads, fewer would save memory; 32 pairs of 1024 px take about 0.2 GB."""
GPU_BATCH = 512
"""On a GPU, where a pair takes less time than a scene does to get there. Their answers take about 0.9 GB."""
_TILE_PIXELS = 1024
"""Pixels along a tile's side: read amplification 1.2 with a halo of 50, a few seconds of matching."""
_WIDE_TILE_PIXELS, _LEAST_WIDE_TILES = {1: 1920, 4: 1536}, 9
"""For at most so many pairs. Planning and writing a block cost the same for one pair as for a batch, so NCC gives few
pairs wider tiles, which take about the memory of a batch, where enough are left for the cores of a machine."""
_MULTIPASS_TILE_PIXELS, _MULTIPASS_WIDE_TILE_PIXELS = 1536, 2048
"""For `Multipass`, whose halo is ten times as wide, and which keeps a fifth as much of each pixel of a scene. The wide
ones are for up to four pairs."""
_NEXT_BLOCK = 1.0
"""How long freed memory is kept for another block [s]; a worker that Dask has paused for its memory then goes on."""


@dataclass(frozen=True)
class Prior:
    """Velocities to search round, as displacements of each pair.

    Parameters
    ----------
    rate : (2, ny + 2 margin, nx + 2 margin) float32
        (y, x) displacement [px] in a unit of time, NaN where unknown.
    factors : (pairs,) float64
        Units of time between the images of each pair.
    margin : int
        Cells beyond the output that the kernel's neighbour tests look at.
    """

    rate: NDArray[np.float32]
    factors: NDArray[np.float64]
    margin: int

    def window(self, pair: int, y: int, x: int, shape: tuple[int, ...]) -> NDArray[np.float32]:
        """Displacements of one pair for the cells from (y, x) on, with the margin [px]."""
        rows, columns = (slice(k, k + n + 2 * self.margin) for k, n in zip((y, x), shape, strict=True))
        return np.asarray(self.rate[:, rows, columns] * self.factors[pair], np.float32)


def on_gpu(kernel: Kernel | None) -> bool:
    """Whether a kernel was told to match on a GPU."""
    return isinstance(kernel, NCC | Multipass) and kernel.backend == "cupy"


def default_tile(cells: tuple[int, int], step: int, pairs: int = BATCH) -> int:
    """Cells along a block's side where nobody names them, for so many pairs of NCC.

    Examples
    --------
    >>> [default_tile((915, 915), 12, pairs) for pairs in (1, 2, 5)], default_tile((200, 200), 12, 1)
    ([160, 128, 64], 64)
    """
    widths = [*(pixels for most, pixels in _WIDE_TILE_PIXELS.items() if pairs <= most), _TILE_PIXELS]
    *wide, usual = (max(32, pixels // step // 32 * 32) for pixels in widths)
    return next((tile for tile in wide if math.prod(-(-n // tile) for n in cells) >= _LEAST_WIDE_TILES), usual)


def default_tiles(cells: tuple[int, int], step: int) -> set[int]:
    """Those of any number of pairs."""
    return {default_tile(cells, step, pairs) for pairs in (*_WIDE_TILE_PIXELS, BATCH)}


def plan(cube: xr.Dataset, count: int, kernel: Kernel, tile: int | None = None, batch: int | None = None) -> Blocks:
    """Cut the output of `count` pairs or stacks of pairs into blocks.

    Raises
    ------
    ParameterError
        The cube is smaller than one chip with its search window, tile or batch is not positive, or the cube has several
        bands and the kernel compares one.
    """
    height, width, bands = cube.sizes["y"], cube.sizes["x"], cube.sizes.get("band", 1)
    if bands > 1 and not isinstance(kernel, Multiband):
        raise ParameterError(
            "kernel",
            rule=f"must compare several bands, as the cube has {bands}",
            value=type(kernel).__name__,
            fix="choose one band, or hs_robust or flow_net",
        )
    cells = (height // kernel.step, width // kernel.step)
    least = max(np.max(kernel.chip), kernel.step)
    if min(height, width) < least:
        raise ParameterError(
            "chip",
            rule=f"must fit into the image of {height} x {width} px",
            value=f"chip={kernel.chip}, step={kernel.step}",
            fix=f"use a chip of at most {min(height, width)} px, or a larger area",
        )
    if tile is None and isinstance(kernel, Multipass):
        pixels = _MULTIPASS_WIDE_TILE_PIXELS if batch is None and count <= 4 else _MULTIPASS_TILE_PIXELS
        tile = max(32, min(pixels // kernel.step // 32 * 32, 512))
    if tile is None:
        tile = default_tile(cells, kernel.step, count if batch is None and isinstance(kernel, NCC) else BATCH)
    if batch is None:
        batch = GPU_BATCH if on_gpu(kernel) and isinstance(kernel, NCC) else BATCH
    for name, value in (("tile", tile), ("batch", batch)):
        if value < 1:
            raise ParameterError(name, rule="must be at least 1", value=value)
    return Blocks(cells, count, tile, batch, kernel.step, kernel.halo(), bands=bands)


def map_overlapping(
    cube: xr.Dataset,
    groups: Sequence[NDArray[np.int64]],
    kernel: Kernel,
    blocks: Blocks,
    prior: Prior | None = None,
    unreadable: str = "flag",
    ranges: NDArray[np.int64] | None = None,
) -> dict[str, da.Array]:
    """Apply a matching kernel to every pair, or stack of pairs, and tile, lazily.

    Parameters
    ----------
    cube : xr.Dataset
        `image` and `mask`, dims (time, y, x), `image` of several bands (time, band, y, x); lazily indexed, in memory,
        or in Dask chunks.
    groups : sequence of (n, 2) int64 arrays
        Positions of scenes in the cube's time: one pair, or the pairs of one stack, for each layer of the output. A
        pair may go on with the scenes of earlier pairs, (1, 2 n), to which it leaves the cells that they measure.
    kernel : Kernel
    blocks : Blocks
        From `plan`.
    prior : Prior, optional
        Displacements to search round.
    unreadable : {"flag", "fail"}
        What a scene does to the block that can never be read: flag its pairs, or end the block with the error.
    ranges : (groups,) int64, optional
        How far `Multipass` searches each pair [px]; by default as far as it can.

    Returns
    -------
    dict of dask arrays
        `OUTPUTS` and the kernel's `extras`, each (groups, ny, nx), one task per block behind all of them.
    """
    numbers = [da.from_array(np.arange(len(c)), chunks=1) for c in blocks.chunks]
    # Cut into batches here: a task that carried the pairs of all blocks would grow with the job.
    rows = np.fromiter(groups, object, len(groups))
    batches = da.from_array(rows, chunks=(blocks.chunks[0],), name=f"pairs-{uuid4().hex}")
    # Pixels beyond the last whole cell belong to no cell: leave them out, so that both paths see the same image.
    height, width = (n * blocks.step for n in blocks.cells)
    image, mask = (cube[name].variable[..., :height, :width] for name in ("image", "mask"))
    arguments: list[Any] = [batches, "b", numbers[0], "b", numbers[1], "y", numbers[2], "x"]
    source: Any = Windows(image, mask)
    if image.chunks is not None:  # asking for .data would read a lazily indexed cube
        source, tiles = None, tuple(tuple(n * blocks.step for n in cells) for cells in blocks.chunks[1:])
        for variable, outside in ((image, np.nan), (mask, quality.NO_DATA)):
            arguments += [
                overlapped(variable.data, tiles, blocks.halo, outside),
                "tcyx" if variable.ndim == 4 else "tyx",
            ]
    base = da.blockwise(
        # Dask would make a name from all pixels of a cube in memory.
        _block,
        "byx",
        *arguments,
        name=f"match-{uuid4().hex}",
        dtype=object,
        concatenate=True,
        align_arrays=False,
        adjust_chunks=dict(zip("byx", blocks.chunks, strict=True)),
        meta=np.empty((0, 0, 0), object),
        source=source,
        kernel=kernel,
        blocks=blocks,
        prior=prior,
        unreadable=unreadable,
        ranges=ranges,
    )
    return {name: pick(base, name, dtype) for name, dtype in outputs(kernel).items()}


def outputs(kernel: Kernel) -> dict[str, Any]:
    """Names and types of what a kernel returns."""
    return OUTPUTS | dict.fromkeys(kernel.extras, np.float32)


def _reusing_memory(block: Callable[..., dict[str, NDArray[Any]]]) -> Callable[..., dict[str, NDArray[Any]]]:
    """For NCC alone: the arrays of phase correlation fit badly into kept memory, and outgrow what `memory` says."""

    @wraps(block)
    def run(*operands: Any, kernel: Kernel, **job: Any) -> dict[str, NDArray[Any]]:
        with memory_reused(_NEXT_BLOCK) if isinstance(kernel, NCC | Multipass) else nullcontext():
            return block(*operands, kernel=kernel, **job)

    return run


@_reusing_memory
def _block(
    rows: NDArray[np.object_],
    b: NDArray[np.int64],
    y: NDArray[np.int64],
    x: NDArray[np.int64],
    image: NDArray[np.float32] | None = None,
    mask: NDArray[np.uint8] | None = None,
    *,
    source: Callable[..., Any] | None,
    kernel: Kernel,
    blocks: Blocks,
    prior: Prior | None,
    unreadable: str,
    ranges: NDArray[np.int64] | None = None,
) -> dict[str, NDArray[Any]]:
    """All pairs of one block: the body of the task."""
    first_pair = blocks.rows(int(b[0])).start
    ys, xs = blocks.window(0, int(y[0])), blocks.window(1, int(x[0]))
    last = {int(scene): k for k, row in enumerate(rows) for scene in row.flat}
    shape = (len(rows), *((hi - lo - 2 * blocks.halo) // blocks.step for lo, hi in (ys, xs)))
    out = {name: np.empty(shape, dtype) for name, dtype in outputs(kernel).items()}
    outside = _leaves_image(blocks, ys, xs, max(kernel.chips) if isinstance(kernel, Multipass) else blocks.halo)
    begin_reading(source, last, blocks, int(y[0]), int(x[0]))
    prepared: dict[int, Any] = {}
    measured: Measured = {}
    for k, row in enumerate(rows):
        # 1. Read and prepare the scenes that no earlier pair has had.
        for scene in map(int, row.flat):
            if scene not in prepared:
                if source is not None:
                    window = read_window(source, scene, blocks, int(y[0]), int(x[0]), unreadable)
                else:
                    assert image is not None
                    assert mask is not None
                    window = image[scene], mask[scene]
                prepared[scene] = None if window is None else _prepare(kernel, window[0], window[1], (ys[0], xs[0]))
                del window
            if last[scene] == k and isinstance(prepared[scene], Prepared):
                prepared[scene].search.is_last_pair = True
        # 2. Match the pair, or the stack of pairs.
        guide: Any = None if ranges is None else int(ranges[first_pair + k])
        if prior is not None:
            guide = prior.window(first_pair + k, int(y[0]) * blocks.tile, int(x[0]) * blocks.tile, shape[1:])
        result = match(kernel, [(prepared[int(i)], prepared[int(j)]) for i, j in row[:, :2]], guide)
        # 3. Keep the answers, and only those scenes that a later pair needs.
        for name, values in out.items():
            values[k] = _UNREADABLE.get(name, np.nan) if result is None else result[name]
        if row.shape[1] > 2:
            leave_to_earlier({name: values[k] for name, values in out.items()}, row, kernel, prepared, guide, measured)
        out["flag"][k][outside & flags.has(out["flag"][k], flags.NO_DATA)] |= flags.OUTSIDE
        for scene in {int(s) for s in row.flat if last[int(s)] == k}:
            del prepared[scene]
    return out


def _prepare(kernel: Kernel, image: NDArray[np.float32], mask: NDArray[np.uint8], origin: tuple[int, int]) -> Any:
    """A window, ready to be matched; `Multipass` anchors its reduced pixels to the cube."""
    if isinstance(kernel, Multipass):
        return kernel.prepare(image, quality.usable(mask), origin)
    return kernel.prepare(image, quality.usable(mask))


_UNREADABLE = {"chip": np.uint16(0), "flag": np.uint16(flags.UNREADABLE)}
"""What a pair of an unreadable scene gets; all else is NaN."""


def _leaves_image(blocks: Blocks, ys: tuple[int, int], xs: tuple[int, int], reach: int) -> NDArray[np.bool_]:
    """Cells that lie within `reach` pixels of the image's edge: their chip or search window may leave it."""
    axes = []
    for (first, last), n in ((ys, blocks.cells[0]), (xs, blocks.cells[1])):
        start = np.arange(first + blocks.halo, last - blocks.halo, blocks.step)
        axes.append((start < reach) | (start + blocks.step + reach > n * blocks.step))
    return axes[0][:, None] | axes[1][None, :]


def memory(blocks: Blocks, groups: Sequence[NDArray[np.int64]], kernel: Kernel) -> int:
    """Upper bound of the memory of one block [bytes]: its largest, as `_block` goes through its pairs.

    Scenes that are prepared and wanted again, the window at hand, what the kernel has in the making, and the answers;
    then the variables that `track` makes of these, and their compressed copies.
    """
    cells = (min(blocks.tile, blocks.cells[0]), min(blocks.tile, blocks.cells[1]))
    pixels = (cells[0] * blocks.step + 2 * blocks.halo) * (cells[1] * blocks.step + 2 * blocks.halo)
    layer = cells[0] * cells[1] * sum(np.dtype(dtype).itemsize for dtype in outputs(kernel).values())
    several = {"bands": blocks.bands} if blocks.bands > 1 else {}
    taken = {n: kernel.memory(cells, n, **several) for n in {len(row) for row in groups}}
    most = 0.0
    for b in range(len(blocks.chunks[0])):
        rows = groups[blocks.rows(b)]
        last = {int(scene): k for k, row in enumerate(rows) for scene in row.flat}
        kept: dict[int, float] = {}
        roles: set[tuple[int, int]] = set()
        for k, row in enumerate(rows):
            need = taken[len(row)]
            answers = (k + 1) * layer + read_bytes(blocks.bands) * pixels
            for scene in {int(s) for s in row.flat} - set(kept):
                most = max(most, answers + sum(kept.values()) + need.prepare)
                kept[scene] = need.scene
            # The scenes of a pair stay until the next pair is ready.
            kept = {scene: size for scene, size in kept.items() if last[scene] >= k}
            for role, scene in {(role, int(pair[role])) for pair in row for role in (0, 1)} - roles:
                roles.add((role, scene))
                kept[scene] += (need.first, need.second)[role]
            most = max(most, answers + sum(kept.values()) + need.match)
        most = max(most, _LABELLED * len(rows) * layer)
    return math.ceil(most)


_LABELLED = 3.0
"""The answers of a block, the variables of a velocity, and one of them compressed, per answers."""
_get = get_output

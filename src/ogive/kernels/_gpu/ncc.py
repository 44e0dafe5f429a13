"""The steps of a match on a GPU, as `_ncc_cpu` has them, for many pairs at once.

The scenes go up, each kernel is launched once for all pairs, and the answers come down; nothing stays on the card. As
every sum belongs to its own chip, any tiling and any batch give the same bits. This code has never run on a GPU.
Compiled for the CPU, its source agrees with `_ncc_cpu` to rounding.
"""

import math
import time
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..._advice import advise, register_stored
from .._contract import Displacements
from .._correlation.geometry import Geometry, Pass
from .._correlation.quality import GRADIENT, Rules
from .._refinement import refine
from .device import BrokenError, Device, GpuError, end_worker, for_each
from .scenes import Layout, Scenes, Window, lay_out
from .search import search_layers
from .source import ANSWERS, CELL_FLOATS, JUDGED, WARP, WARPS

MEMORY_FIX = register_stored(advise("end other programs on the card", "make blocks smaller: {track(tile=64)}"))
SEARCH_BYTES, LEAST_BYTES = 1 << 30, 1 << 16
"""Most memory for the sums and surfaces of a search; how far that is halved where a card has no room."""
WAIT_S = 1.0
"""The pause before a single layer is tried again, in which other processes may end their turns."""
MOST_LAYERS = 2**15
"""A grid of thread blocks has fewer than 65,536 rows."""
SHARED_FLOATS = 12288
"""The shared memory that every card has, in floats: enough for a chip of 109 px."""
APART = 128
"""The number of thread blocks that refine chips which are too large for shared memory."""
MOST_BLOCKS = 16
"""The most shared blocks along a chip. Unlike a CPU, a card adds up the blocks of each chip again. The limit is not
measured."""


class Layer(NamedTuple):
    """A pair or a stack, by the keys of its scenes, and its passes. Each chip of each cell belongs to one of them."""

    pairs: Sequence[tuple[int, int]]
    passes: Sequence[Pass]


class Batch(NamedTuple):
    """Layers with the same number of pairs, and the windows of their scenes."""

    layers: Sequence[Layer]
    searched: Mapping[int, Window]
    fine: Mapping[int, Window] | None
    """The windows on which vectors are refined, which may be `searched` itself; None for no refinement."""
    geometry: Geometry
    rules: Rules


class Uploaded(NamedTuple):
    """The scenes of a batch on a device, with all that is made of them."""

    layout: Layout
    pairs: Any
    """(layers, stack, 2): the positions of the scenes."""
    searched: Scenes
    tables: Any
    fine: tuple[Any, ...] | None


def suits(geometry: Geometry) -> bool:
    """Test whether a GPU is expected to pay off for these chips and this step."""
    return bool(geometry.counts[-1] <= MOST_BLOCKS)


def match(batch: Batch, device: Device, budget: int | None = None) -> Displacements:
    """Match as `_ncc_cpu.match` does; each output is (layers, ny, nx).

    If the device has no room, it matches half of the layers at a time, with half of the `budget` for the search.

    Raises
    ------
    GpuError
        The device has failed, or it has no room for the scenes of one layer and a few points.
    """
    budget = SEARCH_BYTES if budget is None else budget
    reason = ""
    try:
        if len(batch.layers) <= MOST_LAYERS:
            with device.turn():
                return _name_answers(device.get(match_uploaded(batch, upload(batch, device), device, budget)))
    except BrokenError as error:
        end_worker(error)
        raise
    except MemoryError as error:
        reason = str(error)  # only after this clause are the arrays of the attempt free
    budget //= 2
    if middle := len(batch.layers) // 2:
        halves = batch.layers[:middle], batch.layers[middle:]
        first, second = (match(batch._replace(layers=half), device, budget) for half in halves)
        return {name: np.concatenate([values, second[name]]) for name, values in first.items()}
    if budget < LEAST_BYTES:
        raise GpuError("GPU", rule="must have room for the scenes of a match", value=reason, fix=MEMORY_FIX)
    time.sleep(WAIT_S)
    return match(batch, device, budget)


def upload(batch: Batch, device: Device) -> Uploaded:
    """Copy the scenes that the layers use to the device, and prepare them there."""
    pairs = np.array([layer.pairs for layer in batch.layers])
    keys, positions = np.unique(pairs, return_inverse=True)
    windows = [batch.searched[key] for key in keys]
    layout = lay_out(windows[0], batch.geometry, batch.layers[0].passes[0].wanted.shape[1:])
    searched = Scenes(device, windows, layout)
    tables = searched.make_tables(batch.geometry.chips)
    fine = None
    if batch.fine is not None:
        is_same = batch.fine is batch.searched
        fine = (searched if is_same else Scenes(device, [batch.fine[key] for key in keys], layout)).prepare_refinement()
    return Uploaded(layout, device.put(positions.astype(np.int32)), searched, tables, fine)


def match_uploaded(batch: Batch, scenes: Uploaded, device: Device, budget: int) -> Any:
    """Return the answers on the device, (`ANSWERS`, layers, ny, nx); the gradient only if the rules ask for it."""
    layout, searched, g, rules = scenes.layout, scenes.searched, batch.geometry, batch.rules
    n_layers, stack, _ = scenes.pairs.shape
    chips = device.put(np.column_stack([g.chips, rules.strides, rules.least]).astype(np.int32))
    judged = device.empty((n_layers, layout.sizes, len(JUDGED), layout.ny, layout.nx), np.float32)
    out = device.empty((len(ANSWERS), n_layers, layout.ny, layout.nx), np.float32)
    limits = float(rules.min_correlation), float(rules.max_peak_ratio)
    inputs = (
        len(searched.images),
        g.block,
        *limits,
        chips,
        searched.images,
        searched.counts,
        scenes.tables,
        scenes.pairs,
    )
    search_layers(device, layout, g, [layer.passes for layer in batch.layers], stack, inputs, judged, budget)
    arguments = chips, searched.counts, scenes.pairs, stack, judged, float(rules.tolerance), out
    for_each(device, "choose", layout.ny * layout.nx, n_layers, *layout, *arguments)
    if scenes.fine is not None:
        _refine_cells(device, layout, scenes.fine, scenes.pairs, rules, out)
    return out if rules.refine == "affine" else out[: -len(GRADIENT)]


def _refine_cells(device: Device, layout: Layout, fine: tuple[Any, ...], pairs: Any, rules: Rules, out: Any) -> None:
    """Refine the answers in place."""
    n_layers, cells = len(pairs), layout.ny * layout.nx
    room = layout.chip * (layout.chip + 2) + 2
    is_apart = room > SHARED_FLOATS
    warps = WARPS if is_apart else min(WARPS, SHARED_FLOATS // room)
    apart = device.empty((APART * warps * room if is_apart else 1,), np.float32)
    kept = device.empty((n_layers, cells, CELL_FLOATS), np.float32)
    arguments = *layout, *fine, pairs, n_layers, refine.MODES[rules.refine], room, int(is_apart), apart, out, kept

    def each_chip(kernel: str, margin: int) -> None:
        blocks = math.ceil(n_layers * (layout.ny - 2 * margin) * (layout.nx - 2 * margin) / warps)
        grid = (min(blocks, APART) if is_apart else blocks, 1, 1)
        device.launch(kernel, grid, warps * WARP, (*arguments, margin), shared=0 if is_apart else 4 * warps * room)

    for_each(device, "accept_cells", cells, n_layers, *layout, out, kept)
    each_chip("register_chips", rules.margin - refine.reach(layout.chip, layout.step))
    for_each(device, "strain", cells, n_layers, *layout, out, rules.margin, kept)
    each_chip("own_strain", rules.margin)
    each_chip("given_strain", rules.margin)


def _name_answers(planes: NDArray[np.float32]) -> Displacements:
    answers = dict(zip(ANSWERS, planes, strict=False))
    return answers | {name: answers[name].astype(np.uint16) for name in ("flag", "chip")}

"""The steps of a match on a GPU, as `_ncc_cpu` has them: between the scenes and the answers nothing leaves the card.

The window is searched in tiles of points, which bounds the memory; as every sum belongs to its own chip, any tiling
should give the same bits. This code has never run on a GPU. Compiled for the CPU, its source agrees with `_ncc_cpu` to
rounding, not to the bit.
"""

import logging
import math
import threading
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any, NamedTuple

import numpy as np

from ... import flags
from ..._advice import advise, register_stored
from ...errors import quote_value
from .._contract import Displacements
from .._correlation.direct import POWERS
from .._correlation.geometry import Geometry, Pass, SearchScene
from .._correlation.quality import CLEAN, EMPTY, MASKED, Rules
from .._ncc_cpu import Fine, Pairs
from .._refinement import refine
from .._refinement import scene as _refine_scene
from .device import BrokenError, Device, Gpu, GpuError, end_worker, for_each, this_worker
from .scenes import SHELF, Scenes
from .source import ANSWERS, CELL_FLOATS, JUDGED, WARP
from .tiles import cut_into_tiles

log = logging.getLogger("ogive")
_MEMORY_FIX = register_stored(advise("end other programs on the card", "make blocks smaller: {track(tile=64)}"))
_INSTALL_FIX = register_stored(
    advise("install ogive with its extra cuda12 or cuda13 where nvidia-smi shows a card", 'say {backend="numba"}')
)
TILE_BYTES, LEAST_BYTES = 512 << 20, 1 << 16
"""Most memory for the sums and surfaces of one tile; how far that is halved where a card has no room."""
SHARED_FLOATS = 12288
"""The shared memory that every card has, in floats: enough for a chip of 107 px."""
APART = 1024
"""The number of chips that are refined at a time if they are too large for shared memory."""
MOST_BLOCKS = 16
"""The most shared blocks along a chip. Unlike a CPU, a card adds up the blocks of each chip again. The limit is not
measured."""
_TRYING = threading.Lock()


def suits(geometry: Geometry) -> bool:
    """Test whether a GPU is expected to pay off for these chips and this step."""
    return bool(geometry.counts[-1] <= MOST_BLOCKS)


def available() -> bool:
    """Test whether this process has a GPU that has matched a small pair rightly."""
    with _TRYING:
        return isinstance(_probe_gpu(), Gpu)


def card() -> Gpu:
    """Return the GPU of this process.

    Raises
    ------
    GpuError
        None works.
    """
    with _TRYING:
        gpu = _probe_gpu()
    if isinstance(gpu, Gpu):
        return gpu
    raise GpuError(
        'backend "cupy"',
        rule="needs CuPy with its compiler, and an NVIDIA GPU that works",
        value=gpu,
        fix=_INSTALL_FIX,
    )


@cache
def _probe_gpu() -> Gpu | str:
    """Return the GPU, or what is wrong with it.

    To count cards is not enough: CuPy may lack a compiler that knows them.
    """
    try:
        gpu = Gpu()
        if (off := trial(gpu)) < 0.01:
            return gpu
        reason = f"a test match that is {off:.2f} px off"
    except Exception as error:  # CuPy has classes of its own, which only exist where it is installed
        reason = f"{type(error).__name__}: {quote_value(str(error))}"
    worker = this_worker()
    promised = worker is not None and worker.state.total_resources.get("GPU")
    log.log(logging.WARNING if promised else logging.DEBUG, "no GPU works in this process: %s", reason)
    return reason


def trial(device: Device) -> float:
    """Return a device's error on a small pair of known displacement [px]."""
    geometry, truth, (y, x) = Geometry((16,), 8, 3, 20), (1.3, -0.6), np.indices((96, 96))
    waves = np.random.default_rng(0).uniform(-1, 1, (30, 3))
    images = [
        np.sum([np.cos(v * (y - dy) + u * (x - dx) + 3 * p) for v, u, p in waves], 0) for dy, dx in ((0, 0), truth)
    ]
    first, second = (_refine_scene.prepare(image) for image in images)
    pair = SearchScene(first.image, y >= 0, geometry), SearchScene(second.image, y >= 0, geometry)
    rules = Rules(np.array([16.0]), 0.2, 1.0, [1], 1.0, "translation", 2)
    answers = _match_on_device([pair], [Pass(3, np.ones((1, 5, 5), bool))], rules, (first, second), device, TILE_BYTES)
    return math.hypot(answers["dy"][2, 2] - truth[0], answers["dx"][2, 2] - truth[1])


def match(
    pairs: Pairs, passes: Sequence[Pass], rules: Rules, fine: Fine | None, device: Device | None
) -> Displacements:
    """Match as `_ncc_cpu.match` does, on a device; by default on the GPU of this process.

    Raises
    ------
    GpuError
        There is none, it has failed, or it has no room for the scenes and a few points.
    """
    device, budget = device or card(), TILE_BYTES
    while True:
        try:
            return _match_on_device(pairs, passes, rules, fine, device, budget)
        except BrokenError as error:
            end_worker(error)
            raise
        except MemoryError as error:
            SHELF.shrink(SHELF.bytes / 2)
            if (budget := budget // 2) < LEAST_BYTES:
                raise GpuError(
                    "GPU",
                    rule="must have room for the scenes of a match",
                    value=str(error),
                    fix=_MEMORY_FIX,
                ) from None


def _match_on_device(
    pairs: Pairs, passes: Sequence[Pass], rules: Rules, fine: Fine | None, device: Device, budget: int
) -> Displacements:
    g, (sizes, ny, nx), scenes = pairs[0][0].geometry, passes[0].wanted.shape, Scenes(device)
    with device.turn():
        # A search writes only the cells that it wants, and CuPy reuses the memory of earlier ones.
        unsearched = np.full((sizes, len(JUDGED), ny, nx), np.nan, np.float32)
        unsearched[:, JUDGED.index("flag")] = flags.NO_DATA
        judged = device.put(unsearched)
        fraction = device.empty((sizes, ny, nx), np.float32)
        out = device.empty((len(ANSWERS), ny, nx), np.float32)
        for search in passes:
            asked, kinds = _classify(scenes, pairs, search, fraction)
            for tile in tiles(pairs, search, budget):
                _search_tile(scenes, pairs, tile, search.precise, (asked, kinds), rules, judged)
        chips = device.put(np.column_stack([g.chips, rules.strides]).astype(np.int32))
        for_each(device, "choose", ny * nx, judged, fraction, chips, sizes, ny, nx, float(rules.tolerance), out)
        if fine is not None:
            _refine_cells(scenes, fine, g, rules, out)
        answers = dict(zip(ANSWERS, device.get(out), strict=True))
    scenes.shelve()
    return answers | {name: answers[name].astype(np.uint16) for name in ("flag", "chip")}


def _classify(scenes: Scenes, pairs: Pairs, search: Pass, fraction: Any) -> tuple[Any, list[Any]]:
    """Return the search centre and the wanted chips of each cell, and its classes in each pair, on the device."""
    g, (sizes, ny, nx), device = pairs[0][0].geometry, search.wanted.shape, scenes.device
    wishes = np.zeros((2 + sizes, ny, nx), np.int32)
    wishes[2:] = np.where(search.wanted, MASKED if search.precise else CLEAN, EMPTY)
    if search.centre is not None:
        wishes[:2] = search.centre
    asked, kinds = device.put(wishes), [device.empty(fraction.shape, np.uint8) for _ in pairs]
    for k, (first, second) in enumerate(pairs):
        for m, chip in enumerate(g.chips):
            for_each(
                device,
                "classify",
                ny * nx,
                scenes.integrate_mask(first),
                scenes.integrate_mask(second),
                first.image.shape[1],
                asked,
                ny,
                nx,
                search.limit,
                g.first(chip),
                g.step,
                chip,
                m,
                k,
                kinds[k],
                fraction,
            )
    return asked, kinds


class Tile(NamedTuple):
    """Cells that are searched with a common window; the fields are those of `Tile` in cuda/search.cu."""

    top: int
    left: int
    rows: int
    columns: int
    ny: int
    nx: int
    corner_y: int
    corner_x: int
    size: int
    limit: int
    origin: int
    step: int
    chip: int
    block: int
    line: int

    @property
    def sums(self) -> tuple[int, int, int]:
        """The shape of one product: blocks, rows of displacements, their padded length."""
        down, across = (((cells - 1) * self.step + self.chip) // self.block for cells in (self.rows, self.columns))
        return down * across, self.size, -(-self.size // 4) * 4

    @property
    def correlations(self) -> int:
        """The number of correlations in the tile for one chip size."""
        return self.rows * self.columns * (2 * self.limit + 1) ** 2

    def halves(self) -> tuple["Tile", "Tile"]:
        """Cut across the longer side."""
        if self.rows >= self.columns:
            half = self.rows // 2
            return self._replace(rows=half), self._replace(top=self.top + half, rows=self.rows - half)
        half = self.columns // 2
        return self._replace(columns=half), self._replace(left=self.left + half, columns=self.columns - half)


def _products(pairs: Pairs, precise: bool) -> int:
    return len(POWERS) if precise or any(scene.invalid is not None for pair in pairs for scene in pair) else 1


def tiles(pairs: Pairs, search: Pass, budget: int) -> Iterator[Tile]:
    """Yield tiles that cover the wanted cells, each within so many bytes or of a single cell."""
    g, (_, ny, nx), line = pairs[0][0].geometry, search.wanted.shape, pairs[0][0].image.shape[1]
    windows = [(slice(0, ny), slice(0, nx), (0, 0), search.limit)]
    if search.centre is not None:
        windows = list(cut_into_tiles(search.centre, np.max(search.wanted, 0), search.limit, g.search, (ny, nx)))
    todo = [
        Tile(
            rows.start,
            columns.start,
            rows.stop - rows.start,
            columns.stop - columns.start,
            ny,
            nx,
            y - radius,
            x - radius,
            2 * radius + 1,
            search.limit,
            g.origin,
            g.step,
            g.chips[-1],
            g.block,
            line,
        )
        for rows, columns, (y, x), radius in windows
    ]
    per_sum = (8 if search.precise else 4) * _products(pairs, search.precise)
    while todo:
        tile = todo.pop()
        needed = per_sum * math.prod(tile.sums) + 8 * len(g.chips) * tile.correlations
        if needed > budget and tile.rows * tile.columns > 1:
            todo += tile.halves()
        else:
            yield tile


def _search_tile(
    scenes: Scenes, pairs: Pairs, tile: Tile, precise: bool, classes: tuple[Any, list[Any]], rules: Rules, judged: Any
) -> None:
    """Write into `judged` the peaks of the mean surface of the pairs, for all chip sizes."""
    device, chips, (asked, kinds), (blocks, _, pitch) = scenes.device, pairs[0][0].geometry.chips, classes, tile.sums
    products, form = _products(pairs, precise), "_precise" if precise else ""
    sums = device.empty((products, *tile.sums), np.float64 if precise else np.float32)
    needed, surfaces = (
        device.empty((blocks,), np.uint8),
        [device.empty((tile.correlations, 2), np.float32) for _ in chips],
    )
    for k, pair in enumerate(pairs):
        images = [scenes.image(scene) for scene in pair]
        for_each(device, "needed_sums", blocks, *tile, kinds[k], len(chips), needed)
        for_each(device, f"block_sums{form}", blocks * pitch // 4, *tile, *images, needed, sums, layers=products)
        for m, chip in enumerate(chips):
            for_each(
                device,
                f"correlate{form}",
                tile.correlations,
                *tile,
                sums,
                *(scenes.table(s, chip) for s in pair),
                kinds[k],
                asked,
                m,
                chip,
                int(rules.least[m]),
                k,
                surfaces[m],
            )
    limits = float(rules.min_correlation), float(rules.max_peak_ratio)
    for m, surface in enumerate(surfaces):
        device.launch("peaks", (tile.rows * tile.columns, 1, 1), WARP, (*tile, surface, asked, m, *limits, judged))


def _refine_cells(scenes: Scenes, fine: Fine, g: Geometry, rules: Rules, out: Any) -> None:
    """Refine the answers in place."""
    device, (_, ny, nx), widest = scenes.device, out.shape, g.chips[-1]
    plane, kept = (widest + 2) * (widest + 4), device.empty((ny, nx, CELL_FLOATS), np.float32)
    warps, room = (ny * nx, 0) if plane <= SHARED_FLOATS else (min(ny * nx, APART), plane)
    arguments = (
        scenes.gradients(fine[0]),
        scenes.coefficients(fine[1]),
        *map(scenes.integrate_mask, fine),
        *fine[0].image.shape,
        g.origin,
        g.step,
        widest,
        ny,
        nx,
        device.empty((max(1, warps * room),), np.float32),
        room,
        refine.MODES[rules.refine],
        out,
        kept,
    )

    def each_chip(kernel: str, margin: int) -> None:
        device.launch(kernel, (warps, 1, 1), WARP, (*arguments, margin), shared=4 * (plane - room))

    for_each(device, "accept_cells", ny * nx, len(g.chips), ny, nx, out, kept)
    each_chip("register_chips", rules.margin - refine.reach(widest, g.step))
    for_each(device, "strain", ny * nx, out, ny, nx, rules.margin, g.step, kept)
    each_chip("own_strain", rules.margin)
    each_chip("given_strain", rules.margin)

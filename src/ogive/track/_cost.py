"""The cost of a job of `track`, predicted without reading a pixel: its reads, and the memory of its largest block."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core._runtime.cores import MIN_PAIRS
from ..core.blocks import BlockCost
from ..cube._regions import pixels_read
from ..cube._window_reader import Blocks, read_bytes
from ..kernels import Kernel
from ..kernels._memory import Footprint
from ._block_matcher import BlockMatcher
from ._matching import find_last_uses, outputs
from ._on_card import matches_at_once
from ._search_range.limits import search_range
from ._tile_reader import measure_margin

_RELIEF_BYTES_PER_PIXEL = 20
"""Memory while the relief of one scene is estimated, beside a byte for each scene that shows it."""
_COPIES_WHILE_WRITING = 3.0
"""Memory while a block is written, in multiples of its outputs: the outputs themselves, the variables that `track`
makes of them, and one compressed variable."""


def estimate_cost(
    job: BlockMatcher, groups: Sequence[NDArray[np.int64]], velocity: xr.Dataset, chunk_bytes: int
) -> BlockCost:
    """Return the cost of a job. `groups` holds the scenes of each layer, and `velocity` is the job's lazy result.

    `chunk_bytes` is the size of the cube's largest Dask chunk, which is loaded whole even for a small window.
    """
    blocks = job.blocks
    is_archived = job.source is not None and job.source.is_archived(int(groups[0].flat[0]))
    widened = replace(blocks, halo=blocks.halo + measure_margin(job.relief, is_archived=is_archived))
    batch_sizes = blocks.chunks[0]
    n_batches = len(batch_sizes)
    if job.wanted is None:
        n_tiles = blocks.count // n_batches
        n_wanted_blocks = None
        pixels_per_scene = pixels_read(widened, 1)
    else:
        n_tiles = len(job.wanted)
        n_wanted_blocks = n_tiles * n_batches
        pixels_per_scene = sum(job.wanted.count_pixels(widened).values())
    # Each batch reads its scenes again.
    batch_scenes = [len(job.list_scenes(groups[blocks.rows(batch)])) for batch in range(n_batches)]
    # Idle threads take over parts of a batch.
    parts_per_tile = sum(max(1, (size - 1) // MIN_PAIRS) for size in batch_sizes)

    strips = job.ice is not None
    memory_bytes = memory(blocks, groups, job.kernel, strips=strips)
    if job.own_pixels:
        for coarse in set(job.own_pixels.values()):
            coarse_bytes = memory(coarse.scale_blocks(blocks), groups, coarse.kernel, strips=strips)
            memory_bytes = max(memory_bytes, coarse_bytes)

    window_pixels = math.prod(stop - start for start, stop in (widened.window(0, 0), widened.window(1, 0)))
    if job.relief is not None:
        memory_bytes += (len(job.relief.scenes) + _RELIEF_BYTES_PER_PIXEL) * window_pixels
    if job.source is None:  # Dask brings the windows of all scenes of a block before it begins
        memory_bytes += read_bytes(blocks.bands) * max(batch_scenes) * window_pixels + chunk_bytes

    return BlockCost(
        blocks=n_wanted_blocks,
        memory_bytes=memory_bytes,
        read_bytes=read_bytes(blocks.bands) * sum(batch_scenes) * pixels_per_scene,
        pairs=sum(len(group) for group in groups),
        scenes=_count_scenes(groups),
        amplification=pixels_per_scene / (blocks.cells[0] * blocks.cells[1] * blocks.step**2),
        details={
            "parts": n_tiles * parts_per_tile,
            "has_prior": job.prior is not None,
            **_describe_extreme_pairs(velocity, job.kernel),
        },
    )


def _count_scenes(groups: Sequence[NDArray[np.int64]]) -> int:
    return len(find_last_uses(groups))


def _describe_extreme_pairs(velocity: xr.Dataset, kernel: Kernel) -> dict[str, tuple[float, float]]:
    """Return baseline, velocity error and fastest measurable speed, each for the longest and the shortest pair.

    The keys are `days`, `precision` and `fastest`. An entry is left out if the dataset no longer has its variables.
    """
    if "date_dt" not in velocity or velocity["date_dt"].ndim != 1:  # a series has no pairs
        return {}
    by_pair = {"days": velocity["date_dt"].values}
    if "vx_error" in velocity and velocity["vx_error"].ndim == 1:  # `where` turns it into a lazy map
        by_pair["precision"] = velocity["vx_error"].values
    searched = search_range(velocity, kernel)
    if searched is not None:
        by_pair["fastest"] = searched.speeds
    longest = np.argmax(by_pair["days"])
    shortest = np.argmin(by_pair["days"])
    return {name: (float(values[longest]), float(values[shortest])) for name, values in by_pair.items()}


def memory(blocks: Blocks, groups: Sequence[NDArray[np.int64]], kernel: Kernel, *, strips: bool = False) -> int:
    """Return an upper bound of the memory of the largest block [bytes], by following `MatchJob` through its pairs.

    During the matching, it counts the prepared scenes that are needed again, the window being read, the kernel's
    temporaries and the outputs. Afterwards it counts the outputs, the variables that `track` makes of them, and their
    compressed copies.
    """
    cells = (min(blocks.tile, blocks.cells[0]), min(blocks.tile, blocks.cells[1]))
    window_pixels = (cells[0] * blocks.step + 2 * blocks.halo) * (cells[1] * blocks.step + 2 * blocks.halo)
    window_bytes = read_bytes(blocks.bands) * window_pixels
    cell_bytes = sum(np.dtype(dtype).itemsize for dtype in outputs(kernel).values())
    layer_bytes = cells[0] * cells[1] * cell_bytes
    # Not every kernel takes these two arguments.
    options: dict[str, int] = {}
    if blocks.bands > 1:
        options["bands"] = blocks.bands
    elif strips:
        options["strips"] = True
    stack_sizes = {len(group) for group in groups}
    footprints = {size: kernel.memory(cells, size, **options) for size in stack_sizes}
    peak = 0.0
    for batch in range(len(blocks.chunks[0])):
        batch_groups = groups[blocks.rows(batch)]
        while_writing = _COPIES_WHILE_WRITING * len(batch_groups) * layer_bytes
        if matches_at_once(kernel):
            while_matching = kernel.memory_beside_gpu(cells, _count_scenes(batch_groups), len(batch_groups))
        else:
            while_matching = _find_matching_peak(batch_groups, footprints, layer_bytes, window_bytes)
        peak = max(peak, while_matching, while_writing)
    return math.ceil(peak)


def _find_matching_peak(
    groups: Sequence[NDArray[np.int64]], footprints: Mapping[int, Footprint], layer_bytes: int, window_bytes: int
) -> float:
    """Return the most memory that one batch holds while it is matched [bytes]; `footprints` are by pairs per stack."""
    last_use = find_last_uses(groups)
    scene_bytes: dict[int, float] = {}
    used_as_image: set[tuple[int, int]] = set()  # (0 for image 1 or 1 for image 2, scene)
    peak = 0.0
    for k, group in enumerate(groups):
        footprint = footprints[len(group)]
        io_bytes = (k + 1) * layer_bytes + window_bytes
        # 1. New scenes are prepared, one after the other.
        for scene in set(group.ravel().tolist()) - set(scene_bytes):
            peak = max(peak, io_bytes + sum(scene_bytes.values()) + footprint.prepare)
            scene_bytes[scene] = footprint.scene
        peak = max(peak, io_bytes + sum(scene_bytes.values()) + footprint.match)
        # 2. The match adds to a scene what it needs as image 1 or image 2, the first time that it is used as such.
        for image, added_bytes in enumerate((footprint.first, footprint.second)):
            for scene in group[:, image].tolist():
                if (image, scene) not in used_as_image:
                    used_as_image.add((image, scene))
                    scene_bytes[scene] += added_bytes
        peak = max(peak, io_bytes + sum(scene_bytes.values()) + footprint.match - footprint.freed)
        # 3. Scenes that no later layer needs are freed.
        scene_bytes = {scene: size for scene, size in scene_bytes.items() if last_use[scene] > k}
    return peak

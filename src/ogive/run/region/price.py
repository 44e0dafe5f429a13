"""Estimate the work and the price of a region's unit. `benchmarks/regions/region.py` compares it with a real run."""

import math
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from scipy import ndimage

from ...cube._io.tile_cache import CACHE_TILE_PX
from ...kernels import Kernel, Multipass
from ...track import blocks as block_layer
from ...track._wanted import WantedCells
from ._units import Unit


@dataclass(frozen=True)
class Rates:
    """The constants of the cost estimate: computing times, file sizes, and list prices of a large cloud.

    Times are for one core of an AMD EPYC with the default kernel.
    """

    seconds_per_pixel: float = 2.5e-8
    """The time for each pair and each pixel of the windows that its blocks read."""
    seconds_per_searched_cell: float = 1.3e-5
    """The time for each pair and each searched cell, that is, within `SEARCHED_CELLS` of a cell to be matched."""
    seconds_per_cell: float = 4.2e-5
    """The time for each pair and matched cell: refining, writing, registering, filtering and inverting."""
    fetched_bytes_per_pixel: float = 1.7
    """The download for each pixel: a compressed band, 200 MB for a Sentinel-2 tile, and its cloud mask."""
    stored_bytes_per_cell: float = 30.0
    """The stored size for each pair and matched cell, after compression."""
    core_hour_eur: float = 0.04
    million_reads_eur: float = 0.4
    million_writes_eur: float = 5.0
    terabyte_month_eur: float = 22.0
    seconds_per_strip_cell: float = 6e-5
    """The time for each pair and matched cell to find and match margins, on glaciers as ragged as those of the Alps."""


RATES = Rates()
MATCHING_FRACTION = 0.8
"""The part of a run's time that goes to matching."""
SEARCHED_CELLS = 44
"""The farthest that `Multipass` searches around a wanted cell, in cells of its default size. By default only the
coarse search goes beyond two cells, so the price of scattered ice is on the high side."""
_WRITES_PER_BLOCK = 16
"""Number of objects that are written for a block of matches."""
_READS_PER_BLOCK = 40
"""Number of requests with which the later steps read a block of matches back."""
_HEADER_READS = 3
"""Number of requests for the header of an image."""


class Work(NamedTuple):
    """The estimated work, data volume and price of matching a unit and adding it to the mosaic."""

    blocks: int
    """The number of blocks that are matched."""
    tile_blocks: int
    """The number of blocks of the whole tile, which a run without outlines would match."""
    read_gb: float
    """The compressed size of what is read from the archive."""
    stored_gb: float
    """The size of the store of matches."""
    core_hours: float
    """The time on one core."""
    price_eur: float
    """The price of cores and requests in the archive's cloud region, without storage."""
    memory_gb: float
    """The memory of one block."""


def estimate_work(unit: Unit, cube: xr.Dataset, pairs: pd.DataFrame, kernel: Kernel, rates: Rates = RATES) -> Work:
    """Count the blocks and bytes of a unit's pairs, and estimate their time and price."""
    wanted = unit.unpack_wanted_cells()
    blocks = block_layer.plan(cube, len(pairs), kernel, batch=block_layer.BATCH)
    tiles = WantedCells(wanted, blocks)
    crops = [tiles.crop(blocks, *tile) for tile in tiles]

    # 1. The time, from the pixels and cells of one pair.
    n_pixels = sum(crop.pixels for crop in crops)
    n_wanted = int(wanted.sum())
    n_searched = 0
    reach = SEARCHED_CELLS * max(1, Multipass.step // unit.step)
    for tile in tiles:
        padded = np.pad(tiles.cells(*tile), reach)
        within_reach = ndimage.maximum_filter(padded, 2 * reach + 1)
        n_searched += min(int(within_reach.sum()), wanted.size)
    seconds_per_cell = rates.seconds_per_cell
    if unit.strips:
        seconds_per_cell += rates.seconds_per_strip_cell
    seconds_per_pair = (
        rates.seconds_per_pixel * n_pixels + rates.seconds_per_searched_cell * n_searched + seconds_per_cell * n_wanted
    )
    core_hours = len(pairs) * seconds_per_pair / 3600

    # 2. The requests. Image and mask each need the header, and one request for each row of tiles in a window.
    scenes, scene_indices = np.unique(pairs[["i1", "i2"]], return_inverse=True)
    n_blocks = len(tiles) * len(blocks.chunks[0])
    tile_rows = [math.ceil(np.ptp(crop.window(0, 0)) / CACHE_TILE_PX) for crop in crops]
    reads_per_scene = 2 * sum(_HEADER_READS + n_rows for n_rows in tile_rows)
    n_reads = scenes.size * reads_per_scene + _READS_PER_BLOCK * n_blocks
    n_writes = _WRITES_PER_BLOCK * n_blocks
    requests_eur = (n_reads * rates.million_reads_eur + n_writes * rates.million_writes_eur) / 1e6

    single_pair_groups = list(scene_indices.reshape(-1, 1, 2))
    return Work(
        blocks=n_blocks,
        tile_blocks=blocks.count,
        read_gb=scenes.size * n_pixels * rates.fetched_bytes_per_pixel / 1e9,
        stored_gb=len(pairs) * n_wanted * rates.stored_bytes_per_cell / 1e9,
        core_hours=core_hours,
        price_eur=float(core_hours * rates.core_hour_eur + requests_eur),
        memory_gb=block_layer.memory(blocks, single_pair_groups, kernel) / 1e9,
    )

"""How a run groups its pairs. Each block reads and prepares its own scenes, so its pairs should share many."""

import math

import numpy as np
import pandas as pd
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components

from ._dataset import compute_mid_dates
from ._overpasses import number_overpasses
from ._partners import Positions
from .blocks import BATCH, Blocks

_MIN_SAVED_SHARE = 0.2
_MIN_SAVED_SCENES = 50
"""The order of time lets xarray slice the matches, so it is given up only to save this many preparations, and that
share of them."""
_MAX_ENLARGEMENT = 4
_MIN_BLOCKS = 4
"""Batches grow only while so many blocks remain, for the workers of a cluster."""


def order_for_blocks(scenes: pd.DataFrame, pairs: pd.DataFrame) -> Positions:
    """Return the rows of a table of pairs in order of `mid_date`, or orbit by orbit if blocks then need fewer scenes.

    In both orders, the tiles of the same two overpasses follow each other alike. So the results are the same.
    """
    pair_scenes = pairs[["i1", "i2"]].to_numpy()
    in_time = np.argsort(compute_mid_dates(pairs), kind="stable")

    # The overpasses that pairs connect are usually one orbit.
    overpass = number_overpasses(scenes)
    first, second = overpass[pair_scenes[in_time].T]
    links = coo_array((np.ones(len(pairs)), (first, second)), shape=(len(scenes), len(scenes)))
    _, network = connected_components(links, directed=False)
    start = scenes["datetime"].groupby(overpass).min().to_numpy("datetime64[ns]")
    by_orbit = in_time[np.lexsort([start[first], network[first]])]

    needed_in_time = _count_preparations(pair_scenes[in_time])
    saved = needed_in_time - _count_preparations(pair_scenes[by_orbit])
    return by_orbit if saved >= max(_MIN_SAVED_SHARE * needed_in_time, _MIN_SAVED_SCENES) else in_time


def fit_batch(blocks: Blocks) -> int:
    """Return a larger batch for a grid that fills a part of one tile. A block holds no more vectors than a full one.

    Examples
    --------
    >>> sizes = [(100, 100), (100, 400), (50, 4000), (200, 4000)]
    >>> [fit_batch(Blocks((side, side), pairs, tile=192, batch=32, step=8, halo=648)) for side, pairs in sizes]
    [32, 96, 128, 32]
    """
    by_memory = blocks.tile**2 // math.prod(blocks.cells)
    by_workers = blocks.pairs // (_MIN_BLOCKS * blocks.batch)
    return blocks.batch * max(1, min(by_memory, by_workers, _MAX_ENLARGEMENT))


def _count_preparations(pair_scenes: Positions) -> int:
    """Count the scenes of each block, and add them up; `pair_scenes` has a row for each pair."""
    return sum(np.unique(pair_scenes[start : start + BATCH]).size for start in range(0, len(pair_scenes), BATCH))

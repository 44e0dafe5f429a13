"""The order in which a run matches its pairs. Each block reads and prepares its own scenes, so it should need few."""

import numpy as np
import pandas as pd
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components

from ._dataset import compute_mid_dates
from ._overpasses import number_overpasses
from ._partners import Positions
from .blocks import BATCH

_MIN_SAVED_SHARE = 0.2
_MIN_SAVED_SCENES = 50
"""The order of time lets xarray slice the matches, so it is given up only to save this many preparations, and that
share of them."""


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


def _count_preparations(pair_scenes: Positions) -> int:
    """Count the scenes of each block, and add them up; `pair_scenes` has a row for each pair."""
    return sum(np.unique(pair_scenes[start : start + BATCH]).size for start in range(0, len(pair_scenes), BATCH))

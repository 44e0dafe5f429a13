"""Avoid pairs whose images were orthorectified differently, unless that would leave a gap in time.

The geometry of a scene is the way in which its provider has placed it on the map: the elevation model of Sentinel-2, or
the collection of Landsat. Ice appears to jump between two geometries. A pair of two geometries is called mixed.
"""

from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ..core._runtime.words import format_count
from ..core.grid import YEAR_DAYS
from ..errors import join_names
from ..scenes.sensors._geometry import COLLECTIONS, COPERNICUS_DEM, JUMP_M, is_mixed, name_geometry
from ._orbits import count_days

_MAX_GAP_DAYS = 30.0
"""Length of a gap in time from which mixed pairs of any baseline bridge it: it would empty a window of a series."""
_MAX_SHORT_DAYS = 100.5
"""The longest baseline of a short pair. Longer pairs cannot replace short ones: fast ice does not outlast them."""


def name_geometries(scenes: pd.DataFrame) -> NDArray[np.object_]:
    """Return the geometry (Sentinel-2's elevation model, or Landsat's collection) of each row of a scene table."""
    columns = (scenes[name].to_numpy() for name in ("id", "sensor", "processing_baseline", "datetime"))
    return np.array(list(map(name_geometry, *columns)), object)


def find_mixed(pairs: pd.DataFrame, scenes: pd.DataFrame) -> NDArray[np.bool_]:
    """Return which pairs have two geometries. Their `i1` and `i2` are rows of the table `scenes`."""
    geometries = name_geometries(scenes)
    return is_mixed(geometries[pairs["i1"].to_numpy()], geometries[pairs["i2"].to_numpy()])


def drop_needless(pairs: pd.DataFrame, scenes: pd.DataFrame) -> pd.DataFrame:
    """Drop the pairs that mix two geometries and bridge no gap in time, and renumber the rest.

    A gap is a time that no pair of one geometry covers, on the same track and tile. For a short mixed pair, only short
    pairs count as cover.
    """
    mixed = find_mixed(pairs, scenes)
    if not mixed.any():
        return pairs
    spans = count_days(pairs[["t1", "t2"]])
    kept = ~mixed
    days = spans[:, 1] - spans[:, 0]
    scene_places = scenes.groupby(["track", "tile"], dropna=False).ngroup().to_numpy()
    places = scene_places[pairs["i1"]]
    for place in np.unique(places[mixed]):
        # The second round decides again on the short pairs.
        for longest in (np.inf, _MAX_SHORT_DAYS):
            compared = (places == place) & (days <= longest)
            tested = compared & mixed
            gap_days = _count_uncovered(spans[tested], spans[compared & ~mixed])
            # In whole days, so that seconds decide nothing.
            kept[tested] = gap_days.round() >= np.minimum(_MAX_GAP_DAYS, days[tested].round())
    return pairs[kept].reset_index(drop=True).assign(pair_id=np.arange(kept.sum(), dtype=np.int64))


def _count_uncovered(spans: NDArray[np.float64], others: NDArray[np.float64]) -> NDArray[np.float64]:
    """Count the days of each time span that none of the `others` covers; each row is a start and an end [days]."""
    # All starts and ends cut the time into intervals. One is a gap if as many others have ended as begun before it.
    edges = np.union1d(spans, others)
    n_begun = np.searchsorted(np.sort(others[:, 0]), edges[:-1], "right")
    n_ended = np.searchsorted(np.sort(others[:, 1]), edges[:-1], "right")
    gap_days = np.where(n_begun == n_ended, np.diff(edges), 0.0)
    gap_days_before_edge = np.concatenate([[0.0], np.cumsum(gap_days)])
    before_start, before_end = gap_days_before_edge[np.searchsorted(edges, spans)].T
    return np.asarray(before_end - before_start)


def describe_mixed(geometries: NDArray[Any], ids: NDArray[Any], days: NDArray[np.floating]) -> str:
    """Return the warning about pairs that mix two elevation models or collections; "" if there are none.

    `geometries` and `ids` are those of image 1 and image 2, each (2, pairs). `days` holds the baselines.
    """
    mixed = is_mixed(geometries[0], geometries[1])
    if not mixed.any():
        return ""
    is_current = np.isin(geometries, (COPERNICUS_DEM, COLLECTIONS[-1]))
    outdated = ids[mixed & ~is_current]
    return (
        f"{mixed.sum()} of {format_count(mixed.size, 'pair mixes', 'pairs mix')} processing baselines or collections: "
        f"{' and '.join(np.unique(geometries[:, mixed]))}. Ice may jump between their elevation models, and stable "
        f"ground does not show it. Corrected pairs and series allow for {JUMP_M:.0f} m in their errors, or "
        f"{JUMP_M * YEAR_DAYS / days[mixed].min():.0f} m/yr in the shortest of these pairs. "
        f"Fix: get the reprocessed products of {join_names(sorted(set(map(str, outdated))))}"
    )

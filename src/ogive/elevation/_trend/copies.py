"""Find DEMs that are in a stack twice, such as before and after an alignment by another program.

A copy has the errors of its original, so the two must not confirm each other.
"""

from collections.abc import Mapping
from itertools import combinations

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...core._statistics import nmad
from .noise import read_sample

_LAG_PX = 4
"""Differences over this distance keep the noise of a DEM, but neither an offset nor the change of the ice."""
_MAX_SCATTER = 0.4
"""Against the DEMs of other days, the scatter between two DEMs is 0 for a copy, 0.3 for a resampled one, and else 1."""
_MIN_COVER = 0.95
"""A copy lies within its original, except for the edge that resampling moves."""
_MIN_PIXELS = 100


def find_copies(maps: Mapping[str, xr.Variable], times: NDArray[np.datetime64]) -> dict[int, int]:
    """Return the position of each copy with that of its original. Pixels are read only if DEMs share a day."""
    days = times.astype("M8[D]")
    pairs = [pair for pair in combinations(range(len(days)), 2) if days[pair[0]] == days[pair[1]]]
    if not pairs or not (sample := read_sample({"elevation": maps["elevation"]})):
        return {}
    steps = np.hstack([(window[:, _LAG_PX:] - window[:, :-_LAG_PX]).reshape(len(days), -1) for window, _ in sample])
    counts = np.isfinite(steps).sum(axis=1)
    copies: dict[int, int] = {}
    for pair in pairs:
        original, copy = sorted(pair, key=lambda k: -counts[k])
        between = steps[copy] - steps[original]
        if original in copies or np.isfinite(between).sum() < max(_MIN_COVER * counts[copy], _MIN_PIXELS):
            continue
        others = (steps[k] - steps[original] for k in np.flatnonzero(days != days[copy]))
        scatters = [nmad(other[np.isfinite(other)]) for other in others if np.isfinite(other).sum() >= _MIN_PIXELS]
        if nmad(between[np.isfinite(between)]) <= _MAX_SCATTER * min(scatters, default=0.0):
            copies[copy] = original
    return copies

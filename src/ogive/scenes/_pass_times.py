"""The orbits of a satellite's scenes, from the times at which it passed.

A fleet flies the same orbit again after its cycle of whole days, at the same time of day. So the scenes of one orbit
have the same time within the cycle, also where that is near midnight UTC.
"""

from itertools import combinations

import numpy as np
from numpy.typing import NDArray

DAY_S = 86_400
_MAX_DRIFT_S = 25 * 60
"""The largest gap between the times of one orbit. Within the cycle, passes of Sentinel-2 and Landsat are 50 minutes
apart. Landsat 7 has drifted by more, but in small steps."""
_SAME_CLOCK_S = 60
"""The spread of the times of day of an orbit that is held steady."""
_OTHER_CLOCK_S = 3 * 60
"""The times of day of neighbouring orbits differ by twice this or more."""


def group_passes(seconds: NDArray[np.float64], cycle_days: int) -> list[NDArray[np.intp]]:
    """Return the positions of the scenes of each orbit, from their times [s since 1970].

    Examples
    --------
    >>> days = np.array([0.999, 6.001, 3.992, 13.992])
    >>> [orbit.tolist() for orbit in group_passes(days * DAY_S, 5)]
    [[0, 1], [2, 3]]
    """
    cycle = cycle_days * DAY_S
    order = np.argsort(seconds % cycle, kind="stable")
    phases = seconds[order] % cycle
    starts = np.flatnonzero(np.diff(phases, prepend=phases[-1] - cycle) > _MAX_DRIFT_S)
    if not starts.size:
        return [order]
    orbits: list[NDArray[np.intp]] = []
    for group in np.split(np.roll(order, -starts[0]), starts[1:] - starts[0]):
        # Since 2025, Sentinel-2A flies the orbits of its fleet on other days, at their usual times.
        for k, orbit in enumerate(orbits):
            joined = np.concatenate([orbit, group])
            if min(orbit.size, group.size) > 1 and np.ptp(_compare_clocks(seconds[joined])) < _SAME_CLOCK_S:
                orbits[k] = joined
                break
        else:
            orbits.append(group)
    return orbits


def do_recur(seconds: NDArray[np.float64], orbits: list[NDArray[np.intp]]) -> bool:
    """Test whether half the passes repeat an earlier one. The times at which images were processed do not."""
    n_repeats = sum(np.count_nonzero(np.diff(np.sort(seconds[orbit])) > DAY_S) for orbit in orbits)
    return bool(n_repeats >= max(2, len(orbits)))


def have_own_clocks(seconds: NDArray[np.float64], orbits: list[NDArray[np.intp]]) -> bool:
    """Test whether each group has a time of day of its own. Daily pictures at about one time do not."""
    clocks = [np.median(_compare_clocks(seconds)[orbit]) for orbit in orbits]
    return all(abs(first - second) > _OTHER_CLOCK_S for first, second in combinations(clocks, 2))


def _compare_clocks(seconds: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return by how much each time of day is later than the first, within half a day [s]."""
    return np.asarray((seconds - seconds[0] + DAY_S / 2) % DAY_S - DAY_S / 2)

"""The orbits of a satellite's scenes, from the times at which it passed.

A fleet flies the same orbit again after its cycle of whole days, at the same time of day. So the scenes of one orbit
have the same time within the cycle, also where that is near midnight UTC.

An extra satellite, as Sentinel-2A is since March 2025, flies each orbit some days after its fleet. On such a day
another satellite flies the neighbouring orbit, ten minutes earlier. Only the time of day tells the two apart.
"""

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
_MAX_STEP_S = 4 * 60
"""The most by which the time of day of an orbit changes within `_STEP_DAYS`. Some archives date a scene by the start
of its strip, which follows the sun: in the course of a year, that time nearly reaches the neighbouring orbit's."""
_STEP_DAYS = 30


def group_passes(seconds: NDArray[np.float64], cycle_days: int) -> NDArray[np.intp]:
    """Number the orbit of each scene, from its time [s since 1970].

    Examples
    --------
    >>> group_passes(np.array([0.999, 6.001, 3.992, 13.992]) * DAY_S, 5).tolist()
    [0, 0, 1, 1]
    """
    cycle = cycle_days * DAY_S
    order = np.argsort(seconds % cycle, kind="stable")
    phases = seconds[order] % cycle
    is_start = np.diff(phases, prepend=phases[-1] - cycle) > _MAX_DRIFT_S
    orbits = np.empty(seconds.size, np.intp)
    # The scenes before the first start continue the last group.
    orbits[order] = (np.cumsum(is_start) - 1) % max(1, is_start.sum())
    return orbits


def regroup_by_clock(
    seconds: NDArray[np.float64], orbits: NDArray[np.intp], since: float, days_behind: int, cycle_days: int
) -> NDArray[np.intp]:
    """Number the orbits anew, where an extra satellite has flown them `days_behind` its fleet `since` some time.

    Examples
    --------
    >>> seconds = np.array([0, 2, 2, 7]) * DAY_S + np.array([600.0, 600, 0, 0])
    >>> regroup_by_clock(seconds, group_passes(seconds, 5), 0, 2, 5).tolist()
    [2, 2, 4, 4]
    """
    is_late = seconds >= since
    numbers = np.where(is_late, orbits.max() + 1 + np.arange(seconds.size), orbits)
    for k in np.flatnonzero(is_late):
        days, clocks = _split_days(seconds[k] - seconds)
        tolerance = np.where(np.abs(days) <= _STEP_DAYS, _MAX_STEP_S, _SAME_CLOCK_S)
        is_repeat = (days % cycle_days == 0) & (np.abs(clocks) < tolerance)
        is_followed = (days % cycle_days == days_behind) & (np.abs(clocks) < _SAME_CLOCK_S)
        joined = numbers[is_repeat | is_followed]
        numbers[np.isin(numbers, joined)] = joined.min()
    return numbers


def do_recur(seconds: NDArray[np.float64], orbits: NDArray[np.intp]) -> bool:
    """Test whether passes repeat, once for every two orbits. The times at which images were processed hardly do."""
    numbers = np.unique(orbits)
    n_repeats = sum(np.count_nonzero(np.diff(np.sort(seconds[orbits == n])) > DAY_S) for n in numbers)
    return bool(n_repeats >= max(2, numbers.size / 2))


def count_days_per_clock(seconds: NDArray[np.float64], orbits: NDArray[np.intp], cycle_days: int) -> int:
    """Count the most days of the cycle that share a time of day. Daily pictures at about one time have all."""
    days, clocks = _split_days(seconds - seconds[0])
    _, groups = np.unique(np.stack([orbits, days % cycle_days]), axis=1, return_inverse=True)
    members = [groups.ravel() == group for group in range(groups.max() + 1)]
    usual_clocks = np.array([np.median(clocks[member]) for member in members])
    phases = np.array([days[member][0] % cycle_days for member in members])
    return max(np.unique(phases[np.abs(usual_clocks - clock) <= _OTHER_CLOCK_S]).size for clock in usual_clocks)


def _split_days(spans: NDArray[np.float64]) -> tuple[NDArray[np.int64], NDArray[np.float64]]:
    """Split spans of time into whole days and a rest of at most half a day [s]."""
    days = np.round(spans / DAY_S).astype(np.int64)
    return days, spans - days * DAY_S

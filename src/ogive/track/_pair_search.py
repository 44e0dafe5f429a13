"""Find the pairs of scenes that follow `PairRules`, and count the pairs that each rule removes.

No step lists all combinations of scenes. Rules that ask two scenes to share something sort them into groups, and
`Partners` finds those of a group that are the right time apart. Only these pairs are tested against the other rules.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from .. import limits
from ._overpasses import SceneCoverage
from ._partners import (
    NS_PER_SECOND,
    PairPositions,
    PairTest,
    Partners,
    Positions,
    join_pairs,
    limit_per_scene,
    take_shortest,
)
from ._rules import ANY_BASELINE_DAYS, TOLERANCE_DAYS, Days, PairRules, find_season_years

_SECONDS_PER_DAY = 86400
_NO_GROUP = -1
"""The group number that tells `Partners` to pair a scene with no other."""


class FoundPairs(NamedTuple):
    """The pairs that follow the rules, ordered by the dates of their scenes."""

    first: Positions
    """Row of each pair's image 1 in the table of scenes."""
    second: Positions
    """Row of each pair's image 2."""
    removed: dict[str, int]
    """Number of pairs that fail each rule, by the rule's name in the report. A pair can count for several rules."""


class _Grouping(NamedTuple):
    """The scenes, sorted into groups by the rules that hold for any baseline."""

    partners: Partners
    removed: dict[str, int]
    """Number of possible pairs that fail each rule of the grouping, or the rule `days`, by the rule's name."""


class _PairFilter:
    """A test of pairs by baseline, sun angle, overpass and overlap. Each call adds its failures to `removed`."""

    def __init__(self, scenes: pd.DataFrame, rules: PairRules, coverage: SceneCoverage | None) -> None:
        self._times = scenes["datetime"].to_numpy()
        self._rules = rules
        self._failures: dict[str, PairTest] = {}
        max_angle = rules.max_sun_difference
        if max_angle is not None:
            sun = _stack_sun_angles(scenes)
            self._failures["max_sun_difference"] = lambda i, j: _angle_between(sun[i], sun[j]) > max_angle
        if coverage is not None:
            self._failures["lying within one overpass"] = coverage.is_simultaneous
            self._failures["having no common ground"] = coverage.is_disjoint
        self.removed = dict.fromkeys(self._failures, 0)

    def __call__(self, i: Positions, j: Positions) -> NDArray[np.bool_]:
        """Return which pairs pass. A pair is counted for the first rule that it fails, unless that is `days`."""
        seconds = pd.TimedeltaIndex(self._times[j] - self._times[i]).total_seconds().to_numpy()
        passed = _is_in_range(seconds / _SECONDS_PER_DAY, self._rules)
        for rule, fails in self._failures.items():
            remaining = np.flatnonzero(passed)
            failed = remaining[fails(i[remaining], j[remaining])]
            self.removed[rule] += failed.size
            passed[failed] = False
        return passed


def find_pairs(scenes: pd.DataFrame, rules: PairRules, coverage: SceneCoverage | None) -> FoundPairs:
    """Find the pairs that follow the rules.

    Parameters
    ----------
    scenes : pd.DataFrame
        The rows of `pairing_table` that may take part, in time order.
    rules : PairRules
        With months as their season, not "summer".
    coverage : SceneCoverage or None
        Footprints and overpasses of these scenes; None ignores both.
    """
    grouping = _group_scenes(scenes, rules)
    partners = grouping.partners
    pair_filter = _PairFilter(scenes, rules, coverage)
    ranges = _convert_ranges_to_seconds(rules)
    # By id, not by position, where dates are equal: the result must not depend on the order of the input.
    id_ranks, _ = pd.factorize(scenes["id"], sort=True)
    n_redundant = 0
    is_tiled = coverage is not None and coverage.is_tiled
    if rules.max_per_scene is not None and not is_tiled:
        # No pair can be redundant, so the limit applies at once, and most pairs are never listed.
        i, j = limit_per_scene(partners, ranges, rules.max_per_scene, id_ranks, pair_filter)
        limits.PAIRS.check(i.size, "pairs")
    else:
        i, j = _list_passing_pairs(partners, ranges, pair_filter)
        if coverage is not None:
            is_redundant = coverage.is_redundant(i, j)
            n_redundant = int(is_redundant.sum())
            i = i[~is_redundant]
            j = j[~is_redundant]
        if rules.max_per_scene is not None:
            pair_counts = [0] * len(scenes)
            i, j = take_shortest(i, j, partners.times, id_ranks, pair_counts, rules.max_per_scene)
    removed = grouping.removed | pair_filter.removed
    removed["repeating the ground of another tile"] = n_redundant
    order = np.lexsort([j, i, id_ranks[j], id_ranks[i], partners.times[j], partners.times[i]])
    return FoundPairs(i[order], j[order], removed)


def measure_sun_difference(first: pd.DataFrame, second: pd.DataFrame) -> NDArray[np.float64]:
    """Return the angle between the directions to the sun of two tables of scenes, row by row [degrees]."""
    return _angle_between(_stack_sun_angles(first), _stack_sun_angles(second))


def _list_passing_pairs(partners: Partners, ranges: list[tuple[int, int]], passes: PairTest) -> PairPositions:
    """List the pairs in these ranges of baselines [s] that pass a test; raise as soon as there are too many."""
    batches = []
    n_pairs = 0
    for low, high in ranges:
        for batch in partners.between(low, high):
            passing = batch.select(passes)
            batches.append(passing)
            n_pairs += passing.first.size
            limits.PAIRS.check(n_pairs, "pairs")
    return join_pairs(batches)


def _group_scenes(scenes: pd.DataFrame, rules: PairRules) -> _Grouping:
    """Group the scenes that may be paired at any baseline, and count how many of all pairs each rule removes."""
    has_date = scenes["datetime"].notna().to_numpy()
    times = scenes["datetime"].to_numpy().astype("datetime64[ns]").astype(np.int64)
    sorted_times = np.sort(times[has_date])
    # Undated scenes are in no group, so any time will do that does not widen the span of the others.
    placeholder = sorted_times[0] if sorted_times.size else 0
    times = np.where(has_date, times, placeholder)
    groups = np.where(has_date, 0, _NO_GROUP)
    n_pairs = _count_pairs([len(scenes)])
    passed = {"days": sum(_count_pairs_within(sorted_times, low, high) for low, high in _merge_ranges(rules))}

    # 1. Both scenes must have the same value in a column.
    shared_columns = {}
    if rules.same_sensor:
        shared_columns["same_sensor"] = "instrument"
    if rules.same_orbit:
        shared_columns["same_orbit"] = "relative_orbit"
    shared_columns["orbit or polarisation of a radar"] = "view"
    for rule, column in shared_columns.items():
        codes, _ = pd.factorize(scenes[column])
        if column == "relative_orbit":  # two unknown orbits are not the same orbit
            codes = np.where((scenes[column] == "").to_numpy(bool), _NO_GROUP, codes)
        passed[rule] = _count_pairs(np.bincount(codes[codes >= 0]))
        groups = _split_groups(groups, codes)

    # 2. With `years_apart`, split each group by year, and pair each year with the one so many years later.
    partner_groups = groups
    if rules.years_apart is not None:
        years = find_season_years(scenes["datetime"], rules).to_numpy()
        year_index = np.where(has_date, years - np.nanmin(years, initial=9999), 0).astype(np.int64)
        n_years = int(year_index.max(initial=0)) + 1
        scenes_per_year = np.bincount(year_index[has_date], minlength=n_years)
        passed["years_apart"] = _count_pairs_years_apart(scenes_per_year, rules.years_apart)
        partner_year = year_index + rules.years_apart
        has_partner_year = (groups >= 0) & (partner_year >= 0) & (partner_year < n_years)
        partner_groups = np.where(has_partner_year, groups * n_years + partner_year, _NO_GROUP)
        groups = np.where(groups >= 0, groups * n_years + year_index, _NO_GROUP)

    # 3. One of the two scenes must be the reference.
    is_reference = None
    if rules.reference is not None:
        is_reference = (scenes["id"] == rules.reference).to_numpy(bool)
        n_others = int((~is_reference).sum())
        passed["reference"] = n_pairs - _count_pairs([n_others])

    removed = {rule: n_pairs - count for rule, count in passed.items()}
    return _Grouping(Partners(times, groups, partner_groups, is_reference), removed)


def _split_groups(groups: Positions, codes: Positions) -> Positions:
    """Split groups so that the scenes of each also share their code. A negative code leaves a scene in no group."""
    in_group = (groups >= 0) & (codes >= 0)
    n_codes = int(codes.max(initial=0)) + 1
    combined = np.where(in_group, groups * n_codes + codes, _NO_GROUP)
    _, renumbered = np.unique(combined, return_inverse=True)  # keeps the numbers small
    return np.where(in_group, renumbered, _NO_GROUP)


def _count_pairs(group_sizes: Sequence[int] | Positions) -> int:
    """Count the pairs within groups of these numbers of scenes."""
    sizes = np.asarray(group_sizes, np.int64)
    return int((sizes * (sizes - 1) // 2).sum())


def _count_pairs_years_apart(scenes_per_year: Positions, years_apart: int) -> int:
    """Count the pairs whose second scene is `years_apart` years after the first."""
    if years_apart == 0:
        return _count_pairs(scenes_per_year)
    if not 0 < years_apart < len(scenes_per_year):
        return 0
    return int((scenes_per_year[:-years_apart] * scenes_per_year[years_apart:]).sum())


def _count_pairs_within(times: Positions, low: float, high: float) -> int:
    """Count the pairs of sorted times [ns] that are `low` to `high` days apart."""
    day_ns = _SECONDS_PER_DAY * NS_PER_SECOND
    extent_ns = int(np.ptp(times)) if times.size else 0
    max_ns = math.floor(min(high * day_ns, extent_ns))
    min_ns = max(1, math.ceil(min(low * day_ns, extent_ns + 1)))
    ends = np.searchsorted(times, times + max_ns, "right")
    begins = np.searchsorted(times, times + min_ns, "left")
    return int(np.maximum(ends - begins, 0).sum())


def _merge_ranges(rules: PairRules) -> list[Days]:
    """Return the ranges of days widened by the tolerance, sorted, and merged where they touch."""
    widened = [(low - TOLERANCE_DAYS, high + TOLERANCE_DAYS) for low, high in rules.ranges()]
    merged: list[Days] = []
    for low, high in sorted(widened):
        if merged and low <= merged[-1][1]:
            previous_low, previous_high = merged.pop()
            merged.append((previous_low, max(high, previous_high)))
        else:
            merged.append((low, high))
    return merged


def _convert_ranges_to_seconds(rules: PairRules) -> list[tuple[int, int]]:
    """Return the merged ranges in integer seconds, slightly widened but still disjoint."""
    ranges = []
    end = 0
    for low, high in _merge_ranges(rules):
        begin = max(end, int(low * _SECONDS_PER_DAY) - 1)
        end = max(begin, int(min(high, ANY_BASELINE_DAYS) * _SECONDS_PER_DAY) + 2)
        ranges.append((begin, end))
    return ranges


def _is_in_range(days: NDArray[np.float64], rules: PairRules) -> NDArray[np.bool_]:
    """Return which baselines [days] are in one of the ranges."""
    inside = np.zeros(days.shape, bool)
    for low, high in rules.ranges():
        inside |= (days >= low - TOLERANCE_DAYS) & (days <= high + TOLERANCE_DAYS) & (days > 0)
    return inside


def _stack_sun_angles(scenes: pd.DataFrame) -> NDArray[np.float64]:
    """Return a row of the sun's azimuth and elevation for each scene [degrees]."""
    return np.stack([scenes["sun_azimuth"].to_numpy(), scenes["sun_elevation"].to_numpy()]).T


def _angle_between(first: NDArray[np.float64], second: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the angle between directions to the sun, given as rows of azimuth and elevation [degrees]."""
    azimuth1, elevation1 = np.radians(first).T
    azimuth2, elevation2 = np.radians(second).T
    vertical = np.sin(elevation1) * np.sin(elevation2)
    horizontal = np.cos(elevation1) * np.cos(elevation2) * np.cos(azimuth1 - azimuth2)
    return np.asarray(np.degrees(np.arccos(np.clip(vertical + horizontal, -1, 1))))

"""Pairs on a ladder of baselines: each scene gets a few later partners in every range.

The number of pairs within a range of days grows with the square of the number of scenes, and most are redundant. A
ladder has short and long baselines for every date with a fixed number of pairs for each scene.
"""

import logging
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import ArrayLike, NDArray

from ..core._inputs.arguments import accepts_text
from ..core._runtime.words import format_count
from ..core.grid import YEAR_DAYS
from ..errors import PairError, ParameterError
from . import _orbits as orbits
from ._common_ground import Bounds, CommonGround
from ._geometries import drop_needless, find_mixed, name_geometries
from ._rules import ANNUAL_DAYS
from ._scenes import SceneCollection, Scenes, collect_scenes, warn_of_pairs
from .pairs import (
    ANY_BASELINE_DAYS,
    TOLERANCE_DAYS,
    PairRules,
    log_unpaired,
    pairing_table,
    pairs_every_tile,
    select_pairs,
)

log = logging.getLogger("ogive")


class BaselineRange(NamedTuple):
    """One rung of a ladder: a range of baselines, and the number of pairs that each scene begins in it."""

    shortest: float
    """Shortest baseline [days]."""
    longest: float
    """Longest baseline [days]."""
    partners: int
    """Number of later scenes that each scene is paired with."""

    def contains(self, pairs: pd.DataFrame) -> "pd.Series[bool]":
        """Return which pairs have a baseline in this range, counted in whole days."""
        return pairs["date_dt"].between(self.shortest - TOLERANCE_DAYS, self.longest + TOLERANCE_DAYS, inclusive="left")


DAILY = BaselineRange(1, 4, 2)
"""Baselines of 1 to 4 days, for ice that moves many pixels a day."""
SHORT = (BaselineRange(5, 12, 2), BaselineRange(13, 25, 2), BaselineRange(26, 50, 2), BaselineRange(51, 100, 2))
"""Baselines of 5 to 100 days in ranges that double; two partners each, so that one cloudy scene empties no range."""
SEASONAL = BaselineRange(101, 299, 2)
"""Baselines of 101 to 299 days, for slow ice where no scenes are a year apart."""
ANNUAL = BaselineRange(*ANNUAL_DAYS, 3)
"""Baselines of about a year."""
DEFAULT_BASELINES = (*SHORT, ANNUAL)
"""Default ranges of baselines, for ice of unknown speed."""

_SHORT_AND_LONG = BaselineRange(1, 100, 2), BaselineRange(101, 800, 2)
"""Fallback ranges for a part of the area that a ladder leaves without short or without long pairs. Here `partners` is
the number of pairs that such a part should have in all, not for each scene."""
_MAX_SCENES_FOR_ALL_PAIRS = 500
"""Up to this number of scenes (125 000 pairs), every pair is a candidate; beyond, only pairs up to the annual range."""
_MIN_BASELINE_DAYS = 1 / 24
"""Scenes that are less than this hour apart are tiles of one overpass."""
_CLOUD_CLASS_PERCENT = 20.0
"""Width of a class of cloud cover. Smaller differences between full scenes say little about one glacier."""
_COLUMNS: dict[str, type | str] = {
    **dict.fromkeys(("pair_id", "i1", "i2"), np.int64),
    **dict.fromkeys(("t1", "t2"), "datetime64[ns]"),
    "date_dt": float,
    "same_orbit": bool,
    "sun_difference": float,
    **dict.fromkeys(("id1", "id2", "sensor"), str),
}
"""Columns and types of a table without pairs."""
_NO_PAIR_FIX = "widen the dates, or allow other orbits and sensors with same_orbit and same_sensor"


@accepts_text
def ladder_pairs(
    scenes: Scenes,
    rungs: Sequence[Sequence[float]] = DEFAULT_BASELINES,
    rules: PairRules | None = None,
    *,
    area: Bounds | None = None,
) -> pd.DataFrame:
    """Pair each scene with a few later scenes in each of several ranges of baselines.

    The partners of a scene are the scenes with the least cloud. Among equals the earliest is taken, or in the annual
    range the one nearest to a full year. A scene without a partner in any range is paired with the scenes before and
    after it, so two images always make a pair. Partners have the same geometry; as in `make_pairs`, pairs of two
    geometries only bridge gaps.

    Parameters
    ----------
    scenes : cube, scene table or items
    rungs : sequence of (shortest, longest, partners)
        See `BaselineRange`.
    rules : PairRules, optional
        All but `days` apply. `reference` and `max_per_scene` limit the pairs instead of `partners`.
    area : (left, bottom, right, top), optional
        Bounds within a cube, in its coordinates; runs give them. Pairs are then chosen by the ground that both scenes
        cover. The part of a scene that a partner does not cover counts like cloud, pairs that hardly overlap are
        dropped, and each part of a scene gets its `partners`. A part of the area that still has fewer pairs in a range
        gets further ones. If the ladder has short and long ranges, each part gets at least two pairs of either kind.

    Returns
    -------
    pd.DataFrame
        The same table as from `make_pairs`.

    Raises
    ------
    PairError
        See `make_pairs`.
    ParameterError
        `area` is given, and the scenes are no cube.

    Examples
    --------
    >>> dates = pd.to_datetime(["2021-07-01", "2021-07-06", "2021-07-11", "2022-07-06", "2030-07-01"])
    >>> table = pd.DataFrame({"id": list("abcde"), "datetime": dates})
    >>> pairs = ladder_pairs(table, [(5, 12, 1), (300, 430, 1)], PairRules(same_orbit=False))
    >>> " ".join(pairs["id1"] + pairs["id2"])
    'ab ad bc bd cd de'
    """
    ladder = [BaselineRange(float(low), float(high), int(count)) for low, high, count in rungs]
    rules = replace(rules or PairRules(), days=tuple((span.shortest, span.longest) for span in ladder))
    scenes = collect_scenes(scenes)
    ground = None
    if area is not None:
        if not isinstance(scenes, xr.Dataset):
            raise ParameterError("area", rule="needs the scenes as a cube", value=area, fix="pass open_cube(items)")
        ground = CommonGround(scenes, area)
    candidates = candidate_pairs(scenes, rules)
    table = pairing_table(scenes)
    by_geometry = rules.reference is None
    candidates["mixed"] &= by_geometry
    if rules.max_per_scene is not None and any(span.contains(candidates).any() for span in ladder):
        pairs = select_pairs(scenes, rules)
    else:
        selected = _select_candidates(candidates, ladder, rules, ground)
        pairs = candidates[selected].drop(columns=["cloud", "across_tiles", "mixed"]).reset_index(drop=True)
        pairs["pair_id"] = np.arange(len(pairs), dtype=np.int64)
        if rules.max_per_scene is not None:
            pairs = select_pairs(scenes, replace(rules, days=(pairs["date_dt"].min(), pairs["date_dt"].max())))
    if by_geometry:
        pairs = drop_needless(pairs, table)
    n_scenes = len(set(pairs["id1"]) | set(pairs["id2"]))
    report = f"{format_count(len(pairs), 'pair')} of {n_scenes} scenes, {describe_baselines(pairs['date_dt'])} apart"
    season_months = candidates.attrs["rules"]["season"]
    recorded_rules = asdict(replace(rules, season=season_months))
    recorded_rules["rungs"] = [list(span) for span in ladder]
    pairs.attrs = {"rules": recorded_rules, "report": report}
    warn_of_pairs(pairs, table)
    log_unpaired(scenes, pairs, rules)
    log.info("%s", report)
    return pairs


@accepts_text
def cross_orbit_pairs(
    scenes: Scenes, rungs: Sequence[Sequence[float]] = DEFAULT_BASELINES, rules: PairRules | None = None
) -> pd.DataFrame:
    """Choose short pairs from two different orbits, to be matched in addition to those of `ladder_pairs`.

    Each scene gets one partner of another known orbit 1 to 4 days later, and one in each range up to 50 days. The two
    scenes share sensor, season and geometry. `correct.parallax` must remove the offset between the orbits, so two
    orbits are paired only in a season in which that offset can be estimated. That needs three pairs across them, two
    overpasses of each, and two same-orbit pairs in the ranges.

    Parameters
    ----------
    scenes : cube, scene table or items
    rungs : sequence of (shortest, longest, partners)
        The ranges of the pairs within orbits; `partners` is not used.
    rules : PairRules, optional
        All but `days`, `same_orbit` and `same_sensor` apply.

    Returns
    -------
    pd.DataFrame
        The same table as from `make_pairs`; it may be empty.

    Examples
    --------
    >>> dates = pd.to_datetime(["2021-07-01", "2021-07-04", "2021-07-11", "2021-07-14"])
    >>> table = pd.DataFrame({"id": list("aAbB"), "datetime": dates, "relative_orbit": ["R065", "R108"] * 2})
    >>> pairs = cross_orbit_pairs(table)
    >>> " ".join(pairs["id1"] + pairs["id2"]), len(cross_orbit_pairs(table[:3]))
    ('aA aB Ab bB', 0)
    """
    ladder = [BaselineRange(float(low), float(high), 1) for low, high, _ in rungs]
    offset_ranges = _clip_ranges([DAILY, *ladder], orbits.MAX_OFFSET_DAYS - TOLERANCE_DAYS)
    days = tuple((span.shortest, span.longest) for span in _clip_ranges([DAILY, *ladder], YEAR_DAYS))
    rules = replace(rules or PairRules(), days=days, same_orbit=False, same_sensor=True)
    scenes = collect_scenes(scenes)
    try:
        candidates = select_pairs(scenes, rules)
    except PairError:
        return pd.DataFrame({name: pd.Series(dtype=dtype) for name, dtype in _COLUMNS.items()})
    # 1. Candidates whose two images have the same elevation model and height of the ice.
    table = pairing_table(scenes)
    columns = list(candidates.columns)
    candidates = _describe_candidates(candidates, scenes, table)
    images = candidates[["i1", "i2"]].to_numpy()
    dates = orbits.count_days(candidates[["t1", "t2"]])
    tracks = orbits.name_tracks(table["relative_orbit"])[images]
    geometries = name_geometries(table)[images]
    seasons = orbits.number_seasons(dates)
    is_alike = (geometries[:, 0] == geometries[:, 1]) & (seasons[:, 0] == seasons[:, 1])
    across = candidates[is_alike & orbits.is_across(tracks[:, 0], tracks[:, 1])]
    on_ladder = np.any([span.contains(candidates) for span in ladder], axis=0)
    is_within_orbit = is_alike & candidates["same_orbit"].to_numpy() & on_ladder
    # 2. The best of them, in groups that share one offset: the same two tracks, season and geometry.
    best_rows = set()
    for span in offset_ranges:
        best_rows.update(_find_best_partners(across[span.contains(across)], span))
    groups = defaultdict(list)
    for row in best_rows:
        track_a, track_b = sorted(tracks[row])
        groups[track_a, track_b, seasons[row, 0], geometries[row, 0]].append(row)
    # 3. The groups whose offset can be estimated.
    selected = []
    for (_, _, season, _), rows in groups.items():
        n_within_orbit = (is_within_orbit & (seasons[:, 0] == season)).sum()
        has_enough_pairs = len(rows) >= orbits.MIN_OFFSET_PAIRS and n_within_orbit >= orbits.MIN_REFERENCE_PAIRS
        if has_enough_pairs and _has_two_overpasses(dates[rows], tracks[rows]):
            selected += rows
    pairs = candidates.loc[sorted(selected), columns].reset_index(drop=True)
    pairs["pair_id"] = np.arange(len(pairs), dtype=np.int64)
    pairs.attrs = {"rules": candidates.attrs["rules"], "report": f"{format_count(len(pairs), 'pair')} across orbits"}
    return pairs


def candidate_pairs(scenes: Scenes, rules: PairRules) -> pd.DataFrame:
    """Return the pairs of any baseline that follow all rules but `days` and `max_per_scene`.

    The table has three more columns than that of `make_pairs`. `cloud` is the cloud cover of the cloudier scene in
    classes of 20 %, 0 if unknown. `across_tiles` marks pairs of two tiles of one track, and `mixed` pairs of two
    geometries.

    Raises
    ------
    PairError
        No pair follows the rules.
    """
    scenes = collect_scenes(scenes)
    table = pairing_table(scenes)
    longest = ANY_BASELINE_DAYS
    if len(table) > _MAX_SCENES_FOR_ALL_PAIRS:
        longest = max(ANNUAL.longest, 366 * ((rules.years_apart or 0) + 1))
    pairs = select_pairs(scenes, replace(rules, days=(0, longest), max_per_scene=None), fix=_NO_PAIR_FIX)
    # Images of one day are paired only where there are no others.
    long_enough = pairs["date_dt"] >= 1 - TOLERANCE_DAYS
    if not long_enough.any():
        long_enough = pairs["date_dt"] >= _MIN_BASELINE_DAYS
    if not long_enough.any():
        raise PairError("scenes", rule="must be taken at least an hour apart", value=len(table), fix="widen the dates")
    return _describe_candidates(pairs, scenes, table)[long_enough].reset_index(drop=True)


def _describe_candidates(pairs: pd.DataFrame, scenes: SceneCollection, table: pd.DataFrame) -> pd.DataFrame:
    """Return the pairs with the columns `cloud`, `across_tiles` and `mixed`, by which partners are chosen."""
    first = pairs["i1"].to_numpy()
    second = pairs["i2"].to_numpy()
    cloud = table["cloud_cover"].fillna(0).to_numpy() // _CLOUD_CLASS_PERCENT
    if pairs_every_tile(scenes):
        across_tiles = np.zeros(len(pairs), bool)
    else:
        tiles = table["tile"].to_numpy()
        tracks = table["track"].to_numpy()
        across_tiles = (tiles[first] != tiles[second]) & (tracks[first] == tracks[second])
    return pairs.assign(
        cloud=np.maximum(cloud[first], cloud[second]), across_tiles=across_tiles, mixed=find_mixed(pairs, table)
    )


def describe_baselines(days: ArrayLike) -> str:
    """Describe the shortest and the longest baseline in words.

    Examples
    --------
    >>> describe_baselines([16.002]), describe_baselines([0.25, 365])
    ('16 days', '0.25 to 365 days')
    """
    shortest = _format_days(np.min(days))
    longest = _format_days(np.max(days))
    span = shortest if shortest == longest else f"{shortest} to {longest}"
    return format_count(span, "day")


def _format_days(days: float) -> str:
    return f"{days:.0f}" if days >= 1 else f"{days:.2g}"


def _clip_ranges(ladder: Sequence[BaselineRange], max_days: float) -> list[BaselineRange]:
    """Return the parts of the ranges up to `max_days`, each with one partner."""
    return [
        BaselineRange(span.shortest, min(span.longest, max_days), 1) for span in ladder if span.shortest <= max_days
    ]


def _has_two_overpasses(dates: NDArray[np.float64], tracks: NDArray[np.str_]) -> bool:
    """Return True if each track has images of at least two days. Both arrays are (pairs, 2), the dates in days."""
    whole_days = np.floor(dates)
    return all(np.unique(whole_days[tracks == track]).size > 1 for track in np.unique(tracks))


def _select_candidates(
    candidates: pd.DataFrame, ladder: list[BaselineRange], rules: PairRules, ground: CommonGround | None
) -> NDArray[np.bool_]:
    """Mark the candidate pairs to match: the best in each range, and more for areas and scenes that have too few."""
    selected = np.zeros(len(candidates), bool)
    # 1. The best partners of each scene in each range; with a reference, all its partners.
    for span in ladder:
        in_range = candidates[span.contains(candidates)]
        if rules.reference is None:
            selected[_find_best_partners(in_range, span, ground)] = True
        else:
            selected[in_range.index] = True
    # 2. Further pairs for the parts of the area that have too few.
    if ground is not None and rules.reference is None and rules.max_per_scene is None:
        spans = list(ladder)
        for fallback in _SHORT_AND_LONG:
            if any(fallback.shortest <= span.longest <= fallback.longest for span in ladder):
                spans.append(fallback)
        for span in spans:
            selected[_fill_area(candidates, selected, span, ground)] = True
    # 3. Pairs of any baseline for the scenes that have none.
    selected[_link_unpaired(candidates, selected)] = True
    return selected


def _rank_pairs(pairs: pd.DataFrame, span: BaselineRange, ground: CommonGround | None) -> pd.DataFrame:
    """Sort the pairs of one range, the best first: by the area lost to cloud or poor overlap, then by baseline."""
    hidden = pairs["cloud"]
    if ground is not None:
        hidden = hidden + 100 * ground.measure_missing(pairs) // _CLOUD_CLASS_PERCENT
    ideal_days = YEAR_DAYS if span.shortest <= YEAR_DAYS <= span.longest else 0.0
    pairs = pairs.assign(hidden=hidden, distance=(pairs["date_dt"] - ideal_days).abs())
    return pairs.sort_values(["hidden", "distance", "pair_id"])


def _find_best_partners(pairs: pd.DataFrame, span: BaselineRange, ground: CommonGround | None = None) -> list[int]:
    """Return the rows of the best partners of each first scene, among the pairs of one range."""
    if ground is not None:
        pairs = pairs[~ground.is_sliver(pairs)]
    ranked = _rank_pairs(pairs, span, ground)
    # A neighbouring tile covers only a strip of a scene, so it must not displace a partner that covers all of it.
    # Nor must a scene of another geometry.
    groups = ranked.groupby(["i1", "across_tiles", "mixed"])
    if ground is None:
        return list(groups.head(span.partners).index)
    return ground.cover_scenes(ranked, groups.ngroup(), span.partners)


def _fill_area(
    pairs: pd.DataFrame, selected: NDArray[np.bool_], span: BaselineRange, ground: CommonGround
) -> list[int]:
    """Return the rows of extra pairs that cover the parts of the area with too few selected pairs in one range."""
    in_range = span.contains(pairs) & ~pairs["mixed"]
    spare = pairs[in_range & ~selected]
    # A sliver is worth its match only for ground that has too few short or long pairs of any length.
    if span not in _SHORT_AND_LONG:
        spare = spare[~ground.is_sliver(spare)]
    ranked = _rank_pairs(spare, span, ground)
    return ground.cover_area(ranked, pairs[in_range & selected], span.partners)


def _link_unpaired(pairs: pd.DataFrame, selected: NDArray[np.bool_]) -> list[int]:
    """Return the rows that join each unpaired scene to the nearest scenes before and after it."""
    paired = np.unique(pairs.loc[selected, ["i1", "i2"]].to_numpy())
    rows: list[int] = []
    for image in ("i1", "i2"):
        of_unpaired = pairs[~pairs[image].isin(paired)]
        rows.extend(of_unpaired.groupby(image)["date_dt"].idxmin())
    return rows

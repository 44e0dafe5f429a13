"""Choose the pairs of scenes to match, by rules on dates, orbits, sun and cloud.

`make_pairs` works on a cube, on items or on a scene table, reads no pixel, and is deterministic: pairs are ordered by
the dates of their images. `_rules.py` defines the rules, and `_pair_search.py` applies them. This file turns the result
into a table, and explains what was left out.
"""

import logging
from collections.abc import Iterable, Mapping
from dataclasses import asdict, replace
from typing import Any, TypeGuard

import numpy as np
import pandas as pd
import xarray as xr

from .._advice import advise
from ..core._inputs.arguments import accepts_text
from ..core._runtime.words import format_count
from ..cube._repeats import find_repeated_images
from ..cube._window_reader import is_in_memory
from ..errors import PairError, ParameterError, enough_memory, join_names
from . import radar
from ._geometries import drop_needless, name_geometries
from ._overpasses import SceneCoverage
from ._pair_search import find_pairs, measure_sun_difference
from ._partners import Positions
from ._rules import ANY_BASELINE_DAYS as ANY_BASELINE_DAYS
from ._rules import SUMMER as SUMMER
from ._rules import TOLERANCE_DAYS as TOLERANCE_DAYS
from ._rules import Days as Days
from ._rules import Months as Months
from ._rules import PairRules as PairRules
from ._rules import explain_exclusions, find_season_years
from ._scenes import SceneCollection, Scenes, build_scene_table, collect_scenes, warn_of_pairs

log = logging.getLogger("ogive")

EVERY_TILE = "every_tile"
"""Key in the `encoding` of a cube: pair its scenes regardless of footprint and overpass, to find stored pairs."""
CROSS_YEAR = PairRules(days=(200, 530), same_orbit=False, season="summer", years_apart=1)
"""Every scene of one summer with every scene of the next, whatever its orbit: pairs of 7 to 17 months.

The pairs across orbits hold a parallax on ice; `correct.parallax` needs short pairs of both summers to remove it.
"""


@accepts_text
def make_pairs(scenes: Scenes, rules: PairRules | None = None, **changes: Any) -> pd.DataFrame:
    """Make all pairs of scenes that follow the rules.

    The scenes of a pair overlap and come from different overpasses. These pairs are left out:

    * in a cube in memory, the pairs of an image that appears under two dates;
    * a pair whose whole area is covered by another pair of the same two overpasses;
    * a pair of two geometries (elevation models of Sentinel-2, collections of Landsat), unless it bridges a gap in time
      between the other pairs or has the `reference` scene.

    A warning names the remaining pairs of two geometries, the pairs of two known orbits, and the pairs whose baseline
    is uncertain by over 1 % because an image has no time of day.

    Parameters
    ----------
    scenes : cube, scene table or items
        A cube is any array of images that `track` takes. Positions `i1`, `i2` in the result count along its `time`, or
        the rows of the table.
    rules : PairRules, optional
        Default: `PairRules()`, for radar with 5 to 12 days.
    **changes
        Fields of `PairRules` to change: `make_pairs(cube, days=(330, 400))`.

    Returns
    -------
    pd.DataFrame
        One row per pair, ordered by the dates: `pair_id`, `i1`, `i2`, `t1`, `t2` (datetime64, UTC), `date_dt` [days],
        `same_orbit`, `sun_difference` [degrees], `id1`, `id2`, `sensor`. `attrs["rules"]` holds the rules,
        `attrs["report"]` is a text on how many scenes and pairs each rule left out. Radar pairs also have `view`: only
        pairs of the same view are stacked.

    Raises
    ------
    PairError
        Fewer than two scenes, or no pair follows the rules; the message lists how many pairs each rule removed.
    ParameterError
        A rule is out of range or unknown.

    Notes
    -----
    Unknown orbits count as different. A Landsat scene whose MTL file says that it looked sideways has an orbit of its
    own. A scene at exactly midnight UTC counts as having no time of day; if other scenes of its track or tile have one,
    it takes theirs. A pair bridges a gap if 30 of its days, or all of them, lie in no other pair.

    Sentinel-2 changed its elevation model on 23 August 2021, and in mainland Europe and Africa on 30 March 2021.
    Reprocessed scenes have the new model. Scenes whose model is uncertain form geometries of their own.

    Examples
    --------
    >>> dates = pd.to_datetime(["2021-07-01", "2021-07-11", "2022-07-06"])
    >>> table = pd.DataFrame({"id": list("abc"), "datetime": dates})
    >>> make_pairs(table, days=(330, 400), same_orbit=False)[["id1", "id2", "date_dt"]].values.tolist()
    [['a', 'c', 370.0], ['b', 'c', 360.0]]
    """
    default_days = rules is None and "days" not in changes
    try:
        rules = replace(rules or PairRules(), **changes)
    except TypeError as error:
        fields = ", ".join(asdict(PairRules()))
        unknown = str(error).split("argument ")[-1]
        raise ParameterError("pair rules", rule=f"are {fields}", value=unknown) from None
    pairs = select_pairs(scenes, rules, default_days=default_days, warn=True)
    log.info("%s", pairs.attrs["report"])
    return pairs


@enough_memory("make_pairs")
def select_pairs(
    scenes: Scenes,
    rules: PairRules,
    *,
    default_days: bool = False,
    fix: str = "widen days, or allow other orbits",
    warn: bool = False,
) -> pd.DataFrame:
    """Return the table of the pairs that follow the rules; the work behind `make_pairs`.

    Parameters
    ----------
    scenes, rules
        As in `make_pairs`.
    default_days : bool
        Pair radar scenes at `radar.DAYS`, whatever `rules.days` says.
    fix : str
        The advice in the error if no pair is left.
    warn : bool
        Drop the needless pairs of two geometries, warn of doubtful pairs and log unpaired scenes, as `make_pairs` does.
    """
    # 1. The scenes that may take part.
    scenes = collect_scenes(scenes)
    table = pairing_table(scenes)
    rules = replace(rules, season=rules.months(scenes))
    is_radar = radar.is_radar(table["sensor"])
    if default_days and is_radar:
        rules = replace(rules, days=radar.DAYS)
    if len(table) < 2:
        raise PairError("scenes", rule="at least two are needed for a pair", value=len(table), fix="widen the search")
    eligible = _select_scenes(table, rules)
    if warn and _holds_pixels(scenes):
        is_repeated = table["id"].isin(find_repeated_images(scenes))
        eligible = eligible[~is_repeated.to_numpy()[eligible]]
    # 2. Their pairs that pass every rule.
    eligible_scenes = table.iloc[eligible]
    coverage = None if pairs_every_tile(scenes) else SceneCoverage(eligible_scenes)
    passing = find_pairs(eligible_scenes, rules, coverage)
    n_passing = passing.first.size
    report = _describe_selection(table, eligible, rules, passing.removed)
    if not n_passing:
        if is_radar:
            fix = "widen days or dates; " + advise("{same_sensor=False} pairs two satellites of one orbit")
        raise PairError("pairs", rule="no pair of scenes follows the rules", value=report, fix=fix)
    # 3. The table of the pairs.
    pairs = tabulate_pairs(table, eligible[passing.first], eligible[passing.second])
    if warn and rules.reference is None:
        pairs = drop_needless(pairs, table)
        if len(pairs) < n_passing:
            report += f", and {n_passing - len(pairs)} for mixing geometries"
    pairs.attrs["rules"] = asdict(rules)
    pairs.attrs["report"] = f"{report}; {format_count(len(pairs), 'pair')}"
    if warn:
        warn_of_pairs(pairs, table)
        log_unpaired(scenes, pairs, rules)
    return pairs


def pairing_table(scenes: Scenes) -> pd.DataFrame:
    """Return one row per scene (`build_scene_table`), with extra columns that the scenes of a pair may have to share.

    `view` is a radar's viewing geometry (`radar.views`), and replaces its `relative_orbit`. `instrument` is the sensor
    of an optical scene, and the satellite of a radar scene.
    """
    table = build_scene_table(scenes)
    table["view"] = radar.views(table)
    is_optical = table["view"] == ""
    table["relative_orbit"] = table["relative_orbit"].astype(object).where(is_optical, table["view"])
    table["instrument"] = table["sensor"].astype(object).where(is_optical, table["platform"])
    return table


def pairs_every_tile(scenes: Scenes) -> bool:
    """Return True if the scenes are a cube that is marked to be paired regardless of footprint and overpass."""
    return isinstance(scenes, xr.Dataset) and bool(scenes.encoding.get(EVERY_TILE))


def _holds_pixels(scenes: SceneCollection) -> TypeGuard[xr.Dataset]:
    """Test whether the scenes are a cube in memory."""
    if not isinstance(scenes, xr.Dataset):
        return False
    return {"image", "mask"} <= set(scenes) and is_in_memory(scenes["image"].variable)


def _select_scenes(table: pd.DataFrame, rules: PairRules) -> Positions:
    """Return the positions of the scenes that may take part, in time order."""
    is_eligible = explain_exclusions(table, rules) == ""
    return table[is_eligible].sort_values(["datetime", "id"], kind="stable").index.to_numpy(np.int64)


def tabulate_pairs(table: pd.DataFrame, i1: Positions, i2: Positions) -> pd.DataFrame:
    """Return the table of `make_pairs` for the pairs of the rows `i1` and `i2` of a `pairing_table`."""
    first = table.iloc[i1].reset_index(drop=True)
    second = table.iloc[i2].reset_index(drop=True)
    # Two unknown orbits are not the same orbit.
    same_orbit = (first["relative_orbit"] == second["relative_orbit"]) & (first["relative_orbit"] != "")
    pairs = pd.DataFrame(
        {
            "pair_id": np.arange(len(i1), dtype=np.int64),
            "i1": i1,
            "i2": i2,
            "t1": first["datetime"],
            "t2": second["datetime"],
            "date_dt": (second["datetime"] - first["datetime"]).dt.total_seconds() / 86400.0,
            "same_orbit": same_orbit.to_numpy(),
            "sun_difference": measure_sun_difference(first, second),
            "id1": first["id"],
            "id2": second["id"],
            "sensor": first["sensor"],
        }
    )
    is_radar = first["view"] != ""
    if is_radar.any():
        # The offset between two satellites changes its sign with their order, so that order is part of the view.
        has_two_satellites = is_radar & (first["platform"] != second["platform"])
        satellites = ", " + first["platform"] + " to " + second["platform"]
        pairs["view"] = first["view"] + satellites.where(has_two_satellites, "")
    return pairs


def _describe_selection(table: pd.DataFrame, eligible: Positions, rules: PairRules, removed: Mapping[str, int]) -> str:
    """Say how many scenes were dropped, and how many pairs of the `eligible` scenes each rule has `removed`."""
    n_dropped = len(table) - eligible.size
    n_possible = eligible.size * (eligible.size - 1) // 2
    counts = [f"{count} by {rule}" for rule, count in removed.items() if count]
    text = (
        f"{len(table)} scenes, {n_dropped} dropped by cloud, platform or season"
        f"{_describe_years(table, eligible, rules)}; "
        f"of {format_count(n_possible, 'pair')} {', '.join(counts) or 'none'} removed"
    )
    if len(counts) > 1:
        text += " (a pair can fail several rules)"
    return text


def _describe_years(table: pd.DataFrame, eligible: Positions, rules: PairRules) -> str:
    """Describe for the report how many scenes of each year are left; empty unless `years_apart` is set.

    Examples
    --------
    >>> table = pd.DataFrame({"datetime": pd.to_datetime(["2020-12-24", "2021-01-09", "2021-12-20"])})
    >>> _describe_years(table, np.arange(3), PairRules(season=(12, 4), years_apart=1))
    ' (2021: 2, 2022: 1 left)'
    """
    if rules.years_apart is None or not eligible.size:
        return ""
    counts = find_season_years(table.loc[eligible, "datetime"], rules).value_counts().sort_index()
    by_year = ", ".join(f"{year}: {count}" for year, count in counts.items())
    return f" ({by_year} left)"


def explain_unpaired(scenes: SceneCollection, paired: Iterable[str], rules: PairRules) -> dict[str, str]:
    """Map the id of each scene that is not among the `paired` ids to the reason why it is in no pair."""
    table = pairing_table(scenes)
    reasons = explain_exclusions(table, replace(rules, season=rules.months(scenes)))
    if rules.same_orbit:
        reasons[(reasons == "") & (table["relative_orbit"] == "")] = "unknown orbit, which same_orbit needs"
    # A partner must share all of these columns. The first that leaves a scene alone gives the reason.
    reason_by_column = {"view": "no other radar scene of that orbit and polarisation"}
    if rules.same_sensor:
        reason_by_column["instrument"] = "no other scene of that sensor, which same_sensor needs"
    if rules.same_orbit:
        reason_by_column["relative_orbit"] = "no other scene of that orbit, which same_orbit needs"
    shared_columns = []
    for column, reason in reason_by_column.items():
        shared_columns.append(column)
        remaining = table[reasons == ""]
        is_alone = ~remaining.duplicated(shared_columns, keep=False)
        reasons[table.index.isin(remaining.index[is_alone])] = reason
    other_rules = ", ".join(_list_other_rules(table, rules))
    reasons[reasons == ""] = f"no partner on the same ground meets the rules for pairs ({other_rules})"
    is_unpaired = ~table["id"].isin(set(paired))
    return dict(zip(map(str, table["id"][is_unpaired]), reasons[is_unpaired], strict=True))


def _list_other_rules(table: pd.DataFrame, rules: PairRules) -> list[str]:
    """Name the rules that may have left a scene unpaired although another scene shares its sensor and orbit."""
    names = ["days"]
    for name in ("years_apart", "max_sun_difference", "max_per_scene", "reference"):
        if getattr(rules, name) is not None:
            names.append(name)
    if radar.is_radar(table["sensor"]):
        names.append("the test for melt")
    if len(set(name_geometries(table))) > table["sensor"].nunique():
        names.append("one elevation model or collection")
    return names


def describe_unpaired(reasons: Mapping[str, str]) -> str:
    """Describe why scenes are in no pair: one sentence for each reason. `reasons` maps scene ids to reasons.

    Examples
    --------
    >>> describe_unpaired({"a": "outside the season"})
    '1 scene is in no pair (a): outside the season.'
    """
    ids_by_reason: dict[str, list[str]] = {}
    for scene_id, reason in reasons.items():
        ids_by_reason.setdefault(reason, []).append(scene_id)
    return " ".join(
        f"{format_count(len(ids), 'scene is', 'scenes are')} in no pair ({join_names(ids)}): {reason}."
        for reason, ids in ids_by_reason.items()
    )


def log_unpaired(scenes: SceneCollection, pairs: pd.DataFrame, rules: PairRules) -> None:
    """Log the scenes that are in none of the pairs, with their reasons."""
    if not log.isEnabledFor(logging.INFO):
        return
    reasons = explain_unpaired(scenes, {*pairs["id1"], *pairs["id2"]}, rules)
    if reasons:
        log.info("%s", describe_unpaired(reasons))

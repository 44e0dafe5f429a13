"""Which scenes to match with which: rules on dates, orbits, sun and cloud.

`make_pairs` works on a cube, on items or on a scene table, reads no pixel, and is deterministic: pairs are ordered by
the dates of their images.
"""

import logging
import math
from collections.abc import Iterable
from dataclasses import asdict, dataclass, replace
from typing import Any

import numpy as np
import pandas as pd
import pystac
import xarray as xr

from ..core import grid as grids
from ..core import limits
from ..core._inputs.arguments import accepts_text, read_fields
from ..errors import PairError, ParameterError, enough_memory
from . import radar
from ._overpasses import Ground
from ._partners import SECOND, Good, Partners, Positions, few_each, shortest_first
from ._scenes import table_of, warn_of_mixtures

log = logging.getLogger("ogive")

Days = tuple[float, float]
Months = tuple[int, int]

EVERY_TILE = "every_tile"
"""Key in the `encoding` of a cube: pair its scenes whatever their ground and overpass, as some stores were begun."""
_GRACE = 0.5
"""Of a range [days]: orbits repeat to the minute, users think in whole days."""
_AGES = 100_000.0
"""Longer than satellites fly [days]."""
SUMMER: dict[str, Months] = {"north": (6, 10), "south": (12, 4)}
"""Months in which snow hides least of a glacier."""


@dataclass(frozen=True)
class PairRules:
    """Rules for pairs; every field has a meaning of its own and they all apply together.

    Parameters
    ----------
    days : (float, float) or tuple of such ranges
        Shortest and longest time between the images [days], inclusive.
    same_orbit : bool
        Same relative orbit (Sentinel-2) or path-row (Landsat): another one sees the terrain from another side, and
        errors of the elevation model become motion. Radar scenes always share orbit, direction and polarisation.
    same_sensor : bool
        Same sensor family; for radar the same satellite, since two may place their images pixels apart.
    max_sun_difference : float, optional
        Largest angle between the two directions to the sun [degrees]; shadows move with it.
    max_cloud : float, optional
        Most cloud of a scene [percent]. Scenes that do not state it are kept.
    max_cloud_land : float, optional
        The same over land only, where the provider states it (Landsat).
    exclude_platforms : tuple of str
        Platforms to leave out, `"landsat-7"` for its stripes.
    season : (int, int) or "summer", optional
        First and last month of both images, inclusive; (11, 2) runs over the new year. "summer": June to October in the
        north, December to April in the south.
    years_apart : int, optional
        Years between the images: 1 pairs every scene of one year with every scene of the next. A season that runs over
        the new year counts as the year in which it ends.
    max_per_scene : int, optional
        Each scene takes part in at most so many pairs; short pairs are kept first.
    reference : str, optional
        Only pairs with this scene (an id).
    """

    days: Days | tuple[Days, ...] = (5, 100)
    same_orbit: bool = True
    same_sensor: bool = True
    max_sun_difference: float | None = None
    max_cloud: float | None = None
    max_cloud_land: float | None = None
    exclude_platforms: tuple[str, ...] = ()
    season: Months | str | None = None
    years_apart: int | None = None
    max_per_scene: int | None = None
    reference: str | None = None

    def __post_init__(self) -> None:
        read_fields(self)
        for low, high in self.ranges():
            if not 0 <= low <= high:
                raise ParameterError("days", rule="needs 0 <= shortest <= longest", value=(low, high))
        if self.season and self.season != "summer" and not all(month in range(1, 13) for month in self.season):
            raise ParameterError("season", rule='must be two months, 1 ... 12, or "summer"', value=repr(self.season))
        if self.max_per_scene is not None and self.max_per_scene < 1:
            raise ParameterError("max_per_scene", rule="must be at least 1", value=self.max_per_scene)

    def ranges(self) -> tuple[Days, ...]:
        """The day ranges, always as a tuple of ranges."""
        first = self.days[0]
        return self.days if isinstance(first, tuple | list) else (self.days,)  # type: ignore[return-value]

    def months(self, scenes: Any) -> Months | None:
        """First and last month of the season where the scenes lie.

        Raises
        ------
        ParameterError
            "summer" is asked of a table without a column `lat`.

        Examples
        --------
        >>> PairRules(season="summer").months(pd.DataFrame({"lat": [-43.5]}))
        (12, 4)
        """
        if self.season != "summer":
            return self.season or None  # type: ignore[return-value]
        return SUMMER["north" if _latitude(scenes) >= 0 else "south"]


CROSS_YEAR = PairRules(days=(200, 530), same_orbit=False, season="summer", years_apart=1)
"""Every scene of one summer with every scene of the next, whatever its orbit: pairs of 7 to 17 months."""


@accepts_text
def make_pairs(
    scenes: xr.Dataset | pd.DataFrame | Iterable[pystac.Item], rules: PairRules | None = None, **changes: Any
) -> pd.DataFrame:
    """All pairs of scenes that follow the rules.

    The scenes of a pair share ground and are of different overpasses. A pair is left out if another pair of the same
    two overpasses shows all its ground. Pairs that mix Landsat collections, or whose span is uncertain by more than 1 %
    because an image has no time of day, are kept with a warning.

    Parameters
    ----------
    scenes : cube, scene table or items
        Positions `i1`, `i2` in the result count along the cube's `time`, or the rows of the table.
    rules : PairRules, optional
        Default: `PairRules()`, for radar with 5 to 12 days.
    **changes
        Fields of `PairRules` to change: `make_pairs(cube, days=(330, 400))`.

    Returns
    -------
    pd.DataFrame
        One row per pair, ordered by the dates: `pair_id`, `i1`, `i2`, `t1`, `t2` (datetime64, UTC), `date_dt` [days],
        `same_orbit`, `sun_difference` [degrees], `id1`, `id2`, `sensor`. `attrs["rules"]` holds the rules,
        `attrs["report"]` says in words how many scenes and pairs each of them left out. Pairs of radar also have
        `view`: only those of one view are stacked.

    Raises
    ------
    PairError
        Fewer than two scenes, or no pair follows the rules; says which rule removed how many.
    ParameterError
        A rule out of range or unknown.

    Examples
    --------
    >>> dates = pd.to_datetime(["2021-07-01", "2021-07-11", "2022-07-06"])
    >>> table = pd.DataFrame({"id": list("abc"), "datetime": dates})
    >>> make_pairs(table, days=(330, 400), same_orbit=False)[["id1", "id2", "date_dt"]].values.tolist()
    [['a', 'c', 370.0], ['b', 'c', 360.0]]
    """
    usual_days = rules is None and "days" not in changes
    try:
        rules = replace(rules or PairRules(), **changes)
    except TypeError as error:
        fields = ", ".join(asdict(PairRules()))
        raise ParameterError("pair rules", rule=f"are {fields}", value=str(error).split("argument ")[-1]) from None
    pairs = select_pairs(scenes, rules, usual_days=usual_days, warn=True)
    log.info("%s", pairs.attrs["report"])
    return pairs


@enough_memory("make_pairs")
def select_pairs(
    scenes: xr.Dataset | pd.DataFrame | Iterable[pystac.Item],
    rules: PairRules,
    *,
    usual_days: bool = False,
    fix: str = "widen days, or allow other orbits",
    warn: bool = False,
) -> pd.DataFrame:
    """`make_pairs`, silent unless `warn`; `usual_days` gives radar its own, `fix` is the advice for no pair."""
    # 1. The scenes that may take part.
    scenes = scenes if isinstance(scenes, xr.Dataset | pd.DataFrame) else list(scenes)
    table, rules = _table(scenes), replace(rules, season=rules.months(scenes))
    if usual_days and radar.is_radar(table["sensor"]):
        rules = replace(rules, days=radar.DAYS)
    if len(table) < 2:
        raise PairError("scenes", rule="at least two are needed for a pair", value=len(table), fix="widen the search")
    keep = _scenes_kept(table, rules)
    # 2. The pairs of these that pass every test, without a table of all others.
    chosen = table.iloc[keep]
    every_tile = isinstance(scenes, xr.Dataset) and scenes.encoding.get(EVERY_TILE)
    i, j, removed = _chosen(chosen, rules, None if every_tile else Ground(chosen))
    report = (
        f"{len(table)} scenes, {len(table) - keep.size} dropped by cloud, platform or season"
        f"{_by_year(table, keep, rules)}; of {keep.size * (keep.size - 1) // 2} pairs {removed} removed"
    )
    if not i.size:
        if radar.is_radar(table["sensor"]):
            fix = "widen days or dates; same_sensor=False pairs two satellites of one orbit"
        raise PairError("pairs", rule="no pair of scenes follows the rules", value=report, fix=fix)
    # 3. All about them.
    first, second = chosen.iloc[i].reset_index(drop=True), chosen.iloc[j].reset_index(drop=True)
    pairs = pd.DataFrame(
        {
            "i1": keep[i],
            "i2": keep[j],
            "t1": first["datetime"],
            "t2": second["datetime"],
            "date_dt": (second["datetime"] - first["datetime"]).dt.total_seconds() / 86400.0,
            # Two unknown orbits are not the same orbit.
            "same_orbit": (
                (first["relative_orbit"] == second["relative_orbit"]) & (first["relative_orbit"] != "")
            ).to_numpy(),
            "sun_difference": _angle(first, second),
            "id1": first["id"],
            "id2": second["id"],
            "sensor": first["sensor"],
        }
    )
    if (first["view"] != "").any():
        # The offset between two satellites changes its sign with their order.
        order = (", " + first["platform"] + " to " + second["platform"]).where(
            (first["view"] != "") & (first["platform"] != second["platform"]), ""
        )
        pairs["view"] = first["view"] + order
    pairs.insert(0, "pair_id", np.arange(len(pairs), dtype=np.int64))
    pairs.attrs |= {"rules": asdict(rules), "report": f"{report}; {len(pairs)} pairs"}
    if warn:
        warn_of_mixtures(pairs, table)
    return pairs


def _table(scenes: xr.Dataset | pd.DataFrame | Iterable[pystac.Item]) -> pd.DataFrame:
    table = table_of(scenes)
    table["view"] = radar.views(table)
    optical = table["view"] == ""
    table["relative_orbit"] = table["relative_orbit"].astype(object).where(optical, table["view"])
    table["instrument"] = table["sensor"].astype(object).where(optical, table["platform"])
    return table


def _scenes_kept(table: pd.DataFrame, rules: PairRules) -> np.ndarray[Any, np.dtype[np.int64]]:
    """Positions of the scenes that may take part, in time order."""
    good = ~table["platform"].str.lower().isin([p.lower() for p in rules.exclude_platforms])
    for column, limit in (("cloud_cover", rules.max_cloud), ("cloud_cover_land", rules.max_cloud_land)):
        if limit is not None:
            good &= ~(table[column] > limit)
    if rules.season:
        month, (first, last) = table["datetime"].dt.month, _months(rules)
        good &= (month >= first) & (month <= last) if first <= last else (month >= first) | (month <= last)
    return table[good].sort_values(["datetime", "id"], kind="stable").index.to_numpy(np.int64)


def _months(rules: PairRules) -> Months:
    """The season of rules that know their hemisphere; without one the whole year."""
    assert not isinstance(rules.season, str)
    return rules.season or (1, 12)


def _latitude(scenes: Any) -> float:
    """Latitude of the scenes' middle [degrees]."""
    if isinstance(scenes, xr.Dataset):
        return float(grids.geobox_of(scenes).geographic_extent.centroid.coords[0][1])
    if not isinstance(scenes, pd.DataFrame):
        return float(np.mean([item.bbox[1::2] if len(item.bbox) == 4 else item.bbox[1::3] for item in scenes]))
    if "lat" not in scenes:
        fix = "add a column lat, give two months, or pair a cube or items"
        raise ParameterError("season", rule='"summer" needs to know the hemisphere', fix=fix)
    return float(scenes["lat"].mean())


def _years(times: Any, rules: PairRules) -> Any:
    """The year of each scene; of a season that runs over the new year, the one in which it ends."""
    first, last = _months(rules)
    return times.dt.year + ((times.dt.month >= first) & (first > last))


def _by_year(table: pd.DataFrame, keep: np.ndarray[Any, np.dtype[np.int64]], rules: PairRules) -> str:
    """How many scenes of each year are left, where years are paired.

    Examples
    --------
    >>> table = pd.DataFrame({"datetime": pd.to_datetime(["2020-12-24", "2021-01-09", "2021-12-20"])})
    >>> _by_year(table, np.arange(3), PairRules(season=(12, 4), years_apart=1))
    ' (2021: 2, 2022: 1 left)'
    """
    if rules.years_apart is None or not keep.size:
        return ""
    counts = _years(table.loc[keep, "datetime"], rules).value_counts().sort_index()
    return f" ({', '.join(f'{year}: {count}' for year, count in counts.items())} left)"


def _chosen(scenes: pd.DataFrame, rules: PairRules, ground: Ground | None) -> tuple[Positions, Positions, str]:
    """First and second scenes of the pairs that follow the rules, in their order, and how many each rule removes.

    Parameters
    ----------
    scenes : pd.DataFrame
        Those that may take part, in time order.
    ground : Ground or None
        Of these scenes; None: their ground and overpass do not count.
    """
    times = scenes["datetime"].to_numpy()
    partners, removed = _partners(scenes, rules)
    sun = scenes[["sun_azimuth", "sun_elevation"]].to_numpy()
    tests: dict[str, Good] = {}
    if rules.max_sun_difference is not None:
        tests["max_sun_difference"] = lambda i, j: _angle_between(sun[i], sun[j]) > rules.max_sun_difference
    if ground is not None:
        tests |= {"lying within one overpass": ground.at_once, "having no common ground": ground.apart}
    removed |= dict.fromkeys(tests, 0)

    def good(i: Positions, j: Positions) -> np.ndarray[Any, np.dtype[np.bool_]]:
        passed: np.ndarray[Any, np.dtype[np.bool_]]
        passed = _in_range(pd.TimedeltaIndex(times[j] - times[i]).total_seconds().to_numpy() / 86400.0, rules)
        for name, fails in tests.items():
            left = np.flatnonzero(passed)
            failed = left[fails(i[left], j[left])]
            removed[name] += failed.size
            passed[failed] = False
        return passed

    # By id, not by position, where dates are equal: the order of the input must not show.
    names, _ = pd.factorize(scenes["id"], sort=True)
    if rules.max_per_scene is not None and not (ground and ground.is_tiled):
        i, j = few_each(partners, _seconds(rules), rules.max_per_scene, names, good)
        limits.PAIRS.check(i.size, "pairs")
    else:
        parts: list[tuple[Positions, Positions]] = []
        for low, high in _seconds(rules):
            for one, other in partners.between(low, high):
                passed = good(one, other)
                parts.append((one[passed], other[passed]))
                limits.PAIRS.check(sum(part[0].size for part in parts), "pairs")
        i, j = (np.concatenate([part[side] for part in parts] or [names[:0]]) for side in (0, 1))
        if ground is not None:
            repeated = ground.repeated(i, j)
            i, j, removed["repeating the ground of another tile"] = i[~repeated], j[~repeated], int(repeated.sum())
        if rules.max_per_scene is not None:
            kept = shortest_first(i, j, partners.times, names, [0] * names.size, rules.max_per_scene)
            i, j = np.array(kept, np.int64).reshape(-1, 2).T
    order = np.lexsort([j, i, names[j], names[i], partners.times[j], partners.times[i]])
    return i[order], j[order], ", ".join(f"{n} by {name}" for name, n in removed.items() if n) or "none"


def _partners(scenes: pd.DataFrame, rules: PairRules) -> tuple[Partners, dict[str, int]]:
    """Which scenes may be matched, whatever lies between them, and how many of all pairs each rule removes."""
    dated = scenes["datetime"].notna().to_numpy()
    times = scenes["datetime"].to_numpy().astype("datetime64[ns]").astype(np.int64)
    every = len(scenes) * (len(scenes) - 1) // 2
    ordered = np.sort(times[dated])
    times = np.where(dated, times, ordered[0] if ordered.size else 0)  # those without a date are in no group
    passed = {"days": sum(_within(ordered, low, high) for low, high in _joined(rules))}
    group = np.where(dated, 0, -1)
    alike = {"same_sensor": "instrument", "same_orbit": "relative_orbit", "orbit or polarisation of a radar": "view"}
    for rule, column in alike.items():
        if column == "view" or getattr(rules, rule):
            codes, values = pd.factorize(scenes[column])
            if column == "relative_orbit":  # two unknown orbits are not the same orbit
                codes = np.where((scenes[column] == "").to_numpy(bool), -1, codes)
            counts = np.bincount(codes[codes >= 0])
            passed[rule] = int((counts * (counts - 1) // 2).sum())
            group = np.where((group >= 0) & (codes >= 0), group * max(len(values), 1) + codes, -1)
            group = np.where(group >= 0, np.unique(group, return_inverse=True)[1], -1)  # small numbers again
    partner = group
    if rules.years_apart is not None:
        years = _years(scenes["datetime"], rules).to_numpy()
        number = np.where(dated, years - np.nanmin(years, initial=9999), 0).astype(np.int64)
        apart, span = rules.years_apart, int(number.max(initial=0)) + 1
        counts = np.bincount(number[dated], minlength=span)
        later = counts[apart:] if 0 <= apart < span else counts[:0]
        pairs = counts * (counts - 1) // 2 if apart == 0 else counts[: later.size] * later
        passed["years_apart"] = int(pairs.sum())
        reaches = (group >= 0) & (number + apart >= 0) & (number + apart < span)
        partner = np.where(reaches, group * span + number + apart, -1)
        group = np.where(group >= 0, group * span + number, -1)
    needed = None
    if rules.reference is not None:
        needed = (scenes["id"] == rules.reference).to_numpy(bool)
        others = int((~needed).sum())
        passed["reference"] = every - others * (others - 1) // 2
    return Partners(times, group, partner, needed), {rule: every - count for rule, count in passed.items()}


def _joined(rules: PairRules) -> list[Days]:
    """The ranges of days with their grace, those that touch as one, from the shortest on."""
    joined: list[Days] = []
    for low, high in sorted((low - _GRACE, high + _GRACE) for low, high in rules.ranges()):
        if joined and low <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(high, joined[-1][1])
        else:
            joined.append((low, high))
    return joined


def _seconds(rules: PairRules) -> list[tuple[int, int]]:
    """The same in whole seconds, none of them twice, a little wider than asked for."""
    seconds: list[tuple[int, int]] = []
    for low, high in _joined(rules):
        begin = max(0, int(low * 86400) - 1, seconds[-1][1] if seconds else 0)
        seconds.append((begin, max(begin, int(min(high, _AGES) * 86400) + 2)))
    return seconds


def _within(times: Positions, low: float, high: float) -> int:
    """How many pairs of sorted times [ns] lie so many days apart."""
    day, longest = 86400 * SECOND, int(np.ptp(times)) if times.size else 0
    most = math.floor(min(high * day, longest))
    least = max(1, math.ceil(min(low * day, longest + 1)))
    ends, begins = np.searchsorted(times, times + most, "right"), np.searchsorted(times, times + least, "left")
    return int(np.maximum(ends - begins, 0).sum())


def _in_range(days: Any, rules: PairRules) -> Any:
    """Whether a time between two images [days] is in one of the ranges."""
    inside = np.zeros(days.shape, bool)
    for low, high in rules.ranges():
        inside |= (days >= low - _GRACE) & (days <= high + _GRACE) & (days > 0)
    return inside


def _angle(first: pd.DataFrame, second: pd.DataFrame) -> Any:
    """Angle between the directions to the sun of two tables of scenes [degrees]."""
    columns = ["sun_azimuth", "sun_elevation"]
    return _angle_between(first[columns].to_numpy(), second[columns].to_numpy())


def _angle_between(first: Any, second: Any) -> Any:
    """Angle between two directions to the sun, each azimuth and elevation in a row [degrees]."""
    (a1, e1), (a2, e2) = (np.radians(suns).T for suns in (first, second))
    cosine = np.sin(e1) * np.sin(e2) + np.cos(e1) * np.cos(e2) * np.cos(a1 - a2)
    return np.degrees(np.arccos(np.clip(cosine, -1, 1)))

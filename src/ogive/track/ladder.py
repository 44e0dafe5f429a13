"""Pairs on a ladder of baselines: each scene gets a few later partners on every rung.

All pairs within a range of days grow with the square of the scenes, and most of them repeat each other. A ladder has
short and long baselines for every date with a fixed number of pairs for each scene.
"""

import logging
from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import xarray as xr

from ..core.grid import YEAR_DAYS
from ..errors import PairError
from ._scenes import Scenes, warn_of_mixtures
from .pairs import _GRACE, EVERY_TILE, PairRules, _table, select_pairs

log = logging.getLogger("ogive")


class Rung(NamedTuple):
    """Baselines from `shortest` to `longest` [days], and how many later scenes each scene is paired with there."""

    shortest: float
    longest: float
    partners: int


DAILY = Rung(1, 4, 2)
"""For ice that moves many pixels a day."""
SHORT = (Rung(5, 12, 2), Rung(13, 25, 2), Rung(26, 50, 2), Rung(51, 100, 2))
"""Each about twice as long as the last; two partners, so that one cloudy scene does not empty a rung."""
SEASONAL = Rung(101, 299, 2)
"""For slow ice where no scenes lie a year apart."""
ANNUAL = Rung(300, 430, 3)
"""The same season of the next year, when sun and snow are alike."""
USUAL = (*SHORT, ANNUAL)
"""For ice of unknown speed."""

_ANY_BASELINE = 100_000.0
"""Longer than any two images lie apart [days]."""
_FEW_SCENES = 500
"""Up to so many scenes, all 125 000 pairs are candidates; beyond, those up to the annual rung."""
_HOUR = 1 / 24
"""Scenes closer in time are tiles of one overpass [days]."""
_CLOUD_CLASS = 20.0
"""The cloud cover of a whole scene says little about a glacier: smaller differences are ignored [percent]."""


def ladder_pairs(
    scenes: Scenes, rungs: Sequence[Sequence[float]] = USUAL, rules: PairRules | None = None
) -> pd.DataFrame:
    """Pair each scene with a few later ones on every rung.

    Partners are the scenes with least cloud; of those the earliest, and on the annual rung the nearest to a full year.
    A scene that is on no rung is paired with the scenes before and after it, so two images always make a pair.

    Parameters
    ----------
    scenes : cube, scene table or items
    rungs : sequence of (shortest, longest, partners)
        See `Rung`.
    rules : PairRules, optional
        All but `days` apply. `reference` and `max_per_scene` limit the pairs instead of `partners`.

    Returns
    -------
    pd.DataFrame
        As from `make_pairs`.

    Raises
    ------
    PairError
        See `make_pairs`.

    Examples
    --------
    >>> dates = pd.to_datetime(["2021-07-01", "2021-07-06", "2021-07-11", "2022-07-06", "2030-07-01"])
    >>> table = pd.DataFrame({"id": list("abcde"), "datetime": dates})
    >>> pairs = ladder_pairs(table, [(5, 12, 1), (300, 430, 1)], PairRules(same_orbit=False))
    >>> " ".join(pairs["id1"] + pairs["id2"])
    'ab ad bc bd cd de'
    """
    rules, ladder = rules or PairRules(), [Rung(float(low), float(high), int(count)) for low, high, count in rungs]
    rules = replace(rules, days=tuple((rung.shortest, rung.longest) for rung in ladder))
    scenes = scenes if isinstance(scenes, xr.Dataset | pd.DataFrame) else list(scenes)
    every = candidate_pairs(scenes, rules)
    if rules.max_per_scene is not None and any(on_rung(every, rung).any() for rung in ladder):
        pairs = select_pairs(scenes, rules)
    else:
        kept = np.zeros(len(every), bool)
        for rung in ladder:
            on = every[on_rung(every, rung)]
            kept[on.index if rules.reference is not None else _best(on, rung)] = True
        kept[_links(every, kept)] = True
        pairs = every[kept].drop(columns=["cloud", "across_tiles"]).reset_index(drop=True)
        pairs["pair_id"] = np.arange(len(pairs), dtype=np.int64)
        if rules.max_per_scene is not None:
            pairs = select_pairs(scenes, replace(rules, days=(pairs["date_dt"].min(), pairs["date_dt"].max())))
    count = len(set(pairs["id1"]) | set(pairs["id2"]))
    report = f"{len(pairs)} pairs of {count} scenes, {baselines(pairs['date_dt'])} apart"
    noted = asdict(replace(rules, season=every.attrs["rules"]["season"])) | {"rungs": [list(rung) for rung in ladder]}
    pairs.attrs = {"rules": noted, "report": report}
    warn_of_mixtures(pairs, _table(scenes))
    log.info("%s", report)
    return pairs


def candidate_pairs(scenes: Scenes, rules: PairRules) -> pd.DataFrame:
    """Pairs of any baseline that follow the other rules.

    `cloud` is the class of the cloudier scene, 0 if unknown; `across_tiles` marks pairs of two tiles of one track.

    Raises
    ------
    PairError
        There is none.
    """
    scenes = scenes if isinstance(scenes, xr.Dataset | pd.DataFrame) else list(scenes)
    table = _table(scenes)
    longest = _ANY_BASELINE
    if len(table) > _FEW_SCENES:
        longest = max(ANNUAL.longest, 366 * ((rules.years_apart or 0) + 1))
    pairs = select_pairs(scenes, replace(rules, days=(0, longest), max_per_scene=None), fix=_OTHER_RULES)
    # Images of one day are paired only where there are no others.
    apart = pairs["date_dt"] >= (1 - _GRACE if (pairs["date_dt"] >= 1 - _GRACE).any() else _HOUR)
    if not apart.any():
        raise PairError("scenes", rule="must be taken at least an hour apart", value=len(table), fix="widen the dates")
    cloud = table["cloud_cover"].fillna(0).to_numpy() // _CLOUD_CLASS
    pairs["cloud"] = np.maximum(cloud[pairs["i1"]], cloud[pairs["i2"]])
    tiles, tracks = table["tile"].to_numpy(), table["track"].to_numpy()
    first, second = pairs["i1"].to_numpy(), pairs["i2"].to_numpy()
    every_tile = isinstance(scenes, xr.Dataset) and bool(scenes.encoding.get(EVERY_TILE))
    pairs["across_tiles"] = (tiles[first] != tiles[second]) & (tracks[first] == tracks[second]) & (not every_tile)
    return pairs[apart].reset_index(drop=True)


_OTHER_RULES = "widen the dates, or allow other orbits and sensors with same_orbit and same_sensor"


def on_rung(pairs: pd.DataFrame, rung: Rung) -> "pd.Series[bool]":
    """Which pairs have a baseline of this rung, in whole days."""
    return pairs["date_dt"].between(rung.shortest - _GRACE, rung.longest + _GRACE, inclusive="left")


def baselines(days: Any) -> str:
    """The shortest and the longest baseline in words.

    Examples
    --------
    >>> baselines([16.002]), baselines([0.25, 365])
    ('16 days', '0.25 to 365 days')
    """
    ends = (f"{end:.0f}" if end >= 1 else f"{end:.2g}" for end in (np.min(days), np.max(days)))
    return f"{' to '.join(dict.fromkeys(ends))} days"


def _best(pairs: pd.DataFrame, rung: Rung) -> "pd.Index[int]":
    """Rows of the best partners of each first scene, among the pairs of one rung."""
    ideal = YEAR_DAYS if rung.shortest <= YEAR_DAYS <= rung.longest else 0.0
    ranked = pairs.assign(distance=(pairs["date_dt"] - ideal).abs()).sort_values(["cloud", "distance", "pair_id"])
    # A neighbouring tile shows only a strip of a scene, so it takes no place from a partner that shows all of it.
    return ranked.groupby(["i1", "across_tiles"]).head(rung.partners).index


def _links(pairs: pd.DataFrame, kept: Any) -> list[int]:
    """Rows that join each scene without a pair to the nearest scene before it, and after it."""
    paired = np.unique(pairs.loc[kept, ["i1", "i2"]].to_numpy())
    return [row for side in ("i1", "i2") for row in pairs[~pairs[side].isin(paired)].groupby(side)["date_dt"].idxmin()]

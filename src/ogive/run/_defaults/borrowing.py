"""The scenes that whole years borrow from the years beside them. Runs and regions share this rule.

Snow and shadows shift a summer's images by a fraction of a pixel, which is as far as slow ice moves in that time.
Annual pairs divide the shift by a whole year, so a few of them give most of the precision of a long record.

Three scenes are borrowed on each side: the clearest near 25 August, or near 23 February in the south. Each is paired
with up to three of the run's own scenes, 300 to 430 days away, which adds about 18 pairs. Nothing is borrowed if the
survey finds ice above 600 m/yr and little slow ice. Nor is it with `stack` or `search.limit`, or if `pairs` has `days`,
`reference` or `max_per_scene`.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from datetime import timedelta

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ...core.grid import YEAR_DAYS, geobox_of
from ...core.ground import is_picture_grid
from ...errors import PairError
from ...scenes._query import parse_interval
from ...track._common_ground import CommonGround
from ...track._geometries import find_mixed
from ...track.ladder import ANNUAL
from ...track.pairs import pairing_table, select_pairs
from ..config import RunConfig, pair_rules
from .survey import Survey, bounds_of

Years = tuple[int, int]
"""The first and the last of some calendar years."""

SCENES_PER_SIDE = 3
"""The number of scenes that are borrowed before the years, and after them. More add little precision."""
_MIN_SLOW_SHARE = 0.25
"""Beside fast ice, this share of the outlined ice must be slow. Less may be only its margins."""
_LATE_SUMMER_DAY = 237
"""The day of the year with the least snow on northern glaciers. In the south, it is half a year later."""
_CLOUD_DAYS = 200.0
"""Scenes are ranked by their days from late summer. Cloud adds up to this many: 15 % weigh as much as a month."""
_MIXED_DAYS = 60.0
"""The days that are added if the provider changed its elevation model between the two scenes."""
_KEPT_DAYS = 60.0
"""An update borrows a further scene only if it is better than one that is matched already by this many days."""


def read_whole_years(config: RunConfig) -> Years | None:
    """Return the years of a run or a region; None if its dates are no whole calendar years.

    Examples
    --------
    >>> [read_whole_years(RunConfig(search={"datetime": dates})) for dates in ("2017", "2017-01/2019-12", "2017/..")]
    [(2017, 2017), (2017, 2019), None]
    """
    if config.region.wanted:
        years = config.region.list_years()
        return years[0], years[-1]
    first, last = parse_interval(config.search.datetime)
    if first is None or last is None:
        return None
    day = timedelta(days=1)
    if (first - day).year == first.year or (last + day).year == last.year:
        return None
    return first.year, last.year


def gains_by_borrowing(survey: Survey) -> bool:
    """Test whether some ice may be so slow that its own year measures it poorly, and its surface may last a year."""
    if survey.is_brief:
        return False
    return not survey.is_fast or bool(survey.slow_ice) or survey.slow_share >= _MIN_SLOW_SHARE


def list_annual_pairs(
    config: RunConfig, cube: xr.Dataset, is_own: NDArray[np.bool_], usable: Mapping[str, float]
) -> pd.DataFrame:
    """Pair each scene of other years with its best own partners, about a year away. The table may be empty.

    `usable` has the clear shares of the previewed scenes. The further columns are the id of the `borrowed` scene,
    whether it `is_earlier` than its partner, and the pair's `cost` [days], by which the rows are sorted.
    """
    rules = replace(pair_rules(config.pairs), days=(ANNUAL.shortest, ANNUAL.longest))
    try:
        pairs = select_pairs(cube, rules)
    except PairError:
        return pd.DataFrame()
    ground = CommonGround(cube, bounds_of(cube))
    pairs = pairs[(is_own[pairs["i1"]] != is_own[pairs["i2"]]) & ~ground.is_sliver(pairs)]
    if pairs.empty:
        return pd.DataFrame()
    scenes = pairing_table(cube)
    clear = scenes["id"].map(usable).astype(float).fillna(1 - scenes["cloud_cover"] / 100).fillna(1).to_numpy()
    is_earlier = is_own[pairs["i2"]]
    borrowed = np.where(is_earlier, pairs["i1"], pairs["i2"])
    cost = (
        _count_days_from_late_summer(cube)[borrowed]
        + (pairs["date_dt"] - YEAR_DAYS).abs() / 2
        + _CLOUD_DAYS * (1 - np.minimum(clear[pairs["i1"]], clear[pairs["i2"]]))
        + _MIXED_DAYS * find_mixed(pairs, scenes)
    )
    pairs = pairs.assign(borrowed=scenes["id"].to_numpy()[borrowed], is_earlier=is_earlier, cost=cost.round(1))
    ranked: pd.DataFrame = pairs.sort_values(["cost", "id1", "id2"])
    return ranked.groupby("borrowed").head(ANNUAL.partners)


def choose_scenes(
    pairs: pd.DataFrame, cube: xr.Dataset, kept: Collection[str] = (), count: int = SCENES_PER_SIDE
) -> set[str]:
    """Return the ids of the best scenes in a table of `list_annual_pairs`, together with those that are `kept`.

    Each part of the area gets `count` scenes on each side, because no scene may show all of it.
    """
    chosen = set(kept)
    if pairs.empty:
        return chosen
    best = pairs.drop_duplicates("borrowed")
    best = best.assign(cost=best["cost"] - _KEPT_DAYS * best["borrowed"].isin(chosen))
    ground = CommonGround(cube, bounds_of(cube))
    for _, ranked in best.sort_values("cost", kind="stable").groupby("is_earlier"):
        rows = ground.cover_area(ranked, ranked.iloc[:0], count)
        chosen.update(ranked.loc[rows, "borrowed"])
    return chosen


def _count_days_from_late_summer(cube: xr.Dataset) -> NDArray[np.float64]:
    """Return the time between each scene and the nearest late summer of its hemisphere."""
    geobox = geobox_of(cube)
    is_south = not is_picture_grid(geobox) and geobox.geographic_extent.centroid.coords[0][1] < 0
    days = (cube["time"].dt.dayofyear.values - _LATE_SUMMER_DAY - is_south * YEAR_DAYS / 2) % YEAR_DAYS
    return np.asarray(np.minimum(days, YEAR_DAYS - days))

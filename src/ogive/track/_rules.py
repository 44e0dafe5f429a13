"""The rules for choosing pairs, and the tests that exclude single scenes by platform, cloud or season."""

from dataclasses import dataclass

import numpy as np
import pandas as pd
import pystac
import xarray as xr

from ..core import grid as grids
from ..core._inputs.arguments import read_fields
from ..errors import ParameterError
from ._scenes import Scenes

Days = tuple[float, float]
Months = tuple[int, int]

TOLERANCE_DAYS = 0.5
"""Tolerance at both ends of a range of days: orbits repeat to the minute, but users give whole days."""
ANY_BASELINE_DAYS = 100_000.0
"""A baseline longer than that of any two images."""
SHORT_DAYS: Days = (5, 100)
"""The default baselines for fast ice."""
ANNUAL_DAYS: Days = (300, 430)
"""The default baselines for slow ice. In the same season, sun and snow are alike."""
SUMMER: dict[str, Months] = {"north": (6, 10), "south": (12, 4)}
"""First and last month of the season with the least snow on glaciers, by hemisphere."""


@dataclass(frozen=True)
class PairRules:
    """Rules for pairs. The fields are independent of each other, and a pair must satisfy all of them.

    Parameters
    ----------
    days : (float, float) or tuple of such ranges
        Shortest and longest time between the images [days], inclusive. Default: short and annual pairs, as in a run.
    same_orbit : bool
        Same relative orbit (Sentinel-2) or path-row (Landsat): another orbit sees the terrain from another angle, and
        errors of the elevation model then look like motion until `correct.parallax` removes them. Radar scenes always
        share orbit, direction and polarisation.
    same_sensor : bool
        Same sensor family; for radar the same satellite, since the images of two may be offset by several pixels.
    max_sun_difference : float, optional
        Largest angle between the two directions to the sun [degrees]; shadows move with it.
    max_cloud : float, optional
        Maximum cloud cover of a scene [percent]. Scenes that do not state it are kept.
    max_cloud_land : float, optional
        The largest cloud cover over land only, where the provider states it (Landsat).
    exclude_platforms : tuple of str
        Platforms to leave out, such as `"landsat-7"` for its stripes.
    season : (int, int) or "summer", optional
        First and last month of both images, inclusive; (11, 2) runs over the new year. "summer": June to October in the
        north, December to April in the south.
    years_apart : int, optional
        Years between the images: 1 pairs every scene of one year with every scene of the next. A season that runs over
        the new year counts as the year in which it ends.
    max_per_scene : int, optional
        Each scene takes part in at most this many pairs; short pairs are kept first.
    reference : str, optional
        Only pairs with this scene (an id).
    """

    days: Days | tuple[Days, ...] = (SHORT_DAYS, ANNUAL_DAYS)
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
        """Return `days`, always as a tuple of ranges."""
        has_several = isinstance(self.days[0], tuple | list)
        return self.days if has_several else (self.days,)  # type: ignore[return-value]

    def months(self, scenes: Scenes) -> Months | None:
        """Return the first and last month of the season in the hemisphere of the scenes; None without a season.

        Raises
        ------
        ParameterError
            The season is "summer", and the table has no column `lat`.

        Examples
        --------
        >>> PairRules(season="summer").months(pd.DataFrame({"lat": [-43.5]}))
        (12, 4)
        """
        if self.season != "summer":
            return self.season or None  # type: ignore[return-value]
        hemisphere = "north" if _mean_latitude(scenes) >= 0 else "south"
        return SUMMER[hemisphere]


def explain_exclusions(table: pd.DataFrame, rules: PairRules) -> "pd.Series[str]":
    """Return the rule that excludes each scene from all pairs; "" for a scene that may take part.

    The season of the rules must be months, not "summer".
    """
    reasons = pd.Series("", table.index)
    platforms = [platform.lower() for platform in rules.exclude_platforms]
    reasons[table["platform"].str.lower().isin(platforms)] = "named in exclude_platforms"
    for column, rule in (("cloud_cover", "max_cloud"), ("cloud_cover_land", "max_cloud_land")):
        limit = getattr(rules, rule)
        if limit is not None:
            reasons[table[column] > limit] = f"cloudier than {rule}, {limit:g} %"
    if rules.season:
        month = table["datetime"].dt.month
        first, last = _get_season(rules)
        if first <= last:
            in_season = (month >= first) & (month <= last)
        else:
            in_season = (month >= first) | (month <= last)
        reasons[~in_season] = "outside the season"
    return reasons


def find_season_years(times: "pd.Series[pd.Timestamp]", rules: PairRules) -> "pd.Series[int]":
    """Return the year of each time. A season that runs over the new year counts as the year in which it ends."""
    first, last = _get_season(rules)
    years = times.dt.year
    if first <= last:
        return years
    return years.mask(times.dt.month >= first, years + 1)


def _get_season(rules: PairRules) -> Months:
    """Return the first and last month of the season, or (1, 12) without one. "summer" must already be resolved."""
    assert not isinstance(rules.season, str)
    return rules.season or (1, 12)


def _mean_latitude(scenes: Scenes) -> float:
    """Return the latitude of the centre of the scenes [degrees]."""
    if isinstance(scenes, xr.Dataset):
        centre = grids.geobox_of(scenes).geographic_extent.centroid
        return float(centre.coords[0][1])
    if not isinstance(scenes, pd.DataFrame):
        return float(np.mean([_get_south_and_north(item) for item in scenes]))
    if "lat" not in scenes:
        fix = "add a column lat, give two months, or pair a cube or items"
        raise ParameterError(
            "season", rule='"summer" depends on the hemisphere, but the table has no latitude', fix=fix
        )
    return float(scenes["lat"].mean())


def _get_south_and_north(item: pystac.Item) -> list[float]:
    """Return the latitudes of an item's bounding box, which has four numbers, or six with heights."""
    assert item.bbox is not None
    n_axes = len(item.bbox) // 2
    return item.bbox[1::n_axes]

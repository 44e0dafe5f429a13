"""Ground tracks and seasons of scenes: which pairs see the ground from two angles, and which share a parallax.

The parallax follows the error of the provider's elevation model. All pairs of the same two ground tracks share it,
as long as the ice keeps its height (within one season) and the provider keeps its model (within one geometry).
"""

import logging
import re
from collections import Counter
from collections.abc import Iterable

import numpy as np
import pandas as pd
from numpy.typing import ArrayLike, NDArray

from .._advice import advise
from ..core._runtime.words import format_count
from ..core.grid import YEAR_DAYS
from ..cube._any_array import MISSING_LABELS

log = logging.getLogger("ogive")

TYPICAL_OFFSET_M = 11.0
"""Offset of ice 30 m off the elevation model, seen from opposite edges of Sentinel-2's swath: 30 m x 2 tan 10.3°."""
MAX_OFFSET_DAYS = 50.5
"""Longest baseline at which a pair from two orbits measures their parallax. In longer pairs the motion hides it."""
MIN_OFFSET_PAIRS = 3
"""Fewest pairs from two orbits that must agree on their parallax: two false matches may agree by chance."""
MIN_REFERENCE_PAIRS = 2
"""Fewest same-orbit pairs that must agree on the reference velocity against which a parallax is measured."""
_SEASON_WIDTH_DAYS = 30.0
"""Width of the bell curve that turns the dates of images into their density over the year."""
_PATH_AND_ROW = re.compile(r"^(\d{3})\d{3}\b")
_ASSUMED = re.compile(r"day \d of (\d)(?:, [\d:]+)?")
"""The name of an orbit that was assumed from the date of its scene; the group is the cycle in days."""


def name_tracks(orbits: Iterable[str | float | None]) -> NDArray[np.str_]:
    """Return the ground track of each orbit, "" if unknown. The rows of a Landsat path are seen from one track.

    Examples
    --------
    >>> name_tracks(["R108", "138041", "138042 aside 15", "none", None]).tolist()
    ['R108', '138', '138 aside 15', '', '']
    """
    tracks = []
    for orbit in orbits:
        if pd.isna(orbit) or orbit == "none":
            tracks.append("")
        else:
            tracks.append(_PATH_AND_ROW.sub(r"\1", str(orbit)))
    return np.array(tracks, str)


def is_across(tracks1: NDArray[np.str_], tracks2: NDArray[np.str_]) -> NDArray[np.bool_]:
    """Test which pairs have two known, different ground tracks."""
    return np.asarray((tracks1 != tracks2) & (tracks1 != "") & (tracks2 != ""))


def is_assumed(orbits: Iterable[str]) -> NDArray[np.bool_]:
    """Test which orbits were assumed from the dates of their scenes."""
    return np.array([_ASSUMED.fullmatch(str(name)) is not None for name in orbits], bool)


def describe_assumed(orbits: Iterable[str]) -> str:
    """Return a warning that says which orbits were assumed from dates; "" if none was."""
    names = list(map(str, orbits))
    orbits_per_cycle: Counter[str] = Counter()
    for name in sorted(set(names)):
        if match := _ASSUMED.fullmatch(name):
            orbits_per_cycle[match[1]] += 1
    if not orbits_per_cycle:
        return ""
    phrases = []
    for days, count in orbits_per_cycle.items():
        mission = "Sentinel-2" if days == "5" else "Landsat"
        phrases.append(f"{format_count(count, 'orbit')} of {mission} (multiples of {days} days apart within an orbit)")
    listed = " and ".join(phrases)
    fix = advise("use {ogive.local_items(relative_orbit=1)}")
    text = f"The images name no orbit. By their dates they are taken for {listed}. "
    if "5" in orbits_per_cycle and "" in names:
        text += (
            f"The orbit of {format_count(names.count(''), 'image')} stays unknown, because since March 2025 Sentinel-2 "
            "flies two orbits on some days. To pair these too, keep their times of day or their product names. "
        )
    return text + "If all share one view, " + fix + "."


def count_days(dates: ArrayLike) -> NDArray[np.float64]:
    """Convert dates to days since 1970."""
    since_1970 = np.asarray(dates, "M8[ns]") - np.datetime64("1970-01-01")
    return np.asarray(since_1970 / np.timedelta64(86_400, "s"))


def number_seasons(days: NDArray[np.float64]) -> NDArray[np.int64]:
    """Return the number of the season of each image, from its date in days since 1970.

    Seasons are a year long. They begin on the day of the year around which images are rarest, which suits either
    hemisphere.

    Examples
    --------
    >>> seasons = number_seasons(count_days(["2020-12-10", "2021-02-20", "2021-12-15"]))
    >>> (seasons - seasons[0]).tolist()
    [0, 0, 1]
    """
    whole_days = np.floor(days)
    days_of_year = np.arange(365.0)
    # The distance around the year, from each image to each day of the year.
    distance = (np.unique(whole_days)[:, None] - days_of_year + YEAR_DAYS / 2) % YEAR_DAYS - YEAR_DAYS / 2
    density = np.exp(-0.5 * (distance / _SEASON_WIDTH_DAYS) ** 2).sum(axis=0)
    first_day = days_of_year[density.argmin()]
    return np.asarray((whole_days - first_day) // YEAR_DAYS, np.int64)


def warn_of_parallax(pairs: pd.DataFrame, scenes: pd.DataFrame) -> None:
    """Warn of orbits that were guessed from dates, and of pairs from two orbits. `scenes` is from `pairing_table`."""
    text = describe_assumed(scenes["relative_orbit"])
    if text and MISSING_LABELS not in scenes:  # an array has had a warning of its own
        log.warning("%s", text)
    tracks = name_tracks(scenes["relative_orbit"])
    across = is_across(tracks[pairs["i1"]], tracks[pairs["i2"]])
    if across.any():
        log.warning(
            "%d of %s from two orbits. Ice that lies 30 m off the provider's elevation model is shifted by "
            "up to %.0f m between orbits, or %.0f m/yr in the shortest of these pairs, and stable ground does not show "
            "it. Fix: %s",
            across.sum(),
            format_count(len(pairs), "pair is", "pairs are"),
            TYPICAL_OFFSET_M,
            TYPICAL_OFFSET_M * YEAR_DAYS / pairs["date_dt"].to_numpy()[across].min(),
            advise(
                "keep {same_orbit=True}",
                "add short pairs within and across the orbits and call {ogive.correct.parallax}, as runs do",
            ),
        )

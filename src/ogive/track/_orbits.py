"""Which pairs see the ground from two angles, and which of them share the parallax that this causes.

The parallax follows the error of the provider's elevation model. It is the same for two ground tracks as long as the
ice keeps its height, one season, and the provider keeps its model, one geometry.
"""

import logging
import re
from collections import Counter
from collections.abc import Iterable
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ..core._advice import advise
from ..core._runtime.words import format_count
from ..core.grid import YEAR_DAYS

log = logging.getLogger("ogive")

TYPICAL_OFFSET_M = 11.0
"""Offset of ice 30 m off the elevation model, seen from opposite edges of Sentinel-2's swath: 30 m x 2 tan 10.3°."""
MAX_OFFSET_DAYS = 50.5
"""Longest pair across orbits that measures their offset. In longer ones the motion hides it."""
MIN_OFFSET_PAIRS = 3
"""Fewest pairs across two orbits that must agree on their offset: two false matches may agree by chance."""
MIN_REFERENCE_PAIRS = 2
"""Fewest pairs within an orbit that must agree on the velocity."""
_SEASON_WIDTH_DAYS = 30.0
"""Width of the bell curve that turns the dates of images into their density over the year."""
_PATH_AND_ROW = re.compile(r"^(\d{3})\d{3}\b")
_ASSUMED = re.compile(r"day \d of (\d)")


def name_tracks(orbits: Iterable[Any]) -> NDArray[np.str_]:
    """Return the ground track of each orbit, "" if unknown. The rows of a Landsat path are seen from one track.

    Examples
    --------
    >>> name_tracks(["R108", "138041", "138042 aside 15", "none", None]).tolist()
    ['R108', '138', '138 aside 15', '', '']
    """
    return np.array(
        ["" if pd.isna(name) or name == "none" else _PATH_AND_ROW.sub(r"\1", str(name)) for name in orbits], str
    )


def is_across(tracks1: NDArray[np.str_], tracks2: NDArray[np.str_]) -> NDArray[np.bool_]:
    """Test which pairs have two known, different ground tracks."""
    return np.asarray((tracks1 != tracks2) & (tracks1 != "") & (tracks2 != ""))


def is_assumed(orbits: Iterable[Any]) -> NDArray[np.bool_]:
    """Test which orbits were assumed from the dates of their scenes."""
    return np.array([_ASSUMED.fullmatch(str(name)) is not None for name in orbits], bool)


def describe_assumed(orbits: Iterable[Any]) -> str:
    """Say which orbits were assumed from dates; "" if none was."""
    cycles = Counter(match[1] for name in sorted(set(map(str, orbits))) if (match := _ASSUMED.fullmatch(name)))
    if not cycles:
        return ""
    found = " and ".join(
        f"{format_count(count, 'orbit')} of {'Sentinel-2' if days == '5' else 'Landsat'} "
        f"(multiples of {days} days apart within an orbit)"
        for days, count in cycles.items()
    )
    fix = advise("use {ogive.local_items(relative_orbit=1)}")
    return f"The images name no orbit. By their dates they are taken for {found}. If all share one view, " + fix + "."


def count_days(dates: Any) -> NDArray[np.float64]:
    """Convert dates to days since 1970."""
    return np.asarray((np.asarray(dates, "M8[ns]") - np.datetime64("1970-01-01")) / np.timedelta64(86_400, "s"))


def number_seasons(days: NDArray[np.float64]) -> NDArray[np.int64]:
    """Number the years of images, given in days since 1970. A year begins when images are rarest, in either hemisphere.

    Examples
    --------
    >>> seasons = number_seasons(count_days(["2020-12-10", "2021-02-20", "2021-12-15"]))
    >>> (seasons - seasons[0]).tolist()
    [0, 0, 1]
    """
    starts = np.arange(365.0)
    distance = (np.unique(np.floor(days))[:, None] - starts + YEAR_DAYS / 2) % YEAR_DAYS - YEAR_DAYS / 2
    density = np.exp(-0.5 * (distance / _SEASON_WIDTH_DAYS) ** 2).sum(axis=0)
    return np.asarray((np.floor(days) - starts[density.argmin()]) // YEAR_DAYS, np.int64)


def warn_of_parallax(pairs: pd.DataFrame, scenes: pd.DataFrame) -> None:
    """Warn of pairs whose scenes, rows of `pairing_table`, are from two known orbits, and of assumed orbits."""
    if text := describe_assumed(scenes["relative_orbit"]):
        log.warning("%s", text)
    tracks = name_tracks(scenes["relative_orbit"])
    if (across := is_across(tracks[pairs["i1"]], tracks[pairs["i2"]])).any():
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

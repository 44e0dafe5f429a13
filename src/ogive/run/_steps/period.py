"""Which scenes a run has borrowed, the period that it measures, and the sentence that names both.

They follow from the run's dates and its matches. A saved list would disagree with these after a stopped update.
"""

import logging

import numpy as np
import pandas as pd
import xarray as xr

from ...core import provenance
from ...core._runtime.words import format_count
from ...core._velocity.period import BORROW_STEP, record_period
from ...errors import join_names
from ...scenes._query import parse_interval
from ...store._schema import HIDES_DISORDER, MATCHES_BORROWED
from ...track.ladder import ANNUAL
from .._defaults.choices import Choices, may_borrow
from ..config import RunConfig
from .stored_pairs import open_begun_matches, read_scene_dates

log = logging.getLogger("ogive")

BORROWING_NOTE = (
    "The results keep to the dates that were asked for, and their errors allow for another speed outside them. "
    "A new run with search.borrow set to false uses no other scenes."
)


def list_borrowed(config: RunConfig, pairs: xr.Dataset) -> set[str]:
    """Return the ids of the scenes that the pairs of a run have borrowed from other years.

    Such a scene lies outside the run's dates, and serves only in annual pairs with scenes that are not borrowed.
    """
    if "rungs" not in provenance.read(pairs).get("pairs", {}):  # the user chose the pairs
        return set()
    ids = np.stack([pairs[f"image_id{k}"].values for k in (1, 2)], 1).astype(str)
    outside = _list_outside(config, pairs)
    is_annual = ANNUAL.contains(pd.DataFrame({"date_dt": pairs["date_dt"].values})).to_numpy()
    outside -= set(ids[~is_annual].ravel())
    is_wholly_outside = np.isin(ids, list(outside)).all(axis=1)
    return outside - set(ids[is_wholly_outside].ravel())


def read_borrowed(config: RunConfig) -> set[str] | None:
    """Return `list_borrowed` of the matches in a run's output, finished or not; None without their table of pairs."""
    matches = open_begun_matches(config)
    return None if matches is None else list_borrowed(config, matches)


def _list_outside(config: RunConfig, pairs: xr.Dataset) -> set[str]:
    """Return the ids of the scenes of some pairs that lie outside the dates of a run."""
    first, last = parse_interval(config.search.datetime)
    times = pd.Series(read_scene_dates(pairs)).dt.tz_localize("UTC")
    return set(times.index[~times.between(first or times.min(), last or times.max())])


def warn_of_other_dates(config: RunConfig, matches: xr.Dataset) -> None:
    """Warn if the dates of a run leave out some of its own scenes. Their pairs stay in the results."""
    if left_out := _list_outside(config, matches) - list_borrowed(config, matches):
        log.warning(
            "search.datetime: leaves out %s of the stored pairs, so the results also cover their time: %s. "
            "Fix: make a new run in another folder",
            format_count(len(left_out), "scene"),
            join_names(sorted(left_out)),
        )


def lay_out_matches(config: RunConfig, matches: xr.Dataset, choices: Choices) -> xr.Dataset:
    """Ask for the layout of a run's lazy matches, in which a plain reader neither mixes years nor slices wrongly."""
    out = matches.copy()
    out.encoding = {**matches.encoding, HIDES_DISORDER: True}
    if choices.borrowed or may_borrow(config):
        is_borrowed = [np.isin(matches[f"image_id{k}"].values, choices.borrowed) for k in (1, 2)]
        out.encoding[MATCHES_BORROWED] = np.logical_or(*is_borrowed)
    return out


def record_run_period(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Record in a run's pairs which time they measure, if it has borrowed scenes."""
    borrowed = list_borrowed(config, velocity)
    if not borrowed:
        return velocity
    own_days = [time for scene, time in read_scene_dates(velocity).items() if scene not in borrowed]
    first_day, last_day = np.array([min(own_days), max(own_days)], "M8[D]")
    start = first_day.astype("M8[Y]").astype("M8[D]")
    end = (last_day.astype("M8[Y]") + np.timedelta64(1, "Y")).astype("M8[D]")
    # An update may have other dates than whole years. They count unless they leave out some of the run's own scenes.
    first, last = parse_interval(config.search.datetime)
    if first is not None and start < np.datetime64(first.date()) <= first_day:
        start = np.datetime64(first.date())
    if last is not None and last_day <= np.datetime64(last.date()) < end:
        end = np.datetime64(last.date()) + np.timedelta64(1, "D")
    return record_period(velocity, start, end)


def explain_borrowed(result: xr.Dataset) -> str:
    """Return the note that lists the borrowed scenes of a result, and how to do without them; "" if there are none."""
    step = provenance.find_step(result, BORROW_STEP)
    if step is None:
        return ""
    scenes = sorted(step["scenes"], key=step["scenes"].get)
    return f"Slow ice needs pairs of a year, so the run has borrowed {', '.join(scenes)}. {BORROWING_NOTE}"

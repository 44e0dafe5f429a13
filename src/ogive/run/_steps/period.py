"""The period of a run that has borrowed scenes, and the sentence that names them."""

import numpy as np
import xarray as xr

from ...core import provenance
from ...core._runtime.words import format_count
from ...core._velocity.period import BORROW_STEP, record_period
from ...scenes._query import parse_interval
from .._defaults.choices import load_choices
from ..config import RunConfig
from .stored_pairs import read_scene_dates

BORROWING_NOTE = (
    "The results keep to the dates that were asked for, and their errors allow for another speed outside them. "
    "A new run with search.borrow set to false uses no other scenes."
)


def record_run_period(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Record in a run's pairs which time they measure, if it has borrowed scenes."""
    choices = load_choices(config.output)
    if choices is None or not choices.borrowed:
        return velocity
    own_days = [time for scene, time in read_scene_dates(velocity).items() if scene not in choices.borrowed]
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


def describe_borrowed(result: xr.Dataset) -> str:
    """Name the days of the scenes that the pairs of a result have borrowed, in a clause; "" if there are none."""
    step = provenance.find_step(result, BORROW_STEP)
    if step is None:
        return ""
    days = ", ".join(sorted(set(step["scenes"].values())))
    return f"{format_count(len(step['scenes']), 'scene is', 'scenes are')} borrowed for annual pairs ({days})"


def explain_borrowed(result: xr.Dataset) -> str:
    """Return the note that lists the borrowed scenes of a result, and how to do without them; "" if there are none."""
    step = provenance.find_step(result, BORROW_STEP)
    if step is None:
        return ""
    scenes = sorted(step["scenes"], key=step["scenes"].get)
    return f"Slow ice needs pairs of a year, so the run has borrowed {', '.join(scenes)}. {BORROWING_NOTE}"

"""The sentences of the methods paragraph on the errors of the pairs and on the mean map, from their provenance."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

from ... import flags
from ...clean._registration import RegistrationSource
from ...core import provenance
from ...core._runtime.words import format_count
from ...core._velocity.baselines import has_vector_flags
from ...core._velocity.corrections import IS_STUCK
from .phrases import join

MAP_FITTED = (
    "A mean map was fitted to all pairs by robust generalised least squares, in which noisy cells drew on their "
    "neighbours."
)
_UNCALIBRATED = "The matching errors of pairs without stable ground were not calibrated."
_ASSUMED = "The precision of a pair without stable ground is assumed, not measured."
_SOURCES = {
    RegistrationSource.ICE: "estimated from the ice itself",
    RegistrationSource.OTHER_PAIRS: "taken from the offsets of the other pairs",
    RegistrationSource.SENSOR: "assumed from the sensor's accuracy",
}
_MAX_NAMED_DATES = 12


def describe_mean_map(step: Mapping[str, Any], pairs: xr.Dataset | None) -> str:
    """Describe the fit of a mean map and the findings that its step records."""
    sentences = [MAP_FITTED]
    if step.get("offsets"):
        with_offsets = format_count(step["offsets"], "pair")
        sentences.append(
            f"The fit estimated the co-registration offsets of {with_offsets} from the ice, and they were removed."
        )
    if step.get("stuck"):
        sentences.append(f"Long pairs that had matched stationary topography were left out{_count_stuck(pairs)}.")
    if step.get("screened") and step["pairs"] > 2:
        sentences.append("The pairs of each cell were screened for chance matches and clear outliers.")
    if step.get("paths"):
        sentences.append(
            "Where the ice left its cell within a pair, the vector was corrected for the strain on its path."
        )
    if step.get("paces"):
        glaciers = format_count(step["paces"], "outline")
        sentences.append(f"The fit allowed for a significant change of speed that the cells of {glaciers} shared.")
    return " ".join(sentences)


def _count_stuck(pairs: xr.Dataset | None) -> str:
    """Return " (n of m vectors)" for those that the mean map removed as stuck at zero; "" if that is not recorded."""
    if pairs is None or IS_STUCK not in pairs:
        return ""
    is_other = pairs["vx"].notnull()
    if has_vector_flags(pairs):
        is_other = is_other | flags.has(pairs["flag"], flags.REJECTED)
    counts = xr.Dataset({"stuck": (pairs[IS_STUCK] == 1).sum(), "vx": is_other.sum()}).compute()
    stuck = int(counts["stuck"])
    kept = int(counts["vx"])
    return f" ({stuck} of {format_count(stuck + kept, 'vector')})"


def _is_registered(history: Mapping[str, Any]) -> bool:
    """Return True if a step has estimated the co-registration errors, from stable ground or from the ice."""
    steps = {step.get("step") for step in history.get("steps", [])}
    return bool(steps & {"correct.stable_ground", "correct.add_registration_error"})


def _may_lack_offsets(history: Mapping[str, Any]) -> bool:
    """Return True if a mean map may have removed the offsets of the pairs, here or in a fused source.

    A map that has recorded nothing about offsets counts as one that has removed them.
    """
    for step in history.get("steps", []):
        if step.get("step") in (provenance.MAP_FIT, provenance.MAP_STEP) and step.get("offsets", True):
            return True
        if any(_may_lack_offsets(source) for source in step.get("sources", []) if source):
            return True
    return False


def describe_pair_errors(history: Mapping[str, Any], pairs: xr.Dataset | None, state: provenance.Correction) -> str:
    """State whether co-registration offsets remain in the pairs, and which errors no stable ground has measured."""
    sentences = []
    if state.state == "none" and not _may_lack_offsets(history):
        sentences.append("Co-registration offsets were not corrected.")
    sources = pairs["registration_source"].values if pairs is not None and "registration_source" in pairs else ()
    if "kernel" in history and state.state in ("none", "some"):
        sentences.append(_UNCALIBRATED if np.size(sources) or _is_registered(history) else _ASSUMED)
    for source, text in _SOURCES.items():
        n_pairs = int(np.sum(np.equal(sources, source)))
        if n_pairs:
            sentences.append(f"The co-registration error of {format_count(n_pairs, 'pair')} was {text}.")
    return " ".join(sentences)


def describe_borrowing(step: Mapping[str, Any]) -> str:
    """Name the period of a run, and the scenes that it has borrowed from other years."""
    first = pd.Timestamp(step["start"])
    last = pd.Timestamp(step["end"]) - pd.Timedelta(days=1)
    days = pd.to_datetime(sorted(set(step["scenes"].values())))
    dates = [f"{day.day} {day:%B %Y}" for day in days]
    if len(dates) > _MAX_NAMED_DATES:
        by_year = pd.Series(dates).groupby(days.year.to_numpy())
        dates = [" to ".join(dict.fromkeys(of_year.iloc[[0, -1]])) for _, of_year in by_year]
    count = format_count(len(step["scenes"]), "scene was", "scenes were")
    return (
        f"Velocities refer to the time between {first.day} {first:%B %Y} and {last.day} {last:%B %Y}. "
        f"For long pairs, {count} borrowed from outside that period ({join(dates)}); "
        "the fit allowed for another speed there."
    )

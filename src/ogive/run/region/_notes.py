"""The notes of a region's result: what is missing, and how the pairs were registered and cleaned."""

from collections.abc import Mapping

import numpy as np
import pandas as pd

from ...core._runtime.words import format_count, format_percent
from ...errors import join_names
from ...products.regional._registration.table import ShiftSource
from ...products.regional.build import Registered
from ._matching import Outcome
from .plan import RegionPlan


def list_notes(
    plan: RegionPlan, outcomes: Mapping[str, Outcome], registered: Mapping[str, Registered], glaciers: pd.DataFrame
) -> dict[str, str]:
    """Return the notes on what is missing and on how the pairs were registered, by their headings."""
    notes = {}
    problems = {name: outcome.problem for name, outcome in registered.items() if outcome.problem}
    if problems:
        n_affected = glaciers.loc[glaciers["incomplete"], "id"].nunique()
        first = min(problems)
        notes["Incomplete"] = (
            f"{len(problems)} of {format_count(len(registered), 'unit')} failed ({join_names(problems)}), "
            f"which touches {format_count(n_affected, 'glacier')}. "
            f"Run the same line to try them again. {first}: {problems[first]}"
        )
    if plan.warnings:
        notes["Left out"] = " ".join(f"{text[0].upper()}{text[1:]}." for text in plan.warnings)
    unreadable = sorted({scene for outcome in outcomes.values() for scene in outcome.unreadable})
    if unreadable:
        notes["Unreadable"] = (
            f"{format_count(len(unreadable), 'scene')} can never be read, and had to be left out: "
            f"{join_names(unreadable)}."
        )
    notes["Glaciers"] = _describe_glaciers(glaciers, len(plan.outlines))
    notes["Registration"] = _describe_registration(registered)
    return notes


def _describe_glaciers(glaciers: pd.DataFrame, n_glaciers: int) -> str:
    """Say how many glaciers have a speed, and how many of their yearly rows are means of a season."""
    measured = glaciers[glaciers["reason"] == ""]
    measured_area = measured.drop_duplicates("id")["area_km2"].sum()
    total_area = glaciers.drop_duplicates("id")["area_km2"].sum()
    n_seasonal = int((measured["seasonal"] > 0.5).sum())
    return (
        f"{measured['id'].nunique()} of {n_glaciers} have a speed in at least one year; "
        f"they hold {format_percent(measured_area / total_area)} of the area. "
        f"Of their {format_count(len(measured), 'yearly speed')}, {n_seasonal} cover only one season."
    )


def _describe_registration(registered: Mapping[str, Registered]) -> str:
    """Say how many pairs were registered on each kind of ground, and name the units whose supposed rock moves."""
    n_pairs = np.sum([outcome.sources for outcome in registered.values() if outcome.sources], axis=0)
    words = {
        ShiftSource.ROCK: "on their own stable ground",
        ShiftSource.NEIGHBOUR: "on that of a neighbouring unit",
        ShiftSource.SLOW_ICE: "on the ice",
        ShiftSource.NONE: "not at all",
    }
    counts = ", ".join(f"{n_pairs[source]} {text}" for source, text in words.items() if n_pairs[source])
    note = f"{format_count(n_pairs.sum(), 'pair was', 'pairs were')} aligned: {counts}."
    moving = sorted(name for name, outcome in registered.items() if outcome.doubt)
    if moving:
        note += (
            f" Ground outside the outlines moves in {join_names(moving)}, and was not used: outline other ice in the "
            f"setting stable.ice, the sea in stable.water, or the rock in stable.rock. {moving[0]}: "
            f"{registered[moving[0]].doubt}"
        )
    return note


def describe_step(done: str, reasons: Mapping[str, str]) -> str:
    """Count the units in which a step was done, and name the others with their reasons.

    `reasons` says for each unit why the step was not done there, and is "" where it was.

    Examples
    --------
    >>> describe_step("Corrected", {"32TLR": "", "32TMS": "too few pairs"})
    'Corrected in 1 of 2 units. Not in 32TMS: too few pairs.'
    """
    n_done = sum(reason == "" for reason in reasons.values())
    text = f"{done} in {n_done} of {format_count(len(reasons), 'unit')}."
    for reason in sorted(set(reasons.values()) - {""}):
        names = [name for name in reasons if reasons[name] == reason]
        text += f" Not in {join_names(names)}: {reason.rstrip('.')}."
    return text

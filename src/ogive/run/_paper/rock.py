"""The words for the checks on stable ground, in a run's report and its methods paragraph."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from ...core._runtime.words import format_count, format_percent
from ...core._velocity.rock_check import SERIES_CHECK, RockCheck, read_check
from ..report import format_value


def describe_rock(attrs: Mapping[Any, Any]) -> str:
    """Describe the checks of the map and of the series that these attributes record; "" if there are none."""
    sentences = []
    of_map = read_check(attrs)
    if of_map is not None:
        sentences.append(_describe_scatter("mean map", of_map))
        if of_map.added.any():
            added = f"{_format(of_map.added_x)} and {_format(of_map.added_y)} m/yr"
            sentences.append(f"So {added} were added in quadrature to the errors of vx and vy.")
    of_series = read_check(attrs, SERIES_CHECK)
    if of_series is not None:
        sentences.append(_describe_scatter("time series", of_series))
        if of_series.added.any():
            added = f"up to {_format(of_series.added.max())} m/yr"
            sentences.append(f"In time windows where that share was below 95 %, the errors were widened by {added}.")
    return " ".join(sentences)


def describe_rock_of_units(checks: Sequence[RockCheck]) -> str:
    """Describe the checks of a region, which has one for each unit and year with enough stable ground."""
    if not checks:
        return "No annual map had enough stable ground for a check of its errors."
    rms = [check.rms for check in checks]
    text = (
        f"On stable ground, {format_count(len(checks), 'annual map')} of single units had a root mean square speed of "
        f"{_format(np.median(rms))} m/yr (median; at most {_format(max(rms))})."
    )
    added = [check.added.max() for check in checks if check.added.any()]
    if not added:
        return f"{text} That scatter was within their errors."
    return (
        f"{text} The errors of {len(added)} were widened by up to {_format(max(added))} m/yr, so that their 95 % "
        "intervals cover that scatter."
    )


def _describe_scatter(subject: str, check: RockCheck) -> str:
    return (
        f"In {check.cells} cells of stable ground, the {subject} had a root mean square speed of {_format(check.rms)} "
        f"m/yr, and {format_percent(check.inside)} of its values lay within their 95 % interval."
    )


def _format(speed: float | np.floating[Any]) -> str:
    return format_value(float(speed), digits=2)

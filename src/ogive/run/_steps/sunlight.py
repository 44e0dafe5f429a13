"""The sunlight correction as a step of a run: it never stops the run, and the report describes its outcome."""

import math
from typing import Any

import xarray as xr

from ... import correct
from ...core import provenance
from ...core._datasets import standard_input
from ...core._sensor_files import name_sensor
from ...errors import GridError, MaskError

_STEP = "correct.sunlight"


@standard_input(directions="unused", velocity="pairs", all_pairs=True)
def correct_sunlight(velocity: xr.Dataset, ice: xr.DataArray | None = None) -> xr.Dataset:
    """Subtract the apparent motion due to the sun's changing height. If the data do not allow it, only record why.

    Parameters
    ----------
    velocity : xr.Dataset
        Filtered pairs.
    ice : xr.DataArray, optional
        bool (y, x). Default: the cells that move.
    """
    try:
        return correct.sunlight(velocity, ice)
    except MaskError:
        reason = "no ice moves beyond the errors of its pairs"
    except GridError:
        reason = "the images have no place on Earth, so the height of the sun is unknown"
    return provenance.record(velocity, _STEP, sensors={}, reason=reason)


def describe_sunlight(velocity: xr.Dataset) -> str:
    """Describe the apparent motion due to sunlight that was subtracted, or why none was; "" if the step did not run."""
    steps = [step for step in provenance.read(velocity).get("steps", []) if step["step"] == _STEP]
    if not steps:
        return ""
    step = steps[-1]
    if not step["sensors"]:
        reason = step.get("reason", "radar images and hillshades do not depend on the sun")
        return f"Not corrected: {reason}."
    sentences = [_describe_sensor(name_sensor(code) or "the images", fit) for code, fit in step["sensors"].items()]
    correction = (velocity["vx_sun_shift"] ** 2 + velocity["vy_sun_shift"] ** 2) ** 0.5
    largest = float(correction.max())
    if largest:
        sentences.append(f"This changes a pair by up to {largest:.1f} m/yr, on {step['ice_cells']} cells of ice.")
    return " ".join(sentences)


def _describe_sensor(name: str, fit: dict[str, Any]) -> str:
    """Describe the apparent motion due to sunlight for one sensor; `fit` is the sensor's entry in the provenance."""
    if "reason" in fit:
        return f"Not corrected for {name}: {fit['reason']}."
    drifts = [
        f"{x:.3f} ± {x_error:.3f} m in x and {y:.3f} ± {y_error:.3f} m in y"
        for (x, y), (x_error, y_error) in zip(fit["metres_per_degree"], fit["error"], strict=True)
    ]
    text = f"In {name}, the ice seems to move by {drifts[0]} for each degree of the sun's height"
    for drift in drifts[1:]:
        text += f", and by {drift} three months later"
    if not any(fit["subtracted"]):
        return f"{text}. That is within its error, so nothing was subtracted."
    shares = " and ".join(f"{math.floor(100 * share)} %" for share in fit["subtracted"])
    return f"{text}; {shares} of it was subtracted."

"""The dataset that `invert` returns: the outputs of an estimator with their coordinates and global attributes."""

import json
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..clean._correlation import correlation_attributes
from ..core import grid
from ..core._attrs import IMAGE_DATES, TIME
from ..core._velocity.rock_check import MAP_CHECK, SERIES_CHECK, RockCheck
from ..core.ground import LENGTHS
from ..core.provenance import carry_over, correction_attributes
from ._observations import Method


def label_outputs(
    outputs: Mapping[str, Any], estimator: Method, bounds: NDArray[np.datetime64], velocity: xr.Dataset
) -> xr.Dataset:
    """Return an estimator's outputs as a dataset on the grid of the pairs. `bounds` is (windows, 2): start and end."""
    variables = {}
    for name, (time_dims, _, attrs) in estimator.variables.items():
        dims = ("time", "y", "x") if time_dims else ("y", "x")
        variables[name] = (dims, outputs[name], dict(attrs))
    centres = bounds[:, 0] + (bounds[:, 1] - bounds[:, 0]) // 2
    time_attrs = {**TIME, "long_name": "centre of the window", "bounds": "time_bnds"}
    coords = {
        "time": ("time", centres, time_attrs),
        "time_bnds": (("time", "bnds"), bounds),
        **{name: velocity[name] for name in ("y", "x", "mapping") if name in velocity.variables},
    }
    series = xr.Dataset(variables, coords)
    if "dx" in series:
        return series.assign_coords(reference_date=((), bounds[0, 0], {"long_name": "when dx and dy are zero"}))
    return series


def describe_series(
    velocity: xr.Dataset,
    method: str,
    parameters: Mapping[str, Any],
    end_windows: Mapping[str, str],
    image_times: NDArray[np.datetime64],
    check: RockCheck | None,
) -> dict[str, Any]:
    """Return the global attributes of a series.

    Parameters
    ----------
    velocity : xr.Dataset
        The pairs that were inverted.
    method : str
    parameters : dict
        The settings of the inversion, which are stored as JSON.
    end_windows : dict
        The attributes that name the windows which were cut or left out.
    image_times : datetime64 array
        Acquisition times of the images, in any order and with repeats.
    check : RockCheck or None
        What the series reads on stable ground.
    """
    image_days = np.unique(image_times.astype("M8[D]"))
    return {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity, time series",
        "kind": "series",
        "schema_version": grid.SCHEMA_VERSION,
        "method": method,
        "parameters": json.dumps(parameters),
        **end_windows,
        IMAGE_DATES: " ".join(image_days.astype(str)),
        "year_length_days": grid.YEAR_DAYS,
        **{name: velocity.attrs[name] for name in (LENGTHS, "projection", MAP_CHECK) if name in velocity.attrs},
        **({} if check is None else {SERIES_CHECK: check.to_json()}),
        **correction_attributes(velocity),
        **correlation_attributes(velocity.attrs),
        "provenance": carry_over(velocity),
    }

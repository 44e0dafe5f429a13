"""The order of corrections and filters in runs and regions, the filters by name, and the halo that they need."""

from collections.abc import Callable, Mapping
from typing import Any

import xarray as xr

from . import filters
from .clean._error_parts import add_error_parts
from .clean._filtering import Plan
from .clean._holes import radius_in_cells
from .clean._registration import add_registration_error
from .clean._scales import scales_of
from .core import provenance
from .core._inputs.arguments import ArgumentError
from .core._inputs.untrusted import wrap_parse_errors
from .errors import ParameterError

FILTERS = (
    "outliers",
    "local_median",
    "agreement",
    "vector_median",
    "correlation",
    "speed_limit",
    "patches",
    "fill",
    "median",
)
"""The filters that a run file can name."""

Correction = Callable[[xr.Dataset], xr.Dataset]


def clean_pairs(
    raw: xr.Dataset, named: Mapping[str, Mapping[str, Any]], *, register: Correction | None, sunlight: Correction | None
) -> xr.Dataset:
    """Register pairs, add their error terms, filter them and correct for sunlight; lazy if the input is.

    The parallax is left in: its correction needs all pairs of a cell, and a region cleans one batch at a time.

    Parameters
    ----------
    raw : xr.Dataset
        Matches of one pixel size.
    named : mapping
        The filters and their parameters, in order.
    register, sunlight : callable or None
        The steps that need the whole scene. A run fits them now; a region applies the fits that it has stored.
        Without `register` the errors come last, because the filtered ice must then show how large the offsets are.

    Raises
    ------
    ParameterError
        See `apply_named_filters`.
    """
    # A run warns when it registers, and a region once for all its windows.
    velocity = add_error_parts(register(raw), warn=False) if register else raw
    velocity = apply_named_filters(velocity, named)
    velocity = sunlight(velocity) if sunlight else velocity
    return velocity if register else add_registration_error(velocity)


def apply_named_filters(velocity: xr.Dataset, named: Mapping[str, Mapping[str, Any]]) -> xr.Dataset:
    """Apply filters with their parameters, in order; lazy if the input is.

    Raises
    ------
    ParameterError
        A filter or parameter is unknown, or a value is out of range.
    """
    for name, parameters in named.items():
        if name not in FILTERS:
            raise ParameterError("filters", rule=f"are {', '.join(FILTERS)}", value=repr(name))
        with wrap_parse_errors(f"filter {name}", ParameterError):
            try:
                velocity = getattr(filters, name)(velocity, **parameters)
            except ArgumentError as error:
                what = f"filter {name}"
                if error.what != name:
                    what += f", {error.what}"
                error.reword(what=what)
                raise
    return velocity


def measure_filter_halo(filtered: xr.Dataset) -> int:
    """Return the halo [cells] that all the filters in a velocity's provenance need together."""
    scales = scales_of(filtered)
    halo = 0
    for step in provenance.read(filtered).get("steps", []):
        plan = Plan(scales, scales.links(), max_stride=step.get("max_stride", 1))
        match step["step"].removeprefix("filters."):
            case "patches":
                halo += plan._replace(area=step["chips"]).halo
            case "local_median" | "vector_median":
                halo += plan.measure_halo(step["window"] // 2)
            case "agreement" | "outliers":
                # Each round looks two strides far, and `outliers` has five.
                halo += plan.measure_halo(2 * step.get("rounds", 5))
            case "median":
                halo += step["window"] // 2
            case "fill":
                halo += int(radius_in_cells(filtered, step["max_distance"])) if "max_distance" in step else 1
    return halo

"""The dataset of a mean map: its labelled variables, its coordinates and its global attributes."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ..clean._correlation import Correlation, assume_correlation, read_correlation
from ..clean._scales import scales_of
from ..core import grid
from ..core._velocity.corrections import IMAGE_OFFSETS
from ..core._velocity.map_variables import MAP_VARIABLES
from ..core._velocity.period import read_period
from ..core.ground import LENGTHS
from ..core.provenance import correction_attributes
from ._mean_fit.neighbours import RADIUS_CELLS
from ._pairs import read_pair_fields


def build_map(maps: Mapping[str, NDArray[Any]], velocity: xr.Dataset, findings: Mapping[str, str]) -> xr.Dataset:
    """Return arrays (y, x) as the mean map of these pairs. `findings` are the global attributes from its fit."""
    start, end = read_period(velocity)
    _, _, t2 = read_pair_fields(velocity)
    if end < t2.max():
        end -= np.timedelta64(1, "s")  # a year ends on 31 December
    attrs = {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity, mean map",
        "kind": "mosaic",
        "schema_version": grid.SCHEMA_VERSION,
        "time_coverage_start": pd.Timestamp(start).isoformat(timespec="seconds"),
        "time_coverage_end": pd.Timestamp(end).isoformat(timespec="seconds"),
        "year_length_days": grid.YEAR_DAYS,
        **{name: velocity.attrs[name] for name in (LENGTHS, "projection", IMAGE_OFFSETS) if name in velocity.attrs},
        **correction_attributes(velocity),
        **pool_correlation(choose_correlation(velocity), scales_of(velocity).cell).attributes(),
        **findings,
        "provenance": velocity.attrs.get("provenance", "{}"),
    }
    variables = {name: label_map(name, maps[name]) for name in MAP_VARIABLES if name in maps}
    return xr.Dataset(variables, read_map_coordinates(velocity), attrs)


def label_map(name: str, values: NDArray[Any]) -> xr.Variable:
    """Return an array (y, x) as the variable of a mean map that has this name."""
    return xr.Variable(("y", "x"), values, {**MAP_VARIABLES[name].attrs, "grid_mapping": "mapping"})


def read_map_coordinates(velocity: xr.Dataset) -> dict[str, xr.Variable]:
    """Return `y`, `x` and `mapping`, as far as the pairs have them."""
    return {name: velocity.variables[name] for name in ("y", "x", "mapping") if name in velocity.variables}


def choose_correlation(velocity: xr.Dataset) -> Correlation:
    """Return the spatial correlation of the pairs' errors: the one that they state, or else that of their chips."""
    scales = scales_of(velocity)
    return read_correlation(velocity.attrs) or assume_correlation(scales, scales.cell)


def pool_correlation(correlation: Correlation, cell: float) -> Correlation:
    """Return the correlation in a mean map from that in its pairs: cells with shared neighbours act as larger chips."""
    return correlation._replace(chip=correlation.chip + RADIUS_CELLS * cell)

"""The dataset of a mean map: the names and attributes of its variables, and its global attributes."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..clean._correlation import Correlation, assume_correlation, read_correlation
from ..clean._scales import scales_of
from ..core import grid
from ..core._attrs import RATE, map_attributes
from ..core._velocity.corrections import GAIN_ERROR, GLACIER, IMAGE_OFFSETS
from ..core._velocity.error_parts import COMMON, STUCK
from ..core._velocity.period import read_period
from ..core._velocity.rock_check import STILL_GROUND
from ..core.ground import LENGTHS
from ..core.provenance import correction_attributes
from ._coarse_pairs import COARSE_STUCK, STUCK_ATTRIBUTES
from ._mean_fit.neighbours import RADIUS_CELLS
from ._mean_fit.passes import Remark
from ._on_rock import STILL_ATTRIBUTES
from ._outlines import OUTLINE
from ._pairs import read_pair_fields

_COMPONENTS = ("vx", "vy")
_MONTHS = "january february march april may june july august september october november december"
_ERROR_LONG_NAMES = {
    "error": "error of {}, 1 sigma",
    "common_error": COMMON.long_name,
    "smoothing_error": "part of {}_error from the smoothing by chips and among neighbours",
    "stuck_error": STUCK.long_name,
}
VARIABLES: dict[str, dict[str, Any]] = {
    **{name: map_attributes(name) for name in ("vx", "vy", "v")},
    **{
        f"{component}_{part}": {**RATE, "long_name": long_name.format(component)}
        for part, long_name in _ERROR_LONG_NAMES.items()
        for component in _COMPONENTS
    },
    "v_error": {**RATE, "long_name": _ERROR_LONG_NAMES["error"].format("v")},
    "count": {"units": "1", "long_name": "number of good pairs"},
    "stuck_count": {"units": "1", "long_name": "number of pairs that matched relief which stays in place"},
    "short_days": {"units": "day", "long_name": "baseline below which pairs are short, and judge the longer ones"},
    "months": {
        "long_name": "months of the year that good pairs cover",
        "flag_masks": 1 << np.arange(12, dtype=np.uint16),
        "flag_meanings": _MONTHS,
    },
    "flag": flags.attributes(),
    "quality": {
        "long_name": "remarks on the value",
        "flag_masks": np.array(list(Remark), np.uint8),
        "flag_meanings": " ".join(str(bit.name).lower() for bit in Remark),
    },
    OUTLINE: {"long_name": "number of the cell's pace in the attribute paces, from 1; 0 = none"},
    "pace_gain": {"units": "1", "long_name": "how far the cell follows the pace: 1 = wholly, 0 = it is steady"},
    GAIN_ERROR: {"units": "1", "long_name": "error of pace_gain, 1 sigma"},
}
"""The attributes of the variables that every mean map has."""
ALL_VARIABLES = {
    **VARIABLES,
    STILL_GROUND: STILL_ATTRIBUTES,
    GLACIER: {"long_name": "number of the cell's outline, from 1 for the largest; 0 = no ice"},
    COARSE_STUCK: STUCK_ATTRIBUTES,
}
"""The attributes of all variables, also of those that depend on rock, outlines, or several sizes of pixels."""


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
    variables = {name: label_map(name, maps[name]) for name in ALL_VARIABLES if name in maps}
    return xr.Dataset(variables, read_map_coordinates(velocity), attrs)


def label_map(name: str, values: NDArray[Any]) -> xr.Variable:
    """Return an array (y, x) as the variable of a mean map that has this name."""
    return xr.Variable(("y", "x"), values, {**ALL_VARIABLES[name], "grid_mapping": "mapping"})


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

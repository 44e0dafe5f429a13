"""`mean_map(when=)`: the map that figures and exports show for a time, as a dataset."""

import numpy as np
import pandas as pd
import xarray as xr

from .._advice import advise
from ..core import grid, provenance
from ..core._attrs import ESTIMATOR
from ..core._datasets import standard_input
from ..core._datasets.when import When, read_spans
from ..core._velocity.baselines import read_stated_errors
from ..core._velocity.map_variables import GLACIER, Remark
from ..core._velocity.median_map import time_dimension
from ..core.ground import LENGTHS
from ..errors import ParameterError
from ._map_dataset import choose_correlation, label_map, read_map_coordinates

_VARIABLES = ("vx", "vy", "v", "vx_error", "vy_error", "v_error", "count", "flag", "quality", GLACIER)
_ATTRIBUTES = (LENGTHS, "projection", ESTIMATOR, "method", "parameters")


@standard_input(directions="warn", of_run="series", velocity=("cells", "times", "flags"))
def map_time(velocity: xr.Dataset, *, when: When) -> xr.Dataset:
    """Return the one layer that `standard_input` leaves of a time as a map (y, x), in memory."""
    time = str(time_dimension(velocity))
    if when is None:
        fix = advise("give a month or a year of pairs with errors", "one year of a region", "a position: {when=0}")
        value = f"{velocity.sizes[time]} layers"
        raise ParameterError("when", rule="must name one layer, or a time that can be averaged", value=value, fix=fix)
    layer = velocity.isel({time: [when]})
    start, end = (pd.Timestamp(instant).isoformat(timespec="seconds") for instant in read_spans(layer, time)[0])
    if time == "mid_date":
        layer = layer.assign(read_stated_errors(layer))
    maps = layer[[name for name in _VARIABLES if name in layer]].isel({time: 0}).compute()
    if "quality" in maps and ESTIMATOR not in layer.attrs and "year" not in layer.variables:
        # A single window lacks none of its days, whatever the mean map of its series lacks.
        maps["quality"] = maps["quality"].fillna(0).astype(np.uint8) & np.uint8(
            Remark.MAYBE_STUCK | Remark.CONTRADICTED
        )
    variables = {}
    for name, values in maps.items():
        variables[name] = label_map(str(name), values.broadcast_like(maps["vx"]).values.copy())
    attrs = {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity, mean of a period",
        "kind": "mosaic",
        "schema_version": grid.SCHEMA_VERSION,
        "time_coverage_start": start,
        "time_coverage_end": end,
        "year_length_days": grid.YEAR_DAYS,
        **{name: layer.attrs[name] for name in _ATTRIBUTES if name in layer.attrs},
        **provenance.correction_attributes(layer),
        **choose_correlation(layer).attributes(),
        "provenance": provenance.carry_over(layer),
    }
    mean = xr.Dataset(variables, read_map_coordinates(layer), attrs)
    return provenance.record(mean, "mean_of_period", start=start[:10], end=end[:10])

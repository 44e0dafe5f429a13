"""The trend and the seasonal cycle of a series, as maps that `draw_quantity` can draw."""

import json

import numpy as np
import xarray as xr

from .._advice import advise
from ..core._velocity.map_variables import GLACIER
from ..core._velocity.unseen import find_significant_cycles
from ..errors import ParameterError

CLIMATOLOGY = ("dv_dt", "v_amp", "v_phase")
_NO_CYCLE = {"flag_masks": 1, "flag_meanings": "no_significant_cycle"}


def select_climatology(series: xr.Dataset, name: str) -> xr.Dataset:
    """Return one map of `CLIMATOLOGY` with its error, the ice and its period.

    Raises
    ------
    ParameterError
        The dataset lacks that map.
    """
    if name not in series:
        fix = advise("pass {ogive.invert(pairs, method='annual')}, where pairs may be a run's folder or result")
        raise ParameterError("dataset", rule=f"must be a series with the variable {name}", fix=fix)
    maps = series[[variable for variable in (name, f"{name}_error") if variable in series]]
    if GLACIER in series:
        maps["ice"] = series[GLACIER] > 0
    # A series may name a day in every cell, also where it has no cycle.
    if name == "v_phase" and {"v_amp", "v_amp_error"} <= set(series):
        is_noise = series["v_amp"].notnull() & ~find_significant_cycles(series)
        maps[name] = maps[name].where(~is_noise)
        maps["flag"] = is_noise.astype(np.uint8).drop_attrs(deep=False).assign_attrs(_NO_CYCLE)
    maps.attrs = {key: value for key, value in series.attrs.items() if key != "kind"}
    if "time_bnds" in series.variables:
        years = json.loads(series.attrs.get("parameters", "{}")).get("climatology")
        first, last = years or (series["time"].dt.year.values[[0, -1]])
        maps.attrs |= {"time_coverage_start": str(first), "time_coverage_end": str(last)}
    return maps

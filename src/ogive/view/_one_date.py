"""The date that is shown of a series of maps that have no meaningful median: directions, classes, moving fractures."""

import numpy as np
import xarray as xr

from ..core._datasets.when import check_position
from ..core._velocity.median_map import time_dimension
from ..core.kinds import kind_of
from ..errors import ParameterError
from ..products._layers import find_valid, period_of

_MOST_DATES = 8
"""Dates that are read to find the fullest; a cube of images would take long."""


def select_date(dataset: xr.Dataset, variable: str, when: int | None) -> xr.Dataset:
    """Return the map at a position in time, by default the one with the fewest gaps; its attributes name its dates.

    Raises
    ------
    ParameterError
        `when` is out of range.
    """
    time = time_dimension(dataset)
    count = dataset.sizes[time] if time else 1
    if not count:
        raise ParameterError("dataset", rule="needs at least one time", value=dict(dataset.sizes))
    if when is not None:
        check_position(when, dataset)
    if time is not None:
        dataset = dataset.isel({time: _find_fullest(dataset, variable, time) if when is None else when})
        dataset = dataset.assign_attrs(one_date_of=count) if when is None and count > 1 else dataset
    period = period_of(dataset)
    if period is None and "time" in dataset.coords and dataset["time"].dtype.kind == "M":
        period = np.repeat(dataset["time"].values, 2)
    if period is None or (time is None and "time_coverage_start" in dataset.attrs and "time" not in dataset.coords):
        return dataset
    return dataset.assign_attrs(time_coverage_start=str(period[0]), time_coverage_end=str(period[1]))


def _find_fullest(dataset: xr.Dataset, variable: str, time: str) -> int:
    """Return the position of the date with most values, among some that are spread evenly; of equals the last."""
    positions = np.unique(np.linspace(0, dataset.sizes[time] - 1, _MOST_DATES).round().astype(int))[::-1]
    if positions.size == 1:
        return 0
    maps = dataset.isel({time: positions})
    has_flags = kind_of(maps).flags and "flag" in maps and time in maps["flag"].dims
    is_valid = find_valid(maps) if has_flags else maps[variable].notnull()
    return int(positions[is_valid.sum([dim for dim in is_valid.dims if dim != time]).values.argmax()])

"""The time series of a run, or the reason why it has none."""

import sys
from functools import partial
from math import prod
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ... import store
from ...core._columns import widen_chunks
from ...core._runtime.words import format_count
from ...core._storage import storage_of
from ...core._storage.paths import as_path
from ...errors import ParameterError
from ...invert import invert
from ...invert._end_windows import quiet_windows
from ...invert._first_map import skip_first_map
from ...invert._windows import NO_WINDOW_FIX
from ...store._schema import LEFT_OUT_VALUES, SERIES_CHUNK_CELLS
from ..config import INVERTED, SERIES, RunConfig
from .cells import find_matched_cells
from .writing import renew_store, write_in_two_steps, write_store

_MAX_SMALL_BLOCKS = 16


class SeriesPlan(NamedTuple):
    """The time series of a run before it is computed."""

    series: xr.Dataset | None
    """The lazy series; None if the run has none."""
    reason: str
    """A sentence that explains why there is no series; "" if there is one."""


def plan_series(config: RunConfig, velocity: xr.Dataset, mean: xr.Dataset | None = None) -> SeriesPlan:
    """Set up the lazy time series of a run, or explain why it has none.

    A run calls this several times, so it logs nothing. The run's note "Time series" names windows that were cut short.

    Raises
    ------
    ParameterError
        See `invert`; windows that do not fit are an error only if the run file specifies them.
    """
    if config.invert is None:
        return SeriesPlan(None, "There is no time series: the run file asks for none.")
    default_windows = config.invert.every is None
    # A single pair gets no series, unless the run has already stored one.
    if default_windows and velocity.sizes["mid_date"] == 1 and not (as_path(config.output) / SERIES).exists():
        return SeriesPlan(None, "There is no time series: one pair gives one map.")
    try:
        with quiet_windows(), skip_first_map():
            series = invert(velocity, mean=mean, method=config.invert.method, every=config.invert.every)
    except ParameterError as error:
        if not (default_windows and error.fix == NO_WINDOW_FIX):
            raise
    else:
        return SeriesPlan(series, "")
    span = velocity["acquisition_date_img2"].values.max() - velocity["acquisition_date_img1"].values.min()
    days = format_count(f"{span / pd.Timedelta(days=1):.0f}", "day")
    reason = (
        f"There is no time series: no time window of the method “{config.invert.method}” fits into the {days} "
        "of the images. Add scenes, or shorten invert.every."
    )
    return SeriesPlan(None, reason)


def leave_out_empty_columns(series: xr.Dataset, velocity: xr.Dataset) -> tuple[xr.Dataset, NDArray[np.bool_] | None]:
    """Return the series and the `where` with which `write` skips the blocks that have no matched cell.

    All cells of these blocks are alike. One of them is computed, and the store takes its values as fill values.
    """
    is_matched = find_matched_cells(velocity)
    if is_matched is None or series["vx"].chunks is None:
        return series, None
    row_starts, column_starts = (np.cumsum((0, *series["vx"].chunksizes[axis][:-1])) for axis in ("y", "x"))
    has_cells = np.logical_or.reduceat(np.logical_or.reduceat(is_matched, row_starts, 0), column_starts, 1)
    if has_cells.all():
        return series, None
    row, column = np.argwhere(~has_cells)[0]
    cell = series.isel(y=row_starts[row], x=column_starts[column]).compute()
    values = {name: np.unique(variable.values) for name, variable in cell.data_vars.items()}
    if any(distinct.size > 1 for distinct in values.values()):
        return series, None
    series = series.copy()
    series.encoding = {**series.encoding, LEFT_OUT_VALUES: {name: distinct[0] for name, distinct in values.items()}}
    return series, is_matched


def store_series(config: RunConfig, series: xr.Dataset, **options: Any) -> None:
    """Write a run's series. Its many small blocks keep all workers busy, but a map would cost a request for each."""
    vx = series["vx"].data
    if prod(vx.numblocks) > _MAX_SMALL_BLOCKS and max(vx.chunksize[1:]) < SERIES_CHUNK_CELLS:
        write = partial(write_in_two_steps, config, series, INVERTED, _join_blocks, SERIES, **options)
    else:
        write = partial(write_store, config, series, SERIES, overwrite=True, resume=True, **options)
    renew_store(config, SERIES, series, write)
    store.remove(storage_of(as_path(config.output) / INVERTED))


def _join_blocks(config: RunConfig, series: xr.Dataset) -> xr.Dataset:
    maps = {name: variable for name, variable in series.data_vars.variables.items() if variable.chunks is not None}
    return series.assign({name: widen_chunks(maps[name], SERIES_CHUNK_CELLS, sys.maxsize) for name in maps})

"""Time series in a region: the pairs of each unit (a tile, or a path and row) are inverted as in an ordinary run."""

from collections.abc import Callable, Collection, Sequence
from importlib.metadata import version

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import store
from ...core._runtime.progress import begin_step
from ...core._storage import storage_of
from ...core._storage.objects import Storage
from ...core._velocity.map_variables import OUTLINE
from ...cube._masks import as_mask
from ...errors import ParameterError
from ...invert import mean_map
from ...invert._end_windows import log_end_windows
from ...invert._windows import NO_WINDOW_FIX
from ...products.regional._matches import UNITS
from ...products.regional._tasks import Executor, hash_values, read_state, write_state
from ...products.regional._vectors import UnitState
from ...products.regional.build import hash_pairs
from ...store._lost import is_intact
from ..config import SERIES, InvertSection, RunConfig
from .parallax import correct_parallax
from .series import plan_series

_RECORD = "series"
"""Name of the state file that holds, for each unit, the checksum of the inputs of its finished series."""


def wants_series(config: RunConfig) -> bool:
    """Return True if a region writes series. By default it does not: series are many times as large as the mosaic."""
    return config.invert not in (None, InvertSection())


def renew_series(
    config: RunConfig,
    units: Sequence[UnitState],
    open_unit: Callable[[str], tuple[xr.Dataset, NDArray[np.bool_], NDArray[np.integer]]],
    executor: Executor,
) -> dict[str, str]:
    """Write or resume the series of each unit. Return, by unit name, why it has no series, or "" if it has one.

    `open_unit` returns the cleaned pairs of a unit, the mask of its ice, and the number of each cell's glacier.
    """
    output = storage_of(config.output)
    reasons = {}
    wanted = [unit for unit in units if unit.matches and wants_series(config)]
    settings = dict(config.invert or {}) | {"years": config.region.years}
    inputs = {unit.area.name: hash_values(hash_pairs(unit), settings, version("ogive")) for unit in wanted}
    finished = remove_other_series(output, inputs)
    for name in inputs:
        path = f"{output.name}/{UNITS}/{name}/{SERIES}"
        if finished[name] == inputs[name] and is_intact(storage_of(path)):
            reasons[name] = ""
            continue
        begin_step(f"computing the time series of {name}")
        write_state(output, _RECORD, finished | {name: ""})
        pairs, ice, glacier_numbers = open_unit(name)
        pairs = correct_parallax(pairs)
        mask = as_mask(ice, pairs, "ice").assign_coords({OUTLINE: (("y", "x"), glacier_numbers)})
        try:
            series, reason = plan_series(config, pairs, mean_map(pairs, ice=mask))
        except ParameterError as error:
            if error.fix != NO_WINDOW_FIX:
                raise
            series = None
            reason = "Its images span no time window of invert.every."
        reasons[name] = reason
        if series is not None:
            log_end_windows(series)
            store.write(
                series,
                path,
                client=executor.client,
                workers=executor.workers,
                progress=False,
                overwrite=True,
                resume=True,
                where=ice,
            )
        else:
            store.remove(storage_of(path))
        executor.check_lock()
        finished[name] = inputs[name]
        write_state(output, _RECORD, finished)
    return reasons


def remove_other_series(output: Storage, names: Collection[str]) -> dict[str, str]:
    """Delete the series of all units but these. Return the recorded checksum of each of these; "" if there is none."""
    recorded = read_state(output, _RECORD)
    for name in recorded.keys() - set(names):
        store.remove(storage_of(f"{output.name}/{UNITS}/{name}/{SERIES}"))
    kept = {name: recorded.get(name, "") for name in names}
    if kept != recorded:
        write_state(output, _RECORD, kept)
    return kept

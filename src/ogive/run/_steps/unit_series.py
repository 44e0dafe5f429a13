"""The section `invert` in a region: each unit gets the time series that an ordinary run makes of its pairs."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import xarray as xr

from ... import store
from ...core._runtime.progress import begin_step
from ...core._storage import storage_of
from ...core._storage.objects import Storage
from ...errors import ParameterError
from ...invert._end_windows import log_end_windows
from ...invert._windows import NO_WINDOW_FIX
from ...products.regional._matches import UNITS
from ...products.regional._tasks import Executor, hash_values, read_state, write_state
from ...products.regional._vectors import UnitState
from ...products.regional.build import hash_pairs
from ..config import SERIES, InvertSection, RunConfig
from .parallax import correct_parallax
from .series import plan_series

_RECORD = "series"
"""The record of the inputs with which each series was begun."""


def wants_series(config: RunConfig) -> bool:
    """Return True if a region writes series. By default it does not: they are many times the size of its mosaic."""
    return config.invert not in (None, InvertSection())


def renew_series(
    config: RunConfig,
    units: Sequence[UnitState],
    open_unit: Callable[[str], tuple[xr.Dataset, Any]],
    executor: Executor,
) -> dict[str, str]:
    """Write or resume the series of each unit; return why it has none, or "".

    `open_unit` returns the cleaned pairs of a unit, and the mask of its ice.
    """
    output, reasons = storage_of(config.output), {}
    wanted = [unit for unit in units if unit.matches and wants_series(config)]
    inputs = {unit.area.name: hash_values(hash_pairs(unit), dict(config.invert or {})) for unit in wanted}
    remove_outdated_series(output, inputs)
    for name in inputs:
        begin_step(f"computing the time series of {name}")
        pairs, ice = open_unit(name)
        try:
            series, reasons[name] = plan_series(config, correct_parallax(pairs))
        except ParameterError as error:
            if error.fix != NO_WINDOW_FIX:
                raise
            series, reasons[name] = None, "Its images span no window of invert.every."
        if series is not None:
            log_end_windows(series)
            store.write(
                series,
                f"{output.name}/{UNITS}/{name}/{SERIES}",
                client=executor.client,
                workers=executor.workers,
                progress=False,
                overwrite=True,
                resume=True,
                where=ice,
            )
        executor.check_lock()
    return reasons


def remove_outdated_series(output: Storage, inputs: Mapping[str, str]) -> None:
    """Delete the series that were begun with other inputs than these checksums, and record the new ones."""
    begun = read_state(output, _RECORD)
    for name in begun.keys() | inputs.keys():
        if begun.get(name) != inputs.get(name):
            store.remove(storage_of(f"{output.name}/{UNITS}/{name}/{SERIES}"))
    if begun != inputs:
        write_state(output, _RECORD, dict(inputs))

"""A unit's pairs after `clean_pairs`, as in an ordinary run, with the unit's own registration and sunlight.

Nothing but tables is stored. Each task cleans the window that it reads, with a halo that covers all filters.
"""

import json
from functools import partial
from io import BytesIO
from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ...._cleaning import clean_pairs, measure_filter_halo
from ....clean._error_parts import measure_error_halo
from ....clean._sunlight import SunShifts, fit_sun_shifts, subtract_sun_shifts
from ....core._storage import storage_of
from ....core._velocity.beyond_front import drop_vectors_beyond
from .._glaciers import WATER, read_glaciers
from .._matches import NAMES, UNITS, Matches, open_matches
from .._tasks import put_if_changed
from .table import COMPONENTS, REGISTRATION, apply_table, read_table

Float = NDArray[np.float64]
Mask = NDArray[np.bool_]

SUNLIGHT = "sunlight.npz"
"""File of a unit: its `SunShifts`, and the ice on which they are subtracted."""
_WINDOW_CELLS = 256
"""Side of the windows in which the sample for that fit is filtered."""
_ALL = slice(None)
_CORNER = slice(0, 2)


class Cleaning(NamedTuple):
    """The settings that act on registered pairs."""

    filters: str = '{"local_median": {}}'
    """The section `filters` as JSON text, which can be hashed and keeps their order."""
    sunlight: bool = False


DEFAULT_CLEANING = Cleaning()


class Cleaner:
    """Cleans the matches of one unit, whole or window by window."""

    def __init__(self, output: str, unit: str, table: pd.DataFrame, cleaning: Cleaning) -> None:
        self.table = table
        self._filters = json.loads(cleaning.filters)
        self._names = (*NAMES, "corr") if "correlation" in self._filters else NAMES
        self.glaciers = read_glaciers(output, unit)
        self._sunlight = _read_sunlight(output, unit) if cleaning.sunlight else None

    def clean(self, raw: xr.Dataset, pairs: slice = _ALL, rows: slice = _ALL, columns: slice = _ALL) -> xr.Dataset:
        """Correct and filter raw matches, which are this part of the unit; lazy if they are."""
        sunlight = None
        if self._sunlight is not None:
            (shift, drift_error, sensors), ice = self._sunlight
            shifts = SunShifts(shift[:, pairs], drift_error[pairs], sensors)
            sunlight = partial(subtract_sun_shifts, shifts=shifts, ice=ice[rows, columns])
        register = partial(apply_table, table=self.table.iloc[pairs])
        cleaned = clean_pairs(raw, self._filters, register=register, sunlight=sunlight)
        if self.glaciers is None or not (is_water := self.glaciers.outline[rows, columns] == WATER).any():
            return cleaned
        return drop_vectors_beyond(cleaned, xr.Variable(("y", "x"), is_water))

    def read_window(self, matches: Matches, batch: int, rows: slice, columns: slice) -> xr.Dataset:
        """Read and clean a window of one batch; cells within `measure_halo` of its edge lack neighbours."""
        raw = matches.read_window(batch, rows, columns, self._names)
        return self.clean(raw, dict(matches.batches())[batch], rows, columns)

    def describe_pairs(self, matches: Matches) -> xr.Dataset:
        """Clean a corner without vectors, to get the provenance and all that cleaning gives a pair as a whole."""
        return self.clean(matches.make_blank(_CORNER, _CORNER, self._names), _ALL, _CORNER, _CORNER)

    def measure_halo(self, matches: Matches) -> int:
        """Return the cells around a vector on which the filters and the parts of its error depend."""
        corner = self.describe_pairs(matches)
        return measure_filter_halo(corner) + measure_error_halo(corner)


def measure_sunlight(output: str, unit: str, version: str, filters: str, ice: Mask, matched: Mask) -> str:
    """Fit the drift to the matched ice of a unit, and write `SUNLIGHT`: the body of a task.

    Returns the reason why nothing is subtracted, or "".
    """
    storage = storage_of(output)
    matches = open_matches(output, unit, version)
    table = read_table(storage, unit, REGISTRATION)
    cleaner = Cleaner(output, unit, table, Cleaning(filters))
    halo = cleaner.measure_halo(matches)

    def read(sampled: NDArray[np.intp], rows: NDArray[np.intp], columns: NDArray[np.intp]) -> tuple[Float, Float]:
        vectors = np.empty((2, len(table), rows.size))
        windows = rows // _WINDOW_CELLS * ice.shape[1] + columns // _WINDOW_CELLS
        for window in np.unique(windows):
            cells = np.flatnonzero(windows == window)
            y, x = (
                slice(max(0, int(k[cells].min()) - halo), min(n, int(k[cells].max()) + 1 + halo))
                for k, n in zip((rows, columns), ice.shape, strict=True)
            )
            for batch, pairs in matches.batches():
                velocity = cleaner.read_window(matches, batch, y, x)
                for component, name in zip(vectors, COMPONENTS, strict=True):
                    component[pairs, cells] = velocity[name].values[:, rows[cells] - y.start, columns[cells] - x.start]
        return vectors[0, sampled], vectors[1, sampled]

    shift, drift_error, sensors = (
        fit_sun_shifts(matches.pairs, ice & matched, read)
        if (ice & matched).any()
        else SunShifts(np.zeros((2, len(table))), np.zeros(len(table)), {"all": {"reason": "no cell lies on ice"}})
    )
    file = BytesIO()
    np.savez_compressed(file, shift=shift, drift_error=drift_error, sensors=json.dumps(sensors), ice=ice)
    put_if_changed(storage, f"{UNITS}/{unit}/{SUNLIGHT}", file.getvalue())
    reasons = (str(fit["reason"]) for fit in sensors.values() if "reason" in fit)
    return "" if shift.any() else next(reasons, "the drift is within its error")


def _read_sunlight(output: str, unit: str) -> tuple[SunShifts, Mask]:
    """Read the file `SUNLIGHT` of a unit."""
    with np.load(BytesIO(storage_of(output).get(f"{UNITS}/{unit}/{SUNLIGHT}"))) as saved:
        return SunShifts(saved["shift"], saved["drift_error"], json.loads(str(saved["sensors"]))), saved["ice"]

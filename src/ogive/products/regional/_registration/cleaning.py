"""A unit's pairs after the steps of an ordinary run: registration, filters, and the correction for sunlight.

Nothing but tables is stored. Each task cleans the window that it reads, with a halo that covers all filters.
"""

import json
from io import BytesIO
from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ....clean._geometry import add_geometry_error
from ....clean._scales import scales_of
from ....clean._sequence import VALUE_FILTERS, apply_named_filters, measure_filter_halo
from ....clean._smoothing import add_smoothing_error
from ....clean._sunlight import SunShifts, fit_sun_shifts, subtract_sun_shifts
from ....core._storage import storage_of
from .._matches import NAMES, UNITS, Matches, open_matches
from .._tasks import put_if_changed
from .table import COMPONENTS, REGISTRATION, apply_table, label_pairs, read_table

Float = NDArray[np.float64]
Mask = NDArray[np.bool_]

SUNLIGHT = "sunlight.npz"
"""File of a unit: its `SunShifts`, and the ice on which they are subtracted."""
_WINDOW_CELLS = 256
"""Side of the windows in which the sample for that fit is filtered."""
_ALL = slice(None)


class Cleaning(NamedTuple):
    """The settings that act on registered pairs."""

    filters: str = '{"local_median": {}}'
    """The section `filters` as JSON text, which can be hashed and keeps their order."""
    sunlight: bool = False


DEFAULT_CLEANING = Cleaning()


class Cleaner:
    """Cleans the matches of one unit, whole or window by window."""

    def __init__(self, output: str, unit: str, table: pd.DataFrame, cleaning: Cleaning) -> None:
        self._table, self._filters = table, json.loads(cleaning.filters)
        self._names = (*NAMES, "corr") if "correlation" in self._filters else NAMES
        self._sunlight = read_sunlight(output, unit) if cleaning.sunlight else None

    def clean(self, raw: xr.Dataset, pairs: slice = _ALL, rows: slice = _ALL, columns: slice = _ALL) -> xr.Dataset:
        """Correct and filter raw matches, which are this part of the unit; lazy if they are."""
        table = self._table.iloc[pairs]
        velocity = apply_table(raw, table)
        for name, parameters in self._filters.items():
            if name in VALUE_FILTERS:  # a smoothed map would hide the curvature that causes this error
                velocity = add_smoothing_error(velocity)
            velocity = apply_named_filters(velocity, {name: parameters})
        velocity = add_geometry_error(label_pairs(add_smoothing_error(velocity), table), warn=False)
        if self._sunlight is None:
            return velocity
        (shift, drift_error, sensors), ice = self._sunlight
        shifts = SunShifts(shift[:, pairs], drift_error[pairs], sensors)
        return subtract_sun_shifts(velocity, shifts, ice[rows, columns])

    def read_window(self, matches: Matches, batch: int, rows: slice, columns: slice) -> xr.Dataset:
        """Read and clean a window of one batch; cells within `measure_halo` of its edge lack neighbours."""
        raw = matches.read_window(batch, rows, columns, self._names)
        return self.clean(raw, dict(matches.batches())[batch], rows, columns)

    def measure_halo(self, matches: Matches) -> int:
        """Return the cells around a vector on which the filters and the smoothing error depend."""
        corner = self.read_window(matches, 0, slice(0, 2), slice(0, 2))
        return measure_filter_halo(corner) + 2 * int(scales_of(corner).min_chip + 1)


def measure_sunlight(output: str, unit: str, version: str, filters: str, ice: Mask, matched: Mask) -> str:
    """Fit the drift to the matched ice of a unit, and write `SUNLIGHT`: the body of a task.

    Returns the reason why nothing is subtracted, or "".
    """
    storage, matches = storage_of(output), open_matches(output, unit, version)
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


def read_sunlight(output: str, unit: str) -> tuple[SunShifts, Mask]:
    """Read the file `SUNLIGHT` of a unit."""
    with np.load(BytesIO(storage_of(output).get(f"{UNITS}/{unit}/{SUNLIGHT}"))) as saved:
        return SunShifts(saved["shift"], saved["drift_error"], json.loads(str(saved["sensors"]))), saved["ice"]

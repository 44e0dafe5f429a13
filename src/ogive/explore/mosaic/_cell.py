"""The cell under a click, and what the mosaic says of it."""

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ...core import grid
from ...core._affine import apply_affine
from ...core._runtime.words import format_count
from ...core._storage._ledger import COMPLETE, STATUS
from ...core._velocity.median_map import locate
from ...products._levels import Pyramid, Window
from ...products.regional.layout import MARGIN_M, Quality, describe_months
from ...view import style
from ...view._mosaic import find_remarks

_GAPS = {
    flags.OUTSIDE: "no scene covers it",
    flags.GAP: "no pair in this year",
    flags.TOO_FEW_PAIRS: "too few pairs have a match here",
    flags.TOO_NARROW: "the ice is too narrow to measure",
}
"""Flags that mean something more specific in a mosaic."""
_REMARKS = {
    Quality.INCOMPLETE: "Incomplete: a unit that covers this cell has failed, or a scene cannot be read.",
    Quality.NO_STABLE_GROUND: "Most pairs had no stable ground in their unit, so the error is larger.",
    Quality.MARGIN: f"Within {MARGIN_M:g} m of the edge of the ice, where speeds are less certain.",
    Quality.RIM: "Outside the outlines.",
}


def read_cell(pyramid: Pyramid, x: float, y: float, level: int) -> xr.Dataset:
    """Read all years of the cell at a place, at full resolution.

    A cell of a coarse `level` is coloured even if most of it is rock. A click on it takes a mapped cell nearby in it.

    Raises
    ------
    ParameterError
        The place lies outside the grid.
    """
    (row,), (column,) = locate(xr.Dataset(coords=grid.georeference(pyramid.grids[0])), {"here": (x, y)})
    exact = pyramid.read(Window(0, range(row, row + 1), range(column, column + 1)))
    if not level or _find_mapped(exact).size:
        return exact.isel(y=0, x=0)
    row, column = row >> level, column >> level
    for finer in reversed(range(level)):
        geobox = pyramid.grids[finer]
        rows, columns = (range(2 * k, min(2 * k + 2, n)) for k, n in zip((row, column), geobox.shape, strict=True))
        mapped = _find_mapped(pyramid.read(Window(finer, rows, columns), ("flag", "quality")))
        if not mapped.size:
            return exact.isel(y=0, x=0)
        mapped += (rows.start, columns.start)
        distance = np.hypot(*(mapped + 0.5 - apply_affine(~geobox.affine, x, y)[::-1]).T)
        row, column = mapped[distance.argmin()]
    return pyramid.read(Window(0, range(row, row + 1), range(column, column + 1))).isel(y=0, x=0)


def _find_mapped(cells: xr.Dataset) -> NDArray[np.intp]:
    """Return the rows and columns (cell, 2) that are mapped in any year."""
    remarks = find_remarks(cells, None)
    assert remarks is not None
    return np.argwhere(remarks.mapped)


def describe_cell(cell: xr.Dataset, when: int) -> str:
    """Put one year of a cell into words: value, error and months, or the reason for a gap."""
    at = cell.isel(time=when)
    year, flag, quality, count = (int(at[name]) for name in ("year", "flag", "quality", "count"))
    months = describe_months(int(at["months"]))
    if np.isfinite(speed := float(at["v"])):
        digits = 1 if speed >= 10 and float(at["v_error"]) >= 0.1 else 2
        text = f"{speed:.{digits}f} ± {float(at['v_error']):.{digits}f} {style.SPEED_UNIT} (1σ) from "
        text += f"{format_count(count, 'pair')}. "
        text += f"Seasonal mean of {months}, not of the year." if quality & Quality.SEASONAL else f"Months: {months}."
    elif flag == flags.NOT_COMPUTED and not quality & Quality.INCOMPLETE:
        is_finished = cell.attrs.get(STATUS) == COMPLETE
        text = "not mapped: beyond the outlines and their rim" + ("." if is_finished else ", or not computed yet.")
    else:
        reason = _GAPS.get(flag) or ", ".join(flags.explain(flag)).replace("_", " ")
        text = f"no value: {reason}."
    return " ".join([f"{year}: {text}", *(words for bit, words in _REMARKS.items() if quality & bit)])

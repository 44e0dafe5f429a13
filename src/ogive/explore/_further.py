"""Further results in the folder of a run: maps of other quantities than speed, discharge and its gates.

To offer another map, add a row to `LAYERS`; `view._quantities.QUANTITIES` has its name, unit and colours.
"""

from copy import copy
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

import numpy as np
import xarray as xr
from matplotlib.colors import Normalize, to_rgba_array
from numpy.typing import NDArray
from odc.geo.crs import CRS
from rasterio.warp import transform_bounds

from ..core import grid
from ..core._affine import apply_affine
from ..core._crs import get_transformer
from ..core._storage.paths import AnyPath
from ..core._velocity.median_map import time_dimension
from ..store import open_store
from ..view._doubt import DOT
from ..view._one_date import select_date
from ..view._quantities import NO_ICE, QUANTITIES, Cells, assert_quantity, describe_period, find_caveat, read_cells
from ..view.layers import Layer

LAYERS = {
    "dhdt": "dhdt.zarr",
    "thickness": "thickness.zarr",
    "balance": "mass_balance.zarr",
    "flux_divergence": "mass_balance.zarr",
    **dict.fromkeys(("e1", "e2", "effective", "shear", "rotation"), "strain.zarr"),
    **dict.fromkeys(("crevassing", "stress", "stress_upstream"), "crevassing.zarr"),
    "fracture": "fractures.zarr",
    "ice": "ice_cover.zarr",
}
"""The store that holds each variable."""
DISCHARGE = "discharge.csv"
GATES = "gates.gpkg"


def find_layers(folder: AnyPath | None) -> list[str]:
    """Return the variables whose stores lie in the folder of a run."""
    return [variable for variable, store in LAYERS.items() if folder is not None and (folder / store).exists()]


@dataclass(frozen=True, kw_only=True)
class FurtherLayer(Layer):
    """The value, the error or the flag of a quantity, by `show`; gaps have the colours of their reasons.

    `name` is the same, but "flag" for classes, which are drawn as reasons are.
    """

    cells: Cells
    show: str

    @property
    def valid(self) -> NDArray[np.bool_]:
        """The cells that have a value to show."""
        return np.asarray(np.isfinite(self.values) | (self.name == "flag"))

    def text_at(self, x: float, y: float) -> str:
        """Return the value of a cell with its error and unit, or the reason for the gap; "" outside the grid."""
        column, row = apply_affine(~self.geobox.affine, x, y)
        inside = 0 <= row < self.values.shape[0] and 0 <= column < self.values.shape[1]
        return describe_cell(self.cells, int(row), int(column)) if inside else ""

    def reasons(self) -> list[tuple[str, str, float]]:
        """Return colour, words and share of each state."""
        return self.cells.count_reasons()

    def gaps(self) -> list[tuple[str, str, float]]:
        """Return the `reasons` of the cells without a value, and of the dotted ones."""
        missing = float((~self.valid).mean())
        gaps = [(colour, text, share * missing) for colour, text, share in self.cells.count_reasons(~self.valid)]
        return gaps if self.veiled is None else [*gaps, (DOT, "not significant", float(self.veiled.mean()))]

    def rgb(self) -> NDArray[np.uint8]:
        """Return the colour of each cell (y, x, 3), without dots."""
        palette = np.round(255 * to_rgba_array([colour for _, colour in self.cells.reasons])[:, :3]).astype(np.uint8)
        states = palette[self.cells.states]
        return states if self.name == "flag" else np.where(self.valid[..., None], super().rgb(), states)


def describe_cell(cells: Cells, row: int, column: int) -> str:
    """Return a value with its error, unit and warning, or the reason why there is none."""
    value = float(cells.values[row, column])
    state = int(cells.states[row, column])
    reason = cells.reasons[state][0]
    if np.isnan(value):
        return reason if reason in ("no value", NO_ICE) else f"no value: {reason}"
    if int(value) in cells.classes:
        words = cells.classes[int(value)][0]
        if state > 0 and reason != words:
            return f"{words}, {reason}"
        return words
    error = np.nan if cells.errors is None else float(cells.errors[row, column])
    if 0 < error < np.inf:
        decimals = int(np.clip(1 - np.floor(np.log10(error)), 0, 6))  # two digits of the error
    else:
        decimals = 1 if cells.quantity.unit else 2
    sign = "+" if cells.quantity.signed else ""
    numbers = f"{value:{sign}.{decimals}f}"
    if error >= 0:
        numbers += f" ± {error:.{decimals}f}"
    text = f"{numbers.replace('-', '−')} {cells.quantity.unit}".rstrip()
    if state:
        text += f", {reason}"
    return text


class FurtherMap:
    """One variable of a run's folder, for a map in the coordinate system `crs`.

    `stored` is the whole store, and `dataset` the map that is shown: of a series, at first the date with fewest gaps.

    Raises
    ------
    StoreError, ParameterError
        The store is unfinished, or lacks the variable.
    """

    def __init__(self, folder: AnyPath, variable: str, crs: CRS | None) -> None:
        self.quantity = QUANTITIES[variable]
        self.stored = open_store(folder / LAYERS[variable])
        assert_quantity(self.stored, self.quantity, LAYERS[variable], dated=True)
        self._geobox = grid.geobox_of(self.stored)
        self._crs = str(crs)
        time = time_dimension(self.stored)
        self.dates = self.stored[time].values if time else np.empty(0, "M8[ns]")
        self.dataset = select_date(self.stored, variable, None)
        self._last: tuple[int, FurtherMap] | None = None

    @property
    def title(self) -> str:
        """The quantity and its dates."""
        period = describe_period(self.dataset).partition(" (")[0]  # the controls show that there are other dates
        return ", ".join(filter(None, (self.quantity.name, period, find_caveat(self.dataset))))

    def select(self, date: np.datetime64 | None) -> "FurtherMap":
        """Return the map nearest to a date; without a date, or a series, this one."""
        if date is None or self.dates.size < 2:
            return self
        position = int(np.abs(self.dates - date).argmin())
        if self._last is None or self._last[0] != position:
            self._last = None
            other = copy(self)
            other.dataset = select_date(self.stored, self.quantity.variable, position)
            vars(other).pop("_whole", None)
            self._last = position, other
        return self._last[1]

    @cached_property
    def _whole(self) -> Cells:
        return self._read(self.dataset)

    def make_layer(self, show: str) -> FurtherLayer:
        """Return the whole map, at most as fine as a page."""
        return _colour(self._whole, show)

    def make_part(
        self, whole: FurtherLayer, south: float, west: float, north: float, east: float
    ) -> FurtherLayer | None:
        """Return what lies within these bounds in the colours of `whole`; None if it would be no finer."""
        left, bottom, right, top = transform_bounds(self._crs, str(self._geobox.crs), west, south, east, north)
        cell = abs(self._geobox.affine.a)
        part = self.dataset.sel(y=slice(top + cell, bottom - cell), x=slice(left - cell, right + cell))
        sizes = part.sizes["y"], part.sizes["x"]
        if self._whole.stride == 1 or min(sizes) < 2 or 2 * max(sizes) > max(self._geobox.shape):
            return None
        return replace(_colour(self._read(part), whole.show), norm=whole.norm)

    def describe(self, x: float, y: float) -> str:
        """Return the value at a place in words, from the store's own cell."""
        place = get_transformer(self._crs, str(self._geobox.crs)).transform(x, y)
        column, row = apply_affine(~self._geobox.affine, *place)
        if not (0 <= row < self._geobox.shape.y and 0 <= column < self._geobox.shape.x):
            return f"outside the map of {self.quantity.name.lower()}"
        cell = read_cells(self.dataset.isel(y=[int(row)], x=[int(column)]), self.quantity)
        return f"{self.quantity.name}: {describe_cell(cell, 0, 0)}"

    def _read(self, dataset: xr.Dataset) -> Cells:
        """Read the cells; in another coordinate system than the map's, the nearest one to each of its pixels."""
        cells = read_cells(dataset, self.quantity)
        if cells.geobox.crs == self._crs:
            return cells
        target = cells.geobox.to_crs(self._crs)
        centres = apply_affine(target.affine, *(np.indices(target.shape.yx)[::-1] + 0.5))
        places = get_transformer(self._crs, str(cells.geobox.crs)).transform(*centres)
        column, row = np.floor(apply_affine(~cells.geobox.affine, *places)).astype(int)
        height, width = cells.values.shape
        inside = (row >= 0) & (row < height) & (column >= 0) & (column < width)

        def move(values: Any, outside: Any) -> Any:
            return None if values is None else np.where(inside, values[row * inside, column * inside], outside)

        moved = {"values": move(cells.values, np.nan), "errors": move(cells.errors, np.nan)}
        return replace(cells, geobox=target, states=move(cells.states, 1), ice=move(cells.ice, False), **moved)


def _colour(cells: Cells, show: str) -> FurtherLayer:
    name = "flag" if cells.classes else show
    cells = cells if show == "flag" else cells.merge_classes()
    norm = Normalize(0, 1) if name == "flag" else cells.norm(show)
    values = cells.numbers(show)
    label = cells.label(show)
    colours = str(cells.colours(show))  # the explorer offers only quantities whose colours have a name
    return FurtherLayer(
        name, values, cells.geobox, label, colours, norm, veiled=cells.find_doubtful(show), cells=cells, show=show
    )

"""Maps of other quantities than speed: the table of their labels and colours, and their cells at page size.

A quantity is a variable (y, x) of numbers or of classes, with `<variable>_error` and a `flag` whose bits the dataset's
`Kind` explains. A row in `QUANTITIES` lets `layer_map` draw a new one, and a row in `explore/_further.py` lets the
explorer offer it.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import cycle
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from matplotlib.colors import Colormap, LinearSegmentedColormap, Normalize
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid, provenance
from ..core._velocity.median_map import time_dimension
from ..core._velocity.unseen import CYCLE_SIGMAS
from ..core.kinds import kind_of
from ..errors import ParameterError, join_names
from . import style
from ._mosaic import GROUND, PAGE_CELLS

NO_ICE = "no ice"
SHOWN = ("value", "error", "flag")
_PLAIN_STATES = (("valid", "#e8f5ee"), ("no value", style.INVALID))
_GAP_COLOURS = (style.INVALID, "#ddcc77", "#44aa99", "#555555", "#999933", "#117733", "#e69f00")
"""The colours of gaps, in the order of a kind's reasons, so that its maps can be compared. None is red, blue or purple,
as values are."""
_WARNING_COLOURS = ("#99ddbb", "#bbddff", "#ffccdd", "#ddccff", "#ffffaa")
_FIXED_COLOURS = {
    "no_ice": GROUND,
    "off_ice": GROUND,
    "outside_ice": GROUND,
    "not_computed": "#000000",
    "no_significant_cycle": "#a6a6a6",
}
_YEAR_COLOURS = LinearSegmentedColormap.from_list("year", ["#332288", "#44aa99", "#f0e442", "#cc3311", "#332288"])
"""From winter to winter. Matplotlib's cyclic maps pass through the grey of gaps."""
_CLASS_COLOURS = {
    "no_ice_seen": GROUND,
    "unknown": "#f0e6c8",
    "still": "#d9b38c",
    "moves": "#0072b2",
    "clean_ice": "#9ad7f5",
    "debris_covered_ice": "#d55e00",
}
_OTHER_CLASS_COLOURS = ("#cc79a7", "#009e73", "#f0e442", "#882255")
_STRAIN = "structure.strain_rates"
_STRESS = "structure.crevassing"


class Quantity(NamedTuple):
    """The name, unit and colours with which a variable is shown.

    A `signed` one has colours that are symmetric about 0. A `dotted` one is smooth, so that its errors look like a
    signal: it is dotted within `sigmas` errors of 0. One without `colours` has classes, named by the attributes
    `flag_values` and `flag_meanings`. `limits` fix the ends of the colours. One with a `kind` has a name that other
    results use, too, and is known only in results of that kind.
    """

    variable: str
    name: str
    unit: str
    colours: str | Colormap
    signed: bool
    made_by: str
    dotted: bool = False
    has_error: bool = True
    limits: tuple[float, float] | None = None
    kind: str = ""
    sigmas: float = 1.96

    def is_in(self, dataset: xr.Dataset) -> bool:
        """Test whether a dataset has a map of this quantity."""
        return self.variable in dataset and self.kind in ("", dataset.attrs.get("kind"))


QUANTITIES = {
    quantity.variable: quantity
    for quantity in (
        Quantity("dhdt", "Elevation change", "m/yr", "RdBu", True, "elevation.trend"),
        Quantity("thickness", "Ice thickness", "m", "BuPu", False, "elevation.read_thickness"),
        Quantity("balance", "Surface mass balance", "m of ice/yr", "RdBu", True, "elevation.mass_balance", dotted=True),
        Quantity(
            "flux_divergence", "Flux divergence", "m of ice/yr", "PuOr_r", True, "elevation.mass_balance", dotted=True
        ),
        Quantity("e1", "First principal strain rate", "1/yr", "RdBu_r", True, _STRAIN, dotted=True),
        Quantity("e2", "Second principal strain rate", "1/yr", "RdBu_r", True, _STRAIN, dotted=True),
        Quantity("effective", "Effective strain rate", "1/yr", "YlOrRd", False, _STRAIN, dotted=True),
        Quantity("shear", "Shear strain rate", "1/yr", "YlOrRd", False, _STRAIN, dotted=True),
        Quantity("rotation", "Rotation, counter-clockwise", "1/yr", "PuOr_r", True, _STRAIN, dotted=True),
        Quantity("crevassing", "Likelihood of crevasses", "", "YlOrRd", False, _STRESS, has_error=False, limits=(0, 1)),
        Quantity("stress", "Von Mises stress", "kPa", "YlOrRd", False, _STRESS),
        Quantity("stress_upstream", "Largest stress upstream", "kPa", "YlOrRd", False, _STRESS, has_error=False),
        Quantity(
            "fracture", "Probability of a fracture", "", "Reds", False, "structure.fractures", False, False, (0, 1)
        ),
        Quantity("ice", "Ice cover", "", "", False, "structure.map_ice", has_error=False, kind="ogive.ice_cover"),
        Quantity("motion", "Motion", "", "", False, "structure.classify_motion", has_error=False),
        Quantity("dv_dt", "Trend of speed", "m/yr²", style.DIFFERENCE_COLOURS, True, "invert", dotted=True),
        Quantity("v_amp", "Seasonal amplitude", "m/yr", "YlOrBr", False, "invert", dotted=True, sigmas=CYCLE_SIGMAS),
        Quantity("v_phase", "Seasonal peak", "day", _YEAR_COLOURS, False, "invert", limits=(0, 365.25)),
    )
}


@dataclass(frozen=True)
class Cells:
    """A quantity in memory; all arrays are (y, x), first row north."""

    quantity: Quantity
    geobox: GeoBox
    values: NDArray[Any]
    errors: NDArray[Any] | None
    states: NDArray[np.int64]
    """Positions in `reasons`; 0 is valid."""
    reasons: list[tuple[str, str]]
    """Words and colour."""
    ice: NDArray[np.bool_]
    """The cells that set the colours: all, unless the dataset knows where the ice is."""
    stride: int
    classes: dict[int, tuple[str, str]] = field(default_factory=dict)
    """Words and colour of each value, if the values are classes."""
    beside: dict[str, NDArray[Any]] = field(default_factory=dict)
    """Additional variables at the same cells, by name."""

    def merge_classes(self) -> "Cells":
        """Return the cells with their classes as states, so that one picture shows classes and gaps."""
        states = self.states.copy()
        for position, value in enumerate(self.classes, len(self.reasons)):
            states[self.values == value] = position
        return replace(self, states=states, reasons=[*self.reasons, *self.classes.values()])

    def numbers(self, show: str) -> NDArray[Any]:
        """Return the values or their errors.

        Raises
        ------
        ParameterError
            There are no errors.
        """
        if show != "error":
            return self.values
        if self.errors is None:
            raise ParameterError("dataset", rule=f"has no {self.quantity.variable}_error", fix='show the "value"')
        return self.errors

    def find_doubtful(self, show: str) -> NDArray[np.bool_] | None:
        """Return the values that do not differ from 0 at 95 %; None if nothing is dotted."""
        if show != "value" or not self.quantity.dotted or self.errors is None:
            return None
        return np.asarray(np.abs(self.values) <= self.quantity.sigmas * self.errors)

    def label(self, show: str) -> str:
        """Return the text of the colour bar."""
        name = self.quantity.name
        unit = self.quantity.unit
        name = f"1-sigma error of the {name[0].lower()}{name[1:]}" if show == "error" else name
        return f"{name} ({unit})" if unit else name

    def colours(self, show: str) -> str | Colormap:
        """Return the colour map, or its name."""
        return "magma" if show == "error" else self.quantity.colours

    def norm(self, show: str, limits: tuple[float, float] | None = None) -> Normalize:
        """Return a colour scale that holds most values on the ice."""
        numbers = self.numbers(show)
        limits = self.quantity.limits if limits is None and show != "error" else limits
        numbers = numbers[self.ice] if np.isfinite(numbers[self.ice]).any() else numbers
        if show == "error" or not self.quantity.signed:
            return style.plain_norm(numbers, limits, high=95.0 if show == "error" else 99.5)
        top = float(style.plain_norm(np.abs(numbers)).vmax or 1.0)
        return style.plain_norm(numbers, (-top, top) if limits is None else limits)

    def count_reasons(self, among: NDArray[np.bool_] | None = None) -> list[tuple[str, str, float]]:
        """Return the colour, words and share of each state that occurs, most frequent first."""
        return count_states(self.states if among is None else self.states[among], self.reasons)


def count_states(states: NDArray[np.int64], reasons: Sequence[tuple[str, str]]) -> list[tuple[str, str, float]]:
    """Return the colour, words and share of each position in `reasons` that occurs, most frequent first."""
    shares = np.bincount(states.ravel(), minlength=len(reasons)) / max(1, states.size)
    order = [k for k in np.argsort(-shares, kind="stable") if shares[k]]
    return [(reasons[k][1], reasons[k][0], float(shares[k])) for k in order]


def find_quantity(dataset: xr.Dataset) -> Quantity | None:
    """Return what a dataset is a map of; None for velocities and anything unknown."""
    if {"vx", "vy", "v"} & set(dataset.data_vars) and kind_of(dataset).name != "ogive.motion":
        return None
    candidates = (*kind_of(dataset).overview_variables, *QUANTITIES)
    return next(
        (QUANTITIES[name] for name in candidates if name in QUANTITIES and QUANTITIES[name].is_in(dataset)), None
    )


def assert_quantity(dataset: Any, quantity: Quantity, name: str, *, dated: bool = False) -> None:
    """Refuse what is no map of a quantity; if `dated`, a series of such maps passes, too.

    Raises
    ------
    ParameterError
    """
    fix = f"pass what {quantity.made_by} gives"
    if not isinstance(dataset, xr.Dataset) or quantity.variable not in dataset:
        value = (
            join_names(list(map(str, dataset.data_vars))) if isinstance(dataset, xr.Dataset) else type(dataset).__name__
        )
        raise ParameterError(name, rule=f"must have the variable {quantity.variable}", value=value, fix=fix)
    if not quantity.is_in(dataset):
        raise ParameterError(name, rule=f"must be of the kind {quantity.kind}", value=kind_of(dataset).name, fix=fix)
    if set(dims := dataset[quantity.variable].dims) - {time_dimension(dataset) if dated else None} != {"y", "x"}:
        raise ParameterError(name, rule="must be one map (y, x)", value=dims, fix=f"select one with isel, or {fix}")


def choose_stride(dataset: xr.Dataset, most: int | None = None) -> int:
    """Return the step that leaves at most so many cells along a side; by default those that a page can show."""
    return -(-max(dataset.sizes["y"], dataset.sizes["x"]) // (most or PAGE_CELLS))


def read_cells(dataset: xr.Dataset, quantity: Quantity, beside: Sequence[str] = (), most: int | None = None) -> Cells:
    """Compute a quantity, and the variables `beside` it. Of a large map every n-th cell is kept, block by block."""
    name = quantity.variable
    stride = choose_stride(dataset, most)
    wanted = dict.fromkeys((name, f"{name}_error", "flag", "ice", "inside", *beside))
    maps = dataset[[n for n in wanted if n in dataset.data_vars]]
    # The middle cell of each square, so that the picture stays in its place.
    maps = maps.isel({dim: slice(min(stride, maps.sizes[dim]) // 2, None, stride) for dim in ("y", "x")}).compute()
    values = maps[name].values
    states, reasons, is_gap = _find_states(maps, np.isnan(values))
    mask = next((n for n in ("inside", "ice") if n in maps and n != name), None)  # a clip, or the dataset's own ice
    ice = maps[mask].values == 1 if mask else np.ones(values.shape, bool)
    if name == "thickness":
        is_bare = (values == 0) & (states == 0)
        states = np.where(is_bare, len(reasons), states)
        is_gap = is_gap | is_bare
        reasons.append((NO_ICE, GROUND))
    errors = np.where(is_gap, np.nan, maps[f"{name}_error"].values) if f"{name}_error" in maps else None
    values = np.where(is_gap, np.nan, values)
    others = {n: maps[n].values for n in beside if n in maps}
    classes = {} if quantity.colours else _read_classes(maps[name], quantity)
    return Cells(quantity, grid.geobox_of(maps), values, errors, states, reasons, ice, stride, classes, others)


def _read_classes(variable: xr.DataArray, quantity: Quantity) -> dict[int, tuple[str, str]]:
    """Return the words and colour of each class."""
    numbers = np.atleast_1d(variable.attrs.get("flag_values", []))
    words = variable.attrs.get("flag_meanings", "").split()
    if not words or len(words) != numbers.size:
        rule = "must name its classes in flag_values and flag_meanings"
        raise ParameterError(f"variable {quantity.variable}", rule=rule, fix=f"pass what {quantity.made_by} gives")
    others = cycle(_OTHER_CLASS_COLOURS)
    return {
        int(number): (word.replace("_", " "), _CLASS_COLOURS.get(word) or next(others))
        for number, word in zip(numbers, words, strict=True)
    }


def _find_states(
    maps: xr.Dataset, is_missing: NDArray[np.bool_]
) -> tuple[NDArray[np.int64], list[tuple[str, str]], NDArray[np.bool_]]:
    """Return the first reason for each gap, or the first warning about each value; the table of them; and the gaps."""
    kind = kind_of(maps)
    reasons = list(_PLAIN_STATES)
    states = is_missing.astype(np.int64)
    if "flag" not in maps:
        return states, reasons, is_missing
    flag, about = np.nan_to_num(maps["flag"].values).astype(np.int64), maps["flag"].attrs  # `where` makes it float
    stated = zip(np.atleast_1d(about.get("flag_masks", [])).tolist(), str(about.get("flag_meanings", "")).split())
    meanings = kind.flags or dict(stated)
    is_gap = is_missing | (flag & ~kind.warning_bits != 0) if kind.flags else is_missing
    palettes = {False: cycle(_GAP_COLOURS), True: cycle(_WARNING_COLOURS)}
    for bit, meaning in sorted(meanings.items()):
        is_warning = bool(bit & kind.warning_bits)
        states[(states < len(_PLAIN_STATES)) & (flag & bit != 0) & (is_gap != is_warning)] = len(reasons)
        reasons.append((meaning.replace("_", " "), _FIXED_COLOURS.get(meaning) or next(palettes[is_warning])))
    return states, reasons, is_gap


def find_caveat(dataset: xr.Dataset) -> str:
    """Return what changes the meaning of a whole map, and so stays in every title; "" if there is nothing."""
    if "motion" in dataset:
        return provenance.correction(dataset).label  # an offset between the scenes looks like motion
    return "DEMs not coregistered" if "not coregistered" in str(dataset.attrs.get("note", "")) else ""


def describe_period(dataset: xr.Dataset) -> str:
    """Return the dates that a result covers; "" if it names none."""
    dates = [str(dataset.attrs.get(f"time_coverage_{end}", ""))[:10] for end in ("start", "end")]
    among = f" (one of {dataset.attrs['one_date_of']} dates)" if "one_date_of" in dataset.attrs else ""
    if "only a year or a month" in str(dataset.attrs.get("note", "")):
        among += " (days assumed)"
    return " to ".join(dict.fromkeys(dates)) + among if all(dates) else ""

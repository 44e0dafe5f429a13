"""What a map of a store can show (speed, its error, counts, reasons, differences), as pictures and as figures.

A `Layer` is one map with its colours; the explorer shows the picture of it, `layer_map` the figure. The colour maps
(YlGnBu, magma, cividis; blue-red for differences) keep their order for colour-blind readers and in grey print.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Unpack

import matplotlib as mpl
import numpy as np
import xarray as xr
from matplotlib.colors import LogNorm, Normalize
from matplotlib.figure import Figure
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid, provenance
from ..core._affine import apply_affine
from ..core._datasets import When, check_directions, standard_input
from ..core._velocity.map_variables import GLACIER
from ..core._velocity.median_map import map_at
from ..core._velocity.speed import with_speed_error
from ..errors import ParameterError
from . import maps, style
from ._areas import change_limit, change_maps, change_title
from ._climatology import CLIMATOLOGY, select_climatology
from ._doubt import DOT, NOT_SIGNIFICANT, encode_picture
from ._draw import value_figure, visible
from ._mosaic import SEASONAL_MEAN, find_remarks, find_seasonal, fit_to_page, to_bytes
from ._options import ClassMapStyle, MapStyle, spell_out_options
from ._quantities import QUANTITIES, SHOWN, find_quantity
from ._quantity_map import draw_quantity
from ._setting import read_setting
from ._significance import UNCERTAIN, find_uncertain, read_errors
from ._titles import title_text
from ._units import PER_YEAR, read_unit
from .maps import reason_entries

LAYERS = {
    "speed": ("v", style.SPEED_COLOURS, style.SPEED_LABEL),
    "error": ("v_error", "magma", f"1-sigma error of the speed ({style.SPEED_UNIT})"),
    "count": ("count", "cividis", "Effective number of pairs"),
}
"""Layers with a colour bar: variable, colour map, label; a fourth one is `flag`, and a change has `change`."""


_HIGH = {"error": 90.0, "count": 98.0}
"""Percentile that the colours reach: a tenth of the errors may be as large as they like."""


@dataclass(frozen=True)
class Layer:
    """One map and how it is coloured.

    Parameters
    ----------
    name : str
        A key of `LAYERS`, "flag", "difference" or "change".
    values : array (y, x)
        First row = north; of a flag map the number of the reason, see `maps.REASONS`.
    geobox : GeoBox
    label : str
        The label of the colour bar.
    colours : str
        Colour map.
    norm : Normalize
    vectors : tuple of arrays (y, x), optional
        `vx`, `vy` for arrows.
    note : str
        To be shown with the map: "no stable ground", perhaps with a count of pairs; else empty.
    veiled : bool array (y, x), optional
        The cells of a change that are not significant, and are dotted.
    errors : array (y, x), optional
        The errors of a speed, 1 sigma: they decide on arrows and on dots.
    seasonal : bool array (y, x), optional
        The cells of a mean map that only one season saw; they are dotted.
    ice : bool array (y, x), optional
        The cells that the legend counts. Default: all.
    """

    name: str
    values: NDArray[Any]
    geobox: GeoBox
    label: str
    colours: str
    norm: Normalize
    vectors: tuple[NDArray[Any], NDArray[Any]] | None = None
    note: str = ""
    veiled: NDArray[np.bool_] | None = None
    errors: NDArray[Any] | None = None
    seasonal: NDArray[np.bool_] | None = None
    ice: NDArray[np.bool_] | None = None

    @cached_property
    def faded(self) -> NDArray[np.bool_] | None:
        """The cells in doubt, which are dotted; for a speed, they depend on the limits of the colours."""
        return find_uncertain(self.values, self.errors, self.norm) if self.veiled is None else self.veiled

    @property
    def dotted(self) -> NDArray[np.bool_] | None:
        """The cells that get dots: those in doubt, and the seasonal ones."""
        if self.faded is None or self.seasonal is None:
            return self.seasonal if self.faded is None else self.faded
        return self.faded | self.seasonal

    @property
    def valid(self) -> NDArray[np.bool_]:
        """The cells that have a value to show."""
        return np.asarray(np.isfinite(self.values))

    def text_at(self, x: float, y: float) -> str:
        """Return the value of the cell at a place of the grid, with its unit; "" outside the grid."""
        column, row = apply_affine(~self.geobox.affine, x, y)
        if not (0 <= row < self.values.shape[0] and 0 <= column < self.values.shape[1]):
            return ""
        value = self.values[int(row), int(column)]
        if self.name == "flag":
            return maps.REASONS[int(value)][0]
        unit = "pairs" if self.name == "count" else style.SPEED_UNIT
        unit += ", not significant" if self.faded is not None and self.faded[int(row), int(column)] else ""
        return f"{value:.{1 if abs(value) >= 10 else 2}f} {unit}" if np.isfinite(value) else "no value"

    def reasons(self) -> list[tuple[str, str, float]]:
        """Return the colour, words and share of each reason in a flag layer, most frequent first."""
        return reason_entries(self.values)

    def gaps(self) -> list[tuple[str, str, float]]:
        """Return the legend's colour, words and share for the cells without a value, and for dotted speeds.

        A flag layer has `reasons` instead.
        """
        seasonal = [] if self.seasonal is None else [(DOT, SEASONAL_MEAN, self._count(self.seasonal))]
        return [(style.INVALID, *self.count_missing()), *self.noise(), *seasonal]

    def count_missing(self) -> tuple[str, float]:
        """Return the legend's words for all cells without a value, and their share."""
        return "no value" if self.ice is None else "ice without a value", self._count(~self.valid)

    def _count(self, cells: NDArray[np.bool_]) -> float:
        return float((cells if self.ice is None else cells[self.ice]).mean())

    def noise(self) -> list[tuple[str, str, float]]:
        """Return the colour of the dots, words and share of the uncertain cells of a speed, if there are any."""
        if self.errors is None or self.faded is None or not self.faded.any():
            return []
        return [(DOT, UNCERTAIN, self._count(self.faded))]

    def rgb(self) -> NDArray[np.uint8]:
        """Return the colour of each cell (y, x, 3), without dots; grey where there is nothing."""
        if self.name == "flag":
            return np.asarray(maps.REASON_RGB[self.values])
        scaled = np.clip(np.nan_to_num(np.ma.filled(self.norm(visible(self.values, self.norm)), 0.0)), 0, 1)
        table = np.asarray(mpl.colormaps[self.colours](np.arange(256), bytes=True), np.uint8)[:, :3]
        colours: NDArray[np.uint8] = table[(scaled * 255.999).astype(np.uint8)]
        colours[~self.valid] = to_bytes(style.INVALID)[:3]
        return colours

    def png(self) -> bytes:
        """Return the picture as a PNG: one pixel for each cell, or a square of them if some cells are dotted."""
        return encode_picture(self.rgb(), self.dotted)


def layer(
    dataset: xr.Dataset,
    name: str = "speed",
    *,
    when: int | None = None,
    scale: str = "auto",
    limits: tuple[float, float] | None = None,
) -> Layer:
    """Make one map of a dataset, ready to be coloured.

    Parameters
    ----------
    dataset : xr.Dataset
        velocity, series or single map.
    name : {"speed", "error", "count", "flag", "change"}
        "change" is of what `areas.change` gives.
    when : int, optional
        Position in time; None: median over time, of flags the most frequent one.
    scale : {"auto", "linear", "log"}
        The colour scale of speed; auto decides by the range of the data (`style.speed_limits`). Others are linear.
    limits : (float, float), optional
        Ends of the colours; the same limits make maps comparable.

    Raises
    ------
    ParameterError
        An unknown layer or scale, one that the dataset does not have, `when` out of range, limits that do not fit.
    """
    if name == "change":
        change, veiled = change_maps(dataset, "v")
        limit = change_limit(change["dv"].values, veiled)
        norm = style.plain_norm(change["dv"].values, limits or (-limit, limit))
        label = f"Change of speed ({style.SPEED_UNIT})"
        note = provenance.correction(dataset).label
        geobox = grid.geobox_of(change)
        return Layer(name, change["dv"].values, geobox, label, style.DIFFERENCE_COLOURS, norm, None, note, veiled)
    if name not in ("flag", *LAYERS):
        raise ParameterError("layer", rule=f"must be one of {', '.join((*LAYERS, 'flag'))}", value=repr(name))
    if name == "flag":
        shown, geobox = maps.reasons(dataset, when)
        note = provenance.correction(dataset, when).label
        return Layer("flag", shown, geobox, "", "", Normalize(-0.5, len(maps.REASONS) - 0.5), note=note)
    variable, colours, label = LAYERS[name]
    if name == "error":
        dataset = with_speed_error(dataset)
    vectors = ("vx", "vy") if name == "speed" else ()
    if vectors:
        check_directions(dataset, "dataset")
    shown_maps = map_at(dataset, [*vectors, variable], when=when, adjust_pairs=name == "speed")
    values = shown_maps[variable].values
    errors = read_errors(dataset, when) if name == "speed" else None
    norm = (
        style.speed_norm(values, scale, limits, errors)
        if name == "speed"
        else style.plain_norm(values, limits, high=_HIGH[name])
    )
    arrows = (shown_maps["vx"].values, shown_maps["vy"].values) if vectors else None
    note = provenance.correction(dataset, when).label
    ice = map_at(dataset[[GLACIER]], [GLACIER])[GLACIER].values > 0 if GLACIER in dataset else np.zeros(0, np.bool_)
    marks: dict[str, Any] = {"errors": errors, "seasonal": find_seasonal(dataset), "ice": ice if ice.any() else None}
    return Layer(name, values, grid.geobox_of(shown_maps), label, colours, norm, arrows, note, **marks)


def difference(first: xr.Dataset, second: xr.Dataset) -> Layer:
    """Return `first` minus `second`, two single maps of speed on one grid, as a layer."""
    values = maps.subtract_maps(first, second, "v")
    limit = maps.difference_limit(values)
    label = f"Difference of speed ({style.SPEED_UNIT})"
    return Layer("difference", values, grid.geobox_of(first), label, style.DIFFERENCE_COLOURS, Normalize(-limit, limit))


@standard_input(directions="unused", of_run="map", all_pairs=True)
@spell_out_options
def layer_map(
    dataset: xr.Dataset,
    name: str = "error",
    *,
    when: When = None,
    scale: str = "auto",
    units: str = "m/yr",
    arrows: bool = True,
    **options: Unpack[MapStyle],
) -> Figure:
    """Map any layer: what the explorer shows, as a figure.

    Parameters
    ----------
    dataset, name, when, scale, limits
        As in `layer`; speed and flags are drawn by `speed_map` and `flag_map`. Of a result of `ogive.elevation`
        or `ogive.structure`, `name` is "value", "error", "flag" or that of a map, such as "flux_divergence" or "e2".
        A series also has the trend "dv_dt" and the seasonal amplitude "v_amp", which are dotted where they are not
        significant, and the day of the peak "v_phase", which is grey there.
    outlines, clip, background, opacity, title, width_mm, path, ax, cmap, colorbar, units, arrows
        As in `speed_map`.

    Raises
    ------
    ParameterError
        As in `layer`.
    """
    if name in CLIMATOLOGY:
        dataset = select_climatology(dataset, name)
    quantity = find_quantity(dataset)
    unit = read_unit(units)
    if unit != PER_YEAR and (quantity is not None or name in ("count", "flag")):
        raise ParameterError("units", rule="apply only to maps of speed", value=repr(units), fix="leave it out")
    if quantity is not None:
        names = [*SHOWN, *(variable for variable, other in QUANTITIES.items() if other.is_in(dataset))]
        if name not in names:
            raise ParameterError("name", rule=f"must be one of {', '.join(names)}", value=repr(name))
        quantity, show = (quantity, name) if name in SHOWN else (QUANTITIES[name], "value")
        return draw_quantity(dataset, quantity, show, options, when=when)
    if name == "speed":
        return maps.speed_map(dataset, when=when, scale=scale, arrows=arrows, units=units, **options)
    if name == "flag":
        without_bar: Any = {key: value for key, value in options.items() if key in ClassMapStyle.__annotations__}
        return maps.flag_map(dataset, when=when, **without_bar)

    opened = dataset
    dataset = fit_to_page(dataset)
    limits, title = options.get("limits"), options.get("title")
    shown = layer(dataset, name, when=when, scale=scale, limits=limits)
    setting = read_setting(dataset, options, opened=opened)
    norm = (
        style.plain_norm(setting.clip_values(shown.values), limits, high=_HIGH[name]) if name in _HIGH else shown.norm
    )
    return value_figure(
        shown.values * unit.factor,
        shown.colours,
        unit.convert_norm(norm, limits),
        unit.relabel(shown.label),
        title_text(dataset, when, change_title(dataset) if name == "change" and title is None else title),
        setting,
        remarks=find_remarks(dataset, when),
        doubts={NOT_SIGNIFICANT: shown.veiled},
    )


def ticks(norm: Normalize) -> Sequence[float]:
    """Round numbers for a small colour bar, ends included.

    Examples
    --------
    >>> ticks(Normalize(0, 800)), ticks(LogNorm(10, 5000))
    ([0.0, 200.0, 400.0, 600.0, 800.0], [10.0, 100.0, 1000.0, 5000.0])
    """
    low = float(norm.vmin or 0.0)
    high = float(norm.vmax or 1.0)
    if isinstance(norm, LogNorm):
        decades = 10.0 ** np.arange(np.floor(np.log10(low)) + 1, np.log10(high))
        return [low, *decades.tolist(), high]
    return [float(f"{t:.4g}") for t in np.linspace(low, high, 5)]

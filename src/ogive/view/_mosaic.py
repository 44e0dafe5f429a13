"""What figures of a region's mosaic need: a resolution that fits the page, and marks on values that need care."""

from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.colors import to_rgba
from matplotlib.figure import Figure
from matplotlib.patches import Patch
from matplotlib.ticker import MaxNLocator
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from ..core import grid
from ..core._attrs import ESTIMATOR, MEAN_OF_WINDOWS
from ..core._storage._ledger import COMPLETE, STATUS
from ..products._levels import LEVEL, is_mosaic, read_reduced
from ..products.regional.layout import Quality, describe_months
from . import style

PAGE_CELLS = 1000
"""Cells along the longer side of a figure; a saved map is about 1300 pixels wide."""
INCOMPLETE = "#E6007E"
"""The colour of incomplete cells; no colour bar has it."""
SEASONAL_MEAN = "seasonal mean"
GROUND = "#8f989f"
"""Ground without ice. On white, the pale colours of slow glaciers would vanish."""
_HATCH_PIXELS = 8
"""Distance between the lines on incomplete cells."""
_STRIDE = "thinned_by"


class Remarks(NamedTuple):
    """Masks (y, x) of a mosaic."""

    mapped: NDArray[np.bool_]
    """Ice and its rim, with or without a value."""
    seasonal: NDArray[np.bool_]
    incomplete: NDArray[np.bool_]


def is_annual(dataset: xr.Dataset) -> bool:
    """Return whether this is a mosaic, a part of it or one of its levels."""
    return "year" in dataset.coords and (is_mosaic(dataset.attrs) or LEVEL in dataset.attrs)


def fit_to_page(dataset: xr.Dataset, *, average: bool = True) -> xr.Dataset:
    """Reduce a large mosaic to `PAGE_CELLS`; return any other dataset unchanged.

    Stored values come from the pyramid. Of computed ones, and without `average`, every n-th cell is taken.
    """
    longest = max(dataset.sizes.get(dim, 0) for dim in ("y", "x"))
    if not is_mosaic(dataset.attrs) or longest <= PAGE_CELLS:
        return dataset
    if average and (level := read_reduced(dataset, PAGE_CELLS)) is not None:
        return level
    stride = -(-longest // PAGE_CELLS)
    return dataset.thin(y=stride, x=stride).assign_attrs({_STRIDE: stride})


def describe_cells(dataset: xr.Dataset) -> str:
    """Say how `fit_to_page` has reduced a mosaic, and whether it is unfinished; "" if there is nothing to say."""
    notes = []
    if dataset.attrs.get(LEVEL):
        size = style.length_text(abs(grid.geobox_of(dataset).affine.a))
        notes.append(f"means over the ice in cells of {size}")
    if _STRIDE in dataset.attrs:
        notes.append(f"one cell in {dataset.attrs[_STRIDE]} along each axis")
    if LEVEL in dataset.attrs and dataset.attrs.get(STATUS, COMPLETE) != COMPLETE:
        notes.append("unfinished")
    return ", ".join(notes)


def find_remarks(dataset: xr.Dataset, when: int | None) -> Remarks | None:
    """Find the masks of one year, or without `when` of any year; None unless this is a mosaic with its flags."""
    if not is_annual(dataset) or not {"flag", "quality"} <= set(dataset.data_vars):
        return None
    cells = dataset[["flag", "quality"]]
    cells = (cells.isel(time=[when]) if when is not None and "time" in cells.dims else cells).compute()
    shape = (-1, cells.sizes["y"], cells.sizes["x"])
    flag = cells["flag"].values.reshape(shape)
    quality = np.nan_to_num(cells["quality"].values).astype(np.uint8).reshape(shape)  # `where` makes it float
    incomplete = quality & Quality.INCOMPLETE != 0
    seasonal = (quality & Quality.SEASONAL != 0) & ~flags.invalid(flag)
    return Remarks(*(mask.any(0) for mask in ((flag != flags.NOT_COMPUTED) | incomplete, seasonal, incomplete)))


def paint_incomplete(remarks: Remarks, valid: NDArray[np.bool_], pixels: int) -> NDArray[np.uint8]:
    """Hatch incomplete cells, or fill those without a value, in a picture (y, x, 4) with `pixels` along each cell."""
    incomplete, gap = (mask.repeat(pixels, 0).repeat(pixels, 1) for mask in (remarks.incomplete, ~valid))
    row, column = np.ogrid[: gap.shape[0], : gap.shape[1]]
    picture = np.zeros((*gap.shape, 4), np.uint8)
    picture[incomplete & (gap | ((row - column) % _HATCH_PIXELS < 2))] = to_bytes(INCOMPLETE)
    return picture


def choose_dotted(seasonal: NDArray[np.bool_], valid: NDArray[np.bool_]) -> NDArray[np.bool_] | None:
    """Return the seasonal cells if they get dots. If all cells are seasonal, dots would tell none from another."""
    seasonal = seasonal & valid
    return seasonal if 0 < seasonal.sum() < valid.sum() else None


def to_bytes(colour: str) -> NDArray[np.uint8]:
    """Return red, green, blue and alpha of a colour."""
    return np.round(255 * np.array(to_rgba(colour))).astype(np.uint8)


def label_remarks(remarks: Remarks, valid: NDArray[np.bool_]) -> list[str]:
    """Name gaps, seasonal means and incomplete cells, each with its share of the mapped cells."""
    masks = {"no value": remarks.mapped & ~valid, SEASONAL_MEAN: remarks.seasonal, "incomplete": remarks.incomplete}
    shares = {text: 100 * mask.sum() / max(1, remarks.mapped.sum()) for text, mask in masks.items()}
    return [f"{text} ({'< 0.1' if 0 < share < 0.1 else f'{share:.1f}'} %)" for text, share in shares.items()]


def draw_remarks(
    ax: Axes, geobox: GeoBox, remarks: Remarks, valid: NDArray[np.bool_], *, shares: bool = True
) -> list[Patch]:
    """Draw gaps in the ice and incomplete cells; return their entries in the legend, and one if all is seasonal."""
    gaps = np.where((remarks.mapped & ~valid)[..., None], to_bytes(style.INVALID), np.uint8(0))
    ax.set_facecolor(GROUND)
    _lay_over(ax, geobox, gaps)
    _lay_over(ax, geobox, paint_incomplete(remarks, valid, max(1, PAGE_CELLS // max(valid.shape))))
    faces: list[dict[str, Any]] = [{"fc": style.INVALID}, {"fc": "none"}, {"fc": INCOMPLETE}]
    labels = [label if shares else label.partition(" (")[0] for label in label_remarks(remarks, valid)]
    is_undotted = choose_dotted(remarks.seasonal, valid) is None
    present = (remarks.mapped & ~valid, remarks.seasonal & is_undotted, remarks.incomplete)
    entries = zip(labels, faces, present, strict=True)
    return [Patch(lw=0, label=label, **face) for label, face, mask in entries if mask.any()]


def find_seasonal(mean: xr.Dataset) -> NDArray[np.bool_] | None:
    """Find the cells of a mean map or its series that only one season saw; None if none or all are such."""
    if is_annual(mean) or "quality" not in mean or mean["quality"].dims != ("y", "x") or "vx" not in mean:
        return None
    has_value = mean["vx"].notnull()
    valid = (has_value.any("time") if "time" in has_value.dims else has_value).values
    return choose_dotted(np.nan_to_num(mean["quality"].values).astype(np.uint8) & Quality.SEASONAL != 0, valid)


def label_seasonal(mean: xr.Dataset) -> str:
    """Return the legend's words for the cells of `find_seasonal`."""
    return "part of the period only" if mean.attrs.get(ESTIMATOR) == MEAN_OF_WINDOWS else SEASONAL_MEAN


def _lay_over(ax: Axes, geobox: GeoBox, picture: NDArray[np.uint8]) -> None:
    """Draw a picture of the whole grid over the values, and keep the part that the map shows."""
    limits = {"xlim": ax.get_xlim(), "ylim": ax.get_ylim()}
    ax.imshow(picture, extent=style.extent(geobox), origin="upper", interpolation="nearest", zorder=3)
    ax.set(**limits)


def plot_years(cell: xr.Dataset) -> Figure:
    """Plot the speed of one cell (time) by year. Years are not joined, since a season is not comparable to a year."""
    figure = style.new_figure(5.6, 2.6)
    ax = figure.subplots()
    year, speed, error, quality = (cell[name].values for name in ("year", "v", "v_error", "quality"))
    valid = np.isfinite(speed)
    seasonal = quality & Quality.SEASONAL != 0
    for shown, face, label in ((valid & ~seasonal, style.LINES[0], "annual"), (valid & seasonal, "white", "seasonal")):
        if shown.any():
            look: dict[str, Any] = {"fmt": "o", "color": style.LINES[0], "mfc": face, "capsize": 3}
            ax.errorbar(year[shown], speed[shown], error[shown], label=f"{label} mean ± 1σ", **look)
    for k in np.flatnonzero(valid & seasonal):
        months = describe_months(int(cell["months"].values[k]))
        ax.annotate(months, (year[k], speed[k]), (6, -10), textcoords="offset points", fontsize=7)
    for n, incomplete in enumerate(year[quality & Quality.INCOMPLETE != 0]):
        label = "incomplete" if n == 0 else "_incomplete"  # the legend skips labels that begin with "_"
        ax.axvspan(incomplete - 0.5, incomplete + 0.5, color=INCOMPLETE, alpha=0.12, lw=0, label=label)
    for gap in year[~valid]:
        ax.text(gap, 0.04, "no value", transform=ax.get_xaxis_transform(), rotation=90, ha="center", fontsize=8)
    style.graph_axes(ax, "", style.SPEED_LABEL)
    ax.set_xlim(year.min() - 0.5, year.max() + 0.5)
    ax.set_ylim(0, 1.15 * max(1.0, float((speed + np.nan_to_num(error))[valid].max(initial=0))))
    ax.xaxis.set_major_locator(MaxNLocator(integer=True, min_n_ticks=1))
    ax.ticklabel_format(axis="x", useOffset=False)
    if entries := ax.get_legend_handles_labels()[0]:
        style.legend_below(figure, entries)
    return figure

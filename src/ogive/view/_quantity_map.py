"""The figure of any quantity of `_quantities`: values or classes, gaps in the colours of their reasons, and marks."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Literal, NamedTuple

import numpy as np
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.colors import to_rgba_array
from matplotlib.figure import Figure
from matplotlib.patches import Patch
from numpy.typing import NDArray
from scipy.ndimage import binary_propagation

from ..core import grid
from ..core._velocity import not_asked
from ..cube._masks import as_shapes
from ..errors import ParameterError
from ..products._layers import clip_mask
from . import style
from ._background import MOST_PIXELS
from ._colours import choose_colours
from ._doubt import NOT_SIGNIFICANT
from ._draw import choose_opacity, colour_bar, draw, draw_doubt, draw_grey, finish_map, percent
from ._mosaic import GROUND, PAGE_CELLS
from ._one_date import select_date
from ._options import Options
from ._panels import Panels
from ._quantities import SHOWN, Cells, Quantity, assert_quantity, describe_period, find_caveat, read_cells
from ._setting import Setting, read_setting

Show = Literal["value", "error", "flag"]
_OPACITY_OF_CLASSES = 0.55
"""The opacity of classes over an image, against which the eye checks them."""
_UNSURVEYED = ("no value", "no data", "too few dates")
"""Gaps where DEMs do not overlap. Other gaps belong in the picture if they adjoin values."""
_MONTH_STARTS = {"1 Jan": 0, "1 Mar": 59, "1 May": 120, "1 Jul": 181, "1 Sep": 243, "1 Nov": 304}
_MAX_ZOOMED_SHARE = 0.75
"""Data that span more of the map's area are not worth computing again."""


class Marks(NamedTuple):
    """Marks over a map: `draw` gets the variables `needs` in `Cells.beside`, and returns legend entries."""

    draw: Callable[[Axes, Cells, Setting], list[Any]]
    needs: tuple[str, ...] = ()
    alone: bool = False
    """The marks stand for the values, which are not coloured, and are as fine as the image."""


def draw_quantity(
    dataset: xr.Dataset,
    quantity: Quantity,
    show: str,
    options: Options,
    argument: str = "dataset",
    *,
    when: int | None = None,
    marks: Marks | None = None,
) -> Figure:
    """Draw any quantity; `options` are those of `MapStyle`, and `argument` names the dataset in errors."""
    assert_quantity(dataset, quantity, argument, dated=quantity.made_by.startswith("structure."))
    if show not in SHOWN:
        raise ParameterError("show", rule=f"must be one of {', '.join(SHOWN)}", value=repr(show))
    inside = None if options.get("clip") is None else clip_mask(options["clip"], dataset)
    if inside is not None:
        # Cut first, so that one glacier of a large map keeps all its cells.
        rows, columns = Setting(grid.geobox_of(dataset), inside=inside).window
        dataset = dataset.assign(inside=(("y", "x"), inside)).isel(y=rows, x=columns)
    dataset = select_date(dataset, quantity.variable, when)
    is_bare = marks is not None and marks.alone
    cells = read_cells(dataset, quantity, marks.needs if marks else (), MOST_PIXELS if is_bare else None)
    window = _find_data(cells) if quantity.variable == "dhdt" and inside is None and show != "flag" else None
    if window is not None:
        cells = read_cells(dataset.isel(window), quantity)
        # Masks and plain arrays lie on the whole grid.
        options = {**options, "outlines": as_shapes(options.get("outlines"), dataset)}
        if isinstance(plain := options.get("background"), np.ndarray) and plain.shape == dataset["dhdt"].shape:
            options["background"] = xr.DataArray(plain, grid.georeference(grid.geobox_of(dataset)), ("y", "x"))
    page = xr.Dataset(coords=grid.georeference(cells.geobox), attrs=dataset.attrs)
    setting = read_setting(page, {**options, "clip": None if inside is None else cells.ice})
    is_other = not_asked.read_cells(dataset)
    share = is_other.mean(where=True if inside is None else dataset["inside"].values)
    setting = replace(setting, not_asked_share=float(share))

    is_coloured = show != "flag" and not cells.classes
    colours = None
    if is_coloured and not is_bare:
        norm = cells.norm(show, options.get("limits"))
        colours = choose_colours(cells.colours(show), norm, cells.label(show), options)
    panel = Panels.for_map(options, setting.frame)
    (ax,) = panel.axes
    ax.set_facecolor(GROUND)
    values = setting.clip_values(cells.numbers(show))
    if setting.background is not None:
        draw_grey(ax, setting.background, pale=setting.inside is None and not is_bare, zorder=1)
    if colours is not None:
        opacity = choose_opacity(values, colours.norm, setting)
        image = draw(ax, values, cells.geobox, cmap=colours.cmap, norm=colours.norm, alpha=opacity)
        if colours.has_bar:
            colour_bar(panel.figure, ax, image, cells.label(show), values)
            if quantity.variable == "v_phase" and options.get("limits") is None and image.colorbar is not None:
                image.colorbar.set_ticks(list(_MONTH_STARTS.values()), labels=list(_MONTH_STARTS))
    painted = np.isnan(values) if is_coloured else np.ones(values.shape, bool)
    is_sheer = setting.background is not None and (is_bare or bool(cells.classes))
    states = cells if show == "flag" else cells.merge_classes()
    entries = _draw_states(ax, states, setting, painted, _OPACITY_OF_CLASSES if is_sheer else None)
    if colours is not None and (doubtful := cells.find_doubtful(show)) is not None:
        entries += draw_doubt(ax, image, {NOT_SIGNIFICANT: doubtful}, np.isfinite(values), setting)
    entries += marks.draw(ax, cells, setting) if marks else []
    text = panel.choose_title(_describe(cells, describe_period(dataset), setting, is_zoomed=window is not None))
    text = "\n".join(filter(None, (text, find_caveat(dataset))))
    # The usual red would vanish on thinning or stretching ice.
    finish_map(panel, text, entries, np.isfinite(values) & cells.ice, setting, outline_colour="black")
    return panel.save()


def _find_data(cells: Cells) -> dict[str, slice] | None:
    """Return the rows and columns of the dataset around its data; None if it has none, or they fill the map."""
    is_surveyed = np.array([words not in _UNSURVEYED for words, _ in cells.reasons])[cells.states]
    is_surveyed = binary_propagation(np.isfinite(cells.values), mask=is_surveyed)
    if not is_surveyed.any():
        return None
    window = Setting(cells.geobox, inside=is_surveyed).window
    if is_surveyed[window].size > _MAX_ZOOMED_SHARE * is_surveyed.size:
        return None
    return {
        dim: slice(part.start * cells.stride, part.stop * cells.stride) for dim, part in zip("yx", window, strict=True)
    }


def _draw_states(
    ax: Axes, cells: Cells, setting: Setting, painted: NDArray[np.bool_], opacity: float | None
) -> list[Patch]:
    """Paint cells in the colours of their reasons; return the entries of the legend."""
    among = np.ones(painted.shape, bool) if setting.inside is None else setting.inside
    painted = painted & among
    palette = to_rgba_array(
        [colour for _, colour in cells.reasons], opacity if setting.opacity is None else setting.opacity
    )
    palette[[colour == GROUND for _, colour in cells.reasons]] = 0  # the background shows where there is no ice
    colours = palette if painted.size <= PAGE_CELLS**2 else np.round(255 * palette).astype(np.uint8)  # less memory
    picture = colours[cells.states] * painted[..., None]
    ax.imshow(picture, extent=style.extent(cells.geobox), interpolation="nearest", zorder=2)
    entries = []
    for colour, text, share in cells.count_reasons(painted):
        label = text if setting.for_print else f"{text} ({percent(share * painted.sum() / among.sum())})"
        entries.append(Patch(fc=colour, ec="grey", lw=0.5, label=label))
    return entries


def _describe(cells: Cells, period: str, setting: Setting, *, is_zoomed: bool) -> str:
    """Return the name and the period; for a first look, also the size of the errors, and the warnings."""
    notes = []
    if cells.stride > 1:
        notes.append(f"one cell in {cells.stride} along each axis")
    if is_zoomed and not setting.for_print:
        notes.append("zoomed to the data")
    if cells.errors is not None and not setting.for_print:
        errors = cells.errors[cells.ice & np.isfinite(cells.errors) & (cells.values != 0)]
        if errors.size:
            notes.insert(0, f"median error of a cell {float(f'{np.median(errors):.2g}'):g} {cells.quantity.unit}")
    shown = cells.ice & np.isfinite(cells.values)
    warnings = [f"{text} in {percent(share)}" for _, text, share in cells.count_reasons(shown) if text != "valid"]
    lines = (filter(None, (cells.quantity.name, period)), notes, [] if setting.for_print else warnings)
    return "\n".join(filter(None, map(", ".join, lines)))

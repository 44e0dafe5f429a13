"""Maps of strain rates, likely crevassing, fractures, ice cover and motion."""

from pathlib import Path
from typing import Any, Unpack

import numpy as np
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.colors import to_rgba
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch
from matplotlib.patheffects import withStroke
from numpy.typing import NDArray

from ..._advice import advise
from ...core import grid
from ...core._affine import apply_affine
from ...core._datasets import When, standard_input
from ...errors import ParameterError, join_names
from ...products._layers import period_of
from ...store import open_store
from ...view import style
from ...view._background import read_background
from ...view._draw import percent
from ...view._one_date import select_date
from ...view._options import ClassMapStyle, MapStyle, spell_out_options
from ...view._quantities import QUANTITIES, Cells, Quantity, assert_quantity, describe_period
from ...view._quantity_map import Marks, Show, draw_quantity
from ...view._setting import Setting

_ON_COLOURS, _ON_IMAGE = "#000000", "#e6002e"
"""Colours of fractures."""
_ROUGH = (0.0, 0.55, 1.0, 0.16)
"""The tint of ice on which a fracture could not be seen; untinted ice without fractures has none."""

_AXES = ("e1", "e2", "direction", "e1_error", "e2_error")
"""The variables that crosses are made of."""
_FRACTURE_THRESHOLD = 0.5
"""The probability from which a pixel is a fracture."""
_CROSSES_ACROSS = 24
_FULL_PERCENTILE = 80
"""Arms are cut at the length of this percentile: a few shear margins would else shrink all others to dots."""
_STRETCHING, _COMPRESSION = "#ffd500", "#0050ff"
_RIM: Any = [withStroke(linewidth=1.9, foreground="black")], [withStroke(linewidth=1.9, foreground="white")]


@standard_input(directions="unused")
@spell_out_options
def strain_map(
    strain: xr.Dataset,
    *,
    variable: str = "e1",
    crosses: bool = True,
    fractures: Any = None,
    when: When = None,
    show: Show = "value",
    **options: Unpack[MapStyle],
) -> Figure:
    """Map a strain rate: red for stretching, blue for compression, dotted where it is not significant.

    Parameters
    ----------
    strain : xr.Dataset or path
        What `structure.strain_rates` gives.
    variable : {"e1", "e2", "effective", "shear", "rotation"}
        The rate that is coloured.
    crosses : bool
        Draw the principal axes, each as long as its rate, if that is significant. Crevasses open across the yellow arm.
    fractures : xr.Dataset or path, optional
        What `structure.fractures` gives, on any grid; drawn in black. Of several scenes, the one nearest in time.
    when : int or str, optional
        Position in time, or a date, month, year or period. Of several dates, the one with the fewest gaps is shown,
        among up to eight that are spread evenly.
    show, limits, outlines, clip, background, opacity, title, width_mm, path, ax, cmap, colorbar
        As in `dhdt_map`.

    Raises
    ------
    ParameterError
        The dataset has no strain rates, `variable` or `show` is unknown, or `when` is out of range.
    GridError
        The fractures or the background do not reach the map.
    """
    quantity = _choose_quantity(variable, "e1")
    required = (variable, *_AXES[:2]) if crosses else (variable,)
    for name in required:
        assert_quantity(strain, QUANTITIES[name], "strain", dated=True)
    if crosses and "direction" not in strain:
        raise ParameterError(
            "strain", rule="needs the variable direction for crosses", fix=advise("pass {crosses=False}")
        )
    strain = select_date(strain, variable, when)
    marks = _make_marks(strain, fractures, crosses=bool(crosses) and show == "value")
    return draw_quantity(strain, quantity, show, options, "strain", marks=marks)


@standard_input(directions="unused")
@spell_out_options
def crevassing_map(
    crevassing: xr.Dataset,
    *,
    variable: str = "crevassing",
    fractures: Any = None,
    when: When = None,
    show: Show = "value",
    **options: Unpack[MapStyle],
) -> Figure:
    """Map where the ice should break; with `fractures`, also where it does.

    Parameters
    ----------
    crevassing : xr.Dataset or path
        What `structure.crevassing` gives.
    variable : {"crevassing", "stress", "stress_upstream"}
        Only the stress has an error to show.
    fractures, when, show, limits, outlines, clip, background, opacity, title, width_mm, path, ax, cmap, colorbar
        As in `strain_map`.
    """
    quantity = _choose_quantity(variable, "crevassing")
    assert_quantity(crevassing, quantity, "crevassing", dated=True)
    crevassing = select_date(crevassing, variable, when)
    marks = _make_marks(crevassing, fractures, crosses=False)
    return draw_quantity(crevassing, quantity, show, options, "crevassing", marks=marks)


@standard_input(directions="unused")
@spell_out_options
def fracture_map(
    fractures: xr.Dataset, *, when: When = None, show: Show = "value", **options: Unpack[MapStyle]
) -> Figure:
    """Map fractures: in red over the image, or without one their probability.

    Over the image, ice that is too rough to tell is tinted blue.

    Of a map of more than 2,400 pixels along a side (1,000 without an image), every n-th is drawn, which breaks lines
    into dots; `clip` keeps all pixels of a small part.

    Parameters
    ----------
    fractures : xr.Dataset or path
        What `structure.fractures` gives.
    background : raster file, xr.DataArray or cube, optional
        The image. Of a cube, the scene of the date shown.
    when, show, limits, outlines, clip, opacity, title, width_mm, path, ax, cmap, colorbar
        As in `strain_map`.
    """
    quantity = QUANTITIES["fracture"]
    assert_quantity(fractures, quantity, "fractures", dated=True)
    fractures = select_date(fractures, "fracture", when)
    background: Any = options.get("background")
    is_dated = isinstance(background, xr.Dataset | xr.DataArray) and "time" in background.dims
    if is_dated and (position := _find_nearest(background, fractures)) is not None:
        options["background"] = background.isel(time=position)

    def mark(ax: Axes, cells: Cells, setting: Setting) -> list[Any]:
        values = setting.clip_values(cells.values)
        entry = _paint_fractures(ax, values >= _FRACTURE_THRESHOLD, style.extent(cells.geobox), _ON_IMAGE)
        share = float((values >= _FRACTURE_THRESHOLD).sum() / max(1, np.isfinite(values).sum()))
        entry.set_label("fracture" if setting.for_print else f"fracture ({percent(share)} of values)")
        rough = [state for state, (words, _) in enumerate(cells.reasons) if words == "rough"]
        is_rough = np.isin(cells.states, rough) & np.isfinite(values)
        if not is_rough.any():
            return [entry]
        tint = np.round(255 * np.array(_ROUGH)).astype(np.uint8)
        ax.imshow(tint * is_rough[..., None], extent=style.extent(cells.geobox), interpolation="nearest", zorder=3)
        return [entry, Patch(fc=_ROUGH, label="too rough to tell")]

    marks = Marks(mark, alone=True) if background is not None and background is not False and show == "value" else None
    quantity = quantity._replace(name="Fractures") if marks else quantity
    return draw_quantity(fractures, quantity, show, options, "fractures", marks=marks)


@standard_input(directions="unused")
@spell_out_options
def ice_cover_map(classes: xr.Dataset, *, show: Show = "value", **options: Unpack[ClassMapStyle]) -> Figure:
    """Map the classes of ice cover, or of motion, with each gap in the colour of its reason.

    Parameters
    ----------
    classes : xr.Dataset or path
        What `structure.map_ice` or `structure.classify_motion` gives.
    show : {"value", "flag"}
        The classes, or the reasons for gaps and warnings.
    outlines, clip, background, opacity, title, width_mm, path, ax
        As in `speed_map`; the outlines may be those of an inventory or of `structure.draw_outlines`.
    """
    is_motion = isinstance(classes, xr.Dataset) and "motion" in classes and not QUANTITIES["ice"].is_in(classes)
    quantity = QUANTITIES["motion" if is_motion else "ice"]
    return draw_quantity(classes, quantity, show, options, "classes")


def _choose_quantity(variable: Any, main: str) -> Quantity:
    """Return one of the quantities that are made together with `main`."""
    known = [name for name, quantity in QUANTITIES.items() if quantity.made_by == QUANTITIES[main].made_by]
    if not isinstance(variable, str) or variable not in known:
        raise ParameterError("variable", rule=f"must be one of {join_names(known)}", value=repr(variable))
    return QUANTITIES[variable]


def _make_marks(dataset: xr.Dataset, fractures: Any, *, crosses: bool) -> Marks:
    """Return the marks of fractures and crosses for the map of one date."""
    if fractures is not None:
        fractures = open_store(fractures) if isinstance(fractures, str | Path) else fractures
        assert_quantity(fractures, QUANTITIES["fracture"], "fractures", dated=True)
        fractures = select_date(fractures, "fracture", _find_nearest(fractures, dataset))

    def mark(ax: Axes, cells: Cells, setting: Setting) -> list[Any]:
        entries: list[Any] = _draw_crosses(ax, cells, setting) if crosses else []
        if fractures is not None:
            entries.append(_draw_fractures(ax, fractures["fracture"].sortby("y", False), setting, _ON_COLOURS))
            entries[-1].set_label(", ".join(filter(None, ("fractures", describe_period(fractures)))))
        return entries

    return Marks(mark, _AXES if crosses else ())


def _find_nearest(scenes: xr.Dataset | xr.DataArray, dated: xr.Dataset) -> int | None:
    """Return the position of the scene nearest to the middle of a map's period; None if either has no dates."""
    period = period_of(dated)
    if period is None and "time" in dated.coords and dated["time"].dtype.kind == "M":
        period = np.repeat(dated["time"].values, 2)
    if period is None or "time" not in scenes.dims or scenes["time"].dtype.kind != "M" or not scenes["time"].size:
        return None
    return int(np.abs(scenes["time"].values - (period[0] + (period[1] - period[0]) / 2)).argmin())


# --- marks ------------------------------------------------------------------------------------------------------------
# Crosses of the principal strain rates, and fractures as marks over a map.


def _draw_crosses(ax: Axes, cells: Cells, setting: Setting) -> list[Line2D]:
    """Draw the significant principal rates on a lattice, as arms along their axes; return the legend's entries."""
    step = max(1, round(max(setting.frame.shape) / _CROSSES_ACROSS))
    is_chosen = np.zeros(cells.values.shape, bool)
    is_chosen[step // 2 :: step, step // 2 :: step] = True
    rows, columns = np.nonzero(is_chosen & np.isfinite(setting.clip_values(cells.values) + cells.beside["direction"]))
    at = {name: values[rows, columns] for name, values in cells.beside.items()}

    # One row for each arm: first those of e1, then those of e2, at a right angle to them.
    rates = np.concatenate([at["e1"], at["e2"]])
    errors = np.concatenate([at.get(f"{name}_error", np.zeros(rows.size)) for name in ("e1", "e2")])
    angles = np.radians(np.concatenate([at["direction"], at["direction"] + 90]))
    centres = np.tile(np.stack(apply_affine(cells.geobox.affine, columns + 0.5, rows + 0.5), -1), (2, 1))
    is_drawn = np.abs(rates) > 1.96 * np.nan_to_num(errors)
    if not is_drawn.any():
        return []
    full = style.nice_above(float(np.percentile(np.abs(rates[is_drawn]), _FULL_PERCENTILE)))
    lengths = 0.47 * step * abs(cells.geobox.resolution.x) * np.minimum(np.abs(rates) / full, 1)
    halves = lengths[:, None] * np.stack([np.cos(angles), np.sin(angles)], -1)
    arms = np.stack([centres - halves, centres + halves], 1)

    entries: list[Line2D] = []
    kinds = ("stretching", _STRETCHING, rates > 0), ("compression", _COMPRESSION, rates < 0)
    for (name, colour, has_sign), rim in zip(kinds, _RIM, strict=True):
        look: dict[str, Any] = {"color": colour, "linewidth": 1.1, "path_effects": rim}
        ax.add_collection(LineCollection(list(arms[is_drawn & has_sign]), zorder=6, gid=name, **look), autolim=False)
        label = name if entries else f"{name} (longest: {full:g}/yr or more)"
        entries.append(Line2D([], [], label=label, **look))
    return entries


def _draw_fractures(ax: Axes, fracture: xr.DataArray, setting: Setting, colour: str) -> Patch:
    """Paint the fractures of a map on any grid, within the cells that are shown; return the legend's entry."""
    page = read_background(fracture, setting.frame, "fractures")
    is_fracture = page.values >= _FRACTURE_THRESHOLD
    if setting.inside is not None:
        inverse = ~setting.geobox.affine
        columns = np.floor(apply_affine(inverse, page["x"].values, 0.0)[0]).astype(int)
        rows = np.floor(apply_affine(inverse, 0.0, page["y"].values)[1]).astype(int)
        height, width = setting.inside.shape
        is_fracture &= np.pad(setting.inside, 1)[np.ix_(np.clip(rows, -1, height) + 1, np.clip(columns, -1, width) + 1)]
    return _paint_fractures(ax, is_fracture, style.extent(grid.geobox_of(page)), colour)


def _paint_fractures(ax: Axes, is_fracture: NDArray[np.bool_], extent: Any, colour: str) -> Patch:
    """Paint pixels; where the page is coarser they blend, so that no thin line is lost."""
    picture = np.empty((*is_fracture.shape, 4), np.uint8)
    picture[..., :3], picture[..., 3] = np.round(255 * np.array(to_rgba(colour)[:3])), 230 * is_fracture
    ax.imshow(picture, extent=extent, interpolation="antialiased", zorder=4, gid="fractures")
    return Patch(fc=colour, label="fracture")

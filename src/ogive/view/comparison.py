"""Maps of several methods beside each other, on one colour scale, with the image and the stakes."""

from collections.abc import Mapping
from typing import Any, Unpack, cast

import numpy as np
import pandas as pd
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid, provenance
from ..core._datasets import standard_input
from ..core._datasets.lengths import match_lengths
from ..core._velocity import not_asked
from ..core._velocity.median_map import map_at
from ..errors import ParameterError
from ..invert._apply_map import average_pairs
from ..products._layers import clip_mask
from ..validate import map_scores
from . import style
from ._background import read_background
from ._colours import choose_colours
from ._draw import colour_bar, draw, draw_grey, draw_invalid, draw_outlines
from ._options import PageStyle, spell_out_options
from ._panels import Panels
from ._titles import period_text, title_text
from ._units import read_unit

_BOX = {"boxstyle": "round,pad=0.35", "fc": "white", "ec": "0.8", "alpha": 0.9}
_MOST = 4
_LEAST_TOP = 50.0
"""By default, the colours reach at least this speed [meter/year]."""


@standard_input(directions="unused", all_pairs=True)
@spell_out_options
def comparison_map(
    maps: Mapping[str, xr.Dataset],
    image: Any,
    *,
    stakes: pd.DataFrame | None = None,
    ice: Any = None,
    limits: tuple[float, float] | None = None,
    outlines: Any = None,
    cmap: Any = None,
    units: str = "m/yr",
    **options: Unpack[PageStyle],
) -> Figure:
    """Draw the image with the stakes, and beside it the speed by each method, all with the same colours.

    Every map but the first has its RMSE against the first in a corner: that of the speed over the ice
    (`validate.map_scores`).

    Parameters
    ----------
    maps : mapping of str to xr.Dataset
        One to four methods by name, the reference first; `vx`, `vy` (y, x) on one grid.
    image
        As `background` of `speed_map`.
    stakes : pd.DataFrame, optional
        With `name`, `x`, `y`, as of `validate.stake_table`.
    ice : outlines or mask, optional
        Only ice is shown and scored. Default: everything.
    limits : (float, float), optional
        Ends of the colours, in `units`. Default: 0 to 50 m/yr, or more if the first map is faster.
    outlines, title, width_mm, path, ax, cmap, units
        As in `speed_map`.

    Raises
    ------
    ParameterError
        No map, too many, or limits that do not ascend.
    GridError
        The maps lie on different grids, or the image does not reach them.
    MaskError
        The outlines have no coordinate system.
    """
    if not isinstance(cast(object, maps), Mapping) or not all(isinstance(m, xr.Dataset) for m in maps.values()):
        raise ParameterError("maps", rule="must be datasets by name", fix="pass {'ncc': one, 'flow': other}")
    if stakes is not None and not {"name", "x", "y"} <= set(getattr(stakes, "columns", ())):
        raise ParameterError(
            "stakes", rule="need the columns name, x and y", fix=advise("use {ogive.validate.stake_table}")
        )
    if not 1 <= len(maps) <= _MOST:
        raise ParameterError("maps", rule=f"must be 1 to {_MOST} methods", value=len(maps))
    maps = {name: average_pairs(velocity) for name, velocity in maps.items()}
    maps = dict(zip(maps, match_lengths(maps, grid.geobox_of(next(iter(maps.values()))).crs), strict=True))
    shown = {name: map_at(velocity, ["vx", "vy", "v"]) for name, velocity in maps.items()}
    first = next(iter(shown.values()))
    box = grid.geobox_of(first)
    image = read_background(image, box, "image", pixel=provenance.pixel_size(next(iter(maps.values()))))
    where = np.ones(box.shape, bool)
    if isinstance(ice, xr.DataArray):
        where = np.asarray(map_at(ice.to_dataset(name="ice"), ["ice"])["ice"].values > 0)
    elif ice is not None:
        where = clip_mask(ice, next(iter(maps.values())))
    unit = read_unit(units)
    label = unit.relabel(style.SPEED_LABEL)
    top = max(_LEAST_TOP, style.speed_limits(first["v"].values[where])[1])
    norm = unit.convert_norm(style.plain_norm(np.zeros(1), (0.0, top) if limits is None else limits), limits)
    cmap = choose_colours(style.SPEED_COLOURS, norm, label, {"cmap": cmap}).cmap
    panels = Panels(options, _measure_page(box, 1 + len(maps)), 1, 1 + len(maps), sharex=True, sharey=True)
    axes = panels.axes
    draw_grey(axes[0], image)
    axes[0].set_title("Image", fontsize=10)
    entries: list[Any] = _draw_stakes(axes[0], stakes)
    speeds: list[NDArray[Any]] = []
    for ax, (name, velocity) in zip(axes[1:], shown.items(), strict=True):
        score = map_scores(first, velocity, where)  # refuses another grid
        not_asked.warn_of_share("comparison_map", f"the map {name!r}", not_asked.read_cells(maps[name])[where])
        speed = np.where(where, velocity["v"].values * unit.factor, np.nan)
        speeds.append(speed)
        ground = draw_invalid(ax, box, "no ice, or no valid velocity")
        picture = draw(ax, speed, box, cmap=cmap, norm=norm)
        ax.set_title(title_text(maps[name], None, name), fontsize=10)
        if velocity is not first:
            text = f"RMSE to {next(iter(maps))}: {score['rmse'] * unit.factor:.{unit.digits}f} {unit.name}"
            ax.text(0.97, 0.97, text, transform=ax.transAxes, ha="right", va="top", fontsize=8, bbox=_BOX, zorder=8)
    colour_bar(panels.figure, axes[-1], picture, label, np.stack(speeds))
    entries.append(ground)
    if outlines is not None:
        entries += [draw_outlines(ax, box, outlines) for ax in axes][:1]
    for k, ax in enumerate(axes):
        style.decorate(ax, box, None if k else where)
        if k:
            ax.set_ylabel("")
            ax.set_xlabel(ax.get_xlabel().partition(",")[0], fontsize=9)
            ax.tick_params(labelleft=False)
    panels.add_legend(entries=entries)
    if title := panels.choose_title(_describe_periods(maps)):
        panels.set_title(title, 9)
    return panels.save()


def _describe_periods(maps: Mapping[str, xr.Dataset]) -> str:
    """Return the period that all maps share, or that of each."""
    periods = {name: period_text(velocity) for name, velocity in maps.items()}
    if len(set(periods.values())) == 1:
        return next(iter(periods.values()))
    return "; ".join(f"{name}: {period}" for name, period in periods.items() if period)


def _measure_page(box: GeoBox, count: int) -> tuple[float, float]:
    """Return the size of a page for so many maps side by side [inch]."""
    aspect = style.page_aspect(box)
    across = min(4.2, 14.0 / count, 6.5 / aspect)
    return count * across + 1.4, across * aspect + 1.3


def _draw_stakes(ax: Axes, stakes: pd.DataFrame | None) -> list[Line2D]:
    """Draw the marks and names of stakes; return their entries in the legend."""
    if stakes is None or stakes.empty:
        return []
    mark: dict[str, Any] = {"marker": "^", "ms": 7, "mfc": style.LINES[4], "mec": "black", "mew": 0.8, "lw": 0}
    ax.plot(stakes["x"], stakes["y"], zorder=7, **mark)
    for name, x, y in zip(stakes["name"], stakes["x"], stakes["y"], strict=True):
        ax.annotate(
            str(name),
            (x, y),
            (5, 4),
            textcoords="offset points",
            fontsize=7,
            zorder=8,
            bbox={"boxstyle": "round,pad=0.15", "fc": "white", "ec": "none", "alpha": 0.75},
        )
    return [Line2D([], [], label="stake", **mark)]

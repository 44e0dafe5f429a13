"""Calving fronts and rifts: their lines on a map, and their positions, lengths and openings through time."""

from collections.abc import Sequence
from typing import Any, Unpack

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.colors import Normalize
from matplotlib.figure import Figure
from matplotlib.patheffects import withStroke
from odc.geo.geobox import GeoBox

from ...core._affine import apply_affine
from ...core._datasets import standard_input
from ...core._inputs.arguments import accepts_text
from ...errors import ParameterError
from ...view import style
from ...view._areas import MOST_PLACES
from ...view._background import read_background
from ...view._colours import Colours, choose_colours
from ...view._dated import DATE_COLOURS, format_day, read_dated, read_lines
from ...view._draw import draw_grey, draw_outlines, finish_map
from ...view._mosaic import GROUND
from ...view._options import PageStyle, spell_out_options
from ...view._panels import Panels
from ...view._setting import Setting
from ...view._tables import choose_names, escape, mark_partial

_FRAME_CELLS = 200
"""The cells along the longer side of the grid that stands for the map."""
_MARGIN = 0.35
"""Ground around the lines, as a share of their longer side: enough to tell glacier from fjord."""
_DATED_TICKS = 8
"""The most dates that are each named on the colour bar."""


@standard_input(directions="unused")
@spell_out_options
def front_map(
    fronts: Any,
    *,
    centreline: Any = None,
    outlines: Any = None,
    background: Any = None,
    cmap: Any = None,
    colorbar: Any = True,
    **options: Unpack[PageStyle],
) -> Figure:
    """Map calving fronts, or a rift, coloured by date.

    Parameters
    ----------
    fronts : GeoDataFrame or vector file
        What `structure.find_fronts` or `structure.track_rift` gives, or any lines with a column `time`.
    centreline : line, optional
        Drawn in white.
    outlines, background, title, width_mm, path, ax, cmap, colorbar
        As in `speed_map`; of a cube, the background is the scene of the last line.

    Raises
    ------
    ParameterError
        The table has no line at all, no dates, or no coordinate system.
    """
    table = read_lines(fronts, "fronts")
    is_rift = "tip_x" in table
    found = table[~(table.geometry.isna() | table.geometry.is_empty)].sort_values("day", kind="stable")
    if found.empty:
        notes = "; ".join(table["note"].dropna().astype(str).unique()[:3]) if "note" in table else ""
        raise ParameterError("fronts", rule="has no line to draw", value=notes or None, fix="read its column note")
    found = found if found.crs.is_projected else found.to_crs(found.estimate_utm_crs())
    frame = _make_frame(found)
    if isinstance(background, xr.Dataset | xr.DataArray) and background.sizes.get("time"):
        background = background.isel(
            time=np.abs(style.day_number(background["time"].values) - found["day"].max()).argmin()
        )
    image = None if background is None or background is False else read_background(background, frame)
    first, last = found["day"].iloc[[0, -1]]
    norm = Normalize(first, last) if last > first else Normalize(first - 1, last + 1)
    colours = choose_colours(DATE_COLOURS, norm, "", {"cmap": cmap, "colorbar": colorbar})
    setting = Setting(frame, outlines=outlines, options=options)
    panels = Panels.for_map(options, frame)
    (ax,) = panels.axes
    ax.set_facecolor(GROUND)
    if image is not None:
        draw_grey(ax, image, zorder=1)
    _draw_by_date(panels.figure, ax, found, colours)
    entries = []
    if centreline is not None:
        entries.append(draw_outlines(ax, frame, centreline, "white"))
        entries[-1].set(label="centreline", path_effects=[withStroke(linewidth=2.4, foreground=GROUND)])
    count = f"{len(found)} of {len(table)} scenes" if len(found) < len(table) else ""
    period = " to ".join(dict.fromkeys(format_day(day) for day in (first, last)))
    title = panels.choose_title(", ".join(filter(None, ("Rift" if is_rift else "Calving front", period, count))))
    is_used = np.zeros(frame.shape.yx, bool)
    columns, rows = apply_affine(~frame.affine, *shapely.get_coordinates(found.segmentize(frame.resolution.x)).T)
    is_used[rows.astype(int), columns.astype(int)] = True
    finish_map(panels, title, entries, is_used, setting)
    return panels.save()


@accepts_text
@spell_out_options
def plot_fronts(positions: Any, *, names: Sequence[str] | str | None = None, **options: Unpack[PageStyle]) -> Figure:
    """Plot the position of a calving front through time with its 1-sigma error, one panel for each glacier.

    Scenes without a front are crosses at the foot, and break the line. A point is hollow if the front spans less than
    95 % of the box.

    Parameters
    ----------
    positions : DataFrame or path
        What `structure.front_positions` gives, or a CSV file of that.
    names : str or sequence of str, optional
        Up to twelve of the table's column `name`, if it has one. Default: the first.
    title, width_mm, path, ax
        As in `speed_map`.
    """
    table = read_dated(positions, "positions", ["position"], "structure.front_positions")
    chosen, note = choose_names(list(table["name"].unique()), names, MOST_PLACES, "first")
    panels = Panels(options, (7.5, 1.2 + 2.1 * len(chosen)), len(chosen), sharex=True)
    for ax, name in zip(panels.axes, chosen, strict=True):
        rows = table[table["name"] == name]
        _draw_series(ax, rows, "position", style.LINES[0], "position")
        if "cover" in rows:
            mark_partial(ax, rows["day"], rows["position"], rows["cover"], style.LINES[0])
        ax.set_title(name, fontsize=9, loc="left", parse_math=False)
        _finish_panel(ax, rows[["day", "position"]], "")
    panels.label_series("Position along the centreline (m)")
    panels.set_title(panels.choose_title(f"Calving front{note}"))
    panels.add_legend(3)
    return panels.save()


@accepts_text
@spell_out_options
def plot_rift(table: Any, *, names: Sequence[str] | str | None = None, **options: Unpack[PageStyle]) -> Figure:
    """Plot the length and the opening of a rift through time, with their 1-sigma errors; gaps as in `plot_fronts`.

    Parameters
    ----------
    table : GeoDataFrame or path
        What `structure.track_rift` gives, or a GeoPackage or CSV file of that.
    names : str or sequence of str, optional
        Up to six of the table's column `name`, if it has one. Default: the first.
    title, width_mm, path, ax
        As in `speed_map`.
    """
    rifts = read_dated(table, "table", ["length", "opening"], "structure.track_rift")
    chosen, note = choose_names(list(rifts["name"].unique()), names, len(style.LINES), "first")
    panels = Panels(options, (7.5, 5.0), 2, sharex=True)
    for ax, column in zip(panels.axes, ("length", "opening"), strict=True):
        for name, colour in zip(chosen, style.LINES, strict=False):
            _draw_series(ax, rifts[rifts["name"] == name], column, colour, escape(name) or "rift")
        _finish_panel(ax, rifts.loc[rifts["name"].isin(chosen), ["day", column]], f"{column.capitalize()} (m)")
    style.date_axis(panels.axes[-1])
    panels.set_title(panels.choose_title(f"Rift{note}"))
    panels.add_legend(4)
    return panels.save()


def _make_frame(lines: gpd.GeoDataFrame) -> GeoBox:
    """Make a grid around lines, not much longer than wide."""
    left, bottom, right, top = lines.total_bounds
    margin = _MARGIN * max(right - left, top - bottom, 1.0)
    box = left - margin, bottom - margin, right + margin, top + margin
    return GeoBox.from_bbox(box, lines.crs, shape=_FRAME_CELLS)


def _draw_by_date(figure: Figure, ax: Axes, lines: gpd.GeoDataFrame, colours: Colours) -> None:
    """Draw lines in the colours of their dates, with the colour bar. Of a rift, the earlier and shorter lie on top."""
    lines = lines.iloc[::-1] if "tip_x" in lines else lines
    shapes = lines.geometry.to_numpy()
    parts, owners = shapely.get_parts(
        np.where(shapely.get_dimensions(shapes) == 2, shapely.boundary(shapes), shapes), return_index=True
    )
    paths = [shapely.get_coordinates(part) for part in parts]
    days = lines["day"].to_numpy(float)
    width = 1.6 if len(lines) < 30 else 0.7
    dates = np.unique(days)
    ax.add_collection(LineCollection(paths, colors="black", linewidths=width + 0.9, zorder=5), autolim=False)
    drawn = LineCollection(
        paths, array=days[owners], cmap=colours.cmap, norm=colours.norm, linewidths=width, zorder=6, gid="lines"
    )
    ax.add_collection(drawn, autolim=False)
    if dates.size > 1 and colours.has_bar:
        bar = style.add_colour_bar(figure, drawn, "", cax=ax.inset_axes((1.03, 0.0, 0.035, 1.0)))
        style.date_axis(bar.ax, "y")
        if dates.size <= _DATED_TICKS and np.diff(dates).min() > 0.04 * np.ptp(dates):
            bar.set_ticks(list(dates), labels=[format_day(day) for day in dates])


def _draw_series(ax: Axes, rows: pd.DataFrame, column: str, colour: str, label: str) -> None:
    """Draw values with error bars; the line breaks at a gap, so that it claims nothing there."""
    day = rows["day"].to_numpy(float)
    values = rows[column].to_numpy(float)
    errors = rows[f"{column}_error"].to_numpy(float) if f"{column}_error" in rows else None
    look: dict[str, Any] = {"fmt": "o-", "ms": 3.5, "lw": 1.0, "ecolor": "black", "elinewidth": 0.9, "capsize": 2}
    if errors is not None:
        label += " ± 1σ"
    ax.errorbar(day, values, errors, color=colour, label=label, zorder=4, **look)
    if (is_gap := np.isnan(values)).any():
        at_foot: dict[str, Any] = {"transform": ax.get_xaxis_transform(), "color": "0.4", "ms": 4}
        ax.plot(day[is_gap], np.full(is_gap.sum(), 0.03), "x", label="no value", **at_foot)


def _finish_panel(ax: Axes, points: pd.DataFrame, label: str) -> None:
    """Set the axes to span all dates, also those of gaps; `points` has the day and the value."""
    style.graph_axes(ax, "", label)
    ax.ticklabel_format(axis="y", useOffset=False, style="plain")
    first = points["day"].min()
    last = points["day"].max()
    margin = max(0.03 * (last - first), 2.0)
    ax.update_datalim([(first - margin, 0), (last + margin, 0)], updatey=False)
    ax.autoscale_view()
    if points.iloc[:, 1].isna().all():
        ax.set_yticks([])

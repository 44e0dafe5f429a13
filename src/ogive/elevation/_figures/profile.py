"""A section along a line: surface, bed and speed."""

from typing import Any, Unpack, cast

import numpy as np
import pandas as pd
import xarray as xr
from matplotlib.axes import Axes

from ...core import grid
from ...core._datasets import When, standard_input
from ...errors import ParameterError
from ...invert._apply_map import average_pairs
from ...view import style
from ...view._options import PageStyle, spell_out_options
from ...view._panels import Panels
from ...view._profile import ProfileFigure, draw_speed, sample_speed
from ...view._quantities import QUANTITIES, assert_quantity
from ...view._titles import title_text
from ...view._units import read_unit
from .._flux.resampling import sample_maps

_ICE, _ROCK, _BED = "#cfe6f5", "#d9cfc0", "#6b4f2a"
_SAMPLED = ("thickness", "thickness_error", "surface", "bed")


@standard_input(directions="warn", of_run="map", all_pairs=True)
@spell_out_options
def ice_profile(
    velocity: xr.Dataset,
    thickness: xr.Dataset,
    line: Any,
    *,
    when: When = None,
    spacing: float | None = None,
    units: str = "m/yr",
    **options: Unpack[PageStyle],
) -> ProfileFigure:
    """Plot speed along a line, and below it the surface and the bed with its error.

    Parameters
    ----------
    velocity : xr.Dataset or path
        Pairs, a series or a single map.
    thickness : xr.Dataset or path
        A thickness of `ogive.elevation`, on any grid. Without `surface` and `bed`, the depth of the ice is drawn.
    line, when, spacing, title, width_mm, path, ax, units
        As in `speed_profile`: a flow line, or a gate for a cross-section.

    Returns
    -------
    Figure
        `figure.table` has the columns of `speed_profile`, and `thickness`, `thickness_error`, `surface` and `bed` [m],
        as far as they are known.

    Raises
    ------
    ParameterError
        The line crosses no velocity or no thickness.
    """
    assert_quantity(thickness, QUANTITIES["thickness"], "thickness")
    unit = read_unit(units)
    velocity = average_pairs(velocity, when)
    table, band, when = sample_speed(velocity, line, when, spacing)
    maps = thickness[[name for name in _SAMPLED if name in thickness]]
    table = table.assign(
        **sample_maps(maps, table["x"].to_numpy(), table["y"].to_numpy(), grid.geobox_of(velocity).crs)
    )
    if table["thickness"].isna().all():
        raise ParameterError("line", rule="must cross cells with a thickness", fix="compare it with thickness_map")

    panels = Panels(options, (7.0, 5.0), 2, kind=ProfileFigure, sharex=True, height_ratios=(2, 3))
    figure = cast(ProfileFigure, panels.figure)
    figure.table = table
    above, below = panels.axes
    draw_speed(above, table, band, unit)
    above.set_xlabel("")
    above.set_title(title_text(velocity, when, options.get("title")), fontsize=10)
    _draw_section(below, table, str(thickness.attrs.get("vertical_datum", "unknown")))
    panels.add_legend(entries=below.get_legend_handles_labels()[0])
    panels.save()
    return figure


def _draw_section(ax: Axes, table: pd.DataFrame, datum: str) -> None:
    km = table["distance"] / 1000
    has_heights = any(table[n].notna().any() for n in ("surface", "bed") if n in table)
    if has_heights:
        surface = table["surface"] if "surface" in table else table["bed"] + table["thickness"]
        bed = (surface - table["thickness"]).fillna(table.get("bed", np.nan))
        label = "Elevation (m)" if datum == "unknown" else f"Elevation (m, {datum})"
    else:
        surface = 0 * table["thickness"]
        bed = -table["thickness"]
        label = "Height above the surface (m)"
    ax.fill_between(km, bed, surface, color=_ICE, lw=0, label="ice")
    ax.plot(km, surface, color=style.LINES[0], lw=1.4, label="surface")
    ax.plot(km, bed, color=_BED, lw=1.4, label="bed")
    if "thickness_error" in table:
        error = table["thickness_error"]
        band = "1-sigma error of the thickness"
        ax.fill_between(km, bed - error, np.minimum(bed + error, surface), color=_BED, alpha=0.3, lw=0, label=band)
    bottom, top = ax.get_ylim()
    ax.fill_between(km, bottom, bed, color=_ROCK, lw=0, zorder=0)
    ax.set_ylim(bottom, top)
    if has_heights and bottom < 0 < top:
        ax.axhline(0, color="0.4", lw=0.6, ls=":")
    style.graph_axes(ax, "Distance along the line (km)", label)
    ax.grid(False)

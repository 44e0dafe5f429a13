"""Speed along a line through time: waves, surges and seasons as slanted, broad or repeated bands."""

from itertools import pairwise
from typing import Any, Unpack

import numpy as np
import xarray as xr
from matplotlib.figure import Figure
from numpy.typing import NDArray

from ..core import grid
from ..core._datasets import standard_input
from ..core._velocity import not_asked
from ..core._velocity.median_map import time_dimension
from ..core._velocity.unseen import FAR, find_far_windows, read_image_dates
from ..cube.places import read_line
from ..errors import ParameterError
from ..products.flowline import along
from . import maps, style
from ._colours import choose_colours
from ._options import PageStyle, spell_out_options
from ._page import is_for_print
from ._panels import Panels
from ._titles import period_text, title_text
from ._units import read_unit
from .style import edges_of


@standard_input(directions="unused", of_run="series")
@spell_out_options
def hovmoller(
    velocity: xr.Dataset,
    line: Any,
    *,
    anomaly: bool = False,
    scale: str = "auto",
    limits: tuple[float, float] | None = None,
    spacing: float | None = None,
    cmap: Any = None,
    colorbar: Any = True,
    units: str = "m/yr",
    **options: Unpack[PageStyle],
) -> Figure:
    """Plot distance along a line across, time upwards, speed in colour; grey where nothing valid was measured.

    Only the part of the line with values is shown. Windows more than a month from any image are hatched.

    Parameters
    ----------
    velocity : xr.Dataset
        series, or velocity: its pairs are drawn at their middle dates, each as wide as its neighbours allow.
    line
        As in `speed_profile`; a table of `flowline` keeps its distances, 0 at the place it was traced from.
    anomaly : bool
        Difference from the median over time at each place, which shows a change that is small beside the speed.
    scale, limits
        As in `speed_map`; of anomalies the limits are symmetric and linear.
    spacing : float, optional
        Distance between samples [m]; default one cell.
    title, width_mm, path, ax, cmap, colorbar, units
        As in `speed_map`.

    Raises
    ------
    ParameterError
        As in `along`; no valid speed on the line.
    """
    unit = read_unit(units)
    geobox = grid.geobox_of(velocity)
    curve, start = read_line(line, geobox)
    table = along(velocity, curve, spacing=spacing)
    table = table.assign_coords(distance=table["distance"] + start)
    time = time_dimension(table)
    assert time is not None
    table = table.isel({time: np.argsort(table[time].values, kind="stable")})
    speed = table["v"].values.astype(np.float64)
    if not np.isfinite(speed).any() and not_asked.read_at(velocity, table["x"].values, table["y"].values).any():
        raise not_asked.refuse("line", curve.bounds)
    if not np.isfinite(speed).any():
        raise ParameterError("line", rule="must cross valid pixels", fix="trace it from a place on valid ice")
    has_data = np.flatnonzero(np.isfinite(speed).any(0))
    if anomaly:
        speed[:, has_data] -= np.nanmedian(speed[:, has_data], 0)
        limit = maps.difference_limit(speed)
        norm = style.plain_norm(speed, (-limit, limit) if limits is None else limits)
        colours = style.DIFFERENCE_COLOURS
    else:
        norm = style.speed_norm(speed, scale, limits)
        colours = style.SPEED_COLOURS
    speed *= unit.factor
    label = f"{'Change of speed' if anomaly else 'Surface speed'} ({unit.name})"
    cmap, norm, has_bar = choose_colours(
        colours, unit.convert_norm(norm, limits), label, {"cmap": cmap, "colorbar": colorbar}
    )
    hint = ", 0 at the place" if start < 0 and not is_for_print(options) else ""
    panel = Panels(options, (7.5, 4.2))
    (ax,) = panel.axes
    ax.set_facecolor(style.INVALID)
    across = edges_of(table["distance"].values / 1000)
    for low, high, rows in _runs(table, time):
        mesh = ax.pcolormesh(
            across,
            np.append(low, high[-1:]),
            np.ma.masked_invalid(speed[rows]),
            norm=norm,
            cmap=cmap,
            rasterized=True,
        )
    ax.set_xlim(across[has_data[0]], across[has_data[-1] + 1])
    edges = style.window_edges(table, time)
    is_far = find_far_windows(edges, style.day_number(read_image_dates(velocity))) & np.isfinite(speed).any(1)
    for k, window in enumerate(edges[is_far]):
        ax.axhspan(*window, fill=False, ec="0.35", lw=0, hatch="////", label="_" if k else FAR, rasterized=True)
    if is_far.any():
        panel.add_legend(1)
    ax.set_xlabel(f"Distance along the line (km){hint}", fontsize=9)
    ax.yaxis_date()
    style.date_axis(ax, "y")
    if has_bar:
        maps.colour_bar(panel.figure, ax, mesh, label, speed)
    default = "Speed through time" if not anomaly else "Difference from the median of each place"
    default += f", {period_text(velocity)}"
    ax.set_title(title_text(velocity, None, panel.choose_title(default)), fontsize=10)
    return panel.save()


def _runs(table: xr.Dataset, time: str) -> list[tuple[NDArray[np.float64], NDArray[np.float64], slice]]:
    """Return the lower and upper edges of the rows, and their positions; a gap between windows starts a new run."""
    low, high = style.window_edges(table, time).T
    cuts = np.flatnonzero(low[1:] > high[:-1] + 1e-6) + 1
    bounds = [0, *cuts.tolist(), low.size]
    return [(low[a:b], high[a:b], slice(a, b)) for a, b in pairwise(bounds)]

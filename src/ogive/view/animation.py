"""A map through time as an animated GIF."""

from pathlib import Path
from typing import Any

import numpy as np
import xarray as xr
from matplotlib.animation import PillowWriter
from matplotlib.figure import Figure

from ..core._datasets import standard_input
from ..core._storage.saving import saving
from ..core._velocity.median_map import map_at, time_dimension
from ..errors import ParameterError
from . import style
from ._colours import choose_colours
from ._draw import colour_bar, draw_values, finish_map, weigh_cells
from ._mosaic import find_remarks, fit_to_page
from ._panels import Panels
from ._setting import read_setting
from ._significance import read_errors
from ._titles import title_text
from ._units import read_unit

_SPARE_INCHES = 0.25
"""The height of one line of text, with its margins."""


@standard_input(directions="unused", of_run="series")
def speed_animation(
    velocity: xr.Dataset,
    path: str | Path,
    *,
    per_second: int = 4,
    scale: str = "auto",
    limits: tuple[float, float] | None = None,
    outlines: Any = None,
    clip: Any = None,
    background: Any = None,
    overwrite: bool | None = None,
    cmap: Any = None,
    units: str = "m/yr",
) -> Figure:
    """Animate the speed map of every date, in the same colours, and save it as a GIF.

    Parameters
    ----------
    velocity : xr.Dataset
        velocity or series; one with fewer dates by `isel`, a large one as its `overview`.
    path : path
        A `.gif`.
    per_second : int
        Dates per second.
    scale, limits
        As in `speed_map`; by default from the speeds of up to nine dates.
    outlines, clip, background, cmap, units
        As in `speed_map`.
    overwrite : bool, optional
        False refuses an existing file. By default it is replaced, as by every figure.

    Returns
    -------
    Figure
        The last frame.

    Raises
    ------
    ParameterError
        Another suffix, no time, dates per second that are not positive.
    StoreError
        The path must not be replaced, or its folder is missing.
    """
    time = time_dimension(velocity)
    is_rate = isinstance(per_second, int | float | np.number) and per_second > 0
    if not str(path).lower().endswith(".gif") or time is None or not is_rate:
        rule = "needs a path that ends in .gif, a dataset with dates, and some of them per second"
        raise ParameterError("speed_animation", rule=rule, value=(str(path), time, per_second))
    unit = read_unit(units)
    opened = velocity
    velocity = fit_to_page(velocity)
    order = np.argsort(velocity[time].values, kind="stable")
    sampled = order[np.unique(np.linspace(0, order.size - 1, 9).astype(int))]
    speeds = np.stack([map_at(velocity, ["v"], when=int(k))["v"].values for k in sampled])
    options = {"clip": clip, "outlines": outlines, "background": background, "cmap": cmap}
    setting = read_setting(velocity, options, opened=opened)
    speeds = setting.clip_values(speeds)
    stated = [read_errors(velocity, int(k)) for k in sampled]
    errors = np.stack([np.zeros(speeds.shape[1:]) if error is None else error for error in stated])
    norm = unit.convert_norm(style.speed_norm(speeds, scale, limits, errors if errors.any() else None), limits)
    label = unit.relabel(style.SPEED_LABEL)
    colours = choose_colours(style.SPEED_COLOURS, norm, label, options)
    panel = Panels.for_map(options, setting.frame)
    (ax,) = panel.axes
    figure = panel.figure
    with saving(path, overwrite, is_figure=True) as part:
        writer = PillowWriter(fps=per_second)
        with writer.saving(figure, str(part), dpi=90):
            for k in order.tolist():
                ax.clear()
                figure.legends.clear()
                speed = setting.clip_values(map_at(velocity, ["v"], when=k)["v"].values) * unit.factor
                error = read_errors(velocity, k)
                error = None if error is None else error * unit.factor
                remarks = find_remarks(velocity, k)
                image, entries = draw_values(ax, speed, colours, setting, errors=error, remarks=remarks, doubts={})
                colour_bar(figure, ax, image, label, speeds * unit.factor)
                finish_map(panel, title_text(velocity, k), entries, weigh_cells(speeds[0], setting), setting)
                if k == order[0]:
                    _fix_layout(figure)
                writer.grab_frame()
    return figure


def _fix_layout(figure: Figure) -> None:
    """Lay the page out once, with room for a legend and a warning in later frames, so that the map keeps its place."""
    margin = _SPARE_INCHES / figure.get_figheight()
    figure.set_layout_engine("constrained", rect=(0, margin, 1, 1 - 2 * margin))
    figure.draw_without_rendering()
    figure.set_layout_engine("none")

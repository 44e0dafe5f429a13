"""A map through time as an animated GIF."""

from pathlib import Path
from typing import Any, cast

import numpy as np
import xarray as xr
from matplotlib.animation import PillowWriter
from matplotlib.axes import Axes
from matplotlib.colors import Normalize
from matplotlib.figure import Figure
from matplotlib.image import AxesImage
from numpy.typing import NDArray

from ..core._datasets import standard_input
from ..core._storage.saving import saving
from ..core._velocity.median_map import map_at, time_dimension
from ..errors import ParameterError
from . import maps, style
from ._doubt import explain_dots, find_dots
from ._draw import choose_opacity, draw_doubt, draw_ground
from ._mosaic import Remarks, draw_remarks, find_remarks, fit_to_page
from ._setting import Setting, read_setting
from ._significance import UNCERTAIN, find_uncertain, read_errors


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
    outlines, clip, background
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
    velocity = fit_to_page(velocity)
    order = np.argsort(velocity[time].values, kind="stable")
    sampled = order[np.unique(np.linspace(0, order.size - 1, 9).astype(int))]
    speeds = np.stack([map_at(velocity, ["v"], when=int(k))["v"].values for k in sampled])
    setting = read_setting(velocity, clip=clip, outlines=outlines, background=background, opacity=None, for_print=False)
    speeds = setting.clip_values(speeds)
    stated = [read_errors(velocity, int(k)) for k in sampled]
    errors = np.stack([np.zeros(speeds.shape[1:]) if error is None else error for error in stated])
    norm = style.speed_norm(speeds, scale, limits, errors if errors.any() else None)
    first = int(order[0])
    look = (style.SPEED_COLOURS, norm, style.SPEED_LABEL, maps.title_text(velocity, first))
    remarks = find_remarks(velocity, first)
    figure = maps.value_figure(speeds[0], setting.geobox, *look, remarks=remarks, setting=setting)
    ax = figure.axes[0]
    if errors.any():  # every frame has the entry, so that the map keeps its place
        nothing = np.zeros(speeds.shape[1:], bool)
        entry = explain_dots(UNCERTAIN, nothing, nothing, share=False)
        legend = figure.legends.pop()
        style.legend_below(figure, [*legend.legend_handles, entry])
    image = next(picture for picture in ax.images if picture.colorbar is not None)
    with saving(path, overwrite, is_figure=True) as part:
        writer = PillowWriter(fps=per_second)
        with writer.saving(figure, str(part), dpi=90):
            for k in order:
                speed = setting.clip_values(map_at(velocity, ["v"], when=int(k))["v"].values)
                uncertain = find_uncertain(speed, read_errors(velocity, int(k)), norm)
                _show_date(ax, image, speed, uncertain, find_remarks(velocity, int(k)), setting)
                ax.set_title(maps.title_text(velocity, int(k)), fontsize=10)
                writer.grab_frame()
    return figure


def _show_date(
    ax: Axes,
    image: AxesImage,
    speed: NDArray[Any],
    uncertain: NDArray[np.bool_] | None,
    remarks: Remarks | None,
    setting: Setting,
) -> None:
    """Put the values of a date into a finished map, with their gaps and marks and the shares of these."""
    valid = np.isfinite(speed)
    limits = {"xlim": ax.get_xlim(), "ylim": ax.get_ylim()}
    norm = cast(Normalize, image.norm)
    image.set_data(np.ma.masked_invalid(maps.visible(speed, norm)))
    image.set_alpha(choose_opacity(speed, norm, setting))
    for other in [*ax.images, *find_dots(ax), *(patch for patch in ax.patches if patch.get_hatch())]:
        if other is not image:
            other.remove()
    entries = [] if remarks and setting.background is None else draw_ground(ax, setting.geobox, valid, setting)
    if remarks:
        remarks = remarks if setting.inside is None else Remarks(*(mask & setting.inside for mask in remarks))
        entries = draw_remarks(ax, setting.geobox, remarks, valid)
    if uncertain is not None:
        draw_doubt(ax, uncertain, valid, setting, UNCERTAIN)
    for text, entry in zip(ax.figure.legends[0].get_texts(), entries, strict=False):
        text.set_text(entry.get_label())
    ax.set(**limits)

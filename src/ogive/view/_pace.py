"""The speed of a whole glacier through time."""

import numpy as np
import pandas as pd
from matplotlib.figure import Figure

from . import style
from ._panels import Panels


def plot_pace(windows: pd.DataFrame) -> Figure:
    """Draw the speeds `v` and `v_error` between the dates `start` and `end` as bars. Windows may have gaps."""
    panel = Panels({}, (7.5, 3.0))
    (ax,) = panel.axes
    windows = windows.dropna(subset="v")
    start = style.day_number(windows["start"].to_numpy())
    end = style.day_number(windows["end"].to_numpy())
    speed = windows["v"].to_numpy()
    error = windows["v_error"].to_numpy()
    colour = style.LINES[0]
    for sigma, alpha in ((2, 0.15), (1, 0.25)):
        low = np.maximum(speed - sigma * error, 0)
        high = speed + sigma * error
        label = f"{sigma}-sigma band"
        ax.bar(start, high - low, end - start, low, align="edge", color=colour, alpha=alpha, lw=0, label=label)
    ax.hlines(speed, start, end, color=colour, lw=1.4, label="mean of a time window", zorder=5)
    ax.set_ylim(0, 1.08 * max(float((speed + 2 * error).max()), 1.0))
    ax.set_axisbelow(True)
    style.graph_axes(ax)
    panel.label_series(style.SPEED_LABEL)
    panel.add_legend()
    return panel.figure

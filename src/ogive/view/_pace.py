"""The speed of a whole glacier through time."""

import numpy as np
import pandas as pd
from matplotlib.figure import Figure

from . import style


def plot_pace(windows: pd.DataFrame) -> Figure:
    """Draw the speeds `v` and `v_error` between the dates `start` and `end` as bars. Windows may have gaps."""
    figure = style.new_figure(7.5, 3.0)
    axes = figure.subplots(1, 1, squeeze=False)[:, 0]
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
        axes[0].bar(start, high - low, end - start, low, align="edge", color=colour, alpha=alpha, lw=0, label=label)
    axes[0].hlines(speed, start, end, color=colour, lw=1.4, label="mean of a window", zorder=5)
    axes[0].set_ylim(0, 1.08 * max(float((speed + 2 * error).max()), 1.0))
    axes[0].set_axisbelow(True)
    style.graph_axes(axes[0])
    style.finish_panels(figure, axes, columns=4)
    return figure

"""The chart beside a map: its size, and buttons that download it."""

from collections.abc import Callable
from functools import partial
from io import BytesIO
from typing import TYPE_CHECKING

import ipywidgets

from ...errors import ParameterError
from .forms import button, label
from .notice import Notice, show_errors
from .page import content_link, line

if TYPE_CHECKING:
    from matplotlib.figure import Figure

    from .areas import Picture

_FORMATS = ("png", "pdf", "svg", "csv")
_DPI = 300
COLUMNS = (500, 410)
"""Least widths of the map and of the chart beside it [pixel]; they grow in proportion."""


def fit_to_map(chart: "Picture", size: tuple[float, float] | None, lower_by: int) -> None:
    """Size a chart by the map beside it, because a browser reports the size of maps only [pixel]."""
    if size is not None:
        chart.set_room(size[0] * COLUMNS[1] / COLUMNS[0], size[1] - lower_by)


class ChartDownloads:
    """One button for each format; no copy stays on the server.

    Parameters
    ----------
    notice : Notice
    chart : callable
        Gives the name of the chart, and its figure or None.
    """

    def __init__(self, notice: Notice, chart: Callable[[], tuple[str, "Figure | None"]]) -> None:
        self.notice = notice
        self._chart = chart
        self.link = ipywidgets.HTML(layout={"display": "none"})
        self.buttons = {end: button(end.upper(), f"chart-{end}", partial(self.download, end)) for end in _FORMATS}
        self.widget = line(label("Download"), *self.buttons.values(), self.link)

    @show_errors
    def download(self, suffix: str) -> None:
        """Send the chart to the browser."""
        name, figure = self._chart()
        if figure is None:
            raise ParameterError("chart", rule="there is none yet", fix="choose a place on the map")
        file = BytesIO()
        if suffix != "csv":
            figure.savefig(file, format=suffix, dpi=_DPI, bbox_inches="tight")
        elif (table := getattr(figure, "table", None)) is not None:
            table.to_csv(file, index=False)
        else:
            raise ParameterError("table", rule="is here only for a profile", fix="the last step has the other tables")
        self.link.value = content_link(f"{name.replace(' ', '-')}.{suffix}", file.getvalue())

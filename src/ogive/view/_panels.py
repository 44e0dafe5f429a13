"""Where a function draws: on a page of its own, or in the user's axes or subfigure."""

from collections.abc import Iterable
from typing import Any

from matplotlib.axes import Axes
from matplotlib.figure import Figure, SubFigure
from matplotlib.transforms import ScaledTranslation
from odc.geo.geobox import GeoBox

from ..errors import ParameterError
from . import style
from ._options import Options
from ._page import ShownFigure, fit_legends, save

_LOOK: dict[str, Any] = {"fontsize": 7, "framealpha": 0.85, "edgecolor": "none", "handlelength": 1.5}
"""The look of a legend of the user's axes."""
_LABELS_INCHES = 0.36
"""The height of the ticks and the label under a map."""


class Panels:
    """The axes of one call, and the title, label and legend that they share.

    In the user's axes these go to the axes, so that the rest of the user's figure stays as it is.

    Parameters
    ----------
    options : mapping
        The keywords of `PageStyle`. Without `ax`, a figure of this `size` [inch] and `kind` is made.
    rows, columns, **grid
        As of `Figure.subplots`.
    """

    def __init__(
        self,
        options: Options,
        size: tuple[float, float],
        rows: int = 1,
        columns: int = 1,
        *,
        kind: type[Figure] = ShownFigure,
        **grid: Any,
    ) -> None:
        target = options.get("ax")
        _check_target(target, options.get("width_mm"))
        self._options = options
        self._page: Figure | SubFigure | None = None
        self.axes: list[Axes]
        if not isinstance(target, Axes):
            page = style.new_figure(*size, kind) if target is None else target
            self.axes = list(page.subplots(rows, columns, squeeze=False, **grid).flat)
            self._page = page
        elif rows * columns == 1:
            self.axes = [target]
        else:
            rule = f"must be a subfigure, because this figure has {rows * columns} panels"
            raise ParameterError(
                "ax", rule=rule, value="one Axes", fix="split your figure into subfigures, and pass one"
            )

    @classmethod
    def for_map(cls, options: Options, frame: GeoBox) -> "Panels":
        """Return one panel; a new page has the proportions of the map."""
        return cls(options, style.measure_page(frame))

    @property
    def figure(self) -> Figure:
        """The whole figure, also if the panels lie in a subfigure."""
        return self.axes[0].figure.figure

    def choose_title(self, default: str) -> str:
        """Return the user's title, or else this one."""
        title: str | None = self._options.get("title")
        return default if title is None else title

    def set_title(self, text: str, size: int = 10, **place: Any) -> None:
        """Set the title of all panels. In the user's axes it replaces the panel's own heading."""
        if self._page is None:
            self.axes[0].set_title(text, fontsize=size, loc="left")
        else:
            self._page.suptitle(text, fontsize=size, **place)

    def label_series(self, quantity: str) -> None:
        """Put dates below the last panel, and the name of the quantity beside all."""
        style.date_axis(self.axes[-1])
        if self._page is None:
            self.axes[0].set_ylabel(quantity, fontsize=9)
        else:
            self._page.supylabel(quantity, fontsize=9)

    def add_legend(self, columns: int = 4, entries: Iterable[Any] | None = None) -> None:
        """Add one legend: under the page, or to the user's axes. By default it has each label once."""
        if entries is None:
            by_label = {label: handle for ax in self.axes for handle, label in zip(*ax.get_legend_handles_labels())}
            entries = by_label.values()
        handles = list(entries)
        if self._page is not None:
            style.legend_below(self._page, handles, columns)
            if isinstance(self._page, SubFigure):
                fit_legends(self._page, self._page.bbox.width / self.figure.dpi)
        elif handles:
            _add_own_legend(self.axes[0], handles)

    def save(self) -> Figure:
        """Fit the finished figure to the user's width, and save it if there is a path."""
        return save(self.figure, self._options.get("path"), self._options.get("width_mm"))


def _check_target(ax: Any, width_mm: float | None) -> None:
    """Require that `ax` is a place to draw in, and that it comes without a width."""
    if ax is None:
        return
    if not isinstance(ax, Axes | SubFigure | Figure):
        fix = "pass a single one of your axes, or for several panels a subfigure of matplotlib"
        raise ParameterError("ax", rule="must be one Axes or a subfigure", value=type(ax).__name__, fix=fix)
    if width_mm is not None:
        rule = "cannot be combined with ax, whose figure has a size already"
        raise ParameterError("width_mm", rule=rule, value=width_mm, fix="set the figsize of your figure")


def _add_own_legend(ax: Axes, handles: list[Any]) -> None:
    """Give axes a legend: within a graph, but under the labels of a map, where it hides no ice."""
    columns = 1 + (len(handles) > 4)
    if ax.get_aspect() == "auto":
        ax.legend(handles=handles, ncols=columns, loc="best", **_LOOK).set_in_layout(False)
        return
    below = ax.transAxes + ScaledTranslation(0, -_LABELS_INCHES, ax.figure.dpi_scale_trans)
    ax.legend(
        handles=handles, ncols=columns, loc="upper center", bbox_to_anchor=(0.5, 0), bbox_transform=below, **_LOOK
    )

"""Where a function draws: on a page of its own, or in the user's axes or subfigure."""

from collections.abc import Iterable
from typing import Any

from matplotlib.axes import Axes
from matplotlib.figure import Figure, SubFigure
from matplotlib.transforms import ScaledTranslation
from odc.geo.geobox import GeoBox

from ..errors import ParameterError
from . import style
from ._page import ShownFigure, check_target, fit_legends

_LOOK: dict[str, Any] = {"fontsize": 7, "framealpha": 0.85, "edgecolor": "none", "handlelength": 1.5}
"""The look of a legend of the user's axes."""
_LABELS_INCHES = 0.36
"""The height of the ticks and the label under a map."""


class Panels:
    """The axes of one call, and the title, label and legend that they share.

    In the user's axes these go to the axes, so that the rest of the user's figure stays as it is.

    Parameters
    ----------
    target : Axes, SubFigure, Figure or None
        The argument `ax`. None makes a figure of this `size` [inch] and `kind`.
    width_mm : float or None
        The argument of that name, which only a new figure can have.
    rows, columns, **grid
        As of `Figure.subplots`.
    """

    def __init__(
        self,
        target: Any,
        width_mm: float | None,
        size: tuple[float, float],
        rows: int = 1,
        columns: int = 1,
        *,
        kind: type[Figure] = ShownFigure,
        **grid: Any,
    ) -> None:
        check_target(target, width_mm)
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
    def for_map(cls, target: Any, frame: GeoBox) -> "Panels":
        """Return one panel; a new page has the proportions of the map."""
        return cls(target, None, style.measure_page(frame))

    @property
    def figure(self) -> Figure:
        """The whole figure, also if the panels lie in a subfigure."""
        return self.axes[0].figure.figure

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

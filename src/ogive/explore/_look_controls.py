"""The controls of the step *Look*, and their layout."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import ipywidgets
from matplotlib.figure import Figure

from ..view import style
from ..view._quantities import QUANTITIES
from ._session import Session
from ._widgets.areas import Picture
from ._widgets.charts import COLUMNS, ChartDownloads, fit_to_map
from ._widgets.forms import button
from ._widgets.grid_map import GridMap
from ._widgets.notice import Notice
from ._widgets.page import columns, height, set_aria_label
from ._widgets.page import line as row_of

FIGURES = ("series", "flow line", "through time", "pairs")
VELOCITY = ("velocity", "velocity")
"""The first choice of `quantity`; the others are variables of `_further.LAYERS`."""
_FURTHER_LAYERS = (("value", "value"), ("error", "error"), ("gaps", "flag"))
_LAYERS = (("speed", "speed"), ("error", "error"), ("gaps", "flag"), ("pairs used", "count"))
NO_DIFFERENCE = ("no subtraction", "nothing")
_AROUND_MAP, _AROUND_CHART = 254, 310
"""Height of the controls and words in each column [pixel]. The legend may take two lines."""


class Controls:
    """The widgets of *Look*; `moved` is called when another part of the map is in view."""

    def __init__(self, session: Session, moved: Callable[[], None]) -> None:
        self.session = session
        self.notice = Notice()
        self._silences = 0
        self.figure: Figure | None = None
        self.map = GridMap(lambda x, y: setattr(session, "point", (x, y)), moved)
        self.map.leaflet.layout.height = height(_AROUND_MAP)
        self._make_map_controls()
        self._make_chart_controls()
        self._lay_out()
        self.quantity.observe(lambda _: self._fit_controls(), "value")  # also while a bookmark is restored

    def _make_map_controls(self) -> None:
        narrow = {"width": "150px"}
        self.store = set_aria_label(ipywidgets.Dropdown(layout={"width": "125px"}), "Result")
        self.quantity = set_aria_label(ipywidgets.Dropdown(options=[VELOCITY], layout={"width": "90px"}), "Quantity")
        self.quantity.layout.display = "none"
        self.layer = ipywidgets.ToggleButtons(options=list(_LAYERS), style={"button_width": "auto"})
        self.scale = ipywidgets.Dropdown(options=style.SCALES, description="Colours", layout=narrow)
        self.arrows = ipywidgets.Checkbox(True, description="arrows", indent=False, layout={"width": "80px"})
        self.minus = set_aria_label(
            ipywidgets.Dropdown(options=[NO_DIFFERENCE], layout=narrow), "Difference to another result"
        )
        self.low, self.high = (
            set_aria_label(
                ipywidgets.Text(description=word, continuous_update=False, layout={"width": width}), f"Colours {word}"
            )
            for word, width in (("from", "106px"), ("to", "90px"))
        )
        self.time = set_aria_label(
            ipywidgets.IntSlider(0, 0, 0, readout=False, layout={"flex": "1 1 0", "width": "0"}), "Time"
        )
        self.date = ipywidgets.Text(
            description="Date", placeholder="yyyy-mm-dd", continuous_update=False, layout=narrow
        )
        self.play = ipywidgets.Play(min=0, max=0, interval=500, show_repeat=False, layout={"width": "80px"})
        ipywidgets.link((self.play, "value"), (self.time, "value"))
        self.median = ipywidgets.Checkbox(True, description="median", indent=False, layout={"width": "100px"})

    def _make_chart_controls(self) -> None:
        self.what = ipywidgets.ToggleButtons(options=FIGURES, style={"button_width": "auto"})
        self.beside = ipywidgets.SelectMultiple(
            description="also plot", rows=2, layout={"width": "185px"}, tooltip="other results on the same axis"
        )
        self.pairs = ipywidgets.Checkbox(True, description="show pairs", indent=False, layout={"width": "110px"})
        self.anomaly = ipywidgets.Checkbox(False, description="anomaly", indent=False, layout={"width": "90px"})
        self.at = ipywidgets.Text(
            description="Place",
            placeholder="lon, lat or x, y",
            continuous_update=False,
            layout={"flex": "1 1 140px", "width": "auto"},
        )
        self.keep = ipywidgets.Button(description="Keep this place", layout={"width": "auto"})
        self.forget = ipywidgets.Button(description="Clear places", layout={"width": "auto"})
        self.upload = ipywidgets.FileUpload(accept=".csv,.txt,.xlsx", description="Stakes", layout={"width": "110px"})
        self.words = ipywidgets.HTML()
        self.picture = Picture("look-picture", height(_AROUND_CHART), "Chart of the chosen places")
        self.report = button("Open the report", "report", icon="external-link")
        self.report.layout.display = "none"
        self.report_link = ipywidgets.HTML()
        self.scene = set_aria_label(ipywidgets.Dropdown(layout={"width": "150px"}), "Image under the velocities")
        self.map.blending.children = (self.scene, *self.map.blending.children)
        self.scene.layout = {"width": "150px", "margin": "0 6px"}
        self.downloads = ChartDownloads(self.notice, lambda: (self.what.value, self.figure))
        set_aria_label(self.beside, "Other stores in the chart")

    def _lay_out(self) -> None:
        for name in (
            "store",
            "quantity",
            "layer",
            "scale",
            "arrows",
            "minus",
            "time",
            "play",
            "median",
            "what",
            "beside",
            "pairs",
            "anomaly",
            "at",
            "keep",
            "forget",
            "upload",
            "words",
        ):
            getattr(self, name).add_class(f"ogive-look-{name}")
        self._top = row_of(self.quantity, self.store, self.layer, self.arrows)
        self._bottom = row_of(self.median, self.date, self.time, self.play)
        left = [
            self._top,
            row_of(self.scale, self.low, self.high, self.minus),
            self.map.widget,
            self._bottom,
        ]
        right = [
            row_of(self.at, self.keep, self.forget),
            self.what,
            self.picture.widget,
            row_of(self.beside, self.pairs, self.anomaly, self.upload),
            self.words,
            row_of(self.downloads.widget, self.report, self.report_link),
        ]
        self.widget = ipywidgets.VBox([self.notice.widget, columns(left, right, COLUMNS)])
        self.widget.add_class("ogive-look")

    def _fit_chart(self) -> None:
        fit_to_map(self.picture, self.map.size, _AROUND_CHART - _AROUND_MAP)

    def _show_quantities(self, shown: bool) -> None:
        """Show the list of quantities. It takes the place of the arrows' tick box: a small window has no other."""
        self.quantity.layout.display = None if shown else "none"
        top = [self.quantity, self.store, self.layer]
        bottom = [self.median, self.date, self.time, self.play]
        if shown:
            bottom.insert(0, self.arrows)
        else:
            top.append(self.arrows)
        self._top.children = tuple(top)
        self._bottom.children = tuple(bottom)

    def _fit_controls(self) -> None:
        """Offer the layers of the chosen quantity, and switch off what applies to velocities alone."""
        is_further = self.quantity.value != VELOCITY[1]
        chosen = self.layer.value
        has_error = not is_further or QUANTITIES[self.quantity.value].has_error
        layers = [layer for layer in (_FURTHER_LAYERS if is_further else _LAYERS) if has_error or layer[1] != "error"]
        with self._silently():
            self.layer.options = list(layers)
            self.layer.value = chosen if chosen in dict(layers).values() else layers[0][1]
        self.scale.disabled = is_further
        average = "mean" if self.store.value == "mean" else "median"
        self.median.description = "best date" if is_further else average
        for control in (self.median, self.date, self.time, self.play):
            control.disabled = is_further and not self._has_dates()
        self.store.layout.display = self.arrows.layout.display = "none" if is_further else None
        self.quantity.layout.width = "200px" if is_further else "90px"
        self.minus.disabled = is_further or len(self.minus.options) < 2

    def _has_dates(self) -> bool:
        """Test whether the further quantity that is chosen has several dates."""
        return False

    @contextmanager
    def _silently(self) -> Iterator[None]:
        """Set controls without calling what they call when a user sets them."""
        self._silences += 1
        try:
            yield
        finally:
            self._silences -= 1

    @property
    def quiet(self) -> bool:
        """Whether controls are being set by the program."""
        return self._silences > 0

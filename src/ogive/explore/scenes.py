"""Step 2, scenes: what the archive holds, how much of the glacier each scene shows, and which ones are used."""

import html
import math
import os
from collections.abc import Callable
from typing import Any

import ipywidgets
import pandas as pd
import pystac
import xarray as xr
from shapely.geometry import shape

from ..core._runtime.words import format_count
from ..cube.cover import each_cover, ice_within
from ..errors import OgiveError, SearchError
from ..run import find, prepare
from ..run._selection import NOTES, is_billed
from ..run._steps.scenes import list_matched_scenes
from ..run.config import SearchSection
from ..scenes._remote.endpoints import endpoints
from ..scenes.search import scene_table
from ..scenes.sensors import sensors
from ._session import Session
from ._widgets import areas
from ._widgets.forms import Form, button, label
from ._widgets.notice import Notice, show_errors
from ._widgets.page import columns, height, set_aria_label
from ._widgets.table import TickTable
from ._widgets.wording import describe


def _share(given: float) -> str:
    return "" if given is None or math.isnan(given) else f"{100 * given:.0f} %"


def _number(given: float) -> str:
    return "" if given is None or math.isnan(given) else f"{given:.0f}"


COLUMNS: dict[str, tuple[str, str, Callable[[Any], str]]] = {
    "datetime": ("date", "92px", lambda t: f"{t:%Y-%m-%d}"),
    "platform": ("platform", "1.6fr", str),
    "relative_orbit": ("orbit", "1.15fr", lambda orbit: "" if pd.isna(orbit) or orbit == "none" else str(orbit)),
    "sun_elevation": ("sun °", "0.8fr", _number),
    "sun_azimuth": ("azimuth °", "1.3fr", _number),
    "cloud_cover": ("cloud %", "0.85fr", _number),
    "overlap": ("area", "1fr", _share),
    "cloud": ("cloud on\xa0ice", "1fr", _share),
    "snow": ("snow on\xa0ice", "1fr", _share),
    "usable": ("usable", "1.05fr", _share),
}
_LEGEND = (
    "<p class='ogive-help'><b>sun, azimuth:</b> elevation and direction of the sun. <b>cloud:</b> in the whole scene. "
    "<b>area:</b> how much of your area the scene covers. <b>usable:</b> how much of the ice can be matched. "
    "“Check cloud and snow” fills the last three columns.</p>"
)
_MATCHED = "<h3>Scenes of this run</h3><p class='ogive-help'>Press Search to see them, or to choose others.</p>"


class Scenes:
    """Search scenes, look at them, tick them. Sets `session.items`, `session.chosen` and `config.search`.

    Parameters
    ----------
    session : Session
    outlines : path, optional
        Ice outlines: cloud and snow are then counted over the ice in the area, not over the area.
    basemap : ipyleaflet layer, optional
    """

    title = "Scenes"

    def __init__(self, session: Session, *, outlines: Any = None, basemap: Any = None) -> None:
        self.session = session
        self.notice = Notice()
        self.outlines = outlines
        self.frame = pd.DataFrame()
        query = {} if session.config is None else session.config.search.model_dump()
        self.form = Form(SearchSection, query, ("aoi", "outlines", "leave_out", "files", "limit", "borrow"))
        self.form.controls["datetime"].placeholder = "e.g. 2021-06/2022-10"
        self.form.controls["max_cloud"].placeholder = "no limit"
        choices = [("all", None), *((name, name) for name in sensors())]
        self.form.controls["sensor"] = areas.choice(choices, query.get("sensor")).add_class("ogive-sensor")
        source = ipywidgets.Combobox(value=str(query.get("source", "earth-search")), options=list(endpoints()))
        self.form.controls["source"] = source.add_class("ogive-source")
        self.search_button = button("Search", "search", self.search, icon="search", button_style="primary")
        self.cover_button = button("Check cloud and snow", "cover", self.cover, icon="cloud")
        self.progress = set_aria_label(
            ipywidgets.IntProgress(layout={"width": "60px", "visibility": "hidden"}), "Scenes read"
        )
        self.table = TickTable(COLUMNS, self.on_tick, self.show)
        self.map = areas.AreaMap("scene-map", height(150), basemap)
        self.map.follow(session)
        self.shown = ipywidgets.HTML().add_class("ogive-shown")
        self._legend = ipywidgets.HTML(_LEGEND)
        fields = [self._add_label(name) for name in ("source", "datetime", "sensor", "max_cloud")]
        self.widget = ipywidgets.VBox(
            [
                ipywidgets.HBox(
                    [*fields, self.search_button, self.cover_button, self.progress],
                    layout={"align_items": "flex-end", "flex_flow": "row wrap"},
                ),
                self.notice.widget,
                columns([self.table.widget, self._legend], [self.map, self.shown], (640, 300)),
            ]
        )
        # Spare room goes to the map: the whole width until there are scenes.
        self._left = self.widget.children[-1].children[0]
        self._left.layout.flex = "50 1 640px"
        self._left.layout.display = "none"
        self._searched: list[Any] = []
        self.form.on_change(self._mark)
        session.observe(self._on_move, "aoi")
        if session.aoi is not None:
            self.map.put_area(session.aoi, 340)
        session.observe(self._search_folder, "folder")
        if (session.results or session.is_restored) and session.items is None:
            self._list_run()
        else:
            self._search_folder()

    @show_errors
    def _list_run(self) -> None:
        """Show the scenes of a finished run or an earlier session. An archive is not searched without a click."""
        if os.access(self.session.config.search.source, os.F_OK):
            self._search()
        elif self.session.results and (names := sorted(list_matched_scenes(self.session.results))):
            self.session.mark("scenes", "done", f"The run has matched {format_count(len(names), 'scene')}.")
            text = f"{_MATCHED}<p>{'<br>'.join(map(html.escape, names))}</p>"
            self._show_left(ipywidgets.HTML(text, layout={"max_height": height(110), "overflow": "auto"}))

    def _show_left(self, *parts: Any) -> None:
        """Fill the column beside the map, which has had the whole width until now."""
        if self._left.layout.display and self.session.aoi is not None:
            self.map.refit(self.session.aoi)
        self._left.children = parts
        self._left.layout.display = None

    def _search_folder(self, _: Any = None) -> None:
        """List the user's own images without waiting for a click."""
        if self.session.folder:
            self.form.controls["source"].value = self.session.folder
            self.search()

    @show_errors
    def search(self) -> None:
        """Search the archive; every scene is ticked, but for those that the user has left out."""
        self._search()

    def _search(self) -> None:
        self.notice.news("Searching …")
        values = self.form.values()
        if self.session.aoi is None and values["source"] in endpoints():
            raise SearchError("area of interest", rule="is not set", fix="choose a “Glacier or area” in step 1")
        items = find(self.session.propose(search={**values, "leave_out": []}))
        self.session.configure(search=values)
        left_out = self.session.config.search.leave_out
        self.frame = scene_table(items, self.session.aoi).set_index("id")
        self.frame[["cloud", "snow", "usable"]] = math.nan
        self.session.items, self._searched = items, self._query()
        self.table.put(self.frame, [name for name in self.frame.index if name not in left_out])
        self._show_left(self.table.widget, self._legend)
        self.on_tick()
        notes = "".join(f" {note[0].upper()}{note[1:]}." for note in items.extra_fields.get(NOTES, ()))
        self.notice.news(f"{format_count(len(items), 'scene')} found.{notes}")
        if any(is_billed(item, self.session.config) for item in items):
            self.shown.value = "Click on a date to see the scene; this bills your AWS account."
        elif self.session.aoi is not None and len(items):
            clear = self.frame["overlap"].fillna(0) * (100 - self.frame["cloud_cover"].astype(float).fillna(50))
            try:
                self._show(str(clear.idxmax()))
            except OgiveError as error:  # the search has succeeded all the same
                self.shown.value = html.escape(f"No preview. {error}")

    @show_errors
    def cover(self) -> None:
        """Read each scene coarsely: cloud and snow on the ice."""
        if self.session.items is None:
            raise SearchError("scenes", rule="are not searched yet", fix="press “Search”")
        # Where no area was chosen, that of the first scene.
        aoi = self.session.aoi
        first = next(iter(self.session.items))
        area = shape(first.geometry) if aoi is None else ice_within(self.outlines, aoi)
        self.progress.max = len(self.session.items)
        self.progress.value = 0
        self.progress.layout.visibility = "visible"
        for name, shares in each_cover(self.session.items, area):
            self.frame.loc[name, ["cloud", "snow", "usable"]] = [shares[k] for k in ("cloud", "snow", "usable")]
            self.progress.value += 1
        self.progress.layout.visibility = "hidden"
        self.table.put(self.frame, self.table.ticked)
        unknown = int(self.frame["usable"].isna().sum())
        lacking = f"; {format_count(unknown, 'scene has', 'scenes have')} no quality band" if unknown else ""
        where = "the area" if self.outlines is None else "the ice in the area"
        self.notice.news(f"Cloud and snow of {format_count(len(self.frame) - unknown, 'scene')} over {where}{lacking}.")

    def on_tick(self) -> None:
        """Use the ticked scenes."""
        use = [name for name in self.frame.index if name in self.table.ticked]
        # A later search may find a scene again that this one has not.
        unlisted = [name for name in self.session.config.search.leave_out if name not in self.frame.index]
        unticked = [name for name in self.frame.index if name not in use]
        self.session.configure(search={"leave_out": unlisted + unticked})
        self.session.chosen = tuple(use)
        self._mark()

    def _query(self) -> list[Any]:
        return [control.value for control in self.form.controls.values()]

    def _mark(self, _: Any = None) -> None:
        if self.session.items is None:
            return
        if self._query() != self._searched:
            self.session.mark("scenes", "outdated", "The table shows an earlier search. Press Search.")
        else:
            count = len(self.session.chosen)
            self.session.mark(
                "scenes",
                "done" if count > 1 else "open",
                f"{count} of {format_count(len(self.frame), 'scene')} ticked.",
            )

    @show_errors
    def show(self, name: str) -> None:
        """Show one scene on the map: its footprint and a small picture."""
        self._show(name)

    def _show(self, name: str) -> None:
        item = next(item for item in self.session.items if item.id == name)
        outline = shape(item.geometry)
        self.map.put(areas.layer(outline, areas.FOOTPRINT, "footprint"))
        area = outline if self.session.aoi is None else self.session.aoi
        self.session.scene = areas.scene_picture(item, area, "scene", pixels=800)
        self.map.put(self.session.scene)
        if self.session.aoi is None:
            self.map.show_area(area.bounds)
        self.shown.value = f"<b>{html.escape(item.id)}</b><br>Click on a date to see another scene."

    def _on_move(self, _: Any) -> None:
        """Forget the scenes when the area changes: those of another area must not reach a run."""
        if self.session.items is not None:
            self.session.items = self.session.scene = None
            self.frame = self.frame.iloc[:0]
            self.shown.value = ""
            self.table.put(self.frame, ())
            self._left.layout.display = "none"
            self.on_tick()
            self.map.drop("scene", "footprint")
            self.notice.clear()
            self.session.mark("scenes", "outdated", "The area has changed. Press Search.")
        if self.session.aoi is not None:
            self.map.put_area(self.session.aoi, 340)

    def _add_label(self, name: str) -> ipywidgets.VBox:
        control = self.form.controls[name]
        control.layout.width = "175px" if name in ("source", "datetime") else "125px"
        caption, unit, control.tooltip = describe(self.form.fields[name])
        caption += f" ({unit})" if unit else ""
        return ipywidgets.VBox([label(caption), set_aria_label(control, caption)])


def get_chosen_items(session: Session) -> pystac.ItemCollection:
    """Return the ticked scenes.

    Raises
    ------
    SearchError
        None are.
    """
    ticked = [] if session.items is None else [item for item in session.items if item.id in set(session.chosen)]
    if not ticked:
        raise SearchError("scenes", rule="none is ticked", fix="press “Search” in step 2, and tick scenes")
    return pystac.ItemCollection(ticked, clone_items=False)


def prepare_scenes(session: Session) -> tuple[xr.Dataset, xr.Dataset]:
    """Return the cube and lazy velocity of the ticked scenes, as `run.prepare` gives them."""
    return prepare(session.config, check=False, items=get_chosen_items(session), kernel=session.kernel)

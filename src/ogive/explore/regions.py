"""The step *Areas*: means of polygons, lines and glaciers through time, and the change between two periods.

It works on the store that *Look* shows, or on the series while *Look* shows the mean map. Its numbers are those of
`areas.mean`, `change` and `change_table`.
"""

import html
import json
from typing import Any

import geopandas as gpd
import ipyleaflet
import ipywidgets
import pandas as pd
import shapely
import xarray as xr
from shapely.geometry import mapping, shape

from .. import areas
from ..areas._source import bounds_of
from ..core import grid, provenance
from ..core._velocity.median_map import time_dimension
from ..errors import MaskError, ParameterError, join_names
from ..run._html.areas import describe_change, readable_table
from ..run.config import validate_config
from ..run.report import headings, rows
from ..run.script import Regions
from ..scenes._places.features import parse_places
from ..scenes._places.names import ID_COLUMNS, NAME_COLUMNS
from ..view import style
from ..view.layers import layer
from ..view.series import plot_series, speed_profile
from ..view.spacetime import hovmoller
from ._session import Session
from ._source import ViewedStore
from ._widgets import areas as _areas
from ._widgets.charts import COLUMNS, ChartDownloads, fit_to_map
from ._widgets.forms import button, label
from ._widgets.grid_map import GridMap
from ._widgets.notice import Notice, show_errors
from ._widgets.page import columns, format_guide, height, line, set_aria_label

MOST_PLACES = 4
"""The most places in the chart and on the map; the table of glaciers has no limit."""
_EVERY = [("each time window or pair", None), ("month", "month"), ("year", "year")]
_CHARTS = ("mean speed", "profile", "profile through time")
_HOW = "Draw a polygon or a line on the map, click on a glacier, or type its name."
_GUIDE = {
    "The mean speed of a glacier": "Click inside its outline, or type its name above. This needs glacier outlines.",
    "The mean speed of any area": "Choose the polygon tool on the map, click the corners, then the first one again.",
    "A profile, or the flow across a line": "Choose the line tool, click along the line, then the last point again.",
    "Your own polygons and lines": f"Type the path of a vector file above. The chart holds up to {MOST_PLACES} places.",
    "Where the ice sped up or slowed down": "Enter two periods below the map, and press “Compare”.",
}
_AROUND_MAP, _AROUND_CHART = 200, 395
"""Height of the controls and the table in each column [pixel]."""


class Areas:
    """Choose places and periods. Sets `session.regions`, from which *Take away* writes the tables.

    Parameters
    ----------
    session : Session

    Attributes
    ----------
    widget : ipywidgets.Widget
    places : dict of str to geometry
        Polygons and lines on the map of the store.
    means, change : xr.Dataset or None
        The results of `areas.mean` for the places, and of `areas.change`.
    """

    title = "Areas"

    def __init__(self, session: Session) -> None:
        self.session = session
        self.notice = Notice()
        self.source: ViewedStore | None = None
        self.places: dict[str, Any] = {}
        self.means: xr.Dataset | None = None
        self.change: xr.Dataset | None = None
        self._periods: dict[str, Any] = {}
        self._glaciers: gpd.GeoDataFrame | None = None
        self._outlines: str | None = None
        self.map = GridMap(self.on_click, self._fit_chart)
        self.map.leaflet.layout.height = height(_AROUND_MAP)
        self.map.leaflet.add_class("ogive-areas-map")
        # Leaflet would measure lengths as if the coordinates were degrees.
        drawing = {"shapeOptions": _areas.AREA, "showLength": False}
        self.draw = ipyleaflet.DrawControl(polygon=drawing, polyline=drawing, circlemarker={}, edit=False, remove=False)
        self.draw.on_draw(self.on_draw)
        self.map.leaflet.add(self.draw)
        self._widgets()

    def _widgets(self) -> None:
        def text(name: str, placeholder: str, **layout: str) -> Any:
            return set_aria_label(
                ipywidgets.Text(placeholder=placeholder, continuous_update=False, layout=layout), name
            )

        wide = {"flex": "1 1 0", "width": "0"}
        self.text = text("Glacier, file or points", "glacier, file, or x,y x,y …", **wide)
        self.before, self.after = text("Period before", "2021", **wide), text("Period after", "2022", **wide)
        self.every = set_aria_label(_areas.choice(_EVERY, None), "Means by")
        self.every.layout.width = "165px"
        self.cover = set_aria_label(ipywidgets.BoundedIntText(50, min=0, max=100, step=5), "Least cover in percent")
        self.cover.layout.width = "60px"
        self.layer = ipywidgets.ToggleButtons(options=("speed", "change"), style={"button_width": "auto"})
        self.picture = _areas.Picture("areas-picture", height(_AROUND_CHART), "Chart of the mean speed of the areas")
        self.table = ipywidgets.HTML(layout={"overflow": "auto", "max_height": "235px"}).add_class("ogive-areas-table")
        self._guide = ipywidgets.HTML(format_guide("What you can measure", _GUIDE))
        self.figure: Any = None
        self.what = ipywidgets.ToggleButtons(options=_CHARTS, style={"button_width": "auto"})
        self.what.observe(lambda _: self.draw_chart(), "value")
        self.downloads = ChartDownloads(self.notice, lambda: (self.what.value, self.figure))
        self.text.observe(lambda _: self.on_type(), "value")
        self.layer.observe(lambda _: self.draw_map(), "value")
        for control in (self.every, self.cover):
            control.observe(lambda change: self.recompute(periods=change["owner"] is self.cover), "value")
        compare = button("Compare", "compare", self.compare, tooltip="map the change from one period to the other")
        left = [self.layer, self.map.widget, line(label("before"), self.before, label("after"), self.after, compare)]
        right = [
            line(self.text, button("Clear areas", "forget-areas", self.forget)),
            line(label("means by"), self.every, label("min. cover %"), self.cover),
            self.what,
            self.picture.widget,
            self.downloads.widget,
            self.table,
            self._guide,
        ]
        self.widget = ipywidgets.VBox([self.notice.widget, columns(left, right, COLUMNS)])
        self.widget.add_class("ogive-look").add_class("ogive-areas")
        self._show_guide()

    def _show_guide(self) -> None:
        """Show instructions in place of the chart's controls while there are no places."""
        self._guide.layout.display = "none" if self.places else None
        self.what.layout.display = self.downloads.widget.layout.display = None if self.places else "none"

    @show_errors
    def refresh(self) -> None:
        """Follow the store that Look shows when the step is opened. Places on its grid stay."""
        if self.session.shown is None:
            raise ParameterError("store", rule="there is none to look at yet", fix="run step 5, or wait for step 6")
        source, glaciers, path = self.session.shown
        self.map.set_backdrop(self.session.backdrop)
        if source is self.source:
            return
        geobox = grid.geobox_of(source.full)
        old = self.source
        same_map = old is not None and grid.geobox_of(old.full).crs == geobox.crs
        self.places = {n: p for n, p in self.places.items() if same_map and p.intersects(geobox.extent.geom)}
        self.source = source
        self._glaciers = glaciers
        self._outlines = path
        self.change, self._periods, self.layer.value = None, {}, "speed"
        self._suggest_periods(source.full)
        self._draw_map()
        self.map.draw_outlines(glaciers)
        self._take(self.places)
        if old is None and self.session.is_restored:
            self._restore()

    def _restore(self) -> None:
        """Bring back the places and the periods that an earlier session has saved."""
        section, change = self.session.config.areas, self.session.config.change
        drawn = {name: place for part in (section.polygons, section.gates) for name, place in _list_named(part)}
        self.every.value = section.every if section.every in dict(_EVERY).values() else None
        self.cover.value = round(100 * section.min_cover)
        if 0 < len(drawn) <= MOST_PLACES:
            self._add(areas.read_places(drawn, grid.geobox_of(self.dataset), crs=section.crs))
        if isinstance(change.before, str) and isinstance(change.after, str):
            self.before.value, self.after.value = change.before, change.after
            self.compare()

    def _suggest_periods(self, dataset: xr.Dataset) -> None:
        """Suggest the two halves of the data as periods, to show how a period is written."""
        bounds = bounds_of(dataset)
        if bounds is not None:
            ends = bounds[:, 1]
            middle = ends[abs(ends - (bounds.min() + (bounds.max() - bounds.min()) / 2)).argmin()]
            first, middle, last = (f"{pd.Timestamp(date):%Y-%m-%d}" for date in (bounds.min(), middle, bounds.max()))
            self.before.value, self.after.value = (
                (f"{first}/{middle}", f"{middle}/{last}") if middle < last else ("", "")
            )

    @property
    def dataset(self) -> xr.Dataset:
        """The store, lazily and in full."""
        if self.source is None:
            raise ParameterError("store", rule="there is none to look at yet", fix="run step 5")
        return self.source.full

    @show_errors
    def on_draw(self, _: Any = None, *, action: str, geo_json: dict[str, Any]) -> None:
        """Add a polygon or a line that was drawn."""
        if action == "created":
            self.draw.clear()
            self._add_shape(shape(geo_json["geometry"]))

    @show_errors
    def on_click(self, x: float, y: float) -> None:
        """Add the glacier under a click."""
        if self._glaciers is not None:
            self._add_glaciers(self._glaciers[self._glaciers.intersects(shapely.Point(x, y))].head(1))

    @show_errors
    def on_type(self) -> None:
        """Add a glacier by its name or id, the features of a file, or points."""
        text = self.text.value.strip()
        if not text:
            return
        source = parse_places(text)
        if not isinstance(source, str):
            self._add_shape(areas.read_places(source, grid.geobox_of(self.dataset)).geometry.iloc[0])
        elif self._glaciers is not None and len(glaciers := _find_glaciers(self._glaciers, text)):
            self._add_glaciers(glaciers)
        else:
            self._add(areas.read_places(source, grid.geobox_of(self.dataset)))
        self.text.value = ""

    def _add_shape(self, geometry: Any) -> None:
        kind = "polygon" if shapely.get_dimensions(geometry) == 2 else "line"
        name = next(name for k in range(1, len(self.places) + 2) if (name := f"{kind} {k}") not in self.places)
        geobox = grid.geobox_of(self.dataset)
        self._add(areas.read_places({name: geometry}, geobox, crs=str(geobox.crs)))

    def _add_glaciers(self, glaciers: gpd.GeoDataFrame) -> None:
        if len(glaciers):
            called = next((name for name in NAME_COLUMNS if name in glaciers and glaciers[name].notna().all()), None)
            self._add(areas.read_places(glaciers, grid.geobox_of(self.dataset), names=called))

    def _add(self, places: gpd.GeoDataFrame) -> None:
        """Add places; beyond `MOST_PLACES` the oldest give way."""
        inside = places[places.intersects(grid.geobox_of(self.dataset).extent.geom)]
        if inside.empty:
            fix = "draw it on the map, or type x,y as the map shows them, or longitude,latitude"
            raise MaskError("place", rule="must lie on the map", value=join_names(places["name"]), fix=fix)
        if len(inside) > MOST_PLACES:
            fix = "name fewer; Take away writes the table of all glaciers"
            raise MaskError("places", rule=f"must be at most {MOST_PLACES}", value=join_names(inside["name"]), fix=fix)
        names = inside["name"]
        if not names.is_unique:
            names = names + [f" ({k + 1})" for k in range(len(names))]
        added = dict(zip(names, inside.geometry, strict=True))
        self._take(dict([*{**self.places, **added}.items()][-MOST_PLACES:]))

    @show_errors
    def forget(self) -> None:
        """Remove all places."""
        if self.session.is_restored:
            self.session.configure(areas={"polygons": None, "gates": None})
        self._take({})

    @show_errors
    def recompute(self, *, periods: bool = False) -> None:
        """Compute again after a change of the windows, or of the least cover, which also affects `periods`."""
        if periods and self._periods:
            self._compare(self._periods)
        self._take(self.places)

    @show_errors
    def compare(self) -> None:
        """Map the change between the two periods."""
        self._compare({"before": self.before.value.strip(), "after": self.after.value.strip()})
        self.layer.value = "change"
        self._take(self.places)

    def _compare(self, periods: dict[str, str]) -> None:
        change = areas.change(self.dataset, **periods, min_cover=self.cover.value / 100)
        self.notice.news("Computing the change …")
        self.change = change.compute()
        self._periods = periods
        self.notice.clear()
        self._draw_map()

    @show_errors
    def draw_map(self) -> None:
        """Show the median speed or the change."""
        self._draw_map()

    def _draw_map(self) -> None:
        if self.layer.value == "change" and self.change is None:
            self.layer.value = "speed"
            raise ParameterError("change", rule="is not computed yet", fix="enter two periods and press “Compare”")
        if self.layer.value == "change" and self.change is not None:
            self.map.show(layer(self.change, "change"), "After minus before; dotted where not significant")
        elif self.source is not None:
            self.map.show(self.source.median("speed"), f"{self.source.name}, median speed", arrows=False)

    def _take(self, places: dict[str, Any]) -> None:
        """Compute and show the means of these places; the old ones stay if that fails."""
        dataset = self.dataset
        options: dict[str, Any] = {"crs": str(grid.geobox_of(dataset).crs), "min_cover": self.cover.value / 100}
        means = None
        parts = [] if self.change is None else [f"<p>{html.escape(describe_change(self.change))}</p>"]
        if places:
            means = areas.mean(dataset, places, every=self.every.value, **options)
            bounds = bounds_of(dataset)
            if self._periods:
                table = areas.change_table(dataset, places, **self._periods, **options)
            else:
                whole = None if bounds is None else [bounds.min(), bounds.max()]
                table = areas.table(dataset, places, every=whole, **options)
            shown = readable_table(table).drop(columns=["From", "To"], errors="ignore")
            if "start" in table:
                parts += [f"<p>Mean from {table['start'].iloc[0]:%Y-%m-%d} to {table['end'].iloc[0]:%Y-%m-%d}</p>"]
            if correction := provenance.correction(dataset).sentence:
                parts += [f'<p class="ogive-outdated">{html.escape(correction.capitalize())}.</p>']
            parts += [_as_html(shown), f"<p>{html.escape(means.attrs['error_note'])}</p>"]
        self.places = places
        self.means = means
        self.table.value = "".join(parts)
        self._show_guide()
        self._draw_places()
        self._publish()

    def _draw_places(self) -> None:
        self.map.draw_shapes(list(self.places.values()))
        pins = {}
        for k, (name, place) in enumerate(self.places.items()):
            is_line = shapely.get_dimensions(place) == 1
            point = shapely.get_coordinates(place if is_line else place.representative_point())[0]
            pins[name] = (float(point[0]), float(point[1])), style.LINES[k % len(style.LINES)], ""
        self.map.draw_pins(pins)
        if not self._lines:
            self.what.value = _CHARTS[0]
        self._draw_chart()

    @property
    def _lines(self) -> list[str]:
        return [name for name, place in self.places.items() if shapely.get_dimensions(place) == 1]

    @show_errors
    def draw_chart(self) -> None:
        """Chart the means of all places, or the speed along the last line."""
        self._draw_chart()

    def _draw_chart(self) -> None:
        self.figure = None
        self.picture.clear()
        if self.what.value != _CHARTS[0]:
            if not self._lines or self.source is None:
                raise ParameterError("profile", rule="needs a line", fix="draw one with the line tool on the map")
            name = self._lines[-1]
            maps = self.source.coarse()
            if self.what.value == "profile":
                self.figure = speed_profile(maps, self.places[name])
            else:
                self.figure = hovmoller(maps, self.places[name])
        elif self.means is not None and time_dimension(self.means) is not None:
            self.figure = plot_series(self.means, together=len(self.places) > 1)
        if self.figure is not None:
            self.picture.fill(self.figure)

    def _fit_chart(self) -> None:
        fit_to_map(self.picture, self.map.size, _AROUND_CHART - _AROUND_MAP)

    def _publish(self) -> None:
        """Note the choices as sections of a run file."""
        assert self.source is not None
        polygons, gates = (
            {name: _plain(place) for name, place in self.places.items() if shapely.get_dimensions(place) == dimension}
            for dimension in (2, 1)
        )
        wanted = {"polygons": polygons or None, "gates": gates or None, "glaciers": self._outlines}
        wanted |= {"every": self.every.value, "min_cover": self.cover.value / 100}
        config = validate_config({"areas": wanted, "change": self._periods}, "areas")
        self.session.regions = Regions(self.source.name, config.areas, config.change)
        if self.places or self._periods:
            self.session.mark("regions", "done", "The next step downloads these means, all glaciers and the change.")
        else:
            self.session.mark("regions", "open", _HOW)


def _list_named(places: Any) -> list[tuple[str, Any]]:
    """List the places of a field of the run file by name; none if it is a file, or GeoJSON."""
    return list(places.items()) if isinstance(places, dict) and "type" not in places else []


def _find_glaciers(glaciers: gpd.GeoDataFrame, text: str) -> gpd.GeoDataFrame:
    """Return the glaciers with this name or id in any case, or else those with it as a part of theirs."""
    labels = [
        glaciers[name].astype("string").str.casefold() for name in (*ID_COLUMNS, *NAME_COLUMNS) if name in glaciers
    ]
    exact, partial = (pd.Series(False, glaciers.index) for _ in range(2))
    for column in labels:
        exact |= (column == text.casefold()).fillna(False)
        partial |= column.str.contains(text.casefold(), regex=False, na=False)
    return glaciers[exact if exact.any() else partial]


def _plain(place: Any) -> Any:
    """Return a geometry as a run file writes it: its points, or GeoJSON where it has holes or parts."""
    if place.geom_type == "LineString" or (place.geom_type == "Polygon" and not place.interiors):
        return shapely.get_coordinates(place).tolist()
    return json.loads(json.dumps(mapping(place)))


def _as_html(table: pd.DataFrame) -> str:
    """Return an HTML table with a column for each place, since there are few."""
    return pd.DataFrame(rows(table), columns=headings(table)).T.to_html(header=False, border=0, classes="ogive-table")

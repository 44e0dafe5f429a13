"""Step 1, where: a glacier named or picked, or an area drawn or typed, and the scenes that can show it."""

import html
from pathlib import Path
from typing import Any

import geopandas as gpd
import ipyleaflet
import ipywidgets
import pandas as pd
from shapely.geometry import Point, mapping, shape

from ..errors import SearchError
from ..scenes._antimeridian import join_at_antimeridian
from ..scenes._places.inventory import is_rgi_id
from ..scenes._places.labels import ID_COLUMNS, find_columns
from ..scenes._places.names import Glacier, find_clear_match, find_glaciers, is_glacier_name, list_ids, list_names
from ..scenes.aoi import read_aoi, resolve_aoi
from ..scenes.gazetteer import check_location
from ..scenes.pathrow import query_pathrow
from . import _folder
from ._session import Session
from ._widgets import areas
from ._widgets import basemap as _ground
from ._widgets.forms import button, label
from ._widgets.notice import Notice, show_errors
from ._widgets.outlines import Outlines
from ._widgets.page import columns, format_guide, height, line, set_aria_label

_HOW = "For any area, draw on the map, or type it below."
_EXAMPLES = {
    "8.03, 46.50": "Longitude, latitude: a square of 10 km around the point.",
    "7.95, 46.40, 8.12, 46.56": "West, south, east, north: a box, in degrees.",
    "glacier.gpkg": "The polygons of a vector file.",
}
_WITHOUT_OUTLINES = {"The name of a glacier": "After ogive fetch outlines REGION, or with --outlines FILE."}
_OFFERED = 50
"""Glaciers listed for a name."""
_REACH = 4
"""A click this close to an outline belongs to it [pixel]."""


class Where:
    """Choose an area: type it, draw it, or click on an outline. Sets `session.aoi` and `config.search.aoi`.

    Parameters
    ----------
    session : Session
    outlines : path, optional
        Vector file of glacier outlines; each can be clicked, or found by its name.
    basemap : ipyleaflet layer, optional
        Default: none, so that no server is asked for anything.
    """

    title = "Where"

    def __init__(self, session: Session, *, outlines: Any = None, basemap: Any = None) -> None:
        self.session = session
        self.notice = Notice()
        self.outlines = outlines
        self.drawn_outlines: Outlines | None = None
        self.map = areas.AreaMap("where-map", height(40), None, self._on_click)
        if basemap is not None:
            session.basemap = _ground.tiles(basemap)
        self.map.follow(session)
        self._label: str | None = None
        self._suggested = ""
        drawing = {"shapeOptions": areas.AREA}
        self.draw = ipyleaflet.DrawControl(
            rectangle=drawing, polygon=drawing, polyline={}, circlemarker={}, edit=False, remove=False
        )
        self.draw.on_draw(self.on_draw)
        self.map.add(self.draw)
        self.text = ipywidgets.Text(placeholder="Name, RGI id, coordinates or file", continuous_update=False)
        set_aria_label(self.text, "Glacier or area").add_class("ogive-aoi").layout = {"flex": "1 1 0", "width": "auto"}
        self.text.observe(lambda change: change["new"] in ("", self._suggested) or self.on_type(), "value")
        self.button = button("Set area", "set-area", self.on_type, icon="crosshairs", button_style="primary")
        self.matches = set_aria_label(
            ipywidgets.Select(rows=5, layout={"display": "none", "width": "auto"}), "Glaciers found"
        )
        self.matches.observe(lambda change: change["new"] and self.on_pick(feature=change["new"]), "value")
        examples = _EXAMPLES | (_WITHOUT_OUTLINES if outlines is None else {})
        self.told = ipywidgets.HTML(format_guide("You can type", examples)).add_class("ogive-pathrow")
        self.background = self._backgrounds()
        by_name = "" if outlines is None else "<p>Type the name of a glacier, or click on it.</p>"
        self.heading = ipywidgets.HTML(f"<h3>Glacier or area</h3>{by_name}<p class='ogive-help'>{_HOW}</p>")
        self.pixel_size = set_aria_label(
            ipywidgets.Text(continuous_update=False, layout={"width": "70px"}), "Pixel size"
        )
        self.pixel_size.observe(lambda _: self.on_size(), "value")
        self._sizing = line(
            label("Pixel size"), self.pixel_size, label("m"), button("Open", "open-folder", self.on_size)
        )
        self._sizing.layout.display = "none"
        self._typing, self._behind = line(self.text, self.button), line(label("Background"), self.background)
        self._images = Path()
        self._pictures = False
        self._location_warning = ""
        side = [
            self.heading,
            self._typing,
            self._sizing,
            self.notice.widget,
            self.matches,
            self.told,
        ]
        self.widget = columns(side, [self.map, self._behind], (270, 490))
        self.widget.children[0].layout.flex = "160 1 270px"  # spare room goes to the map
        session.observe(self.show, "aoi")
        session.observe(lambda _: self.map.put(session.scene) if session.scene else self.map.drop("scene"), "scene")
        self.show()
        self._begin()

    def _backgrounds(self) -> Any:
        own = self.session.basemap
        options: list[tuple[str, Any]] = [("coasts and outlines (offline)", None)]
        options += [(f"{name} (online, from {source.name})", name) for name, source in _ground.BASEMAPS.items()]
        options += [] if own is None else [(own.name or "your basemap", own)]
        choice = set_aria_label(areas.choice(options, own), "Background").add_class("ogive-basemap")
        choice.observe(lambda _: setattr(self.session, "basemap", _ground.tiles(choice.value)), "value")
        return choice

    @show_errors
    def _begin(self) -> None:
        """Show the outlines, and the area that a run file names."""
        if self.outlines is not None:
            self._add_outlines()
        if self.session.config.search.aoi is not None:
            self.choose(self.session.config.search.aoi)
        query = self.session.config.search
        if size := _folder.read_pixel_size(query.source):
            self._images = Path(query.files)
            self._sizing.layout.display = ""
            self.pixel_size.value = size
        elif _folder.holds_images(source := query.source):
            self._images = Path(source).resolve()
            items = _folder.find_scenes(self.session)
            if items is None:
                self._hide_degrees()
                self._sizing.layout.display = ""
                self.map.layout.visibility = "hidden"
                self.session.mark("where", "open", "Type the pixel size of the pictures: 10 for Sentinel-2.")
            else:
                self._show_folder(list(items))

    @show_errors
    def on_size(self) -> None:
        """Open pictures without a georeference at the typed pixel size."""
        items = _folder.place_pictures(self.session, self._images, self.pixel_size.value)
        self.map.layout.visibility = "visible"
        self._show_folder(list(items))

    def _hide_degrees(self) -> None:
        if not self._pictures:
            self._pictures = True
            self.told.value = ""
        self._typing.layout.display = self._behind.layout.display = "none"
        self.heading.value = (
            f"<h3>Pictures in {html.escape(self._images.name)}</h3><p>They have no georeference, so the maps have no "
            "north and no degrees. All speeds scale with the pixel size.</p>"
            "<p class='ogive-help'>To measure only a part, draw it on the map.</p>"
        )

    def _show_folder(self, items: list[Any]) -> None:
        """Show the footprints; without another area, a run covers what the images share."""
        if _folder.are_pictures(items):
            self._hide_degrees()
        extent, edges = _folder.find_extent(items)
        self.map.put(areas.layer(edges, areas.FOOTPRINT, "footprints"))
        if self.session.config.search.aoi is None:
            self.session.aoi = extent
            dates = f"{items[0].datetime:%Y-%m-%d} to {items[-1].datetime:%Y-%m-%d}"
            self.session.mark("where", "done", f"{len(items)} images from {dates}: {_size(extent)}.")
        self.session.folder = self.session.config.search.source

    def _add_outlines(self) -> None:
        self.drawn_outlines = Outlines(self.outlines, self.map)
        self.session.configure(search={"outlines": str(self.outlines)})
        self.drawn_outlines.layer.on_click(self.on_pick)
        self.map.add(self.drawn_outlines.layer)
        self.map.show_area(self.drawn_outlines.bounds)
        west, south, east, north = self.drawn_outlines.bounds
        if self.session.aoi is None and 0 < east - west < 180:  # across 180 degrees, the bounds give no middle
            self.told.value += _ground.locator((west + east) / 2, (south + north) / 2)

    @show_errors
    def on_type(self) -> None:
        """Take what is in the text field; while that names the chosen area, the area stays."""
        if self.text.value == self._label:
            if self._location_warning:
                self.notice.news(self._location_warning)
            return
        self.matches.layout.display = "none"
        aoi = read_aoi(self.text.value)
        if is_glacier_name(aoi):
            self._find(aoi)
        else:
            self.choose(aoi, self.text.value)

    def _get_inventory(self) -> Any:
        return self.outlines or (self.session.config and self.session.config.search.outlines)

    def _find(self, name: str) -> None:
        """Take the glacier that a name clearly means, and offer all that it may mean."""
        glaciers = find_glaciers(name, self._get_inventory())
        chosen = glaciers[0] if len(glaciers) == 1 else find_clear_match(glaciers)
        if chosen is not None:
            self.on_pick(feature=chosen.to_feature())
        if len(glaciers) > 1:
            features = [glacier.to_feature() for glacier in glaciers[:_OFFERED]]
            self.matches.index = None
            self.matches.options = [(_caption(feature), feature) for feature in features]
            self.matches.layout.display = ""
            self.notice.news("Other glaciers match, too." if chosen else "Several glaciers match. Choose one.")

    @show_errors
    def on_draw(self, _: Any = None, *, action: str, geo_json: dict[str, Any]) -> None:
        """Take what was drawn."""
        if action == "created":
            self.draw.clear()
            self.choose(geo_json["geometry"], "Drawn area")

    @show_errors
    def on_pick(self, *, feature: dict[str, Any], **_: Any) -> None:
        """Take the outline that was clicked: its RGI id, or else its shape with any other id."""
        row = pd.DataFrame([feature.get("properties") or {}])
        glacier_id = list_ids(row).iloc[0]
        aoi = feature["geometry"] if self.drawn_outlines is None else self.drawn_outlines.exact(feature)
        if is_rgi_id(glacier_id):
            aoi = glacier_id
        elif glacier_id:
            column = next(name for name in find_columns(row.columns, ID_COLUMNS) if list_ids(row[[name]]).iloc[0])
            aoi = Glacier(list_names(row).iloc[0], glacier_id, shape(aoi), 0.0, id_column=column).to_feature()
        self.choose(aoi, _caption(feature), is_outline=True)

    def choose(self, aoi: Any, name: str = "", *, is_outline: bool = False) -> None:
        """Take an area in any form that a run file has; the text field then shows its `name`.

        Raises
        ------
        SearchError
            It cannot be understood.
        """
        if aoi in ("", None):
            raise SearchError("area", rule="is empty", fix="type a name, an RGI id, four numbers, or draw on the map")
        area = resolve_aoi(aoi, self._get_inventory())
        kept = list(aoi) if isinstance(aoi, tuple) else aoi
        if isinstance(aoi, dict) and not find_columns(aoi.get("properties") or {}, ID_COLUMNS):
            kept = mapping(shape(aoi))
        self.session.configure(search={"aoi": kept})
        self.session.aoi = area
        self._label = name or (aoi if isinstance(aoi, str) else "Chosen area")
        self._suggest(self._label)
        self._location_warning = "" if self._pictures or is_outline else check_location(area)
        remark = " Check the warning above." if self._location_warning else ""
        self.session.mark("where", "done", f"{self._label}: {_size(area)}.{remark}")
        if self._location_warning:
            self.notice.news(self._location_warning)

    def show(self, _: Any = None) -> None:
        """Draw the area and say which scenes can show it."""
        area = self.session.aoi
        if area is None:
            return
        self.map.put_area(area)
        if self._pictures:
            self.told.value = f"<p><b>{_size(area)}</b></p>"
            return
        at = area.representative_point()
        self.told.value = _describe_area(area, query_pathrow(at.x, at.y)) + _ground.locator(at.x, at.y)

    def _on_click(self, lon: float, lat: float) -> None:
        """Offer the coordinates of a click, unless it picked a glacier or ended a drawing: the map hears those too."""
        if self._pictures:
            return
        lon = (lon + 180) % 360 - 180
        near = Point(lon, lat).buffer(_REACH * 360 / 256 / 2**self.map.zoom)
        area = self.session.aoi
        on_glacier = self.drawn_outlines is not None and self.drawn_outlines.touches(near)
        if not on_glacier and not (area is not None and near.intersects(area.boundary)):
            self._suggest(f"{lon:.4f}, {lat:.4f}")
            self.notice.news("Press “Set area” to take a square of 10 km around this point.")

    def _suggest(self, text: str) -> None:
        """Fill the text field without taking its content."""
        self._suggested = self.text.value = text
        self._suggested = ""


def _caption(feature: dict[str, Any]) -> str:
    """Return the name and the id of a glacier, as far as it has them."""
    row = pd.DataFrame([feature.get("properties") or {}])
    parts = list_names(row).iloc[0], list_ids(row).iloc[0]
    return ", ".join(filter(None, parts)) or "Glacier without a name"


def _size(area: Any) -> str:
    return f"{gpd.GeoSeries([area], crs=4326).to_crs('+proj=cea +datum=WGS84').area.iloc[0] / 1e6:,.1f} km²"


def _describe_area(area: Any, scenes: pd.DataFrame) -> str:
    names = {"landsat": "Landsat path/row", "sentinel-2": "Sentinel-2 tile"}
    columns = {"Scenes of this place": scenes["sensor"].map(names), "": scenes["name"], "Margin": scenes["inside"]}
    table = pd.DataFrame(columns).to_html(index=False, border=0, classes="ogive-table", float_format="{:.0f} km".format)
    west, south, east, north = join_at_antimeridian(area).bounds
    return (
        f"<p><b>{_size(area)}</b>, {west:.3f} … {east:.3f} °E, {south:.3f} … {north:.3f} °N</p>{table}"
        "<p class='ogive-help'>The margin is the distance from the middle of your area to the edge of the scene. "
        "Landsat's edges shift by about 5 km between dates.</p>"
    )

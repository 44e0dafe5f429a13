"""Maps that need no network, on a plain ground or on a basemap; figures on the page."""

import base64
import math
from collections.abc import Callable
from io import BytesIO
from typing import TYPE_CHECKING, Any

import ipyleaflet
import ipywidgets
import numpy as np
import pystac
import shapely
from shapely.affinity import scale

from ...cube.cover import thumbnails
from ...scenes._antimeridian import join_at_antimeridian
from .._session import Session
from . import basemap as _ground
from .page import set_aria_label

if TYPE_CHECKING:  # the first step shows no figure, and matplotlib takes most of a second to load
    from matplotlib.figure import Figure

AREA = {"color": "#D55E00", "weight": 2, "fillOpacity": 0.0}
OUTLINE = {"color": "#0072B2", "weight": 1, "fillColor": "#56B4E9", "fillOpacity": 0.2}
FOOTPRINT = {"color": "#555555", "weight": 1, "fillOpacity": 0.0, "dashArray": "4"}


BELOW = "below"
"""The pane of layers that change while the map moves: all others stay above them."""
_LAND = "land"
_SCENE = "scene"
_DPI = 110
"""Pixels of the page in an inch of a figure: its type of 8 pt is then as large as that of the page."""
_COASTS_UP_TO = 8
"""Zoom beyond which the coarse coasts would mislead: they put glaciers into the sea."""


class AreaMap(ipyleaflet.Map):  # type: ignore[misc]
    """A map in degrees whose layers are told apart by their names; without a basemap it asks nothing of any server.

    Parameters
    ----------
    name : str
        Its class, without `ogive-`.
    height : str
    basemap : ipyleaflet layer, optional
    clicked : callable, optional
        Called with the longitude and latitude.
    """

    def __init__(
        self, name: str, height: str, basemap: Any = None, clicked: Callable[[float, float], Any] | None = None
    ) -> None:
        super().__init__(
            layers=(),
            center=(30.0, 10.0),
            zoom=2,
            zoom_snap=0.25,
            max_zoom=18,
            scroll_wheel_zoom=True,
            attribution_control=False,
            layout={"height": height, "width": "100%"},
            panes={_LAND: {"zIndex": 150}, _SCENE: {"zIndex": 380}, BELOW: {"zIndex": 390}},
        )
        self._tiles: Any = None
        self._land: Any = None
        self._unfitted: tuple[float, float, float, float] | None = None
        self.set_basemap(_ground.tiles(basemap))
        self.observe(self._on_view, "pixel_bounds")
        set_aria_label(self, "Map. Arrow keys move it, plus and minus zoom, Enter clicks its centre")
        self.add(ipyleaflet.ScaleControl(position="bottomleft", imperial=False))
        self.add_class(f"ogive-{name}")
        if clicked is not None:
            on_click(self, clicked)

    def follow(self, session: Session) -> None:
        """Show the session's basemap, now and when it changes."""
        session.observe(lambda change: self.set_basemap(change["new"]), "basemap")
        if session.basemap is not None:
            self.set_basemap(session.basemap)

    def set_basemap(self, tiles: Any) -> None:
        """Show these tiles, with their source in a corner; None: no tiles."""
        if self._tiles is not None:
            self.remove(self._tiles)
        self._tiles, self.attribution_control = tiles, tiles is not None
        if tiles is not None:
            self.add(tiles)

    def _on_view(self, _: Any) -> None:
        """Update the map when the browser reports what is in view."""
        if self._unfitted is not None and self.right > self.left:
            self.show_area(self._unfitted)
        if self.zoom > _COASTS_UP_TO:
            self.remove_class("ogive-sea").drop("land")
        elif self._land not in self.layers:
            self._land = self._land or _ground.land(_LAND)
            self.add_class("ogive-sea").add(self._land)

    def drop(self, *names: str) -> None:
        """Remove the layers with these names."""
        for old in [old for old in self.layers if old.name in names]:
            self.remove(old)

    def put(self, layer: Any) -> None:
        """Add a layer, in the place of the one with its name."""
        self.drop(layer.name)
        self.add(layer)

    def show_area(self, bounds: tuple[float, float, float, float], pixels: int = 420) -> None:
        """Move so that west, south, east, north fill the map, or so many pixels until the browser tells its size."""
        west, south, east, north = bounds
        measured = self.right > self.left and self.bottom > self.top
        width, height = (0.9 * (self.right - self.left), 0.9 * (self.bottom - self.top)) if measured else (pixels,) * 2
        self._unfitted = None if measured else bounds
        tall = (north - south) / max(math.cos(math.radians((south + north) / 2)), 0.05)
        pixel = max((east - west) / width, tall / height, 1e-7)
        with self.hold_sync():
            self.center = ((south + north) / 2, (west + east) / 2)
            self.zoom = float(np.clip(math.floor(4 * math.log2(360 / 256 / pixel)) / 4, 1, 16))

    def refit(self, area: Any) -> None:
        """Fill the map with an area once the browser reports the map's new size."""
        self._unfitted = join_at_antimeridian(area).bounds

    def put_area(self, area: Any, pixels: int = 420) -> None:
        """Show the area of interest, and move there."""
        area = join_at_antimeridian(area)
        self.put(layer(area, AREA, "area"))
        self.show_area(area.bounds, pixels)


def on_click(leaflet: ipyleaflet.Map, call: Callable[[float, float], Any], kind: str = "click") -> None:
    """Call with x and y, or longitude and latitude, at a click on the map or at another `kind` of mouse event."""

    def handle(**event: Any) -> None:
        if event.get("type") == kind:
            y, x = event["coordinates"]
            call(float(x), float(y))

    leaflet.on_interaction(handle)


def layer(geometry: Any, look: dict[str, Any], name: str) -> ipyleaflet.GeoJSON:
    """Return a geometry (longitude, latitude) as a layer that lets clicks through."""
    look = {**look, "interactive": False}
    feature = {"type": "Feature", "properties": {}, "geometry": geometry.__geo_interface__}
    return ipyleaflet.GeoJSON(data={"type": "FeatureCollection", "features": [feature]}, style=look, name=name)


def scene_picture(item: pystac.Item, area: Any, name: str, **options: Any) -> ipyleaflet.ImageOverlay:
    """Return a scene around an area as a grey layer, transparent without data; options as of `thumbnails`."""
    if area.bounds[2] - area.bounds[0] < 180:  # not cut at 180 degrees
        area = shapely.clip_by_rect(scale(area.envelope, 1.6, 1.6), -180, -90, 180, 90)
    image = thumbnails([item], area, **options)["image"].isel(time=0).values
    west, south, east, north = area.bounds
    corners = (south, west), (north, east)
    return ipyleaflet.ImageOverlay(url=grey_url(image), bounds=corners, name=name, pane=_SCENE)


def grey_url(image: Any) -> str:
    """Return an image (y, x) in stretched greys, transparent without data, as an address that holds it."""
    from PIL import Image

    from ...view import style

    low, high = style.robust_limits(image)
    grey = np.clip((np.nan_to_num(image, nan=low) - low) / (high - low), 0, 1)
    file = BytesIO()
    Image.fromarray((255 * np.stack([grey, np.isfinite(image)], -1)).astype(np.uint8)).save(file, "PNG")
    return data_url(file.getvalue())


def data_url(png: bytes) -> str:
    """Return a picture as an address that holds it."""
    return "data:image/png;base64," + base64.b64encode(png).decode()


def choice(options: list[tuple[str, Any]], value: Any) -> ipywidgets.Dropdown:
    """Make a list control in which one entry is always chosen; None is a choice like the others."""
    dropdown = ipywidgets.Dropdown(options=options)
    dropdown.index = [offered for _, offered in options].index(value)
    return dropdown


class Picture:
    """A figure on the page, as wide as its place; nothing where there is none.

    Parameters
    ----------
    name : str
        Class of the widget, without `ogive-`.
    height : str
        The most that it may take, in CSS.
    about : str
        What it shows, for screen readers.
    """

    def __init__(self, name: str, height: str, about: str) -> None:
        layout = {"width": "100%", "max_height": height, "object_fit": "contain", "margin": "0"}
        self.widget = set_aria_label(ipywidgets.Image(format="png", layout=layout), about).add_class(f"ogive-{name}")
        self._room = 616.0, 528.0
        self._filling: Figure | None = None
        self.clear()

    def show(self, figure: "Figure", *, tight: bool = True) -> None:
        """Show a figure; `tight` cuts its margins, for which it is drawn twice."""
        from ...view import style

        self.widget.value = style.png(figure, dpi=_DPI, **(style.TIGHT if tight else {}))
        self.widget.layout.display = ""

    def fill(self, figure: "Figure") -> None:
        """Show a figure in the shape of its room. Its type shrinks only where the panels would not fit otherwise."""
        from ...view._page import fit_legends

        width, height = self._room
        grid = figure.axes[0].get_gridspec()
        least_inches = min(1.4 + 1.2 * (grid.nrows if grid else 1), 4.8)
        pixels_per_inch = min(_DPI, height / least_inches)
        figure.set_size_inches(width / pixels_per_inch, height / pixels_per_inch)
        fit_legends(figure, width / pixels_per_inch)
        self.show(figure, tight=False)
        self._filling = figure

    def set_room(self, width: float, height: float) -> None:
        """Set the size that `fill` has on the page [pixel]; a figure that no longer fits it is drawn again."""
        if not np.allclose((width, height), self._room, rtol=0.03):
            self._room = max(width, 300.0), max(height, 150.0)
            if self._filling is not None:
                self.fill(self._filling)

    def clear(self) -> None:
        """Show nothing."""
        self.widget.layout.display = "none"
        self.widget.value = b""
        self._filling = None

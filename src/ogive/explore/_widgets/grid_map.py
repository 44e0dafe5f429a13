"""A map in the grid's own coordinates: no pixel is moved, whatever the projection.

Leaflet's simple coordinate system takes units of the grid as they are, y up, x right; so a click is exact in every
projection, the polar ones too. Its scale bar is there where these are metres on the ground. Web tiles, which exist in
one projection only, have no place on it.
"""

import html
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import ipyleaflet
import ipywidgets
import matplotlib as mpl
import numpy as np
import shapely
from matplotlib.colors import to_hex
from odc.geo.geobox import GeoBox

from ...core import grid, ground
from ...view import maps, style
from ...view._doubt import DOT, RIM, encode_picture
from ...view.layers import Layer, ticks
from .areas import data_url, grey_url, on_click
from .forms import label
from .page import EMPTY_PICTURE, height, set_aria_label

WIDTH, HEIGHT = 610, 410
"""The size of the map until the browser reports the real one [pixel]."""
LARGEST = 200
"""A cell at the closest zoom [pixel]."""
_POINT = '<span class="ogive-help">Point at the map to read a value.</span>'
_DOTTED = f"radial-gradient({DOT} 1.2px, {RIM} 1.7px) 0 0 / 7px 7px"
_CRISP = """<style>
.ogive-map .leaflet-image-layer {image-rendering: pixelated}
.ogive-map .leaflet-container, .ogive-map.leaflet-container {background: white; box-shadow: inset 0 0 0 1px #999}
.ogive-map .leaflet-div-icon {background: none; border: none}
.ogive-map .leaflet-div-icon b {display: block; width: 20px; height: 20px; border-radius: 50%; border: 2px solid white;
  color: white; font: bold 12px/20px sans-serif; text-align: center; box-shadow: 0 0 3px black}
.ogive-scale {margin: 0 20px; line-height: 1.4}
.ogive-bar {height: 14px; border: 1px solid #777}
.ogive-ticks {position: relative; height: 18px}
.ogive-ticks span {position: absolute; white-space: nowrap; transform: translateX(-50%)}
.ogive-swatch {display: inline-block; width: 14px; height: 14px; border: 1px solid #777; vertical-align: -2px}
</style>"""


class GridMap:
    """One layer at a time, arrows, pins, lines, a colour bar; clicks in coordinates of the grid.

    Parameters
    ----------
    clicked : callable
        Called with (x, y) [m].
    moved : callable
        Called without arguments when another part is in view.

    Attributes
    ----------
    widget : ipywidgets.Widget
    leaflet : ipyleaflet.Map
    """

    def __init__(self, clicked: Callable[[float, float], Any], moved: Callable[[], Any]) -> None:
        self.image, self.picture, self.detail = (
            ipyleaflet.ImageOverlay(url=EMPTY_PICTURE, bounds=((0.0, 0.0), (1.0, 1.0))) for _ in range(3)
        )
        thick: dict[str, Any] = {"fill": False, "locations": [], "opacity": 0.9}
        self.arrows = [ipyleaflet.Polyline(color=c, weight=w, **thick) for c, w in (("white", 3), ("black", 1))]
        self.lines = [ipyleaflet.Polyline(color=c, weight=w, **thick) for c, w in (("white", 6), (style.OUTLINE, 3))]
        self.outlines = [ipyleaflet.Polyline(color=c, weight=w, **thick) for c, w in (("white", 3), ("#D55E00", 2))]
        self.pins = ipyleaflet.LayerGroup()
        self.traces = ipyleaflet.LayerGroup()
        self._traced: Sequence[Any] = []
        self.leaflet = ipyleaflet.Map(
            crs=ipyleaflet.projections.Simple,
            layers=(
                self.image,
                self.picture,
                self.detail,
                *self.outlines,
                *self.arrows,
                *self.lines,
                self.traces,
                self.pins,
            ),
            center=(0, 0),
            zoom=0,
            min_zoom=-20,
            max_zoom=10,
            zoom_snap=1 / 8,
            zoom_delta=0.5,
            scroll_wheel_zoom=True,
            attribution_control=False,
            layout={"width": "100%", "height": height(226)},
        )
        self.ruler = ipyleaflet.ScaleControl(position="bottomleft", imperial=False)
        self.leaflet.add_class("ogive-map")
        on_click(self.leaflet, clicked)
        on_click(self.leaflet, self._read_out, "mousemove")
        set_aria_label(self.leaflet, "Velocity map. Arrow keys move it, plus and minus zoom, Enter picks its centre")
        self.size: tuple[float, float] | None = None
        self._moved = moved
        self._placed = False
        self._part: Layer | None = None
        self.leaflet.observe(self._on_view, "bounds")
        self.pointer = ipywidgets.HTML(_POINT).add_class("ogive-pointer")
        self.title = ipywidgets.HTML().add_class("ogive-map-title")
        self.legend = ipywidgets.HTML().add_class("ogive-legend")
        self.keys = ipywidgets.HTML().add_class("ogive-keys")
        self._keys_box = ipyleaflet.WidgetControl(widget=self.keys, position="topright")
        self.geobox: GeoBox | None = None
        self.layer: Layer | None = None
        self.with_arrows = True
        self.backdrop: Any = None
        self.opacity = set_aria_label(
            ipywidgets.IntSlider(70, 0, 100, step=5, readout=False), "Opacity of the velocities"
        )
        self.opacity.layout = {"width": "100px", "height": "20px", "margin": "0 4px"}
        self.opacity.observe(lambda _: self._blend(), "value")
        self.blending = ipywidgets.HBox(
            [label("Opacity"), self.opacity], layout={"display": "none", "flex": "0 0 auto"}
        )
        self.pointer.layout.flex = "1 1 0"
        below = ipywidgets.HBox([self.pointer, self.blending], layout={"align_items": "center"})
        self.widget = ipywidgets.VBox([ipywidgets.HTML(_CRISP), self.title, self.leaflet, below, self.legend])

    def set_backdrop(self, image: Any) -> None:
        """Lay an image (y, x) in the coordinates of the grid under the layers; None: none."""
        if image is self.backdrop:
            return
        self.backdrop, self.blending.layout.display = image, "none" if image is None else ""
        self.image.url = EMPTY_PICTURE if image is None else grey_url(image.values)
        if image is not None:
            box = grid.geobox_of(image.to_dataset(name="image")).boundingbox
            self.image.bounds = (box.bottom, box.left), (box.top, box.right)
        if self.layer is not None:
            self.picture.url, self.legend.value = self._paint(self.layer), self._explain(self.layer)
            self.sharpen(self._part)

    def _blend(self) -> None:
        opacity = 1.0 if self.backdrop is None else self.opacity.value / 100
        # The coarse layer would shine through the fine one.
        self.picture.opacity = 0.0 if opacity < 1 and self._part else opacity
        self.detail.opacity = opacity

    def _paint(self, layer: Layer) -> str:
        """Return the picture of a layer; over an image, cells without a value are transparent."""
        if self.backdrop is None:
            return data_url(layer.png())
        colours = np.dstack([layer.rgb(), 255 * layer.valid]).astype(np.uint8)
        return data_url(encode_picture(colours, layer.dotted))

    def _explain(self, layer: Layer) -> str:
        words, share = layer.count_missing()
        if layer.veiled is not None:
            gaps = "uncoloured: no value; dotted: not significant"
        else:
            gaps = f"uncoloured: {words} ({100 * share:.1f} %)"
            if doubts := [text for colour, text, _ in layer.gaps() if colour == DOT]:
                gaps += f"; dotted: {', or '.join(doubts)}"
        return legend(layer, "" if self.backdrop is None else gaps)

    def show(self, layer: Layer, title: str, *, arrows: bool = True, keep_view: bool = False) -> None:
        """Put a layer on the map; the view stays where it is as long as the grid does, or if it is to be kept."""
        self.layer = layer
        self.with_arrows = arrows
        if layer.geobox != self.geobox:
            self._placed = self._placed if self.geobox is None else keep_view
            self.geobox, box = layer.geobox, layer.geobox.boundingbox
            true = ground.is_map(layer.geobox) and ground.metres_per_unit(layer.geobox) == 1.0
            others = [control for control in self.leaflet.controls if control is not self.ruler]
            self.leaflet.controls = (*others, self.ruler) if true else tuple(others)
            self.picture.bounds = _corners(layer)
            if self.backdrop is None:
                self.image.bounds = self.picture.bounds
            self.leaflet.max_zoom = float(np.ceil(np.log2(LARGEST / abs(box.right - box.left) * layer.values.shape[1])))
            self._fit()
        self.pointer.value = _POINT
        self.picture.url = self._paint(layer)
        self.sharpen(None)
        title += f", {layer.note}" if layer.note not in title else ""
        self.title.value = f"<b>{html.escape(title)}</b> &emsp; {north(layer.geobox)}"
        self.legend.value = self._explain(layer)

    def move(self, x: float, y: float, zoom: float) -> None:
        """Show a certain part instead of the whole grid."""
        self._placed = True
        with self.leaflet.hold_sync():
            self.leaflet.center = (y, x)
            self.leaflet.zoom = min(max(zoom, self.leaflet.min_zoom), self.leaflet.max_zoom)

    def _fit(self) -> None:
        if self.geobox is not None and not self._placed:
            box = self.geobox.boundingbox
            (wide, tall) = self.size or (WIDTH, HEIGHT)
            zoom = float(np.floor(8 * np.log2(min(wide / box.span_x, tall / box.span_y))) / 8)
            self.move((box.left + box.right) / 2, (box.bottom + box.top) / 2, zoom)
            self._placed = False

    def _on_view(self, _: Any) -> None:
        """Update the map when the browser reports what is in view."""
        leaflet = self.leaflet
        first = self.size is None
        # It cuts north at -90 and south at 90, whatever the projection, so only one of them may be right.
        half = leaflet.north - leaflet.center[0] if leaflet.north > -90 else leaflet.center[0] - leaflet.south
        if leaflet.east > leaflet.west and half > 0:
            self.size = (leaflet.east - leaflet.west) * 2**leaflet.zoom, 2 * half * 2**leaflet.zoom
            if first:
                self._fit()
        self._moved()

    def _read_out(self, x: float, y: float) -> None:
        texts = (shown.text_at(x, y) for shown in (self._part, self.layer) if shown is not None)
        text = next(filter(None, texts), "")
        self.pointer.value = f"<b>{html.escape(text)}</b> at {x:.7g}, {y:.7g}" if text else _POINT

    def draw_outlines(self, outlines: Any) -> None:
        """Draw outlines (a GeoDataFrame in the coordinates of the grid) as lines; None: none."""
        rings = []
        if outlines is not None and self.geobox is not None:
            edges = shapely.clip_by_rect(outlines.boundary.to_numpy(), *self.geobox.boundingbox)
            parts = shapely.get_parts(shapely.simplify(edges, abs(self.geobox.affine.a) / 4))
            rings = [shapely.get_coordinates(part)[:, ::-1].tolist() for part in parts]
        for polyline in self.outlines:
            polyline.locations = rings

    def sharpen(self, part: Layer | None) -> None:
        """Lay a finer picture of the part in view, with arrows of its own, over the layer; None: take it away."""
        self._part = part
        if part is not None:
            self.detail.bounds = _corners(part)
        self.detail.url = EMPTY_PICTURE if part is None else self._paint(part)
        self._blend()
        shown = self.layer if part is None else part
        lines = arrow_lines(shown) if shown is not None and self.with_arrows else []
        for polyline in self.arrows:
            polyline.locations = lines

    @property
    def view(self) -> tuple[float, float, float, float]:
        """South, west, north, east of what is in view [m]."""
        # Not `leaflet.bounds`: what the browser calls south stays within 90 degrees, whatever the projection.
        (y, x) = self.leaflet.center
        cell = 2.0**-self.leaflet.zoom
        wide, tall = self.size or (WIDTH, HEIGHT)
        return y - cell * tall / 2, x - cell * wide / 2, y + cell * tall / 2, x + cell * wide / 2

    def draw_pins(self, pins: Mapping[str, tuple[tuple[float, float], str, str]]) -> None:
        """Draw discs on the map: place, colour and letter by name."""
        self.pins.layers = tuple(
            ipyleaflet.Marker(
                location=(y, x),
                draggable=False,
                title=name,
                keyboard=False,
                icon=ipyleaflet.DivIcon(
                    html=f'<b style="background:{colour}">{html.escape(letter)}</b>',
                    icon_size=[24, 24],
                    icon_anchor=[12, 12],
                ),
            )
            for name, ((x, y), colour, letter) in pins.items()
        )

    def draw_line(self, line: Any) -> None:
        """Draw a line through points (x, y); without points, remove it."""
        places = [] if line is None else [(float(y), float(x)) for x, y in line]
        for polyline in self.lines:
            polyline.locations = places

    def draw_shapes(self, shapes: Sequence[Any]) -> None:
        """Draw the edges of polygons, and lines, in the coordinates of the grid."""
        for polyline in self.lines:
            polyline.locations = _locate_edges(shapes)

    def draw_traces(self, traces: Sequence[tuple[Sequence[Any], str, str]]) -> None:
        """Draw lines in colours of their own: shapes, colour, and the words for the legend, or ""."""
        if traces == self._traced:
            return
        self._traced, old = traces, self.traces.layers
        tolerance = abs(self.geobox.affine.a) / 40 if self.geobox else 0.0
        lines = [(_locate_edges(shapely.simplify(shapes, tolerance)), colour) for shapes, colour, _ in traces]
        rim = [([part for parts, _ in lines for part in parts], "black", 4)] if lines else []
        self.traces.layers = tuple(
            ipyleaflet.Polyline(locations=parts, color=colour, weight=weight, fill=False)
            for parts, colour, weight in (*rim, *((parts, colour, 2) for parts, colour in lines))
        )
        for polyline in old:
            polyline.close()
        keys = [f"{swatch(colour)} {html.escape(words)}" for _, colour, words in traces if words]
        self.keys.value = f'<div style="padding:2px 6px">{"<br>".join(keys)}</div>'
        others = tuple(control for control in self.leaflet.controls if control is not self._keys_box)
        self.leaflet.controls = (*others, self._keys_box) if keys else others


def _locate_edges(shapes: Any) -> list[Any]:
    """Return lines, and the edges of polygons, as lists of (y, x)."""
    edges = [shape.boundary if shapely.get_dimensions(shape) == 2 else shape for shape in shapes]
    return [shapely.get_coordinates(part)[:, ::-1].tolist() for part in shapely.get_parts(edges)]


def _corners(layer: Layer) -> tuple[tuple[float, float], tuple[float, float]]:
    box = layer.geobox.boundingbox
    return (box.bottom, box.left), (box.top, box.right)


def arrow_lines(layer: Layer) -> list[list[tuple[float, float]]]:
    """Return flow arrows as lines of (y, x) [m]: shaft, then head."""
    if layer.vectors is None:
        return []
    arrows = maps.arrows_on(layer.geobox, *layer.vectors, layer.norm, least=2, errors=layer.errors)
    along = np.stack([arrows.north, arrows.east], -1) * (0.35 * arrows.step * abs(layer.geobox.affine.a))
    across = np.stack([-along[:, 1], along[:, 0]], -1)
    middle = np.stack([arrows.y, arrows.x], -1)
    tip = middle + along
    parts = [middle - along, tip, tip - 0.7 * along + 0.45 * across, tip, tip - 0.7 * along - 0.45 * across]
    return [[(float(a), float(b)) for a, b in arrow] for arrow in np.stack(parts, 1).round(2)]


def north(geobox: GeoBox) -> str:
    """Return an arrow to true north, which in a polar projection may be anywhere, as HTML; pictures have none."""
    if ground.is_picture_grid(geobox):
        return ""
    east, up = style.north_direction(geobox)
    turn = f"display:inline-block;transform:rotate({np.degrees(np.arctan2(east, up)):.0f}deg)"
    return f'N <span style="{turn}" title="true north at the centre of the map">⬆</span>'


def legend(layer: Layer, keys: str = "") -> str:
    """Return the colour bar, or the reasons with their shares, as HTML; `keys` replace the share without a value."""
    if layer.name == "flag":
        return f'<div class="ogive-scale">{_list_states(layer.reasons())}</div>'
    colours = ", ".join(to_hex(c) for c in mpl.colormaps[layer.colours](np.linspace(0, 1, 24)))
    marks = "".join(
        f'<span style="left:{100 * float(layer.norm(t)):.1f}%">{t:g}</span>'.replace(">-", ">−")
        for t in ticks(layer.norm)
    )
    missing = keys or _list_states(layer.gaps())
    return (
        f'<div class="ogive-scale">'
        f'<div class="ogive-bar" style="background:linear-gradient(to right, {colours})"></div>'
        f'<div class="ogive-ticks">{marks}</div>{html.escape(layer.label)} &emsp; {missing}</div>'
    )


def _list_states(states: list[tuple[str, str, float]]) -> str:
    return " &emsp; ".join(
        f'<span style="white-space:nowrap">{swatch(colour)} {html.escape(text)} ({100 * share:.1f} %)</span>'
        for colour, text, share in states
    )


def swatch(colour: str) -> str:
    """Return a square of a legend in a CSS background, as HTML; the colour of dots gives dots."""
    background = _DOTTED if colour == DOT else colour
    return f'<span class="ogive-swatch" style="background:{background}"></span>'

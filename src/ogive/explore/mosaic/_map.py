"""A window of a mosaic on the map: slate without ice, light grey in gaps, dotted where in doubt."""

import html
import io
from dataclasses import dataclass
from typing import Any

import ipywidgets
import numpy as np
import shapely
import xarray as xr
from PIL import Image

from ...core import grid
from ...core._affine import apply_affine
from ...view import style
from ...view._doubt import DOT, paint_dots
from ...view._mosaic import (
    GROUND,
    INCOMPLETE,
    Remarks,
    choose_dotted,
    find_remarks,
    label_remarks,
    paint_incomplete,
    to_bytes,
)
from ...view._significance import widen_stuck_errors
from ...view.layers import LAYERS, Layer
from .._widgets.areas import data_url
from .._widgets.grid_map import LARGEST, GridMap, legend, north, swatch

NEEDED = {"speed": ("vx", "vy", "v_error"), "error": ("v_error",), "count": ("count",)}
"""The variables that are read for each layer, beside `flag` and `quality`."""


@dataclass(frozen=True, kw_only=True)
class MarkedLayer(Layer):
    """A layer of one year with its remarks, drawn with `pixels` along each cell."""

    remarks: Remarks
    pixels: int

    def text_at(self, x: float, y: float) -> str:
        """Return the value at a place with its remarks; "" outside the window."""
        if not (text := super().text_at(x, y)):
            return ""
        column, row = (int(k) for k in apply_affine(~self.geobox.affine, x, y))
        mapped, seasonal, incomplete = (bool(mask[row, column]) for mask in self.remarks)
        if not mapped:
            return "not mapped"
        if seasonal:
            text += ", seasonal mean"
        if incomplete:
            text += ", incomplete"
        return text

    def png(self) -> bytes:
        """Return the picture with its marks."""
        colours = np.where(self.remarks.mapped[..., None], self.rgb(), to_bytes(GROUND)[:3])
        picture = Image.fromarray(paint_dots(colours, self.dotted, self.pixels)).convert("RGBA")
        picture.alpha_composite(Image.fromarray(paint_incomplete(self.remarks, self.valid, self.pixels)))
        out = io.BytesIO()
        picture.convert("RGB").save(out, "PNG", compress_level=1)
        return out.getvalue()


def values_of(cells: xr.Dataset, name: str) -> Any:
    """Return the values (time, y, x) of a layer; NaN in gaps."""
    values = np.hypot(cells["vx"].values, cells["vy"].values) if name == "speed" else cells[NEEDED[name][0]].values
    return np.where(values > 0, values, np.nan) if name == "count" else values


def make_layer(cells: xr.Dataset, name: str, when: int, norm: Any, *, pixels: int) -> MarkedLayer:
    """Make the layer of one year of a window."""
    _, colours, label = LAYERS[name]
    label = "Pairs of acquisitions" if name == "count" else label
    vectors = (cells["vx"].values[when], cells["vy"].values[when]) if name == "speed" else None
    remarks = find_remarks(cells, when)
    assert remarks is not None
    values = values_of(cells, name)[when]
    geobox = grid.geobox_of(cells)
    errors = None
    if name == "speed":
        errors = widen_stuck_errors(values, cells["v_error"].values[when], cells["quality"].values[when])
    return MarkedLayer(
        name,
        values,
        geobox,
        label,
        colours,
        norm,
        vectors,
        errors=errors,
        seasonal=choose_dotted(remarks.seasonal, np.isfinite(values)),
        remarks=remarks,
        pixels=pixels,
    )


class PyramidMap(GridMap):
    """A map with the top of a pyramid everywhere, and a finer window over the part in view."""

    def start(self, top: MarkedLayer, cell_size: float) -> None:
        """Show the whole range, and allow zooming to cells of `cell_size` [m]."""
        self.show(top, "", arrows=False)
        self.leaflet.add_class("ogive-ground")
        css = f"<style>.ogive-explore .ogive-map.ogive-ground .leaflet-container {{background: {GROUND}}}</style>"
        self.widget.children = (ipywidgets.HTML(css, layout={"display": "none"}), *self.widget.children)
        self.leaflet.max_zoom = float(np.ceil(np.log2(LARGEST / cell_size)))
        # Hundreds of outlines in the usual weight would hide the colours.
        halo, line = self.outlines
        halo.opacity, line.weight, line.color = 0.0, 1, "#333333"
        halo, line = self.lines
        halo.weight, line.weight, line.color = 4, 2, "black"  # red would pass for the mark of incomplete cells

    def show_window(self, top: MarkedLayer, part: MarkedLayer | None, title: str, *, arrows: bool) -> None:
        """Show other values without moving the map; the legend counts the cells of `part`."""
        self.layer, self.with_arrows = top, arrows and part is not None
        self.picture.url = data_url(top.png())
        with self.detail.hold_sync():
            self.sharpen(part)
        shown = top if part is None else part
        self.title.value = f"<b>{html.escape(title)}</b> &emsp; {north(shown.geobox)}"
        faces = (style.INVALID, "none" if shown.seasonal is None else DOT, INCOMPLETE)
        entries = [*zip(faces, label_remarks(shown.remarks, shown.valid), strict=True)]
        entries += [(face, text) for face, text, _ in shown.noise()]
        keys = [f'<span style="white-space:nowrap">{swatch(face)} {html.escape(text)}</span>' for face, text in entries]
        self.legend.value = legend(shown, " &emsp; ".join(keys))

    def draw_edges(self, shapes: Any) -> None:
        """Draw the edges of polygons as outlines."""
        rings = [
            shapely.get_coordinates(ring)[:, ::-1].round(1) for ring in shapely.get_parts(shapely.boundary(shapes))
        ]
        for polyline in self.outlines:
            polyline.locations = [ring.tolist() for ring in rings]

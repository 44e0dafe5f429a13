"""The step *Look*: maps through time, and at a place its series, what lies behind it, its flow line.

Every picture has a function that makes it without a widget: `view.layer_map`, `difference_map`, `plot_series`,
`pair_network`, `speed_profile`, `hovmoller`, `ice_profile`, `plot_discharge`, `plot_fronts`, `plot_rift`; the words
are those of `ogive.why`.
"""

import html
import os
import threading
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pystac
import traitlets
import xarray as xr
from matplotlib.colors import LogNorm
from odc.geo.geobox import GeoBox

from ..core import grid
from ..core._dates import parse_timestamp
from ..core._runtime.quiet import suppress_log
from ..core._storage.paths import AnyPath, reading
from ..core._velocity.median_map import map_at
from ..cube import open_cube
from ..cube._io.loaders import with_overviews
from ..errors import OgiveError, ParameterError, get_message
from ..products.fuse import regrid
from ..run import find
from ..scenes._places.features import read_features
from ..scenes._places.files import names_file
from ..scenes.sensors import cloud_cover
from ..view import maps, style
from ..view.layers import Layer, difference, layer
from . import _bookmark, _results
from ._further import FurtherLayer, FurtherMap
from ._look_controls import NO_DIFFERENCE
from ._look_places import Places
from ._session import Session
from ._source import ViewedStore
from ._widgets.forms import parse_limit
from ._widgets.notice import complaint, show_errors
from ._widgets.page import report_link

_RESULTS = {"mean": "mean map", "series": "time series", "velocity": "filtered pairs", "matches": "raw matches"}
_REPORT = "report.html"
_NONE = "nothing"
_FIRST = ("mean", "series", "velocity", "matches")
"""The stores in order of preference; the first that exists is shown at the start."""

_MAX_BACKDROP_PIXELS = 1400
"""The most pixels along the longer side of the background image."""
_BACKDROP_PIXELS_PER_CELL = 8


class Look(Places):
    """Look at stores: maps, places, lines.

    Parameters
    ----------
    session : Session
        Its `stores` can be looked at; `point` is the place.
    stakes : path or DataFrame, optional
        Velocities measured on the ground, see `validate.read_stakes`.
    outlines : path, optional
        Vector file of glacier outlines. Default: those of the run that made the store.

    Attributes
    ----------
    widget : ipywidgets.Widget
    title : str
    source : ViewedStore or None
        What is shown.
    points : dict of str to (x, y)
        The places kept, and the last one.
    line : DataFrame or None
        The flow line through the last one.
    figure : Figure or None
        What is shown beside the map.
    """

    title = "Look"

    def __init__(self, session: Session, *, stakes: Any = None, outlines: Any = None) -> None:
        super().__init__(session, self._on_move)
        self.making: threading.Thread | None = None
        self._stakes_given = stakes
        self._outlines_given = outlines
        self.outlines: Any = None
        self._outlines_file: str | None = None
        self._wanted = dict(session.bookmark)
        self._greeted = False
        self._reader = ThreadPoolExecutor(max_workers=1)
        self._turn = 0
        self.reading: Future[None] | None = None
        self._drawn: ViewedStore | None = None
        self._connect()
        session.observe(lambda _: self.refresh(), "stores")
        session.observe(lambda _: self.place(), "point")
        session.observe(lambda _: self._mark(), "progress")
        self.refresh()
        if session.point is not None:
            self.place()

    def _connect(self) -> None:
        """Say what each control calls."""
        traitlets.dlink((self.map.opacity, "value"), (self.session, "opacity"), lambda percent: percent / 100)
        on_map = (self.scale, self.low, self.high, self.arrows, self.median)
        calls = {
            self.choose: [self.store],
            self.draw_backdrop: [self.scene],
            self.draw: on_map,
            self.on_type: [self.at],
            self.on_upload: [self.upload],
            self._other_layer: (self.layer, self.minus, self.quantity),
            self._other_time: [self.time],
            self._on_date: [self.date],
            self.draw_figure: (self.what, self.beside, self.pairs, self.anomaly),
        }
        for call, controls in calls.items():
            for control in controls:
                control.observe(lambda _, call=call: self.quiet or call(), "value")
        self.keep.on_click(lambda _: self.keep_point())
        self.forget.on_click(lambda _: self.forget_points())
        self.report.on_click(lambda _: self.open_report())

    def refresh(self) -> None:
        """Follow the stores, which a run may have written again; a message stays unless there is a new one."""
        try:
            self._follow_stores()
        except Exception as error:  # also called from the thread of a run
            self.notice.error(complaint(error, "Look.refresh"))

    def _follow_stores(self) -> None:
        """Offer the session's stores after they have changed; keep the one that is shown if it is still there."""
        names = list(self.session.stores)
        self.sources = {n: s for n, s in self.sources.items() if n in names and s.is_current(self.session.stores[n])}
        shown = self.source.name if self.source else self._wanted.get("store")
        first = next((n for n in (shown, *_FIRST) if n in names), names[0] if names else None)
        with self._silently():
            self.store.options = [(_RESULTS.get(n, n), n) for n in names]
            self.store.value = first
        if first is not None and (self.source is None or first not in self.sources):
            self.choose()
        elif self.source is not None:  # a run may have added results to velocities that stay
            self._offer_further(_results.run_of(self.source.path))
            if self.session.further:
                self._draw()
            else:
                self._draw_traces()
        self._offer()

    def _offer(self) -> None:
        others = [n for n in self.session.stores if n != self.store.value]
        dated = [n for n in others if n != "mean"]
        less = self.minus.value
        chosen = [n for n in self.beside.value if n in dated]
        with self._silently():
            self.minus.options = [NO_DIFFERENCE, *((f"minus {_RESULTS.get(n, n)}", n) for n in others)]
            self.minus.value = less if less in others else _NONE
            self.beside.options = [(_RESULTS.get(n, n), n) for n in dated]
            self.beside.value = chosen
        self.beside.disabled = not dated
        self._fit_controls()

    @show_errors
    def choose(self) -> None:
        """Show another store; of a large one without an overview that is made first, in the background."""
        if self.store.value is None:
            return
        self.source = self.open_store(self.store.value)
        last = len(self.source.order) - 1
        with self._silently():
            self.time.max = self.play.max = last
            self.time.value = self.play.value = last // 2
        self._offer()
        if self.stakes is None and self._stakes_given is not None:
            self._take_stakes(self._stakes_given)
        folder = _results.run_of(self.source.path)
        self.report.layout.display = "" if folder is not None and (folder / _REPORT).is_file() else "none"
        self.report_link.value = ""
        self.line = None
        self._read_outlines(self.source, folder)
        self._offer_further(folder)
        self._restore()
        west, south, east, north = grid.geobox_of(self.source.full).boundingbox
        self.points = {name: (x, y) for name, (x, y) in self.points.items() if west < x < east and south < y < north}
        if not self.points:  # those of another glacier must not stay in the chart
            self._forget()
        self._mark()
        if self.source.maps is None:
            self.notice.news(
                f"{self.source.name} has no overview yet, or an outdated one. "
                "The map appears as soon as the overview is computed."
            )
            self.making = threading.Thread(target=self._make_overview, args=(self.source,), daemon=True)
            self.making.start()
        else:
            self._draw_all()

    def _draw_all(self) -> None:
        self.session.shown = self.source and self._open_dated(self.source), self.outlines, self._outlines_file
        self._draw()
        self.map.draw_outlines(self.outlines)
        self._pins()
        self._draw_figure()
        try:
            self._offer_scenes()
        except OgiveError as error:  # the images may have moved since the run
            self.session.backdrop = None
            self.map.set_backdrop(None)
            self.map.pointer.value = html.escape(f"No image under the map: {error.problem:.90}")

    def _offer_scenes(self) -> None:
        """Offer the scenes of the run as the image under the map, at first the clearest."""
        assert self.source is not None
        items = _list_scenes(self.session, self.source)
        by_id = {item.id: item for item in items}
        shown = self.scene.value
        chosen = by_id.get(shown.id) if shown is not None else None
        if items and chosen is None:
            pairs = self.open_store("velocity").maps if "velocity" in self.session.stores else None
            chosen = _choose_clearest(items, pairs)
        with self._silently():
            self.scene.options = [(f"image {str(item.datetime or item.id)[:10]}", item) for item in items]
            self.scene.value = chosen
        self._draw_backdrop()

    @show_errors
    def draw_backdrop(self) -> None:
        """Lay the chosen scene under the map."""
        self._draw_backdrop()

    def _draw_backdrop(self) -> None:
        item = self.scene.value
        source = self.source
        self.session.backdrop = None if item is None or source is None else _read_image(item, source)
        self.map.set_backdrop(self.session.backdrop)

    def _read_outlines(self, source: ViewedStore, folder: AnyPath | None) -> None:
        """Read the outlines onto the grid of a store; the map is shown even if they cannot be read."""
        self.outlines, self._outlines_file, geobox = None, None, grid.geobox_of(source.full)
        try:
            path = self._outlines_given or (folder and _results.find_outlines(folder))
            if path:
                frame = read_features(path, f"outlines {str(path)!r}", geobox, error_class=ParameterError).to_crs(
                    str(geobox.crs)
                )
                box = geobox.boundingbox
                self.outlines = frame.cx[box.left : box.right, box.bottom : box.top]
                self._outlines_file = str(Path(path).resolve()) if names_file(path) else path
        except (OgiveError, ValueError) as error:
            self.notice.error("The map has no outlines. " + get_message(error))

    def _restore(self) -> None:
        """Return to the view that the session was opened with, once."""
        wanted = self._wanted
        self._wanted = {}
        if "store" in wanted:
            self._greeted = True
            try:
                with self._silently():
                    _bookmark.restore(self, wanted)
            except ParameterError as error:
                self.notice.error(get_message(error))

    def _mark(self) -> None:
        if self.source is None:
            return
        if self.session.is_outdated:
            self.session.mark("look", "outdated", "This result was computed with earlier settings. Run step 5 again.")
        else:
            self.session.mark("look", "done", "Click on the map for the series of a place.")

    def _on_move(self) -> None:
        """Update the view after the map has moved.

        The first time, chart the point of the report: only now, so that the map comes first.
        """
        self.sharpen()
        self._fit_chart()
        self._tell()
        shown = self.map.layer
        if not self._greeted and self.map.size is not None and shown is not None:
            self._greeted = True
            if not self.points and not self.notice.text and shown.valid.any():
                self.session.point = _results.choose_first_point(self.source and self.source.path, shown)

    @show_errors
    def open_report(self) -> None:
        """Show the report of the run in a new tab."""
        if self.source is not None and (folder := _results.run_of(self.source.path)):
            with reading(folder / _REPORT) as path:
                self.report_link.value = report_link(path)

    def _other_layer(self) -> None:
        with self._silently():  # the limits of a speed do not fit its error
            self.low.value = self.high.value = ""
        self.draw()

    def _other_time(self) -> None:
        with self._silently():
            self.median.value = False
        self.draw()

    @show_errors
    def _on_date(self) -> None:
        """Show the time next to a date that was typed."""
        if self.source is None or not self.date.value.strip():
            return
        day = parse_timestamp(self.date.value, "date")
        with self._silently():
            self.time.value = self.play.value = self.source.order.tolist().index(self.source.nearest(day))
        self._other_time()

    def _within_limits(self, shown: Layer) -> Layer:
        """Return a layer with the ends of its colours as they were typed; an empty field keeps the automatic end."""
        self.low.disabled = self.high.disabled = shown.name == "flag"
        limits = parse_limit(self.low, shown.norm.vmin), parse_limit(self.high, shown.norm.vmax)
        scale = "log" if isinstance(shown.norm, LogNorm) else "linear"
        norm = style.speed_norm(shown.values, scale, limits)
        colours = {"scale": scale, "limits": limits} if shown.name == self.layer.value else {}
        self.session.drawing = {**colours, "arrows": self.arrows.value, "outlines": self.outlines}
        return replace(shown, norm=norm)

    def _make_overview(self, source: ViewedStore) -> None:
        """Make the overview, then draw the map. Not `show_errors`, which would clear the notice too soon."""
        try:
            source.make_overview()
            if source is self.source:
                self.notice.clear()
                self._draw_all()
        except Exception as error:  # a thread must never end in silence
            self.session.message = text = complaint(error, "Look._make_overview")
            self.notice.error(text)

    @show_errors
    def draw(self) -> None:
        """Draw the map, and the figure if it shows this date."""
        self._draw()

    def _draw(self) -> None:
        source = self.source
        self._tell()
        if source is None or source.maps is None:
            return
        text = maps.time_text(source.full, self.when)
        waiting = False
        if (further := self.further) is not None:
            shown: Layer = further.make_layer(self.layer.value)
            text = further.title
        elif self.minus.value != _NONE:
            shown = self._difference(source, self.open_store(self.minus.value))
            text = f"{source.name} minus {self.minus.value}, {text}"
        elif self.when is None and source.median_is_quick(self.layer.value):
            shown = source.median(self.layer.value)
            if shown.name == "speed":
                shown = replace(shown, norm=style.speed_norm(shown.values, self.scale.value, None, shown.errors))
        else:
            when = int(source.order[self.time.value])
            waiting = self.when is None
            shown = layer(source.maps, self.layer.value, when=when, scale=self.scale.value)
            text = maps.time_text(source.full, when)
            if waiting:
                text += ", while the median is being computed …"
        with self._silently():
            self.date.value = "" if self.when is None else str(source.dates[self.when])[:10]
        keep_view = self._drawn is source and isinstance(self.map.layer, FurtherLayer) | (further is not None)
        self.map.show(self._within_limits(shown), text, arrows=self.arrows.value, keep_view=keep_view)
        self._drawn = source
        self._draw_traces()
        if waiting:
            self.reading = self._reader.submit(self._show_median, source, shown.name)
            return
        self.sharpen()
        self.draw_words()
        if self.what.value == "flow line":
            self._draw_figure()

    @show_errors
    def _show_median(self, source: ViewedStore, name: str) -> None:
        source.median(name)
        if source is self.source and self.when is None:
            self._draw()

    def sharpen(self) -> None:
        """Show what is in view in full, if it can be read in a second; that is done in the background."""
        source = self.source
        self._turn = self._turn + 1
        if self.session.further:
            self.reading = self._reader.submit(self._show_further_part, self.session.further[0], self._turn)
            return
        part = source.part(*self.map.view) if source is not None and self.minus.value == _NONE else None
        if part is None:
            self.map.sharpen(None)
        else:
            self.reading = self._reader.submit(self._show_part, part, self.when, self._turn)

    @show_errors
    def _show_part(self, part: xr.Dataset, when: int | None, turn: int) -> None:
        whole = self.map.layer
        if turn != self._turn or whole is None:
            return  # the user has moved on
        scale = "log" if isinstance(whole.norm, LogNorm) else "linear"
        limits = (float(whole.norm.vmin or 0.0), float(whole.norm.vmax or 1.0))
        shown = layer(part, whole.name, when=when, scale=scale, limits=limits)
        if turn == self._turn:
            self.map.sharpen(shown)

    def _show_further_part(self, further: FurtherMap, turn: int) -> None:
        try:
            if turn == self._turn and isinstance(whole := self.map.layer, FurtherLayer):
                shown = further.make_part(whole, *self.map.view)
                if turn == self._turn:
                    self.map.sharpen(shown)
        except Exception as error:  # a thread must never end in silence
            self.notice.error(complaint(error, "Look._show_further_part"))

    def _difference(self, first: ViewedStore, second: ViewedStore) -> Any:
        """Return the speed of one store less that of the other, at the dates next to each other."""
        other = None if self.when is None else second.nearest(first.dates[self.when])
        speed = map_at(first.coarse(), ["v"], when=self.when)
        with suppress_log():  # a difference shows no errors
            return difference(speed, regrid(second.coarse(), first.coarse(), when=other))


# --- backdrop ---------------------------------------------------------------------------------------------------------
# The satellite image under the velocities of a run.


def _list_scenes(session: Session, source: ViewedStore) -> list[pystac.Item]:
    """List the scenes of the run that made a store. An archive on the network is not searched for them."""
    folder = _results.run_of(source.path)
    if folder is None:
        return []
    if session.items is not None and session.results == str(folder):
        return [item for item in session.items if item.id in session.chosen]
    config = _results.config_in(folder)
    return list(find(config)) if os.access(config.search.source, os.F_OK) else []


def _choose_clearest(items: Sequence[pystac.Item], pairs: xr.Dataset | None) -> pystac.Item:
    """Choose the scene whose pairs have most vectors; without pairs, the one with least cloud."""
    if pairs is None or "image_id1" not in pairs.variables:
        return min(items, key=lambda item: float(np.nan_to_num(cloud_cover(item) or 0.0)))
    valid = np.tile(pairs["vx"].notnull().mean(("y", "x")).values, 2)
    names = np.concatenate([pairs[f"image_id{k}"].values for k in (1, 2)])
    scores = pd.Series(valid).groupby(names).mean()
    return max(items, key=lambda item: float(scores.get(item.id, 0.0)))


def _read_image(item: pystac.Item, source: ViewedStore) -> xr.DataArray:
    """Read a scene (y, x) over the grid of a store, as finely as a screen shows it."""
    cells = grid.geobox_of(source.full)
    folder = _results.run_of(source.path)
    # Never a whole number of pixels in a cell: a grid that almost coincides with a scene's is refused.
    factor = min(_MAX_BACKDROP_PIXELS / max(cells.shape), _BACKDROP_PIXELS_PER_CELL - 1.5)
    rows, columns = (max(2, int(factor * n)) for n in cells.shape.yx)
    box = GeoBox.from_bbox(cells.boundingbox, shape=(rows, columns), tight=True)
    box = GeoBox.from_bbox(cells.boundingbox, resolution=abs(box.resolution.x), tight=True)
    options = {} if folder is None else _results.config_in(folder).cube.model_dump(include={"band", "sign"})
    cube = open_cube([item], grid=box, loader=with_overviews("odc"), cloud_mask=False, **options)
    image = cube["image"].isel(time=0).compute()
    return image.mean("band") if "band" in image.dims else image

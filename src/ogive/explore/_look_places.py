"""The places of the step *Look*: their pins, their charts, and stakes."""

import html
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from matplotlib.figure import Figure
from odc.geo import geom
from odc.geo.geobox import GeoBox

from .. import flags, validate
from ..core import grid, ground
from ..core._storage.paths import AnyPath, reading
from ..core._velocity.median_map import locate
from ..cube.places import read_point
from ..errors import OgiveError, ParameterError, get_message
from ..products.flowline import flowline
from ..run.script import View, name_dated_store
from ..scenes.aoi import read_vector
from ..validate._why import why
from ..view import ice_profile, maps, plot_discharge, plot_fronts, plot_rift, style
from ..view._quantities import QUANTITIES
from ..view.series import pair_network, plot_series, speed_profile
from ..view.spacetime import hovmoller
from . import _bookmark
from ._further import DISCHARGE, GATES, FurtherMap, find_layers
from ._look_controls import FIGURES, VELOCITY, Controls
from ._session import Session
from ._source import ViewedStore, open_source
from ._traces import POSITIONS, RIFTS, Traces
from ._widgets.notice import complaint, show_errors

HERE = "here"
"""The name of the place clicked last; kept ones are A, B, C."""
_TABLES = {"discharge": (DISCHARGE, plot_discharge), "front": (POSITIONS, plot_fronts), "rift": (RIFTS, plot_rift)}
"""Charts that need no place: the file in the folder of a run, and what draws it."""


def _format_degrees(x: float, y: float, geobox: GeoBox) -> str:
    """Return longitude and latitude in brackets, to about 10 m; pictures without a georeference have none."""
    if ground.is_picture_grid(geobox):
        return ""
    lon, lat = geom.point(x, y, geobox.crs).to_crs("EPSG:4326").coords[0]
    return f" ({abs(lon):.4f}° {'W' if lon < 0 else 'E'}, {abs(lat):.4f}° {'S' if lat < 0 else 'N'})"


class Places(Controls):
    """The part of *Look* that answers a click on the map."""

    def __init__(self, session: Session, moved: Callable[[], None]) -> None:
        super().__init__(session, moved)
        self.sources: dict[str, ViewedStore] = {}
        self.source: ViewedStore | None = None
        self.points: dict[str, tuple[float, float]] = {}
        self.line: pd.DataFrame | None = None
        self.stakes: pd.DataFrame | None = None
        self._folder: AnyPath | None = None
        self._further: dict[str, FurtherMap] = {}
        self._traces = Traces(None, None)

    def _offer_further(self, folder: AnyPath | None) -> None:
        """Offer the further maps and charts that the folder of a run holds; what is chosen stays if it can."""
        self._folder, self._further, variables = folder, {}, find_layers(folder)
        self._traces = Traces(folder, self.source and grid.geobox_of(self.source.full).crs)
        tables = [name for name, (file, _) in _TABLES.items() if folder is not None and (folder / file).is_file()]
        bed = ["bed"] if "thickness" in variables else []
        figures = (*FIGURES, *bed, *tables)
        quantity = self.quantity.value
        figure = self.what.value
        with self._silently():
            self.quantity.options = [VELOCITY, *((QUANTITIES[name].name.lower(), name) for name in variables)]
            self.quantity.value = quantity if quantity in variables else VELOCITY[1]
            self.what.options, self.what.value = figures, figure if figure in figures else FIGURES[0]
        self._show_quantities(bool(variables))

    def open_further(self, variable: str) -> FurtherMap:
        """Return a further map of the run, which is opened only once."""
        assert self.source is not None
        assert self._folder is not None
        if variable not in self._further:
            self._further[variable] = FurtherMap(self._folder, variable, grid.geobox_of(self.source.full).crs)
        return self._further[variable]

    @property
    def further(self) -> FurtherMap | None:
        """The map that is shown in place of the velocity, if any.

        A store that cannot be opened is reported and given up.
        """
        try:
            if self.quantity.value == VELOCITY[1]:
                return None
            return self.open_further(self.quantity.value).select(self._day)
        except OgiveError as error:
            self.notice.error(complaint(error, "Look.further"))
            with self._silently():
                self.quantity.value = VELOCITY[1]
            return None

    def _has_dates(self) -> bool:
        try:
            return bool(self.open_further(self.quantity.value).dates.size > 1)
        except OgiveError:  # `further` reports it
            return False

    @property
    def _day(self) -> np.datetime64 | None:
        """The date of the map; None for all."""
        return None if self.when is None or self.source is None else np.datetime64(self.source.dates[self.when])

    def _draw_traces(self) -> None:
        """Draw fronts and rifts over every map, and the mapped outlines over the ice cover."""
        try:
            day = None if self.time.disabled else self._day
            self.map.draw_traces(self._traces.select(day, outlines=self.quantity.value == "ice"))
        except OgiveError as error:
            self.notice.error("The map lacks lines. " + get_message(error))

    def open_store(self, name: str) -> ViewedStore:
        """Return a store of the session, which is opened only once."""
        if name not in self.sources:
            self.sources[name] = open_source(name, self.session.stores[name])
        return self.sources[name]

    @property
    def when(self) -> int | None:
        """Position in time of the map; None: median."""
        return None if self.median.value or self.source is None else int(self.source.order[self.time.value])

    @property
    def last(self) -> tuple[str, tuple[float, float]]:
        """Name and coordinates of the place clicked last; there must be one."""
        return next(reversed(self.points.items()))

    def _tell(self) -> None:
        """Note in the session what is looked at, for those who take it away."""
        if self.source is not None:
            traced = self.last[1] if self.line is not None else None
            name = self.source.name
            further = self.further
            self.session.further = further and (further, self.layer.value)
            layer = "speed" if further else self.layer.value
            self.session.view = View(name, layer, self.when, dict(self.points), traced)
            self.session.bookmark = _bookmark.fields_of(self)

    @show_errors
    def place(self) -> None:
        """Follow a change of the session's point: select a stake next to it, or the place itself."""
        point = self.session.point
        if self.source is None or point is None:
            return
        name, point = self._stake_near(point)
        locate(self.source.full, {name: point})
        self.points = {**{n: p for n, p in self.points.items() if n != HERE or n == name}, name: point}
        self.line = None
        self._pins()
        self.draw_words()
        self._draw_figure()

    def _stake_near(self, point: tuple[float, float]) -> tuple[str, tuple[float, float]]:
        """Return the stake within a hundredth of the map, or the place itself."""
        if self.stakes is None or self.source is None:
            return HERE, point
        box = grid.geobox_of(self.source.full).boundingbox
        away = ((self.stakes["x"] - point[0]) ** 2 + (self.stakes["y"] - point[1]) ** 2) ** 0.5
        if not (away < 0.015 * (box.right - box.left)).any():
            return HERE, point
        row = self.stakes.iloc[int(away.to_numpy().argmin())]
        return str(row["name"]), (float(row["x"]), float(row["y"]))

    @show_errors
    def on_type(self) -> None:
        """Go to the coordinates that were typed."""
        parts = self.at.value.replace(";", ",").split(",")
        try:
            x, y = (float(part) for part in parts)
        except ValueError:
            fix = "type longitude, latitude or x, y in “Place”"
            raise ParameterError("place", rule="must be two numbers", value=self.at.value, fix=fix) from None
        if self.source is not None:
            x, y = read_point(x, y, grid.geobox_of(self.source.full))
        if not self.points or [round(c) for c in self.last[1]] != [round(x), round(y)]:
            self.session.point = (x, y)

    @show_errors
    def keep_point(self) -> None:
        """Give the last place a letter and keep it beside the next ones."""
        if HERE in self.points:
            letter = next(c for c in "ABCDEFGHIJKLMNOPQRSTUVWXYZ" if c not in self.points)
            self.points[letter] = self.points.pop(HERE)
            self._pins()
            self._draw_figure()

    @show_errors
    def forget_points(self) -> None:
        """Start anew."""
        self._forget()

    def _forget(self) -> None:
        self.points = {}
        self.session.point = None  # else the next click on the same place would be no change
        self.line = None
        self.figure = None
        self.picture.clear()
        self.words.value = ""
        self._pins()
        self.map.draw_line(None)
        self._tell()

    def _pins(self) -> None:
        with self._silently():
            self.at.value = "{:.0f}, {:.0f}".format(*self.last[1]) if self.points else ""
        colours = (style.LINES[k % len(style.LINES)] for k in range(len(self.points)))
        pins = {n: (p, c, "" if n == HERE else n[:1]) for (n, p), c in zip(self.points.items(), colours)}
        if self.stakes is not None:
            rows = self.stakes.drop_duplicates("name")
            places = zip(rows["name"], rows["x"], rows["y"])
            pins = {str(n): ((float(x), float(y)), "#333333", "") for n, x, y in places} | pins
        self.map.draw_pins(pins)

    def draw_words(self) -> None:
        """Show why there is no value at the last place, or how good the value is."""
        if not self.points or self.source is None:
            return
        name, (x, y) = self.last
        words = self.further.describe(x, y) if self.further else self._why(self.source.full, x, y)
        dated = self._open_dated(self.source)
        if not self.further and dated is not self.source and dated.dates.size == 1:
            words += " The chart shows the pair's own vector; the map also averages over neighbouring cells."
        degrees = _format_degrees(x, y, grid.geobox_of(self.source.full))
        text = f"<b>{html.escape(name)}{degrees}:</b> {html.escape(words)}"
        self.words.value = f'<div style="line-height:1.4">{text}</div>'

    def _why(self, data: xr.Dataset, x: float, y: float) -> str:
        time = data["time"].values[self.when] if self.when is not None and "time" in data.dims else None
        behind = self._velocity()
        try:
            return why(data, x, y, time=time, velocity=behind)
        except OgiveError:  # a series that others made says less
            if "flag" not in data:
                return ""
            (row,), (column,) = locate(data, {"": (x, y)})
            counts = flags.tally(data["flag"].isel(y=row, x=column).values)
            return ", ".join(f"{n} {text}" for text, n in counts.items()) or "every value is valid"

    def _velocity(self) -> xr.Dataset | None:
        """Return the pairs behind a series, if they can be looked at and are wanted."""
        wanted = self.pairs.value and "velocity" in self.session.stores
        if self.source is None or "time" not in self._open_dated(self.source).full.dims or not wanted:
            return None
        behind = self.open_store("velocity").full
        return behind if "mid_date" in behind.dims else None

    @show_errors
    def draw_figure(self) -> None:
        """Draw what is wanted beside the map."""
        self._draw_figure()

    def _draw_figure(self) -> None:
        if self.source is None or not (self.points or self.what.value in _TABLES):
            return
        drawing = {
            "series": self._series,
            "flow line": self._profile,
            "through time": self._hovmoller,
            "pairs": self._network,
            "bed": self._ice_profile,
            **dict.fromkeys(_TABLES, self._chart_table),
        }[self.what.value]
        for control, kinds in (
            (self.beside, ("series",)),
            (self.anomaly, ("through time",)),
            (self.pairs, ("series", "pairs")),
            (self.upload, ("series",)),
        ):
            control.layout.display = None if self.what.value in kinds else "none"
        self.figure = drawing(self.source)
        self.map.draw_line(None if self.line is None else self.line[["x", "y"]].to_numpy())
        if self.what.value == "discharge" and self._folder is not None and (self._folder / GATES).is_file():
            with reading(self._folder / GATES) as path:
                gates = read_vector(path, GATES).to_crs(str(grid.geobox_of(self.source.full).crs))
            self.map.draw_shapes(list(gates.geometry))
        self.picture.fill(self.figure)
        self._tell()

    def _open_dated(self, source: ViewedStore) -> ViewedStore:
        """Open the store that charts through time show."""
        return self.open_store(name_dated_store(source.name, self.session.stores))

    def _series(self, source: ViewedStore) -> Figure:
        self.line = None
        sources = {name: self.open_store(name).full for name in (self._open_dated(source).name, *self.beside.value)}
        stakes = None if self.stakes is None else self.stakes[self.stakes["name"].isin(list(self.points))]
        together = len(self.points) > 1
        return plot_series(sources, self.points, pairs=self._velocity(), stakes=stakes, together=together)

    def _trace_flowline(self, source: ViewedStore) -> pd.DataFrame:
        """Return the flow line through the last place, in the median of all dates."""
        if source.maps is None:
            raise ParameterError("flow line", rule="needs the overview", fix="wait until it is made")
        if self.line is None:
            self.line = flowline(source.median_flow, *self.last[1])
        return self.line

    def _profile(self, source: ViewedStore) -> Figure:
        line = self._trace_flowline(source)[["x", "y"]].to_numpy()
        velocity = source.median_flow if self.when is None else source.coarse()
        title = f"Along the flow line, {maps.time_text(source.full, self.when)}"
        return speed_profile(velocity, line, when=self.when, title=title)

    def _ice_profile(self, source: ViewedStore) -> Figure:
        line = self._trace_flowline(source)
        thickness = self.open_further("thickness").dataset
        return ice_profile(source.median_flow, thickness, line, title="Along the flow line, median speed")

    def _chart_table(self, _: ViewedStore) -> Figure:
        assert self._folder is not None
        file, plot = _TABLES[self.what.value]
        with reading(self._folder / file) as path:
            return plot(path)

    def _hovmoller(self, source: ViewedStore) -> Figure:
        line = self._trace_flowline(source)
        return hovmoller(self._open_dated(source).coarse(), line, anomaly=self.anomaly.value, scale=self.scale.value)

    def _network(self, source: ViewedStore) -> Figure:
        """Return the pairs that are valid at the last place."""
        dated = self._open_dated(source).full
        pairs = dated if "mid_date" in dated.dims else self._velocity()
        if pairs is None:
            raise ParameterError("pairs", rule="are not shown", fix="open a run, and tick “show pairs”")
        place = grid.points_on(dict([self.last]), grid.geobox_of(source.full), grid.geobox_of(pairs))
        (row,), (column,) = locate(pairs, place)
        valid = pairs["vx"].isel(y=row, x=column).notnull().values
        return pair_network(pairs.isel(mid_date=valid)[["acquisition_date_img1", "acquisition_date_img2"]])

    @show_errors
    def on_upload(self) -> None:
        """Load a table of stakes that was uploaded."""
        if self.upload.value:
            with tempfile.TemporaryDirectory() as folder:
                path = Path(folder) / "stakes.csv"
                path.write_bytes(bytes(self.upload.value[-1]["content"]))
                self._take_stakes(path)
            self._draw_figure()

    def _take_stakes(self, table: Any) -> None:
        assert self.source is not None
        self.stakes = validate.read_stakes(table, str(grid.geobox_of(self.source.full).crs))
        self._pins()

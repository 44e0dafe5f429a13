"""The page *Mosaic*. One thread reads and draws; it skips views that the user has left already."""

import html
import math
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import ipywidgets
import numpy as np
import xarray as xr
from matplotlib.colors import Normalize
from matplotlib.figure import Figure
from numpy.typing import NDArray

from ... import flags
from ...core import grid
from ...core._affine import apply_affine
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._runtime.words import format_count
from ...core._storage import storage_of
from ...core._storage._ledger import COMPLETE, STATUS
from ...core._velocity.median_map import locate
from ...errors import ParameterError
from ...products._levels import LEVEL, LevelCells, Pyramid
from ...products.regional.layout import MARGIN_M, Quality, describe_months
from ...view import style
from ...view._mosaic import describe_cells, find_remarks, plot_years
from .._bookmark import parse_finite
from .._session import Session
from .._widgets.areas import Picture
from .._widgets.forms import button, parse_limit
from .._widgets.grid_map import HEIGHT, WIDTH
from .._widgets.notice import Notice, complaint, show_errors
from .._widgets.page import columns, height, line, set_aria_label
from ._glaciers import TABLE, Glaciers
from ._map import NEEDED, PyramidMap, make_layer, values_of

_MIN_CELL_PIXELS = 1.5
"""A level with smaller cells on the screen is not read."""
_MAX_WINDOW_CELLS = 1536
"""The most cells along a side of a window, whatever size the browser reports."""
_TOP_PIXELS = 4
_GLACIER_SHARE = 0.85
"""The share of the map's width or height that a glacier fills after zooming to it."""
_MIN_VIEW_CELLS = 20
_BOOKMARKED = ("year", "layer", "scale", "low", "high", "arrows")

_GAPS = {
    flags.OUTSIDE: "no scene covers it",
    flags.GAP: "no pair in this year",
    flags.TOO_FEW_PAIRS: "too few pairs have a match here",
    flags.TOO_NARROW: "the ice is too narrow to measure",
}
"""Flags that mean something more specific in a mosaic."""
_REMARKS = {
    Quality.INCOMPLETE: "Incomplete: a unit that covers this cell has failed, or a scene cannot be read.",
    Quality.NO_STABLE_GROUND: "Most pairs had no stable ground in their unit, so the error is larger.",
    Quality.MARGIN: f"Within {MARGIN_M:g} m of the edge of the ice, where speeds are less certain.",
    Quality.RIM: "Outside the outlines.",
    Quality.MAYBE_STUCK: "Long pairs show no motion, but may have matched bumps that stay in place.",
    Quality.CONTRADICTED: "The shortest pairs show a very different velocity. The error covers both.",
}


class Mosaic:
    """Look at the mosaic of a region. Nothing is written, and only the blocks in view are read.

    Parameters
    ----------
    session : Session
    path : str
        Path or URL of the mosaic.
    output : str
        The folder or prefix that may hold the table by glacier.

    Attributes
    ----------
    widget : ipywidgets.Widget
    window : Window or None
        The cells on the map.
    cell : xr.Dataset or None
        The years of the clicked cell.
    glaciers : Glaciers or None
    figure : Figure or None
    """

    title = "Mosaic"

    def __init__(self, session: Session, path: str, output: str) -> None:
        self.session = session
        self.notice = Notice()
        self.pyramid = Pyramid(path)
        self.window: LevelCells | None = None
        self.cell: xr.Dataset | None = None
        self.glaciers: Glaciers | None = None
        self.figure: Figure | None = None
        self._reader = ThreadPoolExecutor(max_workers=1)
        self._turn = 0
        self._cell_size = abs(self.pyramid.grids[0].affine.a)
        self._fields = dict(session.bookmark)
        self._top = self.pyramid.window(self.pyramid.grids[0].boundingbox, len(self.pyramid.grids) - 1)
        self.map = PyramidMap(self.click, self.redraw)
        self._make_widgets()
        top = self._read(self._top, "speed")
        layer = make_layer(top, "speed", self._when, self._norm(top, "speed"), pixels=_TOP_PIXELS)
        self.map.start(layer, self._cell_size)
        self.map.show_window(layer, None, self._title(top), arrows=False)
        self._restore()
        for name in _BOOKMARKED:
            getattr(self, name).observe(self._on_change, "value")
        self.glacier.observe(lambda _: self.go_to(self.glacier.value), "value")
        hint = "Zoom in for finer cells; click for the years of a cell."
        if not self.pyramid.is_complete:
            hint = f"The run has not finished this mosaic: parts may be missing or outdated. {hint}"
        session.mark("mosaic", "open", hint)
        # The table of a large region takes seconds, for which the map must not wait.
        loader = ThreadPoolExecutor(max_workers=1)
        self._loading: Future[None] = loader.submit(self._report, self._load_table, output)
        loader.shutdown(wait=False)

    def _make_widgets(self) -> None:
        years = [str(year) for year in self.pyramid.years]
        self.year = ipywidgets.Dropdown(options=years, value=years[-1], description="Year", layout={"width": "120px"})
        self.layer = ipywidgets.ToggleButtons(options=list(NEEDED), style={"button_width": "auto"})
        self.scale = ipywidgets.Dropdown(options=style.SCALES, description="Colours", layout={"width": "150px"})
        self.low, self.high = (
            set_aria_label(
                ipywidgets.Text(description=word, continuous_update=False, layout={"width": wide}), f"Colours {word}"
            )
            for word, wide in (("from", "106px"), ("to", "90px"))
        )
        self.arrows = ipywidgets.Checkbox(True, description="arrows", indent=False, layout={"width": "80px"})
        self.glacier = ipywidgets.Text(
            description="Glacier",
            placeholder="type an id and press enter",
            continuous_update=False,
            layout={"flex": "1 1 170px", "width": "auto"},
        )
        self.whole = button("Whole range", "mosaic-whole", self.show_range)
        self.words = ipywidgets.HTML().add_class("ogive-mosaic-words")
        self.rows = ipywidgets.HTML(layout={"max_height": height(400), "overflow": "auto"}).add_class(
            "ogive-mosaic-rows"
        )
        self.picture = Picture("mosaic-picture", "260px", "Speed of the clicked cell by year")
        left = [line(self.year, self.layer, self.arrows), line(self.scale, self.low, self.high)]
        right = [line(self.glacier, self.whole), self.words, self.picture.widget, self.rows]
        self.widget = ipywidgets.VBox([self.notice.widget, columns([*left, self.map.widget], right, (620, 340))])
        self.widget.add_class("ogive-look")

    def wait(self) -> None:
        """Return when the table is loaded and all that was asked for is drawn."""
        self._loading.result()
        for _ in range(2):  # going to a glacier asks for another window
            self._reader.submit(lambda: None).result()

    def redraw(self) -> None:
        """Draw the part in view, in the background."""
        self._turn += 1
        self._reader.submit(self._report, self._draw, self._turn)

    def click(self, x: float, y: float) -> None:
        """Show the cell and the glacier at a place of the grid, in the background."""
        self.notice.clear()
        self._reader.submit(self._report, self._show_place, x, y, self.window.level if self.window else self._top.level)

    def go_to(self, text: str) -> None:
        """Zoom to the glacier with this id, in the background."""
        self.notice.clear()
        if text.strip():
            self._reader.submit(self._report, self._go_to, text.strip())

    @show_errors
    def show_range(self) -> None:
        """Zoom out to the whole range."""
        self.glacier.value = ""
        self._zoom_to(self.pyramid.grids[0].boundingbox, 1.0)

    def _report(self, function: Callable[..., None], *arguments: Any) -> None:
        """Call a function and show its error. Unlike `show_errors`, leave an earlier message in place."""
        try:
            function(*arguments)
        except Exception as error:  # a thread must never end in silence
            self.session.message = text = complaint(error, f"Mosaic.{function.__name__}")
            self.notice.error(text)

    def _on_change(self, change: Any) -> None:
        self.notice.clear()
        if change["owner"] is self.layer:  # the limits of a speed do not fit its error
            self.low.value = self.high.value = ""
        self.redraw()

    def _load_table(self, output: str) -> None:
        with suppress(FileNotFoundError):
            self.glaciers = Glaciers(storage_of(output).get(TABLE), str(self.pyramid.grids[0].crs))
        if self.glaciers is None:
            self.glacier.disabled, self.glacier.placeholder = True, f"there is no {TABLE}"
        if self.map.size is not None or "map" in self._fields:
            self.redraw()
        self._reader.submit(self._report, self._show_glacier_of_cell)

    @property
    def _when(self) -> int:
        return int(self.year.index)

    def _read(self, window: LevelCells, name: str) -> xr.Dataset:
        return self.pyramid.read(window, (*NEEDED[name], "flag", "quality"))

    def _norm(self, cells: xr.Dataset, name: str) -> Normalize:
        """Choose the colours from all years of a window, so that years can be compared; typed limits win."""
        values = values_of(cells, name)
        if name == "speed":
            norm = style.speed_norm(values, self.scale.value, None, cells["v_error"].values)
        else:
            norm = style.plain_norm(values)
        limits = parse_limit(self.low, norm.vmin), parse_limit(self.high, norm.vmax)
        return style.speed_norm(values, "linear" if type(norm) is Normalize else "log", limits)

    def _title(self, cells: xr.Dataset) -> str:
        # The description of a coarser level has its own size.
        size = "" if cells.attrs.get(LEVEL) else f"cells of {style.length_text(self._cell_size)}"
        return ", ".join(filter(None, (self.year.value, size, describe_cells(cells))))

    def _draw(self, turn: int) -> None:
        if turn != self._turn:
            return
        (south, west, north, east) = self.map.view
        pixel_size = 2.0**-self.map.leaflet.zoom
        finest = max(0, math.ceil(math.log2(_MIN_CELL_PIXELS * pixel_size / self._cell_size)))
        window = self.pyramid.fit((west, south, east, north), _MAX_WINDOW_CELLS, finest)
        name = self.layer.value
        when = self._when
        is_seen = bool(window.rows and window.columns)
        top = self._read(self._top, name)
        cells = self._read(window, name) if is_seen else top
        if turn != self._turn:
            return
        norm = self._norm(cells, name)
        # Marks are drawn in pixels of the screen.
        pixels = max(1, round(self._cell_size * 2**window.level / pixel_size))
        part = make_layer(cells, name, when, norm, pixels=pixels) if is_seen else None
        whole = make_layer(top, name, when, norm, pixels=_TOP_PIXELS)
        # Coarse cells mix glaciers that flow in different directions.
        self.map.show_window(whole, part, self._title(cells), arrows=self.arrows.value and window.level <= 1)
        self.window, self.scale.disabled = window, name != "speed"
        if self.glaciers is not None:
            self.map.draw_edges(self.glaciers.in_view((west, south, east, north), pixel_size))
        self._describe()

    def _show_place(self, x: float, y: float, level: int) -> None:
        self.cell = read_cell(self.pyramid, x, y, level)
        self.map.draw_pins({"here": (self._place, style.LINES[1], "")})
        self._describe()
        self._show_glacier_of_cell()
        self.figure = plot_years(self.cell) if self.cell["v"].notnull().any() else None
        if self.figure is None:
            self.picture.clear()
        else:
            self.picture.show(self.figure, tight=False)

    @property
    def _place(self) -> tuple[float, float]:
        assert self.cell is not None
        return float(self.cell["x"]), float(self.cell["y"])

    def _describe(self) -> None:
        """Put the clicked cell into words, and the view into the address."""
        (y, x) = self.map.leaflet.center
        zoom = self.map.leaflet.zoom
        fields = {name: str(getattr(self, name).value) for name in _BOOKMARKED} | {"map": f"{x:.9g} {y:.9g} {zoom:g}"}
        if self.cell is not None:
            place = "{:.0f}, {:.0f}".format(*self._place)
            self.words.value = f"<b>Cell at {place}</b><br>{html.escape(describe_cell(self.cell, self._when))}"
            fields["place"] = "{:.9g} {:.9g}".format(*self._place)
        self.session.bookmark = fields

    def _show_glacier_of_cell(self) -> None:
        if self.glaciers is not None and self.cell is not None:
            self._show_glacier(self.glaciers, self.glaciers.at(*self._place))

    def _show_glacier(self, glaciers: Glaciers, glacier: str | None) -> None:
        self.rows.value = "" if glacier is None else glaciers.tabulate(glacier)
        self.map.draw_shapes([] if glacier is None else [glaciers.outlines[glacier]])

    def _go_to(self, text: str) -> None:
        self._loading.result()
        if self.glaciers is None:
            raise ParameterError("glacier", rule=f"needs {TABLE} beside the mosaic", value=text, fix="finish the run")
        glacier = self.glaciers.find(text)
        self.cell = None
        self.figure = None
        self.words.value = ""
        self.picture.clear()
        self.map.draw_pins({})
        self._show_glacier(self.glaciers, glacier)
        self._zoom_to(self.glaciers.outlines[glacier].bounds, _GLACIER_SHARE)

    def _zoom_to(self, bounds: Any, share: float) -> None:
        (west, south, east, north) = bounds
        (wide, tall) = self.map.size or (WIDTH, HEIGHT)
        pixel_size = max((east - west) / wide, (north - south) / tall, _MIN_VIEW_CELLS * self._cell_size / tall) / share
        self.map.move((west + east) / 2, (south + north) / 2, math.floor(-8 * math.log2(pixel_size)) / 8)
        self.redraw()

    @show_errors
    def _restore(self) -> None:
        """Return to the view of an address."""
        with wrap_parse_errors("address", ParameterError):
            for name in filter(self._fields.__contains__, _BOOKMARKED):
                control = getattr(self, name)
                text = self._fields[name]
                if text not in getattr(control, "options", (text,)):
                    rule = f"must be one of {', '.join(control.options)}"
                    raise ParameterError(f"{name} in the address", rule=rule, value=text, fix="choose it below")
                control.value = text == "True" if isinstance(control.value, bool) else text
            if "map" in self._fields:
                x, y, zoom = map(parse_finite, self._fields["map"].split())
                self.map.move(x, y, zoom)
            if "place" in self._fields:
                x, y = map(parse_finite, self._fields["place"].split())
                self._reader.submit(self._report, self._show_place, x, y, 0)


# --- one cell ---------------------------------------------------------------------------------------------------------
# The cell under a click, and what the mosaic says of it.


def read_cell(pyramid: Pyramid, x: float, y: float, level: int) -> xr.Dataset:
    """Read all years of the cell at a place, at full resolution.

    A cell of a coarse `level` is coloured even if most of it is rock. A click on it takes a mapped cell nearby in it.

    Raises
    ------
    ParameterError
        The place lies outside the grid.
    """
    (row,), (column,) = locate(xr.Dataset(coords=grid.georeference(pyramid.grids[0])), {"here": (x, y)})
    exact = pyramid.read(LevelCells(0, range(row, row + 1), range(column, column + 1)))
    if not level or _find_mapped(exact).size:
        return exact.isel(y=0, x=0)
    row = row >> level
    column = column >> level
    for finer in reversed(range(level)):
        geobox = pyramid.grids[finer]
        rows, columns = (range(2 * k, min(2 * k + 2, n)) for k, n in zip((row, column), geobox.shape, strict=True))
        mapped = _find_mapped(pyramid.read(LevelCells(finer, rows, columns), ("flag", "quality")))
        if not mapped.size:
            return exact.isel(y=0, x=0)
        mapped += (rows.start, columns.start)
        distance = np.hypot(*(mapped + 0.5 - apply_affine(~geobox.affine, x, y)[::-1]).T)
        row, column = mapped[distance.argmin()]
    return pyramid.read(LevelCells(0, range(row, row + 1), range(column, column + 1))).isel(y=0, x=0)


def _find_mapped(cells: xr.Dataset) -> NDArray[np.intp]:
    """Return the rows and columns (cell, 2) that are mapped in any year."""
    remarks = find_remarks(cells, None)
    assert remarks is not None
    return np.argwhere(remarks.mapped)


def describe_cell(cell: xr.Dataset, when: int) -> str:
    """Put one year of a cell into words: value, error and months, or the reason for a gap."""
    at = cell.isel(time=when)
    year, flag, quality, count = (int(at[name]) for name in ("year", "flag", "quality", "count"))
    months = describe_months(int(at["months"]))
    if np.isfinite(speed := float(at["v"])):
        digits = 1 if speed >= 10 and float(at["v_error"]) >= 0.1 else 2
        text = f"{speed:.{digits}f} ± {float(at['v_error']):.{digits}f} {style.SPEED_UNIT} (1σ) from "
        seen = f"Seasonal mean of {months}, not of the year." if quality & Quality.SEASONAL else f"Months: {months}."
        text += "its neighbours." if flag == flags.INTERPOLATED else f"{format_count(count, 'pair')}. {seen}"
    elif flag == flags.NOT_COMPUTED and not quality & Quality.INCOMPLETE:
        is_finished = cell.attrs.get(STATUS) == COMPLETE
        text = "not mapped: beyond the outlines and their rim" + ("." if is_finished else ", or not computed yet.")
    else:
        reason = _GAPS.get(flag) or ", ".join(flags.explain(flag)).replace("_", " ")
        text = f"no value: {reason}."
    return " ".join([f"{year}: {text}", *(words for bit, words in _REMARKS.items() if quality & bit)])

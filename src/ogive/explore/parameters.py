"""Step 4, parameters: every field of the kernel, of the filters and of the series, and one tile to try them on."""

import html
from dataclasses import replace
from typing import Any

import ipywidgets
from shapely.geometry import shape

from .. import filters
from ..catalog.itslive import itslive_cubes
from ..core._runtime.words import format_count
from ..core.grid import geobox_of
from ..errors import OgiveError, PairError, ParameterError
from ..kernels import KERNELS, Custom, Kernel
from ..run._schema.sections import AreasSection, ChangeSection, CorrectSection
from ..run._steps.ice import choose_ice
from ..run._steps.outlines import assume_ice, may_assume_ice
from ..run.config import CubeSection, InvertSection, RunConfig, StableSection, apply_stored_defaults
from ..run.summary import FILTERS
from ..store import open_velocity
from ..track import describe_kernel
from ..track.tile import try_tile
from ..view.jobs import tile_map
from ._session import Session
from ._widgets import areas
from ._widgets.forms import Form, button, label
from ._widgets.notice import Notice, show_errors
from ._widgets.page import columns, fill_column, height, line, set_aria_label
from .scenes import prepare_scenes

READY = "its_live"
"""The choice that matches nothing: velocities that somebody has made."""
OWN = "own function"
_NAMES = {
    "multipass": "cross-correlation, automatic range",
    "ncc": "normalised cross-correlation",
    "speckle": "cross-correlation for radar",
    "orientation": "orientation correlation",
    "phase": "phase correlation",
    "hs_robust": "dense flow, Horn and Schunck",
    "hs_reference": "dense flow, as published in 2023",
    "flow_net": "dense flow, corrected by a network",
    "raft": "RAFT neural network, for comparison",
}
_NOT_FOR_RADAR = ("multipass", "ncc")
_SET_BY_TRACK = ("prior",)
_WHOLE = ("stack", "unreadable", "points", "profile", "background")
"""Fields of the run file that are in no section, and in no other step."""


class Parameters:
    """Choose how pairs are matched and what follows. Sets `session.kernel` and sections of `session.config`.

    Parameters
    ----------
    session : Session
    kernel : Kernel or callable, optional
        A user's own.
    cubes : path or URL, optional
        Table of ready-made cubes, as in `ogive.itslive_cubes`.
    basemap : ipyleaflet layer, optional
    """

    title = "Parameters"

    def __init__(self, session: Session, *, kernel: Any = None, cubes: Any = None, basemap: Any = None) -> None:
        self.session = session
        self.notice = Notice()
        self.own = kernel
        self.cubes = cubes
        config = session.config
        given = {key: value for key, value in config.kernel.items() if key != "name"}
        name = apply_stored_defaults(config).kernel_name()
        self._optical = name if name in _NOT_FOR_RADAR else "multipass"
        options = [(_NAMES.get(key, key), key) for key in sorted(KERNELS, key=lambda key: key != "multipass")]
        if kernel is not None:
            options.append(("a function of your own", OWN))
        options.append(("ITS_LIVE, ready-made", READY))
        self.choice = ipywidgets.Dropdown(options=options, value=OWN if kernel is not None else name)
        set_aria_label(self.choice, "Matching method").add_class("ogive-kernel").layout.margin = "2px 2px 2px 12px"
        self.given = {name: given}
        self.forms = dict[str, Form]()
        self.ready = ipywidgets.Combobox(
            placeholder="path or address of an ITS_LIVE cube", ensure_option=False, layout={"width": "330px"}
        ).add_class("ogive-its-live")
        set_aria_label(self.ready, "ITS_LIVE cube")
        self.find_button = button(
            "Find", "find-its-live", self.find_ready, icon="search", tooltip="cubes over the area"
        )
        self.open_button = button("Open", "open-its-live", self.open_ready, icon="folder-open")
        self.kernel_box = ipywidgets.VBox()
        self.cube = Form(CubeSection, config.cube.model_dump())
        self.stable = Form(StableSection, config.stable.model_dump())
        self.correct = Form(CorrectSection, config.correct.model_dump())
        self.series_on = ipywidgets.Checkbox(config.invert is not None, description="make a time series", indent=False)
        self.series = Form(InvertSection, {} if config.invert is None else config.invert.model_dump())
        self.areas = Form(AreasSection, config.areas.model_dump())
        self.change = Form(ChangeSection, config.change.model_dump())
        others = tuple(RunConfig.model_fields.keys() - set(_WHOLE))
        self.whole = Form(RunConfig, config.model_dump(), others)
        self.given |= config.filters
        self.filter_on = {key: _tick(key, key in config.filters) for key in FILTERS}
        self._accordion = self._build()
        self.trial = Trial(session, self.notice, self.kernel, basemap)
        head = ipywidgets.HBox([label("Matching method"), self.choice], layout={"flex": "0 0 auto"})
        self._accordion.layout.flex = "0 0 auto"
        forms = ipywidgets.VBox([self._accordion], layout={"max_height": height(44), "overflow": "auto"})
        self.widget = columns([head, self.notice.widget, forms], [self.trial.widget], (480, 400))
        self._was_radar = False
        self._follow_sensor()
        self._watch()
        self.on_change()
        if session.pairs is not None:
            self.trial.offer()

    def _build(self) -> ipywidgets.Accordion:
        self._filter_rows = {key: ipywidgets.VBox([box]) for key, box in self.filter_on.items()}
        parts = {
            "Matching": self.kernel_box,
            "Image: band, grid, margin": self.cube.widget,
            "Stable ground, masks and sunlight": ipywidgets.VBox([self.stable.widget, self.correct.widget]),
            "Filters and filling, in this order": ipywidgets.VBox(list(self._filter_rows.values())),
            "Time series": ipywidgets.VBox([self.series_on, self.series.widget]),
            "Areas and change in the report": ipywidgets.VBox([self.areas.widget, self.change.widget]),
            "Stacks, and what the report shows": self.whole.widget,
        }
        accordion = ipywidgets.Accordion(list(parts.values()), selected_index=0)
        for k, text in enumerate(parts):
            accordion.set_title(k, text)
        return accordion.add_class("ogive-parameters")

    def _follow_sensor(self, _: Any = None) -> None:
        """Choose `speckle` for radar scenes in the form and the trial, as a run does."""
        if self.session.chosen and self.session.is_radar != self._was_radar:
            self._was_radar = self.session.is_radar
            if self.choice.value in _NOT_FOR_RADAR:
                self._optical = self.choice.value
            old, new = (self._optical, "speckle") if self._was_radar else ("speckle", self._optical)
            if self.choice.value == old:
                self.given.setdefault(new, self.given.get(old, {}))
                self.choice.value = new

    def _watch(self) -> None:
        self.session.observe(self._follow_sensor, "chosen")
        self.choice.observe(self.on_change, "value")
        for form in (self.cube, self.stable, self.correct, self.series, self.areas, self.change, self.whole):
            form.on_change(self.on_change)
        for box in (*self.filter_on.values(), self.series_on):
            box.observe(self.on_change, "value")

    def form(self, name: str) -> Form:
        """Return the form of a kernel or filter, made when it is first needed: hundreds of controls take a second."""
        if name not in self.forms:
            what = KERNELS[name] if name in KERNELS else getattr(filters, name)
            self.forms[name] = Form(what, self.given.get(name), ("velocity", *_SET_BY_TRACK))
            self.forms[name].on_change(self.on_change)
        return self.forms[name]

    def kernel(self) -> Kernel:
        """Return the kernel with the parameters of the form.

        Raises
        ------
        ParameterError
            A value out of range, or ready-made velocities were chosen.
        """
        if self.choice.value == READY:
            raise ParameterError(
                "kernel", rule="matches nothing: ready-made velocities", fix="choose another “Matching method”"
            )
        if self.choice.value == OWN:
            return self.own if isinstance(self.own, Kernel) else Custom(self.own)
        return KERNELS[self.choice.value](**self.form(self.choice.value).values())

    @show_errors
    def on_change(self, _: Any = None) -> None:
        """Take over every form."""
        try:
            self._take_forms()
        except OgiveError:
            self.session.mark("parameters", "open", "A value was refused. A run would use the last valid parameters.")
            raise
        self.session.mark("parameters", "done", f"Parameters are set: {self.choice.label}.")

    def _take_forms(self) -> None:
        name = self.choice.value
        if name in KERNELS:
            self.kernel_box.children = [self.form(name).widget]
        else:
            text = "Nothing is matched; step 6 shows the velocities." if name == READY else repr(self.own)
            row = [self.ready, self.find_button, self.open_button] if name == READY else []
            self.kernel_box.children = [ipywidgets.HTML(html.escape(text)), line(*row)]
        used = [key for key in FILTERS if self.filter_on[key].value]
        for key, box in self.filter_on.items():
            self._filter_rows[key].children = [box, self.form(key).widget] if key in used else [box]
        self.series.widget.layout.display = "" if self.series_on.value else "none"
        if name != READY:
            kernel = self.kernel()
            self.session.kernel = kernel if name == OWN else None
            written = {"name": name, **self.form(name).get_changes()} if name in KERNELS else describe_kernel(kernel)
            if name == self.session.config.kernel_name() == "multipass" and "step" in self.session.config.kernel:
                written["step"] = kernel.step  # also the default, which the run would otherwise adapt to the ice
            self.session.configure(
                kernel=written,
                cube=self.cube.values(),
                stable=self.stable.values(),
                filters={key: self.form(key).get_changes() for key in used},
                correct=self.correct.values(),
                invert=self.series.values() if self.series_on.value else None,
                areas={k: self.areas.fields[k].default if v is None else v for k, v in self.areas.values().items()},
                change=self.change.values(),
                **{k: self.whole.fields[k].default if v is None else v for k, v in self.whole.values().items()},
            )

    @show_errors
    def find_ready(self) -> None:
        """Offer the cubes of ITS_LIVE over the area, the one that covers most of it first."""
        if self.session.aoi is None:
            raise ParameterError("area", rule="there is none yet", fix="choose a “Glacier or area” in step 1")
        self.notice.news("Looking for cubes of ITS_LIVE …")
        cubes = itslive_cubes(self.session.aoi, table=self.cubes)
        self.ready.options = list(cubes["zarr_url"])
        self.ready.value = cubes["zarr_url"].iloc[0] if len(cubes) else ""
        shares = ", ".join(f"{100 * share:.0f} %" for share in cubes["share"])
        where = f"; of the area they cover {shares}." if shares else " over this area."
        self.notice.news(f"{format_count(len(cubes), 'cube')}{where}")

    @show_errors
    def open_ready(self) -> None:
        """Look at velocities of ITS_LIVE."""
        ds = open_velocity(self.ready.value.strip())
        self.session.look_at("ITS_LIVE", self.ready.value.strip())
        count = ds.sizes.get("mid_date", ds.sizes.get("time", 0))
        self.notice.news(f"ITS_LIVE opened: {count} velocities of {ds.sizes['y']} x {ds.sizes['x']} cells. See Look.")


class Trial:
    """Try the parameters on one tile: click on the map.

    Parameters
    ----------
    session : Session
    notice : Notice
    kernel : callable
        Gives the kernel as it is set now.
    """

    def __init__(self, session: Session, notice: Notice, kernel: Any, basemap: Any = None) -> None:
        self.session = session
        self.notice = notice
        self.kernel = kernel
        self.map = areas.AreaMap("trial-map", "auto", basemap, self.run)
        self.map.follow(session)
        self.pair = areas.choice([("no pairs yet", None)], None).add_class("ogive-trial-pair")
        self.pair.layout.width = "270px"
        self.size = ipywidgets.BoundedIntText(32, min=4, max=128, step=4, layout={"width": "60px"})
        self.picture = areas.Picture("tile", height(0), "Speed, correlation and gaps of the tile")
        self._tried: list[Any] = []
        self._place = (0.0, 0.0)
        self.again = button("Try again", "try-again", lambda: self.run(*self._place))
        self.outdated = line(ipywidgets.HTML('<span class="ogive-outdated">This tile is outdated.</span>'), self.again)
        head = ipywidgets.HTML("<b>Try on one tile</b>: choose a pair and click on the map.")
        row = line(
            set_aria_label(self.pair, "Pair to try"),
            label("width in cells"),
            set_aria_label(self.size, "Cells along the tile"),
        )
        self.widget = ipywidgets.VBox([head, row, self.map, self.outdated, self.picture.widget]).add_class(
            "ogive-column"
        )
        fill_column(self.widget, self.map, self.picture.widget)
        self.pair.observe(self.show_scene, "value")
        session.observe(self.offer, "pairs")
        session.observe(self._mark, "config")
        self.pair.observe(self._mark, "label")
        self.size.observe(self._mark, "value")
        session.observe(self._show_area, "aoi")
        self._show_area()
        self._mark()

    def _show_area(self, _: Any = None) -> None:
        if self.session.aoi is not None:
            self.map.put_area(self.session.aoi, 300)

    def _settings(self) -> list[Any]:
        return [*self.session.settings("cube", "kernel", "stable"), self.pair.label, self.size.value]

    def _mark(self, _: Any = None) -> None:
        outdated = bool(self._tried) and self._tried != self._settings()
        self.outdated.layout.display = "" if outdated else "none"
        (self.picture.widget.add_class if outdated else self.picture.widget.remove_class)("ogive-faded")

    @show_errors
    def offer(self, _: Any = None) -> None:
        """Offer the pairs that there are, the one in the middle of the list first."""
        pairs = self.session.pairs
        self.pair.index = None  # the same position may now hold another pair
        if pairs is None:
            self._tried = []
            self.pair.options = [("no pairs yet", None)]
            self.pair.index = 0
            self.picture.clear()
            self.map.drop("image 1", "tile")
            return
        rows = pairs[["t1", "t2", "date_dt"]].itertuples(index=False, name=None)
        options = [
            (f"{a:%Y-%m-%d} to {b:%Y-%m-%d} ({format_count(format(days, '.0f'), 'day')})", k)
            for k, (a, b, days) in enumerate(rows)
        ]
        self.pair.options = options
        self.pair.value = len(options) // 2

    @show_errors
    def show_scene(self, _: Any = None) -> None:
        """Put image 1 of the pair on the map."""
        area = self.session.aoi
        k = self.pair.value
        if k is None or self.session.pairs is None:
            return
        items = {item.id: item for item in self.session.items}
        item = items[self.session.pairs["id1"].iloc[k]]
        area = shape(item.geometry) if area is None else area
        self.map.put(areas.scene_picture(item, area, "image 1", pixels=800))
        self.map.put_area(area, 300)

    @show_errors
    def run(self, lon: float, lat: float) -> None:
        """Match the tile around a point."""
        if self.session.pairs is None or self.pair.value is None:
            raise PairError("pairs", rule="there are none yet", fix="make them in step 3")
        self.notice.news("Matching one tile … The first time on a machine, compiling takes a minute or two.")
        cube, _ = prepare_scenes(self.session)
        config = self.session.config
        config = assume_ice(config, cube, lambda: None)[0] if may_assume_ice(config) else config
        ice, step = choose_ice(config, cube, self.session.kernel)
        kernel = self.kernel() if step is None else replace(self.kernel(), step=step)
        pair = self.pair.value
        cells = self.size.value
        tile = try_tile(cube, self.session.pairs, kernel, x=lon, y=lat, pair=pair, cells=cells, crs=4326, ice=ice)
        if not self._tried:  # the map is about to lose half its height
            self.map.center = lat, lon
        self.picture.show(tile_map(tile))
        self._tried, self._place = self._settings(), (lon, lat)
        self._mark()
        self.map.put(areas.layer(geobox_of(tile).extent.to_crs("EPSG:4326").geom, areas.AREA, "tile"))
        self.notice.clear()


def _tick(name: str, on: bool) -> ipywidgets.Checkbox:
    box = ipywidgets.Checkbox(on, description=name.replace("_", " "), indent=False)
    return box.add_class(f"ogive-filter-{name.replace('_', '-')}")

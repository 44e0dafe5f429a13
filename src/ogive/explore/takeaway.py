"""The step *Take away*: pictures, maps, tables, and the session itself, as files.

What is written are the results of `view.*` and `export.*`; the session as a run file and as a Python program.
"""

import html
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import ipywidgets
import xarray as xr
from matplotlib.figure import Figure

from .. import areas, export
from ..core._files import replacing, write_file
from ..core._inputs.urls import strip_secrets
from ..core._runtime.words import format_size
from ..core._storage.paths import as_path
from ..errors import ParameterError
from ..run._schema.sections import AreasSection, ChangeSection
from ..run._steps.areas import CHANGE_BANDS
from ..run.runfile import dump
from ..run.script import Regions, View, name_dated_store, script
from ..store import open_velocity
from ..view import maps, style
from ..view._quantity_map import draw_quantity
from ..view.animation import speed_animation
from ..view.layers import layer_map
from ._session import FILES, Session
from ._source import ViewedStore, open_source
from ._widgets.areas import choice, data_url
from ._widgets.forms import button
from ._widgets.notice import Notice, show_errors
from ._widgets.page import columns, file_link, fill_column, line, set_aria_label

_FORMATS = [("tables as CSV", ".csv"), ("tables as GeoPackage", ".gpkg"), ("tables as GeoParquet", ".parquet")]
_CONTENTS = {
    "Map": "The result and date chosen in step 6. The GeoTIFF holds the values, for a GIS.",
    "Time series": "The velocities at the places that you clicked in step 6.",
    "Areas and change": "The areas and periods of step 7, or every glacier of the outlines.",
    "All dates": "The whole result in one file.",
    "Settings": "To repeat this work with ogive run, or in Python.",
}


class TakeAway:
    """Buttons that write a file into a folder and download it; a second copy gets a number unless it may replace.

    Parameters
    ----------
    session : Session
        The store, date, layer and places are taken from its `view`.

    Attributes
    ----------
    widget : ipywidgets.Widget
    title : str
    written : list of Path
        The files, the last one last.
    """

    title = "Take away"

    def __init__(self, session: Session) -> None:
        self.session = session
        self.notice = Notice()
        self.written: list[Path] = []
        self._open: dict[str, ViewedStore] = {}
        self.folder = ipywidgets.Text(FILES, description="Folder", layout={"width": "420px"})
        self.replace = ipywidgets.Checkbox(False, description="replace existing files", indent=False)
        self.said = ipywidgets.HTML()
        self.list = ipywidgets.HTML(layout={"max_height": "60px", "overflow": "auto"})
        self.link = ipywidgets.HTML()
        self.preview = ipywidgets.HTML()
        for name in ("folder", "replace", "said", "list", "link", "preview"):
            getattr(self, name).add_class(f"ogive-take-{name}")
        self.format = set_aria_label(choice(_FORMATS, ".csv"), "Format of the tables of areas")
        self.format.layout.width = "210px"
        self.buttons: dict[str, ipywidgets.Button] = {}
        kinds: dict[str, list[tuple[str, str, Callable[[Path], Any]]]] = {
            "Map": [
                ("map.png", "map as a picture", self._map),
                ("through-time.gif", "animation (GIF)", self._gif),
                ("map.tif", "map as a GeoTIFF (COG)", self._geotiff),
            ],
            "Time series": [
                ("places.csv", "table (CSV)", self._points),
                ("places.parquet", "table (Parquet)", self._points),
            ],
            "Areas and change": [
                ("areas.csv", "means of the chosen areas", self._write_areas),
                ("glaciers.csv", "means of all glaciers", self._glaciers),
                ("areas-change.csv", "change of the chosen areas", partial(self._write_areas, change=True)),
                ("glaciers-change.csv", "change of all glaciers", partial(self._glaciers, change=True)),
                ("change.tif", "change as a GeoTIFF", self._change),
            ],
            "All dates": [("store.nc", "netCDF", self._netcdf)],
            "Settings": [
                ("run.yaml", "run file (YAML)", self._run_file),
                ("session.py", "Python program", self._script),
            ],
        }
        rows = []
        for heading, files in kinds.items():
            made = [self._button(name, words, make) for name, words, make in files]
            if heading == "Areas and change":
                made.append(self.format)
            rows += [
                ipywidgets.HTML(f"<p><b>{heading}</b><br><span class='ogive-help'>{_CONTENTS[heading]}</span></p>"),
                line(*made),
            ]
        copies = ipywidgets.HTML("<p><b>A copy of each file stays on the machine that runs ogive</b></p>")
        results = [copies, self.folder, self.replace, self.notice.widget, self.link, self.preview, self.list]
        self.widget = columns([self.said, *rows], results, (440, 480))
        self.widget.children[0].layout.flex = "100 1 440px"  # spare room goes to the preview
        fill_column(self.widget.children[1], self.preview)
        self.widget.add_class("ogive-take")
        session.observe(lambda _: self.say(), ["view", "stores", "further", "progress"])
        self.say()

    def _button(self, name: str, words: str, make: Callable[[Path], Any]) -> ipywidgets.Button:
        take = f"take-{name.replace('.', '-')}"
        widget = button(words, take, lambda: self.take(name, make), tooltip=name, layout={"width": "210px"})
        self.buttons[name] = widget
        return widget

    @show_errors
    def refresh(self) -> None:
        """Preview the map when the step is opened, if its overview gives it quickly."""
        self.preview.value = ""
        if self._view() is None:
            return
        view, source = self._get_view()
        if source.maps is not None and (view.when is not None or source.median_is_quick(view.layer)):
            self._show_preview(style.png(self._draw_map(view, source.maps), dpi=110, **style.TIGHT))
        else:
            self.preview.value = "This result is too large for a quick preview. Press “map as a picture” to see it."

    def _show_preview(self, png: bytes) -> None:
        self.preview.value = f'<img alt="Preview of the map" src="{data_url(png)}">'

    @show_errors
    def say(self) -> None:
        """Say what will be written."""
        view = self._view()
        if view is None:
            self.said.value = "There is no result yet: run step 5."
            return
        when = maps.time_text(self._get_view()[1].full, view.when)
        places = ", ".join(view.points) or "none"
        further = f" Map, GeoTIFF and netCDF: {self.session.further[0].title}." if self.session.further else ""
        self.said.value = html.escape(f"Result: {view.store}, {view.layer}, {when}. Places: {places}.{further}")
        if self.session.is_outdated:
            self.said.value += ' <span class="ogive-outdated">It is outdated: the run file has newer settings.</span>'

    @show_errors
    def take(self, name: str, make: Callable[[Path], Any]) -> None:
        """Write one file."""
        folder = Path(self.folder.value).expanduser()
        folder.mkdir(parents=True, exist_ok=True)
        name = name.replace(".csv", self.format.value) if name.startswith(("areas", "glaciers")) else name
        path = folder / name
        if not self.replace.value:
            numbered = (path.with_stem(f"{path.stem}-{number}") for number in count(2))
            path = next(free for free in numbered if not free.exists()) if path.exists() else path
        self.notice.news(f"Writing {name} …")
        make(path)
        self.notice.clear()
        self.written.append(path)
        self.link.value = file_link(path)
        if path.suffix == ".png":
            self._show_preview(path.read_bytes())
        self.session.mark("takeaway", "done", f"{path.name} is written.")
        lines = [f"{p.resolve()} ({format_size(p.stat().st_size / 1e9)})" for p in dict.fromkeys(self.written[::-1])]
        self.list.value = "Written:<br>" + "<br>".join(map(html.escape, lines))

    def _view(self) -> View | None:
        if self.session.view is not None and self.session.view.store in self.session.stores:
            view: View = self.session.view
            return view
        return View(next(iter(self.session.stores))) if self.session.stores else None

    def _get_view(self) -> tuple[View, ViewedStore]:
        view = self._view()
        if view is None:
            raise ParameterError("results", rule="there are none yet", fix="run step 5")
        return view, self._open_store(view.store)

    def _open_store(self, name: str) -> ViewedStore:
        path = self.session.stores[name]
        if name not in self._open or not self._open[name].is_current(path):
            self._open[name] = open_source(name, path)
        return self._open[name]

    def _open_dated(self) -> ViewedStore:
        """Open the store that is shown; the series or the pairs stand in for a mean map, which has no dates."""
        return self._open_store(name_dated_store(self._get_view()[0].store, self.session.stores))

    def _map(self, path: Path) -> None:
        view, source = self._get_view()
        with replacing(path, overwrite=self.replace.value) as part:
            self._draw_map(view, source.full).savefig(part, dpi=style.DPI, bbox_inches="tight")

    def _draw_map(self, view: View, velocity: xr.Dataset) -> Figure:
        backdrop = self.session.backdrop
        image = {} if backdrop is None else {"background": backdrop, "opacity": self.session.opacity}
        if self.session.further:
            further, show = self.session.further
            return draw_quantity(further.dataset, further.quantity, show, {**self.session.drawing, **image})
        return layer_map(velocity, view.layer, when=view.when, **self.session.drawing, **image)

    def _gif(self, path: Path) -> None:
        speed_animation(self._open_dated().coarse(), path, overwrite=self.replace.value)

    def _geotiff(self, path: Path) -> None:
        if self.session.further:
            dataset = self.session.further[0].dataset
            name = self.session.further[0].quantity.variable
            names = [variable for variable in (name, f"{name}_error") if variable in dataset]
            export.to_geotiff(dataset, path, variable=names, overwrite=self.replace.value)
            return
        view, source = self._get_view()
        names = ["v", "vx", "vy", *(["v_error"] if "v_error" in source.full else [])]
        export.to_geotiff(source.full, path, variable=names, when=view.when, overwrite=self.replace.value)

    def _netcdf(self, path: Path) -> None:
        dataset = self.session.further[0].stored if self.session.further else self._open_dated().full
        export.to_netcdf(dataset, path, overwrite=self.replace.value)

    def _points(self, path: Path) -> None:
        view, _ = self._get_view()
        if not view.points:
            raise ParameterError("places", rule="there are none yet", fix="click on the map in Look")
        export.to_points(self._open_dated().full, path, view.points, overwrite=self.replace.value)

    def _regions(self, *, change: bool) -> tuple[Regions, xr.Dataset]:
        """Return the choices of the step Areas and their store; without any, the glaciers in Look's store."""
        regions = self.session.regions
        if regions is None or regions.store not in self.session.stores:
            outlines = None if self.session.shown is None else self.session.shown[2]
            regions = Regions(self._get_view()[0].store, AreasSection(glaciers=outlines), ChangeSection())
        if change and not regions.change.wanted:
            raise ParameterError("change", rule="needs two periods", fix="enter them in Areas, and press “Compare”")
        return regions, open_velocity(self.session.stores[regions.store])

    def _write_areas(self, path: Path, *, change: bool = False) -> None:
        regions, dataset = self._regions(change=change)
        places = {**(regions.areas.polygons or {}), **(regions.areas.gates or {})}
        if not places:
            raise ParameterError("areas", rule="there are none yet", fix="draw a polygon or a line in Areas")
        self._write_table(path, regions, dataset, places, change)

    def _glaciers(self, path: Path, *, change: bool = False) -> None:
        regions, dataset = self._regions(change=change)
        if regions.areas.glaciers is None:
            raise ParameterError("glaciers", rule="need outlines", fix="restart with ogive explore --outlines FILE")
        self._write_table(path, regions, dataset, regions.areas.glaciers, change)

    def _write_table(self, path: Path, regions: Regions, dataset: xr.Dataset, places: Any, change: bool) -> None:
        part = regions.areas
        if change:
            table = areas.change_table(dataset, places, **dict(regions.change), min_cover=part.min_cover)
        else:
            table = areas.table(dataset, places, every=part.every, min_cover=part.min_cover)
        areas.write_table(table, path, overwrite=self.replace.value)

    def _change(self, path: Path) -> None:
        regions, dataset = self._regions(change=True)
        change = areas.change(dataset, **dict(regions.change), min_cover=regions.areas.min_cover).compute()
        export.to_geotiff(change, path, variable=CHANGE_BANDS, overwrite=self.replace.value)

    def _run_file(self, path: Path) -> None:
        if self.session.config is None:
            raise ParameterError("run file", rule="needs a run", fix="press “Python program” instead")
        self._write(path, strip_secrets(dump(self.session.make_run_file())))

    def _script(self, path: Path) -> None:
        config = self.session.config
        stores = {n: str(p) for n, p in self.session.stores.items()}
        # Stores in the folder of the run were made by it; others were opened as they are.
        home = None if config is None else as_path(config.output).resolve()
        ran = any(as_path(place).resolve().parent == home for place in stores.values())
        self._write(path, script(config if ran else None, stores, self._view(), self.session.get_regions()))

    def _write(self, path: Path, text: str) -> None:
        write_file(path, text, overwrite=self.replace.value)

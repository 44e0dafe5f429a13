"""The explorer's frame: its steps, their tabs, and `explore`."""

import html
import json
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import parse_qsl, urlencode

from .._advice import advise
from ..core import registry
from ..core._files import expand_home
from ..core._inputs.arguments import accepts_text
from ..core._inputs.urls import is_url
from ..core._runtime.extras import assert_installed
from ..core._storage.paths import AnyPath, as_path
from ..errors import OgiveError, ParameterError, get_message

if TYPE_CHECKING:
    from ..run.config import RunConfig
    from ._session import Session


class _Step(NamedTuple):
    title: str
    task: str
    needs: tuple[str, ...] = ()


_STEPS = {
    "where": _Step("Where", "Choose a glacier or an area."),
    "scenes": _Step("Scenes", "Enter a period and press Search.", ("where", "pairs")),
    "pairs": _Step("Pairs", "Pairs need scenes: search in step 2.", ("where",)),
    "parameters": _Step("Parameters", "Check the parameters.", ("pairs",)),
    "running": _Step("Run", "Check the estimate, choose a folder and press Run.", ("parameters",)),
    "look": _Step("Look", "There is no result yet: run step 5."),
    "regions": _Step("Areas", "Means over polygons and lines, and the change between periods.", ("look",)),
    "takeaway": _Step("Take away", "Each button downloads a file.", ("look",)),
}
"""The steps by name, each with its title, what to do first, and the steps that must follow the session while it is
used."""
_NEED_SCENES = ("pairs", "parameters", "running")
_SIGNS = {"open": "", "done": " ✓", "outdated": " (outdated)"}
_LONGEST_AREA = 2000
"""Characters of an area that an address still holds."""


class _Steps(Mapping[str, Any]):
    """Steps that are imported and built when they are first asked for: together they have over a thousand widgets."""

    def __init__(self, session: "Session", options: Mapping[str, Mapping[str, Any]]) -> None:
        self._session = session
        self._options = options
        self._built = dict[str, Any]()

    def __getitem__(self, name: str) -> Any:
        if name not in self._built:
            for needed in _STEPS[name].needs:
                self[needed]
            kind = registry.load("explorer", name)
            self._built[name] = kind(self._session, **self._options.get(name, {}))
        return self._built[name]

    def __iter__(self) -> Iterator[str]:
        return iter(_STEPS)

    def __len__(self) -> int:
        return len(_STEPS)


class Explorer:
    """The application; in a notebook it shows itself.

    Attributes
    ----------
    session : Session
        What was chosen; `session.config` is the run file.
    steps : mapping of str to step
        By name: where, scenes, pairs, parameters, running, look, regions, takeaway. For a region: mosaic.
    widget : ipywidgets.Widget
    """

    def __init__(self, session: "Session", steps: Mapping[str, Any], opened: str) -> None:
        import ipywidgets

        from ._widgets.forms import button
        from ._widgets.notice import Notice
        from ._widgets.page import assets

        self.session = session
        self.steps = steps
        self.notice = Notice()
        self._titles = [_STEPS[name].title if name in _STEPS else steps[name].title for name in steps]
        pages = [ipywidgets.VBox([ipywidgets.HTML("Loading …")]).add_class("ogive-page") for _ in steps]
        self.tabs = ipywidgets.Tab(pages, selected_index=list(steps).index(opened)).add_class("ogive-steps")
        self.status = ipywidgets.HTML(layout={"flex": "1 1 0"}).add_class("ogive-status")
        self.next = button("Next", "next", self._go_on)
        self._address = ipywidgets.HTML(layout={"display": "none"})
        foot = ipywidgets.HBox([self.status, self.next], layout={"align_items": "center", "padding": "2px 10px"})
        self.widget = ipywidgets.VBox([assets(), self._address, self.notice.widget, self.tabs, foot])
        self.widget.add_class("ogive-explore")
        self.tabs.observe(lambda _: self._open(), "selected_index")
        session.observe(lambda _: self._show_progress(), ["progress", "bookmark", "results", "aoi"])
        self._open()

    @property
    def _current(self) -> str:
        return list(self.steps)[int(self.tabs.selected_index or 0)]

    @property
    def view(self) -> str:
        """The current view as the query of an address: `explore(..., view=...)` returns to it."""
        aoi = getattr(getattr(self.session.config, "search", None), "aoi", None)
        area = "" if aoi is None else json.dumps(aoi, separators=(",", ":"), default=str)
        fields = {"step": self._current, "area": area if len(area) <= _LONGEST_AREA else ""}
        # An address must not make the page contact a bucket.
        fields |= {"results": "" if is_url(self.session.results) else self.session.results, **self.session.bookmark}
        return urlencode({name: text for name, text in fields.items() if text})

    def _go_on(self) -> None:
        self.tabs.selected_index = min(self.tabs.selected_index + 1, len(self.steps) - 1)

    def _open(self) -> None:
        from ._widgets.notice import complaint

        self.notice.clear()
        self._show_progress()
        try:
            if (self.session.results or self.session.is_restored) and self._current in _NEED_SCENES:
                self.steps["scenes"]  # it lists the scenes of a finished run or an earlier session
            step = self.steps[self._current]
        except Exception as error:  # a click must never end in silence
            self.notice.error(complaint(error, self._current))
            return
        if hasattr(step, "refresh"):
            step.refresh()
        # Only now: a map that is shown before it is placed sends its old centre back.
        self.tabs.children[self.tabs.selected_index or 0].children = [step.widget]

    def _show_progress(self) -> None:
        tasks = {name: ("open", step.task) for name, step in _STEPS.items()} | self.session.progress
        states = [tasks.get(name, ("open", "")) for name in self.steps]
        self.tabs.titles = [f"{k + 1} {self._titles[k]}{_SIGNS[state]}" for k, (state, _) in enumerate(states)]
        index = self.tabs.selected_index or 0
        state, text = states[index]
        tick = "✓ " if state == "done" else ""
        self.status.value = f'<span class="ogive-{state}">{tick}{html.escape(text)}</span>'
        following = self._titles[index + 1 : index + 2]
        self.next.description = f"Next: {''.join(following)}"
        self.next.layout.visibility = "visible" if following else "hidden"
        self.next.button_style = "primary" if state == "done" else ""
        self._address.value = f'<span data-ogive-view="{html.escape(self.view)}"></span>'

    def _ipython_display_(self) -> None:
        from IPython.display import display

        display(self.widget)  # type: ignore[no-untyped-call]


@accepts_text
def explore(
    source: Any = None,
    *,
    archive: str | Path = "earth-search",
    outlines: Any = None,
    stakes: Any = None,
    kernel: Any = None,
    cubes: Any = None,
    client: Any = None,
    basemap: Any = None,
    config: Any = None,
    view: str | None = None,
) -> Explorer:
    """Open the explorer.

    Parameters
    ----------
    source : path, URL, Dataset or mapping, optional
        Velocities to look at: the folder of a run, a store or several by name, or a Dataset. Without it, or with a
        folder of images, the first step opens. The output of a region, or its mosaic, opens on one page that zooms
        from the range to a glacier.
    archive : str or Path
        Where scenes are searched, as `source` of `ogive.search`.
    outlines : path, optional
        Vector file of glacier outlines: they can be picked or found by name, and cloud is counted over them.
    stakes : path or DataFrame, optional
        Measured on the ground, to compare with.
    kernel : Kernel or callable, optional
        A matching function of your own, offered beside the kernels.
    cubes : path or URL, optional
        Table of ready-made cubes, as in `ogive.itslive_cubes`.
    client : distributed.Client, optional
        Where runs are computed; default: threads of this process.
    basemap : "relief", "imagery", address with {z}/{x}/{y}, or ipyleaflet layer, optional
        Under the maps of areas. Default: nothing, so that no server is asked for anything.
    config : RunConfig or path of a run file, optional
        To start from. The file is only read.
    view : str, optional
        `Explorer.view` of an earlier session, to return to. Default: the address of the page, if Voila serves it.

    Returns
    -------
    Explorer

    Raises
    ------
    OgiveError
        ipywidgets and ipyleaflet are not installed, or the run file is not understood.

    Notes
    -----
    On a map, the arrow keys pan, + and - zoom, and Enter clicks. Instead of drawing, you can type the points. Bookmark
    the page to return to a view. When a setting changes, the results that depend on it are marked as outdated.

    Look shows the median of a series or of pairs until you move the slider. Results for elevation and structure are
    further layers. Areas uses the store that Look shows, or the series if Look shows the mean map.

    The explorer has these limits:

    * It searches one archive and one area at a time.
    * A run from an online archive has an image under its map only in the session that computed it.
    * Reloading the page stops a run. Your choices come back, from a run file in the folder `ogive-files`.
    * The maps of Where, Scenes and Parameters end at 85 degrees of latitude. Runs and Look have no such limit.
    * A hub's own Voila requests an icon stylesheet from a public server, and works without it.

    Examples
    --------
    >>> app = explore()
    >>> ", ".join(step.title for step in app.steps.values())
    'Where, Scenes, Pairs, Parameters, Run, Look, Areas, Take away'
    """
    assert_installed("explore", "ipywidgets", "ipyleaflet", extra="explore")
    from ..run._display import shorten_path
    from ..run.config import RunConfig, load
    from . import _folder, _results
    from ._saved import SavedChoices
    from ._session import Session
    from ._widgets.basemap import tiles

    if config is None and _folder.holds_images(source) and _results.find_mosaic(source) is None:
        archive = source
        source = None
    session = Session(basemap=tiles(basemap))
    session.config = config if isinstance(config, RunConfig) else RunConfig() if config is None else load(config)
    if config is None:
        session.configure(search={"source": str(archive)}, stable={"ice": None if outlines is None else str(outlines)})
    fields = dict(parse_qsl(os.environ.get("QUERY_STRING", "") if view is None else view))
    fields.pop("token", None)
    opened = fields.pop("step", "")
    is_reload = bool(opened)
    problem = ""
    if source is None and session.config.region.outlines is not None:
        source = session.config.output
        if _results.find_mosaic(source) is None:
            fix = "map the region first with ogive run"
            raise ParameterError("config", rule="has a region, whose mosaic must exist", value=str(source), fix=fix)
    if mosaic := _results.find_mosaic(getattr(source, "encoding", {}).get("source", source)):
        session.bookmark = fields
        return _explore_mosaic(session, *mosaic, unused={"outlines": outlines, "stakes": stakes})
    if _results.is_run(source):
        _open_run(session, as_path(source), settings=config is None)
    elif source is not None:
        stores = source if isinstance(source, Mapping) and not hasattr(source, "encoding") else {"velocity": source}
        session.stores = {str(name): _address(expand_home(store)) for name, store in stores.items()}
    saved = SavedChoices(session.config)
    if source is None or _results.is_run(source):
        try:
            _restore_choices(session, saved.read())
        except OgiveError as error:
            problem = "Your earlier choices cannot be restored. " + get_message(error)
        saved.follow(session)
    try:
        _return_to(session, fields)
    except (OgiveError, OSError, ValueError) as error:
        problem = "The view in the address cannot be restored. " + get_message(error)
    ground = {"outlines": _results.outlines_of(session.config) if outlines is None else outlines}
    options = {
        "where": ground,
        "scenes": ground,
        "parameters": {"kernel": kernel, "cubes": cubes},
        "running": {"client": client},
        "look": {"stakes": stakes, **ground},
    }
    opened = opened if opened in _STEPS else "look" if session.stores else "where"
    explorer = Explorer(session, _Steps(session, options), opened)
    images = session.config.search.source
    if not session.stores and (_folder.holds_images(images) or _folder.read_pixel_size(images)):
        explorer.steps["scenes"]  # it lists the images, which the later steps need
    if problem:
        explorer.notice.error(problem)
    elif session.is_restored and not is_reload:
        explorer.notice.news(f"Your earlier choices are back. To start anew, delete {shorten_path(saved.path)}.")
    return explorer


def _explore_mosaic(session: "Session", path: str, output: str, unused: Mapping[str, Any]) -> Explorer:
    """Open the one page of a region: the other steps work on a single cube, and would read the whole mosaic."""
    from .mosaic import Mosaic

    explorer = Explorer(session, {"mosaic": Mosaic(session, path, output)}, "mosaic")
    if names := [name for name, value in unused.items() if value is not None]:
        explorer.notice.news(
            f"The page of a mosaic does not use {' and '.join(names)}; it shows the region's outlines."
        )
    return explorer


def _open_run(session: "Session", folder: AnyPath, *, settings: bool = True) -> None:
    from ._results import config_in, stores_in

    folder = folder.resolve()
    if settings:
        session.config = config_in(folder)
    session.stores, session.results = {**session.stores, **stores_in(folder)}, str(folder)


def _restore_choices(session: "Session", config: "RunConfig | None") -> None:
    """Take over the saved settings, and the results that a run with them has left on this machine."""
    from ..run._stages import explain_outdated
    from ._results import is_run
    from ._session import SHOWN

    if config is None:
        return
    session.config, session.is_restored = config, True
    if not is_url(config.output) and is_run(config.output) and not explain_outdated(config, SHOWN):
        _open_run(session, as_path(config.output), settings=False)


def _return_to(session: "Session", fields: dict[str, str]) -> None:
    """Take over the fields of an address. They name only what lies on this machine, and start no computation."""
    results = fields.pop("results", "")
    area = fields.pop("area", "")
    if results and results != session.results:
        _open_run(session, Path(results), settings=not session.is_restored)
    if area:
        session.configure(search={"aoi": json.loads(area)})
    session.bookmark = fields


def _address(store: Any) -> str:
    """Return the path of a store, or of what was opened from one."""
    address = getattr(store, "encoding", {}).get("source", "") if hasattr(store, "encoding") else str(store)
    if not address:
        raise ParameterError(
            "source", rule="must be a store, or opened from one", fix=advise("write it first: {og.write(ds, path)}")
        )
    return str(address)

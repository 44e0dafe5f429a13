"""What the user has chosen so far; the only thing that the steps of the explorer share."""

from collections.abc import Mapping
from typing import Any, Literal

import traitlets

from ..errors import OgiveError, get_message
from ..run._display import shorten_path
from ..run._stages import REPORT, STAGES, explain_outdated
from ..run.config import RunConfig, validate_config
from ..scenes.sensors import sensor_of
from ..track.radar import is_radar

FILES = "ogive-files"
"""The folder for the files that the explorer writes."""
MATCHING = ("search", "cube", "pairs", "kernel", "stack", "stable")
"""The sections of a run file that decide what is matched, and so what it costs."""
SHOWN = tuple(stage for stage in STAGES if stage is not REPORT)
"""The stages whose results the explorer shows. It draws its own figures and areas."""


class Session(traitlets.HasTraits):
    """The user's choices so far. Each step sets its own choices and observes those that it needs.

    Attributes
    ----------
    aoi : shapely geometry or None
        Longitude, latitude. `config.search.aoi` says the same in the words of a run file.
    items : pystac.ItemCollection or None
        What the search found.
    chosen : tuple of str
        Ids of the scenes that are ticked.
    pairs : pd.DataFrame or None
        As from `make_pairs` on the chosen scenes.
    kernel : Kernel or None
        What matches. Of a run file where `config.kernel` says it, else a user's own.
    config : RunConfig or None
        Everything that a run file can say.
    stores : dict of str to str
        Stores that can be looked at, "matches", "velocity", "mean", "series" or any name, and their addresses.
    point : (x, y) or None
        Where the user looks, in the coordinate system of the grid.
    view : View or None
        What is looked at, see `ogive.script.View`.
    shown : (ViewedStore, GeoDataFrame or None, str or None) or None
        The store that Look hands to Areas, the glacier outlines on its grid, and their file.
    regions : Regions or None
        The places and periods of the step Areas, see `ogive.run.script.Regions`.
    message : str
        The last error or notice.
    progress : dict of str to (state, text)
        How far each step is, see `mark`.
    basemap, scene : ipyleaflet layer or None
        The tiles under the maps of areas, and the scene that was shown last.
    drawing : dict
        Options of `view.layer_map` that draw the map as Look shows it.
    further : (FurtherMap, str) or None
        The quantity that Look shows in place of the velocity, and its layer.
    results : str
        The folder of the last run.
    is_restored : bool
        Whether `config` holds the saved choices of an earlier session.
    bookmark : dict of str to str
        What Look shows, as fields of an address.
    folder : str
        The source of the user's own images, once they can be searched.
    backdrop : xr.DataArray or None
        The image under the map of Look.
    opacity : float
        The opacity of the colours over that image, from 0 to 1.
    """

    aoi = traitlets.Any(None)
    items = traitlets.Any(None)
    chosen = traitlets.Tuple()
    pairs = traitlets.Any(None)
    kernel = traitlets.Any(None)
    config = traitlets.Any(None)
    stores = traitlets.Dict()
    point = traitlets.Any(None)
    view = traitlets.Any(None)
    shown = traitlets.Any(None)
    regions = traitlets.Any(None)
    message = traitlets.Unicode("")
    progress = traitlets.Dict()
    basemap = traitlets.Any(None)
    scene = traitlets.Any(None)
    drawing = traitlets.Dict()
    further = traitlets.Any(None)
    results = traitlets.Unicode("")
    is_restored = traitlets.Bool(False)
    bookmark = traitlets.Dict()
    folder = traitlets.Unicode("")
    backdrop = traitlets.Any(None)
    opacity = traitlets.Float(1.0)

    @property
    def is_radar(self) -> bool:
        """Whether the ticked scenes are of a radar, which has other defaults."""
        ticked = set(self.chosen)
        return is_radar(sensor_of(item).name for item in self.items or () if item.id in ticked)

    def mark(self, step: str, state: Literal["open", "done", "outdated"], text: str) -> None:
        """Say how far a step is: its tab shows the state, and the line below it the text."""
        self.progress = {**self.progress, step: (state, text)}

    @traitlets.observe("config", "chosen", "results")
    def mark_result(self, _: Any = None) -> None:
        """Say whether the run in the folder `results` is that of the present choices."""
        if not self.results or self.config is None:
            return
        try:
            reason = explain_outdated(self.config.model_copy(update={"output": self.results}), SHOWN, self.chosen)
        except OgiveError as error:
            reason = get_message(error)
        if reason:
            advice = "Run again; other scenes, pairs or matching need a new folder."
            self.mark("running", "outdated", f"The result is outdated: {reason}. {advice}")
        else:
            self.mark("running", "done", f"The result is in the folder {shorten_path(self.results)}.")

    @property
    def is_outdated(self) -> bool:
        """Whether the result was computed with other choices than the present ones."""
        return bool(self.progress.get("running", ("",))[0] == "outdated")

    def settings(self, *sections: str) -> list[Any]:
        """Return the scenes and the named sections of `config`; results are outdated once these differ."""
        return [self.chosen, *(getattr(self.config, name, None) for name in sections)]

    def make_run_file(self) -> RunConfig:
        """Return `config`, with the choices of the step Areas if any were made."""
        config: RunConfig = self.config
        regions = self.get_regions()
        if regions is None:
            return config
        return config.model_copy(update={"areas": regions.areas, "change": regions.change})

    def get_regions(self) -> Any:
        """Return the choices of the step Areas; None if none were made, and those of the run stay."""
        regions = self.regions
        if regions is None or regions.store not in self.stores:
            return None
        return regions if regions.areas.polygons or regions.areas.gates or regions.change.wanted else None

    def configure(self, **sections: Any) -> None:
        """Change sections or fields of `config`; of a section given as a mapping, only the fields named.

        Raises
        ------
        ParameterError
            A field that does not exist, or a wrong value.

        Examples
        --------
        >>> session = Session()
        >>> session.configure(title="Aletsch", search={"max_cloud": 40})
        >>> session.config.title, session.config.search.max_cloud, session.config.search.source
        ('Aletsch', 40.0, 'earth-search')
        """
        self.config = self.propose(**sections)

    def propose(self, **sections: Any) -> RunConfig:
        """Return `config` as `configure` would change it, for a step that must try the settings first."""
        content = (self.config or RunConfig()).model_dump()
        for name, value in sections.items():
            part = content.get(name)
            merged = name in _MERGED and isinstance(value, Mapping) and isinstance(part, dict)
            content[name] = {**(part or {}), **value} if merged else value
        return validate_config(content, "run file")

    def look_at(self, name: str, store: Any) -> None:
        """Add a store to `stores`; observers see a new dict."""
        self.stores = {**self.stores, name: str(store)}


_MERGED = ("search", "cube", "stable", "correct", "invert", "areas", "change")
"""Sections with fields of their own; `pairs`, `kernel` and `filters` are replaced as a whole."""

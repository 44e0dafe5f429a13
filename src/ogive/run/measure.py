"""`measure`: a whole run in one call, from an area and dates to a map."""

from collections.abc import Mapping
from dataclasses import asdict
from os import PathLike, fspath
from pathlib import Path
from typing import TYPE_CHECKING, Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from shapely.geometry import mapping

from .._advice import advise, advise_in
from ..areas import read_places
from ..core._runtime.progress import explain_interrupt, show_steps
from ..core._storage.paths import as_path
from ..errors import ParameterError, join_names
from ..kernels import KERNELS, Kernel
from ..scenes._places.features import read_features
from ..scenes._places.files import LINES
from ..scenes._places.glaciers import join_repeats, list_glaciers
from ..scenes._places.inventory import find_rgi_outline, is_rgi_id
from ..scenes._places.names import choose_glacier, is_glacier_name
from ..scenes._places.points import is_point
from ..scenes._places.tables import read_table
from ..scenes.aoi import resolve_aoi
from ..track import describe_kernel, matcher
from ..track.pairs import PairRules
from ._advice import MEASURE
from ._chain import run_area
from ._prepare import check_output
from ._schema.parsing import make_paths_absolute
from ._search import find_for_run
from ._selection import SceneSource
from ._steps.inputs import Inputs
from ._steps.outlines import find_glacier_column
from .config import ANALYSES, RunConfig, SearchSection, keep_area, read_saved_area, validate_config
from .result import RunResult

if TYPE_CHECKING:
    from distributed import Client

IN_MEMORY_SOURCE = "items given in Python"
"""Placeholder for the source in `run.json` when the scenes were passed as objects."""
_KEYWORDS = ("area", "dates", "start", "end", "client", "progress", "overwrite")
"""The keywords of `measure` that are no fields of a run file."""


@explain_interrupt()
def measure(
    area: Any = None,
    dates: Any = None,
    *,
    source: SceneSource | None = None,
    ice: Any = None,
    output: str | Path = "velocity",
    client: "Client | None" = None,
    progress: bool = True,
    overwrite: bool = False,
    **settings: Any,
) -> RunResult:
    """Measure the ice velocity of an area: find scenes, choose pairs, track, correct, filter, and draw a map.

    This is `ogive run` as a function; it needs no estimate of the speed. After an interruption, call it again to
    resume.

    Parameters
    ----------
    area : name, id or (longitude, latitude) of a glacier, box, GeoJSON, path, geometry, GeoDataFrame, or None
        As in `search`; None: the area that all scenes cover. A name or a point stands for a glacier in
        `outlines`, or in those of `fetch_outlines`. Without other outlines, a polygon is taken for the glacier if its
        attributes, shape or motion say so; the note "Ice" tells what was assumed. Of a glacier's box, only its ice, the
        named places and a sample of rock are matched, unless `all_cells=True`.
    dates : str, datetime or pair of them, optional
        As in `search`: "2022-06/2022-10". The keywords `start` and `end` do the same. On slow ice, whole years such as
        "2022" also borrow a few scenes of the years beside them, unless `borrow=False`.
    source : str, path or items, optional
        As in `search`: an archive, a catalogue, a folder of images. Default: "earth-search".
    ice : path, GeoDataFrame, geometry, mask or a list of them, optional
        Outlines of all glaciers in and around the area; short for `stable={"ice": ...}`. Default: `outlines`, or the
        inventory of an RGI id. Outlines that are no single file are saved in the output, under `inputs`.
    output : path
        Folder for the stores, the map and the report, or one in a bucket: "s3://bucket/aletsch". Each area and period
        needs its own. On a hub, name a bucket: its workers see no folder of yours.
    client : distributed.Client, optional
    progress : bool
        Print to standard error each step, the cost before matching, the speed as soon as it is known, and the time.
    overwrite : bool
        Replace an earlier run in the output, as if the output were empty. Matches that are still right are kept, and
        so are files that no run wrote. Nothing is deleted before the settings are checked and the scenes are found.
    **settings
        Any section or field of a run file, such as `stable={"water": "sea.gpkg"}`, `all_cells=True` or
        `invert=None`, and any field of its section `search`, such as `sensor` or `max_cloud`. `kernel` also takes a
        kernel or a function, and `pairs` takes `PairRules`.

    Returns
    -------
    RunResult
        Print it to see how fast the ice flows. `open_map()`, `open_series()` and `open_velocity()` return the data,
        and `notes` has the chosen settings with their reasons.

    Raises
    ------
    OgiveError
        A setting is unknown or wrong, or see `ogive.run.run`.
    """
    # 1. Build the section `search` from three arguments and from keywords.
    query = split_search(settings)
    if settings.keys() & {"start", "end"}:
        if dates is not None:
            raise ParameterError("start and end", rule="stand for the dates, which are also given", fix="give one form")
        start = settings.pop("start", None)
        end = settings.pop("end", None)
        dates = [start, end]
    if isinstance(dates, list | tuple):
        dates = [".." if date is None else date for date in dates]
    arguments = {"aoi": area, "datetime": dates, "source": source}
    query |= {name: value for name, value in arguments.items() if value is not None}
    scenes = None
    if not isinstance(query.get("source", ""), str | PathLike):
        scenes = query["source"]
        query["source"] = IN_MEMORY_SOURCE
    if query.get("aoi") is not None:
        query["aoi"] = _serialise_area(query["aoi"], query.get("outlines"), read_saved_area(output))

    # 2. Convert objects to the plain data of a run file; only a user-supplied kernel stays an object.
    folder = as_path(output).resolve()
    inputs = Inputs(folder)
    kernel = convert_settings(settings)
    with advise_in(MEASURE):
        settings["stable"] = _name_outlines(settings.get("stable"), ice, inputs)
        if "outlines" in query:
            query["outlines"] = inputs.name("outlines", query["outlines"])
    config = make_config({**settings, "search": query, "output": folder}, "measure")

    with show_steps("", progress), advise_in(MEASURE):
        check_output(config)
        items = None if scenes is None else find_for_run(config, scenes, overwrite=overwrite)
        with inputs.save():
            return run_area(config, client=client, progress=progress, kernel=kernel, items=items, overwrite=overwrite)


def _serialise_area(area: Any, outlines: Any, saved: Any = None) -> Any:
    """Return an area in a form that a run file can hold.

    A geometry or a table becomes GeoJSON, and so does a glacier that is looked up in a table of outlines in memory.
    The column that marks a table as glaciers is kept as a property. `saved` is the area of a run that was begun.
    """
    is_glacier = is_rgi_id(area) or is_glacier_name(area) or is_point(area)
    needs_outlines_in_memory = is_glacier and not isinstance(outlines, str | PathLike | None)
    if isinstance(area, str | PathLike | list | tuple) and not needs_outlines_in_memory:
        return area
    if is_rgi_id(area):
        outline, _ = find_rgi_outline(str(area).strip(), outlines)
        glaciers = join_repeats(list_glaciers(outline))
        if glaciers:
            return glaciers[0].to_feature()
    elif is_glacier:
        glacier = choose_glacier(area.strip() if isinstance(area, str) else area, outlines)
        return glacier.to_feature() if glacier.box is None else keep_area(glacier.to_aoi(), saved)
    geometry = mapping(resolve_aoi(area, outlines))
    table = read_features(area, "aoi") if isinstance(area, Mapping) else area
    if isinstance(table, gpd.GeoDataFrame) and (column := find_glacier_column(table)):
        return {"type": "Feature", "properties": {column: join_names(table[column].astype(str))}, "geometry": geometry}
    return geometry


def _name_outlines(stable: Any, ice: Any, inputs: Inputs) -> Any:
    """Return the section `stable` with the argument `ice` in it, and with paths in place of outlines in memory.

    Those outlines are added to `inputs`, which saves them later. An empty section becomes None.
    """
    if not isinstance(stable, Mapping | None):
        return stable
    section = dict(stable or {})
    if ice is not None:
        if section.get("ice", ice) is not ice:
            raise ParameterError("ice", rule="is also given in the section stable", fix="leave one out")
        section["ice"] = ice
    for name in section.keys() & {"ice", "rock", "water"}:
        section[name] = inputs.name(name, section[name], section.get("crs"))
    return section or None


def split_search(settings: dict[str, Any]) -> dict[str, Any]:
    """Remove the section `search` and its fields from keyword arguments, and return them as one section."""
    query = settings.pop("search", None) or {}
    if not isinstance(query, Mapping):
        fix = advise("for a search range write {kernel={'name': 'ncc', 'search': 16}}")
        raise ParameterError("search", rule="is the section that finds scenes", value=repr(query), fix=fix)
    section = dict(query)
    for name in SearchSection.model_fields:
        if name in settings:
            section[name] = settings.pop(name)
    return section


def convert_settings(settings: dict[str, Any]) -> Kernel | None:
    """Replace a `PairRules` and a kernel in `settings` by dicts of their fields, in place.

    Returns the kernel if it is the user's own, since a run file cannot hold it; otherwise None.
    """
    if isinstance(settings.get("pairs"), PairRules):
        settings["pairs"] = asdict(settings["pairs"])
    kernel = settings.get("kernel")
    if isinstance(kernel, str | Mapping | None):
        return None
    if type(kernel) in KERNELS.values():
        settings["kernel"] = {"name": describe_kernel(kernel)["name"], **asdict(kernel)}
        return None
    user_kernel = matcher(kernel)
    settings["kernel"] = describe_kernel(user_kernel)
    return user_kernel


def make_config(settings: dict[str, Any], caller: str) -> RunConfig:
    """Validate keyword arguments as the content of a run file."""
    settings = {name: value for name, value in settings.items() if value is not None or name == "invert"}
    for section in ("areas", *ANALYSES):
        if isinstance(settings.get(section), Mapping):
            settings[section] = _serialise_areas(settings[section], settings[section])
    content = _serialise(settings)
    make_paths_absolute(content)
    return validate_config(content, caller, f"see help(og.{caller}) for the keywords", _KEYWORDS)


def _serialise_areas(value: Any, section: Mapping[str, Any]) -> Any:
    """Convert a section with places for `run.json`: geometries to GeoJSON, and arrays to lists."""
    if isinstance(value, Mapping):
        return {name: _serialise_areas(entry, section) for name, entry in value.items()}
    if isinstance(value, gpd.GeoDataFrame | gpd.GeoSeries):
        column = section.get("names")
        crs = section.get("crs")
        names = column if isinstance(column, str) and column in getattr(value, "columns", ()) else None
        places = read_places(value, names=names, crs=crs).to_crs(crs or 4326)
        return places[["name", "geometry"]].to_geo_dict(drop_id=True)
    if isinstance(value, pd.DataFrame) and ({"x", "y"} <= set(value) or {"lon", "lat"} <= set(value)):
        lines = read_table(value, "table", ParameterError, prefer=LINES, geobox=None, crs=None, names=None)
        if lines.crs is not None:
            return _serialise_areas(lines, section)
        vertices = [shapely.get_coordinates(line).tolist() for line in lines.geometry]
        return vertices[0] if len(lines) == 1 else dict(zip(lines["name"], vertices, strict=True))
    if isinstance(value, np.ndarray):
        return value.tolist()
    return getattr(value, "__geo_interface__", value)


def _serialise(value: Any) -> Any:
    """Convert settings to the types of a run file: lists, Python scalars, and absolute paths as strings."""
    if isinstance(value, Mapping):
        return {name: _serialise(entry) for name, entry in value.items()}
    if isinstance(value, list | tuple):
        return [_serialise(entry) for entry in value]
    if isinstance(value, PathLike):
        return fspath(Path(value).expanduser().absolute())
    return value.item() if hasattr(value, "dtype") and value.shape == () else value

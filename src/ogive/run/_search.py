"""The scenes of a run: search for them, and open them as a cube."""

import logging
from collections.abc import Container, Iterable, Iterator, Set
from pathlib import Path
from typing import NamedTuple

import pandas as pd
import pystac
import xarray as xr
from odc.geo.geobox import GeoBox

from .._advice import advise, advise_in
from ..core._inputs.urls import is_url
from ..core._runtime.progress import begin_step
from ..core._runtime.quiet import suppress_log
from ..core._runtime.words import format_count
from ..core._storage import storage_of
from ..core._storage._ledger import Ledger
from ..core._storage.paths import as_path
from ..cube import open_cube, usable_share
from ..errors import ItemError, ParameterError, SearchError, join_names
from ..scenes import sensors
from ..scenes._acquisitions import date_of
from ..scenes.aoi import resolve_aoi
from ..scenes.search import NO_CANDIDATE, NOTHING_FOUND, search
from ..store._resume import read_scene_record
from ._advice import RUN_FILE
from ._archive_gaps import advise_other_archive, describe_archive_gap, is_archive
from ._defaults.choices import Choices, UserKernel, load_choices
from ._selection import FoundScenes, SceneSource, Selection
from ._steps.alignment import align_run
from ._steps.outlines import find_glacier
from ._steps.period import read_borrowed
from ._steps.scenes import list_matched_scenes, select_items
from ._steps.zones import drop_scenes, list_copies
from .config import MATCHES, RunConfig, apply_stored_defaults

log = logging.getLogger("ogive")


class StoredScenes(NamedTuple):
    """What a repeated search says of the scenes of a run, by their ids."""

    found: set[str]
    """The scenes that are there now, matched or not."""
    gone: set[str]
    """The matched scenes that are not."""
    unreachable: set[str]
    """The borrowed scenes, if the search for them has failed."""


@advise_in(RUN_FILE)
def find(config: RunConfig, *, source: SceneSource | None = None) -> pystac.ItemCollection:
    """Search for the scenes of a run, in `source` if given, otherwise in the source of the run file.

    Scenes in a requester-pays bucket are left out with a warning, unless the user has agreed to pay.

    Raises
    ------
    OgiveError
        See `search`; or no scene is free, or `search.leave_out` excludes all.
    """
    return _search_scenes(config, source)


@advise_in(RUN_FILE)
def find_for_run(
    config: RunConfig, source: SceneSource | None = None, *, overwrite: bool = False
) -> pystac.ItemCollection:
    """Search for the scenes of a run as `find` does, but let a resumed run get the same pairs as before.

    An archive's additional collections are therefore searched only if the stored matches have used them.

    With `overwrite`, the run in the output is ignored.
    """
    return _search_scenes(config, source, is_resumed=True, overwrite=overwrite)


def _search_scenes(
    config: RunConfig, source: SceneSource | None, *, is_resumed: bool = False, overwrite: bool = False
) -> pystac.ItemCollection:
    if source is None:
        config.search.require_area()
        source = config.search.source
    if isinstance(source, Iterator):  # it may be searched again, for other years
        source = list(source)
    glacier = find_glacier(config)  # named in the progress, so that a wrong glacier shows before the matching
    begin_step("searching for scenes" if glacier is None else f"searching for scenes of {glacier}")
    matched_ids = set() if overwrite else list_matched_scenes(config.output)
    selection = Selection(config, source, matched_ids, is_resumed)
    query = {name: value for name, value in config.search if name not in ("source", "leave_out", "borrow")}
    try:
        scenes = search(**query, source=selection.narrow())
    except SearchError as error:
        if error.rule == NOTHING_FOUND:
            if is_archive(source) and str(error.value).startswith(NO_CANDIDATE):
                error.reword(fix=error.fix + "; " + advise_other_archive(source))
            selection.refuse_unpaid(error)
        raise
    if gap := describe_archive_gap(config.search, source, scenes.items):
        log.warning("%s", gap)
    excluded_ids = set(config.search.leave_out)
    selected = [item for item in scenes if item.id not in excluded_ids]
    if not selected:
        raise SearchError("search.leave_out", rule="leaves no scene", value=f"{len(scenes)} found", fix="shorten it")
    return selection.collect(selected)


def find_beside(config: RunConfig, found: pystac.ItemCollection, known: Set[str]) -> FoundScenes:
    """Search the source of some `found` scenes for the year before them and the year after; there may be no result.

    The products with `known` ids are preferred. Items that a user has listed have no source, so nothing is found.
    """
    if not isinstance(found, FoundScenes) or found.source is None:
        return FoundScenes([])
    begin_step("searching for scenes of the years before and after")
    selection = Selection(config, found.source, known)
    query = config.search.model_dump(include={"aoi", "sensor", "max_cloud", "outlines", "files"})
    years = [date_of(item).year for item in found]
    # Another level of processing has other pixels, and may have another geometry.
    levels = {_name_level(item) for item in found}
    scenes: list[pystac.Item] = []
    with suppress_log():  # the run's own search has given the same warnings
        for year in (min(years) - 1, max(years) + 1):
            try:
                scenes += search(**query, datetime=str(year), source=selection.narrow())
            except SearchError as error:
                if error.rule != NOTHING_FOUND:
                    raise
        scenes = [item for item in scenes if _name_level(item) in levels]
        return selection.collect([item for item in scenes if item.id not in config.search.leave_out])


def find_stored_scenes(config: RunConfig, items: pystac.ItemCollection) -> StoredScenes:
    """Compare the `items` of a search, and the scenes that the run has borrowed, with its stored matches.

    The borrowed scenes are searched for. If that fails, they count as gone.
    """
    matched = list_matched_scenes(config.output)
    recorded = read_scene_record(Ledger(storage_of(as_path(config.output) / MATCHES)))
    listed = list(items)
    unreachable: set[str] = set()
    if borrowed := read_borrowed(config):
        try:
            listed += [item for item in find_beside(config, items, matched) if item.id in borrowed]
        except SearchError as error:
            log.info("%s", error)
            unreachable = borrowed
    found = {item.id for item in listed if not _is_deleted(item, recorded.get(item.id, {}).get("files", ()))}
    return StoredScenes(found, matched - found - set(config.search.leave_out), unreachable)


def _is_deleted(item: pystac.Item, matched_files: Container[str]) -> bool:
    """Test whether an item is still listed, but lacks one of the local files that were matched, given by name."""
    hrefs = (asset.get_absolute_href() or asset.href for asset in item.assets.values())
    paths = (Path(href) for href in hrefs if not is_url(href) and not href.startswith("/vsi"))
    return any(path.name in matched_files and path.is_absolute() and not path.exists() for path in paths)


def _name_level(item: pystac.Item) -> str:
    """Return the processing level of a scene, or its sensor if the level is unknown."""
    try:
        return sensors.product_of(item).name
    except ItemError:
        return sensors.sensor_of(item).name


def resolve_config(
    config: RunConfig, items: pystac.ItemCollection | None = None, kernel: UserKernel | None = None
) -> tuple[RunConfig, pystac.ItemCollection]:
    """Complete the config with the defaults of its sensors and of its stored matches; return it with its scenes.

    The scenes are searched for, unless `items` are given. `kernel` is described in `prepare`.
    """
    if config.region.wanted:
        fix = advise("use `ogive run`", "{ogive.measure_region} and {ogive.plan_region}")
        raise ParameterError("region", rule="has many units, and this step works on one area", fix=fix)
    config = apply_stored_defaults(config)
    if kernel is None:
        config.make_kernel()  # validate the kernel before any search
    if items is None:
        items = find_for_run(config)
    return config.for_sensors(sensors.sensor_of(item).name for item in items), items


def select_usable_items(config: RunConfig, items: pystac.ItemCollection) -> list[pystac.Item]:
    """Align the scenes of a begun run, and drop those that are copies, are screened out or have no usable pixel."""
    items = align_run(config, items).items
    cube = open_run_cube(config, items)
    screened = (load_choices(config.output) or Choices()).screened
    cube = drop_scenes(cube, {*list_copies(items, cube), *screened})
    usable_fraction = usable_share(items, cube, config.cube.band, sign=config.cube.sign)
    return select_items(items, without_empty(cube, usable_fraction))


def open_run_cube(config: RunConfig, items: Iterable[pystac.Item]) -> xr.Dataset:
    """Open scenes on the grid that the run file specifies."""
    options = dict(config.cube)
    if config.search.aoi is None:
        area = None
        options["buffer"] = 0.0  # the common area of the scenes already includes stable ground
    else:
        area = resolve_aoi(config.search.aoi, config.search.outlines)
    return open_cube(items, aoi=area, **options)


def open_on_grid(config: RunConfig, items: Iterable[pystac.Item], image_grid: GeoBox) -> xr.Dataset:
    """Open scenes on the grid that a run has already."""
    return open_cube(items, grid=image_grid, **config.cube.model_dump(exclude={"resolution", "buffer"}))


def without_empty(cube: xr.Dataset, share: pd.Series) -> xr.Dataset:
    """Return the cube without the scenes whose `share` of usable pixels is 0, and log their ids.

    Unreadable scenes (NaN) stay in the cube, so that each of their vectors is flagged with the reason.
    """
    empty_ids = share.index[share == 0]
    if len(empty_ids):
        text = "left out %d of %s, with no usable pixel here: %s"
        log.warning(text, len(empty_ids), format_count(len(share), "scene"), join_names(empty_ids))
    return drop_scenes(cube, set(empty_ids))

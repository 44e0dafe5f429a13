"""One scene for each acquisition: archives list some twice, under two ids.

Sentinel-2 from before 2022 was reprocessed, and Landsat replaces its real-time version (RT) after some weeks. Treated
as two scenes they would give four pairs instead of one, and the inversion would count copies as independent.
"""

import logging
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from operator import itemgetter
from typing import Any

import numpy as np
import pystac
import shapely
from shapely.geometry import shape
from shapely.geometry.base import BaseGeometry

from ..core._inputs.untrusted import wrap_parse_errors
from ..core._inputs.urls import is_rooted, is_web, normalise_href, scheme_of
from ..core._runtime.words import format_count
from ..errors import ItemError, join_names
from . import _passes, _time_of_day, sensors
from ._remote.signing import locate_free
from .sensors._geometry import COPERNICUS_DEM, landsat_collection, name_geometry

log = logging.getLogger("ogive")

MSS = "Landsat's MSS (60 m, other bands)"
REPLACED = "ogive:replaced"
"""Item property: the number of other versions of its acquisition in the source."""
OVERPASS = timedelta(minutes=30)
"""Scenes of one satellite that are closer in time belong to one overpass. Archives date a tile by its own time or by
the start of its strip, and the satellite returns after 90 minutes or more."""
_MAX_VERSION_GAP = timedelta(minutes=1)
"""The most by which two versions of a scene differ in time, unless it is of a known satellite on a fixed track."""
_MAX_CANDIDATES = 8
"""Most scenes of one platform and tile within that time: halves of a tile, and unrecognised versions."""
_MIN_FOOTPRINT_IOU = 0.5
"""Intersection over union from which two footprints count as the same; halves of a tile stay below it."""
_Choose = Callable[[list[pystac.Item]], pystac.Item]


def select_matchable(items: Iterable[pystac.Item]) -> list[pystac.Item]:
    """Return the scenes that can be matched, with a time of day where one can be estimated.

    The slices of a radar pass become one scene. Unsupported instruments and older collections of a Landsat scene are
    dropped with a warning.
    """
    items = list(items)
    supported = [item for item in items if not any(sensors.is_other(item, s) for s in sensors.sensors().values())]
    if len(supported) < len(items):
        log.warning(
            "%s left out", format_count(len(items) - len(supported), f"scene of {MSS} is", f"scenes of {MSS} are")
        )
    if older := find_superseded(supported):
        text = "%d Landsat scenes are left out, because a later collection of each is present: %s"
        log.warning(text, len(older), join_names(older))
    return _fill_times(_merge_passes([item for item in supported if item.id not in older]))


def _fill_times(items: list[pystac.Item]) -> list[pystac.Item]:
    scenes = []
    for item in items:
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            if not (item.datetime or item.common_metadata.start_datetime):
                return items  # the caller refuses it
            scenes.append(_time_of_day.DatedItem(item, date_of(item), tile_of(item)))
    with wrap_parse_errors("items"):
        return _time_of_day.fill_times(scenes)


def time_error(item: pystac.Item) -> float:
    """Return the uncertainty of an item's time [hours]."""
    return _time_of_day.time_error(item, date_of(item))


def find_superseded(items: Iterable[pystac.Item]) -> dict[str, str]:
    """Find Landsat scenes that are also present in a later collection: id -> id of the latest version."""
    versions: dict[tuple[Any, ...], list[tuple[int, str]]] = defaultdict(list)
    for item in items:
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            number = landsat_collection(item.id, sensors.sensor_of(item).name, sensors.processing_baseline(item))
            if number >= 0 and (tile := tile_of(item)):
                # Compare dates only, because a version may have no time of day.
                versions[sensors.platform_of(item), tile, date_of(item).astimezone(UTC).date()].append(
                    (number, item.id)
                )
    return {
        name: latest
        for group in versions.values()
        for highest, latest in [max(group)]
        for number, name in group
        if number < highest and name != latest
    }


def _merge_passes(items: list[pystac.Item]) -> list[pystac.Item]:
    """Return the items in order, with the slices of each radar pass merged into one."""
    radar = []
    for position, item in enumerate(items):
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            if sensors.sensor_of(item).radar:
                geometry = item.collection_id or "", sensors.platform_of(item), sensors.relative_orbit(item)
                radar.append((geometry, date_of(item).timestamp(), item.id, position))
    scenes = {position: [item] for position, item in enumerate(items)}
    pass_geometry = None
    pass_start = 0.0
    first = 0
    for geometry, time, _, position in sorted(radar):
        if geometry == pass_geometry and time - pass_start <= _passes.MAX_PASS_DURATION_S:
            scenes[first] += scenes.pop(position)
        else:
            pass_geometry = geometry
            pass_start = time
            first = position
    with wrap_parse_errors("slices of a radar's pass"):
        return [_passes.merge_slices(slices) for slices in scenes.values()]


def scene_metadata(item: pystac.Item) -> dict[str, str | float]:
    """Return the metadata of a scene, under the names that cubes and scene tables use."""
    mission, satellite, instrument = sensors.codes(item)
    azimuth, elevation = sensors.sun_angles(item)
    return {
        "platform": sensors.platform_of(item),
        "sensor": sensors.sensor_of(item).name,
        "relative_orbit": sensors.relative_orbit(item),
        "processing_baseline": sensors.processing_baseline(item),
        "mission_code": mission,
        "satellite_code": satellite,
        "sensor_code": instrument,
        "cloud_cover": sensors.cloud_cover(item),
        "cloud_cover_land": sensors.cloud_cover(item, land=True),
        "sun_azimuth": azimuth,
        "sun_elevation": elevation,
    }


def asset_href(item: pystac.Item, asset: str) -> str:
    """Return the absolute URL or path of an asset, correcting prefixes that are known to be wrong or to need keys."""
    href = normalise_href(item.assets[asset].href)
    self_href = item.get_self_href()
    if not is_rooted(href) or (self_href and is_web(self_href) and not scheme_of(item.assets[asset].href)):
        href = normalise_href(item.assets[asset].get_absolute_href() or href)
    for product in sensors.sensor_of(item).products:
        if product.moved and item.collection_id in product.collections and href.startswith(product.moved[0]):
            return product.moved[1] + href.removeprefix(product.moved[0])
    return locate_free(href)


def tile_of(item: pystac.Item) -> str:
    """Return the tile, or path and row, of an item: `32TPS`, `138041`; "" if unknown.

    Examples
    --------
    >>> date = datetime(2021, 7, 5)
    >>> names = ("S2A_1CCV_20210705_0_L2A", "S2B_MSIL2A_20210705T101559_N0301_R065_T32TPS_20210705T132302")
    >>> [tile_of(pystac.Item(name, None, None, date, {})) for name in names]
    ['01CCV', '32TPS']
    """
    return parse_tile(item.id, sensors.sensor_of(item).name, sensors.relative_orbit(item))


def parse_tile(name: Any, sensor: Any, orbit: Any) -> str:
    """Return the same as `tile_of`, from the id, sensor and relative orbit in a scene table."""
    definition = sensors.sensors().get(sensor)
    if definition is None or not definition.tile_pattern:
        return str(orbit).partition(" ")[0]
    match = re.search(definition.tile_pattern, str(name))
    return match[1].zfill(5) if match else ""


def select_best_versions(items: Iterable[pystac.Item], choose: _Choose = itemgetter(0)) -> list[pystac.Item]:
    """Select one item for each acquisition, and record how many it replaces.

    Where there are several, `choose` receives them sorted by newest geometry, baseline and tier.
    """
    versions: dict[str, list[list[pystac.Item]]] = defaultdict(list)
    for item in sorted(_fill_times(_merge_passes(list(items))), key=date_of):
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            tile = tile_of(item)
            groups = versions[f"{sensors.platform_of(item)} {tile}"]
            matching = next(
                (group for group in groups[-_MAX_CANDIDATES:] if tile and is_same_acquisition(item, group[0])), None
            )
        if matching is None:
            groups.append([item])
        else:
            matching.append(item)
    return [_select_version(group, choose) for groups in versions.values() for group in groups]


def is_same_acquisition(item: pystac.Item, other: pystac.Item) -> bool:
    """Return True if two items of one platform and tile are the same acquisition."""
    if abs(date_of(item) - date_of(other)) > _max_version_gap(item):
        return False
    a = footprint_of(item)
    b = footprint_of(other)
    return a is None or b is None or bool(a.intersection(b).area >= _MIN_FOOTPRINT_IOU * a.union(b).area)


def _max_version_gap(item: pystac.Item) -> timedelta:
    """Return by how much the times of two versions of a scene may differ: reprocessing can move one by minutes.

    Within an overpass, other scenes of the same ground may come from a camera, a stereo pair or another satellite.
    """
    sensor = sensors.sensor_of(item)
    return OVERPASS if sensor.repeat_cycle and sensors.platform_of(item) != sensor.name else _MAX_VERSION_GAP


def find_replacements(stored: Mapping[str, np.datetime64], current: Mapping[str, np.datetime64]) -> dict[str, str]:
    """Find the scenes that replace stored ones which the source no longer has: new id -> stored id.

    Parameters
    ----------
    stored, current : mapping of ids to dates

    Examples
    --------
    >>> date = np.datetime64("2024-03-14T10:20:31")
    >>> quick = {"LC08_L1TP_138041_20240314_20240314_02_RT": date}
    >>> find_replacements(quick, {"LC08_L1TP_138041_20240314_20240401_02_T1": date})
    {'LC08_L1TP_138041_20240314_20240401_02_T1': 'LC08_L1TP_138041_20240314_20240314_02_RT'}
    """
    vanished: dict[tuple[str, str, timedelta], list[str]] = defaultdict(list)
    for name in set(stored) - set(current):
        vanished[_parse_id(name)].append(name)
    replacements = {}
    for name, date in current.items() if vanished else ():
        platform, tile, max_gap = _parse_id(name)
        for earlier in vanished.get((platform, tile, max_gap), ()):
            if abs(date - stored[earlier]) <= np.timedelta64(max_gap):
                replacements[name] = earlier
    return replacements


def _parse_id(name: str) -> tuple[str, str, timedelta]:
    """Return platform, tile and `_max_version_gap`; an id without a tile, as of the user's files, stands for itself."""
    item = pystac.Item(name, None, None, datetime(2000, 1, 1), {})
    try:
        platform, tile = sensors.platform_of(item), tile_of(item)
    except ItemError:
        tile = ""
    return (platform, tile, _max_version_gap(item)) if tile else (name, "", _MAX_VERSION_GAP)


def _select_version(versions: list[pystac.Item], choose: _Choose) -> pystac.Item:
    if len(versions) == 1:
        return versions[0]
    chosen = choose(sorted(versions, key=_rank, reverse=True)).clone()
    chosen.properties[REPLACED] = len(versions) - 1
    return chosen


def _rank(item: pystac.Item) -> tuple[bool, str, int, bool, str, str]:
    tiers = sensors.sensor_of(item).tiers
    tier = next((k for k, name in enumerate(tiers) if re.search(f"_{name}(_|$)", item.id)), -1)
    baseline = sensors.processing_baseline(item)
    date = np.datetime64(date_of(item).astimezone(UTC).date())
    is_newest = name_geometry(item.id, sensors.sensor_of(item).name, baseline, date) == COPERNICUS_DEM
    # Of two copies of one product, Earth Search states the offset reliably only in this collection.
    is_reliable = item.collection_id == "sentinel-2-c1-l2a"
    return is_newest, baseline, tier, is_reliable, str(item.properties.get("updated", "")), item.id


def date_of(item: pystac.Item) -> datetime:
    """Return the acquisition time of an item, or its start; raise ItemError if it has neither."""
    date = item.datetime or item.common_metadata.start_datetime
    if date is None:
        raise ItemError(f"item {item.id!r}", rule="needs a date", fix="set its datetime or start_datetime")
    return date if date.tzinfo else date.replace(tzinfo=UTC)


def footprint_of(item: pystac.Item) -> BaseGeometry | None:
    """Return the geometry of an item, else its bounding box; None if it has neither."""
    if item.geometry is None:
        # A box has four numbers, or six with heights in between.
        if item.bbox is None:
            return None
        west, south, east, north = (item.bbox[i] for i in ((0, 1, 3, 4) if len(item.bbox) == 6 else (0, 1, 2, 3)))
        return shapely.box(west, south, east, north)
    geometry = shape(item.geometry)
    return geometry if geometry.is_valid else shapely.make_valid(geometry)

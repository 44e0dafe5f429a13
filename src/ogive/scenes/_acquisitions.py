"""One acquisition, one scene: archives hold some twice, under two ids.

Sentinel-2 of before 2022 was processed again, and Landsat replaces its quick version (RT) after some weeks. Taken as
two scenes they would give four pairs for one, and the inversion would take copies for measurements of their own.
"""

import logging
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

import numpy as np
import pystac
import shapely
from shapely.geometry import shape
from shapely.geometry.base import BaseGeometry

from ..core._inputs.untrusted import understood
from ..core._inputs.urls import is_rooted, is_web, plain_href, scheme_of
from ..errors import ItemError, listed
from . import _passes, _time_of_day, sensors

log = logging.getLogger("ogive")

MSS = "Landsat's MSS (60 m, other bands)"
REPLACED = "ogive:replaced"
"""Of an item: how many other versions of its acquisition the source has."""
COLLECTIONS = ("pre-collection", "Collection 1", "Collection 2")
"""Of Landsat, by their numbers; each was placed on the map anew."""
OVERPASS = timedelta(minutes=30)
"""Scenes of one satellite that are closer in time are of one overpass: archives date a tile by itself or by the start
of its strip, and the satellite comes back after 90 minutes or more."""
_MOMENT = timedelta(minutes=1)
"""Two processings of one scene may differ in its time by seconds; a satellite comes back after 99 minutes or more."""
_MOST = 8
"""Scenes of one platform and tile within that time, at most: halves, and versions that are not seen as the same."""
_SHARED = 0.5
"""Part of the union of two footprints that both cover, from which on they are the same; halves of a tile are not."""


def matchable(items: Iterable[pystac.Item]) -> list[pystac.Item]:
    """The scenes that some items hold, with a time of day where it can be told.

    A pass of a radar is one scene. Instruments that sensor files leave out, and older collections of a Landsat scene,
    are left out with a warning.
    """
    items = list(items)
    kept = [item for item in items if not any(sensors.is_other(item, s) for s in sensors.sensors().values())]
    if len(kept) < len(items):
        log.warning("%d scenes of %s are left out", len(items) - len(kept), MSS)
    if older := superseded(kept):
        text = "%d Landsat scenes are left out, because a later collection of each is there: %s"
        log.warning(text, len(older), listed(older))
    return _with_times(_whole_passes([item for item in kept if item.id not in older]))


def _with_times(items: list[pystac.Item]) -> list[pystac.Item]:
    scenes = []
    for item in items:
        with understood(f"item {item.id!r:.80}"):
            if not (item.datetime or item.common_metadata.start_datetime):
                return items  # the caller refuses it
            scenes.append(_time_of_day.Scene(item, date_of(item), tile_of(item)))
    with understood("items"):
        return _time_of_day.with_times(scenes)


def time_error(item: pystac.Item) -> float:
    """How far the time of an item may be off [hours]."""
    return _time_of_day.time_error(item, date_of(item))


def landsat_collection(name: Any, sensor: Any, baseline: Any) -> int:
    """The number of a scene's collection, 0 for the time before them; -1 if it is not known, or not Landsat.

    Examples
    --------
    >>> names = ("LC80630182016200LGN00_B8", "LC08_L1TP_063018_20160718_20170222_01_T1", "LC08_063018_20160718")
    >>> [landsat_collection(name, "landsat", "") for name in names], landsat_collection(names[2], "landsat", "02")
    ([0, 1, -1], 2)
    """
    if sensor != "landsat":
        return -1
    if match := re.fullmatch(r"0?([12])(?:\.0)?", str(baseline)) or re.search(r"_\d{8}_0([12])(?!\d)", str(name)):
        return int(match[1])
    return 0 if re.search(r"L[COTE]\d{14}[A-Z]{3}\d\d", str(name)) else -1


def superseded(items: Iterable[pystac.Item]) -> dict[str, str]:
    """Landsat scenes whose acquisition is there in a later collection, too: id -> id of that one."""
    versions: dict[tuple[Any, ...], list[tuple[int, str]]] = defaultdict(list)
    for item in items:
        with understood(f"item {item.id!r:.80}"):
            number = landsat_collection(item.id, sensors.sensor_of(item).name, sensors.processing_baseline(item))
            if number >= 0 and (tile := tile_of(item)):
                # By the day, because one of them may have no time.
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


def _whole_passes(items: list[pystac.Item]) -> list[pystac.Item]:
    """The items in their order, the slices of a radar's pass as one."""
    radar = []
    for position, item in enumerate(items):
        with understood(f"item {item.id!r:.80}"):
            if sensors.sensor_of(item).radar:
                view = item.collection_id or "", sensors.platform_of(item), sensors.relative_orbit(item)
                radar.append((view, date_of(item).timestamp(), item.id, position))
    scenes = {position: [item] for position, item in enumerate(items)}
    last_view, begun, first = None, 0.0, 0
    for view, time, _, position in sorted(radar):
        if view == last_view and time - begun <= _passes.SECONDS:
            scenes[first] += scenes.pop(position)
        else:
            last_view, begun, first = view, time, position
    with understood("slices of a radar's pass"):
        return [_passes.joined(slices) for slices in scenes.values()]


def described(item: pystac.Item) -> dict[str, str | float]:
    """What cubes and tables of scenes say of a scene, by the names that it has there."""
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


def address(item: pystac.Item, asset: str) -> str:
    """Where an asset is, also where the archive names another place."""
    href = plain_href(item.assets[asset].href)
    own = item.get_self_href()
    if not is_rooted(href) or (own and is_web(own) and not scheme_of(item.assets[asset].href)):
        href = plain_href(item.assets[asset].get_absolute_href() or href)
    for product in sensors.sensor_of(item).products:
        if product.moved and item.collection_id in product.collections and href.startswith(product.moved[0]):
            return product.moved[1] + href.removeprefix(product.moved[0])
    return href


def tile_of(item: pystac.Item) -> str:
    """The tile, or path and row: `32TPS`, `138041`; "" where unknown.

    Examples
    --------
    >>> date = datetime(2021, 7, 5)
    >>> names = ("S2A_1CCV_20210705_0_L2A", "S2B_MSIL2A_20210705T101559_N0301_R065_T32TPS_20210705T132302")
    >>> [tile_of(pystac.Item(name, None, None, date, {})) for name in names]
    ['01CCV', '32TPS']
    """
    return tile_named(item.id, sensors.sensor_of(item).name, sensors.relative_orbit(item))


def tile_named(name: Any, sensor: Any, orbit: Any) -> str:
    """The same from the id, sensor and relative orbit in a table of scenes."""
    known = sensors.sensors().get(sensor)
    if known is None or not known.tile_pattern:
        return str(orbit).partition(" ")[0]
    match = re.search(known.tile_pattern, str(name))
    return match[1].zfill(5) if match else ""


def best(items: Iterable[pystac.Item]) -> list[pystac.Item]:
    """One item for each acquisition: the highest baseline or tier; how many it replaces stands in its properties."""
    versions: dict[str, list[list[pystac.Item]]] = defaultdict(list)
    for item in sorted(_with_times(_whole_passes(list(items))), key=date_of):
        with understood(f"item {item.id!r:.80}"):
            tile = tile_of(item)
            groups = versions[f"{sensors.platform_of(item)} {tile}"]
            same = next((group for group in groups[-_MOST:] if tile and is_same(item, group[0])), None)
        if same is None:
            groups.append([item])
        else:
            same.append(item)
    return [_chosen(group) for groups in versions.values() for group in groups]


def is_same(one: pystac.Item, other: pystac.Item) -> bool:
    """Whether two items of one platform and tile are the same acquisition."""
    if abs(date_of(one) - date_of(other)) > _MOMENT:
        return False
    a, b = footprint_of(one), footprint_of(other)
    return a is None or b is None or bool(a.intersection(b).area >= _SHARED * a.union(b).area)


def versions_of(held: Mapping[str, np.datetime64], found: Mapping[str, np.datetime64]) -> dict[str, str]:
    """Scenes that have taken the place of held ones, which are not found any more: id -> id of the held one.

    Parameters
    ----------
    held, found : mapping of ids to dates

    Examples
    --------
    >>> date = np.datetime64("2024-03-14T10:20:31")
    >>> quick = {"LC08_L1TP_138041_20240314_20240314_02_RT": date}
    >>> versions_of(quick, {"LC08_L1TP_138041_20240314_20240401_02_T1": date})
    {'LC08_L1TP_138041_20240314_20240401_02_T1': 'LC08_L1TP_138041_20240314_20240314_02_RT'}
    """
    gone: dict[tuple[str, str], list[str]] = defaultdict(list)
    for name in set(held) - set(found):
        gone[_place(name)].append(name)
    moment = np.timedelta64(_MOMENT)
    return {
        name: earlier
        for name, date in found.items()
        for earlier in (gone.get(_place(name), ()) if gone else ())
        if abs(date - held[earlier]) <= moment
    }


def _place(name: str) -> tuple[str, str]:
    """Platform and tile of an id; the id itself where it does not tell them, as of one's own files."""
    item = pystac.Item(name, None, None, datetime(2000, 1, 1), {})
    try:
        platform, tile = sensors.platform_of(item), tile_of(item)
    except ItemError:
        return name, ""
    return (platform, tile) if tile else (name, "")


def _chosen(versions: list[pystac.Item]) -> pystac.Item:
    if len(versions) == 1:
        return versions[0]
    chosen = max(versions, key=_rank).clone()
    chosen.properties[REPLACED] = len(versions) - 1
    return chosen


def _rank(item: pystac.Item) -> tuple[str, int, str, str]:
    tiers = sensors.sensor_of(item).tiers
    tier = next((k for k, name in enumerate(tiers) if re.search(f"_{name}(_|$)", item.id)), -1)
    return sensors.processing_baseline(item), tier, str(item.properties.get("updated", "")), item.id


def date_of(item: pystac.Item) -> datetime:
    """When an item was taken, or began to be; ItemError where it does not say."""
    date = item.datetime or item.common_metadata.start_datetime
    if date is None:
        raise ItemError(f"item {item.id!r}", rule="needs a date", fix="set its datetime or start_datetime")
    return date if date.tzinfo else date.replace(tzinfo=UTC)


def footprint_of(item: pystac.Item) -> BaseGeometry | None:
    """The outline of an item, else its box; None where it has neither."""
    if item.geometry is None:
        # A box has four numbers, or six with heights in between.
        if item.bbox is None:
            return None
        west, south, east, north = (item.bbox[i] for i in ((0, 1, 3, 4) if len(item.bbox) == 6 else (0, 1, 2, 3)))
        return shapely.box(west, south, east, north)
    geometry = shape(item.geometry)
    return geometry if geometry.is_valid else shapely.make_valid(geometry)

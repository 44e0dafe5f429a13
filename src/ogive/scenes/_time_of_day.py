"""Scenes that have a day and no time of day: Landsat without its MTL, many exports, images of one's own.

They stand at midnight, which is harmless among themselves. Beside scenes that have a time, a pair would be up to a day
too short or too long. So they take the time of a scene of their track, else that at which their satellite passes.
"""

import logging
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, time, timedelta
from typing import NamedTuple

import pystac
from shapely.geometry import shape

from ..core._inputs.untrusted import understood
from . import sensors

log = logging.getLogger("ogive")

TIME_ERROR = "ogive:time_error"
"""Of an item: how far its time may be off [hours]. Without it, a time of exactly midnight UTC counts as unknown."""
UNKNOWN = 24.0
"""The error of a day without a time [hours]."""
_SAME_TRACK, _SAME_TILE = 0.1, 0.4
"""Errors of a time that is taken from another scene [hours]; neighbouring tracks are ten minutes apart."""
_EQUATOR = {
    "landsat": (10.15, 0.5),
    "landsat-4": (9.6, 1.0),
    "landsat-5": (9.6, 1.0),
    "landsat-7": (10.0, 2.5),
    "sentinel-2": (10.5, 0.4),
    "aster": (10.5, 1.5),
    "spot": (10.25, 1.0),
    "pleiades": (10.5, 1.0),
    "planetscope": (10.25, 2.0),
}
"""Local mean time at which a sensor or platform crosses the equator southwards, and its error [hours]."""
_INCLINATION = math.radians(98.3)
"""Of these orbits, to half a degree."""
_POLAR = 78.0
"""Beyond this latitude tracks run from east to west, and the place tells the time less well [degrees]."""


class Scene(NamedTuple):
    """An item, when it was taken (UTC), and its tile, or path and row."""

    item: pystac.Item
    when: datetime
    tile: str


class _Estimate(NamedTuple):
    """A time of day (UTC) and its error [hours]."""

    hour: float
    error: float


def time_error(item: pystac.Item, when: datetime) -> float:
    """How far the time of an item may be off [hours]: 0 where it is stated, `UNKNOWN` where only the day is."""
    return float(item.properties.get(TIME_ERROR, UNKNOWN if when.astimezone(UTC).time() == time() else 0.0))


def with_times(scenes: Sequence[Scene]) -> list[pystac.Item]:
    """The items in their order; those without a time of day become copies with an estimate, if pairs need it."""
    errors = [time_error(scene.item, scene.when) for scene in scenes]
    items = [scene.item for scene in scenes]
    if UNKNOWN not in errors:
        return items
    timed: dict[tuple[str, ...], list[Scene]] = defaultdict(list)
    for scene, error in zip(scenes, errors, strict=True):
        for key, _ in _tracks(scene) if error == 0 else ():
            timed[key].append(scene)
    estimates = {
        k: estimate
        for k, scene in enumerate(scenes)
        if errors[k] == UNKNOWN and (estimate := _from_track(scene, timed) or _from_place(scene.item))
    }
    # Days alone give the right spans, unless midnight UTC falls between the passes of two tracks.
    hours = [estimate.hour for estimate in estimates.values()]
    if not hours or (set(errors) == {UNKNOWN} and max(hours) - min(hours) < 12):
        return items
    for k, (hour, error) in estimates.items():
        items[k] = items[k].clone()
        items[k].datetime = scenes[k].when + timedelta(seconds=round(hour * 3600))
        # So near midnight, the scene may be of the other end of its day.
        items[k].properties[TIME_ERROR] = error if error < hour < 24 - error else UNKNOWN - error
    log.info("%d scenes without a time of day get that of their satellite's pass", len(estimates))
    return items


def _tracks(scene: Scene) -> Iterable[tuple[tuple[str, ...], float]]:
    """What scenes share that are taken at the same time of day, and how well they agree [hours]; the best first."""
    with understood(f"item {scene.item.id!r:.80}"):
        sensor, platform = sensors.sensor_of(scene.item), sensors.platform_of(scene.item)
        orbit = sensors.relative_orbit(scene.item)
    if not (sensor.orbit_fields and (sensor.radar or sensor.name in _EQUATOR)):
        return
    # The orbits of the older Landsats have drifted by hours; the other satellites of a sensor keep one time.
    fleet = platform if platform in _EQUATOR and sensor.name == "landsat" else sensor.name
    if orbit and (not sensor.radar or orbit[1:2].isdigit()):
        # An orbit runs from pole to pole in most of an hour, but the scenes of one area lie within minutes.
        yield (fleet, "track", orbit[:3] if sensor.name == "landsat" else orbit), _SAME_TRACK
    if scene.tile and not sensor.radar:
        yield (fleet, "tile", scene.tile), _SAME_TILE


def _from_track(scene: Scene, timed: dict[tuple[str, ...], list[Scene]]) -> _Estimate | None:
    """The time of day of the nearest scene of the same track, else of the same tile."""
    for key, error in _tracks(scene):
        if others := timed.get(key):
            day = scene.when.astimezone(UTC).date()
            nearest = min(
                others, key=lambda s: (abs(s.when.astimezone(UTC).date() - day), s.tile != scene.tile, s.when)
            )
            clock = nearest.when.astimezone(UTC)
            return _Estimate(clock.hour + clock.minute / 60 + clock.second / 3600, error)
    return None


def _from_place(item: pystac.Item) -> _Estimate | None:
    """When a sun-synchronous satellite passes the middle of a scene by day."""
    with understood(f"item {item.id!r:.80}"):
        orbit = _EQUATOR.get(sensors.platform_of(item)) or _EQUATOR.get(sensors.sensor_of(item).name)
        box = item.bbox or (shape(item.geometry).bounds if item.geometry else None)
        if orbit is None or not box:
            return None
        west, south, east, north = (box[k] for k in ((0, 1, 3, 4) if len(box) == 6 else (0, 1, 2, 3)))
    longitude, latitude = (west + east) / 2 + (180 if abs(east - west) > 180 else 0), (south + north) / 2
    error = orbit[1] + (2 if abs(latitude) > _POLAR else 0)
    return _Estimate(pass_hour(orbit[0], longitude, latitude), error)


def pass_hour(equator: float, longitude: float, latitude: float) -> float:
    """The time (UTC) at which a satellite passes a place southwards, from its local time at the equator [hours].

    Examples
    --------
    >>> round(pass_hour(10.15, -141.7, 60.2), 1)  # Landsat 8 over Yahtse Glacier
    20.6
    """
    # The orbit leans, so local time is later in the north and earlier in the south.
    sine = -math.tan(math.radians(latitude)) / math.tan(_INCLINATION)
    return (equator + (math.degrees(math.asin(max(-1.0, min(1.0, sine)))) - longitude) / 15) % 24

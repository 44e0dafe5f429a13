"""Orbits for exports that do not name theirs, from the days and times at which a satellite returns.

Two orbits see ice that has thinned in different places, which looks like motion. Sentinel-2 repeats an orbit every five
days and Landsat every eight, so the date modulo this cycle names the orbit. Other images have dates too: orbits are
assumed only if the pixel size is the satellite's, and chance would hardly put the dates on so few neighbouring orbits.
Times of day, where all scenes have them, tell apart any number of orbits, also on other pixels (`_pass_times`).

Since March 2025, Sentinel-2A flies one orbit on a day on which 2B flies the next. A scene that may be of either gets
the orbit "", and so no partner.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, date, datetime, time
from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np
import pystac
from numpy.typing import NDArray

from . import _acquisitions, sensors
from ._pass_times import DAY_S, count_days_per_clock, do_recur, group_passes, regroup_by_clock
from .sensors._metadata import ASSUMED_ORBIT


class _Cycle(NamedTuple):
    """The days after which a fleet repeats an orbit and takes the next one, its pixel sizes [m] and first day."""

    sensor: str
    days: int
    days_to_neighbour: int
    pixel_sizes: tuple[float, ...]
    launch: date
    extra: Mapping[str, Any] | None = None
    """The `platform` that flies each orbit `days_behind` the others, `since` some day."""


_MAX_CHANCE = 0.05
"""Largest probability that random dates fit as well. Two orbits need six dates of Sentinel-2, or four of Landsat."""
_PIXEL_TOLERANCE = 0.02
"""Relative change of a pixel's size by reprojection."""
_METRES_PER_DEGREE = 111_320


def assume_orbits(items: Sequence[pystac.Item]) -> None:
    """Give the scenes without an orbit the property `ASSUMED_ORBIT`, if their times or dates reveal one."""
    cycles = _list_cycles()
    for cycle in cycles:
        scenes = [item for item in items if _may_be_of(cycle, item)]
        _assign(scenes, _name_by_times(scenes, cycle) or _name_by_dates(scenes, cycle))
    # Times of day also reveal a satellite whose images were resampled, as Landsat's are to go with Sentinel-2's.
    finest = min(size for cycle in cycles for size in cycle.pixel_sizes) * (1 - _PIXEL_TOLERANCE)
    for cycle in cycles:
        unnamed = [item for item in items if ASSUMED_ORBIT not in item.properties and _is_unknown(item, cycle)]
        scenes = [item for item in unnamed if _measure_pixel(item) >= finest]
        _assign(scenes, _name_by_times(scenes, cycle))


def _assign(scenes: Sequence[pystac.Item], names: Sequence[str]) -> None:
    # Images of unknown origin are paired with each other anyway, so one orbit would tell nothing new.
    if len(set(names)) > 1 or not all(map(sensors.relative_orbit, scenes)):
        for item, name in zip(scenes, names, strict=False):
            item.properties[ASSUMED_ORBIT] = name


def _name_by_dates(scenes: Sequence[pystac.Item], cycle: _Cycle) -> list[str]:
    """Name the orbit of each scene by its day of the cycle; no names if chance could explain the dates."""
    days = [_find_fleet_day(item, cycle) for item in scenes]
    if not _fit_orbits(days, cycle):
        return []
    is_unsure = _find_unsure(scenes, np.array(days), cycle)
    return ["" if unsure else _name_day(day, cycle) for day, unsure in zip(days, is_unsure, strict=True)]


def _find_unsure(scenes: Sequence[pystac.Item], days: NDArray[np.int64], cycle: _Cycle) -> NDArray[np.bool_]:
    """Find the scenes that may be the fleet's on one orbit, or the extra satellite's on the neighbouring one."""
    if not cycle.extra:
        return np.zeros(days.size, np.bool_)
    is_unnamed = np.array([sensors.platform_of(item) in ("image", cycle.sensor) for item in scenes])
    may_be_extra = is_unnamed & (days >= cycle.extra["since"].toordinal())
    phases = days % cycle.days
    followed = (phases - cycle.extra["days_behind"]) % cycle.days
    # The fleet flies on the days of its known scenes, on those that others follow, and on those that recur in every
    # cycle: a single satellite returns only in every second one.
    _, firsts = np.unique(days % (2 * cycle.days), return_index=True)
    in_every_cycle = np.flatnonzero(np.bincount(phases[firsts]) > 1)
    of_fleet = np.concatenate([phases[~may_be_extra], followed, in_every_cycle])
    return np.asarray(may_be_extra & np.isin(followed, phases) & np.isin(phases, of_fleet))


def _find_fleet_day(item: pystac.Item, cycle: _Cycle) -> int:
    """Return the number of the day of a scene; for an extra satellite, of the day on which its fleet flew the orbit."""
    day = _acquisitions.date_of(item).date()
    if cycle.extra and day >= cycle.extra["since"] and sensors.platform_of(item) == cycle.extra["platform"]:
        return day.toordinal() - int(cycle.extra["days_behind"])
    return day.toordinal()


def _name_by_times(scenes: Sequence[pystac.Item], cycle: _Cycle) -> list[str]:
    """Name the orbit of each scene by the time of its pass; no names if the scenes have no such times."""
    times = [_acquisitions.date_of(item) for item in scenes]
    seconds = np.array([when.timestamp() for when in times])
    is_nominal = len(set(seconds % DAY_S)) < 2
    if is_nominal or any(map(_acquisitions.time_error, scenes)):
        return []
    orbits = group_passes(seconds, cycle.days)
    days_per_orbit = 1
    if cycle.extra and seconds.max() >= (since := datetime.combine(cycle.extra["since"], time(), UTC).timestamp()):
        orbits = regroup_by_clock(seconds, orbits, since, cycle.extra["days_behind"], cycle.days)
        days_per_orbit = 2
    if not do_recur(seconds, orbits):
        return []
    is_of_fleet = all(sensors.sensor_of(item).name == cycle.sensor for item in scenes)
    if not is_of_fleet and count_days_per_clock(seconds, orbits, cycle.days) > days_per_orbit:
        return []
    names = np.full(len(scenes), "", object)
    for number in dict.fromkeys(orbits[np.argsort(seconds)]):
        orbit = np.flatnonzero(orbits == number)
        first = min(times[k] for k in orbit).astimezone(UTC)
        name = _name_day(first.toordinal(), cycle)
        # Near the poles, one day has several passes.
        names[orbit] = f"{name}, {first:%H:%M}" if name in names else name
    return list(names)


def _name_day(day: int, cycle: _Cycle) -> str:
    """Name an orbit by the number of a day on which it is flown. The name stays when later scenes are added."""
    return f"day {day % cycle.days + 1} of {cycle.days}"


def _list_cycles() -> list[_Cycle]:
    """List the repeat cycles that the sensor files state."""
    return [_Cycle(name, **sensor.repeat_cycle) for name, sensor in sensors.sensors().items() if sensor.repeat_cycle]


def _may_be_of(cycle: _Cycle, item: pystac.Item) -> bool:
    """Test whether a scene lacks an orbit, and is of this satellite or looks like it."""
    if sensors.sensor_of(item).name == cycle.sensor:
        return not sensors.relative_orbit(item)
    return _is_unknown(item, cycle) and any(
        math.isclose(_measure_pixel(item), usual, rel_tol=_PIXEL_TOLERANCE) for usual in cycle.pixel_sizes
    )


def _is_unknown(item: pystac.Item, cycle: _Cycle) -> bool:
    """Test whether an image names no sensor, and was taken after the launch of a fleet."""
    return item.properties.get("platform") == "image" and _acquisitions.date_of(item).date() >= cycle.launch


def _measure_pixel(item: pystac.Item) -> float:
    """Return the pixel size of an image [m]."""
    grid = sensors.file_geobox(item, next(iter(item.assets)))
    # Earth Engine's scale is that at the equator, in degrees and in Web Mercator.
    return abs(grid.resolution.y) * (_METRES_PER_DEGREE if grid.crs is not None and grid.crs.geographic else 1)


def _fit_orbits(days: Iterable[int], cycle: _Cycle) -> bool:
    """Test whether day numbers lie on neighbouring orbits that take turns, beyond chance."""
    phases = [day % cycle.days for day in sorted(set(days))]
    orbits = set(phases)
    n_neighbours = sum((phase + cycle.days_to_neighbour) % cycle.days in orbits for phase in orbits)
    # Composites that are dated by the calendar drift from one phase to the next, and never return.
    n_changes = sum(before != after for before, after in pairwise(phases))
    take_turns = len(orbits) == 1 or n_changes >= len(orbits)
    chance = cycle.days * (len(orbits) / cycle.days) ** len(phases)
    return n_neighbours == len(orbits) - 1 and take_turns and chance < _MAX_CHANCE

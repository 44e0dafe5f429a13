"""Orbits for exports that do not name theirs, from the days on which a satellite returns.

Two orbits see ice that has thinned in different places, which looks like motion. Sentinel-2 repeats an orbit every five
days and Landsat every eight, so the date modulo this cycle names the orbit. Other images have dates too: orbits are
assumed only if the pixel size is the satellite's, and chance would hardly put the dates on so few neighbouring orbits.
"""

import math
from collections.abc import Iterable, Sequence
from datetime import date
from itertools import pairwise
from typing import NamedTuple

import pystac

from . import _acquisitions, sensors
from .sensors._metadata import ASSUMED_ORBIT


class _Cycle(NamedTuple):
    """The days after which a fleet repeats an orbit and takes the next one, its pixel sizes [m] and first day."""

    sensor: str
    days: int
    days_to_neighbour: int
    pixel_sizes: tuple[float, ...]
    launch: date


_MAX_CHANCE = 0.05
"""Largest probability that random dates fit as well. Two orbits need six dates of Sentinel-2, or four of Landsat."""
_PIXEL_TOLERANCE = 0.02
"""Relative change of a pixel's size by reprojection."""
_METRES_PER_DEGREE = 111_320


def assume_orbits(items: Sequence[pystac.Item]) -> None:
    """Give the scenes without an orbit the property `ASSUMED_ORBIT`, if their dates reveal one."""
    for cycle in _list_cycles():
        scenes = [item for item in items if _may_be_of(cycle, item)]
        days = [_acquisitions.date_of(item).toordinal() for item in scenes]
        # Images of unknown origin are paired with each other anyway, so one orbit would tell nothing new.
        is_needed = len({day % cycle.days for day in days}) > 1 or not all(map(sensors.relative_orbit, scenes))
        if is_needed and _fit_orbits(days, cycle):
            for item, day in zip(scenes, days, strict=True):
                # The name depends on no other scene, so it stays when the folder grows.
                item.properties[ASSUMED_ORBIT] = f"day {day % cycle.days + 1} of {cycle.days}"


def _list_cycles() -> list[_Cycle]:
    """List the repeat cycles that the sensor files state."""
    return [_Cycle(name, **sensor.repeat_cycle) for name, sensor in sensors.sensors().items() if sensor.repeat_cycle]


def _may_be_of(cycle: _Cycle, item: pystac.Item) -> bool:
    """Test whether a scene lacks an orbit, and is of this satellite or looks like it."""
    if sensors.sensor_of(item).name == cycle.sensor:
        return not sensors.relative_orbit(item)
    if item.properties.get("platform") != "image" or _acquisitions.date_of(item).date() < cycle.launch:
        return False
    grid = sensors.file_geobox(item, next(iter(item.assets)))
    # Earth Engine's scale is that at the equator, in degrees and in Web Mercator.
    size = abs(grid.resolution.y) * (_METRES_PER_DEGREE if grid.crs is not None and grid.crs.geographic else 1)
    return any(math.isclose(size, usual, rel_tol=_PIXEL_TOLERANCE) for usual in cycle.pixel_sizes)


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

"""Acquisition metadata of an item: orbit, processing baseline, sun angles, cloud cover."""

import math
import re
from collections.abc import Mapping
from typing import Any

import pystac

from ._definitions import Sensor
from ._identify import id_and_product_names, normalise_name, sensor_of

ASSUMED_ORBIT = "ogive:assumed_orbit"
"""Item property: the orbit that its date reveals, as the day of the satellite's cycle: `day 2 of 5`."""


def relative_orbit(item: pystac.Item) -> str:
    """Return the repeated ground track: `R042` for Sentinel-2, path and row `138041` for Landsat; "" if unknown.

    Two scenes of one relative orbit share their viewing geometry, so the terrain shifts them by the same amount.
    Landsat 8 and 9 can point off nadir: `138041 aside 15` is a roll of 15 degrees. A radar adds its
    direction, a look to the left and its polarisation, as far as they are known: `R005 ascending VV`.
    """
    orbit = _ground_track(item)
    if (sensor := sensor_of(item)).radar:
        direction, side = (
            normalise_name(item.properties.get(f)) for f in ("sat:orbit_state", "sar:observation_direction")
        )
        band = next((name for name in sensor.default_bands if item.assets.keys() & sensor.bands[name]), "")
        return " ".join(filter(None, (orbit, direction, side if side == "left" else "", band.upper())))
    if (
        orbit
        and sensor.looks_aside
        and abs(roll := _first_number(item.properties, "ogive:roll", "view:off_nadir")) >= 0.5
    ):
        # Within half the field of view, rolls to the left and to the right show the same ground: the sign counts.
        return f"{orbit} aside {roll if abs(roll) < 7.5 else abs(roll):.0f}"
    return orbit


def _ground_track(item: pystac.Item) -> str:
    sensor = sensor_of(item)
    values = [item.properties.get(field) for field in sensor.orbit_fields]
    if ASSUMED_ORBIT in item.properties and all(value is None for value in values):
        return str(item.properties[ASSUMED_ORBIT])
    if all(value is not None for value in values):
        return sensor.orbit_prefix + "".join(f"{parse_integer(value):03d}" for value in values)
    groups = _search_names(item, sensor, sensor.orbit_pattern)
    return sensor.orbit_prefix + "".join(filter(None, groups)) if groups else ""


def processing_baseline(item: pystac.Item) -> str:
    """Return the processing baseline (Sentinel-2: `05.10`) or collection number (Landsat: `02`); "" if unknown."""
    sensor = sensor_of(item)
    declared = next(filter(None, map(item.properties.get, sensor.baseline_fields)), None)
    if not declared:
        return ".".join(_search_names(item, sensor, sensor.baseline_pattern))
    if isinstance(declared, bool) or not isinstance(declared, int | float):
        return str(declared)
    # Spreadsheets turn 05.10 into 5.1, and 02 into 2.
    return f"{declared:05.2f}" if re.compile(sensor.baseline_pattern).groups == 2 else f"{parse_integer(declared):02d}"


def sun_angles(item: pystac.Item) -> tuple[float, float]:
    """Return sun azimuth (clockwise from north) and elevation [degrees]; NaN if unknown."""
    properties = item.properties
    azimuth = _first_number(properties, "view:sun_azimuth", "s2:mean_solar_azimuth", "eo:sun_azimuth")
    elevation = _first_number(properties, "view:sun_elevation", "eo:sun_elevation")
    return azimuth, elevation if math.isfinite(elevation) else 90.0 - _first_number(properties, "s2:mean_solar_zenith")


def cloud_cover(item: pystac.Item, land: bool = False) -> float:
    """Return the cloud cover [percent] of the scene, or of its land (Landsat only); NaN if unknown or -1."""
    value = _first_number(item.properties, "landsat:cloud_cover_land" if land else "eo:cloud_cover")
    if land and math.isnan(value) and isinstance(statistics := item.properties.get("statistics"), Mapping):
        value = _first_number(statistics, "cloud_cover_land")  # as at Copernicus Data Space
    return value if value >= 0 else math.nan


def parse_integer(value: Any) -> int:
    """Parse an integer, also in the form that spreadsheets write: 108.0."""
    number = float(str(value))
    if not number.is_integer():
        raise ValueError(f"{value} is not an integer")
    return int(number)


def _first_number(properties: Mapping[str, Any], *names: str) -> float:
    return next((float(properties[name]) for name in names if properties.get(name) is not None), math.nan)


def _search_names(item: pystac.Item, sensor: Sensor, pattern: str) -> tuple[str, ...]:
    """Return the groups of a pattern in the first of the item's names that matches it."""
    matches = (re.search(pattern, name) for name in id_and_product_names(item, sensor))
    return next((match.groups() for match in matches if match), ())

"""Offline place names for an area: countries and glacier regions."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType

import shapely
from shapely.geometry.base import BaseGeometry

_COAST_TOLERANCE_DEG = 0.5
"""A point this far outside a country's coarse outline still counts as inside."""
_BORDER_TOLERANCE_DEG = 0.15
"""A point this close to a border may be on either side."""


@functools.cache
def countries() -> Mapping[str, BaseGeometry]:
    """Return the outline of each country by name, in longitude and latitude; together they are the land.

    From Natural Earth at 1:110 million (public domain): coasts and borders may be tens of kilometres off, and small
    islands are missing.

    >>> countries()["Somalia"].contains(shapely.Point(48.0, 6.0))
    True
    """
    return MappingProxyType({name: shapely.from_wkt(outline) for name, outline in _read_tsv("countries.tsv")})


def glacier_region(area: BaseGeometry) -> str | None:
    """Return the name of a glacier region (mountain range or polar land) that an area touches, if any.

    >>> glacier_region(shapely.Point(0.65, 42.64)), glacier_region(shapely.Point(2.35, 48.85))
    ('the Pyrenees', None)
    """
    return next((name for name, box in _load_glacier_regions() if box.intersects(area)), None)


def whereabouts(area: BaseGeometry) -> str:
    """Describe the location of an area, as the end of a sentence.

    >>> [whereabouts(shapely.Point(place)) for place in [(8.03, 46.5), (48, 6), (-30, 30)]]
    ['in the Alps (Switzerland)', 'in Somalia', 'at sea or on a small island']
    """
    point = area.representative_point()
    distances = {name: outline.distance(point) for name, outline in countries().items()}
    max_distance = min(min(distances.values()) + _BORDER_TOLERANCE_DEG, _COAST_TOLERANCE_DEG)
    country = " or ".join(name for name, distance in distances.items() if distance <= max_distance)
    region = glacier_region(point)
    if region and country and region != country:
        return f"in {region} ({country})"
    return f"in {region or country}" if region or country else "at sea or on a small island"


def if_swapped(area: BaseGeometry) -> str:
    """Describe the location with longitude and latitude swapped; return "" unless it has glaciers."""
    mirrored = shapely.transform(area, lambda corners: corners[:, ::-1])
    if glacier_region(mirrored.representative_point()) is None:
        return ""
    box = ", ".join(f"{degrees:g}" for degrees in mirrored.bounds)
    return f"with longitude and latitude swapped, ({box}), it lies {whereabouts(mirrored)}"


def check_location(area: BaseGeometry) -> str:
    """Return a warning if an area is far from all glaciers, else "". It is not an error: dunes move, too."""
    if glacier_region(area) is not None:
        return ""
    text = f"the area lies {whereabouts(area)}, far from the glaciers that ogive knows of"
    swapped = if_swapped(area)
    return f"{text}; {swapped}. Longitude comes first: (west, south, east, north)" if swapped else text


@functools.cache
def _load_glacier_regions() -> list[tuple[str, BaseGeometry]]:
    boxes = ((name, map(float, box.split())) for name, *texts in _read_tsv("ranges.tsv") for box in texts)
    return [(name, shapely.box(west, south, east, north)) for name, (west, south, east, north) in boxes]


def _read_tsv(name: str) -> list[list[str]]:
    lines = (Path(__file__).parent / "data" / name).read_text(encoding="utf-8").splitlines()
    return [line.split("\t") for line in lines if not line.startswith("#")]

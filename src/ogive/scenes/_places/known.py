"""Well-known glaciers: the table `data/glaciers.tsv`, and the outlines that its rows stand for.

Inventories leave many famous glaciers without a name. The table gives each a point on its ice and its size, which
identify it in any inventory, and its id in RGI 6.0. Outlets of ice sheets and ice caps have a box instead.
"""

import math
import re
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from numpy.typing import NDArray
from pyproj.exceptions import ProjError
from shapely.geometry import shape
from shapely.geometry.base import BaseGeometry

from .._antimeridian import project_to_lonlat
from .labels import COMPLEX, list_ids, list_own_names
from .spelling import Words, compare_name, list_spellings, split_words

MAX_SIZE_RATIO = 2.0
"""Inventories differ in date and in their divides, so one glacier may be this much larger or smaller in another."""
_MAX_RENAMED_SIZE_RATIO = 1.5
"""An outline with another name may be a half of the glacier, so its size must agree better."""
MAX_GAP_KM = 0.2
"""A point of the table may lie this far outside an outline: it was chosen on one of another date."""
KM_PER_DEGREE = 111.2
"""Length of a degree of latitude."""
_WORD = re.compile(r"[^\W\d_]{3}")
"""Three letters in a row. A name without them is a number or a code, such as "No 12" or "WA"."""
_TABLE = Path(__file__).parents[1] / "data" / "glaciers.tsv"
_REGION_RADIUS_KM = 150.0
"""A place lies in the region of the glaciers within this distance, if they all have the same."""


@dataclass(frozen=True)
class KnownGlacier:
    """A row of the table. `kind` is "glacier", or "outlet" or "ice cap", which have a `box` [degrees]."""

    name: str
    spellings: tuple[str, ...]
    region: int
    point: shapely.Point
    area_km2: float | None
    kind: str
    box: tuple[float, ...] | None
    rgi6_id: str
    is_behind_fronts: bool
    """True if the point of an outlet was checked against its calving fronts."""

    def has_name(self, typed: Words) -> bool:
        """Test whether these words are one of its spellings. Storbreen is no spelling of Storglaciären."""
        keys, endings = _reduce_spellings((self.name, *self.spellings))
        is_same_language = not (typed.endings and endings) or bool(typed.endings & endings)
        return bool(typed.stems) and is_same_language and "".join(typed.stems) in keys

    def list_keys(self) -> set[str]:
        """List the joined words of each of its spellings."""
        return _reduce_spellings((self.name, *self.spellings))[0]

    def has_size(self, area_km2: float, max_ratio: float = MAX_SIZE_RATIO) -> bool:
        """Test whether an outline is about as large as this glacier; True if its size is not known."""
        return self.area_km2 is None or 1 / max_ratio <= area_km2 / self.area_km2 <= max_ratio


@cache
def read_known() -> tuple[KnownGlacier, ...]:
    """Read the table."""
    lines = _TABLE.read_text(encoding="utf-8").splitlines()
    return tuple(parse_row(line) for line in lines if line.strip() and not line.startswith("#"))


def parse_row(line: str) -> KnownGlacier:
    """Convert a line of the table."""
    name, spellings, region, lon, lat, area, kind, box, check = line.split("\t")
    return KnownGlacier(
        name=name,
        spellings=tuple(filter(None, spellings.split("|"))),
        region=int(region),
        point=shapely.Point(float(lon), float(lat)),
        area_km2=float(area) if area else None,
        kind=kind,
        box=tuple(map(float, box.split())) or None,
        rgi6_id=next((word for word in check.split() if word.startswith("RGI60-")), ""),
        is_behind_fronts="fronts" in check.split("+"),
    )


def find_known(name: str) -> list[KnownGlacier]:
    """List the well-known glaciers of a name.

    Examples
    --------
    >>> [(known.name, known.region) for known in find_known("Great Aletsch Glacier")]
    [('Grosser Aletschgletscher', 11)]
    """
    typed = split_words(name)
    return [known for known in read_known() if known.has_name(typed)]


def find_outlet(aoi: object) -> KnownGlacier | None:
    """Return the outlet whose box is the area of a run: as four numbers, or as the polygon that the explorer saves.

    Examples
    --------
    >>> find_outlet([-49.95, 69.03, -49.0, 69.28]).name
    'Jakobshavn Isbræ'
    """
    if isinstance(aoi, dict) and aoi.get("type") == "Polygon":
        aoi = shape(aoi).bounds
    if not isinstance(aoi, list | tuple):
        return None
    return next((known for known in read_known() if known.kind == "outlet" and known.box == tuple(aoi)), None)


def guess_region(point: shapely.Point) -> int | None:
    """Return the RGI region of the well-known glaciers around a point; None if there is none, or several."""
    rows = [known for known in read_known() if known.kind != "outlet"]
    distances_km = measure_distances([known.point for known in rows], point)
    regions = {known.region for known, km in zip(rows, distances_km, strict=True) if km < _REGION_RADIUS_KM}
    return regions.pop() if len(regions) == 1 else None


def list_names(table: pd.DataFrame) -> "pd.Series[str]":
    """Return the name of each row: that of the inventory, else that of the well-known glacier that it is, else ""."""
    own_names = list_own_names(table).tolist()
    ids = list_ids(table).tolist()
    glaciers = [known for known in read_known() if known.box is None]
    by_id = {known.rgi6_id: known.name for known in reversed(glaciers) if known.rgi6_id}
    added = [by_id.get(glacier_id, "") for glacier_id in ids]
    if isinstance(table, gpd.GeoDataFrame) and table.crs is not None and not all(map(_WORD.search, own_names)):
        with suppress(ProjError):  # a picture has no place on the Earth
            for known in _list_on_map(table, glaciers):
                if known.name not in added:
                    near = table.sindex.query(surround(known.point, MAX_GAP_KM, table.crs))
                    for row in near[mark_outlines(table.iloc[near], known)]:
                        added[row] = added[row] or known.name
    names = [own if _WORD.search(own) else other or own for own, other in zip(own_names, added, strict=True)]
    return pd.Series(names, table.index, dtype=str)


def mark_outlines(table: gpd.GeoDataFrame, known: KnownGlacier) -> NDArray[np.bool_]:
    """Mark the rows that are a well-known glacier, among the outlines around its point.

    Its id decides, if a row has it. Else an outline must lie beneath the point, or around it as around a nunatak, and
    have the glacier's size or its name. If the point is on no ice, the nearest outline within `MAX_GAP_KM` may do.
    """
    ids = list_ids(table)
    if known.rgi6_id and (ids == known.rgi6_id).any():
        return np.asarray(ids == known.rgi6_id, bool)
    outlines = project_to_lonlat(table.geometry).make_valid()
    distances_km = measure_distances(outlines, known.point)
    is_beneath = encloses(outlines, known.point)
    is_beside = (distances_km <= distances_km.min(initial=MAX_GAP_KM)) & (known.area_km2 is not None)
    marks = np.zeros(len(table), bool)
    for row, (name, area_km2) in enumerate(zip(list_own_names(table), measure_areas(outlines), strict=True)):
        namesakes = find_known(name)
        if known in namesakes:
            marks[row] = is_beneath[row] or (is_beside[row] and known.has_size(area_km2))
        elif not _WORD.search(name):
            marks[row] = (is_beneath[row] or is_beside[row]) and known.has_size(area_km2)
        elif not namesakes:
            is_similar = compare_name(split_words(known.name), name) is not None
            max_ratio = MAX_SIZE_RATIO if is_similar else _MAX_RENAMED_SIZE_RATIO
            marks[row] = is_beneath[row] and known.has_size(area_km2, max_ratio)
    marks[np.asarray(ids.str.startswith(COMPLEX), bool)] = False
    return marks


def surround(point: shapely.Point, radius_km: float, crs: Any) -> BaseGeometry:
    """Return a square around a point in degrees, in a coordinate system; empty if that does not reach the point."""
    half_height = radius_km / KM_PER_DEGREE
    half_width = half_height / max(math.cos(math.radians(point.y)), 1e-3)
    square = shapely.box(point.x - half_width, point.y - half_height, point.x + half_width, point.y + half_height)
    projected: BaseGeometry = gpd.GeoSeries([square], crs=4326).to_crs(crs).iloc[0]
    return projected.envelope if np.isfinite(projected.bounds).all() else shapely.Polygon()


def encloses(outlines: gpd.GeoSeries, point: shapely.Point) -> NDArray[np.bool_]:
    """Mark the outlines that have a point on their ice or in one of their holes."""
    parts, owners = shapely.get_parts(outlines.to_numpy(), return_index=True)
    filled = shapely.polygons(shapely.get_exterior_ring(parts))
    return np.isin(np.arange(len(outlines)), owners[shapely.intersects(filled, point)])


def measure_distances(shapes: Any, point: shapely.Point) -> NDArray[np.float64]:
    """Return the approximate distances [km] of shapes from a point, all in longitude and latitude."""
    scale = np.array([math.cos(math.radians(point.y)), 1.0]) * KM_PER_DEGREE
    around = shapely.transform(np.asarray(shapes, object), lambda lonlat: (lonlat - (point.x, point.y)) * scale)
    return np.asarray(shapely.distance(around, shapely.Point(0, 0)), np.float64)


def measure_areas(outlines: Any) -> NDArray[np.float64]:
    """Return the areas [km²] of outlines in longitude and latitude."""
    return np.asarray(gpd.GeoSeries(outlines, crs=4326).to_crs("+proj=cea +datum=WGS84").area / 1e6)


def _list_on_map(table: gpd.GeoDataFrame, glaciers: list[KnownGlacier]) -> list[KnownGlacier]:
    """List the glaciers whose point lies within the bounds of an outline."""
    points = gpd.GeoSeries([known.point for known in glaciers], crs=4326).to_crs(table.crs)
    return [glaciers[index] for index in np.unique(table.sindex.query(points)[0])]


@cache
def _reduce_spellings(spellings: tuple[str, ...]) -> tuple[set[str], set[str]]:
    """Return the joined words of all spellings, and their words for glacier. Brackets only tell namesakes apart."""
    plain = [spelling.split("(")[0] for spelling in spellings]
    keys = {key for spelling in plain for key in list_spellings(spelling)}
    keys |= {"".join(split_words(spelling).stems) for spelling in spellings}
    return keys, {ending for spelling in plain for ending in split_words(spelling).endings}

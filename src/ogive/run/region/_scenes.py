"""Search for the scenes of a region, and group them into units: by Sentinel-2 tile, or by Landsat path and row.

Each search covers many squares of two degrees for one period, so that the archive need not send a tile twice. Items
are then kept compressed, and without the assets that are not read: a range has hundreds of thousands.
"""

import json
import logging
import math
import re
import zlib
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Set
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import pairwise, product

import numpy as np
import pandas as pd
import pystac
import shapely

from ..._advice import advise
from ...core._runtime.progress import begin_step, count_parts
from ...core._runtime.words import format_count
from ...errors import ItemError, SearchError, join_names
from ...products.regional.outlines import Outlines
from ...scenes import _acquisitions, _assets, sensors
from ...scenes._remote.endpoints import endpoints
from ...scenes._remote.payment import describe_bill
from ...scenes._sources import URL_PREFIXES
from ...scenes.aoi import resolve_aoi
from ...scenes.search import NOTHING_FOUND, search
from .._archive_gaps import advise_other_archive, is_archive
from .._selection import FREE_SCENES_FIX, SceneSource, Selection, href_of, is_billed
from .._selection import UNPAID as UNPAID
from .._selection import list_image_keys as list_image_keys
from ..config import RunConfig, pair_rules

log = logging.getLogger("ogive")

MAX_CLOUD_PERCENT = 80.0
"""Cloudier scenes are left out, unless `search.max_cloud` is given."""
ADRIFT = "from Landsat 7 after April 2022, when it left the track of its path"
"""The reason for leaving out late scenes of Landsat 7. The satellite then saw a path from up to 100 km aside, another
distance each time, so no two scenes share their parallax."""
_LANDSAT_7_LOWERED = datetime(2022, 4, 6, tzinfo=UTC)
_SQUARE_DEG = 2
_METRES_PER_DEGREE = 110_500.0
"""A lower bound of the length of a degree of latitude."""
_SQUARE_MONTHS = 48
"""Largest product of squares and months in one search. That gives some ten thousand scenes, and an area of fewer
vertices than APIs accept."""


_Period = tuple[pd.Timestamp, pd.Timestamp]
"""The first and the last instant of a search."""


@dataclass
class UnitScenes:
    """The scenes of one tile, or one path and row."""

    sensor: str
    tile: str
    packed: dict[str, bytes] = field(default_factory=dict)
    """Compressed items by their ids."""
    billed: int = 0
    """The number of scenes for whose transfer the user pays."""
    fallbacks: dict[str, dict[str, bytes]] = field(default_factory=dict)
    """The substitutes of each scene, by its id: other products of its acquisition, compressed, by id, best first."""

    @property
    def name(self) -> str:
        """The name of the unit, which is safe to use as a folder name."""
        if re.fullmatch(r"\d\d[A-Z]{3}|\d{6}", self.tile):  # a tile of Sentinel-2, or a path and row
            return self.tile
        return re.sub(r"[^\w.-]+", "-", self.sensor)

    @property
    def group(self) -> str:
        """A name that is the same for all units that are cut from the same acquisitions, such as a Landsat path."""
        return f"landsat {self.tile[:3]}" if self.sensor == "landsat" else self.sensor

    def unpack(self) -> list[pystac.Item]:
        """Return the items, sorted by date and id."""
        return sorted(map(_unpack, self.packed.values()), key=lambda item: (_acquisitions.date_of(item), item.id))

    def unpack_fallbacks(self, scene: str) -> list[pystac.Item]:
        """Return the products that may replace the scene of this id, the best first."""
        return list(map(_unpack, self.fallbacks.get(scene, {}).values()))

    def find_replaced(self, previewed: Collection[str]) -> dict[str, str]:
        """Map the id of each unreadable scene to the id of the substitute product that was previewed in its place."""
        new_ids = {}
        for scene, fallbacks in self.fallbacks.items():
            previewed_fallbacks = [fallback for fallback in fallbacks if fallback in previewed]
            if scene not in previewed and previewed_fallbacks:
                new_ids[scene] = previewed_fallbacks[0]
        return new_ids

    def replace_unreadable(self, previewed: Collection[str]) -> "UnitScenes":
        """Return a copy in which unreadable scenes are replaced by the substitutes that were previewed for them."""
        new_ids = self.find_replaced(previewed)
        packed = {scene: data for scene, data in self.packed.items() if scene not in new_ids}
        for old_id, new_id in new_ids.items():
            packed[new_id] = self.fallbacks[old_id][new_id]
        return replace(self, packed=packed)


@dataclass
class RegionScenes:
    """The result of a region's search."""

    units: dict[str, UnitScenes] = field(default_factory=dict)
    """The scenes of each tile, or each path and row, by its name."""
    by_year: Counter[int] = field(default_factory=Counter)
    """The number of scenes in each year."""
    left_out: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    """Ids of scenes by the reason why they are not used."""
    unsearched: list[str] = field(default_factory=list)
    """Sentences on the sensors that the archive was not asked for."""

    def describe_payment(self, units: pd.DataFrame) -> list[str]:
        """Say which sensors were not searched because they cost money, and what the plan's paid scenes cost."""
        shares = {name: scenes.billed / len(scenes.packed) for name, scenes in self.units.items() if scenes.billed}
        billed_gb = 0.0
        for name, read_gb in zip(units["unit"], units["read_gb"], strict=True):
            tile = name if name in shares else name.rpartition("-")[0]  # a further unit of a tile is named `<tile>-2`
            billed_gb += read_gb * shares.get(tile, 0.0)
        sentences = list(self.unsearched)
        if billed_gb:
            sentences.append(describe_bill(billed_gb))
        return sentences


def find_scenes(
    config: RunConfig, outlines: Outlines, source: SceneSource | None = None, known: Set[str] = frozenset()
) -> RegionScenes:
    """Search for the scenes of a region's years, and of the years before and after: pairs may span the turn of a year.

    The scenes that are `known` from earlier runs are not replaced by other products of their acquisitions.

    Raises
    ------
    SearchError
        The source cannot be read, or has no usable scene in the region's years.
    """
    query = config.search
    scenes = RegionScenes()
    if source is None:
        source = query.source
    max_cloud = MAX_CLOUD_PERCENT if query.max_cloud is None else None
    selection = Selection(config, source, known, max_cloud=max_cloud, left_out=scenes.left_out)
    narrowed = selection.narrow(_list_bands(config))
    scenes.unsearched = selection.describe_unsearched()
    searches = _list_searches(config, outlines, source)
    begin_step(f"searching for scenes of {format_count(len(outlines), 'glacier')}")
    last_error = None
    for area, period in count_parts(searches, len(searches)):
        try:
            items = search(area, period, source=narrowed, **query.model_dump(include={"sensor", "max_cloud", "files"}))
        except SearchError as error:
            if error.rule != NOTHING_FOUND:
                raise
            last_error = error
        else:
            for item in items:
                _add_scene(scenes, item, selection.fallbacks.get(item.id, ()), config)
        selection.fallbacks.clear()  # they are compressed now
    if not any(scenes.by_year[year] for year in config.region.list_years()):
        refusal = _make_empty_error(config, scenes, last_error)
        if is_archive(source) and refusal.fix != FREE_SCENES_FIX:
            refusal.reword(fix=refusal.fix + "; " + advise_other_archive(source))
        raise refusal
    if is_archive(source) and not all(scenes.by_year[year] for year in config.region.list_years()):
        log.warning("the archive lacks some of the region's years. Fix: %s", advise_other_archive(source))
    return scenes


def _list_searches(
    config: RunConfig, outlines: Outlines, source: SceneSource
) -> list[tuple[shapely.Geometry, _Period | str]]:
    """Return the area and the period of each search that a region needs."""
    squares = _list_squares(outlines)
    is_remote = isinstance(source, str) and (source in endpoints() or source.startswith(URL_PREFIXES))
    if not is_remote:  # files are read whole, whatever is asked of them
        years = config.region.list_years()
        return [(shapely.union_all(squares), f"{years[0] - 1}/{years[-1] + 1}")]
    searches: list[tuple[shapely.Geometry, _Period | str]] = []
    for start in range(0, len(squares), _SQUARE_MONTHS):
        group = squares[start : start + _SQUARE_MONTHS]
        area = shapely.union_all(group)
        max_months = min(12, _SQUARE_MONTHS // len(group))
        searches += [(area, period) for period in _list_periods(config, outlines, max_months)]
    return searches


def _make_empty_error(config: RunConfig, scenes: RegionScenes, last_error: SearchError | None) -> SearchError:
    """Return the error for a region without a scene in its years; `last_error` is that of the last empty search."""
    causes = []
    other_years = sorted(year for year, count in scenes.by_year.items() if count > 0)
    if other_years:
        causes.append(f"scenes are from {join_names(map(str, other_years))}")
    for reason, ids in scenes.left_out.items():
        causes.append(f"{format_count(len(ids), 'scene is', 'scenes are')} {reason}")
    value: object = None
    if causes:
        value = "; ".join(causes)
    elif last_error is not None:
        value = last_error.value
    if scenes.unsearched:
        value = "; ".join([str(value), *scenes.unsearched])
    rule = f"the source has no usable scene of these glaciers in {config.region.years}"
    fix = FREE_SCENES_FIX if UNPAID in scenes.left_out else advise("check years, outlines and {search.source}")
    return SearchError("region.years", rule=rule, value=value, fix=fix)


def _list_bands(config: RunConfig) -> tuple[str, ...]:
    """Return all bands that `cube.band` names; empty if each sensor uses its default band."""
    band = config.cube.band
    if not band:
        return ()
    if isinstance(band, str):
        return (band,)
    return tuple(band.values()) if isinstance(band, dict) else tuple(band)


def _list_periods(config: RunConfig, outlines: Outlines, max_months: int) -> list[_Period]:
    """Return the periods to search, in whole months: they hold all scenes whose pairs can overlap the years."""
    years = config.region.list_years()
    rules = pair_rules(config.pairs)
    reach_days: float = 366
    if "days" in config.pairs and rules.reference is None:
        longest_baseline = max(longest for _, longest in rules.ranges())
        reach_days = min(366, 1 + longest_baseline)
    if not config.search.borrow:
        reach_days = 0
    earliest = pd.Timestamp(years[0], 1, 1) - pd.Timedelta(days=reach_days)
    latest = pd.Timestamp(years[-1] + 1, 1, 1) + pd.Timedelta(days=reach_days)
    # A unit's summer is that of its centre, which may lie across the equator from its ice.
    latitudes = (outlines.table["lat"].min() - _SQUARE_DEG, outlines.table["lat"].max() + _SQUARE_DEG)
    seasons = [rules.months(pd.DataFrame({"lat": [latitude]})) or (1, 12) for latitude in latitudes]
    # Each period is listed by the bounds of its months: the start of the first, and the end of each.
    periods: list[list[pd.Timestamp]] = []
    for start, end in pairwise(pd.date_range(str(years[0] - 1), str(years[-1] + 2), freq="MS")):
        is_in_season = any((start.month - first) % 12 <= (last - first) % 12 for first, last in seasons)
        if end <= earliest or start >= latest or not is_in_season:
            continue
        continues_period = bool(periods) and periods[-1][-1] == start and len(periods[-1]) <= max_months
        if not continues_period:
            periods.append([start])
        periods[-1].append(end)
    return [(bounds[0], bounds[-1] - pd.Timedelta(microseconds=1)) for bounds in periods]


def _list_squares(outlines: Outlines) -> list[shapely.Geometry]:
    """Return one box for each square of `_SQUARE_DEG` that holds ice.

    The box holds the small glaciers whose centres lie in the square, and the parts of large glaciers within it.
    """
    lon, lat, radius = (outlines.table[name].to_numpy() for name in ("lon", "lat", "radius"))
    half_height = radius / _METRES_PER_DEGREE
    south = np.maximum(lat - half_height, -90)
    north = np.minimum(lat + half_height, 90)
    poleward_latitude = np.maximum(-south, north)
    shrinkage = np.maximum(np.cos(np.radians(poleward_latitude)), 1e-6)
    half_width = np.minimum(half_height / shrinkage, 180)
    boxes = pd.DataFrame({"west": lon - half_width, "south": south, "east": lon + half_width, "north": north})
    is_small = np.maximum(half_width, half_height) < _SQUARE_DEG / 2
    pieces = [boxes[is_small].assign(column=lon[is_small] // _SQUARE_DEG, row=lat[is_small] // _SQUARE_DEG)]
    pieces += [pd.DataFrame(_cut_into_squares(*box)) for box in boxes[~is_small].to_numpy()]
    by_square = pd.concat(pieces).groupby(["column", "row"])
    merged = by_square.agg({"west": "min", "south": "min", "east": "max", "north": "max"})
    return [_make_box(*box) for box in merged.to_numpy().tolist()]


def _make_box(west: float, south: float, east: float, north: float) -> shapely.Geometry:
    """Return a box in degrees as an area of interest; it may reach beyond 180 degrees on either side."""
    if west < -180:
        west += 360
        east += 360
    return resolve_aoi((west, south, east, north))


def _cut_into_squares(west: float, south: float, east: float, north: float) -> Iterator[dict[str, float]]:
    """Yield the part of a box in each square that it touches, with the column and row of that square."""
    columns = range(math.floor(west / _SQUARE_DEG), math.ceil(east / _SQUARE_DEG))
    rows = range(math.floor(south / _SQUARE_DEG), math.ceil(north / _SQUARE_DEG))
    for column, row in product(columns, rows):
        left = column * _SQUARE_DEG
        bottom = row * _SQUARE_DEG
        turn = (left + 180) // 360 * 360  # brings the square between -180 and 180 degrees
        yield {
            "west": max(west, left) - turn,
            "south": max(south, bottom),
            "east": min(east, left + _SQUARE_DEG) - turn,
            "north": min(north, bottom + _SQUARE_DEG),
            "column": (left - turn) // _SQUARE_DEG,
            "row": row,
        }


def _add_scene(scenes: RegionScenes, item: pystac.Item, fallbacks: Iterable[pystac.Item], config: RunConfig) -> None:
    """Add a scene to its unit in `scenes`, or record there why it is left out."""
    sensor = sensors.sensor_of(item)
    tile = _acquisitions.tile_of(item) if sensor.well_placed else ""
    unit = UnitScenes(sensor.name, tile)
    unit = scenes.units.get(unit.name, unit)
    if item.id in unit.packed or item.id in config.search.leave_out:
        return
    try:
        list_image_keys(item, config)
    except ItemError:
        scenes.left_out["without the band to match"].add(item.id)
        return
    if sensor.radar:
        scenes.left_out["radar"].add(item.id)
    elif sensors.platform_of(item) == "landsat-7" and _acquisitions.date_of(item) > _LANDSAT_7_LOWERED:
        scenes.left_out[ADRIFT].add(item.id)
    else:
        unit.packed[item.id] = _pack(item, config)
        packed_fallbacks = {fallback.id: _pack(fallback, config) for fallback in fallbacks}
        if packed_fallbacks:
            unit.fallbacks[item.id] = packed_fallbacks
        if is_billed(item, config):
            unit.billed += 1
        scenes.units[unit.name] = unit
        scenes.by_year[_acquisitions.date_of(item).year] += 1


def _unpack(data: bytes) -> pystac.Item:
    return pystac.Item.from_dict(json.loads(zlib.decompress(data)), migrate=False, preserve_dict=False)


def _pack(item: pystac.Item, config: RunConfig) -> bytes:
    """Compress a STAC item, keeping only the assets of the matched bands and of the cloud mask."""
    keys = [*list_image_keys(item, config), sensors.mask_asset(item)]
    needed = {_assets.split_key(item, key)[0] for key in keys if key}
    needed |= {part for key in needed for part in item.assets[key].extra_fields.get(_assets.PARTS, ())}
    document = item.to_dict(include_self_link=False, transform_hrefs=False)
    document["assets"] = {key: document["assets"][key] | {"href": href_of(item, key)} for key in sorted(needed)}
    # The address of an item decides whether it may name local files.
    href = item.get_self_href()
    document["links"] = [{"rel": "self", "href": href}] if href else []
    return zlib.compress(json.dumps(document, default=str).encode(), 1)

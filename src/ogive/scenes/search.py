"""Find scenes: any source of STAC items -> one `pystac.ItemCollection`.

    source ─► candidates (what it holds) ─► filters (area, dates, sensor, cloud) ─► no duplicates ─► by date ─► limit

An API, a static catalog, a file, a folder and a list of items all pass the same filters here, even where the source
has filtered already: so that the same scenes in another place give the same collection.
"""

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
from shapely.geometry.base import BaseGeometry

from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import understood
from ..errors import ItemError, ParameterError, SearchError
from . import _acquisitions, _footprints, _sources, gazetteer, sensors
from ._acquisitions import date_of, footprint_of
from ._query import Query, interval
from .aoi import box_of, resolve_aoi

log = logging.getLogger("ogive")
SEARCHED = "ogive:searched"
"""Field of a search's result: the box around its area."""
_COLUMNS = [
    "id", "datetime", "sensor", "platform", "relative_orbit", "sun_azimuth", "sun_elevation", "cloud_cover",
    "cloud_cover_land", "overlap", "processing_baseline", "epsg", "replaced",
]  # fmt: skip
"""Of the table of scenes."""
_OLDER = "other version of the same acquisition"
_VERSIONS = timedelta(hours=1)
"""Versions of one acquisition are closer in time."""
_BY_DATE = 10
"""Different dates that are in order by chance once in millions of pages."""


@accepts_text
def search(
    aoi: Any,
    datetime: Any = None,
    *,
    sensor: str | None = None,
    max_cloud: float | None = None,
    source: Any = "earth-search",
    limit: int | None = None,
    outlines: Any = None,
    files: str | Path | None = None,
) -> pystac.ItemCollection:
    """Search scenes over an area.

    Parameters
    ----------
    aoi : box, GeoJSON, path, geometry, RGI id, or None
        See `ogive.aoi.resolve_aoi`; None = everywhere. Scenes whose footprint touches it are found. The archives of
        `catalogs/stac.yaml` need an area or dates. An area far from all glaciers is searched too, with a warning.
    datetime : str, datetime or pair of them, optional
        As in STAC: ``"2020-06/2022-10"``, ``"2021"``, ``"2021-07-01/.."``; both ends are included.
    sensor : str, optional
        Sensor (`sentinel-2`, `landsat`: its first level that is there) or level (`sentinel-2-l2a`,
        `sentinel-2-l1c`, `landsat-c2-l1`, `landsat-c2-l2`). Radar: `sentinel-1`, `nisar`. None = every optical
        sensor that ogive knows, or radar where the source has nothing else.
    max_cloud : float, optional
        Largest cloud cover of the scene [percent]; scenes that do not state it are left out.
    source : str, Path, ItemCollection or iterable of items
        Name of an endpoint of `catalogs/stac.yaml`; address of a STAC API; path or address of a static catalog
        (catalog.json, collection.json); file of items (.json, .geojson, or stac-geoparquet .parquet); folder of them.
    limit : int, optional
        Keep the first ones by date. Of an API that sorts, only the pages with these are asked for.
    outlines : path or GeoDataFrame, optional
        Where RGI ids are looked up.
    files : str or Path, optional
        The folder that a file of items may name images in, its subfolders included. Default: the folder of that file.

    Returns
    -------
    pystac.ItemCollection
        Unsigned, sorted by date and id, every id once.

    Raises
    ------
    SearchError
        The source cannot be read, or nothing is left; the message says which filter removed how many.
    ParameterError
        `max_cloud`, `limit`, `sensor` or `datetime` are not possible values.
    ItemError
        An item has a field that cannot be understood, or names a file of this machine that it may not (SECURITY.md).

    Examples
    --------
    >>> from datetime import UTC, datetime
    >>> square = {"type": "Polygon", "coordinates": [[[10, 46], [11, 46], [11, 47], [10, 47], [10, 46]]]}
    >>> items = [
    ...     pystac.Item(f"S2A_32TPS_202107{day:02}_0_L2A", square, None, datetime(2021, 7, day, tzinfo=UTC), {})
    ...     for day in (20, 5)
    ... ]
    >>> [item.id for item in search((10.7, 46.7, 10.9, 46.9), "2021-07", source=items)]
    ['S2A_32TPS_20210705_0_L2A', 'S2A_32TPS_20210720_0_L2A']
    """
    if max_cloud is not None and not 0 <= max_cloud <= 100:
        raise ParameterError("max_cloud", rule="must be within 0..100 percent", value=max_cloud, fix="use 60")
    if limit is not None and limit < 1:
        raise ParameterError("limit", rule="must be at least 1", value=limit, fix="leave it out for all scenes")
    levels = _levels(sensor)
    region = None if aoi is None else resolve_aoi(aoi, outlines)
    query = Query(region, interval(datetime), sensor, levels, max_cloud, None if files is None else Path(files))
    if limit is not None:
        query = replace(query, enough=partial(_first, limit, query))
    if region is not None:
        _tell_place(region)
    candidates, name = _sources.read(source, query)
    kept, removed = _filter(candidates, query)
    _tell(removed)
    kept.sort(key=lambda item: (date_of(item), item.id))
    if not kept:
        counts = ", ".join(f"{count} by {reason}" for reason, count in removed.most_common())
        fix = "widen the filter that removed most" if candidates else "check area, dates and source"
        if region is not None and (not candidates or removed["area of interest"]):
            fix += "; " + (gazetteer.doubt(region) or f"the area lies {gazetteer.whereabouts(region)}")
        raise SearchError(
            f"search in {name}",
            rule="no scene is left",
            value=f"{len(candidates)} candidates; removed {counts}" if candidates else "no candidate in the source",
            fix=fix,
        )
    log.info("search in %s: %d scenes of %d candidates", name, len(kept), len(candidates))
    searched = {} if region is None else {SEARCHED: list(box_of(region))}
    return pystac.ItemCollection(kept[:limit], extra_fields=searched, clone_items=False)


@accepts_text
def scene_table(items: Iterable[pystac.Item], aoi: Any = None) -> pd.DataFrame:
    """One row per scene, to look at what was found before any pixel is read.

    Parameters
    ----------
    items : ItemCollection or iterable of items
    aoi : as in `search`, optional

    Returns
    -------
    pandas.DataFrame
        `id`, `datetime` (UTC), `sensor`, `platform`, `relative_orbit`, `sun_azimuth`, `sun_elevation` [degrees],
        `cloud_cover`, `cloud_cover_land` [percent], `overlap` (share of the area of interest inside the footprint,
        0..1, in a local equal-area projection; NaN without `aoi`), `processing_baseline`, `epsg`, `replaced` (older
        versions of the same acquisition that `search` has left out).

    Raises
    ------
    ItemError
        An item of an unknown sensor, or without a date.
    """
    region = None if aoi is None else resolve_aoi(aoi)
    rows = []
    footprints = []
    items = _acquisitions.matchable(items)
    for item in items:
        with understood(f"item {item.id!r:.80}"):
            rows.append(
                {
                    "id": item.id,
                    "datetime": pd.Timestamp(date_of(item)).tz_convert(None),
                    **_acquisitions.described(item),
                    "epsg": sensors.epsg_of(item),
                    "replaced": int(item.properties.get(_acquisitions.REPLACED, 0)),
                }
            )
            footprints.append(None if region is None else footprint_of(item))
    table = pd.DataFrame(rows, columns=_COLUMNS).astype({"datetime": "datetime64[ns]", "epsg": "Int64"})
    table["overlap"] = np.full(len(table), np.nan) if region is None else _overlap(footprints, region)
    with understood("footprints of the items"):
        table.attrs[_footprints.DETAILS] = _footprints.details(items)
    return table


def _levels(sensor: str | None) -> tuple[str, ...]:
    """The levels that a sensor or level name stands for, the preferred one first."""
    by_name, products = sensors.sensors(), sensors.products()
    if sensor in by_name:
        products = list(by_name[sensor].products)
    elif sensor is not None:
        products = [product for product in products if sensor in (product.name, *product.collections)]
    if not products:
        names = [*by_name, *(product.name for product in sensors.products())]
        raise ParameterError("sensor", rule=f"must be one of {names}", value=sensor, fix="choose one of them")
    return tuple(product.name for product in products)


def _filter(items: Iterable[pystac.Item], query: Query) -> tuple[list[pystac.Item], Counter[str]]:
    """Apply every filter to every item; count what each one removed."""
    removed: Counter[str] = Counter()
    kept: dict[str, pystac.Item] = {}
    for item in items:
        with understood(f"item {item.id!r:.80}"):
            reason = _reason(item, query)
        if reason:
            removed[reason] += 1
        elif item.id in kept:
            removed["duplicate id"] += 1
            # A reprocessed item keeps its id at some providers: the latest update wins, whatever the order.
            kept[item.id] = max(kept[item.id], item, key=lambda i: str(i.properties.get("updated", "")))
        else:
            kept[item.id] = item
    if optical := {name: item for name, item in kept.items() if not sensors.sensor_of(item).radar}:
        removed["radar"], kept = len(kept) - len(optical), optical
    of_one_level = _one_level(list(kept.values()))
    removed["other level of the sensor"] = len(kept) - len(of_one_level)
    chosen = _acquisitions.best(of_one_level)
    removed[_OLDER] = len(of_one_level) - len(chosen)
    return chosen, +removed


def _tell_place(region: BaseGeometry) -> None:
    """Archives have scenes of all land, so a wrong area would not show until the map is drawn."""
    if doubt := gazetteer.doubt(region):
        log.warning("search: %s", doubt)
    elif log.isEnabledFor(logging.INFO):
        log.info("search: the area lies %s", gazetteer.whereabouts(region))


def _tell(removed: Mapping[str, int]) -> None:
    """Put into the log what is left out although nobody asked for it."""
    if left_out := removed.get("unknown sensor"):
        log.warning("search: %d items of a sensor that ogive does not know are left out", left_out)
    if left_out := removed.get(_acquisitions.MSS):
        log.warning("search: %d scenes of %s are left out", left_out, _acquisitions.MSS)
    if left_out := removed.get("radar"):
        log.warning("search: %d radar scenes beside optical ones are left out; name their sensor to get them", left_out)
    if older := removed.get(_OLDER):
        log.info("search: %d older versions of scenes that the source holds twice", older)


def _first(limit: int, query: Query) -> Callable[[Sequence[pystac.Item]], bool]:
    """A test that is given page after page, and says when the first scenes by date must be among them.

    They are where the pages come by date, and scenes have come that are later than those.
    """
    items: list[pystac.Item] = []
    dates: list[datetime] = []
    looked_at = 0

    def are_in(page: Sequence[pystac.Item]) -> bool:
        nonlocal looked_at
        items.extend(page)
        with understood("search"):
            dates.extend(map(date_of, page))
        # The filters look at all scenes again, so not after each of many pages.
        if len(items) < max(limit, 1.25 * looked_at) or len(set(dates)) < _BY_DATE or dates != sorted(dates):
            return False
        looked_at = len(items)
        kept = sorted(date_of(item) for item in _filter(items, query)[0])
        return len(kept) >= limit and kept[limit - 1] + _VERSIONS < dates[-1]

    return are_in


def _one_level(items: list[pystac.Item]) -> list[pystac.Item]:
    """Where several levels of a sensor are there and none is asked for, keep the preferred one.

    An API is asked for one level only; in a file that holds two, every scene would be there twice.
    """
    levels = []
    for item in items:
        try:
            levels.append(sensors.product_of(item).name)
        except ItemError:  # of a level that no file describes: a level of its own
            levels.append("")
    preferred = {next((p.name for p in s.products if p.name in levels), "") for s in sensors.sensors().values()}
    return [item for item, level in zip(items, levels, strict=True) if not level or level in preferred]


def _reason(item: pystac.Item, query: Query) -> str:
    """Why an item is not wanted; "" if it is."""
    if not isinstance(item.id, str):
        raise ItemError("item", rule="must have a text as its id", value=repr(item.id)[:80])
    try:
        sensor = sensors.sensor_of(item)
        if sensors.is_other(item, sensor):
            return _acquisitions.MSS
        sensors.platform_of(item)
        level = sensors.product_of(item).name if query.sensor and query.sensor != sensor.name else None
    except ItemError:
        return "unknown sensor"
    if (level or sensor.products[0].name) not in query.levels:
        return "sensor"
    first, last = query.interval
    date = date_of(item)
    if (first and date < first) or (last and date > last):
        return "datetime"
    if query.max_cloud is not None and not sensor.radar:
        cloud = sensors.cloud_cover(item)
        if not cloud <= query.max_cloud:
            return "cloud cover" if np.isfinite(cloud) else "unknown cloud cover"
    if query.region is not None:
        footprint = footprint_of(item)
        if footprint is None or not footprint.intersects(query.region):
            return "area of interest"
    return ""


def _overlap(footprints: list[BaseGeometry | None], region: BaseGeometry) -> np.ndarray[Any, np.dtype[np.float64]]:
    """Share of the region inside each footprint, shape (footprints,), in an equal-area projection around the region."""
    centre = region.representative_point()
    crs = f"+proj=laea +lat_0={centre.y} +lon_0={centre.x} +datum=WGS84 +units=m"
    share = np.zeros(len(footprints))
    # Far footprints are not projected: on the other side of the Earth the projection has no finite coordinates.
    near = [i for i, footprint in enumerate(footprints) if footprint is not None and footprint.intersects(region)]
    local = gpd.GeoSeries([region, *(footprints[i] for i in near)], crs=4326).to_crs(crs)
    area = local.iloc[0].area
    for i, footprint in zip(near, local.iloc[1:].make_valid(), strict=True):
        share[i] = min(1.0, footprint.intersection(local.iloc[0]).area / area) if area > 0 else 1.0
    return share

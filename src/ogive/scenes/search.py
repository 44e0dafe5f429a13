"""Find scenes: any source of STAC items -> one `pystac.ItemCollection`.

    source ─► candidates ─► filters (area, dates, sensor, cloud) ─► drop duplicates ─► sort by date ─► limit

An API, a static catalog, a file, a folder and a list of items all pass the same filters here, even where the source
has filtered already. The same scenes therefore give the same collection, whatever their source.
"""

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
from numpy.typing import NDArray
from shapely.geometry.base import BaseGeometry

from .._advice import advise
from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._runtime.words import format_count
from ..errors import ItemError, ParameterError, SearchError
from . import _acquisitions, _dem_products, _footprints, _sources, gazetteer, sensors
from ._acquisitions import date_of, footprint_of
from ._query import NarrowedSource, Needs, Query, parse_interval
from .aoi import box_of, resolve_aoi

log = logging.getLogger("ogive")
SEARCHED = "ogive:searched"
"""Key in the `extra_fields` of a search result: the bounding box of its area."""
NOTHING_FOUND = "no scene is left"
"""The `rule` of the `SearchError` that a search without results raises."""
NO_CANDIDATE = "no candidate in the source"
"""The `value` of that error if the source itself has nothing for the area and dates."""
_COLUMNS = [
    "id",
    "datetime",
    "sensor",
    "platform",
    "relative_orbit",
    "sun_azimuth",
    "sun_elevation",
    "cloud_cover",
    "cloud_cover_land",
    "overlap",
    "processing_baseline",
    "epsg",
    "replaced",
]
"""Columns of the scene table."""
_OLDER_VERSION = "other version of the same acquisition"
_MAX_VERSION_GAP = timedelta(hours=1)
"""Versions of one acquisition differ in time by less than this."""
_MIN_SORTED_DATES = 10
"""Distinct dates needed to trust that an API sorts its pages. Ten random dates are in order once in millions."""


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
    aoi : box, GeoJSON, path, geometry, name or RGI id of a glacier, or None
        See `ogive.aoi.resolve_aoi`; None = everywhere. Scenes whose footprint touches it are found. The archives of
        `catalogs/stac.yaml` need an area or dates. An area far from all glaciers is searched too, with a warning.
    datetime : str, datetime or pair of them, optional
        As in STAC: ``"2020-06/2022-10"``, ``"2021"``, ``"2021-07-01/.."``; both ends are included.
    sensor : str, optional
        A sensor (`sentinel-2`, `landsat`), of which the preferred processing level in the source is taken, or a level
        (`sentinel-2-l2a`, `sentinel-2-l1c`, `landsat-c2-l1`, `landsat-c2-l2`). Radar: `sentinel-1`, `nisar`. None =
        every optical sensor that ogive knows, or radar where the source has nothing else. To find elevation models for
        `ogive.elevation.open_dems`, give `dem` for all of them, or the id of a collection or the start of that id
        (`arcticdem-strips`).
    max_cloud : float, optional
        Largest cloud cover of the scene [percent]; scenes that do not state it are left out.
    source : str, Path, ItemCollection or iterable of items
        Name of an endpoint of `catalogs/stac.yaml`; address of a STAC API; path or address of a static catalog
        (catalog.json, collection.json); file of items (.json, .geojson, or stac-geoparquet .parquet); folder of them,
        or of images. Files and folders may lie in a bucket.
    limit : int, optional
        Return only this many scenes, the earliest. If the API can sort, later pages are not requested.
    outlines : path or GeoDataFrame, optional
        Glacier outlines in which names and RGI ids are looked up.
    files : str or Path, optional
        If `source` is a file of items, its local images must lie in this folder or below. Default: the file's folder.

    Returns
    -------
    pystac.ItemCollection
        The scenes, sorted by date and id, each id once. The addresses of their files are not signed yet.

    Raises
    ------
    SearchError
        The source cannot be read, or nothing is left; the message counts the scenes that each filter removed.
    ParameterError
        `max_cloud`, `limit`, `sensor` or `datetime` is invalid.
    ItemError
        An item has a malformed field, or names a local file outside the allowed folder (SECURITY.md).

    Notes
    -----
    The archives report these gaps in their READMEs or issue trackers; none are known in `usgs`:

    * `earth-search` has no Sentinel-2 before November 2016, and none of 2016 outside Europe.
    * `earth-search`, `sentinel-2-l2a` lacks most older scenes across 180°, and thousands of scenes a month (as of
      February 2025). Some items misstate whether the reflectance offset is applied.
    * `earth-search`, `sentinel-2-c1-l2a` lacks November 2016 to November 2019, and 2022 (as of April 2024). Some
      products lack their 10 m bands.
    * On `earth-search`, some reprocessed Landsat scenes have dead links.
    * `planetary-computer` lacks ESA's reprocessed Sentinel-2 products (as of November 2024), and parts of some orbits.
    * `cdse` has Landsat 8 and 9 only. It does not say from which year, nor whether it has all land.

    A search warns if it receives fewer items than the server has counted, although some servers only estimate that
    count. The area may cross 180°. Paid scenes are listed, but reading them needs your consent. `cdse` allows 4
    connections, 2,000 requests a minute and 12 TB a month.

    If an acquisition was processed several times, the product with the highest processing baseline or tier is kept. On
    `earth-search`, both collections of Sentinel-2 are searched, and `sentinel-2-c1-l2a` wins a tie. If that product is
    missing or damaged, a run takes the next one, with a warning. It tries the overviews, and if the two are of one
    collection, also 1024 x 1024 px at full resolution. Naming a product in `search.leave_out` removes its whole
    acquisition. A run keeps the products that it has matched until you pass `--overwrite`. A resumed run reuses its
    searches for 30 days, but `ogive update` always searches again.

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
    if isinstance(sensor, str):
        sensor = sensors.spell_sensor(sensor)
    is_dem_search = _dem_products.is_dem_search(sensor)
    if is_dem_search and max_cloud is not None:
        raise ParameterError("max_cloud", rule="is for images, not for elevation models", fix="leave it out")
    needs = Needs()
    if isinstance(source, NarrowedSource):
        needs = source.needs
        source = source.source
    skipped_levels = {level for name in needs.skipped_sensors for level in _resolve_levels(name)}
    levels: tuple[str, ...] = ()
    if not is_dem_search:
        levels = tuple(level for level in _resolve_levels(sensor) if level not in skipped_levels)
    region = None if aoi is None else resolve_aoi(aoi, outlines)
    folder = None if files is None else Path(files)
    query = Query(region, parse_interval(datetime), sensor, levels, max_cloud, folder, limit=limit, needs=needs)
    if limit is not None:
        query = replace(query, make_stop_test=partial(_make_stop_test, limit, query))
    if region is not None:
        _log_location(region)
    candidates, source_name = _sources.read_candidates(source, query)
    scenes, removed = _filter(candidates, query)
    _log_removed(removed)
    scenes.sort(key=lambda item: (date_of(item), item.id))
    if not scenes:
        raise _make_empty_search_error(source_name, query, candidates, removed)
    log.info(
        "search in %s: %s of %s%s",
        source_name,
        format_count(len(scenes), "scene"),
        format_count(len(candidates), "candidate"),
        f"; removed {_format_removed(removed)}" if removed else "",
    )
    extra_fields = {} if region is None else {SEARCHED: list(box_of(region))}
    return pystac.ItemCollection(scenes[:limit], extra_fields=extra_fields, clone_items=False)


@accepts_text
def scene_table(items: Iterable[pystac.Item], aoi: Any = None) -> pd.DataFrame:
    """Tabulate scenes, one row each, to inspect a search result before any pixel is read.

    Parameters
    ----------
    items : ItemCollection or iterable of items
    aoi : optional
        The area of interest, as in `search`.

    Returns
    -------
    pandas.DataFrame
        `id`, `datetime` (UTC), `sensor`, `platform`, `relative_orbit`, `sun_azimuth`, `sun_elevation` [degrees],
        `cloud_cover`, `cloud_cover_land` [percent], `overlap` (fraction of the area of interest inside the footprint,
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
    items = _acquisitions.select_matchable(items)
    for item in items:
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            rows.append(
                {
                    "id": item.id,
                    "datetime": pd.Timestamp(date_of(item)).tz_convert(None),
                    **_acquisitions.scene_metadata(item),
                    "epsg": sensors.epsg_of(item),
                    "replaced": int(item.properties.get(_acquisitions.REPLACED, 0)),
                }
            )
            footprints.append(None if region is None else footprint_of(item))
    table = pd.DataFrame(rows, columns=_COLUMNS).astype({"datetime": "datetime64[ns]", "epsg": "Int64"})
    table["overlap"] = np.full(len(table), np.nan) if region is None else _overlap_fractions(footprints, region)
    with wrap_parse_errors("footprints of the items"):
        table.attrs[_footprints.DETAILS_ATTR] = _footprints.collect_details(items)
    return table


def _make_empty_search_error(
    source_name: str, query: Query, candidates: Sequence[pystac.Item], removed: Counter[str]
) -> SearchError:
    """Make the error for a search whose filters have left no scene, with advice on what to change."""
    if candidates:
        value = f"{len(candidates)} candidates; removed {_format_removed(removed)}"
        fix = "widen the filter that removed most"
        if removed.most_common(1)[0][0] == "datetime":
            first, last = min(map(date_of, candidates)), max(map(date_of, candidates))
            fix = f"choose other dates: the scenes are from {first:%Y-%m-%d} to {last:%Y-%m-%d}"
    else:
        value = NO_CANDIDATE
        fix = "check area, dates and source"
    if any(query.interval):
        start, end = (f"{bound:%Y-%m-%d}" if bound else ".." for bound in query.interval)
        value += f"; the dates were read as {start} to {end}"
    is_image_search = not _dem_products.is_dem_search(query.sensor)
    if is_image_search and any(_dem_products.is_wanted_item(item, _dem_products.ANY_DEM) for item in candidates):
        fix += "; " + advise("for elevation models, set {sensor='dem'}")
    region = query.region
    if region is not None and (not candidates or removed["area of interest"]):
        location = gazetteer.check_location(region) or f"the area lies {gazetteer.whereabouts(region)}"
        fix += "; " + location
    return SearchError(f"search in {source_name}", rule=NOTHING_FOUND, value=value, fix=fix)


def _format_removed(removed: Counter[str]) -> str:
    """List how many scenes each filter has removed, the largest number first: "7 by datetime, 2 by sensor"."""
    return ", ".join(f"{count} by {reason}" for reason, count in removed.most_common())


def _resolve_levels(sensor: str | None) -> tuple[str, ...]:
    """Return the processing levels that a sensor or level name stands for, the preferred one first."""
    by_name = sensors.sensors()
    products = sensors.products()
    if sensor in by_name:
        products = list(by_name[sensor].products)
    elif sensor is not None:
        products = [product for product in products if sensor in (product.name, *product.collections)]
    if not products:
        names = list(dict.fromkeys([*by_name, *(product.name for product in sensors.products())]))
        similar = get_close_matches(str(sensor).lower(), names, 1)
        fix = f'write "{similar[0]}"' if similar else "choose one"
        raise ParameterError("sensor", rule=f"must be one of {', '.join(names)}", value=sensor, fix=fix)
    return tuple(product.name for product in products)


def _filter(items: Iterable[pystac.Item], query: Query) -> tuple[list[pystac.Item], Counter[str]]:
    """Apply all filters; return the remaining items and the number removed for each reason."""
    removed: Counter[str] = Counter()
    by_id: dict[str, pystac.Item] = {}
    for item in items:
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            reason = _rejection_reason(item, query)
        if reason:
            removed[reason] += 1
        elif item.id in by_id:
            removed["duplicate id"] += 1
            # A reprocessed item keeps its id at some providers: the latest update wins, whatever the order.
            by_id[item.id] = max(by_id[item.id], item, key=lambda i: str(i.properties.get("updated", "")))
        else:
            by_id[item.id] = item
    if _dem_products.is_dem_search(query.sensor):
        return list(by_id.values()), removed
    optical = {name: item for name, item in by_id.items() if not sensors.sensor_of(item).radar}
    if optical:
        removed["radar"] = len(by_id) - len(optical)
        by_id = optical
    selected = query.needs.select(list(by_id.values()))
    removed["the rules of the run"] = len(by_id) - len(selected)
    of_one_level = _select_preferred_level(selected)
    removed["other level of the sensor"] = len(selected) - len(of_one_level)
    scenes = _acquisitions.select_best_versions(of_one_level, query.needs.choose)
    removed[_OLDER_VERSION] = len(of_one_level) - len(scenes)
    return scenes, +removed  # the plus drops the reasons that removed nothing


def _log_location(region: BaseGeometry) -> None:
    """Log where the area is. Archives cover all land, so a wrong area would otherwise only show on the final map."""
    if warning := gazetteer.check_location(region):
        log.warning("search: %s", warning)
    elif log.isEnabledFor(logging.INFO):
        log.info("search: the area lies %s", gazetteer.whereabouts(region))


def _log_removed(removed: Mapping[str, int]) -> None:
    """Log the scenes that were removed by something other than the user's filters."""
    if left_out := removed.get("unknown sensor"):
        log.warning("search: left out %s of a sensor that ogive does not know", format_count(left_out, "item"))
    if left_out := removed.get(_acquisitions.MSS):
        scenes = format_count(left_out, f"scene of {_acquisitions.MSS} is", f"scenes of {_acquisitions.MSS} are")
        log.warning("search: %s left out", scenes)
    if left_out := removed.get("radar"):
        log.warning(
            "search: left out %s among optical ones; set sensor= for radar", format_count(left_out, "radar scene")
        )
    if older := removed.get(_OLDER_VERSION):
        log.info("search: %d older versions of scenes are left out as duplicates", older)


def _make_stop_test(limit: int, query: Query) -> Callable[[Sequence[pystac.Item]], bool]:
    """Make a test that receives page after page and returns True once the `limit` earliest scenes have arrived.

    The test can be sure only if the pages are sorted by date, and scenes later than those have arrived as well.
    """
    items: list[pystac.Item] = []
    dates: list[datetime] = []
    n_filtered = 0

    def has_enough(page: Sequence[pystac.Item]) -> bool:
        nonlocal n_filtered
        items.extend(page)
        with wrap_parse_errors("search"):
            dates.extend(map(date_of, page))
        # Filtering goes over all items again, so it is repeated only when their number has grown by a quarter.
        if len(items) < max(limit, 1.25 * n_filtered):
            return False
        if len(set(dates)) < _MIN_SORTED_DATES or dates != sorted(dates):
            return False
        n_filtered = len(items)
        scenes, _ = _filter(items, query)
        scene_dates = sorted(map(date_of, scenes))
        return len(scene_dates) >= limit and scene_dates[limit - 1] + _MAX_VERSION_GAP < dates[-1]

    return has_enough


def _select_preferred_level(items: list[pystac.Item]) -> list[pystac.Item]:
    """Select the items of each sensor's preferred level, where several levels are present.

    An API is queried for one level only; a file with two levels would give every scene twice.
    """
    levels = []
    for item in items:
        try:
            levels.append(sensors.product_of(item).name)
        except ItemError:  # no sensor file describes this level; such items are always retained
            levels.append("")
    preferred = set[str]()
    for sensor in sensors.sensors().values():
        present = [product.name for product in sensor.products if product.name in levels]
        if present:
            preferred.add(present[0])
    return [item for item, level in zip(items, levels, strict=True) if not level or level in preferred]


def _rejection_reason(item: pystac.Item, query: Query) -> str:
    """Return the reason for rejecting an item, or "" if it matches the query."""
    if not isinstance(item.id, str):
        raise ItemError("item", rule="must have a string as its id", value=repr(item.id)[:80])
    if query.sensor and _dem_products.is_dem_search(query.sensor):
        if not _dem_products.is_wanted_item(item, query.sensor):
            return "sensor"
        if _is_outside_interval(item, query):
            return "datetime"
        return "area of interest" if _is_outside_area(item, query) else ""
    try:
        sensor = sensors.sensor_of(item)
        if sensors.is_other(item, sensor):
            return _acquisitions.MSS
        sensors.platform_of(item)
        # The item's own level matters only if the query names something other than its sensor.
        level = sensors.product_of(item).name if query.sensor and query.sensor != sensor.name else None
    except ItemError:
        return "unknown sensor"
    if (level or sensor.products[0].name) not in query.levels:
        return "sensor"
    if _is_outside_interval(item, query):
        return "datetime"
    if query.max_cloud is not None and not sensor.radar:
        cloud = sensors.cloud_cover(item)
        if not cloud <= query.max_cloud:
            return "cloud cover" if np.isfinite(cloud) else "unknown cloud cover"
    return "area of interest" if _is_outside_area(item, query) else ""


def _is_outside_interval(item: pystac.Item, query: Query) -> bool:
    first, last = query.interval
    date = date_of(item)
    is_too_early = first is not None and date < first
    is_too_late = last is not None and date > last
    return is_too_early or is_too_late


def _is_outside_area(item: pystac.Item, query: Query) -> bool:
    if query.region is None:
        return False
    footprint = footprint_of(item)
    return footprint is None or not footprint.intersects(query.region)


def _overlap_fractions(footprints: list[BaseGeometry | None], region: BaseGeometry) -> NDArray[np.float64]:
    """Compute the fraction of the region inside each footprint, shape (footprints,), in an equal-area projection."""
    centre = region.representative_point()
    crs = f"+proj=laea +lat_0={centre.y} +lon_0={centre.x} +datum=WGS84 +units=m"
    fraction = np.zeros(len(footprints))
    # Far footprints are not projected: on the other side of the Earth the projection has no finite coordinates.
    touching = [i for i, footprint in enumerate(footprints) if footprint is not None and footprint.intersects(region)]
    projected = gpd.GeoSeries([region, *(footprints[i] for i in touching)], crs=4326).to_crs(crs)
    projected_region = projected.iloc[0]
    area = projected_region.area
    for i, footprint in zip(touching, projected.iloc[1:].make_valid(), strict=True):
        if area > 0:
            fraction[i] = min(1.0, footprint.intersection(projected_region).area / area)
        else:  # a point or a line
            fraction[i] = 1.0
    return fraction

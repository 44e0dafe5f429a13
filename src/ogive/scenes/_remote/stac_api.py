"""STAC on the web: a paged API, a static catalogue, or a file of items.

This module is imported only for remote searches, because pystac-client takes seconds to load.
"""

import json
import logging
from collections.abc import Iterator, Mapping, Set
from http import HTTPStatus
from typing import Any

import pystac
import requests
import shapely
from pystac.stac_io import DefaultStacIO
from pystac_client import Client
from pystac_client.exceptions import APIError
from shapely.geometry import mapping

from ... import limits
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._inputs.urls import strip_secrets
from ...core._runtime.progress import Progress
from ...core._runtime.words import format_count
from ...errors import OgiveError, SearchError
from .. import _dem_products, sensors
from .._antimeridian import cut_at_antimeridian, join_at_antimeridian
from .._query import Query
from . import endpoints, signing
from .documents import make_hrefs_absolute, parse_items, read_catalogue, read_count
from .http import HostIO, LargePageError

log = logging.getLogger("ogive")
ITEMS_PER_PAGE = 50
"""Items requested per page. Earth Search refuses a page above 6 MB, and fifty of its largest items have 5.8."""
MAX_VERTICES = 500
"""An area with more vertices is sent to an API as its convex hull: outlines of large glaciers exceed request limits."""
_ITEM_FIELDS = "type stac_version stac_extensions id collection geometry bbox properties assets links"


class _StaticIO(DefaultStacIO):
    """Reader of static catalogues through `HostIO`; pystac-client's own objects require an API behind them."""

    def __init__(self, web: HostIO) -> None:
        super().__init__()
        self.web = web

    def read_text_from_href(self, href: str) -> str:
        """Read the document at a URL."""
        return self.web.read_text(href)


def fetch_candidates(url: str, query: Query) -> list[pystac.Item]:
    """Fetch the candidate items at a URL.

    Raises
    ------
    SearchError
        The response is missing, late, endless or not STAC.
    """
    safe_url = strip_secrets(url)
    if endpoints.find_endpoint(url) is not None and query.region is None and query.interval == (None, None):
        if not _dem_products.is_dem_search(query.sensor):
            _select_collections(url, query, set())  # report a sensor that the archive lacks first
        raise SearchError(
            f"search in {safe_url}",
            rule="needs an area or dates, as this archive covers the whole world",
            fix="specify an area (aoi) and dates (datetime)",
        )
    try:
        stac_io = HostIO(url)
    except ValueError as error:
        raise SearchError(f"source {safe_url}", rule="must be an address", fix="check the spelling") from error
    try:
        doc = json.loads(stac_io.read_text(url))
        with wrap_parse_errors(f"source {safe_url}", SearchError):
            if isinstance(doc, dict) and "conformsTo" in doc:
                items = _search_api(stac_io, url, query)
                endpoint = endpoints.find_endpoint(url)
                further = endpoint.further if endpoint else {}
                items = [item for item in items if not (item.collection_id in further and _is_incomplete(item))]
                if endpoint is not None and endpoint.signer is not None:
                    for item in items:
                        item.properties[signing.SIGNER_PROPERTY] = endpoint.signer
            else:
                catalogued = read_catalogue(doc, url, _StaticIO(stac_io), f"source {safe_url}")
                items = parse_items(doc, safe_url) if catalogued is None else catalogued
                _warn_if_incomplete(f"source {safe_url}", len(items), read_count(doc))
            return [make_hrefs_absolute(item, url, None) for item in items]
    except OgiveError:
        raise
    except (APIError, requests.RequestException, ValueError, RecursionError) as error:
        raise SearchError(
            f"source {safe_url}",
            rule="must answer with STAC",
            value=f"{type(error).__name__}: {strip_secrets(str(error))}",
            fix="check the address and the network; `stac.yaml` lists known endpoints",
        ) from (error if safe_url == url else None)  # the chained error would print the secrets in the URL
    finally:
        stac_io.session.close()


def _search_api(stac_io: HostIO, url: str, query: Query) -> list[pystac.Item]:
    """Search a STAC API, with as many of the query's criteria as it supports."""
    client = Client.open(url, stac_io=stac_io)
    start, end = (time.isoformat().replace("+00:00", "Z") if time else ".." for time in query.interval)
    collections = list(query.collections) or _list_collections(client, url, query)
    conditions: dict[str, Any] = {"collections": collections, "limit": ITEMS_PER_PAGE}
    if query.interval != (None, None):
        conditions["datetime"] = f"{start}/{end}"
    if query.region is not None:
        is_complex = shapely.get_num_coordinates(query.region) > MAX_VERTICES
        area = cut_at_antimeridian(join_at_antimeridian(query.region).convex_hull) if is_complex else query.region
        # Earth Search and USGS refuse a ring that has the same point twice in a row.
        conditions["intersects"] = mapping(shapely.remove_repeated_points(area))
    asked = [
        sensor
        for sensor in sensors.sensors().values()
        if any(name in level.collections for level in sensor.products for name in collections)
    ]
    # These only save transfer: `search` applies every filter again.
    savings: dict[str, Any] = {}
    states_cloud = all(sensor.well_placed and not sensor.radar for sensor in asked)
    max_cloud = query.needs.max_cloud if query.max_cloud is None and states_cloud else query.max_cloud
    if max_cloud is not None and query.sensor not in sensors.radars() and client.conforms_to("QUERY"):
        savings["query"] = {"eo:cloud_cover": {"lte": max_cloud}}
    if query.needs.bands is not None and client.conforms_to("FIELDS"):
        savings["fields"] = _choose_fields(asked, query.needs.bands)
    if query.make_stop_test is not None and client.conforms_to("SORT"):
        savings["sortby"] = "+properties.datetime"
    while True:
        try:
            return _fetch_pages(client, stac_io, conditions | savings, url, query)
        except LargePageError:  # from the first page on: a server may count its pages by their size
            conditions["limit"] //= 2
        except APIError as error:  # the API may offer an extension, but not for these fields
            if not savings or getattr(error, "status_code", None) != HTTPStatus.BAD_REQUEST:
                raise
            savings.popitem()


def _choose_fields(asked: list[sensors.Sensor], bands: tuple[str, ...]) -> dict[str, list[str]]:
    """Ask for whole items, less what is needless: some servers add all assets to any list of wanted ones."""
    needless = set(endpoints.list_unused_fields())
    needed = set(bands)
    for sensor in asked:
        for keys_of in (sensor.bands, *(platform.bands for platform in sensor.platforms.values())):
            for band, keys in keys_of.items():
                needless.update(f"assets.{key}" for key in keys if "." not in key)
                if band in sensor.default_bands or not {band, *keys}.isdisjoint(bands):
                    needed.update(keys)
    return {"include": _ITEM_FIELDS.split(), "exclude": sorted(needless - {f"assets.{key}" for key in needed})}


def _is_incomplete(item: pystac.Item) -> bool:
    """Return True if an item lacks its best band or its mask; it must not displace a whole, older product."""
    keys = sensors.band_keys(item).get(sensors.sensor_of(item).default_bands[0], ())
    return item.assets.keys().isdisjoint(keys) or sensors.mask_asset(item) is None


def _fetch_pages(
    client: Client, stac_io: HostIO, conditions: Mapping[str, Any], url: str, query: Query
) -> list[pystac.Item]:
    """Fetch the items of all pages, or of as many as the query needs."""
    what = f"search in {strip_secrets(url)}"
    limit = limits.UNBOUNDED if query.region is None and query.interval == (None, None) else limits.FOUND
    progress = Progress(f"{what}: %d scenes in %d pages so far")
    features: list[dict[str, Any]] = []
    page_numbers: dict[str, int] = {}
    has_enough = query.make_stop_test() if query.make_stop_test is not None else None
    stac_io.counts.clear()
    for number, page in enumerate(client.search(**conditions).pages_as_dicts(), 1):
        page_features = page["features"]
        page_ids = " ".join(str(feature.get("id")) for feature in page_features)
        if page_ids in page_numbers:
            raise SearchError(
                what,
                rule="must not return a page twice",
                value=f"page {page_numbers[page_ids]} again as page {number}",
                fix="report it to the archive; search another one, or a smaller area that fits on one page",
            )
        page_numbers[page_ids] = number
        if has_enough is None:  # many servers report the total on the first page
            limit.check(read_count(page), what)
        limit.check(len(features) + len(page_features), what)
        features += page_features
        if has_enough is not None and has_enough(
            [pystac.Item.from_dict(feature, root=client) for feature in page_features]
        ):
            break
        progress.update(len(features), number)
    else:  # pages that overlap hide as many items as they repeat
        n_distinct = len({(str(feature.get("collection")), str(feature.get("id"))) for feature in features})
        _warn_if_incomplete(what, n_distinct, next(iter(stac_io.counts), 0))
    # Items are built last: that is slower than fetching them, and wasted if a limit is exceeded.
    return [pystac.Item.from_dict(feature, root=client, preserve_dict=False) for feature in features]


def _warn_if_incomplete(what: str, n_received: int, n_counted: int) -> None:
    """Warn of missing items. That is no error, because some servers only estimate their count."""
    if n_received < n_counted:
        text = "%s: the server counted %s but sent only %d, so some may be missing. Fix: %s"
        fix = "search again, or in several shorter periods or smaller areas"
        log.warning(text, what, format_count(n_counted, "item"), n_received, fix)


def _list_collections(client: Client, url: str, query: Query) -> list[str]:
    """List the collections to search: the requested level, or the preferred available level of each sensor.

    Two levels of one sensor would give every scene twice.
    """
    names: set[str] = set()
    if endpoints.find_endpoint(url) is None or _dem_products.is_dem_search(query.sensor):
        for name in _iter_collection_ids(client):
            if name in names:
                log.warning("source %s: its list of collections repeats endlessly", strip_secrets(url))
                break
            names.add(name)
            limits.COLLECTIONS.check(len(names), f"source {strip_secrets(url)}")
    return _select_collections(url, query, names)


def _iter_collection_ids(client: Client) -> Iterator[str]:
    """Yield the ids of all collections without building their objects, which take ten milliseconds each."""
    link = client.get_single_link("data")
    if link is None or not client.conforms_to("COLLECTIONS") or not isinstance(client._stac_io, HostIO):
        yield from (collection.id for collection in client.get_collections())
        return
    for page in client._stac_io.get_pages(link.get_absolute_href() or ""):
        yield from (str(collection["id"]) for collection in page["collections"])


def _select_dem_collections(url: str, sensor: str, names: Set[str]) -> list[str]:
    """Select the collections of elevation models to search."""
    if collections := sorted(name for name in names if _dem_products.is_wanted_collection(name, sensor)):
        return collections
    others = sorted(name for name in names if _dem_products.is_wanted_collection(name, _dem_products.ANY_DEM))
    raise SearchError(
        f"source {strip_secrets(url)}",
        rule=f"must have a collection of {sensor}",
        value=others or "no elevation models",
        fix="choose another endpoint or sensor",
    )


def _select_collections(url: str, query: Query, names: Set[str]) -> list[str]:
    """Select the collections to search, from `catalogs/stac.yaml` or, for another archive, from `names`."""
    if query.sensor and _dem_products.is_dem_search(query.sensor):
        return _select_dem_collections(url, query.sensor, names)
    endpoint = endpoints.find_endpoint(url)
    if endpoint:
        by_level = {level: [name] for level, name in endpoint.collections.items()}
        for name, level in endpoint.further.items():
            by_level.setdefault(level, []).append(name)
    else:
        by_level = {
            p.name: sorted(names & set(p.collections)) for p in sensors.products() if names & set(p.collections)
        }
    collections: list[str] = []
    has_optical = query.sensor is None and by_level.keys() - sensors.radars()  # then radar is searched only on request
    for sensor in (sensor for sensor in sensors.sensors().values() if not (sensor.radar and has_optical)):
        levels = [p.name for p in sensor.products if p.name in query.levels and p.name in by_level]
        collections += by_level[levels[0]] if levels else []
    if not collections:
        raise SearchError(
            f"source {strip_secrets(url)}",
            rule=f"must have a collection of {query.sensor or 'a known sensor'}",
            value=f"levels {sorted(by_level)}" if by_level else "no known collection",
            fix="choose another endpoint or sensor",
        )
    return list(dict.fromkeys(collections))

"""STAC on the web: an API asked page by page, a static catalogue, a file of items.

Only searches at an address import this, because pystac-client takes seconds to load.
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

from ...core import limits
from ...core._inputs.untrusted import understood, without_secrets
from ...errors import OgiveError, SearchError
from .. import sensors
from .._antimeridian import cut, joined
from .._progress import Progress
from .._query import Query
from . import endpoints, signing
from .documents import absolute, catalogue_items, items_of
from .http import RETRIES, HostIO

log = logging.getLogger("ogive")
PAGE = 100
"""Items asked for in one page: the largest number that every endpoint of `catalogs/stac.yaml` accepts."""
VERTICES = 500
"""An area with more vertices is sent to an API as its convex hull: outlines of large glaciers exceed request limits."""


class _StaticIO(DefaultStacIO):
    """Reads static catalogues with the client of APIs, whose own objects insist on an API behind them."""

    def __init__(self, web: HostIO) -> None:
        super().__init__()
        self.web = web

    def read_text_from_href(self, href: str) -> str:
        """The document at an address."""
        return self.web.read_text(href)


def remote(url: str, query: Query) -> list[pystac.Item]:
    """The candidates at an address.

    Raises
    ------
    SearchError
        No answer, none in time, or one that is no STAC or has no end.
    """
    shown = without_secrets(url)
    if _endpoint(url) is not None and query.region is None and query.interval == (None, None):
        _chosen(url, query, set())  # a sensor that is not there is the first thing to say
        raise SearchError(
            f"search in {shown}",
            rule="needs an area or dates, as this archive holds the whole world",
            fix="say an area (aoi), and dates (datetime)",
        )
    try:
        stac_io = HostIO(url)
    except ValueError as error:
        raise SearchError(f"source {shown}", rule="must be an address", fix="check the spelling") from error
    try:
        doc = json.loads(stac_io.read_text(url))
        with understood(f"source {shown}", SearchError):
            if isinstance(doc, dict) and "conformsTo" in doc:
                items, endpoint = _api(Client.open(url, stac_io=stac_io), url, query), _endpoint(url)
                if endpoint is not None and endpoint.signer is not None:
                    for item in items:
                        item.properties[signing.PROPERTY] = endpoint.signer
            else:
                below = catalogue_items(doc, url, _StaticIO(stac_io), f"source {shown}")
                items = items_of(doc, shown) if below is None else below
            return [absolute(item, url, None) for item in items]
    except OgiveError:
        raise
    except (APIError, requests.RequestException, ValueError, RecursionError) as error:
        raise SearchError(
            f"source {shown}",
            rule=f"must answer with STAC after at most {RETRIES} retries",
            value=f"{type(error).__name__}: {without_secrets(str(error))}",
            fix="check the address and the network; `stac.yaml` lists known endpoints",
        ) from (error if shown == url else None)  # the error below ours would print what ours leaves out
    finally:
        stac_io.session.close()


def _api(client: Client, url: str, query: Query) -> list[pystac.Item]:
    start, end = (time.isoformat().replace("+00:00", "Z") if time else ".." for time in query.interval)
    conditions: dict[str, Any] = {"collections": _collections(client, url, query), "limit": PAGE}
    if query.interval != (None, None):
        conditions["datetime"] = f"{start}/{end}"
    if query.region is not None:
        is_long = shapely.get_num_coordinates(query.region) > VERTICES
        conditions["intersects"] = mapping(cut(joined(query.region).convex_hull) if is_long else query.region)
    if query.max_cloud is not None and query.sensor not in sensors.radars() and client.conforms_to("QUERY"):
        conditions["query"] = {"eo:cloud_cover": {"lte": query.max_cloud}}
    if query.enough is not None and client.conforms_to("SORT"):
        try:
            return _pages(client, conditions | {"sortby": "+properties.datetime"}, url, query)
        except APIError as error:  # it sorts, but not by this name
            if error.status_code != HTTPStatus.BAD_REQUEST:
                raise
    return _pages(client, conditions, url, query)


def _pages(client: Client, conditions: Mapping[str, Any], url: str, query: Query) -> list[pystac.Item]:
    """The items of all pages, or of as many as the query needs."""
    shown = f"search in {without_secrets(url)}"
    limit = limits.UNBOUNDED if query.region is None and query.interval == (None, None) else limits.FOUND
    progress = Progress(f"{shown}: %d scenes in %d pages so far")
    features: list[dict[str, Any]] = []
    known: dict[str, int] = {}
    enough = query.enough() if query.enough is not None else None
    for number, page in enumerate(client.search(**conditions).pages_as_dicts(), 1):
        page_features = page["features"]
        names = " ".join(str(feature.get("id")) for feature in page_features)
        if names in known:
            raise SearchError(
                shown,
                rule="each page must come once",
                value=f"page {known[names]} again as page {number}",
                fix="tell the archive, and search another one, or a smaller area that fits on one page",
            )
        known[names] = number
        if enough is None:  # many servers say at once how many there are
            matched = page.get("numberMatched") or (page.get("context") or {}).get("matched")
            limit.check(matched if isinstance(matched, int) else 0, shown)
        limit.check(len(features) + len(page_features), shown)
        features += page_features
        if enough is not None and enough([pystac.Item.from_dict(feature, root=client) for feature in page_features]):
            break
        progress.at(len(features), number)
    # At the end: to make items takes longer than to get them, and there may be too many.
    return [pystac.Item.from_dict(feature, root=client, preserve_dict=False) for feature in features]


def _collections(client: Client, url: str, query: Query) -> list[str]:
    """The collections of an endpoint to search: for a sensor its preferred level there, for a level that level.

    Both levels of one sensor would give every scene twice.
    """
    names: set[str] = set()
    if _endpoint(url) is None:
        for name in _names(client):
            if name in names:
                log.warning("source %s: its list of collections comes again and again", without_secrets(url))
                break
            names.add(name)
            limits.COLLECTIONS.check(len(names), f"source {without_secrets(url)}")
    return _chosen(url, query, names)


def _names(client: Client) -> Iterator[str]:
    """The names of all collections, without objects for them: these take ten milliseconds each."""
    link = client.get_single_link("data")
    if link is None or not client.conforms_to("COLLECTIONS") or not isinstance(client._stac_io, HostIO):
        yield from (collection.id for collection in client.get_collections())
        return
    for page in client._stac_io.get_pages(link.get_absolute_href() or ""):
        yield from (str(collection["id"]) for collection in page["collections"])


def _chosen(url: str, query: Query, names: Set[str]) -> list[str]:
    """Those to search, of an archive of `catalogs/stac.yaml` or of one with collections of these names."""
    endpoint = _endpoint(url)
    if endpoint:
        by_level = {level: [name] for level, name in endpoint.collections.items()}
    else:
        by_level = {
            p.name: sorted(names & set(p.collections)) for p in sensors.products() if names & set(p.collections)
        }
    chosen: list[str] = []
    optical = query.sensor is None and by_level.keys() - sensors.radars()  # beside these, radar has to be asked for
    for sensor in (sensor for sensor in sensors.sensors().values() if not (sensor.radar and optical)):
        levels = [p.name for p in sensor.products if p.name in query.levels and p.name in by_level]
        chosen += by_level[levels[0]] if levels else []
    if not chosen:
        raise SearchError(
            f"source {without_secrets(url)}",
            rule=f"must have a collection of {query.sensor or 'a known sensor'}",
            value=f"levels {sorted(by_level)}" if by_level else "no known collection",
            fix="choose another endpoint or sensor",
        )
    return chosen


def _endpoint(url: str) -> endpoints.Endpoint | None:
    """The endpoint of `catalogs/stac.yaml` with this address."""
    return next((e for e in endpoints.endpoints().values() if e.url.rstrip("/") == url.rstrip("/")), None)

"""A STAC API on 127.0.0.1 that answers like Earth Search, and items with the fields of its three collections."""

import contextlib
import copy
import json
import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any
from unittest import mock

import pystac
import shapely
from rasterio._env import del_gdal_config
from shapely.geometry import shape

from ogive.scenes._remote.endpoints import endpoints

from .servers import Server, _Handler, _handler, _running

OLD, NEW, LANDSAT = "sentinel-2-l2a", "sentinel-2-c1-l2a", "landsat-c2-l2"
MAX_PAGE_BYTES = 6_000_000
Feature = dict[str, Any]
_BANDS = "coastal blue green red rededge1 rededge2 rededge3 nir nir08 nir09 swir16 swir22 aot wvp visual"
_LANDSAT_BANDS = "coastal blue green red nir08 swir16 swir22 lwir11 atran cdist drad emis emsd trad urad qa qa_pixel"
_CLASSES = (
    "degraded_msi_data nodata_pixel saturated_defective_pixel dark_features cloud_shadow vegetation not_vegetated "
    "water unclassified medium_proba_clouds high_proba_clouds thin_cirrus snow_ice"
)
_DEFAULT_FIELDS = {"id", "type", "geometry", "bbox", "links", "assets", "collection"}
"""The server adds these to every list of wanted fields."""


def make_feature(item: pystac.Item, collection: str, files: str, **properties: Any) -> Feature:
    """Dress a synthetic Sentinel-2 item as one of a collection; its files are `<files>/<its own id>/<asset>.tif`."""
    feature = copy.deepcopy(item.to_dict(include_self_link=False, transform_hrefs=False))
    fields, image, folder = feature["properties"], feature["assets"]["nir"], f"{files}/{item.id}"
    time, tile = datetime.fromisoformat(fields["datetime"]), item.id.split("_")[1]
    assets = {key: feature["assets"].get(key, image) for key in (*_BANDS.split(), "scl")}
    if collection == LANDSAT:
        feature["id"], folder = f"LC08_L2SP_195028_{time:%Y%m%d}_02_T1", "s3://usgs-landsat/made-up"
        fields |= {"platform": "landsat-8", "constellation": "landsat"}
        assets = dict.fromkeys(_LANDSAT_BANDS.split(), image)
    else:
        if collection == NEW:
            feature["id"] = f"{item.id[:3]}_T{tile}_{time - timedelta(minutes=3):%Y%m%dT%H%M%S}_L2A"
            fields["s2:processing_baseline"] = max("05.00", fields["s2:processing_baseline"])
            assets |= dict.fromkeys(("cloud", "snow", "preview"), assets["scl"])
        else:
            assets |= {f"{key}-jp2": asset for key, asset in assets.items()}
        stamp, baseline = f"{time:%Y%m%dT%H%M%S}", fields["s2:processing_baseline"].replace(".", "")
        name = f"{item.id[:3]}_MSIL2A_{stamp}_N{baseline}_R{fields.pop('sat:relative_orbit'):03}_T{tile}_{stamp}.SAFE"
        fields |= {f"s2:{kind}_percentage": 1.234567 for kind in _CLASSES.split()}
        fields |= dict.fromkeys(("s2:product_uri", "s2:datatake_id", "s2:datastrip_id", "s2:granule_id"), name)
        fields |= dict.fromkeys(("earthsearch:s3_path", "earthsearch:payload_id"), name)
    assets |= {key: {"roles": ["metadata"]} for key in ("thumbnail", "granule_metadata", "tileinfo_metadata")}
    fields |= {"created": fields["datetime"], "updated": fields["datetime"], **properties}
    href = f"{files}/collections/{collection}/items/{feature['id']}"
    relations = "self", "canonical", "license", "derived_from", "parent", "collection", "thumbnail"
    return feature | {
        "collection": collection,
        "assets": {key: asset | {"href": f"{folder}/{key}.tif"} for key, asset in assets.items()},
        "links": [{"rel": rel, "href": href, "type": "application/json"} for rel in relations],
    }


@dataclass
class Archive(Server):
    """The server's items, its answered searches, what it has sent, and the status with which it refuses a search."""

    features: list[Feature] = field(default_factory=list)
    searches: list[dict[str, Any]] = field(default_factory=list)
    sent_ids: list[str] = field(default_factory=list)
    sent_bytes: int = 0
    refuse: Callable[[dict[str, Any]], int] = lambda _: 0


class _ApiHandler(_Handler):
    server_log: Archive

    def do_GET(self) -> None:
        """The landing page."""
        classes = "core", "item-search", "item-search#query", "item-search#fields"
        link = {
            "rel": "search",
            "href": f"{self.server_log.url}/search",
            "type": "application/geo+json",
            "method": "POST",
        }
        about = {"type": "Catalog", "id": "local", "description": "local", "stac_version": "1.0.0", "links": [link]}
        self._send(about | {"conformsTo": [f"https://api.stacspec.org/v1.0.0/{name}" for name in classes]})

    def do_POST(self) -> None:
        """One page of a search."""
        archive, body = self.server_log, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if status := archive.refuse(body):
            self.answer(status, b"refused", {"Retry-After": "0"})
            return
        first, last = map(datetime.fromisoformat, body["datetime"].replace("/..", "/9999-01-01T00:00Z").split("/"))
        area, max_cloud = shape(body["intersects"]), body.get("query", {}).get("eo:cloud_cover", {}).get("lte", 100)
        rings = map(shapely.get_coordinates, shapely.get_rings(shapely.get_parts(area)))
        if any((points[1:] == points[:-1]).all(1).any() for points in rings):
            self.answer(400, b"the shape has duplicate consecutive coordinates", {})
            return
        matching = [
            feature
            for feature in archive.features
            if feature["collection"] in body["collections"]
            and feature["properties"]["eo:cloud_cover"] <= max_cloud
            and first <= datetime.fromisoformat(feature["properties"]["datetime"]) <= last
            and area.intersects(shape(feature["geometry"]))
        ]
        end = body.get("next", 0) + body["limit"]
        page = [_cut(feature, body.get("fields")) for feature in matching[body.get("next", 0) : end]]
        link = {"rel": "next", "href": f"{archive.url}/search", "method": "POST", "body": body | {"next": end}}
        archive.searches.append(body)
        archive.sent_ids += [feature["id"] for feature in page]
        self._send({"type": "FeatureCollection", "features": page, "links": [link] if end < len(matching) else []})

    def _send(self, document: dict[str, Any]) -> None:
        data = json.dumps(document).encode()
        if len(data) > MAX_PAGE_BYTES:
            self.answer(502, b"Internal server error", {})
            return
        self.server_log.sent_bytes += len(data)
        self.answer(200, data, {"Content-Type": "application/json"})


def _cut(feature: Feature, fields: dict[str, list[str]] | None) -> Feature:
    if fields is None:
        return feature
    excluded = set(fields["exclude"])
    return {
        name: {key: part[key] for key in part if f"{name}.{key}" not in excluded} if isinstance(part, dict) else part
        for name, part in feature.items()
        if name in _DEFAULT_FIELDS or name in fields["include"]
    }


@contextlib.contextmanager
def earth_search() -> Iterator[Archive]:
    """Serve an empty archive to an anonymous user. The names of all archives lead to it, and so does all HTTPS."""
    archive = Archive("")
    with _running(_handler(_ApiHandler, server_log=archive)) as archive.url:
        local = {name: replace(endpoint, url=f"{archive.url}/{name}") for name, endpoint in endpoints().items()}
        environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        environment |= {"https_proxy": archive.url, "no_proxy": "127.0.0.1", "AWS_NO_SIGN_REQUEST": "YES"}
        with mock.patch.dict(endpoints(), local), mock.patch.dict(os.environ, environment, clear=True):
            assert endpoints()["earth-search"].url.startswith("http://127.0.0.1:")
            try:
                yield archive
            finally:
                # Leaving a `rasterio.Env` copies the variable into GDAL's own options, which outlive the environment.
                del_gdal_config("AWS_NO_SIGN_REQUEST")

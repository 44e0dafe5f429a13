"""Valid STAC 1.1 output: the extensions that an item's fields need, and a document for its collection."""

import json
import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pystac

from ..core._files import write_file
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._storage.credentials import for_scenes
from ..core._storage.paths import AnyPath, put_file

_EXTENSIONS = {
    prefix: f"https://stac-extensions.github.io/{name}/schema.json"
    for prefix, name in {
        "proj": "projection/v2.0.0",
        "eo": "eo/v1.1.0",
        "view": "view/v1.0.0",
        "raster": "raster/v1.1.0",
        "sat": "sat/v1.0.0",
        "grid": "grid/v1.1.0",
        "mgrs": "mgrs/v1.0.0",
    }.items()
}
"""Field prefix -> schema of the extension version that ogive writes."""


def extensions(*field_sets: Iterable[str]) -> list[str]:
    """List the extensions needed by the fields of an item and of each of its assets.

    Examples
    --------
    >>> extensions({"proj:code": "EPSG:32632", "platform": "sentinel-2a"}, {"proj:shape": [64, 64]})
    ['https://stac-extensions.github.io/projection/v2.0.0/schema.json']
    """
    prefixes = {field.partition(":")[0] for fields in field_sets for field in fields if ":" in field}
    return [url for prefix, url in _EXTENSIONS.items() if prefix in prefixes]


def list_used_extensions(feature: dict[str, Any]) -> list[str]:
    """List the extensions that an item declares, dropping those of `_EXTENSIONS` for which it has no field."""
    needed = extensions(feature["properties"], *feature["assets"].values())
    return [url for url in feature.get("stac_extensions", ()) if url in needed or url not in _EXTENSIONS.values()]


def collection_link(document: AnyPath) -> dict[str, str]:
    """Build the link from an item to its local collection document."""
    return {"rel": "collection", "href": str(document), "type": "application/json"}


def add_collections(features: list[dict[str, Any]], path: AnyPath) -> None:
    """Write a sidecar document for each collection that items name but do not link to.

    STAC allows the field `collection` only with a link, and programs follow that link when they copy an item.

    Parameters
    ----------
    features : list of dict
        The items of the file; links are added in place.
    path : Path
        The file: `items.json` gets `items.sentinel-2-l1c.json`.
    """
    members = defaultdict(list)
    for feature in features:
        if feature.get("collection") and not any(link["rel"] == "collection" for link in feature["links"]):
            members[str(feature["collection"])].append(feature)
    for name, collection_features in members.items():
        # The name may come from an untrusted document, and must not lead to another folder.
        document = path.resolve().with_name(f"{path.stem}.{re.sub(r'[^A-Za-z0-9_.-]', '-', name)[:100]}.json")
        with wrap_parse_errors(f"items of collection {name!r:.80}"):
            extent = pystac.Extent.from_items([pystac.Item.from_dict(feature) for feature in collection_features])
        if not any(feature.get("bbox") for feature in collection_features):
            extent.spatial = pystac.SpatialExtent([-180, -90, 180, 90])
        collection = pystac.Collection(name, f"The scenes in {path.name}", extent, license="other")
        collection.set_self_href(str(document))
        write_json(document, collection.to_dict())
        for feature in collection_features:
            feature["links"].append(collection_link(document))


@for_scenes()
def write_json(path: AnyPath, document: dict[str, Any]) -> AnyPath:
    """Write a JSON file atomically; in a bucket, with the keys that a search reads it with."""
    text = json.dumps(document)
    return write_file(path, text) if isinstance(path, Path) else put_file(path, text)

"""What makes items valid STAC 1.1: the extensions of their fields, and a document for the collection that they name."""

import json
import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pystac

from ..core._files import write_file
from ..core._inputs.untrusted import understood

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
"""Prefix of the fields -> the version whose fields ogive writes."""


def extensions(*places: Iterable[str]) -> list[str]:
    """The extensions of some fields: those of an item, and of each of its assets.

    Examples
    --------
    >>> extensions({"proj:code": "EPSG:32632", "platform": "sentinel-2a"}, {"proj:shape": [64, 64]})
    ['https://stac-extensions.github.io/projection/v2.0.0/schema.json']
    """
    prefixes = {field.partition(":")[0] for fields in places for field in fields if ":" in field}
    return [url for prefix, url in _EXTENSIONS.items() if prefix in prefixes]


def used(feature: dict[str, Any]) -> list[str]:
    """The extensions that a written item declares, without those of ours that it has no field of."""
    ours = extensions(feature["properties"], *feature["assets"].values())
    return [url for url in feature.get("stac_extensions", ()) if url in ours or url not in _EXTENSIONS.values()]


def link_to(document: Path) -> dict[str, str]:
    """The link of an item to its collection on this disk."""
    return {"rel": "collection", "href": str(document), "type": "application/json"}


def add_collections(features: list[dict[str, Any]], path: Path) -> None:
    """Write a document beside a file of items for each collection that items name without saying where it is.

    STAC allows the field `collection` only with a link, and programs follow that link when they copy an item.

    Parameters
    ----------
    features : list of dict
        The items of the file; get their links.
    path : Path
        The file: `items.json` gets `items.sentinel-2-l1c.json`.
    """
    members = defaultdict(list)
    for feature in features:
        if feature.get("collection") and not any(link["rel"] == "collection" for link in feature["links"]):
            members[str(feature["collection"])].append(feature)
    for name, mine in members.items():
        # The name may come from a document of others, and must not lead to another folder.
        document = path.resolve().with_name(f"{path.stem}.{re.sub(r'[^A-Za-z0-9_.-]', '-', name)[:100]}.json")
        with understood(f"items of collection {name!r:.80}"):
            extent = pystac.Extent.from_items([pystac.Item.from_dict(feature) for feature in mine])
        if not any(feature.get("bbox") for feature in mine):
            extent.spatial = pystac.SpatialExtent([-180, -90, 180, 90])
        collection = pystac.Collection(name, f"The scenes in {path.name}", extent, license="other")
        collection.set_self_href(str(document))
        replace(document, collection.to_dict())
        for feature in mine:
            feature["links"].append(link_to(document))


def replace(path: Path, document: dict[str, Any]) -> Path:
    """Write a JSON file, whole or not at all."""
    return write_file(path, json.dumps(document))

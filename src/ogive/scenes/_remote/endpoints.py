"""The archives that ogive knows by name: URLs, collections and signers from `catalogs/stac.yaml`."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any

import yaml

from ..sensors import catalog_folder


@dataclass(frozen=True)
class Endpoint:
    """A STAC API of `catalogs/stac.yaml`: its URL, its collection for each level, and the name of its signer.

    `further` gives the level of each collection that is searched beside those, and `paid` the bucket of each sensor
    whose reader pays.
    """

    name: str
    url: str
    collections: Mapping[str, str]
    signer: str | None
    further: Mapping[str, str] = field(default_factory=dict)
    paid: Mapping[str, str] = field(default_factory=dict)


@cache
def _load_catalog() -> dict[str, Any]:
    document: dict[str, Any] = yaml.safe_load((catalog_folder() / "stac.yaml").read_text(encoding="utf-8"))
    return document


@cache
def endpoints() -> dict[str, Endpoint]:
    """Return the STAC endpoints of `catalogs/stac.yaml`, by name.

    Examples
    --------
    >>> endpoints()["earth-search"].collections["sentinel-2-l2a"]
    'sentinel-2-l2a'
    """
    by_name = {}
    for name in _load_catalog()["aliases"]:
        data = _load_catalog()["data"][f"{name}-api"]
        by_name[name] = Endpoint(name, data["kwargs"]["url"], **data["metadata"])
    return by_name


def find_endpoint(source: Any) -> Endpoint | None:
    """Find the endpoint with this name or URL."""
    if not isinstance(source, str):
        return None
    at_url = (endpoint for endpoint in endpoints().values() if endpoint.url.rstrip("/") == source.rstrip("/"))
    return endpoints().get(source) or next(at_url, None)


def list_unused_fields() -> list[str]:
    """List the fields of items that matching does not need, such as `assets.thumbnail`."""
    unused = _load_catalog()["metadata"].get("unused", {})
    return [f"{group}.{name}" for group, names in unused.items() for name in names]


@cache
def requester_pays_buckets() -> dict[str, str]:
    """Return the AWS region of each requester-pays bucket.

    Examples
    --------
    >>> requester_pays_buckets()["usgs-landsat"]
    'us-west-2'
    """
    return dict(_load_catalog()["metadata"].get("buckets", {}))


def free_buckets() -> Mapping[str, str]:
    """Return the AWS region of each bucket that anybody may read."""
    return dict(_load_catalog()["metadata"].get("free_buckets", {}))


@cache
def signers() -> dict[str, dict[str, Any]]:
    """Return the settings of each signer in `catalogs/stac.yaml`, by name.

    Examples
    --------
    >>> signers()["usgs"]["kind"]
    's3'
    """
    by_name: dict[str, dict[str, Any]] = _load_catalog()["metadata"]["signers"]
    return by_name

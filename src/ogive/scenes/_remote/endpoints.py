"""The archives that ogive knows by name: URLs, collections and signers from `catalogs/stac.yaml`."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

import yaml

from ..sensors import catalog_folder


@dataclass(frozen=True)
class Endpoint:
    """A STAC API of `catalogs/stac.yaml`: its URL, its collection for each level, and the name of its signer."""

    name: str
    url: str
    collections: Mapping[str, str]
    signer: str | None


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


@cache
def requester_pays_buckets() -> dict[str, str]:
    """Return the AWS region of each requester-pays bucket.

    Examples
    --------
    >>> requester_pays_buckets()["usgs-landsat"]
    'us-west-2'
    """
    return dict(_load_catalog()["metadata"].get("buckets", {}))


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

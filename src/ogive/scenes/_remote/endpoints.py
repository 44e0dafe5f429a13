"""The archives that ogive knows by name: addresses, collections, signers, from `catalogs/stac.yaml`."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

import yaml

from ..sensors import catalog_folder


@dataclass(frozen=True)
class Endpoint:
    """A STAC API of `catalogs/stac.yaml`: level -> collection of this endpoint, and the name of its signer."""

    name: str
    url: str
    collections: Mapping[str, str]
    signer: str | None


@cache
def _document() -> dict[str, Any]:
    document: dict[str, Any] = yaml.safe_load((catalog_folder() / "stac.yaml").read_text(encoding="utf-8"))
    return document


@cache
def endpoints() -> dict[str, Endpoint]:
    """The STAC endpoints of `catalogs/stac.yaml`, by name.

    Examples
    --------
    >>> endpoints()["earth-search"].collections["sentinel-2-l2a"]
    'sentinel-2-l2a'
    """
    by_name = {}
    for name in _document()["aliases"]:
        data = _document()["data"][f"{name}-api"]
        by_name[name] = Endpoint(name, data["kwargs"]["url"], **data["metadata"])
    return by_name


@cache
def buckets() -> dict[str, str]:
    """Buckets of AWS whose requester pays, and their regions.

    Examples
    --------
    >>> buckets()["usgs-landsat"]
    'us-west-2'
    """
    return dict(_document()["metadata"].get("buckets", {}))


@cache
def signers() -> dict[str, dict[str, Any]]:
    """What `catalogs/stac.yaml` says of each signer, by name.

    Examples
    --------
    >>> signers()["usgs"]["kind"]
    's3'
    """
    named: dict[str, dict[str, Any]] = _document()["metadata"]["signers"]
    return named

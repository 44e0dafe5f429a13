"""Untrusted JSON -> STAC items: static catalogues, API responses and files of items.

Links are restricted (SECURITY.md): a URL may lead neither to another host nor to a local file, a catalogue on disk may
not leave its folder, and a file of items may name images only in its folder or in one that the user specifies.
"""

import json
import logging
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

import pystac
from pystac.stac_io import DefaultStacIO

from ... import limits
from ..._advice import advise
from ...core._inputs.urls import is_in_folder, is_rooted, is_url, is_web, local_path, scheme_of, strip_secrets
from ...core._runtime.progress import Progress
from ...core._storage.paths import AnyPath, BucketPath
from ...errors import ItemError, SearchError
from . import odata

log = logging.getLogger("ogive")


class FolderIO(DefaultStacIO):
    """Reader of a catalogue on disk or in a bucket, which refuses paths outside its folder."""

    def __init__(self, folder: AnyPath) -> None:
        super().__init__()
        self.folder = folder

    def read_text_from_href(self, href: str) -> str:
        """Read the document at a path."""
        if isinstance(self.folder, BucketPath):
            path: AnyPath = BucketPath(href)
            is_inside = path.is_relative_to(self.folder) and ".." not in path.parts
        else:
            path = local_path(href)
            is_inside = is_in_folder(href, self.folder)
        if not is_inside:
            raise SearchError(
                f"catalogue in {self.folder}",
                rule="must not lead out of its folder",
                value=strip_secrets(href),
                fix="use that location as the source, if you trust it",
            )
        return decode_json(path.read_bytes())


def decode_json(body: bytes | bytearray, errors: str = "strict") -> str:
    """Decode JSON bytes, including UTF-16 and byte-order marks, which editors may write."""
    return body.decode(json.detect_encoding(bytes(body[:4])), errors)


def read_catalogue(doc: Any, href: str | Path, stac_io: pystac.StacIO, name: str) -> list[pystac.Item] | None:
    """Read all items of a static catalogue; return None if the document is not a catalogue."""
    classes: dict[str, Any] = {"Catalog": pystac.Catalog, "Collection": pystac.Collection}
    catalogue_class = classes.get(str(doc.get("type"))) if isinstance(doc, dict) else None
    return None if catalogue_class is None else collect_items(catalogue_class.from_file(href, stac_io=stac_io), name)


def collect_items(catalogue: pystac.Catalog, name: str) -> list[pystac.Item]:
    """Collect the items of a catalogue and its descendants. Each is read once, even if links form a cycle."""
    items: list[pystac.Item] = []
    pending = [catalogue]
    visited = {catalogue.get_self_href()}
    progress = Progress(f"{name}: %d scenes in %d catalogues so far")
    while pending:
        current = pending.pop()
        for item in current.get_items():
            items.append(item)
            limits.ITEMS.check(len(items), name)
            progress.update(len(items), len(visited))
        children = []
        for child in current.get_children():
            if child.get_self_href() is None or child.get_self_href() not in visited:
                visited.add(child.get_self_href())
                children.append(child)
                limits.COLLECTIONS.check(len(visited) + len(pending), name)
        pending += reversed(children)
    return items


def parse_items(doc: Any, name: str) -> list[pystac.Item]:
    """Parse the items of a document; raise SearchError if it has none."""
    if odata.is_odata(doc):
        items = odata.to_items(doc)
    else:
        item_dicts = list(iter_features(doc))
        limits.ITEMS.check(len(item_dicts), f"source {name}")
        items = [pystac.Item.from_dict(d) for d in item_dicts]
    if not items:
        raise SearchError(
            f"source {name}", rule="must hold STAC items", value="none", fix="give items, not outlines or a collection"
        )
    return items


def read_count(page: Any) -> int:
    """Return the number of matches that a page of a search states; 0 if it states none.

    Examples
    --------
    >>> read_count({"numberMatched": 250}), read_count({"context": {"matched": 7}}), read_count({"context": None})
    (250, 7, 0)
    """
    if not isinstance(page, dict):
        return 0
    context = page.get("context")
    count = page.get("numberMatched") or (context.get("matched") if isinstance(context, dict) else 0)
    return count if isinstance(count, int) else 0


def iter_features(doc: Any) -> Iterator[dict[str, Any]]:
    """Yield the STAC items of a document: an item, a FeatureCollection, or a list of either (recorded pages)."""
    if isinstance(doc, list):
        for part in doc:
            yield from iter_features(part)
    elif isinstance(doc, dict) and "features" in doc:
        yield from iter_features(doc["features"])
    elif isinstance(doc, dict) and doc.get("type") == "Feature" and "stac_version" in doc:
        yield doc
    elif isinstance(doc, dict) and {"id", "properties", "assets"} <= doc.keys() and "extent" not in doc:
        fault = "stac_version" if doc.get("type") == "Feature" else "type"
        log.warning(
            'item %.80r is left out: it needs "type": "Feature" and a "stac_version", and its %s is %.40r. '
            "Fix: correct the item",
            *(doc["id"], fault, doc.get(fault)),
        )


def _join(document: str, href: str) -> str:
    """Return the absolute form of a path that is relative to a document."""
    if not is_url(document) or scheme_of(document) == "file":
        return (local_path(document).parent / href).as_posix()
    # `urljoin` does not know the schemes of buckets.
    scheme, _, address = document.partition("://")
    return re.sub("^http(?=://)", scheme, urljoin(f"http://{address}", href))


def make_hrefs_absolute(item: pystac.Item, origin: str, files: Path | None) -> pystac.Item:
    """Make asset paths absolute, so that workers can use them; they are relative to the item or to `origin`.

    Raises
    ------
    ItemError
        An asset is a local file outside the folder `files`. With None, no local file is allowed.
    """
    self_href = item.get_self_href()
    # An item whose self link is a URL counts as remote, even if it was read from a file.
    base, files = (self_href, None) if self_href and is_web(self_href) else (origin, files)
    for key, asset in item.assets.items():
        href = asset.href if isinstance(asset.href, str) else ""
        if not scheme_of(href) and not is_rooted(href):
            asset.href = href = _join(base, href)
        if scheme_of(href) not in ("", "file"):
            continue  # `open_cube` decides which URL schemes are allowed
        if files is None or not is_in_folder(href, files):
            raise ItemError(
                f"item {item.id!r}, asset {key!r}",
                rule="names a file of this machine, and comes from elsewhere"
                if files is None
                else f"names a file outside {files}",
                value=href,
                fix=_advise_on_local_file(origin, files),
            )
    return item


def _advise_on_local_file(origin: str, files: Path | None) -> str:
    if files is not None:
        return advise("set {files=<folder of the images>}")
    if scheme_of(origin) in ("s3", "gs"):
        return advise("upload the images too, and make the items of their folder with {ogive.local_items}")
    return "leave the item out"

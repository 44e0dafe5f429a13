"""Documents of others -> STAC items: what a catalogue, an answer or a file holds.

What they say is not believed further than it must be: an address leads to no other host and to no file of this machine,
a catalogue on disk to nothing outside its folder, and a file of items names images in its folder or in the one that the
user gives (SECURITY.md).
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

import pystac
from pystac.stac_io import DefaultStacIO

from ...core import limits
from ...core._inputs.urls import is_rooted, is_web, lies_in, local_path, scheme_of, without_secrets
from ...errors import ItemError, SearchError
from .._progress import Progress
from . import odata


class FolderIO(DefaultStacIO):
    """Reads a catalogue on disk, and nothing outside its folder."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder

    def read_text_from_href(self, href: str) -> str:
        """The document at a path."""
        if not lies_in(href, self.folder):
            raise SearchError(
                f"catalogue in {self.folder}",
                rule="must not lead out of its folder",
                value=without_secrets(href),
                fix="name that place as the source, if you trust it",
            )
        return text_of(local_path(href).read_bytes())


def text_of(body: bytes | bytearray, errors: str = "strict") -> str:
    """JSON as text, also in UTF-16 and with a byte-order mark, as editors save it."""
    return body.decode(json.detect_encoding(bytes(body[:4])), errors)


def catalogue_items(doc: Any, href: str | Path, stac_io: pystac.StacIO, name: str) -> list[pystac.Item] | None:
    """All items of a static catalogue; None where the document is none."""
    kinds: dict[str, Any] = {"Catalog": pystac.Catalog, "Collection": pystac.Collection}
    kind = kinds.get(str(doc.get("type"))) if isinstance(doc, dict) else None
    return None if kind is None else items_below(kind.from_file(href, stac_io=stac_io), name)


def items_below(catalogue: pystac.Catalog, name: str) -> list[pystac.Item]:
    """The items of a catalogue and of all below it, each of which is read once, whatever its links say."""
    items: list[pystac.Item] = []
    waiting, known = [catalogue], {catalogue.get_self_href()}
    progress = Progress(f"{name}: %d scenes in %d catalogues so far")
    while waiting:
        current = waiting.pop()
        for item in current.get_items():
            items.append(item)
            limits.ITEMS.check(len(items), name)
            progress.at(len(items), len(known))
        below = []
        for child in current.get_children():
            if child.get_self_href() is None or child.get_self_href() not in known:
                known.add(child.get_self_href())
                below.append(child)
                limits.COLLECTIONS.check(len(known) + len(waiting), name)
        waiting += reversed(below)
    return items


def items_of(doc: Any, name: str) -> list[pystac.Item]:
    """The items in a document, of which there must be one."""
    if odata.is_odata(doc):
        items = odata.items_of(doc)
    else:
        found = list(features(doc))
        limits.ITEMS.check(len(found), f"source {name}")
        items = [pystac.Item.from_dict(d) for d in found]
    if not items:
        raise SearchError(
            f"source {name}", rule="must hold STAC items", value="none", fix="give items, not outlines or a collection"
        )
    return items


def features(doc: Any) -> Iterator[dict[str, Any]]:
    """The STAC items in a document: an item, a FeatureCollection, or a list of either (recorded pages)."""
    if isinstance(doc, list):
        for part in doc:
            yield from features(part)
    elif isinstance(doc, dict) and doc.get("type") == "FeatureCollection":
        yield from features(doc.get("features", []))
    elif isinstance(doc, dict) and doc.get("type") == "Feature" and "stac_version" in doc:
        yield doc


def absolute(item: pystac.Item, home: str, files: Path | None) -> pystac.Item:
    """Asset paths relative to the item (or to where it came from) -> absolute, so that the item can travel.

    Raises
    ------
    ItemError
        An asset that is a file of this machine, and not in the folder `files`; None: from elsewhere, so in no folder.
    """
    own = item.get_self_href()
    # An item that says that it comes from elsewhere is one from elsewhere, also in a file.
    base, files = (own, None) if own and is_web(own) else (home, files)
    for key, asset in item.assets.items():
        href = asset.href if isinstance(asset.href, str) else ""
        if not scheme_of(href) and not is_rooted(href):
            asset.href = href = urljoin(base, href) if is_web(base) else (local_path(base).parent / href).as_posix()
        if scheme_of(href) not in ("", "file"):
            continue  # what kinds of addresses are read at all is up to `open_cube`
        if files is None or not lies_in(href, files):
            raise ItemError(
                f"item {item.id!r}, asset {key!r}",
                rule="names a file of this machine, and comes from elsewhere"
                if files is None
                else f"names a file outside {files}",
                value=href,
                fix="leave the item out" if files is None else "say files=<folder of the images>",
            )
    return item

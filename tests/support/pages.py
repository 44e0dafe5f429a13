"""A STAC API on 127.0.0.1 that responds to every search with the same pages."""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from .servers import Server, _Handler, _handler, _running


@dataclass
class PagedApi(Server):
    """The fields of each page, and the bodies of the searches. `/items` is the first page as a file."""

    pages: list[dict[str, Any]] = field(default_factory=list)
    searches: list[dict[str, Any]] = field(default_factory=list)


class _PageHandler(_Handler):
    server_log: PagedApi

    def do_GET(self) -> None:
        """The landing page, the collections, or the first page."""
        url = self.server_log.url
        if self.path == "/items":
            self._send({"type": "FeatureCollection"} | self.server_log.pages[0])
        elif self.path == "/collections":
            self._send({"collections": [{"id": "sentinel-2-l2a"}], "links": []})
        else:
            search = {"rel": "search", "href": f"{url}/search", "type": "application/geo+json", "method": "POST"}
            links = [search, {"rel": "data", "href": f"{url}/collections"}]
            classes = [f"https://api.stacspec.org/v1.0.0/{name}" for name in ("core", "collections", "item-search")]
            about = {"type": "Catalog", "id": "local", "description": "local", "stac_version": "1.0.0"}
            self._send(about | {"links": links, "conformsTo": classes})

    def do_POST(self) -> None:
        """One page of a search."""
        api, body = self.server_log, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        api.searches.append(body)
        number = body.get("page", 0)
        link = {"rel": "next", "href": f"{api.url}/search", "method": "POST", "body": body | {"page": number + 1}}
        self._send({"type": "FeatureCollection", "links": [link] * (number + 1 < len(api.pages))} | api.pages[number])

    def _send(self, document: dict[str, Any]) -> None:
        self.answer(200, json.dumps(document).encode(), {"Content-Type": "application/json"})


@contextlib.contextmanager
def paged_api() -> Iterator[PagedApi]:
    """Serve an API without pages."""
    api = PagedApi("")
    with _running(_handler(_PageHandler, server_log=api)) as api.url:
        yield api

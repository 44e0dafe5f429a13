"""Servers without an end: of pages, of collections, of one answer."""

import http.server
import json
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

AREA = (10.2, 46.2, 10.4, 46.4)
SQUARE = {"type": "Polygon", "coordinates": [[[10, 46], [11, 46], [11, 47], [10, 47], [10, 46]]]}


def scene(number: int) -> dict[str, Any]:
    """One every third day, from 2016 on."""
    date = f"{2016 + number // 120}-{1 + number // 10 % 12:02}-{1 + number % 10 * 3:02}"
    return {
        "type": "Feature",
        "stac_version": "1.0.0",
        "id": f"S2A_32TPS_{date.replace('-', '')}_0_L2A",
        "links": [],
        "collection": "sentinel-2-l2a",
        "geometry": SQUARE,
        "bbox": [10, 46, 11, 47],
        "assets": {},
        "properties": {"datetime": f"{date}T10:20:00Z", "platform": "sentinel-2a"},
    }


class Api:
    """Pages of a STAC API: `page(k)` makes the scenes of page k; "next" is always there as long as they are."""

    def __init__(self, page: Callable[[int], list[Any]], **also: Any) -> None:
        self.page, self.also = page, also
        self.asked: list[dict[str, Any]] = []
        self.lists = 0
        self.url = ""

    def answer(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        if path == "/":
            links = [{"rel": "data", "href": f"{self.url}/collections"}]
            to_search = {
                "rel": "search",
                "href": f"{self.url}/search",
                "type": "application/geo+json",
                "method": "POST",
            }
            links += [to_search]
            conforms = ["core", "collections", "item-search", *self.also.get("conforms", ())]
            return {
                "type": "Catalog",
                "id": "a",
                "description": "a",
                "stac_version": "1.0.0",
                "links": links,
                "conformsTo": [f"https://api.stacspec.org/v1.0.0/{name}" for name in conforms],
            }
        if path == "/collections":
            self.lists += 1
            extent = {
                "spatial": {"bbox": [[-180, -90, 180, 90]]},
                "temporal": {"interval": [["2015-01-01T00:00:00Z", None]]},
            }
            one = {
                "type": "Collection",
                "description": "a",
                "license": "x",
                "stac_version": "1.0.0",
                "links": [],
                "extent": extent,
            }
            names = ["sentinel-2-l2a", *(self.also["collections"](self.lists) if "collections" in self.also else ())]
            again = [{"rel": "next", "href": f"{self.url}/collections"}] if "collections" in self.also else []
            return {"links": again, "collections": [{**one, "id": name} for name in names[len(names) > 2 :]]}
        self.asked.append(body)
        number = int(body.get("token", 0))
        link = {
            "rel": "next",
            "href": f"{self.url}/search",
            "method": "POST",
            "merge": True,
            "body": {"token": str(number + 1)},
        }
        return {
            "type": "FeatureCollection",
            "features": self.page(number),
            "links": [link],
            **self.also.get("said", {}),
        }


@contextmanager
def serving(api: Api, pause: float = 0.0, head: bool = False) -> Iterator[Api]:
    """Run it; with a pause after each byte of the pages, or of their heads."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def log_message(self, *_: Any) -> None:
            pass

        def do_GET(self) -> None:
            sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            body = json.dumps(api.answer(self.path.partition("?")[0], json.loads(sent or b"{}"))).encode()
            begin = f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n".encode()
            slow = pause if self.path == "/search" else 0.0
            try:
                for part, wait in ((begin, slow if head else 0.0), (body, 0.0 if head else slow)):
                    size = 1 if wait else len(part)
                    for start in range(0, len(part), size):
                        self.wfile.write(part[start : start + size])
                        time.sleep(wait)
            except OSError:  # the client has left
                self.close_connection = True

        do_POST = do_GET

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        server.block_on_close = False
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        api.url = f"http://127.0.0.1:{server.server_port}"
        try:
            yield api
        finally:
            server.shutdown()
            thread.join()


def block(number: int) -> list[Any]:
    return [scene(100 * number + k) for k in range(100)]

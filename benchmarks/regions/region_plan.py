"""How a plan grows: 4,000 glaciers on 20 tiles in three zones for ten years, and a tenth of that.

The items have no pixels, and come from a STAC API on this machine. The API and each plan run in processes of their
own, so that CPU time and peak memory are those of the plan. `--quick` plans one year of one tile and of two.
"""

import importlib
import json
import multiprocessing
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pyproj
import requests
import shapely
from shapely.geometry import mapping, shape

from benchmarks import report
from benchmarks.regions.region_scale import in_process
from benchmarks.report import Limit, Row, Table
from ogive import plan_region
from support.synthetic import lattice

report.FORMATS.update(
    dict.fromkeys(("glaciers", "zones", "scenes", "items sent", "CPU s"), ",.0f")
    | dict.fromkeys(("time x", "memory x"), ".1f")
)
Point = tuple[float, float]
TILES: list[Point] = [
    pyproj.Transformer.from_crs(32600 + zone, 4326, always_xy=True).transform(1e5 * (east + 0.5), 1e5 * (north + 0.5))
    for zone, columns in ((42, (6, 7)), (43, range(2, 8)), (44, (2, 3)))
    for east in columns
    for north in (39, 40)
]
"""The centres of two rows of tiles, from the Hindu Kush to the Kunlun."""
GLACIERS_PER_TILE = 200
REVISIT_DAYS = 5
ORBITS = ((22, 0, 1.0), (65, 3, 0.8))
"""Number, days after the first, and the share of a tile's width that the swath covers."""
SPLIT_SHARE = 0.02
"""The share of overpasses that come as two halves of the tile."""
MAX_GB = 4.0
MAX_EXCESS = 1.3
"""Time may grow by 30 % more than in proportion, as in `region_scale`."""


def make_outlines(tiles: Sequence[Point], per_tile: int = GLACIERS_PER_TILE) -> gpd.GeoDataFrame:
    """Scatter glaciers over a few massifs of each tile."""
    parts = [lattice.make_lattice(1, glaciers=per_tile, scenes=1, seed=k, corner=at)[1] for k, at in enumerate(tiles)]
    outlines = pd.concat(parts, ignore_index=True)
    return outlines.assign(rgi_id=[f"SYN-{k:06}" for k in outlines.index])


def make_items(tiles: Sequence[Point], dates: pd.DatetimeIndex, url: str) -> Iterator[dict[str, Any]]:
    """Yield the scenes of both orbits, with any cloud cover; the edge of a swath wanders by a kilometre."""
    random = np.random.default_rng(0)
    for tile in tiles:
        for orbit, lag, share in ORBITS:
            items = lattice.tile_items(tile, list(dates + pd.Timedelta(days=lag)), orbit=orbit)
            whole = shape(items[0].geometry)
            west, south, east, north = whole.bounds
            for item in items:
                edge = west + (east - west) * (share + random.uniform(0, 0.01))
                item.properties["eo:cloud_cover"] = round(random.uniform(0, 100), 2)
                for asset in item.assets.values():
                    asset.href = f"{url}/{asset.href}"
                cuts = np.linspace(south, north, 3 if random.random() < SPLIT_SHARE else 2)
                for k, part in enumerate(whole.intersection(shapely.box(west, cuts[:-1], edge, cuts[1:]))):
                    fields = {"id": item.id.replace("_0_", f"_{k}_"), "geometry": mapping(part), "bbox": part.bounds}
                    yield item.to_dict(transform_hrefs=False) | fields


class Archive(HTTPServer):
    """A STAC API on a free port that searches by area, dates and cloud cover, and counts the items that it sends."""

    def __init__(self, tiles: Sequence[Point], dates: pd.DatetimeIndex) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url, self.n_sent = f"http://127.0.0.1:{self.server_port}", 0
        self.items = list(make_items(tiles, dates, self.url))
        self.footprints = shapely.STRtree([shape(item["geometry"]) for item in self.items])
        self.properties = pd.DataFrame(item["properties"] for item in self.items)
        self.times = pd.to_datetime(self.properties["datetime"], format="ISO8601")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def search(self, request: dict[str, Any]) -> dict[str, Any]:
        """Return one page of items."""
        wanted = self.times.between(*request["datetime"].split("/"))
        for name, condition in request.get("query", {}).items():
            wanted &= self.properties[name] <= condition["lte"]
        rows = np.intersect1d(self.footprints.query(shape(request["intersects"]), "intersects"), np.flatnonzero(wanted))
        first = request.get("next", 0)
        last = first + request["limit"]
        features = [self.items[row] for row in rows[first:last]]
        self.n_sent += len(features)
        link = {"rel": "next", "method": "POST", "href": f"{self.url}/search", "body": request | {"next": last}}
        return {"type": "FeatureCollection", "features": features, "links": [link] if last < len(rows) else []}

    def describe(self) -> dict[str, Any]:
        """Return the landing page, which also serves as the list of collections."""
        classes = ("core", "collections", "item-search", "item-search#query")
        return {
            "type": "Catalog",
            "stac_version": "1.0.0",
            "id": "lattice",
            "description": "Items without pixels",
            "conformsTo": [f"https://api.stacspec.org/v1.0.0/{name}" for name in classes],
            "collections": [{"id": self.items[0]["collection"]}],
            "items_sent": self.n_sent,
            "links": [
                {"rel": "data", "href": f"{self.url}/collections"},
                {"rel": "search", "type": "application/geo+json", "method": "POST", "href": f"{self.url}/search"},
            ],
        }


class _Handler(BaseHTTPRequestHandler):
    server: Archive

    def do_GET(self) -> None:
        self._send(self.server.describe())

    def do_POST(self) -> None:
        self._send(self.server.search(json.loads(self.rfile.read(int(self.headers["Content-Length"])))))

    def log_message(self, *_: Any) -> None:
        pass

    def _send(self, document: dict[str, Any]) -> None:
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def start_archive(tiles: Sequence[Point], years: tuple[int, int]) -> str:
    """Serve these years and the two around them until the process ends; return the address."""
    return Archive(tiles, pd.date_range(f"{years[0] - 1}-01-01", f"{years[1] + 1}-12-31", freq=f"{REVISIT_DAYS}D")).url


def measure_plan(outlines: gpd.GeoDataFrame, years: tuple[int, int], url: str) -> dict[str, float]:
    """Plan a region with the defaults, and return its counts and CPU time."""
    importlib.import_module("pystac_client")  # imports are not timed: they would flatter the growth
    with tempfile.TemporaryDirectory() as folder:
        start = time.process_time()
        plan = plan_region(outlines, years, source=url, output=Path(folder) / "out")
        seconds, total = time.process_time() - start, plan.totals()
    return {
        "glaciers": len(plan.outlines) - len(plan.uncovered),
        "units": len(plan.members),
        "zones": len({unit.area.crs for unit in plan.members.values()}),
        "items sent": requests.get(url, timeout=60).json()["items_sent"],
        **{name: total[name] for name in ("scenes", "pairs", "blocks")},
        "CPU s": seconds,
    }


def measure_size(n_tiles: int, years: tuple[int, int]) -> dict[str, float]:
    """Measure the plan of the first tiles."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as server:
        url = server.submit(start_archive, TILES[:n_tiles], years).result()
        return in_process(measure_plan, make_outlines(TILES[:n_tiles]), years, url)


def tables(quick: bool) -> Iterator[Table]:
    """Yield the table of growth."""
    few, many, years = (1, 2, (2022, 2022)) if quick else (len(TILES) // 10, len(TILES), (2016, 2025))
    small, large = measure_size(few, years), measure_size(many, years)
    large |= {"time x": large["CPU s"] / small["CPU s"], "memory x": large["GB"] / small["GB"]}
    limits = [
        Limit("glaciers", many * GLACIERS_PER_TILE),
        Limit("GB", high=MAX_GB),
        Limit("time x", high=MAX_EXCESS * many / few),
        Limit("memory x", high=many / few),
    ]
    yield Table(
        "Plans from an API",
        f"{years[0]} to {years[1]}, two orbits every {REVISIT_DAYS} days. CPU time and peak memory of the process.",
        [Row("part", small), Row("whole", large, limits)],
    )


if __name__ == "__main__":
    sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))

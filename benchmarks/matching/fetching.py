"""Scenes on a network: what its waiting costs, and how often their bytes cross it."""

import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import pystac

from benchmarks import report
from benchmarks.cost import scale_assumptions
from benchmarks.matching import from_files
from benchmarks.matching.speed import Setting
from benchmarks.report import Limit, Row, Table
from ogive.cube import _regions
from ogive.cube._io.cache_policy import TileCachePolicy
from ogive.cube._io.tile_cache import TileCache
from ogive.store.explain import MOST_KEPT
from ogive.track.blocks import Blocks
from support.servers import Faults, Server, remote_range_server

LATENCY = 0.12
"""Before each answer [s]: an archive on another continent."""
FETCHED, THROUGHPUT = "x the files", "of local"
report.FORMATS.update({FETCHED: ".2f", "wall s": ".2f", "kept GB": ".2f"})
report.FORMATS.update(dict.fromkeys(("requests", "scenes", "pairs", "region px"), ",.0f"))


@contextmanager
def served(items: Sequence[pystac.Item], latency: float) -> Iterator[tuple[list[pystac.Item], Server]]:
    """The same scenes behind a server in another process, whose log is there at the end."""
    with remote_range_server(Path(items[0].assets["nir"].href).parent, faults=Faults(latency=latency)) as server:
        remote = [item.clone() for item in items]
        for asset in (asset for item in remote for asset in item.assets.values()):
            asset.href = f"{server.url}/{Path(asset.href).name}"
        yield remote, server


def times_fetched(server: Server, items: Sequence[pystac.Item]) -> float:
    """Bytes that a server has sent, per byte of the files of the scenes."""
    files = [Path(asset.href) for item in items for asset in item.assets.values()]
    sizes = {f"/{file.name}": file.stat().st_size for file in files}
    sent = 0
    for request in server.requests:
        if request.method == "GET" and (size := sizes.get(request.path)):
            first, last = request.headers.get("Range", "0-").removeprefix("bytes=").split("-")
            sent += min(int(last or size) + 1, size) - int(first)
    return sent / sum(sizes.values())


def over_http(setting: Setting, size: int, latency: float = LATENCY) -> Table:
    """The pair of `from_files.one_pair` from a disk and from a server, in turn."""
    seconds = {"disk": np.inf, "server": np.inf}
    with from_files.scenes(setting, size) as (items, folder):
        for turn in range(setting.repeats):
            # A new server has a new address, of which GDAL remembers nothing.
            with served(items, latency) as (remote, server):
                for where, scenes in (("disk", items), ("server", remote)):
                    start = time.perf_counter()
                    from_files.stored(scenes, folder / f"{where}-{turn}.zarr")
                    seconds[where] = min(seconds[where], time.perf_counter() - start)
        figures = {"wall s": seconds["server"], THROUGHPUT: seconds["disk"] / seconds["server"]}
        figures |= {"requests": len(server.requests), FETCHED: times_fetched(server, items)}
    rows = [
        Row("local files", {"wall s": seconds["disk"]}),
        Row(f"HTTP, {1000 * latency:.0f} ms", figures, [Limit(THROUGHPUT, 0.9), Limit(FETCHED, high=1.3)]),
    ]
    about = (
        f"The same pair of {size} x {size} px from a server on 127.0.0.1 that waits before each answer and counts the "
        "bytes. Time by the clock: one thread matches, and those that read ahead decode on any core that is free."
    )
    return Table("Over HTTP", about, rows)


@dataclass(frozen=True)
class _NoPixels:
    """Stands for pixels where only their number counts."""

    shape: tuple[int, ...]
    itemsize: int

    @property
    def nbytes(self) -> int:
        return self.shape[0] * self.shape[1] * self.itemsize

    def __getitem__(self, window: tuple[slice, slice]) -> "_NoPixels":
        return _NoPixels(tuple(len(range(n)[side]) for n, side in zip(self.shape, window, strict=True)), self.itemsize)


@mock.patch("ogive.cube._io.tile_cache._copy_to_pages", lambda piece: piece)
def _fetched_in_region(
    given: scale_assumptions.Assumptions, pairs: Any, layout: Blocks, kept: TileCachePolicy, region: Sequence[range]
) -> float:
    """Bytes that the blocks of one region fetch of images and masks, from the first pair to the last."""
    pieces, unit, fetched = TileCache(), (given.internal, given.internal), Counter[int]()
    begun: set[tuple[int, int]] = set()

    def reader(parts: int) -> Any:
        def read(rows: slice, columns: slice) -> _NoPixels:
            tiles = _NoPixels((given.size // parts,) * 2, 2 // parts)[rows, columns]
            fetched[parts] += tiles.shape[0] * tiles.shape[1]
            return tiles

        return read

    def in_file(first: Sequence[int], last: Sequence[int], parts: int) -> Any:
        ends = [(layout.window(axis, first[axis])[0], layout.window(axis, last[axis])[1]) for axis in (0, 1)]
        return tuple(slice(max(0, start) // parts, -(-min(stop, given.size) // parts)) for start, stop in ends)

    corners = [tiles[0] for tiles in region], [tiles[-1] for tiles in region]
    for batch in range(len(layout.chunks[0])):
        # A pixel of a mask is two of the image wide.
        files = list(product(dict.fromkeys(pairs[layout.rows(batch)].ravel().tolist()), (1, 2)))
        for scene, parts in files:
            if (scene, parts) not in begun:
                pieces.fill((scene, parts), in_file(*corners, parts), unit, kept, reader(parts))
        begun.update(files)
        for place, parts in product(product(*region), (1, 2)):
            margins: Any = [
                [-(-n // parts) for n in layout.beyond(axis, k, kept.region_side_blocks)]
                for axis, k in enumerate(place)
            ]
            (rows, columns), around = (
                in_file(place, place, parts),
                TileCachePolicy(kept.max_bytes, kept.region_side_blocks, margins),
            )
            for file in files[parts - 1 :: 2]:
                pieces.tiles_under(file, rows, columns, unit, around, reader(parts))
    pieces.clear()
    return fetched[1] * given.image_bytes + fetched[2] * given.mask_bytes


def _kinds_of_regions(given: scale_assumptions.Assumptions, layout: Blocks, side: int) -> Counter[tuple[range, ...]]:
    """One region for all that lie alike in the tiles of the files, mirror images included, and how many they are."""
    tiles = range(len(layout.chunks[1]))
    examples: dict[tuple[int, ...], range] = {}
    strips = []
    for strip in (tiles[first : first + side] for first in tiles[::side]):
        start, stop = max(0, layout.window(0, strip[0])[0]), min(given.size, layout.window(0, strip[-1])[1])
        tile_of_mask = 2 * given.internal
        kind = start % tile_of_mask, stop - start, min(given.size - stop, -stop % tile_of_mask)
        strips.append(examples.setdefault(kind, strip))
    return Counter(tuple(sorted(region, key=min)) for region in product(strips, repeat=2))


def years(given: scale_assumptions.Assumptions) -> Table:
    """How often the scenes of a tile are fetched for all pairs of some years."""
    rows = []
    for name, most in (("5-100 d", 2.0), ("5-400 d", 4.0)):
        pairs, layout = scale_assumptions.planned(given, scale_assumptions.SPANS[name])
        wanted = _regions.count_cached_scenes(list(pairs[:, None]), layout)
        side = _regions.region_side(layout, wanted, int(1e9 * MOST_KEPT))
        kept = TileCachePolicy(_regions.cache_bytes(layout, wanted, side), side)
        regions = _kinds_of_regions(given, layout, side)
        fetched = sum(n * _fetched_in_region(given, pairs, layout, kept, region) for region, n in regions.items())
        scenes = np.unique(pairs).size
        files = scenes * given.size**2 * (given.image_bytes + given.mask_bytes / 4)
        figures = {"scenes": scenes, "pairs": len(pairs), "region px": side * layout.tile * layout.step}
        figures |= {"kept GB": kept.max_bytes / 1e9, FETCHED: fetched / files}
        rows.append(Row(f"pairs of {name}", figures, [Limit(FETCHED, high=most)]))
    about = (
        f"{given.years} years of {given.size} x {given.size} px, one process. A count without files or matching: the "
        "windows of the blocks go through the code that keeps and drops pixels, and each internal tile that it asks "
        "for is added up. Headers are left out."
    )
    return Table("Bytes of years", about, rows)

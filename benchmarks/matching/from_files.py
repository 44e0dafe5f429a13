"""What a user runs: from the files of scenes to a store, beside a loop of OpenCV over arrays in memory.

The loop finds whole pixels, and neither reads nor writes; `write` refines, judges each vector and knows its error.
"""

import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import pystac
import rasterio
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

import ogive as og
from benchmarks.matching import peers
from benchmarks.matching.speed import Setting, tiled
from benchmarks.report import RATIO, Limit, Row, Table
from ogive.cube import SceneStack, quality
from ogive.cube._io import decode
from ogive.store import _runner
from ogive.store._runner import Runner
from ogive.testing.plan import ScenePlan
from ogive.testing.render.items import make_item
from ogive.track.blocks import Windows

FIRST = np.datetime64("2021-07-01T10:20:31", "ns")
CORNER = Affine(10, 0, 399960, 0, -10, 5200020)
"""Pixels of 10 m from the top left corner of a tile of Sentinel-2."""
EVERY = 10
"""Days between scenes."""
BARE = 5
"""Ground without plants, in the scene classification."""
KERNEL = og.NCC(chip=32, search=8, step=12, backend="numba")


def listed(
    folder: Path, count: int, shape: tuple[int, int], make: Callable[[int, str, Path, GeoBox], None]
) -> list[pystac.Item]:
    """Scenes as Sentinel-2 has them: 10 m, and a classification on 20 m; `make` makes a file of the k-th."""
    grid = GeoBox(shape, CORNER, "EPSG:32632")
    items = []
    for k in range(count):
        taken = FIRST + np.timedelta64(EVERY * k, "D")
        name = f"S2A_32TMS_{str(taken)[:10].replace('-', '')}_0_L2A"
        plan = ScenePlan(name, "sentinel-2", "sentinel-2a", taken, 108, 0.0, False, False, (0.0, 0.0), (0, k))
        assets = {}
        for key, box in (("nir", grid), ("scl", grid.zoom_out(2))):
            path = folder / f"{name}_{key}.tif"
            make(k, key, path, box)
            assets[key] = str(path), box
        items.append(make_item(plan, assets, cloud_cover=0.0, sun=(150.0, 50.0)))
    return items


@contextmanager
def scenes(setting: Setting, size: int) -> Iterator[tuple[list[pystac.Item], Path]]:
    """A pair of scenes, and the temporary folder of their files."""
    with tempfile.TemporaryDirectory(prefix="ogive-bench-") as folder:
        images = _digital_numbers(setting, size)

        def make(k: int, key: str, path: Path, box: GeoBox) -> None:
            write_file(path, images[k] if key == "nir" else np.full(box.shape, BARE, np.uint8), box)

        yield listed(Path(folder), 2, (size, size), make), Path(folder)


def _digital_numbers(setting: Setting, size: int) -> list[NDArray[np.uint16]]:
    pair = tiled(setting.pair, size)
    return [np.clip(np.round(image), 1, 65535).astype(np.uint16) for image in (pair.image1, pair.image2)]


def write_file(path: Path, pixels: NDArray[Any], box: GeoBox) -> None:
    """A file that archives would call cloud-optimised, in tiles of 1024 px."""
    with rasterio.open(
        path,
        "w",
        driver="GTiff",
        dtype=pixels.dtype,
        count=1,
        nodata=0,
        crs=str(box.crs),
        transform=box.affine,
        height=box.shape[0],
        width=box.shape[1],
        tiled=True,
        blockxsize=1024,
        blockysize=1024,
        compress="deflate",
        predictor=2,
    ) as file:
        file.write(pixels, 1)


def stored(items: Sequence[pystac.Item], path: str | Path) -> None:
    """All pairs of neighbours in time, in one thread."""
    cube = og.open_cube(items)
    og.write(og.track(cube, og.make_pairs(cube), KERNEL), path, workers=1, progress=False)


def spent(call: Callable[[], None]) -> dict[str, float]:
    """CPU seconds of a `write` in one thread, by what they go to; "per block" is all else that blocks take."""
    seconds: dict[str, float] = {}

    def timed(owner: Any, name: str, clock: Callable[[], float] = time.thread_time) -> Any:
        function, seconds[name] = getattr(owner, name), 0.0

        def counted(*arguments: Any, **named: Any) -> Any:
            start = clock()
            result = function(*arguments, **named)
            seconds[name] += clock() - start
            return result

        return mock.patch.object(owner, name, counted)

    with (
        timed(og.NCC, "prepare"),
        timed(og.NCC, "match"),
        timed(Runner, "compute", time.process_time),
        timed(Windows, "__call__"),
        timed(SceneStack, "__getitem__"),
        timed(decode, "read_aligned"),
        timed(quality, "usable"),
        timed(_runner, "end_run"),
    ):
        start = time.process_time()
        call()
        whole = time.process_time() - start
    kernel = seconds["prepare"] + seconds["match"]
    # The geometry of a window and the settings of GDAL are overhead, not reading.
    reading = seconds["__call__"] - (seconds["__getitem__"] - seconds["read_aligned"]) + seconds["usable"]
    seconds["compute"] -= seconds["end_run"]  # the decoded pixels are freed once, after the last block
    blocks = seconds["compute"] - kernel - reading
    return {"kernel": kernel, "reading": reading, "per block": blocks, "once": whole - seconds["compute"]}


def one_pair(setting: Setting, size: int) -> Table:
    """One pair of a part of a tile."""
    arrays = [image.astype(np.float32) for image in _digital_numbers(setting, size)]
    y, x = np.meshgrid(*2 * [np.arange(8, size - 40, KERNEL.step)], indexing="ij")
    corners = y.ravel(), x.ravel()
    writes, loops = [], []
    with scenes(setting, size) as (items, folder):
        for turn in range(setting.repeats):
            # Twice, as `speed.least` does: during the loop a virtual machine takes back the memory that was freed.
            writes += [spent(partial(stored, items, folder / f"{turn}-{k}.zarr")) for k in range(2)]
            if peers.HAS_OPENCV:
                start = time.process_time()
                peers.opencv_whole(arrays[0], arrays[1], corners, KERNEL.chips[0], KERNEL.search)
                loops.append(time.process_time() - start)
    parts = min(writes, key=lambda parts: sum(parts.values()))
    points, seconds = (size // KERNEL.step) ** 2, sum(parts.values())
    figures = {"points": points, "points/s": points / seconds}
    rows, limits = [], [Limit("per block", high=0.05)]
    if loops:
        loop = corners[0].size / min(loops)
        figures[RATIO] = figures["points/s"] / loop
        rows = [Row("OpenCV loop, whole px, arrays in memory", {"points": corners[0].size, "points/s": loop})]
        limits.insert(0, Limit(RATIO, 2.5))
    figures |= {name: part / seconds for name, part in parts.items()}
    about = (
        f"A pair of {size} x {size} px of Sentinel-2, chip 32, R 8, step 12, one thread, CPU time. Its shares: the "
        "kernel; reading and decoding pixels and masks; per block the graph, geometry, units, compression, files and "
        "ledger; and once the cube, the empty store and freeing memory."
    )
    return Table("From files to a store", about, [Row("refined, with errors and masks", figures, limits), *rows])

"""From files to a store with all cores of this machine: with the card, and without.

The scenes are 24 files as Sentinel-2 has them, of 4,096 x 4,096 px: in turn the two images of the truth case P1, four
times along each axis. All 276 pairs are matched with chips of 32 px, search 8 and step 8, in the default blocks of each
backend. Times are those of `write` by the clock, after a small job has compiled the code.
"""

import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from support.synthetic.pairs import truth_pair

from . import LEFT_OUT
from .common import (
    AGREEING,
    LEAST_AGREEING,
    REHEARSES,
    USUAL,
    make_scene,
    measure_agreement,
    open_device,
    report,
    time_best,
)

try:
    from dask.system import CPU_COUNT

    import ogive as og
    from benchmarks.matching import from_files
except ModuleNotFoundError as missing:
    print(f"needs ogive with all its packages; {missing.name} is missing")
    sys.exit(LEFT_OUT)

SCENES, SIDE = (2, 64) if REHEARSES else (24, 4096)
METRES_PER_PIXEL = 10


def write_scenes(folder: Path) -> list[Any]:
    """Write the scenes, and return their items."""
    pair = truth_pair("P1", 256 if REHEARSES else None)
    images = tuple(np.tile(image, (4, 4))[:SIDE, :SIDE] for image in (pair.image1, pair.image2))

    def write(k: int, key: str, path: Path, box: Any) -> None:
        pixels = make_scene(images, k) if key == "nir" else np.full(box.shape, from_files.BARE, np.uint8)
        from_files.write_file(path, pixels, box)

    files: list[tuple[Any, ...]] = []
    items = from_files.listed(folder, SCENES, (SIDE, SIDE), lambda *file: files.append(file))
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda file: write(*file), files))
    return items


def write_store(cube: Any, backend: str, path: Path) -> None:
    """Match all pairs."""
    lazy = og.track(cube, og.make_pairs(cube, days=(5, 400)), replace(USUAL, backend=backend))
    og.write(lazy, path, progress=False, overwrite=True)


def main() -> None:
    """Time both backends; fail where their stores differ."""
    open_device()
    seconds, pixels = {}, {}
    with tempfile.TemporaryDirectory(prefix="ogive-bench-") as folder:
        cube = og.open_cube(write_scenes(Path(folder)))
        for backend in ("cupy", "numba"):
            path = Path(folder, f"{backend}.zarr")
            write_store(cube.isel(time=slice(2), y=slice(256), x=slice(256)), backend, Path(folder, "small.zarr"))
            seconds[backend], _ = time_best(partial(write_store, cube, backend, path), 1)
            velocity = og.open_velocity(path)
            some = velocity.isel(mid_date=slice(8))
            pixels[backend] = (some[["vy", "vx"]].to_dataarray() * some["date_dt"] / 365 / METRES_PER_PIXEL).values
    millions = velocity["vx"].size / 1e6
    agreeing = measure_agreement(*pixels.values())
    report(
        {
            "million vectors/s with the card": millions / seconds["cupy"],
            f"million vectors/s with {CPU_COUNT} cores alone": millions / seconds["numba"],
            "times as fast with the card": seconds["numba"] / seconds["cupy"],
            AGREEING: agreeing,
        }
    )
    if agreeing < LEAST_AGREEING:
        sys.exit("The store of the card differs from that of the CPU.")


if __name__ == "__main__":
    main()

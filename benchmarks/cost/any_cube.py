"""The cost of a user's cube beside that of `open_cube`: `python -m benchmarks.cost.any_cube [glacier] [long] [wide]`.

Two workers match the same compressed GeoTIFFs with the default kernel, each scene with the next three, and write them.
The CPU time is that of the client and both workers. The memory is the peak of the larger worker.
"""

import logging
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import odc.stac
import pandas as pd
import psutil
import rasterio
import stackstac
from affine import Affine
from scipy import ndimage

import ogive as og
from ogive import store

CASES = {"glacier": ((613, 1109), 12), "long": ((613, 1109), 120), "wide": ((3301, 3187), 6)}
"""The pixels of 10 m, and the dates. The glacier fits into one tile, and the wide area takes nine."""
LEFT, TOP = 420_000, 5_150_000
LOADERS: dict[str, Callable[[Any], Any]] = {
    "open_cube": og.open_cube,
    "stackstac": lambda items: stackstac.stack(items, epsg=32632, resolution=10, bounds=list_bounds(items)),
    "odc-stac": lambda items: odc.stac.load(items, chunks={"y": 1024, "x": 1024}),
}


def list_bounds(items: Any) -> tuple[float, ...]:
    return tuple(og.grid.geobox_of(og.open_cube(items[:1])).boundingbox)


def write_scenes(folder: Path, shape: tuple[int, int], count: int) -> None:
    """Write a scene for every fifth day, in which the ground moves by a pixel."""
    random = np.random.default_rng(0)
    ground = 5000 + 3000 * ndimage.gaussian_filter(random.normal(size=shape), 1.5, mode="wrap")
    profile = {"crs": "EPSG:32632", "transform": Affine(10, 0, LEFT, 0, -10, TOP), "compress": "deflate", "tiled": True}
    for k, date in enumerate(pd.date_range("2022-06-01", periods=count, freq="5D")):
        name = f"S2B_MSIL2A_{date:%Y%m%d}T104619_N0500_R051_T32TMS_{date:%Y%m%d}T130000_B08.tif"
        with rasterio.open(folder / name, "w", "GTiff", *shape[::-1], 1, dtype="uint16", **profile) as file:
            file.write((np.roll(ground, k, 1) + random.normal(0, 50, shape)).astype(np.uint16), 1)


def read_cpu_seconds() -> float:
    processes = [psutil.Process(), *psutil.Process().children(recursive=True)]
    return sum(sum(process.cpu_times()[:2]) for process in processes)


def measure_cost(load: Callable[[Any], Any], items: Any, path: Path) -> dict[str, float]:
    """Match on fresh workers, after two pairs that load their code."""
    with og.cluster.connect("local", workers=2, dashboard_address=None) as client:

        def write(scenes: Any, days: int, **options: int) -> None:
            cube = load(scenes)
            lazy = og.track(cube, og.make_pairs(cube, days=(5, days)), og.Multipass(), ice=False, **options)
            og.write(lazy, path, client=client, overwrite=True, progress=False)

        write(items[:3], 5, batch=1)
        start = read_cpu_seconds()
        write(items, 15)
        seconds = read_cpu_seconds() - start
    pairs = og.open_velocity(path).sizes["mid_date"]
    return {"pairs": pairs, "CPU [s]": seconds, "memory [MB]": max(row["peak_mb"] for row in store.ledger(path))}


def compare_loaders(shape: tuple[int, int], count: int) -> pd.DataFrame:
    with tempfile.TemporaryDirectory() as images, tempfile.TemporaryDirectory() as output:
        write_scenes(Path(images), shape, count)
        items = list(og.local_items(images))
        rows = {name: measure_cost(load, items, Path(output, "v.zarr")) for name, load in LOADERS.items()}
    table = pd.DataFrame(rows).T
    table["CPU / open_cube"] = table["CPU [s]"] / table["CPU [s]"].iloc[0]
    return table.round(2)


if __name__ == "__main__":
    logging.getLogger("ogive").setLevel(logging.ERROR)
    for case in sys.argv[1:] or CASES:
        print(f"\n{case} {CASES[case]}\n{compare_loaders(*CASES[case]).to_string()}", flush=True)

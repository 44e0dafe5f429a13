"""What needs all pairs of a cell, on a cube ten times larger than the memory: `python benchmarks/many_pairs.py`.

8,000 pairs of an area of 60 km: 16 GB of vx and vy, which are made when they are asked for and are mostly cloud. Each
step runs in a process of its own, to which the system allows a tenth of that, and prints the most that it took.
"""

import argparse
import json
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import dask
import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import grid
from ogive.core._velocity.median_map import map_at
from ogive.run import summary
from ogive.run.config import RunConfig
from ogive.testing.velocity_cubes import velocity_cube

THREADS = 1
CHUNK = (32, 128, 128)


def clouded(block_info: Any, value: float) -> NDArray[np.float32]:
    """A block of a component [meter/year]; one pair in a hundred sees the ground."""
    place, shape = block_info[None]["array-location"], block_info[None]["chunk-shape"]
    block = np.full(shape, np.nan, np.float32)
    block[np.arange(*place[0]) % 100 == 0] = value
    return block


def cube(side: int) -> xr.Dataset:
    """A lazy velocity of 8,000 real-looking pairs of dates and side x side cells."""
    small, _ = velocity_cube("8000")
    count = small.sizes["mid_date"]
    box = GeoBox((side, side), grid.geobox_of(small).affine, grid.geobox_of(small).crs)
    dims, chunks = ("mid_date", "y", "x"), da.core.normalize_chunks(CHUNK, (count, side, side))

    def component(value: float) -> da.Array:
        meta = np.empty((0, 0, 0), np.float32)
        return da.map_blocks(clouded, value=value, chunks=chunks, dtype=np.float32, meta=meta)

    maps = [name for name in small.variables if {"y", "x"} & set(small[name].dims)]
    coordinates = {name: ("mid_date", np.zeros(count)) for name in ("vx_stable_shift", "vy_stable_shift")}
    order = np.arange(count)
    names = {name: ("mid_date", order.astype(str)) for name in ("image_id1", "image_id2", "satellite_img1")}
    velocity = small.drop_vars([*maps, "mapping"], errors="ignore").assign_coords(
        {
            **grid.georeference(box),
            **names,
            "mission_img1": names["image_id1"],
            "pair_id": ("mid_date", np.arange(count)),
        }
    )
    vx, vy = component(100.0), component(50.0)
    flag = da.where(da.isnan(vx), np.uint16(og.flags.NO_DATA), np.uint16(0))
    velocity = velocity.assign(vx=(dims, vx), vy=(dims, vy), flag=(dims, flag), **coordinates)
    return velocity.assign_attrs(provenance=json.dumps({"kernel": {"name": "ncc", "step": 8}}))


def report(velocity: xr.Dataset, folder: Path) -> None:
    """Tables, figures and page of a run without a series."""
    stable = xr.zeros_like(velocity["vx"][0], bool).compute()
    stable[:20] = True
    tables = summary.tables(velocity, velocity, stable, ~stable)
    summary.write(folder, RunConfig(), velocity, velocity, None, tables)


def write(lazy: xr.Dataset, folder: Path) -> None:
    og.write(lazy, folder / "result.zarr", progress=False, workers=THREADS)


STEPS: dict[str, Callable[[xr.Dataset, Path], object]] = {
    "median": lambda velocity, _: map_at(velocity, ["v"]),
    "validation": lambda velocity, _: og.validate.static_ground(velocity, xr.ones_like(velocity["vx"][0], bool)),
    "report": report,
    "mosaic": lambda velocity, folder: write(og.mosaic(velocity), folder),
    "series": lambda velocity, folder: write(og.invert(velocity, every="365D"), folder),
}


def measure(step: str, side: int) -> str:
    """Run a step, and say what it took."""
    velocity = cube(side)
    size = velocity["vx"].nbytes + velocity["vy"].nbytes
    resource.setrlimit(resource.RLIMIT_DATA, (size // 10, size // 10))
    begun = time.monotonic()
    with tempfile.TemporaryDirectory() as folder, dask.config.set(num_workers=THREADS):
        STEPS[step](velocity, Path(folder))
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1e6
    return f"| {step} | {size / 1e9:.0f} | {size / 1e10:.1f} | {peak:.1f} | {(time.monotonic() - begun) / 60:.1f} |"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--side", type=int, default=500, help="cells along a side of the cube")
    parser.add_argument("step", nargs="?", choices=STEPS, help="default: all, each in a process of its own")
    chosen = parser.parse_args()
    if chosen.step:
        print(measure(chosen.step, chosen.side))
    else:
        print("| step | cube [GB] | allowed [GB] | taken [GB] | minutes |\n|---|---:|---:|---:|---:|", flush=True)
        for name in STEPS:
            subprocess.run([sys.executable, "-W", "ignore", __file__, "--side", str(chosen.side), name], check=True)

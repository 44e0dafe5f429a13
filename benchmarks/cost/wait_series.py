"""How well the series uses two threads, and what a change of Sentinel-2's elevation model adds to its cost.

Prints one line of JSON. Both figures are of CPU time, so other work on the machine hardly changes them.

busier_share: the share of the busiest thread, while `write` computes one block with two workers. 0.5 is the best.
jumps_ratio: a record with three kinds of jump, over the same record on one elevation model. 1 is the best.
"""

import json
import logging
import tempfile
import threading
import time
from pathlib import Path

import numpy as np
import psutil
import xarray as xr

import ogive as og
from ogive.scenes.sensors._geometry import COPERNICUS_DEM, DURING_CHANGE, PLANET_DEM
from ogive.testing.velocity_cubes import velocity_cube

TURNS = 3


def make_glacier(side: int, ice_rows: slice) -> xr.Dataset:
    """Return 100 pairs on a square of cells, with vectors in some rows only."""
    cube = velocity_cube("100")[0]
    pairs = cube.pad(y=(0, side - cube.sizes["y"]), x=(0, side - cube.sizes["x"]), mode="wrap")
    for name in ("y", "x"):
        first, second = cube[name].values[:2]
        pairs[name] = name, first + (second - first) * np.arange(side), cube[name].attrs
    is_ice = xr.DataArray(np.zeros(side, bool), dims="y")
    is_ice[ice_rows] = True
    return pairs.assign(vx=pairs["vx"].where(is_ice), vy=pairs["vy"].where(is_ice))


def change_models(pairs: xr.Dataset) -> xr.Dataset:
    """Put the early images on one elevation model, the late ones on another, and leave ten weeks undecided."""
    middle = pairs["mid_date"].mean().values
    weeks = np.timedelta64(5, "W")
    for image in ("img1", "img2"):
        dates = pairs[f"acquisition_date_{image}"].values
        models = np.select(
            [dates < middle - weeks, dates < middle + weeks], [PLANET_DEM, DURING_CHANGE], COPERNICUS_DEM
        )
        pairs = pairs.assign_coords({f"geometry_{image}": ("mid_date", models)})
    return pairs


def read_threads() -> dict[int, float]:
    """Return the CPU time of each living thread [s]."""
    return {thread.id: thread.user_time + thread.system_time for thread in psutil.Process().threads()}


def measure_busier_share(pairs: xr.Dataset) -> float:
    """Write the series of one block with two workers, and return the share of the busiest thread."""
    series = og.invert(pairs.chunk(mid_date=32), partial=False)
    before = read_threads()
    seconds: dict[int, float] = {}

    def record(_row: object) -> None:
        """Read the threads when the block ends, while they still live."""
        seconds.update(read_threads())

    with tempfile.TemporaryDirectory() as folder:
        og.write(series, Path(folder) / "series.zarr", workers=2, progress=False, watch=record)
    seconds[threading.get_native_id()] = read_threads()[threading.get_native_id()]
    spent = [total - before.get(thread, 0.0) for thread, total in seconds.items()]
    return max(spent) / sum(spent)


def time_series(pairs: xr.Dataset) -> float:
    """Return the CPU time of a series in memory [s]."""
    start = time.process_time()
    og.invert(pairs, partial=False)
    return time.process_time() - start


def measure() -> dict[str, float]:
    """Return both figures."""
    logging.getLogger("ogive").setLevel(logging.ERROR)
    plain = make_glacier(20, slice(None))
    mixed = change_models(plain)
    time_series(plain.isel(y=[0]))  # compiles
    ratios = [time_series(mixed) / time_series(plain) for _ in range(TURNS)]
    share = measure_busier_share(make_glacier(96, slice(10, 40)))
    return {"busier_share": round(share, 3), "jumps_ratio": round(float(np.median(ratios)), 2)}


if __name__ == "__main__":
    print(json.dumps(measure()))

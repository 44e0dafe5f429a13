"""Time, memory and reads of a table of many glaciers, against their area.

    python benchmarks/area_table.py [--outlines 3000 30000] [--windows 12]

The outlines have the sizes of a mountain range (median 0.25 km2, a few of 100 km2 and more) and 40 corners each. The
series is a Zarr store with 120 m cells, read lazily. Each size runs in a process of its own.
"""

import argparse
import multiprocessing
import resource
import tempfile
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

import dask
import dask.array as da
import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
import zarr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import grid
from ogive.clean._correlation import Correlation

CELL, CHUNK = 120.0, 128
CELLS_PER_OUTLINE = 200
"""Of the grid: the glaciers then cover about a third of it."""


class CountingStore(zarr.storage.LocalStore):
    """Counts how often each chunk of a map is read."""

    reads: Counter[str] = Counter()  # noqa: RUF012

    async def get(self, key: str, *arguments: Any, **named: Any) -> Any:
        if key.startswith("v") and "/c/" in key:
            self.reads[key] += 1
        return await super().get(key, *arguments, **named)


def prepare(folder: Path, count: int, windows: int) -> None:
    """Write the series and the outlines."""
    rng, side = np.random.default_rng(0), int(np.sqrt(count * CELLS_PER_OUTLINE))
    geobox = GeoBox((side, side), Affine(CELL, 0, 350_000, 0, -CELL, 5_300_000), "EPSG:32632")
    edges = pd.date_range("2021-01-01", periods=windows + 1, freq="2MS").values
    noise = da.random.default_rng(0).standard_normal((windows, side, side), chunks=(-1, CHUNK, CHUNK))
    noise = noise.astype(np.float32)
    speed, dims = da.where(noise > 1.3, np.float32(np.nan), 50 + 5 * noise.round(1)), ("time", "y", "x")
    error = da.full_like(speed, 5.0)
    xr.Dataset(
        {"vx": (dims, speed), "vy": (dims, speed / 2), "vx_error": (dims, error), "vy_error": (dims, error)},
        {"time": edges[:-1], "time_bnds": (("time", "bnds"), np.stack([edges[:-1], edges[1:]], 1))}
        | grid.georeference(geobox),
        Correlation(4 * CELL, 0.3, 2000.0).attributes(),
    ).to_zarr(folder / "series.zarr", consolidated=False)
    radius = np.sqrt(0.25e6 * rng.lognormal(0.0, 1.6, (count, 1)) / np.pi) * rng.uniform(0.7, 1.3, (count, 40))
    centre = rng.uniform(0, side * CELL, (2, count, 1))
    corners = 350_000 + centre[0] + 1j * (5_300_000 - centre[1]) + radius * np.exp(2j * np.pi * np.arange(40) / 40)
    shapes = shapely.polygons(np.stack([corners.real, corners.imag], -1))
    gpd.GeoDataFrame(geometry=shapes, crs="EPSG:32632").to_crs(4326).to_file(folder / "outlines.gpkg")


def measure(folder: Path) -> dict[str, float]:
    """Make the table by year, and write it."""
    series = xr.open_zarr(CountingStore(folder / "series.zarr", read_only=True), consolidated=False)
    table, before, start = og.areas.table, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss, time.process_time()
    with dask.config.set(scheduler="synchronous"):
        rows = table(series, folder / "outlines.gpkg", every="year")
    og.areas.write_table(rows, folder / "table.csv")
    seconds, area = time.process_time() - start, rows.drop_duplicates("name")["area"].sum() / 1e6
    return {
        "area [km2]": area,
        "series [MB]": series.nbytes / 1e6,
        "rows": len(rows),
        "CPU [s]": seconds,
        "ms per km2": 1000 * seconds / area,
        "more memory [MB]": (resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before) / 1000,
        "most reads of a chunk": max(CountingStore.reads.values()),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--outlines", type=int, nargs="+", default=[3000, 30_000])
    parser.add_argument("--windows", type=int, default=12)
    arguments, figures = parser.parse_args(), {}
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), max_tasks_per_child=1) as pool:
        for count in arguments.outlines:
            with tempfile.TemporaryDirectory() as folder:
                pool.submit(prepare, Path(folder), count, arguments.windows).result()
                figures[f"{count} outlines"] = pool.submit(measure, Path(folder)).result()
    print(pd.DataFrame(figures).round(1).to_string())


if __name__ == "__main__":
    main()

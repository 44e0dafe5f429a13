"""Strain rates of a large series from store to store, beside reading it and writing the same outputs."""

import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import structure
from ogive.core.blocks import pick
from ogive.core.kinds import Kind, register_kind
from ogive.flags import GAP
from ogive.testing.correlated import CELL, CORRELATION

TILE_CELLS, WORKERS = 128, 2
INPUTS = ("vx", "vy", "vx_error", "vy_error", "flag")
SERIES = register_kind(Kind("benchmark_series", compression_level=1))
"""The input is not timed, so it is written as fast as can be."""


def make_series(size: int, count: int) -> xr.Dataset:
    """Return a lazy series with noise, errors and 5 % of gaps, in the blocks of an inversion: all times of a tile."""
    rng, shape = np.random.default_rng(0), (count, TILE_CELLS, TILE_CELLS)
    noise, is_gap = rng.standard_normal((2, *shape), np.float32), rng.random(shape) < 0.05

    def make_block(empty: NDArray[Any], block_id: tuple[int, ...] = ()) -> dict[str, NDArray[Any]]:
        y, x = (TILE_CELLS * block_id[k] + np.arange(empty.shape[k], dtype=np.float32) for k in (1, 2))
        of_x, of_y = noise[:, :, : y.size, : x.size]
        gaps = is_gap[:, : y.size, : x.size]
        vx, vy = 300 * np.sin(y / 40)[:, None] + 3 * of_x, 100 * np.cos(x / 70) + 3 * of_y
        maps = (np.where(gaps, np.float32(np.nan), values) for values in (vx, vy, 3 + of_y / 9, 3 + of_x / 9))
        return dict(zip(INPUTS, (*maps, gaps * np.uint16(GAP)), strict=True))

    empty = da.empty((count, size, size), chunks=shape, dtype=np.uint8)
    blocks = da.map_blocks(make_block, empty, dtype=object, meta=np.empty((0, 0, 0), object))
    dims = ("time", "y", "x")
    maps = {name: (dims, pick(blocks, name, np.float32), {"units": "m/yr"}) for name in INPUTS[:-1]}
    geobox = GeoBox((size, size), Affine(CELL, 0, -200_000, 0, -CELL, -2_000_000), "EPSG:3413")
    coords = {"time": pd.date_range("2016-01-01", periods=count, freq="30D"), **og.grid.georeference(geobox)}
    attrs = {**CORRELATION.attributes(), "kind": SERIES.name}
    return xr.Dataset({**maps, "flag": (dims, pick(blocks, "flag", np.uint16))}, coords, attrs)


def copy_of(series: xr.Dataset, strain: xr.Dataset) -> xr.Dataset:
    """Return a dataset that reads every block of a series, and gives one finished block of its rates in each place."""
    sizes = {dim: chunks[0] for dim, chunks in strain["e1"].chunksizes.items()}
    first = strain.isel({dim: slice(size) for dim, size in sizes.items()}).compute()
    # A name of the module, unlike the arrays themselves, does not travel with every task.
    _Copy.block = {str(name): variable.values for name, variable in first.data_vars.items()}
    inputs = [series[name].chunk(sizes).data for name in INPUTS]
    blocks = da.map_blocks(_Copy.cut, *inputs, dtype=object, meta=np.empty((0, 0, 0), object))
    return strain.copy(data={name: pick(blocks, name, values.dtype) for name, values in _Copy.block.items()})


class _Copy:
    block: dict[str, NDArray[Any]]

    @staticmethod
    def cut(*layers: NDArray[Any]) -> dict[str, NDArray[Any]]:
        return {name: values[tuple(map(slice, layers[0].shape))] for name, values in _Copy.block.items()}


def measure(work: Callable[[], Any]) -> dict[str, float]:
    """Return the processor time of a call, which other programs disturb less, and the time on the clock."""
    cpu, clock = time.process_time(), time.perf_counter()
    work()
    return {"CPU [s]": time.process_time() - cpu, "clock [s]": time.perf_counter() - clock}


def time_stores(folder: Path, size: int, count: int) -> pd.DataFrame:
    """Time the strain rates of a stored series, and its copy; each result is deleted before the next is written."""
    series = og.open_velocity(og.write(make_series(size, count), folder / "series.zarr", progress=False))
    strain, target = structure.strain_rates(series), folder / "result"
    rows = {}
    for name, maps in (("reading and writing alone", copy_of(series, strain)), ("strain rates", strain)):
        target.mkdir()
        rows[name] = measure(lambda maps=maps: og.write(maps, target / "maps.zarr", workers=WORKERS, progress=False))
        rows[name]["written [GB]"] = sum(file.stat().st_size for file in target.rglob("*") if file.is_file()) / 1e9
        shutil.rmtree(target)
    table = pd.DataFrame.from_dict(rows, "index")
    return table.assign(ratio=table["CPU [s]"] / table["CPU [s]"].iloc[0])

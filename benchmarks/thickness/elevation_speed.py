"""Speed and memory of dh/dt: beside `numpy.polyfit` and xDEM, and from large files to a store that is resumed."""

import logging
import multiprocessing
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import shapely
import xarray as xr
from numpy.typing import NDArray

import ogive as og
from ogive import elevation

PIXEL_M, WEST, NORTH, CRS = 10.0, 500_000.0, 5_200_000.0, "EPSG:32632"
THINNING_M_PER_YR = 2.0
WORKERS = 2
_STRIP_PX = 512
_WAVES = ((300.0, 610.0, 470.0), (60.0, 131.0, 173.0), (8.0, 29.0, 23.0))
"""The terrain: amplitudes [m], and wavelengths along y and x [px]."""


def glacier_px(size: int) -> slice:
    """Return the rows, and the columns, of the square glacier."""
    return slice(size // 4, 3 * size // 4)


def outline(size: int) -> gpd.GeoSeries:
    """Return the outline of the glacier."""
    near, far = PIXEL_M * glacier_px(size).start, PIXEL_M * glacier_px(size).stop
    return gpd.GeoSeries([shapely.box(WEST + near, NORTH - far, WEST + far, NORTH - near)], crs=CRS)


def write_dems(folder: Path, size: int, count: int, *, max_shift_px: float = 1.5) -> None:
    """Write one DEM a year, strip by strip: displaced, with 1 m of noise, and 2 % each of clouds and voids."""
    folder.mkdir()
    transform = rasterio.Affine(PIXEL_M, 0, WEST, 0, -PIXEL_M, NORTH)
    profile = {"driver": "GTiff", "dtype": "float32", "count": 1, "tiled": True, "nodata": np.nan}
    is_ice = np.zeros(size, np.float32)
    is_ice[glacier_px(size)] = 1
    for year in range(count):
        rng = np.random.default_rng(year)
        down, right, up = rng.uniform(-max_shift_px, max_shift_px, 3)
        # One strip of noise serves the whole DEM, at other columns each time.
        noise = rng.standard_normal((_STRIP_PX, 2 * size), np.float32)
        for value in (150.0, np.nan):
            for y, x in rng.integers(0, (_STRIP_PX - 40, 2 * size - 40), (int(0.02 * noise.size / 1600), 2)):
                noise[y : y + 40, x : x + 40] += value
        along_y = np.stack([a * np.sin(2 * np.pi * (np.arange(size) - down) / ly) for a, ly, _ in _WAVES], 1)
        along_x = np.stack([np.sin(2 * np.pi * (np.arange(size) - right) / lx) for _, _, lx in _WAVES])
        along_y = np.column_stack([along_y, -THINNING_M_PER_YR * year * is_ice, np.full(size, 2000 + up)])
        along_x = np.vstack([along_x, is_ice, np.ones(size)]).astype(np.float32)
        path = folder / f"dem_{2001 + year}0815.tif"
        with rasterio.open(path, "w", width=size, height=size, crs=CRS, transform=transform, **profile) as file:
            file.units = ["m"]
            for top in range(0, size, _STRIP_PX):
                strip, start = along_y[top : top + _STRIP_PX].astype(np.float32) @ along_x, rng.integers(size)
                strip += noise[: len(strip), start : start + size]
                file.write(strip, 1, window=((top, top + len(strip)), (0, size)))


def cpu_seconds(work: Callable[[], Any]) -> float:
    """Return the processor time of a call, which other programs disturb less than the clock."""
    start = time.process_time()
    work()
    return time.process_time() - start


def compare_fits(folder: Path, size: int, count: int) -> pd.DataFrame:
    """Time the trend of a stack in memory, and a loop of `numpy.polyfit` over some of its pixels."""
    write_dems(folder, size, count, max_shift_px=0)
    dems = elevation.open_dems(folder).load()
    elevation.trend(dems.isel(y=slice(8), x=slice(8)), errors=1.0).compute()  # compiles
    series = dems["elevation"].values.reshape(count, -1).T[:: max(1, size**2 // 10_000)].astype(np.float64)

    def loop() -> None:
        years, weights = np.arange(float(count)), np.ones(count)
        for heights in series:
            if (is_seen := np.isfinite(heights)).sum() > 1:
                np.polyfit(years[is_seen], heights[is_seen], 1, w=weights[is_seen])

    speeds = {
        "loop of numpy.polyfit": len(series) / cpu_seconds(loop),
        "trend, weighted line": size**2 / cpu_seconds(elevation.trend(dems, errors=1.0, robust=False).compute),
        "trend, robust default": size**2 / cpu_seconds(elevation.trend(dems, errors=1.0).compute),
    }
    table = pd.DataFrame({"px/s": speeds})
    return table.assign(ratio=table["px/s"] / table["px/s"].iloc[0])


def compare_xdem(folder: Path, size: int) -> pd.DataFrame:
    """Time dh/dt from two files: by the short way, and by xDEM's Nuth and Kääb and a difference. xDEM fits no line."""
    import xdem

    write_dems(folder, size, 2)
    is_stable = np.ones((size, size), bool)
    is_stable[glacier_px(size), glacier_px(size)] = False

    def by_xdem() -> NDArray[Any]:
        first, second = (xdem.DEM(str(path)) for path in sorted(folder.iterdir()))
        aligned = xdem.coreg.NuthKaab().fit(first, second, inlier_mask=is_stable, random_state=1).apply(second)
        return (aligned - first).data.filled(np.nan)

    def by_ogive() -> NDArray[Any]:
        return trend_of(folder, size)["dhdt"].values

    rows = {}
    for name, method in (("ogive", by_ogive), ("xDEM", by_xdem)):
        start = time.process_time()
        misses = method()[~is_stable] + THINNING_M_PER_YR
        seconds = time.process_time() - start
        rows[name] = {"CPU s": seconds, "median miss": np.nanmedian(misses), "RMSE": np.sqrt(np.nanmean(misses**2))}
    return pd.DataFrame.from_dict(rows, "index")


def trend_of(folder: Path, size: int) -> xr.Dataset:
    """Return the lazy trend by the short way."""
    return elevation.trend(elevation.coregister(elevation.open_dems(folder), ice=outline(size)))


def write_part(folder: Path, size: int, *, interrupt: bool) -> dict[str, float]:
    """Go the short way and write the store, or half of it; return what that took in this process."""
    logging.basicConfig(level=logging.ERROR)
    wall, cpu = time.perf_counter(), time.process_time()
    rates, written = trend_of(folder, size), []
    prepared, blocks = time.process_time(), rates["dhdt"].data.npartitions

    def watch(row: Any) -> None:
        written.extend([] if row is None else [row])
        if interrupt and row is not None and len(written) == max(1, blocks // 2):
            raise KeyboardInterrupt

    try:
        og.write(rates, folder.with_suffix(".zarr"), workers=WORKERS, watch=watch)
    except KeyboardInterrupt:
        if not interrupt:
            raise
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    return {
        "wall s": time.perf_counter() - wall,
        "CPU s, align": prepared - cpu,
        "CPU s, write": time.process_time() - prepared,
        "peak GB": int(status.split("VmHWM:")[1].split()[0]) * 1024 / 1e9,
    }


def run_large(parent: Path, sizes: Sequence[int], count: int, *, new_processes: bool) -> pd.DataFrame:
    """Write the trend of large files, interrupt it, and resume it. Times are those of both runs."""
    rows = {}
    for size in sizes:
        folder = parent / f"dems-{size}"
        write_dems(folder, size, count)
        parts = []
        for interrupt in (True, False):
            if not new_processes:
                parts.append(write_part(folder, size, interrupt=interrupt))
                continue
            with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
                parts.append(pool.submit(write_part, folder, size, interrupt=interrupt).result())
        store, both = folder.with_suffix(".zarr"), pd.DataFrame(parts)
        dhdt = og.open_store(store)["dhdt"][glacier_px(size), glacier_px(size)]
        rows[f"{count} x {size} px"] = {
            **both.sum(),
            "peak GB": both["peak GB"].max(),
            "CPU s/Mpx": both["CPU s, write"].sum() / size**2 * 1e6,
            "mean miss": float(dhdt.mean()) + THINNING_M_PER_YR,
            "damaged": len(og.verify(store)),
        }
    return pd.DataFrame.from_dict(rows, "index")

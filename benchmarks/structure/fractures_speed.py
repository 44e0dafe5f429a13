"""Speed and memory of `fractures`: a large image from a file to a store that is resumed, beside `sato`."""

import logging
import multiprocessing
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import rasterio

import ogive as og
from ogive import structure
from ogive.testing.fractures import crevasse_field

WORKERS = 2
_PATCH_PX = 512
_SATO_PX = 1024
"""`sato` needs the whole image in memory several times over, so it is timed on a part of this side."""


def write_image(path: Path, size: int) -> None:
    """Write a compressed image of counts that is ice all over: one crevasse field repeated, with fresh noise."""
    field = 10_000 * crevasse_field(size=_PATCH_PX, sets=5)["image"].values
    strip, rng = np.tile(field, (1, size // _PATCH_PX + 1))[:, :size], np.random.default_rng(0)
    place = {"crs": "EPSG:32622", "transform": rasterio.Affine(10, 0, 499_980, 0, -10, 7_700_040)}
    layout = {"tiled": True, "blockxsize": _PATCH_PX, "blockysize": _PATCH_PX, "compress": "deflate", "zlevel": 1}
    with rasterio.open(path, "w", "GTiff", size, size, 1, dtype="uint16", nodata=0, **place, **layout) as file:
        for top in range(0, size, _PATCH_PX):
            counts = strip[: size - top].astype(np.uint16)
            counts += rng.integers(0, 64, counts.shape, np.uint16)
            file.write(counts, 1, window=((top, top + len(counts)), (0, size)))


def write_part(path: Path, tile: int, *, interrupt: bool) -> dict[str, float]:
    """Write the store, or half of it; return what that took in this process."""
    logging.basicConfig(level=logging.ERROR)
    wall, cpu = time.perf_counter(), time.process_time()
    maps, written = structure.fractures(path, tile=tile), []

    def watch(row: Any) -> None:
        written.extend([] if row is None else [row])
        if interrupt and row is not None and len(written) == max(1, maps["flag"].data.npartitions // 2):
            raise KeyboardInterrupt

    try:
        og.write(maps, path.with_suffix(".zarr"), workers=WORKERS, watch=watch, progress=False)
    except KeyboardInterrupt:
        if not interrupt:
            raise
    status = Path("/proc/self/status").read_text(encoding="utf-8")
    return {
        "CPU s": time.process_time() - cpu,
        "wall s": time.perf_counter() - wall,
        "peak GB": int(status.split("VmHWM:")[1].split()[0]) * 1024 / 1e9,
        "blocks": len(written),
    }


def time_sato(path: Path, **options: Any) -> float:
    """Return the CPU seconds of `sato` for a whole image, scaled from a part; reading and writing do not count."""
    from skimage.filters import sato

    with rasterio.open(path) as file:
        side, pixels = min(_SATO_PX, file.width), file.width * file.height
        part = file.read(1, window=((0, side), (0, side)), out_dtype="float32")
    start = time.process_time()
    sato(part, **options)
    return (time.process_time() - start) * pixels / part.size


def run_large(folder: Path, size: int, *, tile: int = 1024, new_processes: bool = True) -> pd.DataFrame:
    """Map a large file, interrupt that, and resume it."""
    path, rows = folder / "image.tif", {}
    write_image(path, size)
    for name, interrupt in (("interrupted", True), ("resumed", False)):
        if not new_processes:
            rows[name] = write_part(path, tile, interrupt=interrupt)
            continue
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
            rows[name] = pool.submit(write_part, path, tile, interrupt=interrupt).result()
    both = pd.DataFrame(rows.values())
    rows["both"] = {**both.sum(), "peak GB": both["peak GB"].max(), "damaged": len(og.verify(folder / "image.zarr"))}
    rows["sato, defaults (scaled)"] = {"CPU s": time_sato(path)}
    rows["sato, 1 to 3 px (scaled)"] = {"CPU s": time_sato(path, sigmas=(1, 2, 3))}
    table = pd.DataFrame.from_dict(rows, "index")
    return table.assign(ratio=table["CPU s"] / table.loc["both", "CPU s"])

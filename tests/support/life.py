"""A tiny glacier with another speed in each year, the calls of a user on it, and a hook into each write of a run."""

import logging
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import shapely
import xarray as xr
from scipy import ndimage
from zarr.storage import ObjectStore

import ogive as og
from ogive.core._storage import objects
from ogive.run import RunConfig

from . import once
from .runs import answer_only

WEST, NORTH, SHAPE = 420_000, 5_150_000, (123, 205)
SPEEDS = {2018: 40, 2019: 40, 2020: 120, 2021: 120}
DAYS = ("06-20", "07-30", "09-08", "10-08")
CORE = gpd.GeoSeries([shapely.box(WEST + 820, NORTH - 700, WEST + 1180, NORTH - 240)], crs=32632)
"""Cells whose chips see only ice."""
YEAR, TWO_YEARS = "2019", "2019/2020"


class Settings(NamedTuple):
    dates: str = YEAR
    has_lake: bool = False


@once.shared
def write_glacier() -> Path:
    """Write the images, the outline and a lake on the tongue; return their folder."""
    with once.place("glacier-of-four-years") as folder:
        (folder / "images").mkdir(parents=True)
    rng = np.random.default_rng(3)
    scales = [
        2000 * s * ndimage.gaussian_filter(rng.normal(size=(2, *SHAPE)), (0, s, s), mode="wrap") for s in (1, 2.5)
    ]
    rock, ice = np.sum(scales, axis=0)
    days = pd.date_range(str(min(SPEEDS)), f"{max(SPEEDS)}-12-31")
    path_px = pd.Series(np.cumsum(days.year.map(SPEEDS)) / 3650, days)
    profile = {"crs": "EPSG:32632", "transform": rasterio.Affine(10, 0, WEST, 0, -10, NORTH), "dtype": "uint16"}
    for date in pd.to_datetime([f"{year}-{day}" for year in SPEEDS for day in DAYS]):
        date -= pd.Timedelta(days=int(date.year >= 2020))  # one orbit, in spite of the leap year
        image = 8000 + rock + rng.normal(0, 150, SHAPE)
        image[:, 64:136] += (ndimage.shift(ice, (path_px[date], 0), mode="grid-wrap") - rock)[:, 64:136]
        with rasterio.open(folder / f"images/{date:%Y%m%d}.tif", "w", "GTiff", *SHAPE[::-1], 1, **profile) as file:
            file.write(image.astype("uint16"), 1)
    outline = shapely.box(WEST + 640, NORTH - 1230, WEST + 1360, NORTH)
    gpd.GeoDataFrame({"glac_name": ["Tiny"]}, geometry=[outline], crs=32632).to_file(folder / "ice.gpkg")
    lake = shapely.box(WEST + 200, NORTH - 1230, WEST + 1360, NORTH - 900)
    gpd.GeoSeries([lake], crs=32632).to_file(folder / "lake.gpkg")
    return folder


def configure(output: str | Path, settings: Settings, **sections: Any) -> RunConfig:
    """The area is the outline, so the run must choose to take it for the ice."""
    folder = write_glacier()
    search = {"source": str(folder / "images"), "aoi": str(folder / "ice.gpkg"), "datetime": settings.dates}
    stable = {"water": str(folder / "lake.gpkg")} if settings.has_lake else {}
    return RunConfig(**{"output": str(output), "search": search, "stable": stable, "workers": 1} | sections)


def run(output: str | Path, settings: Settings, **sections: Any) -> Any:
    with answer_only():
        return og.run.run(configure(output, settings, **sections), progress=False)


def overwrite(output: str | Path, settings: Settings, **sections: Any) -> Any:
    with answer_only():
        return og.run.run(configure(output, settings, **sections), progress=False, overwrite=True)


def update(output: str | Path, settings: Settings, **sections: Any) -> Any:
    with answer_only():
        return og.update(configure(output, settings, **sections), progress=False)


@once.shared
def make_run(*history: Settings) -> Path:
    """Return the folder of an undisturbed run with the first settings, updated with each of the others."""
    name = "-".join(f"{settings.dates[-4:]}{settings.has_lake}" for settings in history)
    with once.place(f"run-{name}") as folder:
        if len(history) == 1:
            run(folder, history[0])
        else:
            shutil.copytree(make_run(*history[:-1]), folder)
            update(folder, history[-1])
    return folder


def edit_map(output: str) -> None:
    """Double the speeds in the map of a run with xarray, which changes no metadata."""
    storage = objects.folder_or_bucket(f"{output}/map.zarr")
    store = ObjectStore(storage.store) if isinstance(storage, objects.Bucket) else storage.name
    mean = xr.open_zarr(store).load()
    mean.assign(v=mean["v"].copy(data=2 * mean["v"].values))[["v"]].to_zarr(store, mode="r+")


def read_speed(mean: xr.Dataset) -> float:
    """Return the median speed of a map in the core of the glacier."""
    return float(np.nanmedian(mean["v"].values[shapely.contains_xy(CORE[0], *np.meshgrid(mean["x"], mean["y"]))]))


@contextmanager
def record_warnings() -> Iterator[list[str]]:
    texts: list[str] = []

    class Handler(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            texts.append(record.getMessage())

    handler = Handler(logging.WARNING)
    logging.getLogger("ogive").addHandler(handler)
    try:
        yield texts
    finally:
        logging.getLogger("ogive").removeHandler(handler)


@contextmanager
def interrupt(name: str, count: int, action: Callable[[], None], *, repeat: bool = False) -> Iterator[None]:
    """Act after `count` writes to the file or store of this name, or after its last one if it has fewer.

    With `repeat`, act before each later write too. An action that raises then leaves no chance to tidy up, as a kill.
    """
    seen = 0
    has_acted = False

    def hook(real: Callable[..., Any]) -> Callable[..., Any]:
        def write(storage: objects.Storage, *arguments: Any) -> Any:
            nonlocal seen, has_acted
            path = f"{storage.name}/{next((key for key in arguments if isinstance(key, str)), '')}"
            if ".lock" in path:  # a lock ends with its process
                return real(storage, *arguments)
            is_named = f"/{name}" in path
            if (repeat and has_acted) or (not has_acted and (seen >= count or (seen and not is_named))):
                has_acted = True
                action()
            seen += is_named and real.__name__ != "delete"
            return real(storage, *arguments)

        return write

    with ExitStack() as stack:
        for owner in (objects.Folder, objects.Bucket):
            for method in ("put", "put_batch", "delete", "delete_all", "rename", "copy_from", "clear"):
                if method in vars(owner):
                    stack.enter_context(mock.patch.object(owner, method, hook(getattr(owner, method))))
        yield


def press_ctrl_c() -> None:
    raise KeyboardInterrupt

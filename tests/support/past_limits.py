"""One input past each limit of `ogive.limits`, as small as it can be made, through the way that users take."""

import json
import os
import resource
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
import psutil
import rasterio
import xarray as xr
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import limits
from ogive.explore._widgets.areas import AreaMap
from ogive.explore._widgets.outlines import Outlines
from ogive.run import load
from ogive.scenes.aoi import resolve_aoi

from .endless import AREA, Api, block, scene, serving


def _sparse(path: Path, size: int) -> Path:
    """A file that has a size and takes no room."""
    path.touch()
    os.truncate(path, size)
    return path


def _text(path: Path, text: str) -> Path:
    path.write_text(text, encoding="utf-8")
    return path


def _search(api: Api, aoi: Any = AREA) -> None:
    with serving(api):
        og.search(aoi, source=api.url)


def _items(folder: Path) -> None:
    features = ",".join([json.dumps(scene(0))] * (limits.ITEMS.most + 1))
    og.search(None, source=_text(folder / "items.json", f'{{"type": "FeatureCollection", "features": [{features}]}}'))


def _folder(folder: Path) -> None:
    # Links to one file: half a million of their own take a minute to make.
    limits.FOLDER = replace(limits.FOLDER, most=100)
    for number in range(limits.FOLDER.most + 1):
        (folder / f"{number}.tif").touch()
    og.local_items(folder)


def _document(folder: Path) -> None:
    os.truncate(_text(folder / "DIM_1.XML", "<Dimap_Document>"), limits.DOCUMENT.most + 1)
    og.local_items(folder)


def _pairs(_: Path) -> None:
    dates = pd.date_range("2015-01-01", periods=int((2 * limits.PAIRS.most) ** 0.5) + 10, freq="D")
    og.make_pairs(
        pd.DataFrame({"id": np.arange(dates.size).astype(str), "datetime": dates}), days=(0.5, 1e5), same_orbit=False
    )


def _elevations(folder: Path) -> None:
    side = int(limits.ELEVATIONS.most**0.5) + 1000
    how = {"driver": "GTiff", "width": side, "height": side, "count": 1, "dtype": "float32", "crs": "EPSG:32632"}
    how |= {"transform": rasterio.Affine(1, 0, 600000, 0, -1, 5100000), "tiled": True, "SPARSE_OK": True}
    with rasterio.open(folder / "dem.tif", "w", BIGTIFF="YES", **how):
        pass
    box = GeoBox((900, 900), rasterio.Affine(100, 0, 600000, 0, -100, 5100000), "EPSG:32632")
    og.masks.slope(folder / "dem.tif", box)


def _drawn(folder: Path) -> None:
    """The one that refuses nothing: it draws the largest."""
    import geopandas as gpd
    import shapely

    x, y = np.divmod(np.arange(limits.DRAWN.most + 100), 50)
    gpd.GeoDataFrame(geometry=shapely.box(x / 50, y / 50, x / 50 + 0.01, y / 50 + 0.01), crs=4326).to_file(
        folder / "a.gpkg"
    )
    leaflet = AreaMap("test", "500px")
    leaflet.center, leaflet.zoom = (0.5, 0.5), 8
    drawn = Outlines(folder / "a.gpkg", leaflet).layer.data["features"]
    raise og.OgiveError("outlines", rule=f"draws {len(drawn):,} outlines")


def _store(folder: Path) -> None:
    """A plain cube in meter/year, whose pairs have dates and no names."""
    dates = np.datetime64("2000-01-01", "ns") + np.arange(limits.STORE.most + 1) * np.timedelta64(60, "s")
    values = xr.Variable(("mid_date", "y", "x"), da.full((dates.size, 1, 1), np.float32(np.nan), chunks=(10**6, 1, 1)))
    box = GeoBox((1, 1), rasterio.Affine(100, 0, 600000, 0, -100, 5100000), "EPSG:32632")
    acquired = {f"acquisition_date_img{k}": ("mid_date", dates) for k in (1, 2)}
    coordinates = {"mid_date": dates, **acquired, **og.grid.georeference(box)}
    attributes = {"units": "meter/year", "grid_mapping": "mapping"}
    maps = {name: values.copy(deep=False)._replace(attrs=attributes) for name in ("vx", "vy")}
    xr.Dataset(maps, coordinates).to_zarr(folder / "v.zarr", consolidated=False)
    og.open_velocity(folder / "v.zarr")


PAST: dict[str, Callable[[Path], object]] = {
    "ITEMS": _items,
    "ITEM_FILE": lambda folder: og.search(None, source=_sparse(folder / "a.json", limits.ITEM_FILE.most + 1)),
    "FOUND": lambda _: _search(Api(block, said={"numberMatched": limits.FOUND.most + 1})),
    "UNBOUNDED": lambda _: _search(Api(block), None),
    "COLLECTIONS": lambda _: _search(Api(block, collections=lambda k: [f"{k} {n}" for n in range(10_001)])),
    "ANSWER": lambda _: _search(Api(block, said={"more": "x" * limits.ANSWER.most})),
    "FOLDER": _folder,
    "DOCUMENT": _document,
    "PAIRS": _pairs,
    "TABLE_BYTES": lambda folder: og.validate.gps(_sparse(folder / "a.csv", limits.TABLE_BYTES.most + 1)),
    "TABLE_COLUMNS": lambda folder: og.validate.gps(_text(folder / "a.csv", "a," * limits.TABLE_COLUMNS.most + "a\n")),
    "TABLE_LINE": lambda folder: og.validate.gps(_text(folder / "a.csv", "a,b\n1," + "x" * limits.TABLE_LINE.most)),
    "YAML_FILE": lambda folder: load(_text(folder / "run.yaml", "#" * (limits.YAML_FILE.most + 1))),
    "YAML_DEPTH": lambda folder: load(_text(folder / "run.yaml", "a: " + "[" * (limits.YAML_DEPTH.most + 1))),
    "AREA_TEXT": lambda _: resolve_aoi("POINT (" + "1" * limits.AREA_TEXT.most),
    "AREA_VERTICES": lambda folder: resolve_aoi(_sparse(folder / "a.shp", 16 * limits.AREA_VERTICES.most + 16)),
    "STORE": _store,
    "ELEVATIONS": _elevations,
    "DRAWN": _drawn,
}
"""By the names in `ogive.limits`."""


def refusal(name: str, folder: str) -> str:
    """What is said; within a gigabyte of memory more than now, and half a minute of processor time."""
    room = psutil.Process().memory_info().vms + 2**30
    resource.setrlimit(resource.RLIMIT_AS, (room, room))
    spent = int(sum(psutil.Process().cpu_times()[:2]))
    resource.setrlimit(resource.RLIMIT_CPU, (spent + 30, spent + 30))
    try:
        PAST[name](Path(folder))
    except og.OgiveError as error:
        return str(error)
    return "nothing"

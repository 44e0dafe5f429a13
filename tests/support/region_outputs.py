"""The output of a region without a run: a mosaic of square glaciers whose speed is known, and its tables."""

from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive.core._storage import storage_of
from ogive.products.regional._pyramid import renew_pyramid
from ogive.products.regional._store import MosaicStore
from ogive.products.regional._tasks import Executor
from ogive.products.regional.layout import BLOCK_CELLS, MOSAIC, Quality, make_empty
from ogive.scenes._antimeridian import project_to_lonlat

ICE = slice(10, 30)
"""The rows and columns of a block's glacier. Its first row is seasonal, its second incomplete and its third empty."""
EXECUTOR = Executor(workers=1)


def make_grid(shape: Any = (200, 300), crs: Any = "EPSG:32632", corner: Any = (320_000, 5_100_000)) -> Any:
    return GeoBox(shape, Affine(80, 0, corner[0], 0, -80, corner[1]), crs)


def make_block(shape: Any, speed: Any) -> Any:
    """Speed grows by 1 m/yr with each column and by 100 with each year; None gives no value at all."""
    block = make_empty(shape)
    if speed is not None:
        v = speed + np.arange(20) + 100 * np.arange(shape[0])[:, None, None]
        values = {"v": v, "vx": 0.6 * v, "vy": -0.8 * v, "v_error": 2, "count": 30, "flag": 0, "months": 4095}
        for name, value in values.items():
            block[name][:, ICE, ICE] = value
            block[name][:, 11:13, ICE] = make_empty(())[name]
        block["quality"][:, 10, ICE], block["quality"][:, 11, ICE] = Quality.SEASONAL, Quality.INCOMPLETE
    return block


def set_speeds(store: Any, speeds: Any) -> Any:
    def arguments(tile: Any) -> Any:
        return (len(store.levels[0].years), *store.levels[0].grid_of(tile).shape), speeds[tile]

    store.renew_blocks({tile: str(speed) for tile, speed in speeds.items()}, make_block, arguments, EXECUTOR)


def make_mosaic(path: Any, speeds: Any, grid: Any = None, years: Any = (2021, 2022), pyramid: Any = False) -> Any:
    """Return the output and its mosaic; `speeds` is the least speed of the glacier of each block."""
    output, grid = storage_of(path), grid or make_grid()
    store = MosaicStore(f"{output.name}/{MOSAIC}", grid, years, speeds, {"provenance": "{}"})
    set_speeds(store, speeds)
    if pyramid:
        renew_pyramid(output, store, EXECUTOR)
    store.finish()
    return output, store


def make_units(grid: Any, status: Any = ("done", "failed", "skipped")) -> Any:
    """Return units that each cover the whole grid; the skipped one has no scenes."""
    footprint = project_to_lonlat(gpd.GeoSeries([shapely.box(*grid.boundingbox.bbox)], crs=str(grid.crs))).iloc[0]
    rows = [
        {
            "unit": f"32TL{'RST'[k]}",
            "sensor": "sentinel-2",
            "crs": "EPSG:32632",
            "ice_km2": 2.56,
            "scenes": 0 if state == "skipped" else 10,
            "pairs": 20,
            "cross_orbit_pairs": 5,
            "blocks": 1,
            "first": pd.NaT if state == "skipped" else pd.Timestamp("2021-02-03 10:30"),
            "last": pd.NaT if state == "skipped" else pd.Timestamp("2022-11-03 10:30"),
            "status": state,
            "problem": {"done": "", "failed": "<i>scene</i> is unreadable", "skipped": "no scenes"}[state],
            "on_rock": 0.9 if state == "done" else np.nan,
            "geometry": footprint,
        }
        for k, state in enumerate(status)
    ]
    return gpd.GeoDataFrame(rows, crs=4326)


def make_glaciers(store: Any, speeds: Any) -> Any:
    """Return a row for each glacier of `make_mosaic` and each year."""
    level, rows = store.levels[0], []
    for (row, column), speed in speeds.items():
        y, x = row * BLOCK_CELLS, column * BLOCK_CELLS
        box = shapely.box(*level.grid[y + ICE.start : y + ICE.stop, x + ICE.start : x + ICE.stop].boundingbox.bbox)
        outline = project_to_lonlat(gpd.GeoSeries([box], crs=str(level.grid.crs))).iloc[0]
        for k, year in enumerate(level.years):
            v = np.nan if speed is None else speed + 9.5 + 100 * k
            rows.append(
                {
                    "id": f"G{row}-{column}",
                    "year": year,
                    "area_km2": 2.56,
                    "covered": 0.0 if speed is None else 0.9,
                    **dict.fromkeys(("v_mean", "v_median", "v_p90", "v_whole"), v),
                    **dict.fromkeys(("v_error", "v_whole_error"), 0 * v + 2),
                    "seasonal": 0 * v + 1 / 18,
                    "months": "" if speed is None else "Jan-Dec",
                    "incomplete": False,
                    "reason": "no scene covers it" if speed is None else "",
                    "lon": outline.representative_point().x,
                    "lat": outline.representative_point().y,
                    "geometry": outline,
                }
            )
    return gpd.GeoDataFrame(rows, crs=4326)


def list_files(folder: Any, pattern: Any = "*") -> Any:
    """Return the bytes, and what changes with every write, of each file below a folder."""
    paths = [path for path in folder.rglob(pattern) if path.is_file()]
    return {
        path.relative_to(folder).as_posix(): (path.read_bytes(), path.stat().st_ino, path.stat().st_mtime_ns)
        for path in paths
    }

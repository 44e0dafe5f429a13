"""Peak memory of exports of a region's mosaic, at a usual size and at ten times as many cells.

The mosaic has three years of made-up velocities, with a glacier in every 20th block. Each export runs in a process of
its own. The peer is rioxarray, which writes one year of the same store.
"""

import sys
import tempfile
import time
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import geopandas as gpd
import numpy as np
import rioxarray  # noqa: F401  # for .rio
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from benchmarks import report
from benchmarks.regions.region_scale import in_process
from benchmarks.report import Limit, Row, Table
from ogive.products.regional._store import MosaicStore
from ogive.products.regional._tasks import Executor
from ogive.products.regional.layout import BLOCK_CELLS, Tile, Values, make_empty

report.FORMATS.update({"GB": ".2f", "GB at 10 x": ".2f", "s": ".0f", "s at 10 x": ".0f"})
YEARS = (2021, 2022, 2023)
EXPORTS = {
    "rioxarray, one year": lambda maps, folder: maps["v"][0].rio.to_raster(folder / "peer.tif", driver="COG"),
    "GeoTIFF, one year": lambda maps, folder: og.export.to_geotiff(maps, folder / "year.tif", when=0),
    "GeoTIFF, clipped median": lambda maps, folder: og.export.to_geotiff(
        maps, folder / "v.tif", clip=folder / "i.gpkg"
    ),
    "GeoPackage, one year": lambda maps, folder: og.export.to_geopackage(maps, folder / "v.gpkg", when=0, spacing=400),
    "netCDF of v": lambda maps, folder: og.export.to_netcdf(maps[["v"]], folder / "v.nc"),
}


def simulate_block(tile: Tile) -> Values:
    """Return a block with one glacier."""
    values, random = make_empty((len(YEARS), BLOCK_CELLS, BLOCK_CELLS)), np.random.default_rng(tile)
    for name, array in values.items():
        array[:, 40:80] = random.normal(50, 5, array[:, 40:80].shape) if name.startswith("v") else 0
    return values


def write_mosaic(folder: Path, rows: int, columns: int) -> dict[str, float]:
    """Write a mosaic of so many blocks, and its outlines."""
    grid = GeoBox((rows * BLOCK_CELLS, columns * BLOCK_CELLS), Affine(80, 0, 2e5, 0, -80, 53e5), "EPSG:32632")
    tiles = list(product(range(0, rows, 4), range(0, columns, 5)))
    store = MosaicStore(str(folder / "mosaic.zarr"), grid, YEARS, tiles, {})
    store.renew_blocks(dict.fromkeys(tiles, "made up"), simulate_block, lambda tile: (tile,), Executor(workers=1))
    store.finish()
    outlines = [store.levels[0].grid_of(tile).extent.geom for tile in tiles]
    gpd.GeoSeries(outlines, crs=32632).to_file(folder / "i.gpkg")
    return {}


def time_export(folder: Path, name: str) -> dict[str, float]:
    """Open the mosaic as `ogive export` does, and export it."""
    maps, start = og.open_velocity(folder / "mosaic.zarr"), time.process_time()
    EXPORTS[name](maps, folder)
    return {"s": time.process_time() - start}


def tables(quick: bool) -> Iterator[Table]:
    """Yield the table of exports."""
    side, names = (2, ["GeoTIFF, one year"]) if quick else (16, list(EXPORTS))
    figures: dict[str, dict[str, float]] = {name: {} for name in names}
    for suffix, shape in {"": (side, side), " at 10 x": (side * 5 // 2, side * 4)}.items():
        with tempfile.TemporaryDirectory() as folder:
            write_mosaic(Path(folder), *shape)
            for name in names:
                figures[name] |= {key + suffix: x for key, x in in_process(time_export, Path(folder), name).items()}
    rows = [
        Row(name, row, [] if "rioxarray" in name else [Limit("GB at 10 x", high=1.0)]) for name, row in figures.items()
    ]
    yield Table("Exports", f"Of {side * BLOCK_CELLS} cells a side; CPU time and peak memory of the process.", rows)


if __name__ == "__main__":
    sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))

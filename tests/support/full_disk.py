"""Every writer of files for users. As a program, it runs each on a disk that fills up, and prints what happened.

A limit on the size of files stands for the full disk.
"""

import json
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pystac
import shapely
import xarray as xr
from matplotlib.figure import Figure
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.cli import _app
from ogive.cli._shell import console
from ogive.core._files import write_file
from ogive.run.report import write_report
from ogive.scenes.local import write_items
from ogive.testing.velocity_cubes import velocity_cube
from ogive.view import style
from ogive.view.animation import speed_animation

Writer = Callable[[str | Path], object]

SHARES = (0.0, 0.5, 0.97)
"""How much of the file has room: writers fail when they open it, on the way, and when they close it."""


@cache
def velocity() -> xr.Dataset:
    return velocity_cube("100")[0].isel(mid_date=[0, 1]).compute()


@cache
def wide() -> xr.Dataset:
    """A velocity of many chunks that are larger than its metadata, so that many writes are under way when one fails."""
    small, shape = velocity_cube("100")[0], (60, 60)
    box = og.grid.geobox_of(small)
    tiled = small.isel(y=np.arange(shape[0]) % small.sizes["y"], x=np.arange(shape[1]) % small.sizes["x"])
    return tiled.assign_coords(og.grid.georeference(GeoBox(shape, box.affine, box.crs)))


@cache
def table() -> gpd.GeoDataFrame:
    return gpd.GeoDataFrame(
        {"name": ["Rhône"] * 50, "v": np.arange(50.0)}, geometry=[shapely.Point(8, 46)] * 50, crs=4326
    )


def item() -> pystac.Item:
    return pystac.Item(
        "a", shapely.box(8, 46, 9, 47).__geo_interface__, [8, 46, 9, 47], datetime(2020, 7, 1, tzinfo=UTC), {}
    )


def figure() -> Figure:
    made = style.new_figure(1, 1)
    made.text(0.5, 0.5, "ice")
    return made


def init(path: str | Path) -> None:
    console.quiet = True
    try:
        _app.init(Path(path), force=True)
    finally:
        console.quiet = False


def _export(function: Callable[..., Path], **options: Any) -> Writer:
    return lambda path: function(velocity().chunk(mid_date=1), path, overwrite=True, **options)


WRITERS: dict[str, Writer] = {
    "cog.tif": _export(og.export.to_geotiff),
    "tiled.tif": _export(og.export.to_geotiff, variable=["vx", "vy"], cog=False),
    "dates.tif": _export(og.export.to_geotiff, all_dates=True),
    "vectors.gpkg": _export(og.export.to_geopackage, all_dates=True),
    "cube.nc": _export(og.export.to_netcdf),
    "ticoi.nc": _export(og.export.to_ticoi),
    "ticoi.zarr": _export(og.export.to_ticoi),
    "itslive.zarr": _export(og.export.to_itslive),
    "many-chunks.zarr": lambda path: og.export.to_itslive(wide(), path, overwrite=True),
    "points.csv": _export(og.export.to_points),
    "points.parquet": _export(og.export.to_points),
    **{
        f"areas.{suffix}": lambda path: og.areas.write_table(table(), path, overwrite=True)
        for suffix in ("csv", "gpkg", "parquet")
    },
    **{f"figure.{suffix}": lambda path: style.save(figure(), path) for suffix in ("png", "pdf", "svg", "jpg")},
    "speed.gif": lambda path: speed_animation(velocity().isel(mid_date=[0]), path, overwrite=True),
    "report.html": lambda path: write_report(
        path, title="Rhône", summary=["It flows."], figures={}, tables={}, provenance={}
    ),
    "items.json": lambda path: write_items([item()], path),
    "run.yaml": init,
    "weights.onnx": lambda path: write_file(path, bytes(1000)),
}


def contents(folder: Path) -> dict[Path, bytes | bool]:
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def attempt(write: Writer, path: Path, room: int) -> dict[str, Any]:
    import resource

    before, limits = contents(path.parent), resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (room, limits[1]))
    try:
        write(path)
        kind, message = None, ""
    except Exception as error:
        kind, message = type(error).__name__, str(error)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    return {"kind": kind, "message": message, "unchanged": contents(path.parent) == before}


if __name__ == "__main__":
    outcomes = {}
    for number, (name, write) in enumerate(WRITERS.items()):
        path = Path(sys.argv[1], str(number), name)
        path.parent.mkdir()
        write(path)
        size = max(file.stat().st_size for file in (path, *path.rglob("*")) if file.is_file())
        outcomes[name] = [attempt(write, path, int(share * size)) for share in SHARES]
    sys.stdout.write(json.dumps(outcomes))

"""A mirror on 127.0.0.1 for `ogive fetch`, and small inventories to put on it.

with mirror(tmp_path / "mirror"):  # sets OGIVE_MIRROR and OGIVE_OUTLINES, also for processes that start inside
    og.fetch_tutorial(tmp_path)
with mirror(tmp_path / "mirror", {ALPS_6: make_inventory({"RGI60-11.01450": None})}):
    og.fetch_outlines("alps")
"""

import os
import shutil
import zipfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import mock

import geopandas as gpd
import shapely

from . import DATA
from .servers import Server, range_server

ALPS_6, ALPS_7 = "11_rgi60_CentralEurope.zip", "RGI2000-v7.0-G-11_central_europe.zip"
_COLUMBIA = DATA / "timeseries/itslive_v2_point_columbia_61.1804_-146.9751.csv"
TUTORIAL = {file.name: file for file in sorted(DATA.glob("imagery/yahtse_landsat8_2016/LC8*"))}
TUTORIAL |= {"columbia.csv": _COLUMBIA} if _COLUMBIA.exists() else {}
"""The files of the tutorial by their names on a mirror; none without the folder OGIVE_DATA."""
EVEREST = "outlines/rgi60_15_everest"
"""The folder of OGIVE_DATA with the real outlines that stand in for their region of the RGI."""


def read_everest() -> dict[str, gpd.GeoDataFrame]:
    """Return the inventory of the notebook on a range, by its name on a mirror; none without its data."""
    file = DATA / EVEREST / "15_rgi60_glacier_outlines.gpkg"
    return {"15_rgi60_SouthAsiaEast.zip": gpd.read_file(file)} if file.exists() else {}


@contextmanager
def mirror(folder: Path, inventories: Mapping[str, gpd.GeoDataFrame] | None = None, **faults: Any) -> Iterator[Server]:
    """Serve the files of the tutorial, and inventories as zip files of these names.

    Both commands then download from this server, and outlines are cached in `folder / "outlines"`. The server's files
    are in `folder / "files"`. Further arguments are those of `range_server`.
    """
    files = folder / "files"
    files.mkdir(parents=True, exist_ok=True)
    for name, source in TUTORIAL.items():
        shutil.copyfile(source, files / name)
    for name, table in (inventories or {}).items():
        zip_inventory(table, files / name)
    with range_server(files, **faults) as server:
        variables = {"OGIVE_MIRROR": server.url, "OGIVE_OUTLINES": str(folder / "outlines"), "no_proxy": "127.0.0.1"}
        with mock.patch.dict(os.environ, variables):
            yield server


@contextmanager
def empty_home(folder: Path) -> Iterator[Path]:
    """Hide the inventories of whoever runs the tests, and yield the folder for fetched ones."""
    with mock.patch.dict(os.environ, {"HOME": str(folder), "USERPROFILE": str(folder), "OGIVE_OUTLINES": ""}):
        yield folder / ".ogive" / "outlines"


def make_inventory(names: Mapping[str, str | None], outlines: Any = None) -> gpd.GeoDataFrame:
    """Make an inventory from ids and names, in the columns of their version; by default of ever smaller squares."""
    if outlines is None:
        outlines = [shapely.box(8 + k / 4, 46.4, 8 + k / 4 + 0.1 / (k + 1), 46.5) for k in range(len(names))]
    columns = ("RGIId", "Name") if next(iter(names)).startswith("RGI60") else ("rgi_id", "glac_name")
    return gpd.GeoDataFrame(dict(zip(columns, (list(names), list(names.values())))), geometry=list(outlines), crs=4326)


def zip_inventory(table: gpd.GeoDataFrame, path: Path, inside: str = "") -> None:
    """Write a zip file with a Shapefile of the same name, whose members begin with `inside`."""
    with TemporaryDirectory() as folder, zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        table.to_file(Path(folder, path.name).with_suffix(".shp"))
        for file in sorted(Path(folder).iterdir()):
            archive.writestr(inside + file.name, file.read_bytes())

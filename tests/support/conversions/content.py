"""Checksums of what a file holds. The bytes of a converted file depend on the versions of GDAL, HDF5 and zlib."""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import rasterio
import shapely
import xarray as xr
from numpy.typing import NDArray
from pyogrio.errors import DataSourceError
from rasterio import warp

_DECIMALS = 7
"""Of coordinates, whose last digits depend on GDAL and PROJ: 1 cm if they are degrees."""


def hash_content(path: Path) -> str:
    """Return the SHA-256 of the values and the georeferencing in a raster, a cube, outlines, JSON or CSV."""
    listers = {
        ".tif": _list_raster,
        ".nc": _list_netcdf,
        ".geojson": _list_features,
        ".gpkg": _list_geopackage,
        ".json": _list_json,
        ".csv": _list_rows,
    }
    digest = hashlib.sha256()
    for part in listers[path.suffix](path):
        digest.update(part)
    return digest.hexdigest()


def _list_raster(path: Path) -> Iterator[bytes]:
    with rasterio.open(path) as raster:
        # Where the corners lie stands for the projection, which each version of PROJ spells differently.
        west, south, east, north = raster.bounds
        corners = warp.transform(raster.crs, "EPSG:4326", [west, east], [north, south])
        yield _encode([np.round(corners, _DECIMALS), raster.transform[:6], raster.nodata, raster.dtypes])
        yield from _list_array(raster.read())


def _list_netcdf(path: Path) -> Iterator[bytes]:
    with xr.open_dataset(path, engine="h5netcdf") as dataset:
        yield _encode(dataset.attrs)
        for name in sorted(map(str, dataset.variables)):
            yield _encode([name, dataset[name].dims, dataset[name].attrs])
            yield from _list_array(dataset[name].to_numpy())


def _list_array(values: NDArray[Any]) -> Iterator[bytes]:
    yield _encode(values.shape)
    if values.dtype.kind == "M":
        yield _encode(np.datetime_as_string(values, unit="s").tolist())
    elif values.dtype.kind in "OU":
        yield _encode(values.tolist())
    else:
        yield np.where(np.isnan(values), np.nan, values).astype("<f8").tobytes()  # NaN has many patterns of bits


def _list_features(path: Path) -> Iterator[bytes]:
    collection = json.loads(path.read_bytes(), parse_float=lambda text: round(float(text), _DECIMALS))
    yield _encode([collection.get("crs"), collection["features"]])


def _list_geopackage(path: Path) -> Iterator[bytes]:
    try:
        table = gpd.read_file(path)
    except DataSourceError as error:
        raise OSError(f"{path} is no GeoPackage") from error
    yield _encode([table.crs and table.crs.to_epsg(), table.drop(columns="geometry").to_dict("list")])
    for shape in table.geometry.normalize():  # in one order of rings and corners
        yield from _list_array(shapely.get_coordinates(shape).round(_DECIMALS))


def _list_json(path: Path) -> Iterator[bytes]:
    yield _encode(json.loads(path.read_bytes()))


def _list_rows(path: Path) -> Iterator[bytes]:
    lines = path.read_text(encoding="utf-8").splitlines()
    yield _encode([lines[:1], sorted(lines[1:])])


def _encode(value: object) -> bytes:
    return json.dumps(value, sort_keys=True, default=lambda array: array.tolist()).encode()

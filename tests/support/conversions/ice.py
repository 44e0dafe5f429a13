"""Labelled ice: Landsat scenes and an inventory of Huascarán, and the training points of Aberle and others."""

from pathlib import Path

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

HUASCARAN = GeoBox((380, 410), Affine(30, 0, 208_200, 0, -30, 8_997_900), "EPSG:32718")
_LANDSAT_5_BANDS = {"blue": 1, "red": 3, "nir": 4, "swir16": 5}
_REFLECTANCE_STEPS = 4096
_SIMPLIFY_M = 2

_BAND_COLUMNS = {
    "Sentinel-2_SR": ["B2", "B4", "B8", "B11"],
    "Sentinel-2_TOA": ["B2", "B4", "B8", "B12"],  # its column B11 holds the cirrus band
    "Landsat": ["SR_B2", "SR_B4", "SR_B5", "SR_B6"],
}
_LANDSAT_OFFSET = -0.2
"""The offset of Level 2, which the published values lack."""
_LABELS = {1: "snow", 2: "shaded_snow", 3: "ice", 4: "rock", 5: "water"}
_SITES = ["Gulkana", "SouthCascade"]


def convert_huascaran(sources: Path, target: Path) -> None:
    """Write four bands of each scene on one grid, and the outlines without their attributes."""
    (target / "images").mkdir()
    profile = {"crs": str(HUASCARAN.crs), "transform": HUASCARAN.transform, "nodata": np.nan, "compress": "deflate"}
    profile |= {"width": HUASCARAN.width, "height": HUASCARAN.height, "count": 4, "dtype": "float32"}
    for day in {path.stem.partition("_")[0] for path in sources.glob("*.tif")}:
        image = np.stack([_read_band(sources, day, number) for number in _LANDSAT_5_BANDS.values()])
        with rasterio.open(target / "images" / f"{day}.tif", "w", **profile) as raster:
            raster.write(np.round(image * _REFLECTANCE_STEPS) / _REFLECTANCE_STEPS)
            raster.descriptions = tuple(_LANDSAT_5_BANDS)
    gpd.read_file(sources / "inventory.shp").simplify(_SIMPLIFY_M).to_file(target / "outlines.gpkg")


def _read_band(sources: Path, day: str, number: int) -> NDArray[np.float32]:
    """Read a band from the file of its scene, or else from a file of its own."""
    path = sources / f"{day}.tif"
    if not path.exists():
        path = sources / f"{day}_B{number}.tif"
        number = 1
    with rasterio.open(path) as raster:
        return np.asarray(raster.read(number, window=raster.window(*HUASCARAN.boundingbox), masked=True).filled(np.nan))


def convert_ice_points(sources: Path, target: Path) -> None:
    """Write the complete and distinct spectra of two sites as `points.csv`."""
    tables = []
    for product, columns in _BAND_COLUMNS.items():
        rows = pd.read_csv(sources / f"{product}_training_data.csv")
        rows = rows[rows["site_name"].isin(_SITES)]
        spectra = rows[columns].set_axis(list(_LANDSAT_5_BANDS), axis="columns")
        if product == "Landsat":
            spectra += _LANDSAT_OFFSET
        labels = rows["class"].map(_LABELS)
        tables.append(
            spectra.round(4).assign(label=labels, product=product, site=rows["site_name"], date=rows["image_date"])
        )
    pd.concat(tables).dropna().drop_duplicates().to_csv(target / "points.csv", index=False)

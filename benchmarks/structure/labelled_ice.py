"""Ice maps of real images against published labels, beside the plain band ratio: `make figures PARTS=outlines`.

The plain ratio takes one scene, and finds ice where red exceeds twice the shortwave and blue exceeds 0.11. Its maps
pass a median of 3 x 3 pixels. No method gets a velocity, so all miss debris-covered ice.
"""

from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive import structure

HUASCARAN = "truth/ice_huascaran"
POINTS = "truth/ice_points"
BANDS = ["blue", "red", "nir", "swir16"]
DRY_SEASON = (5, 6, 7)
PIXEL_M = 30
FAR_M = 150


def open_huascaran(data: Path) -> xr.Dataset:
    """Read the four scenes into memory."""
    return og.open_cube(og.local_items(data / HUASCARAN / "images"), BANDS).compute()


def apply_plain_ratio(cube: xr.Dataset) -> np.ndarray:
    """Return where each scene shows ice, as (time, y, x)."""
    band = cube["image"].to_dataset("band")
    return ((band["red"] > 2 * band["swir16"]) & (band["blue"] > 0.11)).to_numpy()


def compare_maps(is_ice: np.ndarray, inventory: np.ndarray) -> dict[str, float]:
    """Return the intersection over union, the inventory found [%], and the ice far from it and in all [km2]."""
    distance_m = ndimage.distance_transform_edt(~inventory, sampling=PIXEL_M)
    pixel_km2 = PIXEL_M**2 / 1e6
    n_common = np.count_nonzero(is_ice & inventory)
    return {
        "IoU": n_common / np.count_nonzero(is_ice | inventory),
        "found": 100 * n_common / np.count_nonzero(inventory),
        "outside": pixel_km2 * np.count_nonzero(is_ice & (distance_m > FAR_M)),
        "area": pixel_km2 * np.count_nonzero(is_ice),
    }


def score_huascaran(data: Path) -> pd.DataFrame:
    """Score ogive's outlines of all scenes, and the plain ratio of its best and its worst scene."""
    cube = open_huascaran(data)
    inventory = og.masks.outlines(data / HUASCARAN / "outlines.gpkg", cube).to_numpy()
    outlines = structure.draw_outlines(structure.map_ice(cube, months=DRY_SEASON))
    ours = compare_maps(og.masks.outlines(outlines, cube).to_numpy(), inventory)
    plain = [compare_maps(is_ice, inventory) for is_ice in ndimage.median_filter(apply_plain_ratio(cube), (1, 3, 3))]
    plain.sort(key=lambda scores: scores["IoU"])
    rows = {
        "ogive": ours | {"error": outlines["area_error"].sum()},
        "plain ratio, best scene": plain[-1],
        "plain ratio, worst scene": plain[0],
        "inventory": {"area": compare_maps(inventory, inventory)["area"]},
    }
    return pd.DataFrame.from_dict(rows, orient="index")


def score_points(data: Path) -> pd.DataFrame:
    """Return how many of each label's spectra a method takes for ice [%]. Each is a pixel of one made-up scene."""
    points = pd.read_csv(data / POINTS / "points.csv")
    side = int(np.ceil(np.sqrt(len(points))))
    image = np.stack([np.resize(points[band].to_numpy("float32"), (side, side)) for band in BANDS])
    grid = GeoBox.from_bbox((500_000, 7_000_000, 500_000 + side, 7_000_000 + side), "EPSG:32606", resolution=1)
    cube = xr.Dataset({"image": (("band", "y", "x"), image)}, {"band": BANDS, **og.grid.georeference(grid)})
    cube = cube.expand_dims(time=[pd.Timestamp("2021-08-01")])
    maps = {"ogive": structure.map_ice(cube, min_scenes=1)["ice"] == 1, "plain ratio": apply_plain_ratio(cube)}
    percent = {method: 100 * np.ravel(is_ice)[: len(points)] for method, is_ice in maps.items()}
    return points.assign(**percent).pivot_table(list(maps), columns="label")

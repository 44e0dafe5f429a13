"""Accuracy of dh/dt and of its means: against a published map, and on real terrain with a known thinning."""

import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import shapely
import xarray as xr
from numpy.typing import NDArray
from rasterio.features import geometry_mask
from scipy import fft, ndimage

from ogive import elevation
from support import DATA

SITES = {
    "Exploradores": ("exploradores_aster_20120318/AST_L1A_00303182012144228_Z.tif", "rgi60_17_exploradores/*.gpkg"),
    "Columbia": ("columbia/dem_Columbia.tif", "rgi60_01_columbia/*.shp"),
}
NOISE_PARTS = ((0.0, 0.6), (2.0, 0.3), (20.0, 0.1))
"""The width of a Gaussian filter [px], and the fraction of the variance that has it."""
CLOUD_FRACTION = 0.04
MIN_GLACIER_KM2, PART_PX = 0.5, 100
CHILLAN = {"Cerro Blanco": (-0.41, 0.33), "Las Termas": (-0.13, 0.32)}
"""Mass balance of 1954 to 2024 and its error [m w.e./yr], from the abstract of the preprint egusphere-2025-5795."""


class World(NamedTuple):
    """DEMs in a folder, and what is true of them: the rate [m/yr], and how far each DEM is displaced [px]."""

    folder: Path
    outlines: gpd.GeoDataFrame
    dhdt: NDArray[Any]
    is_ice: NDArray[np.bool_]
    transform: Any
    displacements: NDArray[Any]


def random_field(rng: np.random.Generator, shape: tuple[int, ...], width_px: float) -> NDArray[Any]:
    """Return smooth noise of variance 1."""
    padded = [fft.next_fast_len(size + int(4 * width_px), real=True) for size in shape]
    spectrum = ndimage.fourier_gaussian(fft.rfft2(rng.standard_normal(padded, np.float32)), width_px, n=padded[1])
    return fft.irfft2(spectrum, padded)[: shape[0], : shape[1]] * max(1.0, 2 * np.sqrt(np.pi) * width_px)


def correlated_noise(rng: np.random.Generator, shape: tuple[int, ...]) -> NDArray[Any]:
    """Return noise of variance 1 with a short and a long range."""
    return sum(np.sqrt(fraction) * random_field(rng, shape, width) for width, fraction in NOISE_PARTS)


def write_world(folder: Path, site: str, dates: int, seed: int) -> World:
    """Write DEMs of twelve summers: real terrain that thins by up to 6 m/yr, displaced, with noise and clouds."""
    rng = np.random.default_rng(seed)
    with rasterio.open(DATA / "dem" / SITES[site][0]) as file:
        terrain, profile = file.read(1, masked=True).astype(np.float64), file.profile
    is_void, transform = np.ma.getmaskarray(terrain), profile["transform"]
    terrain = terrain.data[tuple(ndimage.distance_transform_edt(is_void, return_distances=False, return_indices=True))]
    outlines = gpd.read_file(next((DATA / "outlines").glob(SITES[site][1]))).to_crs(profile["crs"])
    is_ice = geometry_mask(outlines.geometry, terrain.shape, transform, invert=True)
    heights = ndimage.gaussian_filter(terrain, 3)
    dhdt = np.interp(heights, np.percentile(heights[is_ice], [1, 40, 99]), [-6.0, -1.5, 0.3])
    dhdt *= np.minimum(ndimage.distance_transform_edt(is_ice) / 3, 1) * (1 + 0.15 * random_field(rng, dhdt.shape, 10))
    growth = np.sqrt(1 + 2 * np.hypot(*np.gradient(terrain, transform.a)) ** 2)
    days = np.round(np.linspace(0, 12, dates)) * 365.25 + rng.integers(-20, 20, dates)
    displacements = rng.uniform(-1.5, 1.5, (dates, 2))
    profile.update(dtype="float32", nodata=np.nan, compress=None)
    for day, displacement in zip(days.astype(int), displacements, strict=True):
        dem = terrain + dhdt * day / 365.25
        dem = ndimage.shift(dem, displacement, mode="nearest") + rng.normal(0, 5)
        dem += rng.uniform(1, 3) * growth * correlated_noise(rng, dem.shape)
        cover = random_field(rng, dem.shape, 10)
        clouds, count = ndimage.label(cover > np.quantile(cover, 1 - CLOUD_FRACTION))
        tops = np.r_[0, rng.uniform(40, 400, count)][clouds]
        dem += tops * (1 + 0.1 * random_field(rng, dem.shape, 2))
        dem[is_void | (random_field(rng, dem.shape, 8) > 1.8)] = np.nan
        name = f"dem_{pd.Timestamp('2008-02-15') + pd.Timedelta(days=day):%Y%m%d}.tif"
        with rasterio.open(folder / name, "w", **profile) as file:
            file.write(dem.astype(np.float32), 1)
            file.units = ["m"]
    return World(folder, outlines, dhdt, is_ice, transform, displacements)


def measure_world(world: World) -> tuple[xr.Dataset, NDArray[Any]]:
    """Return the trend by the short way, and the true rates in the place where its reference DEM has them."""
    aligned = elevation.coregister(elevation.open_dems(world.folder), ice=world.outlines)
    reference = np.nanargmin(np.hypot(aligned["shift_x"].values, aligned["shift_y"].values))
    truth = ndimage.shift(world.dhdt, world.displacements[reference], order=1, mode="nearest")
    return elevation.trend(aligned).compute(), truth


def score(misses: NDArray[Any], errors: NDArray[Any]) -> dict[str, float]:
    """Return the figures of estimates minus truth; `wrong` is the fraction beyond both 5 sigma and 1 m/yr."""
    is_valid = np.isfinite(misses)
    misses, errors = misses[is_valid], errors[is_valid]
    return {
        "n": misses.size,
        "bias": misses.mean(),
        "RMSE": np.sqrt(np.mean(misses**2)),
        "coverage": np.mean(np.abs(misses) < 1.96 * errors),
        "width": 2 * 1.96 * np.median(errors),
        "valid": is_valid.mean(),
        "wrong": np.mean(np.abs(misses) > np.maximum(5 * errors, 1)),
    }


def compare_means(world: World, rates: xr.Dataset, truth: NDArray[Any]) -> pd.DataFrame:
    """Return the misses and errors of the means of glaciers, which are cut into squares so that there are many."""
    corners = np.array([(x, y) for y in range(0, truth.shape[0], PART_PX) for x in range(0, truth.shape[1], PART_PX)])
    a, size = world.transform, PART_PX * world.transform.a
    west, north = a.c + a.a * corners[:, 0], a.f + a.e * corners[:, 1]
    squares = gpd.GeoDataFrame(geometry=shapely.box(west, north - size, west + size, north), crs=world.outlines.crs)
    table = elevation.mean_change(rates, world.outlines[["geometry"]].overlay(squares, keep_geom_type=True))
    table = table[(table["area"] > MIN_GLACIER_KM2) & ~table["note"].str.contains("beyond the map")]
    true = [truth[geometry_mask([shape], truth.shape, world.transform, invert=True)].mean() for shape in table.geometry]
    return pd.DataFrame({"miss": table["dhdt"] - true, "error": table["dhdt_error"]})


def score_terrain(cases: Sequence[tuple[str, int]], seeds: Sequence[int]) -> tuple[pd.DataFrame, pd.DataFrame]:
    """Return the scores of ice pixels and of glacier means, for each site and number of dates."""
    pixels, glaciers = {}, {}
    for site, dates in cases:
        misses, errors, means = [], [], []
        for seed in seeds:
            with tempfile.TemporaryDirectory() as folder:
                world = write_world(Path(folder), site, dates, 100 * dates + seed)
                rates, truth = measure_world(world)
            misses.append((rates["dhdt"].values - truth)[world.is_ice])
            errors.append(rates["dhdt_error"].values[world.is_ice])
            means.append(compare_means(world, rates, truth))
        name, table = f"{site}, {dates} DEMs", pd.concat(means)
        pixels[name] = score(np.concatenate(misses), np.concatenate(errors))
        glaciers[name] = score(table["miss"].to_numpy(), table["error"].to_numpy())
    return pd.DataFrame.from_dict(pixels, "index"), pd.DataFrame.from_dict(glaciers, "index")


def compare_chillan() -> pd.DataFrame:
    """Return the mass balance of the glaciers that each drone survey of Nevados de Chillán covers, with defaults."""
    folder = DATA / "dem" / "nevados_de_chillan"
    outlines = gpd.read_file(folder / "Nevados_polygons_DGA2000.shp")
    rows = {}
    for name, (published, published_error) in CHILLAN.items():
        files = [folder / "IGM_1954.tif", folder / f"{name.replace(' ', '')}_2024.tif"]
        dems = elevation.open_dems(files, dates=["1954-03-01", "2024-03-12"])  # the days are assumed
        rates = elevation.trend(elevation.coregister(dems, ice=outlines)).compute()
        surveyed = elevation.mean_change(rates, outlines).query("cover > 0")
        (row,) = elevation.mean_change(rates, surveyed[["geometry"]].dissolve()).itertuples()
        rows[name] = {
            "glaciers": len(surveyed),
            "cover": row.cover,
            "ogive": row.specific_mass_change,
            "error": row.specific_mass_change_error,
            "published": published,
            "published error": published_error,
        }
    return pd.DataFrame.from_dict(rows, "index")


def score_hooker() -> pd.DataFrame:
    """Compare with the map that CARST publishes for Hooker Island, at the pixels that all five DEMs have."""
    folder = DATA / "truth" / "hooker_dem_series"
    table = pd.read_csv(folder / "deminput.csv")
    dems = elevation.open_dems(sorted(folder.glob("*_warped.tif")), dates=table["date"].tolist(), units="m")
    with rasterio.open(folder / "out_dhdt.tif") as file:
        published = 365.25 * file.read(1, masked=True).filled(np.nan)
    is_complete = np.isfinite(dems["elevation"].values).all(0)
    rows = {}
    for name, robust in (("weighted line", False), ("robust default", True)):
        rates = elevation.trend(dems, errors=table["uncertainty"].tolist(), robust=robust)
        misses = np.abs(rates["dhdt"].values - published)[is_complete]
        rows[name] = {
            "n": misses.size,
            "95 % within": np.nanpercentile(misses, 95),
            "within 0.002": np.mean(misses <= 0.002),
            "valid": np.isfinite(misses).mean(),
        }
    return pd.DataFrame.from_dict(rows, "index")

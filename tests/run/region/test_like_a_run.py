"""A glacier has the same speed in a run of its own and in a region: the same images go through both routes."""

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import rasterio.features
import shapely
from scipy import ndimage

import ogive as og
from ogive.areas._period_map import map_period
from support.runs import answer_only, blank_pictures

pytestmark = pytest.mark.long

WEST, NORTH, CRS, SHAPE = 420_000, 5_150_000, "EPSG:32632", (200, 200)
DATES = pd.to_datetime([f"{year}-{month}-20" for year in (2020, 2021, 2022) for month in (6, 7, 8, 9)])
SURGE_END = pd.Timestamp("2020-11-25")


def make_box(left, right, top, bottom):
    return shapely.box(WEST + 10 * left, NORTH - 10 * bottom, WEST + 10 * right, NORTH - 10 * top)


def write_surge(folder):
    """Ice that slows from 200 to 15 m/yr, with melange of 600 m/yr in its outline, and an older survey beside it."""
    random = np.random.default_rng(7)
    noise = random.normal(size=(2, 3, *SHAPE))
    textures = sum(2000 * s * ndimage.gaussian_filter(n, (0, s, s), mode="wrap") for s, n in zip((1, 2.5), noise))
    (folder / "images").mkdir()
    for date in DATES:
        years, surging = ((end - DATES[0]).days / 365 for end in (date, min(date, SURGE_END)))
        offset = random.normal(0, 0.2, 2)
        shifts = [offset + np.array([metres / 10, 0]) for metres in (0, 15 * years + 185 * surging, 600 * years)]
        image, ice, melange = (
            np.fft.ifft2(ndimage.fourier_shift(np.fft.fft2(texture), shift)).real
            for texture, shift in zip(textures, shifts, strict=True)
        )
        image[15:125, 20:90], image[125:185, 20:90] = ice[15:125, 20:90], melange[125:185, 20:90]
        profile = {"crs": CRS, "transform": rasterio.Affine(10, 0, WEST, 0, -10, NORTH), "dtype": "uint16"}
        with rasterio.open(folder / f"images/{date:%Y%m%d}.tif", "w", "GTiff", *SHAPE, 1, **profile) as file:
            file.write((5000 + image + random.normal(0, 200, SHAPE)).clip(1).astype("uint16"), 1)
    surveys = {"glac_id": ["G1", "G1"], "src_date": ["1973-09-01", "2018-09-01"]}
    shapes = [make_box(10, 130, 5, 195), make_box(20, 90, 15, 185)]
    gpd.GeoDataFrame(surveys, geometry=shapes, crs=CRS).to_file(folder / "ice.gpkg")
    gpd.GeoDataFrame(geometry=[make_box(15, 95, 125, 200)], crs=CRS).to_file(folder / "sea.gpkg")


def compare_routes(ice, images, year, output, **stable):
    """Check that maps, yearly means and errors agree; return the region's row and the results of both routes."""
    options = {"source": images, "workers": 1, "progress": False}
    with answer_only(), blank_pictures():
        run = og.measure(None, str(year), stable={"ice": ice, **stable}, output=output / "run", **options)
        region = og.measure_region(ice, year, stable=stable, output=output / "region", **options)
    series, mosaic = run.open_series(), region.open_mosaic().compute()
    bounds = series["time_bnds"].values
    period = np.array([str(year), str(year + 1)], "M8[ns]").clip(bounds.min(), bounds.max())

    alone = og.areas.table(series, ice, every=period, min_cover=0.2)
    rows = region.glaciers
    assert (abs(rows["v_whole"] - alone["v"]) < 0.5 * alone["v_error"]).all()
    assert (rows["v_whole_error"] / alone["v_error"]).between(1 / 1.5, 1.5).all()

    of_run = map_period(series, period, ["v"]).squeeze("time").interp(x=mosaic["x"], y=mosaic["y"], method="nearest")
    is_ice = og.masks.ice(region.glaciers, mosaic)
    of_region = mosaic.squeeze("time").where(is_ice)
    assert of_region["v"].count() > 0.95 * of_run["v"].where(is_ice).count() > 100
    # Independent estimates would differ by 0.95 errors in the median.
    for name in ("vx", "vy"):
        assert (abs(of_region[name] - of_run[name]) / of_run[f"{name}_error"]).median() < 0.6
    # The larger component: only a series also counts changes of speed as errors across the flow.
    region_error, run_error = (np.maximum(data["vx_error"], data["vy_error"]) for data in (of_region, of_run))
    assert 1 / 1.5 < (region_error / run_error).median() < 1.5
    return rows, region, run


def test_the_year_after_a_surge_beside_named_water(tmp_path):
    write_surge(tmp_path)
    ice = tmp_path / "ice.gpkg"
    rows, region, run = compare_routes(ice, tmp_path / "images", 2021, tmp_path, water=tmp_path / "sea.gpkg")
    (row,) = rows.itertuples()
    assert row.area_km2 == pytest.approx(0.77, rel=0.01)
    assert row.v_whole == pytest.approx(15, abs=2)
    assert 5 < row.v_whole_error < 10, "no pair tells whether the surge lasted into January"
    assert f"{row.v_whole:.0f} ± {row.v_whole_error:.0f} m/yr on G1 (not clearly moving)" in region.summary["Speed"]
    assert row.v_p90 < 1.2 * row.v_median, "the margins are no faster than the centre"
    # Users get the same from the file as they downloaded it, with its old survey and its water.
    (of_mosaic,) = og.areas.table(region.open_mosaic(), ice).itertuples()
    assert of_mosaic.v == pytest.approx(row.v_whole, rel=0.02)
    assert "% is water" in of_mosaic.note
    assert og.areas.table(run.open_map(), ice)["v"].item() == pytest.approx(run.tables["Speed"]["v"].item(), rel=0.02)


LACKS_ROCK = pytest.mark.xfail(
    reason="Only a run searches for scarce rock right up to the ice. The region registers 1 of its 80 pairs on rock, "
    "the run 74 of 89, and the error of the region's mean is 1.7 times the run's.",
    raises=AssertionError,
    strict=True,
)


@pytest.mark.real("outlets/jakobshavn_2009")
@pytest.mark.parametrize(
    "stable", [pytest.param({}, id="defaults", marks=LACKS_ROCK), pytest.param({"buffer": 480}, id="one cell from ice")]
)
def test_a_fast_outlet(data, tmp_path, stable):
    folder = data / "outlets/jakobshavn_2009"
    with rasterio.open(folder / "zones.tif") as file:
        is_glacier = (file.read() == 3).all(0)
        shapes = rasterio.features.shapes(is_glacier.astype("u1"), is_glacier, transform=file.transform)
        outline = max((shapely.geometry.shape(shape) for shape, _ in shapes), key=shapely.area)
        gpd.GeoDataFrame({"id": ["outlet"]}, geometry=[outline], crs=file.crs).to_file(ice := tmp_path / "ice.gpkg")
    rows, region, _ = compare_routes(ice, folder / "images", 2009, tmp_path, **stable)
    assert "% of the ground off the outlines moves" in region.notes["Registration"], "the melange"
    assert rows["v_whole"].item() > 1000

"""Maps of other programs that are refused: each test does what the message says, and gets the right number."""

import re

import geopandas as gpd
import numpy as np
import pyproj
import pytest
import rasterio
import rioxarray
import shapely
import xarray as xr
from affine import Affine

import ogive as og
from ogive import elevation
from ogive.elevation._flux.rasters import select_map
from ogive.errors import GridError, ParameterError, StoreError

UTM = Affine(100, 0, 420_000, 0, -100, 5_150_000)
PAIR = "20180304_20180405"


def write(stem, value, names=("vx", "vy"), crs="EPSG:32632", transform=UTM, **tags):
    paths = [stem.with_name(f"{stem.name}_{name}.tif") for name in names]
    for path in paths:
        with rasterio.open(path, "w", "GTiff", 50, 40, 1, crs, transform, "float32", np.nan) as file:
            file.write(np.full((40, 50), value, np.float32), 1)
            file.units = [tags.get("units", "")]
            file.update_tags(**tags)
    return paths


def warp(paths, crs):
    """Do what gdalwarp does, and return the mean of the velocity that comes of it."""
    for path in paths:
        with rasterio.open(path) as file, rasterio.vrt.WarpedVRT(file, crs=crs) as warped:
            rioxarray.open_rasterio(warped).rio.to_raster(path.with_name(f"warped_{path.name}"))
    return float(og.open_velocity(paths[0].with_name(f"warped_{paths[0].name}"), units="m/yr")["vx"].mean())


def test_components_in_degrees_need_their_direction(tmp_path):
    path, _ = write(tmp_path / PAIR, 100, crs="EPSG:4326", transform=Affine(0.001, 0, 6.01, 0, -0.001, 46.5))
    with pytest.raises(GridError, match="grid in degrees") as error:
        og.open_velocity(path, units="m/yr")
    velocity = og.open_velocity(path, units="m/yr", crs=re.search(r"crs='(EPSG:\d+)'", str(error.value))[1])
    # At the western edge of zone 32, true north lies 2.15 degrees clockwise of the y axis.
    assert float(np.degrees(np.arctan2(velocity["vy"], velocity["vx"])).mean()) == pytest.approx(45 - 2.15, abs=0.01)


def test_a_rotated_grid_is_resampled(tmp_path):
    paths = write(tmp_path / PAIR, 100, transform=Affine(98, 21, 420_000, 21, -98, 5_150_000))
    with pytest.raises(GridError, match=r"rotated grid.*gdalwarp"):
        og.open_velocity(paths[0], units="m/yr")
    assert warp(paths, "EPSG:32632") == 100


def test_a_displacement_is_divided_by_its_time(tmp_path):
    path, *_ = write(tmp_path / PAIR, 8, ("vx", "vy", "errx", "erry"), units="m")
    with pytest.raises(StoreError, match=r"displacement.*units='m'"):
        og.open_velocity(path)
    velocity = og.open_velocity(path, units="m")
    np.testing.assert_allclose(velocity[["vx", "vy", "vx_error"]].to_array(), 8 * 365 / 32)


@pytest.mark.slow
def test_published_rates_become_a_dataset(tmp_path):
    (path,) = write(tmp_path / "N46E007_2000-01-01_2020-01-01", -2, ["dhdt"])
    ice = gpd.GeoSeries([shapely.box(421_000, 5_148_000, 422_000, 5_149_000)], crs=32632)
    with pytest.raises(ParameterError, match=r"^rates: .*dhdt, dhdt_error \[m/yr\] and elevation \[m\]"):
        elevation.mean_change(path, ice)
    dhdt = rioxarray.open_rasterio(path).squeeze(drop=True).assign_attrs(units="m/yr")
    maps = {"dhdt": dhdt, "dhdt_error": xr.full_like(dhdt, 0.1), "elevation": xr.full_like(dhdt, 3000)}
    maps["elevation"].attrs["units"] = "m"
    assert elevation.mean_change(xr.Dataset(maps), ice)["dhdt"].tolist() == pytest.approx([-2])


@pytest.mark.parametrize("projection", ["+proj=utm +zone=32", "+proj=tmerc +lat_0=0 +lon_0=10.7584 +k=0.9996"])
def test_the_grid_of_oggm_lies_where_it_says(tmp_path, projection):
    system = f"{projection} +datum=WGS84 +units=m +no_defs"
    maps = {f"millan_{name}": (("y", "x"), np.full((2, 3), 100.0)) for name in ("vx", "vy")}
    gridded = xr.Dataset(maps, {"x": [50.0, 150, 250], "y": [5_149_950.0, 5_149_850]}, {"pyproj_srs": system})
    gridded.to_netcdf(tmp_path / "gridded_data.nc")
    velocity = og.open_velocity(tmp_path / "gridded_data.nc", units="m/yr", dates=("2017-01-01", "2018-12-31"))
    for opened in (velocity, select_map(gridded, ["millan_vx"], "thickness")):
        own = pyproj.Proj(str(og.grid.geobox_of(opened).crs))
        np.testing.assert_allclose(own(10.7, 46.8), pyproj.Proj(system)(10.7, 46.8), atol=0.01)


def test_scenes_in_the_name_give_their_acquisitions(tmp_path):
    first, second = (f"LC08_L1TP_063018_{day}_20200906_02_T1" for day in ("20160718", "20160803"))
    with pytest.raises(StoreError, match=r"two dates.*found 2016-07-18\).*dates="):
        og.open_velocity(write(tmp_path / first, 1)[0], units="m/yr")
    assert og.open_velocity(write(tmp_path / f"{first}_X_{second}", 1)[0], units="m/yr")["date_dt"] == 16


def test_a_name_must_not_contradict_the_tags(tmp_path):
    path, _ = write(tmp_path / PAIR, 1, first_date="2018-03-04", last_date="2018-03-20")
    with pytest.raises(StoreError, match=r"2018-03-04 to 2018-04-05 and 2018-03-04 to 2018-03-20.*dates="):
        og.open_velocity(path, units="m/yr")
    assert og.open_velocity(path, units="m/yr", dates=("2018-03-04", "2018-03-20"))["date_dt"] == 16

"""Velocity maps of others: what a file leaves out is taken from its name or the caller, never guessed."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
import rasterio
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from rasterio.crs import CRS

import ogive as og
from ogive.core import grid
from ogive.errors import GridError, ParameterError, StoreError

PLACE = Affine(60, 0, 600_000, 0, -60, 6_740_000)
VX = np.array([[0.5, 1.0, -9999.0], [0.0, 2.0, 3.0]], np.float32)
VY = np.array([[-0.5, 0.25, -9999.0], [1.0, -9999.0, 3.0]], np.float32)
EAST = np.array([[182.5, 365, np.nan], [0, 730, 1095]], np.float32)
NORTH = np.array([[-182.5, 91.25, np.nan], [365, np.nan, 1095]], np.float32)
"""The same in meter/year, if they are in m/day."""


def save(path: Path, *bands: np.ndarray, names: tuple[str, ...] = (), units: str = "", **profile: Any) -> Path:
    """A GeoTIFF of these bands."""
    height, width = bands[0].shape
    profile = {"crs": "EPSG:32607", "transform": PLACE, "dtype": "float32", "nodata": -9999, **profile}
    with rasterio.open(path, "w", driver="GTiff", height=height, width=width, count=len(bands), **profile) as file:
        file.write(np.stack(bands).astype(profile["dtype"]))
        file.descriptions = names or [None] * len(bands)
        file.units = [units] * len(bands)
    return path


def both(folder: Path, stem: str, **profile: Any) -> Path:
    save(folder / f"{stem}_vy.tif", VY, **profile)
    return save(folder / f"{stem}_vx.tif", VX, **profile)


def assert_right(velocity: xr.Dataset) -> None:
    np.testing.assert_array_equal(velocity["vx"].values[0], EAST)
    np.testing.assert_array_equal(velocity["vy"].values[0], NORTH)
    assert velocity["vx"].attrs["units"] == "meter/year"
    assert grid.geobox_of(velocity).affine == PLACE


@pytest.mark.parametrize(
    ("name", "first", "second", "source"),
    [
        ("20180304-20180405_velo-raw_{}.tif", "2018-03-04", "2018-04-05", "CARST"),
        ("greenland_iv_500m_s1_20151223_20160331_v1.4_{}.tif", "2015-12-23", "2016-03-31", "ESA CCI"),
        ("IV_20160913_20161006_{}_m-day.tif", "2016-09-13", "2016-10-06", "unknown"),
        ("TSX_W69.10N_02Jan18_13Jan18_09-45-48_{}_v04.0.tif", "2018-01-02", "2018-01-13", "MEaSUREs"),
        ("L8_001_005_032_2015_138_2015_170_v1.1_{}.tif", "2015-05-18", "2015-06-19", "unknown"),
    ],
)
def test_names_of_products_tell_dates(tmp_path: Path, name: str, first: str, second: str, source: str) -> None:
    path = save(tmp_path / name.format("vx"), VX, units="m/day")
    save(tmp_path / name.format("vy"), VY, units="m/day")
    velocity = og.open_velocity(path)
    assert_right(velocity)
    dates = [velocity[f"acquisition_date_img{k}"].values.astype("M8[D]").astype(str).tolist() for k in (1, 2)]
    assert dates == [[first], [second]]
    assert velocity["source"].values.tolist() == [source]


@pytest.mark.slow
def test_units_are_those_of_the_product_the_file_or_the_caller(tmp_path: Path) -> None:
    assert_right(og.open_velocity(both(tmp_path, "20180304-20180405_velo-raw")))  # CARST: m/day, unsaid
    other = both(tmp_path, "20180304_20180405")
    with pytest.raises(StoreError, match=r"vx: has no unit.*units='m/day' or units='m/yr'"):
        og.open_velocity(other)
    assert_right(og.open_velocity(other, units="m d-1"))
    np.testing.assert_allclose(og.open_velocity(other, units="km/yr")["vx"].values[0], EAST / 0.365)
    with pytest.raises(StoreError, match=r"unknown unit.*furlong"):
        og.open_velocity(other, units="furlong")


@pytest.mark.parametrize("nodata", [-9999, -32767, None, np.nan])
def test_missing_values_are_missing_also_where_the_file_is_silent(tmp_path: Path, nodata: float | None) -> None:
    value = -32767 if nodata == -32767 else -9999
    for name, band in (("vx", VX), ("vy", VY)):
        save(tmp_path / f"20180304_20180405_{name}.tif", np.where(band == -9999, value, band), nodata=nodata)
    assert_right(og.open_velocity(tmp_path / "20180304_20180405_vx.tif", units="m/day"))


def test_bands_of_one_file_and_their_errors(tmp_path: Path) -> None:
    path = tmp_path / "20180304_20180405.tif"
    save(path, VY, VX, VX, VX, names=("VY", "VX", "ERRX", "CNT"), units="m/day")
    velocity = og.open_velocity(path)
    assert_right(velocity)
    np.testing.assert_array_equal(velocity["vx_error"].values[0], np.where(VX == -9999, np.nan, EAST))
    save(path, VX, VY)
    with pytest.raises(StoreError) as caught:
        og.open_velocity(path)
    assert "component" in caught.value.rule
    assert caught.value.value == "band_1, band_2"
    assert "vx and vy" in caught.value.fix


def test_y_upwards_and_vy_downwards(tmp_path: Path) -> None:
    south = PLACE * Affine.translation(0, 2) * Affine.scale(1, -1)
    for name, band in (("vx", VX), ("vy", np.where(VY == -9999, VY, -VY))):
        save(tmp_path / f"20180304_20180405_{name}.tif", band[::-1], transform=south, units="m/day")
    assert_right(og.open_velocity(tmp_path / "20180304_20180405_vx.tif", vy_down=True))


def test_no_coordinate_system(tmp_path: Path) -> None:
    path = both(tmp_path, "20180304_20180405", units="m/day", crs=None)
    with pytest.raises(GridError, match=r"has no coordinate system.*crs='EPSG:32646'"):
        og.open_velocity(path)
    velocity = og.open_velocity(path, crs=32607)
    assert_right(velocity)
    assert grid.geobox_of(velocity).crs == CRS.from_epsg(32607)


@pytest.mark.slow
def test_dates_are_never_guessed(tmp_path: Path) -> None:
    path = both(tmp_path, "04032018_05042018", units="m/day")
    with pytest.raises(StoreError, match=r"must name two dates.*2018-03-04, 2018-04-03.*dates="):
        og.open_velocity(path)
    with pytest.raises(ParameterError, match=r"dates: .*04/03/2018.*'2018-03-04'"):
        og.open_velocity(path, dates=("04/03/2018", "05/04/2018"))
    with pytest.raises(ParameterError, match=r"dates: .*later"):
        og.open_velocity(path, dates=("2018-03-04", "2018-03-04"))
    velocity = og.open_velocity(path, dates=("2018-03-04", pd.Timestamp("2018-04-05")))
    assert_right(velocity)
    assert velocity["date_dt"].values.tolist() == [32]
    images = both(tmp_path, "LC08_20180304_20180310_X_LC08_20180405_20180411", units="m/day")
    with pytest.raises(StoreError, match=r"must name two dates.*2018-03-04, 2018-03-10, 2018-04-05"):
        og.open_velocity(images)


@pytest.mark.slow
def test_many_maps_are_one_velocity(tmp_path: Path) -> None:
    moved = PLACE * Affine.translation(1, 1)
    paths = []
    for stem, transform in (("20180304_20180405", PLACE), ("20190304_20190320", moved)):
        paths.append(both(tmp_path, stem, transform=transform, units="m/day"))
    velocity = og.open_velocity(paths)
    named = sorted(tmp_path.glob("*_v?.tif"))  # both components of each
    xr.testing.assert_equal(velocity, og.open_velocity(named))
    assert dict(velocity.sizes) == {"mid_date": 2, "y": 3, "x": 4}
    np.testing.assert_array_equal(velocity["vx"].values[0, :2, :3], EAST)
    np.testing.assert_array_equal(velocity["vx"].values[1, 1:, 1:], EAST)
    assert np.isnan(velocity["vx"].values[1, 0]).all()
    assert velocity["date_dt"].values.tolist() == [32, 16]
    back = og.open_velocity(og.write(velocity, tmp_path / "v.zarr", progress=False))
    np.testing.assert_array_equal(back["vx"].values, velocity["vx"].values)
    with pytest.raises(ParameterError, match=r"units: must not be given .*v\.zarr"):
        og.open_velocity(tmp_path / "v.zarr", units="m/day")
    (tmp_path / "20190304_20190320_vy.tif").unlink()
    with pytest.raises(StoreError, match="has no vy"):
        og.open_velocity(paths)


def golive(vx: np.ndarray, vy: np.ndarray) -> xr.Dataset:
    """As GoLIVE: the weak matches masked in a second variable."""
    rate = {"units": "m/d", "grid_mapping": "transverse_mercator", "_FillValue": np.float32(-9999)}
    masked = {"vx_masked": (("y", "x"), vx, rate), "vy_masked": (("y", "x"), vy, rate)}
    weak = {"vx": (("y", "x"), vx * 0 + 7, rate), "vy": (("y", "x"), vy * 0 + 7, rate)}
    projection = {"transverse_mercator": ((), "", {"spatial_ref": CRS.from_epsg(32607).to_wkt()})}
    return xr.Dataset({**masked, **weak, **projection})


def cci(vx: np.ndarray, vy: np.ndarray) -> xr.Dataset:
    """As the ice velocity from Sentinel-1 of ESA's Climate Change Initiative: a time of one, long names."""
    rate = {"units": "m/day", "grid_mapping": "crs", "_FillValue": np.float32(-9999)}
    maps = {
        f"land_ice_surface_{n}_velocity": (("time", "y", "x"), v[None], rate)
        for n, v in (("easting", vx), ("northing", vy))
    }
    return xr.Dataset({**maps, "crs": ((), 0, {"spatial_ref": CRS.from_epsg(32607).to_wkt()})})


@pytest.mark.slow
@pytest.mark.parametrize("made", [golive, cci])
def test_plain_netcdf_maps(tmp_path: Path, made: Callable[[np.ndarray, np.ndarray], xr.Dataset]) -> None:
    place = {n: v.values for n, v in grid.coordinates(GeoBox((2, 3), PLACE, "EPSG:32607")).items()}
    path = tmp_path / "s1_20180304_20180405.nc"
    made(VX, VY).assign_coords(place).to_netcdf(path)
    assert_right(og.open_velocity(path))


@pytest.mark.real("truth/kaskawulsh_gnss")
def test_real_maps_of_carst_move_as_the_stations_on_the_ice(data: Path) -> None:
    """Kaskawulsh Glacier: unit and both signs, against GNSS over the same days."""
    velocity = og.open_velocity(data / "velocity" / "kaskawulsh_glaft" / "20180304-20180405_velo-raw_vx.tif")
    stations = pd.read_csv(data / "truth" / "kaskawulsh_gnss" / "gnss.csv")
    same = stations[(stations["t1"] == "2018-03-04") & (stations["t2"] == "2018-04-05")]
    assert sorted(same["name"]) == ["station0", "station1"]
    at = {n: xr.DataArray(same[n].to_numpy(), dims="station") for n in ("x", "y")}
    found = velocity[["vx", "vy"]].isel(mid_date=0).sel(at, method="nearest").compute()
    for name, start, end in (("vx", "x", "x1"), ("vy", "y", "y1")):
        moved = (same[end] - same[start]).to_numpy() / 32 * 365
        np.testing.assert_allclose(found[name].values, moved, atol=25)  # m/yr: a fifth of a pixel in 32 days


@pytest.mark.long
def test_real_mosaics(data: Path) -> None:
    folder = data / "truth" / "sermeq_strain_crevasses"
    year = ("2017-12-01", "2018-11-30")
    measures = og.open_velocity(folder / "measures_2018" / "vel2018_vx.tif", units="m/yr", dates=year)
    itslive = og.open_velocity(folder / "velocity" / "ITS_LIVE_mosaic_120m_vx.tif", dates=year)
    for velocity in (measures, itslive):
        speed = velocity["v"].values
        assert np.isfinite(speed).mean() > 0.5
        assert 100 < np.nanmax(speed) < 20_000

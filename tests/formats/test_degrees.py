"""Velocity maps on longitudes and latitudes open on a map, at their place and with their direction."""

import numpy as np
import pyproj
import pytest
import xarray as xr

import ogive as og
from ogive.errors import GridError
from ogive.formats import _grids
from support import long

DATES = ("2018-03-04", "2018-04-05")


def flow(lon, lat, corner):
    """East and north [m/yr]. They change by several m/yr from cell to cell, so a misplaced cell shows."""
    return 100 + 2000 * ((lon - corner[0]) % 360), -50 + 3000 * (corner[1] - lat)


def open_flow(folder, corner, step=0.002, gap=False):
    lon = corner[0] + step * (np.arange(60) + 0.5)
    lat = corner[1] - 0.001 * (np.arange(40) + 0.5)
    maps = np.array(flow(*np.meshgrid(lon, lat), corner))
    maps[:, 10:20, 20:40] *= not gap
    variables = {
        name: (("lat", "lon"), values, {"standard_name": f"{side}ward_land_ice_velocity", "units": "m/yr"})
        for name, side, values in zip("uv", ("east", "north"), maps, strict=True)
    }
    axes = {"lon": ("lon", lon, {"standard_name": "longitude"}), "lat": ("lat", lat, {"standard_name": "latitude"})}
    xr.Dataset(variables, axes).to_netcdf(folder / "flow.nc")
    return og.open_velocity(folder / "flow.nc", dates=DATES)


def measure_misfit(velocity, corner):
    """Follow each vector for a day on the ellipsoid, and compare where it ends on the map [m/yr]."""
    projection = pyproj.Proj(str(og.grid.geobox_of(velocity).crs))
    x, y = np.meshgrid(velocity["x"], velocity["y"])
    lon, lat = projection(x, y, inverse=True)
    east, north = flow(lon, lat, corner)
    speed = np.hypot(east, north)
    end = projection(*pyproj.Geod(ellps="WGS84").fwd(lon, lat, np.degrees(np.arctan2(east, north)), speed / 365)[:2])
    expected = speed * np.exp(1j * np.arctan2(end[1] - y, end[0] - x))
    return np.abs(velocity["vx"].values[0] + 1j * velocity["vy"].values[0] - expected)


@pytest.mark.parametrize(
    "corner",
    [(-72.2, -50.0), (310.0, 69.0), (179.95, -78.0), *long((6.01, 46.5), (-48.2, 79.0), (150.0, -83.0))],
    ids=str,
)
def test_each_vector_keeps_its_place_and_direction(tmp_path, corner):
    velocity = open_flow(tmp_path, corner)
    assert velocity["vx"].chunks
    assert velocity.attrs["lengths"] == "ground"
    misfit = measure_misfit(velocity, corner)
    assert np.isfinite(misfit).sum() == pytest.approx(60 * 40, rel=0.1)
    assert np.nanquantile(misfit, 0.85) < 0.01  # the outermost cells have neighbours on one side only


def test_zeros_for_gaps_do_not_slow_their_neighbours(tmp_path):
    whole = open_flow(tmp_path, (6.01, 46.5)).compute()
    (folder := tmp_path / "gap").mkdir()
    velocity = open_flow(folder, (6.01, 46.5), gap=True).compute()
    assert whole["vx"].count() - velocity["vx"].count() == pytest.approx(200, rel=0.1)
    assert abs(velocity["v"] - whole["v"]).max() < 3


def test_blocks_change_no_value(tmp_path, monkeypatch):
    whole = open_flow(tmp_path, (6.01, 46.5)).compute()
    monkeypatch.setattr(_grids, "_BLOCK_BYTES", 4 * 16**2)
    (folder := tmp_path / "blocks").mkdir()
    velocity = open_flow(folder, (6.01, 46.5))
    assert velocity["vx"].data.npartitions > 4
    assert velocity["vx"].count() > 2000
    xr.testing.assert_equal(velocity[["vx", "vy"]].compute(), whole[["vx", "vy"]])


def test_a_grid_too_wide_for_one_map_is_refused(tmp_path):
    with pytest.raises(GridError, match=r"40 degrees of longitude.*found 60.*projwin"):
        open_flow(tmp_path, (6.0, 46.5), step=1.0)

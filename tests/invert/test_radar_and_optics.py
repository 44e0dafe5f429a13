"""One series from radar and optics. With `-s` the tests print their figures."""

import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.invert import Screening
from support.polar_year import in_summer, polar_year
from support.series import invert_by_cell
from support.synthetic.fronts import Front

pytestmark = pytest.mark.slow
SENTINEL1 = (0.95, 1.8)
"""ITS_LIVE's model for 12 days, along x and y [m]."""


def monthly(velocity, **how):
    return invert_by_cell(velocity, every="MS", start="2017-01-01", end="2020-01-01", **how).compute()


@pytest.mark.long
@pytest.mark.parametrize(("sigma", "worst", "direction"), [(SENTINEL1, 24, 45), ((0.25, 0.6), 12, 90)], ids=str)
def test_intervals_hold_in_both_halves_of_the_year(sigma, worst, direction):
    optical, radar, truth = polar_year(direction, sigma)
    series = monthly(og.fuse([optical, radar], names=["optical", "radar"]).compute())
    vx, vy = truth.velocity(*series["time_bnds"].values.T)
    errors = {name: series[name].values - true for name, true in (("vx", vx), ("vy", vy), ("v", np.hypot(vx, vy)))}
    summer = in_summer(series["time"])
    for half, months in (("summer", summer), ("winter", ~summer)):
        valid = series["v"].notnull().values[months]
        inside = {n: (abs(e) < 1.96 * series[f"{n}_error"].values)[months][valid].mean() for n, e in errors.items()}
        off = errors["v"][months][valid]
        rmse, shares = np.sqrt(np.mean(off**2)), ", ".join(f"{n} {share:.1%}" for n, share in inside.items())
        print(sigma, direction, half, f"bias {off.mean():.1f}, RMSE {rmse:.1f}, {shares}, valid {valid.mean():.1%}")  # noqa: T201
        assert valid.mean() > 0.98
        assert rmse < worst
        assert abs(off.mean()) < worst / 2
        assert np.sqrt(np.mean(series["v_error"].values[months][valid] ** 2)) < 2 * rmse
        assert min(inside.values()) >= 0.90


def test_without_radar_the_winter_is_a_gap():
    optical, radar, _ = polar_year(45, SENTINEL1)
    series = monthly(og.fuse([optical, radar]), screening=Screening(exclude=("S1A_S1B",)))
    assert series["v"][~in_summer(series["time"])].isnull().all()
    np.testing.assert_array_equal(series["vx_error"], series["vy_error"])


def test_optical_pairs_that_are_noisier_along_one_axis_give_such_errors():
    front = Front(noise=1.0, days=400)
    pairs = front.pairs(cells=60)
    pairs["vy"] += (
        3
        * pairs["vy_error"]
        * xr.DataArray(np.random.default_rng(1).normal(size=pairs["vy"].shape), dims=pairs["vy"].dims)
    )
    pairs["vy_error"] *= np.sqrt(10)
    series = invert_by_cell(pairs)
    off = series["vy"] - front.velocity(series["time_bnds"].values)[1][:, None, None]
    assert (abs(off) < 1.96 * series["vy_error"]).mean() > 0.93
    assert (series["vy_error"] > 1.15 * series["vx_error"]).mean() > 0.95


def test_the_same_bits_in_any_blocks():
    both = og.fuse(polar_year(45, SENTINEL1)[:2], names=["optical", "radar"]).isel(y=[3]).compute()
    xr.testing.assert_identical(monthly(both.chunk(x=5)), monthly(both))


def test_fusion_keeps_the_errors_of_single_vectors():
    optical, radar, _ = polar_year(45, SENTINEL1)
    radar = radar.assign(vx_error_px=xr.full_like(radar["vx"], 10), vy_error_px=xr.full_like(radar["vx"], 40))
    both = og.fuse([optical, radar], names=["optical", "radar"]).compute()
    np.testing.assert_array_equal(both["vx_error_px"] == 10, both["vx"].notnull() & (both["source"] == "radar"))
    # On this map the axes lie at a right angle to those of UTM.
    polar = "+proj=stere +lat_0=90 +lon_0=177 +datum=WGS84"
    x, y = og.grid.geobox_of(radar).extent.centroid.to_crs(polar).coords[0]
    turned = og.fuse([radar], like=GeoBox((2, 2), Affine(300, 0, x, 0, -300, y), polar))
    np.testing.assert_allclose([turned[f"v{c}_error_px"][0].mean() for c in "xy"], [40, 10], rtol=0.01)


@pytest.mark.long
def test_real_sentinel1_pairs_of_itslive(data):
    cube = og.open_velocity(data / "cubes/itslive_v2_single_glacier_se_tibet.zarr")
    cube = cube.drop_vars(["image_id1", "image_id2"]).isel(y=slice(10, 20), x=slice(10, 20))
    years = cube["mid_date"].dt.year.isin([2018, 2019, 2020, 2021]).values
    cube = cube.compute().isel(mid_date=years & (cube["date_dt"].values < 100))
    is_radar = (cube["satellite_img1"] == "1A").values
    radar, optical = cube.isel(mid_date=is_radar), cube.isel(mid_date=~is_radar)
    assert 3 < radar["va_error"].median() / radar["vr_error"].median() < 4.5
    # The satellite flies north at 11:41 UTC, and south at 23:37.
    northwards = radar["va"] * xr.where(radar["acquisition_date_img1"].dt.hour == 11, 1, -1)
    assert xr.corr(northwards, radar["vy"]) > 0.95
    radar = og.filters.outliers(radar)
    series = [
        invert_by_cell(pairs, every="MS", start="2018-01-01", end="2022-01-01").compute()
        for pairs in (optical, radar, og.fuse([optical, radar], names=["optical", "radar"]))
    ]
    ice = radar["vx"].notnull().any("mid_date").values
    filled = [part["v"].notnull().values[:, ice].mean() for part in series]
    apart = np.array(
        [
            abs(series[0][n] - series[1][n]) / np.hypot(series[0][f"{n}_error"], series[1][f"{n}_error"])
            for n in ("vx", "vy")
        ]
    )
    agree = (apart[np.isfinite(apart)] < 1.96).mean()
    print(f"{ice.sum()} cells, months with a value {np.round(filled, 3)}, sources agree in {agree:.1%}")  # noqa: T201
    assert filled[2] > max(filled[:2])
    width = 3.92 * float(np.hypot(series[0]["vx_error"], series[1]["vx_error"]).mean())
    print(f"the interval of their difference in vx is {width:.0f} m/yr wide")  # noqa: T201
    # Neighbouring cells share their images: some 30 months decide, and give 95 % to within 4 points.
    assert 0.87 <= agree <= 0.99
    assert width < 75

"""The mean map on pairs with known motion: each part of its model, its errors, and the block rule."""

import json

import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import flags
from ogive.core._velocity.map_variables import Remark
from ogive.cube._masks import as_mask
from ogive.errors import GridError, ParameterError
from ogive.invert import _mean_map
from ogive.invert._mean_fit import shared
from ogive.invert._mean_fit.passes import REACH_CELLS
from ogive.testing.velocity_cubes import velocity_cube, velocity_of
from support import long

SHAPE = (24, 30)
SUMMERS = [f"{year}-{day}" for year in (2016, 2017, 2018) for day in ("07-10", "07-30", "08-19", "09-08")]
EAST = np.indices(SHAPE)[1] >= SHAPE[1] // 2


def make_pairs(speed, *, noise=1.0, local=0.0, offset=0.0, stuck=False, days=(1, 430), seed=0, corrected=True):
    """Pairs of three summers, of ice that flows east; the errors [m] are as stated. Pairs of a year may be stuck."""
    rng, dates = np.random.default_rng(seed), pd.to_datetime(SUMMERS).values.astype("M8[ns]")
    apart = (dates - dates[:, None]) / np.timedelta64(1, "D")
    first, second = np.nonzero((apart >= days[0]) & (apart <= days[1]))
    years = apart[first, second][:, None, None] / 365
    images = local * rng.normal(size=(2, len(dates), *SHAPE)) + offset * rng.normal(size=(2, len(dates), 1, 1))
    moved = images[:, second] - images[:, first] + noise * rng.normal(size=(2, len(first), *SHAPE))
    moved[0] += np.where((years > 0.5) & stuck, 0, speed * years)
    values = {"flag": np.zeros(moved[0].shape, np.uint16)}
    for name, component in zip(("vx", "vy"), moved, strict=True):
        total = np.sqrt(noise**2 + 2 * local**2 + 2 * offset**2) / years + 0 * component
        parts = {"": component / years, "_error_px": total, "_error": total.mean((1, 2))}
        parts["_registration_error"] = 2**0.5 * offset / years.ravel()
        values |= {name + part: array.astype(np.float32) for part, array in parts.items()}
    box = GeoBox(SHAPE, Affine(80, 0, 500_000, 0, -80, 5_100_000), "EPSG:32632")
    velocity = velocity_of(box, dates[first], dates[second], values, {"date_dt": 365 * years.ravel()})
    return velocity.assign(stable_shift_flag=("mid_date", np.full(len(first), corrected, np.uint8)))


def rmse(mean, speed):
    return float(np.sqrt(((mean["vx"] - speed) ** 2 + mean["vy"] ** 2).mean() / 2))


def inside(mean, speed):
    return float((abs(mean["vx"] - speed) < 1.96 * mean["vx_error"]).mean())


@pytest.mark.slow
@pytest.mark.parametrize("name", ["100", *long("slow", "out25")])
def test_it_is_the_mean_of_the_period(name):
    velocity, truth = velocity_cube(name, shared=0.5)
    mean = og.mean_map(velocity)
    period = [np.array([mean.attrs[f"time_coverage_{end}"]], "M8[ns]") for end in ("start", "end")]
    vx, vy = (component[0] for component in truth.velocity(*period))
    assert float(np.hypot(mean["vx"] - vx, mean["vy"] - vy).mean()) < 0.015 * np.hypot(vx, vy).mean()
    assert inside(mean, vx) > 0.88
    assert float(mean["v_error"].mean()) < 0.02 * np.hypot(vx, vy).mean()


@pytest.mark.long
def test_a_surge_is_part_of_the_mean():
    velocity, truth = velocity_cube("surge")
    period = velocity["acquisition_date_img1"].values.min(), velocity["acquisition_date_img2"].values.max()
    speed = np.hypot(*truth.velocity(*(date[None] for date in period))).mean()
    assert float(og.mosaic(velocity, "median")["v"].mean()) < 0.8 * speed
    assert float(og.mean_map(velocity)["v"].mean()) == pytest.approx(speed, rel=0.05)


@pytest.mark.slow
def test_stuck_pairs_are_left_out_and_the_summer_is_named():
    mean = og.mean_map(make_pairs(100.0, stuck=EAST))
    assert rmse(mean, 100) < 4
    assert inside(mean, 100) > 0.95
    assert np.array_equal(mean["stuck_count"] > 20, EAST)
    assert np.array_equal(mean["quality"] == Remark.SEASONAL, EAST)
    assert (mean["months"].values[EAST] == 0b000111000000).all()
    words = og.why(mean, float(mean["x"][-1]), float(mean["y"][0]))
    assert f"; {int(mean['stuck_count'][0, -1])} pairs matched bumps that stay in place." in words
    assert words.endswith("cover only Jul-Sep, so this is not an annual mean.")


@pytest.mark.slow
def test_the_series_leaves_out_the_same_pairs():
    velocity = make_pairs(100.0, stuck=EAST, days=(1, 400)).isel(y=slice(0, 6), x=slice(12, 18))
    mean = og.mean_map(velocity)
    series = og.invert(velocity.chunk(x=4), mean=mean).compute()
    assert abs(series["vx"].median("time") - 100).max() < 25
    assert og.invert(velocity, mean=mean).identical(series)
    with pytest.raises(GridError):
        og.invert(velocity, mean=mean.isel(x=[0, 1]))
    with pytest.raises(ParameterError):
        og.invert(velocity, mean=og.mosaic(velocity, "mean"))


@pytest.mark.slow
def test_slow_ice_is_not_taken_for_stuck():
    mean = og.mean_map(make_pairs(4.0, noise=1.5, local=1.0))
    assert float(mean["vx"].mean()) == pytest.approx(4, abs=0.4)
    assert inside(mean, 4) > 0.93


@pytest.mark.slow
def test_one_noisy_short_pair_does_not_overrule_still_long_ones():
    velocity = make_pairs(0.0, noise=1.0)
    velocity = velocity.isel(mid_date=[0, *np.flatnonzero(velocity["date_dt"].values > 300)[:3]])
    velocity["vx"][0] += 150
    velocity["vx_error_px"][0] = velocity["vy_error_px"][0] = 500
    assert rmse(og.mean_map(velocity), 0) < 2


@pytest.mark.slow
def test_zero_that_no_short_pair_checks_is_marked_on_ice_only():
    velocity = make_pairs(100.0, stuck=True, days=(300, 430))
    mean = og.mean_map(velocity, ice=as_mask(EAST, velocity))
    assert np.array_equal(mean["quality"] & Remark.MAYBE_STUCK > 0, EAST)
    assert "bumps that stay in place" in og.why(mean, float(mean["x"][-1]), float(mean["y"][0]))
    assert not (og.mean_map(make_pairs(0.0, noise=0.2))["quality"] & Remark.MAYBE_STUCK).any()


@pytest.mark.slow
def test_offsets_of_images_are_removed_without_rock():
    speed = np.where(EAST, 60.0, 5.0)
    free, fixed = (og.mean_map(make_pairs(speed, offset=5.0, stuck=EAST, corrected=c)) for c in (False, True))
    assert rmse(free, speed) < 0.3 * rmse(fixed, speed)
    assert inside(free, speed) > 0.9


@pytest.mark.long
def test_a_drift_of_all_images_stays_in_the_error():
    """One summer without rock: each draw of the offsets is one sample, whatever the number of cells."""
    means = [
        og.mean_map(make_pairs(80.0, offset=5.0, days=(1, 70), seed=k, corrected=False).isel(mid_date=slice(6)))
        for k in range(20)
    ]
    scores = [float(((mean["vx"] - 80) / mean["vx_error"]).median()) for mean in means]
    assert 0.6 < np.sqrt(np.mean(np.square(scores))) < 1.4


@pytest.mark.slow
def test_local_errors_of_images_do_not_average_out_with_pairs():
    mean = og.mean_map(make_pairs(30.0, noise=0.5, local=2.0))
    assert inside(mean, 30) > 0.93
    assert rmse(mean, 30) < 1


@pytest.mark.slow
def test_noisy_cells_draw_on_their_neighbours_and_precise_ones_do_not():
    noisy = make_pairs(30.0, noise=6.0, days=(1, 70))
    assert rmse(og.mean_map(noisy), 30) < 0.4 * rmse(og.mosaic(noisy, "weighted"), 30)
    stripes = np.where(np.indices(SHAPE)[1] % 2, 50.0, 40.0)
    assert rmse(og.mean_map(make_pairs(stripes, noise=0.3)), stripes) < 0.2


@pytest.mark.slow
def test_nothing_is_shared_across_the_outline_or_a_shear_margin():
    speed = np.where(EAST, 40.0, 0.0)
    velocity = make_pairs(speed, noise=np.where(EAST, 6.0, 1.0), days=(1, 70))
    edge = og.mean_map(velocity, ice=as_mask(EAST, velocity))["vx"][:, SHAPE[1] // 2]
    assert float(edge.mean()) == pytest.approx(40, abs=6)
    assert float(og.mean_map(velocity)["vx"][:, SHAPE[1] // 2].mean()) < 25
    assert rmse(og.mean_map(make_pairs(5 * speed, noise=2.0, days=(1, 70))), 5 * speed) < 5


@pytest.mark.slow
def test_a_value_from_neighbours_alone_is_marked_and_a_gap_stays():
    velocity = make_pairs(100.0, stuck=True)
    is_short = velocity["date_dt"].values < 100
    for name in ("vx", "vy"):
        velocity[name].values[is_short, 10, 10] = velocity[name].values[:, 5, 5] = np.nan
    mean = og.mean_map(velocity)
    assert (int(mean["flag"][10, 10]), int(mean["count"][10, 10])) == (flags.INTERPOLATED, 0)
    assert float(mean["vx"][10, 10]) == pytest.approx(100, abs=10)
    assert int(mean["flag"][5, 5]) == flags.TOO_FEW_PAIRS
    assert np.count_nonzero(mean["flag"]) == 2
    assert int(mean["v"].isnull().sum()) == 1
    borrowed, gap = (og.why(mean, float(mean["x"][k]), float(mean["y"][k])) for k in (10, 5))
    assert "from its neighbours alone" in borrowed
    assert gap == "No mean velocity: too few pairs."


@pytest.mark.slow
def test_random_matches_give_no_value():
    velocity, rng = make_pairs(300.0, days=(1, 70)), np.random.default_rng(1)
    for name in ("vx", "vy"):
        chance = rng.uniform(-150, 150, velocity[name].shape) * 365 / velocity["date_dt"].values[:, None, None]
        velocity[name].values[:, EAST] = chance[:, EAST]
    mean = og.mean_map(velocity)
    # In about one cell of a hundred, the vectors agree by chance: 3 to 7 of these 360, with other seeds.
    assert (mean["flag"].values[EAST] == flags.RANDOM_MATCHES).mean() > 0.975
    assert rmse(mean.where(~EAST), 300) < 5


@pytest.mark.slow
def test_filled_vectors_are_not_measured():
    velocity = make_pairs(50.0)
    velocity["flag"].values[:, EAST] = flags.INTERPOLATED
    assert np.array_equal(og.mean_map(velocity)["v"].isnull(), EAST)


@pytest.mark.slow
def test_one_precise_pair_keeps_its_vectors_and_errors():
    speed = 200 + 30.0 * np.indices(SHAPE)[1]
    pair = make_pairs(speed, noise=0.1).isel(mid_date=[0])
    mean = og.mean_map(pair)
    np.testing.assert_allclose(mean["vx"], pair["vx"][0], atol=0.5 * float(pair["vx_error"][0]))
    np.testing.assert_allclose(mean["vx_error"], pair["vx_error_px"][0], rtol=0.1)


def test_one_cell_has_a_mean():
    mean = og.mean_map(make_pairs(100.0, stuck=True).isel(y=[3], x=[4]))
    assert float(mean["vx"].item()) == pytest.approx(100, abs=10)


@pytest.mark.slow
def test_chunks_and_the_order_of_pairs_change_no_bit(monkeypatch):
    velocity = make_pairs(np.where(EAST, 60.0, 5.0), local=1.0, offset=3.0, stuck=EAST, corrected=False)
    whole = og.mean_map(velocity)
    assert whole["vx"].notnull().all()
    monkeypatch.setattr(_mean_map, "_MAX_LOADED_VECTORS", 0)
    monkeypatch.setattr(_mean_map, "_MAX_STRIP_CELLS", 0)
    monkeypatch.setattr("ogive.core._chunks.MAX_BATCH_BYTES", 50_000)
    shuffled = velocity.isel(mid_date=np.random.default_rng(0).permutation(velocity.sizes["mid_date"]))
    xr.testing.assert_identical(og.mean_map(shuffled.chunk(mid_date=20, y=13, x=7)), whole)


@pytest.mark.slow
def test_a_value_depends_on_a_fixed_reach():
    velocity, inner = make_pairs(30.0, noise=5.0, stuck=EAST), {"x": slice(REACH_CELLS, None)}
    part = og.mean_map(velocity.isel(x=slice(7, None)))
    assert part["vx"].isel(inner).equals(og.mean_map(velocity)["vx"].isel(x=slice(7 + REACH_CELLS, None)))


@pytest.mark.long
def test_means_over_areas_count_the_shared_neighbours():
    box = shapely.box(500_800, 5_098_800, 501_280, 5_099_280)
    rows = []
    for seed in range(25):
        mean = og.mean_map(make_pairs(30.0, noise=6.0, days=(1, 70), seed=seed))
        area = og.areas.mean(mean, box, crs=32632)
        rows.append([area["vx"].item() - 30, area["vx_error"].item(), float(mean["vx_error"].median())])
    misses, errors, of_cells = np.array(rows).T
    assert np.sqrt(np.mean(misses**2)) < errors.mean() < of_cells.mean()


@pytest.mark.slow
def test_slow_ice_whose_long_pairs_nearly_all_stick_keeps_the_truth_in_its_interval():
    velocity = make_pairs(5.0, noise=0.3, stuck=True)
    velocity = velocity.assign({name: 10 * velocity[name] for name in ("vx_error_px", "vy_error_px")})
    short = velocity["date_dt"] < 100
    velocity = velocity.assign({n: velocity[n].where(~short, velocity[n] / 10) for n in ("vx_error_px", "vy_error_px")})
    assert inside(og.mean_map(velocity), 5) > 0.9


@pytest.mark.long
def test_long_pairs_that_read_a_tenth_of_jakobshavn_are_left_out(data):
    velocity = og.open_velocity(next((data / "timeseries").glob("itslive_v2_point_jakobshavn*.csv"))).load()
    is_landsat = np.array([name in "78" for name in velocity["satellite_img1"].values])
    velocity = velocity.isel(mid_date=is_landsat & (velocity["acquisition_date_img1"].dt.year > 2016).values)
    is_short = velocity["date_dt"].values < 100
    assert is_short.mean() < 0.3
    every, short = (og.mean_map(pairs)["v"].item() for pairs in (velocity, velocity.isel(mid_date=is_short)))
    assert every == pytest.approx(short, rel=0.03)
    assert short > 6000


@pytest.mark.long
def test_thousands_of_stuck_pairs_do_not_add_up_to_a_precise_zero(data):
    """Real pairs of still ground in Tibet; a flow of 12 m/yr is added to the short ones and a tenth of the long."""
    cube = og.open_velocity(data / "cubes/itslive_v2_single_glacier_se_tibet.zarr")[
        ["vx", "vy", "vx_error", "vy_error"]
    ]
    is_recent = cube["acquisition_date_img1"].values > np.datetime64("2021-01-01")
    velocity = cube.isel(y=slice(0, 2), x=slice(35, 37), mid_date=is_recent).load()
    days = velocity["date_dt"].values
    has_moved = np.random.default_rng(0).random(days.size) >= np.interp(days, [60, 250], [0, 0.9])
    still = og.mean_map(velocity)
    mean = og.mean_map(velocity.assign(vx=velocity["vx"].copy(data=velocity["vx"] + 12 * has_moved[:, None, None])))
    assert int(mean["stuck_count"].min()) > 1000
    assert abs(mean["vx"] - still["vx"] - 12).max() < 2


def make_changing(speed_on, pattern, *, offset, seed=0):
    """Pairs of two years without rock; on each day, the ice flows east at `pattern` times `speed_on(day)`."""
    rng = np.random.default_rng(seed)
    days = np.sort(rng.choice(730, 36, replace=False))
    position = np.cumsum([pattern * speed_on(day) for day in range(730)], axis=0)[days] / 365
    images = position + offset * (rng.normal(size=(days.size, 2)) @ [1, 1j])[:, None, None]
    first, second = np.nonzero((days - days[:, None] >= 10) & (days - days[:, None] <= 200))
    years = (days[second] - days[first]) / 365
    moved = images[second] - images[first] + rng.normal(size=(first.size, *pattern.shape, 2)) @ [1, 1j]
    values = {}
    for name, component in {"vx": moved.real, "vy": moved.imag}.items():
        values[name] = component / years[:, None, None]
        values[f"{name}_registration_error"] = 2**0.5 * offset / years
        values[f"{name}_error"] = np.hypot(1, 2**0.5 * offset) / years
    box = GeoBox(pattern.shape, Affine(80, 0, 500_000, 0, -80, 5_100_000), "EPSG:32632")
    dates = np.datetime64("2019-01-01", "ns") + days.astype("m8[D]")
    values = {name: array.astype(np.float32) for name, array in values.items()}
    return velocity_of(box, dates[first], dates[second], values, {"date_dt": 365 * years})


def read_months(velocity, **cells):
    series = og.invert(velocity.isel(cells), mean=og.mean_map(velocity), every="MS", partial=False)
    return series, (series["time"] - np.datetime64("2019-01-01")) / np.timedelta64(1, "D")


@pytest.mark.slow
def test_a_season_without_rock_is_not_taken_for_offsets():
    def speed_on(day):
        return 100 + 40 * np.cos(2 * np.pi * (day - 200) / 365)

    series, days = read_months(make_changing(speed_on, np.tile(np.linspace(0.4, 1, 10), (10, 1)), offset=3.0), x=[9])
    miss = series["vx"] - speed_on(days)
    assert float(np.sqrt((miss**2).mean())) < 9
    assert (abs(miss) < 1.96 * series["vx_error"]).sum() > 0.9 * miss.count() > 150


@pytest.mark.slow
def test_quiet_ice_beside_a_surge_gets_no_false_offsets():
    is_surging = np.indices((10, 10))[1] >= 5
    velocity = make_changing(lambda day: 30 + 370 * is_surging * (day > 330), np.ones((10, 10)), offset=3.0)
    series = read_months(velocity, x=[0])[0]
    assert rmse(series, 30) < 4
    assert (abs(series["vx"] - 30) < 1.96 * series["vx_error"]).sum() > 0.9 * series["vx"].count() > 150


@pytest.mark.slow
def test_the_sample_is_fitted_until_the_offsets_have_settled(monkeypatch):
    velocity = make_pairs(80.0, offset=5.0, corrected=False)
    fits = []
    fit_alone = shared.fit_alone
    monkeypatch.setattr(shared, "fit_alone", lambda *given: fits.append(1) or fit_alone(*given))
    settled = og.mean_map(velocity)
    n_fits = len(fits)
    monkeypatch.setattr(shared, "_SETTLED_PX", 0.0)
    full = og.mean_map(velocity)
    assert n_fits <= 3 < len(fits) - n_fits
    assert (abs(settled["vx"] - full["vx"]) < 0.01 * full["vx_error"]).all()


def understate_offsets(velocity, factor):
    """State registration errors that are too small by a factor."""
    for name in ("vx", "vy"):
        true = velocity[f"{name}_registration_error"]
        totals = {total: velocity[total] ** 2 - true**2 for total in (f"{name}_error", f"{name}_error_px")}
        velocity = velocity.assign({total: np.sqrt(rest + (true / factor) ** 2) for total, rest in totals.items()})
        velocity[true.name] = true / factor
    return velocity


@pytest.mark.long
def test_offsets_larger_than_stated_are_found_in_full_and_widen_the_common_error():
    """Short pairs of three summers, as on a glacier whose long pairs fail. Each draw of the offsets is one sample."""
    scores = []
    for seed in range(8):
        velocity = make_pairs(np.where(EAST, 60.0, 5.0), offset=6.0, days=(1, 70), seed=seed, corrected=False)
        velocity = velocity.isel(y=slice(6))
        mean, honest = og.mean_map(understate_offsets(velocity, 4)), og.mean_map(velocity)
        assert float(abs(mean["vx"] - honest["vx"]).median()) < 3
        scores.append(float(((mean["vx"] - np.where(EAST, 60.0, 5.0)[:6]) / mean["vx_error"]).median()))
    # Eight right scores exceed this bound once in 500 draws. With the stated offsets they would be four times as large.
    assert np.sqrt(np.mean(np.square(scores))) < 1.75


@pytest.mark.slow
def test_a_shift_of_single_pairs_is_no_offset_of_an_image_and_stays_in_the_error():
    velocity = make_pairs(30.0, noise=0.3, offset=1.0, days=(1, 70), corrected=False).isel(y=slice(6))
    shifts = np.random.default_rng(0).normal(0, 3, velocity.sizes["mid_date"]) * 365 / velocity["date_dt"]
    plain, shifted = (og.mean_map(pairs) for pairs in (velocity, velocity.assign(vx=velocity["vx"] + shifts)))
    remaining = [np.median(json.loads(mean.attrs["image_offsets"])["images"], axis=0)[3] for mean in (plain, shifted)]
    assert remaining[1] > 3 * remaining[0]


@pytest.mark.slow
def test_a_moving_shadow_in_noisy_short_pairs_does_not_make_still_long_ones_stuck():
    """The short pairs of a patch all read 25 m/yr, which their errors explain."""
    velocity = make_pairs(0.0, noise=0.5)
    is_short = velocity["date_dt"].values < 100
    velocity["vx"].values[is_short] += 25 * EAST
    for name in ("vx_error_px", "vy_error_px"):
        velocity[name].values[is_short] *= 30
    mean = og.mean_map(velocity)
    assert float(mean["v"].max()) < 2
    assert not mean["stuck_count"].any()


@pytest.mark.slow
def test_fast_ice_keeps_its_speed_in_noisy_pairs():
    speed = 600 * np.exp(-(((np.indices(SHAPE)[1] - 15) / 5) ** 2))
    mean = og.mean_map(make_pairs(speed, noise=10.0, stuck=True))
    assert float(mean["vx"][:, 15].mean()) == pytest.approx(600, rel=0.05)
    is_fast = speed[0] > 200
    assert inside(mean.isel(x=is_fast), speed[:, is_fast]) > 0.9
    # On the slow flanks the short pairs are too noisy to overrule the stuck ones.
    is_flank = (speed[0] > 10) & (speed[0] < 50)
    assert float((mean["quality"][:, is_flank] & Remark.MAYBE_STUCK > 0).mean()) > 0.9


@pytest.mark.slow
def test_years_that_contradict_each_other_on_slow_ice_widen_the_errors_of_map_and_series():
    """On the eastern half, the pairs of the second winter read a fifth of the motion. The stated errors hide it."""
    velocity = make_pairs(18.0, noise=2.0).isel(y=slice(8))
    velocity = velocity.assign({name: 3 * velocity[name] for name in ("vx_error_px", "vy_error_px")})
    is_stuck = (velocity["date_dt"] > 200) & (velocity["acquisition_date_img1"].dt.year == 2017)
    velocity["vx"].values[is_stuck.values] -= 14.4 * EAST[:8]
    velocity = velocity.isel(mid_date=slice(None, None, 3))
    mean = og.mean_map(velocity)
    west, east = mean.isel(x=slice(10)), mean.isel(x=slice(20, None))
    assert float(west["vx_stuck_error"].median()) < 2
    assert float(east["vx_stuck_error"].median()) > 5 > 2 * float(east["vy_stuck_error"].median())
    assert inside(east, 18) > 0.9
    column = velocity.isel(x=[25])
    series = og.invert(column, mean=mean).sel(time=slice("2017-10", "2018-06"))
    unwarned = og.invert(column, mean=mean.drop_vars("vx_stuck_error")).sel(time=series["time"])
    assert series["vx"].equals(unwarned["vx"])
    assert (series["v_error"] > unwarned["v_error"]).sum() == series["v"].count() > 50
    assert (abs(series["v"] - 18) < 1.96 * series["v_error"]).sum() > 0.9 * series["v"].count()


@pytest.mark.slow
def test_very_precise_pairs_of_a_changing_glacier_have_offsets():
    """A thousand times smaller errors, as from a drone, in cells of which some have one pair alone."""
    velocity = make_changing(lambda day: 50 + 100 * (day > 400), np.tile([0.2, 0.5, 1.0], (3, 1)), offset=3.0)
    velocity = velocity.assign({name: velocity[name] / 1000 for name in velocity if name.startswith(("vx", "vy"))})
    velocity["vx"].values[1:, 0] = np.nan
    assert float(og.mean_map(velocity)["vx"][2, 2]) == pytest.approx(0.095, rel=0.1)

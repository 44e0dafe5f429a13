"""The adaptive estimator: against synthetic truth, and for the traps of the field."""

import numpy as np
import pandas as pd
import pytest
import xarray as xr

from ogive.invert import AdaptiveOptions
from ogive.invert._observations import Observations
from ogive.invert.adaptive import adaptive
from ogive.testing.velocity_cubes import velocity_cube
from support import long
from support.series import invert_by_cell
from support.synthetic.fronts import Front

WIDEST = 2.5
"""The cubes have neither shading nor short events, and the errors allow for both. `test_model.py` has a world that has
them, and `test_real_pairs.py` has real noise: there the errors must be of the right size."""


def score(series, truth, first):
    """RMSE of the vectors, coverage of the 95 % interval, and stated over true error; from 20 days after the start."""
    bounds = series["time_bnds"].values
    late = bounds[:, 0] >= first + np.timedelta64(20, "D")
    vx, vy = truth.velocity(bounds[:, 0], bounds[:, 1])
    dx, dy = (series["vx"].values - vx)[late], (series["vy"].values - vy)[late]
    sigma = series["vx_error"].values[late]
    good = np.isfinite(dx)
    assert good.mean() > 0.99
    inside = np.abs(np.stack([dx, dy])[:, good]) < 1.96 * sigma[good]
    rmse = float(np.sqrt(np.mean(dx[good] ** 2 + dy[good] ** 2)))
    return rmse, float(inside.mean()), float(np.sqrt(2) * np.mean(sigma[good])) / rmse


def network(rng, pairs=150, length=600.0, pixels=1, short=False):
    """Dates of a random network of pairs."""
    t1 = rng.uniform(0, length - 40, pairs)
    dt = rng.uniform(5, 16 if short else 200, pairs)
    t2 = np.minimum(t1 + dt, length)
    t1[0], t2[1] = 0.0, length
    t2[0], t1[1] = 12.0, length - 12.0
    return t1, t2


def edges_of(start, stop, step):
    e = np.arange(start, stop + 1e-9, step)
    return np.stack([e[:-1], e[1:]], 1)


def observe(t1, t2, displacement, error=5.0, noise=None):
    """Observations of one pixel from a displacement function of t -> (x, y)."""
    d = np.stack([np.stack(displacement(t2)) - np.stack(displacement(t1))])[0] * 365 / (t2 - t1)
    d = d if noise is None else d + noise
    e = np.full((len(t1), 1), error)
    return Observations(t1, t2, d[0][:, None].copy(), d[1][:, None].copy(), e, e)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "rmse", "low"),
    [("100", 11.0, 0.93), *long(("slow", 2.1, 0.93), ("surge", 7.5, 0.93), ("out25", 4.5, 0.93))],
)
def test_accuracy_and_coverage_on_synthetic_truth(name, rmse, low):
    cube, truth = velocity_cube(name)
    first = cube["acquisition_date_img1"].values.min()
    series = invert_by_cell(cube)
    found, coverage, width = score(series, truth, first)
    assert 0.3 * rmse < found <= rmse
    assert coverage >= low
    assert width < WIDEST
    # 14 - 25 % outliers on purpose: most must have lost all weight
    assert 0.05 < float((series["n_rejected"] / series["n_pairs"]).mean()) < 0.35
    assert 0.7 < float(series["residual"].median()) < 1.4


@pytest.mark.slow
@pytest.mark.parametrize(("every", "length"), [("5D", "30D"), ("3D", "7D"), ("50D", "365D")])
def test_errors_do_not_depend_on_other_windows(every, length):
    cube, _ = velocity_cube("500", shared=0.5)
    cube = cube.isel(y=[4], x=[7])
    together = invert_by_cell(cube, every=every, length=length)
    for w in (1, together.sizes["time"] // 2, together.sizes["time"] - 2):
        alone = invert_by_cell(cube, every=together["time_bnds"].values[w : w + 1])
        assert float(alone["shared"][0, 0]) > 0.2
        for name in ("vx", "vx_error"):
            assert np.isfinite(alone[name][0, 0, 0])
            np.testing.assert_allclose(alone[name][0, 0, 0], together[name][w, 0, 0], rtol=1e-5)


@pytest.mark.slow
def test_robust_to_a_quarter_of_outliers():
    cube, _ = velocity_cube("out25")
    cube = cube.isel(y=[3], x=[3])
    spoilt = invert_by_cell(cube)
    clean = invert_by_cell(cube.assign(vx=cube["vx"].where(~cube["outlier"]), vy=cube["vy"].where(~cube["outlier"])))
    good = np.isfinite(spoilt["vx"].values)
    assert good.sum() > 30
    difference = np.abs(spoilt["vx"] - clean["vx"]).values[good]
    assert np.median(difference / clean["vx_error"].values[good]) < 1.0
    assert float(np.abs(cube["vx"] - cube["vx"].median()).where(cube["outlier"]).median()) > 20 * np.median(difference)


def test_consistent_network_of_a_season_on_knots_is_recovered():
    rng = np.random.default_rng(2)
    t1 = np.concatenate([np.arange(0, 590, 10.0), rng.integers(0, 55, 200) * 10.0])
    t2 = np.concatenate([t1[:59] + 10, t1[59:] + rng.integers(1, 5, 200) * 10.0])
    knots = np.arange(0, 601, 10.0)
    position = np.concatenate([[0], np.cumsum(10 * (0.5 + 0.2 * np.sin(2 * np.pi * knots[:-1] / 365)))])

    def displacement(t):
        return np.interp(t, knots, position), -2 * np.interp(t, knots, position)

    edges = edges_of(0, 590, 10)
    series = adaptive(observe(t1, t2, displacement), edges, AdaptiveOptions(min_count=0.5))
    truth = (np.interp(edges[:, 1], knots, position) - np.interp(edges[:, 0], knots, position)) * 36.5
    assert np.ptp(truth) > 100
    np.testing.assert_allclose(series["vx"][:, 0], truth, atol=0.01)
    np.testing.assert_allclose(series["vy"][:, 0], -2 * truth, atol=0.02)


@pytest.mark.slow
def test_errors_per_pixel_weight_pixels():
    cube, _ = velocity_cube("100")
    cube = cube.isel(y=slice(0, 2), x=slice(0, 2))
    spread = xr.ones_like(cube["vx"])
    same = invert_by_cell(cube.assign(vx_error=cube["vx_error"] * spread, vy_error=cube["vy_error"] * spread))
    reference = invert_by_cell(cube)
    assert np.isfinite(reference["vx"].values).mean() > 0.9
    np.testing.assert_array_equal(same["vx"].values, reference["vx"].values)
    doubled = spread.copy()
    doubled[:, 0, 0] = 2.0
    other = invert_by_cell(cube.assign(vx_error=cube["vx_error"] * doubled, vy_error=cube["vy_error"] * doubled))
    np.testing.assert_array_equal(other["vx"].values[:, 1, 1], reference["vx"].values[:, 1, 1])
    np.testing.assert_allclose(other["residual"][0, 0], reference["residual"][0, 0] / 2, rtol=0.3)  # few pairs: a prior


def test_inflated_errors_do_not_erase_a_surge():
    """With an error floor of 10 m the early passes must not over-smooth."""
    cube, truth = velocity_cube("surge")
    cube = cube.isel(y=slice(None, None, 3), x=slice(None, None, 3))
    floor = 10.0 * 365 / cube["date_dt"]
    wide = cube.assign(vx_error=np.hypot(cube["vx_error"], floor), vy_error=np.hypot(cube["vy_error"], floor))
    series = invert_by_cell(wide)
    bounds = series["time_bnds"].values
    vx, vy = (v[:, ::3, ::3] for v in truth.velocity(bounds[:, 0], bounds[:, 1]))
    rmse = np.sqrt(np.nanmean((series["vx"].values - vx) ** 2 + (series["vy"].values - vy) ** 2))
    assert np.isfinite(series["vx"].values).mean() > 0.95
    assert rmse < 20


@pytest.mark.slow
@pytest.mark.parametrize(("name", "shared"), [("500", 0.9), *long(("8000", 0.5))])
def test_sigma_knows_errors_shared_by_images(name, shared):
    cube, truth = velocity_cube(name, shared=shared)
    first = cube["acquisition_date_img1"].values.min()
    step = 2 if name == "8000" else 4
    series = invert_by_cell(cube.isel(y=slice(None, None, step), x=slice(None, None, step)))
    bounds = series["time_bnds"].values
    late = bounds[:, 0] >= first + np.timedelta64(20, "D")
    error = np.stack([series["vx"].values, series["vy"].values])
    error -= np.stack([v[:, ::step, ::step] for v in truth.velocity(bounds[:, 0], bounds[:, 1])])
    inside = np.abs(error[:, late]) < 1.96 * series["vx_error"].values[late]
    assert inside.mean() >= 0.93
    assert np.mean(series["vx_error"].values[late] ** 2) < WIDEST**2 * np.mean(error[:, late] ** 2)
    assert 0.5 * shared < float(series["shared"].median()) < 1.2 * shared


@pytest.mark.long
def test_no_shared_errors_are_seen_where_there_are_none():
    cube, _ = velocity_cube("2000")
    assert float(invert_by_cell(cube.isel(y=slice(0, 4), x=slice(0, 4)))["shared"].max()) < 0.1


@pytest.mark.slow
@pytest.mark.parametrize(("name", "rms", "phase"), [("100", 5, 6), *long(("slow", 0.55, 8))])
def test_season_of_the_joint_model(name, rms, phase):
    """Against the annual harmonic of the true speed. On slow ice a plain fit to the pairs has an RMS of 0.3 m/yr."""
    cube, truth = velocity_cube(name)
    series = invert_by_cell(cube)
    days = np.arange(*(f(cube[f"acquisition_date_img{k}"].values.astype("M8[D]")) for k, f in ((1, min), (2, max))))
    v = np.hypot(*truth.velocity(days.astype("M8[s]"), (days + 1).astype("M8[s]"))).reshape(len(days), -1)
    t = days.astype(float) + 0.5
    w = 2 * np.pi / 365.25
    rows = np.stack([np.cos(w * t), np.sin(w * t), np.ones(len(t)), t - t.mean()], 1)
    a, b = np.linalg.lstsq(rows, v, rcond=None)[0][:2].reshape(2, *series["v_amp"].shape)
    error = series["v_amp"].values - np.hypot(a, b)
    assert np.sqrt(np.mean(error**2)) < rms
    assert np.mean(np.abs(error) < 1.96 * series["v_amp_error"].values) > 0.8
    late = (series["v_phase"].values - np.arctan2(b, a) / w + 182.6) % 365.25 - 182.6
    has_day = np.isfinite(late)
    np.testing.assert_array_equal(has_day, series["v_amp"] > 2.45 * series["v_amp_error"])
    assert has_day.mean() > 0.3
    assert np.sqrt(np.mean(late[has_day] ** 2)) < phase
    assert (np.abs(late) < 1.96 * series["v_phase_error"].values)[has_day].mean() > 0.85


@pytest.mark.slow
def test_a_surge_does_not_pass_for_a_season():
    surge, truth = velocity_cube("surge")
    series = invert_by_cell(surge.isel(y=slice(0, 4), x=slice(0, 4)), options=AdaptiveOptions(surge=2.0))
    # The sinusoid and the annual harmonic of the pulses.
    amplitude = abs(0.25 * np.exp(2j * np.pi * (truth.phase + 0.25)) + 0.1294 * np.exp(2j * np.pi * 0.42)) * truth.speed
    assert (abs(series["v_amp"] - amplitude[:4, :4]) < 2.5 * series["v_amp_error"]).all()
    assert (series["v_amp_error"] < 0.3 * amplitude[:4, :4]).all()


@pytest.mark.slow
def test_no_season_of_a_surge_or_of_little_data():
    surge = invert_by_cell(Front(speed=50.0, jump=5000.0, jump_day=700.0).pairs(cells=4))
    short, _ = velocity_cube("500")
    early = (short["acquisition_date_img2"] < np.datetime64("2018-03-01")).values
    short = invert_by_cell(short.isel(mid_date=early, y=[2], x=[2]))
    for series in (surge, short):
        assert np.isfinite(series["vx"]).any()
        assert np.isnan(series["v_amp"]).all()
        assert np.isnan(series["vy_phase"]).all()
        assert np.isnan(series["v_amp_error"]).all()


def test_displacement_is_the_sum_of_the_windows():
    cube, _ = velocity_cube("500")
    series = invert_by_cell(cube.isel(y=[2], x=[2]), start="2017-01-14", every="30D")
    days = (series["time_bnds"][:, 1] - series["time_bnds"][:, 0]).values / np.timedelta64(1, "D")
    assert not series["flag"].any()
    for c in "xy":
        np.testing.assert_allclose(
            series[f"d{c}"][:, 0, 0], np.cumsum(series[f"v{c}"].values[:, 0, 0] * days / 365), rtol=1e-4
        )
    before = invert_by_cell(cube.isel(y=[2], x=[2]), start="2016-12-01", every="30D")
    assert np.isfinite(before["vx"]).any()
    assert np.isnan(before["dx"]).all()  # the reference lies before the data


@pytest.mark.slow
def test_sources_are_brought_to_their_own_scatter():
    cube, _ = velocity_cube("500")
    cube = cube.isel(y=[5], x=[5])
    source = np.where(np.arange(cube.sizes["mid_date"]) % 2, "a", "b")
    right = invert_by_cell(cube)
    wrong = cube.assign(vx_error=cube["vx_error"] * np.where(source == "a", 4, 1).astype("f4"))
    wrong = wrong.assign(vy_error=cube["vy_error"] * np.where(source == "a", 4, 1).astype("f4"))
    known = invert_by_cell(wrong.assign_coords(source=("mid_date", source)))
    unknown = invert_by_cell(wrong)

    def difference(series):
        return float(np.sqrt(((series["vx"] - right["vx"]) ** 2).mean()))

    assert difference(known) < 0.35 * difference(unknown)


def test_real_held_out_pairs_at_columbia_glacier(data):
    """A fifth of the pairs predicted from the others: median difference, short baselines only on both sides."""
    table = pd.read_csv(data / "timeseries/itslive_v2_point_columbia_61.1804_-146.9751.csv")
    middle = pd.to_datetime(table["mid_date"])
    table = table[((middle >= "2013-01-01") & (table["date_dt [days]"] >= 3)).to_numpy()]
    dt = table["date_dt [days]"].to_numpy(float)
    day = (pd.to_datetime(table["mid_date"]).to_numpy() - np.datetime64("1970-01-01")) / np.timedelta64(1, "D")
    t1 = np.floor(day - dt / 2)
    t2 = t1 + dt
    vx, vy, ex, ey = (table[f"{c} [m/yr]"].to_numpy(float)[:, None] for c in ("vx", "vy", "vx_error", "vy_error"))
    training = np.random.default_rng(0).random(len(dt)) < 0.8
    held_out = ~training & (dt <= 128) & (t1 >= np.quantile(t1, 0.02)) & (t2 <= np.quantile(t1, 0.96))
    use = training & (dt <= 180)
    observations = Observations(t1[use], t2[use], vx[use], vy[use], ex[use], ey[use])
    series = adaptive(observations, np.stack([t1, t2], 1)[held_out], AdaptiveOptions())
    difference = np.hypot(series["vx"] - vx[held_out], series["vy"] - vy[held_out])
    speed = np.hypot(vx, vy)[held_out]
    assert held_out.sum() > 300
    assert np.isfinite(difference).mean() > 0.97
    assert np.nanmedian(difference) < 91.6  # what the best tuned regularised inversion reached on nearly the same pairs
    assert np.median(speed) > 1000

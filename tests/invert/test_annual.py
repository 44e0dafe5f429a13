"""Annual means, trend and season: against exact truth, and against dense implementations from the equations."""

from functools import cache
from itertools import pairwise

import numpy as np
import pytest
import xarray as xr
from scipy.ndimage import median_filter

from ogive import flags
from ogive.errors import ParameterError
from ogive.invert._observations import Observations
from ogive.invert.annual import VARIABLES, AnnualOptions, decimal_year, default_screening
from ogive.invert.annual import annual as estimate
from ogive.testing.velocity_cubes import velocity_cube
from support import long
from support.series import invert_by_cell

ITSLIVE = AnnualOptions(robust=False)
cubes = cache(velocity_cube)


def annual(observations, edges, options):
    """With the screening that belongs to the options."""
    return estimate(observations, edges, options, default_screening(options))


def day(date):
    return float(np.datetime64(date, "D").astype(int))


def calendar(first, last):
    return np.array([[day(f"{y}-01-01"), day(f"{y + 1}-01-01")] for y in range(first, last + 1)])


def network(rng, pairs, start="2016-11-20", stop="2020-03-05", shortest=8.0):
    t1 = rng.uniform(day(start), day(stop) - 2 * shortest, pairs)
    t2 = np.minimum(t1 + rng.uniform(shortest, 380, pairs), day(stop))
    t1[0], t2[1] = day(start), day(stop)
    return t1, t2


def season(t):
    """Displacement [m] of a velocity that is a sinusoid [meter/year] about a mean, at decimal years."""
    return 120 * t - 30 * np.cos(2 * np.pi * t) / (2 * np.pi)


def whole_years(name, **options):
    """Series over the whole years of a cube, the true means and the annual harmonic of the true speed over its span."""
    cube, truth = cubes(name)
    t1, t2 = cube["acquisition_date_img1"].values, cube["acquisition_date_img2"].values
    days = np.arange(t1.min().astype("M8[D]"), t2.max().astype("M8[D]")).astype("M8[ns]")
    speed = np.hypot(*truth.velocity(days, days + np.timedelta64(1, "D")))
    t = decimal_year((days - np.datetime64("1970-01-01", "ns")) / np.timedelta64(1, "D") + 0.5)
    model = np.stack([np.sin(2 * np.pi * t), np.cos(2 * np.pi * t), np.ones_like(t), t - t.mean()], 1)
    amplitude = np.hypot(*np.linalg.lstsq(model, speed.reshape(len(t), -1))[0][:2]).reshape(speed.shape[1:])
    series = invert_by_cell(cube, method="annual", partial=False, options=AnnualOptions(**options))
    bounds = series["time_bnds"].values
    return series, truth.velocity(bounds[:, 0], bounds[:, 1]), amplitude


def misfit(series, truth):
    dx, dy = series["vx"].values - truth[0], series["vy"].values - truth[1]
    speed = np.hypot(*truth)
    bias = float((series["v"].values - speed).mean() / speed.mean())
    inside = np.abs(np.stack([dx, dy])) < 1.96 * series["vx_error"].values
    # per component, as the figures of the field are given
    return float(np.sqrt(np.mean(dx**2 + dy**2) / 2)), bias, float(inside.mean())


@pytest.mark.slow
@pytest.mark.parametrize("name", ["slow", *long("surge", "out25")])
def test_better_than_the_composite_and_calibrated(name):
    series, truth, amplitude = whole_years(name)
    other, _, _ = whole_years(name, robust=False)
    rmse, bias, coverage = misfit(series, truth)
    rmse_other, bias_other, _ = misfit(other, truth)
    assert abs(bias) < 0.01
    assert rmse < (0.5 if name in ("slow", "noseas") else 0.1 * rmse_other)
    assert name in ("surge", "noseas") or bias_other < -0.02
    assert 0.85 <= coverage <= 1.0
    if name == "surge":  # the harmonic of its speed is mostly the surge, which the fit keeps out of the season
        return
    error, error_other = (np.sqrt(np.mean((s["v_amp"].values - amplitude) ** 2)) for s in (series, other))
    assert error < 0.7 * error_other
    inside = np.abs(series["v_amp"].values - amplitude) < 1.96 * series["v_amp_error"].values
    assert inside.mean() > 0.85


@pytest.mark.slow
def test_the_trend_has_an_honest_error():
    series, truth = whole_years("slow")[0], cubes("slow")[1]
    speeds = np.hypot(*truth.velocity(*series["time_bnds"].values.T)).reshape(series.sizes["time"], -1)
    miss = series["dv_dt"].values.ravel() - np.polyfit(np.arange(len(speeds)), speeds, 1)[0]
    errors = series["dv_dt_error"].values.ravel()
    assert np.mean(np.abs(miss) < 1.96 * errors) > 0.9
    assert np.mean(errors**2) < 4 * np.mean(miss**2)


@pytest.mark.long
def test_phase_trend_and_velocity_at_the_intercept():
    series, _, _ = whole_years("2000", intercept="2019-07-02")
    _, truth = cubes("2000")
    trend = -0.02 * truth.speed * 365 / 365.25
    difference = (series["dv_dt"].values - trend) / truth.speed
    assert np.abs(difference).max() < 0.01
    middle = np.array(["2019-01-01"], "M8[ns]"), np.array(["2020-01-01"], "M8[ns]")
    vx, vy = truth.velocity(*middle)
    assert np.abs(series["v0"].values / np.hypot(vx, vy)[0] - 1).max() < 0.01
    np.testing.assert_allclose(series["v0"], np.hypot(series["vx0"], series["vy0"]), rtol=1e-5)
    # sinusoid 1/4 of the mean speed, largest at 0.55 + 0.05 g; pulses at 0.42 whose annual harmonic is 0.129
    phase = 2 * np.pi * (truth.phase + 0.25)
    total = 0.25 * np.exp(1j * phase) + 0.1294 * np.exp(2j * np.pi * 0.42)
    # the truth counts years of 365.25 days from 2017-01-01: up to a day from the calendar
    np.testing.assert_allclose(series["v_phase"], 365.25 * np.angle(total) / (2 * np.pi) % 365.25, atol=2.5)


def test_consistent_network_is_exact():
    rng = np.random.default_rng(3)
    t1, t2 = network(rng, 300)
    y1, y2 = decimal_year(t1), decimal_year(t2)
    years = (t2 - t1) / 365
    v = ((season(y2) - season(y1)) / years)[:, None]
    e = np.full((300, 1), 3.0)
    out = annual(Observations(t1, t2, v, -0.5 * v, e, e), calendar(2017, 2019), AnnualOptions())
    np.testing.assert_allclose(out["vx"][:, 0], 120, rtol=1e-4)
    np.testing.assert_allclose(out["vy"][:, 0], -60, rtol=1e-4)
    to_year = 365 / 365.25
    # The prior shrinks the wave a little.
    np.testing.assert_allclose(out["vx_amp"], 30 * to_year, rtol=1e-3)
    np.testing.assert_allclose(out["vy_amp"], 15 * to_year, rtol=1e-3)
    np.testing.assert_allclose(out["v_amp"], 30 * to_year * np.sqrt(1.25), rtol=1e-3)
    np.testing.assert_allclose(out["vx_phase"], 0.25 * 365.25, atol=0.2)
    np.testing.assert_allclose(out["vy_phase"], 0.75 * 365.25, atol=0.2)
    np.testing.assert_allclose(out["dvx_dt"], 0, atol=3e-3)
    assert not out["flag"].any()


def dense_composite(o, options, years, keep=None):
    """Steps 2 to 6 of the ITS_LIVE composite for the first pixel, with dense matrices, from the equations."""
    dt, offset = o.t2 - o.t1, 5.0
    v = np.stack([o.vx[:, 0], o.vy[:, 0]]).astype(float)
    e = np.stack([o.ex[:, 0], o.ey[:, 0]]).astype(float) + offset
    valid = np.isfinite(v).all(0)
    keep = valid.copy() if keep is None else valid & keep
    y1, y2 = decimal_year(o.t1), decimal_year(o.t2)
    span, middle = y2 - y1, 0.5 * (y1 + y2)
    edges = np.array([0, 16, 32, 64, 128, 256, np.inf])
    longest = next(limit for limit in edges[1:] if (keep & (dt <= limit)).sum() >= 50 or limit == np.inf)
    v0 = np.median(v[:, keep & (dt <= longest)], axis=1)
    limits = []
    if np.hypot(*v0) > 50:
        along = v0 @ v / np.hypot(*v0)
        for g in np.unique(o.group[keep]):
            bins = [along[keep & (o.group == g) & (dt >= a) & (dt < b)] for a, b in pairwise(edges)]
            held = [b for b in bins if b.size]
            lower = [a for a, b in zip(edges[:-1], bins) if b.size]
            m = np.array([np.median(b) for b in held])
            h = np.array([0.67 * 1.4826 * np.median(np.abs(b - np.median(b))) for b in held])
            large = np.flatnonzero([b.size >= 49 for b in held])
            r = large[0] if large.size else np.flatnonzero(m + h != 0)[0]
            different = (m - h > m[r] + h[r]) | (m + h < m[r] - h[r])
            limits.append(np.min(np.array(lower)[different], initial=np.inf))
            keep = keep & ~((o.group == g) & (dt > limits[-1]))
    keep = keep & (np.hypot(*np.where(valid, v, 0)) <= 20000)
    overlap = np.clip(np.minimum(y2[:, None], years + 1) - np.maximum(y1[:, None], years), 0, None)
    turn = 2 * np.pi
    waves = np.stack([np.cos(turn * y1) - np.cos(turn * y2), np.sin(turn * y2) - np.sin(turn * y1)], 1) / turn
    in_climatology = (middle >= options.climatology[0]) & (middle < options.climatology[1] + 1)
    out = {"dt_max": max(limits, default=np.inf)}
    counts, used = [], []

    def fit(rows, c):
        has = overlap[rows].sum(0) > 0
        a = np.concatenate([waves[rows], overlap[rows][:, has]], 1)
        w = 1 / (e[c, rows] * span[rows])
        p = np.linalg.lstsq(w[:, None] * a, w * v[c, rows] * span[rows])[0]
        return p, has, w, v[c, rows] * span[rows] - a @ p

    for c, name in enumerate(("vx", "vy")):
        rows = np.flatnonzero(keep)
        rows = rows[np.argsort(middle[rows], kind="stable")]
        away = np.abs(v[c, rows] - median_filter(v[c, rows], 15))
        rows = rows[~(away > 2 * 6 * 1.4826 * np.median(away))]
        p, has, _, _ = fit(rows, c)
        mean, error = np.full(len(years), np.nan), np.full(len(years), np.nan)
        mean[has] = p[2:]
        error[has] = 1 / np.sqrt((overlap[rows][:, has] / e[c, rows, None] ** 2).sum(0))
        counts.append((overlap[rows] > 0).sum(0))
        out[name], out[name + "_error"] = mean, error
        zero = decimal_year(np.array([day(options.intercept)]))
        x = decimal_year(np.array([day(f"{y}{options.intercept[4:]}") for y in years])) - zero
        line = has & (years >= options.climatology[0]) & (years <= options.climatology[1])
        w = 1 / error[line]
        design = np.stack([np.ones(line.sum()), x[line]], 1)
        if (x[line] < 0).any() and (x[line] >= 0).any():
            start, trend = np.linalg.lstsq(w[:, None] * design, w * mean[line])[0]
        else:
            start, trend = np.average(mean[line], weights=w**2), np.nan
        out[name + "0"], out[f"d{name}_dt"] = start, trend
        out[name + "0_error"] = np.sqrt((error[line] ** 2).sum()) / (line.sum() - 1)
        rows = rows[in_climatology[rows]]
        used.append(len(rows))
        p, has, w, r = fit(rows, c)
        out[name + "_amp"] = np.hypot(p[0], p[1])
        out[name + "_phase"] = 365.25 * ((0.25 - np.arctan2(p[1], p[0]) / turn) % 1)
        spread = []
        for k in np.flatnonzero(has):
            i = overlap[rows, k] > 0
            about = r[i] - np.average(r[i], weights=w[i])
            spread.append(np.sqrt(np.average(about**2, weights=w[i])) / np.average(span[rows][i], weights=w[i]))
        out[name + "_amp_error"] = np.sqrt(np.sum(np.square(spread))) / (has.sum() - 1)
    out["v"] = np.hypot(out["vx"], out["vy"])
    out["v_error"] = np.hypot(out["vx_error"] * out["vx"], out["vy_error"] * out["vy"]) / out["v"]
    out["count"] = np.ceil((counts[0] + counts[1]) / 2)
    out["v0"] = np.hypot(out["vx0"], out["vy0"])
    ux, uy = out["vx0"] / out["v0"], out["vy0"] / out["v0"]
    out["dv_dt"] = out["dvx_dt"] * ux + out["dvy_dt"] * uy
    for name in ("0_error", "_amp_error"):
        out["v" + name] = abs(ux) * out["vx" + name] + abs(uy) * out["vy" + name]
    wave = sum(
        out[n + "_amp"] * u * np.exp(1j * turn * out[n + "_phase"] / 365.25) for n, u in (("vx", ux), ("vy", uy))
    )
    out["v_amp"], out["v_phase"] = np.abs(wave), np.angle(wave) / turn % 1 * 365.25
    out["count0"] = np.ceil(np.mean(used))
    out["outlier_percent"] = 100 * (1 - out["count0"] / (valid & in_climatology).sum())
    return out


def scattered(rng, pairs, speed, slow_from=np.inf, wild=True):
    """Two groups of satellites; one in seven pairs is wild, some are missing; beyond `slow_from` days, decorrelated."""
    t1, t2 = network(rng, pairs, shortest=33.0)
    t1[: pairs // 2] = rng.uniform(day("2017-01-01"), day("2020-01-01"), pairs // 2)
    t2[: pairs // 2] = t1[: pairs // 2] + rng.uniform(33, 60, pairs // 2)
    y1, y2 = decimal_year(t1), decimal_year(t2)
    v = speed * (season(y2) - season(y1)) / (y2 - y1) / 120
    v = np.where(t2 - t1 > slow_from, 0.1 * v, v)
    v = np.stack([0.8 * v, -0.6 * v]) + rng.normal(0, 12, (2, pairs))
    if wild:
        v[:, ::7] = rng.uniform(-3 * speed, 3 * speed, v[:, ::7].shape)
        v[:, 5] = 30000.0
    v[:, ::31] = np.nan
    e = rng.uniform(3, 15, (2, pairs, 1))
    group = (rng.random(pairs) < 0.6).astype(np.int64)
    return Observations(t1, t2, v[0][:, None], v[1][:, None], e[0], e[1], group=group, groups=("L8_L9", "S1A_S1B"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("speed", "slow_from", "intercept"),
    [
        (300.0, np.inf, "2018-07-02"),
        (300.0, 64.0, "2018-01-01"),
        (40.0, 64.0, "2018-01-01"),
        (300.0, 64.0, "2014-05-01"),
    ],
)
def test_composite_follows_the_equations(speed, slow_from, intercept):
    o = scattered(np.random.default_rng(7), 420, speed, slow_from)
    options = AnnualOptions(robust=False, climatology=(2017, 2018), intercept=intercept)
    years = np.arange(2016, 2021)
    out, dense = annual(o, calendar(2016, 2020), options), dense_composite(o, options, years)
    assert set(out) == set(VARIABLES)
    assert np.isfinite(dense["dt_max"]) == (speed > 50 and slow_from < np.inf)
    for name, expected in dense.items():
        found = out[name][..., 0]
        np.testing.assert_allclose(found, expected, rtol=1e-6, atol=1e-6, err_msg=name)
    assert np.isnan(out["dv_dt"]).all() == (intercept[:4] == "2014")
    assert (out["flag"][:, 0] & ~np.uint16(flags.INTERPOLATED) == np.where(np.isfinite(dense["v"]), 0, flags.GAP)).all()


@pytest.mark.slow
def test_composite_without_slower_satellites_and_without_sentinel_inland():
    rng = np.random.default_rng(11)
    o = scattered(rng, 700, 300.0, wild=False)
    slow = np.where(o.group == 0, 0.7, 1.0)[:, None]
    fields = {"group": o.group, "groups": ("L8_L9", "S2A_S2B")}
    judged = Observations(o.t1, o.t2, o.vx * slow, o.vy * slow, o.ex, o.ey, **fields)
    options = AnnualOptions(robust=False, climatology=(2017, 2019))
    years = np.arange(2016, 2021)
    expected = dense_composite(judged, options, years, keep=judged.group == 1)
    np.testing.assert_allclose(annual(judged, calendar(2016, 2020), options)["vx"][:, 0], expected["vx"], rtol=1e-6)
    inland = AnnualOptions(robust=False, climatology=(2017, 2019), inland=True)
    both = dense_composite(judged, options, years)
    np.testing.assert_allclose(annual(judged, calendar(2016, 2020), inland)["vx"][:, 0], both["vx"], rtol=1e-6)
    # Sentinel-2 with a season of its own making, three times as large
    y1, y2 = decimal_year(o.t1), decimal_year(o.t2)
    extra = ((np.cos(2 * np.pi * y1) - np.cos(2 * np.pi * y2)) / (2 * np.pi) / (y2 - y1))[:, None] * (o.group == 1)[
        :, None
    ]
    odd = Observations(o.t1, o.t2, o.vx + 600 * extra, o.vy - 450 * extra, o.ex, o.ey, **fields)
    without = dense_composite(odd, options, years, keep=odd.group == 0)
    out = annual(odd, calendar(2016, 2020), inland)
    assert dense_composite(odd, options, years)["v_amp"] > 2 * without["v_amp"]
    for name in ("vx", "v_amp", "count"):
        np.testing.assert_allclose(out[name][..., 0], without[name], rtol=1e-6)


@pytest.mark.slow
def test_ten_pairs_give_a_year_and_nine_give_much_the_same():
    rng = np.random.default_rng(5)
    t1, t2 = network(rng, 10, "2018-11-01", "2020-03-01")
    v, e = rng.normal(100, 2, (10, 2)), np.full((10, 1), 3.0)
    v[0, 1] = np.nan
    out = annual(Observations(t1, t2, v, v.copy(), e, e), calendar(2018, 2020), AnnualOptions())
    assert out["flag"].tolist() == [[flags.GAP] * 2, [0, 0], [flags.GAP] * 2]
    assert (abs(out["vx"][1] - 100) < 4 * out["vx_error"][1]).all()
    assert 0.8 < out["vx_error"][1, 1] / out["vx_error"][1, 0] < 1.5
    assert out["vx_error"][1, 1] < 5
    assert np.isfinite(out["vx"]).sum() == 2
    assert np.isnan(out["dv_dt"]).all()
    assert out["n_pairs"].tolist() == [10, 9]
    composite = annual(Observations(t1, t2, v, v.copy(), e, e), calendar(2018, 2020), ITSLIVE)
    assert (composite["flag"] == flags.TOO_FEW_PAIRS).all()
    asked = annual(Observations(t1, t2, v, v.copy(), e, e), calendar(2018, 2020), AnnualOptions(min_pairs=10))
    assert (asked["flag"][:, 1] == flags.TOO_FEW_PAIRS).all()
    assert np.isnan(asked["vx"][:, 1]).all()
    np.testing.assert_array_equal(asked["vx"][:, 0], out["vx"][:, 0])


@pytest.mark.slow
def test_years_beyond_the_data_or_with_few_months_are_gaps():
    cube, truth = cubes("500")
    cube = cube.isel(y=[5], x=[5])
    series = invert_by_cell(cube, method="annual", start="2016-01-01", end="2021-01-01", partial=False)
    assert series["flag"][:, 0, 0].values.tolist() == [flags.GAP, flags.GAP, 0, flags.GAP, flags.GAP]
    assert np.isfinite(series["vx"][:, 0, 0].values).tolist() == [False, False, True, False, False]
    partial = invert_by_cell(cube, method="annual", start="2016-01-01", end="2021-01-01")
    bounds = partial["time_bnds"].values[1:4]
    vx = truth.velocity(bounds[:, 0], bounds[:, 1])[0][:, 5, 5]
    assert (np.abs(partial["vx"][1:4, 0, 0] - vx) < 3 * partial["vx_error"][1:4, 0, 0]).all()
    t1, t2 = cube["acquisition_date_img1"], cube["acquisition_date_img2"]
    hole = (t2 > np.datetime64("2018-03-15")) & (t1 < np.datetime64("2018-10-15"))
    holed = cube.isel(mid_date=~hole.values)
    assert int(invert_by_cell(holed, method="annual", partial=False)["flag"][0, 0, 0]) == flags.GAP
    bridged = invert_by_cell(holed, method="annual", partial=False, options=AnnualOptions(min_months=4))
    whole = series["vx_error"][2, 0, 0]
    assert bridged["vx_error"][0, 0, 0] > 2 * whole


@pytest.mark.slow
def test_composite_gives_partial_years_and_a_pixel_does_not_depend_on_its_neighbours():
    cube, _ = cubes("500")
    cube = cube.isel(y=slice(0, 2), x=slice(0, 3))
    for options in (AnnualOptions(), ITSLIVE):
        whole = invert_by_cell(cube, method="annual", start="2017-01-01", end="2020-01-01", options=options)
        lazy = invert_by_cell(
            cube.chunk(mid_date=99, y=1, x=2), method="annual", start="2017-01-01", end="2020-01-01", options=options
        )
        xr.testing.assert_identical(whole, lazy.compute())
        assert np.isfinite(whole["v"]).all()
        assert np.isfinite(whole["v_amp"]).all()


@pytest.mark.parametrize("every", ["30D", "YE-SEP", "2YS", ["2018-01-01", "2018-12-31"]])
def test_windows_must_be_calendar_years(every):
    cube, _ = cubes("2000")
    with pytest.raises(ParameterError, match="calendar years"):
        invert_by_cell(cube.isel(y=[0], x=[0]), method="annual", every=every)

"""Screening: free where nothing has decorrelated, decisive where it has, on truth, by brute force and on real data."""

from dataclasses import replace
from itertools import pairwise

import numpy as np
import pytest
import xarray as xr
from hypothesis import given, settings
from hypothesis import strategies as st

from ogive import open_velocity
from ogive.core._velocity.error_parts import OFFSETS, add_part
from ogive.errors import ParameterError
from ogive.invert import AdaptiveOptions, Screening, screen
from ogive.invert._observations import Observations
from ogive.invert._pairs import read_pair_fields
from ogive.invert._screen import find_reasons
from ogive.invert.adaptive import adaptive, screen_with_fit
from ogive.invert.screening import (
    DIRECTION,
    ITS_LIVE,
    LONG_BASELINE,
    MEANINGS,
    MISSING,
    NOTHING,
    SENSOR,
    TOO_FAST,
    displacement_sigma,
    rules_of,
)
from ogive.testing.velocity_cubes import velocity_cube
from support import holdout, long
from support.series import invert_by_cell


def observe(t1, days, vx, vy, error=10.0, **more):
    t1, days = np.asarray(t1, float), np.asarray(days, float)
    e = np.full((t1.size, 1), error)
    columns = [np.asarray(v, np.float32).reshape(t1.size, -1) for v in (vx, vy)]
    return Observations(t1, t1 + days, *columns, e, e, **more)


def gathered(o, screening):
    screened = screen_with_fit(o, screening)
    return screened.valid[0], screened.entered[0], screened.longest[0], screened.reasons[0]


def glacier(rng, short=60, long=60, stuck=0.05, speed=500.0):
    """Short pairs that flow at 30 degrees, and long ones of which only a share of the speed is left."""
    days = np.concatenate([rng.choice([10, 16, 24], short), rng.integers(200, 400, long)])
    v = np.where(days > 180, stuck, 1.0) * speed
    noise = rng.normal(0, 0.1 * speed, (2, days.size))
    turn = np.deg2rad(30)
    return observe(rng.uniform(0, 900, days.size), days, v * np.cos(turn) + noise[0], v * np.sin(turn) + noise[1])


@pytest.mark.slow
@pytest.mark.parametrize("name", ["100", *long("surge", "out25")])
def test_default_leaves_out_only_outliers_on_the_synthetic_cubes(name):
    cube, _ = velocity_cube(name)
    screened = screen(cube)["screened"].values
    assert not (screened > MISSING)[~cube["outlier"].values].any()
    assert (screened > MISSING).mean() < 0.005
    assert (screened == MISSING).sum() == int(np.isnan(cube["vx"]).sum()) > 600


@pytest.mark.slow
def test_default_and_no_screening_agree_where_nothing_has_decorrelated():
    cube, _ = velocity_cube("fast")
    cube = cube.isel(y=slice(0, 2), x=slice(0, 2))
    default, none = invert_by_cell(cube), invert_by_cell(cube, screening=None)
    assert (abs(default["v"] - none["v"]) / default["v_error"]).max() < 0.5


@pytest.mark.parametrize("speed", [20.0, 500.0, 8000.0])
def test_stuck_long_pairs_are_seen_at_any_speed(speed):
    o = glacier(np.random.default_rng(1), speed=speed)
    valid, kept, longest, reasons = gathered(o, Screening())
    long = o.t2 - o.t1 > 180
    assert (valid, longest) == (120, 180.0)
    assert ((reasons & LONG_BASELINE > 0) == long).all()
    assert kept == (reasons == 0).sum() == 60


def test_slower_long_pairs_of_a_season_are_kept():
    o = glacier(np.random.default_rng(2), stuck=0.8)
    valid, kept, longest, _ = gathered(o, Screening())
    assert valid == kept == 120
    assert longest == np.inf


@pytest.mark.slow
@pytest.mark.parametrize(("count", "found"), [(1, 0.7), *long((19, 0.99))])
def test_few_long_pairs_are_left_out_if_they_are_stuck_and_only_then(count, found):
    def is_left_out(seed, **arguments):
        return gathered(glacier(np.random.default_rng(seed), long=count, **arguments), Screening())[2] == 180.0

    assert np.mean([is_left_out(seed) for seed in range(100)]) > found
    assert not any(is_left_out(seed, stuck=1.0) for seed in range(100))


@pytest.mark.slow
def test_five_stuck_pairs_do_not_bend_the_months_of_columbia_glacier(data):
    velocity = open_velocity(next((data / "timeseries").glob("*columbia*.csv"))).load()
    years = [velocity[f"acquisition_date_img{k}"].dt.year.values for k in (1, 2)]
    is_sentinel = np.char.startswith(velocity["satellite_img1"].values.astype(str), "2")
    velocity = velocity.isel(mid_date=is_sentinel & (years[0] >= 2018) & (years[1] <= 2019))
    is_long = velocity["date_dt"].values > 180
    every, short = (invert_by_cell(pairs, every="MS")["v"] for pairs in (velocity, velocity.isel(mid_date=~is_long)))
    assert is_long.sum() == 5
    assert abs(every / short - 1).max() < 0.1


def test_a_repeated_image_pair_is_one_witness():
    """Overlapping tiles give one pair of images twenty times; that is not twenty measurements."""
    o = glacier(np.random.default_rng(4), long=2)
    rows = np.concatenate([np.arange(60), np.repeat([60, 61], 30)])
    fields = {name: getattr(o, name)[rows] for name in ("t1", "t2", "vx", "vy", "ex", "ey", "image1", "image2")}
    edges = np.array([[o.t1[60], o.t2[60]]])
    once, repeated = (adaptive(each, edges, AdaptiveOptions(), Screening()) for each in (o, Observations(**fields)))
    for name in ("vx", "vx_error", "count", "dt_max"):
        np.testing.assert_allclose(repeated[name], once[name], rtol=1e-5)
    assert (once["n_screened"], repeated["n_screened"]) == (2, 60)


def test_direction_against_brute_force():
    rng = np.random.default_rng(5)
    o = glacier(rng)
    turned = replace(o, vx=o.vx.copy(), vy=o.vy.copy())
    turned.vx[3], turned.vy[3] = -o.vx[3], -o.vy[3]
    turned.vx[4], turned.vy[4] = 0.0, 0.0
    flow = np.deg2rad(30)
    angle = np.degrees(np.abs(np.arctan2(turned.vy[:, 0], turned.vx[:, 0]) - flow))
    angle = np.minimum(angle, 360 - angle)
    clear = np.abs(angle - 45) > 5  # the reference direction is itself known to a few degrees
    clear[4] = False
    reasons = gathered(turned, Screening(direction="always"))[3]
    np.testing.assert_array_equal((reasons & DIRECTION > 0)[clear], (angle > 45)[clear])
    assert reasons[3] == reasons[4] == DIRECTION
    for mode in ("never", "decorrelated"):
        assert not (gathered(turned, Screening(direction=mode))[3] & DIRECTION).any()


def test_limit_in_days_knows_no_seconds():
    o = observe([0, 0, 0], [16.0001, 15.9999, 17.0], [1, 2, 3], [1, 2, 3])
    assert gathered(o, Screening(dt_max=16))[3].tolist() == [0, 0, LONG_BASELINE]


def test_missing_errors_excluded_groups_and_speeds():
    o = observe(
        [0, 1, 2, 3], [10] * 4, [1, np.nan, 1, 9e4], [1] * 4, group=np.array([0, 0, 1, 1]), groups=("L7", "S1A_S1B")
    )
    o.ex[0] = 0.0
    valid, kept, _, reasons = gathered(o, Screening(exclude=("S1A_S1B",), fastest=2e4))
    assert reasons.tolist() == [MISSING, MISSING, SENSOR, SENSOR | TOO_FAST]
    assert (valid, kept) == (2, 0)
    assert gathered(o, NOTHING)[3].tolist() == gathered(o, None)[3].tolist() == [MISSING, MISSING, 0, 0]


@pytest.mark.slow
def test_floor_of_the_displacement_sigma():
    o = observe([0, 0], [73.0, 365.0], [1, 1], [1, 1], error=20.0)
    sigma = [displacement_sigma(o.arrays, rules_of(Screening(floor=3.0), o), j, 0) for j in (0, 1)]
    np.testing.assert_allclose(sigma, np.hypot([[4, 4], [20, 20]], 3))
    np.testing.assert_allclose(displacement_sigma(o.arrays, rules_of(None, o), 0, 0), 4)


def its_live_dt_max(days, vx, vy, group):
    """dt_max by group, in NumPy, from the published description."""
    edges = [0, 16, 32, 64, 128, 256, np.inf]
    upper = next((e for e in edges[1:] if (days <= e).sum() >= 50), np.inf)
    v0 = np.array([np.median(v[days <= upper]) for v in (vx, vy)])
    if np.hypot(*v0) <= 50:
        return dict.fromkeys(set(group), np.inf)
    along = (vx * v0[0] + vy * v0[1]) / np.hypot(*v0)
    limits = {}
    for g in set(group):
        bins = []
        for low, high in pairwise(edges):
            v = along[(group == g) & (days >= low) & (days < high)]
            if v.size:
                middle = np.median(v)
                half = 0.67 * 1.4826 * np.median(np.abs(v - middle))
                bins.append((low, v.size, middle - half, middle + half))
        reference = next((b for b in bins if b[1] >= 49), next((b for b in bins if b[3] != 0), None))
        different = [b[0] for b in bins if b[2] > reference[3] or b[3] < reference[2]]
        limits[g] = min(different, default=np.inf)
    return limits


@pytest.mark.parametrize("seed", range(6))
def test_dt_max_of_its_live_against_numpy(seed):
    rng = np.random.default_rng(seed)
    n = 400
    days = rng.integers(5, 400, n).astype(float)
    group = rng.integers(0, 2, n)
    speed = np.where(days > rng.choice([40, 100, 200, 500], 2)[group], 20.0, 300.0 if seed else 40.0)
    vx, vy = (speed * s + rng.normal(0, 40, n) for s in (0.8, 0.6))
    vx, vy = vx.astype(np.float32), vy.astype(np.float32)
    o = observe(np.zeros(n), days, vx, vy, group=group, groups=("L8_L9", "S2A_S2B"))
    _, kept, longest, reasons = gathered(o, ITS_LIVE)
    limits = its_live_dt_max(days, vx.astype(float), vy.astype(float), group)
    assert (seed == 0) == all(limit == np.inf for limit in limits.values())
    np.testing.assert_array_equal(reasons, np.where(days > np.array([limits[g] for g in group]), LONG_BASELINE, 0))
    assert kept == (reasons == 0).sum()
    assert longest == max(limits.values())


def test_a_group_slower_than_sentinel_2_is_left_out():
    rng = np.random.default_rng(7)
    n = 600
    t1, group = rng.uniform(0, 900, n), rng.integers(0, 3, n)
    v = np.array([60.0, 100.0, 98.0])[group] + rng.normal(0, 10, n)
    o = observe(t1, np.full(n, 12.0), v, 0 * v, group=group, groups=("S1A_S1B", "S2A_S2B", "L8_L9"))
    reasons = gathered(o, Screening(compare_groups=True))[3]
    np.testing.assert_array_equal(reasons, np.where(group == 0, SENSOR, 0))
    assert not gathered(o, Screening())[3].any()
    faster = replace(o, vx=np.where(group[:, None] == 0, 2 * o.vx, o.vx))
    assert not gathered(faster, Screening(compare_groups=True))[3].any()


@pytest.mark.slow
@settings(max_examples=10)
@given(order=st.permutations(range(120)), factor=st.floats(0.05, 20))
def test_order_and_unit_do_not_matter(order, factor):
    o = glacier(np.random.default_rng(8))
    names = ("t1", "t2", "vx", "vy", "ex", "ey", "image1", "image2")
    fields = {name: getattr(o, name)[list(order)] for name in names}
    for name in ("vx", "vy", "ex", "ey"):
        fields[name] = (fields[name] * np.float32(factor)).astype(np.float32)
    expected = gathered(o, Screening())[3]
    assert expected.any()
    np.testing.assert_array_equal(gathered(Observations(**fields), Screening())[3], expected[list(order)])


@pytest.mark.slow
def test_screen_marks_lazily_and_deletes_nothing():
    cube, _ = velocity_cube("100")
    rule = Screening(dt_max=100, direction="always")
    whole = screen(cube, rule)
    xr.testing.assert_identical(whole.drop_vars("screened"), cube)
    lazy = screen(cube.chunk(mid_date=30, y=5, x=4), rule)
    assert lazy["screened"].chunks == ((100,), (5, 5, 2), (4, 4, 4))
    xr.testing.assert_identical(lazy["screened"].compute(), whole["screened"])
    attrs = whole["screened"].attrs
    assert whole["screened"].dtype == attrs["flag_masks"].dtype == np.uint8
    assert len(attrs["flag_meanings"].split()) == attrs["flag_masks"].size == len(MEANINGS)
    series = invert_by_cell(cube, screening=rule)
    np.testing.assert_array_equal(series["n_screened"], ((whole["screened"] & ~np.uint8(MISSING)) > 0).sum("mid_date"))
    assert float(series["n_screened"].min()) > 5
    assert (series["dt_max"] == 100).all()


@pytest.mark.slow
def test_screen_with_errors_per_pixel_and_transposed():
    cube, _ = velocity_cube("100")
    error = (cube["vx_error"] * xr.ones_like(cube["vx"])).copy()
    error[:, 2, 3] = np.nan
    marked = screen(cube.assign(vx_error=error.transpose("y", "x", "mid_date")).chunk(y=4))["screened"]
    assert (marked[:, 2, 3] == MISSING).all()
    assert (marked[:, 2, 4] == MISSING).mean() < 0.2


@pytest.mark.parametrize(
    "bad",
    [{"dt_max": 0}, {"dt_max": "some"}, {"dt_max": True}, {"direction": "often"}, {"floor": -1}, {"exclude": "L7"},
     {"angle": 200}, {"long": 3}, {"min_pairs": 1}, {"slowdown": 2}, {"contrast": -1}, {"certainty": np.nan},
     {"fastest": 0}],
)  # fmt: skip
def test_wrong_rules_are_named(bad):
    with pytest.raises(ParameterError, match=f"Screening.{next(iter(bad))}"):
        Screening(**bad)


def test_a_misspelt_group_is_an_error_before_anything_runs():
    cube, _ = velocity_cube("100")
    wrong = Screening(exclude=("S1A",))
    for call in (lambda: screen(cube.chunk(y=4), wrong), lambda: invert_by_cell(cube.chunk(y=4), screening=wrong)):
        with pytest.raises(ParameterError, match="S1A_S1B"):
            call()
    with pytest.raises(ParameterError, match="must be a Screening"):
        screen(cube, None)


@pytest.mark.parametrize(
    ("missions", "groups"),
    [
        (None, ("L4_L5", "L7", "L8_L9", "S1A_S1B", "S2A_S2B")),
        ("LLLSS", ("L4_L5", "L7", "L8_L9", "S1A_S1B", "S2A_S2B")),
        ("LLLSN", ("L4_L5", "L7", "L8_L9", "N2A", "S1A_S1B")),
        ("LLLNS", ("L4_L5", "L7", "L8_L9", "N1", "S2A_S2B")),
    ],
)
def test_the_mission_decides_to_which_group_a_satellite_belongs(missions, groups):
    """A satellite of another mission is alone, whatever its number."""
    cube, _ = velocity_cube("100")
    codes = {"satellite": ["5", "7", "9", "1", "2A"]} | ({"mission": list(missions)} if missions else {})
    cube = cube.isel(mid_date=slice(5)).assign_coords(
        {f"{kind}_img{k}": ("mid_date", np.array(c)) for kind, c in codes.items() for k in (1, 2)}
    )
    assert read_pair_fields(cube)[0]["groups"] == groups


@pytest.mark.long
@pytest.mark.parametrize(("name", "best", "count"), [("columbia", 91.6, 321), *long(("jakobshavn", 218.9, 378))])
def test_hold_outs_come_near_the_best_tuned_inversion(data, name, best, count):
    """Every pair kept back is predicted, whatever covers it, as the regularised inversion behind `best` does.

    That one follows the errors of images and sensors, which the pairs kept back share. The series removes them.
    """
    held = holdout.SETS[name](data)
    every = AdaptiveOptions(min_count=1e-6)
    default, none = (holdout.score(held, options=every, screening=s) for s in (Screening(), None))
    assert default["count"] == count
    assert default["valid"] > 0.95
    assert default["median"] <= 1.3 * best
    assert none["median"] > 0.95 * default["median"]


@pytest.mark.long
@pytest.mark.parametrize("name", holdout.POINTS)
def test_decorrelation_is_seen_at_the_real_points(data, name):
    assert gathered(holdout.point(data, name).training, Screening())[2] == 180.0


@pytest.mark.long
def test_decorrelation_is_seen_on_the_fast_pixels_of_the_real_cube(data):
    o = holdout.cube(data).training
    seen = (find_reasons(o, Screening()) & LONG_BASELINE > 0).any(0)
    assert seen.size == 50
    assert 0.4 <= seen.mean() < 0.9


@pytest.mark.long
def test_the_real_cube_repeats_pairs(data):
    ds = xr.open_zarr(data / holdout.CUBE, decode_timedelta=False)
    fields, t1, t2 = read_pair_fields(ds)
    images = np.stack([fields["image1"], fields["image2"]], 1)
    assert len(np.unique(images, axis=0)) < 0.6 * len(images)
    assert (t2 > t1).all()


def test_an_error_that_all_pairs_share_hides_no_stuck_pair() -> None:
    """The inversion leaves the drift of the images' offsets out of its weights, so the marks must do so too."""
    cube, _ = velocity_cube("500")
    cube = cube.isel(y=[5], x=[3, 6]).copy(deep=True)
    is_long = cube["date_dt"].values > 200
    cube["vx"][is_long] = 0.0
    cube["vy"][is_long] = 0.0
    drift = xr.Variable("mid_date", np.full(cube.sizes["mid_date"], 500.0, np.float32))
    cube = add_part(cube, OFFSETS, drift)
    series = invert_by_cell(cube, every="180D")
    assert series["n_screened"].min() > 0
    np.testing.assert_array_equal(series["n_screened"], (screen(cube)["screened"] > MISSING).sum("mid_date"))


@pytest.mark.slow
def test_what_is_marked_is_what_an_inversion_leaves_out() -> None:
    """Also where each vector has an error of its own: one without any may not enter."""
    cube, _ = velocity_cube("500")
    own = abs(cube["vx"]).clip(1)
    own[::3, 2, 3] = np.inf
    cube = cube.assign(vx_error_px=own, vy_error_px=own)
    rule = Screening(dt_max=64)
    reasons = screen(cube, rule)["screened"]
    assert (reasons[::3, 2, 3] == MISSING).all()
    series = invert_by_cell(cube, every="180D", screening=rule)
    assert series["n_screened"].min() > 0
    np.testing.assert_array_equal(series["n_screened"], (reasons > MISSING).sum("mid_date"))

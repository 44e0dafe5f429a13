"""Annual and seasonal means of single cells, and the rows of glaciers."""

import numpy as np
import pandas as pd
import pytest

from ogive import flags
from ogive.clean._correlation import Correlation
from ogive.invert._mean_fit.passes import REACH_CELLS, Ground
from ogive.invert._pace.curve import Pace, list_edges
from ogive.products.regional import _table, _vectors
from ogive.products.regional._means import estimate_means
from ogive.products.regional._pyramid import coarsen
from ogive.products.regional._vectors import FIELDS, Vectors
from ogive.products.regional.layout import PYRAMID_VARIABLES, Quality, describe_months, make_empty

SUMMER = np.array([0, 10, 20, 35, 55, 70])


def make_vectors(days, speed, cells=1, *, longest=430, common_error=0.0):
    """Pairs of all images, each of which is misplaced by 0.5 m; pairs of more than `longest` days fail."""
    first, second = np.triu_indices(days.size, 1)
    first, second = (k[days[second] - days[first] <= 430] for k in (first, second))
    span, dates = (days[second] - days[first]).astype(float), pd.Timestamp("2021-07-01") + pd.to_timedelta(days, "D")
    labels = {f"{name}_img{k}": text for name, text in (("mission", "S"), ("satellite", "2A")) for k in (1, 2)}
    labels |= {"geometry_img1": "", "geometry_img2": ""}
    about = {"days": span, "pixel": 10.0, "stable_shift_flag": 2 if common_error else 1}
    about |= dict.fromkeys(("vx_registration_error", "vy_registration_error", "v_offset_error"), common_error)
    pairs = pd.DataFrame({"t1": dates[first], "t2": dates[second], **labels, **about})
    noise, per_metre = np.random.default_rng(0).normal(0, 0.5, (2, days.size, cells)), 365 / span[:, None]
    values = {f"{c}{field}": np.zeros((span.size, cells), np.float32) for c in ("vx", "vy") for field in FIELDS}
    failed = np.broadcast_to(span[:, None] > longest, (span.size, cells))
    for name, true, image in zip(("vx", "vy"), (speed, 0), noise, strict=True):
        values[name][:] = np.where(failed, np.nan, true + (image[second] - image[first]) * per_metre)
        values[f"{name}_error"][:] = np.hypot(0.5 * np.sqrt(2) * per_metre, common_error)
    return Vectors(pairs, values | {"flag": failed * np.uint16(flags.LOW_CORRELATION)})


def estimate(vectors, years, spacing=REACH_CELLS + 1, **paces):
    """The variables (years, cells) of cells in one row of ice; by default they are too far apart to share."""
    at = spacing * np.arange(vectors.values["vx"].shape[1])
    ground = Ground(np.ones((1, at[-1] + 1), bool), 80.0, 10.0, Correlation(320.0, 0.75, 5120.0), **paces)
    means = estimate_means(vectors.pairs, lambda: [(at, vectors.values)], ground, years)
    return {name: values[:, 0, at] for name, values in means.items()}


def test_stuck_long_pairs_do_not_zero_the_mosaic():
    """The last cell has stuck pairs alone."""
    icefall = make_vectors(np.concatenate([SUMMER, SUMMER + 365, SUMMER + 730]), 150.0, cells=6)
    is_long = (icefall.pairs["days"] > 200).to_numpy()
    icefall.values["vx"][is_long] -= 150
    icefall.values["vx"][~is_long, -1] = np.nan
    means = estimate(icefall, (2021, 2022, 2023), spacing=1)
    np.testing.assert_allclose(means["vx"], 150, atol=12)  # 2.5 errors of one summer's mean
    assert (means["quality"] == Quality.SEASONAL).all()
    assert (means["flag"] == [0] * 5 + [flags.INTERPOLATED]).all()
    assert (means["count"] == [15] * 5 + [0]).all()


@pytest.mark.parametrize("days", [np.arange(0, 150, 10), np.array([0, 10, 50, 90, 130, 140])], ids=["many", "two"])
def test_short_pairs_of_a_fast_outlet_overrule_stuck_ones_or_mark_the_cell(days):
    outlet = make_vectors(days, 4000.0)
    is_short = (outlet.pairs["days"] == 10).to_numpy()
    outlet.values["vx"][~is_short] -= 4000
    cell = {name: values.item() for name, values in estimate(outlet, (2021,)).items()}
    assert abs(cell["vx"] - 4000) < 1.96 * cell["vx_error"]
    assert (cell["vx_error"] > 400) == bool(cell["quality"] & Quality.CONTRADICTED) == (is_short.sum() == 2)


def test_ice_that_only_long_pairs_call_still_is_marked():
    still = make_vectors(np.array([0, 365, 730]), 0.0)
    assert estimate(still, (2022,))["quality"].item() == Quality.MAYBE_STUCK


@pytest.mark.slow
@pytest.mark.parametrize("season", [SUMMER, np.arange(0, 365, 30)], ids=["summers", "all year"])
def test_a_fast_year_does_not_leak_into_its_neighbours(season):
    vectors = make_vectors(np.concatenate([season + 365 * k for k in range(4)]), 50.0, cells=50)
    t1, t2 = (vectors.pairs[name].clip(pd.Timestamp("2023"), pd.Timestamp("2024")) for name in ("t1", "t2"))
    vectors.values["vx"] += 15 * ((t2 - t1).dt.days / vectors.pairs["days"]).to_numpy("f4")[:, None]
    np.testing.assert_allclose(estimate(vectors, (2022, 2023, 2024))["vx"].mean(1), [50, 65, 50], atol=1)


def test_a_pace_gives_cells_with_and_without_long_pairs_the_same_year():
    """The ice is twice as fast from July to September as in the other months. Only the first cell outlasts a winter."""
    vectors = make_vectors(np.concatenate([SUMMER, SUMMER + 365, SUMMER + 730]), 100.0, cells=2)
    t1, t2 = ((vectors.pairs[name] - pd.Timestamp(0)).dt.days.to_numpy(float) for name in ("t1", "t2"))
    edges = list_edges(t1.min(), t2.max())
    is_summer = np.isin(pd.to_datetime(edges[1:] - 5, unit="D").month, (7, 8, 9))
    values = np.where(is_summer, 1.6, 0.8)
    pace = Pace(t1.min(), t2.max(), values, 0 * values + 0.02, 0.5, 0.0, 0.01, 1.0, [0, 0, 0], 0.1, covers_year=True)
    vectors.values["vx"] += 100 * pace.measure_change(t1, t2)[:, None]
    vectors.values["vx"][t2 - t1 > 200, 1] = np.nan
    assert estimate(vectors, (2022,))["vx"][0, 1] > 150
    means = estimate(vectors, (2022,), outline=1, paces=(pace,))
    np.testing.assert_allclose(means["vx"], 100, atol=5)
    assert not means["quality"].any()


def test_the_pyramid_keeps_the_errors_and_remarks_of_cells_that_share():
    fine = make_empty((1, 2, 4), PYRAMID_VARIABLES)
    fine["v_error"][:], fine["cells"][:], fine["flag"][:] = 3, 1, [0] + 3 * [flags.INTERPOLATED]
    fine["quality"][0, 0, 0] = Quality.MAYBE_STUCK
    coarse = [coarsen(fine)[name].ravel().tolist() for name in ("v_error", "flag", "quality")]
    assert coarse == [[3, 3], [0, flags.INTERPOLATED], [Quality.MAYBE_STUCK, 0]]


@pytest.mark.slow
def test_the_error_of_a_season_allows_for_images_that_pairs_share():
    means = estimate(make_vectors(SUMMER, 20.0, cells=2000), (2021,))
    assert (means["quality"] == Quality.SEASONAL).all()
    assert describe_months(int(means["months"][0, 0])) == "Jul-Sep"
    assert np.mean(means["vx"]) == pytest.approx(20, abs=0.25)
    # As in a run, the errors also allow for shading that drifts with the sun, which these images lack.
    assert 1 < np.mean(means["vx_error"]) / np.std(means["vx"]) < 1.5


def test_fast_ice_gets_its_season_although_a_year_long_pair_matched_by_chance():
    days = np.concatenate([SUMMER, SUMMER + 365, SUMMER + 730])
    fast = make_vectors(days, 900.0, longest=60)
    chance = np.flatnonzero(fast.pairs["days"] > 300)[[3, 40]]
    fast.values["vx"][chance], fast.values["vy"][chance], fast.values["flag"][chance] = 70, 5, 0
    means = estimate(fast, (2022, 2025))
    assert (means["vx"][0].item(), means["quality"][0].item()) == (pytest.approx(900, abs=10), Quality.SEASONAL)
    assert means["flag"][1].item() == flags.GAP


@pytest.mark.long
@pytest.mark.parametrize("speed", [20.0, 100.0])
def test_misplaced_summer_images_give_no_wild_annual_mean(speed):
    days = np.concatenate([SUMMER, SUMMER + 365, SUMMER + 730])
    means = estimate(make_vectors(days, speed, cells=200), (2021, 2022, 2023))
    miss = means["vx"] - speed
    assert np.sqrt(np.mean(miss**2)) < 4  # a summer alone gives 3 m/yr
    assert np.mean(np.abs(miss) <= 1.96 * means["vx_error"]) >= 0.9


def test_a_lone_vector_counts_only_where_no_other_pair_failed():
    alone, among_failures = make_vectors(SUMMER[:2], 300.0), make_vectors(SUMMER[2:5], 300.0, longest=15)
    assert estimate(alone, (2021,))["count"].item() == 1
    assert estimate(among_failures, (2021,))["flag"].item() == flags.TOO_FEW_PAIRS


def test_an_error_that_all_pairs_share_is_not_averaged_away():
    plain, tied = (estimate(make_vectors(SUMMER, 20.0, common_error=e), (2021,)) for e in (0.0, 8.0))
    assert tied["vx_error"].item() == pytest.approx(np.hypot(plain["vx_error"].item(), 8), rel=1e-3)
    assert tied["quality"].item() & Quality.NO_STABLE_GROUND


@pytest.mark.parametrize(
    ("values", "flag", "quality", "reason"),
    [
        (4, flags.TOO_FEW_PAIRS, 0, _table.TOO_FEW),
        (0, flags.OUTSIDE, 0, _table.NO_SCENE),
        (0, flags.OUTSIDE, Quality.MARGIN, _table.NO_SCENE),
        (0, flags.GAP, 0, _table.NO_PAIR),
        (0, flags.NO_DATA, Quality.INCOMPLETE, _table.FAILED),
        (10, 0, Quality.MARGIN, _table.TOO_NARROW),
    ],
)
def test_an_empty_row_says_why(values, flag, quality, reason):
    has_value = np.arange(10) < values
    v = np.where(has_value, 30.0, np.nan)
    row = _table.summarise_cells(v, v / 10, np.where(has_value, 0, flag), np.full(10, quality), np.zeros(10, int))
    assert (row["reason"], row["covered"]) == (reason, values / 10)
    assert np.isnan([row[name] for name in ("v_mean", "v_median", "v_p90", "v_error")]).all()


def summarise_valley(is_gap, flag=flags.TOO_FEW_PAIRS):
    """The row of a glacier of 240 m with a mean speed of 20 m/yr; `is_gap` takes x and the depth."""
    x, y = 40.0 * np.indices((20, 6)).reshape(2, -1) + 20
    depth = np.minimum(y, 240 - y)
    v = np.where(is_gap(x, depth), np.nan, 30 * (1 - (1 - depth / 120) ** 2))
    quality = np.full(v.size, Quality.MARGIN)
    return _table.summarise_cells(v, v / 50, np.isnan(v) * flag, quality, 0 * quality, (20.0, 2.0), strips=True)


def test_a_narrow_glacier_has_the_mean_of_the_whole():
    row = summarise_valley(lambda x, depth: depth < 40)
    assert [row[name] for name in ("v_mean", "v_error", "margin_m", "reason")] == [20, 2, 0, ""]


@pytest.mark.parametrize(
    ("flag", "reason"),
    [(flags.TOO_NARROW, _table.UNRESOLVED), (flags.TOO_FEW_PAIRS, _table.TOO_FEW_OF_ALL), (flags.GAP, _table.NO_PAIR)],
)
def test_a_narrow_glacier_gets_a_reason_instead_of_a_low_number(flag, reason):
    row = summarise_valley(lambda x, depth: depth > 40, flag)
    assert row["reason"] == reason
    assert np.isnan([row["v_mean"], row["v_whole"]]).all()


def test_a_point_beside_the_edge_takes_nothing_from_the_other_side():
    vx = np.broadcast_to(np.float32([0, 0, 0, 50, 60, 70, 80]), (1, 7, 7))
    maps = {f"{name}{field}": 0 * vx for name in ("vx", "vy") for field in FIELDS}
    rows, columns = np.full(3, 3.3), np.array([2.4, 2.4, 1.2])
    is_own = (_vectors.list_neighbours(rows, columns)[1] >= 3) == [True, False, True]
    out = _vectors.sample_own_side(maps | {"vx": vx, "flag": np.zeros(vx.shape, "u2")}, rows, columns, is_own)
    np.testing.assert_allclose(out["vx"][0], [44, 0, np.nan], atol=0.2)
    assert out["flag"][0].tolist() == [0, 0, flags.TOO_NARROW]


@pytest.mark.parametrize(("spans", "miss"), [([50], 1), (range(100), 0)], ids=["one baseline", "many"])
def test_the_jump_between_two_geometries_does_not_average_out(spans, miss):
    """Many baselines tell it from the flow."""
    pairs, values = make_vectors(np.arange(0, 100, 5), 20.0, cells=20)
    rows = ((pairs["t1"] < "2021-08-23") & (pairs["t2"] > "2021-08-23") & pairs["days"].isin(spans)).to_numpy()
    pairs = pairs[rows].assign(geometry_img1="Landsat Collection 1", geometry_img2="Landsat Collection 2")
    values, jump = {name: array[rows] for name, array in values.items()}, 8 * 365 / pairs[["days"]].to_numpy("f4")
    values |= {name: np.hypot(values[name], jump) for name in ("vx_error", "vy_error")} | {"vx": values["vx"] + jump}
    means = estimate(Vectors(pairs, values), (2021,))
    np.testing.assert_allclose((means["vx"] - 20) / means["vx_error"], miss, atol=0.2 if miss else 2)


def test_a_season_has_the_error_of_the_correction_for_sunlight():
    vectors = make_vectors(SUMMER, 20.0)
    plain = estimate(vectors, (2021,))["vx_error"].item()
    vectors.pairs["v_sun_drift_error"] = 3.0
    assert estimate(vectors, (2021,))["vx_error"].item() == pytest.approx(np.hypot(plain, 3), rel=1e-3)

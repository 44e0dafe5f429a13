"""Cells with few pairs: a value, and an interval that holds."""

from dataclasses import replace

import numpy as np
import pytest

from ogive import flags
from ogive.invert import AdaptiveOptions, Screening
from ogive.invert._invert import METHODS
from ogive.invert._observations import Observations
from ogive.invert.adaptive import adaptive

EDGES = np.array([[0.0, 30.0], [30.0, 60.0], [60.0, 90.0]])


def answer(o, screening=None, edges=EDGES, **options):
    return adaptive(o, edges, AdaptiveOptions(**options), screening)


def scattered(cells, pairs=9, seed=0, error=20.0):
    """Pairs between images of one summer; each cell misses some at random."""
    rng = np.random.default_rng(seed)
    one = rng.integers(0, 10, 40)
    two = np.minimum(one + rng.integers(1, 5, 40), 12)
    _, unique = np.unique(one * 20 + two, return_index=True)
    one, two = one[unique], two[unique]
    vx, vy = rng.normal(200, error, (2, len(one), cells))
    keep = rng.integers(0, pairs + 1, cells)
    vx[rng.random(vx.shape).argsort(0).argsort(0) >= keep] = np.nan
    errors = rng.uniform(0.5, 2.0, (2, len(one), cells)) * error
    return Observations(7.5 * one, 7.5 * two, vx, vy, *errors)


@pytest.mark.slow
def test_the_error_is_larger_where_pairs_disagree_or_are_fewer():
    o = scattered(400, error=20.0)
    pairs = np.isfinite(o.vx).sum(0)
    wild = replace(o, vx=200 + 4 * (o.vx - 200), vy=200 + 4 * (o.vy - 200))
    calm, rough = (answer(each)["vx_error"] for each in (o, wild))
    many = pairs >= 5
    assert np.nanmedian(rough[:, many]) > 1.2 * np.nanmedian(calm[:, many])
    medians = [np.nanmedian(calm[:, pairs == n]) for n in (2, 4, 9)]
    assert medians[0] > 1.2 * medians[1] > 1.2 * medians[2]


def test_one_outlier_among_five_is_dropped_and_of_two_nobody_knows_which():
    t = 10.0 * np.arange(5)
    v, e = np.full((5, 2), 100.0), np.full((5, 1), 5.0)
    v[1] = 900.0
    v[2:, 1] = np.nan
    out = answer(Observations(t, t + 50, v, v / 2, e, e))
    assert out["n_rejected"].tolist() == [1, 2]
    np.testing.assert_allclose(out["vx"][:, 0], 100.0, atol=1.0)
    assert out["vx_error"][0, 0] < 15
    assert (out["flag"][:, 1] == flags.GAP).all()


def test_a_cell_does_not_depend_on_the_others():
    """Bit for bit, however many are solved at a time."""
    o = scattered(60)
    whole = answer(o)
    assert (whole["flag"] == 0).mean() > 0.5
    for cells in (np.arange(60), np.arange(7, 8), np.arange(20, 43)):
        part = answer(
            replace(
                o,
                **{name: getattr(o, name)[:, cells] for name in ("vx", "vy", "ex", "ey")},
                kappa=o.kappa[cells],
                season=o.season[cells],
            )
        )
        for name, values in part.items():
            np.testing.assert_array_equal(values, whole[name][..., cells], err_msg=name)


def test_pairs_that_tiles_repeat_are_one_witness():
    t, e = np.array([0.0, 20.0]), np.full((2, 1), 10.0)
    v = np.array([[100.0], [120.0]])
    once = answer(Observations(t, t + 40, v, v, e, e))
    again = [0, 1, 1, 0, 0, 0, 1, 0, 0, 0, 0, 1]
    twelve = answer(Observations(t[again], t[again] + 40, v[again], v[again], e[again], e[again]))
    for name in ("vx", "vx_error", "count", "flag", "residual"):
        np.testing.assert_allclose(twelve[name], once[name], rtol=1e-12)
    alone = answer(Observations(t[[0] * 12], t[[0] * 12] + 40, v[[0] * 12], v[[0] * 12], e[[0] * 12], e[[0] * 12]))
    assert (alone["flag"] == flags.TOO_FEW_PAIRS).all()


def test_screening_and_limits_hold_here_too():
    t = 12.0 * np.arange(6)
    v, e = np.full((6, 1), 100.0), np.full((6, 1), 10.0)
    o = Observations(t, t + 30, v, v, e, e, group=np.array([0, 1, 0, 1, 0, 0]), groups=("L8_L9", "S1A_S1B"))
    every = answer(o)
    less = answer(o, screening=Screening(exclude=("S1A_S1B",)))
    assert every["count"].sum() > less["count"].sum()
    assert (answer(o, screening=Screening(exclude=("S1A_S1B",)), min_pairs=5)["flag"] != 0).all()
    asked = answer(o, min_count=4.0)
    np.testing.assert_array_equal(asked["flag"] == 0, every["count"] >= 4)
    assert (answer(o, min_pairs=7)["flag"] == flags.TOO_FEW_PAIRS).all()


@pytest.mark.slow
@pytest.mark.parametrize("method", sorted(METHODS))
def test_every_method_gives_few_pairs_a_value_and_an_interval_that_holds(method):
    """One summer, or two years for annual means; 2 to 9 pairs at most of 300 cells."""
    rng = np.random.default_rng(4)
    span, longest, every = (730, 400, 365) if method == "annual" else (150, 60, 30)
    start = 17532.0
    one = rng.integers(0, span // 10 - 1, 60)
    two = np.minimum(one + rng.integers(1, longest // 10 + 1, 60), span // 10)
    one[:2], two[:2] = (0, span // 10 - longest // 10), (longest // 10, span // 10)
    t1, t2 = start + 10.0 * one, start + 10.0 * two
    rate = 365 / (t2 - t1)[:, None]
    truth = rng.uniform(50, 300, 300)
    v = truth + rate * rng.standard_normal((2, 60, 300))
    count = rng.integers(0, 10, 300)
    v[:, rng.random((60, 300)).argsort(0).argsort(0) >= count] = np.nan
    edge = start + np.arange(0, span - every + 1.0, every)
    pairs = Observations(t1, t2, v[0], v[1], 1.0 * rate, 1.0 * rate)
    series = METHODS[method].estimate(pairs, np.stack([edge, edge + every], 1), METHODS[method].options(), Screening())
    good = np.isfinite(series["vx"])
    assert not good[:, count < 2].any()
    # Two pairs may cover less than half a year, which an annual mean needs.
    assert good.any(0)[count >= (3 if method == "annual" else 2)].mean() > 0.95
    assert (good == (series["flag"] == 0)).all()
    inside = np.abs(series["vx"] - truth) < 1.96 * series["vx_error"]
    assert inside[good].mean() > 0.94
    assert np.median(series["vx_error"][good]) < 40


@pytest.mark.parametrize("method", sorted(METHODS))
def test_a_limit_that_is_asked_for_holds(method):
    """Down to one pair, whose value is its own velocity; up to any number."""
    t = 17532.0 + 40.0 * np.arange(9)
    v, e = np.full((9, 9), 100.0), np.full((9, 1), 5.0)
    v[np.arange(9)[:, None] > np.arange(9)] = np.nan
    v[0, 0], edges = 130.0, np.array([[17532.0, 17897.0]])
    options = {"min_months": 1, "partial": True} if method == "annual" else {}
    pairs = Observations(t, t + (40 if method != "annual" else 45), v, v, e, e)
    for least in (1, 2, 6):
        asked = replace(METHODS[method].options(), min_pairs=least, **options)
        edges = edges if method == "annual" else np.array([[17532.0, 17572.0]])
        series = METHODS[method].estimate(pairs, edges, asked, Screening())
        np.testing.assert_array_equal(np.isfinite(series["vx"][0]), np.arange(1, 10) >= least)
        np.testing.assert_array_equal(series["flag"][0] == flags.TOO_FEW_PAIRS, np.arange(1, 10) < least)
        if least == 1:
            assert series["vx"][0, 0] == pytest.approx(130.0, abs=1e-3)
            assert series["vx_error"][0, 0] > 1.4 * 5

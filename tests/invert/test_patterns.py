"""The rock shows which pairs err together, and the mean map weights them by that."""

import numpy as np
import pytest

import ogive as og
from support.coasts import mask_of, matches, scatter
from support.snow import ICE, PER_YEAR, ROCK, make_map, make_patches, measure_inside

pytestmark = pytest.mark.slow

SPEED = 200.0


def make_pairs(snow):
    """Twelve scenes of a glacier. After the sixth, snow has shifted the surface by `snow` (y, x) [px]."""
    raw = matches(ICE * SPEED / PER_YEAR, scatter(12, 0.03))
    spans_snowfall = (raw["image_id1"].values.astype(int) < 6) & (raw["image_id2"].values.astype(int) >= 6)
    false = (spans_snowfall * PER_YEAR / raw["date_dt"].values)[:, None, None] * snow
    raw["vx"] += false.real.astype("f4")
    raw["vy"] += false.imag.astype("f4")
    return og.correct.stable_ground(raw, mask_of(raw, ROCK))


def measure_rmse(mean):
    return np.sqrt(((mean["vx"] - SPEED) ** 2 + mean["vy"] ** 2).values[ICE].mean())


def test_pairs_that_span_one_snowfall_do_not_count_as_many():
    pairs = make_pairs(make_patches(0.3 * PER_YEAR))
    weighted = make_map(pairs)
    assert measure_rmse(weighted) < 0.8 * measure_rmse(make_map(pairs.drop_vars("stable_ground")))
    assert weighted["vx"].values[ICE].mean() == pytest.approx(SPEED, rel=0.01)
    assert measure_inside(weighted, ICE, SPEED) > 0.9


@pytest.mark.long
def test_patterns_that_the_ice_lacks_cost_it_little():
    pairs = make_pairs(make_patches(0.3 * PER_YEAR) * ~ICE)
    weighted = make_map(pairs)
    plain = make_map(pairs.drop_vars("stable_ground"))
    assert measure_rmse(weighted) < 1.15 * measure_rmse(plain)
    assert np.median((weighted["vx_error"] / plain["vx_error"]).values[ICE]) < 1.15


def test_a_crop_without_rock_has_a_map():
    crop = make_pairs(0.0).isel(y=slice(25, 36))
    assert not crop["stable_ground"].any()
    assert og.mean_map(crop.chunk(x=30))["vx"].mean() == pytest.approx(SPEED, rel=0.01)

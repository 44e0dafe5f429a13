"""Crevassing: Glen's law, the published strength, and a history that follows the flow."""

import numpy as np
import pytest

from ogive.errors import ParameterError
from ogive.structure import crevassing
from support.flows import flow

YEAR_S = 365 * 86400
TOO_NOISY, WITHIN_NOISE, SHORT_HISTORY = 8, 32, 64


def icefall(speed):
    """Ice that flows east, and is stretched at x = 0 alone."""
    return flow(lambda x, y: (speed + 30 * np.tanh(x / 150), 0), (7, 101))


@pytest.mark.parametrize(("temperature", "rate_factor"), [(0, 2.4e-24), (-10, 3.5e-25), (-20, 1.2e-25)])
def test_the_stress_follows_glens_law(temperature, rate_factor):
    maps = crevassing(flow(lambda x, y: (0.1 * y, 0), (9, 9)), temperature=temperature)
    np.testing.assert_allclose(maps["stress"], np.sqrt(3) * np.cbrt(0.05 / YEAR_S / rate_factor) / 1000, rtol=0.01)
    assert "Celsius" not in maps.attrs["note"]


@pytest.mark.parametrize(("stress", "likelihood"), [(265, 0.5), (265 + 73, 0.841), (0, 0)])
def test_the_likelihood_is_that_of_the_published_strength(stress, likelihood):
    rate = 3.5e-25 * YEAR_S * (stress * 1000 / np.sqrt(3)) ** 3
    maps = crevassing(flow(lambda x, y: (2 * rate * y, 0), (9, 9)))
    np.testing.assert_allclose(maps["crevassing"], likelihood, atol=1e-3)
    assert "temperature=" in maps.attrs["note"]


@pytest.mark.slow
def test_crevasses_are_carried_downstream_as_far_and_as_long_as_asked():
    def reach(speed, **options):
        maps = crevassing(icefall(speed), width=400, **options)
        return ((np.flatnonzero(maps["crevassing"][3] > 0.5)[[0, -1]] - 50) * 100).tolist()

    first, last = reach(1000, upstream=0)
    assert first == -last < 0
    assert reach(1000, upstream=3000) == [first, last + 3000]
    assert reach(-1000, upstream=3000) == [first - 3000, last]
    assert reach(75, upstream=3000) == [first, last + 1000]
    assert reach(75, upstream=3000, lifetime=20) == [first, last + 2000]


def test_the_history_follows_a_bend():
    def turning(x, y):
        return -y + 60 * np.exp(-((x - 2000) ** 2 + y**2) / 200**2), x

    velocity = flow(turning, (61, 61))
    likely = crevassing(velocity, width=400, upstream=4000)["crevassing"].values > 0.5
    # From the east it goes round to the north: not straight on, not inside the bend, and not to the south.
    assert [likely[cell] for cell in ((10, 30), (10, 50), (20, 30), (50, 30))] == [True, False, False, False]


def test_a_history_that_leaves_the_map_is_flagged():
    flag = crevassing(icefall(1000), width=400, upstream=3000)["flag"].values[3]
    assert ((flag[[5, 60]] & SHORT_HISTORY) > 0).tolist() == [True, False]


@pytest.mark.slow
def test_noise_is_not_taken_for_crevasses():
    noise = np.random.default_rng(0).normal(size=(2, 31, 41))
    loud, quiet = (crevassing(flow(lambda x, y, s=s: s * noise + 300), error=s) for s in (100.0, 0.3))
    assert (loud["flag"] == TOO_NOISY).all()
    assert loud["crevassing"].isnull().all()
    assert (quiet["flag"] & WITHIN_NOISE).all()
    assert (quiet["crevassing"] < 0.05).all()
    assert (quiet["stress_error"] > 0).all()


@pytest.mark.parametrize("option", [{"temperature": 263}, {"upstream": -1}, {"lifetime": np.nan}, {"strength": 265e3}])
def test_values_in_other_units_are_refused(option):
    with pytest.raises(ParameterError, match=next(iter(option))):
        crevassing(icefall(100), **option)

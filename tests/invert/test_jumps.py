"""A jump of the velocity at the end of a window is in the error of that window, and of no other."""

import numpy as np
import pytest

from support.series import invert_by_cell
from support.synthetic.fronts import Front


def scores(front, method, every):
    """Errors along the flow and their stated sigma, (W, cells), of the windows before and after New Year 2019."""
    series = invert_by_cell(front.pairs(cells=60), method=method, every=every)
    series = series.isel(time=(series["time_bnds"] == np.datetime64("2019-01-01")).any("bnds").values)
    error = np.stack([series["vx"], series["vy"]])[:, :, 0] - front.velocity(series["time_bnds"].values)[..., None]
    assert error.shape == (2, 2, 60)
    return 0.8 * error[0] - 0.6 * error[1], series["vx_error"].values[:, 0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("front", "method", "every"),
    [
        pytest.param(Front(speed=100.0, jump=160.0, noise=1.0), "annual", "YS", id="small"),
        pytest.param(Front(speed=100.0, jump=720.0, noise=5.0), "adaptive", "YS", id="noisy"),
        pytest.param(Front(speed=820.0, jump=-720.0, noise=2.0), "adaptive", "MS", id="stop"),
        pytest.param(Front(speed=100.0, jump=720.0, noise=1.0, jump_day=373.0), "annual", "YS", id="a week later"),
        pytest.param(Front(speed=100.0, jump=5000.0, repeat=30), "adaptive", "MS", id="monthly images"),
    ],
)
def test_the_interval_holds_a_jump_at_the_end_of_a_window(front, method, every):
    error, sigma = scores(front, method, every)
    # The two windows of a cell err together, so 60 cells give 95 % to within 2.8 points.
    assert (abs(error) < 1.96 * sigma).mean() >= 0.87
    # A jump that happens to fall on a knot is followed exactly, but no fit can know that. Rounded over the days between
    # two images, it would move the position by an eighth of their product.
    rounded = abs(front.jump) * front.repeat / 8 / (30 if every == "MS" else 365)
    assert sigma.mean() < 2 * max(np.sqrt(np.mean(error**2)), rounded)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "method"),
    [({}, "annual"), ({"jump": 720.0, "jump_day": 425.0}, "adaptive"), ({"jump": 720.0, "jump_days": 120.0}, "annual")],
    ids=["steady", "jump in March", "gradual"],
)
def test_years_that_end_in_no_jump_keep_the_error_of_their_noise(change, method):
    error, sigma = scores(Front(speed=100.0, noise=1.0, **change), method, "YS")
    assert (abs(error) < 1.96 * sigma).mean() >= 0.9
    assert np.quantile(sigma, 0.9) < 0.9  # 0.6 to 0.8 from the noise alone; 1.6 and more with a jump

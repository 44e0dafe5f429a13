"""The survey of the speed, and the pairs that a run keeps whatever it says."""

from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from ogive import run
from ogive.run._defaults.choices import choose_baselines
from ogive.run._defaults.survey import Survey, find_fastest
from ogive.track.ladder import ANNUAL, SEASONAL, SHORT
from support.images import valley, write_images


def survey(images: Path) -> Survey:
    config = run.RunConfig(search={"source": str(images)}, output=str(images.parent / "result"))
    return run.prepare(config)[0].encoding["choices"].survey


@pytest.mark.slow
def test_a_narrow_glacier_that_moves_about_a_pixel_is_measured(tmp_path: Path) -> None:
    """0.5 to 1.4 px in the pairs, on a twelfth of the area."""
    streams = [(slice(350, 414), 170.0)]
    found = survey(write_images(tmp_path / "images", [0, 10, 20, 30], streams, shape=(768, 768), offset=0.5))
    assert found.fastest == pytest.approx(170, rel=0.25)
    assert not found.is_bound


@pytest.mark.slow
def test_motion_below_the_noise_gives_an_upper_bound(tmp_path: Path) -> None:
    found = survey(write_images(tmp_path / "images", [0, 10, 20], valley(30.0), offset=0.5))
    assert found.is_bound
    assert 30 < found.fastest < 100


def test_noise_and_false_matches_do_not_pass_for_speed() -> None:
    rng, noise = np.random.default_rng(0), np.array([300.0, 300.0, 50.0, 50.0])
    vectors = noise[:, None, None] / 2 * (rng.normal(size=(4, 60, 60, 2)) @ [1, 1j])
    vectors[:, 10:50, 30:33] += 150j
    vectors[2, :10, :10] = 5000  # a cloud
    vectors[:, 50:, :10], vectors[3, 50:, :10] = np.nan, 900  # false matches on snow
    vectors[2:, :10, 50:] = np.nan  # only the noisy pairs
    assert find_fastest(vectors, noise, np.ones(vectors.shape, bool)) == pytest.approx(150, rel=0.3)


@pytest.mark.parametrize("px_per_day", [None, 0.0, 0.002, 0.1, 1.0, 20.0])
@pytest.mark.parametrize("slow_ice", [None, False, True])
@pytest.mark.parametrize(("longest", "span"), [(200.0, SEASONAL), (365.0, ANNUAL)])
def test_any_survey_leaves_short_and_long_pairs(px_per_day, slow_ice, longest, span) -> None:
    ranges = choose_baselines(pd.DataFrame({"date_dt": [10.0, 20.0, 40.0, 80.0, longest]}), px_per_day, slow_ice)
    assert set(SHORT[: 2 if px_per_day and px_per_day >= 1 else 4]) <= set(ranges)
    assert any(chosen[:2] == span[:2] and chosen.partners for chosen in ranges)

"""The errors hold in curved flow, with the figures that `benchmarks/intervals/curved_flow.py` prints."""

from types import SimpleNamespace

import pytest
from benchmarks.intervals import curved_flow

import ogive as og
from ogive.testing.scenes import make_world
from support.sample import shared_sample
from support.series import invert_by_cell

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def spring(tmp_path_factory):
    return make_world(tmp_path_factory.mktemp("spring") / "world", curved_flow.SPRING)


def test_the_sample_holds_with_narrow_intervals() -> None:
    sample = shared_sample()
    world = SimpleNamespace(outlines=sample.outlines, catalog=sample.catalog, rock=sample.folder / "world/rock.geojson")
    scores = curved_flow.score_pairs(sample.glacier, curved_flow.measure(world, curved_flow.KERNELS["Multipass"]))
    inside, width, rmse, valid = scores.loc["ice"]
    assert 90 <= inside <= 99
    assert width < 0.11
    assert rmse < 0.032  # without half chips 0.050
    assert valid > 99
    assert scores.loc["shear margins", "inside"] > 85


@pytest.mark.parametrize(("kernel", "widest", "worst"), [("Multipass", 0.14, 0.044), ("NCC 24", 0.16, 0.052)])
def test_the_vectors_of_a_fast_spring_hold_and_so_does_their_april(spring, kernel, widest, worst) -> None:
    velocity = curved_flow.measure(spring, curved_flow.KERNELS[kernel])
    scores = curved_flow.score_pairs(spring.glacier, velocity)
    inside, width, rmse, valid = scores.loc["ice"]
    assert 90 <= inside <= 99
    assert width < widest
    assert rmse < worst
    assert valid > 85
    assert scores.loc["shear margins", "inside"] > 82
    april, with_map = (
        curved_flow.score_series(spring.glacier, invert(velocity, every=["2022-04-01", "2022-05-01"]))
        for invert in (invert_by_cell, og.invert)
    )
    for place in ("ice", "fast ice, vx"):
        # The map adds the error of a pace that so few pairs leave uncertain.
        assert with_map.loc[place, "inside"] >= 90, place
        assert with_map.loc[place, "rmse"] < 1.1 * april.loc[place, "rmse"], place
        inside, width, rmse, valid = april.loc[place]
        assert inside >= 90, place  # fast ice has about a hundred cells, so the width is the upper bound
        assert width < min(1.5 * 3.92 * rmse, 26), place

"""The mean map of Rhone Glacier agrees with the stakes that GLAMOS surveyed on its ice."""

import pytest
from benchmarks.maps import stakes

import ogive as og

pytestmark = [
    pytest.mark.long,
    pytest.mark.real("truth/glamos_stakes", "truth/glamos_stakes/rhone_pairs.zarr", "imagery/swiss_s2_rhone"),
]


@pytest.fixture(scope="module")
def pairs(data):
    """They are stored, so a change of the matcher or the filters does not show here."""
    return og.open_velocity(data / "truth/glamos_stakes/rhone_pairs.zarr")


@pytest.fixture(scope="module")
def mean(data, pairs):
    return og.mean_map(pairs, ice=data / "imagery/swiss_s2_rhone/outline.geojson")


def test_the_map_of_rhone_holds_the_stakes_within_tight_errors(mean):
    scores = stakes.score_sites(stakes.sample_map(mean, "Rhone"))
    assert scores["sites"] == scores["with a value"] == 15
    assert scores["median"] < 4.5
    assert scores["RMSE"] < 11.5
    assert scores["inside [%]"] > 86
    assert scores["median 1σ"] < 5.5


def test_a_year_of_stuck_pairs_does_not_stop_the_tongue_with_confidence(pairs, mean):
    """A stake at 2,355 m moved 28 to 33 m/yr in each year. Two of the three long pairs of its cell read under 10."""
    stake = {"x": [-1441], "y": [5_159_467]}
    cell = mean.sel(stake, method="nearest")
    assert abs(cell["v"] - 30.5) < 3 * cell["v_error"]
    year = og.invert(pairs.sel(stake, method="nearest"), mean=mean).sel(time=slice("2016-10", "2017-09")).compute()
    assert (abs(year["v"] - 30.2) < 2.5 * year["v_error"]).sum() >= 9

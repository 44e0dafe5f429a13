"""The 95 % intervals hold on real images, as `make bench-errors` scores them; Perito Moreno with its shorter pairs."""

import pytest
from benchmarks.intervals import errors

pytestmark = [pytest.mark.real, pytest.mark.long]


def test_vectors_of_perito_moreno_hold_with_rock_and_without(tmp_path):
    table = errors.across_flow(*errors.perito_moreno(tmp_path, longest=30)).set_index("errors from")
    assert table.loc["matching alone", errors.INSIDE] < 50
    honest = table.loc[["no rock, by the ice", "rock", "rock hidden in every third pair"]]
    assert honest[errors.INSIDE].between(90, 99).all(), honest
    # An interval of normal errors is 3.92 times their RMSE.
    assert (honest["width [px]"] < 5 * honest["RMSE [px]"]).all(), honest
    assert table.loc["rock", "RMSE [px]"] < 0.6 * table.loc["no rock, by the ice", "RMSE [px]"]


@pytest.mark.parametrize("site", ["Yahtse", "Kaiserberg"])
def test_stable_ground_that_the_correction_has_not_seen_holds(site, tmp_path):
    table = errors.withheld_ground(tmp_path, (site,))
    assert table[errors.INSIDE].between(90, 99).all(), table
    assert (table["width [px]"] < 6 * table["RMSE [px]"]).all(), table

"""The 95 % intervals hold on real images, as `make bench-errors` scores them; Perito Moreno with its shorter pairs."""

import importlib
import sys

import pytest

from support import ROOT, long

pytestmark = [pytest.mark.real, pytest.mark.slow]


@pytest.fixture(scope="module")
def bench(data):
    before = set(sys.modules)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(ROOT / "benchmarks")
        patch.setenv("OGIVE_DATA", str(data))
        yield importlib.import_module("errors")
    for name in {"errors", "area_errors", "real_pairs_scenes"} - before:
        sys.modules.pop(name, None)


@pytest.mark.long
def test_vectors_of_perito_moreno_hold_with_rock_and_without(bench, tmp_path):
    table = bench.across_flow(*bench.perito_moreno(tmp_path, longest=30)).set_index("errors from")
    assert table.loc["matching alone", bench.INSIDE] < 50
    honest = table.loc[["no rock, by the ice", "rock", "rock hidden in every third pair"]]
    assert honest[bench.INSIDE].between(90, 99).all(), honest
    # An interval of normal errors is 3.92 times their RMSE.
    assert (honest["width [px]"] < 5 * honest["RMSE [px]"]).all(), honest
    assert table.loc["rock", "RMSE [px]"] < 0.6 * table.loc["no rock, by the ice", "RMSE [px]"]


@pytest.mark.parametrize("site", ["Yahtse", *long("Berlin", "Kaiserberg")])
def test_stable_ground_that_the_correction_has_not_seen_holds(bench, site, tmp_path):
    table = bench.withheld_ground(tmp_path, (site,))
    assert table[bench.INSIDE].between(90, 99).all(), table
    assert (table["width [px]"] < 6 * table["RMSE [px]"]).all(), table

"""The main figures of `make bench-maps`: default runs on real mountain glaciers."""

import pyproj
import pytest
from benchmarks.maps import mean_maps

import ogive as og
from support.runs import answer_only, blank_pictures

pytestmark = [pytest.mark.real, pytest.mark.long]


@pytest.mark.real("imagery/swiss_s2_fiescher_be", "imagery/swiss_s2_oberaletsch")
@pytest.mark.parametrize(("name", "slow", "fast"), [("Fiescher", 9, 19), ("Oberaletsch", 4.2, 22)])
def test_icefalls_flow_and_basins_are_no_noise(tmp_path, name, slow, fast):
    with answer_only():
        data, run = mean_maps.run_swiss(name, tmp_path)
    with blank_pictures():
        result = og.run.report(run)
    mean = result.open_map().compute()
    scores = mean_maps.score_swiss(mean, data, pyproj.CRS(mean["mapping"].attrs["crs_wkt"]))
    assert scores["valid [%]"] > 95
    assert scores["spikes [%]"] < 4
    assert scores["slow"] < slow
    assert scores["fast"] < fast
    assert 0.8 < scores["ratio"] < 1.3
    assert "only pairs of one season" in result.notes["Mean map"]
    assert "left out, because they matched bumps that stay in place" in result.report.read_text(encoding="utf-8")


def test_rock_stands_still_in_hillshades(tmp_path):
    row = mean_maps.tabulate_khumbu(tmp_path).iloc[0]
    assert row["median miss"] < 1
    assert row["inside [%]"] > 90


def test_halves_of_the_images_agree_within_their_errors(tmp_path):
    assert mean_maps.tabulate_perito_moreno(tmp_path)["inside [%]"].min() > 90

"""The first lines of a run name a significant change of the glacier, and its report draws the speed through time."""

import re

import geopandas as gpd
import numpy as np
import pytest
import shapely

import ogive as og
from ogive.run._answer import list_histories
from ogive.run._change import describe_change
from ogive.run._html import figures
from support import long
from support.changing import BOX, WEST, list_days, make_changing, season

pytestmark = pytest.mark.slow

AREA = shapely.box(*BOX)
CHANGES = {
    "steady": (2, lambda day: 100, "^$"),
    "season": (
        2,
        lambda day: 100 + 30 * season(day),
        r"^A seasonal cycle, 7\d ± \d+ % faster around July .* around January",
    ),
    "strong season": (2, lambda day: 100 + 80 * season(day), "^A seasonal cycle, [^;]*$"),
    "trend": (3, lambda day: 110 - day / 36.5, r"^(18|19|20)\S* ± \S+ % slower in 2021 than in the same .* of 2019 "),
    "both": (
        3,
        lambda day: 100 + day / 20 + 45 * season(day, 15),
        "% faster in 2021 .*; a seasonal cycle, .* faster around January",
    ),
    "surge": (3, lambda day: np.where(day < 400, 20, 300), r"^A surge, from (1|2)\d m/yr around .* to (29|30)\d m/yr"),
    "event": (1, lambda day: 100 + 60 * (np.abs(day - 227) < 20), r"% faster in August 2019 than before \(from 10"),
    "rise": (1, lambda day: np.where(day < 70, 60, 600), r"m/yr faster after .* \(from \d\d to 5\d\d m/yr\)$"),
    "end of a surge": (3, lambda day: np.where(day < 400, 300, 30), r"^(89|90)\S* ± \S+ % slower in 2021 than"),
    "fast year": (
        3,
        lambda day: 100 + 150 * (np.abs(day - 550) < 150),
        "(m/yr faster in 2020|% slower in 2021 .* of 2020)",
    ),
    "parts differ": (3, lambda day: np.where(WEST, 100 - day / 15, 300 + day / 30), r"^[56]\S* ± \S+ % slower in 2021"),
    "parts cancel": (3, lambda day: 200 + np.where(WEST, -day, day) / 15, "^$"),
}
RARE = ("strong season", "end of a surge", "fast year", "parts cancel")


def fit(years, speed_on, outlines=None):
    pairs = make_changing(list_days(years), speed_on).pairs
    mean = og.mean_map(pairs, ice=outlines)
    return mean, og.invert(pairs, mean=mean)


@pytest.mark.parametrize("name", [*(name for name in CHANGES if name not in RARE), *long(*RARE)])
def test_the_first_lines_name_the_change(name):
    years, speed_on, expected = CHANGES[name]
    text = describe_change(list_histories(*fit(years, speed_on), AREA, None))
    assert re.search(expected, text), text


def test_a_passing_speed_up_early_in_the_year_is_not_called_a_slowdown():
    pairs = make_changing(np.arange(0, 365, 15), lambda day: 100 + 60 * (np.abs(day - 105) < 20)).pairs
    mean = og.mean_map(pairs)
    histories = list_histories(mean, og.invert(pairs, mean=mean, every="MS"), AREA, None)
    assert "% faster in April 2019 than before" in describe_change(histories)


def test_the_change_names_its_glacier_and_is_that_of_the_area():
    west, east = (shapely.box(left, BOX[1], right, BOX[3]) for left, right in [(BOX[0], 500_480), (500_480, BOX[2])])
    outlines = gpd.GeoDataFrame({"name": ["", "Westferner"], "id": ["1", "2"]}, geometry=[east, west], crs=32632)
    results = fit(3, lambda day: np.where(WEST, 30 + 270 * (day > 600), 200), outlines)
    steady, surging = list_histories(*results, AREA, outlines)
    assert describe_change([steady, surging]).startswith("On Westferner: a surge, from ")
    assert describe_change(list_histories(*results, east, outlines)) == ""
    assert surging.windows["v"].iloc[[5, -5]].tolist() == pytest.approx([30, 300], abs=5)
    assert "glacier 1" in figures.pace(steady, has_outlines=True).note


def test_a_run_without_a_series_names_no_change():
    mean, _ = fit(2, lambda day: 100 + day / 5)
    assert describe_change(list_histories(mean, None, AREA, None)) == ""


def test_a_large_glacier_is_thinned_and_shows_the_same_change(monkeypatch):
    monkeypatch.setattr("ogive.run._change._MAX_VECTORS", 1000)
    years, speed_on, expected = CHANGES["trend"]
    (glacier,) = list_histories(*fit(years, speed_on), AREA, None)
    assert glacier.series["v"].size < 1000
    assert re.search(expected, describe_change([glacier]))


@pytest.mark.parametrize("days", [470, *long(800)])
def test_windows_that_drift_through_a_strong_season_give_no_change_between_years(days):
    pairs = make_changing(np.arange(60, 60 + days, 10), lambda day: 1000 + 400 * season(day)).pairs
    mean = og.mean_map(pairs)
    assert "months" not in describe_change(list_histories(mean, og.invert(pairs, mean=mean), AREA, None))

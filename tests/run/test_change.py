"""The first lines of a run name a significant change of the glacier, and its report draws the speed through time."""

import re

import geopandas as gpd
import numpy as np
import pytest
import shapely

import ogive as og
from ogive.run._answer import find_pace
from ogive.run._change import describe_change
from ogive.run._html import figures
from support.changing import BOX, WEST, list_days, make_changing, season

AREA = shapely.box(*BOX)
CHANGES = {
    "steady": (2, lambda day: 100, "^$"),
    "season": (2, lambda day: 100 + 30 * season(day), r"^A season, (29|30|31)\S* ± \S+ % above the mean around July"),
    "strong season": (2, lambda day: 100 + 80 * season(day), "^A season, [^;]*$"),
    "trend": (3, lambda day: 110 - day / 36.5, r"^(18|19|20)\S* ± \S+ % slower in 2021 than in the same .* of 2019$"),
    "both": (3, lambda day: 100 + day / 20 + 45 * season(day, 15), "% faster in 2021 .*; a season, .* January$"),
    "surge": (3, lambda day: np.where(day < 400, 20, 300), r"^A surge, with (29|30)\d m/yr around .* and (1|2)\d m/yr"),
    "event": (1, lambda day: 100 + 60 * (np.abs(day - 227) < 20), "% faster than on average in August 2019$"),
}


@pytest.mark.parametrize("name", CHANGES)
def test_the_first_lines_name_the_change(name):
    years, speed_on, expected = CHANGES[name]
    mean = og.mean_map(make_changing(list_days(years), speed_on).pairs)
    text = describe_change(find_pace(mean, AREA, None))
    assert re.search(expected, text), text


def test_the_change_is_that_of_the_glacier_in_the_area():
    west, east = (shapely.box(left, BOX[1], right, BOX[3]) for left, right in [(BOX[0], 500_480), (500_480, BOX[2])])
    outlines = gpd.GeoDataFrame(geometry=[west, east], crs=32632)
    pairs = make_changing(list_days(2), lambda day: np.where(WEST, 80 * (1 + 0.3 * season(day)), 200)).pairs
    mean = og.mean_map(pairs, ice=outlines)
    changing, steady, both = (find_pace(mean, area, outlines) for area in (west, east, AREA))
    assert describe_change(changing).startswith("A season")
    assert describe_change(steady) == ""
    assert describe_change(both).startswith("On the largest glacier: a season")
    assert changing.list_speeds()["v"].agg(["min", "max"]).tolist() == pytest.approx([56, 104], abs=3)
    assert (steady.list_speeds()["v"] == steady.speed).all()
    notes = [figures.pace(glacier, has_outlines=True).note for glacier in (changing, steady)]
    assert ["no clear change" in note for note in notes] == [False, True]

"""Known flow in real outlines: a part of the range that `benchmarks/regions/region_widths.py` scores."""

from dataclasses import replace

import geopandas as gpd
import numpy as np
import pytest

import ogive as og
from ogive import flags
from ogive.products.regional._table import UNRESOLVED
from ogive.testing.ranges import RangeSpec, make_range
from support.runs import blank_pictures
from support.synthetic import range_scores as scores

pytestmark = [pytest.mark.real, pytest.mark.long]


def test_small_glaciers_have_the_right_mean_or_a_reason(data, tmp_path):
    inventory = gpd.read_file(data / "outlines/rgi7_alps_montblanc/Alpes_RGI7.shp")
    truth = make_range(tmp_path / "range", RangeSpec.mont_blanc(tile_size=4800.0), inventory=inventory)
    result = og.measure_region(truth.outlines, 2022, source=truth.source, output=tmp_path / "out", progress=False)
    classes = scores.score_widths(truth, result.glaciers)
    narrow = classes.loc[["(150.0, 250.0]", "(250.0, 400.0]"]]
    assert (narrow["valid"] == 1).all(), classes
    assert abs(np.average(narrow["mean miss"], weights=narrow["glaciers"])) < 0.15, classes
    assert (classes["coverage"].dropna() >= 0.9).all(), classes
    assert (result.glaciers["v_mean"].isna() == (result.glaciers["reason"] != "")).all()
    assert UNRESOLVED in (tmp_path / "out/report.html").read_text(encoding="utf-8")
    assert (result.open_mosaic()["flag"] == flags.TOO_NARROW).any()


@blank_pictures()
def test_rock_stays_stable_ground_although_the_scenes_are_tilted(data, tmp_path):
    """The ends of this tile lie as far apart in a pair as those of a tile twice as wide usually do."""
    inventory = gpd.read_file(data / "outlines/rgi7_alps_montblanc/Alpes_RGI7.shp")
    spec = replace(RangeSpec.mont_blanc(tile_size=4800.0), tilt=3.0)
    truth = make_range(tmp_path / "range", spec, inventory=inventory)
    result = og.measure_region(truth.outlines, 2022, source=truth.source, output=tmp_path / "out", progress=False)
    assert "moves" not in result.notes["Registration"]
    assert np.nanmedian(result.glaciers["v_whole_error"]) < 7

"""The first lines and the table of glaciers say where ice may be stuck, and never that moving ice stands still."""

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely
from affine import Affine
from scipy import ndimage

import ogive as og
from ogive.run._answer import Speed, describe_speed
from support.changing import BOX, WEST, make_changing
from support.wording import read_numbers

SHAPE = (176, 200)


def make_texture(seed, width=1.2):
    flat = ndimage.gaussian_filter(np.random.default_rng(seed).normal(size=SHAPE), width, mode="wrap")
    return flat / flat.std()


@pytest.mark.long
def test_yearly_scenes_of_an_icefall_give_a_speed_that_may_be_too_slow(tmp_path):
    """The tongue moves 40 m/yr. The western third keeps its relief, and gets new crevasses each year."""
    rows, columns = np.indices(SHAPE)
    (tmp_path / "images").mkdir()
    for year in range(4):
        ice = np.where(
            columns < 70, make_texture(2, 1.6) + 0.7 * make_texture(100 + year), np.roll(make_texture(1), 4 * year, 1)
        )
        image = np.where(abs(rows - 88) < 32, ice, make_texture(3)) + 0.25 * make_texture(200 + year, 0.5)
        place = {"crs": "EPSG:32632", "transform": Affine(10, 0, 600_000, 0, -10, 5_200_000), "count": 1}
        path = tmp_path / "images" / f"scene_{2018 + year}0825.tif"
        with rasterio.open(path, "w", "GTiff", *SHAPE[::-1], dtype="uint16", **place) as file:
            file.write((5000 + 400 * image).astype("uint16"), 1)
    outline = gpd.GeoDataFrame(geometry=[shapely.box(600_000, 5_198_800, 602_000, 5_199_440)], crs=32632)
    settings = {"output": tmp_path / "run", "invert": None, "workers": 1, "progress": False}
    result = og.measure(source=tmp_path / "images", ice=outline, **settings)

    note = pd.read_csv(tmp_path / "run" / "glaciers.csv")["note"].item()
    note = next(part for part in note.split("; ") if "stuck" in part)
    mean = result.open_map().compute()
    is_marked = (mean["quality"] & 32 > 0).where((mean["glacier"] > 0) & (mean["flag"] == 0))
    assert int(note.split()[0]) == pytest.approx(100 * float(is_marked.mean()), abs=2)
    assert "too slow" in note
    assert "a few weeks" in note
    assert f"{note.split()[0]} % of the measured ice reads near zero and may be faster" in result.summary["Take care"]
    page = result.report.read_text(encoding="utf-8")
    assert 'href="#a-stuck-icefall"' in page.partition(note)[2].partition("</p>")[0]
    assert page.index(result.summary["Speed"]) < page.index("<img") < page.index(note)
    assert result.summary["Speed"][0].isdigit()
    methods = og.methods(result).text
    assert "median velocity of stable ground was subtracted" in methods
    assert "offsets" not in methods


@pytest.mark.slow
def test_glaciers_that_flow_against_each_other_do_not_average_zero():
    """No offset of the images can stop both."""
    pairs = make_changing(np.array([180, 205, 240, 270]), lambda day: np.where(WEST, 25, -25), offset=8.0).pairs
    row = og.areas.table(og.mean_map(pairs), BOX).iloc[0]
    assert row["v_error"] > 20
    assert row["v"] > 20


@pytest.mark.slow
def test_stagnant_ice_without_rock_gets_no_significant_mean():
    pairs = make_changing(np.array([180, 205, 240, 270]), lambda day: 0, offset=8.0).pairs
    row = og.areas.table(og.mean_map(pairs), BOX).iloc[0]
    assert row["v"] < row["v_error"]


@pytest.mark.parametrize(
    ("speed", "numbers", "is_doubted"),
    [
        (Speed(0.0, 8.2, 54.0, 19.0, 0.9, 4e6), [0, 8, 54, 19, 5], True),
        (Speed(0.3, 1.0, np.nan, np.nan, 0.9, 4e6), [0.3, 1], True),
        (Speed(30.4, 2.6, 40.0, 0.2, 0.9, 4e6, "stuck"), [30.4, 2.6, 40, 0.2, 5], False),
        (Speed(1.0, 2.6, 40.0, 0.2, 0.9, 4e6, "stuck"), [1, 2.6, 40, 0.2, 5], True),
    ],
)
def test_a_mean_is_always_given_and_then_its_doubt(speed, numbers, is_doubted):
    headline = describe_speed(speed, has_outlines=True)
    assert read_numbers(headline) == numbers
    assert ("not clearly moving" in headline) == is_doubted

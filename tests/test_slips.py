"""What newcomers type by mistake works, or gets advice that fits."""

from pathlib import Path
from unittest.mock import Mock

import pytest

import ogive as og
from ogive import run
from ogive.errors import OgiveError
from ogive.scenes._query import parse_interval
from support.runs import answer_only
from support.valley import Valley


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("2021-2022", "2021/2022"), ("2021 – 2022", "2021/2022"), ("2021-07-01 to 2021-09", "2021-07-01/2021-09")],
)
def test_a_period_as_people_write_it(typed, meant):
    assert parse_interval(typed) == parse_interval(meant)


def test_a_sensor_in_another_spelling(tmp_path):
    valley = Valley(tmp_path, [], (30, 30))
    items = valley.sentinel(0) + valley.landsat(1)
    assert [item.id for item in og.search(None, source=items, sensor="Sentinel2")] == [items[0].id]
    assert run.RunConfig(search={"sensor": "Sentinel 1"}).search.sensor == "sentinel-1"
    with pytest.raises(OgiveError) as caught:
        og.search(None, source=items, sensor="Landsat 8")
    assert caught.value.fix == 'write "landsat"'
    assert caught.value.rule.count("aster") == 1


def test_a_web_page_saved_as_an_image_is_named_without_nesting(tmp_path):
    for day in ("20220601", "20220701"):
        (tmp_path / f"{day}.tif").write_text("\n<!DOCTYPE html><html></html>", encoding="utf-8")
    with pytest.raises(OgiveError, match=r"is a web page, not an image.*download the file itself") as caught:
        og.search(None, source=tmp_path)
    assert str(caught.value).count("found") <= 1


@pytest.mark.slow
def test_start_and_end_and_the_folder_of_a_run_and_its_methods(tmp_path):
    images = Valley(tmp_path, [(90, 60, 400.0)], (160, 240), power=200).images(0, 30, 60)
    with answer_only():
        result = og.measure(source=images, start="2022-06-15", end="2022-08", output=tmp_path / "out", progress=False)
    velocity = og.open_velocity(tmp_path / "out")
    assert [str(date)[:10] for date in velocity["acquisition_date_img1"].values] == ["2022-07-01"]
    assert velocity.encoding["source"] == str(result.velocity)
    assert "Stable ground was selected from the matches themselves" in og.methods(result).text
    with pytest.raises(OgiveError, match="start and end: stand for the dates"):
        og.measure(None, "2022", source=images, start="2022-06")


@pytest.mark.parametrize(
    ("slip", "advice"),
    [
        ({"dates": "2019"}, r"read as 2019-01-01 to 2019-12-31.*the scenes are from 2022-06-01 to 2022-07-01"),
        ({"pairs": (10, 60)}, r"pairs: .*such as \{'days': \(10, 60\)\}, not \[10, 60\]"),
        ({"pairs": {"day": (10, 60)}}, "has no field day. Fix: write days"),
        ({"overwite": True}, r"perhaps overwrite.*help\(og.measure\)"),
        ({"kernel": og.Multipass}, r"not its class \(found Multipass\). Fix: add brackets"),
    ],
)
def test_a_slip_in_measure_names_what_would_do(tmp_path, slip, advice):
    images = Valley(tmp_path, [], (30, 30)).images(0, 30)
    with pytest.raises(OgiveError, match=advice):
        og.measure(source=images, output=tmp_path / "out", progress=False, **slip)


def test_an_output_that_cannot_be_made_is_named(tmp_path, monkeypatch):
    images = Valley(tmp_path, [], (30, 30)).images(0, 30)
    monkeypatch.setattr(Path, "mkdir", Mock(side_effect=PermissionError(13, "Permission denied")))
    with pytest.raises(OgiveError, match=r"out: cannot be made \(found Permission denied\). Fix: get write access"):
        og.measure(source=images, output=tmp_path / "out", progress=False)


@pytest.mark.slow
def test_deleted_images_are_named_in_place_of_the_dates(tmp_path):
    items = og.search(None, source=Valley(tmp_path, [], (60, 60)).images(0, 30, 60))
    for image in tmp_path.rglob("*.tif"):
        image.unlink()
    with pytest.raises(OgiveError, match=r"\.tif") as caught:
        og.measure(source=items, output=tmp_path / "out", progress=False)
    assert "widen" not in str(caught.value)

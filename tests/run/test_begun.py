"""A run that was begun keeps its pixels: settings of the cube, shifts of own images, and the files themselves."""

import shutil

import geopandas as gpd
import numpy as np
import pytest
import shapely
from affine import Affine

import ogive as og
from ogive import run
from ogive.cube import _bands, _open
from ogive.errors import OgiveError, ParameterError
from ogive.run._steps.alignment import ALIGNMENT, load_alignment
from ogive.run.config import MATCHES
from support.own_scenes import save, sentinel, texture

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", autouse=True)
def _without_report():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run._reporting, "_report_stores", lambda *_, **__: None)
        yield


def settings(folder, search=None, **sections):
    usual = {
        "output": str(folder / "result"),
        "search": {"source": str(folder / "images"), **(search or {})},
        "kernel": {"name": "ncc", "chip": 16, "search": 6, "step": 8, "refine": "quadric"},
        "stable": {"find": False},
        "filters": {},
        "invert": None,
        "workers": 1,
    }
    return run.RunConfig(**usual | sections)


def start(config):
    run.run(config, progress=False)


def update(config):
    og.update(config, progress=False)


def warnings_with(caplog, text):
    return [message for message in caplog.messages if text in message]


# --- settings ---------------------------------------------------------------------------------------------------------


def acquire(folder, *numbers):
    for k in numbers:
        for seed, band in enumerate(("B08", "B04")):
            save(folder / "images" / sentinel(20 * k, band), texture((96, 96), (0, k), seed))


def area(side):
    box = gpd.GeoSeries([shapely.box(600200, 6699800 - side, 600200 + side, 6699800)], crs=32632).to_crs(4326)
    return {"aoi": box.total_bounds.tolist()}


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    folder = tmp_path_factory.mktemp("finished")
    acquire(folder, 0, 1)
    start(settings(folder))
    return folder


@pytest.fixture
def job(finished, tmp_path):
    return shutil.copytree(finished, tmp_path / "job")


@pytest.mark.parametrize("step", [start, update])
@pytest.mark.parametrize(
    ("cube", "named"),
    [
        ({"band": "red"}, r"cube.band.*red, in the run nir"),
        ({"band": {"sentinel-2": "red"}}, r"cube.band.*red, in the run nir"),
        ({"resolution": 20}, r"resolution.*20.*in the \w+ 10"),
        ({"resampling": "nearest"}, r"cube.resampling.*nearest, in the run cubic"),
        ({"cloud_mask": False}, r"cube.cloud_mask.*False, in the run True"),
    ],
)
def test_other_pixels_are_refused_and_not_saved(job, step, cube, named):
    saved = (job / "result" / "run.json").read_bytes()
    with pytest.raises(OgiveError, match=named):
        step(settings(job, cube=cube))
    assert (job / "result" / "run.json").read_bytes() == saved


@pytest.mark.parametrize("cube", [{"band": "red"}, {"resolution": 20}])
def test_an_edit_of_the_saved_settings_is_refused_by_the_store(job, cube):
    (job / "result" / "run.json").write_text(settings(job, cube=cube).model_dump_json())
    with pytest.raises(ParameterError) as caught:
        update(job / "result")
    assert caught.value.what == f"cube.{next(iter(cube))}"
    assert "--overwrite" in caught.value.fix


@pytest.mark.long
def test_matches_that_name_no_band_are_guarded_by_the_saved_settings(tmp_path, monkeypatch):
    acquire(tmp_path, 0, 1)
    with monkeypatch.context() as patch:
        patch.setattr(_open, "band_attributes", lambda *_, **__: {})
        start(settings(tmp_path))
    assert _bands.PREFIX not in og.open_velocity(tmp_path / "result" / MATCHES).attrs["provenance"]
    acquire(tmp_path, 2)
    with pytest.raises(ParameterError, match=r"cube\.band"):
        update(settings(tmp_path, cube={"band": "red"}))


@pytest.mark.long
def test_the_same_pixels_in_other_words_are_accepted(job, caplog):
    acquire(job, 2)
    update(settings(job, cube={"band": "nir", "resolution": 10}))
    update(settings(job))
    assert og.open_velocity(job / "result" / MATCHES).sizes["mid_date"] == 3
    assert not warnings_with(caplog, "Fix: make a new run") + warnings_with(caplog, "have changed")


@pytest.mark.long
def test_a_larger_area_is_reported_and_a_smaller_one_is_not(tmp_path, caplog):
    acquire(tmp_path, 0, 1)
    start(settings(tmp_path, area(400), cube={"buffer": 0}))
    for side, buffer, count in ((300, 0, 0), (700, 0, 1), (400, 0, 1), (400, 200, 2)):
        update(settings(tmp_path, area(side), cube={"buffer": buffer}))
        assert len(warnings_with(caplog, "does not grow")) == count


@pytest.mark.long
def test_leaving_out_a_stored_scene_is_reported(job, caplog):
    acquire(job, 2, 3)
    first, *_, last = sorted(item.id for item in og.local_items(job / "images"))
    update(settings(job, {"leave_out": [first, last]}))
    (warning,) = warnings_with(caplog, "leave_out")
    assert first in warning
    assert last not in warning


@pytest.mark.long
@pytest.mark.parametrize(("step", "new"), [(start, ()), (update, (2,))])
def test_a_replaced_file_is_named_once(job, caplog, step, new):
    save(job / "images" / sentinel(0, "B08"), texture((96, 96), (1, 0)))
    acquire(job, *new)
    step(settings(job))
    (warning,) = warnings_with(caplog, "have changed")
    assert sentinel(0, "B08") in warning


# --- own images -------------------------------------------------------------------------------------------------------


def fly(folder, year, east=0.0):
    """An orthophoto whose header is `east` metres off; ice flows south between x = 600080 and 600120."""
    image = texture((128, 208))
    image[:, 80:120] = texture((128, 208), (3 * (year % 10), 0), 1)[:, 80:120]
    image += 0.05 * (texture((128, 208), seed=year) - image.mean())  # or each decade would repeat the same images
    save(folder / "images" / f"ortho_{year}0801.tif", image, Affine(1, 0, 600000 + east, 0, -1, 5200000))


def on_outlines(folder, search=None):
    if not (folder / "ice.gpkg").exists():
        gpd.GeoSeries([shapely.box(600075, 5199800, 600125, 5200100)], crs=32632).to_file(folder / "ice.gpkg")
    return settings(folder, search, pairs={"days": [300, 400]}, stable={"ice": str(folder / "ice.gpkg"), "buffer": 10})


def stream_centres(folder):
    """Where each pair has its ice, east of x = 600000."""
    matches = og.open_velocity(folder / "result" / MATCHES).compute()
    assert float(np.abs(matches["vx"]).median(("y", "x")).max()) < 0.3
    moving = matches["vy"].median("y") < -1.5
    return [float(matches["x"][row].mean()) - 600000 for row in moving.values]


@pytest.mark.long
def test_a_run_that_has_lost_its_alignment_takes_the_shifts_of_its_matches(tmp_path):
    fly(tmp_path, 2000)
    fly(tmp_path, 2001)
    fly(tmp_path, 2010, -16.0)
    start(on_outlines(tmp_path))
    shifts = load_alignment(tmp_path / "result").shifts
    (tmp_path / "result" / "internal" / ALIGNMENT).unlink()
    fly(tmp_path, 2011, 16.0)
    update(on_outlines(tmp_path))
    assert stream_centres(tmp_path) == pytest.approx([84, 84], abs=4.5)
    assert np.ptp(stream_centres(tmp_path)) < 1
    renewed = load_alignment(tmp_path / "result").shifts
    assert all(renewed[name].east == shifts[name].east != 0 for name in ("ortho_20000801", "ortho_20010801"))


@pytest.mark.long
def test_a_corrected_or_missing_reference_does_not_move_the_others(tmp_path, caplog):
    fly(tmp_path, 2001, 16.0)
    fly(tmp_path, 2002)
    start(on_outlines(tmp_path))
    # Without the reference, the other old image holds the frame.
    fly(tmp_path, 2000, -12.0)
    update(on_outlines(tmp_path, {"leave_out": ["ortho_20020801"]}))
    # The reference comes back with another header.
    fly(tmp_path, 2002, 14.0)
    fly(tmp_path, 2003, -14.0)
    update(on_outlines(tmp_path))
    assert "ortho_20020801.tif" in warnings_with(caplog, "have changed")[0]
    centres = stream_centres(tmp_path)
    assert centres == pytest.approx([centres[0]] * 3, abs=1)
    for year in (2005, 2006):
        fly(tmp_path, year)
    with pytest.raises(ParameterError, match="include the reference ortho_20020801"):
        update(on_outlines(tmp_path, {"datetime": "2005/2007"}))

"""On coarse pixels, ice that flows through standing relief reads its speed, in any tiling and after an update."""

import json

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr
from affine import Affine
from scipy import ndimage

import ogive as og
from ogive.core import provenance
from ogive.cube._any_array import as_cube
from ogive.run._defaults.choices import load_choices
from ogive.run._defaults.survey import Survey
from ogive.run._plan import evidence
from ogive.store.migrations import find_obstacle
from ogive.track._coarse import decide_relief, plan_relief
from support.own_scenes import save
from support.runs import answer_only

pytestmark = pytest.mark.slow

SIDE, WEST, NORTH = 128, 420_000, 5_150_000
PX_PER_YEAR = 2.0
DATES = pd.to_datetime([f"{year}-{day}" for year in (1990, 1991, 1992) for day in ("07-20", "08-21", "09-22")])
OUTLINE = gpd.GeoSeries([shapely.box(WEST + 30 * 40, NORTH - 30 * SIDE, WEST + 30 * 88, NORTH)], crs=32632)


def make_image(date):
    """Return bumps that stand still, and fainter, finer crevasses that move south between the columns 40 and 88."""
    rng = np.random.default_rng(0)
    bumps, crevasses = (ndimage.gaussian_filter(rng.normal(size=(SIDE, SIDE)), px, mode="wrap") for px in (1.0, 0.5))
    moved = PX_PER_YEAR * (date - DATES[0]).days / 365
    crevasses[:, 40:88] = ndimage.shift(crevasses, (moved, 0), mode="grid-wrap")[:, 40:88]
    noise = np.random.default_rng(date.toordinal()).normal(0, 15, bumps.shape)
    return 5000 + 500 * bumps / bumps.std() + 130 * crevasses / crevasses.std() + noise


def make_cube(dates=DATES, pixel=30.0):
    centres = pixel * (np.arange(SIDE) + 0.5)
    coords = {"time": dates, "y": NORTH - centres, "x": WEST + centres}
    return xr.DataArray([make_image(date) for date in dates], coords, attrs={"crs": "EPSG:32632"})


def match_years(cube, **options):
    return og.track(cube, og.make_pairs(cube, days=(360, 370)), **{"ice": OUTLINE, **options}).compute()


def select_ice(velocity):
    return velocity.sel(x=slice(WEST + 30 * 52, WEST + 30 * 76))


@pytest.mark.parametrize("ice", [OUTLINE, "auto"], ids=["outlines", "none"])
def test_ice_reads_its_speed_and_rock_rests(ice):
    velocity = match_years(make_cube(), ice=ice)
    assert select_ice(velocity)["vy"].median() == pytest.approx(-30 * PX_PER_YEAR, rel=0.1)
    assert velocity["v"].sel(x=slice(None, WEST + 30 * 24)).quantile(0.95) < 3


def test_the_plain_images_read_the_relief():
    plain = og.map_overlapping(og.Multipass(), make_cube(), [(0, 3)])
    assert abs(select_ice(plain)["dy"].compute().median()) < 0.3 * PX_PER_YEAR


def test_tiles_batches_and_chunks_change_no_bit():
    cube = make_cube(DATES[::3]).where(lambda cube: cube.x + cube.y > WEST + NORTH - 2500, 0)
    kernel = og.Multipass(max_shift=32)
    whole = match_years(cube, kernel=kernel)
    xr.testing.assert_equal(match_years(cube, kernel=kernel, tile=11, batch=1), whole)
    xr.testing.assert_equal(match_years(cube.chunk(y=50), kernel=kernel, tile=9), whole)


@pytest.mark.long
def test_a_window_of_a_large_image_has_the_bits_of_the_whole():
    rng = np.random.default_rng(0)
    images = ndimage.gaussian_filter(rng.normal(size=(64, 1800)), 1) + 0.1 * rng.normal(size=(3, 64, 1800))
    coords = {"time": DATES[::3], "y": NORTH - 30.0 * np.arange(64), "x": WEST + 30.0 * np.arange(1800)}
    cube = xr.DataArray(images, coords, attrs={"crs": "EPSG:32632"})
    options = {"kernel": og.Multipass(max_shift=32, step=6), "ice": "auto"}
    xr.testing.assert_equal(match_years(cube, tile=37, **options), match_years(cube, **options))


@pytest.mark.parametrize(("pixel", "n_dates", "share"), [(30, 9, 0.35), (20, 9, 0.17), (15, 9, None), (30, 3, None)])
def test_the_pixel_and_the_years_decide(pixel, n_dates, share):
    cube = make_cube(DATES[:n_dates], pixel)
    history = provenance.read(og.track(cube, og.make_pairs(cube)))
    assert history.get(provenance.RELIEF) == share
    assert history["kernel"]["chip"] == ([32, 64] if share is None else [16, 32, 64])


def test_a_single_pair_keeps_the_plain_images():
    cube = make_cube(DATES[::6])
    assert provenance.RELIEF not in provenance.read(og.track(cube, og.make_pairs(cube, days=(700, 800))))


def test_a_long_record_is_compared_with_sixteen_scenes_of_summer():
    times = pd.date_range("1985-01-03", periods=800, freq="16D")
    cube = as_cube(make_cube(DATES[:1]).isel(time=[0] * 800).assign_coords(time=times))
    relief = plan_relief(cube, og.Multipass(), 30.0)
    assert len(relief.scenes) == 16
    assert set(times[list(relief.scenes)].month) <= set(range(6, 11))
    assert plan_relief(decide_relief(cube, is_removed=False), og.Multipass(), 30.0) is None


def measure(folder, dates, make_image=make_image):
    for date in dates:
        save(folder / "images" / f"{date:%Y%m%d}.tif", make_image(date), Affine(30, 0, WEST, 0, -30, NORTH))
    with answer_only():
        if (folder / "run").exists():
            return og.update(folder / "run", progress=False)
        return og.measure(
            source=folder / "images", ice=OUTLINE, output=folder / "run", invert=None, workers=1, progress=False
        )


@pytest.mark.long
def test_a_run_of_one_year_and_its_update_match_alike(tmp_path):
    assert provenance.read(measure(tmp_path, DATES[:3]).open_velocity())["kernel"]["chip"] == [16, 32, 64]
    updated = select_ice(measure(tmp_path, DATES[3:]).open_map()).compute()
    fresh = select_ice(measure(tmp_path / "fresh", DATES).open_map()).compute()
    assert updated["v"].median() == pytest.approx(float(fresh["v"].median()), rel=0.05)
    assert abs(updated["v"].median() - 30 * PX_PER_YEAR) < 1.96 * updated["v_error"].median() < 15


def test_an_update_of_a_single_pair_has_the_values_of_a_fresh_run(tmp_path, caplog):
    assert provenance.RELIEF not in provenance.read(measure(tmp_path, DATES[:2]).open_velocity())
    updated = measure(tmp_path, DATES[[3, 6]]).open_map()
    assert "all pairs are matched again" in caplog.text
    fresh = measure(tmp_path / "fresh", DATES[[0, 1, 3, 6]]).open_map()
    np.testing.assert_array_equal(updated[["v", "v_error"]].to_array(), fresh[["v", "v_error"]].to_array())


def test_a_run_of_fast_ice_keeps_the_plain_images(tmp_path, monkeypatch):
    monkeypatch.setattr(evidence, "_survey_scenes", lambda *_: Survey(fastest=400.0))
    assert provenance.RELIEF not in provenance.read(measure(tmp_path, DATES[:4]).open_velocity())
    assert provenance.RELIEF not in provenance.read(measure(tmp_path, DATES[4:5]).open_velocity())


@pytest.mark.long
def test_an_update_that_finds_fast_ice_goes_back_to_the_plain_images(tmp_path, monkeypatch):
    assert provenance.RELIEF in provenance.read(measure(tmp_path, DATES[:3]).open_velocity())
    monkeypatch.setattr(evidence, "_survey_scenes", lambda *_: Survey(fastest=400.0))
    assert provenance.RELIEF not in provenance.read(measure(tmp_path, DATES[3:4]).open_velocity())


def make_drifting_image(date):
    """Return still ice, and ground east of the outline that moves by 20 pixels a year."""
    image = make_image(DATES[0])
    moved = ndimage.shift(image, (20 * (date - DATES[0]).days / 365, 0), mode="grid-wrap")
    return np.hstack([image, image, moved]) + np.random.default_rng(date.toordinal()).normal(0, 15, (SIDE, 3 * SIDE))


def test_fast_ground_outside_the_outlines_does_not_count_as_fast_ice(tmp_path):
    result = measure(tmp_path, DATES[:3], make_drifting_image)
    survey = load_choices(tmp_path / "run").survey
    assert survey.fastest == pytest.approx(600, rel=0.1)
    assert survey.fastest_outlined == 0
    assert provenance.RELIEF in provenance.read(result.open_velocity())


@pytest.mark.parametrize(("pixel", "is_outdated"), [(30, True), (15, False)])
def test_coarse_matches_of_an_earlier_release_are_not_continued(pixel, is_outdated):
    history = {"kernel": {"name": "multipass"}, "cube": {"pixel_size": pixel}, "versions": {"ogive": "0.6.0"}}
    attrs = {"kind": "velocity", "source": "optical feature tracking", "provenance": json.dumps(history)}
    assert bool(find_obstacle(attrs)) == is_outdated

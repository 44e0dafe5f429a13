"""A small change of the input changes neither the headline of a run without outlines, nor its stable ground."""

import re
import shutil

import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.run._answer import describe_speed, measure_speed
from support import long
from support.coasts import COLUMN, ROW, SHAPE, VALLEY, matches, scatter
from support.runs import blank_pictures
from support.snow import PER_YEAR, make_patches
from support.wording import read_numbers

ICEFALL = 200 + 800 * np.exp(-((ROW - 20) ** 2 + (COLUMN - 50) ** 2) / 128)
"""Speeds [meter/year] that peak at 1000 amid slow ice."""


def make_map(speed, count=20, end="2020-12-31"):
    """A map with pixels of 10 m, and errors of 3 m/yr."""
    box = GeoBox(SHAPE, Affine(80, 0, 495_960, 0, -80, 5_100_000), "EPSG:32632")
    layers = {"v": speed, "v_error": 3.0, "count": count, "flag": np.uint16(0)}
    layers = {name: (("y", "x"), np.broadcast_to(values, SHAPE)) for name, values in layers.items()}
    period = {"time_coverage_start": "2020-01-01", "time_coverage_end": end}
    return xr.Dataset(layers, og.grid.georeference(box), period)


def measure(mean):
    return measure_speed(mean, og.grid.geobox_of(mean).extent.geom, is_ice=False)


def describe(mean):
    return describe_speed(measure(mean), has_outlines=False)


def test_the_fastest_ice_and_its_place_do_not_depend_on_the_box():
    whole = make_map(ICEFALL)
    assert read_numbers(describe(whole))[:2] == [975, 3]
    assert "46.039° N 9.000° E" in describe(whole)
    assert describe(whole.isel(y=slice(11, 30), x=slice(40, 57))) == describe(whole)


def test_neither_cells_of_few_pairs_nor_an_island_are_the_fastest_ice():
    is_rare = ROW > 45
    is_island = (abs(ROW - 40) < 3) & (abs(COLUMN - 10.5) < 2)
    right = describe(make_map(ICEFALL))
    assert describe(make_map(np.where(is_rare, 2000, ICEFALL), np.where(is_rare, 2, 20))) == right
    assert describe(make_map(np.where(is_island, 2000, ICEFALL))) == right
    assert describe(make_map(ICEFALL, count=1)) == right


def test_rock_does_not_dilute_a_glacier_that_is_narrower_than_the_patch():
    assert measure(make_map(np.where(abs(ROW - 30) < 2, 300.0, 1.0))).v_fastest == 300


def test_under_two_pixels_of_travel_give_the_speed_and_a_doubt():
    speed = np.where(abs(ROW - 30) < 8, 60.0, 1.0)
    brief = make_map(speed, end="2020-04-15")
    assert np.isnan(measure(brief).v_fastest)
    assert measure(brief).doubtful == pytest.approx((60, 3), abs=0.5)
    assert re.match(r"60 ± 3 .*snow or shadows", describe(brief))
    assert measure(make_map(speed, end="2020-05-15")).v_fastest == 60


def change_input(flow, places, seed):
    """Yield the matches as they are, in a smaller box, without a scene, and with a scene that lies a pixel off."""
    pairs = matches(flow, places, seed=seed)
    yield pairs
    yield pairs.isel(y=slice(5, None), x=slice(15, None))
    for scene in ("0", "3"):
        yield pairs.isel(mid_date=(pairs["image_id1"] != scene) & (pairs["image_id2"] != scene))
    yield matches(flow, places + (np.arange(places.size) == 3), seed=seed)


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "offset_px", "has_glacier"), [(1, 0.15, True), *long((0, 0.02, False))])
def test_small_changes_keep_the_ground_and_the_headline(seed, offset_px, has_glacier):
    flow = has_glacier * VALLEY + make_patches(10.0, seed)
    for pairs in change_input(flow, scatter(7, offset_px, seed), seed):
        ground = og.correct.find_stable_ground(pairs)
        assert ground.mean() > 0.35, ground.attrs["reason"]
        speed = measure(og.mean_map(og.correct.stable_ground(pairs, ground)))
        truth = abs(VALLEY).max() * PER_YEAR if has_glacier else np.nan
        assert speed.v_fastest == pytest.approx(truth, rel=0.04, nan_ok=True)


@pytest.mark.long
@pytest.mark.real("imagery/still_landsat_tatara")
def test_an_update_finds_the_ground_of_a_still_mountain(data, tmp_path):
    paths = sorted((data / "imagery/still_landsat_tatara/images").glob("*.tif"), key=lambda path: path.name[17:])
    images = tmp_path / "images"
    images.mkdir()
    for path in paths[:4]:
        shutil.copy(path, images)
    with blank_pictures():
        first = og.measure(source=images, output=tmp_path / "run", cube={"band": "red"}, invert=None, progress=False)
        assert "stable_ground" not in first.open_velocity()
        for path in paths[4:]:
            shutil.copy(path, images)
        updated = og.update(tmp_path / "run", progress=False)
    assert updated.open_velocity()["stable_ground"].mean() > 0.8
    assert updated.tables["Speed"]["v_fastest"].isna().all()

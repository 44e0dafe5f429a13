"""Matching through speckle: accuracy, true errors, and whole runs."""

from itertools import pairwise

import numpy as np
import pytest
import rasterio
import xarray as xr
from PIL import Image
from scipy.signal import resample

import ogive as og
from ogive import run
from ogive.errors import ParameterError
from ogive.kernels import Speckle
from ogive.run import runfile
from ogive.run.config import VELOCITY
from ogive.run.script import script
from ogive.testing.radar import make_radar_world, radar_series, write_rtc
from support.matching import match
from support.servers import remote_range_server


def stacked(kernel, power):
    return kernel.match_stack(list(pairwise(kernel.prepare(im, np.isfinite(im)) for im in 10 * np.log10(power))))


@pytest.mark.parametrize("looks", [1, 4, 20])
def test_speckle_has_its_looks_and_fades(looks):
    power = radar_series((160, 160), 3, texture=0, looks=looks, coherence=0.8).reshape(3, -1)
    assert power.mean() ** 2 / power.var() == pytest.approx(looks, rel=0.08)
    np.testing.assert_allclose(np.corrcoef(power)[0], [1, 0.8**2, 0.8**4], atol=0.04)


@pytest.mark.slow
@pytest.mark.parametrize(("coherence", "goal"), [(0.7, 0.10), (0.0, 0.25)])
def test_stacks_meet_the_goal_and_know_their_errors(coherence, goal):
    power = radar_series((480, 480), 4, dy=0.37, dx=-1.82, coherence=coherence)
    power[3, :200] = np.nan  # one scene ends here
    vectors = stacked(Speckle(chip=32), power)
    valid = np.isfinite(vectors["dx"])
    error = np.stack([vectors["dy"] - 0.37, vectors["dx"] + 1.82])[:, valid]
    sigma = np.stack([vectors["dy_error"], vectors["dx_error"]])[:, valid]
    assert valid.mean() > 0.95
    assert np.sqrt(np.mean(error**2)) < goal
    assert abs(error.mean(1)).max() < goal / 5
    assert 0.62 < np.mean(abs(error) < sigma) < 0.82
    assert 0.91 < np.mean(abs(error) < 1.96 * sigma) < 0.99


@pytest.mark.slow
def test_speckle_alone_is_not_taken_for_motion():
    assert np.isnan(stacked(Speckle(), radar_series((480, 480), 4, texture=0, coherence=0))["dx"]).mean() > 0.99


def test_each_component_has_its_own_error():
    coarse_in_y = np.exp(resample(np.log(radar_series((200, 360), 4, dx=0.3)), 400, axis=1))
    vectors = stacked(Speckle(chip=32), coarse_in_y)
    assert np.nanmedian(vectors["dy_error"] / vectors["dx_error"]) > 1.3


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    """Four scenes, of which the last lies 2 px too far south, as after a change of the processor."""
    folder = tmp_path_factory.mktemp("radar")
    vx = make_radar_world(folder, dates=4)
    last = max(folder.glob("*.tif"))
    with rasterio.open(last) as file:
        power = file.read(1)
    write_rtc(last, np.roll(power, 2, axis=0))
    return folder, vx.reshape(-1, 16).mean(1)[:, None]


@pytest.mark.slow
def test_stacks_are_the_default_with_the_same_bits_in_any_tiles(world):
    cube = og.open_cube(og.local_items(world[0]))
    pairs = og.make_pairs(cube)
    whole, tiled = (og.track(cube, pairs, tile=tile).compute() for tile in (None, 13))
    assert whole["stack_count"].max() > 1
    assert whole["vx"].notnull().mean() > 0.7
    assert whole["vx"].notnull().equals(whole["vx_error_px"].notnull())
    xr.testing.assert_identical(whole, tiled)
    for single in ({"stack": "none"}, {"prior": (0, 0)}, {"kernel": og.NCC()}):
        assert "stack_count" not in og.track(cube, pairs, **single)


@pytest.mark.long
def test_scenes_on_a_server_give_the_same_vectors(world, tmp_path):
    items = list(og.local_items(world[0]))[1:]
    expected = og.track(og.open_cube(items), og.make_pairs(items))["vx"].values
    with remote_range_server(world[0]) as server:
        for item in items:
            item.assets["vv"].href = f"{server.url}/{item.id}_VV.tif"
        og.write(og.track(og.open_cube(items), og.make_pairs(items)), tmp_path / "v.zarr", progress=False)
    assert np.isfinite(expected).any()
    np.testing.assert_allclose(og.open_velocity(tmp_path / "v.zarr")["vx"], expected, rtol=1e-3, atol=0.1)


@pytest.mark.slow
def test_the_run_file_of_init_takes_radar_and_its_step_is_no_flow(world, tmp_path, monkeypatch):
    folder, vx = world
    text = runfile.template().replace("source: earth-search", f"source: {folder}").replace("stack: null", "stack: 999D")
    (tmp_path / "run.yaml").write_text(text.replace(" ice: null", f" ice: {folder / 'ice.gpkg'}"))
    config = run.load(tmp_path / "run.yaml").model_copy(update={"invert": None})
    monkeypatch.setattr(run._reporting, "_report_stores", lambda *_, **__: None)  # seconds of drawing
    run.run(config, progress=False)
    velocity = og.open_velocity(tmp_path / "velocity" / VELOCITY).load()
    assert sorted(velocity["stack_count"].values) == [1, 2, 3], "one stack for each baseline"
    for error in (velocity["vx"].values - vx, velocity["vy"].values):
        on_ice = error[:, 8:16, 1:-1]
        assert np.isfinite(on_ice).mean() > 0.8
        assert abs(np.nanmean(on_ice, (1, 2))).max() < 75  # the step is 608 meter/year in its pair, 203 in the mean
    assert "Speckle(" in script(config)
    with pytest.raises(ParameterError, match="stack: none"):
        og.update(config.model_copy(update={"stack": "none"}))


def test_daugaard_jensen_has_moved_3_rows_and_8_columns(data):
    folder = data / "truth" / "daugaard_jensen_s1"
    images = [np.asarray(Image.open(folder / f"DJ_{name}.tiff"))[400:1000, 400:1000] for name in ("before", "after")]
    vectors = match(Speckle(), *(20 * np.log10(image.clip(1).astype("f4")) for image in images))
    assert np.isfinite(vectors["dx"]).mean() > 0.95
    assert np.sqrt(np.nanmean((vectors["dy"] - 3) ** 2 + (vectors["dx"] - 8) ** 2)) < 0.01

"""A run that was stopped, or has lost a small file, gives the answer that it gave before, or says what it lacks."""

import shutil
from dataclasses import replace

import pytest
import xarray as xr

import ogive as og
from ogive.errors import ParameterError, SearchError, StoreError
from ogive.run._defaults.choices import load_choices
from support import life
from support.error_fields import raises_with
from support.life import TWO_YEARS, YEAR, Settings
from support.runs import answer_only

pytestmark = pytest.mark.long


@pytest.fixture
def output(tmp_path):
    """A finished run of 2019, which has borrowed scenes, and has taken its area for the ice."""
    return shutil.copytree(life.make_run(Settings()), tmp_path / "out")


def assert_same_map(output, expected):
    xr.testing.assert_equal(og.open_velocity(output / "map.zarr"), og.open_velocity(expected / "map.zarr"))


def keep_only(output, *names):
    for path in output.iterdir():
        if not path.name.startswith(names):
            shutil.rmtree(path) if path.is_dir() else path.unlink()


def test_a_stopped_update_leaves_the_year_as_it_was(output):
    with pytest.raises(KeyboardInterrupt), life.interrupt("matches.zarr", 1, life.press_ctrl_c):
        life.update(output, Settings(TWO_YEARS))
    assert life.run(output, Settings()).summary["Period"].startswith("2019-01-01 to 2019-12-31")
    assert_same_map(output, life.make_run(Settings()))


def test_an_update_of_the_old_year_drops_the_pairs_that_a_stopped_one_had_begun(output):
    with pytest.raises(KeyboardInterrupt), life.interrupt("matches.zarr", 8, life.press_ctrl_c, repeat=True):
        life.update(output, Settings(TWO_YEARS))
    assert life.update(output, Settings()).summary["Period"].startswith("2019-01-01 to 2019-12-31")
    assert_same_map(output, life.make_run(Settings()))


def test_an_update_that_has_added_its_pairs_is_not_taken_for_the_old_year(output, caplog):
    with pytest.raises(KeyboardInterrupt), life.interrupt("matches.zarr", 1000, life.press_ctrl_c):
        life.update(output, Settings(TWO_YEARS))
    with raises_with(StoreError, rule="was extended"):
        life.run(output, Settings())
    with raises_with(StoreError, what="velocity.zarr", rule="is older", fix="ogive update"):
        og.run.report(output)
    assert life.update(output, Settings()).summary["Period"].startswith("2019-01-01 to 2020-12-31")
    assert "search.datetime: leaves out 4 scenes" in caplog.text


@pytest.mark.parametrize("command", [life.run, life.update])
def test_the_matches_alone_give_the_same_answer_and_the_same_choices(output, command, caplog):
    choices = load_choices(output)
    keep_only(output, "matches.zarr")
    command(output, Settings())
    assert_same_map(output, life.make_run(Settings()))
    assert replace(load_choices(output), usable={}) == replace(choices, usable={})
    assert (output / "internal/ice.npz").read_bytes() == (life.make_run(Settings()) / "internal/ice.npz").read_bytes()
    (warning,) = caplog.messages
    assert "choices.json" in warning


def test_lost_choices_change_no_update(output):
    (output / "choices.json").unlink()
    life.update(output, Settings(TWO_YEARS))
    assert_same_map(output, life.make_run(Settings(), Settings(TWO_YEARS)))


def test_a_report_needs_neither_choices_nor_stable_ground(output):
    with answer_only():
        before = og.run.report(output)
        keep_only(output, "run.json", "matches.zarr", "velocity.zarr", "series.zarr")
        assert og.run.report(output).summary["Speed"] == before.summary["Speed"]
    assert (output / "internal/stable.npz").exists()
    assert_same_map(output, life.make_run(Settings()))


def test_a_report_of_a_run_that_has_only_matched_says_so(output):
    keep_only(output, "run.json", "choices.json", "matches.zarr")
    with raises_with(StoreError, rule="is not finished", fix="start the run again"):
        og.run.report(output)


def test_an_update_of_a_missing_folder_does_not_ask_for_yaml(tmp_path):
    with raises_with(ParameterError, rule="holds no run", fix="output folder"):
        og.update(tmp_path / "out")


def test_a_run_with_its_own_kernel_and_baselines_needs_its_images_for_lost_choices(tmp_path):
    sections = {"kernel": {"name": "ncc"}, "pairs": {"days": [20, 120]}, "invert": None}
    life.run(tmp_path / "before", Settings(), **sections)
    output = shutil.copytree(tmp_path / "before", tmp_path / "out")
    keep_only(output, "matches.zarr", "run.json")
    with raises_with(StoreError, what="choices.json", fix="stable.ice"):
        og.run.report(output)
    life.run(output, Settings(), **sections)
    assert_same_map(output, tmp_path / "before")


def test_without_images_a_refusal_names_the_lost_settings(output, tmp_path):
    config = life.configure(output, Settings())
    config = config.model_copy(update={"search": config.search.model_copy(update={"source": str(tmp_path / "gone")})})
    (output / "run.json").unlink()
    with raises_with(SearchError, fix="run.json"):
        og.run.run(config, progress=False)
    with raises_with(StoreError, what="run.json", fix="map.zarr"):
        og.mosaic(output)


def test_a_second_run_cannot_slip_in_between_two_stores(output):
    def start_another():
        with raises_with(StoreError, rule="another run"):
            life.run(output, Settings())
        refused.append(True)

    refused = []
    with life.interrupt("stable.npz", 1, start_another):
        life.run(output, Settings(YEAR, has_lake=True))
    assert refused
    assert_same_map(output, life.make_run(Settings(), Settings(YEAR, has_lake=True)))

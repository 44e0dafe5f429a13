"""A run is replaced only by a complete one, and never by a run that has lost its lock."""

import os
import shutil
from contextlib import nullcontext
from types import SimpleNamespace
from unittest import mock

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core._storage import lock
from ogive.core._storage.objects import Bucket, folder_or_bucket, put_all
from ogive.errors import PairError, StoreError
from support import life
from support.buckets import bucket_server
from support.life import Settings
from support.runs import answer_only

pytestmark = pytest.mark.slow

OTHER = Settings("2020")
long = pytest.mark.long


@pytest.fixture
def output(tmp_path, request):
    """A copy of the run of 2019, in a folder or a bucket."""
    source = folder_or_bucket(life.make_run(Settings()))
    with bucket_server() if getattr(request, "param", "") == "bucket" else nullcontext(tmp_path) as parent:
        put_all(folder_or_bucket(f"{parent}/out"), {key: source.get(key) for key in source.objects()})
        yield f"{parent}/out"


def read_files(output):
    storage = folder_or_bucket(output)
    return {key: storage.get(key) for key in storage.objects() if not key.startswith(("internal/next", "run.lock"))}


def read_speed(output):
    return life.read_speed(og.open_velocity(f"{output}/map.zarr"))


def fail_on_real_tiles(image1, image2):
    if image1.shape[0] > 100:
        raise MemoryError("the tile is too large")
    return np.zeros((2, *image1.shape))


@pytest.fixture(scope="module")
def replaced(tmp_path_factory):
    """The run of 2019, and an overwrite by 2020 that was interrupted after its matching and then resumed."""
    output = shutil.copytree(life.make_run(Settings()), tmp_path_factory.mktemp("overwrite") / "out")
    with answer_only():
        seen = SimpleNamespace(output=output, old=og.run.report(output))
    seen.files_before = read_files(output)
    with pytest.raises(KeyboardInterrupt), life.interrupt("next/place.json", 1000, life.press_ctrl_c, repeat=True):
        life.overwrite(output, OTHER)
    seen.files_between = read_files(output)
    seen.rows_between = og.store.ledger(f"{output}/internal/next/matches.zarr")
    seen.new = life.overwrite(output, OTHER)
    return seen


def test_an_interrupted_overwrite_leaves_the_old_run_and_resumes(replaced):
    output = replaced.output
    assert replaced.files_between == replaced.files_before
    assert str(replaced.new.report) == f"{output}/report.html"
    assert b"internal" not in folder_or_bucket(output).get("run.json")
    assert og.store.ledger(f"{output}/matches.zarr") == replaced.rows_between
    assert read_speed(output) == pytest.approx(120, abs=6)
    assert not folder_or_bucket(f"{output}/internal/next").exists()


def test_the_result_of_a_replaced_run_says_so_and_opens_nothing(replaced):
    old, new = replaced.old, replaced.new
    assert "Replaced" not in repr(new)
    assert repr(old).startswith("Replaced:")
    assert old.summary["Speed"] in repr(old)
    assert "<img" not in old._repr_html_()
    for read in (old.open_map, old.open_velocity, old.open_series):
        with pytest.raises(StoreError, match="was replaced"):
            read()
    assert life.read_speed(new.open_map()) == read_speed(replaced.output)


@long
@pytest.mark.parametrize(
    ("output", "step"),
    [("folder", "next/cleared"), ("bucket", "out/series.zarr"), ("folder", "out/matches.zarr")],
    indirect=["output"],
)
def test_an_update_finishes_a_replacement_that_was_killed(output, step, monkeypatch):
    monkeypatch.setattr(lock, "HEARTBEAT_INTERVAL_S", 0.5)
    with pytest.raises(KeyboardInterrupt), life.interrupt(step, 1, life.press_ctrl_c, repeat=True):
        life.overwrite(output, OTHER)
    with answer_only():
        og.update(output, progress=False)
    expected = og.open_velocity(life.make_run(OTHER) / "series.zarr")
    xr.testing.assert_equal(og.open_velocity(f"{output}/series.zarr"), expected)


@pytest.mark.parametrize("overwrite", [False, True])
def test_filters_that_leave_no_vector_replace_nothing(output, overwrite):
    before = og.open_velocity(f"{output}/map.zarr").compute()
    config = life.configure(output, Settings(), filters={"speed_limit": {"maximum": 1e-9}})
    with pytest.raises(PairError, match="must give at least one vector"):
        og.run.run(config, progress=False, overwrite=overwrite)
    xr.testing.assert_identical(og.open_velocity(f"{output}/map.zarr"), before)


@long
def test_a_failing_function_and_broken_images_replace_nothing(output, tmp_path):
    before = read_files(output)
    config = life.configure(output, Settings())
    with pytest.raises((StoreError, MemoryError), match="too large"):
        og.run.run(config, progress=False, overwrite=True, kernel=fail_on_real_tiles)
    images = shutil.copytree(life.write_glacier() / "images", tmp_path / "images")
    for path in images.iterdir():
        os.truncate(path, path.stat().st_size // 2)
    with pytest.raises(og.OgiveError):
        life.overwrite(output, Settings(), search={**config.search.model_dump(), "source": str(images)})
    assert read_files(output) == before


@pytest.mark.parametrize("output", ["folder", pytest.param("bucket", marks=long)], indirect=True)
def test_an_overwrite_keeps_fitting_matches_and_saves_edits(output):
    rows = og.store.ledger(f"{output}/matches.zarr")
    life.edit_map(output)
    life.overwrite(output, Settings())
    assert og.store.ledger(f"{output}/matches.zarr") == rows
    (saved,) = {key.partition("/")[0] for key in folder_or_bucket(output).objects() if ".edited-" in key}
    assert life.read_speed(og.open_velocity(f"{output}/{saved}")) == pytest.approx(2 * read_speed(output))


@pytest.mark.parametrize("output", ["bucket"], indirect=True)
@pytest.mark.parametrize("step", ["stable.npz", pytest.param("map.zarr", marks=long)])
def test_a_run_that_has_lost_its_lock_writes_no_result(output, step):
    """The run sleeps for an hour, which only the calendar shows, and another takes its lock meanwhile."""
    states = []
    clocks = lock._read_clocks

    def sleep():
        Bucket(f"{output}/run.lock").put("writer.json", b"{}")
        patch.side_effect = lambda: (clocks()[0], clocks()[1] + 3600)
        states.append({key: data for key, data in read_files(output).items() if ".zarr/" in key})

    with (
        mock.patch.object(lock, "HEARTBEAT_INTERVAL_S", 0.5),
        mock.patch.object(lock, "_read_clocks", side_effect=clocks) as patch,
        life.interrupt(step, 1, sleep),
        pytest.raises(StoreError, match="another run has taken over"),
    ):
        life.run(output, Settings(has_lake=True))
    assert states == [{key: data for key, data in read_files(output).items() if ".zarr/" in key}]

"""A store that has lost objects says so when they are read, and the same write computes them again."""

import pickle
import shutil
import zipfile
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from unittest import mock

import numpy as np
import pytest
import xarray as xr
from distributed import Client

import ogive as og
from ogive import flags
from ogive.cli._stores import status
from ogive.core._storage import open_ledger, storage_of
from ogive.core._storage._ledger import LostError
from ogive.errors import StoreError
from ogive.store import _restore
from ogive.store._lost import find_losses, is_intact
from support import GOLDEN, long
from support.buckets import bucket_server
from support.error_fields import raises_with
from support.synthetic.stores import COMPUTED, contents, lazy_velocity, velocity_of_pairs

FIRST_BATCH = [(0, 0, 0), (0, 0, 1), (0, 1, 0), (0, 1, 1)]
ALL = [*FIRST_BATCH, *((1, y, x) for _, y, x in FIRST_BATCH)]
METADATA = ["*/zarr.json", "x/c/*", "y/c/*", "mid_date/c/*"]
OLD_BLOCKS = ["*/c/0/*/*", "ledger/0.*"]
LEDGER = ["ledger/plan.json", "ledger/template.zip", "ledger/computation.txt"]


def write(ds, path, **options):
    COMPUTED.clear()
    return og.write(ds, path, progress=False, **options)


def lose(path, *patterns: str) -> None:
    """Delete the objects whose keys match; those of the ledger begin with `ledger/`."""
    target = storage_of(path)
    keys = {f"/store/{key}": (target, key) for key in target.objects()}
    ledger = target.sidecar(".ledger")
    keys |= {f"/store/ledger/{key}": (ledger, key) for key in ledger.objects()}
    for pattern in patterns:
        matches = [found for name, found in keys.items() if Path(name).match(f"store/{pattern}")]
        assert matches, pattern
        for storage, key in matches:
            storage.delete(key)


def raises_lost(**fields: str):
    return raises_with(LostError, rule="has lost", fix="same write or `ogive run`", **fields)


@pytest.fixture
def path(tmp_path) -> Path:
    return write(lazy_velocity(), tmp_path / "v.zarr")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("patterns", "computed"),
    [
        (["vx/c/1/0/1"], [(1, 0, 1)]),
        (OLD_BLOCKS, FIRST_BATCH),
        (["zarr.json"], []),
        (METADATA, []),
        ([*METADATA, "ledger/template.zip"], []),
        ([*METADATA, *LEDGER, *OLD_BLOCKS], FIRST_BATCH),
        ([*METADATA, *LEDGER, *OLD_BLOCKS, "zarr.json"], FIRST_BATCH),
        ([*METADATA, *OLD_BLOCKS, "ledger/plan.json", "zarr.json"], FIRST_BATCH),
        (["*/*", "*/c/*", "*/c/*/*/*"], ALL),
    ],
    ids=[
        "a chunk",
        "blocks",
        "root",
        "axes",
        "template",
        "ledger",
        "ledger and root",
        "plan and root",
        "all but the root",
    ],
)
def test_a_loss_is_an_error_until_the_same_write_repairs_it(path, patterns, computed, caplog) -> None:
    before = contents(path)
    lose(path, *patterns)
    assert not is_intact(storage_of(path))
    with raises_lost(what=r"v\.zarr$"):
        og.open_velocity(path).compute()
    write(lazy_velocity(), path)
    assert sorted(COMPUTED) == computed
    assert "has lost" in caplog.text
    assert contents(path) == before
    assert og.verify(path).empty
    assert is_intact(storage_of(path))


@pytest.mark.slow
@pytest.mark.parametrize("patterns", [["*/zarr.json"], ["ledger/plan.json"], ["ledger/template.zip"]], ids=str)
def test_what_has_a_copy_is_read_and_restored_from_it(path, patterns) -> None:
    before, expected = contents(path), og.open_velocity(path).compute()
    lose(path, *patterns)
    xr.testing.assert_equal(og.open_velocity(path).compute(), expected)
    write(lazy_velocity(), path)
    assert (COMPUTED, contents(path)) == ([], before)
    assert og.verify(path).empty


@pytest.mark.slow
def test_folders_that_a_cleaner_has_emptied_are_written_again(path) -> None:
    before = contents(path)
    lose(path, "zarr.json", "*/*", "*/c/*", "*/c/*/*/*")
    write(lazy_velocity(), path)
    assert contents(path) == before


@pytest.mark.slow
def test_remains_are_never_mixed_with_another_computation(path) -> None:
    lose(path, *METADATA, *LEDGER, *OLD_BLOCKS)
    other = lazy_velocity().pipe(lambda ds: ds.assign(vx=ds["vx"] * 2))
    remains = contents(path)
    with raises_with(LostError, rule="does not name this computation", fix="overwrite=True"):
        write(other, path)
    assert contents(path) == remains
    write(other, path, overwrite=True, resume=True)
    np.testing.assert_array_equal(og.open_velocity(path)["vx"], other["vx"])


@pytest.mark.slow
def test_remains_without_a_plan_can_be_removed(path) -> None:
    lose(path, *METADATA, *LEDGER)
    og.store.remove(storage_of(path))
    assert list(path.parent.iterdir()) == []


@pytest.mark.slow
def test_files_of_the_user_beside_an_old_ledger_stay(path) -> None:
    shutil.rmtree(path)
    storage_of(path).put("photo.jpg", b"mine")
    with raises_with(StoreError, rule="is not an ogive store"):
        write(lazy_velocity(), path, overwrite=True)
    assert storage_of(path).objects() == ["photo.jpg"]


@pytest.mark.slow
def test_a_store_that_was_stopped_before_its_root_is_not_finished(tmp_path) -> None:
    path = tmp_path / "stopped.zarr"
    with (
        pytest.raises(KeyboardInterrupt),
        mock.patch.object(_restore, "mark_unfinished", side_effect=KeyboardInterrupt),
    ):
        write(lazy_velocity(), path)
    assert not (path / "zarr.json").exists()
    for look in (og.open_velocity, og.open_store, og.status):
        with raises_with(StoreError, rule="is not finished", fix="run the same write again"):
            look(path)
    write(lazy_velocity(), path)
    assert og.verify(path).empty


@pytest.mark.slow
def test_blocks_that_were_left_out_are_not_lost(tmp_path) -> None:
    where = np.zeros((40, 48), bool)
    where[-1, 0] = True
    path = write(lazy_velocity(), tmp_path / "v.zarr", where=where)
    assert (og.open_velocity(path)["flag"] == flags.NOT_COMPUTED).mean() == 0.75
    lose(path, "vx/c/1/1/0")
    with raises_lost(value="vx/c/1/1/0"):
        og.open_velocity(path).compute()
    write(lazy_velocity(), path, where=where)
    assert COMPUTED == [(1, 1, 0)]


@pytest.mark.slow
def test_a_copy_without_ledger_may_lack_empty_chunks_but_no_metadata(tmp_path) -> None:
    ds = velocity_of_pairs(0, 4).pipe(lambda ds: ds.assign(vy=ds["vx"]))
    dates = {f"acquisition_date_img{k}": ds["mid_date"].variable + np.timedelta64(k, "D") for k in (1, 2)}
    copy = shutil.copytree(write(ds.assign_coords(dates), tmp_path / "a.zarr"), tmp_path / "copy.zarr")
    lose(copy, "vx/c/0/0/0")  # it has no value, so xarray would not write it
    np.testing.assert_array_equal(og.open_velocity(copy)["vx"], ds["vx"])
    lose(copy, "vx/zarr.json")
    with raises_lost(value="vx/zarr.json"):
        og.open_velocity(copy)


@pytest.mark.slow
def test_an_unfinished_store_needs_only_its_finished_blocks(path) -> None:
    lose(path, "*/c/1/1/1")
    og.verify(path, repair=True)
    assert (og.open_velocity(path, partial=True)["flag"] == flags.NOT_COMPUTED).mean() == 1 / 8
    lose(path, "vx/c/1/0/0")
    with raises_lost(value="vx/c/1/0/0"):
        og.open_velocity(path, partial=True).compute()


@pytest.mark.slow
def test_shards_and_variables_of_fewer_dimensions_are_checked(tmp_path) -> None:
    ds = lazy_velocity((4, 512, 1024), (2, 512, 512))
    ds["count"] = ds["flag"].sum("mid_date").astype("f4")
    path = write(ds, tmp_path / "v.zarr")
    assert b"sharding_indexed" in (path / "vx" / "zarr.json").read_bytes()
    lose(path, "vx/c/1/0/1", "count/c/0/0")
    for name in ("vx", "count"):
        with raises_lost(value=f"{name}/c"):
            og.open_store(path)[name].compute()
    assert find_losses(*open_ledger(path)).blocks == {"1.0.1", "0.0.0"}


@pytest.mark.slow
@pytest.mark.parametrize("schema", sorted(GOLDEN.glob("schema-*.zip")), ids=lambda path: path.stem)
def test_stores_of_every_schema_are_checked(schema, tmp_path) -> None:
    with zipfile.ZipFile(schema) as archive:
        archive.extractall(tmp_path)
    for path in (tmp_path / "velocity.zarr", tmp_path / "series.zarr"):
        assert is_intact(storage_of(path))
        lose(path, "vx/c/0/0/0")
        with raises_lost(value="vx/c/0/0/0"):
            og.open_velocity(path)["vx"].compute()


@pytest.mark.slow
def test_an_extended_store_is_repaired_even_during_the_next_append(tmp_path, caplog) -> None:
    path = write(velocity_of_pairs(0, 4), tmp_path / "v.zarr")
    og.append(velocity_of_pairs(4, 8), path, progress=False)
    before = contents(path)
    attrs = og.open_velocity(path).attrs
    lose(path, *OLD_BLOCKS, "x/zarr.json", "x/c/0")

    def interrupt(row) -> None:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        og.append(velocity_of_pairs(8, 12), path, progress=False, watch=interrupt)
    assert "has lost objects of 4 of its 8 blocks" in caplog.text
    write(velocity_of_pairs(0, 8).assign_attrs(attrs), path)
    assert sorted(COMPUTED) == FIRST_BATCH
    assert contents(path) == before


def test_the_status_counts_blocks_that_have_lost_objects(path, capsys) -> None:
    lose(path, "vx/c/0/*/*")
    status(str(path), as_json=True)
    assert '"incomplete": 4' in capsys.readouterr().out


@pytest.mark.slow
def test_a_pickled_dataset_and_a_write_from_it_report_the_loss(path, tmp_path) -> None:
    opened = pickle.loads(pickle.dumps(og.open_velocity(path)))
    lose(path, "vx/c/1/0/1")
    with raises_with(StoreError, rule="1 of 8 blocks failed", value="has lost.*vx/c/1/0/1"):
        write(opened, tmp_path / "copy.zarr")


@pytest.mark.slow
@pytest.mark.usefixtures("fresh_workers")
@pytest.mark.parametrize("on_workers", [False, *long(True)])
def test_a_bucket_is_read_without_listing_and_repaired(on_workers, monkeypatch) -> None:
    with bucket_server() as bucket:
        url = write(lazy_velocity(), f"{bucket}/expired-{on_workers}.zarr")
        before = contents(url)
        lose(url, "*/zarr.json", *OLD_BLOCKS)
        with monkeypatch.context() as patch:
            patch.delattr("obstore.list")
            opened = og.open_velocity(url)
        cluster = partial(Client, n_workers=1, threads_per_worker=1, host="127.0.0.1", dashboard_address="127.0.0.1:0")
        with cluster() if on_workers else nullcontext(), raises_lost(value="vx/c/0"):
            opened["vx"].compute()
        write(lazy_velocity(), url)
        assert sorted(COMPUTED) == FIRST_BATCH
        assert contents(url) == before

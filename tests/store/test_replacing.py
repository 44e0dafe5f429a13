"""A finished store is replaced only by a finished one, and an open dataset never mixes the two."""

import itertools
import pickle
import shutil
import sys
import time
from contextlib import contextmanager, suppress
from unittest import mock

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core._storage import drafts, lock, storage_of
from ogive.core._storage.objects import Bucket, Folder
from ogive.errors import StoreError
from ogive.store import _opening, _write
from support import long
from support.buckets import bucket_server
from support.error_fields import raises_with
from support.synthetic.stores import COMPUTED, contents, lazy_velocity, velocity_of_pairs

OLD = lazy_velocity((4, 8, 8), (2, 8, 8))
NEW = OLD.assign(vx=OLD["vx"] * 2)
"""It has the metadata of the old store, so only the ledger tells them apart."""


def write(ds, path, **options):
    COMPUTED.clear()
    return og.write(ds, path, progress=False, workers=1, **options)


def interrupt(row) -> None:
    if row is not None:
        raise KeyboardInterrupt


def list_names(folder) -> set[str]:
    return {key.split("/")[0] for key in storage_of(folder).objects()}


@pytest.fixture(params=["folder", pytest.param("bucket", marks=pytest.mark.slow)])
def folder(request, tmp_path):
    if request.param == "folder":
        yield tmp_path
    else:
        with bucket_server() as url:
            yield f"{url}/{tmp_path.name}"


def test_an_open_dataset_asks_to_be_opened_again(folder) -> None:
    path = write(OLD, f"{folder}/v.zarr")
    opened = pickle.loads(pickle.dumps(og.open_store(path)))
    write(NEW, path, overwrite=True)
    for selection in (opened["vx"], opened["vx"][::3, 1]):
        with raises_with(StoreError, rule="was replaced", fix="open it again"):
            selection.compute()
    np.testing.assert_array_equal(og.open_store(path)["vx"], NEW["vx"])
    assert list_names(folder) == {"v.zarr", "v.zarr.ledger"}


@pytest.mark.slow
def test_so_does_one_of_an_earlier_release_whose_chunks_are_older_than_its_root(folder) -> None:
    pause_s = 0.6 if isinstance(folder, str) else 0  # a bucket tells times to the second, and a folder's do not count
    path = write(OLD, f"{folder}/v.zarr", watch=lambda row: time.sleep(pause_s))
    storage_of(f"{path}.ledger").delete("write_id.txt")
    opened = og.open_store(path)
    opened["vx"][:2].compute()
    write(NEW, path, overwrite=True)
    with raises_with(StoreError, fix="open it again"):
        opened["vx"].compute()


@pytest.mark.slow
@pytest.mark.parametrize("folder", ["folder", *long("bucket")], indirect=True)
def test_an_append_leaves_an_open_dataset_its_numbers(folder) -> None:
    path = write(velocity_of_pairs(0, 6), f"{folder}/v.zarr")
    opened = og.open_store(path)
    og.append(velocity_of_pairs(6, 9), path, progress=False)
    np.testing.assert_array_equal(opened["vx"], velocity_of_pairs(0, 6)["vx"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("folder", "options"),
    [("folder", {}), ("folder", {"overwrite": True, "resume": True}), *long(("bucket", {}))],
    indirect=["folder"],
)
def test_the_old_store_stays_until_an_interrupted_overwrite_is_finished(folder, options) -> None:
    path = write(OLD, f"{folder}/v.zarr")
    opened = og.open_store(path)
    with pytest.raises(KeyboardInterrupt):
        write(lazy_velocity(), path, overwrite=True, watch=interrupt)
    for reader in (opened, xr.open_zarr(storage_of(path).zarr())):
        np.testing.assert_array_equal(reader["vx"], OLD["vx"])
    n_done = og.status(path)["done"]
    assert 0 < n_done < og.status(path)["blocks"] == 8
    write(lazy_velocity(), path, **options)
    assert len(COMPUTED) == 8 - n_done
    assert contents(path) == contents(write(lazy_velocity(), f"{folder}/whole.zarr"))


@pytest.mark.slow
@pytest.mark.parametrize("folder", ["folder", *long("bucket")], indirect=True)
def test_a_draft_that_is_no_longer_wanted_is_deleted(folder) -> None:
    path = write(OLD, f"{folder}/v.zarr")
    with pytest.raises(KeyboardInterrupt):
        write(NEW, path, overwrite=True, watch=interrupt)
    write(OLD, path)
    assert (COMPUTED, list_names(folder)) == ([], {"v.zarr", "v.zarr.ledger"})


@pytest.mark.slow
def test_a_store_can_be_replaced_by_what_is_computed_from_it(tmp_path) -> None:
    path = write(OLD, tmp_path / "v.zarr")
    backup = shutil.copytree(path, tmp_path / "v.zarr.old")
    opened = og.open_store(path)
    write(opened.assign(vx=opened["vx"] * 2), path, overwrite=True)
    np.testing.assert_array_equal(og.open_store(path)["vx"], NEW["vx"])
    assert backup.exists()


@contextmanager
def stopping_swap(last_step: int):
    """Let the swap of a write take so many steps."""
    steps = itertools.count()

    def counted(real):
        def step(*arguments):
            if next(steps) >= last_step:
                raise KeyboardInterrupt
            return real(*arguments)

        return step

    def swap(*arguments, **options):
        with pytest.MonkeyPatch.context() as patch:
            for owner, names in ((Folder, "rename delete clear"), (Bucket, "delete delete_all"), (drafts, "copy_all")):
                for name in names.split():
                    patch.setattr(owner, name, counted(getattr(owner, name)))
            drafts.finish_swap(*arguments, **options)

    with mock.patch.object(_write, "finish_swap", swap), suppress(KeyboardInterrupt):
        yield


@pytest.mark.slow
@pytest.mark.parametrize("folder", ["folder", *long("bucket")], indirect=True)
def test_a_swap_may_stop_after_any_step(folder) -> None:
    old, new = OLD["vx"].values, NEW["vx"].values
    whole = contents(write(NEW, f"{folder}/v.zarr"))
    is_swapped = False
    n_steps = 0
    while not is_swapped:
        path = write(OLD, f"{folder}/v.zarr", overwrite=True)
        before = og.open_store(path)
        with stopping_swap(n_steps):
            write(NEW, path, overwrite=True)
            is_swapped = True
        found = [og.open_store(path)["vx"].values]
        with suppress(FileNotFoundError):
            found.append(xr.open_zarr(storage_of(path).zarr())["vx"].values)
        assert all(any(np.array_equal(vx, one, equal_nan=True) for one in (old, new)) for vx in found), n_steps
        try:
            np.testing.assert_array_equal(before["vx"].values, old)
        except StoreError as error:
            assert "open it again" in error.fix  # noqa: PT017
        write(NEW, path)
        assert (COMPUTED, contents(path), list_names(folder)) == ([], whole, {"v.zarr", "v.zarr.ledger"})
        n_steps += 1
    assert n_steps > 10


@pytest.mark.slow
@pytest.mark.parametrize("folder", ["folder", *long("bucket")], indirect=True)
def test_a_store_that_is_swapped_while_it_is_opened_opens_as_the_new_one(folder, monkeypatch) -> None:
    path = write(OLD, f"{folder}/v.zarr")
    read_plan = _opening._read_plan

    def swap_first(*arguments, **options):
        monkeypatch.setattr(_opening, "_read_plan", read_plan)
        write(lazy_velocity(), path, overwrite=True)
        return read_plan(*arguments, **options)

    monkeypatch.setattr(_opening, "_read_plan", swap_first)
    xr.testing.assert_equal(og.open_store(path), lazy_velocity())


@pytest.fixture
def link(tmp_path):
    """Return a function that links names in the folder `home` to those in `scratch`, and returns the store's link."""
    if sys.platform == "win32":
        pytest.skip("links need special rights")
    for name in ("home", "scratch"):
        (tmp_path / name).mkdir()

    def make(*names):
        for name in names:
            (tmp_path / "home" / name).symlink_to(f"../scratch/{name}")
        return tmp_path / "home" / "v.zarr"

    return make


@pytest.mark.slow
def test_links_to_a_store_and_its_ledger_stand_for_the_original(link, tmp_path) -> None:
    original = write(OLD, tmp_path / "scratch" / "v.zarr")
    path = link("v.zarr", "v.zarr.ledger")
    with lock.only_writer(storage_of(original)), raises_with(StoreError, rule="another run"):
        write(NEW, path, overwrite=True)
    write(NEW, path, overwrite=True)
    assert [entry.is_symlink() for entry in path.parent.iterdir()] == [True, True]
    assert list_names(original.parent) == {"v.zarr", "v.zarr.ledger"}
    assert og.verify(original).empty
    np.testing.assert_array_equal(og.open_store(path)["vx"], NEW["vx"])


@pytest.mark.slow
@pytest.mark.parametrize("is_finished", [True, False])
@pytest.mark.parametrize("moved", ["v.zarr", "v.zarr.ledger"])
def test_a_single_link_gives_way_to_the_new_store(link, moved, is_finished, tmp_path) -> None:
    path = tmp_path / "home" / "v.zarr"
    with suppress(KeyboardInterrupt):
        write(OLD, path, watch=None if is_finished else interrupt)
    path.with_name(moved).rename(tmp_path / "scratch" / moved)
    assert og.status(link(moved))["done"] > 0
    write(NEW, path, overwrite=True)
    assert sorted(entry.name for entry in path.parent.iterdir()) == ["v.zarr", "v.zarr.ledger"]
    assert og.verify(path).empty
    np.testing.assert_array_equal(og.open_store(path)["vx"], NEW["vx"])


def test_a_successor_takes_the_place_of_a_link_to_a_removed_store(link, tmp_path) -> None:
    """So a run moves its new stores up."""
    path = link("v.zarr")
    successor = Folder(tmp_path / "next")
    successor.put("key", b"ice")
    successor.rename(Folder(path))
    assert Folder(path).get("key") == b"ice"

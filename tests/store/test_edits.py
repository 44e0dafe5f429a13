"""A store that a user has edited opens as xarray opens it, and ogive never mixes its ledger's values in."""

import numpy as np
import pytest
import xarray as xr
import zarr
from zarr.codecs import GzipCodec
from zarr.storage import ObjectStore

import ogive as og
from ogive.core._storage import storage_of
from ogive.core._storage._ledger import LostError
from ogive.core._storage.objects import Bucket
from ogive.errors import StoreError
from support import long
from support.buckets import bucket_server
from support.error_fields import raises_with
from support.synthetic.stores import COMPUTED, contents, velocity_of_pairs

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:.*([Cc]onsolidated|FixedLengthUTF32)")]


def make_pairs(first: int = 0, last: int = 8) -> xr.Dataset:
    """Their dates run backwards, and their first block is empty; so sorting empties another."""
    pairs = velocity_of_pairs(first, last)
    dates = {f"acquisition_date_img{k}": pairs["mid_date"].variable + np.timedelta64(2 * k - 3, "D") for k in (1, 2)}
    return pairs.assign(vy=-pairs["vx"]).assign_coords(dates)


def sort(ds, path):
    ds.sortby("mid_date").to_zarr(path, mode="r+")


def add_variable(ds, path):
    ds.assign(mine=ds["vx"] > 0)[["mine"]].to_zarr(path, mode="a")


def scale_map(ds, path):
    zarr.open_array(path, path="vx", mode="r+")[:] = 2 * ds["vx"].values


EDITS = {
    "sorted": sort,
    "a new variable": add_variable,
    "a scaled map": scale_map,
    "a new variable, saved with all others": lambda ds, path: ds.assign(mine=ds["vx"] > 0).to_zarr(path, mode="a"),
    "other errors": lambda ds, path: ds.assign(vx_error=ds["vx_error"] * 3).to_zarr(path, mode="r+"),
    "appended": lambda ds, path: ds.isel(mid_date=slice(4)).to_zarr(path, append_dim="mid_date"),
    "saved again": lambda ds, path: ds.to_zarr(path, mode="w"),
    "not consolidated": lambda ds, path: ds.to_zarr(path, mode="w", consolidated=False),
    "cropped": lambda ds, path: ds.isel(x=slice(5, 30), mid_date=[5, 1]).drop_encoding().to_zarr(path, mode="w"),
    "saved from ogive": lambda ds, path: og.open_velocity(path).load().to_zarr(path, mode="w"),
    "another codec": lambda ds, path: ds.to_zarr(path, mode="w", encoding={"vx": {"compressors": [GzipCodec()]}}),
}


def write_and_edit(path, edit):
    og.write(make_pairs(), path, progress=False)
    edit(xr.open_zarr(path).load(), path)
    return xr.open_zarr(path).load()


def assert_same(found, expected):
    for name in expected.variables:
        np.testing.assert_array_equal(found[name], expected[name], name)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "v.zarr"


@pytest.mark.parametrize(
    "edit",
    [
        *("sorted", "other errors", "appended", "not consolidated", "cropped", "another codec"),
        *long("a new variable", "a scaled map", "saved again", "saved from ogive"),
    ],
)
def test_ogive_reads_what_xarray_reads_until_the_store_is_replaced(path, edit) -> None:
    edited = write_and_edit(path, EDITS[edit])
    opened = og.open_velocity(path)
    assert_same(opened, edited)
    og.write(make_pairs(0, 4), path, overwrite=True, progress=False)
    with raises_with(StoreError, fix="open it again"):
        opened["vx"].compute()


def test_the_next_opening_of_a_bucket_sees_an_edit() -> None:
    with bucket_server() as bucket:
        url = og.write(make_pairs(), f"{bucket}/edited.zarr", progress=False)
        before = og.open_velocity(url).load()
        writable = zarr.storage.ObjectStore(storage_of(url).store)
        sort(xr.open_zarr(writable).load(), writable)
        assert_same(og.open_velocity(url), before.sortby("mid_date"))


def test_a_store_of_another_kind_opens_after_any_edit(path) -> None:
    og.write(xr.Dataset({"depth": (("y", "x"), np.ones((4, 6)))}).chunk(2), path, progress=False)
    edited = xr.open_zarr(path).load().isel(x=slice(3)).drop_encoding().assign(zero=("y", np.zeros(4, int)))
    edited.to_zarr(path, mode="w")
    assert_same(og.open_store(path), edited)


def test_a_lost_chunk_stays_an_error_beside_an_edit(path) -> None:
    write_and_edit(path, add_variable)
    for key in ("vx/c/1/0/1", "vx_error/c/0", "x/c/0"):
        (path / key).rename(path.with_name("away"))
        with raises_with(LostError, value=key):
            og.open_velocity(path).compute()
        path.with_name("away").rename(path / key)


def test_a_damaged_neighbour_is_no_edit(path) -> None:
    og.write(make_pairs(), path, progress=False)
    (path / "vx/c/1/0/1").unlink()
    (path / "vx/c/0/0/1").write_bytes(b"damaged")
    with raises_with(LostError, value="vx/c/1/0/1"):
        og.open_velocity(path)["vx"][4:].compute()


def test_a_sorted_store_is_not_continued_until_the_edit_is_undone(path) -> None:
    write_and_edit(path, sort)
    before = contents(path)
    for function, pairs in ((og.append, make_pairs(8, 12)), (og.write, make_pairs())):
        with raises_with(StoreError, rule="was edited", value="acquisition_date_img1", fix="repair=True"):
            function(pairs, path, progress=False)
    assert contents(path) == before
    og.verify(path, repair=True)
    og.write(make_pairs(), path, progress=False)
    og.append(make_pairs(8, 12), path, progress=False)
    assert_same(og.open_velocity(path), make_pairs(0, 12))


def test_the_same_write_keeps_an_added_variable(path) -> None:
    edited = write_and_edit(path, EDITS["a new variable, saved with all others"])
    COMPUTED.clear()
    og.write(make_pairs(), path, progress=False)
    assert not COMPUTED
    assert_same(og.open_velocity(path), edited)


@pytest.mark.parametrize("edit", [sort, add_variable, scale_map])
def test_a_renewal_keeps_a_copy_of_the_edits(path, edit, caplog) -> None:
    edited = write_and_edit(path, edit)
    for n_pairs in (12, 4):
        og.write(make_pairs(0, n_pairs), path, overwrite=True, resume=True, progress=False)
    (copy,) = path.parent.glob("*.edited-*")
    assert copy.name in caplog.text
    assert_same(og.open_velocity(copy), edited)


@pytest.mark.parametrize("is_edited", [True, *long(False)])
def test_a_renewal_in_a_bucket_keeps_a_copy_of_edited_values(is_edited) -> None:
    with bucket_server() as bucket:
        path = f"{bucket}/v.zarr"
        og.write(make_pairs(), path, overwrite=True, resume=True, progress=False)
        if is_edited:
            store = ObjectStore(Bucket(path).store)
            scale_map(xr.open_zarr(store).load(), store)
        before = og.open_velocity(path).compute()
        og.write(make_pairs(0, 4), path, overwrite=True, resume=True, progress=False)
        copies = {key.partition("/")[0] for key in Bucket(bucket).objects() if ".edited-" in key}
        assert len(copies) == is_edited
        for name in copies:
            assert_same(og.open_velocity(f"{bucket}/{name}"), before)


def test_a_store_whose_attributes_were_dropped_opens_and_is_never_replaced(path) -> None:
    edited = write_and_edit(path, lambda ds, path: ds.drop_attrs(deep=False).to_zarr(path, mode="w"))
    np.testing.assert_array_equal(og.open_velocity(path)["vx"], edited["vx"])
    with raises_with(StoreError, fix="rename it"):
        og.write(make_pairs(), path, overwrite=True, resume=True, progress=False)
    path.rename(path.with_name("mine.zarr"))
    assert og.verify(og.write(make_pairs(), path, progress=False)).empty

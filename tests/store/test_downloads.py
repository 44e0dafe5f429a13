"""Pairs are cut so that a column reads only its own chunks, and a process downloads each of them once."""

from collections import Counter

import numpy as np
import pytest
import xarray as xr
import zarr

import ogive as og
from ogive.core._columns import read_in_columns
from ogive.core._storage._ledger import LostError
from ogive.store import _schema
from support.buckets import bucket_front, bucket_server
from support.servers import range_server
from support.synthetic.stores import contents, lazy_velocity

pytestmark = pytest.mark.slow


def make_pairs(n_pairs: int, cells: tuple[int, int] = (70, 37), tile: int = 192, batch: int = 16) -> xr.Dataset:
    pairs = lazy_velocity((n_pairs, *cells), (batch, tile, tile))
    names = ("mid_date", np.arange(n_pairs).astype(str).astype(object))
    return pairs.assign_coords(image_id1=names, image_id2=names)


@pytest.mark.parametrize(("n_pairs", "cells"), [(70, (67, 101)), (1030, (37, 37))])
def test_a_column_downloads_its_share_of_an_odd_grid(n_pairs, cells, tmp_path) -> None:
    pairs = make_pairs(n_pairs, cells, batch=n_pairs // 3)
    path = og.write(pairs, tmp_path / "v.zarr", progress=False)
    np.testing.assert_array_equal(xr.open_zarr(path)["vx"], pairs["vx"])
    stored = sum(file.stat().st_size for file in path.glob("vx/c/*/*/*"))
    with range_server(tmp_path) as server:
        column = read_in_columns(og.open_velocity(f"{server.url}/v.zarr"))["vx"].data.blocks[0, 0, 0].compute()
        downloaded = sum(request.size for request in server.requests if "/vx/c/" in request.path)
    assert downloaded < 1.1 * stored * column.size / pairs["vx"].size


def test_a_bucket_is_read_once_and_stays_readable_through_an_append() -> None:
    pairs = make_pairs(44)
    expected = pairs["vx"].values[:40]
    with bucket_server() as bucket, bucket_front() as front:
        requests = Counter()
        front.refuse = lambda request: requests.update([(request.command, request.path.partition(".zarr")[2])])
        url = og.write(pairs.isel(mid_date=slice(40)), f"{bucket}/once.zarr", progress=False)
        opened = og.open_velocity(url)["vx"]
        for part in (np.s_[:], np.s_[:], np.s_[:, 40:50, 33:]):
            np.testing.assert_array_equal(opened[part], expected[part])
        assert requests["GET", "/vx/c/1/0/0"] == 1

        opened = og.open_velocity(url)["vx"]
        np.testing.assert_array_equal(opened[:, :5, :5], expected[:, :5, :5])
        og.append(pairs.isel(mid_date=slice(40, None)), url, progress=False)
        np.testing.assert_array_equal(opened[:, 40:, 33:], expected[:, 40:, 33:])


def test_a_store_with_whole_blocks_keeps_them(tmp_path, monkeypatch) -> None:
    pairs = make_pairs(44)
    first = pairs.isel(mid_date=slice(40))
    with monkeypatch.context() as earlier:
        earlier.setattr(_schema, "_choose_pair_chunks", lambda shape, block, *_, **__: block)
        path, remains = (og.write(first, tmp_path / name, progress=False) for name in ("v.zarr", "w.zarr"))
    before = contents(path)
    (tmp_path / "v.zarr.ledger/template.zip").unlink()
    og.write(first, path, progress=False)
    assert contents(path) == before
    og.append(pairs.isel(mid_date=slice(40, None)), path, progress=False)
    assert zarr.open_array(path / "vx").chunks == (16, 70, 37)
    np.testing.assert_array_equal(og.open_velocity(path)["vx"], pairs["vx"])

    for key in (".ledger/template.zip", ".ledger/plan.json", "/zarr.json"):
        (tmp_path / f"w.zarr{key}").unlink()
    with pytest.raises(LostError):
        og.write(first, remains, progress=False)

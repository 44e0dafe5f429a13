"""The public `map_overlapping`, and how cubes in Dask chunks scale."""

import os
from collections import Counter

import dask.array as da
import numpy as np
import pandas as pd
import pytest
import xarray as xr

import ogive as og
from ogive import store
from ogive.errors import PairError, ParameterError, StoreError
from ogive.store._tasks import BlockGrid
from ogive.track import blocks
from support.own_scenes import texture

KERNEL = og.NCC(chip=16, search=5, step=8)
IMAGES = np.stack([texture((100, 131), (k, -2 * k)) for k in range(3)])
PAIRS = [(0, 1), (0, -1), (1, 0)]


@pytest.fixture(scope="module")
def expected():
    return og.map_overlapping(KERNEL, IMAGES, PAIRS).compute()


def test_a_plain_array_gives_its_shifts_in_pixels(expected):
    np.testing.assert_allclose(expected["dx"].median(("y", "x")), [-2, -4, 2], atol=0.01)
    np.testing.assert_allclose(expected["dy"].median(("y", "x")), [1, 2, -1], atol=0.01)
    assert expected["x"].values[:2].tolist() == [3.5, 11.5]
    assert expected["i2"].values.tolist() == [1, 2, 0]


@pytest.mark.parametrize(("chunks", "tile", "batch"), [((1, 33, 47), 9, 2), ((2, 100, 7), 99, 1), (-1, 7, 3)])
def test_any_chunks_give_the_same_bits(expected, chunks, tile, batch):
    found = og.map_overlapping(KERNEL, da.from_array(IMAGES, chunks), PAIRS, tile=tile, batch=batch)
    xr.testing.assert_identical(found.compute(), expected)


@pytest.mark.slow
def test_a_function_is_a_kernel_and_its_result_can_be_stored(tmp_path):
    def measure(first, second, valid_first, valid_second):
        change = (second - first)[32:-32:8, 32:-32:8]
        return np.ones(change.shape), np.zeros(change.shape), change

    images = np.stack([IMAGES[0], np.roll(IMAGES[0], 1, 0)])
    lazy = og.map_overlapping(measure, images, [(0, 1)], tile=7)
    stored = xr.open_zarr(og.write(lazy, tmp_path / "shifts.zarr", progress=False))
    assert (stored["dy"] == 1).all()
    np.testing.assert_allclose(stored["corr"][0], (images[1] - images[0])[:96:8, :128:8], atol=1e-3)


@pytest.mark.slow
def test_track_is_the_same_in_metres(moving):
    cube, _ = moving(vy=1.0, vx=-1.0)
    pairs = og.make_pairs(cube)[:1]
    shifts = og.map_overlapping(KERNEL, cube.isel(time=[2, 1, 0]), pairs).compute()
    velocity = og.track(cube, pairs, KERNEL, lengths="map").compute()
    assert velocity["vx"].count() > 500
    np.testing.assert_allclose([365 * shifts["dx"], -365 * shifts["dy"]], [velocity["vx"], velocity["vy"]], rtol=1e-6)
    np.testing.assert_array_equal(shifts["x"], velocity["x"])


@pytest.mark.parametrize("pairs", [[], (0, 1), [(0, 3)], [(0, 1.5)], [(0, 1), (2,)], pd.DataFrame({"a": [0]})])
def test_pairs_must_be_positions(pairs):
    with pytest.raises(PairError, match="positions from 0 to 2"):
        og.map_overlapping(KERNEL, IMAGES, pairs)


def test_arguments_in_the_order_of_track_are_refused():
    with pytest.raises(ParameterError, match="kernel: must be a kernel"):
        og.map_overlapping(IMAGES, PAIRS, KERNEL)


@pytest.mark.slow
def test_a_block_reads_only_its_own_dates():
    reads = Counter()

    def read(block_id):
        reads[block_id[0]] += 1
        return IMAGES[[block_id[0] % 3]]

    images = da.map_blocks(read, chunks=((1,) * 300, (100,), (131,)), meta=np.empty((0, 0, 0)))
    lazy = og.map_overlapping(KERNEL, images, [(k, k + 1) for k in range(299)], batch=2)
    assert not reads
    assert lazy["dx"][150].count() > 50
    assert reads == {150: 1, 151: 1, 152: 1}


def test_a_task_carries_only_its_windows_of_a_large_cube_in_memory(expected, monkeypatch):
    monkeypatch.setattr(blocks, "_MAX_CARRIED_BYTES", 1000)
    images = np.tile(IMAGES, (20, 1, 1))
    lazy = og.map_overlapping(KERNEL, images, [(0, 1), (0, 2), (1, 0)], batch=1)
    assert max(len(blob) for _, (_, blob, _) in BlockGrid(lazy).tasks()) < images.nbytes / 20
    xr.testing.assert_identical(lazy.compute(), expected)


@pytest.mark.slow
def test_two_workers_resume_after_a_kill_and_take_a_persisted_cube(expected, tmp_path):
    permit, path = tmp_path / "permit", tmp_path / "shifts.zarr"

    def read(chunk, block_id):
        if block_id[0] == 2 and not permit.exists():
            os.kill(os.getpid(), 9)
        return chunk

    def plan(images):
        return og.map_overlapping(KERNEL, images, PAIRS, batch=1)

    images = da.from_array(IMAGES, (1, 50, 50)).map_blocks(read, meta=IMAGES[:0, :0, :0])
    with og.cluster.connect("local", workers=2, timeout=60, silence_logs=50) as client:
        client.run_on_scheduler(lambda dask_scheduler: setattr(dask_scheduler, "allowed_failures", 0))
        with pytest.raises(StoreError, match="KilledWorker"):
            og.write(plan(images), path, client=client, progress=False)
        done = [row for row in store.ledger(path) if row["status"] == "done"]
        permit.touch()
        og.write(plan(images), path, client=client, progress=False)
        og.write(plan(images.persist()), tmp_path / "persisted.zarr", client=client, progress=False)
    assert done
    assert all(row in store.ledger(path) for row in done)
    for written in (path, tmp_path / "persisted.zarr"):
        np.testing.assert_array_equal(xr.open_zarr(written)["dx"], expected["dx"])


@pytest.mark.slow
def test_dated_images_on_a_map_lead_through_a_store_to_a_series(moving, tmp_path):
    cube = moving()[0].isel(y=slice(64), x=slice(72))
    path = og.write(
        og.map_overlapping(KERNEL, cube, [(0, 1), (0, 2), (1, 2)]), tmp_path / "shifts.zarr", progress=False
    )
    tracked = og.track(cube, og.make_pairs(cube), KERNEL).compute()
    assert og.open_store(path)["dx"].dims == ("pair", "y", "x")
    np.testing.assert_array_equal(og.open_velocity(path)["vx"], tracked["vx"])
    for stored in (path, xr.open_zarr(path)):
        np.testing.assert_array_equal(og.invert(stored)["vx"], og.invert(tracked)["vx"])


def test_shifts_without_dates_are_refused_with_the_way_to_velocities(expected):
    with pytest.raises(ParameterError, match=r"ogive\.track"):
        og.invert(expected)

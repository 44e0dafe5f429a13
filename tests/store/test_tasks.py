"""What the task of a block carries, and how its graph is computed."""

import zlib
from unittest import mock

import cloudpickle
import dask
import numpy as np
import pandas as pd
import pytest

import ogive as og
from ogive.cube._unreadable import unwrap_lazy
from ogive.store import _tasks
from ogive.store._schema import add_derived
from ogive.store._tasks import BlockGrid
from ogive.track.blocks import MatchJob
from support.items import GRID

pytestmark = pytest.mark.slow


def test_a_task_carries_its_own_scenes_also_of_a_selection(moving) -> None:
    dates = tuple(pd.date_range("2021-07-01", periods=40).strftime("%Y-%m-%d"))
    cube = moving(dates, vy=0.5, vx=-0.6, grid=GRID[:64, :64])[0].isel(time=[3, 9, 20, 30, 31])
    lazy = og.track(cube, og.make_pairs(cube, days=(5, 11)), og.NCC(chip=16, search=2, step=8), batch=1)
    expected = lazy["vx"].values
    assert np.isfinite(expected).any((1, 2)).all()
    tasks = list(BlockGrid(add_derived(lazy)).tasks())
    assert len(tasks) == 4
    for pair, (_, (_, packed, _)) in enumerate(tasks):
        graph, keys = cloudpickle.loads(packed)
        (windows,) = (task.func.source for task in graph.values() if isinstance(getattr(task, "func", 0), MatchJob))
        assert len(unwrap_lazy(windows.image).scenes) == len(unwrap_lazy(windows.mask).scenes) == 2 + 8
        np.testing.assert_array_equal(dask.get(graph, keys["vx"])[0], expected[pair])


def test_the_batches_of_a_short_cube_share_one_copy_of_it(moving) -> None:
    """A copy for each batch takes memory that `explain` does not count, and much if the loader holds pixels."""
    cube, _ = moving(vy=0.5, vx=-0.6, grid=GRID[:64, :64])
    lazy = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=2, step=8), batch=1)
    with mock.patch.object(_tasks, "zlib", wraps=zlib) as packing:
        graphs = [cloudpickle.loads(packed) for _, (_, packed, _) in BlockGrid(lazy).tasks()]
    assert len(graphs) > 1
    assert packing.compress.call_count == packing.decompress.call_count == 1


def test_pairs_in_several_blocks_can_be_cut_anew_in_space(moving, tmp_path) -> None:
    """`chunk` also makes the labels and errors of the pairs lazy, each in one piece."""
    cube, _ = moving(vy=0.5, vx=-0.6, grid=GRID[:64, :64])
    lazy = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=2, step=8), batch=2)
    stored = og.open_velocity(og.write(lazy.chunk(y=4, x=8), tmp_path / "cut.zarr", progress=False))
    for name in ("vx", "vx_error"):
        np.testing.assert_array_equal(stored[name], lazy[name])

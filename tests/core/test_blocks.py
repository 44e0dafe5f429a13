"""A user's own job gets from `explain` and `write` what `track` and `invert` get."""

import logging
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace

import dask.array as da
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core.blocks import BlockCost, BlockJob, find_jobs
from ogive.errors import ClusterError, StoreError
from ogive.store import search_warning
from ogive.store._preflight.shared_files import find_scene_files
from ogive.store._resume import fingerprint
from ogive.store.explain import TASK, UNUSED, assert_fits
from ogive.testing.velocity_cubes import velocity_cube

HEIGHTS = np.arange(48.0).reshape(6, 8)


@dataclass(frozen=True)
class Scale(BlockJob):
    factor: float = 2.0
    memory_bytes: int = 10**8

    def __call__(self, block, offset=0.0):
        return self.factor * block + offset

    def cost(self, context):
        return BlockCost(memory_bytes=self.memory_bytes, read_bytes=context.array.nbytes)


class Located(Scale):
    def __call__(self, block, block_id=None):
        return self.factor * block


class Stated(Scale):
    def identity(self, context):
        return (self.factor,)


def dataset(array) -> xr.Dataset:
    return xr.Dataset({"dh": (("y", "x"), array)}, {"y": np.arange(6.0), "x": np.arange(8.0)})


def apply(job, values=None, **keywords) -> xr.Dataset:
    values = da.from_array(HEIGHTS, (3, 4)) if values is None else values
    return dataset(da.map_blocks(job, values, dtype=float, meta=np.empty((0, 0)), **keywords))


def client_with(memory_bytes: int) -> SimpleNamespace:
    return SimpleNamespace(
        status="running",
        nthreads=lambda: {"worker": 1},
        scheduler=SimpleNamespace(identity=None),
        sync=lambda *_, **__: {"workers": {"worker": {"memory_limit": memory_bytes}}},
    )


def test_a_job_is_found_however_dask_calls_it() -> None:
    job, heights = Scale(), dataset(da.from_array(HEIGHTS, (3, 4)))
    results = [
        apply(job),
        apply(Located()),
        dataset(da.map_overlap(job, heights["dh"].data, depth=1, boundary=0, dtype=float)),
        xr.apply_ufunc(job, heights, dask="parallelized", output_dtypes=[float], kwargs={"offset": 0.0}),
    ]
    for result in results:
        (context,) = find_jobs(result.assign(twice=2 * result["dh"]))
        assert isinstance(context.job, Scale)
        assert (context.block_count, context.dims, len(context.inputs)) == (4, ("y", "x"), 1)
        np.testing.assert_array_equal(result["dh"], 2 * HEIGHTS)
    assert find_jobs(heights) == find_jobs(results[0].compute()) == []


def test_memory_adds_up_along_a_chain_of_jobs_but_not_side_by_side() -> None:
    first, second = apply(Scale()), apply(Scale(3.0, 3 * 10**8))
    chain = apply(Scale(3.0, 3 * 10**8), first["dh"].data)
    costs = [og.explain(ds) for ds in (first, chain, xr.concat([first, second], "time"))]
    assert [cost.block_gigabytes for cost in costs] == pytest.approx([TASK + UNUSED * gb for gb in (0.1, 0.4, 0.3)])
    assert [cost.blocks for cost in costs] == [4, 4, 8]
    assert [cost.read_gigabytes for cost in costs[:2]] == [HEIGHTS.nbytes / 1e9] * 2
    assert str(costs[0]).startswith("4 blocks: ")
    assert og.explain(chain, calibrate=True).minutes > 0


@pytest.mark.slow
def test_the_memory_check_does_not_depend_on_names(moving) -> None:
    cube, reader = moving()
    velocity = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=4, step=8), tile=10, batch=2)
    series = og.invert(velocity_cube("100")[0].chunk(y=4, x=3), every="60D")
    for ds in (velocity, series):
        assert og.explain(ds.rename(vx="u")) == og.explain(ds)
        assert og.explain(ds[["vy"]].rename(y="north")).block_gigabytes == og.explain(ds).block_gigabytes
    for ds in (velocity[["corr"]], apply(Scale())):
        assert assert_fits(ds, client_with(10**10)).blocks > 1
        with pytest.raises(ClusterError, match="room for a block"):
            assert_fits(ds, client_with(10**8))
    assert reader.count == 0


@pytest.mark.slow
@pytest.mark.parametrize("job_class", [Scale, Stated])
def test_a_store_is_continued_only_by_the_same_job(job_class, tmp_path, caplog) -> None:
    path = og.write(apply(job_class()), tmp_path / "dh.zarr", progress=False)
    with caplog.at_level(logging.WARNING, "ogive"):
        og.write(apply(job_class()), path, progress=False)
    assert not caplog.records
    for other in (apply(job_class(3.0)), apply(job_class(), offset=1.0), apply(partial(job_class(), offset=1.0))):
        with pytest.raises(StoreError, match="another job"):
            og.write(other, path, progress=False)
    np.testing.assert_array_equal(xr.open_zarr(path)["dh"], 2 * HEIGHTS)


def test_a_stated_identity_replaces_attributes_but_not_code() -> None:
    class Shifted(Stated):
        def __call__(self, block):
            return self.factor * block + 1

    usual, larger, shifted = (fingerprint(apply(job)) for job in (Stated(), Stated(2.0, 10**9), Shifted()))
    assert usual == larger != shifted


def test_a_job_that_fails_its_trial_writes_nothing(tmp_path) -> None:
    class Licensed(Scale):
        def worker_check(self):
            return lambda: OSError("no licence")

    ds = apply(Licensed(1.0), apply(Licensed(2.0))["dh"].data)
    with pytest.raises(OSError, match="no licence"):
        og.write(ds, tmp_path / "dh.zarr", progress=False)
    assert not any(tmp_path.iterdir())


def test_the_files_that_a_job_reads_are_known(moving) -> None:
    cube, _ = moving()

    class Reading(Scale):
        def sources(self):
            return [cube["image"].variable]

    assert {scene for scene, _ in find_scene_files(apply(Reading()))} == set(cube["scene_id"].values)
    assert not find_scene_files(apply(Scale()))


def test_a_job_checks_its_result(tmp_path) -> None:
    class Peaks:
        def inspector(self, index):
            return lambda values: [{"peak": float(values["dh"].max())}]

        def warning(self, suspects, execute, store):
            (peak,) = execute([lambda: max(rows[0]["peak"] for rows in suspects.values())])
            return f"{len(suspects)} blocks, up to {peak:g} m"

    class Checked(Stated):
        def result_check(self, context):
            return Peaks()

    path = og.write(apply(Checked()), tmp_path / "dh.zarr", progress=False)
    assert search_warning(path) == "4 blocks, up to 94 m"

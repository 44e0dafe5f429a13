"""Workers with separate, empty caches: each function is compiled by one of them."""

import sys
import time

import dask
import numpy as np
import pytest
from numba.core import event

import ogive as og
from ogive.core._jit.median import median
from support.chaos import archive
from support.pods import _machine, pods, worker

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(sys.platform != "linux", reason="each process has a folder of its own in Linux only"),
]


def ask_workers(client, counter):
    """For each worker, the signatures that it has compiled ("cache_misses") or loaded ("cache_hits")."""

    def list_signatures():
        import gc

        from ogive.core._jit.function import Compiled

        used = [one for one in gc.get_objects() if type(one) is Compiled and "entry" in vars(one)]
        return [f"{one.__module__}.{one.__name__}{types}" for one in used for types in getattr(one.stats, counter)]

    return [set(names) for names in client.run(list_signatures).values()]


def test_two_fresh_workers_compile_each_function_once(tmp_path):
    kernel = og.kernels.OrientationCorrelation(chip=16, step=8)
    with pods(tmp_path, count=2, compiled=False) as client:
        cube = og.open_cube(archive.scenes(tmp_path / "shared", 6), "nir")
        lazy = og.track(cube, og.make_pairs(cube, days=(1, 30)), kernel, tile=16, batch=4)
        store = og.write(lazy, tmp_path / "shared" / "v.zarr", client=client, progress=False)
        compiled, loaded = ask_workers(client, "cache_misses"), ask_workers(client, "cache_hits")
    assert not compiled[0] & compiled[1]
    assert loaded[0] | loaded[1]
    assert loaded[0] <= compiled[1]
    assert loaded[1] <= compiled[0]
    for number in range(2):  # each keeps the code, for a restart
        assert list((tmp_path / f"pod {number}").rglob("*.nbc"))
    np.testing.assert_allclose(og.open_velocity(store)["vx"], lazy["vx"], atol=0.01)


def test_code_outlasts_its_worker_and_a_lock_does_not(tmp_path, monkeypatch):
    def hang_while_compiling():
        class Hang(event.Listener):
            def on_start(self, _):
                (tmp_path / "compiling").touch()
                time.sleep(600)

            on_end = on_start

        if not (tmp_path / "compiling").exists():
            event.register("numba:compile", Hang())
        return median(np.arange(3, dtype="f4"), 3)

    monkeypatch.setenv("DASK_DISTRIBUTED__SCHEDULER__LOCKS__LEASE_TIMEOUT", "5s")  # for the workers
    often = {"distributed.scheduler.locks.lease-validation-interval": "1s"}
    with dask.config.set(often), pods(tmp_path, count=0) as client:
        with worker(_machine(tmp_path / "killed"), client.scheduler.address, compiled=False):
            assert client.submit(median, np.arange(5.0), 5).result(120) == 2
            interrupted = client.submit(hang_while_compiling)
            while not ((tmp_path / "compiling").exists() or interrupted.done()):
                time.sleep(0.1)
        with worker(_machine(tmp_path / "later"), client.scheduler.address, compiled=False):
            assert interrupted.result(120) == 1
            assert client.submit(median, np.arange(7.0), 7).result(120) == 3
            [[compiled]], [[loaded]] = ask_workers(client, "cache_misses"), ask_workers(client, "cache_hits")
    assert "float32" in compiled
    assert "float64" in loaded

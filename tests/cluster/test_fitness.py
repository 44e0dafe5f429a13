"""Workers that cannot compute a job get none of its blocks, and the others finish it."""

import os
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import dask.array as da
import distributed
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.cluster import _dispatch, _fitness, _placement
from ogive.cluster._affinity import Rows
from ogive.cluster._execute import assert_fit, execute
from ogive.cluster._fitness import Fitness
from ogive.cluster._patience import guard_cluster
from ogive.core.blocks import BlockCost, BlockJob
from ogive.errors import ClusterError, ParameterError, StoreError
from support import long
from support.error_fields import raises_with
from support.waiting import wait_until
from support.workers import add_worker, workers_of_kinds

pytestmark = pytest.mark.slow
TIMEOUT_S = 60
TRIED: list[int] = []
"""The names of the workers that have run the trial; they are threads of this process."""


@pytest.fixture(autouse=True)
def _quick_polls(monkeypatch) -> None:
    monkeypatch.setattr(_dispatch, "_POLL_INTERVAL_S", 0.05)
    monkeypatch.setattr(_placement, "REVIEW_S", 0.05)
    monkeypatch.setattr(_fitness, "_FILE_POLL_S", 0.05)
    TRIED.clear()


def name_worker(*_: Any) -> int:
    return distributed.get_worker().name


def need_odd_name() -> Exception | None:
    TRIED.append(name_worker())
    return None if name_worker() % 2 else ParameterError("card", rule="is missing")


def hold_worker_0(permit: str) -> None:
    wait_until(lambda: name_worker() != 0 or Path(permit).exists())


@dataclass(frozen=True)
class NameWorker(BlockJob):
    """Fills each block with the name of its worker."""

    check: Callable[[], Exception | None] | None = None

    def __call__(self, block):
        return block + name_worker()

    def cost(self, context):
        return BlockCost(memory_bytes=1000, read_bytes=0)

    def worker_check(self):
        return self.check


def make_blocks(function: Any, n_blocks: int = 8) -> xr.Dataset:
    values = da.zeros((n_blocks, 2, 2), chunks=(1, 2, 2)).map_blocks(function, meta=np.empty((0, 0, 0)))
    return xr.Dataset({"worker": (("time", "y", "x"), values)})


def write_names(ds: xr.Dataset, path: Any, client: Any, **options: Any) -> set[float]:
    og.write(ds, path, client=client, progress=False, **options)
    return set(og.open_store(path)["worker"].compute(scheduler="sync").values.ravel())


def list_warned(caplog: Any, client: Any) -> list[int]:
    """Return the name of the worker of each warning that one gets no block."""
    names = {address: info["name"] for address, info in client.scheduler_info(n_workers=-1)["workers"].items()}
    return [names[text.split()[0]] for text in caplog.messages if " gets no block: " in text]


def test_a_mixed_cluster_computes_on_the_workers_that_pass_the_trial(tmp_path, caplog) -> None:
    with workers_of_kinds({}, {}, {}, {}) as client:

        def await_trials(_: Any) -> None:
            wait_until(lambda: len(TRIED) == 4 and not any(client.processing().values()))

        ds = make_blocks(NameWorker(need_odd_name))
        assert write_names(ds, tmp_path / "a.zarr", client, watch=await_trials) <= {1, 3}
        assert sorted(list_warned(caplog, client)) == [0, 2]
    assert sorted(TRIED) == [0, 1, 2, 3]
    assert "card: is missing" in caplog.text


def test_a_trial_that_all_workers_fail_is_raised_and_nothing_is_written(tmp_path) -> None:
    with workers_of_kinds({}) as client, raises_with(ParameterError, what="card", rule="is missing"):
        write_names(make_blocks(NameWorker(need_odd_name)), tmp_path / "a.zarr", client)
    assert list(tmp_path.iterdir()) == []


def test_a_trial_that_raises_has_failed() -> None:
    with workers_of_kinds({}) as client, pytest.raises(ZeroDivisionError):
        assert_fit(Fitness([lambda: 1 / 0]), client, None)


def test_workers_that_join_are_tried(caplog) -> None:
    with workers_of_kinds() as client:
        add_worker(client, 1)
        names: set[int] = set()
        deadline = time.monotonic() + TIMEOUT_S

        def tasks() -> Iterator[Any]:
            add_worker(client, 2)
            add_worker(client, 3)
            while not (3 in names and list_warned(caplog, client)) and time.monotonic() < deadline:
                yield "block", ()

        for _, name in execute(name_worker, tasks(), client=client, fitness=Fitness([need_odd_name])):
            names.add(name)
        assert names == {1, 3}
        assert list_warned(caplog, client) == [2]


def test_a_long_trial_holds_back_neither_its_worker_s_answers_nor_other_workers(tmp_path) -> None:
    check = partial(hold_worker_0, str(tmp_path / "permit"))
    with workers_of_kinds({}, {}) as client:
        assert write_names(make_blocks(NameWorker(check)), tmp_path / "a.zarr", client) == {1}
        og.cluster.check_versions(client)
        (tmp_path / "permit").touch()


def test_only_workers_with_the_user_s_resources_are_tried_and_used(tmp_path) -> None:
    with workers_of_kinds({}, {}, {}, {"resources": {"GPU": 1}}) as client:
        ds = make_blocks(NameWorker(need_odd_name))
        assert write_names(ds, tmp_path / "a.zarr", client, resources={"GPU": 1}) == {3}
    assert TRIED == [3]


@pytest.mark.long
def test_a_trial_that_kills_its_workers_ends_the_run(monkeypatch) -> None:
    monkeypatch.setattr(_fitness, "MAX_CRASHES", 2)
    with og.cluster.connect("local", workers=1, timeout=TIMEOUT_S, silence_logs=50) as client:
        with raises_with(ClusterError, rule="survive the trial", value="^2 "):
            assert_fit(Fitness([lambda: os._exit(1)]), client, None)
        client.wait_for_workers(1, timeout=TIMEOUT_S)


def test_workers_that_retire_in_turn_fail_no_block(tmp_path) -> None:
    last, permit = 5, tmp_path / "permit"

    def outlast_workers() -> int:
        (tmp_path / f"begun {name_worker()}").touch()
        wait_until(lambda: name_worker() == last or permit.exists())
        return name_worker()

    def replace_workers() -> None:
        for name in range(last):
            wait_until((tmp_path / f"begun {name}").exists)
            client.retire_workers([client.cluster.workers[name].address], close_workers=False)
            add_worker(client, name + 1)

    with workers_of_kinds({}) as client, ThreadPoolExecutor(1) as pool:
        replaced = pool.submit(replace_workers)
        results = dict(execute(outlast_workers, [("block", ())], client=client))
        permit.touch()
        replaced.result()
    assert results == {"block": last}


def fail_on(block: Any, names: tuple[int, ...]) -> Any:
    if name_worker() in names:
        TRIED.append(name_worker())
        raise OSError("stale file handle")
    return block + name_worker()


def fail_on_0_or_work(block: Any) -> Any:
    """The others begin once worker 0 has failed twice: its first failure takes as long as many of these blocks."""
    result = fail_on(block, (0,))
    wait_until(lambda: len(TRIED) >= 2)
    time.sleep(0.02)
    return result


@pytest.mark.parametrize("name", ["a.zarr", *long("a.icechunk")])
def test_a_worker_that_alone_fails_is_named_and_its_blocks_are_computed_by_others(tmp_path, caplog, name) -> None:
    with workers_of_kinds({}, {}) as client:
        assert write_names(make_blocks(fail_on_0_or_work, 24), tmp_path / name, client) == {1}
        assert list_warned(caplog, client) == [0]
    assert "OSError: stale file handle" in caplog.text
    assert og.status(tmp_path / name) == {"blocks": 24, "done": 24, "failed": 0}


def test_workers_that_fail_at_once_take_few_tasks() -> None:
    """Their tasks raise, and are bound to them."""
    rows = Rows([map(str, range(200))], lambda _: (0, (0, 1)))
    with workers_of_kinds({}, {}, {}) as client:
        results = dict(execute(fail_on, rows, client=client, find_error=lambda _: ""))
    assert list(results.values()) == 200 * [2]
    assert 0 < len(TRIED) < 100


def test_a_block_that_fails_everywhere_fails_and_blames_no_worker(tmp_path, caplog) -> None:
    with workers_of_kinds({}, {}, {}, {}) as client:
        with raises_with(StoreError, rule="^8 of 8 blocks failed", value="stale file handle"):
            write_names(make_blocks(partial(fail_on, names=(0, 1, 2, 3))), tmp_path / "a.zarr", client)
        assert list_warned(caplog, client) == []
    assert len(TRIED) == 8 * _placement.MAX_ATTEMPTS
    assert list(tmp_path.iterdir()) == []


def test_plain_computations_of_a_run_avoid_a_bad_worker_too(caplog) -> None:
    """Outside the run, Dask's own rules hold again."""
    blocks = make_blocks(fail_on_0_or_work, 40)
    with workers_of_kinds({}, {}, {}) as client:
        with guard_cluster(client):
            assert set(blocks.compute()["worker"].values.ravel()) == {1, 2}
            assert list_warned(caplog, client) == [0]
            n_failures = len(TRIED)
            (blocks + 1).compute()
            assert len(TRIED) == n_failures
        with pytest.raises(OSError, match="stale"):
            make_blocks(fail_on_0_or_work, 41).compute()


def test_a_failed_block_waits_for_a_worker_that_is_still_on_trial(tmp_path) -> None:
    """The bad worker may be the first to pass."""
    permit = tmp_path / "permit"

    def fail_on_1() -> Any:
        permit.touch()
        return fail_on(0, (1,))

    fitness = Fitness([partial(hold_worker_0, str(permit))])
    with workers_of_kinds({}, {}) as client:
        results = execute(fail_on_1, [(str(k), ()) for k in range(6)], client=client, fitness=fitness)
        assert [name for _, name in results] == 6 * [0]
    assert TRIED


def test_a_task_is_not_handed_through_workers_that_have_died_together(tmp_path) -> None:
    """The scheduler learns of their deaths one after the other."""
    permit = tmp_path / "permit"

    def outlast_workers() -> int:
        (tmp_path / "begun").touch()
        wait_until(lambda: name_worker() == 6 or permit.exists())
        return name_worker()

    async def end_jobs(scheduler: Any) -> None:
        while scheduler.workers:
            busiest = max(scheduler.workers.values(), key=lambda worker: len(worker.processing))
            await scheduler.remove_worker(busiest.address, stimulus_id="time limit")

    def replace_workers() -> None:
        wait_until((tmp_path / "begun").exists)
        client.cluster.sync(end_jobs, client.cluster.scheduler)
        add_worker(client, 6)

    with workers_of_kinds(*6 * [{}]) as client, ThreadPoolExecutor(1) as pool:
        replaced = pool.submit(replace_workers)
        results = dict(execute(outlast_workers, [("block", ())], client=client))
        permit.touch()
        replaced.result()
    assert results == {"block": 6}


def test_a_worker_that_recovers_stays_fit() -> None:
    job = _placement.Job()

    def fail_on_a(n_tasks: int) -> None:
        for _ in range(n_tasks):
            job.n_faults.setdefault("a", 0)
            job.record_success("b", {"a": 4})

    for _ in range(3):
        fail_on_a(4)
        job.record_success("a", {})
    assert job.dropped == set()
    fail_on_a(8)
    assert job.dropped == {"a"}


def test_a_failed_task_goes_to_a_sound_worker_on_another_machine() -> None:
    failed, neighbour, failing, sound = workers = ["tcp://a:1", "tcp://a:2", "tcp://b:1", "tcp://c:1"]
    job = _placement.Job(n_faults={failing: 0})
    assert job.choose_others(set(workers), {failed}) == {sound}
    assert job.choose_others(set(workers), {failed, sound}) == {neighbour}


def is_seen_late(file: str, n_refusals: float) -> bool:
    TRIED.append(0)
    return len(TRIED) > n_refusals and Path(file).exists()


def test_workers_are_asked_again_for_a_new_folder(tmp_path, monkeypatch, caplog) -> None:
    monkeypatch.setattr(_fitness, "exists", partial(is_seen_late, n_refusals=3))
    with workers_of_kinds({}) as client:
        assert write_names(make_blocks(NameWorker()), tmp_path / "a.zarr", client) == {0}
        assert list_warned(caplog, client) == []
    assert caplog.text.count(f"for workers to see {tmp_path / 'a.zarr'}") == 1


@pytest.mark.parametrize("is_new", [False, *long(True)])
def test_a_folder_that_stays_hidden_is_refused_and_an_old_one_at_once(tmp_path, monkeypatch, is_new) -> None:
    monkeypatch.setattr(_fitness, "exists", partial(is_seen_late, n_refusals=np.inf))
    monkeypatch.setattr(_fitness, "NEW_FILE_S", 2 * is_new)
    with workers_of_kinds({}) as client, raises_with(ClusterError, rule="must see this folder"):
        (file := tmp_path / "scene.tif").touch()
        list(execute(abs, [("block", (0,))], client=client, files=lambda: [str(file)]))
    assert (len(TRIED) > 1) == is_new

"""Clusters: other versions are refused before the first task, and a store does not show where it was computed."""

import itertools
import logging
import os
import re
import signal
import subprocess
import sys
import threading
import time
import types
from collections.abc import Iterator
from contextlib import closing
from importlib.metadata import PackageNotFoundError, version
from operator import length_hint
from pathlib import Path
from platform import python_version
from typing import Any

import dask
import dask.array as da
import distributed
import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import cluster, options, store
from ogive.cluster import _backlog, _connect, _dispatch, _gateway, _placement, _versions
from ogive.cluster._affinity import Rows
from ogive.cluster._execute import execute
from ogive.cluster._versions import SCHEDULER, differences
from ogive.errors import ClusterError, ParameterError, StoreError
from support import long
from support.error_fields import raises_with
from support.synthetic.stores import contents
from support.waiting import wait_until
from support.workers import short_wait_for_workers, workers_of_kinds

SMALL = GeoBox((120, 136), Affine(10, 0, 600000, 0, -10, 5100000), "EPSG:32632")
QUIET = {"silence_logs": 50}


@pytest.fixture(scope="module")
def client() -> Iterator[Any]:
    """Two worker processes for all tests of this file."""
    with cluster.connect("local", workers=2, timeout=60, **QUIET) as client:
        yield client


def forge(**versions: str | None) -> None:
    """To be run elsewhere: some packages there have other versions, or (None) are not there; `forge()` mends it."""
    import importlib.metadata as metadata

    true = getattr(metadata, "true", metadata.version)

    def version(name: str) -> str:
        if versions.get(name, "") is None:
            raise metadata.PackageNotFoundError(name)
        return versions.get(name) or true(name)

    metadata.true, metadata.version = true, version if versions else true


def by_value(function: Any) -> Any:
    """Workers cannot import this file, so its functions travel whole."""
    return types.FunctionType(function.__code__, {"__builtins__": __builtins__}, function.__name__)


@pytest.mark.long
def test_a_local_cluster_starts_checked_and_stops_with_its_client() -> None:
    with cluster.connect("local", workers=1, threads=2, timeout=60, processes=False, **QUIET) as client:
        assert sum(client.nthreads().values()) == 2
        assert client.submit(sum, [1, 2]).result(timeout=30) == 3
        started = client.cluster
    assert started.status == distributed.core.Status.closed


@pytest.mark.long
def test_a_plain_script_starts_local_workers_and_starts_them_anew(tmp_path) -> None:
    """Without `if __name__ == "__main__"`; what the script defines is known to workers."""
    script = tmp_path / "mine.py"
    script.write_text("""
import os, signal
import ogive as og

print("script")

def twice(x):
    return 2 * x

with og.cluster.connect("local", workers=1, timeout=60) as client:
    assert client.submit(twice, 2).result(timeout=60) == 4
    ((place, number),) = client.run(os.getpid).items()
    os.kill(number, signal.SIGKILL)
    assert client.submit(twice, 3).result(timeout=60) == 6
""")
    run = subprocess.run([sys.executable, script], capture_output=True, text=True, timeout=180, cwd=tmp_path)
    assert (run.returncode, run.stdout) == (0, "script\n"), run.stderr
    assert "Traceback" not in run.stderr


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no signals to a group of processes")
def test_an_interrupt_spares_the_workers_of_an_open_cluster() -> None:
    """A notebook sends it to the kernel and all its children."""
    program = """
import os, signal, time
import ogive as og

os.setsid()
signal.signal(signal.SIGINT, signal.default_int_handler)
with og.cluster.connect("local", workers=1, timeout=60) as client:
    before = client.run(os.getpid)
    try:
        os.killpg(0, signal.SIGINT)
        time.sleep(60)
    except KeyboardInterrupt:
        client.submit(time.sleep, 1).result(timeout=60)
        print(client.run(os.getpid) == before)
"""
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=180)
    assert (run.returncode, run.stdout) == (0, "True\n"), run.stderr
    assert "Traceback" not in run.stderr


def test_a_wrong_number_of_workers_is_refused() -> None:
    for wrong in (0, (0, 2), (3, 2)):
        with pytest.raises(ParameterError, match=r"workers: .*at least 1, .*not below"):
            cluster.connect("local", workers=wrong)


@pytest.mark.slow
@pytest.mark.parametrize("is_counted", [True, *long(False)])
def test_an_adaptive_cluster_grows_on_short_blocks(is_counted: bool) -> None:
    """Two such blocks for each thread are too little work for Dask to start a worker."""
    with cluster.connect("local", workers=(1, 2), timeout=60, processes=False, **QUIET) as client:
        scheduler, tasks = client.cluster.scheduler, ((f"{k}", (0.1,)) for k in range(1200))
        assert client.cluster._adaptive.maximum == 2
        client.cluster.adapt(minimum=1, maximum=2, target_duration="1s", interval="100ms")
        with closing(execute(time.sleep, tasks, client=client, n_tasks=1200 if is_counted else None)) as results:
            assert any(len(scheduler.workers) == 2 for _ in results)
            assert 0 < len(scheduler.unrunnable) <= _backlog.MAX_PLACEHOLDERS
        wait_until(lambda: not scheduler.tasks)


@pytest.mark.slow
def test_a_scheduler_of_others_retains_nothing_of_finished_blocks() -> None:
    with workers_of_kinds({}) as client:
        scheduler = client.cluster.scheduler
        assert len(dict(execute(abs, ((f"{k}", (k,)) for k in range(50)), client=client))) == 50
        assert sum(len(computation.groups) for computation in scheduler.computations) <= 2 * len(scheduler.computations)

        async def join() -> Any:
            return await distributed.Worker(scheduler.address, nthreads=1)

        late = client.cluster.sync(join)
        lengths = [stream.recent_message_log.maxlen for stream in scheduler.stream_comms.values()]
        client.cluster.sync(late.close)
    assert lengths == 2 * [_placement.MAX_MESSAGES]


@pytest.mark.slow
def test_workers_without_ogive_are_sent_to_the_image(client) -> None:
    worker = min(client.nthreads())
    client.run(by_value(forge), ogive=None, numba=None, workers=[worker])
    try:
        with raises_with(ClusterError, rule="ogive installed", value=f"^no ogive on {worker}$", fix="image"):
            cluster.check_versions(client)
    finally:
        client.run(by_value(forge))


def test_a_size_that_the_gateway_does_not_offer_is_refused() -> None:
    with raises_with(ClusterError, rule="1CPU, 7.5Gi; large$", value="2 CPU", fix="the largest"):
        _gateway.choose_allocation(["1CPU, 7.5Gi", "large"], 2, 4)


@pytest.mark.slow
def test_all_differences_are_named_in_one_error(client) -> None:
    cluster.check_versions(client)
    one, two = sorted(client.nthreads())
    client.run(by_value(forge), zarr="0.0.1", numba=None, workers=[one])
    client.run(by_value(forge), zarr="0.0.1", workers=[two])
    named = (
        "cluster: ",
        "versions of the client",
        "Fix: use one environment",
        f"zarr 0.0.1 (here {version('zarr')}) on {one}, {two}; no numba (here {version('numba')}) on {one})",
    )
    runs = (
        cluster.check_versions,
        lambda c: cluster.connect(c.scheduler.address, timeout=30),
        lambda c: list(execute(abs, iter([("a", (-1,))]), client=c)),
    )
    try:
        for run in runs:
            with pytest.raises(ClusterError) as caught:
                run(client)
            assert all(part in str(caught.value) for part in named)
        client.run(by_value(forge), workers=[one])
        assert dict(execute(abs, iter([("a", (-1,)), ("b", (-2,))]), client=client)) == {"a": 1, "b": 2}
    finally:
        client.run(by_value(forge))
    cluster.check_versions(client)


class FakeClient:
    """A scheduler without numba, and workers of which one never answers and one has another Python."""

    asked = 0

    def run(self, function: Any, *arguments: Any, workers: list[str], on_error: str, callback_timeout: float) -> Any:
        assert on_error == "return"
        if "silent" in workers:
            self.asked += len(workers) == 1
            raise TimeoutError
        python = {"old": "3.7.1", "patch": ".".join(python_version().split(".")[:2]) + ".99"}
        return {w: function(*arguments) if arguments else python[w] for w in workers}

    def run_on_scheduler(self, function: Any, *arguments: Any, callback_timeout: float) -> Any:
        if arguments == ("numba",):
            raise PackageNotFoundError("numba")
        return function(*arguments)


def test_a_silent_worker_keeps_back_no_other_and_is_asked_once() -> None:
    here = ".".join(python_version().split(".")[:2])
    client = FakeClient()
    found = differences(client, {"patch", "old", "silent", SCHEDULER}, timeout=5)
    numba = f"no numba (here {version('numba')})"
    silent = ["no answer within 5 s"]
    assert found == {"old": [f"python 3.7.1 (here {here})"], "silent": silent, "scheduler": [numba]}
    assert client.asked == 1


def die_at_query(package: str) -> None:
    """To be run on a worker: its process ends when it is asked for the version of a package."""
    import importlib.metadata as metadata
    import os

    true = metadata.version
    metadata.version = lambda name: os._exit(1) if name == package else true(name)


@pytest.mark.slow
def test_a_worker_that_dies_during_the_version_check_is_no_mismatch() -> None:
    """A run waits for the next worker. The check alone fails, and names the true cause."""
    with cluster.connect("local", workers=1, timeout=60, **QUIET) as client:
        (first,) = client.run(by_value(die_at_query), _versions.PACKAGES[-1])
        assert dict(execute(abs, iter([("a", (-1,))]), client=client)) == {"a": 1}
        (second,) = client.run(by_value(die_at_query), _versions.PACKAGES[-1])
        assert second != first
        with raises_with(ClusterError, rule="must answer", value=f"^no answer.* on {second}$", fix="try again"):
            cluster.check_versions(client)
        client.wait_for_workers(1, timeout=60)


def test_an_existing_scheduler_is_used(client) -> None:
    with cluster.connect(client.scheduler.address, workers=2, timeout=30) as second:
        assert second.scheduler.address == client.scheduler.address
        assert len(second.nthreads()) == 2


@pytest.mark.slow
def test_connect_goes_on_with_fewer_workers_than_it_asked_for(client, monkeypatch, caplog) -> None:
    monkeypatch.setattr(_connect, "_NOTICE_INTERVAL_S", 0.05)
    monkeypatch.setattr(_connect, "_LATE_WORKERS_S", 0.5)
    with cluster.connect(client.scheduler.address, workers=9) as second:
        assert len(second.nthreads()) == 2
    assert re.search(r"waiting for 9 workers: \d+ s of at most 600 s", caplog.text)
    assert "going on with 2 of 9 workers" in caplog.text


@pytest.mark.slow
def test_an_address_where_nobody_answers_is_named() -> None:
    with pytest.raises(ClusterError, match=r"scheduler tcp://127.0.0.1:1: .*answer within 1 s \(found .*\).* Fix"):
        cluster.connect("tcp://127.0.0.1:1", timeout=1)
    with pytest.raises(ClusterError, match="scheduler nonsense://x: must answer"):
        cluster.connect("nonsense://x", timeout=1)
    with pytest.raises(ParameterError, match=r"cluster: .*'local', 'gateway' or .*address \(found 'moon'"):
        cluster.connect("moon")


@pytest.mark.slow
def test_workers_write_the_bytes_of_threads(client, moving, tmp_path) -> None:
    cube, _ = moving(grid=SMALL, vy=0.5, vx=-0.6, holes=True)
    velocity = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=2, step=8), tile=9, batch=2)
    stores = [og.write(velocity, tmp_path / "threads.zarr", progress=False)]
    stores.append(og.write(velocity, tmp_path / "2.zarr", progress=False, client=client))
    assert np.isfinite(og.open_velocity(stores[0])["vx"].values).any()
    for path in stores:
        assert og.status(path) == {"blocks": 8, "done": 8, "failed": 0}
        assert contents(path) == contents(stores[0])
        assert og.verify(path).empty


def test_a_relative_path_means_the_client_s_folder(client, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    og.write(marked(tmp_path, lambda b: b), "v.zarr", progress=False, client=client)
    assert og.status(tmp_path / "v.zarr") == {"blocks": 4, "done": 4, "failed": 0}


def marked(folder: Path, function: Any) -> xr.Dataset:
    """Four blocks of numbers, each passed through a function on the worker."""
    values = da.from_array(np.arange(16.0).reshape(1, 4, 4), (1, 2, 2)).map_blocks(function, dtype=float)
    attrs = {"kind": "velocity", "schema_version": 1, "provenance": str(folder)}
    return xr.Dataset({"vx": (("mid_date", "y", "x"), values)}, attrs=attrs)


@pytest.mark.slow
def test_failed_blocks_are_tried_anew_by_the_same_line_on_the_same_cluster(client, tmp_path) -> None:
    """The scheduler remembers tasks by name; the second run must not be answered with the rows of the first."""
    permit = tmp_path / "permit"

    def strict(block: Any) -> Any:
        if block[0, 0, 0] > 9 and not permit.exists():
            raise OSError("no permit")
        return block

    velocity, path = marked(tmp_path, strict), tmp_path / "v.zarr"
    with pytest.raises(StoreError, match=r"1 of 4 blocks failed .*OSError: no permit") as caught:
        og.write(velocity, path, progress=False, client=client)
    assert og.status(path) == {"blocks": 4, "done": 3, "failed": 1}
    permit.touch()
    og.write(velocity, path, progress=False, client=client)
    assert caught.tb is not None
    assert og.open_velocity(path)["vx"].values.ravel().tolist() == list(range(16))


@pytest.mark.slow
def test_blocks_need_no_exchange_between_workers(client, tmp_path) -> None:
    """With a client open Dask has workers exchange what a large job cuts anew; here it is told to, for a small one."""
    whole = marked(tmp_path, lambda b: b)
    large = da.ones((256, 64, 64), chunks=(1, 64, 64)).rechunk((256, 4, 4))  # after `connect` no job needs it
    assert not any(name.startswith("rechunk-p2p") for name in large.dask.layers)
    with dask.config.set({"array.rechunk.method": "p2p"}):
        doubled = whole.chunk(y=1, x=4) * 2
        cut = doubled.chunk(y=4, x=1).assign_attrs(whole.attrs)
    assert [type(layer).__name__ for layer in cut["vx"].data.dask.layers.values()].count("P2PRechunkLayer") == 2
    for path, where in ((tmp_path / "workers.zarr", client), (tmp_path / "threads.zarr", None)):
        og.write(cut, path, progress=False, client=where)
        assert og.open_velocity(path)["vx"].values.ravel().tolist() == list(range(0, 32, 2))
        og.write(cut, path, progress=False)  # the same computation


@pytest.mark.slow
def test_options_reach_the_workers(client, tmp_path) -> None:
    def attempts(block: Any) -> Any:
        return block * 0 + options.current().attempts

    with options.using(attempts=7):
        path = og.write(marked(tmp_path, attempts), tmp_path / "v.zarr", progress=False, client=client)
    assert (og.open_velocity(path)["vx"].values == 7).all()


@pytest.mark.slow
def test_few_tasks_are_in_the_scheduler_at_any_time() -> None:
    """Two per thread, and those that have just finished. The scheduler is given time to hear of each end."""
    with workers_of_kinds({"nthreads": 2}, {"nthreads": 2}) as client:
        scheduler, n_results = client.cluster.scheduler, 0
        limit = _dispatch.TASKS_PER_THREAD * 4 + 2
        tasks = iter([(f"{k}", (-k,)) for k in range(40)])
        for n_results, _ in enumerate(execute(abs, tasks, client=client), 1):
            assert 40 - length_hint(tasks) - n_results <= limit
            wait_until(lambda: len(scheduler.tasks) - len(scheduler.unrunnable) <= limit)  # placeholders have no graph
        assert n_results == 40


def address(_: Any) -> str:
    """Where a task ran."""
    return distributed.get_worker().address


@pytest.mark.long
def test_blocks_that_need_a_gpu_run_where_one_is() -> None:
    with workers_of_kinds({}, {"resources": {"GPU": 1}}) as client:
        gpus = {a for a, about in client.scheduler_info()["workers"].items() if about["resources"]}
        found = dict(execute(address, ((f"{k}", (k,)) for k in range(12)), client=client, resources={"GPU": 1}))
        assert len(gpus) == 1
        assert len(found) == 12
        assert set(found.values()) == gpus
        assert len(set(dict(execute(address, ((f"{k}", (k,)) for k in range(40)), client=client)).values())) == 2


@pytest.mark.long
def test_without_a_gpu_such_a_run_ends() -> None:
    message = r"cluster: .*GPU=1 within 1 s .*1 worker\b.* Fix: .*--resources GPU=1"
    with (
        workers_of_kinds({}) as client,
        short_wait_for_workers(),
        pytest.raises(ClusterError, match=message),
    ):
        list(execute(abs, iter([("a", (-1,))]), client=client, resources={"GPU": 1}))


@pytest.mark.parametrize("allowed_deaths", [0, 1])
def test_tasks_whose_workers_are_all_gone_go_to_those_that_came_instead(monkeypatch, tmp_path, allowed_deaths) -> None:
    """Dask's count of deaths decides whether a task is tried again."""
    monkeypatch.setattr(_dispatch, "_POLL_INTERVAL_S", 0.05)
    monkeypatch.setattr(_placement, "REVIEW_S", 0.05)
    monkeypatch.setattr(_dispatch, "FETCH_TIMEOUT_S", 1.0)  # for a result that died with its worker
    permit, begun = tmp_path / "permit", tmp_path / "begun"
    with workers_of_kinds({}) as client:
        client.cluster.scheduler.allowed_failures = allowed_deaths
        (first,) = client.nthreads()
        new: list[Any] = []

        def slow(k: int) -> int:
            while k == 1 and distributed.get_worker().address == first and not permit.exists():
                begun.touch()
                time.sleep(0.05)
            return k

        async def replace() -> None:
            await client.cluster.workers[0].close(executor_wait=False)
            new.append(await distributed.Worker(client.scheduler.address, nthreads=1))

        def tasks() -> Iterator[Any]:
            yield from (("0", (0,)), ("1", (1,)))
            wait_until(begun.exists)  # only the loss of a worker that has the task counts
            client.cluster.sync(replace)
            yield from (("2", (2,)), ("3", (3,)))

        found = dict(execute(slow, tasks(), client=client))
        permit.touch()
        client.cluster.sync(new[0].close)
    outcome = found.pop("1")
    assert outcome == 1 if allowed_deaths else isinstance(outcome, distributed.KilledWorker)
    assert found == {"0": 0, "2": 2, "3": 3}


@pytest.mark.long
def test_a_cluster_that_loses_all_its_workers_ends_the_run() -> None:
    with (
        cluster.connect("local", workers=1, timeout=60, processes=False, **QUIET) as client,
        short_wait_for_workers(),
        pytest.raises(ClusterError, match=r"cluster: .*worker within 1 s .*0 workers"),
    ):
        for name, _ in execute(abs, ((f"{k}", (-k,)) for k in range(10**6)), client=client):
            if name == "3":
                client.cluster.scale(0)


@pytest.mark.long
def test_workers_that_are_all_paused_end_the_run() -> None:
    """They begin nothing as long as memory is short, which may be for ever."""
    message = r"within 1 s .*1 worker, 1 .*paused .*memory.* Fix: .*more memory"
    with cluster.connect("local", workers=1, timeout=60, processes=False, memory_limit="8GB", **QUIET) as client:
        # Only now: `connect` would wait in vain for a worker that has paused already.
        client.run(lambda dask_worker: setattr(dask_worker.memory_manager, "memory_limit", 50_000_000))
        with short_wait_for_workers(), pytest.raises(ClusterError, match=message):
            list(execute(abs, ((f"{k}", (-k,)) for k in range(10**6)), client=client))


@pytest.fixture
def processes(tmp_path) -> Iterator[Any]:
    """Starts `dask scheduler` and `dask worker` as processes of their own, and kills them at the end."""
    started: list[subprocess.Popen[bytes]] = []

    def start(*command: str, path: Path | None = None) -> subprocess.Popen[bytes]:
        environment = dict(os.environ)
        if path is not None:
            environment["PYTHONPATH"] = os.pathsep.join([str(path), environment.get("PYTHONPATH", "")])
        with (tmp_path / f"log{len(started)}").open("wb") as log:
            started.append(
                subprocess.Popen(
                    [sys.executable, "-m", "dask", *command, "--no-dashboard"],
                    cwd=tmp_path,
                    env=environment,
                    stdout=log,
                    stderr=subprocess.STDOUT,
                    start_new_session=True,
                )
            )
        return started[-1]

    yield start
    for process in started:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.mark.long
def test_a_worker_that_joins_with_another_version_gets_no_block(processes, tmp_path, caplog) -> None:
    fake = tmp_path / "fake" / "ogive-99.dist-info"
    fake.mkdir(parents=True)
    (fake / "METADATA").write_text("Metadata-Version: 2.1\nName: ogive\nVersion: 99\n")
    with cluster.connect("local", workers=1, timeout=60, processes=False, protocol="tcp://", **QUIET) as client:
        ours = set(client.nthreads())
        at = client.scheduler.address
        processes("worker", at, "--no-nanny", "--nthreads", "1", "--local-directory", str(tmp_path), path=fake.parent)
        end = time.monotonic() + 120

        def tasks() -> Iterator[Any]:
            k = 0
            while "ogive 99" not in caplog.text and time.monotonic() < end:
                yield f"{k}", (k,)
                k += 1
                time.sleep(0.01)
            yield from ((f"late {k}", (k,)) for k in range(200))

        with caplog.at_level(logging.WARNING, logger="ogive"):
            found = dict(execute(address, tasks(), client=client))
        assert set(found.values()) == ours
        assert len(found) > 200
        (joined,) = set(client.nthreads()) - ours
        assert re.search(rf"{joined} gets no block: .*ogive 99 \(here {re.escape(version('ogive'))}\)", caplog.text)


@pytest.mark.long
def test_a_run_whose_scheduler_dies_ends(processes, tmp_path) -> None:
    scheduler = processes("scheduler", "--port", "0", "--host", "127.0.0.1", "--scheduler-file", "at.json")
    wait_until((tmp_path / "at.json").exists)
    processes("worker", "--scheduler-file", "at.json", "--no-nanny", "--nthreads", "1")
    with distributed.Client(scheduler_file=str(tmp_path / "at.json"), timeout=60) as client:
        client.wait_for_workers(1, timeout=120)
        with pytest.raises(ClusterError, match=r"scheduler: .*until the last block .*connect again"):
            for name, _ in execute(abs, ((f"{k}", (-k,)) for k in range(10**6)), client=client):
                if name == "3":
                    scheduler.kill()


def test_a_block_that_kills_its_worker_is_a_failed_block(client, tmp_path) -> None:
    """Last in this file: it costs a worker."""
    permit = tmp_path / "permit"

    def deadly(block: Any) -> Any:
        import os

        if block[0, 0, 0] > 9 and not permit.exists():
            os.kill(os.getpid(), 9)
        return block

    def give_up_at_once(dask_scheduler: Any) -> None:
        dask_scheduler.allowed_failures = 0

    client.run_on_scheduler(give_up_at_once)
    velocity, path = marked(tmp_path, deadly), tmp_path / "v.zarr"
    with pytest.raises(StoreError, match=r"of 4 blocks failed .*others are written.*KilledWorker"):
        og.write(velocity, path, progress=False, client=client)
    failed = {row["block"] for row in store.ledger(path) if row["status"] == "failed"}
    assert "0.1.1" in failed
    assert len(failed) < 4
    permit.touch()
    og.write(velocity, path, progress=False, client=client)
    assert og.open_velocity(path)["vx"].values.ravel().tolist() == list(range(16))


IN_STEP = threading.Barrier(2, timeout=60)


def address_in_step(name: str) -> str:
    """Where a task ran; the first halves of the rows a and b advance together."""
    if name[0] in "ab" and int(name[1]) < 5:
        IN_STEP.wait()
    return address(name)


@pytest.mark.slow
def test_a_worker_goes_through_a_row_and_helps_with_others() -> None:
    rows = [[f"{row}{k}" for k in range(10)] for row in "abc"]
    with workers_of_kinds({}, {}) as client:
        found = dict(execute(address_in_step, Rows(rows, lambda name: (name,)), client=client))
    assert sorted(found) == sorted(itertools.chain(*rows))
    for row in rows[:2]:  # each begun by another worker, and mostly ended by it
        assert len({found[name] for name in row[:5]}) == 1
    assert found["a0"] != found["b0"]


@pytest.mark.long
def test_what_waits_for_a_paused_worker_is_given_to_another() -> None:
    def pause(dask_worker: Any) -> None:
        dask_worker.memory_manager.memory_pause_fraction = 1e-9

    with workers_of_kinds({}, {}) as client:
        first, second = client.nthreads()
        rows = Rows([[f"{row}{k}" for k in range(12)] for row in "ab"], lambda k: (k,))
        results = execute(address, rows, client=client)
        found = dict(itertools.islice(results, 2))
        client.run(pause, workers=[first])
        wait_until(lambda: client.cluster.scheduler.workers[first].status == distributed.core.Status.paused)
        found |= dict(results)
    assert len(found) == 24
    assert list(found.values()).count(second) > 12

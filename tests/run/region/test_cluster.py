"""A region on a cluster of processes, and in a bucket: the same bytes as on threads, whatever happens on the way."""

import json
import os
import signal
import sys
import threading
from pathlib import Path

import psutil
import pytest
import yaml
from distributed import Client, Event, LocalCluster, SchedulerPlugin
from typer.testing import CliRunner

from ogive import cli
from ogive.core._storage import storage_of
from ogive.errors import ClusterError
from ogive.run.config import RunConfig
from ogive.run.region import read_status, run_region
from ogive.testing.ranges import RangeSpec, make_range
from support.buckets import bucket_server
from support.programs import Program
from support.synthetic.range_scores import score_glaciers
from support.workers import short_wait_for_workers

pytestmark = pytest.mark.long

SPEC = RangeSpec.small(glaciers=3, speeds=(100.0, 400.0), years=(2022,), sensors=("sentinel-2",), orbits=1, clouds=0.0)
WAIT_S = 240.0
ON_LINUX = pytest.mark.skipif(sys.platform != "linux", reason="each process has a folder of its own in Linux only")


class Submitters(SchedulerPlugin):
    """Records which clients submit tasks."""

    name = "submitters"

    def __init__(self):
        self.clients = set()

    def update_graph(self, scheduler, *, client, **_):
        self.clients.add(client)


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    return make_range(tmp_path_factory.mktemp("range"), SPEC)


def make_settings(world, output, **more):
    region = {"outlines": str(world.outlines), "years": f"{world.years[0]}-{world.years[-1]}"}
    return {"output": str(output), "search": {"source": str(world.source)}, "region": region, **more}


def read_products(output):
    """The bytes of the mosaic, the tables, the COGs and the matches."""
    storage = storage_of(output)
    keys = [key for key in storage.objects() if ".zarr/" in key or key.startswith(("glaciers.", "cogs/"))]
    assert {"glaciers.csv", "glaciers.parquet", "cogs/2022_v.tif", "mosaic.zarr/zarr.json"} < set(keys)
    return {key: storage.get(key) for key in keys}


@pytest.fixture(scope="module")
def on_threads(world, tmp_path_factory):
    result = run_region(RunConfig(**make_settings(world, tmp_path_factory.mktemp("threads") / "out")))
    assert result.units["crs"].nunique() > 1
    assert score_glaciers(world, result.glaciers)["is_right"].mean() > 0.9
    return read_products(result.output)


@pytest.fixture(scope="module")
def bucket():
    with bucket_server() as url:
        yield url


@pytest.fixture(scope="module")
def cluster(bucket):
    """Two processes, which have the bucket's address and keys even if they are copies of an earlier process."""
    access = {name: value for name, value in os.environ.items() if name.startswith("AWS_")}
    addresses = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with LocalCluster(n_workers=2, threads_per_worker=1, env=access, silence_logs=50, **addresses) as cluster:
        cluster.scheduler.add_plugin(Submitters())
        with Client(cluster) as client:
            assert set(client.run(os.getenv, "AWS_ENDPOINT_URL").values()) == {access["AWS_ENDPOINT_URL"]}
        yield cluster


@pytest.fixture
def client(cluster):
    with Client(cluster) as client:
        client.wait_for_workers(2, timeout=WAIT_S)
        yield client


def invoke(*words):
    done = CliRunner().invoke(cli.app, [*map(str, words), "--json"], catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)


def test_the_commands_give_the_same_bytes_in_a_bucket(world, on_threads, cluster, bucket, tmp_path):
    url, file = f"{bucket}/{tmp_path.name}/range", tmp_path / "run.yaml"
    file.write_text(yaml.safe_dump(make_settings(world, url, cluster=cluster.scheduler_address, workers=2)))
    storage = storage_of(url)
    plan = invoke("explain", file)
    assert not list(storage.objects())

    result = invoke("run", file)
    assert result["mosaic"] == f"{url}/mosaic.zarr"
    assert [unit["unit"] for unit in result["units"]] == [unit["unit"] for unit in plan["units"]]
    assert read_products(url) == on_threads
    assert [path.name for path in tmp_path.iterdir()] == ["run.yaml"]
    submitters = cluster.scheduler.plugins[Submitters.name].clients
    assert submitters
    assert not [name for name in submitters if "worker" in name]  # a task that waits for tasks can block a cluster

    written = list_writes(url)
    for target in (url, file):
        assert invoke("update", target) == result
    assert list_writes(url) == written
    for target in (url, file):
        assert [row["status"] for row in invoke("status", target)] == ["done"] * (len(plan["units"]) + 1)


def list_writes(url):
    """The time of each object's last write, which the server knows more exactly than its listing tells."""
    from moto.core import DEFAULT_ACCOUNT_ID
    from moto.s3.models import s3_backends

    name, _, prefix = url.removeprefix("s3://").partition("/")
    keys = s3_backends[DEFAULT_ACCOUNT_ID]["aws"].get_bucket(name).keys
    times = {key: keys[key].last_modified for key in keys if key.startswith(prefix)}
    assert times
    return times


INTERRUPTED = """
import json, os, signal, sys
from distributed import Client, Event
from ogive.run.config import RunConfig
from ogive.run.region import run_region

def occupy(is_busy, release):
    Event(is_busy).set()
    Event(release).wait()

def watch(store, row):
    if row is None:
        begun.append(store)
    if row is None and len(begun) == 2:
        for worker in client.nthreads():
            busy.append(client.submit(occupy, release + worker, release, workers=[worker]))
            Event(release + worker, client).wait()
        os.kill(os.getpid(), signal.SIGINT)

begun, busy, release = [], [], sys.argv[3]
with Client(sys.argv[1]) as client:
    try:
        run_region(RunConfig(**json.loads(sys.argv[2])), client=client, watch=watch)
    except KeyboardInterrupt:
        print("interrupted")
"""


class StopError(Exception):
    pass


@pytest.mark.skipif(sys.platform == "win32", reason="a process cannot send itself Ctrl-C")
def test_an_interruption_stops_all_units(world, on_threads, client, tmp_path):
    settings = make_settings(world, tmp_path / "out")
    config = RunConfig(**settings)

    # 1. An error from `watch` is the error of the run, not of a unit, and `watch` is not called again.
    calls = []

    def stop(store, row):
        calls.append(store)
        raise StopError

    with pytest.raises(StopError):
        run_region(config, client=client, watch=stop)
    assert len(calls) == 1
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("ogive-unit")]
    assert read_status(config.output)["done"].sum() == 0

    # 2. Ctrl-C ends a run whose blocks wait for workers that are busy for ever.
    program = Program(INTERRUPTED, client.scheduler.address, json.dumps(settings), tmp_path)
    try:
        assert program.wait(WAIT_S) == 0, program.stderr
    finally:
        program.kill()
        Event(str(tmp_path), client).set()
    assert program.stdout == "interrupted\n"
    assert "running or interrupted" in set(read_status(config.output)["status"])
    assert "failed" not in set(read_status(config.output)["status"])

    # 3. The same call resumes.
    assert read_products(run_and_kill_a_worker(config, client).output) == on_threads


def run_and_kill_a_worker(config, client):
    """The worker has a block at that moment."""
    pids, killed, has_ended = client.run(os.getpid), [], threading.Event()

    def kill_a_busy_worker():
        while not killed and not has_ended.wait(0.01):
            for worker, keys in client.processing().items():
                if not killed and any("0.0.0" in key for key in keys):
                    os.kill(pids[worker], signal.SIGKILL)
                    killed.append(pids[worker])

    threading.Thread(target=kill_a_busy_worker, daemon=True).start()
    try:
        result = run_region(config, client=client)
    finally:
        has_ended.set()
    assert killed
    assert not psutil.pid_exists(killed[0])
    assert result.failed == {}
    return result


@ON_LINUX
@pytest.mark.parametrize("hidden", ["scenes", "output"])
def test_a_folder_that_workers_do_not_see_is_one_error(world, client, hidden, tmp_path, monkeypatch):
    """Below /proc/self/cwd each process finds its own working folder."""
    monkeypatch.setattr("ogive.cluster._fitness.NEW_FILE_S", 0)
    monkeypatch.chdir(tmp_path)
    home, settings = Path("/proc/self/cwd/home"), make_settings(world, tmp_path / "out")
    home.mkdir()
    items = [item.clone() for item in world.items]
    if hidden == "output":
        settings["output"] = str(home / "out")
    else:
        (home / "range").symlink_to(world.folder)
        for item in items:
            item.set_self_href(None)
            for asset in item.assets.values():
                asset.href = asset.href.replace(str(world.folder), str(home / "range"))
    with pytest.raises(ClusterError, match=f"^{home}.*: workers must see .*Fix: .*all workers share.* bucket"):
        run_region(RunConfig(**settings), client=client, source=items)
    assert set(read_status(settings["output"])["status"]) == {"waiting"}


def test_a_cluster_without_workers_is_one_error(world, tmp_path):
    with (
        LocalCluster(n_workers=0, host="127.0.0.1", dashboard_address="127.0.0.1:0") as cluster,
        Client(cluster) as client,
        short_wait_for_workers(),
        pytest.raises(ClusterError, match="must have a worker within"),
    ):
        run_region(RunConfig(**make_settings(world, tmp_path / "out")), client=client)


def test_a_cluster_without_workers_grows(world, on_threads, tmp_path):
    addresses = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with LocalCluster(n_workers=0, threads_per_worker=1, silence_logs=50, **addresses) as cluster:
        cluster.adapt(minimum=0, maximum=2)
        with Client(cluster) as client:
            result = run_region(RunConfig(**make_settings(world, tmp_path / "out")), client=client)
    assert result.failed == {}
    assert read_products(result.output) == on_threads

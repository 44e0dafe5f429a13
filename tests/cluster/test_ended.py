"""A cluster that has ended is named, and no client but the run's own takes part in a run."""

import subprocess
import sys
import threading
from contextlib import ExitStack, closing
from types import SimpleNamespace

import dask.array as da
import pytest
import xarray as xr

import ogive as og
from ogive.cluster._patience import guard_cluster
from ogive.errors import ClusterError, ParameterError
from ogive.options import Options
from support.error_fields import raises_with
from support.runs import answer_only, counted_run, run_file
from support.servers import free_ports
from support.waiting import wait_until

DATES = ["2021-07-01", "2021-07-11", "2021-07-21"]
SCHEDULER = """
import sys
from distributed import LocalCluster
port = int(sys.argv[1])
with LocalCluster(n_workers=1, processes=False, protocol="tcp://", scheduler_port=port, dashboard_address=None):
    sys.stdin.read()
"""


@pytest.mark.slow
@pytest.mark.parametrize("end", [pytest.param("shut down", marks=pytest.mark.long), "killed"])
def test_a_lost_cluster_is_named_and_does_not_stay_the_default(tmp_path, end):
    (port,) = free_ports(1)
    config = og.run.load(run_file(tmp_path, DATES))
    with subprocess.Popen([sys.executable, "-c", SCHEDULER, str(port)], stdin=subprocess.PIPE) as scheduler:
        client = og.cluster.connect(f"tcp://127.0.0.1:{port}")  # it would try to reconnect for ten minutes
        if end == "killed":
            scheduler.kill()
    with raises_with(ClusterError, what="^cluster$", rule="ended", fix="connect again"):
        og.run.run(config, client=client, progress=False)
    wait_until(lambda: client.status == "closed")
    assert da.ones(4).sum().compute() == 4
    with raises_with(ClusterError, rule="has ended"):
        og.write(xr.Dataset({"a": (("y", "x"), da.ones((2, 2)))}), tmp_path / "a.zarr", client=client)
    assert not (tmp_path / "result").exists()


@pytest.mark.slow
def test_a_run_without_a_client_sends_nothing_to_an_open_one(tmp_path):
    with og.cluster.connect("local", workers=1, processes=False) as client, counted_run(), answer_only():
        result = og.run.run(og.run.load(run_file(tmp_path, DATES, invert=None)), progress=False)
        assert client.cluster.scheduler.n_tasks == 0
        assert da.ones(4).sum().compute() == 4
        assert client.cluster.scheduler.n_tasks > 0
    assert result.open_map()["v"].notnull().any()


@pytest.mark.long
def test_a_cluster_that_ends_during_a_local_run_does_not_stay_the_default(tmp_path):
    with closing(og.cluster.connect("local", workers=1, processes=False)) as client, counted_run(), answer_only():
        og.run.run(og.run.load(run_file(tmp_path, DATES, invert=None)), progress=False, watch=lambda *_: client.close())
        assert da.ones(4).sum().compute() == 4


@pytest.mark.slow
@pytest.mark.parametrize(("lost", "rule"), [("workers", "must have a worker within 0.2 s"), ("client", "has ended")])
def test_a_cluster_that_is_lost_between_two_stores_is_named(tmp_path, monkeypatch, lost, rule):
    def lose_cluster(*_):
        if lost == "workers":
            client.cluster.scale(0)
            wait_until(lambda: not client.cluster.scheduler.workers)
        else:
            client.close()
        da.ones(4).sum().compute()

    monkeypatch.setattr("ogive.run._run.keep_scene", lose_cluster)
    config = og.run.load(run_file(tmp_path, DATES, invert=None))
    with closing(og.cluster.connect("local", workers=1, processes=False)) as client, counted_run():
        monkeypatch.setattr("ogive.cluster._patience.options", SimpleNamespace(current=lambda: Options(patience=0.1)))
        with raises_with(ClusterError, what="^cluster$", rule=rule, fix="what is done is kept"):
            og.run.run(config, client=client, progress=False)


@pytest.mark.slow
def test_an_inner_guard_names_the_reason_for_which_an_outer_one_gave_up(monkeypatch):
    monkeypatch.setattr("ogive.cluster._patience._GRACE_S", 0)
    with closing(og.cluster.connect("local", workers=1, processes=False)) as client, ExitStack() as guards:
        client.cluster.scale(0)
        wait_until(lambda: not client.cluster.scheduler.workers)
        with og.options.using(patience=1):
            guards.enter_context(guard_cluster(client))
        with raises_with(ClusterError, rule="must have a worker"), guard_cluster(client):
            da.ones(4).sum().compute()


def test_a_slip_in_connecting_starts_no_cluster():
    with raises_with(ParameterError, what="^worker$", fix="^write workers$"):
        og.cluster.connect("local", worker=2)
    for workers in ("2", 1.5, (1, 2, 3)):
        with raises_with(ParameterError, what="^workers$", rule="whole number", fix=r"workers=\(2, 40\)"):
            og.cluster.connect("local", workers=workers)
    with raises_with(ParameterError, rule="the most not below the least"):
        og.cluster.connect("local", workers=[2, 1])


@pytest.mark.slow
def test_a_function_that_cannot_be_sent_is_named(tmp_path):
    lock = threading.Lock()
    values = da.ones((4, 4), chunks=2).map_blocks(lambda block: block + lock.locked(), dtype=float)
    with (
        og.cluster.connect("local", workers=1, processes=False) as client,
        raises_with(ClusterError, what="^function$", value="lock", fix="inside your function"),
    ):
        og.write(xr.Dataset({"a": (("y", "x"), values)}), tmp_path / "a.zarr", client=client)

"""A real Dask Gateway: clusters start, grow and stop, and refusals are named."""

import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

import dask
import pytest
from dask_gateway import BasicAuth
from jupyter_client.manager import start_new_kernel

from ogive import cluster
from ogive.errors import ClusterError
from support.gateway import GatewayServer, gateway_server

# The walk through the hub computes on a Gateway, and so does test_glacier_on_workers.py while workers die.
pytestmark = pytest.mark.long

WAIT = 240.0
"""Longest wait for anything [s]; a slow machine starts a worker in half a minute."""


@pytest.fixture(scope="module")
def server() -> Iterator[GatewayServer]:
    """One Gateway for all tests of this file."""
    with gateway_server(timeout=WAIT, start_timeout=WAIT) as server:
        yield server


@pytest.fixture(scope="module")
def client(server) -> Iterator[Any]:
    """A client of a cluster with two workers; the cluster must stop with its client."""
    with cluster.connect("gateway", workers=2, timeout=WAIT, worker_memory=1.0, **server.options) as client:
        (name,) = server.clusters()
        yield client
    assert name not in server.clusters()


def test_the_dashboard_is_reached_through_the_gateway(server, client, monkeypatch) -> None:
    (name,) = server.clusters()
    assert client.dashboard_link == f"{server.options['address']}/clusters/{name}/status"
    assert f'href="{client.dashboard_link}"' in client._repr_html_()
    path = f"/services/dask-gateway/clusters/{name}/status"
    for hub in ("", "https://hub.example"):
        monkeypatch.setenv("JUPYTERHUB_PUBLIC_URL", f"{hub}/user/mathilde/" if hub else "")
        options = {"name": name, "public_address": "/services/dask-gateway/", **server.options}
        with cluster.connect("gateway", timeout=WAIT, **options) as second:
            assert second.dashboard_link == hub + path


def test_a_running_cluster_is_used_by_its_name_and_outlives_the_client(server, client) -> None:
    (name,) = server.clusters()
    with cluster.connect("gateway", name=name, timeout=WAIT, **server.options) as second:
        assert second.id != client.id
        assert second.submit(sum, [1, 2]).result(timeout=WAIT) == 3
    assert server.clusters() == [name]
    assert client.submit(sum, [3, 4]).result(timeout=WAIT) == 7
    with cluster.connect("gateway", name=name, workers=(1, 2), timeout=WAIT, **server.options) as second:
        assert 1 <= len(second.nthreads()) <= 2
    assert server.clusters() == [name]


@pytest.mark.parametrize("is_attached", [False, True])
def test_shutdown_ends_a_cluster_whoever_has_started_it(server, is_attached) -> None:
    before = server.clusters()
    with cluster.connect("gateway", workers=1, timeout=WAIT, worker_memory=1.0, **server.options) as first:
        (name,) = set(server.clusters()) - set(before)
        (cluster.connect("gateway", name=name, timeout=WAIT, **server.options) if is_attached else first).shutdown()
        assert server.clusters() == before


PROGRAM = """
import ogive as og
client = og.cluster.connect("gateway", workers=1, worker_memory=1.0)
"""
KILLED = (
    PROGRAM
    + """
import os, signal
os.kill(os.getpid(), signal.SIGTERM)
"""
)
RUN = """
from ogive.run import RunConfig
from ogive.run._scheduler import client_of
with client_of(RunConfig(output="nowhere", cluster="gateway", workers=1)):
    raise KeyError("mine")
"""


def test_a_cluster_ends_with_its_program_however_that_ends(server, client, monkeypatch) -> None:
    """Nobody closes a client here; the cluster of another one stays, and is named."""
    auth = server.options["auth"]
    for name, value in {
        "ADDRESS": server.options["address"],
        "PROXY_ADDRESS": server.options["proxy_address"],
        "AUTH__KWARGS__USERNAME": auth.username,
        "AUTH__KWARGS__PASSWORD": auth.password,
    }.items():
        monkeypatch.setenv(f"DASK_GATEWAY__{name}", value)
    (running,) = server.clusters()
    programs = [
        subprocess.Popen([sys.executable, "-c", text], stderr=subprocess.PIPE, text=True) for text in (KILLED, RUN)
    ]
    manager, kernel = start_new_kernel()
    try:
        said: list[Any] = []
        kernel.execute_interactive(PROGRAM, timeout=WAIT, output_hook=said.append)
        told = "".join(message["content"].get("text", "") for message in said)
        assert re.search(rf"clusters that run already: .*{running} \(since 20", told)
        words = [program.communicate(timeout=WAIT)[1] for program in programs]
        assert [program.returncode for program in programs] == [-signal.SIGTERM, 1], words
        assert "KeyError: 'mine'" in words[1]
        assert "may still run" not in "".join(words)
        manager.restart_kernel()
        end = time.monotonic() + WAIT
        while server.clusters() != [running] and time.monotonic() < end:
            time.sleep(0.2)
        assert server.clusters() == [running]
    finally:
        kernel.stop_channels()
        manager.shutdown_kernel(now=True)


def test_refusals_are_named(server, monkeypatch) -> None:
    before = server.clusters()

    def refusal(**options: Any) -> str:
        with pytest.raises(ClusterError) as caught:
            cluster.connect("gateway", timeout=WAIT, **{**server.options, **options})
        return str(caught.value)

    assert "401, message='Unauthorized'" in refusal(auth=BasicAuth("ogive", "wrong"))
    assert "password or token" in refusal(auth=BasicAuth("ogive", "wrong"))
    assert "Cannot connect to host 127.0.0.1:1 " in refusal(address="http://127.0.0.1:1")
    assert "check that it runs" in refusal(address="http://127.0.0.1:1")
    assert "Unknown fields ['nonsense']" in refusal(nonsense=1)
    assert re.search(r"worker_cores .*8\.0.* 99", refusal(worker_cores=99))
    assert "Cluster nobody not found" in refusal(name="nobody")
    with dask.config.set({"gateway.address": None}):
        said = refusal(address=None)
    assert re.match("gateway: .*configured .*No dask-gateway address.* Fix: .*DASK_GATEWAY__ADDRESS.* address=", said)
    monkeypatch.setitem(sys.modules, "dask_gateway", None)
    assert re.match(r'gateway: needs dask_gateway.* Fix: .*pip install .*"dask-gateway>=', refusal())
    monkeypatch.undo()
    assert server.clusters() == before


@pytest.mark.parametrize("workers", [20, (20, 40)])
def test_more_workers_than_allowed_are_refused_at_once(server, workers) -> None:
    before = server.clusters()
    with pytest.raises(ClusterError, match=r"workers: .*not be more than .* 20 workers .*limit of 8 "):
        cluster.connect("gateway", workers=workers, timeout=WAIT, **server.options)
    assert server.clusters() == before


def test_a_cluster_without_workers_in_time_is_refused_and_stopped(server) -> None:
    before = server.clusters()
    with pytest.raises(ClusterError, match=r"cluster: .*1 worker within|have a cluster in time"):
        cluster.connect("gateway", workers=1, timeout=1, **server.options)
    assert server.clusters() == before


def test_a_cluster_that_fails_to_start_is_named() -> None:
    with (
        gateway_server(scheduler=("no-such-command",), timeout=WAIT) as server,
        pytest.raises(
            ClusterError, match=r"gateway cluster \w+: .*start \(found (failed|stopping)\).* Fix: .*Gateway's log"
        ),
    ):
        cluster.connect("gateway", timeout=WAIT, **server.options)

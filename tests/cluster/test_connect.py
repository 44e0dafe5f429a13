"""`connect` reaches a cluster that others have started, by its object or by its scheduler's file."""

from collections.abc import Iterator
from threading import Timer
from typing import Any

import pytest
from distributed import Client, LocalCluster

from ogive.cluster import connect
from ogive.errors import ClusterError, ParameterError
from support.error_fields import raises_with


@pytest.fixture
def cluster() -> Iterator[Any]:
    """A cluster without workers."""
    network = {"protocol": "tcp://", "host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with LocalCluster(n_workers=0, threads_per_worker=1, processes=False, silence_logs=50, **network) as cluster:
        yield cluster


@pytest.mark.long
def test_a_cluster_that_adapts_from_zero_starts_a_worker_and_outlives_the_client(cluster) -> None:
    cluster.adapt(minimum=0, maximum=1, interval="100ms", wait_count=100)
    for _ in range(2):
        with connect(cluster, timeout=60) as client:
            assert client.submit(abs, -1).result(timeout=60) == 1


@pytest.mark.slow
def test_a_cluster_that_is_not_scaled_or_is_closed_is_refused(cluster, monkeypatch) -> None:
    with monkeypatch.context() as patch, raises_with(ClusterError, rule="1 worker", fix="scale"):
        patch.setattr("ogive.cluster._connect._connect_to_scheduler", lambda *_, **__: Client(cluster, timeout=60))
        connect(cluster, timeout=1)
    cluster.close()
    with raises_with(ClusterError, what="^scheduler", rule="must answer"):
        connect(cluster, timeout=1)


@pytest.mark.slow
def test_a_scheduler_file_is_awaited(cluster, tmp_path) -> None:
    cluster.scale(1)
    file = tmp_path / "scheduler.json"
    with Client(cluster) as other:
        Timer(0.3, other.write_scheduler_file, [str(file)]).start()
        for where in (str(file), file):
            with connect(where, timeout=60) as client:
                assert client.scheduler.address == cluster.scheduler_address


def test_what_names_no_scheduler_is_refused(tmp_path) -> None:
    file = tmp_path / "scheduler.json"
    with raises_with(ClusterError, what="scheduler file", value="no file", fix="--scheduler-file"):
        connect(file, timeout=0)
    file.write_text("[]", encoding="utf-8")
    with raises_with(ClusterError, what="scheduler file", value="other content"):
        connect(file, timeout=0)
    with raises_with(ParameterError, what="^cluster$", value="^4$"):
        connect(4)

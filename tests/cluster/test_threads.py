"""The number of threads without a cluster."""

from unittest import mock

import dask
import dask.array as da
import pytest
import xarray as xr

import ogive as og
from ogive.cluster import _execute, _local
from ogive.core._runtime import cores
from ogive.errors import ParameterError
from ogive.run._steps import memory
from ogive.run.config import RunConfig, validate_config
from support.error_fields import raises_with

BLOCKS = xr.Dataset({"a": (("time", "y", "x"), da.ones((3, 2, 2), chunks=(1, 2, 2)))})


@pytest.mark.parametrize("workers", [0, -1])
def test_write_refuses_less_than_one_worker(tmp_path, workers) -> None:
    with raises_with(ParameterError, what="^workers$", value=f"^{workers}$", fix="all cores"):
        og.write(BLOCKS, tmp_path / "a.zarr", workers=workers)
    assert list(tmp_path.iterdir()) == []


def test_a_run_file_refuses_negative_workers_and_saved_settings_with_none_still_open() -> None:
    with raises_with(ParameterError, rule="workers: .*at least 1, not -1"):
        validate_config({"workers": -1}, "run.yaml")
    assert RunConfig.model_validate_json('{"workers": 0}').workers is None


@pytest.fixture
def _large_node(monkeypatch) -> None:
    for module in (cores, memory):
        monkeypatch.setattr(module, "CPU_COUNT", 64)
    monkeypatch.setattr(memory, "read_memory_limit", lambda: 400 * 10**9)


@pytest.mark.usefixtures("_large_node")
@pytest.mark.parametrize(
    ("granted", "num_workers", "expected"), [("", None, 64), ("3", None, 3), ("99", None, 64), ("3", 5, 5)]
)
def test_threads_follow_the_job_and_dask_s_setting(monkeypatch, tmp_path, granted, num_workers, expected) -> None:
    monkeypatch.setenv("SLURM_CPUS_PER_TASK", granted)
    monkeypatch.setattr(_execute, "interruptible_pool", pools := mock.Mock(wraps=_execute.interruptible_pool))
    with dask.config.set(num_workers=num_workers):
        og.write(BLOCKS, tmp_path / "a.zarr", progress=False)
        with memory.limit_threads(RunConfig()):
            assert (dask.config.get("num_workers") or 64) == expected
    assert {call.args for call in pools.call_args_list} == {(expected,)}


@pytest.mark.usefixtures("_large_node")
@pytest.mark.parametrize("variable", ["SLURM_CPUS_ON_NODE", "NCPUS", "NSLOTS", "LSB_DJOB_NUMPROC"])
def test_the_client_of_many_workers_keeps_to_the_cores_of_its_own_job(monkeypatch, variable) -> None:
    monkeypatch.setenv(variable, "2")
    with memory.limit_threads(RunConfig(cluster="slurm", workers=40)):
        assert dask.config.get("num_workers") == 2


@pytest.mark.usefixtures("_large_node")
def test_the_memory_of_a_run_s_later_steps_does_not_limit_its_matching(monkeypatch) -> None:
    monkeypatch.delenv("SLURM_CPUS_PER_TASK", raising=False)
    monkeypatch.setattr(memory, "read_memory_limit", lambda: 2 * 10**9)
    with memory.limit_threads(RunConfig()):
        assert (dask.config.get("num_workers"), cores.count_cores()) == (2, 64)


@pytest.mark.usefixtures("_large_node")
def test_a_local_cluster_shares_out_the_cores_and_the_memory_of_its_job(monkeypatch) -> None:
    monkeypatch.setenv("SLURM_CPUS_PER_TASK", "8")
    monkeypatch.setattr(_local, "read_memory_limit", lambda: 4000)
    monkeypatch.setattr("distributed.Client", start := mock.Mock())
    _local.start_local(None, None, 2, {})
    assert (start.call_args.kwargs["n_workers"], start.call_args.kwargs["memory_limit"]) == (4, 1000)

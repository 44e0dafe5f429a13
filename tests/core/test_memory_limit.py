"""The limit of memory is the lowest on the way from the process's own cgroup to the root."""

import sys

import pytest

from ogive import run
from ogive.core._runtime import memory
from ogive.run._steps import memory as steps


@pytest.fixture
def set_cgroups(tmp_path, monkeypatch):
    def set_cgroups(membership, limits):
        for name, text in {"membership": membership, **limits}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(f"{text}\n")

    monkeypatch.setattr(memory, "_CGROUPS", tmp_path)
    monkeypatch.setattr(memory, "_MEMBERSHIP", tmp_path / "membership")
    monkeypatch.setattr("distributed.system.MEMORY_LIMIT", 500 * 10**9)
    return set_cgroups


@pytest.mark.parametrize(
    ("membership", "limits", "gigabytes"),
    [
        ("0::/slurm/job_7/step_0", {"slurm/job_7/memory.max": 4 * 10**9, "slurm/job_7/step_0/memory.max": "max"}, 4),
        ("0::/job", {"job/memory.max": 4 * 10**9, "job/memory.high": 3 * 10**9, "other/memory.max": 10**9}, 3),
        ("5:cpu:/\n4:memory:/slurm/job_7\n0::/", {"memory/slurm/job_7/memory.limit_in_bytes": 2 * 10**9}, 2),
        ("4:memory:/free", {"memory/free/memory.limit_in_bytes": 2**63 - 4096}, 500),
        ("0::/not/mounted", {}, 500),
    ],
)
def test_a_job_has_the_limit_of_its_cgroup(set_cgroups, membership, limits, gigabytes):
    set_cgroups(membership, limits)
    assert memory.read_memory_limit() == gigabytes * 10**9


@pytest.mark.parametrize(
    ("granted", "mebibytes"),
    [({"MEM_PER_NODE": "4096"}, 4096), ({"MEM_PER_CPU": "500", "CPUS_ON_NODE": "4"}, 2000), ({"MEM_PER_NODE": "0"}, 0)],
)
def test_a_job_without_a_cgroup_has_what_slurm_has_granted(set_cgroups, monkeypatch, granted, mebibytes):
    for name, value in granted.items():
        monkeypatch.setenv(f"SLURM_{name}", value)
    assert memory.read_memory_limit() == (mebibytes * 2**20 or 500 * 10**9)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such limit")
def test_the_limit_of_the_shell_counts(set_cgroups, monkeypatch):
    import resource

    monkeypatch.setattr(resource, "getrlimit", lambda kind: (10**9, -1) if kind == resource.RLIMIT_AS else (-1, -1))
    assert memory.read_memory_limit() == 10**9


@pytest.mark.parametrize(("gigabytes", "threads"), [(1, 1), (2, 2), (4, 6), (400, 64)])
def test_a_small_job_on_a_large_node_takes_few_threads(set_cgroups, monkeypatch, gigabytes, threads):
    set_cgroups("0::/job", {"job/memory.max": gigabytes * 10**9})
    monkeypatch.setattr(steps, "count_cores", lambda: 64)
    assert steps.count_threads(run.RunConfig()) == threads
    assert steps.count_threads(run.RunConfig(workers=3)) == 3

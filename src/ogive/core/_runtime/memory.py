"""The memory that this process may take."""

import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

_CGROUPS = Path("/sys/fs/cgroup")
_MEMBERSHIP = Path("/proc/self/cgroup")
_SLURM_NAMES = ("MEM_PER_NODE", "MEM_PER_CPU", "CPUS_ON_NODE")


def read_memory_limit() -> int:
    """Return the memory of this machine, or the lower limit of its container or job [bytes]."""
    from distributed import system  # takes a second, which `import ogive` need not

    return min([int(system.MEMORY_LIMIT), *_read_cgroup_limits(), *_read_job_limits()])


def _read_job_limits() -> Iterator[int]:
    """Yield the limits of sites that use no cgroups for them: `ulimit -v`, and what SLURM has granted [bytes]."""
    if sys.platform != "win32":
        import resource

        if (limit := resource.getrlimit(resource.RLIMIT_AS)[0]) != resource.RLIM_INFINITY:
            yield limit
    node_mib, cpu_mib, n_cpus = (os.environ.get(f"SLURM_{name}", "") for name in _SLURM_NAMES)
    if node_mib.isdecimal() and int(node_mib):  # 0 stands for the whole node
        yield int(node_mib) * 2**20
    elif cpu_mib.isdecimal() and n_cpus.isdecimal() and int(cpu_mib):
        yield int(cpu_mib) * int(n_cpus) * 2**20


def _read_cgroup_limits() -> Iterator[int]:
    """Yield the limits of this process's cgroup and of those above it [bytes].

    Dask reads only the topmost, which is that of a container. Slurm limits a job further down.
    """
    try:
        lines = _MEMBERSHIP.read_text(encoding="utf-8").splitlines()
    except OSError:  # not Linux
        return
    for line in lines:
        controllers, _, group = line.partition(":")[2].partition(":")
        if not controllers:  # version 2
            root = _CGROUPS
            names = ["memory.max", "memory.high"]
        elif "memory" in controllers.split(","):
            root = _CGROUPS / "memory"
            names = ["memory.limit_in_bytes"]
        else:
            continue
        own = PurePosixPath(group.lstrip("/"))
        for folder in (own, *own.parents):
            for name in names:
                with suppress(OSError, ValueError):  # "max" means no limit
                    yield int((root / folder / name).read_text(encoding="utf-8"))

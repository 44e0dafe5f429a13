"""The memory that this process may take."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

_CGROUPS = Path("/sys/fs/cgroup")
_MEMBERSHIP = Path("/proc/self/cgroup")


def read_memory_limit() -> int:
    """Return the memory of this machine, or the lower limit of its container or job [bytes]."""
    from distributed import system  # takes a second, which `import ogive` need not

    return min([int(system.MEMORY_LIMIT), *_read_cgroup_limits()])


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

"""Where to compute: on this machine, on a running scheduler, or on a Dask Gateway.

Whatever the cluster, its scheduler and workers must have our packages in our versions: a function from a module that a
worker cannot import does not fail, it takes the whole cluster down with it. So `connect` compares versions before the
first task, and a run compares them again for every worker that joins.
"""

from ._connect import (
    PACKAGES,
    SCHEDULER,
    Cost,
    assert_room,
    check_versions,
    connect,
    described,
    differences,
    least_memory,
    mismatch,
    silent_of,
    some_of,
    workers_of,
)

__all__ = [
    "PACKAGES",
    "SCHEDULER",
    "Cost",
    "assert_room",
    "check_versions",
    "connect",
    "described",
    "differences",
    "least_memory",
    "mismatch",
    "silent_of",
    "some_of",
    "workers_of",
]

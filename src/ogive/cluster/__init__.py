"""Dask clusters to compute on: this machine, a running scheduler, a batch system, or a Dask Gateway.

The scheduler and the workers of any cluster must have the client's packages in the client's versions: a function from a
module that a worker cannot import does not just fail, it takes the whole cluster down. So `connect` compares versions
before the first task, and a run compares them again for every worker that joins.
"""

from ._connect import connect
from ._room import assert_room
from ._versions import check_versions

__all__ = ["assert_room", "check_versions", "connect"]

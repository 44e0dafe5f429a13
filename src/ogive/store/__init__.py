"""Writing and opening stores: every block is computed, written and recorded by one task, and nothing else writes.

    path            a Zarr v3 store that plain `xarray.open_zarr` can read, also unfinished; its attribute `status` is
                    "being written" until the last block is stored
    path.ledger/    the plan of the store, and one row per block, written *after* all objects of the block. The
                    ledger, not the store, decides what is done.
    path.ogive-next the successor of a finished store, with a ledger of its own, until it is swapped in

A killed run leaves the rows of its finished blocks, and the same call of `write` computes the others, provided that it
is the same computation (`_resume`). A store chunk (a Zarr shard) is exactly one block, so no two tasks ever write to
one object, and one run at a time writes to a store. Paths and URLs work alike. What differs between velocities, series
and other results is in the table of `core.kinds`.
"""

from ..core._storage import ledger, status
from ._opening import open_store, open_velocity
from ._verify import verify
from ._warning import search_warning
from ._write import remove, write

__all__ = ["ledger", "open_store", "open_velocity", "remove", "search_warning", "status", "verify", "write"]

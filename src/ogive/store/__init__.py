"""Writing and opening stores: every block is computed, written and recorded by one task, and nothing else writes.

    path            a Zarr v3 store, readable by plain `xarray.open_zarr` at any moment; its attribute `status` says
                    "being written" until the last block is there
    path.ledger/    what the store will hold, and one row per block, put there *after* all objects of the block are
                    written. The ledger, not the store, says what is done.

A killed run leaves rows of finished blocks; the same `write` line computes the others. A store counts as the work of
this line only if it is the result of the same computation (`_resume`). A store chunk (a Zarr shard) is
exactly one block, so no two tasks ever write to one object, and one run at a time writes to a store. Path or URL: both
work the same.
"""

from ..core._storage import ledger, status
from ._overrun import search_warning
from ._resume import fingerprint
from ._verify import verify
from ._write import open_velocity, remove, write

__all__ = ["fingerprint", "ledger", "open_velocity", "remove", "search_warning", "status", "verify", "write"]

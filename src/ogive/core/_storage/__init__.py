"""Storage below the stores: folders, buckets and Icechunk repositories, with their locks and ledgers."""

from .location import ledger, open_ledger, status, storage_of

__all__ = ["ledger", "open_ledger", "status", "storage_of"]

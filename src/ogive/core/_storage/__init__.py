"""Storage below the stores: folders, buckets and Icechunk repositories, with their locks and ledgers."""

from .location import ledger, opened, status, storage_of

__all__ = ["ledger", "opened", "status", "storage_of"]

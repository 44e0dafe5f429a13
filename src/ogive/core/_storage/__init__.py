"""A store by its path, address or repository: where it lies, how far it is, what its ledger says."""

from .location import ledger, opened, status, storage_of

__all__ = ["ledger", "opened", "status", "storage_of"]

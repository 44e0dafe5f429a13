"""How a reader notices that its store was replaced.

A writer changes the write id in the ledger before it replaces any object. So a read is of the opened version if that id
is still the same *after* it.
"""

from contextlib import suppress

from ...errors import StoreError
from ._ledger import Ledger


class ReplacedError(StoreError):
    """A store is no longer the one that a dataset was opened from."""


def make_replaced_error(store: str) -> ReplacedError:
    """Return the error for a read from a store that has been replaced."""
    return ReplacedError(store, rule="was replaced after it was opened", fix="open it again")


class OpenedVersion:
    """The version of a store that is there now, for a reader that must notice when it is replaced."""

    def __init__(self, ledger: Ledger) -> None:
        self.ledger = ledger
        self.write_id: str | None = None
        with suppress(StoreError):  # a server may refuse to say that an object is missing
            self.write_id = ledger.read_write_id()

    def assert_current(self) -> None:
        """Raise a ReplacedError if the store has been written anew."""
        write_id = OpenedVersion(self.ledger).write_id if self.write_id is None else self.ledger.read_write_id()
        if write_id != self.write_id:
            raise make_replaced_error(self.ledger.target.name)

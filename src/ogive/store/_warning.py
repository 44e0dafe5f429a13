"""The warning of a job's result check, which the ledger keeps so that it can be repeated."""

import logging
from pathlib import Path
from typing import TYPE_CHECKING

from ..core._inputs.untrusted import stumbles
from ..core._storage import storage_of
from ..core._storage._ledger import Books, seal, unseal

if TYPE_CHECKING:
    import icechunk

log = logging.getLogger("ogive")

NOTE = "search.txt"
"""Name of the warning in the ledger; a `.json` file would be taken for a row."""


def search_warning(path: "str | Path | icechunk.Repository") -> str | None:
    """Return the warning that `write` gave because the ice has left the search range of the matches in a store.

    Parameters
    ----------
    path : path, URL or icechunk.Repository

    Returns
    -------
    str or None
        The motion that was seen, and parameters that are enough; None if there was no warning. No image is read.
    """
    return _read_warning(Books(storage_of(path)))


def record_warning(ledger: Books, text: str) -> None:
    """Log a warning about a store, and put it into the ledger."""
    log.warning("%s: %s", ledger.target.name, text)
    ledger.place.put(NOTE, seal({"warning": text}))


def repeat_warning(ledger: Books) -> None:
    """Log the warning of a finished store again."""
    if text := _read_warning(ledger):
        log.warning("%s: %s", ledger.target.name, text)


def _read_warning(ledger: Books) -> str | None:
    """Read the warning in a ledger; None if there is none, or it is damaged."""
    try:
        return str(unseal(ledger.place.get(NOTE))["warning"])
    except stumbles(FileNotFoundError):
        return None

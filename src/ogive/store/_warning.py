"""The warning of a job's result check, which the ledger keeps so that it can be repeated."""

import logging
from pathlib import Path
from typing import TYPE_CHECKING

from .._advice import Advice, Step, advise
from ..core._inputs.untrusted import parse_error_classes
from ..core._storage import storage_of
from ..core._storage._ledger import Ledger, seal, unseal
from .migrations import migrate_warning

if TYPE_CHECKING:
    import icechunk

log = logging.getLogger("ogive")

WARNING_FILE = "search.txt"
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
    return _read_warning(Ledger(storage_of(path)))


def record_warning(ledger: Ledger, text: str) -> None:
    """Log a warning about a store, and put it into the ledger."""
    log.warning("%s: %s", ledger.target.name, text)
    parts = [part if isinstance(part, str) else _list_templates(part) for part in Advice(text).parts]
    ledger.storage.put(WARNING_FILE, seal({"parts": parts}))


def _list_templates(step: Step) -> list[str]:
    """Write the alternatives of a step as `advise` reads them."""
    return ["".join(word if isinstance(word, str) else f"{{{word}}}" for word in option) for option in step.options]


def repeat_warning(ledger: Ledger) -> None:
    """Log the warning of a finished store again."""
    if text := _read_warning(ledger):
        log.warning("%s: %s", ledger.target.name, text)


def _read_warning(ledger: Ledger) -> str | None:
    """Read the warning in a ledger; None if there is none, or it is damaged."""
    try:
        parts = migrate_warning(unseal(ledger.storage.get(WARNING_FILE)))["parts"]
        return Advice(*(advise(*part) if isinstance(part, list) else str(part) for part in parts))
    except parse_error_classes(FileNotFoundError):
        return None

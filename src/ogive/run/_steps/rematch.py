"""Replace matches that cannot be continued: all pairs are matched again, and nothing is lost meanwhile.

The new matches are written elsewhere, and take the place of the old ones only when they are complete.
"""

import logging
from collections.abc import Collection
from pathlib import Path

from ..._advice import advise
from ...core import provenance
from ...core._storage import storage_of
from ...core._storage._ledger import attributes_of
from ...errors import StoreError, join_names
from .scenes import list_unreadable

log = logging.getLogger("ogive")


def assert_scenes_found(path: str | Path, missing: Collection[str]) -> None:
    """Refuse to replace a store of matches if any of its scenes are `missing`."""
    if missing:
        raise StoreError(
            str(path),
            rule="cannot be continued, and to match it again needs all its scenes",
            value=f"cannot read {join_names(sorted(missing))}",
            fix=advise(
                "put the images back", "choose {another output}", "pass {overwrite=True} to delete the old results"
            ),
        )


def announce_rematch(path: str | Path, obstacle: str) -> None:
    """Log why all pairs of a store are matched again."""
    text = "%s: %s. So all pairs are matched again; the old results stay until the new ones are complete"
    log.warning(text, path, obstacle)


def list_lost_scenes(old: str | Path, new: str | Path) -> set[str]:
    """Return the scenes that the old matches have read, and the new ones could not."""
    readable_before = set(provenance.of(attributes_of(storage_of(old)))["items"]) - list_unreadable(old)
    return readable_before & list_unreadable(new)

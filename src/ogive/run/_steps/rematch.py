"""Replace matches that today's code cannot continue: all pairs are matched again, and nothing is lost meanwhile.

The new matches are written as the draft of the old store, and take its place only when they are complete.
"""

import logging
from collections.abc import Callable, Collection
from pathlib import Path

from ..._advice import advise
from ...core import provenance
from ...core._storage import storage_of
from ...core._storage._ledger import attributes_of
from ...core._storage.drafts import locate_draft, remove_draft
from ...errors import StoreError, join_names
from ...store.migrations import find_obstacle
from .scenes import list_unreadable

log = logging.getLogger("ogive")


def assert_scenes_found(path: str | Path, missing: Collection[str]) -> None:
    """Refuse to replace a store of matches if any of its scenes are `missing`."""
    if missing:
        raise StoreError(
            str(path),
            rule="cannot be continued by this version of ogive, and to match it again needs all its scenes",
            value=f"cannot read {join_names(sorted(missing))}",
            fix=advise(
                "put the images back", "choose {another output}", "pass {overwrite=True} to delete the old results"
            ),
        )


def write_draft(path: str | Path, write: Callable[[], object]) -> None:
    """Let `write` compute the draft of a store of matches, and check it. `recover` then swaps it in.

    Raises
    ------
    StoreError
        A scene of the old matches cannot be read any more.
    """
    target = storage_of(path)
    attrs = attributes_of(target)
    text = "%s: %s. So all pairs are matched again; the old results stay until the new ones are complete"
    log.warning(text, path, find_obstacle(attrs))
    write()
    readable_before = set(provenance.of(attrs)["items"]) - list_unreadable(path)
    lost = readable_before & list_unreadable(locate_draft(target).name)
    if lost:
        remove_draft(target)
    assert_scenes_found(path, lost)

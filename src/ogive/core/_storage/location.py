"""Find a store by its path, URL or repository, and read its progress from the ledger."""

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...errors import StoreError
from .._inputs.arguments import accepts_text
from .._inputs.untrusted import wrap_parse_errors
from ._ledger import Ledger, Plan, attributes_of, count_blocks, is_store
from .drafts import locate_draft
from .icechunk import snapshot_of
from .objects import Bucket, Folder, Storage, folder_or_bucket

if TYPE_CHECKING:
    import icechunk


def storage_of(path: Any) -> Storage:
    """Return the storage at a path or URL, or of an Icechunk repository (open, or a name ending in `.icechunk`).

    Examples
    --------
    >>> storage_of("a/b.zarr").sidecar(".ledger").name.endswith("a/b.zarr.ledger")
    True
    """
    if isinstance(path, Folder | Bucket):
        return path
    if not isinstance(path, str | Path) or str(path).rstrip("/").endswith(".icechunk"):
        return snapshot_of(path)
    storage = folder_or_bucket(path)
    return _follow_links(storage) if isinstance(storage, Folder) else storage


def _follow_links(store: Folder) -> Folder:
    """Return the original if a store and its ledger are links to one, so that both names share a lock and a draft."""
    if not os.path.islink(store.path):  # noqa: PTH114  # it never raises
        return store
    original = Folder(Path(os.path.realpath(store.path)))
    ledgers = {os.path.realpath(folder.sidecar(".ledger").path) for folder in (store, original)}
    return original if len(ledgers) == 1 else store


@accepts_text
def status(path: "str | Path | icechunk.Repository") -> dict[str, int]:
    """Return the progress of a store: the number of its `blocks`, and how many of them are `done` and `failed`.

    While a store is being extended, the counts are those of the extended store, and `new` counts the added pairs.
    While it is being replaced, they are those of its successor.

    The key `unreadable`, if present, counts the permanently unreadable scenes, whose pairs are flagged.

    For a repository, the counts are those of the branch main; while main is empty, those of the unfinished write.

    Raises
    ------
    StoreError
        Not an ogive store.
    """
    with wrap_parse_errors(str(path), StoreError):
        store_ledger, plan = open_ledger(find_latest(path))
        return count_blocks(store_ledger, plan)


def ledger(path: "str | Path | icechunk.Repository") -> list[dict[str, Any]]:
    """Return all ledger rows of a store in block order, skipping those that cannot be read."""
    return Ledger(find_latest(path)).rows()


def find_latest(path: "str | Path | icechunk.Repository") -> Storage:
    """Return the draft that is to replace a store; without one, the store itself."""
    target = storage_of(path)
    if isinstance(target, Folder | Bucket):
        draft = locate_draft(target)
        with suppress(StoreError):  # a server may refuse to say that an object is missing
            if is_store(draft) and Ledger(draft).plan() is not None:
                return draft
    return target


def open_ledger(path: "str | Path | Storage | icechunk.Repository") -> tuple[Ledger, Plan]:
    """Return the ledger and the plan of an existing store.

    Raises
    ------
    StoreError
        Not an ogive store, one of another schema, or one without its ledger.
    """
    target = storage_of(path)
    attributes_of(target)
    store_ledger = Ledger(target)
    plan = store_ledger.plan()
    if plan is None:
        raise StoreError(
            target.name,
            rule="its ledger is missing",
            value=store_ledger.storage.name,
            fix="copy it together with the store",
        )
    return store_ledger, plan

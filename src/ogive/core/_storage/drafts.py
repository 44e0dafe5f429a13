"""Replacing a finished store: the new one is written beside it as a *draft*, and is swapped in when it is complete.

A swap first takes the old root away, and shows the new root last. So a store that has a root is whole, and the ledger
beside it is its own. While it has none, ogive reads the draft. The next writer finishes a swap that was killed.
"""

from ._ledger import PLAN, ROOT, WRITE_ID, Ledger, attributes_of, is_finished, is_store
from .lock import block_lock
from .objects import Bucket, Folder, Storage, copy_all

DRAFT_SUFFIX = ".ogive-next"
_OLD_SUFFIX = ".ogive-old"
"""These endings name ogive, so that they are never those of a user's backup."""


def locate_draft(target: Storage) -> Storage:
    """Return the storage in which the successor of a store is written."""
    return target.sidecar(DRAFT_SUFFIX)


def finish_swap(target: Storage) -> None:
    """Swap a complete draft in, and delete what a killed swap has left. The caller holds the lock of the store."""
    draft = locate_draft(target)
    if is_finished(draft):
        if isinstance(target, Folder):
            _swap_folders(target)
        else:
            assert isinstance(target, Bucket)
            _swap_in_bucket(target)
        remove_draft(target)
    elif not is_store(draft):
        remove_draft(target)


def remove_draft(target: Storage) -> None:
    """Delete the draft of a store, finished or not, and the store that it has displaced."""
    suffixes = [DRAFT_SUFFIX, _OLD_SUFFIX] if isinstance(target, Folder) else [DRAFT_SUFFIX]
    for suffix in suffixes:
        ledger = Ledger(target.sidecar(suffix))
        for storage in (ledger.target, ledger.storage):
            if isinstance(storage, Folder) and storage.path.is_symlink():
                storage.path.unlink()
        if ledger.target.exists() or ledger.storage.exists():
            ledger.target.delete(ROOT)
            for key in (WRITE_ID, PLAN):
                ledger.storage.delete(key)
            ledger.target.clear()
            ledger.storage.clear()


def _swap_folders(target: Folder) -> None:
    """Rename the old store and its ledger away, and the draft's into their place. This needs no room on the disk."""
    draft = target.sidecar(DRAFT_SUFFIX)
    old = target.sidecar(_OLD_SUFFIX)
    ledger, draft_ledger, old_ledger = (store.sidecar(".ledger") for store in (target, draft, old))
    if target.exists():
        attributes_of(target)  # refuses whatever a user has put there since the draft was begun
    if draft_ledger.exists():
        # Tasks of a dead driver may still write to the old store. They stop when its plan is gone.
        with block_lock(ledger, exclusive=True):
            _move_away(target, old)
            ledger.delete(PLAN)
        _move_away(ledger, old_ledger)
        draft_ledger.rename(ledger)
    draft.rename(target)


def _move_away(folder: Folder, destination: Folder) -> None:
    if folder.exists():
        destination.clear()
        folder.rename(destination)


def _swap_in_bucket(target: Bucket) -> None:
    """Copy the draft and its ledger over the old ones, since a bucket cannot rename."""
    draft = target.sidecar(DRAFT_SUFFIX)
    ledger, draft_ledger = (store.sidecar(".ledger") for store in (target, draft))
    keys = set(draft.objects())
    ledger_keys = set(draft_ledger.objects())
    target.delete(ROOT)
    ledger.delete(PLAN)
    # Open datasets must learn of the swap before any object changes.
    copy_all(draft_ledger, ledger, ledger_keys & {WRITE_ID})
    target.delete_all(set(target.objects()) - keys)
    ledger.delete_all(set(ledger.objects()) - ledger_keys)
    copy_all(draft, target, keys - {ROOT})
    copy_all(draft_ledger, ledger, ledger_keys - {WRITE_ID})
    copy_all(draft, target, [ROOT])

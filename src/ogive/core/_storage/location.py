"""A store by its path, address or repository: where it lies, how far it is, what its ledger says."""

from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...errors import StoreError
from .._inputs.untrusted import understood
from ._ledger import Books, Plan, attributes_of, counts
from .icechunk import snapshot_of
from .objects import Bucket, Folder, Storage, place_of

if TYPE_CHECKING:
    import icechunk


def storage_of(path: Any) -> Storage:
    """The storage behind a path or URL, or behind an Icechunk repository: an open one, or a name with its suffix.

    Examples
    --------
    >>> storage_of("a/b.zarr").beside(".ledger").name.endswith("a/b.zarr.ledger")
    True
    """
    if isinstance(path, Folder | Bucket):
        return path
    if not isinstance(path, str | Path) or str(path).rstrip("/").endswith(".icechunk"):
        return snapshot_of(path)
    return place_of(path)


def status(path: "str | Path | icechunk.Repository") -> dict[str, int]:
    """How far a store is: `blocks`, `done`, `failed`; while it is extended, of the extended store, and `new` pairs.

    `unreadable`, where there are any, counts scenes that can never be read and whose pairs are flagged.

    Of a repository: what main holds; before anything is on main, what an unfinished run has saved.

    Raises
    ------
    StoreError
        Not an ogive store.
    """
    with understood(str(path), StoreError):
        return counts(*opened(path))


def ledger(path: "str | Path | icechunk.Repository") -> list[dict[str, Any]]:
    """All ledger rows of a store, in block order; a row that cannot be read counts as not there."""
    return Books(storage_of(path)).rows()


def opened(path: "str | Path | Storage | icechunk.Repository") -> tuple[Books, Plan]:
    """The books and the plan of an existing store.

    Raises
    ------
    StoreError
        Not an ogive store, one of another schema, or one without its ledger.
    """
    target = storage_of(path)
    attributes_of(target)
    books = Books(target)
    plan = books.plan()
    if plan is None:
        raise StoreError(
            target.name, rule="its ledger is missing", value=books.place.name, fix="copy it together with the store"
        )
    return books, plan

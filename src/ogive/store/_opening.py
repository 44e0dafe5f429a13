"""Open a store with three requests: its root object, the ledger's template, and what the blocks are computed from.

The template has all coordinates in one object. Where it is missing, damaged or of another moment than the root, as
while a store is extended, each of them is read by itself.
"""

import contextlib
from collections.abc import Mapping
from typing import Any

import xarray as xr
import zarr
from zarr.storage import ObjectStore

from ..core import limits
from ..core._inputs.untrusted import assert_codecs
from ..core._storage import opened
from ..core._storage._ledger import COMPLETE, ROOT, STATUS, WRITING, Books, Plan, attributes_of, counts, digest
from ..core._storage.icechunk import Snapshot
from ..core._storage.objects import Bucket, Folder, Storage
from ..errors import StoreError
from ._preflight.shared_files import SharedStore
from ._resume import state_of
from ._schema import given
from ._template import in_memory, labelled


class Once(Storage):
    """A storage of which each object is read at most once; good for one opening."""

    def __init__(self, storage: Storage) -> None:
        self.storage, self.name, self._read = storage, storage.name, dict[str, bytes | None]()

    def beside(self, suffix: str) -> "Once":
        return Once(self.storage.beside(suffix))

    def exists(self) -> bool:
        return self.storage.exists()

    def get(self, key: str) -> bytes:
        if key not in self._read:
            self._read[key] = None
            with contextlib.suppress(FileNotFoundError):
                self._read[key] = self.storage.get(key)
        data = self._read[key]
        if data is None:
            raise FileNotFoundError(f"{self.name}/{key}")
        return data

    def objects(self) -> list[str]:
        return self.storage.objects()

    def zarr(self) -> Any:
        return self.storage.zarr()

    def put(self, key: str, data: bytes) -> None:
        raise NotImplementedError("what is read once is not written")

    delete = clear = put  # type: ignore[assignment]


class _Knowing:
    """A store of zarr that need not ask for some objects."""

    known: Mapping[str, Any] = {}

    async def get(self, key: str, prototype: Any = None, byte_range: Any = None) -> Any:
        """The bytes of an object, or None."""
        if key in self.known and byte_range is None:
            return self.known[key]
        return await super().get(key, prototype, byte_range)  # type: ignore[misc]


class _KnowingFolder(_Knowing, SharedStore):
    pass


class _KnowingBucket(_Knowing, ObjectStore):  # type: ignore[type-arg]
    pass


def open_store(target: Once, partial: bool) -> xr.Dataset | None:
    """A store of ours, as `open_velocity` gives it; None where it has no ledger, as a copy that xarray saved.

    Raises
    ------
    StoreError
        It is not finished, and `partial` is not said.
    """
    root = attributes_of(target)
    whole = root.get(STATUS, WRITING) == COMPLETE
    books = Books(target)
    described = _described(target, books)
    if described is None:
        return None
    plan, objects = described
    limits.STORE.check(sum(dict(zip(plan.dims, plan.chunks, strict=True)).get("mid_date", ())), target.name)
    if not whole and not partial:
        count = counts(books, plan)
        raise StoreError(
            target.name,
            rule="is not finished",
            value=f"{count['done']} of {count['blocks']} blocks done, {count['failed']} failed",
            fix="run the same write again, or open it with partial=True",
        )
    place = target.storage
    source = _source(place, target.get(ROOT))
    assert_codecs(zarr.open_group(source, mode="r", zarr_format=3), target.name)
    state = state_of(books, plan, whole)
    ds = labelled(source, plan, state=state, one_root=not isinstance(place, Snapshot), objects=objects)
    if isinstance(source, _Knowing):
        source.known = {}  # tasks carry the store, and need none of it
    return given(ds)


def _described(target: Once, books: Books) -> tuple[Plan, dict[str, bytes]] | None:
    """The plan of a store, and its objects that belong to no block; none where the template does not fit the root."""
    with contextlib.suppress(FileNotFoundError, ValueError, StoreError):
        plan, objects = books.template()
        if digest(target.get(ROOT)) in (plan.objects[ROOT], plan.unfinished):
            return plan, objects
    if not isinstance(target.storage, Snapshot) and Books(target.storage).plan() is None:
        return None
    return opened(target.storage)[1], {}


def _source(place: Storage, root: bytes) -> Any:
    """Zarr's store of a storage, which has the root already."""
    if isinstance(place, Folder):
        source: Any = _KnowingFolder(place.path, read_only=True)
    elif isinstance(place, Bucket):
        source = _KnowingBucket(place.store, read_only=True)
    else:
        return place.zarr()
    source.known = in_memory({ROOT: root})
    return source

"""The Zarr stores through which an open dataset reads: they give the version that was opened, or raise."""

import asyncio
from collections.abc import Container, Mapping, MutableMapping
from datetime import datetime
from typing import Any
from uuid import uuid4

import obstore
from cachetools import LRUCache  # comes with odc-geo
from obstore.exceptions import BaseError, NotSupportedError
from zarr.abc.store import RangeByteRequest, SuffixByteRequest
from zarr.storage import ObjectStore

from ..core._runtime.retries import Retries
from ..core._storage._ledger import ROOT, make_loss_error
from ..core._storage.objects import Bucket, Folder, wait_if_busy
from ..core._storage.replaced import OpenedVersion
from ._edits import OmittedChunks
from ._lost import RequiredObjects
from ._preflight.shared_files import SharedStore

_CACHE_BYTES = 2**28
_ENTRY_BYTES = 500
"""What Python needs to keep one download, besides its bytes."""
_downloads: MutableMapping[tuple[Any, ...], bytes] = LRUCache(
    _CACHE_BYTES, getsizeof=lambda data: len(data) + _ENTRY_BYTES
)
"""What this process has read from buckets: a run passes over its pairs many times. Only zarr's own thread uses it."""


class _Checked:
    """Mixin for a store of zarr that raises for an object which is lost or replaced."""

    preloaded: Mapping[str, Any] = {}
    """The objects that were read already, while the store is being opened."""
    required: RequiredObjects | None
    omitted: Container[str]
    version: OpenedVersion

    def _check(self, key: str, data: object) -> None:
        """Raise unless a read gave what the opened version holds. For None, zarr would silently return fill values."""
        try:
            if data is None and self.required is not None and key in self.required and key not in self.omitted:
                raise make_loss_error(self.required.store, key)
        finally:
            self.version.assert_current()


class CheckedFolder(_Checked, SharedStore):
    """The store of a dataset in a folder."""

    async def get(self, key: str, prototype: Any = None, byte_range: Any = None) -> Any:
        """Return the bytes of an object, or None."""
        if key in self.preloaded and byte_range is None:
            return self.preloaded[key]
        data = await super().get(key, prototype, byte_range)
        await asyncio.to_thread(self._check, key, data)
        return data

    def get_sync(self, key: str, **options: Any) -> Any:
        """Return the same without an event loop."""
        data = super().get_sync(key, **options)
        self._check(key, data)
        return data


class CheckedBucket(_Checked, ObjectStore):  # type: ignore[type-arg]
    """The store of a dataset in a bucket or on a web server."""

    root_time: datetime | None = None
    """An object that is older than the opened root cannot be a replacement, so its check needs no request."""
    cache_id = ""
    """The name of this opening in the cache, so that the next opening sees a user's edits; "" caches nothing."""
    last_batch = 0
    """An append rewrites the shards of this batch, so that their indices must not be cached."""

    async def get(self, key: str, prototype: Any = None, byte_range: Any = None) -> Any:
        """Return the bytes of an object, or None."""
        if key in self.preloaded and byte_range is None:
            return self.preloaded[key]
        start, stop = _to_limits(byte_range)
        entry = (self.cache_id, key, start, stop)
        whole = _downloads.get((self.cache_id, key, 0, None))
        data = _downloads.get(entry) if whole is None else whole[start:stop]
        if data is None:
            data = await self._read_checked(key, start, stop)
            if data is None:
                return None
            may_move = byte_range is not None and f"/c/{self.last_batch}/" in key
            if self.cache_id and not may_move and len(data) < _CACHE_BYTES // 4:
                _downloads[entry] = data
        return prototype.buffer.from_bytes(data)

    async def _read_checked(self, key: str, start: int, stop: int | None) -> bytes | None:
        """Download and check a part of an object; a busy bucket is waited for."""
        name = self.version.ledger.target.name
        retries = Retries(name)
        # All reads of a process share this thread, so whatever waits is done in another.
        while True:
            try:
                response = await self._request(key, start, stop)
                is_old = self.root_time is not None and response.meta["last_modified"] < self.root_time
                data = bytes(await response.bytes_async())
            except FileNotFoundError:
                await asyncio.to_thread(self._check, key, None)
                return None
            except BaseError as error:
                await asyncio.to_thread(self._check, key, b"")  # a range may lie beyond the end of a replacement
                await asyncio.to_thread(wait_if_busy, name, error, retries)
                continue
            if not is_old:
                await asyncio.to_thread(self._check, key, data)
            return data

    async def _request(self, key: str, start: int, stop: int | None) -> Any:
        client = self.store
        if isinstance(bucket := self.version.ledger.target, Bucket):
            client = bucket.client  # it is logged in already
            key = bucket.prefix + key
        if stop is not None:
            return await obstore.get_async(client, key, options={"range": (start, stop)})
        if start < 0:
            try:
                return await obstore.get_async(client, key, options={"range": {"suffix": -start}})
            except NotSupportedError:  # Azure
                size = (await obstore.head_async(client, key))["size"]
                start = max(size + start, 0)
        return await obstore.get_async(client, key, options={"range": {"offset": start}} if start else None)


def make_checked_store(version: OpenedVersion, required: RequiredObjects | None, *, n_batches: int = 0) -> Any:
    """Return zarr's store for a version in a folder or a bucket.

    `n_batches` counts the blocks along the first dimension of a finished store. Without it, no download is cached.
    """
    storage = version.ledger.target
    source: CheckedFolder | CheckedBucket
    if isinstance(storage, Folder):
        source = CheckedFolder(storage.path, read_only=True)
    else:
        assert isinstance(storage, Bucket)
        source = CheckedBucket(storage.store, read_only=True)
        if storage.service != "http":  # a web server may show a folder, where renamed files keep their times
            source.root_time = storage.head(ROOT)["last_modified"]
        if n_batches:
            source.cache_id = uuid4().hex
            source.last_batch = n_batches - 1
    source.version = version
    source.required = required
    source.omitted = OmittedChunks(version.ledger)
    return source


def _to_limits(byte_range: Any) -> tuple[int, int | None]:
    """Return zarr's request for a part of an object as the start and the stop of a slice."""
    if isinstance(byte_range, RangeByteRequest):
        return int(byte_range.start), int(byte_range.end)
    if isinstance(byte_range, SuffixByteRequest):
        return -int(byte_range.suffix), None
    return (0 if byte_range is None else int(byte_range.offset)), None

"""Stores with a history: the same objects inside an Icechunk repository, where main moves only to what is whole.

    main                   one snapshot per finished `write`; readers pin the one that they open
    ogive-<fingerprint>    what an unfinished run has finished so far; the next run takes it from there

Every snapshot carries its ledger, the files of `<store>.ledger` as one object, so data and checksums can never come
apart. `_snapshots.py` writes them.
"""

import json
import logging
import os
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from datetime import datetime
from functools import cached_property, partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from zarr.core.buffer import default_buffer_prototype
from zarr.core.sync import sync

from ...errors import StoreError
from .._runtime.extras import assert_installed
from . import credentials as _store_keys
from ._ledger import ROOT, packed, unpacked
from .lock import only_writer
from .objects import Bucket, Folder, Storage, UnwritableError, _first_line, place_of

log = logging.getLogger("ogive")

MAIN, _WORK = "main", "ogive-"
_LEDGER = "ledger/files/c/0"


class Papers:
    """The ledger of a snapshot, with the verbs of a `Storage`: files that last from the next snapshot on."""

    def __init__(self, name: str, files: dict[str, bytes]) -> None:
        self.name, self.files = name, files

    def get(self, key: str) -> bytes:
        try:
            return self.files[key]
        except KeyError:
            raise FileNotFoundError(f"{self.name}/{key}") from None

    def put(self, key: str, data: bytes) -> None:
        self.files[key] = data

    def delete(self, key: str) -> None:
        self.files.pop(key, None)

    def objects(self) -> list[str]:
        return sorted(self.files)


class Snapshot(Storage):
    """Storage in a session of a repository: what a snapshot holds, or what a coming one will."""

    def __init__(self, name: str, session: Any, versions: Any = None) -> None:
        self.name, self.session, self.versions = name, session, versions

    @cached_property
    def papers(self) -> Papers:
        """The ledger."""
        files = {}
        try:
            # Icechunk knows no chunks of an array that is not there, and says so.
            if self.has("ledger/files/zarr.json"):
                files = unpacked(self.get(_LEDGER))
        except (OSError, zipfile.BadZipFile) as error:
            raise StoreError(f"{self.name}/{_LEDGER}", rule="is damaged", value=error) from None
        return Papers(f"{self.name}.ledger", files)

    def beside(self, suffix: str) -> Any:
        """The ledger: nothing else lies beside a snapshot."""
        return self.papers

    def exists(self) -> bool:
        return self.has(ROOT)

    def get(self, key: str) -> bytes:
        if self.session is not None:
            with errors(f"{self.name}/{key}"):
                buffer = sync(self.session.store.get(key, default_buffer_prototype()))
                if buffer is not None:
                    return bytes(buffer.to_bytes())
        raise FileNotFoundError(f"{self.name}/{key}")

    def has(self, key: str) -> bool:
        """Whether there is an object."""
        with suppress(FileNotFoundError):
            return bool(self.get(key))
        return False

    def put(self, key: str, data: bytes) -> None:
        """Write an object; it is seen once a snapshot holds it."""
        with writing(f"{self.name}/{key}"):
            sync(self.session.store.set(key, default_buffer_prototype().buffer.from_bytes(data)))

    def delete(self, key: str) -> None:
        with writing(f"{self.name}/{key}"):
            sync(self.session.store.delete(key))

    def objects(self) -> list[str]:
        """All objects but the ledger, sorted."""

        async def listed() -> list[str]:
            return [key async for key in self.session.store.list()]

        if self.session is None:
            return []
        with errors(self.name):
            return sorted(key for key in sync(listed()) if not key.startswith("ledger/"))

    def clear(self) -> None:
        with writing(self.name):
            sync(self.session.store.clear())

    def zarr(self) -> Any:
        return self.session.store

    def put_ledger(self) -> None:
        """Put the ledger in, as the only chunk of an array of bytes."""
        data = packed(self.papers.files, zipfile.ZIP_DEFLATED)
        size = {"chunk_shape": [len(data)]}
        group = {"zarr_format": 3, "node_type": "group", "attributes": {}}
        array = {
            "zarr_format": 3,
            "node_type": "array",
            "attributes": {},
            "shape": [len(data)],
            "data_type": "uint8",
            "chunk_grid": {"name": "regular", "configuration": size},
            "fill_value": 0,
            "codecs": [{"name": "bytes"}],
            "chunk_key_encoding": {"name": "default", "configuration": {"separator": "/"}},
        }
        self.put("ledger/zarr.json", json.dumps(group).encode())
        self.put("ledger/files/zarr.json", json.dumps(array).encode())
        self.put(_LEDGER, data)


class Versions:
    """A repository: its snapshots, and where the lock of its writer lies."""

    def __init__(self, name: str, repository: Any, storage: Any = None, place: Folder | Bucket | None = None) -> None:
        self.name, self.repository, self.storage, self.place = name, repository, storage, place

    def only_writer(self) -> Any:
        """Hold the lock; a repository that came open has none, there the second commit is refused."""
        return only_writer(self.place) if self.place is not None else nullcontext(lambda: None)

    def create(self) -> bool:
        """Make the repository if there is none; whether there was none."""
        if self.repository is not None:
            return False
        if self.place is not None and self.place.exists():
            raise StoreError(self.name, rule="is no Icechunk repository", fix="choose another path")
        icechunk = imported()
        # Repositories of format 1 are read and written by Icechunk 1 and 2.
        how = {} if icechunk.__version__.startswith("1.") else {"spec_version": 1}
        with writing(self.name):
            self.repository = icechunk.Repository.create(self.storage, **how)
        return True

    def remove(self) -> None:
        """Take away a repository that was made in vain."""
        if self.place is not None:
            self.place.clear()
            self.repository = None

    def at(self, which: str | datetime) -> Snapshot:
        """The snapshot of a branch, tag, id or moment of main; what comes later does not change it."""
        if self.repository is None:
            return Snapshot(self.name, None, self)
        with errors(self.name, rule=f"has no snapshot {which}"):
            if isinstance(which, datetime):
                session = self.repository.readonly_session(MAIN, as_of=which)
            elif which in self.repository.list_branches():
                session = self.repository.readonly_session(which)
            elif which in self.repository.list_tags():
                session = self.repository.readonly_session(tag=which)
            else:
                session = self.repository.readonly_session(snapshot_id=which)
        return Snapshot(self.name, session, self)

    def current(self) -> Snapshot:
        """What main holds; as long as that is nothing, what the latest unfinished run has saved."""
        main = self.at(MAIN)
        heads = {} if main.exists() else self._unfinished_heads()
        return self.at(max(heads, key=lambda branch: heads[branch].written_at)) if heads else main

    def saved(self) -> list[str]:
        """The names of jobs that have saved something apart from main."""
        notes = [head.metadata for head in self._unfinished_heads().values()]
        return [str(metadata["fingerprint"]) for metadata in notes if "fingerprint" in metadata]

    def _unfinished_heads(self) -> dict[str, Any]:
        """The latest snapshot of each branch on which an unfinished run is saved."""
        if self.repository is None:
            return {}
        with errors(self.name):
            branches = sorted(branch for branch in self.repository.list_branches() if branch.startswith(_WORK))
            return {branch: next(self.repository.ancestry(branch=branch)) for branch in branches}

    def forget(self, fingerprint: str) -> None:
        """Take away what a run of this job has saved."""
        with writing(self.name):
            self.repository.delete_branch(branch_of(fingerprint))

    def unfinished(self, fingerprint: str) -> Snapshot | None:
        """What a run of this job has saved, if it is not on main yet; a branch left after that is taken away."""
        branch = branch_of(fingerprint)
        if self.repository is None or branch not in self.repository.list_branches():
            return None
        with errors(self.name):
            newest, *_ = self.repository.ancestry(branch=MAIN)
            saved, *_ = self.repository.ancestry(branch=branch)
            if newest.metadata.get("fingerprint") == fingerprint and saved.parent_id != newest.id:
                self.repository.delete_branch(branch)
                return None
        return self.at(branch)


def branch_of(fingerprint: str) -> str:
    """The branch where an unfinished run of a job is saved."""
    return _WORK + fingerprint[:16]


def snapshot_of(path: Any) -> Snapshot:
    """What a repository holds now, by its path, URL or `icechunk.Repository`; one that does not exist holds nothing."""
    if isinstance(path, Snapshot):
        return path
    icechunk = imported()
    if isinstance(path, icechunk.Repository):
        return Versions("Icechunk repository", path).current()
    if not isinstance(path, str | Path):
        raise StoreError("path", rule="must be a path, a URL or an icechunk.Repository", value=type(path).__name__)
    place = place_of(str(path).rstrip("/"))
    with errors(place.name):
        storage = _storage(place)
        is_repository = place.exists() and icechunk.Repository.exists(storage)
        repository = icechunk.Repository.open(storage) if is_repository else None
    return Versions(place.name, repository, storage, place).current()


def _storage(place: Folder | Bucket) -> Any:
    icechunk = imported()
    if isinstance(place, Folder):
        if "ICECHUNK_LOG" not in os.environ:
            # It warns on standard output of commits at the same time; our lock does not let them happen.
            icechunk.set_logs_filter("icechunk=error")
        return icechunk.local_filesystem_storage(str(place.path))
    address, environment = urlsplit(place.url), os.environ.get
    if address.scheme != "s3":
        raise StoreError(
            place.name,
            rule="only s3:// and paths are opened by name",
            fix="open the icechunk.Repository yourself and pass it as path",
        )
    own = _store_keys.settings()
    endpoint = own.get("endpoint") or environment("AWS_ENDPOINT_URL_S3") or environment("AWS_ENDPOINT_URL")
    keys: dict[str, Any] = {"from_env": True}
    if "credential_provider" in own:
        ours = own["credential_provider"]()
        keys = {name: ours[name] for name in ("access_key_id", "secret_access_key")} | {"session_token": ours["token"]}
    return icechunk.s3_storage(
        bucket=address.netloc,
        prefix=address.path.strip("/"),
        endpoint_url=endpoint,
        **keys,
        region=own.get("region") or environment("AWS_REGION") or environment("AWS_DEFAULT_REGION"),
        force_path_style=endpoint is not None,
        allow_http="http://" in str(own.get("endpoint")) or environment("AWS_ALLOW_HTTP", "").lower() in ("true", "1"),
    )


def imported() -> Any:
    """The package, or what to do to get it."""
    assert_installed("a repository", "icechunk", extra="icechunk", error=StoreError)
    import icechunk

    return icechunk


def overtaken(name: str) -> StoreError:
    """The error of a run whose main has moved."""
    return StoreError(
        name,
        rule="main has moved: another run has committed since this one started, nothing of this one is on main",
        fix="look at what it wrote; then run the same line again, with overwrite=True to replace it",
    )


@contextmanager
def errors(name: str, kind: type[StoreError] = StoreError, rule: str = "cannot be read") -> Iterator[None]:
    """Errors of Icechunk, in ours."""
    icechunk = imported()
    try:
        yield
    except icechunk.ConflictError:
        raise overtaken(name) from None
    except icechunk.IcechunkError as error:
        raise kind(name, rule=rule, value=_first_line(error)) from None


writing = partial(errors, kind=UnwritableError, rule="cannot be written")
"""The same while something is written."""

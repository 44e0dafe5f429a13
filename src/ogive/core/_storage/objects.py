"""The storage of a store and its ledger: a folder, or a prefix in a bucket.

A store needs only a few operations on objects, and every write is atomic. Buckets are accessed through obstore
(`s3://`, `gs://`, `az://`, and `http(s)://` for reading), which takes endpoint and credentials from the environment, as
every other program does: they never pass through ogive.
"""

import errno
import hashlib
import os
import re
import shutil
import sys
import uuid
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import asdict
from datetime import timedelta
from pathlib import Path
from typing import Any, Protocol, TypeVar

import obstore
from obstore.exceptions import AlreadyExistsError, BaseError, PreconditionError

from ... import options
from ..._advice import advise
from ...errors import StoreError
from .. import _files
from .._files import CLOSE_FILE_FIX, expand_home, retry_while_open
from .._inputs.urls import is_url as is_url
from .._inputs.urls import local_path, scheme_of
from .._runtime.interrupts import interruptible_pool
from .._runtime.retries import BUSY_FIX, BUSY_STATUSES, BusyError, Retries
from . import credentials
from .clients import ForkedError, get_client, list_timeouts, split_address

_MAX_OPEN_FILES = 14
"""Files that a thread writes in one batch, as many as a block has. macOS allows a process 256 open files."""
_NEW_FILE_FLAGS = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | getattr(os, "O_BINARY", 0)
CONNECTIONS = 16
"""Objects that are read from or written to a bucket at the same time."""
Tag = dict[str, str]
"""The identifier of an object's version: the ETag for S3 and Azure, the generation for Google."""
_Response = TypeVar("_Response")
_WRITE_FIX = "make room or get write access"
_DELETE_FIX = "get the right to delete objects there, which even a first write needs (on S3, s3:DeleteObject)"
_READ_FIX = "check address and access rights"


held_folder: ContextVar[tuple[str, Callable[[], None]] | None] = ContextVar("ogive_held_folder", default=None)
"""The folder in a bucket whose lock the current run holds, and the check that raises if it has lost that lock."""


def find_lock_check(url: str) -> Callable[[], None] | None:
    """Return the check of the current run's lock if it covers this address."""
    folder, check = held_folder.get() or ("", None)
    return check if url.startswith(f"{folder}/") else None


class UnwritableError(StoreError):
    """The storage cannot be written. Every block would fail, so the run stops at once."""


class BusyBucketError(StoreError):
    """A bucket has refused a request for longer than `options.patience`."""


class Storage(Protocol):
    """A folder, or a prefix in a bucket, and the objects below it; keys have slashes on every system."""

    name: str
    """Path or URL, as users write it."""

    def sidecar(self, suffix: str) -> "Storage":
        """Return the storage whose name is this one's plus a suffix."""

    def exists(self) -> bool:
        """Return whether anything exists at this path, even an empty folder."""

    def get(self, key: str) -> bytes:
        """Read an object; raise FileNotFoundError if it does not exist."""

    def put(self, key: str, data: bytes) -> None:
        """Write or replace an object; raise StoreError if that fails."""

    def delete(self, key: str) -> None:
        """Delete an object; a missing object is not an error."""

    def objects(self) -> list[str]:
        """List the keys of all objects, sorted."""

    def clear(self) -> None:
        """Delete all objects, and the folder itself; of a link to a folder, only the link."""

    def zarr(self) -> Any:
        """Return a Zarr store for reading."""


class Folder(Storage):
    """Storage on a file system."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.name = str(path)

    def sidecar(self, suffix: str) -> "Folder":
        return Folder(self.path.with_name(self.path.name + suffix))

    def exists(self) -> bool:
        return self.path.exists()

    def get(self, key: str) -> bytes:
        try:
            return retry_while_open(_read_file, self.path / key)
        except (NotADirectoryError, IsADirectoryError):
            raise FileNotFoundError(str(self.path / key)) from None
        except FileNotFoundError:
            raise
        except OSError as error:
            raise _read_error(str(self.path / key), error) from error

    def put(self, key: str, data: bytes) -> None:
        self.put_batch({key: data})

    def put_batch(self, objects: Mapping[str, bytes]) -> None:
        """Write to temporary names, sync them to the disk, then rename. The first sync mostly covers all files."""
        # Strings and descriptors: for a block's small files, Path and file objects cost as much as the system calls.
        suffix = f".{uuid.uuid4().hex}.partial"
        path = self.name
        drafts = dict[str, int]()
        try:
            try:
                for key, data in objects.items():
                    path = f"{self.name}/{key}"
                    drafts[path] = _create_file(path + suffix)
                    remaining = memoryview(data)
                    while remaining:
                        remaining = remaining[os.write(drafts[path], remaining) :]
                for descriptor in drafts.values():
                    _start_writeback(descriptor)
                for path in drafts:
                    _wait_for_disk(drafts[path])
            finally:
                _close(drafts.values())
            for path in drafts:
                retry_while_open(os.replace, path + suffix, path)
        except BaseException as error:
            for draft in drafts:
                with suppress(OSError):
                    Path(draft + suffix).unlink()
            if isinstance(error, OSError):
                raise _write_error(path, error) from error
            raise

    def delete(self, key: str) -> None:
        with _wrap_write_errors(self.path / key):
            retry_while_open((self.path / key).unlink, True)

    def rename(self, target: "Folder") -> None:
        """Rename the folder; the new name must be free, or a link to nothing."""
        with _wrap_write_errors(self.path):
            if target.path.is_symlink() and not target.exists():
                target.path.unlink()
            retry_while_open(self.path.rename, target.path)

    def objects(self) -> list[str]:
        return sorted(p.relative_to(self.path).as_posix() for p in self.path.rglob("*") if not p.is_dir())

    def stamp(self) -> str:
        """Return a checksum that changes whenever an object does, without reading any."""
        states = {key: (self.path / key).stat() for key in self.objects()}
        return _hash_listing((key, state.st_size, state.st_mtime_ns) for key, state in states.items())

    def clear(self) -> None:
        with _wrap_write_errors(self.path):
            if self.path.is_symlink():
                self.path.unlink()
            # Retry if a task of another run adds or renames a file meanwhile; that run stops at its next block.
            for attempts_left in reversed(range(100)):
                if not self.path.exists():
                    return
                try:
                    retry_while_open(shutil.rmtree, self.path)
                except OSError as error:
                    if not attempts_left or error.errno not in (errno.ENOENT, errno.ENOTEMPTY):
                        raise

    def zarr(self) -> Any:
        from zarr.storage import LocalStore

        return LocalStore(self.path, read_only=True)


class Bucket(Storage):
    """Storage in an object store.

    Parameters
    ----------
    url : str
    retry_timeout : float, optional
        Time for which a request is retried [s]. By default, a busy bucket is waited for as long as `options.patience`.
    """

    def __init__(self, url: str, retry_timeout: float | None = None) -> None:
        self.url = url.rstrip("/")
        self.name = self.url.split("?")[0]
        self.service = ""
        self._is_patient = retry_timeout is None
        self._timeout = timedelta(seconds=options.current().timeout)
        try:
            self.service = credentials.service_of(self.url)
            self._settings = credentials.settings_for(self.url, self.service)
            if retry_timeout is not None:
                self._settings.setdefault("retry_config", {"retry_timeout": timedelta(seconds=retry_timeout)})
            self._root, self.prefix = split_address(self.url)
            self._get_client()  # it refuses a wrong address
        except StoreError:
            raise
        except Exception as error:
            raise StoreError(
                self.name,
                rule="must be the address of a bucket",
                value=_first_line(error),
                fix=credentials.LOGIN_FIXES.get(self.service, "begin it with s3://, gs:// or az://"),
            ) from None

    @property
    def client(self) -> Any:
        """obstore's client of the whole bucket, in which the keys of this storage begin with `prefix`."""
        return self._get_client()

    def _get_client(self, upload_bytes: int = 0) -> Any:
        return get_client(self._root, self.service, self._settings, list_timeouts(self._timeout, upload_bytes))

    @property
    def store(self) -> Any:
        """obstore's client of this folder alone, for zarr. It logs in again if it is used."""
        return get_client(self.url, self.service, self._settings)

    def sidecar(self, suffix: str) -> "Bucket":
        path, mark, query = self.url.partition("?")
        return Bucket(f"{path}{suffix}{mark}{query}")

    def exists(self) -> bool:
        if self.service == "http":  # a web server lists nothing
            with suppress(FileNotFoundError):
                self.get("zarr.json")
                return True
            return False
        with self._wrap_read_errors():
            return self._send(
                lambda: any(len(chunk) for chunk in obstore.list(self.client, self.prefix or None, chunk_size=1))
            )

    def get(self, key: str) -> bytes:
        return self.get_with_tag(key)[0]

    def put(self, key: str, data: bytes) -> None:
        with self._wrap_write_errors(key):
            client = self._get_client(len(data))
            # Many objects are under way at once. If all their parts were too, none would end in time on a slow line.
            self._send(lambda: obstore.put(client, self.prefix + key, data, max_concurrency=1))

    def swap(self, key: str, data: bytes, tag: Tag | None) -> Tag | None:
        """Write an object only if its version is still `tag`, or, with None, only if it does not exist.

        Returns
        -------
        Tag or None
            The new tag; None if another writer was faster.
        """
        new_tag = self._put_if(key, data, tag)
        if new_tag is not None or tag is None or self.service != "s3":
            return new_tag
        # Ceph refuses an ETag in the quotes with which it has sent it. An object that is unchanged shows that.
        with suppress(FileNotFoundError):
            if (e_tag := self.head(key)["e_tag"]) == tag["e_tag"]:
                return self._put_if(key, data, tag | {"e_tag": e_tag.strip('"')})
        return None

    def _put_if(self, key: str, data: bytes, tag: Tag | None) -> Tag | None:
        mode: Any = "create" if tag is None else tag
        conflicts = (AlreadyExistsError, PreconditionError, *([] if tag is None else [FileNotFoundError]))
        with self._wrap_write_errors(key), suppress(*conflicts):
            return _tag_from(self._send(lambda: obstore.put(self.client, self.prefix + key, data, mode=mode)))
        return None

    def get_with_tag(self, key: str) -> tuple[bytes, Tag]:
        """Read an object and the tag of its version; raise FileNotFoundError if it does not exist."""
        with self._wrap_read_errors(key):
            response = self._send(lambda: obstore.get(self.client, self.prefix + key))
            return bytes(response.bytes()), _tag_from(response.meta)

    def head(self, key: str) -> Mapping[str, Any]:
        """Return the size, time and tag of an object; raise FileNotFoundError if it does not exist."""
        with self._wrap_read_errors(key):
            return self._send(lambda: obstore.head(self.client, self.prefix + key))

    def delete(self, key: str) -> None:
        with self._wrap_write_errors(key, _DELETE_FIX), suppress(FileNotFoundError):
            self._send(lambda: obstore.delete(self.client, self.prefix + key))

    def objects(self) -> list[str]:
        return sorted(self._list())

    def stamp(self) -> str:
        """Return a checksum that changes whenever an object does, without reading any."""
        entries = self._list()
        return _hash_listing((key, entry["e_tag"] or entry["last_modified"]) for key, entry in entries.items())

    def _list(self) -> dict[str, Any]:
        with self._wrap_read_errors():
            entries = self._send(lambda: obstore.list(self.client, self.prefix or None).collect())
        return {entry["path"].removeprefix(self.prefix): entry for entry in entries}

    def clear(self) -> None:
        self.delete_all(self.objects())

    def delete_all(self, keys: Collection[str]) -> None:
        """Delete many objects: on S3 a thousand in one request; if that fails, and elsewhere, one by one."""
        if self.service == "s3" and keys:
            settings = self._settings | {"disable_bulk_delete": False, "retry_config": {"max_retries": 0}}
            with self._wrap_write_errors(min(keys), _DELETE_FIX), suppress(BaseError, FileNotFoundError):
                obstore.delete(get_client(self._root, self.service, settings), [self.prefix + key for key in keys])
                return
        map_keys(self.delete, keys, self)

    def copy_from(self, source: "Bucket", key: str) -> None:
        """Let the server copy an object from another folder of this bucket."""
        with self._wrap_write_errors(key):
            self._send(lambda: obstore.copy(self.client, source.prefix + key, self.prefix + key))

    def zarr(self) -> Any:
        from zarr.storage import ObjectStore

        return ObjectStore(self.store, read_only=True)

    def _send(self, request: Callable[[], _Response]) -> _Response:
        """Send a request until the bucket is no longer busy; obstore's own ten retries are over within seconds."""
        retries = Retries(self.name)
        while True:
            try:
                return request()
            except BaseError as error:
                if not self._is_patient:
                    raise
                wait_if_busy(self.name, error, retries)

    @contextmanager
    def _wrap_write_errors(self, key: str, fix: str = "") -> Iterator[None]:
        """Convert obstore's errors to an UnwritableError. A run that has lost its lock writes nothing."""
        if check_lock := find_lock_check(f"{self.name}/{key}"):
            check_lock()
        try:
            yield
        except Exception as error:
            fix = _choose_fix(error, fix or credentials.LOGIN_FIXES.get(self.service, _WRITE_FIX))
            if isinstance(error, FileNotFoundError):  # in a write, only the bucket can be missing
                fix = "make the bucket, or check its name"
            if isinstance(error, BusyBucketError):
                raise UnwritableError(self.name, rule=error.rule, value=error.value, fix=error.fix) from None
            raise _write_error(f"{self.name}/{key}", error, fix) from None

    @contextmanager
    def _wrap_read_errors(self, key: str = "") -> Iterator[None]:
        """Convert obstore's errors to a StoreError, or to FileNotFoundError for a missing object."""
        name = f"{self.name}/{key}" if key else self.name
        try:
            yield
        except Exception as error:
            if key and isinstance(error, FileNotFoundError):
                raise FileNotFoundError(name) from None
            if isinstance(error, BusyBucketError | ForkedError):
                raise
            fix = _choose_fix(error, credentials.LOGIN_FIXES.get(self.service, _READ_FIX))
            raise _read_error(name, error, fix) from None


def _hash_listing(entries: Iterable[tuple[Any, ...]]) -> str:
    return hashlib.sha256(repr(sorted(entries)).encode()).hexdigest()


def _choose_fix(error: Exception, usual: str) -> str:
    """Return the fix for a failed request. A timeout keeps the usual one: a login without keys ends so, too."""
    if re.search("timed out|TimedOut", str(error)):
        return advise("$usual", "wait longer: with {ogive.options.using(timeout=600)}: ...", usual=usual)
    if not re.search("incorrectly configured region|PermanentRedirect|AuthorizationHeaderMalformed", str(error)):
        return credentials.advise_on_keys(str(error)) or usual
    variable = "OGIVE_STORE_REGION" if credentials.get_for_results("REGION") else "AWS_REGION"
    expected = re.search(r"expecting (?:'|&apos;)([\w-]+)", str(error))
    return f"the bucket is in another region; set {variable} to {expected[1] if expected else 'that region'}"


def wait_if_busy(name: str, error: Exception, retries: Retries) -> None:
    """Wait for the next attempt if an error of obstore comes from a busy service; raise any other error again.

    Raises
    ------
    BusyBucketError
        The time to wait is over.
    """
    match = re.search(r"status(?: code)?:? (\d{3})\b", str(error))
    if match is None or (status := int(match[1])) not in BUSY_STATUSES:
        raise error
    if not retries.wait_after(BusyError(name, status)):
        raise BusyBucketError(name, rule="is busy, and has stayed so", value=f"status {status}", fix=BUSY_FIX) from None


def folder_or_bucket(path: str | Path) -> Folder | Bucket:
    """Return the storage at a path or URL."""
    if isinstance(path, str) and scheme_of(path) == "file" and is_url(path):
        path = local_path(path)
    return Bucket(str(path)) if is_url(path) else Folder(Path(expand_home(path)).absolute())


def map_keys(function: Callable[[str], Any], keys: Iterable[str], storage: Storage) -> list[Any]:
    """Call a function for each key: one by one in a folder, concurrently where each call takes a round trip."""
    if isinstance(storage, Folder):
        return [function(key) for key in keys]
    settings = asdict(options.current())
    held = held_folder.get()

    def call(key: str) -> Any:
        held_folder.set(held)
        with options.using(**settings):  # they say how long to wait for a busy bucket
            return function(key)

    with interruptible_pool(CONNECTIONS) as pool:
        return list(pool.map(call, keys))


def put_all(storage: Storage, objects: Mapping[str, bytes]) -> None:
    """Write many objects."""
    if not isinstance(storage, Folder):
        map_keys(lambda key: storage.put(key, objects[key]), objects, storage)
        return
    entries = list(objects.items())
    for first in range(0, len(entries), _MAX_OPEN_FILES):
        storage.put_batch(dict(entries[first : first + _MAX_OPEN_FILES]))


def copy_all(source: Storage, target: Storage, keys: Iterable[str]) -> None:
    """Copy objects within a disk or a bucket. S3 does that itself; elsewhere they pass through this process."""
    if isinstance(source, Bucket) and isinstance(target, Bucket) and source.service == "s3":
        map_keys(lambda key: target.copy_from(source, key), keys, target)
    else:
        map_keys(lambda key: target.put(key, source.get(key)), keys, target)


def _read_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except PermissionError:
        if path.is_dir():  # Windows denies access to a folder
            raise IsADirectoryError(str(path)) from None
        raise


def _create_file(path: str) -> int:
    """Create a file, and its folder if that is missing; return the descriptor."""
    try:
        return os.open(path, _NEW_FILE_FLAGS, 0o666)
    except FileNotFoundError:
        os.makedirs(path.rpartition("/")[0], exist_ok=True)  # noqa: PTH103
        return os.open(path, _NEW_FILE_FLAGS, 0o666)


def _start_writeback(descriptor: int) -> None:
    """Make Linux start writing a file to the disk, so that all files of a block are under way before the first sync."""
    if sys.platform == "linux":
        with suppress(OSError):  # a mere hint
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def _wait_for_disk(descriptor: int) -> None:
    """Wait until the bytes and the length of a file are on the disk; its timestamps do not matter."""
    getattr(os, "fdatasync", os.fsync)(descriptor)


def _close(descriptors: Iterable[int]) -> None:
    """Close files and ignore errors: the sync has reported them already, or another error is being raised."""
    for descriptor in descriptors:
        with suppress(OSError):
            os.close(descriptor)


def _tag_from(metadata: Any) -> Tag:
    return {name: str(metadata[name]) for name in ("e_tag", "version") if metadata.get(name)}


@contextmanager
def _wrap_write_errors(path: Path | str) -> Iterator[None]:
    """Convert errors of the file system to an UnwritableError."""
    try:
        yield
    except OSError as error:
        raise _write_error(str(path), error) from error


def _write_error(name: str, error: Exception, fix: str = _WRITE_FIX) -> UnwritableError:
    if _files.WINDOWS and isinstance(error, PermissionError) and fix == _WRITE_FIX:
        fix = f"{CLOSE_FILE_FIX} or get write access"
    again = ", then run the same line again; what is written stays valid"
    return UnwritableError(name, rule="cannot be written", value=_first_line(error), fix=fix + again)


def _read_error(name: str, error: Exception, fix: str = _READ_FIX) -> StoreError:
    return StoreError(name, rule="cannot be read", value=_first_line(error), fix=fix)


def _first_line(error: Exception) -> str:
    """Return the first line of an error, without credentials and queries in URLs or a library's debug output."""
    text = getattr(error, "strerror", None) or (str(error).strip() or type(error).__name__).splitlines()[0]
    return re.sub(r"\?[^\s'\"]*", "", re.sub(r"//[^/@\s]*@", "//", text))

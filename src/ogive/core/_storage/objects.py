"""Where a store and its ledger lie: a folder, or a prefix in a bucket.

A few verbs on objects are all that the ledger store needs; an object is there whole or not at all. Buckets are reached
through obstore (`s3://`, `gs://`, `az://`, and `http(s)://` for reading), which takes endpoint and credentials from the
environment, as every other program does: they never pass through ogive.
"""

import errno
import os
import re
import shutil
import sys
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from typing import Any, Protocol

import obstore
from obstore.exceptions import AlreadyExistsError, PreconditionError
from obstore.store import HTTPStore, from_url

from ...errors import StoreError
from .. import _files
from .._files import CLOSE_IT, expand_home, retry_while_open
from .._inputs.urls import is_url as is_url
from .._inputs.urls import local_path, scheme_of
from . import credentials as _store_keys

_OPEN_FILES = 14
"""Files that a thread writes together: those of a block. macOS allows a process 256."""
_NEW_FILE = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | getattr(os, "O_BINARY", 0)
CONNECTIONS = 16
"""Objects that are read from or written to a bucket at the same time."""
Tag = dict[str, str]
"""What tells the versions of an object apart: the ETag for S3 and Azure, the generation for Google."""
_ROOM, _RIGHTS = "make room or get write access", "check address and access rights"


class UnwritableError(StoreError):
    """Nothing can be written where the store lies; no block can be, so the run stops at once."""


class Storage(Protocol):
    """A folder, or a prefix in a bucket, and the objects below it; keys have slashes on every system."""

    name: str
    """Path or URL, as users write it."""

    def beside(self, suffix: str) -> "Storage":
        """The storage whose name is longer by a suffix."""

    def exists(self) -> bool:
        """Whether anything lies there, an empty folder included."""

    def get(self, key: str) -> bytes:
        """The bytes of an object; FileNotFoundError where there is none."""

    def put(self, key: str, data: bytes) -> None:
        """Write an object, or replace it. StoreError where that cannot be done."""

    def delete(self, key: str) -> None:
        """Take an object away; one that is not there is no error."""

    def objects(self) -> list[str]:
        """All objects, sorted."""

    def clear(self) -> None:
        """Take everything away, the folder included."""

    def zarr(self) -> Any:
        """A store to read with zarr."""


class Folder(Storage):
    """Storage on a file system."""

    def __init__(self, path: Path) -> None:
        self.path, self.name = path, str(path)

    def beside(self, suffix: str) -> "Folder":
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
            raise _unreadable(str(self.path / key), error) from error

    def put(self, key: str, data: bytes) -> None:
        self.put_together({key: data})

    def put_together(self, objects: Mapping[str, bytes]) -> None:
        """Write under other names, wait until all is on the disk, rename. One wait mostly serves all files."""
        # Texts and descriptors: for the small objects of a block, paths and files would take as long as the system.
        ending, path, drafts = f".{uuid.uuid4().hex}.partial", self.name, dict[str, int]()
        try:
            try:
                for key, data in objects.items():
                    path = f"{self.name}/{key}"
                    drafts[path] = _created(path + ending)
                    left = memoryview(data)
                    while left:
                        left = left[os.write(drafts[path], left) :]
                for descriptor in drafts.values():
                    _begin_saving(descriptor)
                for path in drafts:
                    _wait_for_disk(drafts[path])
            finally:
                _close(drafts.values())
            for path in drafts:
                retry_while_open(os.replace, path + ending, path)
        except BaseException as error:
            for draft in drafts:
                with suppress(OSError):
                    Path(draft + ending).unlink()
            if isinstance(error, OSError):
                raise _unwritable(path, error) from error
            raise

    def delete(self, key: str) -> None:
        with _writing(self.path / key):
            retry_while_open((self.path / key).unlink, True)

    def rename(self, target: "Folder") -> None:
        """Give the folder another name, which must be free."""
        with _writing(self.path):
            retry_while_open(self.path.rename, target.path)

    def objects(self) -> list[str]:
        return sorted(p.relative_to(self.path).as_posix() for p in self.path.rglob("*") if not p.is_dir())

    def clear(self) -> None:
        # Again where a task of another run adds or renames a file meanwhile: it learns of its end at the next block.
        with _writing(self.path):
            for _ in range(100):
                try:
                    retry_while_open(shutil.rmtree, self.path)
                    return
                except FileNotFoundError:
                    if not self.path.exists():
                        return
                except OSError as error:
                    if error.errno != errno.ENOTEMPTY:
                        raise
            raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY))

    def zarr(self) -> Any:
        from zarr.storage import LocalStore

        return LocalStore(self.path, read_only=True)


class Bucket(Storage):
    """Storage in an object store.

    Parameters
    ----------
    url : str
    give_up : float, optional
        How long a request is tried again [s]; default is obstore's three minutes.
    """

    def __init__(self, url: str, give_up: float | None = None) -> None:
        self.url = url.rstrip("/")
        self.name = self.url.split("?")[0]
        self.service = ""
        try:
            self.service = _store_keys.service_of(self.url)
            how = _store_keys.settings_for(self.url, self.service)
            if give_up is not None:
                how["retry_config"] = {"retry_timeout": timedelta(seconds=give_up)}
            self.store: Any = (HTTPStore.from_url if self.service == "http" else from_url)(self.url, **how)
        except Exception as error:
            raise StoreError(
                self.name,
                rule="must be the address of a bucket",
                value=_first_line(error),
                fix=_store_keys.LOGIN.get(self.service, "begin it with s3://, gs:// or az://"),
            ) from None

    def beside(self, suffix: str) -> "Bucket":
        path, mark, query = self.url.partition("?")
        return Bucket(f"{path}{suffix}{mark}{query}")

    def exists(self) -> bool:
        if self.service == "http":  # a web server lists nothing
            with suppress(FileNotFoundError):
                self.get("zarr.json")
                return True
            return False
        with self._reading():
            return any(len(chunk) for chunk in obstore.list(self.store, chunk_size=1))

    def get(self, key: str) -> bytes:
        return self.tagged(key)[0]

    def put(self, key: str, data: bytes) -> None:
        with self._writing(key):
            obstore.put(self.store, key, data)

    def swap(self, key: str, data: bytes, tag: Tag | None) -> Tag | None:
        """Write an object only if it is as it was read: `tag` as of `tagged` or `swap`, None where nothing lies.

        Returns
        -------
        Tag or None
            The new tag; None where somebody else was faster.
        """
        mode: Any = "create" if tag is None else tag
        faster = (AlreadyExistsError, PreconditionError, *([] if tag is None else [FileNotFoundError]))
        with self._writing(key), suppress(*faster):
            return _tag(obstore.put(self.store, key, data, mode=mode))
        return None

    def tagged(self, key: str) -> tuple[bytes, Tag]:
        """An object and the tag of this version of it; FileNotFoundError where there is none."""
        with self._reading(key):
            answer = obstore.get(self.store, key)
            return bytes(answer.bytes()), _tag(answer.meta)

    def delete(self, key: str) -> None:
        with self._writing(key), suppress(FileNotFoundError):
            obstore.delete(self.store, key)

    def objects(self) -> list[str]:
        with self._reading():
            return sorted(entry["path"] for chunk in obstore.list(self.store) for entry in chunk)

    def clear(self) -> None:
        for_all(self.delete, self.objects(), self)

    def zarr(self) -> Any:
        from zarr.storage import ObjectStore

        return ObjectStore(self.store, read_only=True)

    @contextmanager
    def _writing(self, key: str) -> Iterator[None]:
        """Errors of obstore, in ours."""
        try:
            yield
        except Exception as error:
            fix = _store_keys.LOGIN.get(self.service, _ROOM)
            if isinstance(error, FileNotFoundError):  # what is written need not be there, but its bucket
                fix = "make the bucket, or check its name"
            raise _unwritable(f"{self.name}/{key}", error, fix) from None

    @contextmanager
    def _reading(self, key: str = "") -> Iterator[None]:
        """The same; an object that is not there is a FileNotFoundError."""
        name = f"{self.name}/{key}" if key else self.name
        try:
            yield
        except Exception as error:
            if key and isinstance(error, FileNotFoundError):
                raise FileNotFoundError(name) from None
            raise _unreadable(name, error, _store_keys.LOGIN.get(self.service, _RIGHTS)) from None


def place_of(path: str | Path) -> Folder | Bucket:
    """The storage at a path or address."""
    if isinstance(path, str) and scheme_of(path) == "file" and is_url(path):
        path = local_path(path)
    return Bucket(str(path)) if is_url(path) else Folder(Path(expand_home(path)).absolute())


def for_all(do: Callable[[str], Any], keys: Iterable[str], storage: Storage) -> list[Any]:
    """Call for many objects, in order where they lie in a folder, some at a time where each takes a round trip."""
    if isinstance(storage, Folder):
        return [do(key) for key in keys]
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        return list(pool.map(do, keys))


def put_all(storage: Storage, objects: Mapping[str, bytes]) -> None:
    """Write many objects."""
    if not isinstance(storage, Folder):
        for_all(lambda key: storage.put(key, objects[key]), objects, storage)
        return
    entries = list(objects.items())
    for first in range(0, len(entries), _OPEN_FILES):
        storage.put_together(dict(entries[first : first + _OPEN_FILES]))


def _read_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except PermissionError:
        if path.is_dir():  # Windows denies access to a folder
            raise IsADirectoryError(str(path)) from None
        raise


def _created(path: str) -> int:
    """The descriptor of a new file, whose folder is made if it is missing."""
    try:
        return os.open(path, _NEW_FILE, 0o666)
    except FileNotFoundError:
        os.makedirs(path.rpartition("/")[0], exist_ok=True)  # noqa: PTH103
        return os.open(path, _NEW_FILE, 0o666)


def _begin_saving(descriptor: int) -> None:
    """Have Linux write a file to the disk now, so that all files of a block are on their way before the first wait."""
    if sys.platform == "linux":
        with suppress(OSError):  # a mere hint
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def _wait_for_disk(descriptor: int) -> None:
    """Until the bytes of a file are safe, and its length; its times do not matter."""
    getattr(os, "fdatasync", os.fsync)(descriptor)


def _close(descriptors: Iterable[int]) -> None:
    """Errors are passed over: the wait for the disk has told them, or another is on its way."""
    for descriptor in descriptors:
        with suppress(OSError):
            os.close(descriptor)


def _tag(about: Any) -> Tag:
    return {name: str(about[name]) for name in ("e_tag", "version") if about.get(name)}


@contextmanager
def _writing(path: Path | str) -> Iterator[None]:
    """Errors of the file system, in ours."""
    try:
        yield
    except OSError as error:
        raise _unwritable(str(path), error) from error


def _unwritable(name: str, error: Exception, fix: str = _ROOM) -> UnwritableError:
    if _files.WINDOWS and isinstance(error, PermissionError) and fix == _ROOM:
        fix = f"{CLOSE_IT} or get write access"
    again = "then run the same line again; what is written stays valid"
    return UnwritableError(name, rule="cannot be written", value=_first_line(error), fix=f"{fix}, {again}")


def _unreadable(name: str, error: Exception, fix: str = _RIGHTS) -> StoreError:
    return StoreError(name, rule="cannot be read", value=_first_line(error), fix=fix)


def _first_line(error: Exception) -> str:
    """What happened, without the queries of addresses and without what a library prints to debug itself."""
    text = getattr(error, "strerror", None) or (str(error).strip() or type(error).__name__).splitlines()[0]
    return re.sub(r"\?[^\s'\"]*", "", re.sub(r"//[^/@\s]*@", "//", text))

"""The files of a run, in a folder or a bucket, by one kind of path and one way of writing.

`as_path` gives a `Path` or a `BucketPath`. Both are joined with `/`, tested and read by the same methods, and both are
written through their `Storage`, as stores and regions are.
"""

import hashlib
import os
import warnings
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import copy_context
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import Any, Self, TypeVar

from .._files import expand_home
from .._inputs.urls import is_url, local_path, scheme_of
from .._runtime.caches import choose_cache
from .._runtime.interrupts import interruptible_pool
from .objects import CONNECTIONS, Bucket, folder_or_bucket

_File = TypeVar("_File")
_Content = TypeVar("_Content")


class BucketPath(str):
    """The address of a file or a folder in a bucket. It is a string, with the methods of `Path` that read.

    Examples
    --------
    >>> report = BucketPath("s3://glaciers/aletsch") / "report.html"
    >>> report, report.name, report.suffix, report.parent / "map.zarr"
    ('s3://glaciers/aletsch/report.html', 'report.html', '.html', 's3://glaciers/aletsch/map.zarr')
    """

    __slots__ = ()

    def __truediv__(self, name: str) -> "BucketPath":
        return BucketPath(f"{self}/{name}")

    @property
    def name(self) -> str:
        """The last part of the path."""
        return self.rpartition("/")[2]

    @property
    def suffix(self) -> str:
        """The ending of the name, with its dot."""
        return PurePosixPath(self.name).suffix

    @property
    def stem(self) -> str:
        """The name without its ending."""
        return PurePosixPath(self.name).stem

    @property
    def parts(self) -> tuple[str, ...]:
        """The scheme, the bucket, the folders and the name."""
        return PurePosixPath(self).parts

    @property
    def parent(self) -> "BucketPath":
        """The folder that holds it."""
        return BucketPath(self.rpartition("/")[0])

    def with_name(self, name: str) -> "BucketPath":
        """Return the address of another file in the same folder."""
        return self.parent / name

    def resolve(self) -> Self:
        """Return the address, which is absolute already."""
        return self

    absolute = as_posix = resolve

    def is_relative_to(self, folder: str | Path) -> bool:
        """Test whether it lies below a folder."""
        return self.startswith(f"{folder}/")

    def relative_to(self, folder: str | Path) -> PurePosixPath:
        """Return the part of the path below a folder."""
        return PurePosixPath(self).relative_to(folder)

    def rglob(self, pattern: str) -> list["BucketPath"]:
        """List the files below this folder, at any depth, whose names match a pattern."""
        return [self / key for key in Bucket(self).objects() if PurePosixPath(key).match(pattern)]

    def glob(self, pattern: str) -> list["BucketPath"]:
        """List the files in this folder whose names match a pattern."""
        return [path for path in self.rglob(pattern) if path.parent == self]

    def is_file(self) -> bool:
        """Test whether an object has this name."""
        return self._describe() is not None

    def is_dir(self) -> bool:
        """Test whether any object lies below this name."""
        return Bucket(self).exists()

    def exists(self) -> bool:
        """Test for a file or a folder."""
        return self.is_file() or self.is_dir()

    def read_bytes(self) -> bytes:
        """Download the file; raise FileNotFoundError if there is none."""
        return Bucket(self.parent).get(self.name)

    def read_text(self, encoding: str = "utf-8") -> str:
        """Download the file as text."""
        return self.read_bytes().decode(encoding)

    def _describe(self) -> Any:
        if len(self.parts) < 3:  # the bucket itself
            return None
        try:
            return Bucket(self.parent).head(self.name)
        except FileNotFoundError:
            return None


AnyPath = Path | BucketPath


def as_path(path: str | Path) -> AnyPath:
    """Return a path on this machine as a `Path`, and the address of a bucket as a `BucketPath`."""
    if isinstance(path, str) and is_url(path):
        return Path(local_path(path)) if scheme_of(path) == "file" else BucketPath(path.rstrip("/"))
    return Path(expand_home(path))


def put_file(path: AnyPath, content: str | bytes, *, if_changed: bool = False) -> AnyPath:
    """Write bytes, or text as UTF-8, whole or not at all. With `if_changed`, an equal file keeps its time."""
    data = content.encode("utf-8") if isinstance(content, str) else content
    if not (if_changed and read_file(path) == data):
        folder_or_bucket(path.parent).put(path.name, data)
    return path


def read_file(path: AnyPath) -> bytes | None:
    """Return the content of a file; None if there is none."""
    try:
        return folder_or_bucket(path.parent).get(path.name)
    except FileNotFoundError:
        return None


def delete_file(path: AnyPath) -> None:
    """Delete a file, if there is one."""
    folder_or_bucket(path.parent).delete(path.name)


def read_time(path: AnyPath) -> float | None:
    """Return when a file was last written [s since 1970]; None if there is none. Buckets give whole seconds."""
    if isinstance(path, BucketPath):
        return None if (about := path._describe()) is None else float(about["last_modified"].timestamp())
    return path.stat().st_mtime if path.exists() else None


def read_size(path: AnyPath) -> int:
    """Return the size of a file [bytes]; raise FileNotFoundError if there is none."""
    if isinstance(path, BucketPath):
        return int(Bucket(path.parent).head(path.name)["size"])
    return path.stat().st_size


def map_files(read: Callable[[_File], _Content], files: Iterable[_File], folder: AnyPath) -> Iterator[_Content]:
    """Yield `read(file)` for the files of a folder in their order. In a bucket, many are read at the same time."""
    if isinstance(folder, Path):
        yield from map(read, files)
        return
    # A thread that changes the filters of warnings can leave them changed; this restores them.
    with warnings.catch_warnings(), interruptible_pool(CONNECTIONS) as pool:
        for future in [pool.submit(copy_context().run, read, file) for file in files]:
            yield future.result()


@contextmanager
def writing(path: AnyPath) -> Iterator[Path]:
    """Yield the path for a library that writes only to disks; a file for a bucket is uploaded at the end."""
    if isinstance(path, Path):
        yield path
        return
    with TemporaryDirectory(prefix="ogive-") as folder:
        yield (draft := Path(folder, path.name))
        put_file(path, draft.read_bytes())


@contextmanager
def reading(path: AnyPath) -> Iterator[Path]:
    """Yield the path for a library that reads only from disks; a file in a bucket is downloaded for that time."""
    if isinstance(path, Path):
        yield path
        return
    with TemporaryDirectory(prefix="ogive-") as folder:
        (copy := Path(folder, path.name)).write_bytes(path.read_bytes())
        yield copy


def locate_cache(kind: str, key: str | bytes) -> Path:
    """Return a path in the user's cache, such as that of the inputs of one run. It need not exist."""
    cache = choose_cache(os.environ.get("XDG_CACHE_HOME") or "~/.cache")
    return Path(cache, "ogive", kind, hashlib.sha256(os.fsencode(key)).hexdigest()[:32])

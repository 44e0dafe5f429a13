"""Copies of local input files in a bucket, for workers and colleagues that do not see the user's disk.

A copy is found by the path of its original, so tasks and settings go on naming that path. A store is therefore the same
whether its workers read the originals or the copies.
"""

import hashlib
import json
import os
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path, PureWindowsPath
from threading import Lock

from ... import options
from ...errors import StoreError
from .._inputs.urls import is_url
from .objects import Bucket, Folder, map_keys

_INDEX = "index.json"
"""Size and time of the original of each copy, by its key."""
_COMPANIONS = (".dbf", ".shx", ".prj", ".cpg", ".tfw", ".jgw", ".pgw", ".wld")
_SIDECARS = (".aux.xml", ".msk")
"""Files that belong to another: the first replace its suffix, the second are added to its name."""
_download_lock = Lock()


def upload_copies(files: Iterable[str], folder: str) -> str:
    """Copy files and their companions into a folder of a bucket, unless they are there; return their version."""
    bucket = Bucket(folder)
    originals = {_name_copy(path): path for file in files for path in list_parts(file) if Path(path).is_file()}
    states = {key: [(stat := Path(path).stat()).st_size, stat.st_mtime_ns] for key, path in originals.items()}
    index = _read_index(bucket)
    present = set(bucket.objects())
    if changed := [key for key in originals if key not in present or index.get(key) != states[key]]:
        map_keys(lambda key: bucket.put(key, Path(originals[key]).read_bytes()), changed, bucket)
        bucket.put(_INDEX, json.dumps(index | states).encode())
    return hashlib.sha256(json.dumps(states, sort_keys=True).encode()).hexdigest()[:16]


def download_copy(file: str, folder: str, target: Path) -> Path | None:
    """Download the copy of a file and its companions to below `target`; None if the bucket has no such copy."""
    bucket = Bucket(folder)
    index = _read_index(bucket)
    try:
        # The file itself comes last, so that it is never there without its companions.
        for key in reversed([key for key in map(_name_copy, list_parts(file)) if key in index]):
            Folder(target).put(key, bucket.get(key))
    except FileNotFoundError:
        return None
    return path if (path := target / _name_copy(file)).is_file() else None


def find_readable(href: str) -> str:
    """Return the address of a file; on a worker that lacks a local file of its job, that of a downloaded copy.

    Raises
    ------
    StoreError
        The job's copies lack the file, as after a scratch bucket has deleted them.
    """
    folder, _, version = options.current().copies.rpartition("#")
    if not folder or is_url(href) or href.startswith("/vsi") or os.path.exists(href):  # noqa: PTH110
        return href
    with _download_lock:
        path = (target := Path(_make_cache().name, version)) / _name_copy(href)
        if path.is_file() or download_copy(href, folder, target):
            return str(path)
    if _name_copy(href) not in (index := _read_index(Bucket(folder))) and index:
        return href  # the original is missing, too
    raise StoreError(folder, rule="must hold a copy of each local image", value=href, fix="run the same line again")


@cache
def _make_cache() -> tempfile.TemporaryDirectory[str]:
    """Return the folder of this process's downloads, which is deleted when it ends."""
    return tempfile.TemporaryDirectory(prefix="ogive-inputs-", ignore_cleanup_errors=True)


def _name_copy(file: str) -> str:
    """Return the key of a copy: files of one folder stay together, under their names."""
    name = PureWindowsPath(file).name  # splits at the slashes of either system
    return f"{hashlib.sha256(os.fsencode(file.removesuffix(name))).hexdigest()[:12]}/{name}"


def list_parts(file: str) -> list[str]:
    """List a file and the companions that it may have."""
    stem = file.removesuffix(PureWindowsPath(file).suffix)
    return [file, *(stem + suffix for suffix in _COMPANIONS), *(file + suffix for suffix in _SIDECARS)]


def _read_index(bucket: Bucket) -> dict[str, list[int]]:
    with suppress(FileNotFoundError, ValueError, TypeError):
        return dict(json.loads(bucket.get(_INDEX)))
    return {}

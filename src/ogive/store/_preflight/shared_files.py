"""What a run needs of the disks of its workers: scenes, stores that it reads, and the one that it writes.

On a hub each worker is a machine of its own, and a path means another folder there. Files that are missing look like
files that are gone for good, and chunks of a store that are missing like cells without a value. So a few files that the
calling process sees are looked for on every worker before it gets a block.
"""

import logging
import re
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import Any

import xarray as xr
from zarr.storage import LocalStore

from ...cluster._dispatch import SHARED
from ...core import options
from ...core._inputs.urls import is_url
from ...core._storage._ledger import PLAN, ROOT
from ...core._storage.icechunk import Snapshot, Versions
from ...core._storage.objects import Folder, Storage
from ...cube import Scene, SceneStack
from ...cube._io.read import Asset
from ...cube._unreadable import can_be_read, innermost, scene_files, was_absent
from ...errors import ReadError, StoreError
from ...track.blocks import Windows

log = logging.getLogger("ogive")

_MOST = 16
"""Folders that are looked for; scenes often have one each."""


class SharedStore(LocalStore):
    """Zarr's store of a folder that is there; where it is not, zarr itself gives a missing value for each cell."""

    async def get(self, key: str, *arguments: Any, **options: Any) -> Any:
        """The bytes of an object, or None."""
        return self._assert_there(await super().get(key, *arguments, **options))

    def get_sync(self, key: str, **options: Any) -> Any:
        """The same, where zarr does not wait for it."""
        return self._assert_there(super().get_sync(key, **options))

    def _assert_there(self, data: Any) -> Any:
        if data is None and not (self.root / ROOT).exists():
            here = "or compute here: dask.config.set(scheduler='threads')"
            raise StoreError(
                str(self.root), rule="is not there, or this worker does not see it", fix=f"{SHARED}, {here}"
            )
        return data


def files_for(ds: xr.Dataset, target: Storage) -> list[str]:
    """A few files that this process sees and workers have to see: one in each folder of scenes and in each store."""
    return [file for file in dict.fromkeys([_of_store(target), *_of_graph(ds)]) if file]


def regained(rows: Iterable[dict[str, Any]], ds: xr.Dataset, name: str) -> set[str]:
    """Blocks of a store that lack a scene which can be read now; the log says how many.

    Parameters
    ----------
    rows : iterable of dict
        The ledger.
    ds : xr.Dataset
        What the store is written from: it knows how its scenes are read.
    name : str
        Of the store.
    """
    lacking = {
        row["block"]: {
            # By name: an archive may have moved since.
            (lost["scene"], PurePosixPath(lost["url"]).name)
            for lost in row.get("unreadable", ())
            if was_absent(lost["error"], lost["url"])
        }
        for row in rows
    }
    files = files_of(ds) if any(lacking.values()) else {}
    files_back = {file for file in set().union(*lacking.values()) if file in files and _comes(*files[file])}
    blocks = {block for block, lost_files in lacking.items() if lost_files & files_back}
    if blocks:
        log.info("%s: %d blocks lack scenes that can be read now; they are computed anew", name, len(blocks))
    return blocks


def files_of(ds: xr.Dataset) -> dict[tuple[str, str], tuple[SceneStack, Scene, Asset]]:
    """All files that a dataset is read from, by scene and name."""
    stacks = [stack for value in _read_by(ds) if isinstance(stack := innermost(value), SceneStack)]
    return {
        (asset.scene, PurePosixPath(asset.url).name): (stack, scene, asset)
        for stack in stacks
        for scene in stack.scenes
        for asset in (*(band.asset for band in scene.bands), scene.mask)
        if asset is not None
    }


def _comes(stack: SceneStack, scene: Scene, asset: Asset) -> bool:
    if not is_url(asset.href):
        return Path(asset.href).exists()
    try:
        with options.using(attempts=1):
            return can_be_read(stack, scene, asset, whole=False)
    except ReadError:
        return False


def _of_store(target: Storage) -> str:
    """A file that the driver has written."""
    if isinstance(target, Snapshot):
        folder = _folder(target.versions)
        return "" if folder is None else next(map(str, folder.iterdir()), "")
    ledger = target.beside(".ledger")
    return str(ledger.path / PLAN) if isinstance(ledger, Folder) else ""


def _folder(versions: Versions) -> Path | None:
    """Where a repository lies, if that is a folder; of one that came open only the text of its storage tells."""
    if versions.place is not None:
        return versions.place.path if isinstance(versions.place, Folder) else None
    match = re.search(r"LocalFileSystem\w*\(path=(.+?)\)*$", repr(versions.repository.storage))
    return None if match is None else Path(match[1])


def _read_by(ds: xr.Dataset) -> Iterator[Any]:
    """What the tasks of a dataset read lazily."""
    lazy = [variable.data for variable in ds.variables.values() if variable.chunks is not None]
    layers = {name: layer for array in lazy for name, layer in array.dask.layers.items()}
    for name, layer in layers.items():
        source = (getattr(getattr(layer, "task", None), "kwargs", None) or {}).get("source")
        if isinstance(source, Windows):
            yield from (source.image, source.mask)
        if name.startswith("original-"):  # what xarray reads lazily is a step of its own
            yield from dict(layer).values()


def _of_graph(ds: xr.Dataset) -> Iterator[str]:
    folders: dict[Path, list[str]] = {}
    for value in _read_by(ds):
        for file in scene_files(value):
            folders.setdefault(Path(file).parent, []).append(file)
        if (root := _root(value)) is not None:
            yield _first(str(root / file) for file in (ROOT, ".zmetadata", ".zgroup"))
    for files in list(folders.values())[:: max(1, -(-len(folders) // _MOST))]:
        yield _first(files)


def _first(files: Iterable[str]) -> str:
    """The first that is there: scenes may be gone for good."""
    return next((file for file in files if Path(file).exists()), "")


def _root(value: Any) -> Path | None:
    """The folder of a Zarr store that is read."""
    wrapped = innermost(value)
    store = wrapped.get_array().store if hasattr(wrapped, "get_array") else None
    return store.root if isinstance(store, LocalStore) else None

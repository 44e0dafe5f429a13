"""Files that the workers of a run must see: scenes, the stores that it reads, and the store that it writes.

On a hub each worker is a separate machine, where a path means another folder. Missing scenes look like deleted ones,
and missing chunks of a store like cells without a value. So every worker checks a few files that the calling process
sees, before it gets a block.
"""

import logging
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import Any

import xarray as xr
from zarr.storage import LocalStore

from ... import options
from ..._advice import advise
from ...cluster._fitness import SHARED_FOLDER_FIX
from ...cluster._versions import run_on_nodes, workers_of
from ...core._inputs.urls import is_url
from ...core._runtime.words import format_count
from ...core._storage._ledger import PLAN, ROOT
from ...core._storage.drafts import locate_draft
from ...core._storage.icechunk import Snapshot, Versions
from ...core._storage.objects import Folder, Storage
from ...core.blocks import find_jobs
from ...cube import Scene, SceneStack
from ...cube._io.assets import Asset
from ...cube._unreadable import is_absent_error, is_readable, list_local_files, unwrap_lazy
from ...cube._window_reader import variables_of
from ...errors import ReadError, StoreError
from .._codec import FolderArray
from .._joined import Joined

log = logging.getLogger("ogive")

_MAX_FOLDERS = 16
"""Folders that a worker checks; scenes often have one each."""


class SharedStore(LocalStore):
    """A Zarr store that raises if its folder is missing; zarr itself would return the fill value for each cell."""

    async def get(self, key: str, *arguments: Any, **options: Any) -> Any:
        """Return the bytes of an object, or None."""
        return self._assert_store_exists(await super().get(key, *arguments, **options))

    def get_sync(self, key: str, **options: Any) -> Any:
        """Return the same synchronously."""
        return self._assert_store_exists(super().get_sync(key, **options))

    def _assert_store_exists(self, data: Any) -> Any:
        if data is None and not (self.root / ROOT).exists():
            raise _make_unseen_error(self.root)
        return data


def _make_unseen_error(store: Path) -> StoreError:
    fix = advise(
        SHARED_FOLDER_FIX,
        "compute here: {dask.config.set(scheduler='threads')}",
        "open it again, if it is being replaced",
    )
    return StoreError(str(store), rule="is not there, or a worker does not see it", fix=fix)


def assert_workers_see(ds: xr.Dataset, client: Any) -> None:
    """Refuse a dataset that plain xarray has opened from a folder which a worker does not see: it would read NaN."""
    stores = map(_find_store, _lazy_sources(ds))
    for root in {store.root for store in stores if type(store) is LocalStore}:
        if file := _find_root_file(root):
            timeout = options.current().timeout
            answers = run_on_nodes(client, (os.path.exists, file), set(workers_of(client, timeout)), timeout)
            if False in answers.values():
                raise _make_unseen_error(root)


def sample_shared_files(ds: xr.Dataset, target: Storage) -> list[str]:
    """List a few files that this process sees and workers must see: one in each folder of scenes and each store."""
    return [file for file in dict.fromkeys([_sample_target_file(target), *_sample_input_files(ds)]) if file]


def list_input_rasters(ds: xr.Dataset) -> list[str]:
    """List the local images and DEMs that the tasks of a dataset read."""
    return sorted({file for value in _lazy_sources(ds) for file in list_local_files(value)})


def find_blocks_to_redo(rows: Iterable[dict[str, Any]], ds: xr.Dataset, name: str) -> set[str]:
    """Find the blocks of a store that lack a scene which is readable again, and log their number.

    Parameters
    ----------
    rows : iterable of dict
        The ledger's rows.
    ds : xr.Dataset
        The dataset being written, whose readers are used.
    name : str
        Name of the store.
    """
    lacking = {
        row["block"]: {
            # By name: an archive may have moved since.
            (entry["scene"], PurePosixPath(entry["url"]).name)
            for entry in row.get("unreadable", ())
            if is_absent_error(entry["error"], entry["url"])
        }
        for row in rows
    }
    files = find_scene_files(ds) if any(lacking.values()) else {}
    readable = {file for file in set().union(*lacking.values()) if file in files and _is_readable(*files[file])}
    blocks = {block for block, missing in lacking.items() if missing & readable}
    if blocks:
        log.info(
            "%s: %s computed again, with scenes that can be read now",
            name,
            format_count(len(blocks), "block is", "blocks are"),
        )
    return blocks


def find_scene_files(ds: xr.Dataset) -> dict[tuple[str, str], tuple[SceneStack, Scene, Asset]]:
    """Return all scene files that a dataset is read from, by scene and file name."""
    stacks = [stack for value in _lazy_sources(ds) if isinstance(stack := unwrap_lazy(value), SceneStack)]
    return {
        (asset.scene, PurePosixPath(asset.url).name): (stack, scene, asset)
        for stack in stacks
        for scene in stack.scenes
        for asset in (*(band.asset for band in scene.bands), scene.mask)
        if asset is not None
    }


def list_deleted_scenes(ds: xr.Dataset) -> set[str]:
    """Return the ids of the scenes that a dataset reads from local files which are gone."""
    deleted = set()
    for (name, _), (stack, scene, asset) in find_scene_files(ds).items():
        # A reader may know paths that the file system does not, such as those into an archive.
        if not (is_url(asset.href) or Path(asset.href).exists() or is_readable(stack, scene, asset)):
            deleted.add(name)
    return deleted


def _is_readable(stack: SceneStack, scene: Scene, asset: Asset) -> bool:
    if not is_url(asset.href):
        return Path(asset.href).exists()
    try:
        with options.using(attempts=1):
            return is_readable(stack, scene, asset, allow_download=False)
    except ReadError:
        return False


def _sample_target_file(target: Storage) -> str:
    """Return a file of the target that the driver has written; "" if it is not on a disk."""
    if isinstance(target, Snapshot):
        folder = _repository_folder(target.versions)
        return "" if folder is None else next(map(str, folder.iterdir()), "")
    if not isinstance(target, Folder):
        return ""
    return _first_existing(f"{store.name}.ledger{os.sep}{PLAN}" for store in (target, locate_draft(target)))


def _repository_folder(versions: Versions) -> Path | None:
    """Return the folder of a repository, if it has one; for an open one, only the `repr` of its storage gives it."""
    if versions.location is not None:
        return versions.location.path if isinstance(versions.location, Folder) else None
    match = re.search(r"LocalFileSystem\w*\(path=(.+?)\)*$", repr(versions.repository.storage))
    return None if match is None else Path(match[1])


def _lazy_sources(ds: xr.Dataset) -> Iterator[Any]:
    """Yield the arrays that the tasks of a dataset read lazily: the sources of its jobs, and those of xarray."""
    for context in find_jobs(ds):
        for source in context.job.sources():
            yield from variables_of(source)
    lazy = [variable.data for variable in ds.variables.values() if variable.chunks is not None]
    for name, layer in {name: layer for array in lazy for name, layer in array.dask.layers.items()}.items():
        if name.startswith("original-"):  # Dask's name for the array behind `from_array`
            yield from dict(layer).values()


def _sample_input_files(ds: xr.Dataset) -> Iterator[str]:
    folders: dict[Path, list[str]] = {}
    for value in _lazy_sources(ds):
        for file in [] if options.current().copies else list_local_files(value):
            folders.setdefault(Path(file).parent, []).append(file)
        if (root := _zarr_folder(value)) is not None:
            yield _find_root_file(root)
    for files in list(folders.values())[:: max(1, -(-len(folders) // _MAX_FOLDERS))]:
        yield _first_existing(files)


def _find_root_file(store: Path) -> str:
    return _first_existing(str(store / file) for file in (ROOT, ".zmetadata", ".zgroup"))


def _first_existing(files: Iterable[str]) -> str:
    """Return the first file that exists: scenes may have been deleted."""
    return next((file for file in files if Path(file).exists()), "")


def _zarr_folder(value: Any) -> Path | None:
    """Return the folder of the Zarr store behind a lazy array, if there is one."""
    if isinstance(value, Joined):
        return _zarr_folder(value.own)
    if isinstance(value, FolderArray):
        return value.folder.parent
    store = _find_store(value)
    return store.root if isinstance(store, LocalStore) else None


def _find_store(value: Any) -> Any:
    wrapped = unwrap_lazy(value)
    return wrapped.get_array().store if hasattr(wrapped, "get_array") else None

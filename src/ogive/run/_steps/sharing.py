"""Copy the local inputs of a run whose output is a bucket into the bucket's folder `inputs`.

Outlines and other small files are always copied, so that the run can be updated and reported from any machine. Images
and DEMs are copied only if the workers cannot read them where they are.
"""

import logging
import os
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any

import dask.config
import xarray as xr

from ... import options
from ..._advice import advise
from ...core._inputs.urls import is_url
from ...core._runtime.progress import IS_PROGRESS
from ...core._runtime.words import format_count, format_size
from ...core._storage.copies import download_copy, upload_copies
from ...core._storage.paths import BucketPath, as_path, locate_cache
from ...errors import ClusterError
from ...scenes._remote.endpoints import endpoints
from ...store._preflight.shared_files import list_input_rasters
from .._schema.parsing import PATHS, convert_paths
from ..config import INPUTS, RunConfig

if TYPE_CHECKING:
    from distributed import Client

log = logging.getLogger("ogive")

MAX_FILE_BYTES = 50 * 10**6
"""Size limit for copying a file that the settings name into the bucket. The inventory of Alaska exceeds it."""
MAX_RASTER_BYTES = 4 * 10**9
"""Largest total size of the rasters that are copied, because workers download whole files onto their small disks.

Larger rasters belong in a bucket, from which workers read windows."""
_NOT_COPIED = ("output", "source", "files")
"""Fields whose files are never copied: a list of scenes is of no use without the images beside it."""


def copy_settings_files(config: RunConfig) -> None:
    """Copy the small local files that the settings name into the run's bucket; do nothing for a folder."""
    output = as_path(config.output)
    if not isinstance(output, BucketPath):
        return
    files: list[str] = []

    def collect(text: str) -> None:
        if _is_small_file(text):
            files.append(text)

    _convert_files(config, collect)
    if files:
        upload_copies(files, output / INPUTS)


def restore_settings_files(config: RunConfig) -> RunConfig:
    """Return the saved settings of a run, with downloaded copies in place of the files that this machine lacks."""
    output = as_path(config.output)
    if not isinstance(output, BucketPath):
        return config

    def restore(text: str) -> str:
        if is_url(text) or text.lstrip().startswith("{") or os.path.exists(text):  # noqa: PTH110
            return text
        copy = download_copy(text, output / INPUTS, locate_cache("runs", output))
        return str(copy) if copy else text

    settings = _convert_files(config, restore)
    return config if settings == config.model_dump() else RunConfig.model_validate(settings)


@contextmanager
def share_rasters(config: RunConfig, dataset: xr.Dataset, client: "Client | None") -> Iterator[None]:
    """Copy the local rasters behind a dataset into the run's bucket, if the workers cannot read the originals.

    Within this context the workers then read the copies.

    Raises
    ------
    ClusterError
        The rasters are too large for that.
    """
    output = as_path(config.output)
    if client is None or not isinstance(output, BucketPath):
        yield
        return
    files = [file for file in list_input_rasters(dataset) if Path(file).is_file()]
    if not files or _workers_see(client, files[0], files[-1]):
        yield
        return
    size = sum(Path(file).stat().st_size for file in files)
    if size > MAX_RASTER_BYTES:
        raise ClusterError(
            str(Path(files[0]).parent),
            rule=f"workers do not see this folder, and get copies of at most {format_size(MAX_RASTER_BYTES / 1e9)}",
            value=format_size(size / 1e9),
            fix=advise(
                "put the images into a bucket, and name that folder in {search.source}", "run without a cluster"
            ),
        )
    text = "workers do not see %s, so they get copies from %s (%s)"
    folder = str(output / INPUTS)
    log.info(text, format_count(len(files), "local file"), folder, format_size(size / 1e9), extra=IS_PROGRESS)
    version = upload_copies(files, folder)
    with options.using(copies=f"{folder}#{version}"):
        yield


def has_remote_source(config: RunConfig) -> bool:
    """Test whether the scenes of a run come from an archive or another address, and not from this machine."""
    return is_url(config.search.source) or config.search.source in endpoints()


def compute_here(config: RunConfig) -> AbstractContextManager[Any]:
    """Return a context in which Dask computes locally, if the output is a bucket and the inputs may be local rasters.

    An open client would otherwise send every `compute` to workers that may not see them. `write` still uses the client.
    """
    return dask.config.set(scheduler="threads") if must_read_here(config) else nullcontext()


def must_read_here(config: RunConfig) -> bool:
    """Test whether the output is a bucket, and the inputs may be local rasters that workers do not see."""
    return is_url(config.output) and (config.elevation.wanted or not has_remote_source(config))


def _workers_see(client: "Client", *files: str) -> bool:
    """Return True if there is at least one worker, and all these files exist on every worker."""
    answers: list[bool] = []
    for file in files:
        answers += client.run(os.path.exists, file, on_error="ignore").values()
    return bool(answers) and all(answers)


def _convert_files(config: RunConfig, convert: Callable[[str], str | None]) -> dict[str, Any]:
    """Return the settings as a dictionary, with `convert` applied to the path of each input that may be copied."""
    settings = config.model_dump()
    for section, names in PATHS.items():
        fields = settings.get(section, {}) if section else settings  # "" is the top level
        for name in set(names) - set(_NOT_COPIED):
            convert_paths(fields, name, convert)
    return settings


def _is_small_file(text: str) -> bool:
    return os.path.isfile(text) and Path(text).stat().st_size <= MAX_FILE_BYTES  # noqa: PTH113

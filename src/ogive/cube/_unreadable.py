"""Distinguishing one unreadable scene from an unreachable archive.

An unreadable scene flags its pairs, and the run continues. If no scene at all can be read, a disk is not mounted, an
address is wrong or a permission is missing: then the block fails, so that it is not recorded as done.
"""

import re
from pathlib import Path
from typing import Any

import xarray as xr

from .. import options
from ..core._inputs.urls import is_url
from ..core._tokenize.bytecode import object_state
from ..errors import ReadError
from ._io.assets import Asset
from ._io.cache_policy import run_scope
from ._io.read import is_missing, read
from ._stack import Scene, SceneStack

_ABSENT_PATTERN = re.compile(r"HTTP response code: 4\d\d|key does not exist|Access ?Denied")
_PROBE_SCENES = 8
"""The number of other scenes, from all years of a cube, that are probed before its archive counts as unreachable."""


def assert_archive_reachable(images: Any, error: ReadError) -> None:
    """Raise if no scene of a cube can be read, so that an outage is not taken for one missing scene.

    Parameters
    ----------
    images : xr.Variable, or its array in a Dask graph
    error : ReadError
        The error of the unreadable scene.

    Raises
    ------
    ReadError
    """
    if not is_url(error.url):
        files = list_local_files(images) if is_missing(str(error), error.url) else []
        if files and not options.current().copies and not any(Path(file).exists() for file in files):
            raise _unreachable_error(
                error,
                "is not there, nor is any other scene of the cube",
                "mount the disk; for a cluster, put scenes into a folder that all workers share, or into a bucket",
            )
        return
    stack = unwrap_lazy(images)
    if isinstance(stack, SceneStack) and not _any_other_is_readable(stack, error.scene):
        raise _unreachable_error(
            error,
            "cannot be read, nor can other scenes of the cube",
            "check the address of the archive and your right to read it, then run the same line again",
        )


def _unreachable_error(error: ReadError, rule: str, fix: str) -> ReadError:
    return ReadError(
        f"scene {error.scene}",
        rule=rule,
        value=str(error) if is_url(error.url) else error.url,
        fix=fix,
        scene=error.scene,
        url=error.url,
        window=error.window,
    )


def _any_other_is_readable(stack: SceneStack, unreadable_scene: str) -> bool:
    """Probe the archive now, and past all caches: it may have closed since the last block."""
    others = [scene for scene in stack.scenes if scene.bands[0].asset.scene != unreadable_scene]
    sample = others[:: max(1, -(-len(others) // _PROBE_SCENES))]
    with run_scope(""):
        return any(is_readable(stack, scene, scene.bands[0].asset) for scene in sample)


def is_absent_error(error: str, url: str) -> bool:
    """Check whether an error means that a file was missing or forbidden, as opposed to damaged.

    Examples
    --------
    >>> is_absent_error("HTTP response code: 404", "https://x/a.tif"), is_absent_error("TIFFReadEncodedTile() failed", "s3://x/a")
    (True, False)
    """
    return is_missing(error, url) or (is_url(url) and _ABSENT_PATTERN.search(error) is not None)


def is_readable(stack: SceneStack, scene: Scene, asset: Asset, *, allow_download: bool = True) -> bool:
    """Try to read one pixel of a file; a transient ReadError is raised. `allow_download` as in `read`."""
    try:
        read(stack.reader, asset, asset.geobox[:1, :1], "nearest", scene.sign, allow_download=allow_download)
    except ReadError as error:
        if not error.permanent:
            raise
        return False
    return True


def list_local_files(images: Any) -> list[str]:
    """List the local files of a cube; none unless it is backed by a `SceneStack`.

    Parameters
    ----------
    images : xr.Variable, or its array in a Dask graph
    """
    stack = unwrap_lazy(images)
    if not isinstance(stack, SceneStack):
        return []
    assets = [asset for scene in stack.scenes for asset in (*(band.asset for band in scene.bands), scene.mask)]
    return [file for asset in assets if asset is not None for file in asset.list_files() if not is_url(file)]


def unwrap_lazy(value: Any) -> Any:
    """Return the array inside xarray's lazy indexing wrappers."""
    # `.data` would read the pixels.
    value = object_state(value)["_data"] if isinstance(value, xr.Variable) else value
    while not isinstance(value, SceneStack) and hasattr(value, "array"):
        value = value.array
    return value

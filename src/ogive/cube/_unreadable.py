"""Scenes that cannot be read: are they lost, or is the whole archive out of reach?

A lost scene flags its pairs, and the run goes on. Where no scene at all can be read, a disk is not mounted, an address
is wrong or a right is missing: then the block fails, and nothing is called done that was never looked at.
"""

import re
from pathlib import Path
from typing import Any

import xarray as xr

from ..core._inputs.urls import is_url
from ..core._tokenize.bytecode import state
from ..errors import ReadError
from ._io.read import Asset, is_missing, read
from ._open import Scene, SceneStack

_ABSENT = re.compile(r"HTTP response code: 4\d\d|key does not exist|Access ?Denied")
_TRIED = 8
"""Other scenes that are asked for, of all years of a cube, before its archive counts as out of reach."""
_reached: set[tuple[str, str]] = set()
"""The first and the last scene of cubes of which this process could read one."""


def assert_reached(images: Any, error: ReadError) -> None:
    """Refuse to call a scene lost where no scene of its cube can be read.

    Parameters
    ----------
    images : xr.Variable, or what Dask holds of one
    error : ReadError
        Of the scene.

    Raises
    ------
    ReadError
    """
    if not is_url(error.url):
        files = scene_files(images) if is_missing(str(error), error.url) else []
        if files and not any(Path(file).exists() for file in files):
            raise _out_of_reach(
                error,
                "is not there, nor is any other scene of the cube",
                "mount the disk; for a cluster, put scenes into a folder that all workers share, or into a bucket",
            )
        return
    stack = innermost(images)
    if isinstance(stack, SceneStack) and not _one_is_there(stack, error.scene):
        raise _out_of_reach(
            error,
            "cannot be read, nor can other scenes of the cube",
            "check the address of the archive and your right to read it, then run the same line again",
        )


def _out_of_reach(error: ReadError, rule: str, fix: str) -> ReadError:
    return ReadError(
        f"scene {error.scene}",
        rule=rule,
        value=str(error) if is_url(error.url) else error.url,
        fix=fix,
        scene=error.scene,
        url=error.url,
        window=error.window,
    )


def _one_is_there(stack: SceneStack, lost: str) -> bool:
    assets = [scene.bands[0].asset for scene in stack.scenes]
    ends = assets[0].url, assets[-1].url
    if ends not in _reached:
        others = [scene for scene, asset in zip(stack.scenes, assets, strict=True) if asset.scene != lost]
        sample = others[:: max(1, -(-len(others) // _TRIED))]
        if not any(can_be_read(stack, scene, scene.bands[0].asset) for scene in sample):
            return False
        _reached.add(ends)
    return True


def was_absent(error: str, url: str) -> bool:
    """Whether a file was not there, or not given to us; one that is damaged was.

    Examples
    --------
    >>> was_absent("HTTP response code: 404", "https://x/a.tif"), was_absent("TIFFReadEncodedTile() failed", "s3://x/a")
    (True, False)
    """
    return is_missing(error, url) or (is_url(url) and _ABSENT.search(error) is not None)


def can_be_read(stack: SceneStack, scene: Scene, asset: Asset, *, whole: bool = True) -> bool:
    """Whether a pixel of a file comes; a ReadError that may pass is raised. `whole` as in `read`."""
    try:
        read(stack.reader, asset, asset.geobox[:1, :1], "nearest", scene.sign, whole=whole)
    except ReadError as error:
        if not error.permanent:
            raise
        return False
    return True


def scene_files(images: Any) -> list[str]:
    """The files on disks that a cube is read from; none where it is not read window by window.

    Parameters
    ----------
    images : xr.Variable, or what Dask holds of one
    """
    stack = innermost(images)
    if not isinstance(stack, SceneStack):
        return []
    assets = [asset for scene in stack.scenes for asset in (*(band.asset for band in scene.bands), scene.mask)]
    return [asset.href for asset in assets if asset is not None and not is_url(asset.href)]


def innermost(value: Any) -> Any:
    """What xarray's layers of lazy reading are laid around."""
    # Asked for by its name, data that are read lazily would be read.
    value = state(value)["_data"] if isinstance(value, xr.Variable) else value
    while not isinstance(value, SceneStack) and hasattr(value, "array"):
        value = value.array
    return value

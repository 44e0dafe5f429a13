"""A trial read before the first block, which shows that each archive responds and that the workers may read it.

Keys may be missing on a worker or have expired, or an archive may have moved. Each block would find that out by itself,
after all its attempts; reading one pixel shows it at once.
"""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from dataclasses import asdict
from typing import Any
from urllib.parse import urlsplit

import xarray as xr

from ... import options
from ...core._inputs.urls import is_url
from ...core._runtime.retries import BUSY_FIX
from ...cube._io.assets import Asset, Reader
from ...cube._io.environment import SHORT_TIMEOUT_S
from ...cube._io.read import EXPIRED_FIX, read, requester_pays_error
from ...errors import ReadError, StoreError
from ...scenes._files.drivers import JPEG_2000, MissingDriverError, assert_driver, driver_of
from ...scenes._remote.signing import Sign, needs_payment_consent
from .shared_files import find_scene_files

_MAX_SCENES_TRIED = 8
"""Scenes that are requested before an archive counts as unreachable: single ones may be unreadable."""
_KEYS_FIX = (
    "where blocks are computed, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, to keys that are "
    "valid now, for a public bucket AWS_NO_SIGN_REQUEST=YES; then run the same line again"
)
_RIGHTS_FIX = "check the address of the archive and your right to read it, then run the same line again"
_SceneFile = tuple[Reader, Asset, Sign | None]


class OutOfReachError(StoreError):
    """No scene of an archive, or of a format, can be read."""


def assert_paid(ds: xr.Dataset) -> None:
    """Refuse scenes in a requester-pays bucket unless the user has agreed to pay.

    Raises
    ------
    ReadError
    """
    for _, scene, asset in find_scene_files(ds).values():
        if needs_payment_consent(asset.href, scene.sign):
            raise requester_pays_error(asset)


def assert_readable(ds: xr.Dataset, execute: Callable[..., Iterator[tuple[str, Any]]]) -> None:
    """Refuse an archive or a format of which no scene can be read where blocks are computed.

    Parameters
    ----------
    ds : xr.Dataset
        The dataset to be computed.
    execute : callable
        `cluster._execute.execute` with the threads or the cluster of the run.

    Raises
    ------
    OutOfReachError
    """
    files = find_scene_files(ds).values()
    jpeg_2000 = [(JPEG_2000, (asset.url,)) for _, _, asset in files if driver_of(asset.url) == JPEG_2000]
    for _, error in execute(_find_driver_error, jpeg_2000[:1]) if jpeg_2000 else ():
        if isinstance(error, MissingDriverError):
            rule = "cannot be read where blocks are computed; none was begun"
            raise OutOfReachError("scenes", rule=rule, value=error.problem, fix=error.fix)
    archives: dict[str, list[_SceneFile]] = {}
    for stack, scene, asset in files:
        if is_url(asset.href) and asset == scene.bands[0].asset:
            archives.setdefault(urlsplit(asset.href).netloc, []).append((stack.reader, asset, scene.sign))
    if not archives:
        return
    settings = asdict(options.current())
    # One scene of each archive, and if that cannot be read, some more.
    quick_settings = settings | {"attempts": 1, "timeout": min(SHORT_TIMEOUT_S, settings["timeout"])}
    first_reads = ((name, (scenes[:1], quick_settings)) for name, scenes in archives.items())
    failing = [name for name, outcome in execute(why_not, first_reads) if isinstance(outcome, ReadError)]
    more_reads = (
        (name, (archives[name][:: -(-len(archives[name]) // _MAX_SCENES_TRIED)], settings)) for name in failing
    )
    for name, error in execute(why_not, more_reads) if failing else ():
        if isinstance(error, ReadError):
            access_fix = _KEYS_FIX if error.url.startswith("s3://") else _RIGHTS_FIX
            raise OutOfReachError(
                f"archive {name}",
                rule="no scene of it can be read where blocks are computed; none was begun",
                value=error.problem,
                fix=error.fix if error.fix in (BUSY_FIX, EXPIRED_FIX) else access_fix,
            )


def _find_driver_error(name: str) -> MissingDriverError | None:
    try:
        assert_driver(name)
    except MissingDriverError as error:
        return error
    return None


def why_not(scenes: list[_SceneFile], settings: dict[str, float]) -> ReadError | None:
    """Request the first pixel of some scenes at once; return the first error if all fail, else None."""

    def try_read(scene: _SceneFile) -> ReadError | None:
        reader, asset, sign = scene
        with options.using(**settings):
            try:
                read(reader, asset, asset.geobox[:1, :1], "nearest", sign, allow_download=False)
            except ReadError as error:
                return error
        return None

    with ThreadPoolExecutor(len(scenes)) as pool:
        # In the context of the task: an archive's rate limits look up their cluster there.
        futures = [pool.submit(copy_context().run, try_read, scene) for scene in scenes]
        errors = [future.result() for future in futures]
    return None if None in errors else errors[0]

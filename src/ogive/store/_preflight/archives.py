"""A read before the first block: is there an archive behind the addresses, and may those who compute read it?

Keys are missing on a worker, have expired, or an archive has moved: each block would find that out by itself, with all
its attempts. One pixel tells it before.
"""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from dataclasses import asdict
from typing import Any
from urllib.parse import urlsplit

import xarray as xr

from ...core import options
from ...core._inputs.urls import is_url
from ...cube._io.read import HASTE, Asset, Reader, read, unpaid_error
from ...errors import ReadError, StoreError
from ...scenes._remote.signing import Sign, unpaid
from .shared_files import files_of

_TRIED = 8
"""Scenes that are asked for before an archive counts as out of reach: some may be lost."""
_KEYS = (
    "where blocks are computed, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, to keys that are "
    "valid now, for a public bucket AWS_NO_SIGN_REQUEST=YES; then run the same line again"
)


_RIGHTS = "check the address of the archive and your right to read it, then run the same line again"
_Scene = tuple[Reader, Asset, Sign | None]


class OutOfReachError(StoreError):
    """No scene of an archive can be read."""


def assert_paid(ds: xr.Dataset) -> None:
    """Refuse scenes for which somebody must agree to pay and has not.

    Raises
    ------
    ReadError
    """
    for _, scene, asset in files_of(ds).values():
        if unpaid(asset.href, scene.sign):
            raise unpaid_error(asset)


def assert_readable(ds: xr.Dataset, spread: Callable[..., Iterator[tuple[str, Any]]]) -> None:
    """Refuse an archive of which no scene can be read where blocks are computed.

    Parameters
    ----------
    ds : xr.Dataset
        What is to be computed.
    spread : callable
        `execute`, knowing where.

    Raises
    ------
    OutOfReachError
    """
    archives: dict[str, list[_Scene]] = {}
    for stack, scene, asset in files_of(ds).values():
        if is_url(asset.href) and asset == scene.bands[0].asset:
            archives.setdefault(urlsplit(asset.href).netloc, []).append((stack.reader, asset, scene.sign))
    if not archives:
        return
    settings = asdict(options.current())
    # One scene of each archive, and where that cannot be read, some more.
    hasty = settings | {"attempts": 1, "timeout": min(HASTE, settings["timeout"])}
    first_reads = ((name, (scenes[:1], hasty)) for name, scenes in archives.items())
    silent = [name for name, outcome in spread(why_not, first_reads) if isinstance(outcome, ReadError)]
    more_reads = ((name, (archives[name][:: -(-len(archives[name]) // _TRIED)], settings)) for name in silent)
    for name, error in spread(why_not, more_reads) if silent else ():
        if isinstance(error, ReadError):
            raise OutOfReachError(
                f"archive {name}",
                rule="no scene of it can be read where blocks are computed; none was begun",
                value=str(error).partition(". Fix: ")[0],
                fix=_KEYS if error.url.startswith("s3://") else _RIGHTS,
            )


def why_not(scenes: list[_Scene], settings: dict[str, float]) -> ReadError | None:
    """Why none of some scenes can be read, their first pixels asked for at once; None where one can."""

    def error_of(scene: _Scene) -> ReadError | None:
        reader, asset, sign = scene
        with options.using(**settings):
            try:
                read(reader, asset, asset.geobox[:1, :1], "nearest", sign, whole=False)
            except ReadError as error:
                return error
        return None

    with ThreadPoolExecutor(len(scenes)) as pool:
        # In the context of the task: an archive's limits ask there which cluster it belongs to.
        reads = [pool.submit(copy_context().run, error_of, scene) for scene in scenes]
        errors = [read.result() for read in reads]
    return None if None in errors else errors[0]

"""Reading pixels: the one seam between ogive and files.

A `Reader` turns an asset and a window (a GeoBox) into a float32 array, NaN where there is no data. `loaders` has the
real ones. `read` wraps any of them: it signs the URL at read time (a token never reaches a graph, a store or a log),
retries as `Retries` decides, and turns every failure into a `ReadError` that names scene, URL, window and cause.
An I/O error never becomes nodata.
"""

import logging
import re
import tempfile
from dataclasses import replace
from http.client import HTTPException
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio.errors import RasterioError

from ...core._inputs.urls import is_http, is_url, strip_secrets, strip_signature
from ...core._runtime.retries import BUSY_FIX, BusyError, Retries
from ...core._storage.credentials import advise_on_keys, for_scenes
from ...errors import Quoted, ReadError, diagnosis, quote_value
from ...scenes._files.drivers import MissingDriverError, assert_driver
from ...scenes._remote.signing import REQUESTER_PAYS_FIX, Sign, needs_payment_consent, s3_settings
from . import cache_policy
from .assets import Asset, Reader, touches
from .download import download
from .environment import read_environment
from .refusals import HTTP_MISSING, detect_refusal, list_causes

log = logging.getLogger("ogive")

READ_ERRORS = (OSError, RuntimeError, ValueError, RasterioError)
"""The exceptions with which a reader reports a failed read."""
EXPIRED_FIX = "its link has probably expired: sign the items again, then run the same line again"
_ACCESS_FIX = "check the address, the file and the access rights, then run the same line again"
_HTTP_DENIED = (401, 403)
_HTTP_EXPIRED = (400, *_HTTP_DENIED)
"""An expired link gets 403 from Azure and S3, but 400 from Google, and from S3 if its temporary keys have ended."""


def read(
    reader: Reader,
    asset: Asset,
    window: GeoBox,
    resampling: str,
    sign: Sign | None = None,
    *,
    allow_download: bool = True,
) -> NDArray[np.float32]:
    """Read a window, with retries.

    A file that the same run has just read is first tried with GDAL's cached header, which saves three requests. If that
    fails, the cache is bypassed and the counted attempts begin.

    A file that no attempt could read is downloaded and read locally: this gets past a flaky connection, and a file that
    fails even then is damaged. `allow_download=False` skips the download, to check only that a file exists. A busy
    server is never asked for the whole file.

    Raises
    ------
    ReadError
        After the last attempt; names scene, URL (without its query), window and cause, and whether it is `permanent`.
        At once, if GDAL lacks the driver of the file.
    """
    if not touches(asset.geobox, window):
        return np.full(window.shape, np.nan, np.float32)
    if needs_payment_consent(asset.href, sign):
        raise requester_pays_error(asset)
    assert_driver(asset.url)

    def read_once(attempt: int) -> NDArray[np.float32]:
        try:
            # Signed again for every attempt: the usual reason to fail half-way is an expired token.
            with read_environment(asset, sign, attempt) as signed, detect_refusal(signed.href):
                values = reader.read(signed, window, resampling)
        except READ_ERRORS as error:
            cache_policy.mark_stale(asset.href)
            if attempt > 0 or isinstance(error, BusyError | MissingDriverError):
                raise
            return read_once(1)
        if attempt > 0:
            cache_policy.mark_fresh(asset.href)
        return values

    def may_pass(error: BaseException) -> bool:
        return is_transient(error, asset, sign) and not isinstance(error, ValueError)

    retries = Retries(f"scene {asset.scene}")
    try:
        # Attempt 0 relies on GDAL's cache, and is not counted.
        return retries.call(lambda n: read_once(0 if n == 1 and cache_policy.is_fresh(asset.href) else n), may_pass)
    except MissingDriverError:
        raise
    except READ_ERRORS as error:
        cause = error
    # Never chained: the signed address would be printed below ours, and GDAL's exceptions do not pickle.
    failure = _read_error(cause, asset, window, sign)
    if allow_download and may_pass(cause) and not isinstance(cause, BusyError):
        return _read_download(reader, asset, window, resampling, sign, failure, retries)
    raise failure


def requester_pays_error(asset: Asset) -> ReadError:
    """Build the error for a scene in a requester-pays bucket, when the user has not agreed to pay."""
    return ReadError(
        f"scene {asset.scene}",
        rule="lies where the requester pays",
        value=asset.url,
        fix=REQUESTER_PAYS_FIX,
        scene=asset.scene,
        url=asset.url,
        window="",
    )


def _read_download(
    reader: Reader,
    asset: Asset,
    window: GeoBox,
    resampling: str,
    sign: Sign | None,
    failure: ReadError,
    retries: Retries,
) -> NDArray[np.float32]:
    """Read from a downloaded copy of the file; raise `failure` if none can be downloaded."""

    def save(_attempt: int) -> None:
        with read_environment(asset, sign) as signed:
            download(signed.href, copy, s3_settings() | getattr(sign, "settings", {}))

    def may_pass(error: BaseException) -> bool:
        is_gone = getattr(error, "code", None) in HTTP_MISSING
        return is_url(asset.href) and isinstance(error, OSError | HTTPException) and not is_gone

    with tempfile.TemporaryDirectory(prefix="ogive-") as folder:
        # 1. Download the file. That has attempts of its own, but only the rest of the time to wait.
        copy = Path(folder) / Path(asset.url).name
        cause = None
        try:
            retries.call(save, may_pass)
        except (OSError, HTTPException, ImportError) as error:
            cause = error
        if cause is not None:
            failure.permanent = getattr(cause, "code", None) in HTTP_MISSING
            raise _read_error(cause, asset, window, sign) if isinstance(cause, BusyError) else failure
        # 2. Read the copy: a failure now means that the file is damaged.
        log.warning("scene %s: read from a copy of the whole file", asset.scene)
        try:
            return reader.read(replace(asset, href=str(copy)), window, resampling)
        except READ_ERRORS as error:
            failure = _read_error(error, asset, window, sign)
            failure.permanent = not isinstance(error, ValueError)
        raise failure


def _read_error(error: Exception, asset: Asset, window: GeoBox, sign: Sign | None) -> ReadError:
    """Build the error of a failed read; it is `permanent` if retrying cannot help."""
    cause = _describe_causes(error)
    is_expired = sign is None and _has_signature(asset) and _parse_status(cause) in _HTTP_EXPIRED
    with for_scenes():
        access_fix = EXPIRED_FIX if is_expired else advise_on_keys(cause) or _ACCESS_FIX
    return ReadError(
        f"scene {asset.scene}",
        rule="its pixels must be readable",
        value=Quoted(
            f"{quote_value(asset.url)}, window {_describe_window(window)}: {type(error).__name__}: {diagnosis(cause)}"
        ),
        fix=BUSY_FIX if isinstance(error, BusyError) else access_fix,
        scene=asset.scene,
        url=asset.url,
        window=_describe_window(window),
        permanent=_is_permanent(error, asset, sign),
    )


def _describe_causes(error: BaseException) -> str:
    causes: list[str] = []
    for link in list_causes(error):
        text = strip_secrets(str(link))
        causes += [] if any(text in earlier for earlier in causes) else [text]
    return ": ".join(causes)


def is_transient(error: BaseException, asset: Asset, sign: Sign | None) -> bool:
    """Decide whether an exception is a failed read that may succeed if it is repeated."""
    is_failed_read = isinstance(error, READ_ERRORS) and not isinstance(error, MissingDriverError)
    return is_failed_read and not _is_permanent(error, asset, sign)


def _is_permanent(error: BaseException, asset: Asset, sign: Sign | None) -> bool:
    """Decide whether a failure is permanent: retrying a missing file only wastes minutes on a large cube.

    A denial is permanent only for a request without credentials. Those of a signer, of a link that was signed
    beforehand, and of a bucket's user can all expire.
    """
    if isinstance(error, BusyError):
        return False
    cause = _describe_causes(error)
    if status := _parse_status(cause):
        is_anonymous = sign is None and is_http(asset.href) and not _has_signature(asset)
        return status in HTTP_MISSING or (status in _HTTP_DENIED and is_anonymous)
    return is_missing(cause, asset.href) or (is_url(asset.href) and "The specified key does not exist" in cause)


def _parse_status(cause: str) -> int | None:
    match = re.search(r"HTTP response code: (\d+)", cause)
    return int(match[1]) if match else None


def _has_signature(asset: Asset) -> bool:
    return strip_signature(asset.href) != asset.href


def is_missing(error: str, url: str) -> bool:
    """Check whether an error message says that a local file does not exist.

    Examples
    --------
    >>> is_missing("a.tif: No such file or directory", "a.tif"), is_missing("404: No such file", "https://x/a.tif")
    (True, False)
    """
    return "No such file" in error and not is_url(url)


def _describe_window(window: GeoBox) -> str:
    (height, width) = window.shape
    box = window.boundingbox
    return f"{height} x {width} px at x {box.left:.0f}-{box.right:.0f}, y {box.bottom:.0f}-{box.top:.0f}"

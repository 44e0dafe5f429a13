"""The environment of one read attempt: a signed address, and GDAL's options for timeouts, retries and caching."""

import math
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import replace

import rasterio
from rasterio.env import get_gdal_config
from rasterio.session import DummySession

from ... import options
from ...core._inputs.urls import is_http, is_url
from ...core._storage.copies import find_readable
from ...scenes._remote.rate_limits import GDAL_LOG_REQUESTS, Limit
from ...scenes._remote.signing import Sign, s3_settings
from .assets import Asset
from .hedging import allow_hedging
from .refusals import are_warnings_enabled

GDAL_OPTIONS = {
    "GDAL_DISABLE_READDIR_ON_OPEN": "EMPTY_DIR",
    "CPL_VSIL_CURL_ALLOWED_EXTENSIONS": ".tif,.TIF,.tiff,.jp2,.j2k,.png,.jpg,.jpeg,.img",
    # GDAL caches failures and partial responses; without this a second attempt would send no request.
    "CPL_VSIL_CURL_NON_CACHED": "/vsicurl/:/vsis3/",
    # Less than a byte a second is a stall.
    "GDAL_HTTP_LOW_SPEED_LIMIT": "1",
    # A lazily loaded tile index ends at a truncated response without an error: its tiles would be "no data".
    "GTIFF_USE_DEFER_STRILE_LOADING": "NO",
    # Comparing a file's coordinate system with the EPSG registry takes longer than reading a small window.
    "GTIFF_SRS_SOURCE": "GEOKEYS",
    # GDAL's JPEG 2000 threads do not inherit a reader's options, such as the endpoint or requester-pays.
    "GDAL_NUM_THREADS": "1",
}
SHORT_TIMEOUT_S = 15.0
"""An early attempt gives up after a stall of this length: most responses that are so late never arrive."""


@contextmanager
def read_environment(asset: Asset, sign: Sign | None, attempt: int = 1) -> Iterator[Asset]:
    """Yield the asset with a signed address, with GDAL configured for it; attempt 0 may use GDAL's cache."""
    href = find_readable(asset.href)
    signed = replace(asset, href=href if sign is None else sign(href), name=asset.href)
    limit: Limit | None = getattr(sign, "limit", None)
    gdal = dict(GDAL_OPTIONS)
    if is_url(signed.href) or signed.href.startswith("/vsi"):
        counting = {} if limit is None else GDAL_LOG_REQUESTS  # the rate limit has to count GDAL's requests
        gdal |= (
            _timeout_options(attempt)
            | _no_credential_lookup(signed.href)
            | s3_settings()
            | getattr(sign, "settings", {})
            | counting
        )
    # Without a session, rasterio creates a boto3 one wherever AWS keys are set, which takes longer than most reads.
    with (
        nullcontext() if limit is None else limit.connection(),
        rasterio.Env(session=DummySession(), **gdal),
        # A request that is left behind would use a connection that the rate limit has given to the next read.
        allow_hedging(limit is None),
    ):
        yield signed


def _timeout_options(attempt: int) -> dict[str, str]:
    """Return GDAL's options for timeouts, retries and caching."""
    settings = options.current()
    # A slow archive gets the full timeout in later attempts, and in every attempt as long as bytes arrive.
    stall_s = min(SHORT_TIMEOUT_S, settings.timeout) if attempt < min(2, settings.attempts) else settings.timeout
    return {
        **({"CPL_VSIL_CURL_NON_CACHED": ""} if attempt == 0 else {}),
        "GDAL_HTTP_TIMEOUT": str(10 * settings.timeout),
        "GDAL_HTTP_LOW_SPEED_TIME": str(math.ceil(stall_s)),
        "GDAL_HTTP_CONNECTTIMEOUT": str(min(20.0, settings.timeout)),
        # GDAL ignores a stated wait and Ctrl-C, and its retries would multiply ours. It keeps them only where a
        # header with a refused part would pass unnoticed.
        "GDAL_HTTP_MAX_RETRY": "0" if are_warnings_enabled() else str(2 * (settings.attempts - 1)),
        "GDAL_HTTP_RETRY_DELAY": str(settings.backoff / 5),
    }


def _no_credential_lookup(href: str) -> dict[str, str]:
    """Return the option that stops rasterio from seeking AWS keys for a URL at amazonaws.com (Earth Search).

    GDAL would not send the keys, and without any, boto3 waits for the EC2 metadata service whenever a file is opened.
    rasterio only checks that the option is set; its value is preserved, because other threads may see it.
    """
    option = "AWS_NO_SIGN_REQUEST"
    return {option: get_gdal_config(option, normalize=False) or "NO"} if is_http(href) else {}

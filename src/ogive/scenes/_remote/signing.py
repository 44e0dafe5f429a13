"""Access to protected assets: URL signers, and GDAL's settings for S3.

A signer is a callable from an unsigned URL to a readable one, called before every read attempt. It may have `settings`:
GDAL options that apply during the read. `catalogs/stac.yaml` names the signers of the known archives, so `open_cube`
opens their scenes without further arguments. Secrets are held only in memory, also by a cluster's scheduler.
"""

import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlsplit

import pandas as pd
import requests

from ... import options
from ..._advice import advise, register_stored
from ...core._inputs.urls import strip_signature
from ...core._runtime.retries import BusyError, raise_if_busy
from ...core._storage.credentials import are_scenes_public, find_scene_endpoint
from ...errors import ParameterError
from .. import sensors
from . import endpoints
from .endpoints import requester_pays_buckets
from .rate_limits import Limit, share_in_cluster

Sign = Callable[[str], str]
"""Turns an unsigned URL into a readable one, at read time."""
SIGNER_PROPERTY = "ogive:signer"
"""Item property: the name of the signer of the archive in which `search` found the item."""
_EXPIRY_MARGIN_S = 60.0
"""A token is renewed this long before it expires, because a read may take that long."""
_SHARED_WAIT_S = 5.0
"""After a refusal that states no wait, no process of a cluster asks for a token for this long."""
_tokens: dict[str, tuple[str, float]] = {}
_refusals: dict[str, tuple[int, float]] = {}
"""Status and end of the stated wait, by token URL: every read needs the token, and none may ask before then."""
_lock = threading.Lock()
AWS_HOST = "s3.amazonaws.com"
REQUESTER_PAYS_FIX = register_stored(
    advise('use {open_cube(items, sign="aws-requester-pays")}, if you agree to pay for the transfer')
)
"""The fix that errors about requester-pays buckets suggest."""


@dataclass(frozen=True)
class TokenSigner:
    """Signer that appends a token of the storage container, as Planetary Computer issues them.

    Parameters
    ----------
    url : str
        `{url}/{account}/{container}` returns JSON with `token` (a query string) and `msft:expiry`.
    host : str
        Suffix of the hosts whose URLs are signed; other URLs are returned unchanged.
    limit : Limit, optional
        The archive's rate limit per user.
    """

    url: str
    host: str
    limit: Limit | None = None

    def __call__(self, href: str) -> str:
        """Return the URL with a token that is not about to expire, in place of any that it has."""
        parts = urlsplit(href)
        hostname = parts.hostname or ""
        if not hostname.endswith(self.host):
            return href
        token_url = f"{self.url}/{hostname.split('.')[0]}/{parts.path.split('/')[1]}"
        with _lock:
            token, expiry = _tokens.get(token_url, ("", 0.0))
            if expiry - _EXPIRY_MARGIN_S < time.time():
                token, expiry = _tokens[token_url] = _share_token(token_url)
        href = strip_signature(href)
        return f"{href}{'&' if '?' in href else '?'}{token}"


def _share_token(token_url: str) -> tuple[str, float]:
    """Return the token of the cluster, which one process at a time renews; without a cluster, request one.

    Planetary Computer refuses an address for over ten minutes if 120 workers behind it ask for a token each.
    """
    with share_in_cluster(token_url) as shared:
        if shared is None:
            return _request_token(token_url)
        if shared.get("expiry", 0.0) - _EXPIRY_MARGIN_S < time.time():
            if (wait_s := shared.get("wait_end", 0.0) - time.time()) > 0:
                raise BusyError(token_url, shared["status"], wait_s)
            try:
                shared["token"], shared["expiry"] = _request_token(token_url)
            except BusyError as error:
                wait_s = min(error.wait_s or _SHARED_WAIT_S, options.current().patience)
                shared.update(status=error.status, wait_end=time.time() + wait_s)
                raise
        return shared["token"], shared["expiry"]


def _request_token(token_url: str) -> tuple[str, float]:
    """Request a token once, as the read that needs it retries; return it with its expiry as a POSIX timestamp."""
    status, wait_end = _refusals.get(token_url, (0, 0.0))
    if (wait_s := wait_end - time.monotonic()) > 0:
        raise BusyError(token_url, status, wait_s)
    response = requests.get(token_url, timeout=options.current().timeout)
    try:
        raise_if_busy(token_url, response.status_code, response.headers, response.text)
    except BusyError as error:
        _refusals[token_url] = error.status, time.monotonic() + min(error.wait_s, options.current().patience)
        raise
    response.raise_for_status()
    try:
        body = response.json()
        return str(body["token"]), pd.Timestamp(body["msft:expiry"]).timestamp()
    except (ValueError, KeyError, TypeError):
        # A failing endpoint may send an HTML page: a transient fault, like a 5xx. Its text may contain a token.
        raise ConnectionError(f"{token_url} responded without token and msft:expiry") from None


@dataclass(frozen=True)
class S3Signer:
    """Signer for buckets that are read with the user's credentials.

    Parameters
    ----------
    endpoint : str
        URL of the object store; "" = the one set in the environment, else AWS.
    requester_pays : bool
        Agree to pay for the transfer.
    replace : (str, str)
        Prefix of web URLs, and the S3 prefix that replaces it.
    limit : Limit, optional
        The archive's rate limit per user.

    Examples
    --------
    >>> S3Signer(replace=("https://example.org/data/", "s3://bucket/"))("https://example.org/data/a.tif")
    's3://bucket/a.tif'
    """

    endpoint: str = ""
    requester_pays: bool = False
    replace: tuple[str, str] = ("", "")
    limit: Limit | None = None

    def __call__(self, href: str) -> str:
        """Return the S3 URL."""
        web_prefix, s3_prefix = self.replace
        return s3_prefix + href.removeprefix(web_prefix) if web_prefix and href.startswith(web_prefix) else href

    @property
    def settings(self) -> dict[str, str]:
        """GDAL options for reading."""
        return s3_settings(self.endpoint) | ({"AWS_REQUEST_PAYER": "requester"} if self.requester_pays else {})


def s3_settings(endpoint: str = "") -> dict[str, str]:
    """Return GDAL's options for an S3 endpoint, by default the one that AWS's variables or profile name.

    Examples
    --------
    >>> s3_settings("http://127.0.0.1:9000")
    {'AWS_S3_ENDPOINT': '127.0.0.1:9000', 'AWS_HTTPS': 'NO', 'AWS_VIRTUAL_HOSTING': 'FALSE'}
    """
    unsigned = {"AWS_NO_SIGN_REQUEST": "YES"} if are_scenes_public() else {}
    endpoint = endpoint or find_scene_endpoint()
    if not endpoint:
        return unsigned
    if endpoint.endswith(AWS_HOST):
        return unsigned | {"AWS_S3_ENDPOINT": AWS_HOST, "AWS_HTTPS": "YES", "AWS_VIRTUAL_HOSTING": "TRUE"}
    scheme, _, host = endpoint.rstrip("/").rpartition("://")
    defaults = {"AWS_HTTPS": "NO" if scheme == "http" else "YES", "AWS_VIRTUAL_HOSTING": "FALSE"}
    return unsigned | {
        "AWS_S3_ENDPOINT": host,
        **{name: os.environ.get(name, value) for name, value in defaults.items()},
    }


def needs_payment_consent(href: str, sign: Any) -> bool:
    """Return True if a URL is in a requester-pays bucket and the user has not agreed to pay.

    Examples
    --------
    >>> needs_payment_consent("s3://usgs-landsat/a.TIF", None)
    True
    >>> needs_payment_consent("s3://usgs-landsat/a.TIF", signer("usgs"))
    False
    """
    bucket = href.removeprefix("s3://").partition("/")[0] if href.startswith("s3://") else ""
    agreed = sign is not None or os.environ.get("AWS_REQUEST_PAYER") == "requester"
    # A private store may reuse these bucket names.
    return bucket in requester_pays_buckets() and not agreed and not find_scene_endpoint()


def locate_free(href: str) -> str:
    """Return the web address of a file in a free bucket of AWS, which needs no keys; any other address as it is."""
    bucket, _, key = href.removeprefix("s3://").partition("/")
    if not href.startswith("s3://") or bucket not in endpoints.free_buckets() or find_scene_endpoint():
        return href
    return f"https://{bucket}.s3.{endpoints.free_buckets()[bucket]}.amazonaws.com/{quote(key)}"


_SIGNER_CLASSES: dict[str, Callable[..., Sign]] = {"token": TokenSigner, "s3": S3Signer}


def signer(name: str) -> Sign | None:
    """Build the signer of this name in `catalogs/stac.yaml`; return None for "none".

    Raises
    ------
    ParameterError
        No such signer.

    Examples
    --------
    >>> signer("aws-requester-pays").settings["AWS_REQUEST_PAYER"], signer("none")
    ('requester', None)
    """
    signers = endpoints.signers()
    if name == "none":
        return None
    if name not in signers:
        raise ParameterError(
            "sign",
            rule=f"must be a callable or one of none, {', '.join(signers)}",
            value=repr(name),
            fix="see help(og.open_cube)",
        )
    fields = sensors.freeze(signers[name])
    signer_class = _SIGNER_CLASSES[str(fields.pop("kind"))]
    limit = fields.pop("limit", None)
    return signer_class(**fields, limit=limit and Limit(name, **limit))

"""Downloading a complete file, the last resort when windows of it cannot be read."""

import os
import re
import shutil
from collections.abc import Iterable, Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from ... import options
from ...core._inputs.urls import is_url
from ...core._runtime.retries import raise_if_busy
from ...core._storage import credentials
from ...core._storage.clients import add_timeouts, list_timeouts
from ...scenes._remote.endpoints import requester_pays_buckets
from ...scenes._remote.signing import AWS_HOST

_ERROR_BYTES = 4096
"""The number of bytes of an error response that are searched for a stated wait."""


def download(href: str, path: Path, settings: Mapping[str, str]) -> None:
    """Copy a file from a disk, the web or S3 to `path`, and check that it is complete."""
    if not is_url(href):
        shutil.copyfile(href, path)
        return
    if href.startswith("s3://"):
        from obstore.exceptions import BaseError

        try:
            stream, length = _open_s3(href, settings)
            with path.open("wb") as file:
                for part in stream:
                    file.write(part)
        except BaseError as error:
            if status := re.search(r"status(?: code)?:? (\d{3})\b", str(error)):
                raise_if_busy(href, int(status[1]), {}, str(error))
            raise ConnectionError(type(error).__name__) from error
    else:
        with open_http(href, options.current().timeout, {}) as response, path.open("wb") as file:
            shutil.copyfileobj(response, file)
            length = int(response.headers["Content-Length"] or -1)
    if path.stat().st_size != length:
        raise ConnectionError(f"{path.stat().st_size} of {length} bytes arrived")


def open_http(href: str, timeout_s: float, headers: dict[str, str]) -> Any:
    """Send one GET request and return the open response; raise BusyError if the server is busy."""
    try:
        return urlopen(Request(href, headers=headers), timeout=timeout_s)
    except HTTPError as error:
        with error:
            raise_if_busy(href, error.code, error.headers, error.read(_ERROR_BYTES).decode(errors="replace"))
        raise


def _open_s3(href: str, settings: Mapping[str, str]) -> tuple[Iterable[Any], int]:
    """Open an object with obstore under GDAL's settings; return its stream and its size [bytes]."""
    from obstore.store import S3Store

    bucket, _, key = href.removeprefix("s3://").partition("/")
    with credentials.for_scenes():
        store = credentials.s3_settings() | {"retry_config": {"max_retries": 0}}
    if settings.get("AWS_S3_ENDPOINT") == AWS_HOST:
        # GDAL follows an object store to the region of a bucket, obstore does not.
        region = requester_pays_buckets().get(bucket) or os.environ.get("AWS_REGION", "us-east-1")
        store |= {"region": region, "endpoint": f"https://s3.{region}.amazonaws.com"}
    elif "AWS_S3_ENDPOINT" in settings:
        is_plain_http = settings["AWS_HTTPS"] == "NO"
        store |= {
            "endpoint": f"{'http' if is_plain_http else 'https'}://{settings['AWS_S3_ENDPOINT']}",
            "virtual_hosted_style_request": settings["AWS_VIRTUAL_HOSTING"] != "FALSE",
            "client_options": {"allow_http": is_plain_http},
        }
    if "endpoint" in store:  # or the variable of this name would override that of a signer
        store["aws_endpoint_url_s3"] = store["endpoint"]
    if "AWS_REQUEST_PAYER" in settings or "AWS_REQUEST_PAYER" in os.environ:
        store["request_payer"] = True
    timeout = timedelta(seconds=options.current().timeout)
    response = S3Store(bucket, **add_timeouts("s3", store, list_timeouts(timeout))).get(key)
    return response.stream(), int(response.meta["size"])

"""The clients of object stores. Each holds connections and the keys of a role, so a process has one per bucket."""

import os
import re
from collections.abc import Mapping
from datetime import timedelta
from pathlib import Path
from threading import Lock
from typing import Any
from urllib.parse import unquote, urlsplit

from cachetools import LRUCache  # comes with odc-geo
from obstore.store import HTTPStore, from_url

from ...errors import StoreError
from .._inputs.urls import strip_secrets

_VARIABLES = ("AWS_", "AZURE_", "GOOGLE_", "OGIVE_STORE_", "SSL_")
"""The beginnings of the environment variables from which a client is made."""
_OPTION_PREFIXES = {"s3": "AWS_", "azure": "AZURE_", "gcs": "GOOGLE_"}
_CONNECTION_OPTION = re.compile(
    r"ALLOW_(HTTP|INVALID_CERTIFICATES)|(CONNECT_|READ_|POOL_IDLE_)?TIMEOUT|DEFAULT_CONTENT_TYPE|USER_AGENT"
    r"|HTTP[12]_ONLY|HTTP2_KEEP_ALIVE_(INTERVAL|TIMEOUT|WHILE_IDLE)|HTTP2_MAX_FRAME_SIZE|POOL_MAX_IDLE_PER_HOST"
    r"|PROXY_(URL|CA_CERTIFICATE|EXCLUDES)|RANDOMIZE_ADDRESSES"
)
"""The options of a connection that obstore takes from variables, after the prefix of their service."""
_TRANSFER_TIMEOUTS = 10
"""A request may last so many times `options.timeout`. By default, 16 parts of 5 MB at once then need 1.1 Mbit/s."""
_SMALL_UPLOAD_BYTES = 2**16
"""Up to this size, the time that an upload takes is negligible beside `options.timeout`."""
_clients: LRUCache[tuple[Any, ...], Any] = LRUCache(64)
_lock = Lock()
_is_forked = False


class ForkedError(StoreError):
    """This process is a fork of one that has used a bucket. It lacks the threads that its requests would wait for."""


def split_address(url: str) -> tuple[str, str]:
    """Return the address of a bucket, and the prefix of the keys in a folder of it. Other addresses stay whole.

    Examples
    --------
    >>> split_address("s3://glaciers/my%20ice/a.zarr"), split_address("https://host.org/a.zarr")
    (('s3://glaciers', 'my ice/a.zarr/'), ('https://host.org/a.zarr', ''))
    """
    parts = urlsplit(url)
    folder = unquote(parts.path).strip("/")
    if parts.scheme not in ("s3", "gs", "az") or parts.query or not folder:
        return url, ""
    return f"{parts.scheme}://{parts.netloc}", f"{folder}/"


def list_timeouts(timeout: timedelta, upload_bytes: int = 0) -> dict[str, timedelta]:
    """Return timeouts that spare a slow transfer. obstore's own allow 30 s for a request, whatever its size."""
    timeouts = {"timeout": _TRANSFER_TIMEOUTS * timeout}
    if upload_bytes <= _SMALL_UPLOAD_BYTES:  # obstore counts the time of an upload as a wait for the response
        timeouts["read_timeout"] = timeout
    return timeouts


def add_timeouts(service: str, settings: Mapping[str, Any], timeouts: Mapping[str, timedelta]) -> dict[str, Any]:
    """Return the settings of a client with these timeouts, unless the user has set others."""
    connection = {**timeouts, **_read_connection_options(service), **settings.get("client_options", {})}
    return {**settings, "client_options": connection}


def get_client(
    url: str, service: str, settings: Mapping[str, Any], timeouts: Mapping[str, timedelta] | None = None
) -> Any:
    """Return this process's client for an address; a new one if the credentials in the environment have changed."""
    if _is_forked:
        raise ForkedError(
            strip_secrets(url),
            rule="cannot be reached from a forked process whose parent has opened an address",
            fix="start the processes by the method spawn of multiprocessing, or use threads or Dask",
        )
    variables = {name: value for name, value in os.environ.items() if _is_of_client(name)}
    key_file = Path(variables.get("GOOGLE_APPLICATION_CREDENTIALS", ""))
    key_time = key_file.stat().st_mtime_ns if os.path.isfile(key_file) else None  # noqa: PTH113  # it never raises
    key = url, repr(settings), repr(timeouts), frozenset(variables.items()), key_time
    with _lock:
        if key not in _clients:
            settings = add_timeouts(service, settings, timeouts) if timeouts else settings
            _clients[key] = (HTTPStore.from_url if service == "http" else from_url)(url, **settings)
        return _clients[key]


def _read_connection_options(service: str) -> dict[str, str]:
    """Return the options that obstore would find by itself; it drops all of them as soon as it is given one."""
    if service not in _OPTION_PREFIXES:
        return {}
    prefix = _OPTION_PREFIXES[service]
    variables = {name.removeprefix(prefix): value for name, value in os.environ.items() if name.startswith(prefix)}
    defaults = {"allow_http": "true"} if service == "gcs" else {}
    return defaults | {name.lower(): value for name, value in variables.items() if _CONNECTION_OPTION.fullmatch(name)}


def _is_of_client(name: str) -> bool:
    return name.startswith(_VARIABLES) or name.lower().endswith("_proxy")


def _note_fork() -> None:
    global _is_forked
    _is_forked = _is_forked or bool(_clients)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_note_fork)

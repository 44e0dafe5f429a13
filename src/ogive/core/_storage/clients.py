"""The clients of object stores. Each holds connections and the keys of a role, so a process has one per bucket."""

import os
from collections.abc import Mapping
from pathlib import Path
from threading import Lock
from typing import Any
from urllib.parse import unquote, urlsplit

from cachetools import LRUCache  # comes with odc-geo
from obstore.store import HTTPStore, from_url

_VARIABLES = ("AWS_", "AZURE_", "GOOGLE_", "OGIVE_STORE_", "SSL_")
"""The beginnings of the environment variables from which a client is made."""
_clients: LRUCache[tuple[Any, ...], Any] = LRUCache(64)
_lock = Lock()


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


def get_client(url: str, service: str, settings: Mapping[str, Any]) -> Any:
    """Return this process's client for an address; a new one if the credentials in the environment have changed."""
    variables = {name: value for name, value in os.environ.items() if _is_of_client(name)}
    key_file = Path(variables.get("GOOGLE_APPLICATION_CREDENTIALS", ""))
    key_time = key_file.stat().st_mtime_ns if key_file.is_file() else None
    key = url, repr(settings), frozenset(variables.items()), key_time
    with _lock:
        if key not in _clients:
            _clients[key] = (HTTPStore.from_url if service == "http" else from_url)(url, **settings)
        return _clients[key]


def _is_of_client(name: str) -> bool:
    return name.startswith(_VARIABLES) or name.lower().endswith("_proxy")


def _forget_clients() -> None:
    """Start a forked process without clients: the connections belong to its parent, and must stay open."""
    global _clients, _lock
    _inherited.append(_clients)
    _clients = LRUCache(_clients.maxsize)
    _lock = Lock()


_inherited: list[object] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_clients)

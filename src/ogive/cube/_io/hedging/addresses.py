"""Other spellings of a file's address, which keep a request from waiting for a stalled one.

A thread of GDAL that wants the same bytes of the same URL as another sends no request, and waits for the other's answer
(`NotifyStartDownloadRegion` in its `cpl_vsil_curl.cpp`). So either the URL or the range has to differ.
"""

import threading
from collections import Counter
from concurrent.futures import Future
from itertools import count
from typing import Any

from ....core._inputs.urls import is_http

_GDAL_CHUNK_BYTES = 16384
"""GDAL downloads multiples of this size."""
_lock = threading.Lock()
_stalled: Counter[str] = Counter()
"""Address -> the number of its requests that were overtaken and are still running."""


def respell(href: str, number: int) -> str:
    """Return one of many addresses of a remote file; number 0 is `href`.

    Examples
    --------
    >>> respell("https://host/a.tif?sig=1", 2), respell("s3://bucket/a.tif", 1)
    ('https://host/././a.tif?sig=1', '/vsicached?chunk_size=507904&file=/vsis3/bucket/a.tif')
    """
    if number == 0:
        return href
    scheme, _, rest = href.partition("://")
    if is_http(href):
        # curl removes the dots: the server sees the same path, and a signature stays valid.
        return f"{scheme}://{rest.replace('/', '/' + './' * number, 1)}"
    # In a bucket the path is signed as written. Chunks of an odd size shift the ranges instead.
    escaped = rest.replace("%", "%25").replace("&", "%26").replace("+", "%2B")
    return f"/vsicached?chunk_size={(29 + 2 * number) * _GDAL_CHUNK_BYTES}&file=/vsi{scheme.lower()}/{escaped}"


def free_address(href: str, taken: str = "") -> str:
    """Return the first address of a file that is neither stalled nor `taken`."""
    addresses = (respell(href, number) for number in count())
    return next(address for address in addresses if address != taken and not is_stalled(address))


def is_stalled(address: str) -> bool:
    """Check whether a request to an address was overtaken and is still running."""
    return address in _stalled


def mark_stalled(address: str, request: Future[Any]) -> None:
    """Avoid an address until a request to it has ended."""

    def release(_: Future[Any]) -> None:
        with _lock:
            _stalled[address] -= 1
            if not _stalled[address]:
                del _stalled[address]

    with _lock:
        _stalled[address] += 1
    request.add_done_callback(release)

"""What comes from others: which addresses an item may name, what YAML may hold, and texts without their secrets.

SECURITY.md says who is trusted with what; these are the few rules that several modules share. `rasterio` reads far more
than images of scenes: archives inside archives, addresses of other services, documents that name other files. So an
address is a plain path, `file:`, `http(s):`, `s3:` or `gs:`, and a scene is opened as a GeoTIFF or JPEG 2000 only.
"""

import re
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from ...errors import ItemError, OgiveError, StoreError
from .text import plain_yaml as plain_yaml
from .urls import is_web as is_web
from .urls import local_path as local_path
from .urls import redact as redact
from .urls import scheme_of
from .urls import unsigned as unsigned
from .urls import without_secrets as without_secrets

if TYPE_CHECKING:
    import zarr

CODECS = frozenset(
    [
        "adler32",
        "astype",
        "bitround",
        "blosc",
        "bytes",
        "bz2",
        "crc32",
        "crc32c",
        "delta",
        "endian",
        "fixedscaleoffset",
        "fletcher32",
        "gzip",
        "lz4",
        "lzma",
        "packbits",
        "quantize",
        "sharding_indexed",
        "shuffle",
        "transpose",
        "vlen-bytes",
        "vlen-utf8",
        "zlib",
        "zstd",
    ]
)
"""Zarr codecs that turn bytes into numbers or texts; others unpickle, or are whatever happens to be installed."""
_STUMBLES = (
    TypeError,
    ValueError,
    LookupError,
    AttributeError,
    ArithmeticError,
    AssertionError,
    RecursionError,
    MemoryError,
    NotImplementedError,
    struct.error,
)
_STUMBLES_OF = (
    ("pystac", "STACError"),
    ("pystac", "STACTypeError"),
    ("pyproj.exceptions", "ProjError"),
    ("shapely.errors", "ShapelyError"),
)
_opened: set[str] = set()
"""Addresses, without queries, of the scenes that are known to be images."""


def stumbles(*more: type[Exception]) -> tuple[type[Exception], ...]:
    """What code raises that takes a document for what it should be, and more; only packages that are loaded can."""
    return (
        *more,
        *_STUMBLES,
        *(getattr(sys.modules[name], kind) for name, kind in _STUMBLES_OF if name in sys.modules),
    )


@contextmanager
def understood(what: str, kind: type[OgiveError] = ItemError) -> Iterator[None]:
    """Turn whatever a document of others makes the code stumble over into a clear error: the document is at fault.

    Examples
    --------
    >>> with understood("item 'S2A_1'"):
    ...     float("many")
    Traceback (most recent call last):
        ...
    ogive.errors.ItemError: item 'S2A_1': holds what cannot be understood (found ValueError: could not convert ...
    """
    try:
        yield
    except OgiveError:
        raise
    except stumbles() as error:
        if "requests" in sys.modules and isinstance(error, sys.modules["requests"].RequestException):
            raise
        if isinstance(error.__cause__, OgiveError):  # pystac puts a refusal of ours into words of its own
            raise error.__cause__ from None
        text = f"{type(error).__name__}: {error}"
        shown = without_secrets(text)
        raise kind(
            what,
            rule="holds what cannot be understood",
            value=" ".join(shown.split()),
            fix="correct what is named, or leave it out",
        ) from (error if shown == text else None)


def check_href(href: Any, what: str) -> str:
    """Refuse an address that GDAL would take for more than a file or an object.

    Raises
    ------
    ItemError
        Another scheme, a driver prefix, a `/vsi` chain, a document instead of an address, or a password in it.

    Examples
    --------
    >>> check_href("https://host.org/a.tif?sig=1", "asset")
    'https://host.org/a.tif?sig=1'
    >>> check_href("/vsizip//vsicurl/http://host.org/a.zip", "asset")
    Traceback (most recent call last):
        ...
    ogive.errors.ItemError: asset: must be a path or an address of a file ... (found '/vsizip//vsicurl/http://host.org/a.zip')...
    """
    text = href if isinstance(href, str) else ""
    plain = bool(text) and not re.search(r"[\x00-\x1f<>\"]", text) and not re.match(r"[/\\]+vsi", text, re.IGNORECASE)
    if plain and is_web(text):
        try:
            address = urlsplit(text)
            plain = bool(address.hostname)
            password = "@" in address.netloc
        except ValueError:
            plain = password = False
        if password:
            raise ItemError(
                what,
                rule="its address must not hold a user or a password",
                value=without_secrets(text),
                fix="leave them out and pass sign=, or set GDAL_HTTP_USERPWD",
            )
    else:
        plain = plain and scheme_of(text) in ("", "file")
    if not plain:
        raise ItemError(
            what,
            rule="must be a path or an address of a file (http, https, s3, gs, file)",
            value=repr(without_secrets(str(href))),
            fix="correct the item",
        )
    return text


def driver_of_scene(href: str) -> str:
    """GDAL's driver for a scene: no other may open what is found under its name.

    Whatever GDAL finds inside decides what it does, not the name: a virtual dataset called `.tif` would fetch other
    files and addresses.

    Examples
    --------
    >>> driver_of_scene("https://x/a.jp2?token=1"), driver_of_scene("a.tif")
    ('JP2OpenJPEG', 'GTiff')
    """
    return "JP2OpenJPEG" if href.partition("?")[0].lower().endswith((".jp2", ".j2k")) else "GTiff"


def assert_image(href: str) -> None:
    """Open a scene as GeoTIFF or JPEG 2000, once in a process, so that nothing else is opened under its name.

    Raises
    ------
    rasterio.errors.RasterioIOError
        It is neither, or cannot be read.
    """
    import rasterio

    url = href.partition("?")[0]
    if url not in _opened:
        with rasterio.open(href, driver=driver_of_scene(href)):
            _opened.add(url)


def assert_codecs(group: "zarr.Group", name: str) -> None:
    """Refuse a Zarr store that would be decoded by a codec outside `CODECS`; reads metadata only.

    Raises
    ------
    StoreError
        Names the array and the codec.
    """
    for key, array in group.arrays():
        # Of version 3 the codecs alone: all metadata together would warn of types that zarr calls unstable.
        codecs = getattr(array.metadata, "codecs", None)
        parts = array.metadata.to_dict() if codecs is None else {"codecs": [codec.to_dict() for codec in codecs]}
        for codec in _names([parts.get("codecs"), parts.get("filters"), parts.get("compressor")]):
            if codec.removeprefix("numcodecs.") not in CODECS:
                raise StoreError(
                    f"{name}/{key}",
                    rule=f"must be encoded by {', '.join(sorted(CODECS))}",
                    value=codec,
                    fix="do not open this store: such a codec can run code",
                )


def _names(node: Any) -> Iterator[str]:
    """The codecs of an array, those inside of others included."""
    if isinstance(node, list | tuple):
        for part in node:
            yield from _names(part)
    elif isinstance(node, dict):
        yield str(node.get("id") or node.get("name"))
        configuration = node.get("configuration") or {}
        yield from _names([configuration.get("codecs"), configuration.get("index_codecs")])
    elif node is not None:
        yield str(node.codec_id if hasattr(node, "codec_id") else node)

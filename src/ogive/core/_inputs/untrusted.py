"""Checks of untrusted input: the URLs that an item may name, the codecs of a store, and malformed documents.

SECURITY.md states who is trusted with what; these are the rules that several modules share. `rasterio` opens far more
than images: nested archives, URLs of other services, documents that name other files. So an href must be a plain path,
`file:`, `http(s):`, `s3:` or `gs:`, and a scene is opened only as a GeoTIFF or JPEG 2000.
"""

import re
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from ..._advice import advise
from ...errors import ItemError, OgiveError, StoreError
from .urls import is_web as is_web
from .urls import scheme_of, strip_secrets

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
"""Zarr codecs that turn bytes into numbers or strings; others unpickle, or are whatever happens to be installed."""
_PARSE_ERRORS = (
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
_LIBRARY_PARSE_ERRORS = (
    ("pystac", "STACError"),
    ("pystac", "STACTypeError"),
    ("pyproj.exceptions", "ProjError"),
    ("shapely.errors", "ShapelyError"),
)
_verified_images: set[str] = set()
"""URLs, without queries, of the scenes that have been verified to be images."""


def parse_error_classes(*extra: type[Exception]) -> tuple[type[Exception], ...]:
    """Return the exceptions that a malformed document can cause, plus `extra`. No library is imported for this."""
    return (
        *extra,
        *_PARSE_ERRORS,
        *(getattr(sys.modules[name], error) for name, error in _LIBRARY_PARSE_ERRORS if name in sys.modules),
    )


@contextmanager
def wrap_parse_errors(what: str, error_class: type[OgiveError] = ItemError) -> Iterator[None]:
    """Turn the exceptions that a malformed third-party document causes into an error that names the document.

    Examples
    --------
    >>> with wrap_parse_errors("item 'S2A_1'"):
    ...     float("many")
    Traceback (most recent call last):
        ...
    ogive.errors.ItemError: item 'S2A_1': has content that cannot be parsed (found ValueError: could not ...
    """
    try:
        yield
    except OgiveError:
        raise
    except parse_error_classes() as error:
        if "requests" in sys.modules and isinstance(error, sys.modules["requests"].RequestException):
            raise
        if isinstance(error.__cause__, OgiveError):  # pystac wraps ogive's errors
            raise error.__cause__ from None
        text = f"{type(error).__name__}: {error}"
        redacted = strip_secrets(text)
        raise error_class(
            what,
            rule="has content that cannot be parsed",
            value=" ".join(redacted.split()),
            fix="correct what is named, or leave it out",
        ) from (error if redacted == text else None)


def check_href(href: Any, what: str) -> str:
    """Refuse an href that GDAL would interpret as anything but a file or an object.

    Raises
    ------
    ItemError
        Another scheme, a driver prefix, a `/vsi` chain, an inline document, or a password in the URL.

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
            url = urlsplit(text)
            plain = bool(url.hostname)
            has_password = "@" in url.netloc
        except ValueError:
            plain = has_password = False
        if has_password:
            raise ItemError(
                what,
                rule="its address must not hold a user or a password",
                value=strip_secrets(text),
                fix=advise("leave them out and pass {sign=}", "set GDAL_HTTP_USERPWD"),
            )
    else:
        plain = plain and scheme_of(text) in ("", "file")
    if not plain:
        raise ItemError(
            what,
            rule="must be a path or an address of a file (http, https, s3, gs, file)",
            value=repr(strip_secrets(str(href))),
            fix="correct the item",
        )
    return text


def driver_of_scene(href: str) -> str:
    """Return the only GDAL driver that may open a scene.

    GDAL chooses its driver by content, not by name: a virtual dataset called `.tif` would fetch other files and URLs.

    Examples
    --------
    >>> driver_of_scene("https://x/a.jp2?token=1"), driver_of_scene("a.tif")
    ('JP2OpenJPEG', 'GTiff')
    """
    return "JP2OpenJPEG" if href.partition("?")[0].lower().endswith((".jp2", ".j2k")) else "GTiff"


def assert_image(href: str) -> None:
    """Verify, once per process, that a scene is a GeoTIFF or JPEG 2000 and not another format under that name.

    Raises
    ------
    rasterio.errors.RasterioIOError
        It is neither, or cannot be read.
    """
    import rasterio

    url = href.partition("?")[0]
    if url not in _verified_images:
        with rasterio.open(href, driver=driver_of_scene(href)):
            _verified_images.add(url)


def assert_codecs(group: "zarr.Group", name: str) -> None:
    """Refuse a Zarr store that would be decoded by a codec outside `CODECS`; reads metadata only.

    Raises
    ------
    StoreError
        Names the array and the codec.
    """
    arrays: dict[str, Any] = dict(group.arrays())
    for child in map(group.get, str(group.attrs.get("groups", "")).split()):
        if isinstance(child, type(group)):
            # Readers take the metadata of a group from the root, or else from each array.
            members = child.members(use_consolidated_for_children=False)
            arrays |= {member.path: member for _, member in members if not isinstance(member, type(group))}
    for key, array in arrays.items():
        # In Zarr 3, serialise only the codecs: the full metadata would warn of dtypes that zarr calls unstable.
        codecs = getattr(array.metadata, "codecs", None)
        parts = array.metadata.to_dict() if codecs is None else {"codecs": [codec.to_dict() for codec in codecs]}
        for codec in _codec_names([parts.get("codecs"), parts.get("filters"), parts.get("compressor")]):
            if codec.removeprefix("numcodecs.") not in CODECS:
                raise StoreError(
                    f"{name}/{key}",
                    rule=f"must be encoded by {', '.join(sorted(CODECS))}",
                    value=codec,
                    fix="do not open this store: such a codec can run code",
                )


def _codec_names(node: Any) -> Iterator[str]:
    """Yield the names of an array's codecs, including nested ones."""
    if isinstance(node, list | tuple):
        for part in node:
            yield from _codec_names(part)
    elif isinstance(node, dict):
        yield str(node.get("id") or node.get("name"))
        configuration = node.get("configuration") or {}
        yield from _codec_names([configuration.get("codecs"), configuration.get("index_codecs")])
    elif node is not None:
        yield str(node.codec_id if hasattr(node, "codec_id") else node)

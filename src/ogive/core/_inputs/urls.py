"""Addresses: whether they lie elsewhere, and texts without the secrets in them."""

import logging
import os
import re
from pathlib import Path, PureWindowsPath
from urllib.parse import unquote, urlsplit

WEB = ("http", "https", "s3", "gs")
"""Schemes of addresses elsewhere."""
_DRIVE = re.compile(r"^[A-Za-z]:(?=[/\\])")
# Of S3, Google Cloud, CloudFront and Azure, and the usual names of keys.
_SIGNATURE = re.compile(
    r"x-(?:amz|goog)-.*|sig(?:nature)?|s[epvrt]|sk(?:oid|tid|[test]|v)|expires|policy|key-pair-id|awsaccesskeyid|"
    r"googleaccessid|(?:access_?|auth_?)?token|api_?key|(?:subscription-)?key|password",
    re.IGNORECASE,
)
_SECRETS = (
    (re.compile(r"(\w://)[^/\s'\"@]*@"), r"\1"),  # user:password@
    (re.compile(r"((?:https?|s3|gs)://[^\s'\"<>?]*)\?[^\s'\"<>]*"), r"\1"),
    (re.compile(r"\?[\w.~%+-]+=[^\s'\"<>]*"), ""),  # libraries print the path of an address without its host
    (re.compile(r"(authorization\W+)(?:(?:basic|bearer)\s+)?[^\s'\",}]+", re.IGNORECASE), r"\1..."),
)
_TALKATIVE = (
    "urllib3.connectionpool",
    "urllib3.util.retry",
    "pystac_client.stac_api_io",
    "odc.loader._rio",
    "stackstac.timer",
    *(f"rasterio.{part}" for part in ("_base", "_env", "_err", "_io", "_warp")),
)
"""Loggers of libraries that print every address that they ask for, and one of them the headers, too."""


def without_secrets(text: str) -> str:
    """A text whose addresses have lost their queries, users and passwords, to be shown or kept.

    Examples
    --------
    >>> without_secrets("GET https://me:pw@host.org/a.tif?sig=abc failed (url: /a.tif?sig=abc)")
    'GET https://host.org/a.tif failed (url: /a.tif'
    """
    for pattern, shown in _SECRETS:
        text = pattern.sub(shown, text)
    return text


def unsigned(href: str) -> str:
    """An address without user, password and the parameters of a signature; it can be signed again.

    Examples
    --------
    >>> unsigned("https://host.org/get?id=5&X-Amz-Signature=abc&X-Amz-Expires=60")
    'https://host.org/get?id=5'
    """
    address, question, query = href.partition("?")
    if is_web(href):
        address = _SECRETS[0][0].sub(_SECRETS[0][1], address)
    kept = "&".join(part for part in query.split("&") if not _SIGNATURE.fullmatch(part.partition("=")[0]))
    return address + (question and kept and "?") + kept


def redact(record: logging.LogRecord) -> bool:
    """A filter for the loggers of libraries that print the addresses they ask."""
    record.msg, record.args = without_secrets(record.getMessage()), None
    return True


def is_http(href: str) -> bool:
    """Whether an address is one of a web server, which takes no keys of a cloud.

    Examples
    --------
    >>> is_http("https://bucket.s3.amazonaws.com/a.tif"), is_http("s3://bucket/a.tif")
    (True, False)
    """
    return href.lower().startswith(("http://", "https://"))


def is_web(href: str) -> bool:
    """Whether an address lies elsewhere and not on this machine.

    Examples
    --------
    >>> is_web("s3://bucket/a.tif"), is_web("a.tif"), is_web("file:///a.tif")
    (True, False, False)
    """
    return href.partition("://")[0].lower() in WEB


def scheme_of(href: str) -> str:
    """The scheme of an address or the prefix of a GDAL driver, in lower case; "" for a path, also with a drive.

    Examples
    --------
    >>> [scheme_of(href) for href in ("S3://bucket/a.tif", "NETCDF:a.nc", "C:/a.tif", "C://a.tif", "a/b:c.tif")]
    ['s3', 'netcdf', '', '', '']
    """
    found = re.match(r"([^/\\:]{2,}):", href)
    return found[1].lower() if found else ""


def is_url(path: str | Path) -> bool:
    """Whether something is an address, or holds one as GDAL's chains do, rather than a path.

    Examples
    --------
    >>> is_url("s3://bucket/cube.zarr"), is_url("cube.zarr"), is_url("C:/cube.zarr"), is_url("C://cube.zarr")
    (True, False, False, False)
    """
    return "://" in _DRIVE.sub("", str(path))


def is_rooted(href: str) -> bool:
    """Whether a path begins at a root, a drive or a network share, on whichever system it was written."""
    return href.startswith(("/", "\\")) or _DRIVE.match(href) is not None


def plain_href(href: str, windows: bool = os.name == "nt") -> str:
    """An address in the one spelling that is checked and read: a path for `file:`, and with slashes only.

    Examples
    --------
    >>> plain_href("file:///C:/my%20ice/a.tif", windows=True), plain_href("file://nas/ice/a.tif", windows=True)
    ('C:/my ice/a.tif', '//nas/ice/a.tif')
    """
    scheme = scheme_of(href)
    if scheme == "file":
        parts = urlsplit(href.replace("\\", "/") if windows else href)
        href = unquote(parts.path)
        if windows:
            host = "" if parts.netloc.lower() in ("", "localhost") else f"//{unquote(parts.netloc)}"
            href = re.sub(r"^/+([A-Za-z]):", r"\1:", host + href)
    elif scheme:
        return href
    # pystac turns the two backslashes of a network share into one slash; two slashes stay.
    return PureWindowsPath(href).as_posix() if windows and href else href


def local_path(href: str) -> Path:
    """The path that an address on this machine names."""
    return Path(plain_href(href))


def lies_in(href: str, folder: Path) -> bool:
    """Whether an address names something in a folder of this machine; links are followed."""
    if scheme_of(href) not in ("", "file"):
        return False
    path, home = local_path(href), folder.resolve()
    if _DRIVE.match(href) and not path.drive:  # written on Windows, read elsewhere
        return False
    # Merely to resolve a path on another's share, Windows would log in there as the user.
    if path.drive.startswith("\\") and path.drive.lower() not in (home.drive.lower(), folder.drive.lower()):
        return False
    return path.resolve().is_relative_to(home)


for _name in _TALKATIVE:
    logging.getLogger(_name).addFilter(redact)

"""Addresses: whether they lie elsewhere, and texts without the secrets in them."""

import logging
import re
from pathlib import Path
from urllib.parse import unquote, urlsplit

WEB = ("http", "https", "s3", "gs")
"""Schemes of addresses elsewhere."""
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
    "urllib3.connectionpool", "urllib3.util.retry", "pystac_client.stac_api_io", "odc.loader._rio", "stackstac.timer",
    *(f"rasterio.{part}" for part in ("_base", "_env", "_err", "_io", "_warp")),
)  # fmt: skip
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


def local_path(href: str) -> Path:
    """The path that an address on this machine names."""
    return Path(unquote(urlsplit(href).path) if href[:5].lower() == "file:" else href)


for _name in _TALKATIVE:
    logging.getLogger(_name).addFilter(redact)

"""Telling a busy server from a bad file.

GDAL reports a refused request as an unknown format, a damaged tile or a missing tag. It names the status only at times,
in an error or a warning, and never the wait that the server states.
"""

import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from http.client import HTTPException

from rasterio.errors import RasterioError

from ... import options
from ...core._inputs.urls import is_http, is_url
from ...core._runtime.retries import BUSY_STATUSES, BusyError
from .download import open_http

HTTP_MISSING = (404, 410)
_PROBE_TIMEOUT_S = 5.0
"""A refusal comes quickly, and a silent server has had its time already."""
_STATUS = re.compile(r"(?:HTTP response code(?: on \S+?)?:? |response_code=)(\d{3})\b")
_GDAL_LOGGERS = logging.getLogger("rasterio._env"), logging.getLogger("rasterio._err")
_listeners: ContextVar[tuple[list[str], ...]] = ContextVar("ogive_gdal_warnings", default=())


@contextmanager
def detect_refusal(href: str) -> Iterator[None]:
    """Turn the failure of a read from a signed address into BusyError if its server is busy."""
    with _collect_warnings() as warnings:
        try:
            yield
        except (OSError, RuntimeError, RasterioError) as error:
            causes = list_causes(error)
            statuses = [int(status) for text in (*warnings, *causes) for status in _STATUS.findall(str(text))]
            is_missing = bool(statuses) and statuses[-1] in HTTP_MISSING
            if is_missing or not any(isinstance(cause, RasterioError) for cause in causes):
                raise
            if is_http(href):
                _probe(href)
            if busy := [status for status in statuses if status in BUSY_STATUSES]:
                raise BusyError(href, busy[-1]) from None
            raise


@contextmanager
def require_whole_header(href: str) -> Iterator[None]:
    """Fail if a tag of a remote file did not arrive: GDAL would go on without the transform or nodata value."""
    with _collect_warnings() as warnings:
        try:
            yield
        finally:  # any other error is only a consequence
            if is_url(href) and (lost := [text for text in warnings if "IO error during reading of" in text]):
                raise RasterioError(lost[0])


def are_warnings_enabled() -> bool:
    """Check that the program has not silenced GDAL's warnings, on which `require_whole_header` depends."""
    return all(logger.isEnabledFor(logging.WARNING) for logger in _GDAL_LOGGERS)


def list_causes(error: BaseException) -> list[BaseException]:
    """List an error and the chain of its causes."""
    return [error, *(list_causes(error.__cause__) if error.__cause__ else [])]


def _probe(href: str) -> None:
    """Ask for one byte, to see the whole response; raise BusyError if it is a refusal."""
    try:
        open_http(href, min(_PROBE_TIMEOUT_S, options.current().timeout), {"Range": "bytes=0-0"}).close()
    except (OSError, HTTPException, ValueError) as error:
        if isinstance(error, BusyError):
            raise


@contextmanager
def _collect_warnings() -> Iterator[list[str]]:
    warnings: list[str] = []
    token = _listeners.set((*_listeners.get(), warnings))
    try:
        yield warnings
    finally:
        _listeners.reset(token)


def _note_warning(record: logging.LogRecord) -> bool:
    if record.levelno >= logging.WARNING:
        for warnings in _listeners.get():
            warnings.append(record.getMessage())
    return True


for _logger in _GDAL_LOGGERS:
    _logger.addFilter(_note_warning)

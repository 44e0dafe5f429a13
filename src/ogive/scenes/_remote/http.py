"""HTTP requests to a single host, with limits on the duration and size of each response."""

import threading
from collections.abc import Callable
from typing import Any
from urllib.parse import urljoin, urlsplit

import requests
from pystac_client.exceptions import APIError
from pystac_client.stac_api_io import StacApiIO
from urllib3.util import Retry

from ... import limits, options
from ..._advice import advise
from ...core._inputs.urls import strip_secrets
from ...core._runtime.retries import BUSY_FIX, BusyError, Retries, raise_if_busy
from ...errors import SearchError
from .documents import decode_json, read_count

_TRANSIENT_ERRORS = (requests.ConnectionError, requests.Timeout, requests.exceptions.ChunkedEncodingError)
_MIN_ITEMS_PER_PAGE = 12
"""If a page of this size gets status 502, the server is busy."""
_CHUNK_BYTES = 1 << 16
"""Size of the chunks in which a response is read."""


class LargePageError(Exception):
    """A page of a search was refused in the way that a gateway refuses a response that is too large."""


class HostIO(StacApiIO):
    """STAC client I/O that is restricted to one host, including links and redirects.

    Attributes
    ----------
    counts : list of int
        The numbers of matches that responses have stated. pystac-client passes on no empty page, and so not its number.
    """

    def __init__(self, url: str) -> None:
        self.timeout_s = options.current().timeout
        super().__init__(max_retries=Retry(0, read=False), timeout=self.timeout_s)
        self.host = urlsplit(url).netloc.rpartition("@")[2].lower()
        self.counts: list[int] = []
        self.session.hooks["response"].append(self._check_redirect)

    def request(
        self,
        href: str,
        method: str | None = None,
        headers: dict[str, str] | None = None,
        parameters: dict[str, Any] | None = None,
    ) -> str:
        """Send a request to this host, with retries, and return the response text.

        Raises
        ------
        SearchError
            The URL names another host, the host stays busy, or the response is too large or too slow.
        LargePageError
            A smaller page may succeed.
        """
        self._check_host(href)
        method = (method or "GET").upper()
        is_post = method == "POST"

        def send() -> requests.Response:
            return self.session.request(
                method,
                href,
                headers=headers,
                timeout=self.timeout_s,
                stream=True,
                params=None if is_post else parameters,
                json=parameters if is_post else None,
            )

        def exchange(_attempt: int) -> str:
            try:
                return self._exchange(send, name)
            except BusyError as error:
                is_large = int((parameters or {}).get("limit", 0)) > _MIN_ITEMS_PER_PAGE
                if error.status == 502 and not error.wait_s and is_large:
                    raise LargePageError(name) from None
                raise

        name = f"source at {self.host}"
        try:
            # POST is repeated as well, because a search changes nothing.
            return Retries(name).call(exchange, _is_transient)
        except BusyError as error:
            raise SearchError(name, rule="must accept the search", value=str(error), fix=BUSY_FIX) from None

    def _exchange(self, send: Callable[[], requests.Response], name: str) -> str:
        """Make one attempt and return the response text."""
        # The connection and the headers may each take the timeout.
        response, text = _TimedRequest(send, name).result(2 * self.timeout_s, self.timeout_s)
        status = response.status_code
        raise_if_busy(response.url, status, response.headers, text)
        if not 200 <= status < 300:
            error = APIError(f"status {status}: {text[:200]}")
            error.status_code = status
            raise error
        return text

    def read_text(self, source: Any, *args: Any, **kwargs: Any) -> str:
        """Read the document at a URL; local files are refused."""
        if isinstance(source, str):
            self._check_host(source)
        return super().read_text(source, *args, **kwargs)

    def read_json(self, source: Any, *args: Any, **kwargs: Any) -> dict[str, Any]:
        """Read the JSON at a URL, and record the number of matches that it states."""
        document = super().read_json(source, *args, **kwargs)
        if count := read_count(document):
            self.counts.append(count)
        return document

    def _check_redirect(self, response: requests.Response, **_: Any) -> None:
        if response.is_redirect:
            try:
                self._check_host(urljoin(response.url, response.headers["location"]))
            except SearchError:
                response.close()
                raise

    def _check_host(self, href: str) -> None:
        address = urlsplit(href)
        if address.scheme not in ("http", "https") or address.netloc.rpartition("@")[2].lower() != self.host:
            raise SearchError(
                f"source at {self.host}",
                rule="must not lead to another host or to a file",
                value=strip_secrets(href),
                fix="use that address as the source, if you trust it",
            )


def _is_transient(error: BaseException) -> bool:
    return isinstance(error, _TRANSIENT_ERRORS) or getattr(error, "status_code", 0) >= 500


class _TimedRequest:
    """A request in a separate thread, because a socket timeout cannot end a response that trickles in."""

    def __init__(self, send: Callable[[], requests.Response], name: str) -> None:
        self._send = send
        self._name = name
        self._has_headers = threading.Event()
        self._done = threading.Event()
        self._response: requests.Response | None = None
        self._body = bytearray()
        self._error: BaseException | None = None

    def result(self, header_timeout_s: float, body_timeout_s: float) -> tuple[requests.Response, str]:
        """Run the request and return the response and its text.

        Parameters
        ----------
        header_timeout_s : float
            Longest wait for the headers [s].
        body_timeout_s : float
            Longest wait for the body [s].
        """
        # A daemon thread, so that it cannot block the exit of the process.
        threading.Thread(target=self._run, name="ogive-search", daemon=True).start()
        if not (self._has_headers.wait(header_timeout_s) and self._done.wait(body_timeout_s)):
            self._stop()
            raise SearchError(
                self._name,
                rule=f"must send its response within {body_timeout_s:g} s",
                value=f"{len(self._body):,} bytes so far",
                fix=advise("try again later", "wait longer: with {ogive.options.using(timeout=300)}: ..."),
            )
        if self._error is not None:
            raise self._error
        assert self._response is not None
        return self._response, decode_json(self._body, "replace")

    def _run(self) -> None:
        try:
            with self._send() as self._response:
                self._has_headers.set()
                for chunk in self._response.iter_content(_CHUNK_BYTES):
                    self._body += chunk
                    limits.ANSWER.check(len(self._body), self._name)
        except BaseException as error:
            self._error = error
        finally:
            self._has_headers.set()
            self._done.set()

    def _stop(self) -> None:
        """End the thread if possible: newer versions of urllib3 can close a response while it is being read."""
        shutdown = getattr(getattr(self._response, "raw", None), "shutdown", None)
        if shutdown is not None:
            shutdown()

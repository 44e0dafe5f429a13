"""Answers of one host: whole, in time, and of a bounded size."""

import threading
from collections.abc import Callable
from typing import Any
from urllib.parse import urljoin, urlsplit

import requests
from pystac_client.exceptions import APIError
from pystac_client.stac_api_io import StacApiIO
from urllib3.util import Retry

from ...core import limits, options
from ...core._inputs.untrusted import without_secrets
from ...errors import SearchError
from .documents import text_of

BACKOFF = 0.5
"""Waiting time of the retries [s]: 0, 1, 2, 4, 8."""
RETRIES = 5
"""Of a server that refuses or is busy; one that is silent is asked `options.attempts` times."""
_PART = 1 << 16
"""Bytes of an answer that are taken at a time."""


class HostIO(StacApiIO):
    """Asks one host only, whatever its links and redirections say."""

    def __init__(self, url: str) -> None:
        current = options.current()
        # 429 and 5xx pass after a while; POST is repeated as well, because a search changes nothing.
        retry = Retry(
            total=RETRIES,
            read=min(RETRIES, max(0, current.attempts - 1)),
            backoff_factor=BACKOFF,
            status_forcelist=(429, 500, 502, 503, 504),
            allowed_methods=None,
        )
        super().__init__(max_retries=retry, timeout=current.timeout)
        self.patience = current.timeout
        # Until the first word of an answer, however slowly its head comes.
        self.until_begun = current.timeout * max(1, current.attempts) + BACKOFF * 2**RETRIES
        self.host = urlsplit(url).netloc.rpartition("@")[2].lower()
        self.session.hooks["response"].append(self._stay)

    def request(
        self,
        href: str,
        method: str | None = None,
        headers: dict[str, str] | None = None,
        parameters: dict[str, Any] | None = None,
    ) -> str:
        """The answer of an address of this host.

        Raises
        ------
        SearchError
            Another host, an answer that is too long, or one that does not end in time.
        """
        self._check(href)
        method = (method or "GET").upper()
        inside = method == "POST"

        def ask() -> requests.Response:
            return self.session.request(
                method,
                href,
                headers=headers,
                timeout=self.patience,
                stream=True,
                params=None if inside else parameters,
                json=parameters if inside else None,
            )

        exchange = _Exchange(ask, f"source at {self.host}")
        status, text = exchange.result(self.until_begun, self.patience)
        if not 200 <= status < 300:
            error = APIError(f"status {status}: {text[:200]}")
            error.status_code = status
            raise error
        return text

    def read_text(self, source: Any, *args: Any, **kwargs: Any) -> str:
        """The document at an address; never a file of this machine."""
        if isinstance(source, str):
            self._check(source)
        return super().read_text(source, *args, **kwargs)

    def _stay(self, response: requests.Response, **_: Any) -> None:
        if response.is_redirect:
            try:
                self._check(urljoin(response.url, response.headers["location"]))
            except SearchError:
                response.close()
                raise

    def _check(self, href: str) -> None:
        address = urlsplit(href)
        if address.scheme not in ("http", "https") or address.netloc.rpartition("@")[2].lower() != self.host:
            raise SearchError(
                f"source at {self.host}",
                rule="must not lead to another host or to a file",
                value=without_secrets(href),
                fix="name that address as the source, if you trust it",
            )


class _Exchange:
    """A request in a thread of its own: no timeout of a socket ends an answer of which a byte comes every second."""

    def __init__(self, ask: Callable[[], requests.Response], name: str) -> None:
        self._ask, self._name = ask, name
        self._begun, self._done = threading.Event(), threading.Event()
        self._response: requests.Response | None = None
        self._body = bytearray()
        self._error: BaseException | None = None

    def result(self, until_begun: float, patience: float) -> tuple[int, str]:
        """Status and text of the answer.

        Parameters
        ----------
        until_begun : float
            Longest wait for its beginning [s].
        patience : float
            Longest wait for the rest [s].
        """
        # A daemon: it must not keep the process from ending.
        threading.Thread(target=self._run, name="ogive-search", daemon=True).start()
        if not (self._begun.wait(until_begun) and self._done.wait(patience)):
            self._stop()
            raise SearchError(
                self._name,
                rule=f"must send its answer within {patience:g} s",
                value=f"{len(self._body):,} bytes so far",
                fix="try again later, or wait longer: with ogive.options.using(timeout=300): ...",
            )
        if self._error is not None:
            raise self._error
        assert self._response is not None
        return self._response.status_code, text_of(self._body, "replace")

    def _run(self) -> None:
        try:
            with self._ask() as self._response:
                self._begun.set()
                for part in self._response.iter_content(_PART):
                    self._body += part
                    limits.ANSWER.check(len(self._body), self._name)
        except BaseException as error:
            self._error = error
        finally:
            self._begun.set()
            self._done.set()

    def _stop(self) -> None:
        """End the thread, as far as that is possible: newer versions of urllib3 can close what is being read."""
        shutdown = getattr(getattr(self._response, "raw", None), "shutdown", None)
        if shutdown is not None:
            shutdown()

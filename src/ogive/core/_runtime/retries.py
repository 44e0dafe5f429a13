"""The retry policy of searches, tokens and reads. GDAL, urllib3 and obstore are told not to retry these.

Requests to the bucket of a store follow it too, once obstore's own retries are over.

A service that says it is busy is asked again, never sooner than it wishes, for `options.patience` seconds. Any other
failure gets `options.attempts` attempts within seconds, because a wrong address or a missing network does not pass.
"""

import logging
import random
import re
import time
from collections.abc import Callable
from contextlib import suppress
from email.utils import mktime_tz, parsedate_tz
from typing import Any, TypeVar
from urllib.parse import urlsplit

from ... import options
from ..._advice import advise, register_stored
from .interrupts import pause

T = TypeVar("T")

log = logging.getLogger("ogive")

BUSY_STATUSES = (429, 502, 503, 504)
"""The HTTP statuses of a busy server. 500 is not among them: servers also send it for a request that can never
succeed."""
BUSY_FIX = register_stored(
    advise("run the same line again later", "wait longer: with {ogive.options.using(patience=3600)}: ...")
)
"""The fix of every error that a busy service causes."""
IS_WAITING = "ogive_is_waiting"
"""Attribute of the log records that announce a wait."""
_MIN_BACKOFF_S, _MAX_BACKOFF_S = 0.01, 30.0
"""Limits of the pause for a busy service that states no wait."""
_OUTAGE_S = 60.0
"""A host that has used up the longest wait gets a hundredth of it for this long, or each block would wait in turn."""
_STATED_WAIT = re.compile(r"(?:try again in|retry after) (\d+(?:\.\d+)?) (second|minute)", re.IGNORECASE)
_reported_until: dict[str, float] = {}
"""The end of the last wait that was logged, by host: many threads wait at once."""
_outage_until: dict[tuple[str, float], float] = {}
"""The end of each outage, by host and longest wait, so that a user who raises that limit gets all of it."""


class BusyError(ConnectionError):
    """A service has refused a request for now; `wait_s` is the wait that it states, or 0."""

    def __init__(self, url: str, status: int, wait_s: float = 0.0) -> None:
        self.host = urlsplit(url).netloc.rpartition("@")[2]
        self.status = status
        self.wait_s = wait_s
        wish = f" and asks for a wait of {wait_s:.0f} s" if wait_s else ""
        super().__init__(f"{self.host or 'the server'} is busy{wish} (HTTP response code: {status})")


def raise_if_busy(url: str, status: int, headers: Any, body: str) -> None:
    """Raise BusyError if a response has the status of a busy service, or is an error that states a wait."""
    if status >= 400 and ((wait_s := parse_wait(headers, body)) or status in BUSY_STATUSES):
        raise BusyError(url, status, wait_s) from None


def parse_wait(headers: Any, body: str) -> float:
    """Return the wait that a response states in `Retry-After` or in its body [s], or 0.

    Examples
    --------
    >>> parse_wait({"Retry-After": "7"}, ""), parse_wait({}, "Rate limit is exceeded. Try again in 23 seconds.")
    (7.0, 23.0)
    """
    stated = headers.get("Retry-After", "").strip()
    if re.fullmatch(r"\d+(\.\d+)?", stated):
        return float(stated)
    with suppress(ValueError, OverflowError):
        if end := parsedate_tz(stated):
            # By the server's clock: ours may be wrong.
            now = parsedate_tz(headers.get("Date", ""))
            return max(0.0, mktime_tz(end) - (mktime_tz(now) if now else time.time()))
    match = _STATED_WAIT.search(body)
    return float(match[1]) * (60 if match[2].lower() == "minute" else 1) if match else 0.0


class Retries:
    """The attempts of one request or read; `what` names it in the log. All its calls share one time to wait."""

    def __init__(self, what: str) -> None:
        self._what = what
        self._options = options.current()
        self._backoff_s = max(_MIN_BACKOFF_S, self._options.backoff)
        self._deadline: float | None = None

    def call(self, request: Callable[[int], T], is_transient: Callable[[Any], bool]) -> T:
        """Call `request` until it succeeds, and raise its last error if it does not.

        Parameters
        ----------
        request : callable
            Takes the number of the attempt, from 1. Those that a busy service refuses are not counted.
        is_transient : callable
            Tells whether another attempt may avoid an exception. It gets no `BusyError`.
        """
        # No tenacity here: each call would leave thread-local data to the garbage collector. Freeing those while Dask's
        # profiler looks at the threads freezes a worker for good, up to Python 3.11.8 (CPython's issue 106883).
        attempt = 1
        while True:
            try:
                return request(attempt)
            except BusyError as error:
                if not self.wait_after(error):
                    raise
            except Exception as error:
                if attempt >= self._options.attempts or not is_transient(error):
                    raise
                pause_s = self._options.backoff * 2 ** (attempt - 1)
                text = "%s: attempt %d of %d failed, next in %.1f s"
                log.warning(text, self._what, attempt, self._options.attempts, pause_s)
                pause(pause_s)
                attempt += 1

    def wait_after(self, error: BusyError) -> bool:
        """Wait until a busy service may be asked again; return False, at once, if it is not to be asked."""
        if self._options.attempts == 1:
            return False
        now = time.monotonic()
        max_wait_s = self._options.patience
        if self._deadline is None:
            is_out = now < _outage_until.get((error.host, max_wait_s), now)
            self._deadline = now + (max_wait_s / 100 if is_out else max_wait_s)
        left_s = self._deadline - now
        if error.wait_s >= left_s:
            _outage_until[error.host, max_wait_s] = now + _OUTAGE_S
            return False
        # Threads that were refused together should not return together.
        backoff_s = self._backoff_s * random.SystemRandom().uniform(0.5, 1)
        pause_s = min(left_s, error.wait_s + backoff_s)
        self._backoff_s = min(_MAX_BACKOFF_S, 2 * self._backoff_s)
        if pause_s >= 1 and now >= _reported_until.get(error.host, now):
            _reported_until[error.host] = now + pause_s
            text = "%s: %s; waiting %.0f s, giving up in %.0f s"
            log.warning(text, self._what, str(error), pause_s, left_s, extra={IS_WAITING: True})
        pause(pause_s)
        return True

"""A range server that holds chosen requests until the test releases them, so that no test depends on a clock."""

import contextlib
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from .servers import Faults, Server, _handler, _RangeHandler, _running

TIMEOUT_S = 30.0
"""A test that waits longer for an event has failed."""


@dataclass(frozen=True)
class Arrival:
    """A request as it arrived; `target` has the query, and `start` is the first byte (None for HEAD)."""

    target: str
    start: int | None


@dataclass
class HeldServer(Server):
    """A running server; `rule` returns "hold", a status or "" for each request."""

    rule: Callable[[Arrival], str] = lambda _: ""
    arrivals: list[Arrival] = field(default_factory=list)
    held: list[Arrival] = field(default_factory=list)
    """The requests that are waiting now."""
    release: threading.Event = field(default_factory=threading.Event)
    changed: threading.Condition = field(default_factory=threading.Condition)

    def hold_once(self, matches: Callable[[Arrival], bool]) -> None:
        """Hold the next request that matches, and no other."""
        self.rule = lambda arrival: "hold" if not self.held and matches(arrival) else ""

    def wait_for_held(self, count: int) -> None:
        """Wait until so many requests are held."""
        with self.changed:
            assert self.changed.wait_for(lambda: len(self.held) >= count, TIMEOUT_S)


class _HoldingHandler(_RangeHandler):
    server_log: HeldServer

    def _drawn(self) -> str:
        server, wanted = self.server_log, self.headers.get("Range")
        arrival = Arrival(self.path, int(wanted.removeprefix("bytes=").partition("-")[0]) if wanted else None)
        with server.changed:
            server.arrivals.append(arrival)
            action = server.rule(arrival)
            if action != "hold":
                return action
            server.held.append(arrival)
            server.changed.notify_all()
        server.release.wait(TIMEOUT_S)
        with server.changed:
            server.held.remove(arrival)
        return ""


@contextlib.contextmanager
def held_server(folder: Path, *, secret: str = "") -> Iterator[HeldServer]:
    """Serve a folder as `range_server` does; requests that are still held are released at the end."""
    server = HeldServer("")
    handler = _handler(_HoldingHandler, server_log=server, root=folder.resolve(), faults=Faults(), secret=secret)
    with _running(handler) as server.url:
        try:
            yield server
        finally:
            server.release.set()

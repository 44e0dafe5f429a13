"""What a command is doing, said on standard error: each step as it begins, and again while it lasts."""

import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from threading import Event, Thread
from typing import Any, TypeVar

T = TypeVar("T")

PAUSE = 5.0
"""Time without a line after which a step is named again [s]."""
_SLOWING = 0.2
"""Or this share of the time that the step has taken, if that is longer: a run of hours does not fill the screen."""


class _Announcer:
    """The current step, how far it is, and the lines about it."""

    def __init__(self) -> None:
        self.start = self.step_start = self.last_line = time.monotonic()
        self.step = self.count = ""
        self.compiling = False
        self.ended = Event()

    def say(self, text: str) -> None:
        self.last_line, self.compiling = time.monotonic(), False
        sys.stderr.write(f"{self.last_line - self.start:4.0f} s  {text}\n")

    def repeat(self) -> None:
        while not self.ended.wait(PAUSE / 10):
            now = time.monotonic()
            if now - self.last_line >= max(PAUSE, _SLOWING * (now - self.step_start)):
                reason = " (compiling, first run only)" if self.compiling else ""
                self.say(f"  still {self.step}{self.count}{reason}")


_announcer: ContextVar[_Announcer | None] = ContextVar("ogive_announcer", default=None)


@contextmanager
def announcing(first: str, show: bool = True) -> Iterator[None]:
    """Show the steps of this context, beginning with `first`; an enclosing one keeps its clock."""
    if not show or _announcer.get() is not None:
        step(first)
        yield
        return
    announcer = _Announcer()
    token = _announcer.set(announcer)
    step(first)
    repeating = Thread(target=announcer.repeat, daemon=True)
    repeating.start()
    try:
        with on_compiling(lambda: setattr(announcer, "compiling", True)):
            yield
    finally:
        announcer.ended.set()
        repeating.join()
        _announcer.reset(token)


def step(doing: str) -> None:
    """Begin a step, such as "matching 12 pairs"; silent outside `announcing`."""
    if (announcer := _announcer.get()) is not None:
        announcer.step, announcer.count, announcer.step_start = doing, "", time.monotonic()
        announcer.say(doing)


def counted(parts: Iterable[T], total: int, done: int = 0) -> Iterator[T]:
    """The parts of the current step, whose lines then say how many are done."""
    announcer = _announcer.get()
    for number, part in enumerate(parts, done + 1):
        yield part
        if announcer is not None:
            announcer.count = f", {number} of {total}"


@contextmanager
def on_compiling(call: Callable[[], object]) -> Iterator[None]:
    """Call this whenever numba begins or ends compiling a function; code that it finds on disk does not count."""
    from numba.core import event

    class Listener(event.Listener):
        def on_start(self, _: Any) -> None:
            call()

        on_end = on_start

    with event.install_listener("numba:compile", Listener()):
        yield

"""Progress as lines of text, at a limited rate.

A long loop anywhere logs its counts through `Progress`. A command also shows its steps on standard error: each one when
it begins, and again while it lasts. The last line gives the time that all have taken. A notebook shows one line,
which it updates.
"""

import logging
import math
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from threading import Event, Thread
from typing import Any, TypeVar

T = TypeVar("T")

log = logging.getLogger("ogive")

IS_PROGRESS = {"is_progress": True}
"""The `extra` of a line of the log that a command shows without `--verbose`, because the user is waiting."""
INTERVAL_S = 5.0
"""Shortest time between two lines about the same work."""
_MIN_FRACTION_OF_STEP = 0.2
"""The interval grows to this fraction of the step's duration, so that a run of hours does not fill the screen."""
_MIN_BLOCKS_FOR_ESTIMATE = 10
"""The fewest finished blocks that tell the remaining time of a cluster, whose workers start and compile unseen."""


class Progress:
    """Reporter that logs a line at most once in `INTERVAL_S`; work that ends sooner logs nothing.

    Parameters
    ----------
    template : str
        The line, with a %-placeholder for each argument of `update`.

    Examples
    --------
    >>> progress = Progress("%d of %d scenes")
    >>> progress.update(1, 100)
    """

    def __init__(self, template: str) -> None:
        self._template = template
        self._last_line_time = time.monotonic()

    def update(self, *values: object) -> None:
        """Report these values if a line is due."""
        if time.monotonic() - self._last_line_time >= self._interval_s():
            self._last_line_time = time.monotonic()
            self._write(self._template, *values)

    def _interval_s(self) -> float:
        return INTERVAL_S

    def _write(self, template: str, *values: object) -> None:
        log.info(template, *values, extra=IS_PROGRESS)


class _StepProgress(Progress):
    """Reporter of a command's current step, on standard error."""

    def __init__(self) -> None:
        from numba.core.event import TimingListener

        super().__init__("  still %s%s%s")
        self.compile_timer = TimingListener()
        self._start_time = self._step_start_time = self._last_line_time
        self._step, self.count = "working", ""
        self.compiling = False
        self._open_length = 0
        self.finished = Event()

    def begin(self, description: str, details: str) -> None:
        self._step, self.count = description, ""
        self._step_start_time = time.monotonic()
        self._last_line_time = time.monotonic()
        self._write("%s", description + details)

    def begin_count(self, count: str) -> None:
        self.count = count

    def read_working_time(self) -> float:
        """Return the time of a clock that stands still while code is compiled [s]."""
        compiling_s: float = self.compile_timer.duration if self.compile_timer.done else 0.0
        return time.monotonic() - compiling_s

    def repeat_until_finished(self) -> None:
        while not self.finished.wait(INTERVAL_S / 10):
            self.update(self._step, self.count, " (compiling, first run only)" if self.compiling else "")

    def print_duration(self) -> None:
        self._last_line_time = time.monotonic()
        self._write("finished in %.1f s", self._last_line_time - self._start_time)

    def _interval_s(self) -> float:
        return max(INTERVAL_S, _MIN_FRACTION_OF_STEP * (time.monotonic() - self._step_start_time))

    def _write(self, template: str, *values: object) -> None:
        self.compiling = False
        line, end = f"{self._last_line_time - self._start_time:4.0f} s  {template % values}", "\n"
        if template is self._template and _can_rewrite_lines():
            line, end = line[: shutil.get_terminal_size((120, 0)).columns - 1], "\r"
        sys.stderr.write(f"{line:{self._open_length}}{end}")
        self._open_length = len(line) if end == "\r" else 0


class _NotebookProgress(_StepProgress):
    """Reporter of the current step in one line of a notebook's output. Standard error would be red there."""

    def __init__(self) -> None:
        from IPython.display import display

        super().__init__()
        self._template = "%s%s%s"
        # Other threads only update the line: a new output of theirs could land in another cell.
        self._line = display({"text/plain": "0 s  working"}, raw=True, display_id=True)  # type: ignore[no-untyped-call]

    def begin(self, description: str, details: str) -> None:
        super().begin(description + details, "")

    def begin_count(self, count: str) -> None:
        self.count = count
        self._write("%s%s", self._step, count)

    def _interval_s(self) -> float:
        return INTERVAL_S / 5

    def print_duration(self) -> None:
        self._line.update({"text/plain": f"finished in {time.monotonic() - self._start_time:.1f} s"}, raw=True)

    def _write(self, template: str, *values: object) -> None:
        self.compiling = False
        line = f"{self._last_line_time - self._start_time:.0f} s  {template % values}"
        self._line.update({"text/plain": line}, raw=True)


def is_notebook() -> bool:
    """Test whether the output goes to a cell of a notebook."""
    return type(sys.stderr).__module__.startswith("ipykernel")


def print_remark(text: str) -> None:
    """Print a line that is no result: on standard error, except in a notebook, where that looks like a failure."""
    (sys.stdout if is_notebook() else sys.stderr).write(f"{text}\n")


def _can_rewrite_lines() -> bool:
    """Test for a terminal, where the next line can replace one that says "still"."""
    return bool(getattr(sys.stderr, "isatty", bool)())


_step_progress: ContextVar[_StepProgress | None] = ContextVar("ogive_step_progress", default=None)


@contextmanager
def show_steps(first_step: str, show: bool = True) -> Iterator[None]:
    """Show the steps of this context, from `first_step` on, then its duration. Nested ones use the outermost clock."""
    if not show or _step_progress.get() is not None:
        begin_step(first_step)
        yield
        return
    progress = _NotebookProgress() if is_notebook() else _StepProgress()
    token = _step_progress.set(progress)
    begin_step(first_step)
    repeater = Thread(target=progress.repeat_until_finished, daemon=True)
    repeater.start()
    try:
        with on_compiling(lambda: setattr(progress, "compiling", True)), _listen_to_compiler(progress.compile_timer):
            yield
    finally:
        progress.finished.set()
        repeater.join()
        _step_progress.reset(token)
    progress.print_duration()


def shows_steps() -> bool:
    """Test whether this is within `show_steps`."""
    return _step_progress.get() is not None


def begin_step(description: str, details: str = "") -> None:
    """Begin a step, such as "matching 12 pairs"; only its first line goes on with the details.

    Nothing is shown outside `show_steps`, or without a description.
    """
    if description and (progress := _step_progress.get()) is not None:
        progress.begin(description, details)


def count_blocks(total: int, done: int, threads: int | None = None) -> Callable[[], None] | None:
    """Return a function to call after each block, which adds their count and the time left to the current step's lines.

    Local `threads` begin their blocks together, so the time is estimated by rounds of one block for each, from the end
    of the first round on, and without the time spent compiling. Returns None outside `show_steps`.
    """
    if (progress := _step_progress.get()) is None:
        return None
    progress.begin_count(f", {done} of {total} blocks")
    start_time = progress.read_working_time()
    numbers = iter(range(done + 1, total + 1))
    min_blocks = threads or _MIN_BLOCKS_FOR_ESTIMATE

    def count_rounds(number: int) -> int:
        return max(math.ceil((number - done) / (threads or 1)), 1)

    def advance() -> None:
        number = next(numbers, total)
        round_minutes = (progress.read_working_time() - start_time) / 60 / count_rounds(number)
        minutes = round_minutes * (count_rounds(total) - count_rounds(number))
        count = f", {number} of {total} blocks"
        if minutes >= 1 and number - done >= min_blocks:
            count += f", about {minutes:.0f} min left"
        progress.count = count

    return advance


def count_parts(parts: Iterable[T], total: int, done: int = 0) -> Iterator[T]:
    """Yield the parts of the current step, and add the number of finished parts to its lines."""
    progress = _step_progress.get()
    if progress is not None:
        progress.begin_count(f", {done} of {total}")
    for number, part in enumerate(parts, done + 1):
        yield part
        if progress is not None:
            progress.count = f", {number} of {total}"


@contextmanager
def on_compiling(callback: Callable[[], object]) -> Iterator[None]:
    """Run `callback` before and after a function is compiled, here or by another process for this one."""
    from numba.core import event

    class Listener(event.Listener):
        def on_start(self, _: Any) -> None:
            callback()

        on_end = on_start

    with _listen_to_compiler(Listener()):
        yield


@contextmanager
def _listen_to_compiler(listener: Any) -> Iterator[None]:
    from numba.core import event

    with event.install_listener("numba:compile", listener), event.install_listener("ogive:cache miss", listener):
        yield

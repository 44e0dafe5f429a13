"""Progress of long work.

A long loop anywhere logs its counts through `Progress`. A command also shows its steps on standard error: a line when
each begins, and at the end the time that all have taken. In a terminal, a bar below shows how far the step is; in a
log, further lines do. A notebook shows one line, which it updates.
"""

import logging
import math
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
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
"""The interval grows to this fraction of the step's duration, so that a run of hours does not fill its log."""
_MIN_PARTS_FOR_ESTIMATE = 10
"""The fewest finished parts that tell the remaining time. The workers of a cluster start and compile unseen."""
_INTERRUPTED = "Interrupted. Finished blocks are kept: run the cell again to go on."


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
        if time.monotonic() - self._last_line_time >= INTERVAL_S:
            self._last_line_time = time.monotonic()
            log.info(self._template, *values, extra=IS_PROGRESS)


class _StepProgress:
    """The current step of a command. rich counts its parts, estimates the time left, and draws it in a terminal."""

    def __init__(self) -> None:
        import rich.progress
        from numba.core.event import TimingListener
        from rich.console import Console

        self.compile_timer = TimingListener()
        self.compiling = False
        self._console = Console(stderr=True, force_jupyter=False, soft_wrap=True, markup=False, highlight=False)
        # Blocks take long and differ, so the speed is that of the whole step.
        self._counts = rich.progress.Progress(get_time=self._read_working_time, speed_estimate_period=math.inf)
        self._counts.add_task("", total=None)
        self._task = self._uncounted = self._counts.tasks[0]
        self._step = "working"
        self._start_time = self._step_start_time = self._last_line_time = time.monotonic()

    def begin(self, description: str, details: str) -> None:
        self._step, self._task, self._step_start_time = description, self._uncounted, time.monotonic()
        self._write(description + details)

    def count(self, total: int, done: int, unit: str = "", first_round: int | None = None) -> Callable[[], None]:
        """Return a function to call after each part of the step. The time left shows after the first round."""
        first_estimate = done + (first_round or _MIN_PARTS_FOR_ESTIMATE)
        self._counts.add_task("", total=total, completed=done, unit=unit, first_estimate=first_estimate)
        task = self._counts.tasks[-1]

        def advance(parts: int = 1) -> None:
            self._counts.advance(task.id, parts)
            self._task, self.compiling = task, False

        advance(0)  # the speed counts from now
        return advance

    @contextmanager
    def show(self) -> Iterator[None]:
        """Keep showing how far the step is."""
        from rich.console import Console
        from rich.live import Live

        if self._console.is_interactive:
            to_terminal = Console().is_terminal  # results that are sent to a file must arrive there
            with Live(self, console=self._console, transient=True, redirect_stdout=to_terminal):
                yield
            return
        # A display of rich writes nothing to a log until it ends, and in a notebook it needs ipywidgets.
        has_ended = Event()
        repeater = Thread(target=self._repeat, args=(has_ended,), daemon=True)
        repeater.start()
        try:
            yield
        finally:
            has_ended.set()
            repeater.join()

    def describe(self) -> str:
        text, task = self._step, self._task
        if task.total is not None:
            text += f", {task.completed} of {task.total}{task.fields['unit']}"
            if (minutes := (task.time_remaining or 0) / 60) >= 1 and task.completed >= task.fields["first_estimate"]:
                text += f", about {minutes:.0f} min left"
        return f"{text} (compiling, first run only)" if self.compiling else text

    def print_duration(self) -> None:
        self._write(f"finished in {self._read_duration():.1f} s")

    def __rich__(self) -> Any:
        from rich.columns import Columns
        from rich.progress_bar import ProgressBar

        bar = ProgressBar(self._task.total, self._task.completed, width=10)
        return Columns([f"{self._read_duration():4.0f} s", bar, self.describe()], padding=(0, 2))

    def _repeat(self, has_ended: Event) -> None:
        while not has_ended.wait(INTERVAL_S / 10):
            interval_s = max(INTERVAL_S, _MIN_FRACTION_OF_STEP * (time.monotonic() - self._step_start_time))
            if time.monotonic() - self._last_line_time >= interval_s:
                self._write(f"  still {self.describe()}")

    def _write(self, text: str) -> None:
        self._last_line_time, self.compiling = time.monotonic(), False
        self._console.out(f"{self._read_duration():4.0f} s  {text}")

    def _read_duration(self) -> float:
        return time.monotonic() - self._start_time

    def _read_working_time(self) -> float:
        """Return the time of a clock that stands still while code is compiled [s]."""
        compiling_s: float = self.compile_timer.duration if self.compile_timer.done else 0.0
        return time.monotonic() - compiling_s


class _NotebookProgress(_StepProgress):
    """The current step in one line of a notebook's output. Standard error would be red there."""

    def __init__(self) -> None:
        from IPython.display import display

        super().__init__()
        self._console.is_interactive = False  # a kernel passes for a terminal, to get colours
        # Other threads only update the line: a new output of theirs could land in another cell.
        self._line = display({"text/plain": "0 s  working"}, raw=True, display_id=True)  # type: ignore[no-untyped-call]

    def begin(self, description: str, details: str) -> None:
        super().begin(description + details, "")

    def print_duration(self) -> None:
        self._line.update({"text/plain": f"finished in {self._read_duration():.1f} s"}, raw=True)

    def _repeat(self, has_ended: Event) -> None:
        while not has_ended.wait(INTERVAL_S / 5):
            self._write(self.describe())

    def _write(self, text: str) -> None:
        self._line.update({"text/plain": f"{self._read_duration():.0f} s  {text}"}, raw=True)


def is_notebook() -> bool:
    """Test whether the output goes to a cell of a notebook."""
    return type(sys.stderr).__module__.startswith("ipykernel")


def print_remark(text: str) -> None:
    """Print a line that is no result: on standard error, except in a notebook, where that looks like a failure."""
    (sys.stdout if is_notebook() else sys.stderr).write(f"{text}\n")


_step_progress: ContextVar[_StepProgress | None] = ContextVar("ogive_step_progress", default=None)


_open_steps: list[object] = []
"""One entry for each `show_steps` that is open in any thread, and one for the line of `show_compiling`."""


@contextmanager
def show_steps(first_step: str, show: bool = True) -> Iterator[None]:
    """Show the steps of this context, from `first_step` on, then its duration. Nested ones use the outermost clock."""
    _open_steps.append(first_step)
    try:
        if show and _step_progress.get() is None:
            with _show_outermost_steps(first_step):
                yield
        else:
            begin_step(first_step)
            yield
    finally:
        _open_steps.pop()


@contextmanager
def explain_interrupt() -> Iterator[None]:
    """Let IPython show one line for an interrupt of work that can be resumed, in place of a traceback."""
    try:
        yield
    except KeyboardInterrupt as interrupt:
        vars(interrupt)["_render_traceback_"] = lambda: [_INTERRUPTED]
        raise


def show_compiling() -> None:
    """In a running cell that shows no steps, show a clock from now until the cell ends."""
    if _open_steps or not is_notebook():
        return
    from IPython.core.getipython import get_ipython

    shell: Any = get_ipython()
    if shell.displayhook.exec_result is None:  # a widget is at work
        return
    _open_steps.append(shell)
    progress = _NotebookProgress()
    progress.begin("compiling and working; only the first run compiles", "")
    clock = ExitStack()
    clock.enter_context(progress.show())

    def end(_: object) -> None:
        shell.events.unregister("post_run_cell", end)
        _open_steps.pop()
        clock.close()
        progress.print_duration()

    shell.events.register("post_run_cell", end)


@contextmanager
def _show_outermost_steps(first_step: str) -> Iterator[None]:
    progress = _NotebookProgress() if is_notebook() else _StepProgress()
    token = _step_progress.set(progress)
    begin_step(first_step)
    try:
        with (
            progress.show(),
            on_compiling(lambda: setattr(progress, "compiling", True)),
            _listen_to_compiler(progress.compile_timer),
        ):
            yield
    finally:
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

    Local `threads` begin their blocks together, so the time shows from the end of the first round on. It lacks the time
    spent compiling. Returns None outside `show_steps`.
    """
    progress = _step_progress.get()
    unit = " block" if total == 1 else " blocks"
    return None if progress is None else progress.count(total, done, unit, threads)


def count_parts(parts: Iterable[T], total: int, done: int = 0) -> Iterator[T]:
    """Yield the parts of the current step, and add the number of finished parts to its lines."""
    progress = _step_progress.get()
    if progress is None:
        yield from parts
        return
    advance = progress.count(total, done)
    for part in parts:
        yield part
        advance()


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

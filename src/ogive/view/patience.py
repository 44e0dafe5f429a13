"""Notebook cells that say that they are at work: `%load_ext ogive.view.patience`."""

import time
from threading import Event, Thread
from typing import Any

FIRST, STEP = 5.0, 1.0
"""The time after which a running cell first says that it is at work, and the interval of its updates [s]."""
HINT = "With `progress=True`, ogive names each step."


class CellTimer:
    """A line below the running cell with the seconds that it has taken; gone when the cell ends."""

    def __init__(self) -> None:
        self._ended = Event()
        self._counting: Thread | None = None
        self.said = Event()

    def begin(self, *_: Any) -> None:
        """Count for a cell that starts now."""
        self.end()
        self._ended = Event()
        self._counting = Thread(target=self._count, args=(self._ended,), daemon=True)
        self._counting.start()

    def end(self, *_: Any) -> None:
        """Mark the end of a cell, and wait until its status line has ended, too."""
        self._ended.set()
        if self._counting is not None:
            self._counting.join()

    def _count(self, ended: Event) -> None:
        from IPython.display import display

        start = time.monotonic()
        line = None
        wait = FIRST
        while not ended.wait(wait):
            text = {"text/plain": f"Still at work, {time.monotonic() - start:.0f} s. {HINT}"}
            if line is None:
                line = display(text, raw=True, display_id=True)  # type: ignore[no-untyped-call]
            else:
                line.update(text, raw=True)
            self.said.set()
            wait = STEP
        if line is not None:
            line.update({"text/plain": ""}, raw=True)


def load_ipython_extension(shell: Any) -> None:
    """Begin with the cell that loads this."""
    timer = shell.user_ns["_cell_timer"] = CellTimer()
    shell.events.register("pre_run_cell", timer.begin)
    shell.events.register("post_run_cell", timer.end)
    timer.begin()

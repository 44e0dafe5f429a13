"""A loop logs its counts at a limited rate, and a command shows its steps."""

import io
import logging
import sys
import time
from types import SimpleNamespace

import pytest
from numba.core import event

from ogive.core._runtime import progress


def test_a_line_is_logged_once_in_an_interval(monkeypatch, caplog) -> None:
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(progress, "time", SimpleNamespace(monotonic=lambda: clock.now))
    reporter = progress.Progress("%d of %d scenes")
    with caplog.at_level(logging.INFO, "ogive"):
        for second in range(13):
            clock.now = second
            reporter.update(second, 12)
    assert caplog.messages == ["5 of 12 scenes", "10 of 12 scenes"]


@pytest.mark.parametrize(
    ("threads", "ends", "left"),
    [
        (2, [2, 2, 4, 4], [None, 24, 31, 22]),
        (4, [2, 2, 2, 2, 4], [None, None, None, 11, 17]),
        (None, range(1, 11), [None] * 9 + [16]),
    ],
)
def test_minutes_come_after_one_round_and_lack_the_compiling(monkeypatch, threads, ends, left) -> None:
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(progress, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(event, "timer", lambda: clock.now)
    with progress.show_steps("matching"):
        advance = progress.count_blocks(26, 0, threads)
        with event.trigger_event("numba:compile"), event.trigger_event("numba:compile"):
            clock.now = 180.0
        for number, (end, minutes) in enumerate(zip(ends, left, strict=True), 1):
            clock.now = 180.0 + 60 * end
            advance()
            estimate = f", about {minutes} min left" if minutes else ""
            assert progress._step_progress.get().describe() == f"matching, {number} of 26 blocks{estimate}"


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_in_a_terminal_a_long_step_takes_one_line_and_results_stay_in_their_file(monkeypatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("FORCE_COLOR", raising=False)
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    monkeypatch.setattr(sys, "stdout", file := io.StringIO())
    with progress.show_steps("[b]matching"):
        progress.count_blocks(7, 2)()
        sys.stdout.write("the answer\n")
        deadline = time.monotonic() + 60
        while terminal.getvalue().count("[b]matching, 3 of 7 blocks") < 2:
            assert time.monotonic() < deadline
            time.sleep(0.01)
        assert terminal.getvalue().count("\n") == 1
    assert file.getvalue() == "the answer\n"


def test_a_count_within_a_count_leaves_it_alone() -> None:
    with progress.show_steps("units"):
        for _ in progress.count_parts("ab", 2):
            assert list(progress.count_parts("xyz", 3)) == list("xyz")
        assert progress._step_progress.get().describe() == "units, 2 of 2"

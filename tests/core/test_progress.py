"""A loop logs its counts at a limited rate."""

import logging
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
        (2, [2, 2, 4, 4], [None, 24, 22, 22]),
        (4, [2, 2, 2, 2, 4], [None, None, None, 12, 10]),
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
            assert progress._step_progress.get().count == f", {number} of 26 blocks{estimate}"

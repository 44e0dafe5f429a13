"""A loop logs its counts at a limited rate."""

import logging
from types import SimpleNamespace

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

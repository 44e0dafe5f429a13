"""Input beyond a limit ends in a short error, and the manual lists all limits."""

from pathlib import Path

import pytest

from ogive import limits
from support import LONG, programs
from support.past_limits import PAST

NAMES = [name for name, limit in vars(limits).items() if isinstance(limit, limits.Limit)]
PROGRAM = "import sys; from support.past_limits import refusal; print(refusal(*sys.argv[1:]))"


def test_the_table_lists_every_limit() -> None:
    """`python -m ogive.limits` prints it."""
    assert len(limits.table().splitlines()) == 2 + len(NAMES)
    assert {getattr(limits, name) for name in NAMES} == set(limits.LIMITS)


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES if LONG else ["ITEM_FILE", "YAML_DEPTH", "TABLE_LINE"])
def test_more_is_refused_soon_and_in_little_memory(name: str, tmp_path: Path) -> None:
    assert set(PAST) == set(NAMES)
    message = programs.run(PROGRAM, name, tmp_path)
    maximum = 100 if name == "FOLDER" else getattr(limits, name).most
    assert f"{maximum:,} " in message + " "
    assert len(message) < 1000

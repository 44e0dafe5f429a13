"""Some rows of the chaos suite, short; `OGIVE_LONG=1`: all with full counts, as `python -m ogive.testing.chaos`."""

import pytest

from support import LONG, chaos

SHORT = ["drivers", "objects", "disk", "again", "reads", "tilings"]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::ResourceWarning")
@pytest.mark.parametrize("name", [name for name, _ in chaos.ROWS] if LONG else SHORT)
def test_row_is_met(name: str) -> None:
    row = chaos.row_of(name, short=not LONG)
    assert row.met, chaos.table([row])
    assert sum(row.outcomes.values()) >= row.trials

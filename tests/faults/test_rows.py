"""Rows of the chaos suite with few trials. `make chaos` has the full counts."""

import pytest

from support import LONG, chaos

SHORT = ["drivers", "objects", "disk", "again", "reads", "tilings"]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::ResourceWarning")
@pytest.mark.parametrize("name", [name for name, _ in chaos.ROWS] if LONG else SHORT)
def test_row_is_met(name: str) -> None:
    row = chaos.row_of(name, short=True)
    assert row.met, chaos.table([row])
    assert sum(row.outcomes.values()) >= row.trials

"""Rows of the chaos suite with few trials. `make chaos` has all rows, and the full counts."""

import pytest

from support import chaos, long

ROWS = ["objects", "disk", "again", *long("drivers", "workers", "read-only", "clock", "writers", "replaced")]
ROWS += long("nodes", "update", "reads", "documents", "tilings")


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::ResourceWarning")
@pytest.mark.parametrize("name", ROWS)
def test_row_is_met(name: str) -> None:
    row = chaos.row_of(name, short=True)
    assert row.met, chaos.table([row])
    assert sum(row.outcomes.values()) >= row.trials

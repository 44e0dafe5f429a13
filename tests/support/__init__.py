"""What tests share: worlds, servers on 127.0.0.1, a hub, a browser, and the chaos suite."""

import os
from pathlib import Path
from typing import TypeVar

ROOT = Path(__file__).parents[2]
"""The top of the source tree."""
GOLDEN = ROOT / "tests" / "golden"
"""What earlier releases have written."""
DATA = Path(os.environ.get("OGIVE_DATA", ROOT.parent / "shared" / "data")).resolve()
"""The folder of real data. Tests take it from the fixture `data`, which skips them if it is missing."""
LONG = bool(os.environ.get("OGIVE_LONG"))
"""Tests that try some of many cases try all of them."""
Case = TypeVar("Case")


def long(*cases: Case) -> tuple[Case, ...]:
    """Further cases of a test, which only `make long` tries: `[usual, *long(rarer, rarest)]`."""
    return cases if LONG else ()

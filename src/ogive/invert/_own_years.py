"""Keep a series to a run's own years, if its pairs have borrowed images of others."""

from typing import Any

import xarray as xr

from ..core._velocity.period import read_period
from ._pairs import read_pair_fields


def choose_span(velocity: xr.Dataset, start: Any, end: Any) -> tuple[Any, Any]:
    """Return `start` and `end`. Where one is not given and images are borrowed, the period of the pairs stands in."""
    _, t1, t2 = read_pair_fields(velocity)
    first, last = read_period(velocity)
    if start is None and first > t1.min():
        start = first
    if end is None and last < t2.max():
        end = last
    return start, end

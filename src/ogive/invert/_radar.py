"""Errors of a series whose pairs are noisier along one axis: radar two to four times along the flight, or misregistered
optical images.

The fit gives both components one weight, so its variance is the mean of the two. Here it is divided between them as the
pairs in each window divide theirs.
"""

from typing import Any

import numpy as np
import scipy.sparse
from numpy.typing import NDArray

from ._observations import Observations, Screening
from ._series import speed

RADARS = ("S1A_S1B", "N1")
"""Satellite groups: Sentinel-1, NISAR."""
_LEAST_INSIDE = 0.25
"""A pair of which less lies in a window says little about it."""
_SMOOTHING = 0.25
"""Share of the variance that the quiet component keeps: smoothing loses signal in any direction."""
_AT_ONCE = 2**16
"""Values in the arrays of one step, which then stay in the processor's cache."""


def by_component(
    answers: dict[str, NDArray[Any]], o: Observations, edges: NDArray[np.float64], screening: Screening | None
) -> dict[str, NDArray[Any]]:
    """The answers with an error for each component; unchanged in windows whose pairs state the same for both."""
    enters = ~np.isin(o.groups, screening.exclude if screening else ())[o.group]
    if not len(edges) or np.array_equal(o.ex, o.ey, equal_nan=True):
        return answers
    weights, lean = _weights(o, edges, enters), np.zeros(answers["vx_error"].shape)
    step = max(8, _AT_ONCE // enters.size)
    for first in range(0, o.vx.shape[1], step):
        part = np.s_[:, first : first + step]
        errors = (np.broadcast_to(error, o.vx.shape)[part] for error in (o.ex, o.ey))
        x, y = (np.where(error > 0, error, np.nan).astype(np.float64) ** 2 for error in errors)
        valid = np.isfinite(o.vx[part] + o.vy[part] + x + y)
        with np.errstate(invalid="ignore"):
            uneven = weights @ np.where(valid, (x - y) / (x + y) ** 2, 0.0)
            lean[part] = np.nan_to_num(uneven / (weights @ np.where(valid, 1 / (x + y), 0.0)))
    for name, excess in (("vx_error", lean), ("vy_error", -lean)):
        answers[name] *= np.sqrt(1 + np.maximum(excess, (1 - _SMOOTHING) * excess))
    answers["v_error"] = speed(*(answers[name] for name in ("vx", "vy", "vx_error", "vy_error")))[1]
    return answers


def _weights(o: Observations, edges: NDArray[np.float64], enters: NDArray[np.bool_]) -> Any:
    """How much each pair says about each window; sparse, which adds in one order whatever the number of pixels."""
    days, step = o.t2 - o.t1, max(32, _AT_ONCE // enters.size)
    values, columns, counts = [], [], [np.zeros(1, np.int64)]
    for first in range(0, len(edges), step):
        start, end = edges[first : first + step].T[..., None]
        # Windows shorter than a month are smoothed from the pairs of the month around them.
        margin = np.maximum(30.0 - (end - start), 0.0) / 2
        start, end = start - margin, end + margin
        short = _LEAST_INSIDE * days <= (end - start).max() + 1.0
        near = np.flatnonzero(enters & short & (o.t2 > start.min()) & (o.t1 < end.max()))
        inside = (np.minimum(o.t2[near], end) - np.maximum(o.t1[near], start)) / days[near]
        used = inside >= _LEAST_INSIDE
        pairs = near[used.nonzero()[1]]
        values.append((inside[used] / days[pairs]) ** 2)
        columns.append(pairs)
        counts.append(used.sum(axis=1))
    parts = np.concatenate(values), np.concatenate(columns), np.concatenate(counts).cumsum()
    return scipy.sparse.csr_array(parts, shape=(len(edges), enters.size))

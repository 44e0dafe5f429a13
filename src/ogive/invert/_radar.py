"""Errors of a series whose pairs are noisier along one axis: radar two to four times along the flight, or misregistered
optical images.

The fit gives both components one weight, so its variance is the mean of the two. Here it is divided between them as the
pairs in each window divide theirs.
"""

from typing import Any

import numpy as np
import scipy.sparse
from numpy.typing import NDArray

from ..core._velocity.speed import speed
from ._observations import Observations, Screening

RADARS = ("S1A_S1B", "N1")
"""Satellite groups: Sentinel-1, NISAR."""
_MIN_OVERLAP_FRACTION = 0.25
"""A pair counts for a window if at least this fraction of its baseline is inside."""
_MIN_VARIANCE_FRACTION = 0.25
"""Fraction of the variance that the less noisy component retains: smoothing loses signal in any direction."""
_BATCH_VALUES = 2**16
"""Size of the arrays of one batch, which then fit into the processor's cache."""


def split_errors(
    outputs: dict[str, NDArray[Any]],
    observations: Observations,
    edges: NDArray[np.float64],
    screening: Screening | None,
) -> dict[str, NDArray[Any]]:
    """Give each component its own error, in place. Windows whose pairs have equal errors in x and y do not change."""
    enters = ~np.isin(observations.groups, screening.exclude if screening else ())[observations.group]
    if not len(edges) or np.array_equal(observations.ex, observations.ey, equal_nan=True):
        return outputs
    weights, imbalance = _window_weights(observations, edges, enters), np.zeros(outputs["vx_error"].shape)
    batch_size = max(8, _BATCH_VALUES // enters.size)
    for first in range(0, observations.vx.shape[1], batch_size):
        part = np.s_[:, first : first + batch_size]
        errors = (np.broadcast_to(error, observations.vx.shape)[part] for error in (observations.ex, observations.ey))
        x, y = (np.where(error > 0, error, np.nan).astype(np.float64) ** 2 for error in errors)
        valid = np.isfinite(observations.vx[part] + observations.vy[part] + x + y)
        with np.errstate(invalid="ignore"):
            uneven = weights @ np.where(valid, (x - y) / (x + y) ** 2, 0.0)
            imbalance[part] = np.nan_to_num(uneven / (weights @ np.where(valid, 1 / (x + y), 0.0)))
    for name, excess in (("vx_error", imbalance), ("vy_error", -imbalance)):
        outputs[name] *= np.sqrt(1 + np.maximum(excess, (1 - _MIN_VARIANCE_FRACTION) * excess))
    outputs["v_error"] = speed(*(outputs[name] for name in ("vx", "vy", "vx_error", "vy_error")))[1]
    return outputs


def _window_weights(observations: Observations, edges: NDArray[np.float64], enters: NDArray[np.bool_]) -> Any:
    """Return the weight of each pair in each window; sparse, so that sums have one order for any number of pixels."""
    days, batch_size = observations.t2 - observations.t1, max(32, _BATCH_VALUES // enters.size)
    values, columns, counts = [], [], [np.zeros(1, np.int64)]
    for first in range(0, len(edges), batch_size):
        start, end = edges[first : first + batch_size].T[..., None]
        # Windows shorter than a month are smoothed from the pairs of the month around them.
        margin = np.maximum(30.0 - (end - start), 0.0) / 2
        start, end = start - margin, end + margin
        short = _MIN_OVERLAP_FRACTION * days <= (end - start).max() + 1.0
        near = np.flatnonzero(enters & short & (observations.t2 > start.min()) & (observations.t1 < end.max()))
        overlap = (np.minimum(observations.t2[near], end) - np.maximum(observations.t1[near], start)) / days[near]
        used = overlap >= _MIN_OVERLAP_FRACTION
        pairs = near[used.nonzero()[1]]
        values.append((overlap[used] / days[pairs]) ** 2)
        columns.append(pairs)
        counts.append(used.sum(axis=1))
    parts = np.concatenate(values), np.concatenate(columns), np.concatenate(counts).cumsum()
    return scipy.sparse.csr_array(parts, shape=(len(edges), enters.size))

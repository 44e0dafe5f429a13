"""Does a vector fit its neighbours? Compiled tests of displacement fields, each in one pass.

A batch of points with vectors is tested at once: their neighbours are gathered into one row for each of the 24 places,
and every further step, sorting included, treats all points alike, so that the processor does many in one instruction.

A test looks at the 5 x 5 points around a point, taken at a stride: neighbours whose chips overlap see the same cloud
edge and are wrong together, so they are no independent witnesses. What is beyond the field, or NaN, is no witness
either. Each verdict depends on those 25 points alone, so any tiling whose halo is twice the stride gives the same.

Fields are `(..., y, x)` float32 or float64 with NaN where there is no vector; thresholds are in their unit.
"""

from typing import Any

import numpy as np
from numpy.typing import ArrayLike, NDArray

from ..core._jit.cache import njit
from ..core._jit.simd import LEAN, WIDTH, larger, load, smaller, store

PASSED, REJECTED, ALONE = 0, 1, 2
"""Verdicts: fits, or nothing to test; does not fit; passed because there are too few neighbours to ask."""
AGREEMENT, NORMALISED, MAD, VECTOR = range(4)
"""The codes of the four neighbour tests."""
MIN_NEIGHBOURS = 5
"""The fewest neighbours for a test; a median of fewer is decided by one vote."""
_BATCH = 128
"""The points that are tested at once. Their neighbours fit into the processor's nearest caches."""
JIT: dict[str, Any] = {"error_model": "numpy", "boundscheck": False, "nogil": True, "cache": True}

Field = NDArray[np.floating[Any]]
Verdict = NDArray[np.uint8]


def agreement(
    dy: Field, dx: Field, stride: ArrayLike, tolerance: float, *, share: float = 0.32, few: int = MIN_NEIGHBOURS
) -> Verdict:
    """Test the normalised displacement coherence: enough of the points around lie within a tolerance, in y *and* in x.

    Parameters
    ----------
    dy, dx : (..., y, x) float
        Displacements, NaN where there are none.
    stride : int or (..., y, x) int
        Spacing of the neighbours [points].
    tolerance : float
        Largest difference of a component [unit of the field].
    share : float
        Least share of the vectors in the window, the point itself included: 8 of 25.
    few : int
        With fewer neighbours a point passes as ALONE.

    Returns
    -------
    (..., y, x) uint8
        PASSED, REJECTED or ALONE.

    Examples
    --------
    >>> d = np.zeros((5, 5)); d[2, 2] = 3.0
    >>> agreement(d, d, 1, tolerance=1.6)[2].tolist()
    [0, 0, 1, 0, 0]
    """
    return _verdicts(dy, dx, stride, 2, AGREEMENT, tolerance, share, few)


def find_median_outliers(
    dy: Field, dx: Field, stride: ArrayLike, threshold: float, noise: float, *, half: int = 2, few: int = MIN_NEIGHBOURS
) -> Verdict:
    """Reject vectors where |d - median| > threshold * (MAD + noise) in either component, the centre excluded.

    Westerweel & Scarano (2005), doi:10.1007/s00348-005-0016-6. `half` is 2 for 5 x 5 points.
    """
    return _verdicts(dy, dx, stride, half, NORMALISED, threshold, noise, few)


def mad(
    dy: Field, dx: Field, stride: ArrayLike, threshold: float, noise: float, *, half: int = 2, few: int = MIN_NEIGHBOURS
) -> Verdict:
    """Reject vectors where |d - median| > max(threshold * MAD, noise) in either component.

    The MAD is unscaled, and the centre is excluded.
    """
    return _verdicts(dy, dx, stride, half, MAD, threshold, noise, few)


def vector_median(
    dy: Field, dx: Field, stride: ArrayLike, threshold: float, noise: float, *, half: int = 2, few: int = MIN_NEIGHBOURS
) -> Verdict:
    """Reject vectors whose distance to the vector median exceeds threshold * (the neighbours' median distance) + noise.

    The vector median is the neighbour with the least sum of distances to the others (Astola, Haavisto & Neuvo, 1990,
    doi:10.1109/5.54807). It asks both components at once, so it knows no axes.
    """
    return _verdicts(dy, dx, stride, half, VECTOR, threshold, noise, few)


def medians(d: Field, other: Field, *, least: int = MIN_NEIGHBOURS, half: int = 1, own: bool = False) -> Field:
    """Return the median of `d` over the points around that have both `d` and `other`; NaN with fewer than `least`.

    `half` is 1 for the eight points around; with `own` the point itself counts, too.

    Examples
    --------
    >>> d = np.arange(9.0).reshape(3, 3); d[1, 1] = np.nan
    >>> medians(d, d)[1].tolist()
    [nan, 4.0, nan]
    """
    missing = ~(np.isfinite(d) & np.isfinite(other))
    field = np.ascontiguousarray(np.where(missing, np.inf, d)).reshape(-1, *d.shape[-2:])
    out = np.empty_like(field)
    for m in range(len(out)):
        _smooth(field[m], half, own, least, out[m])
    return out.reshape(d.shape)


def _verdicts(
    dy: Field, dx: Field, stride: ArrayLike, half: int, test: int, first: float, second: float, few: int
) -> Verdict:
    number = np.result_type(dy, dx, np.float32).type
    shape = (-1, *dy.shape[-2:])
    missing = ~(np.isfinite(dy) & np.isfinite(dx))
    points = np.flatnonzero(~missing)
    verdicts = np.full(dy.shape, PASSED, np.uint8)
    if not points.size:
        return verdicts
    dy_field, dx_field = (np.ascontiguousarray(np.where(missing, np.inf, d), number).reshape(shape) for d in (dy, dx))
    # The last batch is filled up with the first points.
    batches = np.resize(points, (-(-points.size // _BATCH), _BATCH))
    steps = np.broadcast_to(stride, dy.shape).flat[batches].astype(np.int64)
    out = np.empty(batches.shape, np.uint8)
    around = (2 * half + 1) ** 2 - 1
    limits = number(first), number(second)
    room = np.empty((3, around, _BATCH), number), np.empty((2, _BATCH), np.int64), np.empty((7, _BATCH), number)
    tests = (
        limits if test == AGREEMENT else None,
        (test == NORMALISED, *limits) if test in (NORMALISED, MAD) else None,
        limits if test == VECTOR else None,
    )
    _judge((dy_field, dx_field), (batches, steps), half, few, room, out, *tests)
    verdicts.flat[points] = out.ravel()[: points.size]
    return verdicts


@njit(**LEAN)
def _gather_points(fields: Any, points: Any, stride: Any, half: Any, near: Any, own: Any) -> Any:
    """Gather the values of points in fields (n, y, x) into `own`, and their neighbours into near[neighbour, point]."""
    _, height, width = fields.shape
    for p in range(points.size):
        m = points[p] // (height * width)
        y = points[p] // width - m * height
        x = points[p] % width
        own[p] = fields[m, y, x]
        k = 0
        for j in range(-half, half + 1):
            v = y + j * stride[p]
            for i in range(-half, half + 1):
                if i != 0 or j != 0:
                    u = x + i * stride[p]
                    near[k, p] = fields[m, v, u] if 0 <= v < height and 0 <= u < width else np.inf
                    k += 1


@njit(**LEAN)
def _gather_row(field: Any, y: Any, half: Any, near: Any) -> Any:
    """Gather the neighbours of a row of points into near[neighbour, point]; infinite where there is none."""
    height, width = field.shape
    k = 0
    for j in range(-half, half + 1):
        for i in range(-half, half + 1):
            if i == 0 and j == 0:
                continue
            for x in range(width):
                near[k, x] = np.inf
            for x in range(max(0, -i), min(width, width - i) if 0 <= y + j < height else 0):
                near[k, x] = field[y + j, x + i]
            k += 1


@njit(**JIT)
def _fill(row: Any, value: Any) -> Any:
    """Fill a row with a value; `row[:] = value` would be compiled again at every place."""
    for x in range(row.size):
        row[x] = value


@njit(**LEAN)
def _count(near: Any, count: Any) -> Any:
    """Count the neighbours of every point."""
    _fill(count, 0)
    for k in range(len(near)):
        for x in range(count.size):
            count[x] += near[k, x] < np.inf


@njit(**LEAN)
def _exchange(low: Any, high: Any) -> Any:
    """Sort two rows, point by point."""
    # In explicit vectors: within the loops of `_sort` the compiler cannot tell that two rows lie apart.
    whole = low.size // WIDTH * WIDTH
    for x in range(0, whole, WIDTH):
        lows, highs = load(low, x), load(high, x)
        store(low, x, smaller(highs, lows))
        store(high, x, larger(highs, lows))
    for x in range(whole, low.size):
        lower, higher = low[x], high[x]
        low[x], high[x] = higher if higher < lower else lower, higher if higher > lower else lower


@njit(**LEAN)
def _sort(rows: Any) -> Any:
    """Sort the rows, point by point: Batcher's network (Knuth, The Art of Computer Programming 3, 5.2.2, M).

    It compares the same rows whatever is in them, so that many points are sorted at once.
    """
    top = 1
    while 2 * top < len(rows):
        top *= 2
    p = top
    while p > 0:
        q, r, d = top, 0, p
        while d > 0:
            for i in range(len(rows) - d):
                if i & p == r:
                    _exchange(rows[i], rows[i + d])
            d, q, r = q - p, q // 2, p
        p //= 2


@njit(**JIT)
def _median(rows: Any, count: Any, out: Any) -> Any:
    """Compute the median over the rows of the `count` finite values of every point; sorts the rows."""
    _sort(rows)
    for x in range(out.size):
        out[x] = (rows[(count[x] - 1) // 2, x] + rows[count[x] // 2, x]) / 2 if count[x] > 0 else np.inf


@njit(**LEAN)
def _agree(dy: Any, dx: Any, near: Any, tolerance: Any, agreeing: Any) -> Any:
    """Count the points that lie within the tolerance of each point, itself included."""
    _fill(agreeing, 1)
    for k in range(near.shape[1]):
        v, u = near[0, k], near[1, k]
        for x in range(dy.size):
            agreeing[x] += (abs(v[x] - dy[x]) <= tolerance) & (abs(u[x] - dx[x]) <= tolerance)


@njit(**LEAN)
def _absolute(rows: Any, centre: Any) -> Any:
    """Replace the rows by |rows - centre|."""
    for k in range(len(rows)):
        for x in range(centre.size):
            rows[k, x] = abs(rows[k, x] - centre[x])


@njit(**JIT)
def _distances(v: Any, u: Any, y: Any, x: Any, out: Any) -> Any:
    """Compute the distances of two rows of vectors; infinite where one is missing."""
    for i in range(out.size):
        squared = (v[i] - y[i]) ** 2 + (u[i] - x[i]) ** 2
        # Two missing vectors differ by NaN.
        out[i] = np.sqrt(squared) if squared < np.inf else np.inf


@njit(**JIT)
def _beyond_agreement(dy: Any, dx: Any, near: Any, counts: Any, limits: Any, excess: Any) -> Any:
    """Write into `excess` how many agreeing points each point lacks."""
    (tolerance, share), count, agreeing = limits, counts[0], counts[1]
    _agree(dy, dx, near, tolerance, agreeing)
    for x in range(excess.size):
        # 0.28 of 25 is 7 points, though its nearest binary number is more than 7/25.
        excess[x] = share * (count[x] + 1) - agreeing[x] - 1e-3


@njit(**JIT)
def _beyond_median(d: Any, near: Any, count: Any, limits: Any, rows: Any) -> Any:
    """Raise the excess to one component's distance beyond the limit of the median test, where that is larger."""
    (scaled, threshold, noise), excess, middle, spread = limits, rows[0], rows[1], rows[2]
    _median(near, count, middle)
    _absolute(near, middle)
    _median(near, count, spread)
    for x in range(excess.size):
        limit = threshold * (spread[x] + noise) if scaled else max(threshold * spread[x], noise)
        excess[x] = max(excess[x], abs(d[x] - middle[x]) - limit)


@njit(**JIT)
def _beyond_vector_median(dy: Any, dx: Any, near: Any, count: Any, limits: Any, rows: Any) -> Any:
    """Compute each vector's distance beyond the limit of the vector median test."""
    (threshold, noise), total = limits, near[2]
    excess, apart, least, y, x = rows[0], rows[1], rows[2], rows[3], rows[4]
    for row in (least, y, x):
        _fill(row, np.inf)
    for k in range(len(total)):
        _fill(total[k], 0.0)
        for i in range(k):
            _distances(near[0, k], near[1, k], near[0, i], near[1, i], apart)
            _add_finite(total[k], total[i], apart)
    for k in range(len(total)):
        _keep_least(near[0, k], near[1, k], total[k], least, y, x)
    for k in range(len(total)):
        _distances(near[0, k], near[1, k], y, x, total[k])
    _median(total, count, least)
    _distances(dy, dx, y, x, apart)
    for i in range(excess.size):
        excess[i] = apart[i] - (threshold * least[i] + noise)


@njit(**JIT)
def _add_finite(one: Any, two: Any, apart: Any) -> Any:
    """Add the distances between two neighbours to the sums of both, where both are there."""
    for x in range(apart.size):
        more = apart[x] if apart[x] < np.inf else 0
        one[x] += more
        two[x] += more


@njit(**JIT)
def _keep_least(v: Any, u: Any, total: Any, least: Any, y: Any, x: Any) -> Any:
    """Keep the vector (v, u) where it is there and its sum of distances is less than the least so far."""
    for i in range(least.size):
        better = v[i] < np.inf and total[i] < least[i]
        y[i] = v[i] if better else y[i]
        x[i] = u[i] if better else x[i]
        least[i] = total[i] if better else least[i]


@njit(**JIT)
def _judge(
    fields: Any, batches: Any, half: Any, few: Any, room: Any, out: Any, agreeing: Any, median: Any, vector: Any
) -> Any:
    """Apply one test to batches of points. The limits of the other two are None, so that they are not compiled.

    `batches`: the flat index of each point, and its stride. `room`: for the neighbours' dy, dx and distances; for two
    counts; for the excess, four more rows, and the points' own dy and dx.
    """
    points, stride = batches
    near, counts, rows = room
    count = counts[0]
    excess = rows[0]
    dy = rows[5]
    dx = rows[6]
    for b in range(len(points)):
        for c in range(2):
            _gather_points(fields[c], points[b], stride[b], half, near[c], rows[5 + c])
        _count(near[0], count)
        if agreeing is not None:
            _beyond_agreement(dy, dx, near, counts, agreeing, excess)
        if vector is not None:
            _beyond_vector_median(dy, dx, near, count, vector, rows)
        if median is not None:
            _fill(excess, -np.inf)
            for c in range(2):
                _beyond_median(rows[5 + c], near[c], count, median, rows)
        for p in range(count.size):
            if count[p] < few:
                out[b, p] = ALONE
            else:
                out[b, p] = REJECTED if excess[p] > 0 else PASSED


@njit(**JIT)
def _smooth(field: Any, half: Any, own: Any, least: Any, out: Any) -> Any:
    """Compute the median of the points around each, and of itself if `own`; NaN where there are fewer than `least`."""
    width, around = field.shape[1], (2 * half + 1) ** 2 - 1
    near = np.empty((around + (1 if own else 0), width), field.dtype)
    count = np.empty(width, np.int64)
    for y in range(len(field)):
        _gather_row(field, y, half, near)
        if own:
            for x in range(width):
                near[around, x] = field[y, x]
        _count(near, count)
        _median(near, count, out[y])
        for x in range(width):
            if count[x] < least:
                out[y, x] = np.nan

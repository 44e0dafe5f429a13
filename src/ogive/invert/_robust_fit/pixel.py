"""What estimators of a smooth displacement share: images in time, and the fit of one pixel with the size of its errors.

Knots are regular on an axis of the estimator's choice, days or calendar years; between them lies the displacement less
that of the median velocity.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import VECTOR
from ...core.grid import YEAR_DAYS
from .._numerics.banded import PIVOTS, pad_width, stride_of
from .._numerics.median import clear, make_full, median
from .._numerics.structs import JIT, SCREENED, TOO_FEW, Cell, Fitted, Network, Tuning
from .._observations import Arrays, Observations
from ..screening import Screened, displacement_sigma
from .gap_errors import MEMORY_DAYS
from .image_errors import share, signs, unseen
from .irls import estimate_inlier_scale, fit, residuals

Float = NDArray[np.float64]

MIN_PAIRS = 2
"""Default of the fewest pairs of a series: where one of many was matched it may be a chance, and nothing shows it."""
ENOUGH = 10
"""Different pairs of a pixel from which on its residuals tell the size of the errors and the smoothness; with fewer
`_sparse.py` answers."""


def by_time(o: Observations) -> tuple[Float, Network]:
    """Times of the images, ascending, and the pairs as positions in them."""
    stored, position = np.unique(np.concatenate([o.image1, o.image2]), return_inverse=True)
    times = np.bincount(position, np.concatenate([o.t1, o.t2])) / np.bincount(position)
    order = np.argsort(times, kind="stable")
    rank = np.empty(len(stored), np.int64)
    rank[order] = np.arange(len(stored))
    image1, image2 = rank[position[: len(o.t1)]], rank[position[len(o.t1) :]]
    return times[order], Network(
        image1,
        image2,
        np.lexsort([o.t2, o.t1, o.source, image2, image1]),
        o.source,
        len(o.sources),
        *(np.stack([signs(n, k) for k in lanes], 1) for n, lanes in ((len(o.t1), (0, 1)), (len(times), (2, 3)))),
    )


def locate(t: Float, first: float, spacing: float, intervals: int) -> tuple[NDArray[np.int64], Float]:
    """Knot interval and fraction inside it, so that P(t) = (1 - f) P[i] + f P[i + 1].

    Examples
    --------
    >>> [a.tolist() for a in locate(np.array([5.0, 20.0]), 0.0, 10.0, 2)]
    [[0, 1], [0.5, 1.0]]
    """
    u = (t - first) / spacing
    i = np.clip(np.floor(u), 0, intervals - 1).astype(np.int64)
    return i, u - i


def without_fit(screened: Screened, min_pairs: int) -> NDArray[np.uint16]:
    """The flag of each pixel, (P,), if it gets no fit."""
    return np.where((screened.entered < min_pairs) & (min_pairs <= screened.valid), SCREENED, TOO_FEW)


def allocate_aligned(size: int, first: int = 0) -> Float:
    """Zeros, of which number `first` begins a line of the processor's cache: lanes across two cost twice."""
    room = np.zeros(size + VECTOR)
    start = -(room.ctypes.data // room.itemsize + first) % VECTOR
    return room[start : start + size]


def workspace(network: Network, images: tuple[NDArray[np.int64], Float], n: int) -> Cell:
    """Arrays for any cell of a network whose images lie at (knot, fraction) in n intervals."""
    knot, fraction = images
    count, size, rows = network.image1.size, knot.size, n + 1 + PIVOTS
    width = min(int((knot[network.image2] - knot[network.image1]).max(initial=1)) + 1, n - 1) + 1
    stride = pad_width(width)
    image1, image2, source, use = np.zeros((4, count), np.int32)
    dx, dy, precision, weight, rho, scratch = np.zeros((6, count))
    rhs, p, best = np.zeros((3, 2 * rows))
    # A row has room for all pairs of its image, the diagonal, and a zero that makes its length even.
    room = np.bincount(np.concatenate([network.image1, network.image2]), minlength=size) + 2
    begin = room.cumsum() - room
    links = np.stack([begin, begin], 1), np.zeros(room.sum(), np.int32), np.zeros(2 * room.sum())
    return Cell(
        knot,
        fraction,
        image1,
        image2,
        dx,
        dy,
        precision,
        source,
        weight,
        rho,
        scratch,
        sums=allocate_aligned(4 * size),
        begin=np.zeros(size + 1, np.int64),
        at=np.zeros((size, 2)),
        typical=np.zeros(size),
        normal=allocate_aligned(rows * stride, 1),
        diagonals=np.zeros((n + 1, 4)),
        band=allocate_aligned(rows * stride),
        rhs=rhs,
        p=p,
        best=best,
        n=n,
        width=width,
        stride=stride,
        use=use,
        buffers=(
            allocate_aligned(VECTOR * rows),
            allocate_aligned(VECTOR * size),
            allocate_aligned(VECTOR * size),
            allocate_aligned(VECTOR * size),
        ),
        border=allocate_aligned(VECTOR * rows),
        links=links,
    )


@njit(**JIT, inline="always")
def part_of(space: Cell, count: Any, width: Any) -> Cell:
    """The same arrays for the first of the pairs, and a narrower band."""
    s = space
    return Cell(
        s.knot,
        s.fraction,
        s.image1[:count],
        s.image2[:count],
        s.dx[:count],
        s.dy[:count],
        s.precision[:count],
        s.source[:count],
        s.weight[:count],
        s.rho[:count],
        s.scratch[:count],
        s.sums,
        s.begin,
        s.at,
        s.typical,
        s.normal,
        s.diagonals,
        s.band,
        s.rhs,
        s.p,
        s.best,
        s.n,
        width,
        stride_of(width),
        s.use,
        s.buffers,
        s.border,
        s.links,
    )


@njit(**JIT)
def collect(data: Arrays, pixel: Any, network: Network, tuning: Tuning, screened: Screened, space: Cell) -> Any:
    """Put the pairs of a pixel into a `workspace`; those of the same images and source are one.

    Returns their number (0 if too few) and the width of their band, for `part_of`, and their median velocity.
    """
    least, order, count = max(tuning.min_pairs, ENOUGH), network.order, 0
    if screened.entered[pixel] >= least:
        for s in range(order.size):
            if screened.reasons[pixel, order[s]] == 0:
                space.use[count] = s
                space.dx[count] = space.rho[count] = data.vx[order[s], pixel]
                space.dy[count] = space.scratch[count] = data.vy[order[s], pixel]
                count += 1
    middle = (median(space.rho, count), median(space.scratch, count)) if count else (0.0, 0.0)
    count, width = _merge(data, pixel, network, screened, space, count, middle)
    return count if count >= least else 0, min(width, space.n - 1) + 1, middle


@njit(**JIT, inline="always")
def fit_cell(cell: Cell, middle: Any, network: Network, tuning: Tuning, kappas: Any) -> Fitted:
    """Fit what `collect` has left, with `kappas` (K,) as candidates of the smoothness, and measure its errors."""
    pace = max(np.hypot(middle[0], middle[1]) / YEAR_DAYS, tuning.slowest)
    # The prior variance of one velocity step is (kappa speed)^2 spacing / 30 d; the penalty acts on second
    # differences of P, which are velocity steps times the spacing.
    unit = make_full(cell.n - 1, MEMORY_DAYS / (pace * pace * tuning.spacing**2 * tuning.spacing))
    scale, part, kappa = np.nan, 0.0, np.nan
    if cell.weight.size:
        scale, kappa = fit(cell, tuning, kappas, unit, network.sources)
    if np.isfinite(scale):
        residuals(cell)
        scale, kept = estimate_inlier_scale(cell, cell.weight)
        part, freedom = share(cell, network, scale)
        # The fit has taken its degrees of freedom out of the residuals.
        scale *= np.sqrt(kept / max(kept - freedom, 0.5 * kept))
        part += unseen(scale)
    return Fitted(scale, part, kappa, unit, middle)


@njit(**JIT)
def _merge(
    data: Arrays, pixel: Any, network: Network, screened: Screened, space: Cell, entries: Any, middle: Any
) -> Any:
    """From velocities to displacements less that of the median, one for each pair of images and source.

    Returns their number, and how many knots the longest spans.
    """
    knot, use, image1, image2, source = space.knot, space.use, space.image1, space.image2, space.source
    precision, dx, dy = space.precision, space.dx, space.dy
    count, width, repeats = 0, 2, 0
    clear(space.begin, space.begin.size)
    for m in range(entries):
        j = network.order[use[m]]
        years = (data.t2[j] - data.t1[j]) / YEAR_DAYS
        a, b = displacement_sigma(data, screened, j, pixel)
        own, x, y = 2.0 / (a * a + b * b), (dx[m] - middle[0]) * years, (dy[m] - middle[1]) * years
        first, second, k = network.image1[j], network.image2[j], count - 1
        if k >= 0 and image1[k] == first and image2[k] == second and source[k] == network.source[j]:
            # Overlapping tiles repeat a pair of images. That is one witness still: means, not sums.
            repeats += 1
            precision[k] += (own - precision[k]) / repeats
            dx[k] += (x - dx[k]) / repeats
            dy[k] += (y - dy[k]) / repeats
            continue
        use[count], repeats = use[m], 1
        image1[count], image2[count], source[count] = first, second, network.source[j]
        precision[count], dx[count], dy[count] = own, x, y
        width = max(width, knot[second] - knot[first] + 1)
        count += 1
        space.begin[first + 1] = count
    for i in range(knot.size):
        space.begin[i + 1] = max(space.begin[i], space.begin[i + 1])
    return count, width


@njit(**JIT)
def weights_until(first: Any, second: Any, weight: Any, images: Any) -> Any:
    """Sums of the weights of the pairs whose first image, and whose second, comes before each of the images."""
    begun, ended = make_full(images + 1, 0.0), make_full(images + 1, 0.0)
    for j in range(weight.size):
        begun[first[j] + 1] += weight[j]
        ended[second[j] + 1] += weight[j]
    for i in range(images):
        begun[i + 1] += begun[i]
        ended[i + 1] += ended[i]
    return begun, ended

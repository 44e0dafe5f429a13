"""What compiled functions hand to each other, by name: pairs and years, one cell and its fit, constants, answers."""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags

Float = NDArray[np.float64]
Int = NDArray[np.int64]

FASTMATH = {"contract", "nsz"}
"""What may be fused. Nothing is re-ordered, so sums do not depend on how a loop is compiled."""
JIT: dict[str, Any] = {"nogil": True, "cache": True, "error_model": "numpy", "fastmath": False}
FUSED: dict[str, Any] = {**JIT, "fastmath": FASTMATH}

TOO_FEW, GAP, SCREENED = (np.uint16(bit) for bit in (flags.TOO_FEW_PAIRS, flags.GAP, flags.SCREENED))


class Network(NamedTuple):
    """The pairs of all cells as pairs of images, which are numbered by their time."""

    image1: Int
    image2: Int
    order: Int
    """Of the pairs: by their images, then by their source."""
    source: Int
    sources: int
    """How many."""
    pair_signs: Float
    """(N, 2) and (M, 2): probes for `share`."""
    image_signs: Float


class Tuning(NamedTuple):
    """Constants of the robust loop, as in `AdaptiveOptions`."""

    spacing: float
    huber: float
    tukey: float
    tolerance: float
    start_kappa: float
    slowest: float
    """[meter/day]"""
    min_count: float
    min_pairs: int
    huber_passes: int
    max_passes: int


class Years(NamedTuple):
    """The calendar years of the data, and the pairs (N,) of their climatology."""

    inside: NDArray[np.bool_]
    """Whether the data reach over the whole of a year."""
    lengths: Float
    """[day]"""
    since: Float
    """Time of the annual mean since the intercept [year]."""
    wanted: NDArray[np.bool_]
    """Whether the year belongs to the climatology."""
    chosen: NDArray[np.bool_]
    """Whether the middle of the pair does."""


class Annual(NamedTuple):
    """Answers for Y years and P pixels, to be filled."""

    fitted: Float
    """(7, Y, P) vx, vy, v, their errors, sum of the weights"""
    flag: NDArray[np.uint16]
    climate: Float
    """(7, 3, P) intercept, its error, trend, amplitude, its error, phase, error of the trend; each of vx, vy and v"""
    counts: NDArray[np.uint32]
    """(3, P) pairs that are valid, rejected, screened out"""
    shares: Float
    """(2, P) pairs used in the climatology, percent not used"""
    longest: Float
    """(P,) longest baseline let in [day]"""


class Cell(NamedTuple):
    """N pairs of M images at one cell, and the system of n + 1 knots, the first of which is fixed."""

    knot: Int
    """Place of every image: P = (1 - fraction) P[knot] + fraction P[knot + 1]."""
    fraction: Float
    image1: NDArray[np.int32]
    image2: NDArray[np.int32]
    dx: Float
    """Displacement less that of the median velocity [m]."""
    dy: Float
    precision: Float
    """1 / sigma^2 [1/m^2]"""
    source: NDArray[np.int32]
    weight: Float
    """Robust weight times precision [1/m^2]."""
    rho: Float
    """Lengths of the residuals, in sigma."""
    scratch: Float
    sums: Float
    """(4 M,) over the pairs of an image."""
    begin: Int
    """(M + 1,) where the pairs begin whose first image this is."""
    at: Float
    """(M, 2) positions of the images [m]."""
    typical: Float
    """(M,) variance of the pairs of an image [m^2]."""
    normal: Float
    """Matrix, with the prior that was tried last."""
    diagonals: Float
    """(n + 1, 4) the first of its diagonals without a prior."""
    band: Float
    """Its factor, from the second knot on."""
    rhs: Float
    p: Float
    """Displacements at the knots, x and y in turn [m]."""
    best: Float
    n: int
    width: int
    """Half-bandwidth + 1, and the length of a padded row (`banded`)."""
    stride: int
    use: NDArray[np.int32]
    """Positions of the pairs in `Network.order`."""
    buffers: tuple[Float, Float, Float, Float]
    """For `share`, `variances` and the season: one by knot, three by image."""
    border: Float
    links: tuple[Int, NDArray[np.int32], Float]
    """Two sparse matrices of images by images (`link`): (M, 2) begin and end of each row, columns, entries in turn."""


class Reads(NamedTuple):
    """How the variances of F displacements follow from covariances at *nodes*, times that neighbouring windows share.

    Nodes are solved for in batches of `VECTOR`. A tile holds the covariances of a batch with `PIVOTS` other nodes.
    """

    knot: Int
    """Place of every node, as that of an image."""
    fraction: Float
    all_knots: bool
    """Whether the nodes are the knots from the second on."""
    begin: Int
    """(batches + 1,) the first tile of each batch."""
    others: Int
    """The first of the other nodes of each tile."""
    factors: Float
    """(F, 4) of the nodes around the start and the end of a displacement."""
    places: Int
    """(F, 16) of the covariances of these."""
    responses: Float
    """(batches, knots VECTOR) to be filled."""
    covariance: Float
    """Tile after tile, to be filled."""


class Months(NamedTuple):
    """Runs of images, a month or longer, whose pairs are compared with each other."""

    month: Int
    """(M,) number of the run that an image is in."""
    begin: Int
    """(months + 1,) where the ends of each run begin in a list of all."""
    span: Float
    """(N,) baselines [knot]."""
    longest: Float
    """(months,) the median of them in each run. Longer pairs are no witnesses: where they decorrelate, they agree on
    no motion. -1: too few pairs of an image to check each other."""


class Fitted(NamedTuple):
    """What the robust loop has found at a cell."""

    scale: float
    """Of the residuals, in given errors; NaN: too few pairs, or a singular matrix."""
    share: float
    """Variance of the error of an image, in variances of its pairs."""
    kappa: float
    unit: Float
    """(n - 1,) strength of the prior at each knot for kappa = 1; less where the velocity jumps."""
    middle: tuple[float, float]
    """Median velocity [meter/year]."""

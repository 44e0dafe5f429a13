"""The constants of the model of a cell, and the records that its functions exchange.

Vectors are complex, east + i north. Variances are those of one component. The priors that have a counterpart in the
series are in `invert._priors`.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

Float = NDArray[np.float64]
Real = NDArray[np.float32]
Complex = NDArray[np.complex128]
Mask = NDArray[np.bool_]
Indices = NDArray[np.intp]

MIN_PAIR_SHARE = 0.3
"""At least this share of a pair's stated variance is independent noise, rather than error of its two images."""
SUN_PX = 0.2
"""The prior 1 sigma of the apparent shift of features with the sun, from equinox to solstice [px]. A cell uses its
noise of matching instead if that is smaller."""
BIAS_PX = 0.03
"""1 sigma of the bias of matches towards whole pixels and towards zero, which is alike in all pairs."""
BIAS_FRACTION = 0.2
"""The bias of matches is at most this fraction of their noise."""
SEASON_YEARS = 0.024
"""The prior 1 sigma of the position's yearly wave, over the speed [years]. The speed then varies by 15 %."""
UNSTEADY_FRACTION = 0.1
"""The prior 1 sigma of a pair's speed around the mean, as a fraction of it. A cell whose pairs vary more uses more."""
MEMORY_YEARS = 0.1
"""A change of speed lasts about this long."""
OWN_CHANGE_SHARE = 0.25
"""The share of the variance from changes of speed that is treated as independent between pairs, so that no single pair
decides a period. It affects the weights, but is not part of the reported error."""
OUTSIDE_SCATTER = 0.3
"""Another year that differs is not steady either. So this fraction of what it adds to a pair is that pair's own error,
and the differences between such pairs say little about the period."""
ACROSS_FRACTION = 0.25
"""The ratio of the velocity's 1 sigma across the flow to that along it. It is small because ice keeps its direction."""
WILD_PX = 2.0
"""Wild matches (gross outliers) scatter this far beyond the displacement of the ice, even in the shortest pair."""
WILD_PX_PER_YEAR = 10.0
"""The scatter of wild matches grows with the baseline at this rate."""
WILD_SIGMAS = 5.0
"""Wild matches also scatter by this many sigmas of a good match."""
STUCK_SEPARATION = 2.0
"""A stuck match counts as good where the ice moves less than about twice the noise."""
HIDDEN_PX_PER_YEAR = 3.0
"""Prior 1 sigma of the true speed in a cell whose long pairs are stuck at zero."""

GAIN_SPREAD = 0.5
"""The prior 1 sigma of a cell's gain, which is 1 if it follows its glacier's changes of speed and 0 if it is steady."""
MIN_GAIN_SIGMA = 0.02
"""A floor on the 1 sigma of the gain when pairs are classified, so that a surge's quiet years are judged leniently."""
MIN_PACE = 0.01
"""No pair is expected to move less than this fraction of the mean flow."""
LONG_GAP_YEARS = 1.0
"""A longer time without a good pair counts as unseen years, and a shorter one as an unseen season."""
CELLS_PER_CHIP = 4
"""Chips overlap, so this many neighbouring cells count as one independent observation of the changes of speed."""

PRIOR = np.dtype(
    [
        # The velocity that short pairs have shown [meter/year], and its variance; NaN where it is unknown.
        ("vx", np.float64),
        ("vy", np.float64),
        ("variance", np.float64),
        # The baseline below which the cell's pairs are short [years]; NaN if the fit must find it.
        ("short_years", np.float64),
        # A factor on `Pairs.stuck_prior`.
        ("stuck_factor", np.float64),
        # The row of `Pairs.gained` that holds the cell's pace.
        ("pace_row", np.int64),
        # The prior mean and variance of the gain.
        ("gain", np.float64),
        ("gain_variance", np.float64),
        # 1 sigma of the speed before and after the period, as a fraction of the mean.
        ("outside_fraction", np.float64),
    ],
    align=True,
)
"""The record of what is known about a cell before its fit."""
Priors = NDArray[np.void]
"""An array of `PRIOR`, with one record for each cell."""

FIT = np.dtype(
    [
        # The mean velocity of the cell's own pairs [meter/year].
        ("vx", np.float64),
        ("vy", np.float64),
        # The errors that neighbours can reduce, and the errors that they share [meter/year].
        ("local_error_x", np.float64),
        ("local_error_y", np.float64),
        ("common_error_x", np.float64),
        ("common_error_y", np.float64),
        # The error along the flow from long pairs that contradict each other [meter/year].
        ("contradiction_error", np.float64),
        # The baseline below which the cell's pairs are short [years].
        ("short_years", np.float64),
        # The velocity on which the shortest pairs agree [meter/year], and its variance; infinite if they do not.
        # Only the fit that finds `short_years` fills them in.
        ("consensus_vx", np.float64),
        ("consensus_vy", np.float64),
        ("consensus_variance", np.float64),
        # 1 where that consensus is firm, and 0 where it is only a hint.
        ("is_consensus_firm", np.float64),
        # The numbers of pairs that are more likely good, or stuck, than not.
        ("n_good", np.float64),
        ("n_stuck", np.float64),
        # The prior probability that the velocity is a mean of stuck pairs.
        ("stuck_prior", np.float64),
        # The bits of `Pairs.months` that any good pair has.
        ("months", np.float64),
        # 1 where the vectors are chance matches, else 0.
        ("is_random", np.float64),
        # The posterior mean and variance of the gain.
        ("gain", np.float64),
        ("gain_variance", np.float64),
        # The pace less 1, averaged over the pairs with their weights. An error of the gain acts in proportion to it.
        ("pace_excess", np.float64),
        # The time in which the ice flows from the cell to the place that its pairs have measured [years].
        ("path_years", np.float64),
        # The share of the period that lies in gaps of over `LONG_GAP_YEARS` between good pairs.
        ("unseen_share", np.float64),
        # The same for gaps of over `LONG_GAP_DAYS`.
        ("gap_share", np.float64),
        # The errors from the chip's smoothing [meter/year]. Only `blocks.CellFitter` fills them in.
        ("smoothing_error_x", np.float64),
        ("smoothing_error_y", np.float64),
    ],
    align=True,
)
"""The record of a fitted cell. Errors are 1 sigma. Even counts are floats: a cell without a vector is all NaN."""
Fits = NDArray[np.void]
"""An array of `FIT`, with one record for each cell."""


class Vectors(NamedTuple):
    """The measured velocities of several cells in all pairs, with their variances."""

    flow: NDArray[np.complex64]
    """(cells, pairs): the velocity as east + i north [meter/year]; NaN where there is none."""
    variances: Real
    """(2, cells, pairs): the variances of vx and vy, without the shared errors in `Pairs` and the chip's smoothing."""


class Estimate(NamedTuple):
    """An estimate of a cell's mean velocity, with its variance."""

    flow: complex
    """The mean velocity, as east + i north [meter/year]."""
    variance: float
    """The posterior variance of each component [(meter/year)^2]."""


class Gain(NamedTuple):
    """The normal prior or posterior of a cell's gain: how far it follows its glacier's changes of speed."""

    mean: float
    """The expected gain: 1 if the cell follows its glacier's changes of speed wholly, and 0 if it is steady."""
    variance: float
    """The variance around that mean."""


class Cell(NamedTuple):
    """The valid pairs of the cell that is being fitted.

    The arrays are allocated once, with room for all pairs, and refilled for each cell. So every function takes `n` with
    them: only the first n entries belong to the cell.
    """

    # Set once for each cell, by `cells._load_pairs`.
    pair: NDArray[np.int64]
    """The index of the pair in `Pairs`."""
    displacement: Complex
    """The measured displacement [m]."""
    stated_variance: Float
    """The stated variance of the displacement, registration included [m2]."""
    vx_variance: Real
    """The stated variance of vx, without registration [(meter/year)^2]."""
    vy_variance: Real
    """The stated variance of vy, without registration [(meter/year)^2]."""
    gained: Float
    """The glacier's displacement in the pair beyond steady flow, divided by its mean speed [years]."""

    # Set once for each cell, by `cells._set_stuck_priors`.
    is_short: Mask
    """True if pairs of this baseline seldom stick in this cell."""
    stuck_prior: Float
    """The prior probability of a stuck match."""

    # Set by `gains.set_travel_times`.
    travel: Float
    """The time that the pair's expected displacement takes at the mean velocity [years]; on steady ice the baseline."""

    # Set by `classes.classify`.
    p_good: Float
    """The posterior probability that the match is good."""
    p_stuck: Float
    """The posterior probability that the match is stuck."""
    precision: Float
    """The inverse variance of the pair's independent error, scaled down by `p_good` and a Student's t weight [1/m2]."""

    # Set by `weights.solve_weights`.
    weight: Float
    """The cell's velocity is the sum of these weights times the displacements [1/year]."""


class Scratch(NamedTuple):
    """Work arrays, which spare the iterations all allocation. They hold no result."""

    median_values: Float
    """(3, pairs): vx, vy and the variances, whose medians are sought."""
    cg_residual: Float
    """(pairs,): the residual of conjugate gradients."""
    cg_direction: Float
    """(pairs,): the search direction of conjugate gradients."""
    cg_product: Float
    """(pairs,): the covariance matrix of the pairs times `cg_direction`."""
    errors_by_pair: Float
    """(pairs, errors in whole vectors): a constant, from `weights.tabulate_errors`."""
    errors_of_cell: Float
    """(errors, pairs): the same for the cell's pairs."""
    projections: Float
    """(errors in whole vectors,): the scalar product of each error with `cg_direction`."""
    image_sums: Float
    """(images + 1,): a signed sum over the pairs that begin or end at each image."""
    walk_positions: Float
    """(images + 1,): the response of the random walk at each image, and at the end of the period."""


class Model(NamedTuple):
    """The variance components of the errors that are correlated between the pairs of a cell."""

    image_variance: float
    """The variance of an image's local error [m2]."""
    sun_variance: float
    """The variance of the amplitude with which features drift with the sun [m2]."""
    bias: float
    """1 sigma of the bias of all matches [m]."""
    season_variance: float
    """The variance of the amplitude of the position's yearly wave [m2]."""
    unsteady_fraction: float
    """1 sigma of the difference between a pair's speed and the mean speed, as a fraction of the mean speed."""
    walk_variance: float
    """The variance that changes of speed add to the position in a year, as a random walk [m2/year]."""
    outside_variance: float
    """The prior variance of the velocity before and after the period [(meter/year)^2]."""
    paced_variance: float
    """The variance of the cell's response to its glacier's changes: that of the gain times speed^2 [(meter/year)^2]."""


def make_priors(pace_rows: Indices) -> Priors:
    """Return default priors with an unknown velocity. `pace_rows` is each cell's row in `Pairs.gained`."""
    priors = np.empty(pace_rows.shape, PRIOR)
    priors["vx"] = np.nan
    priors["vy"] = np.nan
    priors["variance"] = np.nan
    priors["short_years"] = np.nan
    priors["stuck_factor"] = 1.0
    priors["pace_row"] = pace_rows
    priors["gain"] = 1.0
    priors["outside_fraction"] = 1.0  # large, so that other years do not leak in
    priors["gain_variance"] = GAIN_SPREAD**2
    return priors


def make_empty_fits(shape: int | tuple[int, ...]) -> Fits:
    """Return an array of fit records that are all NaN, as for cells without a vector."""
    return np.full(shape, np.nan, FIT)


def read_flow(fits: Fits) -> Complex:
    """Return the velocities of fitted cells as complex numbers [meter/year]."""
    return np.asarray(fits["vx"] + 1j * fits["vy"])


def read_months(fits: Fits) -> NDArray[np.int64]:
    """Return the months of the good pairs as bits; 0 for a cell without a vector."""
    return np.asarray(np.nan_to_num(fits["months"]), np.int64)


def has_flow(fits: Fits) -> Mask:
    """Test which cells have vectors that are not just chance matches."""
    return np.asarray(fits["is_random"] == 0)


def sum_variances(fits: Fits) -> Float:
    """Return the variance of vx plus that of vy, without the chip's smoothing [(meter/year)^2]."""
    local = fits["local_error_x"] ** 2 + fits["local_error_y"] ** 2
    return np.asarray(local + fits["common_error_x"] ** 2 + fits["common_error_y"] ** 2)

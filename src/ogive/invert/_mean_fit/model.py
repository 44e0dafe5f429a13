"""The constants of the model of a cell, and the arrays that its compiled functions exchange.

Vectors are complex, east + i north. Variances are those of one component.
"""

from typing import Any, NamedTuple

IMAGE_SHARE, MIN_PAIR_SHARE = 0.6, 0.3
"""Share of a cell's typical variance that comes with the images, and the least share that is left to a pair."""
SUN_PX = 0.2
"""Features move with the sun by so much from equinox to solstice, but by no more than the cell's pairs scatter."""
BIAS_PX, BIAS_FRACTION = 0.03, 0.2
"""Matches lean towards whole pixels and towards zero, alike in all pairs: by so much, or this part of their noise."""
SEASON_YEARS = 0.024
"""Amplitude of the yearly wave of the position, as the time in which the ice moves that far: 15 % of the speed."""
UNSTEADY_FRACTION = 0.1
"""A pair differs from the mean by this fraction of the speed, unless the cell shows more."""
MEMORY_YEARS = 0.1
"""A change of speed lasts about so long."""
OWN_CHANGE_SHARE = 0.25
"""Share of the variance of such changes that counts as the pair's own, so that no single pair decides a period.
It shapes the weights, and is no part of the error."""
ACROSS_FRACTION = 0.25
"""Ice keeps its direction: across the flow it varies by this fraction of what it does along."""
WILD_PRIOR, WILD_PX, WILD_PX_PER_YEAR, WILD_SIGMAS = 0.05, 2.0, 10.0, 5.0
"""Share of wild matches, and how far they scatter beyond the displacement of the ice and beyond their errors."""
STUCK_FRACTION = 0.05
"""Stuck matches scatter by this fraction of the motion: on fast ice they lie anywhere in a search that is too small."""
STUCK_SEPARATION = 2.0
"""A stuck match counts as good where the ice moves less than about twice the noise."""
HIDDEN_PX_PER_YEAR = 3.0
"""Prior 1 sigma of the true flow in a cell whose long pairs are stuck at zero."""
DEGREES_OF_FREEDOM = 4.0
"""Residuals follow Student's t with so many."""

GAIN_SPREAD = 0.5
"""Prior 1 sigma of a cell's gain around 1."""
MIN_GAIN_SIGMA = 0.02
"""No pair follows the pace more closely than this, so the quiet years of a surge are classed leniently."""
MIN_PACE = 0.01
"""No pair is expected to move less than this fraction of the mean flow."""
LONG_GAP_YEARS = 1.0
"""A longer time without a good pair is no unseen season, but unseen years."""

START_X, START_Y, START_VARIANCE, STUCK_FACTOR, PACE, START_GAIN, START_GAIN_VARIANCE, N_PRIOR = range(8)
"""Columns of a prior: the velocity that short pairs have shown (NaN where unknown), a factor on the prior of stuck
matches, the cell's row in `Pairs.gained`, and its gain."""
VX, VY, LOCAL_X, LOCAL_Y, COMMON_X, COMMON_Y, CONTRADICTION, GOOD, STUCK, EXPOSURE, MONTHS, IS_RANDOM = range(12)
"""Columns of a result: the velocity, its errors that neighbours can reduce and that they share, the error from long
pairs that contradict each other, the numbers of good and stuck pairs, the mean prior that the good ones are stuck,
their months, and 1 where the vectors are chance."""
GAIN, GAIN_VARIANCE, LEVERAGE, UNSEEN, N_RESULT = range(IS_RANDOM + 1, IS_RANDOM + 6)
"""Further columns: the posterior of the gain, the pace less 1 at the times of the good pairs, and the share of the
period that lies in long gaps between them."""


class Cell(NamedTuple):
    """Work space: the first n entries of each array belong to the n valid pairs of a cell."""

    pair: Any
    shift: Any
    """Displacement [m]."""
    noise: Any
    """Variance of the displacement that is stated, registration included [m2]."""
    stuck_prior: Any
    gained: Any
    """The pair's value in `Pairs.gained`."""
    travel: Any
    """The time in which the mean flow moves as far as the ice does in the pair [years]; on steady ice the baseline."""
    good: Any
    stuck: Any
    """Probabilities of the classes."""
    precision: Any
    """1 / the variance that a pair shares with no other, times its robust weight."""
    weight: Any
    """The mean is the sum of these times the displacements [1/year]."""
    residual: Any
    direction: Any
    product: Any
    """The vectors of conjugate gradients."""
    images: Any
    """One entry for each image; all 0 between uses."""
    positions: Any
    """One entry for each image, and one for the end of the period."""


class Model(NamedTuple):
    """The sizes of the errors that the pairs of a cell share."""

    image: float
    sun: float
    """Variances of an image's local error, and of the drift's amplitude [m2]."""
    bias: float
    """1 sigma of the lean of all matches [m]."""
    season: float
    """Variance of the amplitude of the position's yearly wave [m2]."""
    unsteady: float
    """The fraction of the speed by which a pair differs from the mean."""
    walk: float
    """The growth of the position's variance through changes of speed [m2/year]."""
    beyond: float
    """The square of the speed, which scales `Pairs.beyond`."""
    gain: float
    """The variance of the gain, times the square of the speed."""

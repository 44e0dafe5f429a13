"""The priors on image pairs that the mean map and the time series use.

Both classify each pair as good, stuck near zero displacement, or wild (a gross outlier). They are two models: the map
estimates one velocity, with the help of the neighbours, and the series a whole curve, from one cell alone. A quantity
that they share is defined here once. Where they differ, both values stand side by side, with the reason.
"""

from ..core._jit.cache import njit
from ..core._velocity.short_pairs import MAX_SHORT_YEARS
from ._numerics.structs import JIT

DEGREES_OF_FREEDOM = 4.0
"""The residuals of good and of stuck pairs follow Student's t with this many degrees of freedom."""
STUCK_FRACTION = 0.05
"""1 sigma of a stuck match around zero, as a fraction of the ice's displacement, besides the noise."""
MAX_STUCK_PRIOR = 0.98
"""The prior probability of a stuck match never exceeds this, so a good pair can always be recognised."""

# The map pools the short pairs of a whole neighbourhood and wants many: all within one season. The series starts from a
# running median, which has to follow a surge and can only do so with pairs of a few weeks.
MAP_SHORT_YEARS = MAX_SHORT_YEARS
"""The map starts from pairs below this baseline, unless they stick sooner in a cell (`find_short_pairs`)."""
SERIES_SHORT_DAYS = 50.0
"""The series starts from pairs up to this baseline, unless they stick sooner in a cell."""

# The map must find icefalls, where nearly all long pairs stick, and its neighbours guard it against false alarms. The
# series has no such guard, and a run gives it pairs from which the map has already removed the stuck ones.
MAP_STUCK_PRIOR = 0.9
"""The map expects this share of year-long pairs to be stuck. The share grows with the square of the baseline."""
SERIES_STUCK_PRIOR = 0.02
"""The series expects this share of its shortest pairs to be stuck."""
SERIES_STUCK_PRIOR_STEP = 0.08
"""The series' prior share of stuck pairs grows by this with each range of baselines, to 0.5 for pairs of a year."""

# The map's share of wild matches is fixed. That of the series is only a start: it is learnt for each range of
# baselines. Their wild matches are spread by different rules, so the shares are not directly comparable.
MAP_WILD_PRIOR = 0.05
"""The mean map's prior share of wild matches (gross outliers)."""
SERIES_WILD_PRIOR = 0.02
"""The series' prior share of wild matches (gross outliers)."""

# The map's share is fixed, and that of the series is the centre of a prior, which the pairs of a cell soon overrule.
# `error_parts.BY_IMAGE` is another quantity: a share of the variance of registration alone.
MAP_IMAGE_SHARE = 0.6
"""The share of a typical pair's variance that the mean map attributes to the errors of its two images."""
SERIES_IMAGE_SHARE = 0.5
"""The prior share of a pair's stated variance that the series attributes to the errors of its two images."""


@njit(**JIT)
def compute_student_density(squared_distance: float, variance: float) -> float:
    """Return pi times the density of a bivariate Student's t with `DEGREES_OF_FREEDOM`.

    `squared_distance` is the sum of both components' squared residuals, each over its variance. `variance` is the
    geometric mean of the two variances.

    Examples
    --------
    >>> compute_student_density(0.0, 1.0), compute_student_density(4.0, 1.0)
    (0.5, 0.0625)
    """
    base = 1 + squared_distance / DEGREES_OF_FREEDOM
    return 1 / (base ** int(DEGREES_OF_FREEDOM / 2 + 1) * 2 * variance)

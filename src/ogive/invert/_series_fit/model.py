"""The records of one cell's model, and the constants that several parts of the fit share.

Vectors are complex, east + i north, in metres and days. A variance is that of one component.

The model has three kinds of equations: pairs, images, and the terms of the prior. Each says that a weighted sum of
unknowns is normally distributed. So each has a modelled `variance`, a `residual` after the fit, and the
`posterior_variance` of its fitted value. Knots are the equally spaced times at which the position of the ice is an
unknown.
"""

from typing import Annotated, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.records import Records, make_dtype
from .._numerics.structs import Float, Integers

MIN_PAIRS = 2
"""The default for the fewest pairs that give a series. A single match may be chance, and nothing would reveal that."""
ENOUGH = 10
"""A cell needs this many different pairs to get its own smoothness, a season and a trend."""
LEAST_SEEN = 0.5
"""A window has no value if good pairs cover a smaller share of it, unless only two weeks are missing."""
BASELINE_EDGES_DAYS = (20.0, 40.0, 70.0, 120.0, 180.0, 270.0, 400.0)
"""Limits of the ranges of baselines. The pairs of one range stick or fail equally often."""
N_RANGES = len(BASELINE_EDGES_DAYS) + 1
BEND_SHARE = 0.25
"""The variance of the position between two knots, relative to that of a Brownian bridge with the variance of the
`EVENT` there. It is below 1 because speeds change gradually."""

# The two components, along and across the flow. After the last pass of the fit they are x and y instead.
ALONG = 0
ACROSS = 1

# The kinds of sensors.
RADAR = 0
SENTINEL_2 = 1
OTHER_OPTICAL = 2
N_SENSOR_KINDS = 3

# The kinds of terms (equations of the prior). Those before SLOW describe the motion of the ice.
EVENT = 0
"""A short-lived motion: the displacement between two adjacent knots that the random walk does not explain [m]."""
WALK = 1
"""The change of the random walk's velocity in a month [m per knot spacing]."""
TREND = 2
"""The steady change of the velocity [m/day per year]."""
WAVE = 3
"""The cosine or the sine of the velocity's yearly cycle [m/day]."""
OVERTONE = 4
"""The cosine or the sine of a higher harmonic of that cycle [m/day]."""
SLOW = 5
"""The monthly innovation of an autoregressive error that all optical images share, or all radar images [m]."""
DRIFT = 6
"""The spurious constant velocity that one kind of sensor adds to that of the ice [m/day]."""
SUN = 7
"""The amplitude of a yearly error of the position that is in phase with the sun [m]."""
SNOW = 8
"""The amplitude of a yearly error of the position that peaks a quarter of a year after that of `SUN` [m]."""
ANCHOR = 9
"""A prior for an unknown that no pair measures, such as the origin of the positions [m]."""
N_KINDS = 10

N_HARMONICS = 5
_ICE_SHAPES = (TREND, WAVE, WAVE) + (OVERTONE,) * (2 * N_HARMONICS - 2)
SHAPES = _ICE_SHAPES + (DRIFT,) * N_SENSOR_KINDS + (SUN, SNOW)
"""The kind of each basis function of time ("shape"): trend, harmonics, sensor drifts and shading. Their amplitudes are
the last unknowns, and fill whole 8 x 8 tiles of the matrix."""
N_SHAPES = len(SHAPES)
N_ICE_SHAPES = len(_ICE_SHAPES)
COSINE_SHAPE = SHAPES.index(WAVE)
SINE_SHAPE = COSINE_SHAPE + 1
FIRST_DRIFT_SHAPE = SHAPES.index(DRIFT)
SUN_SHAPE = SHAPES.index(SUN)
SNOW_SHAPE = SHAPES.index(SNOW)

Components = Annotated[Float, np.float64, 2]
"""One value along the flow and one across it; after the passes, one along x and one along y."""
AlongXY = Annotated[Float, np.float64, 2]
"""One value along x and one along y."""


class Pair:
    """The observation equation of a pair: its displacement is the difference of its images' apparent positions."""

    first: int
    """The index of the earlier image in `Cell.images`."""
    second: int
    """The index of the later image."""
    kind: int
    """The pair's category by satellites, source and baseline, as an index into `Cell.pair_scale`."""
    baseline_range: int
    """The index of the range of `BASELINE_EDGES_DAYS` in which the pair's baseline lies."""
    days: float
    """The time between the two images [day]."""
    displacement: complex
    """The measured displacement [m]."""
    stated_variance: AlongXY
    """The variance of the displacement that the input states [m2]."""
    weight: float
    """A robust factor on the precision, from 0 to 1. It is 0 for a pair that is not in the fit."""
    p_stuck: float
    """The probability that the match is stuck near zero displacement."""
    variance: Components
    """The variance of the pair's own noise [m2]."""
    residual: Components
    """The measured minus the fitted displacement [m]."""
    posterior_variance: Components
    """The variance of the fitted displacement [m2]."""


class Image:
    """The equation of one image: apparent position = true position + slowly varying errors + an independent error."""

    time: float
    """The time of acquisition [day]."""
    number: int
    """The index of the image among those of the whole block."""
    group: int
    """The group of satellites, which is the index in `Cell.image_scale`."""
    knot: int
    """The index of the last knot before the image."""
    knot_fraction: float
    """The time since that knot, as a fraction of the spacing."""
    unknown: int
    """The index of the unknown for the apparent position of the ice in this image."""
    unknowns: Annotated[Integers, np.int64, 5]
    """The indices of five unknowns: the apparent position, and the true position and the slowly varying error at the
    nodes before and after the image. The basis functions enter the equation separately."""
    coefficients: Annotated[Float, np.float64, 5]
    """The coefficients of `unknowns`: -1, and the weights of two linear interpolations."""
    stated_variance: AlongXY
    """The harmonic mean of the stated variances of the image's pairs [m2]."""
    inflation: float
    """A factor on the variance of this image alone. It gives the errors of images heavy tails."""
    error_variance: Components
    """The variance of the image's own error [m2]."""
    variance: Components
    """The variance of the image's own error, plus that of the ice's departure from a line between two knots [m2]."""
    position: Components
    """The fitted apparent position of the ice, relative to steady flow at `State.initial_velocity` [m]."""
    residual: Components
    """The fitted error of the image [m]."""
    posterior_variance: Components
    """The variance of that fitted error [m2]."""


class Term:
    """One equation of the prior: a weighted sum of unknowns is normally distributed around zero."""

    kind: int
    """The part of the model that the equation describes: a constant from `EVENT` to `ANCHOR`, which gives the unit."""
    unknowns: Annotated[Integers, np.int64, 4]
    """The indices of the unknowns in the weighted sum."""
    coefficients: Annotated[Float, np.float64, 4]
    """The coefficients of `unknowns`; 0 for those that a shorter sum does not need."""
    relative_variance: float
    """A fixed factor on the prior variance that all equations of this kind share."""
    inflation: float
    """An estimated factor on the variance of this equation alone. It gives heavy tails, so the velocity can jump."""
    variance: Components
    """The prior variance of the weighted sum of unknowns."""
    residual: Components
    """The posterior mean of the weighted sum of unknowns."""
    posterior_variance: Components
    """The posterior variance of the weighted sum of unknowns."""


class State:
    """The quantities that hold for a whole cell."""

    stated_variance: float
    """The typical stated variance of a pair [m2]."""
    kappa: float
    """The relative change of the velocity in a month that is expected before the fit."""
    is_corrected: bool
    """True if the pairs were corrected for sunlight."""
    initial_velocity: complex
    """The median velocity of the short pairs [m/day]. All unknowns are relative to steady flow at this velocity."""
    flow: complex
    """The mean velocity from the first image to the last [m/day]."""
    heading: complex
    """The direction of `flow`, as a unit vector."""
    reference_speed: float
    """The speed that scales the prior of velocity changes: the mean speed, but at least `Settings.slowest` [m/day]."""
    kind_variance: Annotated[Float, np.float64, N_KINDS]
    """The prior variance of each part of the model, from `EVENT` to `ANCHOR`."""
    across_share: float
    """The ratio of the prior variance of the ice's motion across the flow to that along the flow."""
    dof: float
    """The degrees of freedom from which the variances of pairs and images were learnt."""
    stuck_share: Annotated[Float, np.float64, N_RANGES]
    """The share of pairs that are stuck near zero displacement, in each range of baselines."""
    wild_share: Annotated[Float, np.float64, N_RANGES]
    """The share of pairs that are gross outliers, in each range of baselines."""


PAIR = make_dtype(Pair)
IMAGE = make_dtype(Image)
TERM = make_dtype(Term)
STATE = make_dtype(State)


class Layout(NamedTuple):
    """The times of a cell's knots, and the indices of some of its unknowns."""

    origin: float
    """The time of the first knot [day]."""
    spacing: float
    """The time between two knots [day]."""
    knots_per_month: int
    """The number of knot intervals in one monthly step of the random walk."""
    middle: float
    """The time halfway between the first image and the last [day]."""
    first_walk: int
    """The index of the unknown for the first velocity of the random walk."""
    last_walk: int
    """The index of the unknown for the last velocity of the random walk."""
    first_shape: int
    """The index of the unknown for the amplitude of the first basis function in `SHAPES`."""


class Cell(NamedTuple):
    """The model of one cell."""

    pairs: Records[Pair]
    """The pairs that may enter the fit."""
    images: Records[Image]
    """The images of these pairs, in the order of time."""
    terms: Records[Term]
    """The equations of the prior: an `EVENT` for each knot interval, then the steps of the `WALK`; `SHAPES` last."""
    knots: Integers
    """The indices of the unknowns for the ice's position at each knot, without the part from the basis functions."""
    shapes: Float
    """(images, N_SHAPES): the value of each basis function at the time of each image, for an amplitude of 1."""
    pair_scale: Float
    """The variance of a pair's own noise over its stated variance, for each kind of pair."""
    image_scale: Float
    """The variance of an image's error over the stated variance of its pairs, for each group of satellites."""
    layout: Layout
    state: Records[State]
    """An array of one record, because compiled code cannot change the fields of a tuple."""


class Estimate(NamedTuple):
    """A speed along the flow and its 1 sigma [m/day]."""

    speed: float
    sigma: float


class Settings(NamedTuple):
    """The options of a fit, from `AdaptiveOptions` and `Screening`."""

    spacing: float
    """The time between two knots [day]."""
    kappa: float
    """The relative change of the velocity in a month that is expected before the fit."""
    min_kappa: float
    """The lower limit of the estimated 1 sigma of the random walk's monthly step, relative to the speed."""
    max_kappa: float
    """The upper limit of that 1 sigma, and of the 1 sigma of a typical short-lived change of velocity."""
    slowest: float
    """Slower ice is expected to change as ice of this speed does [m/day]."""
    max_passes: int
    """The largest number of passes."""
    tolerance: float
    """The iteration may end once less than this share of the pairs enters or leaves the fit in a pass."""
    min_pairs: int
    """A cell with fewer pairs is not fitted."""
    floor: float
    """An error that is added in quadrature to that of each pair [m]."""
    slowdown: float
    """A pair can be stuck only if it moved less than this fraction of what the ice did. With 0, none is stuck."""
    contrast: float
    """Pairs can be stuck only once the good ones show motion by this many standard errors."""
    long_days: float
    """Pairs with a longer baseline enter the fit only after the shorter ones have been fitted alone."""
    is_corrected: bool = False
    """True if the pairs were corrected for sunlight."""
    pixel: float = 10.0
    """The side of a pixel of the images [m]."""


class Windows(NamedTuple):
    """The intervals of time over which each cell's velocity is averaged, and the rules for giving them a value."""

    spans: Float
    """(spans, 2): start and end [day]. The windows of the series come first, and then any other intervals."""
    is_defined: NDArray[np.bool_]
    """(windows,): False for windows that reach beyond all images."""
    min_count: float
    """A window has no value if fewer good pairs than this overlap it."""
    min_seen: float = np.nan
    """The share of a window that good pairs must cover; NaN for the rule of `LEAST_SEEN`."""
    drift: float = 0.0
    """1 sigma of a seasonal drift that is known to be in the pairs [m/day]."""
    common: float = 0.0
    """1 sigma of a steady error that all pairs are known to share [m/day]."""
    only_sparse: bool = False
    """True if the windows are wanted only of cells with fewer than `ENOUGH` pairs."""
    separates_level: bool = False
    """True if each cell's level is read by itself, and left out of the errors of the spans."""

"""The records of one cell's model, and the constants that its compiled functions share.

Vectors are complex, east + i north, in metres and days. Fields of two values hold the components along and across the
flow while the model is learnt, and along x and y when it is read.
"""

from typing import Any, NamedTuple

import numpy as np

JULIAN_YEAR = 365.25
OMEGA = 2 * np.pi / JULIAN_YEAR
MONTH_DAYS = 30.0
"""The step of the random walk and of the slow errors. kappa is the relative change of the velocity in this time."""
MIN_PAIRS = 2
"""Default of the fewest pairs of a series: where one of many was matched it may be a chance, and nothing shows it."""
ENOUGH = 10
"""Different pairs of a cell from which on it gets a smoothness, a season and a trend."""
LEAST_SEEN = 0.5
"""A window of which the pairs cover a smaller share has no value, unless only two weeks are missing."""

EVENT, WALK, TREND, WAVE, OVERTONE, SLOW, DRIFT, SUN, SNOW, ANCHOR, N_KINDS = range(11)
"""Kinds of terms. Those before SLOW are motion of the ice, the others errors of the images. SUN is a yearly wave in
phase with the sun, and SNOW one a quarter of a year later. ANCHOR fixes what no pair measures, such as the origin."""
BEND_SHARE = 0.25
"""Variance of the position between two knots, over that of a random walk with the same events: speeds change
gradually."""
N_HARMONICS, N_SYSTEMS = 5, 3
SHAPES = (TREND, WAVE, WAVE, *(OVERTONE,) * (2 * N_HARMONICS - 2), *(DRIFT,) * N_SYSTEMS, SUN, SNOW)
"""The terms that span the whole record. They are the last unknowns, and fill whole panels of the matrix."""
N_SHAPES, N_ICE_SHAPES = len(SHAPES), 1 + 2 * N_HARMONICS
BASELINE_EDGES_DAYS = (20.0, 40.0, 70.0, 120.0, 180.0, 270.0, 400.0)
"""Pairs between two of these baselines stick or fail equally often."""

_FIT = [("variance", "f8", 2), ("miss", "f8", 2), ("doubt", "f8", 2)]
"""The fields of a quantity that should be zero: its modelled variance, its fitted value, and the variance of that."""
PAIR = np.dtype(
    [
        *((name, "i8") for name in ("first", "second", "kind", "baseline")),
        ("days", "f8"),
        ("shift", "c16"),
        ("stated", "f8", 2),  # variance along x and y
        ("weight", "f8"),  # 0 unless the pair is good
        ("stuck", "f8"),  # probability
        *_FIT,
    ]
)
IMAGE = np.dtype(
    [
        *((name, "i8") for name in ("group", "knot")),
        ("time", "f8"),
        ("stated", "f8", 2),  # typical variance of its pairs along x and y
        ("local", "f8"),  # factor on the variance of this image alone
        ("own", "f8", 2),  # the part of `variance` that is error; the rest is motion between knots
        ("position", "f8", 2),
        ("at", "i8", 5),  # unknowns: its position, then the knots and the slow errors around it
        ("factor", "f8", 5),
        *_FIT,
    ]
)
TERM = np.dtype([("kind", "i8"), ("size", "f8"), ("local", "f8"), ("at", "i8", 4), ("factor", "f8", 4), *_FIT])
"""A weighted sum of unknowns, whose variance is the level of its kind times `size` and `local`."""
STATE = np.dtype(
    [
        *((name, "f8") for name in ("origin", "spacing", "middle")),  # of the knots and of the record [day]
        ("border", "i8"),  # the first unknown of the `SHAPES`
        ("start", "c16"),  # velocity to which all positions are relative
        ("flow", "c16"),  # mean velocity
        ("heading", "c16"),
        ("pace", "f8"),  # speed to which changes are relative
        ("stated", "f8"),  # typical variance of a pair
        ("kappa", "f8"),  # expected
        ("is_corrected", "i8"),  # for sunlight
        ("level", "f8", N_KINDS),
        ("across", "f8"),  # the variances of the ice across the flow, over those along it
        ("freedom", "f8"),  # degrees of freedom from which the errors were learnt
        ("stuck", "f8", len(BASELINE_EDGES_DAYS) + 1),  # shares of the pairs
        ("wild", "f8", len(BASELINE_EDGES_DAYS) + 1),
        ("shading", "f8"),  # root mean square of the velocity that shading adds across the flow
        ("lasting", "f8"),  # variance of an error of the velocity that partly stuck pairs leave for months
        ("steady", "f8"),  # and of one that is the same at all times
    ]
)


class Cell(NamedTuple):
    """The model of one cell."""

    pairs: Any
    images: Any
    """The images of the cell, in the order of time."""
    terms: Any
    """First an EVENT between each two knots, then the steps of the WALK; last the `SHAPES`."""
    knots: Any
    """The unknowns of the position of the ice, less the shapes."""
    shapes: Any
    """The values of the `SHAPES` at each image, row by row."""
    pair_scale: Any
    image_scale: Any
    """Factors on the stated variances: of the noise for each kind of pair, of an image's error for each group."""
    state: Any
    """One record."""


class Settings(NamedTuple):
    """The options of a fit; see `AdaptiveOptions` and `Screening`."""

    spacing: float
    kappa: float
    least_kappa: float
    most_kappa: float
    slowest: float
    """[m/day]"""
    passes: int
    tolerance: float
    min_pairs: int
    floor: float
    slowdown: float
    """0 where no pair counts as stuck."""
    contrast: float
    long: float
    is_corrected: bool = False
    """True if the pairs were corrected for sunlight."""

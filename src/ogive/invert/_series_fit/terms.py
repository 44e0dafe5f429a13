"""The prior of a cell: its knots in time, the equations ("terms") on its unknowns, and each image's interpolation."""

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.records import Records
from .._calendar import MONTH_DAYS
from .._numerics.skyline import TILE
from .._numerics.structs import JIT, Integers
from .model import ANCHOR, EVENT, N_SHAPES, OVERTONE, RADAR, SHAPES, SLOW, TERM, WALK, Image, Layout, Term
from .unknowns import Unknowns, order_unknowns

SLOW_CORRELATION = 0.7
"""The lag-one correlation of the monthly autoregressive error: a state of the surface lasts for about a season."""
_UNKNOWN_VELOCITY_VARIANCE = 1e10
"""The prior variance of the random walk's first velocity, as a multiple of a pair's stated variance. It keeps the
system non-singular while no pair is good."""


@njit(**JIT)
def build_prior(
    images: Records[Image], sensor_kind: Integers, spacing: float
) -> tuple[Records[Term], Integers, Layout]:
    """Return the equations of a cell's prior, the indices of the unknowns at its knots, and its `Layout`.

    Changes: `knot`, `knot_fraction`, `unknown`, `unknowns` and `coefficients` of the images.
    """
    knots_per_month = max(round(MONTH_DAYS / spacing), 1)
    month_days = knots_per_month * spacing
    # Knots lie on one calendar for all cells and all selections of pairs.
    origin = np.floor(images[0].time / month_days) * month_days
    n_months = int((images[-1].time - origin) / month_days) + 1
    n_slow = 1
    for image in images:
        image.knot = min(int((image.time - origin) / spacing), n_months * knots_per_month - 1)
        if sensor_kind[image.group] == RADAR:
            n_slow = 2

    unknowns = order_unknowns(images, sensor_kind.size, n_months, knots_per_month, n_slow)
    middle = (images[0].time + images[-1].time) / 2
    first_shape = (unknowns.size + TILE - 1) // TILE * TILE
    layout = Layout(origin, spacing, knots_per_month, middle, unknowns.walk[0], unknowns.walk[-1], first_shape)
    _place_images(images, sensor_kind, unknowns, layout)
    return _list_terms(unknowns, layout), unknowns.knots, layout


@njit(**JIT)
def _place_images(images: Records[Image], sensor_kind: Integers, unknowns: Unknowns, layout: Layout) -> None:
    """Write each image's equation: the interpolated position and slowly varying error, minus its apparent position."""
    month_days = layout.knots_per_month * layout.spacing
    for i in range(images.size):
        image = images[i]
        month = image.knot // layout.knots_per_month
        month_fraction = (image.time - layout.origin) / month_days - month
        slow = month
        if sensor_kind[image.group] == RADAR:
            slow += unknowns.walk.size
        image.knot_fraction = (image.time - layout.origin) / layout.spacing - image.knot
        image.unknown = unknowns.images[i]
        equation = (
            (image.unknown, -1.0),
            (unknowns.knots[image.knot], 1.0 - image.knot_fraction),
            (unknowns.knots[image.knot + 1], image.knot_fraction),
            (unknowns.slow[slow], 1.0 - month_fraction),
            (unknowns.slow[slow + 1], month_fraction),
        )
        for k, (unknown, coefficient) in enumerate(equation):
            image.unknowns[k] = unknown
            image.coefficients[k] = coefficient


@njit(**JIT)
def _list_terms(unknowns: Unknowns, layout: Layout) -> Records[Term]:
    """Return the equations of the prior: one for each unknown other than the apparent positions in the images."""
    knots = unknowns.knots
    walk = unknowns.walk
    slow = unknowns.slow
    terms: Records[Term] = np.zeros(layout.first_shape + N_SHAPES - unknowns.images.size, TERM)
    n = 0
    for k in range(knots.size - 1):
        # The velocity of the walk is interpolated to the middle between the two knots.
        month = k // layout.knots_per_month
        fraction = (k % layout.knots_per_month + 0.5) / layout.knots_per_month
        summed = (knots[k], knots[k + 1], walk[month], walk[month + 1])
        _set_sum(terms[n], EVENT, 1.0, summed, (-1.0, 1.0, fraction - 1, -fraction))
        n += 1
    months_per_step = layout.knots_per_month * layout.spacing / MONTH_DAYS
    for month in range(walk.size - 1):
        _set_difference(terms[n], WALK, months_per_step, walk[month + 1], walk[month], 1.0)
        n += 1
    for k in range(slow.size):
        if k % walk.size == 0:
            _set_single(terms[n], SLOW, 1.0, slow[k])
        else:
            _set_difference(terms[n], SLOW, 1 - SLOW_CORRELATION**2, slow[k], slow[k - 1], SLOW_CORRELATION)
        n += 1
    _set_single(terms[n], ANCHOR, 1.0, knots[0])
    _set_single(terms[n + 1], ANCHOR, _UNKNOWN_VELOCITY_VARIANCE, walk[0])
    n += 2
    for padding in range(unknowns.size, layout.first_shape):
        _set_single(terms[n], ANCHOR, 1.0, padding)
        n += 1
    for shape in range(N_SHAPES):
        harmonic = (shape + 1) // 2 if SHAPES[shape] == OVERTONE else 1
        _set_single(terms[n + shape], SHAPES[shape], 1 / harmonic, layout.first_shape + shape)
    return terms


@njit(**JIT)
def _set_single(term: Term, kind: int, relative_variance: float, unknown: int) -> None:
    """Set `term` to a zero-mean normal prior on one unknown."""
    _set_difference(term, kind, relative_variance, unknown, unknown, 0.0)


@njit(**JIT)
def _set_difference(term: Term, kind: int, relative_variance: float, unknown: int, other: int, factor: float) -> None:
    """Set `term` to a zero-mean normal prior on `unknown` minus `factor` times `other`."""
    _set_sum(term, kind, relative_variance, (unknown, other, unknown, unknown), (1.0, -factor, 0.0, 0.0))


@njit(**JIT)
def _set_sum(
    term: Term, kind: int, relative_variance: float, unknowns: tuple[int, ...], coefficients: tuple[float, ...]
) -> None:
    """Set `term` to a zero-mean normal prior on a weighted sum of four unknowns."""
    term.kind = kind
    term.relative_variance = relative_variance
    term.inflation = 1.0
    for k in range(len(unknowns)):
        term.unknowns[k] = unknowns[k]
        term.coefficients[k] = coefficients[k]

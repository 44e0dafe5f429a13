"""The test that the ground of a mask is stationary in a pair, and the warnings where it is not.

A mask made from outlines of ice also holds sea ice, mélange and the glaciers that the file lacks. Each pair is tested
independently, so that its correction does not change when others are added.
"""

import logging
from enum import IntEnum

import numpy as np
from numpy.typing import NDArray

from ...core._runtime.words import format_count
from ...core.provenance import MIN_NOTED_SHARE
from .rigid import RADII_PX, Complex, Population, count_neighbours, find_populations

log = logging.getLogger("ogive")

MIN_GROUND_FRACTION, LARGE_FRACTION = 0.03, 0.2
"""Fractions of the stable vectors: the smallest that can be the true ground, and the smallest that merits a warning."""
MIN_VECTORS = 20
"""Fewest vectors in a cluster: more than overlap in one chip four cells wide, which agree anyway."""
MOTION_THRESHOLD_PX = 1.0
"""Vectors further than this from the ground are moving, and ground that scatters more is not stationary [px]."""
_MASK_ADVICE = "name sea ice, mélange and lakes as water, or the ground that stands still as rock"


class Ground(IntEnum):
    """State of the stable ground in a pair. From `TOO_FAR` on, the pair stays uncorrected."""

    STILL = 0
    PARTLY_MOVING = 1
    TOO_FAR = 2
    AMBIGUOUS = 3


def check_ground(vectors: Complex, shift: complex, scatter: float, limit: float) -> tuple[Ground, Population | None]:
    """Test whether the supposedly stable ground of a pair stands still, from the clusters of its finite vectors.

    Parameters
    ----------
    vectors : (cells,) complex
        Displacements [px].
    shift, scatter : complex, float
        Their clipped median and robust sigma [px].
    limit : float
        Largest offset of the scenes [px], infinite if unknown.

    Returns
    -------
    Ground
    Population or None
        The vectors to take the shift from, if not all of them.
    """
    min_fraction = max(MIN_GROUND_FRACTION, MIN_VECTORS / vectors.size)
    # Two populations that can be distinguished lie at least three of the smallest radii apart.
    mixed = np.mean(np.abs(vectors - shift) > 3 * RADII_PX[0]) >= min_fraction
    populations = find_populations(vectors, min_fraction) if mixed else []
    plausible = abs(shift) <= limit and (scatter <= MOTION_THRESHOLD_PX or np.isinf(limit))

    def contains_median(population: Population) -> bool:
        return abs(population.centre - shift) <= population.radius

    # 1. Rigid populations that may be the ground: the majority, large ones, and those much nearer to zero.
    candidates = [
        p
        for p in populations
        if abs(p.centre) <= limit
        and (contains_median(p) or p.fraction >= LARGE_FRACTION or abs(p.centre) < abs(shift) / 2)
    ]
    if not candidates:
        if not plausible:
            return Ground.TOO_FAR if abs(shift) > limit else Ground.AMBIGUOUS, None
        return Ground.PARTLY_MOVING if _has_moving_part(vectors, shift, scatter) else Ground.STILL, None
    # 2. The nearest to zero is the ground, unless another one has as good a claim.
    nearest, *others = candidates
    if any(contains_median(p) or abs(p.centre) < 2 * abs(nearest.centre) for p in others):
        return Ground.AMBIGUOUS, None
    if not contains_median(nearest):
        outvoted = plausible and (nearest.fraction < LARGE_FRACTION or abs(nearest.centre) > abs(shift))
        return (Ground.AMBIGUOUS, None) if outvoted else (Ground.PARTLY_MOVING, nearest)
    if others or _has_moving_part(vectors, nearest.centre, 0.0):
        return Ground.PARTLY_MOVING, nearest
    return Ground.STILL, None


def _has_moving_part(vectors: Complex, shift: complex, scatter: float) -> bool:
    """Return True if many vectors are far from the ground and agree with each other, as chance matches do not."""
    distant = vectors[np.abs(vectors - shift) > max(MOTION_THRESHOLD_PX, 4 * scatter)]
    if distant.size < LARGE_FRACTION * vectors.size:
        return False
    fraction = float(count_neighbours(distant, np.array([MOTION_THRESHOLD_PX]))[1].max())
    return fraction >= LARGE_FRACTION and fraction * distant.size >= 2 * MIN_VECTORS


def warn_of_ground(
    ground: NDArray[np.integer], enough: NDArray[np.bool_], limits: NDArray[np.float64], min_count: int
) -> None:
    """Log how many pairs stay uncorrected and why, and in how many a part of the mask moves.

    The arrays hold only the pairs that have a vector: in the others there is nothing to correct.

    Parameters
    ----------
    ground : (pairs,) of Ground
    enough : (pairs,)
        True where a pair has `min_count` stable vectors.
    limits : (pairs,)
        Largest offsets [m].
    min_count : int
    """
    too_far = enough & (ground == Ground.TOO_FAR)
    ambiguous = enough & (ground == Ground.AMBIGUOUS)
    moving = ground == Ground.PARTLY_MOVING
    limit = float(limits[too_far].max(initial=0.0))
    is_one = enough.size == 1
    uncorrected = f"{'stays' if is_one else 'stay'} uncorrected, because"
    they, their, have, are = ("it", "its", "has", "is") if is_one else ("they", "their", "have", "are")
    for pairs, problem, fix in (
        (
            ~enough & ~moving,
            f"{uncorrected} {they} {have} fewer than {min_count} valid vectors on stable ground",
            "take a larger area, more rock or a smaller buffer, or leave out cloudy scenes",
        ),
        (
            too_far,
            f"{uncorrected} {their} stable ground moves by more than the {limit:g} m that such scenes can lie apart",
            f"{_MASK_ADVICE}; if the scenes do lie so far apart, raise max_offset",
        ),
        (ambiguous | (moving & ~enough), f"{uncorrected} {their} stable ground does not move as one", _MASK_ADVICE),
        (
            moving & enough,
            f"{have} a large part of {their} stable ground in motion, and {are} corrected by the rest",
            _MASK_ADVICE,
        ),
    ):
        if pairs.any():
            is_minor = not enough[pairs].any() and pairs.mean() < MIN_NOTED_SHARE
            level = logging.INFO if is_minor else logging.WARNING
            log.log(level, "%d of %s %s: %s", pairs.sum(), format_count(pairs.size, "pair"), problem, fix)

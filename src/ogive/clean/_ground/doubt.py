"""Whether the ground of a mask stands still in a pair, and the warnings where it does not.

A mask made from outlines of ice also holds sea ice, mélange and the glaciers that the file lacks. Each pair is tested
by itself, so that its correction does not change when others are added.
"""

import logging
from enum import IntEnum

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...core import grid
from .rigid import RADII, Complex, Population, count_neighbours, find_populations, fit_drift

log = logging.getLogger("ogive")

SMALL_PART, LARGE_PART = 0.03, 0.2
"""Shares of the stable vectors: the least that can be the true ground, and the least that is worth a warning."""
MIN_VECTORS = 20
"""Fewest vectors of a population: more than overlap in one chip of four cells across, which agree by themselves."""
APART = 1.0
"""Vectors further from the ground move, and ground that scatters more does not stand still [px]."""
_NAME_THE_GROUND = "name sea ice, mélange and lakes as water, or the ground that stands still as rock"


class Ground(IntEnum):
    """What the stable vectors of a pair show. From `TOO_FAR` on, the pair stays uncorrected."""

    STILL = 0
    PARTLY_MOVING = 1
    TOO_FAR = 2
    AMBIGUOUS = 3


def check_ground(vectors: Complex, shift: complex, scatter: float, limit: float) -> tuple[Ground, Population | None]:
    """Test the finite stable vectors of a pair against their median.

    Parameters
    ----------
    vectors : (n,) complex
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
    least = max(SMALL_PART, MIN_VECTORS / vectors.size)
    # Two populations that can be distinguished lie at least three of the smallest radii apart.
    mixed = np.mean(np.abs(vectors - shift) > 3 * RADII[0]) >= least
    populations = find_populations(vectors, least) if mixed else []
    plausible = abs(shift) <= limit and (scatter <= APART or np.isinf(limit))

    def holds_median(population: Population) -> bool:
        return abs(population.centre - shift) <= population.radius

    # 1. Rigid populations that may be the ground: the majority, large ones, and those much nearer to zero.
    contenders = [
        p
        for p in populations
        if abs(p.centre) <= limit and (holds_median(p) or p.share >= LARGE_PART or abs(p.centre) < abs(shift) / 2)
    ]
    if not contenders:
        if not plausible:
            return Ground.TOO_FAR if abs(shift) > limit else Ground.AMBIGUOUS, None
        return Ground.PARTLY_MOVING if _has_moving_part(vectors, shift, scatter) else Ground.STILL, None
    # 2. The nearest to zero is the ground, unless another one has as good a claim.
    nearest, *others = contenders
    if any(holds_median(p) or abs(p.centre) < 2 * abs(nearest.centre) for p in others):
        return Ground.AMBIGUOUS, None
    if not holds_median(nearest):
        outvoted = plausible and (nearest.share < LARGE_PART or abs(nearest.centre) > abs(shift))
        return (Ground.AMBIGUOUS, None) if outvoted else (Ground.PARTLY_MOVING, nearest)
    if others or _has_moving_part(vectors, nearest.centre, 0.0):
        return Ground.PARTLY_MOVING, nearest
    return Ground.STILL, None


def _has_moving_part(vectors: Complex, shift: complex, scatter: float) -> bool:
    """Whether many vectors lie apart from the ground and agree with each other, as chance matches do not."""
    apart = vectors[np.abs(vectors - shift) > max(APART, 4 * scatter)]
    if apart.size < LARGE_PART * vectors.size:
        return False
    share = float(count_neighbours(apart, np.array([APART]))[1].max())
    return share >= LARGE_PART and share * apart.size >= 2 * MIN_VECTORS


def warn_of_ground(
    ground: NDArray[np.integer], enough: NDArray[np.bool_], limits: NDArray[np.float64], min_count: int
) -> None:
    """Log how many pairs stay uncorrected and why, and in how many a part of the mask moves.

    Parameters
    ----------
    ground : (M,) of Ground
    enough : (M,)
        Whether a pair has `min_count` stable vectors.
    limits : (M,)
        Largest offsets [m].
    min_count : int
    """
    too_far, ambiguous = enough & (ground == Ground.TOO_FAR), enough & (ground == Ground.AMBIGUOUS)
    moving = ground == Ground.PARTLY_MOVING
    limit = float(limits[too_far].max(initial=0.0))
    uncorrected = "stay uncorrected, because"
    for pairs, what, fix in (
        (
            ~enough & ~moving,
            f"{uncorrected} they have fewer than {min_count} valid vectors on stable ground",
            "take a larger area, more rock or a smaller buffer, or leave out cloudy scenes",
        ),
        (
            too_far,
            f"{uncorrected} their stable ground moves by more than the {limit:g} m that such scenes can lie apart",
            f"{_NAME_THE_GROUND}; if the scenes do lie so far apart, raise max_offset",
        ),
        (ambiguous | (moving & ~enough), f"{uncorrected} their stable ground does not move as one", _NAME_THE_GROUND),
        (
            moving & enough,
            "have a large part of their stable ground in motion, and are corrected by the rest",
            _NAME_THE_GROUND,
        ),
    ):
        if pairs.any():
            log.warning("%d of %d pairs %s: %s", pairs.sum(), pairs.size, what, fix)


def warn_of_drift(corrected: xr.Dataset, pixel: float) -> None:
    """Log if the shifts that were subtracted grow with the baseline: the whole mask lies on ice then.

    It takes more than a pixel in the longest pair, because shadows wander by a fraction of one through a season.
    """
    used = corrected["stable_shift_flag"].values == 1
    if not used.any():
        return
    days = grid.pair_days(corrected).values[used]
    rates = corrected["vx_stable_shift"].values[used] + 1j * corrected["vy_stable_shift"].values[used]
    first, second = (corrected[f"acquisition_date_img{k}"].values[used] for k in (1, 2))
    drift = fit_drift(rates * days / grid.YEAR_DAYS / pixel, first, second, days)
    if drift.speed > drift.margin and drift.speed * days.max() > APART:
        text = "the stable ground moves steadily at %.3g m/yr, which the correction takes from all velocities: %s"
        log.warning(text, drift.speed * pixel * grid.YEAR_DAYS, _NAME_THE_GROUND)

"""The class of each pair of a cell: good, stuck near zero, or wild.

A pair is judged by what all other pairs predict for it. Good and stuck matches follow Student's t with 4 degrees of
freedom. The shares of the classes are learnt for each range of baselines.
"""

from typing import Any

import numpy as np

from ...core._jit.cache import njit
from .._numerics.median import make_full, square
from .._numerics.structs import JIT
from .model import Cell, Settings

FULL_WEIGHT_SQUARE = 3.0
"""A good pair whose squared miss exceeds so many variances loses weight in proportion."""
_LEAST_STATED_SHARE = 0.25
"""Pairs may agree far better than they state. Yet none is judged by less than half its stated error."""
_STUCK_PRIOR, _STUCK_PRIOR_STEP, _MOST_STUCK = 0.02, 0.08, 0.98
"""Expected share of stuck pairs at the shortest baselines, its growth with each range, and its limit."""
_STUCK_FRACTION = 0.05
"""A stuck match may still follow the ice by this fraction."""
_WILD_PRIOR, _WILD_PRIOR_PAIRS, _MOST_WILD = 0.02, 5.0, 0.5
_WILD_SIGMAS = 10.0
"""Wild matches scatter by so many errors, and by the displacement of the ice."""
_SPARED_SHARE = 0.5
"""A pair stays for one more pass if it surprises less than this share of the worst pair of its images."""


@njit(**JIT)
def start_classes(cell: Cell) -> None:
    """Set the shares of the classes to what is expected."""
    state = cell.state[0]
    for k in range(state.stuck.size):
        state.stuck[k], state.wild[k] = _STUCK_PRIOR + _STUCK_PRIOR_STEP * k, _WILD_PRIOR


@njit(**JIT)
def classify(cell: Cell, settings: Settings, longest: float, seen: tuple[float, float]) -> float:
    """Weigh the good pairs, let in those up to a baseline, and learn the shares. Returns the share that changed.

    `seen` is the speed that the good pairs show so far, and its error.
    """
    # Noisy short pairs never veto precise long ones: a pair can be stuck only where the ice is known to move.
    is_moving = seen[0] > settings.contrast * seen[1] and settings.slowdown > 0
    state, n_ranges, changed = cell.state[0], cell.state[0].stuck.size, 0
    count, n_clear = make_full(n_ranges, 0.0), make_full(n_ranges, 0.0)
    n_stuck, n_wild = make_full(n_ranges, 0.0), make_full(n_ranges, 0.0)
    speed = seen[0] * is_moving
    is_good, misfits = make_full(cell.pairs.size, 0), make_full(cell.pairs.size, 0.0)
    surprises, worst = make_full(cell.pairs.size, 0.0), make_full(cell.images.size, 0.0)
    for j in range(cell.pairs.size):
        pair, k = cell.pairs[j], cell.pairs[j].baseline
        good, pair.stuck, wild, clarity, misfits[j], surprises[j] = _judge(cell, pair, settings.slowdown, speed)
        count[k], n_clear[k] = count[k] + 1, n_clear[k] + clarity * (1 - wild)
        n_stuck[k], n_wild[k] = n_stuck[k] + pair.stuck, n_wild[k] + wild
        is_good[j] = good > 0.5 and (pair.weight > 0 or pair.days < longest)
        for i in (pair.first, pair.second):
            worst[i] = max(worst[i], surprises[j] * (pair.weight > 0))
    for j in range(cell.pairs.size):
        pair = cell.pairs[j]
        # One wild pair in the fit makes the other pairs of its images look wild, too. The worst leave first.
        is_spared = pair.stuck < 0.5 and surprises[j] < _SPARED_SHARE * max(worst[pair.first], worst[pair.second])
        stays = is_good[j] > 0 or (pair.weight > 0 and is_spared)
        changed += stays != (pair.weight > 0)
        # All or nothing: hundreds of stuck pairs with a little weight each would add up to a precise zero.
        pair.weight = stays / max(misfits[j] / FULL_WEIGHT_SQUARE, 1.0)
    share = _MOST_STUCK
    for k in range(n_ranges - 1, -1, -1):
        if count[k]:  # shorter pairs never stick more often than longer ones
            share = min(share, (n_stuck[k] + _STUCK_PRIOR + _STUCK_PRIOR_STEP * k) / (n_clear[k] + 1))
        state.stuck[k] = share
        state.wild[k] = min((n_wild[k] + _WILD_PRIOR * _WILD_PRIOR_PAIRS) / (count[k] + _WILD_PRIOR_PAIRS), _MOST_WILD)
    return changed / int(cell.pairs.size)


@njit(**JIT, inline="always")
def _judge(cell: Cell, pair: Any, slowdown: float, speed: float) -> Any:
    """Return the probabilities of the three classes, and how clearly the ice moves in this pair, from 0 to 1.

    Then its squared miss: in its own variance, and in that of the prediction from all other pairs.
    """
    state = cell.state[0]
    stated, noise = (pair.stated[0] + pair.stated[1]) / 2, (pair.variance[0] + pair.variance[1]) / 2
    widening, area, surprise, misfit, doubt = max(1.0, _LEAST_STATED_SHARE * stated / noise), 1.0, 0.0, 0.0, 0.0
    for c in (1, 0):
        # Without this pair its miss, and the variance of the prediction, would be larger by the same factor.
        gain = 1 / max(1 - pair.weight * pair.doubt[c] / pair.variance[c], 1e-6)
        doubt = pair.doubt[c] * gain
        variance = widening * pair.variance[c] + doubt
        area, surprise = area * variance, surprise + (pair.miss[c] * gain) ** 2 / variance
        misfit += pair.miss[c] ** 2 / (pair.variance[c] + (0.0 if pair.weight > 0 else doubt))
    # By the speed of all good pairs: stuck pairs that have slowed one year must not make the ice look still there.
    motion = (speed * pair.days) ** 2
    clarity = motion / (motion + doubt) if speed > 0 else 0.0
    near_zero = stated + _STUCK_FRACTION**2 * motion
    is_slow = (pair.shift * state.heading.conjugate()).real < slowdown * speed * pair.days
    may_stick, may_fail = state.stuck[pair.baseline] * clarity, state.wild[pair.baseline]
    good = (1 - may_fail) * (1 - may_stick) / ((1 + surprise / 4) ** 3 * np.sqrt(area))
    stuck = (1 - may_fail) * may_stick * is_slow / ((1 + square(pair.shift) / (4 * near_zero)) ** 3 * near_zero)
    wild = may_fail / (_WILD_SIGMAS**2 * (max(stated, noise) + doubt) + motion)
    share = 1 / (good + stuck + wild)
    return good * share, stuck * share, wild * share, clarity, misfit, surprise

"""The variances of a cell's model: what is expected of them, and what its pairs teach.

A variance has the highest marginal likelihood where the energy that the fit puts into its terms, in units of that
variance, equals the number of parameters that they use. Residuals are thus divided by the freedom that the fit has
left them, and cannot collapse. Each variance has a log-normal prior, which decides where pairs are few.
"""

from typing import Any

import numpy as np

from ...core._jit.cache import njit
from .._numerics.median import make_full
from .._numerics.structs import JIT
from .classes import FULL_WEIGHT_SQUARE
from .model import BEND_SHARE, DRIFT, ENOUGH, EVENT, N_KINDS, SLOW, SNOW, SUN, WALK, Cell, Settings

_PAIR_SHARE, _IMAGE_SHARE = 0.5, 0.25
"""Expected shares of a pair's stated variance that are its own, and that come with each of its images."""
_EVENT_KAPPAS, _WALK_KAPPAS = 0.7, 0.4
"""Expected 1 sigma of the velocity between two knots, and of a month's step, in units of kappa times the speed."""
_TREND_FRACTION, _WAVE_FRACTION, _OVERTONE_FRACTION, _DRIFT_FRACTION = 0.1, 0.3, 0.05, 0.005
"""Expected 1 sigma in units of the speed; that of the trend is per year."""
_SLOW_SIGMAS = 0.4
"""Expected slow error, in stated errors of a pair."""
_SUN_RATIO, _SNOW_RATIO = 3.5, 1.2
"""Expected amplitudes of the shading, in slow errors: surfaces that change from month to month also cast shadows.
Shading along the flow looks like a season, so these ratios stand in for what a cell cannot measure."""
_MOST_SHADING_SIGMAS = 2.5
"""Largest amplitude along the flow that counts as evidence of shading, in stated errors of a pair."""
_ACROSS_SHARE = 0.01
"""Expected variance of the motion across the flow, over that along it."""
_SPREADS = (1.0, 2.0, 1.5, 1.0, 2.5, 2.0, 3.0)
"""1 sigma of the logarithm of the variances of the kinds before SUN; 1 for those of pairs and images."""
_CLIPPED_SHARE = 1 - np.exp(-FULL_WEIGHT_SQUARE / 2)
"""Share of the variance of normal errors that their robust weights leave."""
_MOST_ENERGY = 12.0
"""No single miss teaches a shared variance more than this: an outlier must not widen the errors that judge it."""
_IMAGE_TAILS, _ICE_TAILS = 8.0, 1.0
"""Degrees of freedom of Student's t: a few images are far off, and the velocity may jump by any amount."""
_GROWTH = 10.0
"""Largest factor on the variance of an event in one pass, so that a wild pair leaves before it becomes one."""
_NEIGHBOUR_WEIGHT = 0.5
"""Ice that changes fast does so for a while, so events and steps learn their size with those beside them."""
_CALM_FRACTION = 0.3
"""Changes of the running median up to this fraction of the speed are no sign of a jump."""


@njit(**JIT)
def start_variances(cell: Cell, running: Any, spread: float) -> None:
    """Set all variances to what is expected, but loosen the ice where the running median jumps."""
    state = cell.state[0]
    for k in range(cell.pair_scale.size):
        cell.pair_scale[k] = _PAIR_SHARE * spread
    for k in range(cell.image_scale.size):
        cell.image_scale[k] = _IMAGE_SHARE
    for kind in range(N_KINDS):
        state.level[kind] = _expect(state, kind)
    state.across, n = _ACROSS_SHARE, running.size
    per_month = 1
    while per_month < n and cell.terms[per_month].at[2] == cell.terms[0].at[2]:
        per_month += 1
    for k in range(n if cell.pairs.size >= ENOUGH else 0):
        before, after = running[max(k - per_month, 0)], running[min(k + per_month, n - 1)]
        jump = max(abs(running[k] - before), abs(running[k] - after))
        excess = max(jump**2 - (_CALM_FRACTION * state.pace) ** 2, 0.0) * state.spacing**2
        cell.terms[k].local += excess / (4 * state.level[EVENT])
        cell.terms[n + k // per_month].local += excess / (per_month * state.level[WALK])


@njit(**JIT)
def _expect(state: Any, kind: int) -> float:
    """Return the expected variance of a kind of term."""
    pace, step, slow = state.pace, state.kappa * state.pace * state.spacing, np.sqrt(state.level[SLOW])
    sun = (_SNOW_RATIO if state.is_corrected else _SUN_RATIO) * slow
    sigmas = (
        *(_EVENT_KAPPAS * step, _WALK_KAPPAS * step),
        *(_TREND_FRACTION * pace, _WAVE_FRACTION * pace, _OVERTONE_FRACTION * pace),
        *(_SLOW_SIGMAS * np.sqrt(state.stated), _DRIFT_FRACTION * pace, sun, _SNOW_RATIO * slow),
        np.sqrt(state.stated),
    )
    return float(sigmas[kind] ** 2)


@njit(**JIT)
def set_variances(cell: Cell, axis: complex, across: float) -> float:
    """Give pairs, images and terms their variances along an axis and across it; return a term's largest change."""
    state, x, y, change = cell.state[0], axis.real**2, axis.imag**2, 1.0
    for term in cell.terms:
        variance = state.level[term.kind] * term.size * term.local
        change = max(change, variance / term.variance[0], term.variance[0] / variance)
        term.variance[0], term.variance[1] = variance, variance * (across if term.kind < SLOW else 1.0)
    for c in range(2):
        for pair in cell.pairs:
            pair.variance[c] = cell.pair_scale[pair.kind] * (x * pair.stated[c] + y * pair.stated[1 - c])
        for image in cell.images:
            image.own[c] = cell.image_scale[image.group] * image.local * (x * image.stated[c] + y * image.stated[1 - c])
            # Between two knots the ice leaves the straight line, as far as events allow.
            bend = BEND_SHARE * image.factor[1] * image.factor[2] * cell.terms[image.knot].variance[c]
            image.variance[c] = image.own[c] + bend
    return float(np.sqrt(change) - 1)


@njit(**JIT)
def _improve(variance: float, energy: float, used: float, expected: float, spread: float) -> float:
    """Return a better variance: one step of MacKay's iteration, with a log-normal prior."""
    prior = 2 / spread**2
    pull = prior * np.log(expected / variance)
    return float(variance * (energy + prior + max(pull, 0.0)) / (used + prior + max(-pull, 0.0)))


@njit(**JIT)
def learn_errors(cell: Cell) -> None:
    """Improve the variances of pairs and images."""
    state, least = cell.state[0], 1e-4  # a consistent network has no residuals
    state.freedom = 0.0
    energy, used = make_full(cell.pair_scale.size, 0.0), make_full(cell.pair_scale.size, 0.0)
    for pair in cell.pairs:
        for c in range(2 * (pair.weight > 0)):
            precision = pair.weight / pair.variance[c]
            energy[pair.kind] += min(precision * pair.miss[c] ** 2, _MOST_ENERGY)
            used[pair.kind] += _CLIPPED_SHARE * max(1 - precision * pair.doubt[c], 0.0)
    for k in range(energy.size):
        cell.pair_scale[k] = max(_improve(cell.pair_scale[k], energy[k], used[k], _PAIR_SHARE, 1.0), least)
        state.freedom += used[k]
    energy, used = make_full(cell.image_scale.size, 0.0), make_full(cell.image_scale.size, 0.0)
    for image in cell.images:
        own_energy = own_used = 0.0
        for c in range(2):
            share = image.own[c] / image.variance[c]
            own_energy += share * image.miss[c] ** 2 / image.variance[c]
            own_used += share * max(1 - image.doubt[c] / image.variance[c], 0.0)
        energy[image.group] += min(own_energy, _MOST_ENERGY)
        used[image.group] += own_used
        image.local = (_IMAGE_TAILS + own_energy * image.local) / (_IMAGE_TAILS + own_used)
    for k in range(energy.size):
        cell.image_scale[k] = max(_improve(cell.image_scale[k], energy[k], used[k], _IMAGE_SHARE, 1.0), least)
        state.freedom += used[k]


@njit(**JIT)
def learn_terms(cell: Cell, settings: Settings) -> None:
    """Improve the variances of the terms. The ice is learnt along the flow, the errors from both components."""
    state, terms, across = cell.state[0], cell.terms, N_KINDS
    energy, used = make_full(N_KINDS + 1, 0.0), make_full(N_KINDS + 1, 0.0)
    near_energy, near_used = make_full(terms.size + 1, 0.0), make_full(terms.size + 1, 0.0)
    for t in range(terms.size):
        term = terms[t]
        for c in range(2):
            k = across if c and term.kind < SLOW else term.kind
            own_energy, own_used = term.miss[c] ** 2 / term.variance[c], max(1 - term.doubt[c] / term.variance[c], 0.0)
            # Along the flow a large yearly wave is a season, and no evidence of shading.
            most_shading = np.inf if c else _MOST_SHADING_SIGMAS**2 * state.stated / term.variance[c]
            energy[k] += min(own_energy, most_shading if term.kind >= SUN else _MOST_ENERGY)
            used[k] += own_used
            for near in range(max(t - 1, 0), t + 2 if k <= WALK else 0):
                weight = 1.0 if near == t else _NEIGHBOUR_WEIGHT * (terms[near].kind == k)
                near_energy[near] += weight * own_energy * term.local
                near_used[near] += weight * own_used
    for t in range(terms.size):
        terms[t].local = min((_ICE_TAILS + near_energy[t]) / (_ICE_TAILS + near_used[t]), _GROWTH * terms[t].local)
    for kind in range(DRIFT + 1):
        level, expected = state.level[kind], _expect(state, kind)
        state.level[kind] = _improve(level, energy[kind], used[kind], expected, _SPREADS[kind])
    for kind in (SUN, SNOW):
        # One or two amplitudes are all the evidence. Each counts as much as the expectation, however large it is.
        state.level[kind] = (_expect(state, kind) + energy[kind] * state.level[kind]) / (1 + used[kind])
    state.across = min(_improve(state.across, energy[across], used[across], _ACROSS_SHARE, 1.0), 1.0)
    step = (state.pace * state.spacing) ** 2
    state.level[WALK] = max(state.level[WALK], step * settings.least_kappa**2)
    for kind in (EVENT, WALK):
        state.level[kind] = min(state.level[kind], step * settings.most_kappa**2)

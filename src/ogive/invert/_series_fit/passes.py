"""The fit of one cell: solve, learn the variances, class the pairs, while longer and longer pairs enter."""

from typing import Any

import numpy as np

from ...core._jit.cache import njit
from ...core.grid import YEAR_DAYS
from .._numerics.structs import JIT
from .classes import classify, start_classes
from .model import ENOUGH, N_SHAPES, OMEGA, Cell, Settings
from .read import measure_seen_flow
from .start import start_from_short_pairs
from .system import measure_misses, solve
from .variances import learn_errors, learn_terms, set_variances, start_variances

_PASSES_WITH_ALL_PAIRS = 2
_PARTLY_STUCK_FRACTION = 0.6
"""Pairs are partly stuck where many others stick: the peak of the ice merges with that of the standing relief.
The error is this fraction of the speed times the share of stuck pairs, and of what the fit has lost to longer pairs."""
_MERGED_SIGMAS = 20.0
"""Ice that moves by more than so many errors of a pair in a year leaves the two peaks apart."""
_STRAY_SHARE = 0.25
"""Up to this share of a baseline, stuck pairs are strays. From twice as many on, the surface sticks."""
_DISAGREEMENT_SIGMAS = 2.0
"""Short pairs that are twice as fast as the fit, and faster by so many of their errors, disagree with it."""


@njit(**JIT)
def fit_cell(cell: Cell, settings: Settings, kappa: float) -> None:
    """Learn classes and variances, and leave them for reading along x and y. `kappa` is what to expect."""
    state, first, last = cell.state[0], cell.images[0], cell.images[-1]
    longest, running, spread = start_from_short_pairs(cell)
    state.kappa, state.is_corrected = kappa, settings.is_corrected
    _set_flow(cell, state.start, settings)
    start_classes(cell)
    start_variances(cell, running, spread)
    short = seen = 0.0, np.inf
    changed, baseline = 1.0, 0.0
    for pair in cell.pairs:
        baseline = max(baseline, pair.days)
    for turn in range(settings.passes):
        change = set_variances(cell, state.heading, state.across)
        # A variance matters less than a class: a tenth more of one error hardly moves the series.
        if changed < settings.tolerance and change < 5 * settings.tolerance:
            break
        for c in range(2):
            axis = state.heading * (1j if c else 1.0)
            factor, solution = solve(cell, c, axis)
            if c == 0:
                seen = measure_seen_flow(cell, factor, solution, (state.start * axis.conjugate()).real)
            measure_misses(cell, c, axis, factor, solution)
        flow = state.start + state.heading * (_locate_ice(last) - _locate_ice(first)) * (1 / (last.time - first.time))
        if turn == 0 or (longest <= settings.long + 0.5 and seen[0] * short[1] > short[0] * seen[1]):
            short = seen  # the clearest motion that pairs show before long ones enter
        learn_errors(cell)
        if cell.pairs.size >= ENOUGH:  # among a few pairs, any outlier could be made an event
            learn_terms(cell, settings)
        longest = min(2 * longest, settings.long + 0.5) if longest < settings.long else 2 * longest
        longest = longest if turn + 1 + _PASSES_WITH_ALL_PAIRS < settings.passes else np.inf
        # No pair enters after the last pass, because nothing would test it.
        changed = classify(cell, settings, longest if turn + 1 < settings.passes else 0.0, seen)
        changed += turn == 0 or longest < 2 * baseline
        _set_flow(cell, flow, settings)
    _remove_shading_across(cell)
    _set_lasting_error(cell, short, seen, settings.contrast)
    # Read with the same prior for both components, so that ice which turns is followed.
    set_variances(cell, complex(1.0, 0.0), 1.0)


@njit(**JIT)
def _locate_ice(image: Any) -> complex:
    """Return the position that an image shows less its own error, along and across the flow, relative to `start`."""
    return complex(image.position[0] - image.miss[0], image.position[1] - image.miss[1])


@njit(**JIT)
def _set_flow(cell: Cell, flow: complex, settings: Settings) -> None:
    state, speed = cell.state[0], abs(flow)
    state.flow, state.pace = flow, max(speed, settings.slowest)
    state.heading = flow * (1 / speed) if speed > 0 else complex(1.0, 0.0)


@njit(**JIT)
def _remove_shading_across(cell: Cell) -> None:
    """Take the shading across the flow out of the pairs: only there can it be told from a season."""
    state, excess = cell.state[0], 0.0
    for m in (N_SHAPES - 2, N_SHAPES - 1):
        term = cell.terms[m - N_SHAPES]
        amplitude, excess = 1j * state.heading * term.miss[1], excess + term.miss[1] ** 2 - term.doubt[1]
        for pair in cell.pairs:
            pair.shift -= amplitude * (cell.shapes[pair.second * N_SHAPES + m] - cell.shapes[pair.first * N_SHAPES + m])
    state.shading = OMEGA * np.sqrt(max(excess, 0.0) / 2)


@njit(**JIT)
def _set_lasting_error(cell: Cell, short: Any, seen: Any, contrast: float) -> None:
    """Set the error from pairs that may be in the wrong class, given the seen flow of short pairs and of all."""
    state, n_stuck, most_stuck = cell.state[0], 0.0, 0.0
    for pair in cell.pairs:
        n_stuck += pair.stuck * state.stuck[pair.baseline]  # a few strays among good pairs are no sign of this
        most_stuck = max(most_stuck, state.stuck[pair.baseline] * (pair.stuck > 0.5))
    overruled, limit = short[0] - max(seen[0], abs(state.flow)), _MERGED_SIGMAS * np.sqrt(state.stated) / YEAR_DAYS
    stuck_speed = n_stuck / cell.pairs.size * min(abs(state.flow), limit)
    lost_speed = min(max(most_stuck / _STRAY_SHARE - 1, 0.0), 1.0) * min(max(short[0] - seen[0], 0.0), limit)
    state.lasting = _PARTLY_STUCK_FRACTION**2 * (stuck_speed**2 + lost_speed**2)
    # Where nothing decides between short and long pairs, the interval holds both.
    if overruled > _DISAGREEMENT_SIGMAS * short[1] and seen[0] < short[0] / 2:
        state.steady = (short[0] / 1.96) ** 2
    if most_stuck > 0 and seen[0] < (contrast + 1) * seen[1]:
        state.steady = max(state.steady, (seen[0] / 1.96) ** 2 - seen[1] ** 2)

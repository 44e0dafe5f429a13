"""Rejected pairs that agree on how far the ice moved during a gap between the images.

Each pair is judged by the pairs in the fit. If none of these spans a winter, only the prior predicts it, and so rejects
all pairs that saw a surge in that winter, one by one. Chance matches of different images do not agree, so pairs that do
are let in together.
"""

from ...core._jit.cache import njit
from ...core._jit.median import make_full, median_of_copy
from .._numerics.structs import JIT, Integers
from .model import ACROSS, ALONG, EVENT, Cell
from .timing import LONG_GAP_DAYS

_MIN_PAIRS = 3
_TOLERANCE = 0.2
"""Pairs agree if their residuals differ from the median along the flow by less than this fraction of it."""
_MIN_SPEED_RATIO = 1.5
"""The pairs must be this many times as fast as the cell's short pairs. Slower ones may be partly stuck."""


@njit(**JIT)
def bridge_gaps(cell: Cell, max_days: float) -> bool:
    """Let in the pairs below the baseline `max_days` that agree on a gap which no good pair spans; True if any do.

    Changes: `weight` of these pairs, and `inflation` of the events in the gap.
    """
    has_changed = False
    for gap in range(cell.images.size - 1):
        before = cell.images[gap]
        after = cell.images[gap + 1]
        if after.time - before.time <= LONG_GAP_DAYS:
            continue
        agreeing = _find_agreeing(cell, _list_candidates(cell, gap, max_days))
        if not _are_independent(cell, agreeing):
            continue
        has_changed = True
        for j in agreeing:
            cell.pairs[j].weight = 1.0
        event_variance = cell.pairs[agreeing[0]].residual[ALONG] ** 2 / max(after.knot - before.knot, 1)
        for knot in range(before.knot + 1, after.knot):
            cell.terms[knot].inflation += event_variance / cell.state[0].kind_variance[EVENT]
    return has_changed


@njit(**JIT)
def _list_candidates(cell: Cell, gap: int, max_days: float) -> Integers:
    """Return the fast pairs that span the gap after an image; none if a pair in the fit spans it."""
    state = cell.state[0]
    min_speed = _MIN_SPEED_RATIO * abs(state.initial_velocity)
    candidates: Integers = make_full(cell.pairs.size, 0)
    count = 0
    for j in range(cell.pairs.size):
        pair = cell.pairs[j]
        if not pair.first <= gap < pair.second:
            continue
        if pair.weight > 0:
            return candidates[:0]
        is_fast = (pair.displacement * state.heading.conjugate()).real > min_speed * pair.days
        if is_fast and pair.days < max_days:
            candidates[count] = j
            count += 1
    return candidates[:count]


@njit(**JIT)
def _find_agreeing(cell: Cell, candidates: Integers) -> Integers:
    """Return the candidates that miss the prediction alike, and along the flow; none unless most of them do."""
    if candidates.size < _MIN_PAIRS:
        return candidates[:0]
    residuals = make_full(candidates.size, 0.0)
    for k in range(candidates.size):
        residuals[k] = cell.pairs[candidates[k]].residual[ALONG]
    excess = median_of_copy(residuals, candidates.size)
    agreeing: Integers = make_full(candidates.size, 0)
    count = 0
    for j in candidates:
        residual = cell.pairs[j].residual
        if (residual[ALONG] - excess) ** 2 + residual[ACROSS] ** 2 < (_TOLERANCE * excess) ** 2:
            agreeing[count] = j
            count += 1
    if 2 * count <= candidates.size:
        return agreeing[:0]
    return agreeing[:count]


@njit(**JIT)
def _are_independent(cell: Cell, chosen: Integers) -> bool:
    """Test whether there are enough pairs, and no single faulty image could explain them all."""
    firsts_differ = False
    seconds_differ = False
    for j in chosen:
        firsts_differ |= cell.pairs[j].first != cell.pairs[chosen[0]].first
        seconds_differ |= cell.pairs[j].second != cell.pairs[chosen[0]].second
    return chosen.size >= _MIN_PAIRS and firsts_differ and seconds_differ

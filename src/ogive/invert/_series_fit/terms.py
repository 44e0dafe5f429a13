"""The unknowns of a cell in the order of its matrix, and the terms of the prior that tie them together.

There are four sets: the position of the ice at each knot; each month, the velocity of the random walk [m/knot]; each
month, the slow error of optical images, and that of radar; and the position that each image shows.
"""

from typing import Any

import numpy as np

from ...core._jit.cache import njit
from .._numerics.median import make_full
from .._numerics.skyline import TILE
from .._numerics.structs import JIT
from .model import ANCHOR, EVENT, MONTH_DAYS, N_SHAPES, OVERTONE, SHAPES, SLOW, TERM, WALK

_SLOW_MEMORY = 0.7
"""Correlation of the slow error from one month to the next: a state of the surface lasts for about a season."""
_UNKNOWN_VELOCITY_VARIANCE = 1e10
"""Variance of the first step between knots, in stated variances. It keeps the system regular while no pair is good."""


@njit(**JIT)
def list_terms(images: Any, system: Any, state: Any) -> Any:
    """Return the terms and the unknowns of the knots. Fills in where the images lie, `origin` and `border`."""
    per_month = max(round(MONTH_DAYS / state.spacing), 1)
    month = per_month * state.spacing
    # Knots lie on one calendar for all cells and all selections of pairs.
    state.origin = np.floor(images[0].time / month) * month
    n_months = int((images[-1].time - state.origin) / month) + 1
    n_slow = 1
    for image in images:
        n_slow = max(n_slow, 1 + (system[image.group] == 0))
        image.knot = min(int((image.time - state.origin) / state.spacing), n_months * per_month - 1)
    knots, walk, slow, shown, used = _order_unknowns(images, system.size, n_months, per_month, n_slow)
    state.border = -(-used // TILE) * TILE
    for i in range(images.size):
        image = images[i]
        k, s, own = image.knot, image.knot // per_month, slow[(n_months + 1) * (system[image.group] == 0) :]
        f, g = (image.time - state.origin) / state.spacing - k, (image.time - state.origin) / month - s
        at = shown[i], knots[k], knots[k + 1], own[s], own[s + 1]
        for m, factor in enumerate((-1.0, 1.0 - f, f, 1.0 - g, g)):
            image.at[m], image.factor[m] = at[m], factor

    terms, n = np.zeros(knots.size + n_months + slow.size + 1 + state.border - used + N_SHAPES, TERM), 0
    for k in range(knots.size - 1):
        s, f = k // per_month, (k % per_month + 0.5) / per_month
        n = _add(terms, n, EVENT, 1.0, (knots[k], knots[k + 1], walk[s], walk[s + 1]), (-1.0, 1.0, f - 1, -f))
    for s in range(n_months):
        n = _add_difference(terms, n, WALK, month / MONTH_DAYS, walk[s + 1], walk[s], 1.0)
    for s in range(slow.size):
        kept = _SLOW_MEMORY if s % (n_months + 1) else 0.0
        n = _add_difference(terms, n, SLOW, 1 - kept**2, slow[s], slow[s - (kept > 0)], kept)
    n = _add_difference(terms, n, ANCHOR, 1.0, knots[0], knots[0], 0.0)
    n = _add_difference(terms, n, ANCHOR, _UNKNOWN_VELOCITY_VARIANCE, walk[0], walk[0], 0.0)
    for unknown in range(used, state.border + N_SHAPES):
        kind = ANCHOR if unknown < state.border else SHAPES[unknown - state.border]
        harmonic = (unknown - state.border + 1) // 2 if kind == OVERTONE else 1
        n = _add_difference(terms, n, kind, 1 / harmonic, unknown, unknown, 0.0)
    return terms, knots


@njit(**JIT)
def _order_unknowns(images: Any, n_groups: int, n_months: int, per_month: int, n_slow: int) -> Any:
    """Return the places of the four sets of unknowns, and their number.

    They follow time, so the matrix is as wide as the longest pair. Only the columns of images with long pairs reach
    that far. So each group of images fills tiles of its own, and so do the other unknowns.
    """
    n_knots = n_months * per_month + 1
    first_slow, first_image = n_knots + n_months + 1, n_knots + (1 + n_slow) * (n_months + 1)
    place, used, i = make_full(first_image + images.size, 0), 0, 0
    queues, waiting = make_full((n_groups + 1) * TILE, 0), make_full(n_groups + 1, 0)
    for k in range(n_knots):
        used = _enqueue(k, n_groups, queues, waiting, place, used)
        if k % per_month == 0:
            for unknown in range(n_knots + k // per_month, first_image, n_months + 1):
                used = _enqueue(unknown, n_groups, queues, waiting, place, used)
        while i < images.size and images[i].knot == k:
            used, i = _enqueue(first_image + i, images[i].group, queues, waiting, place, used), i + 1
    for queue in range(n_groups, -1, -1):
        for m in range(waiting[queue]):
            place[queues[queue * TILE + m]], used = used, used + 1
    return place[:n_knots], place[n_knots:first_slow], place[first_slow:first_image], place[first_image:], used


@njit(**JIT)
def _enqueue(unknown: int, queue: int, queues: Any, waiting: Any, place: Any, used: int) -> int:
    """Add an unknown to a queue, and give a full queue the next tile. Returns the number of places that are used."""
    queues[queue * TILE + waiting[queue]] = unknown
    waiting[queue] = (waiting[queue] + 1) % TILE
    if waiting[queue]:
        return used
    for m in range(TILE):
        place[queues[queue * TILE + m]] = used + m
    return used + TILE


@njit(**JIT)
def _add_difference(terms: Any, n: int, kind: int, size: float, unknown: int, other: int, factor: float) -> int:
    """Add a term for one unknown less a multiple of another."""
    return _add(terms, n, kind, size, (unknown, other, unknown, unknown), (1.0, -factor, 0.0, 0.0))


@njit(**JIT)
def _add(terms: Any, n: int, kind: int, size: float, at: Any, factor: Any) -> int:
    term = terms[n]
    term.kind, term.size, term.local = kind, size, 1.0
    for m in range(4):
        term.at[m], term.factor[m] = at[m], factor[m]
    return n + 1

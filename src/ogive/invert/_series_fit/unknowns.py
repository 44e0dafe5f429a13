"""The order of a cell's unknowns in its matrix. It decides the speed of the fit, and changes no result.

The unknowns follow time, so the matrix is a band as wide as the longest pair. Only the columns of images with long
pairs reach that far. So each group of satellites fills tiles of its own, and so do all other unknowns together.
"""

from typing import NamedTuple

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from ...core._jit.records import Records
from .._numerics.skyline import TILE
from .._numerics.structs import JIT, Integers
from .model import Image


class Unknowns(NamedTuple):
    """The index of each unknown in the precision matrix, apart from the amplitudes of the basis functions."""

    knots: Integers
    """The position of the ice at each knot."""
    walk: Integers
    """The velocity of the random walk at the start of each month, and at the end of the last."""
    slow: Integers
    """The autoregressive error of optical images at the same monthly times, then that of radar images, if any."""
    images: Integers
    """The apparent position of the ice in each image."""
    size: int
    """The number of all these unknowns."""


@njit(**JIT)
def order_unknowns(images: Records[Image], n_groups: int, n_months: int, knots_per_month: int, n_slow: int) -> Unknowns:
    """Assign each unknown of a cell its index in the matrix. `n_slow` counts the autoregressive error series."""
    # Until they get their indices, the unknowns are numbered set by set.
    n_knots = n_months * knots_per_month + 1
    first_slow = n_knots + n_months + 1
    first_image = first_slow + n_slow * (n_months + 1)
    size = first_image + images.size

    by_time = make_full(size, 0)
    queue = make_full(size, n_groups)
    n_listed = 0
    i = 0
    for knot in range(n_knots):
        by_time[n_listed] = knot
        n_listed += 1
        if knot % knots_per_month == 0:
            for monthly in range(n_knots + knot // knots_per_month, first_image, n_months + 1):
                by_time[n_listed] = monthly
                n_listed += 1
        while i < images.size and images[i].knot == knot:
            by_time[n_listed] = first_image + i
            queue[first_image + i] = images[i].group
            n_listed += 1
            i += 1

    index = _fill_tiles(by_time, queue, n_groups + 1)
    return Unknowns(
        index[:n_knots], index[n_knots:first_slow], index[first_slow:first_image], index[first_image:], size
    )


@njit(**JIT)
def _fill_tiles(by_time: Integers, queue: Integers, n_queues: int) -> Integers:
    """Return an index for each unknown, such that the unknowns of one queue lie together in blocks of eight.

    The unknowns join their queues in the order of time, and a queue that is full gets the next block.
    """
    index: Integers = make_full(by_time.size, 0)
    waiting = make_full(n_queues * TILE, 0)
    n_waiting = make_full(n_queues, 0)
    n_placed = 0
    for unknown in by_time:
        q = queue[unknown]
        waiting[q * TILE + n_waiting[q]] = unknown
        n_waiting[q] += 1
        if n_waiting[q] == TILE:
            for k in range(TILE):
                index[waiting[q * TILE + k]] = n_placed + k
            n_placed += TILE
            n_waiting[q] = 0
    for q in range(n_queues - 1, -1, -1):
        for k in range(n_waiting[q]):
            index[waiting[q * TILE + k]] = n_placed
            n_placed += 1
    return index

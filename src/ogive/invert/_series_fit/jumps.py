"""How far the results of a fitted cell move if some of its pairs hold a jump between two geometries.

For given classes and variances, every result is linear in the pairs. So a jump is one more right-hand side of the
system that is already factorised. Where the fit has taken a real jump for an event, the variance of that event is
large, and so is the response.
"""

from typing import Any

from ...core._jit.cache import njit
from ...core._jit.simd import EIGHT, lanes_of, load, store
from ...core.grid import YEAR_DAYS
from .._numerics.median import make_full
from .._numerics.skyline import TILE, Skyline, make_aligned, whiten
from .._numerics.structs import JIT
from .cell import ImageNetwork
from .model import Cell


@njit(**JIT)
def collect_jumps(network: ImageNetwork, merged: Any, n_pairs: int) -> Any:
    """Return what each jump adds to the pairs of a cell, jump after jump [m/day]; `merged` is of `collect_pairs`."""
    n_jumps = network.jumps.shape[0]
    jumps = make_full(n_jumps * n_pairs, 0.0)
    repeats = make_full(n_pairs, 0)
    for j in network.order:
        if merged[j] < 0:
            continue
        repeats[merged[j]] += 1
        for k in range(n_jumps):
            at = k * n_pairs + merged[j]
            jumps[at] += (network.jumps[k, j] / YEAR_DAYS - jumps[at]) / repeats[merged[j]]
    return jumps


@njit(**JIT)
def whiten_jumps(cell: Cell, c: int, factor: Skyline, jumps: Any) -> Any:
    """Return a panel for each of `collect_jumps`. Its first column is the whitened right-hand side of component `c`."""
    n_pairs = cell.pairs.size
    size = factor.top.size * TILE * TILE
    sides = make_aligned(jumps.size // n_pairs * size)
    for k in range(jumps.size // n_pairs):
        side = sides[k * size : (k + 1) * size]
        for j in range(n_pairs):
            pair = cell.pairs[j]
            if pair.weight > 0.0:
                pull = pair.weight / pair.variance[c] * jumps[k * n_pairs + j] * pair.days
                side[cell.images[pair.first].at[0] * TILE] -= pull
                side[cell.images[pair.second].at[0] * TILE] += pull
        whiten(factor, side)
    return sides


@njit(**JIT)
def measure_responses(sides: Any, panel: Any, size: int) -> Any:
    """Return how far each jump moves the eight finished sums of a panel with `size` entries of unknowns."""
    responses = make_full(sides.size // size * TILE, 0.0)
    for k in range(sides.size // size):
        sums = lanes_of(EIGHT)
        for row in range(0, size, TILE):
            sums += sides[k * size + row] * load(panel, row, EIGHT)
        store(responses, k * TILE, sums)
    return responses

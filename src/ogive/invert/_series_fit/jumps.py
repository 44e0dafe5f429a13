"""Sensitivity of a cell's results to an apparent jump of the ice between two geometries of the images.

For given classes and variances, every result is linear in the pairs. So a jump is one more right-hand side of the
system that is already factorised. Where the fit has taken a real jump for an event, the variance of that event is
large, and so is the response.
"""

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from ...core._jit.simd import EIGHT, lanes_of, load, store
from ...core.grid import YEAR_DAYS
from .._numerics.skyline import TILE, whiten
from .._numerics.structs import JIT, Float, Integers
from .model import Cell
from .network import ImageNetwork
from .system import Posterior


@njit(**JIT)
def collect_jumps(network: ImageNetwork, pair_index: Integers, n_pairs: int) -> Float:
    """Return the velocity (jumps, pairs) that each jump adds to each pair of a cell [m/day].

    `pair_index` comes from `collect_pairs`. As there, repeated pairs are averaged.
    """
    jumps = np.zeros((network.jumps.shape[0], n_pairs))
    n_repeats = make_full(n_pairs, 0)
    for j in network.order:
        pair = pair_index[j]
        if pair < 0:
            continue
        n_repeats[pair] += 1
        for jump in range(jumps.shape[0]):
            jumps[jump, pair] += (network.jumps[jump, j] / YEAR_DAYS - jumps[jump, pair]) / n_repeats[pair]
    return jumps


@njit(**JIT)
def whiten_jumps(cell: Cell, component: int, posterior: Posterior, jumps: Float) -> Float:
    """Return the right-hand side that each jump adds to the normal equations, whitened by their Cholesky factor.

    Each row of the result is a flattened matrix (unknowns, 8), of which only the first column is used.
    """
    panels = np.zeros((jumps.shape[0], posterior.panel.size))
    for jump in range(jumps.shape[0]):
        for j in range(cell.pairs.size):
            pair = cell.pairs[j]
            if pair.weight > 0.0:
                weighted = pair.weight / pair.variance[component] * jumps[jump, j] * pair.days
                panels[jump, cell.images[pair.first].unknown * TILE] -= weighted
                panels[jump, cell.images[pair.second].unknown * TILE] += weighted
        whiten(posterior.factor, panels[jump])
    return panels


@njit(**JIT)
def measure_responses(whitened_jumps: Float, loadings: Float) -> Float:
    """Return how far each jump moves each of eight linear combinations of the unknowns, as (jumps, 8).

    `loadings` is `Reader.panel` after `finish`.
    """
    responses = np.zeros((whitened_jumps.shape[0], TILE))
    for jump in range(whitened_jumps.shape[0]):
        response = lanes_of(EIGHT)
        for row in range(0, whitened_jumps.shape[1], TILE):
            response += whitened_jumps[jump, row] * load(loadings, row, EIGHT)
        store(responses, jump * TILE, response)
    return responses

"""The compiled fit of one map: a plane through each component around every cell, and the rates of its slopes.

The weights are a product of one along y and one along x, so every sum of the normal equations is two short passes.
A gap has the weight 0. All sums have a fixed order, so a cell never depends on its block.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .model import (
    HAS_ERROR,
    HAS_ROUGHNESS,
    JIT,
    MEASURED,
    ROUGHNESS,
    VARIANCE_U,
    VARIANCE_V,
    Codes,
    FitWeights,
    Float,
    Real,
    U,
    V,
    W,
)
from .solve import WORK_SIZE, solve_row


@njit(**JIT)
def fit_map(
    flow: Float,
    noise: Real,
    state: Codes,
    inverse: Float,
    window: FitWeights,
    rates: Real,
    flag: Codes,
    mean_flow: Real,
) -> None:
    """Fit a map whose inputs have the window's halo.

    Parameters
    ----------
    flow : (2, y, x) float64
        vx and vy [m/yr].
    noise : (2, y, x) float32
        Their variances; NaN where unknown.
    state : (y, x) uint8
    inverse : (3, rows, columns) float64
        Map units per metre on the ground: xx, xy, yy.
    window : FitWeights
    rates, flag : (12, rows, columns) float32 and (rows, columns) uint8
        The result.
    mean_flow : (2, rows, columns) float32
        Takes the weighted mean of vx and vy, unless it has no rows.
    """
    rows, columns = flag.shape
    halo, padded = (state.shape[0] - rows) // 2, state.shape[1]
    planes, noise_planes = _weigh_flow(flow, state), _weigh_noise(flow, noise, state, window.roughness > 0)
    along_y, along_x = window.along_y, window.along_x
    short_y, short_x = along_y.astype(np.float32), along_x.astype(np.float32)
    line, sums, work = np.empty(padded), np.empty((12, columns)), np.zeros(WORK_SIZE)
    noise_line, noise_sums = np.empty(padded, np.float32), np.zeros((5, columns), np.float32)
    for row in range(rows):
        # 1. The sums of the normal equations: six of the weights, and three of each component.
        target = 0
        for plane in range(3):
            powers = 3 if plane == 0 else 2
            for power_y in range(powers):
                _sum_rows(planes[plane], row + halo, along_y[power_y], power_y == 1, line)
                for power_x in range(powers - power_y):
                    _sum_columns(line, halo, along_x[power_x], power_x == 1, sums[target])
                    target += 1
        # 2. The mean noise of the same cells.
        for plane in range(noise_planes.shape[0]):
            _sum_rows(noise_planes[plane], row + halo, short_y[0], False, noise_line)
            _sum_columns(noise_line, halo, short_x[0], False, noise_sums[plane])
        # 3. Slopes, rates and errors.
        solve_row(sums, noise_sums, state[row + halo, halo:], inverse, window, row, rates, flag[row], work)
        if mean_flow.shape[1]:
            for x in range(columns):
                mean_flow[0, row, x], mean_flow[1, row, x] = sums[U, x] / sums[W, x], sums[V, x] / sums[W, x]


@njit(**JIT)
def _weigh_flow(flow: Float, state: Codes) -> Float:
    """Return the planes 1, vx and vy, with 0 in the gaps."""
    planes = np.empty((3, state.shape[0], state.shape[1]))
    for y in range(state.shape[0]):
        for x in range(state.shape[1]):
            is_used, u, v = state[y, x] == MEASURED, flow[0, y, x], flow[1, y, x]
            planes[0, y, x] = 1.0 if is_used else 0.0
            planes[1, y, x] = u if is_used else 0.0
            planes[2, y, x] = v if is_used else 0.0
    return planes


@njit(**JIT)
def _weigh_noise(flow: Float, noise: Real, state: Codes, with_roughness: bool) -> Real:
    """Return the stated variances and, if asked for, the squared second differences; each with a plane of weights."""
    rows, columns = state.shape
    planes = np.zeros((5 if with_roughness else 3, rows, columns), np.float32)
    for y in range(rows):
        for x in range(columns):
            of_u, of_v = noise[0, y, x], noise[1, y, x]
            is_known = (state[y, x] == MEASURED) & (of_u + of_v < np.inf)
            planes[HAS_ERROR, y, x] = 1.0 if is_known else 0.0
            planes[VARIANCE_U, y, x] = of_u if is_known else 0.0
            planes[VARIANCE_V, y, x] = of_v if is_known else 0.0
    # Second differences vanish for uniform strain, so they show noise and curvature alone.
    for y in range(1, rows - 1 if with_roughness else 0):
        for left in range(columns - 2):
            x, right = left + 1, left + 2
            has_row = (state[y, left] | state[y, x] | state[y, right]) == MEASURED
            has_column = (state[y - 1, x] | state[y, x] | state[y + 1, x]) == MEASURED
            u, v = 2 * flow[0, y, x], 2 * flow[1, y, x]
            in_row = (flow[0, y, left] + flow[0, y, right] - u) ** 2 + (flow[1, y, left] + flow[1, y, right] - v) ** 2
            in_column = (flow[0, y - 1, x] + flow[0, y + 1, x] - u) ** 2
            in_column += (flow[1, y - 1, x] + flow[1, y + 1, x] - v) ** 2
            planes[HAS_ROUGHNESS, y, x] = (1.0 if has_row else 0.0) + (1.0 if has_column else 0.0)
            planes[ROUGHNESS, y, x] = (in_row if has_row else 0.0) + (in_column if has_column else 0.0)
    return planes


@njit(**JIT)
def _sum_rows(plane: NDArray[Any], row: int, weights: NDArray[Any], is_odd: bool, out: NDArray[Any]) -> None:
    """Sum the rows around one under weights that are even or odd in the offset to the north."""
    _scale(plane[row], weights[0], out)
    for k in range(1, weights.size):
        _add_pair(plane[row - k], plane[row + k], weights[k], is_odd, out)


@njit(**JIT)
def _sum_columns(line: NDArray[Any], halo: int, weights: NDArray[Any], is_odd: bool, out: NDArray[Any]) -> None:
    """Sum the neighbours of each cell of a line under weights that are even or odd in the offset to the east."""
    _scale(line[halo:], weights[0], out)
    for k in range(1, weights.size):
        _add_pair(line[halo + k :], line[halo - k :], weights[k], is_odd, out)


@njit(**JIT)
def _scale(values: NDArray[Any], weight: float, out: NDArray[Any]) -> None:
    for x in range(out.size):
        out[x] = weight * values[x]


@njit(**JIT)
def _add_pair(ahead: NDArray[Any], behind: NDArray[Any], weight: float, is_odd: bool, out: NDArray[Any]) -> None:
    if is_odd:
        for x in range(out.size):
            out[x] += weight * (ahead[x] - behind[x])
    else:
        for x in range(out.size):
            out[x] += weight * (ahead[x] + behind[x])

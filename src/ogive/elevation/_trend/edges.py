"""Evidence from the neighbours of a pixel: its slope, and whether its change ends at the sharp edge of a cloud."""

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .line import SIGMAS
from .model import HALO_PX, ICE, JIT, MAX_SLOPE_SQUARED, Settings

STEP_M = 25.0
"""The smallest step in a difference of DEMs that counts as the edge of a cloud."""
_STEP_PER_M = 0.4
"""The least slope of a step over coarse pixels and voids. Real thinning is not so steep."""
_DIRECTIONS = ((0, 1), (1, 1), (1, 0), (1, -1), (0, -1), (-1, -1), (-1, 0), (-1, 1))
_NO_EDGE, _EDGE, _UNSEEN = 0, 1, 2

Heights = NDArray[np.float32]


@njit(**JIT)
def measure_slopes(heights: Heights, row: int, settings: Settings, slopes: Heights) -> None:
    """Fill `slopes` (time, x) with tan(slope)**2 along a row without its halo; NaN where neighbours are missing."""
    per_y, per_x = np.float32(1 / settings.pixel_y_m), np.float32(1 / settings.pixel_x_m)
    for dem in range(heights.shape[0]):
        above, below = heights[dem, row - 1, HALO_PX:], heights[dem, row + 1, HALO_PX:]
        left, right = heights[dem, row, HALO_PX - 1 :], heights[dem, row, HALO_PX + 1 :]
        centre, out = heights[dem, row, HALO_PX:], slopes[dem]
        for x in range(np.uint64(out.size)):
            along_y = _difference(above[x], centre[x], below[x]) * per_y
            along_x = _difference(left[x], centre[x], right[x]) * per_x
            out[x] = along_y * along_y + along_x * along_x


@njit(inline="always", **JIT)
def _difference(before: np.float32, centre: np.float32, after: np.float32) -> np.float32:
    """Return the central difference, or a one-sided one next to a void."""
    one_sided = centre - before if np.isnan(after) else after - centre
    central = np.float32(0.5) * (after - before)
    return one_sided if np.isnan(central) else central


@njit(**JIT)
def choose_slopes(slopes: Heights, chosen: Heights) -> None:
    """Fill `chosen` with the mean of tan(slope)**2 over the DEMs, without those that a cloud makes far steeper."""
    size = np.uint64(chosen.size)
    least = np.full(chosen.size, np.float32(MAX_SLOPE_SQUARED))
    counts = np.zeros(chosen.size, np.float32)
    chosen[:] = 0
    for dem in range(slopes.shape[0]):
        for x in range(size):
            least[x] = slopes[dem, x] if slopes[dem, x] < least[x] else least[x]
    for dem in range(slopes.shape[0]):
        for x in range(size):
            is_used = slopes[dem, x] <= np.float32(2) * least[x] + np.float32(0.1)
            chosen[x] += slopes[dem, x] if is_used else np.float32(0)
            counts[x] += np.float32(1) if is_used else np.float32(0)
    # A pixel without neighbours counts as steep.
    for x in range(size):
        chosen[x] = min(chosen[x] / counts[x], MAX_SLOPE_SQUARED) if counts[x] else 1.0


@njit(inline="always", **JIT)
def find_rim_slope(
    slope_squared: float, noise_m: float, surface: NDArray[np.uint8], at: tuple[int, int], settings: Settings
) -> float:
    """Return tan(slope)**2 above which one DEM has the rim of a cloud here, where resampling mixes it with ground."""
    y, x = at
    ice = 0
    for neighbour in (surface[y - 1, x], surface[y + 1, x], surface[y, x - 1], surface[y, x + 1]):
        ice += neighbour == ICE
    if not settings.robust or 0 < ice < 4:
        return np.inf
    # A difference of two slopes compares four heights, two pixels apart.
    step = max(STEP_M, 2 * SIGMAS * noise_m) / (2 * min(settings.pixel_y_m, settings.pixel_x_m))
    return float((np.sqrt(slope_squared) + max(step, _STEP_PER_M)) ** 2)


@njit(**JIT)
def is_ramp(
    first: Heights, second: Heights, at: tuple[int, int], direction: tuple[int, int], start: int, stop: int
) -> bool:
    """Test whether the slope of a change between two distances goes on for two pixels, at least half as steep."""

    def change(distance: int) -> np.float64:
        y, x = at[0] + distance * direction[0], at[1] + distance * direction[1]
        return np.float64(first[y, x] - second[y, x])

    slope = (change(stop) - change(start)) / (stop - start)
    return bool((change(start) - change(start - 2)) / slope > 1 or (change(stop + 2) - change(stop)) / slope > 1)


@njit(**JIT)
def is_in_patch(
    first: Heights,
    second: Heights,
    surface: NDArray[np.uint8],
    at: tuple[int, int],
    step_m: float,
    pixel_m: float,
    allow_ramps: bool,
) -> bool:
    """Test whether the difference of two DEMs falls back by a step in at least half of eight directions.

    Ice thins smoothly, while a cloud or a blunder ends at an edge. Steps at the margin of the ice do not count;
    with `allow_ramps`, nor do those within a longer slope.
    """
    if abs(first[at] - second[at]) < 0.5 * step_m:
        return False
    edges = seen = 0
    for direction in _DIRECTIONS:
        result = _follow_ray(first, second, surface, at, direction, (step_m, pixel_m), allow_ramps)
        edges += result == _EDGE
        seen += result != _UNSEEN
        if 2 * edges >= len(_DIRECTIONS):
            return True
    return edges >= 2 and 2 * edges >= seen


@njit(inline="always", **JIT)
def _follow_ray(
    first: Heights,
    second: Heights,
    surface: NDArray[np.uint8],
    at: tuple[int, int],
    direction: tuple[int, int],
    sizes_m: tuple[float, float],
    allow_ramps: bool,
) -> int:
    """Walk away from a pixel until a step leads to a smaller change. Resampling spreads a step over two pixels."""
    (y, x), (step_m, pixel_m) = at, sizes_m
    start = level = last = before_last = first[y, x] - second[y, x]
    has_stepped = False
    last_at = before_last_at = 0
    margin_at = -HALO_PX
    for distance in range(1, HALO_PX - 1):
        y, x = y + direction[0], x + direction[1]
        if (surface[y + direction[0], x + direction[1]] == ICE) != (surface[y, x] == ICE):
            margin_at = distance
        if distance == 1 and (surface[at[0] - direction[0], at[1] - direction[1]] == ICE) != (surface[y, x] == ICE):
            margin_at = distance
        change = first[y, x] - second[y, x]
        if np.isnan(change):
            continue
        limit = max(step_m, _STEP_PER_M * pixel_m * (distance - before_last_at))
        is_step = abs(change - before_last) > limit and margin_at < before_last_at - 1
        if is_step and allow_ramps:
            is_step = not is_ramp(first, second, at, direction, before_last_at, distance)
        # Beyond another cloud the ray comes back to the level before it, which is no edge of this patch.
        level = level if has_stepped else before_last
        has_stepped |= is_step
        is_return = abs(change) < abs(start) and (start - change) * (before_last - change) > 0
        if is_step and is_return and abs(change - start) > 0.5 * step_m and abs(change - level) > step_m:
            return _EDGE
        before_last, before_last_at, last, last_at = last, last_at, change, distance
    return _NO_EDGE if last_at > HALO_PX // 2 else _UNSEEN

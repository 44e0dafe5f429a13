"""Which heights of a pixel are clouds, and which are real change that no line follows.

A height that departs from the line of the others is only a suspect. It is removed on further evidence: it is a spike
in time, its change ends at a sharp edge, or it is large without the shape of a glacier's change. Otherwise it stays and
widens the error.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .edges import STEP_M, is_in_patch, is_ramp
from .line import SIGMAS, find_consensus, fit_line, redundancy, residual
from .model import IMPLAUSIBLE, JIT, STABLE, UNCHECKED, UNRESOLVED_OUTLIERS, Line, Pixel, Settings
from .shape import Shape, measure_shape

_AGREES, _SUSPECT, _REMOVED, _TOO_LARGE = range(4)
"""The states of a height. The last is removed too, but may be real."""
_SNOW_M = 3.0
"""A spike must exceed the noise by so much, because a winter's snow is no outlier."""
_SUDDEN_M = 10.0
"""Change that is plausible within any time."""
_THINNING_M_PER_YR, _MAX_THINNING_M = 30.0, 150.0
_THICKENING_M_PER_YR, _MAX_THICKENING_M = 5.0, 50.0
_STABLE_M_PER_YR = 2.0
"""Limits of a change that one date alone shows, and that does not follow a glacier. Outlines may omit some ice."""
_LASTING_M_PER_YR = 10.0
"""Thinning that is too wide to show its shape may go on at this rate, beyond `_MAX_THINNING_M`."""
_SUSPECT_JUMP_M = 50.0
"""A first or last height so far above the line of the others may be a wide cloud as well as thinning that ended."""
_EDGE_SHARE = 0.5
"""Hundreds of metres of real thinning also fall off steeply at a valley's walls, but not by this share in one step."""


class HeightBlock(NamedTuple):
    """The heights (time, y, x) and the classes of the surface (y, x) of a block with its halo."""

    heights: NDArray[np.float32]
    surface: NDArray[np.uint8]


@njit(**JIT)
def remove_outliers(
    pixel: Pixel, count: int, agreeing: Pixel, window: HeightBlock, at: tuple[int, int], settings: Settings
) -> tuple[int, int, float]:
    """Remove the clouds from three or more heights.

    Returns the number left, a flag if the case is undecided, and the rate with the removed heights that may be real
    (NaN without any).
    """
    line, agreeing_count = _mark_suspects(pixel, count, agreeing)
    state, flag = pixel.state, 0
    anchor = 0
    while state[anchor] != _AGREES:
        anchor += 1
    # Walk away from a good date in both directions, and compare each suspect with the last height that stayed.
    for step in (1, -1):
        previous = anchor
        for k in range(anchor + step, count if step > 0 else -1, step):
            if state[k] == _SUSPECT:
                following = k + step if 0 <= k + step < count else -1
                flag |= _examine(pixel, count, (previous, k, following), line, window, at, settings)
                # Two heights far above a third may both be clouds.
                if state[k] >= _REMOVED and agreeing_count == 2 and residual(pixel, k, line) < -STEP_M:
                    flag |= UNRESOLVED_OUTLIERS
            if state[k] < _REMOVED:
                previous = k
    left = possible = 0
    for k in range(count):
        if state[k] != _REMOVED:
            _copy(pixel, k, agreeing, possible)
            possible += 1
        if state[k] < _REMOVED:
            _copy(pixel, k, pixel, left)
            left += 1
    other_rate = fit_line(agreeing, possible).rate if possible > left else np.nan
    return left, flag | (UNRESOLVED_OUTLIERS if 2 * left < count else 0), other_rate


@njit(inline="always", **JIT)
def _copy(source: Pixel, k: int, target: Pixel, position: int) -> None:
    target.dem[position], target.years[position] = source.dem[k], source.years[k]
    target.height[position], target.weight[position] = source.height[k], source.weight[k]


@njit(**JIT)
def _mark_suspects(pixel: Pixel, count: int, agreeing: Pixel) -> tuple[Line, int]:
    """Set the state of each height; return the line of those that agree, and their number."""
    first, second = find_consensus(pixel, count)
    _copy(pixel, first, agreeing, 0)
    _copy(pixel, second, agreeing, 1)
    line, used = fit_line(agreeing, 2), 2
    # The line of two heights is rough, so the heights are sorted a second time.
    for _ in range(2):
        used = 0
        for k in range(count):
            agrees = k in (first, second) or pixel.weight[k] * residual(pixel, k, line) ** 2 <= SIGMAS**2
            pixel.state[k] = _AGREES if agrees else _SUSPECT
            if agrees:
                _copy(pixel, k, agreeing, used)
                used += 1
        line = fit_line(agreeing, used)
    return line, used


@njit(**JIT)
def _examine(
    pixel: Pixel,
    count: int,
    dates: tuple[int, int, int],
    line: Line,
    window: HeightBlock,
    at: tuple[int, int],
    settings: Settings,
) -> int:
    """Mark the middle one of three dates as removed if it is a cloud; the third is -1 at an end. Return a flag."""
    previous, k, following = dates
    height, state = pixel.height, pixel.state
    noise = SIGMAS * np.sqrt(1 / pixel.weight[k] + 1 / pixel.weight[previous])
    jump = residual(pixel, k, line) - residual(pixel, previous, line)
    shape = _find_shape(pixel, previous, k, jump, window, at)
    if following >= 0:
        # 1. A spike: the surface comes back at the next date. After a surge it sinks only a part of the way.
        is_surge = shape.follows_glacier and state[following] != _AGREES
        low, high = min(height[previous], height[following]), max(height[previous], height[following])
        is_alone = state[previous] == _AGREES and state[following] == _AGREES
        excess = max(height[k] - high, low - height[k] if state[following] == _AGREES else 0.0)
        if excess > noise + (_SNOW_M if is_alone else STEP_M) and (
            not is_surge or _has_edge(pixel, previous, k, shape, window, at, settings)
        ):
            state[k] = _REMOVED
            return 0
        # 2. A lasting change: the next date confirms it, and the one after that does not take it back.
        after = 2 * following - k
        is_confirmed = abs(residual(pixel, following, line) - residual(pixel, k, line)) < 0.5 * abs(jump)
        if is_confirmed and not (0 <= after < count and state[after] == _AGREES):
            return 0
    # 3. One date alone shows the change.
    is_implausible = _is_implausible(pixel, previous, k, jump, shape, window.surface[at], settings)
    has_edge = abs(jump) > 0.5 * STEP_M and _has_edge(pixel, previous, k, shape, window, at, settings)
    if has_edge or (is_implausible and jump > 0):
        state[k] = _REMOVED if has_edge or window.surface[at] == STABLE else _TOO_LARGE
        return 0
    is_suspect = jump > _SUSPECT_JUMP_M + noise and np.isnan(settings.max_rate) and not shape.follows_glacier
    return UNRESOLVED_OUTLIERS if following < 0 and (is_implausible or is_suspect) else 0


@njit(**JIT)
def check_ends(
    pixel: Pixel, count: int, line: Line, window: HeightBlock, at: tuple[int, int], settings: Settings
) -> int:
    """Test a first or last height whose cloud would not show in the residuals, as with two dates; return a flag."""
    flag = 0
    for k, inner in ((0, 1), (count - 1, count - 2)):
        # A height is checked if the others reveal an error of a cloud's size in it, or of twice the usual limit.
        if max(STEP_M**2 * pixel.weight[k], 4 * SIGMAS**2) * redundancy(pixel, k, line) >= SIGMAS**2:
            continue
        flag = UNCHECKED
        jump = pixel.height[k] - pixel.height[inner]
        shape = _find_shape(pixel, inner, k, jump, window, at)
        if _is_implausible(pixel, inner, k, jump, shape, window.surface[at], settings):
            return IMPLAUSIBLE
        if _has_edge(pixel, inner, k, shape, window, at, settings):
            return UNRESOLVED_OUTLIERS
        if count == 2:
            break
    return flag


@njit(**JIT)
def may_be_real(pixel: Pixel, count: int, window: HeightBlock, at: tuple[int, int], settings: Settings) -> bool:
    """Test whether only its size speaks against a rejected change: it is off stable ground, and has no cloud's edge."""
    if window.surface[at] == STABLE:
        return False
    step_m = max(STEP_M, _EDGE_SHARE * abs(pixel.height[count - 1] - pixel.height[0]))
    last, first = window.heights[pixel.dem[count - 1]], window.heights[pixel.dem[0]]
    return not is_in_patch(last, first, window.surface, at, step_m, max(settings.pixel_y_m, settings.pixel_x_m), False)


@njit(**JIT)
def is_glacier_flank(dem: int, slopes: NDArray[np.float32], window: HeightBlock, at: tuple[int, int]) -> bool:
    """Test whether a DEM is steeper than the gentlest one because a deep change of the glacier fades out here."""
    gentlest = dem
    for other in range(slopes.size):
        gentlest = other if slopes[other] < slopes[gentlest] else gentlest
    first, second, (y, x) = window.heights[dem], window.heights[gentlest], at
    along_y = first[y + 1, x] - second[y + 1, x] - (first[y - 1, x] - second[y - 1, x])
    along_x = first[y, x + 1] - second[y, x + 1] - (first[y, x - 1] - second[y, x - 1])
    direction = (1, 0) if abs(along_y) > abs(along_x) else (0, 1)
    # The foot of a cloud's rim has a slope on one side only.
    return bool(
        is_ramp(first, second, at, direction, -2, 0)
        and is_ramp(first, second, at, direction, 0, 2)
        and is_ramp(first, second, at, direction, -1, 1)
        and measure_shape(first, second, window.surface, at).follows_glacier
    )


@njit(**JIT)
def _find_shape(pixel: Pixel, start: int, k: int, jump: float, window: HeightBlock, at: tuple[int, int]) -> Shape:
    """Return the shape of the change between two dates, if `jump` exceeds the noise and is most of that change."""
    noise = SIGMAS * np.sqrt(1 / pixel.weight[k] + 1 / pixel.weight[start])
    if abs(jump) < max(0.5 * STEP_M, noise) or not 0 < (pixel.height[k] - pixel.height[start]) / jump < 2:
        return Shape(False, 0.0, False)
    return measure_shape(window.heights[pixel.dem[k]], window.heights[pixel.dem[start]], window.surface, at)


@njit(**JIT)
def _is_implausible(
    pixel: Pixel, start: int, k: int, jump: float, shape: Shape, surface: int, settings: Settings
) -> bool:
    """Test whether height k lies too far above or below that of another date."""
    # The flanks of a smooth cloud go with its peak.
    years, size = pixel.years[k] - pixel.years[start], max(abs(jump), shape.island_m)
    if not np.isnan(settings.max_rate):
        limit, size = settings.max_rate * abs(years), abs(jump)
    elif shape.follows_glacier:
        return False
    elif surface == STABLE:
        limit = min(_STABLE_M_PER_YR * abs(years), _MAX_THICKENING_M)
    elif jump * years < 0:
        limit = min(_THINNING_M_PER_YR * abs(years), _MAX_THINNING_M)
        if shape.is_wide:
            limit = max(limit, _LASTING_M_PER_YR * abs(years))
    else:
        limit = min(_THICKENING_M_PER_YR * abs(years), _MAX_THICKENING_M)
    return bool(size > limit + _SUDDEN_M + SIGMAS * np.sqrt(1 / pixel.weight[k] + 1 / pixel.weight[start]))


@njit(**JIT)
def _has_edge(
    pixel: Pixel, start: int, k: int, shape: Shape, window: HeightBlock, at: tuple[int, int], settings: Settings
) -> bool:
    """Test whether the change between two dates ends at a sharp edge around the pixel."""
    # A step compares four heights.
    step_m = max(STEP_M, SIGMAS * np.sqrt(2 / pixel.weight[k] + 2 / pixel.weight[start]))
    if not np.isnan(settings.max_rate):  # the user says that a change of this size may be real
        step_m = max(step_m, _EDGE_SHARE * abs(pixel.height[k] - pixel.height[start]))
    first, second = window.heights[pixel.dem[k]], window.heights[pixel.dem[start]]
    pixel_m = max(settings.pixel_y_m, settings.pixel_x_m)
    return is_in_patch(first, second, window.surface, at, step_m, pixel_m, shape.follows_glacier)

"""The shape of a change between two DEMs, from four profiles through a pixel.

A glacier changes from margin to margin, and farther along its valley than across it. A cloud ignores the outline: it
ends amid the ice, or lies on the ground beside it too. A change ends where it falls to half of its peak.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .edges import STEP_M, Heights
from .model import HALO_PX, ICE, JIT

_AXES = ((0, 1), (1, 1), (1, 0), (1, -1))
_AT_MARGIN, _GOES_ON, _UNSEEN, _AMID_ICE, _OFF_ICE = range(5)
"""The ways in which a profile ends, from the most to the least like a glacier."""
_MARGIN_SHARE = 0.4
"""A change may end this share of its width short of the margin. A parabola from margin to margin needs 0.21."""
_MIN_ICE_SHARE = 2 / 3
"""The least share of a profile that lies on ice; the rest allows for nunataks and for an inexact outline."""
_MIN_ELONGATION = 1.2
"""Length over width that noise and the grid do not give to a round patch."""


class Shape(NamedTuple):
    """The signs of a real change or a cloud in the profiles.

    With no sign, as without outlines, the shape decides nothing.
    """

    follows_glacier: bool
    island_m: float
    """The peak of a change that ends all around, and nowhere spans the glacier [m]; else 0."""
    is_wide: bool
    """Whether the change stays on the ice and continues beyond the profiles."""


class _Profile(NamedTuple):
    best_end: int
    worst_end: int
    length_px: float
    peak_m: float


@njit(**JIT)
def measure_shape(first: Heights, second: Heights, surface: NDArray[np.uint8], at: tuple[int, int]) -> Shape:
    """Compare the difference of two DEMs around a pixel with the outline of the ice."""
    if surface[at] != ICE:
        return Shape(False, 0.0, False)
    profiles = [_measure_profile(first, second, surface, at, axis) for axis in _AXES]
    peak, closed, unended, spans, spills = 0.0, 0, 0, False, False
    for profile in profiles:
        peak = max(peak, profile.peak_m)
        closed += profile.worst_end == _OFF_ICE or (profile.worst_end == _AMID_ICE and profile.best_end != _GOES_ON)
        unended += _GOES_ON in (profile.best_end, profile.worst_end)
        spans |= profile.worst_end <= _GOES_ON
        spills |= profile.worst_end == _OFF_ICE
    for k in range(4):
        across, along = profiles[k], profiles[(k + 2) % 4]
        # One margin will do where the other is out of sight.
        is_bounded = across.best_end == _AT_MARGIN and across.worst_end <= (_AT_MARGIN if spills else _UNSEEN)
        is_long = along.length_px >= _MIN_ELONGATION * across.length_px
        is_long |= not spills and _GOES_ON in (along.best_end, along.worst_end)
        if is_bounded and (is_long or along.worst_end == _AT_MARGIN):
            return Shape(True, 0.0, False)
    return Shape(False, peak if closed >= 3 and not spans else 0.0, unended >= 3 and not spills)


@njit(**JIT)
def _measure_profile(
    first: Heights, second: Heights, surface: NDArray[np.uint8], at: tuple[int, int], axis: tuple[int, int]
) -> _Profile:
    """Find both ends of the change along a line through a pixel."""
    size, sign = 2 * HALO_PX + 1, np.sign(first[at] - second[at])
    change, is_ice = np.empty(size, np.float32), np.empty(size, np.bool_)
    for k in range(size):
        y, x = at[0] + (k - HALO_PX) * axis[0], at[1] + (k - HALO_PX) * axis[1]
        change[k], is_ice[k] = sign * (first[y, x] - second[y, x]), surface[y, x] == ICE
    # 1. The pixel may lie on the flank of a peak, unless that is farther away than it is wide.
    for top in (_climb(change), HALO_PX):
        (start, before), (stop, after) = _descend(change, top, -1), _descend(change, top, 1)
        width = stop - start + 1
        if start - width <= HALO_PX <= stop + width:
            break
    # 2. Compare its ends with the outline.
    ice = 0
    for k in range(start, stop + 1):
        ice += is_ice[k]
    length_px = width * np.hypot(axis[0], axis[1])
    if ice < _MIN_ICE_SHARE * width:
        return _Profile(_OFF_ICE, _OFF_ICE, length_px, change[top])
    reach = int(_MARGIN_SHARE * width) + 1
    ends = _classify_end(change, is_ice, start, before, reach), _classify_end(change, is_ice, stop, after, reach)
    return _Profile(min(ends), max(ends), length_px, change[top])


@njit(**JIT)
def _climb(change: Heights) -> int:
    """Return the highest position that neither a dip nor the edge of a cloud parts from the middle."""
    top = HALO_PX
    for step in (-1, 1):
        k, highest = HALO_PX, change[HALO_PX]
        while 0 <= k < change.size and not (change[k] < 0.5 * highest or change[k] > 1.25 * highest + STEP_M):
            highest = change[k] if change[k] > highest else highest
            top = k if change[k] > change[top] else top
            k += step
    return top


@njit(**JIT)
def _descend(change: Heights, top: int, step: int) -> tuple[int, int]:
    """Return the last position with half of the peak, and the first with less, which may lie beyond the profile."""
    last = k = top
    while 0 <= k < change.size and not change[k] < 0.5 * change[top]:
        last = last if np.isnan(change[k]) else k
        k += step
    return last, k


@njit(**JIT)
def _classify_end(change: Heights, is_ice: NDArray[np.bool_], last: int, beyond: int, reach: int) -> int:
    """Say how a change ends between two positions; the margin may lie `reach` pixels farther on, or a third back."""
    step, overhang = 1 if beyond > last else -1, 0
    while 0 <= last - step * overhang < change.size and not is_ice[last - step * overhang]:
        overhang += 1
    if 3 * overhang > reach:
        return _OFF_ICE
    if abs(beyond - last) > reach:
        return _UNSEEN
    if not 0 <= beyond < change.size:
        return _GOES_ON
    for k in range(last, beyond + step * reach, step):
        if not 0 <= k < change.size:
            return _UNSEEN
        if not is_ice[k]:
            # The mask also ends at the border of the map, but no heights follow there.
            while 0 <= k < change.size and np.isnan(change[k]):
                k += step
            return _AT_MARGIN if 0 <= k < change.size else _UNSEEN
    return _AMID_ICE

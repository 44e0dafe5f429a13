"""Borders and clouds that are filled with one value and not declared as gaps, as after `rio.clip`.

The edge of such a fill is the strongest feature of a chip, so ice beside it reads too slow. Saturated snow is flat too,
and its edges carry signal: masking all flat areas cost a snowy scene half its vectors. The two differ at their edges.
Snow leaves its flat value by steps like those of the ground beside it, whereas a fill ends in a cliff.

Each pixel is judged by the edges within `REACH_PX`, so the result does not depend on the tiling.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

Band = NDArray[np.float32]
Mask = NDArray[np.bool_]

_FLAT_PX = 5
"""The side of the smallest square of equal pixels that counts as flat."""
_PROFILE_PX = 6
"""The pixels that are read outwards from an edge."""
_BLUR_PX = 3
"""The pixels beside a fill into which resampling may have mixed it."""
_CELL_PX = 8
_REACH_CELLS = 4
"""Edges are summed in cells, and judged together within this distance. The fill is masked as far from a cliff, which
leaves no chip with enough pixels on both sides of the masked rim."""
REACH_PX = (_REACH_CELLS + 1) * _CELL_PX + _FLAT_PX + _PROFILE_PX + _BLUR_PX
"""A window needs this many pixels around those that are judged."""
_MIN_PROFILES = 16
_SHARP_CLIFF = 2.0
_BLURRED_CLIFF = 20.0
"""The height of a cliff, in steps between the pixels beside it: at its first pixel, and after `_BLUR_PX`."""


class _Edges(NamedTuple):
    """Profiles that lead out of flat areas."""

    rows: NDArray[np.intp]
    columns: NDArray[np.intp]
    """Their last flat pixel."""
    profiles: Band
    """(1 + `_PROFILE_PX`, edges), beginning with that pixel."""


def find_fill(band: Band, origin: tuple[int, int]) -> Mask | None:
    """Mark the filled pixels of a window, whose first pixel is (y, x) = `origin` of its cube; None if it has none.

    Examples
    --------
    >>> band = np.random.default_rng(0).normal(100, 5, (60, 60)).astype(np.float32)
    >>> print(find_fill(np.minimum(band, 95), (0, 0)))  # saturated
    None
    >>> band[:, :20] = 0
    >>> int(find_fill(band, (0, 0)).sum())
    1200
    """
    if not _find_runs(band[::_FLAT_PX, 1:] == band[::_FLAT_PX, :-1], _FLAT_PX - 1, axis=1).any():
        return None
    edges = _trace_edges(band, _find_flat_pixels(band))
    cell_rows, cell_columns = (
        (np.arange(size) + first % _CELL_PX) // _CELL_PX for size, first in zip(band.shape, origin, strict=True)
    )
    shape = cell_rows[-1] + 1, cell_columns[-1] + 1
    cells = np.ravel_multi_index((cell_rows[edges.rows], cell_columns[edges.columns]), shape)
    is_fill = np.zeros(band.shape, np.bool_)
    values, counts = np.unique(edges.profiles[0], return_counts=True)
    for value in values[counts >= _MIN_PROFILES]:
        has_value = edges.profiles[0] == value
        is_sharp, is_blurred = _find_cliffs(edges.profiles[:, has_value], cells[has_value], shape)
        if is_sharp.any():
            is_fill |= (band == value) & is_sharp[cell_rows][:, cell_columns]
        if is_blurred.any():
            is_core = (band == value) & is_blurred[cell_rows][:, cell_columns]
            is_fill |= ndimage.maximum_filter(is_core, 2 * _BLUR_PX + 1)
    return is_fill if is_fill.any() else None


def _find_runs(mask: Mask, length: int, axis: int) -> Mask:
    """Mark where `length` true elements in a row begin. The result is shorter by `length - 1` along the axis."""
    mask = mask.swapaxes(0, axis)
    for _ in range(length - 1):
        mask = mask[1:] & mask[:-1]
    return mask.swapaxes(0, axis)


def _find_flat_pixels(band: Band) -> Mask:
    """Mark the pixels that lie in a square of equal ones."""
    is_flat_row = _find_runs(band[:, 1:] == band[:, :-1], _FLAT_PX - 1, axis=1)
    is_flat_column = _find_runs(band[1:] == band[:-1], _FLAT_PX - 1, axis=0)
    is_corner = _find_runs(is_flat_row, _FLAT_PX, axis=0) & is_flat_column[:, : 1 - _FLAT_PX]
    no_corner = np.pad(~is_corner, _FLAT_PX - 1, constant_values=True)
    return ~_find_runs(_find_runs(no_corner, _FLAT_PX, axis=0), _FLAT_PX, axis=1)


def _trace_edges(band: Band, is_flat: Mask) -> _Edges:
    """Follow the rows and columns out of the flat areas. An edge towards a gap holds nothing still, and is left out."""
    padded = np.pad(band, _PROFILE_PX, constant_values=np.nan)
    distances = np.arange(_PROFILE_PX + 1)[:, None]
    found = []
    for dy, dx in ((0, 1), (0, -1), (1, 0), (-1, 0)):
        rows, columns = np.nonzero(is_flat & ~np.roll(is_flat, (-dy, -dx), (0, 1)))
        profiles = padded[_PROFILE_PX + rows + dy * distances, _PROFILE_PX + columns + dx * distances]
        is_edge = np.isfinite(profiles).all(0) & (profiles[1:] != profiles[0]).all(0)
        found.append((rows[is_edge], columns[is_edge], profiles[:, is_edge]))
    return _Edges(*(np.concatenate(parts, -1) for parts in zip(*found, strict=True)))


def _find_cliffs(profiles: Band, cells: NDArray[np.intp], shape: tuple[int, int]) -> tuple[Mask, Mask]:
    """Mark the cells near a sharp cliff, and those near a blurred one. `cells` holds the cell of each profile."""
    weights = np.ones(2 * _REACH_CELLS + 1)

    def sum_nearby(values: NDArray[np.float64] | Mask) -> NDArray[np.float64]:
        sums = np.bincount(cells, values, shape[0] * shape[1]).reshape(shape).astype(np.float64)
        for axis in (0, 1):
            sums = ndimage.correlate1d(sums, weights, axis, mode="constant")
        return sums

    steps = np.abs(np.diff(profiles.astype(np.float64), axis=0))
    heights = np.abs(profiles[_BLUR_PX].astype(np.float64) - profiles[0])
    count = sum_nearby(np.ones(len(cells)))
    # The smooth snow of an 8-bit image, or a drawing, has flat areas side by side.
    has_texture = (count >= _MIN_PROFILES) & (sum_nearby(steps[_BLUR_PX] > 0) > count / 2)
    is_sharp = sum_nearby(steps[0]) > _SHARP_CLIFF * sum_nearby(steps[1])
    is_high = sum_nearby(heights) > _BLURRED_CLIFF * sum_nearby(steps[_BLUR_PX:].mean(0))
    return has_texture & is_sharp, has_texture & is_high & ~is_sharp

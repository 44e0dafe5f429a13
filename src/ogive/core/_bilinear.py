"""Bilinear interpolation between pixel centres."""

from collections.abc import Iterator
from itertools import product
from typing import Any

import numpy as np
from numpy.typing import DTypeLike, NDArray


def sample_bilinear(values: NDArray[Any], row: Any, column: Any, *, dtype: DTypeLike = np.float64) -> NDArray[Any]:
    """Interpolate maps at points; NaN outside, and where a pixel that contributes is NaN.

    Parameters
    ----------
    values : array (..., y, x)
    row, column : float arrays that broadcast
        Positions in pixels: 0 is the centre of the first.
    dtype : dtype
        The precision of the weights. With float32, maps of that type keep it.

    Examples
    --------
    >>> sample_bilinear(np.array([[0.0, 2.0], [np.nan, 4.0]]), np.array([0.0, 0.5]), np.array([0.5, 1.0])).tolist()
    [1.0, 3.0]
    """
    corners = _read_corners(values, (0, 0), (row, column))
    return np.asarray(sum(weight.astype(dtype) * pixel for pixel, weight in corners))


def sample_at_offsets(values: NDArray[Any], cells: Any, offsets: Any, *, min_weight: float) -> NDArray[Any]:
    """Interpolate maps at an offset from each cell, between the pixels that are on the map and not NaN.

    The weights depend on the offsets alone. The sum of index and offset would be rounded differently in each tile.

    Parameters
    ----------
    values : array (..., y, x)
    cells, offsets : (rows, columns)
        Indices, and the distances from them [px].
    min_weight : float
        The result is NaN unless the valid pixels have more than this share of the weight.
    """
    total: Any = 0
    valid_weight: Any = 0
    for pixel, weight in _read_corners(values, cells, offsets):
        term = weight * pixel
        is_valid = np.isfinite(term)
        total += np.where(is_valid, term, 0)
        valid_weight += np.where(is_valid, weight, 0)
    return np.where(valid_weight > min_weight, total / np.maximum(valid_weight, min_weight), np.nan)


def _read_corners(values: NDArray[Any], cells: Any, offsets: Any) -> Iterator[tuple[Any, Any]]:
    """Yield each of the four pixels around the points, with its weight."""
    rows, columns = map(_find_neighbours, cells, offsets, values.shape[-2:])
    for (row, row_weight), (column, column_weight) in product(rows, columns):
        yield values[..., row, column], row_weight * column_weight


def _find_neighbours(cell: Any, offset: Any, size: int) -> Iterator[tuple[Any, Any]]:
    """Yield index and weight of both neighbours along an axis; off the map, the weight is NaN.

    A point on a centre has that pixel twice, so a gap beside it does not matter.
    """
    with np.errstate(invalid="ignore"):  # a failed projection gives infinite positions
        fraction = offset - np.floor(offset)
    for index, weight in ((cell + np.floor(offset), 1 - fraction), (cell + np.ceil(offset), fraction)):
        is_inside = (index >= 0) & (index < size)
        yield np.where(is_inside, index, 0).astype(np.intp), np.where(is_inside, weight, np.nan)

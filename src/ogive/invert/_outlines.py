"""Numbering of a mean map's glacier outlines, and the sample of cells from which offsets and paces are fitted."""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from .._advice import advise
from ..clean._masks import read_mask
from ..core import grid
from ..core._velocity.map_variables import OUTLINE
from ..cube._masks import number_polygons

_SAMPLE_VECTORS, _MIN_SAMPLE_CELLS, _MAX_SAMPLE_CELLS = 2**18, 100, 2000
"""The target number of vectors, and the limits on the number of cells, in the sample from which image offsets are
fitted. If only one outline gets a pace, its sample has the same size."""
_OUTLINE_CELLS = 256
"""The most cells that are sampled in each of several outlines; never more than the sample for image offsets has."""
_MAX_OUTLINE_VECTORS = 2**21
"""The most vectors in the samples of all outlines together. Outlines get a pace, largest first, up to this limit."""
MIN_CELLS = 25
"""The fewest clearly moving cells from which a glacier's pace is estimated. Fewer may all be one false match that
neighbouring chips share. The offsets of images need as many cells, or a change of speed would pass for them."""


def number_outlines(ice: Any, velocity: xr.Dataset) -> NDArray[np.intp]:
    """Number the outlines (y, x) from 1 on, the largest first; 0 is no ice. Without outlines, the whole map is one.

    Each polygon is an outline, and so is each connected piece of a mask.
    """
    if ice is None:
        return np.ones((velocity.sizes["y"], velocity.sizes["x"]), np.intp)
    mask = read_mask(ice, velocity, "ice")
    grid.assert_mask(mask, velocity, "ice", true_on="ice", made_by=advise("{ogive.masks.ice}"))
    is_ice = np.asarray(mask, np.bool_)
    if isinstance(ice, xr.DataArray):
        numbers = np.asarray(mask.coords.get(OUTLINE, 0)) * is_ice
    else:
        numbers = number_polygons(ice, velocity) * is_ice
    pieces = ndimage.label(is_ice & (numbers == 0), np.ones((3, 3)))[0]
    return number_by_size(np.where(pieces > 0, pieces + numbers.max(), numbers))


def number_by_size(numbers: NDArray[Any]) -> NDArray[np.intp]:
    """Number the outlines of a map (y, x) anew from 1 on, the largest first. Cells without a positive number get 0."""
    is_ice = numbers > 0
    _, first_cells, inverse, sizes = np.unique(
        numbers[is_ice], return_index=True, return_inverse=True, return_counts=True
    )
    outline = np.zeros(is_ice.shape, np.intp)
    outline[is_ice] = np.argsort(np.lexsort([first_cells, -sizes]))[inverse] + 1
    return outline


def draw_sample(
    outline: NDArray[np.intp], has_vector: NDArray[np.bool_], n_pairs: int, *, for_offsets: bool
) -> tuple[tuple[NDArray[np.intp], ...], NDArray[np.intp]]:
    """Draw a reproducible random sample of cells; return their rows and columns, and their outline numbers.

    The number is 0 for a cell whose outline gets no pace.
    """
    size = int(np.clip(_SAMPLE_VECTORS // n_pairs, _MIN_SAMPLE_CELLS, _MAX_SAMPLE_CELLS))
    candidates = np.flatnonzero(has_vector)
    numbers = outline.ravel()[candidates]
    counts = np.bincount(numbers, minlength=1)
    wanted = np.flatnonzero(counts[1:] >= MIN_CELLS) + 1
    outline_size = size if len(wanted) == 1 else min(size, _OUTLINE_CELLS)
    n_vectors = np.cumsum(np.minimum(counts[wanted], outline_size)) * n_pairs
    wanted = wanted[: max(np.searchsorted(n_vectors, _MAX_OUTLINE_VECTORS, "right"), 1)]
    parts = [_choose(candidates[numbers == number], outline_size) for number in wanted]
    cells = np.unique(np.concatenate([_choose(candidates, size * for_offsets), *parts]))
    sampled = outline.ravel()[cells]
    return np.unravel_index(cells, outline.shape), sampled * np.isin(sampled, wanted)


def _choose(cells: NDArray[np.intp], size: int) -> NDArray[np.intp]:
    return np.random.default_rng(0).choice(cells, min(size, cells.size), replace=False)

"""Tests of the pixels of plain arrays."""

import numpy as np
from numpy.typing import NDArray


def finite(image: NDArray[np.floating]) -> NDArray[np.bool_]:
    """Mark the pixels (h, w) that are finite in every band of an image (h, w) or (bands, h, w).

    Examples
    --------
    >>> finite(np.array([[[0.1, 0.2]], [[np.nan, 0.3]]])).tolist()
    [[False, True]]
    """
    return np.asarray(np.isfinite(image).reshape(-1, *image.shape[-2:]).all(0), bool)

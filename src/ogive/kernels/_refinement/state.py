"""The state of a grid of cells during its refinement, and the types that its steps share."""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from .icgn import NO_TEMPLATE

Float = NDArray[np.float64]
Real = NDArray[np.float32]
Mask = NDArray[np.bool_]
Place = tuple[int, int, int]
"""The first pixel of the chip of cell (0, 0), the step between cells, and the width of the chips [px]."""
MaskCounts = tuple[NDArray[np.int32], ...]
"""The integral images of the masked pixels of both images; empty where nothing is masked."""

TEMPLATE_SUMS = len(NO_TEMPLATE)
"""The number of fields of a `Template`."""


class Grid(NamedTuple):
    """The state of the cells during refinement, each array (ny, nx, ...) float64."""

    vector: NDArray[np.float64]
    """dy, dx, correlation, iterations."""
    lever: NDArray[np.float64]
    """(4, 2): what a unit of each element of the gradient adds to dy and dx."""
    sums: NDArray[np.float64]
    """The fields of the `Template`, then the sums over the residual; NaN where they must be made again."""
    strain: NDArray[np.float64]
    """The four elements of the gradient."""
    variance: NDArray[np.float64]
    """The variances of dy and dx."""

"""Read the dots of doubt back from a figure."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ogive.view._doubt import find_dots


def read_dotted(figure: Any) -> NDArray[np.bool_]:
    """The cells (y, x) of a map in which a dot has its centre."""
    ax = figure.axes[0]
    image = next(image for image in ax.images if image.colorbar)
    left, right, bottom, top = image.get_extent()
    dotted = np.zeros(image.get_array().shape, bool)
    for discs in find_dots(ax):
        x, y = np.asarray(discs.get_offsets()).T
        rows = (top - y) / (top - bottom) * dotted.shape[0]
        columns = (x - left) / (right - left) * dotted.shape[1]
        dotted[rows.astype(int), columns.astype(int)] = True
    return dotted

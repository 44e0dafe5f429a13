"""The band of errors around a line that has gaps."""

from typing import Any

import numpy as np
from matplotlib.axes import Axes
from numpy.typing import NDArray
from scipy.ndimage import binary_opening

_BAR_WIDTH_PT = 4.0


def draw_band(
    ax: Axes, x: NDArray[Any], speed: NDArray[Any], error: NDArray[Any], *, label: str | None, **look: Any
) -> None:
    """Shade the speeds within `error` of a line. A value between two gaps gets a bar, since its band has no width."""
    low = np.maximum(speed - error, 0)
    high = speed + error
    ax.fill_between(x, low, high, lw=0, label=label, **look)
    has_band = np.isfinite(high)
    has_neighbour = binary_opening(has_band, np.ones(2, np.bool_))
    is_alone = has_band & ~has_neighbour
    if is_alone.any():
        ax.vlines(x[is_alone], low[is_alone], high[is_alone], lw=_BAR_WIDTH_PT, **look)

"""The weighted line in plain NumPy: slow and obvious, and the measure of the compiled kernel."""

import numpy as np
from numpy.typing import NDArray

from ogive.elevation._trend.model import Float


def fit_lines(years: Float, heights: NDArray[np.floating], errors: Float, offsets: Float) -> dict[str, Float]:
    """Fit a weighted line to each pixel.

    Parameters
    ----------
    years : (time,)
        Time since the reference time.
    heights : (time, y, x)
        NaN where missing; every pixel needs two dates [m].
    errors : (time, y, x)
        Noise of each height [m].
    offsets : (time,)
        Error of each DEM's vertical registration [m].

    Returns
    -------
    dict
        `dhdt`, `dhdt_error`, `elevation` and `elevation_error`, each (y, x).

    Examples
    --------
    >>> heights = np.array([10.0, 8.0, 6.0]).reshape(3, 1, 1)
    >>> fit_lines(np.array([-1.0, 0.0, 1.0]), heights, np.ones((3, 1, 1)), np.zeros(3))["dhdt"].round(6)
    array([[-2.]])
    """
    out = np.empty((4, *heights.shape[1:]))
    for y, x in np.ndindex(heights.shape[1:]):
        seen = np.isfinite(heights[:, y, x])
        height = heights[seen, y, x]
        error = errors[seen, y, x]
        design = np.column_stack([years[seen], np.ones(height.size)])
        solver = np.linalg.pinv(design / error[:, None]) / error
        line = solver @ height
        misfit = (((height - design @ line) / error) ** 2).sum()
        # A few heights may lie on a line by chance, so their misfit can only raise the errors.
        inflation = max(1.0, misfit / (height.size - 2)) if height.size > 2 else 1.0
        out[:2, y, x] = line
        out[2:, y, x] = np.sqrt(solver**2 @ (inflation * error**2 + offsets[seen] ** 2))
    return dict(zip(("dhdt", "elevation", "dhdt_error", "elevation_error"), out, strict=True))

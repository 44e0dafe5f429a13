"""The a priori error of a pair, before it is measured on stable ground."""

import numpy as np
from numpy.typing import ArrayLike, NDArray

from ...errors import ParameterError
from .. import grid


def modelled_error(
    date_dt: ArrayLike, resolution: float, *, matching_px: float = 0.1, registration_px: float = 0.2
) -> NDArray[np.float32]:
    """Return the a priori error of one velocity component of a pair, before it is measured on stable ground.

    Parameters
    ----------
    date_dt : array_like, any shape
        Days between the images.
    resolution : float
        Pixel size of the images [m].
    matching_px : float
        1 sigma of the sub-pixel match [px]. 0.1: good matchers reach this on ice with texture.
    registration_px : float
        1 sigma of the registration of two images [px]. 0.2: multi-temporal Sentinel-2 and Landsat without refinement.

    Returns
    -------
    array of float32, as `date_dt`
        1 sigma [meter/year].

    Raises
    ------
    ParameterError
        A baseline or the resolution is not positive.

    Examples
    --------
    >>> modelled_error([365.0, 36.5], 10.0, matching_px=0.3, registration_px=0.4).tolist()
    [5.0, 50.0]
    """
    days = np.asarray(date_dt, np.float64)
    if not resolution > 0:
        raise ParameterError("resolution", rule="must be positive [m]", value=resolution)
    if not (days > 0).all():
        fix = "order the images of a pair by time"
        raise ParameterError("date_dt", rule="must be positive [day]", value=float(np.min(days)), fix=fix)
    error = resolution * np.hypot(matching_px, registration_px) * grid.YEAR_DAYS / days
    return np.asarray(error, np.float32)

"""Constants of ice, and the ratio of its depth-averaged speed to that of its surface."""

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..._advice import advise
from ...core._datasets.values import RATE_YEAR_DAYS as RATE_YEAR_DAYS
from ...core._inputs.numbers import check_number

Float = NDArray[np.float64]

ICE_DENSITY = 917.0
"""[kg/m³]"""
SEA_DENSITY = 1027.0
"""[kg/m³]"""
THICKNESS_PER_FREEBOARD = SEA_DENSITY / (SEA_DENSITY - ICE_DENSITY)
"""Floating ice is 9.3 times as thick as it stands above the sea."""
MAX_DEFORMATION_SPEED = 300.0
"""The most that deformation adds to the surface speed [m/yr]: 1,000 m of temperate ice under 200 kPa."""
_DEFORMING_FACTOR = 0.8
"""(n + 1) / (n + 2), for ice that only deforms with Glen's n = 3."""
_LEAST_FACTOR_ERROR = 0.01


class DepthFactor(NamedTuple):
    """The user's depth-average factor and its error; None where the default holds."""

    value: float | None
    error: float | None

    def at(self, speed: Float, is_floating: NDArray[np.bool_]) -> tuple[Float, Float]:
        """Return the factor and its 1 sigma for ice with this surface speed [m/yr].

        By default, any part of the first 300 m/yr is equally likely to be deformation, and the rest is sliding.

        Examples
        --------
        >>> np.round(DepthFactor(None, None).at(np.array([50.0, 600.0, 6000.0]), np.zeros(3, bool)), 3).tolist()
        [[0.9, 0.95, 0.995], [0.058, 0.029, 0.01]]
        """
        span = (1 - _DEFORMING_FACTOR) * MAX_DEFORMATION_SPEED / np.maximum(speed, MAX_DEFORMATION_SPEED) * ~is_floating
        value = 1 - span / 2 if self.value is None else np.full(span.shape, self.value)
        default_error = np.maximum(span / math.sqrt(12), _LEAST_FACTOR_ERROR)
        return value, default_error if self.error is None else np.full(span.shape, self.error)


def read_depth_factor(value: Any, error: Any) -> DepthFactor:
    """Check the arguments `depth_factor` and `depth_factor_error`."""
    if value is not None:
        check_number("depth_factor", value, 0.5, 1.0, "use 0.8 for ice that only deforms, and 1 for ice that slides")
    if error is not None:
        check_number("depth_factor_error", error, 0.0, 0.3, advise("give 1 sigma, such as {depth_factor_error=0.05}"))
    return DepthFactor(*(None if number is None else float(number) for number in (value, error)))

"""The averaging of a series' errors over periods longer than its windows, as the model of the series states it."""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..invert._calendar import JULIAN_YEAR, QUARTER_DAYS

Float = NDArray[np.float64]

_MAX_CORRELATION = 0.95


class Persistence(NamedTuple):
    """The `PERIODS` of n series, 0 where they are not stated, and the length of their windows [day].

    Examples
    --------
    >>> series = Persistence(*np.array([[0.5], [0.1], [-0.5], [0.0], [30.0]]))
    >>> series.scale(np.array([30.0, 365.25, 730.5])).round(3).tolist()
    [1.0, 0.1, 0.05]
    >>> series.correlate((0.0, 365.25), (365.25, 730.5)).round(3).tolist()
    [-0.5]
    """

    quarter: Float
    year: Float
    next_year: Float
    far_year: Float
    window: Float

    @property
    def is_stated(self) -> NDArray[np.bool_]:
        """True for series that state their `PERIODS`; only the default method does."""
        return self.year > 0

    def scale(self, days: Any) -> Float:
        """Return the error of a mean over so many days, over that of one window."""
        window = np.maximum(self.window, 1e-9)
        # Power laws lead from the window to the quarter, and from there to the year.
        ratio = np.ones(np.broadcast(days, window).shape)
        start = window
        for length, stated in ((QUARTER_DAYS, self.quarter), (JULIAN_YEAR, self.year)):
            applies = (length > 1.2 * window) & (stated > 0)
            reached = np.log(np.maximum(days, start) / start) / np.log(np.maximum(length / start, 1.2))
            ratio = np.where(applies, ratio * (stated / ratio) ** np.minimum(reached, 1.0), ratio)
            start = np.where(applies, length, start)
        # Beyond, years add up with their correlations.
        n = np.maximum(days / np.maximum(window, JULIAN_YEAR), 1.0)
        total = n + (n - 1) * (2 * self.next_year + np.maximum(n - 2, 0.0) * np.maximum(self.far_year, 0.0))
        return np.asarray(ratio * np.sqrt(np.maximum(total, 1.0)) / n)

    def correlate(self, before: tuple[float, float], after: tuple[float, float]) -> Float:
        """Return the correlation between the means of two periods, given by their starts and ends [day]."""
        (a, b) = before
        (c, d) = after
        scales = self.scale(b - a) * self.scale(d - c)
        if c - b < min(b - a, d - c) / 2:
            # The covariance of two displacements follows from the variances of those between their four ends.
            outer, inner, starts, ends = ((days * self.scale(days)) ** 2 for days in (d - a, c - b, c - a, d - b))
            covariance = (outer + inner - starts - ends) / (2 * (b - a) * (d - c))
        else:
            covariance = self.far_year * self.scale(JULIAN_YEAR) ** 2
        return np.asarray(np.clip(covariance / scales, -_MAX_CORRELATION, _MAX_CORRELATION))

"""Inversion: velocity of image pairs in, a mean map (`mean_map`) or time series (`invert`) out.

An estimator is a pure function on arrays (`Estimator`); `invert` gives it labels, windows and laziness. A block of
the result is a block of the spatial chunks with all pairs of it, cut where they would take too much memory.
One estimator call fills all variables. Where threads are idle, they call it on parts of a block's cells.
"""

from ._apply_map import apply_mean_map
from ._invert import METHODS, invert, memory
from ._mean_map import mean_map
from ._observations import Estimator, Method, Observations, Screening, Variable
from ._pace.table import read_pace
from ._screen import screen
from ._windows import season, windows
from .adaptive import AdaptiveOptions
from .annual import AnnualOptions
from .ticoi import TicoiOptions

__all__ = [
    "METHODS",
    "AdaptiveOptions",
    "AnnualOptions",
    "Estimator",
    "Method",
    "Observations",
    "Screening",
    "TicoiOptions",
    "Variable",
    "apply_mean_map",
    "invert",
    "mean_map",
    "memory",
    "read_pace",
    "screen",
    "season",
    "windows",
]

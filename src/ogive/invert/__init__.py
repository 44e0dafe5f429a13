"""Inversion: from the velocities of image pairs to a mean map (`mean_map`) or a time series (`invert`).

An estimator is a pure function on arrays (`Estimator`); `invert` adds coordinates, time windows and lazy evaluation.
Each block of the result reads all pairs of one spatial chunk, which is split if it would take too much memory. One call
of the estimator fills all variables. Idle threads share the cells of a block among them.
"""

from ._apply_map import apply_mean_map
from ._invert import invert
from ._mean_map import mean_map
from ._observations import Screening
from ._pace.table import read_pace
from ._screen import screen
from ._windows import season
from .adaptive import AdaptiveOptions
from .annual import AnnualOptions
from .ticoi import TicoiOptions

__all__ = [
    "AdaptiveOptions",
    "AnnualOptions",
    "Screening",
    "TicoiOptions",
    "apply_mean_map",
    "invert",
    "mean_map",
    "read_pace",
    "screen",
    "season",
]

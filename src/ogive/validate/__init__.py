"""Validation: numbers that say how good a velocity is, against still ground, truth, stakes, GPS, or itself.

Small functions; reports and notebooks put them together. Components are compared wherever both sides have them: the
speed of a noisy vector is biased high.

Four checks of the stated errors need no truth, and errors of images do not cancel in them: `across_flow`,
`images_hold_out`, `series_halves` and `ground_hold_out`. Each returns an `ErrorCheck`.
"""

from ._across_flow import across_flow
from ._compare import compare
from ._error_check import ErrorCheck
from ._gps import gps
from ._hold_out import pairs_hold_out
from ._maps import map_scores, stake_scores, stake_table
from ._scores import against_truth, stable_ground, static_ground
from ._stakes import read_stakes, stakes, summary
from ._withheld_ground import ground_hold_out
from ._withheld_images import images_hold_out, series_halves

__all__ = [
    "ErrorCheck",
    "across_flow",
    "against_truth",
    "compare",
    "gps",
    "ground_hold_out",
    "images_hold_out",
    "map_scores",
    "pairs_hold_out",
    "read_stakes",
    "series_halves",
    "stable_ground",
    "stake_scores",
    "stake_table",
    "stakes",
    "static_ground",
    "summary",
]

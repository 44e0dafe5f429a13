"""A whole job from one file: `run.yaml` in, velocity cube, time series and report out.

A run calls the public functions of the package in the order in which a notebook would. For a different workflow, copy
the steps from `_run.py`.
"""

from ..track._ice import choose_step
from ._analyse import analyse
from ._dispatch import run
from ._run import (
    aligned,
    apply_filters,
    client_of,
    correct_and_filter,
    find,
    find_and_save_ground,
    keep,
    open_results,
    pairs_of,
    prepare,
    report,
    settled,
    without_empty,
)
from ._steps.ice import keep_ice
from ._steps.parallax import correct_parallax
from ._steps.stable import find_ground, ice_mask, stable_mask
from ._steps.sunlight import correct_sunlight
from .config import (
    MATCHES,
    SERIES,
    VELOCITY,
    CubeSection,
    InvertSection,
    RunConfig,
    SearchSection,
    Section,
    StableSection,
    load,
    pair_rules,
)
from .result import RunResult

__all__ = [
    "MATCHES",
    "SERIES",
    "VELOCITY",
    "CubeSection",
    "InvertSection",
    "RunConfig",
    "RunResult",
    "SearchSection",
    "Section",
    "StableSection",
    "aligned",
    "analyse",
    "apply_filters",
    "choose_step",
    "client_of",
    "correct_and_filter",
    "correct_parallax",
    "correct_sunlight",
    "find",
    "find_and_save_ground",
    "find_ground",
    "ice_mask",
    "keep",
    "keep_ice",
    "load",
    "open_results",
    "pair_rules",
    "pairs_of",
    "prepare",
    "report",
    "run",
    "settled",
    "stable_mask",
    "without_empty",
]

"""A whole job from one file: `run.yaml` in, velocity cube, time series and report out.

Only the public functions of the package are called here, in the order in which a notebook would call them; whoever
needs something else copies these lines.
"""

from ._run import (
    aligned,
    apply_filters,
    client_of,
    correct_and_filter,
    find,
    keep,
    keep_ground,
    open_results,
    pairs_of,
    prepare,
    report,
    run,
    settled,
    without_empty,
)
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
    "apply_filters",
    "client_of",
    "correct_and_filter",
    "correct_sunlight",
    "find",
    "find_ground",
    "ice_mask",
    "keep",
    "keep_ground",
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

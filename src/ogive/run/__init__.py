"""A whole job from one file: `run.yaml` in, velocity cube, time series and report out.

A run is a list of calls of the functions below. For another workflow, print them with `script.script` and edit them.
"""

from ..track._ice import choose_step
from ._analyses.steps import write_analyses, write_masks
from ._dispatch import analyse, run
from ._prepare import pairs_of
from ._reporting import open_results, report
from ._run import client_of, find_and_save_ground, save_config, write_series
from ._scripting import prepare, prepare_run, write_matches
from ._search import find, resolve_config, without_empty
from ._steps.cleaning import apply_filters, correct_and_filter
from ._steps.extent import ice_mask
from ._steps.mean import write_map
from ._steps.parallax import correct_parallax
from ._steps.stable import find_ground, stable_mask
from ._steps.sunlight import correct_sunlight
from ._velocity import write_velocity
from .config import (
    MAP,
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
    "MAP",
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
    "load",
    "open_results",
    "pair_rules",
    "pairs_of",
    "prepare",
    "prepare_run",
    "report",
    "resolve_config",
    "run",
    "save_config",
    "stable_mask",
    "without_empty",
    "write_analyses",
    "write_map",
    "write_masks",
    "write_matches",
    "write_series",
    "write_velocity",
]

"""A whole job from one file: `run.yaml` in, velocity cube, time series and report out.

A run is a list of calls of the functions below. For another workflow, print them with `script.script` and edit them.
"""

from ._analyses.steps import write_analyses, write_masks
from ._dispatch import analyse, run
from ._reporting import report
from ._run import find_and_save_ground, write_series
from ._scripting import prepare, prepare_run, write_matches
from ._search import find
from ._steps.cleaning import correct_and_filter
from ._steps.mean import write_map
from ._steps.parallax import correct_parallax
from ._steps.sunlight import correct_sunlight
from ._velocity import write_velocity
from .config import RunConfig, load
from .result import RunResult

__all__ = [
    "RunConfig",
    "RunResult",
    "analyse",
    "correct_and_filter",
    "correct_parallax",
    "correct_sunlight",
    "find",
    "find_and_save_ground",
    "load",
    "prepare",
    "prepare_run",
    "report",
    "run",
    "write_analyses",
    "write_map",
    "write_masks",
    "write_matches",
    "write_series",
    "write_velocity",
]

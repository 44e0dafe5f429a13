"""What a run chooses where its file is silent: the baselines of its pairs, and how far the kernel searches.

The choices are saved before the first block is matched, so a resumed or updated run never chooses again.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pandas as pd
import xarray as xr
from pydantic import TypeAdapter

from ...core import grid as grids
from ...core import ground
from ...core._files import replacing
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._storage import storage_of
from ...core._storage._ledger import is_store
from ...errors import ParameterError
from ...kernels import Kernel, Multipass
from ...track.ladder import ANNUAL, DAILY, DEFAULT_RUNGS, SEASONAL, SHORT, Rung, candidate_pairs, ladder_pairs, on_rung
from ...track.pairs import make_pairs, select_pairs
from ..config import CHOICES, MATCHES, RunConfig, pair_rules
from .survey import MAX_SHIFT, Survey

_USEFUL_SHIFT = 64.0
"""Ice that moves further than a large chip between two images has mostly lost its pattern [px]."""
_OFFSET = 3.0
"""Part of a fixed search that the offset between two scenes may take [px]."""
_SLOW_SHIFT = 3.0
"""Ice that moves less in the longest short pair is slow [px]."""
_DAILY_SHIFT = 8.0
"""Pairs of a few days are worth having from this displacement on [px]."""
_MARGIN = 1.5
"""On the surveyed speed, for faster seasons and for a front that reduced images do not resolve."""


@dataclass(frozen=True)
class Choices:
    """The choices of a run.

    Parameters
    ----------
    rungs : tuple of Rung
        Baselines of the pairs, where the run file gives no `days`.
    max_shift : int, optional
        Of `Multipass`, where the ice needs more than its default [px].
    survey : Survey
        What both follow from.
    """

    rungs: tuple[Rung, ...] = DEFAULT_RUNGS
    max_shift: int | None = None
    survey: Survey = field(default_factory=Survey)

    def kernel(self, config: RunConfig) -> Kernel:
        """The kernel of the run file, with the range that was chosen for it."""
        kernel = config.make_kernel()
        if isinstance(kernel, Multipass) and self.max_shift and "max_shift" not in config.kernel:
            return replace(kernel, max_shift=self.max_shift)
        return kernel

    def pairs(self, config: RunConfig, scenes: Any) -> pd.DataFrame:
        """The pairs of the run file, or those on the rungs."""
        rules = pair_rules(config.pairs)
        return ladder_pairs(scenes, self.rungs, rules) if chooses_pairs(config) else make_pairs(scenes, rules)


def chooses_pairs(config: RunConfig) -> bool:
    """Whether the baselines are the run's to choose. Stacks need many pairs of one length, and take them all."""
    return "days" not in config.pairs and not config.stacks


def choose(config: RunConfig, cube: xr.Dataset, kernel: Any, survey: Callable[[pd.DataFrame], Survey]) -> Choices:
    """The choices of a new run.

    Parameters
    ----------
    config : RunConfig
    cube : xr.Dataset
    kernel : Kernel, callable or None
        A user's own, which stays as it is.
    survey : callable
        Candidate pairs -> `Survey`; called only if its result can change the choices.
    """
    rules, pixel = pair_rules(config.pairs), ground.pixel_size(grids.geobox_of(cube))
    automatic = chooses_pairs(config)
    adjustable = kernel is None and config.kernel_name() == "multipass" and "max_shift" not in config.kernel
    kernel = config.make_kernel() if kernel is None else kernel
    if not (automatic or adjustable):
        return Choices()
    days = None if automatic else select_pairs(cube, rules)["date_dt"]

    def within_range(longest: float) -> bool:
        return not adjustable or bool(kernel.max_speed * longest / grids.YEAR_DAYS / pixel <= kernel.max_shift)

    if days is not None and within_range(days.max()):
        return Choices()
    candidates = candidate_pairs(cube, rules)
    if len(candidates) == 1 and within_range(candidates["date_dt"].max()):
        return Choices()
    measured = survey(candidates)
    daily = None if measured.fastest is None else measured.fastest / grids.YEAR_DAYS / pixel
    rungs = choose_rungs(candidates, daily, measured.slow_ice, getattr(kernel, "search", None))
    if not (adjustable and daily):
        return Choices(rungs, None, measured)
    if days is None:
        # The longer rungs are there for slower ice.
        days = candidates["date_dt"]
        days = days[days <= max(_USEFUL_SHIFT / daily, 2 * days.min())]
    # Pairs in which the ice is out of any reach do not widen the search of the others.
    shifts = daily * days[daily * days <= MAX_SHIFT]
    needed = MAX_SHIFT if shifts.empty else min(MAX_SHIFT, 32 * math.ceil(_MARGIN * shifts.max() / 32))
    return Choices(rungs, needed if needed > kernel.max_shift else None, measured)


def choose_rungs(
    candidates: pd.DataFrame, daily: float | None, slow_ice: bool | None, search: int | None = None
) -> tuple[Rung, ...]:
    """Baselines for the ice that a survey saw. The shortest are always among them, for a later surge.

    Parameters
    ----------
    candidates : pd.DataFrame
        From `candidate_pairs`.
    daily : float or None
        Motion of the fastest ice [px/day]; None if unknown.
    slow_ice : bool or None
        As in `Survey`.
    search : int, optional
        Of a kernel with a fixed range [px], which no chosen pair should exceed.

    Examples
    --------
    >>> candidates = pd.DataFrame({"date_dt": [10.0, 20.0, 40.0, 365.0]})
    >>> [rung.longest for rung in choose_rungs(candidates, 1.5, False)]
    [12, 25]
    >>> [tuple(rung) for rung in choose_rungs(candidates, 0.005, True)]
    [(5, 12, 1), (13, 25, 1), (26, 50, 1), (51, 100, 1), (300, 430, 3)]
    """
    if daily is None:
        return DEFAULT_RUNGS if search is None else SHORT
    reach = _USEFUL_SHIFT if search is None else max(1.0, search - _OFFSET)
    has_annual = bool(on_rung(candidates, ANNUAL).any())
    only_slow = daily * SHORT[-1].longest < _SLOW_SHIFT
    rungs = [DAILY] if daily * DAILY.longest >= _DAILY_SHIFT else []
    for rung in SHORT:
        # Whatever the speed, two rungs must hold pairs, so that clouds leave some; with a fixed range, one.
        filled = sum(bool(on_rung(candidates, lower).any()) for lower in rungs)
        if daily * rung.longest <= reach or filled < (2 if search is None else 1):
            rungs.append(rung._replace(partners=1) if only_slow and has_annual else rung)
        elif search is None and slow_ice is not False:
            rungs.append(rung._replace(partners=1))
    longer = [SEASONAL, ANNUAL] if only_slow and not has_annual else [ANNUAL]
    if search is not None:
        longer = [rung for rung in longer if daily * rung.longest <= reach]
    return (*rungs, *(longer if only_slow or slow_ice is not False else ()))


def load_choices(output: str | Path) -> Choices | None:
    """The choices with which the matches in this folder were begun, if there are both."""
    path = Path(output) / CHOICES
    if not (path.is_file() and is_store(storage_of(Path(output) / MATCHES))):
        return None
    with wrap_parse_errors(f"file {path}", ParameterError):
        return TypeAdapter(Choices).validate_json(path.read_bytes())


def save_choices(choices: Choices, output: Path) -> None:
    """Write the choices, whole or not at all."""
    with replacing(output / CHOICES, overwrite=True) as part:
        part.write_bytes(TypeAdapter(Choices).dump_json(choices, indent=2))

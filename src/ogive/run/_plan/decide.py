"""The one function that makes a `Plan`: for a new run, a resumed one, an update, and each unit of a region.

It first plans as for a new run. Begun matches keep their method. If they are to be extended and no longer fit, all
pairs are matched again; otherwise the plan keeps them, and lists in what it then differs from a new run.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ...core import grid, ground, provenance
from ...core._runtime.words import format_count
from ...core._storage import storage_of
from ...core._storage._ledger import attributes_of
from ...store._append_state import APPENDED
from ...store.migrations import find_obstacle
from ...track import matcher
from ...track._coarse import decide_relief, plan_relief
from .._defaults.choices import Choices, UserKernel
from .._steps.extension import StoredMatches
from .._steps.ice import Ice
from ..config import RunConfig
from .plan import Plan


@dataclass(frozen=True)
class Site:
    """What the images and outlines of an area or a unit have shown. The fields without a text are those of `Plan`."""

    config: RunConfig
    cube: xr.Dataset
    ice: Ice
    cells: NDArray[np.bool_] | None
    removes_relief: bool
    choices: Choices
    choose_pairs: Callable[[], pd.DataFrame]
    """Returns the pairs of a new run."""
    join_pairs: Callable[[pd.DataFrame, StoredMatches], pd.DataFrame]
    """Takes those pairs and a store; returns the pairs that the store is to hold."""
    kernel: UserKernel | None = None
    """The user's own kernel, in the place of that of the settings."""
    may_match_again: bool = True
    """False if stored matches stay although other choices would suit the scenes better."""


def decide(site: Site, history: Mapping[str, Any], stored: StoredMatches | None = None) -> Plan:
    """Return the plan of a site.

    `history` is the provenance of the matches that were begun, and empty without any. If they are given as `stored`,
    the plan may add pairs to them.
    """
    config, choices = site.config, site.choices
    kernel = site.kernel or choices.kernel(config)
    fresh = Plan(config, site.cube, site.choose_pairs(), kernel, site.ice, site.cells, site.removes_relief, choices)
    if not history:
        return fresh
    kernel = site.kernel or choices.kernel(config, history)
    kept = replace(fresh, kernel=kernel, removes_relief=provenance.RELIEF in history)
    if stored is None:
        return kept

    pairs = site.join_pairs(fresh.pairs, stored)
    misfit = _explain_misfit(fresh, history) if site.may_match_again else ""
    if obstacle := find_obstacle(attributes_of(storage_of(stored.path))) or misfit:
        return replace(fresh, pairs=pairs, obstacle=obstacle)
    plan = replace(kept, pairs=pairs)
    return plan.add_differences(*_list_differences(fresh, plan, history, stored))


def _explain_misfit(fresh: Plan, history: Mapping[str, Any]) -> str:
    """Say why matches with this provenance cannot serve a new run's plan; "" if they can. A wider search serves."""
    for name in ("max_shift", "search"):
        needed_px = getattr(fresh.choices, name) or 0
        stored_px = history["kernel"].get(name, needed_px)
        if needed_px > stored_px and name not in fresh.config.kernel:
            return f"its search reaches {stored_px} px, but the present scenes need {needed_px} px"
    cube = decide_relief(fresh.cube, is_removed=fresh.removes_relief)
    relief = plan_relief(cube, matcher(fresh.kernel), ground.pixel_size(grid.geobox_of(cube)))
    if relief is not None and provenance.RELIEF not in history:
        return "it has kept the standing relief, which the present scenes can tell from the ice that moves"
    if provenance.RELIEF in history and not fresh.removes_relief:
        return "it has removed the standing relief, but the present scenes show ice that is too fast for that"
    return ""


def _list_differences(fresh: Plan, plan: Plan, history: Mapping[str, Any], stored: StoredMatches) -> list[str]:
    """Say in what the plan for a store differs from that of a new run."""
    differences = []
    if n_further := len({*stored.pairs, *plan.rows} - fresh.rows.keys()):
        differences.append(f"it has {format_count(n_further, 'pair')} that a new run would not choose")
    if plan.kernel != fresh.kernel:
        differences.append("it keeps the kernel's settings with which it began")
    if plan.removes_relief and is_extended(plan, history, stored):
        differences.append("the relief in its older pairs was estimated from fewer scenes")
    return differences


def is_extended(plan: Plan, history: Mapping[str, Any], stored: StoredMatches) -> bool:
    """Test whether a store gets further pairs by this plan, or has got some before."""
    return APPENDED in history or not plan.rows.keys() <= set(stored.pairs)

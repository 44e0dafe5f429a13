"""The `Plan` of a unit. The region has fixed its grid, ice and cells, and its survey has made the choices."""

import logging
from dataclasses import replace
from functools import partial

import numpy as np
import pandas as pd
import xarray as xr

from ...core import provenance
from ...errors import PairError
from .._defaults.choices import Choices
from .._plan.decide import Site, decide
from .._plan.plan import Plan
from .._steps.extension import IsMatched, StoredMatches
from .._steps.stored_pairs import PairIds, list_pair_ids
from ..config import RunConfig
from ._pairs import choose_pairs, tabulate_pairs
from ._units import Unit

log = logging.getLogger("ogive")


def plan_unit(unit: Unit, cube: xr.Dataset, config: RunConfig, stored: StoredMatches | None) -> Plan:
    """Return the plan for the scenes of a unit, and perhaps for its `stored` matches."""
    site = Site(
        config=config,
        cube=cube,
        ice=unit.unpack_ice_pixels(),
        cells=unit.unpack_wanted_cells(),
        removes_relief=True,  # also with one year of scenes, so that more can follow
        choices=replace(unit.choices or Choices(), step=unit.step),
        choose_pairs=lambda: tabulate_pairs(cube, _choose_pair_ids(unit, cube, config), 0, config),
        join_pairs=partial(_join_stored_pairs, unit, cube, config),
        may_match_again=stored is not None and has_scenes_of(cube, stored.pairs),
    )
    plan = decide(site, {} if stored is None else provenance.read(stored.dataset), stored)
    if plan.choices.differences:
        log.info("unit %s may differ from a new run: %s", unit.name, "; ".join(plan.choices.differences))
    return plan


def _choose_pair_ids(
    unit: Unit, cube: xr.Dataset, config: RunConfig, is_matched: IsMatched = lambda _: False
) -> PairIds:
    try:
        return list_pair_ids(choose_pairs(unit, cube, config, is_matched))
    except PairError:  # clouds have left none
        return []


def _join_stored_pairs(
    unit: Unit, cube: xr.Dataset, config: RunConfig, chosen: pd.DataFrame, stored: StoredMatches
) -> pd.DataFrame:
    """Return the `chosen` pairs if they include the stored and begun ones; else those, and the pairs that add most."""
    begun = stored.begun if has_scenes_of(cube, stored.begun) else []
    started = [*stored.pairs, *begun]
    if set(started) <= set(list_pair_ids(chosen)):
        return chosen
    scene_ids = set(cube["scene_id"].values)
    ids = [pair for pair in started if scene_ids.issuperset(pair)]
    ids += _choose_pair_ids(unit, cube, config, stored.recognise_pairs(cube, begun))
    return tabulate_pairs(cube, list(dict.fromkeys(ids)), 0, config)


def has_scenes_of(cube: xr.Dataset, pairs: PairIds) -> bool:
    """Test whether a cube holds all scenes of these pairs."""
    return set(cube["scene_id"].values).issuperset(np.ravel(pairs))

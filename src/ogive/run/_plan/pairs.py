"""The pairs of a run, and those of an update."""

import logging
from collections.abc import Collection

import pandas as pd
import xarray as xr

from ...track import radar
from ...track.ladder import candidate_pairs
from .._borrow import add_borrowed_pairs
from .._defaults.choices import Choices, chooses_pairs, may_thin
from .._defaults.thinning import thin_run_pairs
from .._steps.extension import StoredMatches
from .._steps.stored_pairs import list_pair_ids, merge_stored_pairs
from .._steps.zones import drop_scenes
from ..config import RunConfig, pair_rules

log = logging.getLogger("ogive")


def pairs_of(
    config: RunConfig,
    cube: xr.Dataset,
    choices: Choices,
    *,
    check: bool = True,
    matched: Collection[tuple[str, ...]] = (),
) -> pd.DataFrame:
    """Select the pairs of a run.

    Parameters
    ----------
    config : RunConfig
    cube : xr.Dataset
    choices : Choices
    check : bool
        Read radar images, and drop the pairs that are affected by melt.
    matched : collection of (id, id)
        The scene ids of the pairs that are matched already. If a dense archive is thinned, these pairs are kept, and
        others are chosen only where they add coverage or precision.
    """
    own_scenes = drop_scenes(cube, choices.borrowed)
    pairs = choices.pairs(config, own_scenes)
    if may_thin(config):
        pairs = thin_run_pairs(pairs, own_scenes, choices, matched)
    pairs = add_borrowed_pairs(config, pairs, cube, choices)
    if not check or not radar.is_radar(pairs["sensor"]):
        return pairs
    stable = config.stable
    if not stable.named:
        log.warning(
            "radar scenes may lie 2 px apart, which looks like flow: name outlines in the setting stable.ice or "
            "stable.rock"
        )
    return radar.without_melt(cube, pairs, stable.ice, crs=stable.crs, max_change=config.max_backscatter_change)


def join_stored_pairs(
    config: RunConfig, cube: xr.Dataset, choices: Choices, chosen: pd.DataFrame, stored: StoredMatches
) -> pd.DataFrame:
    """Add to the pairs that a new run has `chosen` the stored and begun ones that it would not choose.

    That happens when a clearer new scene takes the place of one of their scenes. A stopped update to other dates may
    have begun short pairs of scenes that are now borrowed. These are left out: they would add their year to the run.
    """
    started = {*stored.pairs, *(pair for pair in stored.begun if set(pair).isdisjoint(choices.borrowed))}
    table = chosen
    if chooses_pairs(config) and not started <= set(list_pair_ids(chosen)):
        if chosen.attrs["rules"].get("thinned"):  # the pairs that stay make others needless
            table = pairs_of(config, cube, choices, matched=started)
        displaced = started - set(list_pair_ids(table))
        candidates = candidate_pairs(cube, pair_rules(config.pairs))
        is_displaced = [pair in displaced for pair in list_pair_ids(candidates)]
        if any(is_displaced):
            rules = table.attrs
            table = pd.concat([table, candidates.loc[is_displaced, table.columns]], ignore_index=True)
            table.attrs = rules
    return merge_stored_pairs(config, cube, table, stored.pairs)

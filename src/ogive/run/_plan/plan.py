"""The plan of a run or of a region's unit: what is matched, and how."""

from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from numpy.typing import NDArray

from ...track import track
from ...track._coarse import decide_relief
from .._defaults.choices import Choices, UserKernel
from .._steps.alignment import Alignment
from .._steps.ice import Ice
from .._steps.stored_pairs import PairId, PairIds, list_pair_ids
from ..config import RunConfig


@dataclass(frozen=True, eq=False)
class Plan:
    """All that decides the values of matches. Nothing has been written yet."""

    config: RunConfig
    """The settings, with the defaults of the sensor, and with the outlines that the run assumes in `stable.ice`."""
    cube: xr.Dataset
    """The grid, and the usable scenes on it; lazy."""
    pairs: pd.DataFrame
    kernel: UserKernel
    ice: Ice
    cells: NDArray[np.bool_] | None
    """The mask (y, x) of the cells that are matched; None if all are."""
    removes_relief: bool
    """Whether the standing relief is removed from the images, if their pixels are coarse."""
    choices: Choices
    """The settings that the run file leaves open, with the evidence for them. The report words these reasons."""
    stack: str | None = "none"
    tile: int | None = None
    batch: int | None = None
    """The cells along a side of a block, and its pairs; by default those that `track` chooses."""
    items: list[pystac.Item] = field(default_factory=list)
    """The aligned items of the scenes that are not borrowed, for the analyses."""
    alignment: Alignment | None = None
    """The shifts of user-supplied images; None if no pixel was read."""
    left_out: dict[str, str] = field(default_factory=dict)
    """The reason why a scene is in no pair, by its id."""
    obstacle: str = ""
    """Why the stored matches do not fit this plan, so that all pairs are matched again; empty if they do."""

    @cached_property
    def matches(self) -> xr.Dataset:
        """The lazy matches of all pairs."""
        return self._track(self.cube, self.pairs, batch=self.batch)

    @cached_property
    def rows(self) -> dict[PairId, int]:
        """The row of each pair in `pairs`."""
        return {pair: row for row, pair in enumerate(list_pair_ids(self.pairs))}

    def track_pairs(self, cube: xr.Dataset, ids: PairIds, first_id: int, batch: int) -> xr.Dataset:
        """Return the lazy matches of some pairs, which follow `first_id` others in a store; see `Matcher.track`."""
        pairs = self.pairs.iloc[[self.rows[pair] for pair in ids]].reset_index(drop=True)
        pairs["pair_id"] = np.arange(first_id, first_id + len(pairs))
        pairs.attrs = self.pairs.attrs
        return self._track(cube, pairs, batch=batch, offset=first_id % batch)

    def add_differences(self, *differences: str) -> "Plan":
        """Return a copy whose choices name further ways in which its result differs from a new run's."""
        return replace(self, choices=replace(self.choices, differences=(*self.choices.differences, *differences)))

    def _track(self, cube: xr.Dataset, pairs: pd.DataFrame, **blocks: Any) -> xr.Dataset:
        return track(
            decide_relief(cube, is_removed=self.removes_relief),
            pairs,
            self.kernel,
            stack=self.stack,
            unreadable=self.config.unreadable,
            ice=False if self.ice is None else self.ice,
            where=self.cells,
            tile=self.tile,
            **blocks,
        )

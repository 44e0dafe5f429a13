"""Extend a store of matches with new pairs, for the update of a run and for each unit of a region.

The store holds all state. Its missing blocks are computed first, then an interrupted append, then the new pairs.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import xarray as xr

from ... import store
from ...core._storage import open_ledger, storage_of
from ...scenes._acquisitions import find_replacements
from ...store._append import append, pair_names, pending_pairs, roll_back_append
from ...store._lost import is_intact
from .stored_pairs import PairId, PairIds, exclude_matched_cells, read_scene_dates

IsMatched = Callable[[PairId], bool]
"""A function that says whether a store holds a pair."""


@dataclass(frozen=True)
class Matcher:
    """The functions and options with which a run, or a unit of a region, matches pairs and writes them.

    Parameters
    ----------
    track : callable
        Takes a cube, pairs of its scenes, the index of the first pair and the batch size; returns their lazy matches.
    write_options : dict
        Arguments that `write` and `append` share.
    share : callable
        Takes lazy matches; returns the context in which workers can read their images.
    """

    track: Callable[[xr.Dataset, PairIds, int, int], xr.Dataset]
    write_options: dict[str, Any]
    share: Callable[[xr.Dataset], AbstractContextManager[Any]] = nullcontext


class StoredMatches:
    """A store of matches that is being extended.

    Attributes
    ----------
    dataset : xr.Dataset
        The store as it was opened.
    is_complete : bool
        False if the store lacked blocks when it was opened, after an interruption, a loss or a repair.
    pairs : list of tuple
        The scene ids of the pairs that the store holds now; `extend` adds to them.
    batch : int
        The pairs in a block.
    begun : list of tuple
        The scene ids of the pairs that an interrupted append had begun.
    """

    def __init__(self, path: str | Path) -> None:
        self.path = path
        self.begun = pending_pairs(path)  # first, since it publishes an append that lacks no block
        self.dataset = store.open_velocity(path, partial=True)
        self.pairs = pair_names(self.dataset)
        self.is_complete = is_intact(storage_of(path))
        # A store that began with less than a batch of pairs keeps that number as its batch size.
        self.batch = open_ledger(path)[1].chunks[0][0]

    def finish(self, matcher: Matcher, cube: xr.Dataset, **options: Any) -> None:
        """Compute the missing blocks, from the cube with which they were begun; `options` go to `write`."""
        matches = matcher.track(cube, self.pairs, 0, self.batch).assign_attrs(self.dataset.attrs)
        with matcher.share(matches):
            store.write(matches, self.path, **matcher.write_options, **options)

    def extend(self, matcher: Matcher, cube: xr.Dataset, wanted: PairIds, *, keep_begun: bool) -> None:
        """Append those of the `wanted` pairs that the store lacks.

        First, the pairs of an interrupted append are finished if `keep_begun` is true, and rolled back otherwise.
        """
        if keep_begun:
            self._append(matcher, cube, self.begun)
        elif self.begun:
            roll_back_append(self.path)
        is_matched = self.recognise_pairs(cube)
        new_pairs = [pair for pair in wanted if not is_matched(pair)]
        self._append(matcher, cube, new_pairs)

    def recognise_pairs(self, cube: xr.Dataset, further: PairIds = ()) -> IsMatched:
        """Return a test for the stored and some `further` pairs; a reprocessed scene counts as its stored version."""
        current_dates = dict(zip(cube["scene_id"].values, cube["time"].values, strict=True))
        stored_version = find_replacements(read_scene_dates(self.dataset), current_dates)

        def to_stored_ids(pair: PairId) -> PairId:
            return tuple(stored_version.get(scene, scene) for scene in pair)

        stored_pairs = {to_stored_ids(pair) for pair in (*self.pairs, *further)}
        return lambda pair: to_stored_ids(pair) in stored_pairs

    def _append(self, matcher: Matcher, cube: xr.Dataset, pairs: PairIds) -> None:
        if not pairs:
            return
        matches = matcher.track(exclude_matched_cells(cube, self.pairs), pairs, len(self.pairs), self.batch)
        with matcher.share(matches):
            append(matches, self.path, overwrite=True, **matcher.write_options)
        self.pairs = [*self.pairs, *pairs]

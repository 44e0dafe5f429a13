"""Previews that replace an unreadable product by another product of the same acquisition.

Runs and regions preview each new scene anyway, so a sound archive gets no further request. Once a fallback is matched,
`Selection` knows its id and chooses it again.
"""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

import pandas as pd
import pystac
import xarray as xr

from ..core._runtime.unreadable import record_unreadable
from ..core._runtime.words import format_count
from ..cube._open import preview_scenes
from ..errors import ReadError, join_names
from ._selection import FoundScenes
from .config import RunConfig

log = logging.getLogger("ogive")

Fallbacks = Mapping[str, Sequence[pystac.Item]]
Preview = Callable[[list[pystac.Item]], tuple[dict[str, float], dict[str, ReadError]]]
"""Returns the usable fractions of scenes, and the error of each that can never be read, by id."""


class Previews(NamedTuple):
    """The usable fractions and errors as in `Preview`, and the replacement of each replaced scene, by its id."""

    fractions: dict[str, float]
    errors: dict[str, ReadError]
    replacements: dict[str, pystac.Item]


def preview_with_fallbacks(
    items: list[pystac.Item], list_fallbacks: Callable[[str], Sequence[pystac.Item]], preview: Preview
) -> Previews:
    """Preview scenes, and replace each unreadable one by its first readable fallback, if it has one."""
    fractions, errors = preview(items) if items else ({}, {})
    replacements = {}
    for scene in list(errors):
        for fallback in list_fallbacks(scene):
            fraction, error = preview([fallback])
            if not error:
                fractions |= fraction
                replacements[scene] = fallback
                del errors[scene]
                break
    return Previews(fractions, errors, replacements)


def get_fallbacks(items: pystac.ItemCollection | None) -> Fallbacks:
    """Return the fallbacks of the scenes that a run has found; other collections of items have none."""
    return items.fallbacks if isinstance(items, FoundScenes) else {}


def preview_run(
    config: RunConfig,
    items: pystac.ItemCollection,
    fallbacks: Fallbacks,
    cube: xr.Dataset,
    skip: Collection[str],
    known: Mapping[str, float] = MappingProxyType({}),
) -> tuple[pystac.ItemCollection, pd.Series]:
    """Preview the scenes of a run on the grid of its cube, except those with the ids in `skip`.

    The usable fractions in `known` are taken as they are.

    Returns
    -------
    pystac.ItemCollection
        The scenes with their replacements; `items` itself if none is replaced.
    pd.Series
        As from `usable_share`.
    """
    fractions, errors, replacements = preview_with_fallbacks(
        [item for item in items if item.id not in skip and item.id not in known],
        lambda scene: fallbacks.get(scene, ()),
        lambda scenes: preview_scenes(scenes, cube, config.cube.band, config.cube.sign),
    )
    fractions |= known
    for error in errors.values():
        record_unreadable(error)
    new_ids = {scene: item.id for scene, item in replacements.items()}
    warn_of_fallbacks(new_ids)
    if replacements:
        scenes = [replacements.get(item.id, item) for item in items]
        items = pystac.ItemCollection(scenes, extra_fields=items.extra_fields, clone_items=False)
    ids = [new_ids.get(scene, scene) for scene in cube["scene_id"].values]
    return items, pd.Series(
        {scene: fractions[scene] for scene in ids if scene in fractions}, name="usable", dtype=float
    )


def warn_of_fallbacks(new_ids: Mapping[str, str]) -> None:
    """Name the unreadable products, given as keys, and those that replace them."""
    if new_ids:
        count = format_count(len(new_ids), "unreadable product is", "unreadable products are")
        names = join_names(f"{old} by {new}" for old, new in sorted(new_ids.items()))
        log.warning("%s replaced by another of the same acquisition: %s", count, names)

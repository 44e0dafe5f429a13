"""The pyramid of a mosaic: each level averages 2 x 2 cells of the one below, over the ice alone."""

from collections import defaultdict
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...core._storage import storage_of
from ...core._storage.objects import Storage, put_all
from ...core._velocity.map_variables import MAP_VARIABLES, Coarsening
from ._store import MosaicStore
from ._tasks import Executor, hash_values, read_state, renew, write_state
from .layout import BLOCK_CELLS, PYRAMID_VARIABLES, Level, Quality, Tile, Values, make_empty

_INHERITED = np.uint8(
    Quality.SEASONAL | Quality.INCOMPLETE | Quality.NO_STABLE_GROUND | Quality.MAYBE_STUCK | Quality.CONTRADICTED
)


def renew_pyramid(output: Storage, store: MosaicStore, executor: Executor) -> None:
    """Compute the blocks of all levels above blocks that have changed, and those that have lost an object."""
    versions = store.versions
    present = set(storage_of(store.levels[0].store).objects())
    for below, level in zip(store.levels, store.levels[1:], strict=False):
        children: dict[Tile, list[Tile]] = defaultdict(list)
        for row, column in sorted(versions):
            children[row // 2, column // 2].append((row, column))
        versions = {tile: hash_values([versions[child] for child in group]) for tile, group in children.items()}
        tasks = {f"{tile[0]}.{tile[1]}": (below, level, tile, group) for tile, group in children.items()}
        inputs = {name: versions[task[2]] for name, task in tasks.items()}
        whole = {name for name, task in tasks.items() if level.list_keys(task[2]) <= present}
        stage = f"pyramid-{level.number}"
        write_state(output, stage, {name: entry for name, entry in read_state(output, stage).items() if name in whole})
        renew(output, stage, inputs, write_coarse_block, tasks.__getitem__, executor)


def write_coarse_block(below: Level, level: Level, tile: Tile, children: list[Tile]) -> None:
    """Average up to four blocks of the level below into one, and write it."""
    height, width = map(int, level.grid_of(tile).shape)
    fine = make_empty((len(level.years), 2 * height, 2 * width), PYRAMID_VARIABLES)
    for child in children:
        values = below.read(child)
        if not below.number:
            values["cells"] = np.isfinite(values["vx"]) & (values["quality"] & Quality.RIM == 0)
        top, left = (k % 2 * BLOCK_CELLS for k in child)
        for name, array in values.items():
            fine[name][:, top : top + array.shape[1], left : left + array.shape[2]] = array
    put_all(storage_of(level.store), level.encode(tile, coarsen(fine)))


def coarsen(fine: Values) -> Values:
    """Halve the resolution: means of the components, weighted by `cells`, then the speed.

    Examples
    --------
    >>> fine = make_empty((1, 2, 2), PYRAMID_VARIABLES)
    >>> fine["vx"][0, 0], fine["vy"][0, 0], fine["cells"][0, 0] = (10, -2), (0, 0), (1, 3)
    >>> [coarsen(fine)[name].item() for name in ("v", "cells", "flag")]
    [1.0, 4, 0]
    """

    def group(array: NDArray[Any]) -> NDArray[Any]:
        return np.stack([array[:, k::2, m::2] for k in (0, 1) for m in (0, 1)])

    weights = group(fine["cells"]).astype(np.float64)
    total = weights.sum(0)
    used = weights > 0
    out: Values = {}
    for name, row in MAP_VARIABLES.items():
        if row.coarsening is Coarsening.MEAN:
            with np.errstate(invalid="ignore"):
                mean = np.where(used, group(fine[name]) * weights, 0).sum(0) / total
            out[name] = mean if row.is_float else np.rint(np.nan_to_num(mean))
        elif row.coarsening is Coarsening.ANY_BIT:
            out[name] = np.bitwise_or.reduce(group(fine[name]) * used)
    flag = group(fine["flag"])
    # Valid cells of the rim are no reason for a gap.
    reasons = np.where(flags.invalid(flag), flag, flags.NOT_COMPUTED).min(0)
    quality = np.where(used, group(fine["quality"]) & _INHERITED, group(fine["quality"]) & Quality.INCOMPLETE)
    out |= {
        "v": np.hypot(out["vx"], out["vy"]),
        "flag": np.where(total > 0, np.where(used, flag & flags.INTERPOLATED, flags.INTERPOLATED).min(0), reasons),
        "quality": np.bitwise_or.reduce(quality),
        "cells": total,
    }
    return {name: out[name].astype(dtype) for name, (dtype, _) in PYRAMID_VARIABLES.items()}

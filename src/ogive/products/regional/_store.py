"""`mosaic.zarr` as a store whose blocks are renewed one by one: each ledger row has a checksum of its inputs."""

import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core._runtime.progress import count_parts
from ...core._runtime.words import format_count
from ...core._storage import storage_of
from ...core._storage._ledger import ROOT, Ledger, digests, is_done, is_store, key_of
from ...core._storage.objects import put_all
from ...errors import StoreError
from ...store._lost import repair_losses
from ...store._template import make_plan, mark_unfinished
from ...store._write import remove
from ._tasks import Executor, Failure, hash_values, put_if_changed
from .layout import BLOCK_CELLS, Level, Tile, Values, build_mosaic_template


class MosaicStore:
    """The driver's handle on a mosaic. Making one creates the store, or replaces one of another grid or other years.

    Parameters
    ----------
    path : str
        Path or URL.
    grid : GeoBox
    years : tuple of int
    tiles : iterable of (int, int)
        The blocks that hold ice.
    attrs : mapping
        Global attributes.

    Attributes
    ----------
    levels : list of Level
    versions : dict of (int, int) to str
        After `renew_blocks`: a checksum of the bytes of each block.

    Raises
    ------
    StoreError
        The path holds something that is no store.
    """

    def __init__(
        self, path: str, grid: GeoBox, years: tuple[int, ...], tiles: Iterable[Tile], attrs: Mapping[str, Any]
    ) -> None:
        self.levels, objects = build_mosaic_template(path, grid, years, attrs)
        self.versions: dict[Tile, str] = {}
        self._root = objects[ROOT]
        self._ledger = Ledger(storage_of(path))
        self.tiles, target = tuple(sorted(tiles)), self._ledger.target
        self.layout = hash_values(tuple(grid.shape), tuple(grid.affine), str(grid.crs), years, self.tiles)
        sizes = [tuple(min(BLOCK_CELLS, n - start) for start in range(0, n, BLOCK_CELLS)) for n in map(int, grid.shape)]
        plan = make_plan(objects, ("time", "y", "x"), ((len(years),), *sizes), self.layout, self.layout, self.tiles)
        stored = self._ledger.plan()
        if stored is None and target.exists():
            fix = advise("choose {another output}")
            if is_store(target):
                fix += ", or delete this store"
            raise StoreError(target.name, rule="exists, and is not the mosaic of a region", fix=fix)
        is_new = stored is None or stored.job != plan.job or stored.drafting or not target.exists()
        if is_new:
            remove(target)
            self._ledger.put_plan(replace(plan, drafting=True))
            self._ledger.renew_write_id()
        if is_new or stored is None or stored.objects != plan.objects:
            stored = self._ledger.put_template(plan, objects)
            put_all(target, {key: data for key, data in objects.items() if key != ROOT})
            target.put(ROOT, mark_unfinished(self._root))
            self._ledger.put_plan(stored)
        self._plan = stored

    def renew_blocks(
        self,
        inputs: Mapping[Tile, str],
        function: Callable[..., Values],
        arguments: Callable[[Tile], tuple[Any, ...]],
        executor: Executor,
    ) -> int:
        """Compute `function(*arguments(tile))` for the blocks whose inputs have changed, and return their number.

        Raises
        ------
        StoreError
            Blocks failed; the others are written.
        """
        ledger = self._ledger
        spans = self._plan.spans()
        rows = {row["block"]: row for row in ledger.rows() if is_done(row, self._plan, spans)}
        lost = repair_losses(ledger, self._plan, list(rows.values()))
        tiles = {key_of((0, *tile)): tile for tile in self.tiles}
        todo = [key for key, tile in tiles.items() if key in lost or rows.get(key, {}).get("inputs") != inputs[tile]]
        if todo:
            # The root first: a store that lacks a block must not look complete for a moment.
            ledger.target.put(ROOT, mark_unfinished(self._root))
            ledger.renew_write_id()
        for key in rows.keys() & todo:
            ledger.drop_row(key)

        def make_task(key: str) -> tuple[str, tuple[Any, ...]]:
            row = {"block": key, "span": spans[key], "job": self._plan.job, "inputs": inputs[tiles[key]]}
            return key, (self.levels[0], tiles[key], row, function, *arguments(tiles[key]))

        failures = {}
        for key, result in count_parts(executor.map(write_block, map(make_task, todo), len(todo)), len(todo)):
            if isinstance(result, Failure):
                failures[key] = result.message
                row = {"block": key, "span": spans[key], "job": self._plan.job, "error": result.message}
                ledger.put_row(row | {"status": "failed", "seconds": 0.0})
            else:
                rows[key] = result
        if failures:
            raise StoreError(
                ledger.target.name,
                rule=f"{len(failures)} of {format_count(len(tiles), 'block')} failed (the others are written)",
                value=f"block {min(failures)}: {failures[min(failures)]}",
                fix="run the same line to try again",
            )
        self.versions = {tile: hash_values(self.layout, rows[key]["objects"]) for key, tile in tiles.items()}
        return len(todo)

    def finish(self) -> None:
        """Mark the store as complete."""
        put_if_changed(self._ledger.target, ROOT, self._root)


def write_block(
    level: Level, tile: Tile, row: dict[str, Any], function: Callable[..., Values], *arguments: Any
) -> dict[str, Any]:
    """Compute a block, write its variables and then its ledger row, and return the row."""
    start = time.perf_counter()
    ledger = Ledger(storage_of(level.store))
    objects = level.encode(tile, function(*arguments))
    plan = ledger.plan()
    if plan is None or plan.job != row["job"]:  # tasks may outlive their driver
        raise StoreError(level.store, rule="was replaced by another job", fix="let that one finish")
    put_all(ledger.target, objects)
    row = row | {"status": "done", "objects": digests(objects), "seconds": round(time.perf_counter() - start, 3)}
    ledger.put_row(row)
    return row

"""Running the blocks of a dataset: where they are computed, who sees them end, and what becomes of those that fail."""

import logging
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, nullcontext
from dataclasses import asdict, replace
from functools import partial
from typing import Any
from uuid import uuid4

import xarray as xr

from ..cluster._affinity import Rows, Task
from ..cluster._execute import execute
from ..core import options
from ..core._runtime.allocator import memory_reused
from ..core._runtime.progress import on_compiling
from ..core._runtime.unreadable import warn_of
from ..core._storage._ledger import Books, Plan, accepted, key_of
from ..core._storage.objects import Storage, UnwritableError
from ..cube._io.cache_policy import Kept, of_run
from ..cube._io.prefetch import end
from ..cube._regions import order_by_region
from ..errors import MEMORY, StoreError
from ._gpu import assert_card, needs
from ._overrun import RangeCheck
from ._preflight.archives import assert_readable
from ._preflight.shared_files import files_for
from ._tasks import BlockGrid, failed, run_block
from .explain import Explanation, read_first_pair

log = logging.getLogger("ogive")
Watch = Callable[[dict[str, Any] | None], None]
"""Sees the blocks of a run as they end, and may stop it."""


class Runner:
    """Computes the blocks of a dataset where its user wants them.

    Parameters
    ----------
    ds : xr.Dataset
        What is to be written.
    target : Storage
        Where to.
    client, workers, resources, progress, watch
        As in `write`.
    cost : Explanation, optional
        What is known of it: in which regions its blocks share pixels.

    Attributes
    ----------
    block : callable
        `run_block` with the settings of now.
    spread : callable
        `execute`, knowing where.
    """

    def __init__(
        self,
        ds: xr.Dataset,
        target: Storage,
        *,
        client: Any,
        workers: int | None,
        progress: bool,
        resources: dict[str, float] | None = None,
        watch: Watch | None = None,
        cost: Explanation | None = None,
    ) -> None:
        self.progress, self.watch = progress, watch
        self._side = 0 if cost is None else cost.region
        self._processes = 1 if cost is None or client is None else len(cost.threads)
        self._is_here = client is None
        self._run = uuid4().hex
        self._check: RangeCheck | None = None
        self._suspects: dict[tuple[int, ...], list[dict[str, Any]]] = {}
        self._kept = None if cost is None or not cost.region else Kept(int(1e9 * cost.kept_gigabytes), self._side)
        self.block = partial(run_block, settings=asdict(options.current()), run=self._run, pixels=self._kept)
        self.spread = partial(
            execute,
            client=client,
            workers=workers,
            resources=needs(ds) if resources is None else resources,
            files=partial(files_for, ds, target),
        )
        assert_card(ds, partial(self.spread, files=list))  # the store is not there yet

    def compute(
        self,
        grid: BlockGrid,
        plan: Plan,
        books: Books,
        body: Callable[..., Any],
        still_ours: Callable[[], None],
        *,
        take: Callable[[Any], dict[str, Any]] = dict,
        first: int = 0,
        rows: list[dict[str, Any]] | None = None,
    ) -> list[dict[str, Any]]:
        """Run `body` on the blocks that are not done; the rows of those that failed.

        Parameters
        ----------
        still_ours : callable
            Raises if the lock of the store was lost.
        take : callable
            Makes a row of what a task returns.
        first : int
            Blocks along the first dimension that the store has before the first one of the grid.
        rows : list of dict, optional
            The ledger, where it was read already.
        """
        # 1. What is left to do.
        rows = books.rows() if rows is None else rows
        done, name = books.done(plan, rows), books.target.name
        keys = {key_of((index[0] + first, *index[1:])): index for index in grid}
        todo = {key: index for key, index in keys.items() if key not in done}
        if done:
            log.info("%s: %d of %d blocks are done, %d to go", name, len(done), plan.count, len(todo))
        self._check = RangeCheck.of(grid)
        earlier = done & keys.keys()
        self._suspects = {keys[row["block"]]: row.get("suspects", []) for row in rows if row["block"] in earlier}
        # 2. The blocks, in the order in which they end.
        failures = []
        with (
            self._reading(grid, todo),
            _bar(name.rsplit("/", 1)[-1], plan.count, plan.count - len(todo), self.progress) as advance,
            closing(self.spread(body, self._tasks(grid, todo, plan))) as results,
        ):
            for key, result in results:
                still_ours()
                row = _died(books, key, result) if isinstance(result, BaseException) else take(result)
                if row["status"] == "unwritable":
                    raise UnwritableError(row["error"])
                advance()
                for lost in row.get("unreadable", ()):
                    warn_of(lost)
                if row["status"] != "done":
                    failures.append(row)
                self._suspects[keys[key]] = row.get("suspects", [])
                if self.watch is not None:
                    self.watch(row)
        return failures

    def check_range(self, books: Books) -> None:
        """After `compute`: warn if the ice has left the search range of the matches. Never raises."""
        if self._check is not None:
            self._check.warn(self._suspects, books, self.spread)

    @contextmanager
    def _reading(self, grid: BlockGrid, todo: dict[str, tuple[int, ...]]) -> Iterator[None]:
        """While blocks read scenes, which must be within reach; afterwards this process reads and keeps none."""
        keeps_here = self._is_here and self._kept is not None
        with memory_reused() if keeps_here else nullcontext():
            try:
                if todo and self._is_here and self._kept is not None:
                    # To ask whether the archive answers takes as many round trips as to get the first pixels.
                    first = todo[order_by_region(todo, self._side, 1)[0][0]]
                    with of_run(self._run, replace(self._kept, is_awaited=True)):
                        read_first_pair(grid.ds, dict(zip(grid.dims, first, strict=True)))
                if todo:
                    assert_readable(grid.ds, self.spread)
                if self.watch is not None:
                    self.watch(None)
                yield
            finally:
                end(self._run)

    def _tasks(self, grid: BlockGrid, todo: dict[str, tuple[int, ...]], plan: Plan) -> Iterator[Task] | Rows:
        """In the order of the ledger, or where blocks share pixels, region by region."""
        rows = order_by_region(todo, self._side, self._processes) if self._side else [list(todo)]
        of_block = grid.arguments({key: todo[key] for row in rows for key in row}, plan.spans())

        def arguments(key: str) -> tuple[Any, ...]:
            return of_block(key) if self._check is None else (*of_block(key), self._check.limits(todo[key]))

        return Rows(rows, arguments) if self._side else ((key, arguments(key)) for key in todo)


def blocks_failed(name: str, failures: list[dict[str, Any]], count: int, left: str) -> StoreError:
    """The error of a run of which some blocks failed; `left` says what became of the others."""
    first = failures[0]["error"]
    return StoreError(
        name,
        rule=f"{len(failures)} of {count} blocks failed ({left})",
        value=f"block {failures[0]['block']}: {first}",
        fix=MEMORY if first.startswith("MemoryError") else "",
    )


def _died(books: Books, key: str, error: BaseException) -> dict[str, Any]:
    """The row of a block that killed its workers, and so left none."""
    row = {"block": key, "span": {}, "job": "", **failed(error), "seconds": 0.0}
    kept = accepted(books.row(key) or {})
    books.put_row(row | ({"kept": kept} if kept else {}))
    return row


@contextmanager
def _bar(name: str, total: int, done: int, show: bool) -> Iterator[Any]:
    if not show:
        yield lambda: None
        return
    from rich import progress as rich

    # Seconds per block measured over the whole run: blocks take long and differ, a short window would swing.
    columns = (
        rich.TextColumn("{task.description}"),
        rich.BarColumn(),
        rich.MofNCompleteColumn(),
        rich.TextColumn("blocks"),
        rich.TimeElapsedColumn(),
        rich.TextColumn("left"),
        rich.TimeRemainingColumn(),
    )
    with rich.Progress(*columns, speed_estimate_period=3600) as bar:
        task = bar.add_task(name, total=total, completed=done)
        try:
            with on_compiling(lambda: bar.update(task, description=f"{name} (compiling, first run only)")):
                yield lambda: bar.update(task, advance=1, description=name)
        finally:
            bar.refresh()  # the last picture: in a notebook rich draws none at the end

"""Running the blocks of a dataset: dispatching them, reporting their progress, and collecting those that fail."""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext
from dataclasses import asdict, replace
from functools import partial
from typing import Any

import cloudpickle
import xarray as xr

from .. import options
from ..cluster._affinity import Rows, Task
from ..cluster._execute import assert_fit, execute
from ..cluster._fitness import Fitness
from ..core._runtime.allocator import retain_freed_memory, return_freed_memory
from ..core._runtime.progress import count_blocks, is_notebook, on_compiling, show_steps, shows_steps
from ..core._runtime.unreadable import log_unreadable
from ..core._runtime.words import format_count
from ..core._storage._ledger import Ledger, Plan, key_of, list_checksums
from ..core._storage.objects import Storage, UnwritableError
from ..core.blocks import BlockIndex, ResultCheck, find_jobs
from ..cube._io.cache_policy import TileCachePolicy, name_run, run_scope
from ..cube._io.prefetch import end_run
from ..cube._regions import order_by_region
from ..errors import MEMORY, StoreError
from ._preflight.archives import assert_readable
from ._preflight.shared_files import sample_shared_files
from ._tasks import BlockGrid, describe_failure, run_block, run_packed
from ._warning import record_warning
from .explain import Explanation, read_first_pair

log = logging.getLogger("ogive")
Watch = Callable[[dict[str, Any] | None], None]
"""A callback that gets the row of each block as it ends, and may stop the run by raising."""
_FIXES = {"MemoryError": MEMORY, "KilledWorker": "give the workers more memory, or their jobs more time"}


class Runner:
    """The driver of one run, which computes the blocks of a dataset in threads or on a cluster.

    Parameters
    ----------
    ds : xr.Dataset
        The dataset to be written.
    target : Storage
        The store.
    client, workers, resources, progress, watch
        As in `write`.
    cost : Explanation, optional
        It gives the threads without a client, and the regions within which blocks share pixels.

    Attributes
    ----------
    block : callable
        `run_block` with the current options.
    execute : callable
        `execute` with the threads or the cluster of this run.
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
        self.progress = progress
        self.watch = watch
        self._name = target.name
        self._threads = cost.threads[0] if cost is not None and client is None else workers
        self._side = 0 if cost is None else cost.region
        self._processes = 1 if cost is None or client is None else len(cost.threads)
        self._is_local = client is None
        self._downloads_here = self._is_local and cost is not None and cost.ahead_gigabytes > 0
        self._run = name_run()
        self._check: ResultCheck | None = None
        self._suspects: dict[BlockIndex, list[dict[str, Any]]] = {}
        self._cache = TileCachePolicy(int(1e9 * cost.kept_gigabytes), cost.region) if cost and cost.region else None
        self.block = partial(run_block, settings=asdict(options.current()), run=self._run, pixels=self._cache)
        checks = (context.job.worker_check() for context in find_jobs(ds))
        fitness = Fitness(tuple(dict.fromkeys(filter(None, checks))))
        assert_fit(fitness, client, resources)
        self.execute = partial(
            execute,
            client=client,
            workers=self._threads,
            resources=resources,
            files=partial(sample_shared_files, ds, target),
            fitness=fitness,
        )

    def compute(
        self,
        grid: BlockGrid,
        plan: Plan,
        ledger: Ledger,
        body: Callable[..., Any],
        check_lock: Callable[[], None],
        *,
        take: Callable[[Any], dict[str, Any]] = dict,
        first: int = 0,
        rows: list[dict[str, Any]] | None = None,
    ) -> list[dict[str, Any]]:
        """Run `body` on the blocks that are not done, and return the rows of those that failed.

        Parameters
        ----------
        check_lock : callable
            Raises if the lock of the store was lost.
        take : callable
            Converts the result of a task to a row.
        first : int
            Blocks along the first dimension that the store has before the first one of the grid.
        rows : list of dict, optional
            The ledger's rows, if they were read already.
        """
        # 1. The blocks that remain.
        rows = ledger.rows() if rows is None else rows
        done = ledger.find_done(plan, rows)
        name = self._name
        keys = {key_of((index[0] + first, *index[1:])): index for index in grid}
        todo = {key: index for key, index in keys.items() if key not in done}
        if done:
            log.info(
                "%s: %d of %s done, %d to go",
                name,
                len(done),
                format_count(plan.count, "block is", "blocks are"),
                len(todo),
            )
        checks = (context.job.result_check(context) for context in find_jobs(grid.ds))
        self._check = next(filter(None, checks), None)
        earlier = done & keys.keys()
        self._suspects = {keys[row["block"]]: row.get("suspects", []) for row in rows if row["block"] in earlier}
        # 2. The blocks, in the order in which they end.
        failures = []
        execute_blocks = partial(self.execute, body, n_tasks=len(todo), find_error=_find_error)
        threads = self._threads if self._is_local else None
        with (
            self._reading(grid, todo),
            _bar(name.rsplit("/", 1)[-1], plan.count, plan.count - len(todo), self.progress, threads) as advance,
            closing(execute_blocks(self._tasks(grid, todo, plan))) as results,
        ):
            for key, result in results:
                check_lock()
                row = _record_death(ledger, key, result) if isinstance(result, BaseException) else take(result)
                if row["status"] == "unwritable":
                    raise UnwritableError(row["error"])
                advance()
                for unreadable in row.get("unreadable", ()):
                    log_unreadable(unreadable)
                if row["status"] != "done":
                    failures.append(row)
                self._suspects[keys[key]] = row.get("suspects", [])
                if self.watch is not None:
                    self.watch(row)
        return failures

    def check_result(self, ledger: Ledger) -> None:
        """Finish the job's result check after `compute`, and record its warning. Never raises."""
        if self._check is None:
            return
        try:
            if text := self._check.warning(self._suspects, self._call_on_workers, ledger.target.name):
                record_warning(ledger, text)
        except Exception as error:  # the result is written, and advice must not undo that
            log.info("%s: the result was not checked: %s", ledger.target.name, error)

    def _call_on_workers(self, functions: Sequence[Callable[[], Any]]) -> list[Any]:
        settings = asdict(options.current())
        tasks = ((f"check.{k}", (cloudpickle.dumps(function), settings)) for k, function in enumerate(functions))
        return [outcome for _, outcome in self.execute(run_packed, tasks)] if functions else []

    @contextmanager
    def _reading(self, grid: BlockGrid, todo: dict[str, BlockIndex]) -> Iterator[None]:
        """Check that the scenes can be read; afterwards stop this process's prefetching and free its pixel cache."""
        cache = self._cache if self._is_local else None
        with nullcontext() if cache is None else retain_freed_memory():
            try:
                if todo and cache is not None:
                    # Checking the archive takes as many round trips as fetching the first pixels, so both overlap.
                    first = todo[order_by_region(todo, self._side, 1)[0][0]]
                    with run_scope(self._run, replace(cache, is_awaited=True)):
                        read_first_pair(grid.ds, dict(zip(grid.dims, first, strict=True)))
                if todo:
                    assert_readable(grid.ds, self.execute)
                if self.watch is not None:
                    self.watch(None)
                yield
            finally:
                end_run(self._run)
                return_freed_memory()

    def _tasks(self, grid: BlockGrid, todo: dict[str, BlockIndex], plan: Plan) -> Iterator[Task] | Rows:
        """Return the tasks in the order of the ledger or, if blocks share pixels, region by region."""
        rows = order_by_region(todo, self._side, self._processes) if self._side else [list(todo)]
        pack = grid.arguments({key: todo[key] for row in rows for key in row}, plan.spans())
        downloading = find_jobs(grid.ds) if self._downloads_here else []

        def arguments(key: str) -> tuple[Any, ...]:
            # A task is made while it still has to wait for a thread, so its scenes arrive as earlier ones are matched.
            for context in downloading:
                with run_scope(self._run, self._cache):
                    context.job.prefetch(context, dict(zip(grid.dims, todo[key], strict=True)))
            return pack(key) if self._check is None else (*pack(key), self._check.inspector(todo[key]))

        return Rows(rows, arguments) if self._side else ((key, arguments(key)) for key in todo)


def make_failure_error(name: str, failures: list[dict[str, Any]], count: int, left: str) -> StoreError:
    """Return the error for a run in which blocks failed; `left` describes what became of the others."""
    first = failures[0]["error"]
    return StoreError(
        name,
        rule=f"{len(failures)} of {format_count(count, 'block')} failed ({left})",
        value=f"block {failures[0]['block']}: {first}",
        fix=_FIXES.get(first.partition(":")[0], ""),
    )


def _find_error(result: dict[str, Any] | tuple[dict[str, Any], bytes]) -> str:
    """Return the error of a block's row, or "". The task of a repository returns its fork after the row."""
    row = result[0] if isinstance(result, tuple) else result
    return str(row.get("error", ""))


def _record_death(ledger: Ledger, key: str, error: BaseException) -> dict[str, Any]:
    """Write and return the row of a block that killed its workers, and so left none."""
    row = {"block": key, "span": {}, "job": "", **describe_failure(error), "seconds": 0.0}
    checksums = list_checksums(ledger.row(key) or {})
    ledger.put_row(row | ({"kept": checksums} if checksums else {}))
    return row


@contextmanager
def _bar(name: str, total: int, done: int, show: bool, threads: int | None = None) -> Iterator[Any]:
    # A run shows its steps as lines, so a bar would be a second style. In a notebook, every write does.
    with show_steps(f"writing {name}") if show and is_notebook() and not shows_steps() else nullcontext():
        advance = count_blocks(total, done, threads) if show else lambda: None
        if advance is not None:
            yield advance
            return
    from rich import progress as rich

    # Seconds per block measured over the entire run: blocks take long and differ, a short window would swing.
    columns = (
        rich.TextColumn("{task.description}", markup=False),
        rich.BarColumn(),
        rich.TextColumn("blocks"),
        rich.MofNCompleteColumn(),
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
            bar.refresh()  # the last frame, which rich does not draw in every console

"""Submit tasks to a Dask cluster as others finish, while its workers join, leave or turn out to be unfit.

Every wait ends: with a result, at the next poll of the cluster, or in an error.
"""

import logging
import math
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import suppress
from platform import python_version
from queue import Empty, SimpleQueue
from typing import Any

from .. import options
from ..core._runtime.words import format_count
from ..errors import ClusterError
from ._affinity import Rows, Task
from ._backlog import Backlog
from ._fitness import FETCH_TIMEOUT_S, Fitness
from ._liveness import PATIENCE_FIX
from ._messages import PROCESS_ID, FailedTask, Outcome, run_task
from ._steering import admit, asking_scheduler, list_workers, make_scheduler_error
from ._turns import let_others_run

log = logging.getLogger("ogive")

TASKS_PER_THREAD = 2
"""Tasks that are submitted per thread of the cluster: one runs, and the next waits."""
_POLL_INTERVAL_S = 1.0
"""Interval between two polls of the cluster [s]."""


class Dispatch:
    """One run of tasks on a cluster. `group` is the name that `steer` has yielded; see `execute` for the others."""

    def __init__(
        self,
        function: Callable[..., Any],
        client: Any,
        group: str,
        resources: dict[str, float],
        files: Sequence[str],
        fitness: Fitness,
        find_error: Callable[[Any], str] | None,
    ) -> None:
        self._call = (run_task, function, find_error)
        self._client = client
        self._group = group
        self._resources = resources
        self._fitness = fitness
        self._checks = fitness.list_checks(files)
        self._worker_timeout_s = 2 * options.current().patience  # a hub needs about five minutes to replace a machine
        self._slots: dict[str, int] = {}
        """Number of tasks that each usable worker runs at once."""
        self._admitted: dict[str, bool] | None = None
        self._submitted: dict[Any, str] = {}
        """The futures of the tasks, and the worker whose load each counts towards."""
        self._logged: set[str] = set()
        """Warnings of tasks, each logged once."""
        self._backlog = Backlog(client, f"{group}-backlog")
        self._done: SimpleQueue[Any] = SimpleQueue()
        """Futures that have ended; None stands for a trial."""
        self._last_poll = -math.inf
        self._last_usable = time.monotonic()
        self._scale_up_task: Any = None
        self._n_taken = 0
        self._n_remaining = 0

    def run(self, tasks: Iterable[Task] | Rows, n_tasks: int = 0) -> Iterator[tuple[str, Any]]:
        """Submit tasks as others finish; yield their names and results in the order of completion.

        If `n_tasks` is 0, their number is unknown, and as many are expected to remain as have been submitted.
        """
        try:
            if isinstance(tasks, Rows):
                while task := tasks.take(worker := (yield from self._wait_for_room())):
                    self._submit(task, worker, [worker], n_tasks)
            else:
                for task in tasks:
                    worker = yield from self._wait_for_room()
                    self._submit(task, worker, list(self._slots), n_tasks)
            self._n_remaining = 0
            while self._submitted:
                yield from self._next_results()
        finally:
            self._backlog.resize(0)
            for future in self._submitted:
                future.release()

    def _wait_for_room(self) -> Generator[tuple[str, Any], None, str]:
        """Yield results until a worker has room for a task; return the address of the least loaded."""
        while True:
            n_tasks = Counter(self._submitted.values())
            load, worker = min(
                ((n_tasks[w] / threads, w) for w, threads in self._slots.items()), default=(math.inf, "")
            )
            if load < TASKS_PER_THREAD:
                return worker
            yield from self._next_results()

    def _submit(self, task: Task, worker: str, allowed: list[str], n_tasks: int) -> None:
        """Submit a task that takes a worker's room until it ends, wherever: else one that fails at once gets most."""
        name, arguments = task
        # Keys with the same first part form one group. A scheduler never forgets a group, and a string is its own.
        key = (self._group, name, self._n_taken)
        future = self._client.submit(*self._call, *arguments, key=key, workers=allowed, resources=self._resources)
        self._submitted[future] = worker
        future.add_done_callback(self._done.put)
        self._n_taken += 1
        self._n_remaining = max(n_tasks - self._n_taken, 0) if n_tasks else self._n_taken

    @let_others_run()
    def _next_results(self) -> list[tuple[str, Any]]:
        """Wait for the next result. Poll instead when that is due, or when the last trial has ended."""
        with suppress(Empty):
            while (until_poll_s := self._last_poll + _POLL_INTERVAL_S - time.monotonic()) > 0:
                if (future := self._done.get(timeout=until_poll_s)) is not None:
                    return self._collect(future)
                trials = self._fitness.trials.values()
                if trials and all(trial.future.done() for trial in trials):
                    break
        self._poll()
        self._backlog.resize(self._n_remaining)
        return []

    def _collect(self, future: Any) -> list[tuple[str, Any]]:
        if future.status == "cancelled":
            raise make_scheduler_error("cancelled the tasks")
        try:
            outcome = future.result(timeout=FETCH_TIMEOUT_S)
        except FailedTask as failure:
            outcome = failure.args[1]
        except Exception as error:
            if isinstance(error, TimeoutError) and future.status != "error":
                # The result died with its worker; the scheduler computes it again.
                future.add_done_callback(self._done.put)
                return []
            outcome = Outcome(error, PROCESS_ID, [])
        del self._submitted[future]
        future.release()
        self._last_usable = time.monotonic()
        for level, text in outcome.warnings if outcome.process != PROCESS_ID else ():
            if text not in self._logged:
                self._logged.add(text)
                log.log(level, "%s", text)
        return [(future.key[1], outcome.result)]

    def _poll(self) -> None:
        """List the workers, try the new ones, and tell the scheduler which are usable."""
        workers = list_workers(self._client)
        # A paused worker has too little memory left and starts no task; it may resume.
        slots = {worker: self._count_slots(info) for worker, info in workers.items() if info["status"] == "running"}
        candidates = {worker for worker, threads in slots.items() if threads}
        earlier = {trial.future for trial in self._fitness.trials.values()}
        with asking_scheduler(self._client):
            usable = self._fitness.select(self._client, self._checks, candidates, workers)
        for future in {trial.future for trial in self._fitness.trials.values()} - earlier:
            future.add_done_callback(lambda _: self._done.put(None))
        admitted = {worker: worker in usable for worker in candidates - self._fitness.unfit.keys()}
        if admitted != self._admitted:
            admit(self._client, self._group, admitted)
            self._admitted = admitted
        self._slots = {worker: threads for worker, threads in slots.items() if worker in usable}
        self._last_poll = time.monotonic()
        if self._slots:
            self._last_usable = self._last_poll
            self._scale_up_task = None
            self._fitness.report()
        elif not admitted:
            self._wait_for_worker(workers)

    def _wait_for_worker(self, workers: dict[str, dict[str, Any]]) -> None:
        """Raise an error if no worker can pass the trial, or if none has come in time."""
        self._fitness.refuse_if_hopeless(self._client, self._checks)
        self._fitness.report()
        if self._last_poll > self._last_usable + self._worker_timeout_s:
            raise self._no_worker_error(workers)
        if self._scale_up_task is None:
            # An adaptive cluster that has shrunk to nothing starts a worker only when a task waits for one.
            self._scale_up_task = self._client.submit(python_version, pure=False, resources=self._resources)

    def _count_slots(self, worker: dict[str, Any]) -> int:
        """Return the number of tasks that a worker runs at once."""
        available = worker["resources"]
        return min([int(worker["nthreads"]), *(int(available.get(k, 0) / need) for k, need in self._resources.items())])

    def _no_worker_error(self, workers: dict[str, dict[str, Any]]) -> ClusterError:
        needs = ",".join(f"{name}={math.ceil(need)}" for name, need in self._resources.items())
        n_by_status = Counter(info["status"] for info in workers.values())
        found = format_count(len(workers), "worker")
        fix = f"start workers with --resources {needs}" if needs else PATIENCE_FIX
        if n_unfit := len(self._fitness.unfit) + n_by_status["dropped"]:
            found += f", {n_unfit} of them unfit, as the warnings say"
        if n_by_status["paused"]:
            found += f", {n_by_status['paused']} of them paused for lack of memory"
            fix = "give each more memory, or fewer threads"
        rule = f"must have a worker {f'with {needs} ' if needs else ''}within {self._worker_timeout_s:g} s"
        return ClusterError("cluster", rule=rule, value=found, fix=fix)

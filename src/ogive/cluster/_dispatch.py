"""Dispatch tasks to a Dask cluster whose workers may join, leave, die or turn out to be unsuitable.

A task is sent only to workers whose versions, access to the run's files and fitness have been checked, never to one
that joined since. A worker that cannot import a task's function drops off the scheduler and takes the task with it, and
one with another disk would report scenes as unreadable. Warnings of tasks are logged on the client too. Every wait
ends: with a result, at the next poll of the cluster, or in an error.
"""

import logging
import math
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from itertools import count
from os.path import exists
from pathlib import Path
from platform import python_version
from queue import Empty, SimpleQueue
from typing import Any
from uuid import uuid4
from weakref import WeakSet

from .. import options
from ..core._runtime.interrupts import abandon_when
from ..core._runtime.retries import IS_WAITING
from ..core._runtime.unreadable import IN_LEDGER_ROW
from ..core._runtime.words import format_count
from ..errors import ClusterError
from ._affinity import Rows, Task
from ._backlog import Backlog
from ._connect import (
    SCHEDULER,
    describe_differences,
    differences,
    mismatch,
    run_on_nodes,
    silent_of,
    some_of,
    workers_of,
)
from ._fitness import MAX_WORKER_LOSSES, Fitness, find_crashed
from ._turns import let_others_run

log = logging.getLogger("ogive")

TASKS_PER_THREAD = 2
"""Tasks that are submitted per thread of the cluster: one runs, and the next waits."""
MAX_ATTEMPTS = 3
"""A task that has failed on this many workers counts as the cause of its failures."""
_POLL_INTERVAL_S = 1.0
"""Interval between two polls of the cluster [s]."""
_QUERY_TIMEOUT_S = 10.0
"""Longest wait for a worker's versions [s]; it may die during the query."""
_QUERY_RETRY_S = 30.0
"""Delay before an unresponsive worker is queried again [s]."""
_FETCH_TIMEOUT_S = 10.0
"""Longest wait for a result that a worker has reported [s]; its worker may have died since."""
NEW_FILE_S = 60.0
"""Longest time until a worker sees a new file in a shared folder [s]: by default, NFS caches a folder for that long."""
SHARED_FOLDER_FIX = "put it into a folder that all workers share, or into a bucket"
"""The fix for a folder that workers do not see."""
_warnings: ContextVar[list[tuple[int, str]] | None] = ContextVar("ogive_warnings", default=None)
"""Levels and texts of the warnings that this thread's task has logged."""

PROCESS_ID = uuid4().hex
"""Distinguishes this process from others; workers may be threads of it."""
_FAILED_ON = "ogive_failed_on"
"""The attribute of a task's exception that holds the address of its worker."""
_WAITS_TOPIC = "ogive-waits"
_worker: ContextVar[Any] = ContextVar("ogive_worker", default=None)
_subscribed: WeakSet[Any] = WeakSet()


def run_capturing_warnings(
    function: Callable[..., Any], *arguments: Any
) -> tuple[Any, str, str, list[tuple[int, str]]]:
    """Run a task; return its result, its worker, the process id, and its warnings, since workers' logs go unread."""
    from distributed import get_worker

    worker = get_worker().address
    warnings: list[tuple[int, str]] = []
    token = _warnings.set(warnings)
    try:
        with share_waits():
            return function(*arguments), worker, PROCESS_ID, warnings
    except Exception as error:
        vars(error)[_FAILED_ON] = worker
        raise
    finally:
        _warnings.reset(token)


def _capture_warning(record: logging.LogRecord) -> bool:
    """Record a warning of this thread's task; as a logging filter, it lets every record pass."""
    warnings = None if send_wait(record) else _warnings.get()
    if warnings is not None and record.levelno >= logging.WARNING and not hasattr(record, IN_LEDGER_ROW):
        warnings.append((record.levelno, record.getMessage()))
    return True


log.addFilter(_capture_warning)


@dataclass
class _Submission:
    """A submitted task, with all that is needed to submit it again."""

    name: str
    arguments: tuple[Any, ...]
    assigned: str = ""
    """The worker whose load the task counts towards."""
    workers: frozenset[str] = frozenset()
    """The workers that may run the task."""
    n_losses: int = 0
    failures: dict[str, str] = field(default_factory=dict)
    """The workers on which the task has failed, and the errors."""
    future: Any = field(default=None, repr=False)


class Dispatch:
    """One run of tasks on a cluster.

    Parameters
    ----------
    function : callable
        The body of every task.
    client : distributed.Client
    resources : dict of str to float
        Dask resources that one task needs, such as `{"GPU": 1}`; workers without them get no task.
    files : sequence of str
        Files that a worker must see; one that does not gets no task.
    fitness : Fitness, optional
        The trial of the workers, and what earlier runs of the same job have found.
    find_error : callable, optional
        Returns the error that a result reports, or "". A task that reports or raises one is tried on other workers.

    Raises
    ------
    ClusterError
        The scheduler, or every worker, has other versions than the client, or no worker sees the files.
    Exception
        That of the trial, if no worker passes it.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        client: Any,
        resources: dict[str, float],
        files: Sequence[str] = (),
        fitness: Fitness | None = None,
        find_error: Callable[[Any], str] | None = None,
    ) -> None:
        self._function = function
        self._client = client
        self._resources = resources
        self._fitness = fitness or Fitness()
        self._find_error = find_error
        # Keys are unique to the run: for a key that it knows, the scheduler would return the previous run's result.
        self._run_id = uuid4().hex
        self._timeout_s = options.current().patience
        self._worker_timeout_s = 2 * self._timeout_s  # a hub needs about five minutes to replace a machine
        self._slots: dict[str, int] = {}
        """Number of tasks that each usable worker runs at once."""
        self._mismatches: dict[str, list[str]] = {}
        """Version differences by node, that is, scheduler or worker."""
        self._files = files
        self._missing_files: dict[str, list[str]] = {}
        """Files that a worker does not see."""
        self._visible_at = {file: time.monotonic() + _estimate_lag(file) for file in files}
        """The time from which each file must be visible to all workers that share its folder."""
        self._lagging: set[str] = set()
        """Workers that miss only new files, and are asked again at each poll."""
        self._has_announced_lag = False
        self._reported: set[str] = set()
        """Workers whose missing files have been logged."""
        self._logged: set[str] = set()
        """Warnings of tasks, each logged once."""
        self._unresponsive: dict[str, float] = {}
        """Time of the last query of each node that did not respond."""
        self._checked: set[str] = set()
        """Nodes that are present and have responded to the checks."""
        self._paused: set[str] = set()
        self._submitted: dict[tuple[str, str, int], _Submission] = {}
        self._backlog = Backlog(client, f"block-{self._run_id}-backlog")
        self._numbers = count()
        self._duplicated: set[str] = set()
        """Tasks of paused workers that were submitted to another worker as well."""
        self._done: SimpleQueue[Any] = SimpleQueue()
        self._last_poll = -_POLL_INTERVAL_S
        self._last_usable = time.monotonic()
        self._scale_up_task: Any = None
        with let_others_run():
            self._poll()
        if SCHEDULER in self._mismatches or (self._mismatches and not self._slots and not self._is_awaiting()):
            raise mismatch(self._mismatches)
        show_waits(client)
        _shorten_message_log(client)

    def run(self, tasks: Iterable[Task] | Rows, n_tasks: int = 0) -> Iterator[tuple[str, Any]]:
        """Submit tasks as others finish; yield their names and results in the order of completion.

        If `n_tasks` is 0, their number is unknown, and as many are expected to remain as have been submitted.
        """
        self._has_affinity = isinstance(tasks, Rows)
        self._n_tasks = n_tasks
        self._n_taken = 0
        self._n_remaining = 0
        try:
            if isinstance(tasks, Rows):
                while task := tasks.take(worker := (yield from self._wait_for_room())):
                    self._submit_next(task, worker)
            else:
                for task in tasks:
                    self._submit_next(task, (yield from self._wait_for_room()))
            self._n_remaining = 0
            while self._submitted:
                yield from self._next_results()
        finally:
            self._backlog.resize(0)
            for submission in self._submitted.values():
                submission.future.release()

    def _wait_for_room(self) -> Generator[tuple[str, Any], None, str]:
        """Yield results until a worker has room for a task; return its address."""
        while not (worker := self._least_loaded(TASKS_PER_THREAD)):
            yield from self._next_results()
        return worker

    def _least_loaded(self, max_load: float) -> str:
        """Return the least loaded worker if it has fewer than `max_load` tasks per thread; else ""."""
        n_tasks = Counter(task.assigned for task in self._submitted.values())
        load = {worker: n_tasks[worker] / threads for worker, threads in self._slots.items()}
        return min((worker for worker, tasks in load.items() if tasks < max_load), key=load.__getitem__, default="")

    def _submit_next(self, task: Task, worker: str) -> None:
        """Submit a task for the first time, and count those that remain."""
        self._submit(_Submission(*task), worker)
        self._n_taken += 1
        self._n_remaining = max(self._n_tasks - self._n_taken, 0) if self._n_tasks else self._n_taken

    def _submit(self, submission: _Submission, worker: str) -> None:
        # Keys with the same first part form one group. A scheduler never forgets a group, and a string is its own.
        key = (f"block-{self._run_id}", submission.name, next(self._numbers))
        submission.assigned = worker
        others = self._fitness.choose_others(self._slots, submission.failures) if submission.failures else ()
        submission.workers = frozenset(others or ([worker] if self._has_affinity else self._slots))
        submission.future = self._client.submit(
            run_capturing_warnings,
            self._function,
            *submission.arguments,
            key=key,
            retries=2,
            workers=sorted(submission.workers),
            resources=self._resources or None,
        )
        self._submitted[key] = submission
        submission.future.add_done_callback(self._done.put)

    @let_others_run()
    def _next_results(self) -> list[tuple[str, Any]]:
        """Wait for the next result; when a poll is due, poll instead and return the tasks that were given up."""
        until_poll_s = self._last_poll + _POLL_INTERVAL_S - time.monotonic()
        if until_poll_s > 0:
            with suppress(Empty):
                return self._collect(self._done.get(timeout=until_poll_s))
        self._poll()
        self._backlog.resize(self._n_remaining)
        return self._resubmit_stranded()

    def _collect(self, future: Any) -> list[tuple[str, Any]]:
        submission = self._submitted.get(future.key)
        if submission is None:
            return []
        if future.status == "cancelled":
            raise self._scheduler_error("cancelled the tasks")
        warnings: list[tuple[int, str]] = []
        worker = ""
        try:
            if future.status == "error":
                result = future.exception()
                worker = getattr(result, _FAILED_ON, "")
            else:
                result, worker, process, warnings = future.result(timeout=_FETCH_TIMEOUT_S)
                warnings = [] if process == PROCESS_ID else warnings
        except TimeoutError:
            # The result died with its worker; the scheduler recomputes it.
            future.add_done_callback(self._done.put)
            return []
        except Exception as error:
            result = error
        del self._submitted[future.key]
        self._last_usable = time.monotonic()
        if worker and self._retry_if_failed(submission, worker, result):
            return []
        if submission.name in self._duplicated:
            self._duplicated.remove(submission.name)
            for key in [key for key, other in self._submitted.items() if other.name == submission.name]:
                self._submitted.pop(key).future.release()
        for level, text in warnings:
            if text not in self._logged:
                self._logged.add(text)
                log.log(level, "%s", text)
        return [(submission.name, result)]

    def _retry_if_failed(self, submission: _Submission, worker: str, result: Any) -> bool:
        """Note how a task has ended on a worker, and submit a failed one to others; return whether that was done."""
        if self._find_error is None:
            return False
        error = f"{type(result).__name__}: {result}" if isinstance(result, Exception) else self._find_error(result)
        if not error:
            self._fitness.record_success(worker, submission.failures, self._slots)
            self._slots = {other: n for other, n in self._slots.items() if other not in self._fitness.unfit}
            return False
        self._fitness.record_failure(worker)
        submission.failures[worker] = error
        if len(submission.failures) >= MAX_ATTEMPTS or self._slots.keys() <= submission.failures.keys():
            return False
        log.info("block %s failed on %s, and is tried on another worker: %s", submission.name, worker, error)
        # It still counts towards the same worker. One that fails at once would otherwise always have room for more.
        self._submit(submission, submission.assigned)
        return True

    def _resubmit_stranded(self) -> list[tuple[str, Any]]:
        """Resubmit tasks whose workers are all gone or paused; return an error for each that saw too many crashes."""
        failed = []
        stranded = [key for key, task in self._submitted.items() if self._slots and not task.workers & self._checked]
        with self._asking_scheduler():
            crashed = find_crashed(self._client, stranded, self._timeout_s)
        for key in stranded:
            submission = self._submitted.pop(key)
            submission.future.release()
            submission.n_losses += key in crashed
            if submission.n_losses < MAX_WORKER_LOSSES:
                self._submit(submission, self._least_loaded(math.inf))
            else:
                rule = f"lost all its workers {MAX_WORKER_LOSSES} times"
                fix = "give the workers more memory; a function of your own may also have ended them"
                failed.append((submission.name, ClusterError("block", rule=rule, fix=fix)))
        for submission in list(self._submitted.values()):
            # A task queued on a paused worker may wait for ever, but one that runs there may still finish first.
            if self._slots and submission.workers <= self._paused and submission.name not in self._duplicated:
                self._duplicated.add(submission.name)
                self._submit(
                    _Submission(submission.name, submission.arguments, n_losses=submission.n_losses),
                    self._least_loaded(math.inf),
                )
        return failed

    def _poll(self) -> None:
        """List the workers, check the new ones, and count the tasks that each can run at once."""
        # 1. Find the nodes and their problems.
        asked_at = time.monotonic()
        if self._client.status != "running":
            raise self._scheduler_error(f"client {self._client.status}")
        with self._asking_scheduler():
            workers = workers_of(self._client, self._timeout_s)
            if new := {SCHEDULER, *workers} - self._checked - self._recently_unresponsive():
                self._check_nodes(new)
            if lagging := self._lagging.intersection(workers) - new:
                self._check_files(lagging)
        self._checked = {SCHEDULER, *workers} - self._unresponsive.keys()
        self._mismatches = {node: texts for node, texts in self._mismatches.items() if node in self._checked}
        self._missing_files = {node: files for node, files in self._missing_files.items() if node in self._checked}
        self._lagging = {
            worker
            for worker, files in self._missing_files.items()
            if all(asked_at < self._visible_at[file] for file in files)
        }
        # 2. Count the slots of the suitable workers.
        suitable = self._checked - self._mismatches.keys() - self._missing_files.keys()
        # A paused worker has too little memory left and starts no task; it may resume.
        self._paused = {worker for worker, info in workers.items() if info.get("status") == "paused"}
        slots = {worker: self._count_slots(info) for worker, info in workers.items() if worker in suitable}
        candidates = {worker for worker, threads in slots.items() if threads}
        with self._asking_scheduler():
            usable = self._fitness.select(self._client, candidates, workers, self._timeout_s) - self._paused
        self._slots = {worker: threads for worker, threads in slots.items() if worker in usable}
        self._last_poll = time.monotonic()
        # 3. Without any slot, raise an error, at once or after the timeout.
        if not self._slots and not self._submitted and not self._is_awaiting():
            if self._missing_files:
                raise self._missing_files_error()
            if self._fitness.refusal is not None and self._checked.issuperset(workers):
                raise self._fitness.refusal
        self._fitness.report()
        if self._lagging and not self._slots and not self._has_announced_lag:
            text = "waiting up to %.0f s for workers to see %s. If they have other disks, %s"
            wait_s = max(self._visible_at.values()) - asked_at
            log.warning(text, wait_s, self._list_missing(), SHARED_FOLDER_FIX, extra={IS_WAITING: True})
            self._has_announced_lag = True
        for worker in self._missing_files.keys() - self._lagging - self._reported:
            log.warning(
                "%s gets no block: it does not see %s. Fix: %s",
                worker,
                _list_folders(self._missing_files[worker]),
                SHARED_FOLDER_FIX,
            )
            self._reported.add(worker)
        if self._slots:
            self._last_usable = self._last_poll
            self._scale_up_task = None
        elif self._last_poll > self._last_usable + self._worker_timeout_s:
            raise self._fitness.refusal or self._no_worker_error()
        elif self._scale_up_task is None:
            # An adaptive cluster that has shrunk to nothing starts a worker only when a task waits for one. Any
            # worker can run this task.
            self._scale_up_task = self._client.submit(python_version, pure=False, resources=self._resources or None)

    def _is_awaiting(self) -> bool:
        """Test whether a worker that is present may yet become usable."""
        return bool(self._fitness.trials or self._lagging)

    @contextmanager
    def _asking_scheduler(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:  # TimeoutError is one
            raise self._scheduler_error(repr(error)) from error

    def _recently_unresponsive(self) -> set[str]:
        """Return the nodes that did not respond, and whose next query is not due yet."""
        return {
            node for node, queried_at in self._unresponsive.items() if queried_at + _QUERY_RETRY_S > time.monotonic()
        }

    def _check_nodes(self, new: set[str]) -> None:
        """Check the versions of new nodes, and their access to the run's files."""
        mismatches = differences(self._client, new, timeout=min(_QUERY_TIMEOUT_S, options.current().timeout))
        for node, texts in mismatches.items():
            log.warning("%s gets no block: %s", node, describe_differences({node: texts}))
        unresponsive = silent_of(mismatches)
        self._unresponsive = {node: queried_at for node, queried_at in self._unresponsive.items() if node not in new}
        self._unresponsive |= dict.fromkeys(unresponsive, time.monotonic())
        self._mismatches |= {node: texts for node, texts in mismatches.items() if node not in unresponsive}
        if self._files and (suitable := new - mismatches.keys() - self._fitness.unfit.keys() - {SCHEDULER}):
            self._check_files(suitable)

    def _check_files(self, workers: set[str]) -> None:
        """Check whether workers see the files of the run."""
        timeout = min(_QUERY_TIMEOUT_S, options.current().timeout)
        self._missing_files = {worker: files for worker, files in self._missing_files.items() if worker not in workers}
        for file in self._files:
            # A function of the standard library: importing ogive for this query would make a worker unresponsive.
            for worker, is_seen in run_on_nodes(self._client, (exists, file), workers, timeout).items():
                if isinstance(is_seen, Exception):
                    self._unresponsive[worker] = time.monotonic()
                elif not is_seen:
                    self._missing_files.setdefault(worker, []).append(file)
            workers = workers - self._unresponsive.keys()

    def _list_missing(self) -> str:
        return _list_folders(file for files in self._missing_files.values() for file in files)

    def _missing_files_error(self) -> ClusterError:
        return ClusterError(
            self._list_missing(),
            rule="workers must see this folder, as the client does",
            value=f"{len(self._missing_files)} of {len(self._checked) - 1} workers that do not",
            fix=SHARED_FOLDER_FIX,
        )

    def _count_slots(self, worker: dict[str, Any]) -> int:
        """Return the number of tasks that a worker runs at once."""
        available = worker["resources"]
        return min([int(worker["nthreads"]), *(int(available.get(k, 0) / need) for k, need in self._resources.items())])

    def _no_worker_error(self) -> ClusterError:
        needs = ",".join(f"{name}={math.ceil(need)}" for name, need in self._resources.items())
        workers = format_count(len(self._checked) - 1, "worker")
        fix = f"start workers with --resources {needs}" if needs else "look at the logs of scheduler and workers"
        if self._fitness.unfit:
            workers += f", {len(self._fitness.unfit)} of them unfit, as the warnings say"
        if self._paused:
            workers += f", {len(self._paused)} of them paused for lack of memory"
            fix = "give each more memory, or fewer threads"
        return ClusterError(
            "cluster",
            rule=f"must have a worker {f'with {needs} ' if needs else ''}within {self._worker_timeout_s:g} s",
            value=f"{workers}; {describe_differences(self._mismatches)}" if self._mismatches else workers,
            fix=fix,
        )

    def _scheduler_error(self, reason: str) -> ClusterError:
        return ClusterError(
            "scheduler",
            rule="must answer until the last block is done",
            value=reason,
            fix="what is done is kept: connect again and run the same line",
        )


def _shorten_message_log(client: Any) -> None:
    """Keep the scheduler from retaining the graphs of finished tasks."""
    from ._message_log import ShortMessageLog  # imports distributed

    client.register_plugin(ShortMessageLog())


def _estimate_lag(file: str) -> float:
    """Return how much longer a shared file system may hide a file from other machines [s]; 0 or less for an old one."""
    try:
        age_s = max(time.time() - Path(file).stat().st_ctime, 0)
    except OSError:
        return 0
    return min(NEW_FILE_S - age_s, options.current().patience)


def _list_folders(files: Iterable[str]) -> str:
    """List the folders of the files that a worker does not see.

    Examples
    --------
    >>> _list_folders(["/home/jo/v.zarr.ledger/plan.json", "/home/jo/scenes/a.tif", "/home/jo/scenes/b.tif"])
    '/home/jo/scenes, /home/jo/v.zarr'
    """
    return some_of(sorted({str(Path(file).parent).removesuffix(".ledger") for file in files}))


# --- waits ------------------------------------------------------------------------------------------------------------
# Tasks that wait for a busy service on a worker: the client shows the wait at once, and can end it.


def show_waits(client: Any) -> None:
    """Log the waits of a cluster's workers in this process."""
    if client not in _subscribed:
        client.subscribe_topic(_WAITS_TOPIC, _log_event)
        _subscribed.add(client)


@contextmanager
def share_waits() -> Iterator[None]:
    """Send the waits of this thread's task to the client, and end them once the client has released the task."""
    from distributed import get_worker

    with ExitStack() as stack:
        with suppress(ValueError):  # not on a worker
            worker = get_worker()
            task = worker.state.tasks.get(worker.get_current_task())
            stack.callback(_worker.reset, _worker.set(worker))
            stack.enter_context(abandon_when(lambda: task is None or task.state == "cancelled"))
        yield


def send_wait(record: logging.LogRecord) -> bool:
    """Send a record to the client if it announces a wait of a task; return whether it was sent."""
    if (worker := _worker.get()) is None or not hasattr(record, IS_WAITING):
        return False
    worker.log_event(_WAITS_TOPIC, {"process": PROCESS_ID, "text": record.getMessage()})
    return True


def _log_event(event: tuple[float, dict[str, str]]) -> None:
    _, message = event
    if message["process"] != PROCESS_ID:
        log.warning("%s", message["text"])

"""A plugin of the scheduler that keeps a job's tasks away from bad workers.

Dask places the tasks, moves them when workers leave, and gives up a task that keeps killing them. The plugin adds what
Dask lacks:

* Dask retries a task on the worker that is least busy, and that is the one which fails at once. Here a retry goes to
  another worker, and a worker that alone fails gets no more tasks of the job.
* Dask hands the tasks of a dead worker on at once. When many batch jobs end together, a task then passes through
  several dead workers, and counts as their killer. Here it waits a moment.
* Dask keeps a task that is bound to workers waiting after they have left or paused. Here it is bound to others.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from distributed import SchedulerPlugin
from tornado.ioloop import PeriodicCallback

from ._messages import TOPIC

MAX_ATTEMPTS = 3
"""A task that has failed on this many workers counts as the cause of its failures."""
MAX_MESSAGES = 10
"""Messages to one worker that the scheduler retains. Dask's 1000 hold the graphs of as many blocks, often 80 MB."""
REVIEW_S = 1.0
"""Interval between two searches for tasks that cannot begin where they are [s]."""
_SPARE_FAULTS = 2
"""A passing fault can spoil one task on each thread. A worker that alone fails this many more in a row is dropped."""
_NOWHERE = "no worker"


@dataclass
class Job:
    """The computations of one client, for as long as it has any that are steered."""

    groups: dict[str, dict[str, bool] | None] = field(default_factory=dict)
    """For each group of tasks, the workers that may run it (True), and those that are still on trial (False)."""
    n_faults: dict[str, int] = field(default_factory=dict)
    """The workers whose last task has failed, and how many of their failures in a row others have made good."""
    dropped: set[str] = field(default_factory=set)

    def record_success(self, worker: str, failed: dict[str, int]) -> list[str]:
        """Note that a worker has finished a task, and list the workers that are dropped now.

        `failed` has the workers on which the task had failed, with their numbers of threads.
        """
        self.n_faults.pop(worker, None)
        suspects = failed.keys() & self.n_faults.keys() - self.dropped
        for other in suspects:
            self.n_faults[other] += 1
        dropped = [other for other in suspects if self.n_faults[other] >= failed[other] + _SPARE_FAULTS]
        self.dropped.update(dropped)
        return dropped

    def choose_others(self, workers: set[str], failed: set[str]) -> set[str]:
        """Return the best workers for a task that has failed: untried, not failing, and on other machines."""
        hosts = {urlsplit(worker).hostname for worker in failed}
        ranks = {
            worker: (worker in failed, worker in self.n_faults, urlsplit(worker).hostname in hosts)
            for worker in workers
        }
        best = min(ranks.values(), default=None)
        return {worker for worker, rank in ranks.items() if rank == best}


@dataclass
class _Task:
    job: Job
    errors: dict[str, str] = field(default_factory=dict)
    """By worker."""
    n_deaths: int = 0


class Placement(SchedulerPlugin):
    """The plugin. `_steering.py` has the calls of its clients."""

    name = "ogive-placement"
    idempotent = True

    async def start(self, scheduler: Any) -> None:
        """Join a scheduler."""
        self._scheduler = scheduler
        self._jobs: dict[str, Job] = {}
        self._tasks: dict[Any, _Task] = {}
        scheduler.handlers |= {"ogive_admit": self.admit, "ogive_end": self.end, "ogive_workers": self.list_workers}
        # No hook of a plugin is told where and why a task has failed before Dask decides on a retry.
        self._pass_on_error = scheduler.stream_handlers["task-erred"]
        scheduler.stream_handlers["task-erred"] = self._on_error
        scheduler.periodic_callbacks[self.name] = PeriodicCallback(self._review, 1000 * REVIEW_S)
        scheduler.periodic_callbacks[self.name].start()
        for worker in scheduler.stream_comms:
            self.add_worker(scheduler, worker)

    def admit(self, client: str, group: str, workers: dict[str, bool] | None) -> None:
        """Steer the tasks of a client until `end`; those of this group run on these workers only."""
        self._jobs.setdefault(client, Job()).groups[group] = workers

    def end(self, client: str, group: str) -> None:
        """Undo `admit`."""
        groups = self._jobs.get(client, Job()).groups
        groups.pop(group, None)
        if not groups:
            self._jobs.pop(client, None)

    def list_workers(self, client: str) -> dict[str, dict[str, Any]]:
        """Describe the workers by address. The status is Dask's, or "dropped"."""
        dropped = self._jobs.get(client, Job()).dropped
        return {
            address: {
                "nthreads": worker.nthreads,
                "resources": worker.resources,
                "status": "dropped" if address in dropped else worker.status.name,
            }
            for address, worker in self._scheduler.workers.items()
        }

    def add_worker(self, scheduler: Any, worker: str) -> None:
        """Shorten the log of messages to a worker. Dask's setting cannot do that for those that have joined."""
        if (stream := scheduler.stream_comms.get(worker)) is not None:
            stream.recent_message_log = deque(maxlen=MAX_MESSAGES)

    def remove_worker(self, scheduler: Any, worker: str, **_: Any) -> None:
        """Forget a worker, since a new one may get its address."""
        for job in self._jobs.values():
            job.n_faults.pop(worker, None)
            job.dropped.discard(worker)

    def remove_client(self, scheduler: Any, client: str) -> None:
        """Forget the job of a client."""
        self._jobs.pop(client, None)

    def update_graph(self, scheduler: Any, *, client: str, tasks: list[Any], **_: Any) -> None:
        """Follow a job's new tasks, but for those outside its groups that have restrictions of their own."""
        if (job := self._jobs.get(client)) is not None:
            for state in map(scheduler.tasks.get, tasks):
                is_bound = state.worker_restrictions or state.host_restrictions or state.resource_restrictions
                if state.group.name in job.groups or not is_bound:
                    self._tasks.setdefault(state.key, _Task(job))

    def transition(self, key: Any, start: str, finish: str, *_: Any, **details: Any) -> None:
        """Bind a task to its workers before Dask places it, and blame those on which a finished one had failed."""
        if (task := self._tasks.get(key)) is None:
            return
        state = self._scheduler.tasks[key]
        if finish == "forgotten":
            del self._tasks[key]
        elif finish == "memory" and start == "processing":
            self._blame(task, details["worker"])
        elif finish == "waiting" and state.suspicious > task.n_deaths:
            task.n_deaths = state.suspicious
            state.worker_restrictions = {_NOWHERE}
        elif finish == "waiting" and (state.worker_restrictions or task.errors or task.job.dropped):
            chosen = self._choose(state, task)
            state.worker_restrictions = chosen.intersection(state.worker_restrictions or ()) or chosen or {_NOWHERE}

    def _on_error(self, key: Any, worker: str, exception_text: str, **message: Any) -> None:
        """Allow a failed task one more try, if a worker is left for it."""
        if (task := self._tasks.get(key)) and (state := self._scheduler.tasks.get(key)):
            task.errors[worker] = exception_text
            task.job.n_faults.setdefault(worker, 0)
            if len(task.errors) < MAX_ATTEMPTS and self._list_candidates(state, task).keys() - task.errors.keys():
                state.retries = max(state.retries, 1)
        self._pass_on_error(key=key, worker=worker, exception_text=exception_text, **message)

    def _blame(self, task: _Task, worker: str) -> None:
        present = self._scheduler.workers
        failed = {other: present[other].nthreads for other in task.errors if other in present}
        for other in task.job.record_success(worker, failed):
            reason = f"it failed {task.job.n_faults[other]} tasks that others then computed, with {task.errors[other]}"
            self._scheduler.log_event(TOPIC, {"process": "", "text": f"{other} gets no block: {reason}"})

    def _list_candidates(self, state: Any, task: _Task) -> dict[str, bool]:
        """Return the running workers that may get a task, now (True) or after their trial (False)."""
        running = {worker.address for worker in self._scheduler.running} - task.job.dropped
        admitted = task.job.groups.get(state.group.name)
        if admitted is None:
            return dict.fromkeys(running, True)
        return {worker: admitted[worker] for worker in running & admitted.keys()}

    def _choose(self, state: Any, task: _Task) -> set[str]:
        """Return the workers on which a task may begin now."""
        candidates = self._list_candidates(state, task)
        best = task.job.choose_others(set(candidates), set(task.errors)) if task.errors else candidates
        return {worker for worker in best if candidates[worker]}

    def _review(self) -> None:
        """Have Dask place anew the tasks that have no worker, or wait at one that has paused or was dropped."""
        stuck = {}
        for key, task in self._tasks.items():
            if (state := self._scheduler.tasks.get(key)) is None:
                continue
            worker = state.processing_on
            is_halted = worker is not None and (worker.status.name == "paused" or worker.address in task.job.dropped)
            is_stuck = state.state == "no-worker" or (is_halted and state not in worker.executing)
            if is_stuck and self._choose(state, task):
                stuck[key] = "released"
        self._scheduler.transitions(stuck, self.name)

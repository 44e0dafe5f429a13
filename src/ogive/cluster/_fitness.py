"""Which workers are fit for a job: those that pass its trial, and do not fail blocks that others can compute."""

import logging
import pickle
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

import cloudpickle

from ..errors import ClusterError

log = logging.getLogger("ogive")

Check = Callable[[], Exception | None]
"""Returns the reason why this process cannot compute the blocks of a job, or None if it can."""
MAX_WORKER_LOSSES = 3
"""A task or a trial that has lost its workers in this many crashes counts as their cause."""
_SPARE_FAULTS = 2
"""A passing fault can spoil one task on each thread. A worker that alone fails this many more in a row is unfit."""
_FETCH_TIMEOUT_S = 10.0
"""Longest wait for the outcome of a finished trial [s]; its worker may have died since."""


class Fitness:
    """What is known of the workers, for all runs of tasks that belong to one job.

    Parameters
    ----------
    checks : sequence of callables
        The trial that each worker must pass before it gets a task.

    Attributes
    ----------
    unfit : dict of str to str
        The workers that get no task, and why.
    trials : dict of str to distributed.Future
        The trials that have not ended, by worker.
    refusal : Exception or None
        The error of the last failed trial, as long as no worker has passed.
    """

    def __init__(self, checks: Sequence[Check] = ()) -> None:
        self.checks = checks
        self.unfit: dict[str, str] = {}
        self.trials: dict[str, Any] = {}
        self.refusal: Exception | None = None
        self._passed: set[str] = set()
        self._has_any_passed = False
        self._n_crashes = 0
        self._reported: set[str] = set()
        self._n_faults: dict[str, int] = {}
        """The workers whose last task has failed, and how many of their failures in a row others have made good."""

    def select(self, client: Any, candidates: set[str], present: Collection[str], timeout: float) -> set[str]:
        """Return the candidates that may get tasks now, and start the trials of new ones. Never waits for a trial."""
        # A new worker may get the address of one that has left.
        self.unfit = {worker: reason for worker, reason in self.unfit.items() if worker in present}
        self._passed.intersection_update(present)
        self._reported.intersection_update(present)
        if not self.checks:
            return candidates - self.unfit.keys()
        lost = [self.trials.pop(worker) for worker in self.trials.keys() - present]
        self._n_crashes += len(find_crashed(client, [trial.key for trial in lost], timeout))
        if self._n_crashes >= MAX_WORKER_LOSSES:
            self.refusal = self.refusal or ClusterError(
                "workers",
                rule="must survive the trial before their first block",
                value=f"{self._n_crashes} that died in it",
                fix="look at their logs",
            )
        for worker in [worker for worker, trial in self.trials.items() if trial.done()]:
            self._collect(worker)
        for worker in candidates - self._passed - self.unfit.keys() - self.trials.keys():
            blob = cloudpickle.dumps(_Trial(self.checks))
            self.trials[worker] = client.submit(pickle.loads, blob, workers=[worker], pure=False, priority=1)
        if self._has_any_passed:
            self.refusal = None
        return (candidates & self._passed) - self.unfit.keys()

    def record_failure(self, worker: str) -> None:
        """Note that a task has failed on a worker. Whose fault that is shows only when another worker tries it."""
        self._n_faults.setdefault(worker, 0)

    def record_success(self, worker: str, failures: Mapping[str, str], slots: Mapping[str, int]) -> None:
        """Note that a worker has finished a task, and blame those on which it had failed with these errors."""
        self._n_faults.pop(worker, None)
        for other in failures.keys() & self._n_faults.keys() & slots.keys():
            self._n_faults[other] += 1
            if (n_faults := self._n_faults[other]) >= slots[other] + _SPARE_FAULTS:
                self.unfit[other] = f"it failed {n_faults} blocks that others then computed, with {failures[other]}"
                self.report()

    def choose_others(self, workers: Collection[str], failed: Collection[str]) -> list[str]:
        """Return the best workers for a task that has failed: those that are not failing, and on other machines."""
        hosts = {urlsplit(worker).hostname for worker in failed}
        ranks = {
            worker: (worker in self._n_faults, urlsplit(worker).hostname in hosts)
            for worker in workers
            if worker not in failed
        }
        best = min(ranks.values(), default=None)
        return [worker for worker, rank in ranks.items() if rank == best]

    def report(self) -> None:
        """Name each unfit worker in one warning."""
        for worker in sorted(self.unfit.keys() - self._reported):
            log.warning("%s gets no block: %s", worker, self.unfit[worker])
            self._reported.add(worker)

    def _collect(self, worker: str) -> None:
        try:
            error = self.trials[worker].result(timeout=_FETCH_TIMEOUT_S)
        except Exception as raised:
            if self.trials[worker].status != "error":  # the outcome was lost with its worker or the scheduler
                return
            error = raised
        del self.trials[worker]
        if error is None:
            self._passed.add(worker)
            self._has_any_passed = True
        else:
            self.unfit[worker] = str(error)
            self.refusal = error


class _Trial:
    """Runs checks when it is unpickled.

    A worker unpickles the function of a task in its event loop, and is silent while that imports anything. With
    `pickle.loads` as the function, the imports too take place in the task's thread.
    """

    def __init__(self, checks: Sequence[Check]) -> None:
        self._checks = checks

    def __reduce__(self) -> tuple[Any, ...]:
        return run_checks, (self._checks,)


def run_checks(checks: Sequence[Check]) -> Exception | None:
    """Return the error of the first check that fails in this process."""
    return next((error for check in checks if (error := check()) is not None), None)


def find_crashed(client: Any, keys: list[Any], timeout: float) -> list[Any]:
    """Return the keys of the tasks that a worker had when it died. One that retires in good order does not count."""
    if not keys:
        return []
    counts = client.run_on_scheduler(_count_crashes, keys, callback_timeout=timeout)
    return [key for key, n_crashes in zip(keys, counts, strict=True) if n_crashes]


def _count_crashes(keys: list[Any], dask_scheduler: Any) -> list[int]:
    return [dask_scheduler.tasks[key].suspicious if key in dask_scheduler.tasks else 0 for key in keys]

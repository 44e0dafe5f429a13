"""The trial that a worker must pass before it gets a block: the client's versions, its files, and the job's checks.

A worker with other versions may crash on a task, and one with another disk would report scenes as unreadable.
"""

import logging
import pickle
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from os.path import exists
from pathlib import Path
from typing import Any, NamedTuple
from uuid import uuid4

import cloudpickle

from .. import options
from ..core._runtime.interrupts import pause
from ..core._runtime.retries import IS_WAITING
from ..errors import ClusterError
from ._messages import listen_to_task
from ._versions import SameVersions, check_versions, some_of

log = logging.getLogger("ogive")

Check = Callable[[], Exception | None]
"""Returns the reason why this process cannot compute the blocks of a job, or None if it can. Must be hashable."""
MAX_CRASHES = 3
"""A trial in which this many workers have died, and which none has passed, counts as the cause."""
NEW_FILE_S = 60.0
"""Longest time until a worker sees a new file in a shared folder [s]: by default, NFS caches a folder for that long."""
SHARED_FOLDER_FIX = "put it into a folder that all workers share, or into a bucket"
"""The fix for a folder that workers do not see."""
FETCH_TIMEOUT_S = 10.0
"""Longest wait for a result that a worker has reported [s]; it may have died since."""
_TRIAL_S = 600.0
"""Longest time of a trial, with its wait for a free thread [s]."""
_FILE_POLL_S = 0.5


class _Trial(NamedTuple):
    future: Any
    checks: list[Check]
    deadline: float


class Fitness:
    """What is known of the workers, for all runs of tasks that belong to one job.

    Parameters
    ----------
    checks : sequence of callables
        The job's own part of the trial.

    Attributes
    ----------
    unfit : dict of str to (callable, Exception)
        The workers that get no task, with the check that they failed and its error.
    trials : dict
        The trials that have not ended, by worker.
    """

    def __init__(self, checks: Sequence[Check] = ()) -> None:
        self.checks = checks
        self.unfit: dict[str, tuple[Check, Exception]] = {}
        self.trials: dict[str, _Trial] = {}
        self._passed: dict[str, set[Check]] = defaultdict(set)
        self._proven: set[Check] = set()
        """The checks that any worker has passed, even one that has left since."""
        self._n_crashes = 0
        self._reported: set[str] = set()

    def list_checks(self, files: Sequence[str]) -> list[Check]:
        """Return the whole trial of workers that must see these files."""
        return [SameVersions.as_here(), *self.checks, *([SeesFiles.as_here(files)] if files else [])]

    def select(self, client: Any, checks: list[Check], candidates: set[str], present: Collection[str]) -> set[str]:
        """Return the candidates that have passed the checks, and start the trials of new ones. Never waits for one."""
        # A new worker may get the address of one that has left.
        for worker in self._passed.keys() - present:
            del self._passed[worker]
            self.unfit.pop(worker, None)
            self._reported.discard(worker)
            if (trial := self.trials.pop(worker, None)) is not None:
                call = (_count_crashes, trial.future.key)
                self._n_crashes += client.run_on_scheduler(*call, callback_timeout=options.current().timeout)
        for worker in list(self.trials):
            self._collect(worker)
        for worker in candidates - self.unfit.keys() - self.trials.keys():
            if left := [check for check in checks if check not in self._passed[worker]]:
                blob = cloudpickle.dumps(_PackedChecks(left))
                future = client.submit(pickle.loads, blob, key=("trial", uuid4().hex), workers=[worker], priority=1)
                self.trials[worker] = _Trial(future, left, time.monotonic() + _TRIAL_S)
        return {worker for worker in candidates - self.unfit.keys() if self._passed[worker].issuperset(checks)}

    def refuse_if_hopeless(self, client: Any, checks: list[Check]) -> None:
        """Raise the error of a check that workers have failed, and that none has ever passed."""
        for check, error in self.unfit.values():
            if check not in self._proven:
                if isinstance(check, SameVersions):
                    check_versions(client)  # it names all differences
                raise error
        if self._n_crashes >= MAX_CRASHES and not self._proven.issuperset(checks):
            rule = "must survive the trial before their first block"
            raise ClusterError("workers", rule=rule, value=f"{self._n_crashes} that died in it", fix="read their logs")

    def report(self) -> None:
        """Name each unfit worker in one warning."""
        for worker in sorted(self.unfit.keys() - self._reported):
            log.warning("%s gets no block: %s", worker, self.unfit[worker][1])
            self._reported.add(worker)

    def _collect(self, worker: str) -> None:
        future, checks, deadline = self.trials[worker]
        error: Exception | None
        if future.status == "error":
            n_passed, error = 0, future.exception()
        elif future.status == "finished":
            try:
                n_passed, error = future.result(timeout=FETCH_TIMEOUT_S)
            except TimeoutError:  # the outcome was lost with its worker
                return
        elif time.monotonic() > deadline:
            rule = f"must finish its trial within {_TRIAL_S:g} s"
            n_passed, error = 0, ClusterError("worker", rule=rule, value=worker, fix="end its other tasks")
        else:
            return
        del self.trials[worker]
        self._passed[worker].update(checks[:n_passed])
        self._proven.update(checks[:n_passed])
        if error is not None:
            self.unfit[worker] = checks[n_passed], error


class _PackedChecks:
    """Runs checks when it is unpickled.

    A worker unpickles the function of a task in its event loop: it is silent while that imports anything, and it drops
    off the scheduler if that fails. With `pickle.loads` as the function, all this happens within the task.
    """

    def __init__(self, checks: Sequence[Check]) -> None:
        self._blobs = [cloudpickle.dumps(check) for check in checks]

    def __reduce__(self) -> tuple[Any, ...]:
        return _run_trial, (self._blobs,)


def _run_trial(blobs: list[bytes]) -> tuple[int, Exception | None]:
    """Return how many checks pass, and the error of the next. Each is unpickled only after those before have passed."""
    with listen_to_task():
        for n_passed, blob in enumerate(blobs):
            try:
                error = cloudpickle.loads(blob)()
            except Exception as raised:
                error = raised
            if error is not None:
                return n_passed, error
    return len(blobs), None


def _count_crashes(key: Any, dask_scheduler: Any) -> int:
    """Return 1 if a worker has died with this task. One that retires in good order does not count."""
    return int(key in dask_scheduler.tasks and dask_scheduler.tasks[key].suspicious > 0)


@dataclass(frozen=True)
class SeesFiles:
    """The check that a worker sees files. It waits for new ones, which a shared file system may still hide."""

    files: tuple[str, ...]
    lags_s: tuple[float, ...] = field(compare=False)

    @classmethod
    def as_here(cls, files: Sequence[str]) -> "SeesFiles":
        """Return the check of files that this process sees."""
        return cls(tuple(files), tuple(map(_estimate_lag, files)))

    def __call__(self) -> ClusterError | None:
        start, has_waited = time.monotonic(), False
        while missing := {file: lag_s for file, lag_s in zip(self.files, self.lags_s) if not exists(file)}:  # noqa: PTH110
            folders = some_of(sorted({str(Path(file).parent).removesuffix(".ledger") for file in missing}))
            if time.monotonic() >= start + min(missing.values()):
                return ClusterError(
                    folders, rule="workers must see this folder, as the client does", fix=SHARED_FOLDER_FIX
                )
            if not has_waited:
                text = "waiting up to a minute for workers to see %s. If they have other disks, %s"
                log.warning(text, folders, SHARED_FOLDER_FIX, extra={IS_WAITING: True})
            has_waited = True
            pause(_FILE_POLL_S)
        return None


def _estimate_lag(file: str) -> float:
    """Return how much longer a shared file system may hide a file from other machines [s]; 0 or less for an old one."""
    try:
        age_s = max(time.time() - Path(file).stat().st_ctime, 0)
    except OSError:
        return 0
    return min(NEW_FILE_S - age_s, options.current().patience)

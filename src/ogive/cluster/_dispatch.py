"""Tasks on the workers of a Dask cluster whose workers come, go, die or turn out to be the wrong ones.

A task is sent only to workers that have been asked for their versions and whether they see the files of the run, never
to one that joined since: a worker that cannot import what a task names drops off the scheduler and takes the task with
it, and one with another disk takes scenes for lost. What a task warns of is said here, too. Every wait here ends: at a
result, at the next look at the cluster, or in a ClusterError.
"""

import logging
import math
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from itertools import count
from os.path import exists
from pathlib import Path
from platform import python_version
from queue import Empty, SimpleQueue
from typing import Any
from uuid import uuid4

from ..core import options
from ..core._runtime.unreadable import IN_ROW
from ..errors import ClusterError
from ._affinity import Rows, Task
from ._connect import SCHEDULER, _answers, described, differences, mismatch, silent_of, some_of, workers_of

log = logging.getLogger("ogive")

AHEAD = 2
"""Tasks per thread of the cluster that are handed out: one runs, the next waits beside it."""
LIVES = 3
"""How often a task may lose all its workers before it counts as the one that kills them."""
_LOOK = 1.0
"""Pause between two looks at the cluster [s]."""
_ASK = 10.0
"""Longest wait for a worker's versions [s]; it may die while it is asked."""
_AGAIN = 30.0
"""Pause until a worker that has not answered is asked again [s]."""
_FETCH = 10.0
"""Longest wait for a result that a worker has reported [s]; its worker may have died since."""
SHARED = "put it into a folder that all workers share, or into a bucket"
"""What helps where workers do not see a folder."""
PROCESS = uuid4().hex
"""Tells this process from others; workers may be threads of it."""
_warnings: ContextVar[list[tuple[int, str]] | None] = ContextVar("ogive_warnings", default=None)
"""Levels and texts of what the task of this thread has warned of."""


def heard(function: Callable[..., Any], *arguments: Any) -> tuple[Any, str, list[tuple[int, str]]]:
    """Run a task on a worker; its result, where that was, and what it warned of: nobody reads the logs of workers."""
    warnings: list[tuple[int, str]] = []
    token = _warnings.set(warnings)
    try:
        return function(*arguments), PROCESS, warnings
    finally:
        _warnings.reset(token)


def _listen(record: logging.LogRecord) -> bool:
    """Note a warning of the task that this thread runs; the log itself stays as it is."""
    warnings = _warnings.get()
    if warnings is not None and record.levelno >= logging.WARNING and not hasattr(record, IN_ROW):
        warnings.append((record.levelno, record.getMessage()))
    return True


log.addFilter(_listen)


@dataclass
class _Given:
    """A task that was handed out, with all that it takes to hand it out again."""

    name: str
    arguments: tuple[Any, ...]
    home: str = ""
    """The worker that it is meant for."""
    workers: frozenset[str] = frozenset()
    """Those that may run it."""
    lost: int = 0
    future: Any = field(default=None, repr=False)


class Dispatch:
    """One run of tasks on a cluster.

    Parameters
    ----------
    function : callable
        The body of every task.
    client : distributed.Client
    resources : dict of str to float
        What one task takes of its worker, `{"GPU": 1}`; workers that have none of it get no task.
    files : sequence of str
        Files that a worker must see; one that does not gets no task.

    Raises
    ------
    ClusterError
        The scheduler, or every worker that is there, has other versions than the client, or none sees the files.
    """

    def __init__(
        self, function: Callable[..., Any], client: Any, resources: dict[str, float], files: Sequence[str] = ()
    ) -> None:
        self._function, self._client, self._resources = function, client, resources
        # A name of its own for each run: the scheduler would answer a known one with the result of the run before.
        self._run = uuid4().hex
        self._patience = options.current().patience
        self._slots: dict[str, int] = {}
        """Tasks that each worker runs at once; those that get none are not in it."""
        self._refused: dict[str, list[str]] = {}
        """What is wrong with the versions of a place."""
        self._files = files
        self._blind: dict[str, list[str]] = {}
        """Files that a worker does not see."""
        self._reported: set[str] = set()
        """Workers of which that was logged."""
        self._logged: set[str] = set()
        """Warnings of tasks, each logged once."""
        self._silent: dict[str, float] = {}
        """When a place was asked that has not answered."""
        self._known: set[str] = set()
        self._paused: set[str] = set()
        self._given: dict[str, _Given] = {}
        self._numbers = count()
        self._copied: set[str] = set()
        """Tasks that a paused worker has, and another one, too."""
        self._done: SimpleQueue[Any] = SimpleQueue()
        self._looked = -_LOOK
        self._usable = time.monotonic()
        self._call: Any = None
        self._look()
        if SCHEDULER in self._refused or (self._refused and not self._slots):
            raise mismatch(self._refused)

    def outcomes(self, tasks: Iterable[Task] | Rows) -> Iterator[tuple[str, Any]]:
        """Hand out tasks as others finish; their names and results in the order in which they finish."""
        self._rows = isinstance(tasks, Rows)
        try:
            if isinstance(tasks, Rows):
                while task := tasks.take(home := (yield from self._room_at())):
                    self._hand_out(_Given(*task), home)
            else:
                for task in tasks:
                    self._hand_out(_Given(*task), (yield from self._room_at()))
            while self._given:
                yield from self._next()
        finally:
            for given in self._given.values():
                given.future.release()

    def _room_at(self) -> Generator[tuple[str, Any], None, str]:
        """Results, until a worker has room for a task; its address."""
        while not (home := self._home(AHEAD)):
            yield from self._next()
        return home

    def _home(self, most: float) -> str:
        """The worker with the most room, if it has fewer than `most` tasks for each thread; "" if none has."""
        given = Counter(task.home for task in self._given.values())
        load = {worker: given[worker] / threads for worker, threads in self._slots.items()}
        return min((worker for worker, tasks in load.items() if tasks < most), key=load.__getitem__, default="")

    def _hand_out(self, given: _Given, home: str) -> None:
        key = f"block-{self._run}-{given.name}-{next(self._numbers)}"
        given.home = home
        given.workers = frozenset([home] if self._rows else self._slots)
        given.future = self._client.submit(
            heard,
            self._function,
            *given.arguments,
            key=key,
            retries=2,
            workers=sorted(given.workers),
            resources=self._resources or None,
        )
        self._given[key] = given
        given.future.add_done_callback(self._done.put)

    def _next(self) -> list[tuple[str, Any]]:
        """The next result, or what a look at the cluster brings when it is time for one."""
        rest = self._looked + _LOOK - time.monotonic()
        if rest > 0:
            with suppress(Empty):
                return self._outcome(self._done.get(timeout=rest))
        self._look()
        return self._rescue()

    def _outcome(self, future: Any) -> list[tuple[str, Any]]:
        given = self._given.get(future.key)
        if given is None:
            return []
        if future.status == "cancelled":
            raise self._lost("cancelled the tasks")
        warnings: list[tuple[int, str]] = []
        try:
            if future.status == "error":
                result = future.exception()
            else:
                result, process, warnings = future.result(timeout=_FETCH)
                warnings = [] if process == PROCESS else warnings
        except TimeoutError:
            # The result died with its worker; the scheduler computes it anew.
            future.add_done_callback(self._done.put)
            return []
        except Exception as error:
            result = error
        del self._given[future.key]
        if given.name in self._copied:
            self._copied.remove(given.name)
            for key in [key for key, other in self._given.items() if other.name == given.name]:
                self._given.pop(key).future.release()
        for level, text in warnings:
            if text not in self._logged:
                self._logged.add(text)
                log.log(level, "%s", text)
        self._usable = time.monotonic()
        return [(given.name, result)]

    def _rescue(self) -> list[tuple[str, Any]]:
        """Tasks whose workers are all gone, or paused, are handed out anew, to those that can run them."""
        dead = []
        for key, given in list(self._given.items()):
            if given.workers & self._known or not self._slots:
                continue
            del self._given[key]
            given.future.release()
            given.lost += 1
            if given.lost < LIVES:
                self._hand_out(given, self._home(math.inf))
            else:
                dead.append((given.name, ClusterError("block", rule=f"lost all its workers {LIVES} times")))
        for given in list(self._given.values()):
            # What waits for a paused worker may wait for ever; what it runs, it may end first.
            if self._slots and given.workers <= self._paused and given.name not in self._copied:
                self._copied.add(given.name)
                self._hand_out(_Given(given.name, given.arguments, lost=given.lost), self._home(math.inf))
        return dead

    def _look(self) -> None:
        """See who is there, ask those who are new for their versions, and count what each can run at once."""
        # 1. Those who are there, and what is wrong with them.
        if self._client.status != "running":
            raise self._lost(f"client {self._client.status}")
        try:
            workers = workers_of(self._client, self._patience)
            if new := {SCHEDULER, *workers} - self._known - self._waiting():
                self._ask(new)
        except OSError as error:  # TimeoutError is one
            raise self._lost(repr(error)) from error
        self._known = {SCHEDULER, *workers} - self._silent.keys()
        self._refused = {place: found for place, found in self._refused.items() if place in self._known}
        self._blind = {place: files for place, files in self._blind.items() if place in self._known}
        # 2. What the others can run at once.
        fit = self._known - self._refused.keys() - self._blind.keys()
        # A paused worker has too little memory left and begins nothing; it may come back.
        self._paused = {worker for worker, about in workers.items() if about.get("status") == "paused"}
        room = {worker: self._room(about) for worker, about in workers.items() if worker in fit - self._paused}
        self._slots = {worker: threads for worker, threads in room.items() if threads}
        self._looked = time.monotonic()
        # 3. Nobody can run anything: an error at once, or after a while.
        if self._blind and not self._slots and not self._given:
            raise self._nothing_seen()
        for worker in self._blind.keys() - self._reported:
            log.warning("%s gets no block: it does not see %s. Fix: %s", worker, folders(self._blind[worker]), SHARED)
            self._reported.add(worker)
        if self._slots:
            self._usable, self._call = self._looked, None
        elif self._looked > self._usable + self._patience:
            raise self._no_worker()
        elif self._call is None:
            # An adaptive cluster that has shrunk to nothing starts a worker only when a task waits for one; this one
            # any worker can run.
            self._call = self._client.submit(python_version, pure=False, resources=self._resources or None)

    def _waiting(self) -> set[str]:
        """Those that have not answered a moment ago."""
        return {place for place, asked in self._silent.items() if asked + _AGAIN > time.monotonic()}

    def _ask(self, new: set[str]) -> None:
        """Compare the versions of those who are new."""
        unlike = differences(self._client, new, timeout=min(_ASK, options.current().timeout))
        for place, texts in unlike.items():
            log.warning("%s gets no block: %s", place, described({place: texts}))
        silent = silent_of(unlike)
        self._silent = {place: asked for place, asked in self._silent.items() if place not in new}
        self._silent |= dict.fromkeys(silent, time.monotonic())
        self._refused |= {place: texts for place, texts in unlike.items() if place not in silent}
        if self._files and (fit := new - unlike.keys() - {SCHEDULER}):
            self._compare_disks(fit)

    def _compare_disks(self, workers: set[str]) -> None:
        """Ask workers whether they see the files of the run."""
        wait = min(_ASK, options.current().timeout)
        self._blind = {worker: files for worker, files in self._blind.items() if worker not in workers}
        for file in self._files:
            # In the standard library: to import ours for a question would keep a worker silent for long.
            for worker, is_seen in _answers(self._client, (exists, file), workers, wait).items():
                if isinstance(is_seen, Exception):
                    self._silent[worker] = time.monotonic()
                elif not is_seen:
                    self._blind.setdefault(worker, []).append(file)
            workers = workers - self._silent.keys()

    def _nothing_seen(self) -> ClusterError:
        missing = sorted({file for files in self._blind.values() for file in files})
        return ClusterError(
            folders(missing),
            rule="workers must see this folder, as the process does that calls them",
            value=f"{len(self._blind)} of {len(self._known) - 1} workers that do not",
            fix=SHARED,
        )

    def _room(self, worker: dict[str, Any]) -> int:
        """How many tasks a worker runs at once."""
        has = worker["resources"]
        return min([int(worker["nthreads"]), *(int(has.get(k, 0) / need) for k, need in self._resources.items())])

    def _no_worker(self) -> ClusterError:
        needs = ",".join(f"{name}={math.ceil(need)}" for name, need in self._resources.items())
        workers = f"{len(self._known) - 1} workers"
        fix = f"start workers with --resources {needs}" if needs else "look at the logs of scheduler and workers"
        if self._paused:
            workers += f", {len(self._paused)} of them paused for want of memory"
            fix = "give each more memory, or fewer threads"
        return ClusterError(
            "cluster",
            rule=f"must have a worker {f'with {needs} ' if needs else ''}within {self._patience:g} s",
            value=f"{workers}; {described(self._refused)}" if self._refused else workers,
            fix=fix,
        )

    def _lost(self, reason: str) -> ClusterError:
        return ClusterError(
            "scheduler",
            rule="must answer until the last block is done",
            value=reason,
            fix="what is done is kept: connect again and run the same line",
        )


def folders(files: Iterable[str]) -> str:
    """Where files are that a worker does not see, in words.

    Examples
    --------
    >>> folders(["/home/jo/v.zarr.ledger/plan.json", "/home/jo/scenes/a.tif", "/home/jo/scenes/b.tif"])
    '/home/jo/scenes, /home/jo/v.zarr'
    """
    return some_of(sorted({str(Path(file).parent).removesuffix(".ledger") for file in files}))

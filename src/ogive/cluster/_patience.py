"""Give all computations on a client the patience of `write`: Dask itself waits for workers for ever."""

import time
from collections.abc import Iterator
from concurrent.futures import CancelledError
from contextlib import contextmanager, suppress
from threading import Event, Thread
from typing import Any

from .. import options
from ..errors import ClusterError, OgiveError
from ._liveness import PATIENCE_FIX, RECONNECT_FIX, assert_answers
from ._steering import list_workers, steer

_POLLS_PER_LIMIT = 20
"""The watch needs few polls, and each lists all workers."""
_GRACE_S = 3.0
"""The watch waits this much longer than `Dispatch`, whose error can say why workers are of no use [s]."""
_NO_WORKER = "ogive-no-worker"
"""The reason with which a watch cancels tasks. Guards may be nested, and the watch of any of them may be first."""


@contextmanager
def guard_cluster(client: Any) -> Iterator[None]:
    """Let Dask compute on this client, away from bad workers.

    Raises
    ------
    ClusterError
        Its cluster has ended, or tasks have had no running worker for twice the option `patience`.
    """
    assert_answers(client)
    watch = _Watch(client, 2 * options.current().patience)
    watch.start()
    try:
        with steer(client), client.as_current():
            yield
    except OgiveError:
        raise
    except Exception as error:
        if getattr(error, "reason", None) == _NO_WORKER:
            rule = f"must have a worker within {watch.limit_s:g} s"
            raise ClusterError("cluster", rule=rule, fix=f"{PATIENCE_FIX}; {RECONNECT_FIX}") from None
        if isinstance(error, CancelledError) or client.status != "running":
            raise ClusterError("cluster", rule="has ended, or has cancelled the tasks", fix=RECONNECT_FIX) from error
        raise
    finally:
        watch.stop.set()


class _Watch(Thread):
    """Cancels the tasks that were submitted since it was made, once they have waited too long for a worker."""

    def __init__(self, client: Any, limit_s: float) -> None:
        super().__init__(name="ogive-patience", daemon=True)
        self._client = client
        self._earlier_keys = set(client.futures)
        self.limit_s = limit_s
        self.stop = Event()

    def run(self) -> None:
        """Poll the cluster until `stop` is set."""
        interval_s = max(self.limit_s / _POLLS_PER_LIMIT, 1.0)
        deadline = None
        while not self.stop.wait(interval_s) and self._client.status != "closed":
            states = [state for key, state in self._client.futures.copy().items() if key not in self._earlier_keys]
            waiting = [state for state in states if state.status in ("pending", "lost")]
            if not waiting or self._has_worker():
                deadline = None
            elif deadline is None:
                deadline = time.monotonic() + self.limit_s + _GRACE_S
            elif time.monotonic() > deadline:
                for state in waiting:  # without the scheduler, which may be silent
                    self._client.loop.add_callback(state.cancel, _NO_WORKER)

    def _has_worker(self) -> bool:
        """Test whether the scheduler answers, and has a worker that is neither paused nor dropped."""
        with suppress(Exception):  # the client may close at any moment
            return any(worker["status"] == "running" for worker in list_workers(self._client).values())
        return False

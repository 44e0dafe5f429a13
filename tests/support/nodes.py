"""Make a Dask worker slow or bad: name this module as its `preload`, and set the variables below."""

import errno
import os
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

PAUSE_S = "OGIVE_TEST_PAUSE_S"
"""The variable with the seconds for which each block pauses, so that a small run lasts as long as a large one."""
IS_BAD = "OGIVE_TEST_IS_BAD"
"""With this variable, every task but the trial fails at once."""


class _PacedThreadPoolExecutor(ThreadPoolExecutor):
    """Dask tells by the name of the class that these are threads."""

    def __init__(self, worker: Any) -> None:
        super().__init__(1)
        self._worker = worker

    def submit(self, function: Any, /, *arguments: Any, **keywords: Any) -> Any:
        keys = str([task.key for task in self._worker.state.executing])

        def call() -> Any:
            if IS_BAD in os.environ and "trial" not in keys:
                raise OSError(errno.ESTALE, os.strerror(errno.ESTALE))
            if "block-" in keys:
                time.sleep(float(os.environ.get(PAUSE_S, 0)))
            return function(*arguments, **keywords)

        return super().submit(call)


def dask_setup(worker: Any) -> None:
    """Dask calls this when a worker of one thread starts."""
    worker.executors["default"] = _PacedThreadPoolExecutor(worker)

"""A preload that kills its scheduler when that takes more memory than a hub grants, as Kubernetes would."""

import os
import signal
import sys

import psutil
from tornado.ioloop import PeriodicCallback

LIMIT_BYTES = 2**30
"""The `1G` of the Gateways of 2i2c's hubs."""


def dask_setup(scheduler):
    """Compare the scheduler's memory with the limit twice a second."""

    def check():
        if (used := psutil.Process().memory_info().rss) > LIMIT_BYTES:
            sys.stderr.write(f"the scheduler is killed: it takes {used} bytes of at most {LIMIT_BYTES}\n")
            os.kill(os.getpid(), signal.SIGKILL)

    scheduler.periodic_callbacks["memory-limit"] = PeriodicCallback(check, 500)
    scheduler.periodic_callbacks["memory-limit"].start()

"""Keep a scheduler's memory flat, whoever started it.

For debugging, a scheduler retains its last 1000 messages to each worker, and with them the graphs of the blocks: 80 MB
for each worker with blocks of 80 kB. The schedulers of hubs have 1 GB. Dask's setting for that length cannot shorten
the logs of workers that have joined already, so a plugin does it.
"""

from collections import deque
from typing import Any

from distributed import SchedulerPlugin

MAX_MESSAGES = 10
"""Messages to one worker that a scheduler retains."""


class ShortMessageLog(SchedulerPlugin):
    """A plugin that shortens the log of messages to the present workers, and to those that join."""

    name = "ogive-short-message-log"
    idempotent = True

    async def start(self, scheduler: Any) -> None:
        """Shorten the logs of the present workers."""
        for worker in scheduler.stream_comms:
            self.add_worker(scheduler, worker)

    def add_worker(self, scheduler: Any, worker: str) -> None:
        """Shorten the log of one worker."""
        if (stream := scheduler.stream_comms.get(worker)) is not None:
            stream.recent_message_log = deque(maxlen=MAX_MESSAGES)

"""One run of `whole_runs.py`: takes the arguments of `og.measure` as JSON, and prints the CPU seconds of its steps.

It imports nothing from the benchmarks, because imports are timed, and because it also runs earlier versions of ogive.
"""

import json
import logging
import sys
import time
from collections import Counter

import ogive as og
from ogive.core._runtime import progress

STEPS = {
    "searching": "search, survey",
    "reading and matching": "matching",
    "correcting": "cleaning",
    "estimating the mean map": "map",
    "computing the time series": "series",
    "summing up": "summary",
    "drawing": "figures, report",
}
"""The rows of the table, by the words with which a run begins them. Other steps belong to the row before."""


class Clock(progress._StepProgress):
    """Takes the place of a run's progress lines, and adds up the CPU time of each step."""

    def __init__(self) -> None:
        super().__init__()
        self.seconds: Counter[str] = Counter()
        self.row = "imports"

    def begin(self, description: str, details: str) -> None:
        self.seconds[self.row] += time.process_time() - self.seconds.total()
        self.row = next((row for words, row in STEPS.items() if description.startswith(words)), self.row)


def main() -> None:
    logging.disable(logging.WARNING)
    measure = og.measure  # imports, in the order of a user's program
    clock = Clock()
    progress._step_progress.set(clock)
    measure(**json.loads(sys.argv[1]), progress=False)
    clock.begin("", "")
    print(json.dumps(clock.seconds))


if __name__ == "__main__":
    main()

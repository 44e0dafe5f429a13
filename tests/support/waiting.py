"""Wait for an event itself, so that a busy machine only takes longer."""

import time
from collections.abc import Callable

LIMIT_S = 120.0


def wait_until(condition: Callable[[], object]) -> None:
    """Return as soon as a condition holds.

    Raises
    ------
    TimeoutError
        It has not held within `LIMIT_S`.
    """
    deadline = time.monotonic() + LIMIT_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {LIMIT_S:g} s in vain")
        time.sleep(0.01)

"""Spare Python's garbage collector its passes over all objects while the libraries of a run load.

Those objects live as long as the process, and the passes take a tenth of a small run. Young objects, such as the arrays
of a block, are collected as usual.
"""

import gc
from collections.abc import Iterator
from contextlib import contextmanager

_COLLECTIONS_PER_FULL_PASS = 200
"""Garbage collections of the middle generation per full one. Python's default is 10, and loading the libraries of a run
takes about 100."""


@contextmanager
def collect_less() -> Iterator[None]:
    """Make full passes rare within this context. Of several contexts at once, the first restores the setting."""
    young, middle, old = gc.get_threshold()
    if old >= _COLLECTIONS_PER_FULL_PASS:
        yield
        return
    gc.set_threshold(young, middle, _COLLECTIONS_PER_FULL_PASS)
    try:
        yield
    finally:
        gc.set_threshold(*gc.get_threshold()[:2], old)

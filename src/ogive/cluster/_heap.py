"""Memory that one task has freed stays with the process for the next one.

The allocator of glibc gives a thread's memory back to the system in heaps of 64 MB as soon as they are empty, which is
after every block. The next block takes it again, page by page, each one cleared: a tenth of the time of matching.
"""

import ctypes
import os
import platform
from collections.abc import Iterator
from contextlib import contextmanager

_TRIM_THRESHOLD, _TOP_PAD, _MMAP_THRESHOLD = -1, -2, -3
"""Parameters of `mallopt`."""
_HEAP, _USUAL_PAD = 64 * 2**20, 128 * 2**10


@contextmanager
def memory_reused() -> Iterator[None]:
    """Keep freed memory meanwhile, and give it back at the end; an allocator that its user has tuned is left alone."""
    is_tuned = any(name.startswith("MALLOC_") or name == "GLIBC_TUNABLES" for name in os.environ)
    if is_tuned or platform.system() != "Linux" or platform.libc_ver()[0] != "glibc":
        yield
        return
    libc = ctypes.CDLL(None)
    # Any setting stops glibc from raising these two by itself: they get the values at which it would end.
    libc.mallopt(_MMAP_THRESHOLD, _HEAP // 2)
    libc.mallopt(_TRIM_THRESHOLD, _HEAP)
    libc.mallopt(_TOP_PAD, _HEAP)
    try:
        yield
    finally:
        libc.mallopt(_TOP_PAD, _USUAL_PAD)
        libc.malloc_trim(ctypes.c_size_t(0))

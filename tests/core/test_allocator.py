"""Freed memory serves the next block, on Dask's workers too, and goes back to the system when none follows."""

import platform
from unittest.mock import Mock

import pytest

import ogive as og
from ogive import options
from ogive.core._runtime import allocator
from support import programs

pytestmark = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="tunes glibc alone")
PROGRAM = """
import time
from concurrent.futures import ThreadPoolExecutor
import numpy as np, psutil
from ogive.core._runtime.allocator import retain_freed_memory

def held():
    return (psutil.Process().memory_info().rss - start) // 2**20

def take_and_free():
    [np.ones(40 * 2**20, np.uint8) for _ in range(5)]

def block(linger):
    with retain_freed_memory(linger):
        take_and_free()
    return held()

start = psutil.Process().memory_info().rss
# In a thread, as Dask runs blocks: the heap of the main thread keeps only 64 MB, and what chance pins below that.
with ThreadPoolExecutor(1) as pool:
    with retain_freed_memory():
        within_a_run = pool.submit(block, 0).result()
    between_blocks = list(pool.map(block, (600, 0.5)))[0]
end = time.monotonic() + 30
while held() > 10 and time.monotonic() < end:
    time.sleep(0.05)
idle = held()
take_and_free()
# Idle, the end of the thread's heap is gone too. Later the main heap may keep up to 64 MB, as it does untuned.
print(within_a_run > 100, between_blocks > 100, idle > 10, held() > 100)
"""


@pytest.mark.long
@pytest.mark.parametrize(
    ("tuning", "is_kept"),
    [({}, True), ({"MALLOC_TRIM_THRESHOLD_": "65536"}, True), ({"MALLOC_TRIM_THRESHOLD_": "0"}, False)],
    ids=["plain", "by dask", "by the user"],
)
def test_freed_memory_is_kept_while_blocks_follow_each_other(tuning, is_kept, monkeypatch) -> None:
    monkeypatch.delenv("MALLOC_TRIM_THRESHOLD_", raising=False)  # a nanny leaves it in the process that starts it
    for name, value in tuning.items():
        monkeypatch.setenv(name, value)
    assert programs.run(PROGRAM).split() == [str(is_kept), str(is_kept), "False", "False"]


@pytest.mark.long
@pytest.mark.parametrize("is_on", [True, False])
def test_the_option_keeps_matching_away_from_the_allocator(is_on, moving, tmp_path, monkeypatch) -> None:
    monkeypatch.delenv("MALLOC_TRIM_THRESHOLD_", raising=False)
    heap = Mock()
    monkeypatch.setattr(allocator, "_retention", heap)
    cube, _ = moving(vy=0.5, vx=-0.6)
    velocity = og.track(cube, og.make_pairs(cube).iloc[:1], og.NCC())
    for run in (velocity.compute, lambda: og.write(velocity, tmp_path / "v.zarr", progress=False)):
        heap.reset_mock()
        with options.using(tune_allocator=is_on):
            run()
        assert heap.acquire.called == is_on

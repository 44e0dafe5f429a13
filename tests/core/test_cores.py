"""The cells of one block are spread over idle threads, and never over more threads than were asked for."""

import threading
from concurrent.futures import ThreadPoolExecutor

import dask
import numpy as np
import pytest

from ogive.core._runtime.cores import cut_cells, map_cells, share_pairs, use_cores
from ogive.core._runtime.interrupts import Abandoned, interruptible_pool, pause

CELLS = np.ones(4096, int)


def list_threads():
    return map_cells(lambda _: threading.get_ident(), CELLS)


def test_parts_hold_every_cell_once_and_equal_shares_of_the_ice():
    n_vectors = np.repeat([0, 40, 0], [1000, 2048, 3000])
    parts = cut_cells(n_vectors, threads=2)
    assert np.array_equal(np.concatenate([np.arange(6048)[part] for part in parts]), np.arange(6048))
    assert max(n_vectors[part].sum() for part in parts) < n_vectors.sum() / 14


@pytest.mark.parametrize("n_vectors", [np.ones(0), np.zeros(5000), np.ones(200)])
def test_few_cells_with_data_are_one_part(n_vectors):
    assert cut_cells(n_vectors, threads=8) == [slice(0, len(n_vectors))]


@pytest.mark.parametrize("threads", [1, 2, 3])
def test_blocks_that_fill_a_pool_use_only_its_threads(threads):
    with interruptible_pool(threads) as pool:
        blocks = [pool.submit(list_threads) for _ in range(5)]
        assert len({thread for block in blocks for thread in block.result(60)}) <= threads


@pytest.mark.parametrize("config", [{"num_workers": 1}, {"scheduler": "synchronous"}])
def test_dask_can_ask_for_one_thread(config):
    with dask.config.set(config), use_cores():
        assert list_threads() == [threading.get_ident()]


def test_a_thread_of_another_pool_works_alone():
    with dask.config.set(num_workers=4), ThreadPoolExecutor(1) as worker:
        assert worker.submit(use_cores()(list_threads)).result() == [worker.submit(threading.get_ident).result()]


def test_the_error_of_a_part_reaches_its_block():
    with interruptible_pool(2) as pool, pytest.raises(ZeroDivisionError):
        pool.submit(map_cells, lambda part: 1 / part.start, CELLS).result(60)


def test_an_abandoned_block_begins_no_further_part():
    begun, has_begun = [], threading.Event()

    def wait_for_the_end(part):
        begun.append(part)
        has_begun.set()
        with pytest.raises(Abandoned):
            pause(60)

    with interruptible_pool(2) as pool:
        block = pool.submit(map_cells, wait_for_the_end, CELLS)
        has_begun.wait(60)
    assert isinstance(block.exception(), Abandoned)
    assert len(begun) <= 2


def share_in_pool(function, pairs, threads):
    with interruptible_pool(threads) as pool:
        pool.submit(share_pairs, function, range(pairs)).result()


def test_an_idle_thread_takes_half_of_the_pairs_that_remain():
    parts, is_helped = [], threading.Event()

    def work(positions):
        parts.append(part := [])
        for k in positions:
            part.append(k)
            if len(parts) > 1:
                is_helped.set()
            if k == 1:
                assert is_helped.wait(60)

    share_in_pool(work, 11, threads=2)
    assert parts == [[0, 1, 2, 3, 4, 5], [6, 7, 8, 9, 10]]


@pytest.mark.parametrize(("pairs", "threads"), [(32, 1), (6, 4)])
def test_pairs_stay_together_without_an_idle_thread_or_if_they_are_few(pairs, threads):
    parts = []
    share_in_pool(lambda positions: parts.append(list(positions)), pairs, threads)
    assert parts == [list(range(pairs))]


def test_the_error_of_a_pair_reaches_its_block():
    def work(positions):
        if 31 in list(positions):
            raise OSError("pair 31")

    with pytest.raises(OSError, match="pair 31"):
        share_in_pool(work, 32, threads=3)

"""Calls between compiled functions: one signature for all constants, and named tuples by pointer."""

import gc
import pickle
import sys
from contextlib import ExitStack
from typing import NamedTuple

import numba
import numpy as np
import portalocker
import pytest

from ogive.core._jit import sharing
from ogive.core._jit.cache import njit
from ogive.core._jit.median import median
from ogive.core._jit.references import borrow


class Work(NamedTuple):
    values: np.ndarray
    totals: tuple[np.ndarray, float]


def test_constants_share_one_signature():
    add = njit()(lambda a, pair: a + pair[0] * pair[1])
    call = njit()(lambda k: add(1, (2, k)) + add(k, (3, 4)) + add(5, pair=(k, k)))
    assert call(10) == 148
    assert (len(add.callee.signatures), add.signatures) == (1, [])


@pytest.mark.slow
def test_users_can_call_our_functions_from_their_own_and_send_them_to_workers():
    assert numba.njit(lambda values: median(values, 3))(np.array([3.0, 1.0, 2.0])) == 2
    assert pickle.loads(pickle.dumps(median)) is median


@pytest.mark.slow
def test_a_borrowed_tuple_is_read_anew_in_each_turn_and_keeps_no_array():
    @njit()
    def add_up(work, row):
        totals, factor = work.totals
        for value in work.values:
            totals[row] += factor * value

    @njit()
    def accumulate(work):
        for row in range(work.values.size):
            add_up(borrow(Work(work.values[: row + 1], work.totals)), row)

    values, totals = np.arange(1.0, 5.0), np.zeros(4)
    accumulate(Work(values, (totals, 2.0)))
    assert totals.tolist() == [2, 6, 12, 20]
    gc.collect()
    before = sys.getrefcount(values), sys.getrefcount(totals)
    accumulate(Work(values, (totals, 2.0)))
    after = sys.getrefcount(values), sys.getrefcount(totals)
    assert after == before


def test_a_failed_compilation_releases_its_lock():
    @njit(cache=True)
    def read_missing_field(work):
        return borrow(work).missing

    threshold = gc.get_threshold()
    with pytest.raises(numba.TypingError, match="missing"):
        read_missing_field(Work(np.ones(1), (np.ones(1), 1.0)))
    assert gc.get_threshold() == threshold
    with next(read_missing_field.stats.cache_path.glob("*read_missing_field*.lock")).open("ab") as file:
        portalocker.lock(file, portalocker.LOCK_EX | portalocker.LOCK_NB)


def test_a_process_that_keeps_the_lock_is_not_waited_for_forever(tmp_path, monkeypatch):
    monkeypatch.setattr(sharing, "LOCK_TIMEOUT_S", 0.2)
    with ExitStack() as suspended, ExitStack() as waiting:
        sharing.lock_on_machine(tmp_path / "code.nbc", suspended)
        with (tmp_path / "code.lock").open("ab") as file, pytest.raises(portalocker.AlreadyLocked):
            portalocker.lock(file, portalocker.LOCK_EX | portalocker.LOCK_NB)
        sharing.lock_on_machine(tmp_path / "code.nbc", waiting)

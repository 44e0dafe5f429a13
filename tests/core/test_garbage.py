"""A run changes the garbage collector only while it lasts."""

import gc

import pytest

from ogive.core._runtime.garbage import collect_less


def test_full_passes_are_rare_until_the_outermost_context_ends():
    before = gc.get_threshold()
    with pytest.raises(KeyboardInterrupt), collect_less():
        with collect_less():
            pass
        young, middle, old = gc.get_threshold()
        raise KeyboardInterrupt
    assert (young, middle) == before[:2]
    assert old > before[2]
    assert gc.get_threshold() == before

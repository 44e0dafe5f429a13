"""The progress bar of `write`."""

import pytest
from numba.core import event

from ogive.cli._shell import console
from ogive.store._runner import _bar


def test_the_bar_of_a_store_says_when_it_waits_for_the_compiler(capsys: pytest.CaptureFixture[str]) -> None:
    for has_finished_a_block in (False, True):
        with _bar("v.zarr", 2, 0, show=True) as advance:
            with event.trigger_event("numba:compile"):
                pass
            if has_finished_a_block:
                advance()
        assert ("compiling" in capsys.readouterr().out) != has_finished_a_block


@pytest.mark.parametrize("name", ["rhone[v2].zarr", "[/old].zarr", "a:snowflake:.zarr"])
def test_the_bar_and_the_commands_show_a_name_as_it_was_given(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    with _bar(name, 1, 0, show=True) as advance:
        advance()
    assert name in capsys.readouterr().out
    console.print(name, highlight=False)
    assert name in capsys.readouterr().out

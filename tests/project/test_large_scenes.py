"""A short version of `benchmarks/cost/large_scenes.py`: it runs, and its vectors are right. No speed is tested."""

import re
import sys

import pytest

from support import programs

pytestmark = [pytest.mark.long, pytest.mark.real]


@pytest.fixture(scope="module")
def printed() -> list[str]:
    """What a quick run prints of the pair and of the stack."""
    return programs.run(programs.benchmark("cost.large_scenes"), "--quick").split("## ")[1:]


def test_threads_and_workers_give_the_same_vectors(printed: list[str]) -> None:
    assert len(printed) == 2
    for case in printed:
        assert "The setups give identical vectors." in case
        assert re.findall(r"^\| (one thread|two \w+) \|", case, re.MULTILINE) == [
            "one thread",
            "two threads",
            "two workers",
        ]


def test_the_stack_has_the_known_flow(printed: list[str]) -> None:
    ((error, fastest),) = re.findall(r"without each pair's offset (\S+)\. Fastest ice: (\d+)", printed[1])
    assert float(error) < 0.01 * float(fastest)


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="cProfile does not keep threads apart")
def test_the_profile_finds_every_part_and_each_date_is_prepared_once(printed: list[str]) -> None:
    assert "prepare 2 windows for 1 matches" in printed[0]
    assert "prepare 4 windows for 6 matches" in printed[1]
    for case in printed:
        seconds = dict(re.findall(r"^\| ([a-z, -]+) \| (\S+) \| \d+ \|$", case, re.MULTILINE))
        assert {"search", "refinement", "rest of the kernel", "pre-filter", "reading"} < set(seconds)
        assert all(float(figure) > 0 for figure in seconds.values())

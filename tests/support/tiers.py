"""A pytest plugin that chooses tests by their tier (default, `slow`, `long`, `chaos`), and splits them into parts."""

import re
import zlib
from argparse import ArgumentTypeError
from collections import Counter

import pytest

from . import LONG

_COMPILING = ("test_series_twin.py", "test_multipass.py", "test_ncc.py")
"""These files come first, so that one process compiles the fit while another compiles the kernels, and none waits."""
_SLOW_LIMIT_S = 5
_TIMING_NOISE = 1.5
"""A slow test is listed if it exceeds the limit by this factor. It does not fail, because machines differ."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--slow", action="store_true", help="also run the tests marked slow")
    parser.addoption("--part", type=_parse_part, default=(1, 1), metavar="K/N", help="run part K of N, by whole files")


def _parse_part(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise ArgumentTypeError(f"must be K/N with K from 1 to N (found {text}). Fix: write 1/2 for the first half")
    return int(match[1]), int(match[2])


def includes_slow(config: pytest.Config) -> bool:
    """Return True if slow tests are asked for: by `--slow`, by markers with `-m`, or one by one as `file::test`."""
    names_tests = all("::" in argument for argument in config.args)
    return bool(LONG or config.getoption("slow") or config.getoption("markexpr") or names_tests)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out the tiers and parts that are not asked for, and begin with the files that take longest."""
    is_included = {"slow": includes_slow(config), "long": LONG, "chaos": "chaos" in config.getoption("markexpr")}
    in_tier = [item for item in items if all(is_included.get(mark.name, True) for mark in item.iter_markers())]

    minutes = Counter[str]()
    for item in in_tier:
        minutes[_name_file(item)] += sum(mark.kwargs.get("minutes", 0) for mark in item.iter_markers())
    part, n_parts = config.getoption("part")
    parts = assign_parts(minutes, n_parts)
    chosen = [item for item in in_tier if parts[_name_file(item)] == part]

    config.hook.pytest_deselected(items=list(set(items) - set(chosen)))
    items[:] = sorted(chosen, key=lambda item: (-minutes[_name_file(item)], item.path.name not in _COMPILING))


def assign_parts(minutes: Counter[str], n_parts: int) -> dict[str, int]:
    """Give each file its part, counted from 1.

    A file that declares its minutes goes to the part that has the fewest so far. Any other goes by a hash of its name,
    so that it has the same part in both steps of CI.

    Examples
    --------
    >>> assign_parts(Counter(a=20, b=50, c=25), 2)
    {'b': 1, 'c': 2, 'a': 2}
    """
    loads = [0] * n_parts
    parts = {}
    for file, duration in minutes.most_common():
        index = loads.index(min(loads)) if duration else zlib.crc32(file.encode()) % n_parts
        loads[index] += duration
        parts[file] = index + 1
    return parts


def _name_file(item: pytest.Item) -> str:
    return item.nodeid.partition("::")[0]


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Name the tiers that were left out, and the slow tests that have outgrown theirs."""
    if not includes_slow(config):
        terminalreporter.line("Left out: the tests marked slow. Run `make slow`, or `pytest --slow`.")
    if LONG:
        return
    terminalreporter.line("Left out: the tests marked long. Run `make long`, or `OGIVE_LONG=1 pytest`.")
    for report in terminalreporter.stats.get("passed", []):
        has_limit = "slow" in report.keywords and "guard" not in report.keywords
        if has_limit and report.duration > _TIMING_NOISE * _SLOW_LIMIT_S:
            rule = f"took {report.duration:.0f} s, but a slow test has about {_SLOW_LIMIT_S}"
            terminalreporter.line(f"{report.nodeid} {rule}. Make it cheaper, or mark it long.")

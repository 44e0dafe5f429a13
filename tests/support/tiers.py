"""A pytest plugin that chooses tests by their time: the default ones, those marked `slow`, and those marked `long`."""

from collections import Counter
from pathlib import Path

import pytest

from . import LONG

_COMPILING = ("test_series_twin.py", "test_multipass.py", "test_ncc.py")
"""These files come first, so that one process compiles the fit while another compiles the kernels, and none waits."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--slow", action="store_true", help="also run the tests marked slow")
    parser.addoption("--passed", type=Path, metavar="FILE", help="leave out the tests in FILE, and add those that pass")


def includes_slow(config: pytest.Config) -> bool:
    """Return True if slow tests are asked for: by `--slow`, by markers with `-m`, or one by one as `file::test`."""
    names_tests = all("::" in argument for argument in config.args)
    return bool(LONG or config.getoption("slow") or config.getoption("markexpr") or names_tests)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out the tiers that are not asked for, and begin with the files that take longest."""
    is_included = {"slow": includes_slow(config), "long": LONG}
    passed = _read_passed(config)
    chosen, left_out = [], []
    for item in items:
        if item.nodeid not in passed and all(is_included.get(mark.name, True) for mark in item.iter_markers()):
            chosen.append(item)
        else:
            left_out.append(item)
    config.hook.pytest_deselected(items=left_out)

    minutes = Counter[Path]()
    for item in chosen:
        minutes[item.path] += sum(mark.kwargs.get("minutes", 0) for mark in item.iter_markers("long"))
    items[:] = sorted(chosen, key=lambda item: (-minutes[item.path], item.path.name not in _COMPILING))


def _read_passed(config: pytest.Config) -> set[str]:
    path = config.getoption("passed")
    if path is None or not path.exists():
        return set()
    return set(path.read_text(encoding="utf-8").splitlines())


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Name the tiers that were left out, and record the tests that have passed."""
    if not includes_slow(config):
        terminalreporter.line("Left out: the tests marked slow. Run `make slow`, or `pytest --slow`.")
    if not LONG:
        terminalreporter.line("Left out: the tests marked long. Run `make long`, or `OGIVE_LONG=1 pytest`.")
    if path := config.getoption("passed"):
        with path.open("a", encoding="utf-8") as file:
            file.writelines(f"{report.nodeid}\n" for report in terminalreporter.stats.get("passed", []))

"""A pytest plugin that skips a test if its package, program or real data is missing, and lists what was skipped.

A test declares nothing. It imports its packages and uses its fixtures, and the error shows what it lacks.
With `--fail-on-missing`, that error stays a failure.
"""

import doctest
import re
import sys
import textwrap
import traceback
from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Iterator
from importlib.util import find_spec
from pkgutil import resolve_name
from typing import Any

import pytest

from ogive.errors import OgiveError

from .errors import MissingError

_EXTRA = re.compile(r"needs (.+), of the extra ogive\[")
"""The rule of ogive's own error for a missing extra."""
_NO_PACKAGE = "missing package: "


def pytest_addoption(parser: pytest.Parser) -> None:
    about = "fail, and do not skip, if a package, a program or real data is missing"
    parser.addoption("--fail-on-missing", action="store_true", help=about)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _skip_if_missing(item, call, report)
    return report


def pytest_exception_interact(node: pytest.Collector, call: pytest.CallInfo[Any], report: object) -> None:
    """Skip a whole file that imports a missing package."""
    if isinstance(report, pytest.CollectReport):
        _skip_if_missing(node, call, report)
        # pytest keeps the half-imported module, and the next import would get that instead of the error.
        for name, module in list(sys.modules.items()):
            if name.endswith(f".{node.path.stem}") and getattr(module, "__file__", None) == str(node.path):
                del sys.modules[name]


def _skip_if_missing(
    node: pytest.Item | pytest.Collector, call: pytest.CallInfo[Any], report: pytest.TestReport | pytest.CollectReport
) -> None:
    if not report.failed or call.excinfo is None or node.config.getoption("fail_on_missing"):
        return
    error: BaseException | None = call.excinfo.value
    while error is not None:
        if reason := _describe_missing(error):
            report.outcome = "skipped"
            report.longrepr = (str(node.path), 1, reason)
            return
        if isinstance(error, doctest.UnexpectedException):
            error = error.exc_info[1]
        else:
            error = error.__cause__ or error.__context__


def _describe_missing(error: BaseException) -> str | None:
    """Return the reason for a skip, or None if the error is a real failure."""
    if isinstance(error, MissingError):
        return str(error)
    if isinstance(error, OgiveError) and (extra := _EXTRA.match(error.rule)):
        packages = extra[1].split(", ")
    elif isinstance(error, ModuleNotFoundError) and error.name and not _is_from_function_of_ogive(error):
        packages = [error.name.partition(".")[0]]
    else:
        return None
    absent = [name for name in packages if find_spec(name) is None]
    return _NO_PACKAGE + absent[0] if absent else None


def _is_from_function_of_ogive(error: BaseException) -> bool:
    """Return True if the import stands in a function of ogive. That is a fault: users must be told of the extra."""
    frame, _ = list(traceback.walk_tb(error.__traceback__))[-1]
    return frame.f_globals.get("__name__", "").startswith("ogive.") and frame.f_code.co_name != "<module>"


def resolve_installed(names: Iterable[str]) -> Iterator[tuple[str, Any]]:
    """Yield each name, such as "ogive.run:load", with its object. Raise for a missing package only after the last.

    So a loop checks all names that this environment can import, before its test is skipped.
    """
    errors = []
    for name in names:
        try:
            yield name, resolve_name(name if ":" in name else f"{name}:")
        except ModuleNotFoundError as error:
            if not _describe_missing(error):
                raise
            errors.append(error)
    if errors:
        raise errors[0]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Count the skipped tests and files by their reason. All missing packages share one line."""
    skipped: dict[str, dict[str, str]] = defaultdict(dict)
    packages = set()
    for report in terminalreporter.stats.get("skipped", []):
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if reason.startswith(_NO_PACKAGE):
            packages.add(reason.removeprefix(_NO_PACKAGE))
            reason = _NO_PACKAGE
        skipped[reason][report.nodeid] = "file" if report.when == "collect" else "test"
    for reason, kinds in sorted(skipped.items(), key=lambda entry: -len(entry[1])):
        counts = [f"{count} {kind}{'s' * (count > 1)}" for kind, count in sorted(Counter(kinds.values()).items())]
        if reason == _NO_PACKAGE:
            reason = f"not installed: {', '.join(sorted(packages))}. Fix: run `make slow`, which installs all packages"
        terminalreporter.line(textwrap.fill(f"Skipped {' and '.join(counts)}: {reason}", 120, subsequent_indent="  "))

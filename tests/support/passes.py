"""A pytest plugin that records each pass at once, so that a killed or failed run can be continued.

A pass is recorded under a checksum of the test's own file, of every file of the project that is not a test file, of
Python's version and of the `OGIVE_` variables. Files of the project pin the packages and the real data.
"""

import hashlib
import os
import subprocess
import sys
from collections.abc import Generator
from fnmatch import fnmatch
from pathlib import Path
from typing import Any

import pytest

from .changes import list_git_files

_READERS_OF_TESTS = ("tests/project/test_docs.py", "tests/project/test_wheel.py")
"""These files read or run other test files, and so depend on all of them."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--passed", type=Path, metavar="FILE", help="leave out the passes in FILE, and add new ones")


def pytest_configure(config: pytest.Config) -> None:
    if (path := config.getoption("passed")) is None:
        return
    try:
        names = list_git_files(config.rootpath, "ls-files", "--cached", "--others", "--exclude-standard")
    except (OSError, subprocess.CalledProcessError):
        names = []
    # Without git, as in an unpacked archive, a change would go unnoticed. So nothing is recorded, and all tests run.
    if names:
        config.pluginmanager.register(Record(config, path.resolve(), names))


class Record:
    """The file of passes. Under xdist the workers read it, and only the controller writes it."""

    def __init__(self, config: pytest.Config, path: Path, names: list[str]) -> None:
        self._path = path
        self._is_worker = hasattr(config, "workerinput")
        self._passed_calls: set[str] = set()
        self._n_left_out = 0

        files = {name: config.rootpath / name for name in sorted(names)}
        self._checksums = {name: _hash(file.read_bytes()) for name, file in files.items() if file.is_file()}
        shared = {name: value for name, value in self._checksums.items() if not fnmatch(Path(name).name, "test_*.py")}
        variables = {name: value for name, value in sorted(os.environ.items()) if name.startswith("OGIVE_") and value}
        variables.pop("OGIVE_DATA", None)
        self._shared_checksum = _hash(repr((shared, variables, sys.version)).encode())
        self._checksums |= dict.fromkeys(_READERS_OF_TESTS, _hash(repr(self._checksums).encode()))

    def _identify(self, nodeid: str) -> str | None:
        """Return the checksum of a test; None if git ignores its file."""
        own = self._checksums.get(nodeid.partition("::")[0])
        return own and _hash(f"{self._shared_checksum} {own} {nodeid}".encode())

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
        """Leave out the passes last, so that they do not change which files a part has."""
        yield
        passed = set(self._path.read_text(encoding="utf-8").split()) if self._path.exists() else set()
        left_out = {item for item in items if self._identify(item.nodeid) in passed}
        config.hook.pytest_deselected(items=list(left_out))
        items[:] = [item for item in items if item not in left_out]
        self._n_left_out = len(left_out)
        getattr(config, "workeroutput", {})["n_left_out"] = len(left_out)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        self._n_left_out = getattr(node, "workeroutput", {}).get("n_left_out", self._n_left_out)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record a test when its teardown has passed, too. An expected failure counts, and a skip does not."""
        if self._is_worker or not (report.passed or hasattr(report, "wasxfail")):
            return
        if report.when == "call":
            self._passed_calls.add(report.nodeid)
        elif report.nodeid in self._passed_calls and (checksum := self._identify(report.nodeid)):
            self._path.parent.mkdir(parents=True, exist_ok=True)
            with self._path.open("a", encoding="utf-8") as file:
                file.write(f"{checksum}\n")

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self._n_left_out:
            session.exitstatus = pytest.ExitCode.OK

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._n_left_out:
            fix = f"To run them again, delete {self._path}"
            terminalreporter.line(f"Left out: {self._n_left_out} that have passed with the same files. {fix}")


def _hash(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:32]

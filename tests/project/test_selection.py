"""A missing package or program skips a test and hides no failure, and the two steps of CI lose no test."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

TESTS = """
import pytest
from ogive.core._runtime.extras import assert_installed
from support.errors import MissingError

@pytest.fixture
def program(): raise MissingError("bsdtar", rule="must be installed")

def test_default(): pass
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.long
def test_long(): pass
def test_program(program): pass
def test_package(): import absent_one
def test_extra(): assert_installed("a table", "absent_two", extra="search")
def test_lost_module(): import ogive.absent
def test_unchecked_extra(): exec("def load(): import absent_one\\nload()", {"__name__": "ogive.table"})
"""


def run_pytest(folder, *arguments):
    plugins = ["-p", "support.tiers", "-p", "support.missing"]
    command = [sys.executable, "-m", "pytest", *plugins, "-W", "ignore", "--passed=passed.txt", *arguments]
    variables = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "OGIVE_LONG": ""}
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, encoding="utf-8").stdout


def test_the_second_step_runs_all_that_the_first_has_not_passed(tmp_path):
    (tmp_path / "test_a.py").write_text(TESTS, encoding="utf-8")
    (tmp_path / "test_b.py").write_text("import absent_three", encoding="utf-8")

    first = run_pytest(tmp_path)
    assert "2 failed, 1 passed, 4 skipped, 2 deselected" in first
    assert "Skipped 1 file and 2 tests: not installed: absent_one, absent_three, absent_two." in first
    assert "Skipped 1 test: bsdtar: must be installed" in first
    assert "Left out: the tests marked slow" in first

    second = run_pytest(tmp_path, "--slow", "--fail-on-missing", "--continue-on-collection-errors")
    assert "4 failed, 1 passed, 2 deselected, 2 errors" in second
    passed = (tmp_path / "passed.txt").read_text(encoding="utf-8").split()
    assert passed == ["test_a.py::test_default", "test_a.py::test_slow"]

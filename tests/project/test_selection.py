"""A missing package or program skips a test and hides no failure, and no step, part or continued run loses a test."""

import os
import re
import subprocess
import sys

import pytest

from support import ROOT
from support.changes import find_tests, list_changes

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


def start_pytest(folder, *arguments, long=""):
    plugins = ["-p", "support.tiers", "-p", "support.passes", "-p", "support.missing"]
    command = [sys.executable, "-B", "-m", "pytest", *plugins, "-W", "ignore", "--passed=build/passed.txt", *arguments]
    variables = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "OGIVE_LONG": long}
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, encoding="utf-8")


def run_pytest(folder, *arguments, **options):
    return start_pytest(folder, *arguments, **options).stdout


def list_passes(folder, *arguments, **options):
    return sorted(re.findall(r"::test_(\w+) PASSED", run_pytest(folder, "-v", *arguments, **options)))


def write_tests(folder, *names):
    for name in names:
        (folder / f"test_{name}.py").write_text(f"def test_{name}(): pass\n", encoding="utf-8")


def git(folder, *arguments):
    author = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    subprocess.run(["git", *author, *arguments], cwd=folder, check=True, capture_output=True)


@pytest.fixture
def checkout(tmp_path):
    git(tmp_path, "init")
    (tmp_path / ".gitignore").write_text("build\n__pycache__\n", encoding="utf-8")
    return tmp_path


def test_the_second_step_runs_all_that_the_first_has_not_passed(checkout):
    (checkout / "test_a.py").write_text(TESTS, encoding="utf-8")
    (checkout / "test_b.py").write_text("import absent_three", encoding="utf-8")

    first = run_pytest(checkout)
    assert "2 failed, 1 passed, 4 skipped, 2 deselected" in first
    assert "Skipped 1 file and 2 tests: not installed: absent_one, absent_three, absent_two." in first
    assert "Skipped 1 test: bsdtar: must be installed" in first
    assert "Left out: the tests marked slow" in first

    second = run_pytest(checkout, "--slow", "--fail-on-missing", "--continue-on-collection-errors")
    assert "4 failed, 1 passed, 2 deselected, 2 errors" in second


def test_a_killed_run_continues_with_the_test_that_it_was_in(checkout):
    write_tests(checkout, "a", "c")
    killer = "import os\ndef test_b(): os.path.exists('build/spare') or os._exit(9)"
    (checkout / "test_b.py").write_text(killer, encoding="utf-8")
    assert start_pytest(checkout).returncode == 9
    (checkout / "build" / "spare").touch()
    assert list_passes(checkout) == ["b", "c"]


def test_a_changed_test_repeats_its_file_and_any_other_change_repeats_all(checkout):
    write_tests(checkout, "a", "b")
    assert list_passes(checkout) == ["a", "b"]
    (checkout / "test_b.py").write_text("def test_b(): assert 1", encoding="utf-8")
    assert list_passes(checkout) == ["b"]
    (checkout / "source.py").touch()
    assert list_passes(checkout) == ["a", "b"]
    assert list_passes(checkout, long="1") == ["a", "b"]


def test_a_failed_teardown_is_no_pass(checkout):
    text = "def test_a(request): request.addfinalizer(lambda: 1 / 0)"
    (checkout / "test_a.py").write_text(text, encoding="utf-8")
    assert [start_pytest(checkout).returncode for _ in range(2)] == [1, 1]


def test_a_finished_run_of_workers_stays_green_but_an_empty_choice_does_not(checkout):
    write_tests(checkout, "a")
    workers = ["-p", "xdist.plugin", "-n", "1"]
    assert "1 passed" in run_pytest(checkout, *workers)
    again = start_pytest(checkout, *workers)
    assert again.returncode == 0
    assert "1 passed" not in again.stdout
    assert start_pytest(checkout, "-k", "misspelt").returncode == pytest.ExitCode.NO_TESTS_COLLECTED


def test_without_git_every_run_is_whole(tmp_path):
    write_tests(tmp_path, "a")
    assert [list_passes(tmp_path) for _ in range(2)] == [["a"], ["a"]]


def test_each_file_is_in_one_part(tmp_path):
    write_tests(tmp_path, *"abcdef")
    parts = [list_passes(tmp_path, f"--part={k}/2") for k in (1, 2)]
    assert all(parts)
    assert sorted(parts[0] + parts[1]) == list("abcdef")
    assert start_pytest(tmp_path, "--part=3/2").returncode == pytest.ExitCode.USAGE_ERROR


def test_endurance_tests_run_only_when_named(tmp_path):
    write_tests(tmp_path, "a")
    (tmp_path / "test_b.py").write_text("import pytest\n@pytest.mark.chaos\ndef test_b(): pass", encoding="utf-8")
    assert list_passes(tmp_path, long="1") == ["a"]
    assert list_passes(tmp_path, "-m", "chaos", long="1") == ["b"]


def test_changes_are_found_committed_or_not(checkout):
    write_tests(checkout, "kept", "moved", "edited")
    git(checkout, "add", ".")
    git(checkout, "commit", "-m", "first")
    git(checkout, "mv", "test_moved.py", "other name.py")
    git(checkout, "commit", "-m", "second")
    (checkout / "test_edited.py").write_text("", encoding="utf-8")
    (checkout / "new.py").touch()
    assert sorted(list_changes(checkout, "HEAD~")) == ["new.py", "other name.py", "test_edited.py", "test_moved.py"]


def test_a_change_names_the_tests_of_its_folder():
    assert find_tests(["src/ogive/track/blocks.py", "tests/track/test_blocks.py"]) == ["tests/pins", "tests/track"]
    assert find_tests(["tests/track/test_blocks.py", "tests/track/test_deleted.py"]) == ["tests/track/test_blocks.py"]
    assert find_tests(["tests/support/changes.py"]) == ["tests/project/test_selection.py"]
    assert find_tests(["docs/stores.md"]) == ["tests/project"]


def test_every_folder_of_the_source_has_tests_and_every_folder_of_tests_is_reached():
    sources = [path.relative_to(ROOT).as_posix() for path in ROOT.glob("src/ogive/*/__init__.py")]
    assert [name for name in sources if not find_tests([name])] == []
    folders = {path.parent.relative_to(ROOT).as_posix() for path in ROOT.glob("tests/*/test_*.py")}
    assert folders <= set(find_tests([*sources, "README.md"]))

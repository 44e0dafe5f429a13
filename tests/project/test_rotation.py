"""The two halves of `make test` hold every test once, and a commit always chooses the same long tests."""

import os
import subprocess
import sys
from collections import Counter

import pytest

from support import ROOT, rotation


def test_the_tenths_are_of_similar_size():
    counts = Counter(map(rotation.find_tenth, (ROOT / "tests").rglob("test_*.py")))
    assert sorted(counts) == list(range(10))
    assert max(counts.values()) < 3 * min(counts.values())


def test_the_files_of_a_commit_choose_the_tenth_and_not_its_message(tmp_path):
    def commit(text, message):
        (tmp_path / "file").write_bytes(text.encode())
        git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
        for arguments in (["init"], ["add", "file"], ["commit", "--allow-empty", "-m", message]):
            subprocess.run([*git, *arguments], cwd=tmp_path, check=True, capture_output=True)
        return rotation.choose_tenth(tmp_path)

    assert len({commit("one", f"message {number}") for number in range(4)}) == 1
    assert len({commit(str(number), "message") for number in range(8)}) > 2


@pytest.mark.slow
def test_a_file_runs_in_one_half_and_with_its_long_tests_if_it_is_chosen():
    def collect(**variables):
        environment = os.environ | {"OGIVE_LONG": "", "OGIVE_TENTH": ""} | variables
        command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "tests/validate"]
        done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, encoding="utf-8", check=True)
        return {line for line in done.stdout.splitlines() if "::" in line}

    tenth = str(rotation.find_tenth(ROOT / "tests/validate/test_error_checks.py"))
    usual, others, chosen = collect(), collect(OGIVE_TENTH=tenth), collect(OGIVE_TENTH=tenth, OGIVE_LONG="1")
    assert not others & chosen
    assert usual < others | chosen

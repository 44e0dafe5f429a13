"""`make help` is complete, and lists the targets that scripts call."""

import re
import shutil
import subprocess
from pathlib import Path

from support import ROOT


def run_make(*arguments: str, folder: Path = ROOT) -> str:
    """Return what make prints in a checkout that has no environment yet."""
    # Without the variables that an outer make passes on.
    command = ["env", "-u", "MAKEFLAGS", "-u", "MAKELEVEL", "make", "VENV=.absent", *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, encoding="utf-8", check=True).stdout


def test_help_describes_every_target_below_a_subject() -> None:
    makefile = (ROOT / "Makefile").read_text(encoding="utf-8")
    phony = " ".join(re.findall(r"^\.PHONY: (.*)", makefile, re.MULTILINE)).split()
    assert set(re.findall(r"^(\w[\w-]*):", makefile, re.MULTILINE)) == set(phony)
    listed = []
    for section in run_make("help").split("\n\n"):
        subject, *rows = section.splitlines()
        assert f"##@ {subject}\n" in makefile
        assert rows
        for row in rows:
            target, description = row.split(maxsplit=1)
            assert re.search(rf"^{target}:.*  ## {re.escape(description)}$", makefile, re.MULTILINE)
            listed.append(target)
    assert sorted(listed) == sorted(phony)


def test_make_alone_prints_the_help_and_needs_only_the_makefile(tmp_path: Path) -> None:
    shutil.copy(ROOT / "Makefile", tmp_path)
    assert run_make(folder=tmp_path) == run_make("help")
    assert [path.name for path in tmp_path.iterdir()] == ["Makefile"]


def test_the_workflow_and_the_hooks_call_targets_that_exist() -> None:
    files = (".ci/run", ".github/workflows/ci.yaml", ".pre-commit-config.yaml")
    text = "\n".join((ROOT / file).read_text(encoding="utf-8") for file in files)
    called = set(re.findall(r"(?:^|run: |entry: )make ([a-z][\w-]+)", text, re.MULTILINE))
    assert {"test", "slow", "long", "wheel", "fix"} <= called
    assert called <= set(re.findall(r"^  (\S+)", run_make("help"), re.MULTILINE))

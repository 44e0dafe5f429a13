"""Programs that lie with the tests say so where there are none."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from support import ROOT


@pytest.mark.slow
@pytest.mark.parametrize("name", ["chaos", "hub"])
def test_an_installed_package_says_where_they_are(name: str, tmp_path: Path) -> None:
    shutil.copytree(ROOT / "src" / "ogive", tmp_path / "site" / "ogive")
    shutil.copytree(ROOT / "catalogs", tmp_path / "site" / "ogive" / "catalogs")
    done = subprocess.run(
        [sys.executable, "-m", f"ogive.testing.{name}"],
        capture_output=True,
        text=True,
        check=False,
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(tmp_path / "site")},
    )
    assert done.returncode == 1
    (said,) = done.stderr.splitlines()
    assert all(part in said for part in (f"ogive.testing.{name}: ", "source tree", "Fix: clone", f"`make {name}`"))

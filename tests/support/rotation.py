"""The tenth of the test files that a run of `make test` tries with their long tests.

`python -m support.rotation` prints its number, from 0 to 9. The number follows from the files of the commit, so a
rebase or a new message keeps it. `make test TENTH=3` repeats a run.
"""

import os
import subprocess
import sys
import zlib
from pathlib import Path

from . import ROOT

N_PARTS = 10
TENTH = int(os.environ["OGIVE_TENTH"]) if os.environ.get("OGIVE_TENTH") else None
"""The tenth of this run; None if the run is not split."""


def find_tenth(file: Path) -> int:
    """Return the tenth that a file belongs to. Other files do not change it."""
    return zlib.crc32(file.relative_to(ROOT).as_posix().encode()) % N_PARTS


def choose_tenth(folder: Path = ROOT) -> int:
    """Return the tenth of the commit that is checked out; 0 outside git."""
    command = ["git", "rev-parse", "--verify", "--quiet", "HEAD^{tree}"]
    tree = subprocess.run(command, cwd=folder, capture_output=True, encoding="ascii", errors="replace", check=False)
    return int(tree.stdout or "0", 16) % N_PARTS


if __name__ == "__main__":
    sys.stdout.write(f"{choose_tenth()}\n")

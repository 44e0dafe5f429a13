"""Run the code of trends.md on ITS_LIVE's cube from Tibet, and draw its picture.

python docs/trends.py CUBE
"""

import contextlib
import re
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

PAGE = Path(__file__).resolve().with_name("trends.md")


def run_page(cube: Path, folder: Path, n_blocks: int = 2) -> dict[str, Any]:
    """Run the first blocks of code in a folder, and return their variables."""
    names: dict[str, Any] = {}
    blocks = re.findall(r"^```py\n(.*?)^```$", PAGE.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)
    with contextlib.chdir(folder):
        for block in blocks[:n_blocks]:
            exec(block.replace('"itslive.zarr"', repr(str(cube))), names)
    return names


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        run_page(Path(sys.argv[1]).resolve(), Path(scratch))
        shutil.copy(Path(scratch) / "trends.png", PAGE.parent / "images")

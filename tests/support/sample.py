"""The sample, rendered and measured once for all tests."""

import re
import shutil
from contextlib import chdir
from typing import Any, cast

from ogive.run import RunResult
from ogive.run.sample import Sample, sample

from . import ROOT, once


def shared_sample() -> Sample:
    """Tests that write into its folder take a copy."""
    with once.place("sample") as folder:
        return sample(folder, progress=False)


@once.shared
def run_readme() -> RunResult:
    """Run the README's blocks of Python as they are written. Tests that write into the run's folder take a copy."""
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    names: dict[str, Any] = {}
    with once.place("readme") as folder:
        shutil.copytree(shared_sample().folder, folder / "ogive-sample", dirs_exist_ok=True)
        with chdir(folder):
            for block in re.findall(r"^```python\n(.*?)^```$", readme, re.MULTILINE | re.DOTALL):
                exec(block, names)
    return cast(RunResult, names["result"])

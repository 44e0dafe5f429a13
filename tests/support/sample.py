"""The sample, rendered and measured once for all tests."""

import re
import shutil
from contextlib import chdir, redirect_stdout
from typing import Any, cast

from ogive.run import RunResult
from ogive.run.sample import Sample, sample

from . import ROOT, once


def shared_sample() -> Sample:
    """Tests that write into its folder take a copy."""
    with once.place("sample") as folder:
        return sample(folder, progress=False)


def list_readme_examples() -> list[str]:
    """Return the README's offline examples: the one call, and the pipeline."""
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    return re.findall(r"^```python\n(.*?)^```$", readme, re.MULTILINE | re.DOTALL)


@once.shared
def run_readme() -> RunResult:
    """Run the README's one call as it is written. Tests that write into the run's folder take a copy."""
    names: dict[str, Any] = {}
    with once.place("readme") as folder:
        shutil.copytree(shared_sample().folder, folder / "ogive-sample", dirs_exist_ok=True)
        with chdir(folder), redirect_stdout(None):
            exec(list_readme_examples()[0], names)
    return cast(RunResult, names["result"])

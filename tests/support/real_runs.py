"""Runs on real images that several files read. Each is made once, and no test may write into its folder."""

from pathlib import Path

import ogive as og
from ogive.run import RunResult

from . import once
from .runs import blank_pictures


@once.shared
def measure_outlined(folder: Path) -> RunResult:
    """Run the defaults on a set of real data that has `images` and `outline.geojson`."""
    ice = folder / "outline.geojson"
    with once.place(folder.name) as output, blank_pictures():
        return og.measure(ice, source=folder / "images", ice=ice, output=output, progress=False)

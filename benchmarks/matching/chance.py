"""Vectors that `Multipass` finds by chance, between images that have nothing in common; prints a Markdown table.

    python -m benchmarks.matching.chance

Needs OGIVE_DATA. A real image is matched with another date that is turned by 180 degrees, which keeps the direction of
its stripes. Each column has another least number of cells in a patch of half chips.
"""

import tempfile
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import numpy as np
import pandas as pd
import rasterio
from scipy import ndimage

from benchmarks.matching.real_pairs_scenes import BERLIN, CLEAR, ICE_STREAM, OVERCAST, YAHTSE, write_sites
from ogive.kernels import Multipass
from ogive.kernels._multipass import rigid
from support import DATA
from support.markdown import to_markdown

PATCH_CELLS = (6, 8, 10, 12, 14)
REAL = {
    "snow, ice and fjord": YAHTSE,
    "cloud": OVERCAST,
    "ice and lakes": CLEAR[0],
    "polar snow": ICE_STREAM[0],
    "fields": BERLIN,
}
NOISE_WIDTHS_PX = (0.6, 1.2, 2.0, 3.0)
NOISE_SHAPE = (1200, 1200)


def list_unrelated(sites: Path) -> Iterator[tuple[str, np.ndarray, np.ndarray]]:
    """Yield the name and the two images of each kind."""
    for name, pair in REAL.items():
        first, second = (_read(path) for path in pair.files(sites))
        yield name, first, second[::-1, ::-1]
    noises = [np.random.default_rng(seed).normal(size=NOISE_SHAPE) for seed in (1, 2)]
    for width in NOISE_WIDTHS_PX:
        first, second = (ndimage.gaussian_filter(noise, width) for noise in noises)
        yield f"noise, smoothed over {width} px", first, second


def count_chance(first: np.ndarray, second: np.ndarray) -> dict[str, int]:
    """Return the number of cells that are searched, and the vectors for each size of a patch."""
    kernel = Multipass()
    windows = [np.pad(image.astype(np.float32), kernel.halo(), constant_values=np.nan) for image in (first, second)]
    scenes = [kernel.prepare(window, np.isfinite(window)) for window in windows]
    counts = {}
    for n_cells in PATCH_CELLS:
        with mock.patch.object(rigid, "MIN_HALF_PATCH_CELLS", n_cells):
            answers = kernel.match(*scenes)
        counts[str(n_cells)] = int(np.isfinite(answers["dx"]).sum())
    return {"cells": int(np.isfinite(answers["corr"]).sum())} | counts


def _read(path: Path) -> np.ndarray:
    with rasterio.open(path) as file:
        return file.read(1, masked=True).astype(np.float32).filled(np.nan)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        write_sites(DATA, Path(folder))
        rows = [{"images": name} | count_chance(*images) for name, *images in list_unrelated(Path(folder))]
    print(to_markdown({"Vectors between unrelated images": pd.DataFrame(rows)}))

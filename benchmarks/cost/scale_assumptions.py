"""The whole tile of Sentinel-2 that the benchmarks of fetching and of the scheduler simulate."""

from dataclasses import dataclass

import numpy as np
import pandas as pd
from numpy.typing import NDArray

import ogive as og
from ogive.track.blocks import BATCH, Blocks

SPANS = {"5-100 d": (5.0, 100.0), "5-400 d": (5.0, 400.0)}
KERNEL = og.NCC(chip=(16, 32, 64), search=8, step=8)
"""That of the whole chain which `make bench` times."""


@dataclass(frozen=True)
class Assumptions:
    """The scenes of a tile, and their files."""

    size: int = 10980
    """Pixels along a Sentinel-2 tile of 109.8 km."""
    years: int = 5
    revisit: int = 5
    """Days between passes of one relative orbit, two satellites."""
    kept: float = 0.6
    """Share of the scenes that pass the limit on cloud."""
    kernel: og.NCC = KERNEL
    tile: int = 128
    """Cells along a block's side, as `track` chooses for this step."""
    batch: int = BATCH
    """Pairs in a block."""
    internal: int = 1024
    """Pixels along an internal tile of the scenes' files."""
    image_bytes: float = 1.66
    """Of a compressed pixel: 200 MB for a band of 10 m."""
    mask_bytes: float = 0.15
    """The same of the scene classification, on 20 m."""


def planned(given: Assumptions, days: tuple[float, float]) -> tuple[NDArray[np.int64], Blocks]:
    """The scenes of all pairs of a span of days, and their blocks."""
    passes = given.years * 365 // given.revisit
    kept = np.sort(np.random.default_rng(1).choice(passes, round(given.kept * passes), replace=False))
    table = pd.DataFrame(
        {"id": [f"scene {k}" for k in kept], "datetime": pd.Timestamp(2018, 1, 1) + pd.to_timedelta(5 * kept, "D")}
    )
    pairs = og.make_pairs(table, days=days, same_orbit=False)[["i1", "i2"]].to_numpy()
    cells = given.size // given.kernel.step
    return pairs, Blocks((cells, cells), len(pairs), given.tile, given.batch, given.kernel.step, given.kernel.halo())

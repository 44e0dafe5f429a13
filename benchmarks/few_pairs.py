"""How right a series of few pairs is, and whether its interval holds: 1 to 40 pairs at every cell, exact truth.

    python benchmarks/few_pairs.py [--method adaptive] [--cells 500] [--pairs 1 2 3 5 7 10 15 20 40]

One summer of scenes every five to ten days, pairs of 10 to 60 days, windows of 30 days (method "annual": two years,
pairs of 10 to 400 days, windows of a year). Ice of 40 to 400 m/yr with a season; clouds leave each cell other pairs.
The noise of a pair is 1 m, half of its variance that of its two images, which their other pairs share. Stated errors
are known to 15 %. An outlier is either wild, up to 1200 m/yr, or finds no motion.
"""

import argparse
import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ogive.core.grid import YEAR_DAYS
from ogive.invert import METHODS, Observations, Screening
from ogive.run.report import to_markdown
from ogive.testing.velocity_cubes import JULIAN_YEAR, VelocityTruth, decimal_year

Float = NDArray[np.float64]
PAIRS = (1, 2, 3, 5, 7, 10, 15, 20, 40)
NOISE: dict[str, dict[str, float]] = {
    "as stated": {},
    "twice as large": {"noise": 2.0},
    "one outlier in ten": {"outliers": 0.1},
}
INTERVAL = 1.96


@dataclass(frozen=True)
class Case:
    """Pairs of one kind at many cells."""

    pairs: int
    cells: int
    noise: float = 1.0
    """True errors, in stated ones."""
    outliers: float = 0.0
    days: int = 150
    longest: int = 60
    window: int = 30


def made(case: Case) -> tuple[Observations, Float, Float]:
    """The pairs, the windows [day], and the true mean velocities (2, W, P)."""
    rng = np.random.default_rng(case.pairs)
    start = np.datetime64("2018-01-01" if case.window > 300 else "2018-05-01", "s")
    inner = rng.choice(np.arange(5, case.days, 5), case.days // 10, replace=False)
    day = np.array([0, *sorted(inner), case.days])
    one, two = np.triu_indices(len(day), 1)
    asked = (day[two] - day[one] >= 10) & (day[two] - day[one] <= case.longest)
    one, two = one[asked], two[asked]
    cells, first = (1, case.cells), float(decimal_year(start))
    speed, direction = rng.uniform(40, 400, cells), rng.uniform(0, 2 * np.pi, cells)
    last = first + case.days / JULIAN_YEAR
    truth = VelocityTruth(first, last, speed, direction, np.full(cells, 0.3), season=1.0, surge=0.0)

    def mean(begin: NDArray[np.int64], end: NDArray[np.int64]) -> Float:
        return np.stack(truth.velocity(start + begin.astype("m8[D]"), start + end.astype("m8[D]")))[:, :, 0]

    shape = (2, len(one), case.cells)
    rate = (YEAR_DAYS / (day[two] - day[one]))[:, None]
    position = np.sqrt(0.25) * rng.standard_normal((2, len(day), case.cells))
    noise = position[:, two] - position[:, one] + np.sqrt(0.5) * rng.standard_normal(shape)
    lost = np.where(rng.random(shape[1:]) < 0.5, rng.uniform(-1200, 1200, shape), noise * rate)
    v = mean(day[one], day[two]) + case.noise * noise * rate
    v = np.where(rng.random(shape[1:]) < case.outliers, lost, v)
    v[:, rng.random(shape[1:]).argsort(0).argsort(0) >= case.pairs] = np.nan
    error = np.exp(0.15 * rng.standard_normal((len(one), 1))) * rate
    edge = np.arange(0, case.days - case.window + 1, case.window)
    origin = start.astype("M8[D]").astype(float)
    pairs = Observations(origin + day[one], origin + day[two], v[0], v[1], error, error)
    return pairs, origin + np.stack([edge, edge + case.window], 1), mean(edge, edge + case.window)


def scored(case: Case, method: str) -> dict[str, float]:
    """Bias along the flow, RMSE and coverage of a component, and how much has a value."""
    chosen = METHODS[method]
    pairs, edges, truth = made(case)
    # One pair alone is a series only for whoever asks for it.
    options = chosen.options() if case.pairs > 1 else replace(chosen.options(), min_pairs=1)
    series = chosen.estimate(pairs, edges, options, Screening())
    off = np.stack([series["vx"], series["vy"]]) - truth
    good = np.isfinite(off[0])
    along = (off * truth).sum(0)[good] / np.hypot(*truth)[good]
    inside = np.abs(off) < INTERVAL * np.stack([series["vx_error"], series["vy_error"]])
    return {
        "pairs": case.pairs,
        "bias": float(along.mean()),
        "RMSE": float(np.sqrt((off[:, good] ** 2).mean())),
        "sigma": float(np.median(series["vx_error"][good])),
        "in 95 %": float(100 * inside[:, good].mean()),
        "cells with a value": float(100 * good.any(0).mean()),
        "windows with a value": float(100 * good.mean()),
    }


def main(arguments: Sequence[str] | None = None) -> int:
    """Print one table for each kind of noise."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--method", default="adaptive", choices=sorted(METHODS))
    parser.add_argument("--cells", type=int, default=500)
    parser.add_argument("--pairs", type=int, nargs="+", default=PAIRS)
    chosen = parser.parse_args(arguments)
    span = {"days": 730, "longest": 400, "window": 365} if chosen.method == "annual" else {}
    units = dict.fromkeys(("bias", "RMSE", "sigma"), "m/yr") | {"in 95 %": "%"}
    for name, kind in NOISE.items():
        rows = [scored(Case(n, chosen.cells, **kind, **span), chosen.method) for n in chosen.pairs]
        frame = pd.DataFrame(rows)
        frame.attrs["units"] = units | {column: "%" for column in frame if "value" in column}
        print(f"Noise {name}\n\n{to_markdown(frame)}\n", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())

"""False steps in the demo's median maps: `python benchmarks/median_steps.py ogive-demo/result`, after `ogive demo`.

A step is the difference between neighbouring cells of measured speed over true speed. It holds matching noise, too;
the true velocities with the gaps of the series show the effect of the gaps alone.
Cells count where the ice has at least a quarter of its top speed.
"""

import sys
from pathlib import Path

import numpy as np
import pandas as pd

import ogive as og
from ogive.core._velocity.median_map import map_at, median_valid
from ogive.run.demo import SPEC
from ogive.run.report import to_markdown
from ogive.testing.scenes import make_surface

QUANTILES = {"median step (%)": 0.5, "95th percentile (%)": 0.95, "99th percentile (%)": 0.99, "largest (%)": 1.0}


def steps(folder: Path) -> pd.DataFrame:
    """Of the series and of the pairs, with the plain median and with the one that figures show."""
    glacier, rows = make_surface(SPEC).glacier, []
    series, pairs = (og.open_velocity(folder / name) for name in ("series.zarr", "velocity.zarr"))
    y, x = series["y"].values[:, None], series["x"].values[None, :]
    true = np.hypot(*glacier.steady(y, x))
    vy, vx = np.moveaxis([glacier.window_velocity(*ends, y, x) for ends in series["time_bnds"].values], 1, 0)
    series, pairs = (cube[["vx", "vy"]].compute() for cube in (series, pairs))
    gappy = series.copy(data={"vx": vx, "vy": vy}).where(series["vx"].notnull())
    for source, cube in {"truth with gaps": gappy, "series": series, "pairs": pairs}.items():
        plain = np.hypot(*(median_valid(np.moveaxis(cube[name].values, 0, -1)) for name in ("vx", "vy")))
        for median, speed in (("plain", plain), ("adjusted", map_at(cube, ["v"], adjust_pairs=True)["v"].values)):
            ratio = speed / np.where(true > true.max() / 4, true, np.nan)
            sizes = np.concatenate([abs(np.diff(ratio, axis=axis)).ravel() for axis in (0, 1)]) / np.nanmedian(ratio)
            quantiles = {name: 100 * np.nanquantile(sizes, q) for name, q in QUANTILES.items()}
            rows.append({"map of": source, "median": median, **quantiles})
    return pd.DataFrame(rows)


if __name__ == "__main__":
    print(to_markdown(steps(Path(sys.argv[1]))))

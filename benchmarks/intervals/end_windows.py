"""Do the 95 % intervals hold in the first and last windows of a series, which the images cover in part?

Synthetic glaciers with a seasonal cycle and a spring pulse are seen through spans that start and end at any time of the
year. Run: python -m benchmarks.intervals.end_windows
"""

import numpy as np
import pandas as pd

from ogive.errors import ParameterError
from ogive.invert import invert
from ogive.invert._end_windows import quiet_windows
from ogive.testing.velocity_cubes import velocity_cube

CASES = (("annual", "YS"), ("adaptive", "YS"), ("adaptive", "MS"))


def score(cubes: tuple[str, ...] = ("500", "2000", "slow", "fast"), spans: int = 24, side: int = 6) -> pd.DataFrame:
    """Return the share of true values in the 95 % interval, and its width, in partly covered and in whole windows."""
    rng, rows = np.random.default_rng(0), []
    for name in cubes:
        velocity, truth = velocity_cube(name)
        velocity = velocity.isel(y=slice(side), x=slice(side))
        t1, t2 = (velocity[f"acquisition_date_img{k}"].values for k in (1, 2))
        for k in range(spans):
            start = np.datetime64("2017-03-01") + round(365 * k / spans)
            seen = (t1 >= start) & (t2 <= start + rng.integers(250, 650))
            for method, every in CASES:
                try:
                    with quiet_windows():
                        series = invert(velocity.isel(mid_date=seen), method=method, every=every)
                except ParameterError:  # less than half of any year
                    continue
                bounds = series["time_bnds"].values
                is_partial = (bounds[:, 0] <= t1[seen].min()) | (bounds[:, 1] >= t2[seen].max())
                for component, true in zip(("vx", "vy"), truth.velocity(*bounds.T), strict=True):
                    error = series[f"{component}_error"].values
                    cells = {
                        "windows": np.broadcast_to(np.where(is_partial, "ends", "whole")[:, None, None], error.shape),
                        "z": np.abs(series[component].values - true[:, :side, :side]) / error,
                        "width": 2 * 1.96 * error / np.abs(series["v"].values),
                    }
                    table = pd.DataFrame({column: values.ravel() for column, values in cells.items()})
                    rows.append(table.dropna().assign(method=method, every=every))
    values = pd.concat(rows).assign(inside=lambda table: table["z"] <= 1.96)
    return values.groupby(["method", "every", "windows"]).agg(
        values=("z", "size"), inside=("inside", "mean"), width_over_speed=("width", "median")
    )


if __name__ == "__main__":
    print(score().round(3))

"""Open water and jumps of the velocity in synthetic series: `python -m benchmarks.intervals.series_errors`.

100 cells, an image every 10 days for three years, pairs of 10 to 60 days, 5 % outliers. On water every match lies
anywhere within 80 m. Figures are per component, in m/yr; the width is that of the whole 95 % interval.
"""

from dataclasses import dataclass, replace

import numpy as np
import xarray as xr

from ogive.testing.velocity_cubes import Float
from support.series import invert_by_cell
from support.synthetic.fronts import Front

RETREAT = Front(water=(500, np.inf))
WATER = {
    "Front retreats": RETREAT,
    "The same, 15 m of noise": replace(RETREAT, noise=15.0),
    "The same, a chain of single pairs": replace(RETREAT, steps=(1,)),
    "Always water": Front(water=(-np.inf, np.inf)),
    "Ice, three times the stated noise": Front(noise=15.0, stated=5.0),
    "Ice, 40 % outliers": Front(outliers=0.4),
}


@dataclass(frozen=True)
class Seasonal(Front):
    """The same ice with a seasonal cycle of 50 m/yr, which rises fastest in early December."""

    def _distance(self, day: Float) -> Float:
        return super()._distance(day) + 50 / (2 * np.pi) * np.sin(2 * np.pi * (day - 60) / 365.25)


JUMPS = {
    "None": Front(speed=100.0, noise=1.0),
    "160 m/yr": Front(speed=100.0, jump=160.0, noise=1.0),
    "720 m/yr": Front(speed=100.0, jump=720.0, noise=1.0),
    "160 m/yr, in a season of 50 m/yr": Seasonal(speed=200.0, jump=160.0, noise=1.0),
}


def score(front: Front, series: xr.Dataset) -> str:
    """RMSE, coverage and width in the windows of a series that have a value."""
    truth = front.velocity(series["time_bnds"].values)[..., None, None]
    error = np.stack([series["vx"], series["vy"]]) - truth
    valid, sigma = np.isfinite(error), np.stack([series["vx_error"], series["vy_error"]])
    if not valid.any():
        return "no value"
    rmse, inside = np.sqrt(np.mean(error[valid] ** 2)), (np.abs(error) < 1.96 * sigma)[valid].mean()
    return f"RMSE {rmse:5.1f}, inside {inside:4.0%}, width {3.92 * sigma[valid].mean():5.1f}"


def percent(valid: xr.DataArray) -> str:
    """The fraction of true values, if there are any values."""
    return f"{float(valid.mean()):6.1%}" if valid.size else "     -"


def main() -> None:
    """Print both tables."""
    print("30-day windows with a value on water and on ice, and the scores on ice")
    for name, front in WATER.items():
        pairs = front.pairs()
        for label, screening in (("default", "default"), ("screening=None", None)):
            series = invert_by_cell(pairs, screening=screening)
            water, valid = front.water_fraction(series["time_bnds"].values), series["vx"].notnull()
            on_ice = score(front, series.isel(time=water == 0))
            print(f"  {name:34} {label:15} {percent(valid[water == 1])} {percent(valid[water == 0])}  {on_ice}")
    print("The two windows that meet in a jump at New Year, 1 m of noise")
    for name, front in JUMPS.items():
        for method, every in (("annual", "YS"), ("adaptive", "YS"), ("adaptive", "MS")):
            series = invert_by_cell(front.pairs(), method=method, every=every)
            touching = (series["time_bnds"] == np.datetime64("2019-01-01")).any("bnds").values
            print(f"  {name:34} {method:9} {every}  {score(front, series.isel(time=touching))}")


if __name__ == "__main__":
    main()

"""Do the errors hold where ice flows in a curve? Vectors and series of two small synthetic glaciers against the truth.

    python -m benchmarks.intervals.curved_flow

The chain is that of a short program: track, stable_ground, local_median, invert. Shear margins, the ice within 120 m of
the rock, stand apart. "Inside" is the share within 1.96 sigma, "width" the mean full interval.
"""

import tempfile
from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from ogive.run.sample import SPEC
from ogive.testing.glacier import Glacier
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import World, make_world

SPRING = WorldSpec(
    size_km=(2.4, 3.0),
    n_sentinel2=7,
    n_landsat=0,
    start="2022-03-12",
    end="2022-05-25",
    cloud=0.03,
    speed=160.0,
    wedge=False,
    snow=False,
)
"""The glacier of the notebook on spring speeds."""
KERNELS = {"Multipass": og.Multipass(max_shift=32), "NCC 24": og.NCC(chip=24, search=8, step=12)}
MARGIN = 120.0
"""Width of a shear margin [m]."""


def measure(world: World, kernel: og.kernels.Kernel, ice: Path | None = None) -> xr.Dataset:
    """Corrected and filtered pairs of 10 to 60 days."""
    cube = og.open_cube(og.search(world.outlines, source=world.catalog), aoi=world.outlines, buffer=1000)
    matches = og.track(cube, og.make_pairs(cube, days=(10, 60)), kernel, ice=ice).compute()
    stable = og.masks.stable(matches, ice=world.outlines, rock=world.rock, buffer=100)
    return og.filters.local_median(og.correct.stable_ground(matches, stable))


def score_pairs(glacier: Glacier, velocity: xr.Dataset) -> pd.DataFrame:
    """Single vectors [px]."""
    y, x = velocity["y"].values[:, None], velocity["x"].values
    dates = zip(*(velocity[f"acquisition_date_img{k}"].values for k in (1, 2)), strict=True)
    truth = np.stack([glacier.mean_velocity(start, end, y, x) for start, end in dates], 1)
    sigma = [velocity[f"{name}_error_px"].fillna(velocity[f"{name}_error"]) for name in ("vy", "vx")]
    pixels = velocity["date_dt"].values[:, None, None] / 365 / 10
    error = np.stack([velocity["vy"], velocity["vx"]]) - truth
    return _score(error * pixels, np.stack(sigma) * pixels, glacier.margin(y, x), truth)


def score_series(glacier: Glacier, series: xr.Dataset) -> pd.DataFrame:
    """Means of windows [m/yr]."""
    y, x = series["y"].values[:, None], series["x"].values
    truth = np.stack([glacier.window_velocity(start, end, y, x) for start, end in series["time_bnds"].values], 1)
    error, sigma = (np.stack([series[f"vy{kind}"], series[f"vx{kind}"]]) for kind in ("", "_error"))
    return _score(error - truth, sigma, glacier.margin(y, x), truth)


def _score(error: np.ndarray, sigma: np.ndarray, margin: np.ndarray, truth: np.ndarray) -> pd.DataFrame:
    speed = np.hypot(*truth).mean(0)
    along = np.array([False, True])[:, None, None, None]
    places = {
        "ice": margin > 0,
        "fast ice, vx": along & (speed > speed.max() / 2),
        "shear margins": (margin > 0) & (margin < MARGIN),
    }
    rows = {}
    for name, place in places.items():
        errors, sigmas = (values[np.broadcast_to(place, error.shape)] for values in (error, sigma))
        valid = np.isfinite(errors)
        rows[name] = {
            "inside": 100 * np.mean(abs(errors[valid]) < 1.96 * sigmas[valid]),
            "width": 3.92 * sigmas[valid].mean(),
            "rmse": np.sqrt(np.mean(errors[valid] ** 2)),
            "valid": 100 * valid.mean(),
        }
    return pd.DataFrame(rows).T


def main() -> None:
    """Print both tables."""
    pairs, series = {}, {}
    with tempfile.TemporaryDirectory() as folder:
        for name, spec, every in (("sample", SPEC, "30D"), ("spring", SPRING, ["2022-04-01", "2022-05-01"])):
            world = make_world(Path(folder, name), spec)
            for label, kernel in (KERNELS | {"strips": KERNELS["Multipass"]}).items():
                velocity = measure(world, kernel, world.outlines if label == "strips" else None)
                pairs[name, label] = score_pairs(world.glacier, velocity)
                series[name, label] = score_series(world.glacier, og.invert(velocity, every=every))
    print("Vectors [%, px]", pd.concat(pairs).round(3).to_string(), sep="\n")
    print("Series [%, m/yr]", pd.concat(series).round(1).to_string(), sep="\n")


if __name__ == "__main__":
    main()

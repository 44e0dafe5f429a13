"""Glaciers that change: how much of the change the series give back, with their mean map and without it.

    python -m benchmarks.series.pace

Synthetic pairs have honest errors. The real ones are ITS_LIVE's of a glacier in Tibet, split into halves without a
common image. A known change is added to both, so their difference shows the noise and the change shows the gain.
Needs OGIVE_DATA.

The gain is the share of the change that comes back. Stated errors are medians, and grow in the months of a jump. The
pace was developed on later years of the glacier in Tibet.
"""

import logging
import time
from collections.abc import Iterator
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from support import DATA
from support.changing import BOX, SHAPE, WEST, Changing, list_days, make_changing, season
from support.series import invert_by_cell

SEEDS = (11, 12, 13)
TIBET = "cubes/itslive_v2_single_glacier_se_tibet.zarr"
TIBET_CELLS = {"y": slice(20, 36), "x": slice(8, 30)}
TIBET_MONTHS = pd.date_range("2018-01-01", "2021-01-01", freq="MS").to_numpy("M8[ns]")
DATES = ("acquisition_date_img1", "acquisition_date_img2")


def list_glaciers(seed: int) -> Iterator[tuple[str, Changing]]:
    """Yield synthetic glaciers by name."""
    two, three, summers = list_days(2, seed=seed), list_days(3, seed=seed), list_days(4, summers=True, seed=seed)
    across = np.linspace(0.8, 1.2, SHAPE[1])
    front = 300 + 50 * np.arange(SHAPE[1])
    glaciers: dict[str, tuple[Any, Any, float]] = {
        "Steady, 120": (two, lambda day: 120 * across, 0.0),
        "Steady, no rock": (two, lambda day: 120 * across, 2.5),
        "Season of 35 %, no rock": (two, lambda day: 120 * across * (1 + 0.35 * season(day)), 2.5),
        "June at 60, else 25": (three, lambda day: 25 + 35 * (np.abs(day % 365 - 166) < 15), 0.0),
        "Surge of 600 that ends": (summers, lambda day: np.where(day < 700, 600, 15), 0.0),
        "Half surges, no rock": (three, lambda day: 40 + 400 * (day > 600) * ~WEST, 2.5),
        "Travelling front": (three, lambda day: np.where(day > front, 250, 25), 0.0),
    }
    for name, (days, speed_on, offset) in glaciers.items():
        yield name, make_changing(days, speed_on, offset=offset, seed=seed)


def measure_rms(values: Any) -> float:
    """Return the root mean square of the finite values."""
    return float(np.sqrt(np.nanmean(np.square(values))))


def measure_inside(miss: Any, error: Any) -> float:
    """Return the percentage of the finite misses within the 95 % interval."""
    return float(100 * (np.abs(miss) < 1.96 * error)[np.isfinite(miss + error)].mean())


def measure_gain(values: Any, truth: Any) -> float:
    """Return the slope of values against their truth through time; NaN for a steady truth."""
    change = np.where(np.isfinite(values), truth, np.nan)
    change = change - np.nanmean(change, 0)
    return float(np.nansum(change * values) / np.nansum(change**2)) if measure_rms(change) > 1e-6 else np.nan


def score_synthetic(glacier: Changing, *, with_map: bool) -> dict[str, float]:
    """Score the months of all cells, and their mean."""
    start = time.process_time()
    series = invert_by_cell(glacier.pairs, mean=og.mean_map(glacier.pairs) if with_map else None, every="MS")
    seconds = time.process_time() - start
    truth = glacier.measure_speed(series["time_bnds"].values)
    miss, error = series["v"].values - truth, series["v_error"].values
    means = og.areas.mean(series, {"glacier": BOX}, crs=32632).squeeze(drop=True)
    mean_miss = means["v"].values - truth.mean((1, 2))
    return {
        "valid [%]": 100 * np.isfinite(miss).mean(),
        "gain": measure_gain(series["v"].values, truth),
        "bias": np.nanmean(miss),
        "RMSE": measure_rms(miss),
        "stated": np.nanmedian(error),
        "inside [%]": measure_inside(miss, error),
        "mean: RMSE": measure_rms(mean_miss),
        "mean: stated": float(means["v_error"].median()),
        "mean: inside [%]": measure_inside(mean_miss, means["v_error"].values),
        "CPU [s]": seconds,
    }


def compute_added(start: Any, end: Any) -> Any:
    """Return the change that is added between dates, as a fraction of the flow: a season, and a slowdown."""
    days = np.arange(-1.0, 1200)
    way = np.cumsum(0.3 * season(days, 160) - 0.2 * (days / 548 - 1))
    first, last = ((dates - TIBET_MONTHS[0]) / np.timedelta64(1, "D") for dates in (start, end))
    return (np.interp(last, days, way) - np.interp(first, days, way)) / (last - first)


def invert_half(pairs: xr.Dataset, *, with_map: bool) -> xr.Dataset:
    """Return the series in all of `TIBET_MONTHS`."""
    series = invert_by_cell(pairs, mean=og.mean_map(pairs) if with_map else None, every=TIBET_MONTHS)
    return series.reindex(time=TIBET_MONTHS[:-1] + np.diff(TIBET_MONTHS) / 2, method="nearest", tolerance="8D")


def score_tibet(*, with_map: bool) -> dict[str, float]:
    """Score the halves of the real pairs on the ice that moves by over 15 m/yr."""
    cube = og.open_velocity(DATA / TIBET).isel(TIBET_CELLS)
    is_within = (cube[DATES[0]].values >= TIBET_MONTHS[0]) & (cube[DATES[1]].values <= TIBET_MONTHS[-1])
    cube = cube[["vx", "vy", "vx_error", "vy_error", "stable_shift_flag"]].isel(mid_date=is_within).load()
    flow = cube[["vx", "vy"]].isel(mid_date=cube["date_dt"].values < 70).median("mid_date")
    speed = np.hypot(flow["vx"], flow["vy"])
    # Stuck pairs stay at zero.
    is_moving = (cube["date_dt"] < 146) | (2 * (cube["vx"] * flow["vx"] + cube["vy"] * flow["vy"]) > speed**2)
    added = xr.DataArray(compute_added(*(cube[name].values for name in DATES)), dims="mid_date") * is_moving
    changed = cube.assign({name: cube[name].copy(data=(cube[name] + added * flow[name]).astype("f4")) for name in flow})
    days = np.array([cube[name].values.astype("M8[D]") for name in DATES])
    images, numbers = np.unique(days, return_inverse=True)
    side = np.random.default_rng(SEEDS[0]).integers(0, 2, len(images))[numbers.reshape(2, -1)]
    plain, halves = (
        [invert_half(pairs.isel(mid_date=(side == k).all(0)), with_map=with_map) for k in (0, 1)]
        for pairs in (cube, changed)
    )
    cells = speed.values > 15
    before, after = (np.array([half["v"].values[:, cells] for half in both]) for both in (plain, halves))
    errors = np.array([half["v_error"].values[:, cells] for half in halves])
    truth = compute_added(TIBET_MONTHS[:-1], TIBET_MONTHS[1:])[:, None] * speed.values[cells]
    return {
        "valid [%]": 100 * np.isfinite(after).mean(),
        "gain": float(np.mean([measure_gain(difference, truth) for difference in after - before])),
        "RMSE": measure_rms(after[0] - after[1]) / np.sqrt(2),
        "stated": np.nanmedian(errors),
        "inside [%]": measure_inside(after[0] - after[1], np.hypot(*errors)),
    }


def main() -> None:
    """Print the table."""
    logging.disable(logging.WARNING)
    score_synthetic(next(list_glaciers(0))[1], with_map=True)  # loads the compiled code
    rows = [
        {"glacier": name, "map": with_map, **score_synthetic(glacier, with_map=with_map)}
        for seed in SEEDS
        for name, glacier in list_glaciers(seed)
        for with_map in (False, True)
    ]
    rows += [{"glacier": "Tibet", "map": with_map, **score_tibet(with_map=with_map)} for with_map in (False, True)]
    print(pd.DataFrame(rows).groupby(["glacier", "map"], sort=False).mean().round(2).to_string())


if __name__ == "__main__":
    main()

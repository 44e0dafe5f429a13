"""How right a series is with the errors of real pairs: `python -m benchmarks.series.real_noise [method ...]`.

known   ITS_LIVE's pairs of cells in Tibet that stand still, plus a known flow with a season, a trend, a step and a
        yearly speed-up of three weeks. The errors are real, and the truth is known. Long pairs may be made to stick.
halves  Real moving ice, inverted twice from a random split of the images. RMSE is that of the difference over the root
        of 2, so it shows noise and not what both halves smooth away.

Cells are drawn by a rule. Speeds are in m/yr, and the width is that of the whole 95 % interval. The gain is the slope
of the months against the truth: 1 if nothing is damped.

The model was developed on these glaciers, so they are not an independent test.
"""

import logging
import sys
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from support import DATA
from support.series import invert_by_cell

CUBE = "cubes/itslive_v2_single_glacier_se_tibet.zarr"
DATES = "acquisition_date_img1", "acquisition_date_img2"
DAY = np.timedelta64(1, "D")


class World(NamedTuple):
    """A mean speed, the first of three years, the longest pair [day], and the share of long pairs that stick."""

    speed: float
    first: int
    longest: float = 600.0
    stuck: float = 0.0


WORLDS = {
    "30 m/yr": World(30.0, 2021),
    "100 m/yr, few pairs": World(100.0, 2018),
    "300 m/yr, short pairs": World(300.0, 2021, longest=100.0),
    "20 m/yr, long pairs stuck": World(20.0, 2021, stuck=0.9),
}


def read_cube(data: Path) -> xr.Dataset:
    """The pairs of the glacier in Tibet since late 2017."""
    cube = og.open_velocity(data / CUBE)[["vx", "vy", "vx_error", "vy_error"]]
    cube = cube.isel(mid_date=cube[DATES[0]].values > np.datetime64("2017-10-01")).load()
    return cube.isel(mid_date=cube["vx"].notnull().any(("y", "x")).values)


def median_flow(cube: xr.Dataset, shortest: float, longest: float) -> np.ndarray:
    """The median velocity (y, x) of some baselines, east + i north."""
    pairs = cube.isel(mid_date=(cube["date_dt"].values > shortest) & (cube["date_dt"].values < longest))
    return (pairs["vx"].median("mid_date") + 1j * pairs["vy"].median("mid_date")).values


def draw_cells(cube: xr.Dataset, is_wanted: np.ndarray, count: int) -> tuple[xr.Dataset, tuple[np.ndarray, ...]]:
    """Some cells, moved into the first row of the grid, and where they were."""
    cells = tuple(np.random.default_rng(0).permutation(np.argwhere(is_wanted))[:count].T)
    row = cube.isel(y=[0], x=slice(count))
    return row.assign({c: row[c].copy(data=cube[c].values[:, *cells][:, None]) for c in ("vx", "vy")}), cells


def select_years(pairs: xr.Dataset, first: int, longest: float = np.inf) -> xr.Dataset:
    """The pairs of three years and the autumn and spring around them."""
    t1, t2 = (pairs[name].values for name in DATES)
    is_within = (t1 > np.datetime64(f"{first - 1}-10")) & (t2 < np.datetime64(f"{first + 3}-04"))
    return pairs.isel(mid_date=is_within & (pairs["date_dt"].values <= longest))


def estimate(pairs: xr.Dataset, first: int, method: str) -> dict[str, tuple[np.ndarray, np.ndarray]]:
    """Speeds and errors (windows, cells) of the months and years, and of the change from the first year to the last."""
    months, years = (
        invert_by_cell(
            pairs, method=method, every=every, start=f"{first}-01-01", end=f"{first + 3}-01-01", partial=False
        )
        for every in ("MS", "YS")
    )
    change = og.areas.change(months, first, first + 2)
    return {
        "months": (months["v"].values[:, 0], months["v_error"].values[:, 0]),
        "years": (years["v"].values[:, 0], years["v_error"].values[:, 0]),
        "change": (change["dv"].values, change["dv_error"].values),
    }


def score(miss: np.ndarray, error: np.ndarray) -> dict[str, float]:
    """Bias, RMSE, coverage, width and valid share."""
    valid = np.isfinite(miss + error)
    miss, error = miss[valid], error[valid]
    return {
        "bias": miss.mean(),
        "RMSE": np.sqrt(np.mean(miss**2)),
        "inside %": 100 * np.mean(np.abs(miss) <= 1.96 * error),
        "width": 3.92 * error.mean(),
        "valid %": 100 * valid.mean(),
    }


def known(cube: xr.Dataset, world: World, method: str = "adaptive", count: int = 40) -> pd.DataFrame:
    """Scores of months, years and the change, for a known flow on still cells."""
    rng, yearly = np.random.default_rng(1), median_flow(cube, 335, 395)
    pairs, cells = draw_cells(cube, (np.abs(yearly) < 1.5) & (np.abs(median_flow(cube, 30, 120)) < 3.5), count)
    pairs, origin = select_years(pairs, world.first, world.longest), np.datetime64(f"{world.first - 1}-09-01")
    years = np.arange(1400)[:, None] / 365.25
    signal = 0.2 * np.cos(2 * np.pi * (years - rng.random(count))) + rng.normal(0, 0.03, count) * (years - 2)
    signal += rng.choice([-0.2, 0.3], count) * (years > rng.uniform(1.2, 2.6, count))
    signal += 0.5 * ((years - rng.uniform(0.6, 0.8, (5, count))[years[:, 0].astype(int)]) % 1 < 21 / 365)
    way = np.cumsum(world.speed * (1 + signal), axis=0)

    def true_speed(start: np.ndarray, end: np.ndarray) -> np.ndarray:
        a, b = (np.rint((date - origin) / DAY).astype(int) for date in (start, end))
        return (way[b] - way[a]) / (b - a)[:, None]

    may_stick = np.interp(pairs["date_dt"].values, [90, 250], [0, world.stuck])[:, None]
    flow = true_speed(*(pairs[name].values for name in DATES)) * np.exp(2j * np.pi * rng.random(count))
    flow = (flow * (rng.random(flow.shape) >= may_stick) - yearly[cells])[:, None]
    pairs = pairs.assign(
        {c: pairs[c].copy(data=pairs[c].values + v) for c, v in (("vx", flow.real), ("vy", flow.imag))}
    )
    edges = (pd.date_range(str(world.first), str(world.first + 3), freq=step).values for step in ("MS", "YS"))
    truth = {name: true_speed(dates[:-1], dates[1:]) for name, dates in zip(("months", "years"), edges)}
    truth["change"] = truth["years"][2:] - truth["years"][:1]
    results = estimate(pairs, world.first, method)
    scores = pd.DataFrame({name: score(v - truth[name], error) for name, (v, error) in results.items()}).T
    valid = np.isfinite(results["months"][0])
    scores.loc["months", "gain"] = np.polyfit(truth["months"][valid], results["months"][0][valid], 1)[0]
    return scores


def halves(pairs: xr.Dataset, first: int, method: str = "adaptive", draws: int = 1) -> pd.DataFrame:
    """Scores of the differences between two series without a common image."""
    pairs, rng, results = select_years(pairs, first), np.random.default_rng(2), []
    images, number = np.unique([pairs[name].values.astype("M8[D]") for name in DATES], return_inverse=True)
    for _ in range(draws):
        side = rng.integers(0, 2, images.size)[number.reshape(2, -1)]
        results.append([estimate(pairs.isel(mid_date=(side == k).all(0)), first, method) for k in (0, 1)])
    scores = {}
    for name in results[0][0]:
        (a, a_error), (b, b_error) = (np.hstack([each[k][name] for each in results]) for k in (0, 1))
        scores[name] = score((a - b) / np.sqrt(2), np.hypot(a_error, b_error) / np.sqrt(2))
    return pd.DataFrame(scores).T


def moving_cells(cube: xr.Dataset, count: int = 40) -> xr.Dataset:
    """Cells whose short pairs flow; on most of them the long pairs stick."""
    return draw_cells(cube, np.abs(median_flow(cube, 30, 120)) > 15, count)[0]


def main(methods: list[str]) -> None:
    """Print all scores of some methods."""
    logging.disable(logging.WARNING)
    data = DATA
    cube = read_cube(data)
    for method in methods:
        tables = {f"known, {name}": known(cube, world, method) for name, world in WORLDS.items()}
        tables["halves, Tibet"] = halves(moving_cells(cube), 2021, method, draws=2)
        for path in sorted((data / "timeseries").glob("itslive_v2_point_*.csv")):
            point = og.open_velocity(path).load()
            tables[f"halves, {path.name.split('_')[3].title()}"] = halves(point, 2018, method, draws=6).loc[["months"]]
        print(f"\n{method}\n{pd.concat(tables).round(2).to_string(na_rep='')}")


if __name__ == "__main__":
    main(sys.argv[1:] or ["adaptive", "ticoi"])

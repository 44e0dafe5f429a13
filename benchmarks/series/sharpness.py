"""How wide the errors of a series are, and how often they let a true signal through; prints Markdown tables.

    python -m benchmarks.series.sharpness

Needs OGIVE_DATA. The noise is that of ITS_LIVE's pairs on 40 still cells in Tibet, which together stand for a glacier.
A known flow is added: steady, with a cycle that peaks in July, or with a step in the middle of the second year. Each
trial has three years and a random half of the images, and passes through the mean map, as a run does.

A change is that from the first year to the third. It is found if it exceeds 1.96 errors. An amplitude is the length
of a vector, so it needs 2.45. Speeds are in m/yr. The model was developed on these pairs.
"""

import logging
from itertools import product

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from benchmarks.series import real_noise
from benchmarks.series.real_noise import DATES, DAY
from support import DATA
from support.markdown import to_markdown
from support.series import invert_by_cell

SPEEDS = (30, 100)
SIGNALS = [("steady", 0), ("cycle", 10), ("cycle", 20), ("cycle", 40), ("step", 3), ("step", 5), ("step", 10)]
"""Kinds and sizes [% of the speed]."""
FIRST_YEARS = (2018, 2019, 2020, 2021)
N_CELLS = 40
PEAK_DAY = 195
STEP_DAY = 547
AMPLITUDE = "Amplitude of a cell"
CELL_CHANGE = "Change of a cell"
GLACIER_CHANGE = "Change of the glacier"


def read_noise() -> xr.Dataset:
    """Return the pairs of still cells, without their mean velocity."""
    cube = real_noise.read_cube(DATA)
    yearly = real_noise.median_flow(cube, 335, 395)
    is_still = (np.abs(yearly) < 1.5) & (np.abs(real_noise.median_flow(cube, 30, 120)) < 3.5)
    pairs, cells = real_noise.draw_cells(cube, is_still, N_CELLS)
    pairs["stable_shift_flag"] = ("mid_date", np.ones(pairs.sizes["mid_date"], np.uint8))
    return add_flow(pairs, -yearly[cells])


def add_flow(pairs: xr.Dataset, flow: np.ndarray) -> xr.Dataset:
    """Add velocities, east + i north."""
    parts = {"vx": flow.real, "vy": flow.imag}
    return pairs.assign({name: pairs[name].copy(data=pairs[name].values + part) for name, part in parts.items()})


def draw_pairs(noise: xr.Dataset, first: int, rng: np.random.Generator) -> xr.Dataset:
    """Return the pairs of three years whose images are both in a random half."""
    days = np.array([noise[name].values.astype("M8[D]") for name in DATES])
    is_within = ((days >= np.datetime64(str(first))) & (days < np.datetime64(str(first + 3)))).all(0)
    images = np.unique(days)
    is_drawn = np.isin(days, images[rng.random(images.size) < 0.5]).all(0)
    return noise.isel(mid_date=is_within & is_drawn)


def run_trial(
    noise: xr.Dataset, speed: float, kind: str, size: float, first: int, *, has_map: bool = True
) -> pd.DataFrame:
    """Return the `value`, the `error` and the `truth` of each result of one trial."""
    rng = np.random.default_rng([first, int(speed), int(size)])
    days = np.arange(1100)
    signal = np.cos(2 * np.pi * (days - PEAK_DAY) / 365.25) if kind == "cycle" else days > STEP_DAY
    way = np.cumsum(speed * (1 + size / 100 * signal))

    def average(start: np.ndarray, end: np.ndarray) -> np.ndarray:
        a, b = (np.rint((date - np.datetime64(str(first))) / DAY).astype(int) for date in (start, end))
        return (way[b] - way[a]) / (b - a)

    pairs = draw_pairs(noise, first, rng)
    heading = np.exp(2j * np.pi * rng.random())
    pairs = add_flow(pairs, heading * average(*(pairs[name].values for name in DATES))[:, None, None])
    series = invert_by_cell(og.apply_mean_map(pairs) if has_map else pairs, every="MS").compute()

    box = {"glacier": tuple(og.grid.geobox_of(series).boundingbox)}
    crs = og.grid.geobox_of(series).crs.epsg
    glacier = og.areas.mean(series, box, crs=crs).squeeze(drop=True)
    of_cells = og.areas.change(series, first, first + 2)
    of_glacier = og.areas.change_table(series, box, before=first, after=first + 2, crs=crs)
    months = average(*series["time_bnds"].values.T)
    change = speed * size / 100 * (kind == "step")
    results = {
        "Month of a cell": (series["v"], series["v_error"], months[:, None, None]),
        "Month of the glacier": (glacier["v"], glacier["v_error"], months),
        CELL_CHANGE: (of_cells["dv"], of_cells["dv_error"], change),
        GLACIER_CHANGE: (of_glacier["dv"], of_glacier["dv_error"], change),
        AMPLITUDE: (series["v_amp"], series["v_amp_error"], speed * size / 100 * (kind == "cycle")),
    }
    tables = []
    for name, arrays in results.items():
        value, error, truth = map(np.ravel, np.broadcast_arrays(*arrays))
        tables.append(pd.DataFrame({"result": name, "value": value, "error": error, "truth": truth}))
    return pd.concat(tables).assign(speed=speed, kind=kind, size=size)


def score_widths(rows: pd.DataFrame) -> pd.Series:
    """Score the errors of some results."""
    scores = real_noise.score((rows["value"] - rows["truth"]).to_numpy(), rows["error"].to_numpy())
    return pd.Series(scores | {"σ/RMSE": scores["width"] / 3.92 / scores["RMSE"]})


def count_found(trials: pd.DataFrame) -> pd.DataFrame:
    """Return how often each signal is significant [%], with a column for each speed. On steady ice, it is false."""
    is_cycle = (trials["result"] == AMPLITUDE) & (trials["kind"] != "step")
    is_change = trials["result"].isin([CELL_CHANGE, GLACIER_CHANGE]) & (trials["kind"] != "cycle")
    is_found = trials["value"].abs() > np.where(is_cycle, 2.45, 1.96) * trials["error"]
    signals = trials.assign(found=100 * is_found)[is_cycle | is_change]
    return signals.pivot_table("found", ["result", "size"], "speed").add_prefix("at ").reset_index()


def tabulate() -> dict[str, pd.DataFrame]:
    """Return the tables "widths" and "found"."""
    noise = read_noise()
    cases = product(SPEEDS, SIGNALS, FIRST_YEARS)
    trials = pd.concat([run_trial(noise, speed, *signal, first) for speed, signal, first in cases], ignore_index=True)
    widths = trials.groupby(["result", "speed"], sort=False)[["value", "error", "truth"]].apply(score_widths)
    return {"widths": widths.reset_index(), "found": count_found(trials)}


if __name__ == "__main__":
    logging.getLogger("ogive").setLevel(logging.ERROR)
    print(to_markdown(tabulate()))

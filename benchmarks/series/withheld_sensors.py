"""Series of ogive and of the TICOI package predict the real pairs of a sensor that neither has seen; needs OGIVE_DATA.

    python -m benchmarks.series.withheld_sensors

The pairs are ITS_LIVE's since 2013, at one point each of five glaciers. Each sensor is withheld in turn, so no withheld
pair shares an image, or that image's error, with the others. Both programs predict the mean velocity between the dates
of each withheld pair. The score is the median length of the vector difference, over the pairs that both predict. It
includes the noise of the withheld pairs, so it understates how much the programs differ.

ogive has its defaults. TICOI 0.1.2 (the extra `interop`) has its defaults, and also the best of 16 settings, which
is chosen for each case by this score: eight on all pairs, and the same eight without the long pairs.
"""

import contextlib
import io
import logging
import tempfile
import warnings
from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from benchmarks.series.series_cases import AUTHOR, SETTINGS
from support import DATA, holdout
from support.markdown import to_markdown

ALASKA = "kinds/itslive_points_alaska"
POINTS = holdout.POINTS | {name: f"{ALASKA}/{name}.csv" for name in ("agassiz", "seward", "yahtse")}
SENSORS = {"Landsat": ("7", "8", "9"), "Sentinel-1": ("1A", "1B"), "Sentinel-2": ("2A", "2B")}
TICOI_DEFAULTS = (100.0, "1accelnotnull", None)
MAX_DAYS = 60
"""Longer pairs are not scored: on fast ice, many of them are stuck."""
TICOI_MAX_DAYS = 100
"""On fast ice, a careful user of TICOI would leave out the longer pairs."""
DATES = ["date1", "date2"]


def withhold(pairs: xr.Dataset, sensor: str) -> tuple[xr.Dataset, pd.DataFrame]:
    """Return the pairs of the other sensors, and a table of this sensor's short pairs within their period."""
    is_withheld = pairs["satellite_img1"].isin(SENSORS[sensor]).values
    table = pd.DataFrame({name: pairs[name].values.ravel() for name in ("vx", "vy")})
    for k in (1, 2):
        table[f"date{k}"] = pairs[f"acquisition_date_img{k}"].dt.floor("D").values
    others = table[~is_withheld]
    is_short = (table["date2"] - table["date1"]).dt.days.between(3, MAX_DAYS)
    is_within = (table["date1"] > others["date2"].min()) & (table["date2"] < others["date1"].max())
    return pairs.isel(mid_date=~is_withheld), table[is_withheld & is_short & is_within].dropna()


def predict_with_ogive(pairs: xr.Dataset, windows: pd.DataFrame) -> pd.DataFrame:
    """Return `vx` and `vy` in these windows, beside their dates."""
    series = og.invert(pairs, every=windows[DATES].to_numpy()).compute()
    table = pd.DataFrame(series["time_bnds"].values, columns=DATES)
    return table.assign(vx=series["vx"].values.ravel(), vy=series["vy"].values.ravel())


def write_for_ticoi(pairs: xr.Dataset, path: Path) -> None:
    """Write the point as a cube of 3 x 3 equal cells, because TICOI smooths its first guess in space."""
    cells = {axis: pairs[axis].item() + sign * np.array([-120.0, 0.0, 120.0]) for axis, sign in (("x", 1), ("y", -1))}
    og.export.to_itslive(pairs.reindex(cells, method="nearest"), path, author=AUTHOR, overwrite=True)


def predict_with_ticoi(path: Path, windows: pd.DataFrame, coef: float, regu: str, filtered: str | None) -> pd.DataFrame:
    """Return what `predict_with_ogive` returns, for the central cell of a cube."""
    from ticoi.core import interpolation_to_data, process
    from ticoi.cube_data_classxr import CubeDataClass

    with warnings.catch_warnings(), contextlib.redirect_stdout(io.StringIO()):
        warnings.simplefilter("ignore")
        cube = CubeDataClass()
        cube.load(str(path), chunks=-1)
        shared = {"regu": regu, "proj": cube.ds.proj4}
        guess, _ = cube.filter_cube_before_inversion(delete_outliers=filtered, **shared)
        x, y = (float(cube.ds[axis][1]) for axis in "xy")
        steps = process(cube, x, y, None, coef=coef, obs_filt=guess, conf=False, returned="invert", **shared)
        days = (windows["date2"] - windows["date1"]).dt.days
        return interpolation_to_data(steps, windows.assign(temporal_baseline=days))


def measure_misses(withheld: pd.DataFrame, predicted: pd.DataFrame) -> pd.Series:
    """Return the length of the vector difference for each withheld pair; NaN without a prediction [m/yr]."""
    both = withheld.merge(predicted, on=DATES, how="left", suffixes=("", "_predicted"), validate="many_to_one")
    return np.hypot(both["vx"] - both["vx_predicted"], both["vy"] - both["vy_predicted"])


def score_case(pairs: xr.Dataset, sensor: str) -> dict[str, float]:
    """Score both programs without one sensor [m/yr]."""
    others, withheld = withhold(pairs, sensor)
    windows = withheld[DATES].drop_duplicates()
    ours = measure_misses(withheld, predict_with_ogive(others, windows))
    selections = {"all": others, "short": others.isel(mid_date=others["date_dt"].values <= TICOI_MAX_DAYS)}
    theirs = {}
    with tempfile.TemporaryDirectory() as folder:
        for name, selected in selections.items():
            path = Path(folder) / f"{name}.zarr"
            write_for_ticoi(selected, path)
            for setting in SETTINGS:
                theirs[name, setting] = measure_misses(withheld, predict_with_ticoi(path, windows, *setting))
    is_scored = np.isfinite([ours, *theirs.values()]).all(axis=0)
    return {
        "pairs": is_scored.sum(),
        "speed": np.hypot(withheld["vx"], withheld["vy"]).median(),
        "ogive valid [%]": 100 * ours.notna().mean(),
        "TICOI valid [%]": 100 * theirs["all", TICOI_DEFAULTS].notna().mean(),
        "ogive": ours[is_scored].median(),
        "TICOI": theirs["all", TICOI_DEFAULTS][is_scored].median(),
        "best": min(misses[is_scored].median() for misses in theirs.values()),
    }


def read_point(name: str) -> xr.Dataset:
    """Return the pairs of a point since 2013."""
    pairs = og.open_velocity(DATA / POINTS[name]).load()
    return pairs.isel(mid_date=pairs["acquisition_date_img1"].values >= holdout.SINCE)


def tabulate() -> pd.DataFrame:
    """Return a row for each glacier and withheld sensor."""
    rows = []
    for name in POINTS:
        pairs = read_point(name)
        rows += [{"glacier": name.title(), "withheld": sensor} | score_case(pairs, sensor) for sensor in SENSORS]
    return pd.DataFrame(rows)


if __name__ == "__main__":
    logging.getLogger("ogive").setLevel(logging.ERROR)
    print(to_markdown({"Median difference from the pairs of a withheld sensor [m/yr]": tabulate()}))

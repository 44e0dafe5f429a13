"""Default runs of Jakobshavn Isbræ beside autoRIFT and ITS_LIVE; prints a Markdown table.

    python -m benchmarks.maps.outlets [--keep FOLDER]

Needs OGIVE_DATA and AUTORIFT_PYTHON, as `figures.py` does. The runs get two series of coarse radar images, and no
outlines. The reference is autoRIFT on the pairs of 11 days: a second opinion on the same pixels, and no ground truth.
docs/accuracy.md defines the scores. Speeds are in m/yr.

A cell is judged if it is glacier on all dates, moves by a pixel in 11 days, and half of these pairs lie within 30 % of
their median. Windows are scored in the faster half of those cells. ITS_LIVE's point lies 260 m upstream of the centre
of the nearest cell. The georeference of the images is fitted to dated fronts, with a misfit of 1.2 px.
"""

import json
import os
import subprocess
import tempfile
from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import pyproj
import rasterio
import xarray as xr

import ogive as og
from benchmarks.default_runs import make_parser, run_once, runs_folder
from benchmarks.matching.real_pairs_methods import WORKER
from ogive.core.grid import YEAR_DAYS
from support import DATA
from support.markdown import to_markdown

SERIES = {"2009–10": "outlets/jakobshavn_2009", "2010–11": "outlets/jakobshavn_2011"}
ITS_LIVE = "timeseries/itslive_v2_point_jakobshavn_69.1117_-49.4604.csv"
_REPEAT_DAYS = 11
_PIXEL_M = 60
_CELL_PX = 8
_PIXEL_SPEED = _PIXEL_M * YEAR_DAYS / _REPEAT_DAYS
"""The speed of ice that moves by one pixel in one repeat."""
_GLACIER_ZONE = 3
_CLOSE_SHARE = 0.3
"""A cell is judged if half of its vectors lie within this share of the speed around their median."""
_WRONG_SHARE = 0.6
"""A vector that lies further than this share of the speed from the median is a mismatch, and no season."""
_WINDOW_TOLERANCE = 0.25


class Reference(NamedTuple):
    """autoRIFT's `vx` and `vy` in the judged cells: without mismatches (time, cell), and their mean (cell)."""

    pairs: xr.Dataset
    mean: xr.Dataset


def track_shortest_pairs(python: str, data: Path) -> dict[str, Any]:
    """Match the pairs of one repeat with autoRIFT, and return arrays like those of a set's `autorift.npz`."""
    files = {pd.Timestamp(file.stem): str(file) for file in sorted((data / "images").glob("*.tif"))}
    pairs = [(start, end) for start, end in pairwise(files) if (end - start).days == _REPEAT_DAYS]
    settings = {"chips": [16, 32], "spacing": _CELL_PX, "centre": _CELL_PX // 2, "sparse": 1}
    with tempfile.TemporaryDirectory() as folder:
        jobs = [
            {"files": [files[start], files[end]], "output": f"{folder}/{start:%Y%m%d}.npz", **settings}
            for start, end in pairs
        ]
        command = [python, "-W", "ignore", WORKER]  # autoRIFT warns of every cell without data
        subprocess.run(command, input=json.dumps(jobs), text=True, stdout=subprocess.DEVNULL, check=True)
        shifts = [dict(np.load(job["output"])) for job in jobs]
    vx = _PIXEL_SPEED * np.stack([shift["dx"] for shift in shifts])
    vy = -_PIXEL_SPEED * np.stack([shift["dy"] for shift in shifts])
    with rasterio.open(data / "zones.tif") as zones:
        x = zones.bounds.left + _PIXEL_M * np.arange(_CELL_PX // 2, zones.width, _CELL_PX)
        y = zones.bounds.top - _PIXEL_M * np.arange(_CELL_PX // 2, zones.height, _CELL_PX)
    starts, ends = np.array(pairs, "datetime64[ns]").T
    return {"vx": vx, "vy": vy, "x": x, "y": y, "start": starts, "end": ends}


def make_reference(arrays: Mapping[str, Any], data: Path) -> Reference:
    """Keep the cells that are glacier on all dates, move by a pixel in one repeat, and have consistent vectors."""
    mid_dates = arrays["start"] + (arrays["end"] - arrays["start"]) / 2
    components = {name: (("time", "y", "x"), arrays[name]) for name in ("vx", "vy")}
    pairs = xr.Dataset(components, {"time": mid_dates, "y": arrays["y"], "x": arrays["x"]})
    pairs = pairs.stack(cell=("y", "x"), create_index=False).dropna("cell", how="all")
    median = pairs.median("time")
    departure = _length(pairs - median) / _length(median)
    is_consistent = (departure < _CLOSE_SHARE).mean("time") >= 0.5
    is_fast = _length(median) > _PIXEL_SPEED
    is_judged = is_consistent & is_fast & is_always_glacier(pairs, data)
    judged = pairs.where(departure < _WRONG_SHARE).isel(cell=is_judged.values)
    return Reference(judged, judged.mean("time"))


def score_map(mean: xr.Dataset, reference: Reference) -> dict[str, float]:
    """Score a mean map. The median is that of the vector difference; all other scores are of the speed."""
    cells = _sample(mean.squeeze(drop=True), reference.mean)
    speed = _length(reference.mean)
    difference = cells["v"] - speed
    is_valid = difference.notnull()
    is_inside = abs(difference) <= 1.96 * cells["v_error"]
    is_stuck = (cells["v"] < speed / 2) & (difference < -3 * cells["v_error"])
    scores = {
        "cells": speed.size,
        "speed": speed.mean(),
        "valid [%]": 100 * is_valid.mean(),
        "bias": difference.mean(),
        "median [%]": 100 * (_length(cells - reference.mean) / speed).median(),
        "RMSE": np.sqrt((difference**2).mean()),
        "inside [%]": 100 * is_inside.sum() / is_valid.sum(),
        "width": 3.92 * cells["v_error"].mean(),
        "σ/RMSE": cells["v_error"].mean() / np.sqrt((difference**2).mean()),
        "stuck [%]": 100 * is_stuck.mean(),
    }
    return {name: float(score) for name, score in scores.items()}


def score_windows(series: xr.Dataset, reference: Reference) -> float:
    """Return the share of right windows in the faster half of the cells [%]; an empty window is not right."""
    speed = _length(reference.mean)
    pairs = reference.pairs.isel(cell=(speed > speed.median()).values)
    measured = _sample(series[["v"]], pairs)["v"]
    n_right = n_compared = 0
    for window, (start, end) in zip(measured, series["time_bnds"].values, strict=True):
        expected = _length(pairs).sel(time=slice(start, end)).mean("time")
        n_right += int((abs(window - expected) < _WINDOW_TOLERANCE * expected).sum())
        n_compared += int(expected.count())
    return 100 * n_right / n_compared


def compare_trunk(mean: xr.Dataset, data: Path) -> dict[str, float]:
    """Return the map's speed at ITS_LIVE's point, and the mean of ITS_LIVE's monthly means within the images' dates."""
    dates = pd.to_datetime([file.stem for file in (data / "images").glob("*.tif")])
    point = pd.read_csv(DATA / ITS_LIVE, parse_dates=["mid_date"], date_format="ISO8601")
    point = point[point["mid_date"].between(dates.min(), dates.max())]
    months = point.resample("MS", on="mid_date")["v [m/yr]"].mean()
    to_map = pyproj.Transformer.from_crs("EPSG:4326", mean["mapping"].attrs["crs_wkt"], always_xy=True)
    x, y = to_map.transform(point["lon"].iloc[0], point["lat"].iloc[0])
    cell = mean.sel(x=x, y=y, method="nearest").compute()
    return {"trunk": cell["v"].item(), "trunk error": cell["v_error"].item(), "ITS_LIVE": months.mean()}


def score_run(run: Path, data: Path, reference: Reference) -> dict[str, float]:
    """Return all scores of the run of a set."""
    mean = og.open_velocity(run / "map.zarr")
    windows = score_windows(og.open_velocity(run / "series.zarr"), reference)
    return score_map(mean, reference) | {"windows [%]": windows} | compare_trunk(mean, data)


def tabulate(folder: Path) -> pd.DataFrame:
    """Return a row for each series."""
    rows = []
    for years, name in SERIES.items():
        data = DATA / name
        reference = make_reference(track_shortest_pairs(os.environ["AUTORIFT_PYTHON"], data), data)
        run = run_once(folder / data.name, source=data / "images")
        rows.append({"series": years} | score_run(run, data, reference))
    return pd.DataFrame(rows)


def _length(vectors: xr.Dataset) -> xr.DataArray:
    return np.hypot(vectors["vx"], vectors["vy"])


def _sample(maps: xr.Dataset, cells: xr.Dataset) -> xr.Dataset:
    return maps.compute().sel(x=cells["x"].variable, y=cells["y"].variable, method="nearest")


def is_always_glacier(cells: xr.Dataset, data: Path) -> np.ndarray:
    """Return which of the stacked cells lie in the zone of the glacier on all dates."""
    places = zip(cells["x"].values, cells["y"].values, strict=True)
    with rasterio.open(data / "zones.tif") as zones:
        return np.array([(dated == _GLACIER_ZONE).all() for dated in zones.sample(places)])


if __name__ == "__main__":
    with runs_folder(make_parser(__doc__).parse_args().keep) as runs:
        print(to_markdown({"Jakobshavn Isbræ [m/yr]": tabulate(runs)}))

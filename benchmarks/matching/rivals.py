"""Right and wrong vectors of the default kernel and its rivals, by season and by speed; prints a Markdown table.

    python -m benchmarks.matching.rivals [--keep FOLDER]

Needs OGIVE_DATA and AUTORIFT_PYTHON, as `figures.py` does. Each set gets a default run, and the rivals match an even
sample of its pairs. Ours then pass `local_median`; autoRIFT filters and fills its own vectors.

A vector is *right* if it lies within 1 px or 40 % of the run's mean map, after the pair's offset is taken out. That
map comes from the default kernel, so it favours that kernel where all its pairs agree on a wrong speed.
"""

import os
import warnings
from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from benchmarks.default_runs import make_parser, run_glacier, run_once, runs_folder
from benchmarks.maps.mean_maps import match_with_autorift
from benchmarks.maps.outlets import is_always_glacier
from ogive.core.grid import YEAR_DAYS
from ogive.kernels import NCC, OrientationCorrelation
from support import DATA
from support.markdown import to_markdown

SETS = {
    "Jakobshavn, 2009–10": "outlets/jakobshavn_2009",
    "Jakobshavn, 2010–11": "outlets/jakobshavn_2011",
    "Rhone": "imagery/swiss_s2_rhone",
    "Oberaletsch": "imagery/swiss_s2_oberaletsch",
    "Fiescher": "imagery/swiss_s2_fiescher_be",
    "Obers Ischmeer": "imagery/swiss_s2_obers_ischmeer",
}
FURTHER_SETS = {"Bara Shigri": "unseen/bara_shigri", "Muldrow": "kinds/muldrow_surge", "Rutor": "kinds/rutor_years"}
"""`make data` cannot make these, so the manual leaves them out."""
KERNELS = {"ncc": NCC(chip=(16, 32)), "orientation": OrientationCorrelation()}
TOOLS = ("default", *KERNELS, "autoRIFT")
MAX_PAIRS = 24
MIN_BEST_COUNT = 100
"""A row is left out if no tool has so many right vectors in it."""
SEASONS = {"May–Jul": (5, 6, 7), "Aug–Oct": (8, 9, 10), "Nov–Apr": (11, 12, 1, 2, 3, 4)}
"""The months of a pair's first image."""
SHIFTS_PX = {"under 1": (0, 1), "1 to 3": (1, 3), "over 3": (3, np.inf)}


def match_all(cube: xr.Dataset, data: Path, run: Path) -> dict[str, xr.Dataset]:
    """Return each tool's vectors of a sample of the run's pairs."""
    matches = og.open_velocity(run / "matches.zarr")
    every = -(-matches.sizes["mid_date"] // MAX_PAIRS)
    sample = matches.sortby("mid_date").isel(mid_date=slice(None, None, every))
    candidates = og.make_pairs(cube, days=(1, 2000)).set_index(["id1", "id2"], drop=False)
    ids = list(zip(sample["image_id1"].values, sample["image_id2"].values, strict=True))
    pairs = candidates.loc[ids].reset_index(drop=True)
    ours = {"default": sample} | {name: og.track(cube, pairs, kernel) for name, kernel in KERNELS.items()}
    vectors = {name: og.filters.local_median(raw).compute().sortby("mid_date") for name, raw in ours.items()}
    return vectors | {"autoRIFT": match_with_autorift(os.environ["AUTORIFT_PYTHON"], data, sample)}


def find_ice(data: Path, mean: xr.Dataset) -> np.ndarray:
    """Return the cells within the set's outline, or without one those that are glacier on all dates."""
    if (data / "outline.geojson").exists():
        return og.masks.ice(data / "outline.geojson", mean).values
    cells = mean[["v"]].stack(cell=("y", "x"), create_index=False)
    return is_always_glacier(cells, data).reshape(mean["v"].shape)


def count_vectors(data: Path, run: Path) -> list[dict]:
    """Return the right and wrong vectors of each tool, in a row for each season and range of displacements."""
    mean = og.open_velocity(run / "map.zarr").compute()
    is_ice = find_ice(data, mean)
    cube = og.open_cube(og.local_items(data / "images"))
    vectors = match_all(cube, data, run)
    pairs = vectors["default"]
    pixel = float(cube["x"][1] - cube["x"][0])
    px_per_speed = pairs["date_dt"].values[:, None, None] / YEAR_DAYS / pixel
    expected = px_per_speed * (mean["vx"].values + 1j * mean["vy"].values)
    verdicts = {}
    for tool, found in vectors.items():
        cells = found.sel(x=mean["x"].values, y=mean["y"].values, method="nearest")
        misfit = px_per_speed * (cells["vx"].values + 1j * cells["vy"].values) - expected
        with warnings.catch_warnings(action="ignore", category=RuntimeWarning):  # pairs without a vector
            offset = np.nanmedian(misfit.real, (1, 2)) + 1j * np.nanmedian(misfit.imag, (1, 2))
        distance = abs(misfit - offset[:, None, None]) / np.maximum(1, 0.4 * abs(expected))
        verdicts |= {tool: distance <= 1, f"{tool} wrong": distance > 1}
    rows = []
    for season, months in SEASONS.items():
        is_in_season = pairs["acquisition_date_img1"].dt.month.isin(months).values[:, None, None]
        for shift, (low, high) in SHIFTS_PX.items():
            is_judged = is_ice & is_in_season & (abs(expected) >= low) & (abs(expected) < high)
            counts = {name: int(verdict[is_judged].sum()) for name, verdict in verdicts.items()}
            rows.append({"season": season, "shift": shift} | counts)
    return rows


def tabulate(folder: Path, sets: dict[str, str] = SETS) -> pd.DataFrame:
    """Return the rows of all sets, beginning with those where the default has the lowest share of the best count."""
    rows = []
    for title, name in sets.items():
        data = DATA / name
        if not data.is_dir():
            print(f"{title} is left out: {DATA} lacks {name}.")
            continue
        has_outline = (data / "outline.geojson").exists()
        run = run_glacier(data, folder) if has_outline else run_once(folder / data.name, source=data / "images")
        rows += [{"set": title} | row for row in count_vectors(data, run)]
    table = pd.DataFrame(rows)
    best = table[list(TOOLS)].max(axis=1)
    table["share [%]"] = (100 * table["default"] / best).round()
    return table[best >= MIN_BEST_COUNT].sort_values("share [%]", kind="stable")


if __name__ == "__main__":
    with runs_folder(make_parser(__doc__).parse_args().keep) as runs:
        print(to_markdown({"Right and wrong vectors on ice; shifts in px": tabulate(runs, SETS | FURTHER_SETS)}))

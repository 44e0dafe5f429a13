"""Mean maps of default runs against stakes that GLAMOS surveyed on the ice; needs OGIVE_DATA, prints Markdown tables.

    python -m benchmarks.maps.stakes [--keep FOLDER] [--sites]

A site holds the stakes that stood within 70 m of each other in 2015 to 2018. Its velocity is their whole displacement
over their whole time, and it is compared with the map's cell at the middle of their paths. The images are slightly
stretched, so that cell may lie 50 m from the stakes.

The bias is the mean difference along the stakes' flow: below zero, the map is too slow. Median and RMSE are of the
length of the vector difference. "Inside" counts the components whose 95 % interval holds the stakes' value.

With AUTORIFT_PYTHON (see real_pairs.py), autoRIFT matches the same pairs. Its map is the median of all of them, or of
those over 300 days, which are more precise but cover less ice. The median of ogive's own pairs shows how much is owed
to the mean map, and how much to the tracker.

Seven of Rhone's sites lie within 600 m of each other, and share errors. The images have no rock, and the stakes were
read once a year, so neither the correction on stable ground nor the months of a series are tested.

Stakes: GLAMOS (2025), Swiss Glacier Flow Velocity, release 2025, doi:10.18750/flowvelocity.2025.r2025.
"""

import os
from pathlib import Path

import numpy as np
import pandas as pd
import pyproj
import xarray as xr

import ogive as og
from benchmarks.default_runs import make_parser, run_glacier, runs_folder
from benchmarks.maps.mean_maps import take_median, track_with_autorift
from ogive.core.grid import YEAR_DAYS
from support import DATA
from support.markdown import to_markdown

GLAMOS = DATA / "truth/glamos_stakes"
GLACIERS = {
    "Rhone": DATA / "imagery/swiss_s2_rhone",
    "Silvretta": GLAMOS / "swiss_s2_silvretta",
    "Giétro": GLAMOS / "swiss_s2_gietro",
    "Schwarzberg": GLAMOS / "swiss_s2_schwarzberg",
}
SURVEY_CRS = "EPSG:21781"
"""LV03, the Swiss grid of the surveys."""
TITLE = "Mean maps against stakes [m/yr]"
ANNUAL_DAYS = 300
"""Longer pairs count as annual."""
OGIVE, OUR_PAIRS = "ogive", "median of ogive's pairs"
ALL_PAIRS, ANNUAL_PAIRS = "autoRIFT, all pairs", "autoRIFT, annual pairs"
SAME_SITES = "ogive at the same sites"


def read_sites(glacier: str, crs: pyproj.CRS, year: int | None = None) -> pd.DataFrame:
    """Return a row for each site: `x`, `y` and `height` [m], and `stake_vx`, `stake_vy` along this CRS [m/yr].

    With a `year`, each survey counts by its days in it.
    """
    surveys = pd.read_csv(GLAMOS / "stakes.csv", index_col="site", parse_dates=["date_from", "date_to"])
    surveys = surveys[surveys["glacier"] == GLACIERS[glacier].name.removeprefix("swiss_s2_")]
    # Both ends are projected, since the axes of the map are turned against those of the survey.
    to_map = pyproj.Transformer.from_crs(SURVEY_CRS, crs, always_xy=True)
    x1, y1 = to_map.transform(surveys["east"], surveys["north"])
    x2, y2 = to_map.transform(surveys["east"] + surveys["d_east"], surveys["north"] + surveys["d_north"])
    paths = surveys.assign(x=(x1 + x2) / 2, y=(y1 + y2) / 2, dx=x2 - x1, dy=y2 - y1)
    if year is not None:
        within = paths[["date_from", "date_to"]].clip(pd.Timestamp(year, 1, 1), pd.Timestamp(year + 1, 1, 1))
        share = (within["date_to"] - within["date_from"]).dt.days / paths["days"]
        paths = paths.assign(**{name: paths[name] * share for name in ("dx", "dy", "days")})[share > 0]
    by_site = paths.groupby("site")
    totals = by_site[["dx", "dy", "days"]].sum()
    years = totals["days"] / YEAR_DAYS
    places = by_site[["x", "y", "height"]].mean()
    return places.assign(stake_vx=totals["dx"] / years, stake_vy=totals["dy"] / years)


def sample_map(mean: xr.Dataset, glacier: str, crs: pyproj.CRS | None = None, year: int | None = None) -> pd.DataFrame:
    """Return the sites of a glacier with the map's vector and errors, which are NaN in a gap and off the map.

    A map of another tool has no errors, and needs its `crs`.
    """
    sites = read_sites(glacier, crs or pyproj.CRS(mean["mapping"].attrs["crs_wkt"]), year)
    names = ["vx", "vy", "vx_error", "vy_error"]
    layers = mean[[name for name in names if name in mean]].reset_coords(drop=True).compute()
    cells = layers.interp(x=sites["x"].to_xarray(), y=sites["y"].to_xarray(), method="nearest")
    return sites.assign(**{name: cells[name].values if name in cells else np.nan for name in names})


def sample_maps(glacier: str, folder: Path) -> dict[str, pd.DataFrame]:
    """Return the sites of `sample_map` for each map of a glacier."""
    run = run_glacier(GLACIERS[glacier], folder)
    mean = og.open_velocity(run / "map.zarr")
    crs = pyproj.CRS(mean["mapping"].attrs["crs_wkt"])
    # `open_velocity` would correct the pairs by the mean map.
    maps = {OGIVE: mean, OUR_PAIRS: take_median(og.open_store(run / "velocity.zarr"), "mid_date")}
    if python := os.environ.get("AUTORIFT_PYTHON"):
        pairs = track_with_autorift(python, GLACIERS[glacier], run)
        maps[ALL_PAIRS] = take_median(pairs)
        maps[ANNUAL_PAIRS] = take_median(pairs.where(pairs["baseline"] > ANNUAL_DAYS))
    sites = {name: sample_map(speeds, glacier, crs) for name, speeds in maps.items()}
    if python:
        sites[SAME_SITES] = sites[OGIVE].where(sites[ANNUAL_PAIRS]["vx"].notna(), axis=0)
    return sites


def compare_sites(sites: pd.DataFrame) -> pd.DataFrame:
    """Return a row for each site of `sample_map`: both speeds, and how the map differs from the stakes [m/yr]."""
    miss_x, miss_y = sites["vx"] - sites["stake_vx"], sites["vy"] - sites["stake_vy"]
    stake_speed = np.hypot(sites["stake_vx"], sites["stake_vy"])
    columns = {
        "height [m]": sites["height"].round().astype(int),
        "stakes": stake_speed,
        "map": np.hypot(sites["vx"], sites["vy"]),
        "along the flow": (miss_x * sites["stake_vx"] + miss_y * sites["stake_vy"]) / stake_speed,
        "difference": np.hypot(miss_x, miss_y),
        "1σ": np.hypot(sites["vx_error"], sites["vy_error"]) / np.sqrt(2),
    }
    return pd.DataFrame(columns)


def score_sites(sites: pd.DataFrame) -> dict[str, float]:
    """Score the sites of `sample_map` at which the map has a value [m/yr]."""
    valid = sites.dropna(subset=["vx", "vy"])
    counts = {"sites": len(sites), "with a value": len(valid)}
    if valid.empty:
        return counts
    compared = compare_sites(valid)
    misses = valid[["vx", "vy"]].to_numpy() - valid[["stake_vx", "stake_vy"]].to_numpy()
    errors = valid[["vx_error", "vy_error"]].to_numpy()
    rmse = np.sqrt(np.mean(compared["difference"] ** 2))
    return counts | {
        "speed": compared["stakes"].mean(),
        "bias": compared["along the flow"].mean(),
        "median": compared["difference"].median(),
        "RMSE": rmse,
        "inside [%]": 100 * np.mean(np.abs(misses) < 1.96 * errors) if np.isfinite(errors).all() else np.nan,
        "median 1σ": np.median(errors),
        "σ/RMSE": np.sqrt(2) * compared["1σ"].mean() / rmse,
    }


def tabulate(folder: Path, *, with_sites: bool = False) -> dict[str, pd.DataFrame]:
    """Return the table of all glaciers and maps and, if asked for, one of each glacier's sites."""
    rows, details = [], {}
    for glacier in GLACIERS:
        maps = sample_maps(glacier, folder)
        rows += [{"glacier": glacier, "map": name} | score_sites(sites) for name, sites in maps.items()]
        if with_sites:
            details[f"{glacier}, by site [m/yr]"] = compare_sites(maps[OGIVE]).reset_index()
    return {TITLE: pd.DataFrame(rows)} | details


def main() -> None:
    """Print the tables."""
    parser = make_parser(__doc__)
    parser.add_argument("--sites", action="store_true", help="also print a line for each site")
    arguments = parser.parse_args()
    with runs_folder(arguments.keep) as folder:
        print(to_markdown(tabulate(folder, with_sites=arguments.sites)))


if __name__ == "__main__":
    main()

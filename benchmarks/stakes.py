"""Mean maps of default runs against stakes that GLAMOS surveyed on the ice; needs OGIVE_DATA, prints Markdown tables.

    python benchmarks/stakes.py [--keep FOLDER] [--sites]

A site holds the stakes that stood within 70 m of each other in 2015 to 2018. Its velocity is their whole displacement
over their whole time, and it is compared with the map's cell at the middle of their paths. The images are slightly
stretched, so that cell may lie 50 m from the stakes.

The bias is the mean difference along the stakes' flow: below zero, the map is too slow. Median and RMSE are of the
length of the vector difference. "Inside" counts the components whose 95 % interval holds the stakes' value.

Stakes: GLAMOS (2025), Swiss Glacier Flow Velocity, release 2025, doi:10.18750/flowvelocity.2025.r2025.
"""

from pathlib import Path

import numpy as np
import pandas as pd
import pyproj
import xarray as xr
from default_runs import DATA, make_parser, run_glacier, runs_folder

import ogive as og
from ogive.run.report import to_markdown

GLAMOS = DATA / "truth/glamos_stakes"
GLACIERS = {
    "Rhone": DATA / "imagery/swiss_s2_rhone",
    "Silvretta": GLAMOS / "swiss_s2_silvretta",
    "Giétro": GLAMOS / "swiss_s2_gietro",
    "Schwarzberg": GLAMOS / "swiss_s2_schwarzberg",
}
SURVEY_CRS = "EPSG:21781"
"""LV03, the Swiss grid of the surveys."""


def read_sites(glacier: str, crs: pyproj.CRS) -> pd.DataFrame:
    """Return a row for each site: `x`, `y` and `height` [m], and `stake_vx`, `stake_vy` along this CRS [m/yr]."""
    surveys = pd.read_csv(GLAMOS / "stakes.csv", index_col="site")
    surveys = surveys[surveys["glacier"] == GLACIERS[glacier].name.removeprefix("swiss_s2_")]
    # Both ends are projected, since the axes of the map are turned against those of the survey.
    to_map = pyproj.Transformer.from_crs(SURVEY_CRS, crs, always_xy=True)
    x1, y1 = to_map.transform(surveys["east"], surveys["north"])
    x2, y2 = to_map.transform(surveys["east"] + surveys["d_east"], surveys["north"] + surveys["d_north"])
    paths = surveys.assign(x=(x1 + x2) / 2, y=(y1 + y2) / 2, dx=x2 - x1, dy=y2 - y1)
    by_site = paths.groupby("site")
    totals = by_site[["dx", "dy", "days"]].sum()
    years = totals["days"] / og.grid.YEAR_DAYS
    places = by_site[["x", "y", "height"]].mean()
    return places.assign(stake_vx=totals["dx"] / years, stake_vy=totals["dy"] / years)


def sample_map(mean: xr.Dataset, glacier: str) -> pd.DataFrame:
    """Return the sites of a glacier with the map's vector and errors, which are NaN in a gap and off the map."""
    sites = read_sites(glacier, pyproj.CRS(mean["mapping"].attrs["crs_wkt"]))
    layers = mean[["vx", "vy", "vx_error", "vy_error"]].reset_coords(drop=True).compute()
    cells = layers.interp(x=sites["x"].to_xarray(), y=sites["y"].to_xarray(), method="nearest")
    return sites.assign(**{name: cells[name].values for name in layers})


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
    valid = sites.dropna()
    counts = {"sites": len(sites), "with a value": len(valid)}
    if valid.empty:
        return counts
    compared = compare_sites(valid)
    misses = valid[["vx", "vy"]].to_numpy() - valid[["stake_vx", "stake_vy"]].to_numpy()
    errors = valid[["vx_error", "vy_error"]].to_numpy()
    return counts | {
        "bias": compared["along the flow"].mean(),
        "median": compared["difference"].median(),
        "RMSE": np.sqrt(np.mean(compared["difference"] ** 2)),
        "inside [%]": 100 * np.mean(np.abs(misses) < 1.96 * errors),
        "median 1σ": np.median(errors),
    }


def tabulate(folder: Path, *, with_sites: bool = False) -> dict[str, pd.DataFrame]:
    """Return the table of all glaciers and, if asked for, one of each glacier's sites."""
    rows, details = [], {}
    for glacier, data in GLACIERS.items():
        mean = og.open_velocity(run_glacier(data, folder) / "map.zarr")
        sites = sample_map(mean, glacier)
        rows.append({"glacier": glacier} | score_sites(sites))
        if with_sites:
            details[f"{glacier}, by site [m/yr]"] = compare_sites(sites).reset_index()
    return {"Mean maps against stakes [m/yr]": pd.DataFrame(rows)} | details


def main() -> None:
    """Print the tables."""
    parser = make_parser(__doc__)
    parser.add_argument("--sites", action="store_true", help="also print a line for each site")
    arguments = parser.parse_args()
    with runs_folder(arguments.keep) as folder:
        print(to_markdown(tabulate(folder, with_sites=arguments.sites)))


if __name__ == "__main__":
    main()

"""Every kernel on two real glaciers, chosen by nothing but its name; needs OGIVE_DATA, prints Markdown tables.

    python -m benchmarks.maps.kernels [--keep FOLDER]

Yahtse's icefall moves up to 23 px between two Landsat images. It has no ground truth, so the default kernel is the
reference, and "inside" allows for the errors of both. Rhone has stakes: see `stakes.py`. All runs take about an hour.
"""

from pathlib import Path

import numpy as np
import pandas as pd
import rioxarray
import xarray as xr

import ogive as og
from benchmarks.default_runs import make_parser, run_once, runs_folder
from benchmarks.maps import stakes
from ogive.kernels import KERNELS
from support import DATA
from support.markdown import to_markdown

YAHTSE = "imagery/yahtse_landsat8_2016"
DATES = ("20160718", "20160803")
BOX = (475_000, 6_667_500, 484_000, 6_677_000)
DEFAULT = "multipass"
FAST, ICEFALL = 2500, 4500
"""The lowest speeds of the cells that are scored, and of the icefall among them [m/yr]."""
TOLERANCE = 0.15
"""A cell of the icefall is measured if its speed is within this fraction of the reference."""


def map_yahtse(kernel: str, folder: Path) -> xr.Dataset:
    """Return a kernel's map of the icefall and its surroundings."""
    images = folder / "yahtse_icefall"
    if not images.exists():
        images.mkdir()
        for date, path in zip(DATES, sorted((DATA / YAHTSE).glob("*.TIF")), strict=True):
            with rioxarray.open_rasterio(path) as image:
                image.rio.clip_box(*BOX).rio.to_raster(images / f"{date}.tif")
    run = run_once(folder / f"yahtse_{kernel}", source=images, kernel=kernel, workers=1)
    return og.open_velocity(run / "map.zarr").compute()


def score_yahtse(kernel: str, folder: Path) -> dict[str, float]:
    """Compare a kernel with the default one on fast ice. A "stopped" cell is three errors below half the speed."""
    reference = map_yahtse(DEFAULT, folder)
    found = map_yahtse(kernel, folder).reindex_like(reference, method="nearest")
    is_fast = reference["v"].values > FAST
    ours, theirs = (
        pd.DataFrame({name: mean[name].values[is_fast] for name in mean if mean[name].dims == ("y", "x")})
        for mean in (found, reference)
    )
    is_valid = ours["v"].notna()
    misses = (ours[["vx", "vy"]] - theirs[["vx", "vy"]])[is_valid].to_numpy()
    errors, their_errors = (table.loc[is_valid, ["vx_error", "vy_error"]].to_numpy() for table in (ours, theirs))
    is_close = (ours["v"] / theirs["v"] - 1).abs() < TOLERANCE
    return {
        "valid [%]": 100 * is_valid.mean(),
        "icefall [%]": 100 * is_close[theirs["v"] > ICEFALL].mean(),
        "stopped [%]": 100 * (ours["v"] + 3 * ours["v_error"] < theirs["v"] / 2).mean(),
        "bias": (ours["v"] - theirs["v"]).mean(),
        "RMSE": np.sqrt((misses**2).sum(1).mean()),
        "inside [%]": 100 * np.mean(np.abs(misses) < 1.96 * np.hypot(errors, their_errors)),
        "median 1σ": np.median(errors),
    }


def score_rhone(kernel: str, folder: Path) -> dict[str, float]:
    """Compare a kernel's map with the stakes."""
    data = stakes.GLACIERS["Rhone"]
    outline = {"ice": data / "outline.geojson"}
    run = run_once(folder / f"rhone_{kernel}", source=data / "images", stable=outline, kernel=kernel)
    return stakes.score_sites(stakes.sample_map(og.open_velocity(run / "map.zarr"), "Rhone"))


def tabulate(folder: Path) -> dict[str, pd.DataFrame]:
    """Return a table for each glacier, with a row for each kernel [m/yr]."""
    return {
        "Yahtse": pd.DataFrame([{"kernel": name} | score_yahtse(name, folder) for name in KERNELS if name != DEFAULT]),
        "Rhone": pd.DataFrame([{"kernel": name} | score_rhone(name, folder) for name in KERNELS]),
    }


def main() -> None:
    """Print the tables."""
    with runs_folder(make_parser(__doc__).parse_args().keep) as folder:
        print(to_markdown(tabulate(folder)))


if __name__ == "__main__":
    main()

"""Mean maps of default runs on real mountain glaciers; needs OGIVE_DATA, and prints Markdown tables.

    python -m benchmarks.maps.mean_maps [--keep FOLDER]

Swiss glaciers: beside the map of Millan and others (2022), which is smooth, noisy in basins, and no ground truth. With
AUTORIFT_PYTHON (see real_pairs.py), autoRIFT matches the same pairs, and its map is their median. "Fastest 5 %" is the
speed that 5 % of the points exceed after a median of 3 x 3 points: it falls if a map is blurred, and rises with false
patches on still ice. Where two orbits have enough pairs, their maps are also compared with each other.
A spike is a point that differs from its neighbours by 15 m/yr and 50 %. "Slow" and "fast" are the median differences
where the published speed is below and above 30 m/yr; a gap counts as infinitely wrong. "Ratio" is our speed over the
published one on the fast ice. "Inside" ignores the error of the published map.
Khumbu: hillshades, with rock that must stand still.
Perito Moreno: two maps of one period from halves of the images, with and without rock. Their errors allow for unseen
seasons, which both halves lack alike, so the halves agree better than their errors suggest.
The mean map was developed on all these glaciers.
"""

import json
import os
import subprocess
import tempfile
import warnings
from collections.abc import Iterable
from pathlib import Path

import geopandas as gpd
import numpy as np
import pandas as pd
import pyproj
import rasterio
import shapely
import xarray as xr

import ogive as og
from benchmarks.default_runs import make_parser, run_glacier, run_once, runs_folder
from benchmarks.intervals.errors import perito_moreno
from benchmarks.maps.mean_maps_orbits import compare_orbits
from benchmarks.matching.real_pairs_methods import WORKER
from ogive.core.grid import YEAR_DAYS
from support import DATA
from support.markdown import to_markdown

SWISS = {
    "Oberaletsch": "oberaletsch",
    "Fiescher": "fiescher_be",
    "Obers Ischmeer": "obers_ischmeer",
    "Rhone": "rhone",
    "Morteratsch": "morteratsch",
    "Trift": "trift",
    "Zmutt": "zmutt",
    "Gauli": "gauli",
    "Plaine Morte": "plaine_morte",
}
UTM, FAST = 32632, 30.0
MISPLACED = (-50.0, 50.0)
"""The published file lies so far east and north of its outlines [m]."""
KHUMBU, ICEFALL = (86.80, 27.91, 86.93, 28.02), {"x": slice(487_000, 487_700), "y": slice(3_097_000, 3_096_200)}


def run_swiss(name: str, folder: Path) -> tuple[Path, Path]:
    """Return the folders of a Swiss glacier's data and of its run."""
    data = DATA / "imagery" / f"swiss_s2_{SWISS[name]}"
    return data, run_glacier(data, folder)


def track_with_autorift(python: str, data: Path, run: Path) -> xr.Dataset:
    """Return autoRIFT's vectors for the pairs of a run, which keeps them."""
    kept = run / "autorift.nc"
    if not kept.exists():
        unfinished = kept.with_suffix(".partial")
        match_with_autorift(python, data, og.open_velocity(run / "velocity.zarr")).to_netcdf(unfinished)
        unfinished.replace(kept)
    return xr.load_dataset(kept)


def match_with_autorift(python: str, data: Path, velocity: xr.Dataset) -> xr.Dataset:
    """Return autoRIFT's vectors for the pairs of a velocity cube, with chips of 16 to 64 px every 8 px."""
    files = {file.stem: str(file) for file in (data / "images").glob("*.tif")}
    with tempfile.TemporaryDirectory() as folder:
        jobs = [
            {"files": [next(file for stem, file in files.items() if stem.startswith(scene)) for scene in scenes]}
            | {"chips": [16, 32, 64], "spacing": 8, "centre": 4, "sparse": 1, "output": f"{folder}/{k}.npz"}
            for k, scenes in enumerate(zip(velocity["image_id1"].values, velocity["image_id2"].values, strict=True))
        ]
        command = [python, "-W", "ignore", WORKER]  # autoRIFT warns of every cell without data
        subprocess.run(command, input=json.dumps(jobs), text=True, stdout=subprocess.DEVNULL, check=True)
        fields = [np.stack([(saved := np.load(job["output"]))["dx"], -saved["dy"]]) for job in jobs]
    with rasterio.open(jobs[0]["files"][0]) as image:
        place = image.transform
    days = velocity["date_dt"].values
    vx, vy = np.stack(fields, axis=1) * place.a * YEAR_DAYS / days[:, None, None]
    rows, columns = (4 + 8 * np.arange(n) for n in vx.shape[1:])
    coordinates = {"y": place.f + place.e * rows, "x": place.c + place.a * columns, "baseline": ("pair", days)}
    return xr.Dataset({"vx": (("pair", "y", "x"), vx), "vy": (("pair", "y", "x"), vy)}, coordinates)


def take_median(pairs: xr.Dataset, dimension: str = "pair") -> xr.Dataset:
    """Return the plainest map of some pairs: the median of each component."""
    with warnings.catch_warnings(action="ignore", category=RuntimeWarning):  # cells without a vector
        return pairs[["vx", "vy"]].compute().median(dimension)


def score_swiss(speeds: xr.Dataset, data: Path, crs: pyproj.CRS) -> dict[str, float]:
    """Score a map at the nodes of a grid of 100 m that lie 50 m inside the outline; gaps count as infinitely wrong."""
    ice = gpd.read_file(data / "outline.geojson").to_crs(UTM).make_valid().union_all().buffer(-50)
    if (data / "millan.nc").exists():
        file = xr.load_dataset(data / "millan.nc")
        x, y = np.meshgrid(file["x"].values - MISPLACED[0], file["y"].values - MISPLACED[1])
        published = file["millan_vx"].values + 1j * file["millan_vy"].values
    else:
        x, y = np.meshgrid(*(np.arange(ice.bounds[k], ice.bounds[k + 2], 100.0) for k in (0, 1)))
        published = np.zeros(x.shape, complex)
    on_map = dict(zip("xy", map(xr.DataArray, pyproj.Transformer.from_crs(UTM, crs, always_xy=True).transform(x, y))))
    names = [name for name in ("vx", "vy", "vx_error", "vy_error") if name in speeds]
    at = speeds[names].reset_coords(drop=True).interp(on_map, method="nearest")
    inside = shapely.contains_xy(ice, x, y)
    flow = np.where(inside, at["vx"].values + 1j * at["vy"].values, np.nan)
    valid, known = np.isfinite(flow), inside & (np.abs(published) > 0)
    windows = np.lib.stride_tricks.sliding_window_view(np.pad(flow, 1, constant_values=np.nan), (3, 3))
    with warnings.catch_warnings(action="ignore"):
        windows = np.where(np.isfinite(windows), windows, np.nan * (1 + 1j))
        around = np.nanmedian(windows.real, (2, 3)) + 1j * np.nanmedian(windows.imag, (2, 3))
    is_spike = np.abs(flow - around) > np.maximum(15, np.abs(around) / 2)
    row = {"valid [%]": 100 * valid[inside].mean(), "spikes [%]": 100 * is_spike[valid].mean()}
    sigma = (
        np.hypot(at["vx_error"], at["vy_error"]).values / np.sqrt(2) if "vx_error" in at else np.full(x.shape, np.nan)
    )
    row["median 1σ"] = np.median(sigma[valid])
    smoothed_speed = np.where(valid, np.abs(around), 0)
    row["fastest 5 %"] = np.percentile(smoothed_speed[inside], 95)
    if not known.any():
        return row
    miss, is_fast, both = np.where(valid, np.abs(flow - published), np.inf), np.abs(published) > FAST, known & valid
    return row | {
        "slow": np.median(miss[known & ~is_fast]),
        "fast": np.median(miss[known & is_fast]),
        "ratio": np.median(np.nan_to_num((flow[known & is_fast] / published[known & is_fast]).real)),
        "bias": np.mean(((flow - published) * np.exp(-1j * np.angle(published))).real[both]),
        "median difference": np.median(miss[both]),
        "RMS difference": np.sqrt(np.mean(miss[both] ** 2)),
        "σ/RMSE": np.sqrt(2) * sigma[both].mean() / np.sqrt(np.mean(miss[both] ** 2)),
        # A circle of 2.45 sigma holds 95 %.
        "inside [%]": 100 * np.mean(miss[both] < 2.45 * sigma[both]) if "vx_error" in at else np.nan,
    }


def tabulate_swiss(folder: Path, names: Iterable[str] = SWISS) -> pd.DataFrame:
    """Return a row for each Swiss glacier and map."""
    rows = []
    for name in names:
        data, run = run_swiss(name, folder)
        mean, series = (og.open_velocity(run / store) for store in ("map.zarr", "series.zarr"))
        maps = {"ogive": mean.compute(), "median of its series": og.export.map_at(series, ["vx", "vy"])}
        if (python := os.environ.get("AUTORIFT_PYTHON")) and (data / "millan.nc").exists():
            maps["autoRIFT"] = take_median(track_with_autorift(python, data, run))
        crs = pyproj.CRS(mean["mapping"].attrs["crs_wkt"])
        rows += [{"glacier": name, "map": kind} | score_swiss(speeds, data, crs) for kind, speeds in maps.items()]
    return pd.DataFrame(rows)


def tabulate_orbits(folder: Path) -> pd.DataFrame:
    """Return a row for each Swiss glacier that has a map from each of two orbits."""
    rows = []
    for name in SWISS:
        data, run = run_swiss(name, folder)
        velocity = og.open_velocity(run / "velocity.zarr").compute()
        if scores := compare_orbits(velocity, data / "outline.geojson"):
            rows.append({"glacier": name} | scores)
    return pd.DataFrame(rows)


def tabulate_khumbu(folder: Path) -> pd.DataFrame:
    """Return the scores on rock, and the values in the icefall."""
    outlines = DATA / "outlines/rgi60_15_everest/15_rgi60_glacier_outlines.gpkg"
    images = DATA / "imagery/khumbu_hillshades/images"
    mean = og.open_velocity(
        run_once(folder / "khumbu", area=KHUMBU, source=images, stable={"ice": outlines}) / "map.zarr"
    )
    rock, icefall = (
        mean.where(og.masks.stable(mean, ice=outlines)),
        mean.where(og.masks.ice(outlines, mean)).sel(ICEFALL),
    )
    row = _summarize(*(np.ravel([rock[f"{c}{part}"] for c in ("vx", "vy")]) for part in ("", "_error")))
    row["valid [%]"] = 100 * float(rock["v"].count() / og.masks.stable(mean, ice=outlines).sum())
    figures = {
        f"icefall, {how} {name}": float(getattr(icefall[name].compute(), how)())
        for name in ("v", "v_error")
        for how in ("median", "max")
    }
    return pd.DataFrame([row | figures])


def tabulate_perito_moreno(folder: Path) -> pd.DataFrame:
    """Compare the maps of the even and the odd dates on the ice."""
    (cases, ice), rows = perito_moreno(folder), []
    for name in ("rock", "no rock, by the ice"):
        dates = [cases[name][f"acquisition_date_img{k}"].values for k in (1, 2)]
        numbers = np.unique(dates, return_inverse=True)[1].reshape(2, -1) % 2
        one, other = (og.mean_map(cases[name].isel(mid_date=(numbers == k).all(0))).where(ice) for k in (0, 1))
        differences = np.ravel([one[c] - other[c] for c in ("vx", "vy")])
        errors = np.ravel([np.hypot(one[f"{c}_error"], other[f"{c}_error"]) for c in ("vx", "vy")])
        valid = 100 * np.isfinite(differences).sum() / (2 * int(ice.sum()))
        rows.append(
            {"errors from": name, "median speed": float(one["v"].median())}
            | _summarize(differences, errors)
            | {"valid [%]": valid}
        )
    return pd.DataFrame(rows)


def _summarize(misses: np.ndarray, errors: np.ndarray) -> dict[str, float]:
    misses, errors = misses[np.isfinite(misses)], errors[np.isfinite(misses)]
    return {
        "bias": misses.mean(),
        "RMSE": np.sqrt(np.mean(misses**2)),
        "median miss": np.median(np.abs(misses)),
        "median width": 3.92 * np.median(errors),
        "inside [%]": 100 * np.mean(np.abs(misses) < 1.96 * errors),
    }


def main() -> None:
    """Print the tables."""
    keep = make_parser(__doc__).parse_args().keep
    with runs_folder(keep) as folder, tempfile.TemporaryDirectory(prefix="ogive-bench-") as name:
        tables = {
            "Swiss glaciers [m/yr]": tabulate_swiss(folder),
            "Swiss glaciers, the maps of separate orbits [m/yr]": tabulate_orbits(folder),
            "Khumbu, rock and icefall [m/yr]": tabulate_khumbu(folder),
            "Perito Moreno, two halves of the images [m/yr]": tabulate_perito_moreno(Path(name)),
        }
    print(to_markdown(tables))


if __name__ == "__main__":
    main()

"""Speed, flux and errors of narrow glaciers: real textures, moved by known flow (`narrow_valleys.py`).

    python -m benchmarks.matching.narrow [--tuning] [--conditions N]

Five images go through the steps of a default run; its mean map and every window of its series are scored. The textures
are those that no constant was chosen on, unless --tuning is given. All figures are per cent:

    centre   speed in the middle third of the width, of the truth there
    mean     mean speed of the ice cells that have a value, of the true mean of all: gaps at the margins show
    flux     through gates across the valley, of the truth; gaps are interpolated, and half of the ice must be valid
    valid    ice cells with a value
    inside   values whose 95 % interval holds the truth; "margin": those within 120 m of the rock
    RMSE, sigma   error of the velocity along the flow and the median stated one, of the centre speed

Icefalls and the ends of tongues are scored within 320 m of their middle, on all outlined ground:

    bias     mean error along the valley, of the centre speed: on the top of the icefall, or in the last 100 m of ice
    bare     mean absolute speed of the first 150 m of bare ground, of the centre speed

An icefall is five times as fast as the ice around it. A tongue ends inside an outline that goes on over bare ground,
whose first 150 m then seem to move.
"""

import argparse
import logging
import tempfile
import warnings
from itertools import product
from pathlib import Path

import numpy as np
import pandas as pd
import rasterio
import xarray as xr
from scipy.interpolate import griddata

import ogive as og
from benchmarks.matching.narrow_valleys import (
    CHANGES,
    CONDITIONS,
    PIXEL_M,
    SCORING,
    SIZE,
    TUNING,
    WIDTHS_M,
    Valley,
    make_valley,
)
from ogive.cube._masks import as_mask
from ogive.track._ice import choose_step

PLACE = {"crs": 32632, "transform": rasterio.Affine(PIXEL_M, 0, 500_000, 0, -PIXEL_M, 5_100_000)}
METHODS = ("square chips", "with an outline", "without an outline")
_EDGE_PX, _CHANGE_PX = 24, 32


def write_images(valley: Valley, folder: Path) -> None:
    """Write the images of a valley to `folder`/images, and its outline to `folder`/ice.tif."""
    (folder / "images").mkdir()
    names = [f"images/{pd.Timestamp('2022-06-01') + pd.Timedelta(days=day):%Y%m%d}" for day in valley.days]
    for name, pixels in zip([*names, "ice"], [*valley.render()[0], valley.outline()], strict=True):
        with rasterio.open(folder / f"{name}.tif", "w", "GTiff", SIZE, SIZE, 1, dtype="uint16", **PLACE) as file:
            file.write(pixels.astype(np.uint16), 1)


def make_cube(valley: Valley) -> xr.Dataset:
    """Return the images of a valley as a cube in memory."""
    with tempfile.TemporaryDirectory() as folder:
        write_images(valley, Path(folder))
        return og.open_cube(og.local_items(Path(folder, "images"))).load()


def measure(valley: Valley, cube: xr.Dataset, method: str) -> dict[str, xr.Dataset]:
    """Return the series and the mean map of a valley. All methods get the same stable ground."""
    ice = dict(zip(METHODS, (None, valley.outline(), "auto"), strict=True))[method]
    kernel = og.Multipass(step=choose_step(ice) if method == "with an outline" else 8, max_shift=32)
    raw = og.track(cube, og.make_pairs(cube, days=(5, 430)), kernel, ice=ice).compute(scheduler="synchronous")
    stable = ~valley.is_ice(*valley.to_valley(*locate_cells(raw)), wider=32)
    velocity = og.filters.local_median(og.correct.stable_ground(raw, as_mask(stable, raw)))
    cells = tuple(k.astype(int).clip(max=SIZE - 1) for k in locate_cells(raw))
    mean = og.mean_map(velocity, ice=as_mask(ice[cells], raw) if method == "with an outline" else None)
    return {"series": og.invert(velocity, mean=mean).compute(scheduler="synchronous"), "map": mean.expand_dims("time")}


def locate_cells(result: xr.Dataset) -> tuple[np.ndarray, np.ndarray]:
    """Return the middles of the cells in the image [px]."""
    corner = PLACE["transform"]
    return np.meshgrid((corner.f - result.y) / PIXEL_M, (result.x - corner.c) / PIXEL_M, indexing="ij")


def score(valley: Valley, series: xr.Dataset) -> dict[str, float]:
    """Return the figures of a series."""
    y, x = locate_cells(series)
    series = series.isel(time=series["vx"].notnull().mean(("y", "x")) > 0.1)
    (u, v), truth = valley.to_valley(y, x), valley.velocity(y, x)
    speed, measured = np.hypot(*truth), np.array([-series["vy"], series["vx"]])
    ice = (speed > 0) & (np.minimum(y, x) > _EDGE_PX) & (np.maximum(y, x) < SIZE - _EDGE_PX)
    direction = (truth / np.where(speed > 0, speed, 1))[:, None]
    along, errors = (measured * direction).sum(0), np.array([series["vy_error"], series["vx_error"]])
    valid, inside = ice & np.isfinite(along), np.abs(measured - truth[:, None]) <= 1.96 * errors
    # Each component counts as far as the ice flows that way: across the flow, any interval holds.
    inside, sigma = (inside * direction**2).sum(0), np.hypot(*(errors * direction))
    centre = valid & (np.abs(valley.locate(u, v)).min(0) < 1 / 3)
    inner = valley.is_ice(u, v, -12) if valley.width_m > 240 else np.zeros_like(ice)
    with warnings.catch_warnings(action="ignore", category=RuntimeWarning):  # means of no cells
        figures = {
            "centre": along[centre].sum() / (speed * centre).sum(),
            "mean": along[valid].mean() / speed[ice].mean(),
            "flux": _measure_flux(valley, u, v, np.nanmean(measured, 1)) if valid[:, ice].mean() > 0.5 else np.nan,
            "valid": valid[:, ice].mean(),
            "inside": inside[valid].mean(),
            "margin": inside[valid & ~inner].mean(),
            "RMSE": np.sqrt(((along - speed)[valid] ** 2).mean()) / valley.speed,
            "sigma": np.median(sigma[valid]) / valley.speed,
        }
    return {name: 100 * float(value) for name, value in figures.items()}


def score_change(valley: Valley, series: xr.Dataset) -> dict[str, float]:
    """Return the figures of a series around an icefall or the end of a tongue."""
    y, x = locate_cells(series)
    series = series.isel(time=series["vx"].notnull().mean(("y", "x")) > 0.1)
    (u, v), angle = valley.to_valley(y, x), np.radians(valley.angle)
    down_valley = np.reshape([np.cos(angle), np.sin(angle)], (2, 1, 1, 1))
    misses = np.array([-series["vy"], series["vx"]]) - valley.velocity(y, x)[:, None]
    errors = np.array([series["vy_error"], series["vx_error"]])
    inside, miss = ((np.abs(misses) <= 1.96 * errors) * down_valley**2).sum(0), (misses * down_valley).sum(0)
    near = valley.is_ice(u, v) & (np.abs(u) < _CHANGE_PX)
    valid = near & np.isfinite(miss)
    top = np.abs(u) < 6 if valley.change == "icefall" else (u > -10) & (u <= 0)
    with warnings.catch_warnings(action="ignore", category=RuntimeWarning):  # means of no cells
        figures = {
            "bias": miss[valid & top].mean() / valley.speed,
            "bare": np.abs(miss[valid & valley.is_bare(u) & (u < 15)]).mean() / valley.speed,
            "valid": valid[:, near].mean(),
            "inside": inside[valid].mean(),
            "RMSE": np.sqrt((miss[valid] ** 2).mean()) / valley.speed,
            "sigma": np.median(np.hypot(*(errors * down_valley))[valid]) / valley.speed,
        }
    return {name: 100 * float(value) for name, value in figures.items()}


def _measure_flux(valley: Valley, u: np.ndarray, v: np.ndarray, velocity: np.ndarray) -> float:
    """Return the flux through five gates that end 80 m into the rock, as a share of the truth; the depth is uniform."""
    down_valley = np.cos(np.radians(valley.angle)) * velocity[0] + np.sin(np.radians(valley.angle)) * velocity[1]
    gates, known = np.mgrid[-40:41:20, -80:80:0.25], np.isfinite(down_valley)
    gates = gates[:, valley.is_ice(*gates, wider=8)]
    return np.nansum(griddata((u[known], v[known]), down_valley[known], gates.T)) / valley.flow(*gates)[0].sum()


def tabulate(cases, methods=METHODS) -> pd.DataFrame:
    """Return a row for each result, method and each case (condition, width, texture)."""
    rows = []
    for condition, width, texture in cases:
        valley = make_valley(condition, width, texture)
        cube, scorer = make_cube(valley), score_change if condition in CHANGES else score
        for method in methods:
            if method == "with an outline" or not (valley.outline_off_m or valley.shrunk_m):
                labels = {"method": method, "condition": condition, "width": width}
                results = measure(valley, cube, method).items()
                rows += [{"result": name} | labels | scorer(valley, result) for name, result in results]
    return pd.DataFrame(rows)


def compare_stacks(texture: str, noise: float) -> pd.DataFrame:
    """Score the raw vectors of six pairs of 20 days on a very faint glacier of 250 m, one by one and as a stack."""
    valley, rows = Valley(250, texture, 30, days=tuple(range(0, 121, 20)), noise=noise, rock_contrast=6), {}
    cube, kernel = make_cube(valley), og.Multipass(max_shift=32)
    for name, stack in (("single pairs", None), ("stack", [range(6)])):
        raw = og.track(cube, og.make_pairs(cube, days=(5, 25)), kernel, ice=valley.outline(), stack=stack).compute()
        vectors = {c: raw[c] - raw[c].median(("y", "x")) for c in ("vx", "vy")}
        errors = {f"{c}_error": raw[f"{c}_error_px"] for c in vectors}
        rows[name] = score(valley, xr.Dataset(vectors | errors).rename(mid_date="time"))
    return pd.DataFrame(rows).T


def list_cases(textures: list[str], conditions: int = len(CONDITIONS)) -> list[tuple[str, int, str]]:
    """Return plain parabolic flow on both textures, and the other conditions on each in turn."""
    cases = product(enumerate(list(CONDITIONS)[:conditions]), enumerate(WIDTHS_M), enumerate(textures))
    return [(c, w, t) for (i, c), (j, w), (k, t) in cases if i == 0 or (i + j + k) % 2 == 0]


def list_changes(textures: list[str]) -> list[tuple[str, int, str]]:
    """Return the icefalls and tongues from 150 m wide, on each texture in turn."""
    cases = product(enumerate(CHANGES), enumerate(WIDTHS_M[1:]))
    return [(condition, width, textures[(i + j) % 2]) for (i, condition), (j, width) in cases]


def print_tables(table: pd.DataFrame) -> None:
    """Print the means by width and by condition."""
    for title, rows, key in (
        ("Parabolic flow", table[table["condition"] == "parabolic flow"], "width"),
        ("All conditions", table, "width"),
        ("Widths from 150 m", table[table["width"] >= 150].drop(columns="width"), "condition"),
    ):
        print(
            title,
            rows.groupby(["result", "method", key]).mean(numeric_only=True).round(1).to_string(),
            sep="\n",
            end="\n\n",
        )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--tuning", action="store_true", help="use the textures that the constants were chosen on")
    parser.add_argument("--conditions", type=int, default=len(CONDITIONS), help="only the first so many")
    arguments = parser.parse_args()
    logging.getLogger("ogive").setLevel(logging.ERROR)
    chosen = TUNING if arguments.tuning else SCORING
    print_tables(tabulate(list_cases(chosen, arguments.conditions)))
    changes = tabulate(list_changes(chosen)).drop(columns="width").groupby(["result", "method", "condition"])
    print("Icefalls and the ends of tongues", changes.mean().round(1).to_string(), sep="\n", end="\n\n")
    stacks = pd.concat({texture: compare_stacks(texture, 1.0) for texture in chosen})
    print("Noise as strong as the texture", stacks.round(1).to_string(), sep="\n")

"""The constants of the mean map, each chosen with one of nine Swiss glaciers left out; needs OGIVE_DATA.

    python -m benchmarks.maps.mean_maps_constants [--keep FOLDER]

The images of a glacier are split in two. The map of each half predicts what the cells of the other half show without
their neighbours. That loss rises with noise and with blur alike, and needs no reference. But it rewards errors that
both halves share, such as shadows and standing relief. So the best candidate is the one with the least product of three
figures: the loss, and the differences from the map of Millan and others (2022) on slow and on fast ice. Blur lowers
both differences too, so a candidate must also keep 95 % of the published speed of the fast ice.

The first table gives the scores of each candidate. The second gives, for each glacier, the constants that the other
eight choose, and its own scores with them. The stakes of `stakes.py` have no part in any choice.
"""

from contextlib import ExitStack
from pathlib import Path
from pkgutil import resolve_name
from typing import NamedTuple
from unittest import mock

import numpy as np
import pandas as pd
import pyproj
import xarray as xr

import ogive as og
from benchmarks.default_runs import make_parser, runs_folder
from benchmarks.maps.mean_maps import SWISS, run_swiss, score_swiss
from benchmarks.maps.mean_maps_orbits import split_by_orbit
from support.markdown import to_markdown

PACKAGE = "ogive.invert._mean_fit"
CANDIDATES = {
    "passes.STRAIN_PER_YEAR": (0.035, 0.05, 0.07, 0.1, 0.14),
    "passes.SPEED_FRACTION": (0.075, 0.15, 0.3),
    "offsets.CREEP_PX_PER_YEAR": (0.001, 0.1, 0.3),
    "pairs.MAP_STUCK_PRIOR": (0.5, 0.7, 0.9),
}
WITHOUT_NEIGHBOURS = {"passes.STRAIN_PER_YEAR": 100.0}
MIN_ORBIT_PAIRS = 10
"""With fewer pairs from a second orbit, the halves are the even and the odd dates."""
MIN_RATIO = 0.95
FLOOR = 5.0
"""Differences under about this count as their square, so that a few precise cells do not decide [m/yr]."""


class Glacier(NamedTuple):
    """The pairs of a default run, their two halves, and what the cells of each half show alone."""

    data: Path
    ice: xr.DataArray
    velocity: xr.Dataset
    halves: list[xr.Dataset]
    alone: list[xr.Dataset]


def make_map(velocity: xr.Dataset, ice: xr.DataArray, constants: dict[str, float]) -> xr.Dataset:
    """Return the mean map with some other constants."""
    with ExitStack() as stack:
        for name, value in constants.items():
            stack.enter_context(mock.patch(f"{PACKAGE}.{name}", value))
        return og.mean_map(velocity, ice=ice)


def split_images(velocity: xr.Dataset) -> list[xr.Dataset]:
    """Return two sets of pairs without a common image."""
    orbits = list(split_by_orbit(velocity))
    if min(half.sizes["mid_date"] for half in orbits) >= MIN_ORBIT_PAIRS:
        return orbits
    dates = [velocity[f"acquisition_date_img{k}"].values for k in (1, 2)]
    parity = np.unique(dates, return_inverse=True)[1].reshape(2, -1) % 2
    return [velocity.isel(mid_date=(parity == k).all(0)) for k in (0, 1)]


def load_glacier(name: str, folder: Path) -> Glacier:
    """Read the run of a glacier, which is made unless it is there."""
    data, run = run_swiss(name, folder)
    velocity = og.open_velocity(run / "velocity.zarr").load()
    ice = og.masks.ice(data / "outline.geojson", velocity).compute()
    halves = split_images(velocity)
    return Glacier(data, ice, velocity, halves, [make_map(half, ice, WITHOUT_NEIGHBOURS) for half in halves])


def score(glacier: Glacier, constants: dict[str, float]) -> dict[str, float]:
    """Return the loss by Student's t, and the differences from the published map if there is one."""
    losses = []
    for half, other in zip(glacier.halves, reversed(glacier.alone), strict=True):
        mean = make_map(half, glacier.ice, constants)
        squared = sum((mean[name] - other[name]) ** 2 for name in ("vx", "vy"))
        variance = sum(other[f"{name}_error"] ** 2 - other[f"{name}_stuck_error"] ** 2 for name in ("vx", "vy")) / 2
        is_measured = glacier.ice & (other["flag"] == 0)
        losses.append(np.log1p(squared / (4 * (variance + FLOOR**2))).where(is_measured).values)
    row = {"loss": 100 * np.nanmean(losses)}
    if (glacier.data / "millan.nc").exists():
        mean = make_map(glacier.velocity, glacier.ice, constants)
        scores = score_swiss(mean, glacier.data, pyproj.CRS(mean["mapping"].attrs["crs_wkt"]))
        row |= {name: scores[name] for name in ("slow", "fast", "ratio")}
    return row


def tabulate_candidates(glaciers: dict[str, Glacier]) -> pd.DataFrame:
    """Return a row for each glacier and each value of a constant, with all others as they are."""
    defaults = {name: score(glacier, {}) for name, glacier in glaciers.items()}
    rows = []
    for constant, values in CANDIDATES.items():
        for value in values:
            is_default = value == resolve_name(f"{PACKAGE}.{constant}")
            for name, glacier in glaciers.items():
                scores = defaults[name] if is_default else score(glacier, {constant: value})
                rows.append({"constant": constant, "value": value, "default": is_default, "glacier": name} | scores)
    return pd.DataFrame(rows)


def choose_value(candidates: pd.DataFrame) -> float:
    """Return the best value of one constant; if none keeps the speed of fast ice, the one that comes nearest."""
    means = candidates.groupby("value")[["loss", "slow", "fast", "ratio"]].mean()
    allowed = means[means["ratio"] >= min(MIN_RATIO, means["ratio"].max())]
    return float(allowed[["loss", "slow", "fast"]].prod(axis=1).idxmin())


def tabulate_left_out(glaciers: dict[str, Glacier], candidates: pd.DataFrame) -> pd.DataFrame:
    """Return for each glacier the constants that do best on the others, and its own scores with them."""
    rows = []
    for name, glacier in glaciers.items():
        others = candidates[candidates["glacier"] != name]
        chosen = {constant: choose_value(others[others["constant"] == constant]) for constant in CANDIDATES}
        default = candidates[(candidates["glacier"] == name) & candidates["default"]].iloc[0]
        labels = {constant.partition(".")[2]: f"{value:g}" for constant, value in chosen.items()}
        rows.append({"left out": name} | labels | score(glacier, chosen) | {"loss of the defaults": default["loss"]})
    return pd.DataFrame(rows)


def main() -> None:
    """Print the tables."""
    with runs_folder(make_parser(__doc__).parse_args().keep) as folder:
        glaciers = {name: load_glacier(name, folder) for name in SWISS}
    candidates = tabulate_candidates(glaciers)
    means = candidates.drop(columns="glacier").groupby(["constant", "value", "default"], sort=False).mean()
    tables = {
        "Candidates, means of the glaciers": means.reset_index().astype({"value": str}),
        "Each glacier left out": tabulate_left_out(glaciers, candidates),
    }
    print(to_markdown(tables))


if __name__ == "__main__":
    main()

"""Do the 95 % intervals of vectors and series hold on real images? Needs OGIVE_DATA; prints Markdown tables.

ice: all pairs of nine scenes of Perito Moreno, matched and filtered as a run does, with and without its rock.
ground: stable ground at Yahtse, Berlin and Kaiserberg that took no part in the correction.

Each half of that ground is corrected and calibrated by the other, and matched with `NCC`. On the aerial images of
Kaiserberg rock glacier (Land Tirol), only a tenth of the moving surface matches after 70 years.
"""

import argparse
import logging
import tempfile
from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from benchmarks.intervals.area_errors import DATA, site
from benchmarks.matching.real_pairs_scenes import write_sites
from ogive import validate
from ogive.core import provenance
from support.markdown import to_markdown

INSIDE = "within 1.96σ [%]"


def on_grid(values: np.ndarray, velocity: xr.Dataset) -> xr.DataArray:
    """A mask with the coordinates of a velocity."""
    return velocity["vx"].isel(mid_date=0, drop=True).copy(data=values)


def summarize(check: validate.ErrorCheck, pixel: float | None) -> dict[str, float]:
    """A row of a table, in pixels of this size, or else in m/yr."""
    scores = check.scores
    row = {INSIDE: 100 * scores["coverage_95"], "within 1σ [%]": 100 * scores["coverage_68"]}
    if pixel is None:
        row |= {f"{name} [m/yr]": scores[name.lower()] for name in ("width", "RMSE", "bias")}
    else:
        row |= {f"{name} [px]": scores[f"{name.lower()}_m"] / pixel for name in ("width", "RMSE")}
    return row | {"valid [%]": 100 * scores["valid"]}


def perito_moreno(folder: Path, longest: int = 100) -> tuple[dict[str, xr.Dataset], xr.DataArray]:
    """The pairs of up to so many days, with their errors from each kind of evidence, and the ice."""
    areas = write_sites(DATA, folder / "images")
    cube = og.open_cube(og.local_items(folder / "images" / "perito_moreno"))
    pairs = og.make_pairs(cube, days=(2, longest), same_orbit=False)
    job = og.track(cube, pairs, og.Multipass(), ice="auto")
    raw = og.open_velocity(og.write(job, folder / "raw.zarr", progress=False)).compute()
    rock, filtered = on_grid(areas["valley sides"], raw), og.filters.local_median(raw)
    hidden = rock & xr.DataArray(np.arange(len(pairs)) % 3 == 0, dims="mid_date")
    clouded = raw.assign(vx=raw["vx"].where(~hidden))
    cases = {
        "matching alone": filtered.assign({f"{n}_registration_error": 0 * raw["vx_error"] for n in ("vx", "vy")}),
        "no rock, the sensor's figure": filtered,
        "no rock, by the ice": og.correct.add_registration_error(filtered),
        "rock": og.filters.local_median(og.correct.stable_ground(raw, rock)),
        "rock hidden in every third pair": og.filters.local_median(og.correct.stable_ground(clouded, rock)),
    }
    return cases, on_grid(areas["ice"], raw)


def across_flow(cases: dict[str, xr.Dataset], ice: xr.DataArray) -> pd.DataFrame:
    """Vectors across the flow."""
    return _table("errors from", {name: summarize(validate.across_flow(v, ice), 10.0) for name, v in cases.items()})


def series_halves(cases: dict[str, xr.Dataset], ice: xr.DataArray) -> pd.DataFrame:
    """Differences between two series without a common image."""
    checks = {name: validate.series_halves(velocity, ice, cells=1000) for name, velocity in cases.items()}
    return _table("errors from", {name: summarize(check, None) for name, check in checks.items()})


def withheld_ground(folder: Path, names: tuple[str, ...] = ("Yahtse", "Berlin", "Kaiserberg")) -> pd.DataFrame:
    """Each half of the stable ground, corrected and calibrated by the other."""
    rows = {}
    for name in names:
        matches, stable, noise = site(name, folder)
        mask = on_grid(stable, matches)
        filtered = og.filters.local_median(og.correct.stable_ground(matches, mask), noise=noise)
        check = validate.ground_hold_out(matches, mask, filtered=filtered, cells=20_000)
        rows[name] = summarize(check, provenance.pixel_size(matches))
    return _table("stable ground", rows)


def _table(name: str, rows: dict[str, dict[str, float]]) -> pd.DataFrame:
    return pd.DataFrame(rows).T.rename_axis(name).reset_index()


def main() -> None:
    """Print the tables."""
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args()
    logging.getLogger("ogive").setLevel(logging.ERROR)  # pairs without rock are the point here
    with tempfile.TemporaryDirectory(prefix="ogive-bench-") as name:
        cases, ice = perito_moreno(Path(name))
        tables = {
            "Perito Moreno, vectors across the flow": across_flow(cases, ice),
            "Perito Moreno, two series without a common image": series_halves(cases, ice),
            "Withheld stable ground": withheld_ground(Path(name)),
        }
    print(to_markdown(tables))


if __name__ == "__main__":
    main()

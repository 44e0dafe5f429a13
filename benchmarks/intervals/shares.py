"""The share of each part of the error in the variance of a cell, a month and a mean; prints a Markdown table.

    python -m benchmarks.intervals.shares [--keep FOLDER]

Needs OGIVE_DATA; sets that it lacks are named and left out. Each set gets a default run. A *cell* is one of the mean
map, a *month* is a window of one cell's series, and the *mean* is that of all outlined ice in the map.

The stored parts are taken out one after the other, the inner ones first, and each gets the variance that it takes
along. The *rest* is the noise of matching, and in a mean also the gaps. The shares are averaged over the ice.
"""

from pathlib import Path

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from benchmarks.default_runs import make_parser, run_glacier, runs_folder
from benchmarks.maps.winter import SETS as MOUNTAINS
from ogive.core._velocity.error_parts import COMMON, ROCK, find_parts
from ogive.core._velocity.rock_check import read_check
from support import DATA
from support.markdown import to_markdown

SETS = {
    "Bara Shigri": "unseen/bara_shigri",
    "South Lhonak": "kinds/lhonak_s1",
    "Rhone": "imagery/swiss_s2_rhone",
    "Oberaletsch": "imagery/swiss_s2_oberaletsch",
    "Fiescher": "imagery/swiss_s2_fiescher_be",
    "Obers Ischmeer": "imagery/swiss_s2_obers_ischmeer",
    **MOUNTAINS,
}
COMPONENTS = ("vx", "vy")


def remove_part(result: xr.Dataset, variable: str, outer: str = "") -> xr.Dataset:
    """Return a map or a series without one part of its errors. `outer` is another part that includes it."""
    changed = {}
    for component in COMPONENTS:
        part = result[variable.format(component)]
        for name in (f"{component}_error", outer.format(component)):
            if name in result:
                rest = np.sqrt((result[name] ** 2 - part.fillna(0) ** 2).clip(1e-12))
                changed[name] = result[name].copy(data=rest.values)
        changed[part.name] = xr.zeros_like(part)
    return result.assign(changed)


def list_stages(result: xr.Dataset, kind: str) -> dict[str, xr.Dataset]:
    """Return the result as it is, and as it is left after each part has been taken out."""
    stages = {"all": result}
    if kind == "map" and (check := read_check(result.attrs)):
        result = result.assign(vx_rock_error=check.added_x, vy_rock_error=check.added_y)
        result = remove_part(result, ROCK.variable, COMMON.variable).drop_vars(ROCK.variables)
        stages[ROCK.name] = result
    for part in sorted(find_parts(result, kind), key=lambda part: part.inside is None):
        result = remove_part(result, part.variable, part.inside.variable if part.inside else "")
        stages[part.name] = result
    return stages


def measure_shares(variances: dict[str, np.ndarray]) -> dict[str, float]:
    """Return the median 1 sigma of a component, and the shares [%], from the variances of `list_stages`."""
    total, *_ = left = np.array(list(variances.values()))
    taken = -np.diff(left, axis=0, append=0)
    shares = {name: 100 * np.nanmean(part / total) for name, part in zip([*variances, "Rest"][1:], taken)}
    return {"1σ": np.sqrt(np.nanmedian(total) / 2)} | shares


def score_run(output: Path, outline: Path) -> list[dict]:
    """Return the rows of a run's cells, months and mean."""
    maps = list_stages(og.open_velocity(output / "map.zarr").compute(), "map")
    series = list_stages(og.open_velocity(output / "series.zarr").compute(), "series")
    is_ice = og.masks.ice(outline, maps["all"]).values
    ice = gpd.read_file(outline).dissolve().geometry

    def of_cells(result: xr.Dataset) -> np.ndarray:
        return sum(result[f"{name}_error"].values[..., is_ice] ** 2 for name in COMPONENTS)

    def of_mean(result: xr.Dataset) -> np.ndarray:
        mean = og.areas.mean(result, ice, min_cover=0)
        return sum(mean[f"{name}_error"].values ** 2 for name in COMPONENTS)

    kinds = {"cell": (maps, of_cells), "month": (series, of_cells), "mean": (maps, of_mean)}
    return [
        {"of a": kind} | measure_shares({name: measure(result) for name, result in stages.items()})
        for kind, (stages, measure) in kinds.items()
    ]


def tabulate(folder: Path) -> pd.DataFrame:
    """Return three rows for each set."""
    rows = []
    for title, name in SETS.items():
        data = DATA / name
        if not data.is_dir():
            print(f"{title} is left out: {DATA} lacks {name}.")
            continue
        rows += [{"set": title} | row for row in score_run(run_glacier(data, folder), data / "outline.geojson")]
    return pd.DataFrame(rows).round(1)


if __name__ == "__main__":
    with runs_folder(make_parser(__doc__).parse_args().keep) as runs:
        print(to_markdown({"Errors [m/yr], and the shares of their variance [%]": tabulate(runs)}))

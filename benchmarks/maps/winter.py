"""Default runs of real mountains that stand still, under snow, clouds and a low sun; prints a Markdown table.

    python -m benchmarks.maps.winter [--keep FOLDER]

Needs OGIVE_DATA. The outlines lie on bare flanks, so the truth is zero. The bias is the length of the mean vector, and
the RMSE that of single vectors; inside and width are of the components. Speeds are in m/yr.
"""

import json
from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from benchmarks.default_runs import make_parser, runs_folder
from support import DATA
from support.markdown import to_markdown

SETS = {
    "Planchón, all": "imagery/still_s2_planchon",
    "Planchón, clear": "imagery/still_s2_planchon_clear",
    "Planchón, near infrared": "imagery/still_s2_planchon_nir",
    "Lascar": "imagery/still_s2_lascar",
    "Longaví, Landsat": "imagery/still_landsat_longavi",
    "San Pedro, Landsat": "imagery/still_landsat_san_pedro",
    "Tatara, Landsat": "imagery/still_landsat_tatara",
}


def score_cells(result: xr.Dataset, outline: Path) -> dict[str, float]:
    """Score the outlined cells of a map or a series against zero."""
    inside = og.masks.ice(outline, result).values
    vx, vy, *errors = (result[name].values[..., inside] for name in ("vx", "vy", "vx_error", "vy_error"))
    is_valid = np.isfinite(vx)
    values = np.array([vx, vy])[:, is_valid]
    errors = np.array(errors)[:, is_valid]
    return {
        "valid [%]": 100 * is_valid.mean(),
        "bias": np.hypot(*values.mean(1)),
        "RMSE": np.sqrt((values**2).sum(0).mean()),
        "inside [%]": 100 * np.mean(np.abs(values) <= 1.96 * errors),
        "width": 3.92 * np.median(errors),
        "σ/RMSE": errors.mean() / np.sqrt((values**2).mean()),
    }


def score_run(data: Path, output: Path) -> dict[str, float | str]:
    """Make the default run of a set, and return its scores. The headline includes any fastest ice and change."""
    outline = data / "outline.geojson"
    result = og.measure(outline, source=data / "images", ice=outline, output=output, progress=False)
    mean = result.open_map()
    speed = result.summary["Speed"].partition(";")[0].replace(" m/yr", "").replace(" on average", "")
    return {
        "headline": "; ".join(filter(None, (speed, result.summary.get("Change")))),
        **score_cells(mean, outline),
        "rock": json.loads(mean.attrs["map_on_rock"])["rms"],
        "series [%]": score_cells(result.open_series(), outline)["inside [%]"],
    }


def tabulate(folder: Path) -> pd.DataFrame:
    """Return a row for each set."""
    rows = []
    for scenes, name in SETS.items():
        data = DATA / name
        rows.append({"scenes": scenes} | score_run(data, folder / data.name))
    return pd.DataFrame(rows)


if __name__ == "__main__":
    with runs_folder(make_parser(__doc__).parse_args().keep) as runs:
        print(to_markdown({"Mountains that stand still [m/yr]": tabulate(runs)}))

"""Series of Kaskawulsh Glacier, Yukon, against two GNSS stations; needs OGIVE_DATA, and prints a Markdown table.

32 published velocity maps of 2018 take the place of a run's matches, so this tests the corrections and the series, and
not the tracker. The run has no outlines. A station's cell is inverted for exactly the intervals of its positions.
"Width" is the mean full width of the 95 % interval. The pace of the mean map was developed without this glacier.
"""

import logging
import tempfile
from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from ogive import run
from ogive.invert._first_map import skip_first_map
from support import DATA
from support.markdown import to_markdown

KASKAWULSH = DATA / "truth/kaskawulsh_gnss"
DEFAULT = "Default run"


def correct_pairs(data: Path, *, sunlight: bool = False) -> xr.Dataset:
    """Return the published maps of a folder, corrected and filtered as a run does it."""
    matches = og.fuse([og.open_velocity(data / name) for name in ("ls8.nc", "s2.nc")]).compute()
    with tempfile.TemporaryDirectory() as output:
        config = run.RunConfig(output=output, correct={"sunlight": sunlight})
        run.find_and_save_ground(config, matches)
        return run.correct_and_filter(config, matches).compute()


@skip_first_map()
def score_series(pairs: xr.Dataset, data: Path) -> dict[str, float]:
    """Score the series of some pairs against the stations [m/yr]."""
    series = og.invert(pairs, **dict(run.RunConfig(output="unused").invert))
    table = og.validate.stakes(series, data / "gnss.csv", velocity=pairs)
    compared = table.dropna(subset="difference")
    middle = compared["t1"] + (compared["t2"] - compared["t1"]) / 2
    return {
        "intervals": len(table),
        "with a value": len(compared),
        "GNSS speed": compared["measured"].median(),
        "RMSE": np.sqrt((compared["difference"] ** 2).mean()),
        "RMSE without April": np.sqrt((compared["difference"][middle.dt.month != 4] ** 2).mean()),
        "inside [%]": 100 * compared["inside_95"].mean(),
        "width": 3.92 * compared["sigma"].mean(),
        "σ/RMSE": compared["sigma"].mean() / np.sqrt((compared["difference"] ** 2).mean()),
    }


def tabulate(data: Path = KASKAWULSH) -> pd.DataFrame:
    """Return rows for series with and without the mean map, and the correction for sunlight."""
    pairs = correct_pairs(data)
    sunlit = correct_pairs(data, sunlight=True)
    cases = {
        DEFAULT: og.apply_mean_map(pairs, og.mean_map(pairs)),
        "Run with `correct: {sunlight: true}`": og.apply_mean_map(sunlit, og.mean_map(sunlit)),
        "No mean map": pairs,
        "No mean map, with that correction": sunlit,
    }
    return pd.DataFrame([{"series": name} | score_series(case, data) for name, case in cases.items()])


if __name__ == "__main__":
    logging.getLogger("ogive").setLevel(logging.ERROR)
    print(to_markdown({"Series against GNSS [m/yr]": tabulate()}))

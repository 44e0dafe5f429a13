"""What thinning the pairs of a dense archive saves and loses: on a synthetic range with snow, and on real pairs.

The range is matched with three sets of pairs, in eight minutes; `--quick` leaves it out.
The real pairs are in `OGIVE_DATA`.

The rule of thinning was developed on those real pairs.
"""

import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from benchmarks import report
from benchmarks.report import Row, Table
from benchmarks.series.real_series import CUBE
from ogive.products.regional.layout import Quality
from ogive.run._defaults import thinning
from ogive.run._defaults.choices import Choices
from ogive.run._defaults.survey import Survey
from ogive.testing.ranges import RangeSpec, make_range
from ogive.track.ladder import ladder_pairs
from support import DATA
from support.synthetic import range_scores as scores

SEED, YEAR = 11, 2024
"""The thinning was developed on seed 0, and on the real pairs of 2021 to 2023."""
TIBET = DATA / CUBE
report.FORMATS.update(
    dict.fromkeys(("cells", "pairs", "scenes", "CPU s", "planned pairs", "planned s"), ",.0f")
    | dict.fromkeys(("bias", "rmse", "width", "turn"), ".2f")
)


def tables(quick: bool) -> Iterator[Table]:
    """Yield the figures of docs/accuracy.md."""
    if TIBET.exists():
        yield from score_real_pairs((2017, 2018, 2019))
        yield from score_real_pairs((2021, 2022, 2023))
    if not quick:
        with tempfile.TemporaryDirectory() as folder:
            yield from score_range(Path(folder))


def score_range(folder: Path) -> Iterator[Table]:
    """Map the middle year with the chosen pairs, with the rest added, and as if the archive were sparse."""
    truth, costs, rows = make_range(folder / "range", RangeSpec.snowy(seed=SEED)), [], []
    for name, output in (("thinned", "dense"), ("all", "dense"), ("plain ladder", "sparse")):
        arguments = {"source": truth.source, "output": folder / output, "workers": 1}
        with mock.patch.object(thinning, "MIN_PAIRS", thinning.MIN_PAIRS if name == "thinned" else sys.maxsize):
            plan, start = og.plan_region(truth.outlines, YEAR, **arguments).totals(), time.process_time()
            result = og.measure_region(truth.outlines, YEAR, progress=False, **arguments)
        cost = {key: float(result.units[key].sum()) for key in ("scenes", "pairs")}
        planned = {"planned pairs": plan["pairs"], "planned s": 3600 * plan["core_hours"]}
        seconds = time.process_time() - start + (costs[0].figures["CPU s"] if name == "all" else 0)
        costs.append(Row(name, cost | {"CPU s": seconds} | planned))
        mosaic = result.open_mosaic().compute()
        inner, cells = (scores.compare_cells(truth, mosaic, margin) for margin in (scores.MARGIN_M, 0.0))
        classes = inner.groupby(pd.cut(inner["speed"], [0, 25, 125, 500]), observed=True)
        parts = {f"{label} m/yr": part for label, part in classes}
        for label, part in (parts | {"inner": inner, "margins": cells[cells["quality"] & Quality.MARGIN > 0]}).items():
            seasonal = float((part["quality"] & Quality.SEASONAL > 0).mean())
            rows.append(Row(f"{label}, {name}", scores.score_cells(part) | {"seasonal": seasonal}))
    yield Table("Cost of the snowy range", "The whole run with its survey, and the plan before it.", costs)
    note = "Against the true annual mean. Bias, RMSE and width of 1 sigma in m/yr."
    yield Table("Cells of the snowy range", note, sorted(rows, key=lambda row: row.name))


def score_real_pairs(years: tuple[int, ...]) -> Iterator[Table]:
    """Thin the ladder of each Sentinel-2 tile and orbit of an ITS_LIVE cube; the pairs off it are the reference."""
    velocity = og.open_velocity(TIBET)[["vx", "vy", "vx_error", "vy_error", "image_id1", "image_id2", "landice"]]
    names = {"id": "image_id", "t": "acquisition_date_img"}
    pairs = pd.DataFrame({f"{a}{k}": velocity[f"{b}{k}"].values for a, b in names.items() for k in "12"})
    pairs = pairs[np.any([thinning.reaches_into(pairs, year) for year in years], 0)]
    views = pairs["id1"].str.extract(r"(R\d{3}_T\w{5})")[0].dropna()
    velocity, pairs = velocity.isel(mid_date=views.index).load(), pairs.loc[views.index].reset_index(drop=True)
    ice = velocity["landice"].values == 1
    velocity[["vx", "vy"]] = velocity[["vx", "vy"]].where(velocity["landice"] == 1)
    pairs["rate"], rows = np.isfinite(velocity["vx"].values[:, ice]).mean(1), []
    for view, group in pairs.groupby(views.to_numpy()):
        published = group.drop_duplicates(["t1", "t2"])[["t1", "t2", "rate"]].reset_index(names="row")
        dates = np.unique(published[["t1", "t2"]])
        scenes = pd.DataFrame({"id": dates.astype(str), "datetime": dates, "relative_orbit": view})
        ladder = ladder_pairs(scenes).merge(published, on=["t1", "t2"])
        if (ladder["rate"] > 0).sum() <= thinning.MIN_PAIRS:
            continue
        # The cube has no cloud masks. In place of a preview, a scene shows as much ice as its best pair has matched.
        clear = published.melt("rate", ["t1", "t2"]).groupby("value")["rate"].max() / published["rate"].max()
        ladder = ladder.assign(clear1=ladder["t1"].map(clear), clear2=ladder["t2"].map(clear), is_matched=False)
        ladder = ladder[ladder["clear1"] * ladder["clear2"] > 0]
        others = velocity.isel(mid_date=np.setdiff1d(published["row"], ladder["row"]))
        reference = average_years(others, ice, years)
        survey = Survey(fastest=float(reference["v"].quantile(0.995)))
        thinned = ladder[thinning.thin_pairs(ladder, years, Choices(survey=survey), 10.0)]
        drawn = ladder.sample(len(thinned), random_state=0)
        for name, chosen in {"all": ladder, "thinned": thinned, "random": drawn}.items():
            cells = average_years(velocity.isel(mid_date=np.sort(chosen["row"])), ice, years)
            cells = cells.assign(true_vx=reference["vx"], true_vy=reference["vy"], speed=reference["v"])
            cells = cells.assign(dx=cells["vx"] - cells["true_vx"], dy=cells["vy"] - cells["true_vy"])
            rows.append(
                Row(f"{view}, {name}", {"pairs": len(chosen)} | scores.score_cells(cells.dropna(subset="speed")))
            )
    yield Table(
        f"Real pairs in Tibet, {years[0]} to {years[-1]}", "Annual means against those of the other pairs [m/yr].", rows
    )


def average_years(velocity: xr.Dataset, ice: np.ndarray, years: tuple[int, ...]) -> pd.DataFrame:
    """Return a row for each year and cell of the ice."""
    windows = np.array([[str(year), str(year + 1)] for year in years], "M8[ns]")
    means = og.invert(velocity, method="annual", every=windows)
    return pd.DataFrame(
        {name: means[name].values[:, ice].ravel() for name in ("vx", "vy", "v", "vx_error", "vy_error")}
    )


if __name__ == "__main__":
    sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))

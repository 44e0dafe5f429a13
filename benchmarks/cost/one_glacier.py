"""The cost of default runs of one glacier, from files to report, and what their series are worth; needs OGIVE_DATA.

Argentiere: 50 synthetic Sentinel-2 dates with cloud and snow, on the glacier's real outline. Oberaletsch: real
Sentinel-2 images, if that set is there. Yahtse: one real Landsat pair. `--quick` takes 8 dates, and no real series.
"""

import logging
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import shapely
import xarray as xr
from numpy.typing import NDArray

import ogive as og
from benchmarks import report
from benchmarks.report import Row, Table
from ogive import run
from ogive.testing.ranges import RangeSpec, SyntheticRange, make_range
from ogive.testing.ranges.ground import count_flow_years
from support import DATA

INVENTORY = DATA / "outlines" / "rgi7_alps_montblanc" / "Alpes_RGI7.shp"
YAHTSE, OBERALETSCH = DATA / "imagery" / "yahtse_landsat8_2016", DATA / "imagery" / "swiss_s2_oberaletsch"
ARGENTIERE = "RGI2000-v7.0-G-11-00745"
MARGIN_M = 50.0
"""Cells nearer to the outline are not scored."""
ABOUT = (
    "CPU time includes the report. Valid: the cells and windows of the series that have a value, on the ice that "
    f"is {MARGIN_M:g} m inside the outline. Bias is along the flow; RMSE, sigma and the coverage of the 95 % "
    "intervals are of the components."
)

report.FORMATS.update(
    {"pairs": ".0f", "CPU s": ".1f", "report s": ".1f", "bias m/yr": "+.1f", "RMSE m/yr": ".1f", "sigma m/yr": ".1f"}
)


def tables(quick: bool) -> Iterator[Table]:
    """Yield the table; `GLACIER_DIR` names a folder in which the synthetic scenes are kept for the next time."""
    with tempfile.TemporaryDirectory() as folder:
        rows = measure_glaciers(Path(os.environ.get("GLACIER_DIR", folder)), Path(folder), quick=quick)
    yield Table("One glacier", ABOUT, [Row(name, figures) for name, figures in rows.items()])


def measure_glaciers(scenes: Path, folder: Path, *, quick: bool = False) -> dict[str, dict[str, float]]:
    """Run each glacier into `folder`, and return its figures. Of the short run of Yahtse, the best of five counts."""
    logging.getLogger("ogive").setLevel(logging.ERROR)
    folder.mkdir(exist_ok=True)
    truth, outline = make_argentiere(scenes, dates=8 if quick else 50)
    jobs: dict[str, tuple[Any, dict[str, Any]]] = {
        "Argentiere": (outline, {"area": outline, "source": truth.source, "ice": truth.outlines})
    }
    if not quick and OBERALETSCH.exists():
        ice = OBERALETSCH / "outline.geojson"
        jobs["Oberaletsch"] = gpd.read_file(ice), {"source": OBERALETSCH / "images", "ice": ice}
    if not quick:  # this compiles what a series needs
        og.measure(**jobs["Argentiere"][1], dates="2021-07/2021-08", output=folder / "warm-up", progress=False)
    turns = [time_run(folder / f"Yahtse {k}", {"source": YAHTSE})[1] for k in range(2 if quick else 5)]
    rows = {}
    for name, (glacier, arguments) in jobs.items():
        result, figures = time_run(folder / name, arguments)
        series = result.open_series().compute()
        rows[name] = figures | score_series(series, glacier, truth if glacier is outline else None)
    return rows | {"Yahtse": {name: min(turn[name] for turn in turns) for name in turns[0]}}


def make_argentiere(folder: Path, dates: int) -> tuple[SyntheticRange, gpd.GeoDataFrame]:
    """Render two years of scenes over the glacier and its neighbours; return them and its outline."""
    inventory = gpd.read_file(INVENTORY)
    outline = inventory[inventory["rgi_id"] == ARGENTIERE]
    west, south, east, north = outline.to_crs(4326).total_bounds.round(4).tolist()
    centre = (west + east) / 2, (south + north) / 2
    spec = RangeSpec.mont_blanc(centre=centre, tile_size=9600.0, overpasses=dates // 2, winter=True, clouds=0.4)
    return make_range(folder / f"argentiere_{dates}", spec, inventory=inventory), outline


def time_run(output: Path, arguments: dict[str, Any]) -> tuple[run.RunResult, dict[str, float]]:
    """Time a run, and then its report alone."""
    start = time.process_time()
    result = og.measure(**arguments, output=output, progress=False)
    end = time.process_time()
    run.report(output)
    seconds = {"CPU s": end - start, "report s": time.process_time() - end}
    return result, {"pairs": result.open_velocity().sizes["mid_date"], **seconds}


def score_series(series: xr.Dataset, outline: gpd.GeoDataFrame, truth: SyntheticRange | None) -> dict[str, float]:
    """Score the windows of a series on one glacier; without a truth, only their valid share and their errors."""
    crs = str(og.grid.geobox_of(series).crs)
    x, y = np.meshgrid(series["x"], series["y"])
    inner = shapely.contains_xy(outline.to_crs(crs).make_valid().union_all().buffer(-MARGIN_M), x, y)

    def read(*names: str) -> NDArray[np.float64]:
        return np.stack([series[name].transpose("time", "y", "x").values[:, inner] for name in names])

    velocity, sigma = read("vx", "vy"), read("vx_error", "vy_error")
    valid = np.isfinite(velocity).all(0)
    figures = {"valid": valid.mean(), "sigma m/yr": np.median(sigma[:, valid])}
    if truth is not None:
        years = (series["time_bnds"].values - np.datetime64(str(min(truth.years)))) / np.timedelta64(365, "D")
        season = np.diff(np.vectorize(partial(count_flow_years, truth.spec))(years)) / np.diff(years)
        true = np.stack(truth.velocity(x[inner], y[inner], crs))[:, None] * season
        miss = velocity - true
        with np.errstate(invalid="ignore"):
            along = (miss * true).sum(0) / np.hypot(*true)
        figures |= {
            "bias m/yr": np.nanmean(along),
            "RMSE m/yr": np.sqrt(np.mean(miss[:, valid] ** 2)),
            "coverage": np.mean(np.abs(miss[:, valid]) <= 1.96 * sigma[:, valid]),
        }
    return {name: float(value) for name, value in figures.items()}


if __name__ == "__main__":
    sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))

"""The table of the README, and its short form for the manual: a row for each kind of ice."""

from pathlib import Path

import pandas as pd

import ogive as og
from benchmarks.default_runs import run_glacier
from benchmarks.manual.figures_pages import format_table
from benchmarks.manual.figures_parts import Texts, score_outlets, score_winter
from benchmarks.maps import coarse, outlets, stakes, winter, years
from ogive.core.grid import YEAR_DAYS
from support import DATA


def measure_kinds(folder: Path) -> Texts:
    """Sum up the maps of each kind of ice: the median of its runs, and the worst."""
    rhone, *small = (_score_at_stakes(name, run_glacier(data, folder)) for name, data in stakes.GLACIERS.items())
    single_years = [
        _score_at_stakes("Rhone", years.run_year(stakes.GLACIERS["Rhone"], folder, year), year)
        for year in years.YEARS["Rhone"]
    ]
    fast = score_outlets(folder).assign(run=[folder / Path(name).name for name in outlets.SERIES.values()])
    still = score_winter(folder).assign(speed=0, run=[folder / Path(name).name for name in winter.SETS.values()])
    coarse_runs = [coarse.run_coarse(DATA / path, folder) for path in coarse.GLACIERS.values()]
    kinds = {
        ("Rhone Glacier", "stakes"): pd.DataFrame([rhone]),
        ("Rhone, three single years", "stakes"): pd.DataFrame(single_years),
        ("Three slow Swiss glaciers", "stakes"): pd.DataFrame(small),
        ("Eight Swiss glaciers, on 30 m pixels", "ogive at 10 m"): coarse.tabulate(folder).assign(run=coarse_runs),
        ("Jakobshavn Isbræ, two radar series", "autoRIFT"): fast,
        ("Five mountains that stand still", "zero"): still,
    }
    rows = pd.DataFrame(
        {"Site": site, "Compared with": reference} | _summarise_runs(runs) for (site, reference), runs in kinds.items()
    )
    columns = {name: f"{{{name.partition(' [')[0]}}}" for name in rows}
    short = {name: columns[name] for name in ("Site", "Ice speed [m/yr]", "RMSE [m/yr]", "Inside [%]")}
    return {"readme-kinds": format_table(rows, columns, n_labels=2), "expect": format_table(rows, short)}


def _score_at_stakes(glacier: str, run: Path, year: int | None = None) -> dict[str, float | Path]:
    scores = stakes.score_sites(stakes.sample_map(og.open_velocity(run / "map.zarr"), glacier, year=year))
    return scores | {"run": run, "valid [%]": 100 * scores["with a value"] / scores["sites"]}


def _summarise_runs(runs: pd.DataFrame) -> dict[str, str]:
    """Return the cells of a row of the README's table."""
    return {
        "Images": _format_range(runs["run"].map(_count_images), ".0f"),
        "Years": _format_range(runs["run"].map(_count_years), ".1f"),
        "Ice speed [m/yr]": f"{runs['speed'].median():,.0f}",
        "RMSE [m/yr]": _format_median(runs["RMSE"], worst=runs["RMSE"].max()),
        "Inside [%]": _format_median(runs["inside [%]"], worst=runs["inside [%]"].min()),
        "Valid [%]": _format_median(runs["valid [%]"], worst=runs["valid [%]"].min()),
    }


def _count_images(run: Path) -> int:
    """Count the images that a run has matched, with those that it has borrowed."""
    matches = og.open_store(run / "matches.zarr")
    return len({*matches["acquisition_date_img1"].values, *matches["acquisition_date_img2"].values})


def _count_years(run: Path) -> float:
    """Return the length of the period of a run's map."""
    attributes = og.open_store(run / "map.zarr").attrs
    period = pd.Timestamp(attributes["time_coverage_end"]) - pd.Timestamp(attributes["time_coverage_start"])
    return period.days / YEAR_DAYS


def _format_range(values: pd.Series, form: str) -> str:
    lowest = format(values.min(), form)
    highest = format(values.max(), form)
    return lowest if lowest == highest else f"{lowest}–{highest}"


def _format_median(values: pd.Series, worst: float) -> str:
    return f"{worst:.0f}" if len(values) == 1 else f"{values.median():.0f} ({worst:.0f})"

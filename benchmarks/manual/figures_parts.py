"""The parts of `figures.py`. Each calls a benchmark, and returns the texts of its blocks by their names.

A sentence sets figures side by side, and never says which is the better: it must stay true whatever is measured.
"""

import os
import re
import tempfile
from functools import cache, partial
from pathlib import Path

import pandas as pd

from benchmarks.intervals import errors
from benchmarks.manual.figures_pages import format_table, make_stamp
from benchmarks.maps import coarse, kernels, mean_maps, outlets, stakes, winter, years
from benchmarks.matching import narrow, real_pairs, rivals
from benchmarks.matching.real_pairs_methods import AutoRift, default_chain
from benchmarks.matching.real_pairs_scenes import write_sites
from benchmarks.matching.real_pairs_scores import Scorer
from benchmarks.regions import region, region_widths
from benchmarks.report import Table
from benchmarks.series import gnss, sharpness, withheld_sensors
from ogive.testing.ranges import RangeSpec
from support import DATA

Texts = dict[str, str]
MILLAN = ("Oberaletsch", "Fiescher", "Obers Ischmeer")
"""The Swiss glaciers that have a published map."""
NARROW_M = 150
"""The width that is scored under all conditions."""
N_WORST_ROWS = 6
# Two parts need each of these.
score_outlets = cache(outlets.tabulate)
score_winter = cache(winter.tabulate)


def measure_speed(folder: Path) -> Texts:
    """Time both trackers on the pair of Yahtse."""
    peer = AutoRift(os.environ["AUTORIFT_PYTHON"], folder / "autorift")
    with tempfile.TemporaryDirectory() as sites:
        write_sites(DATA, Path(sites))
        seconds = real_pairs.measure_speed(Path(sites), peer)
    fine = seconds[real_pairs.FILES, real_pairs.FINE]
    coarse = seconds[real_pairs.FILES, real_pairs.COARSE]
    sentences = (
        f"On ogive's default grid of 8 px, a Landsat pair of 25 by 15 km takes ogive {fine[0]:.1f} s on one core, and "
        f"autoRIFT {fine[1]:.0f} s. On autoRIFT's default grid of 32 px, ogive takes {coarse[0]:.1f} s, and autoRIFT "
        f"{coarse[1]:.1f} s."
    )
    return {"speed": real_pairs.tabulate_speed(seconds, peer), "readme-speed": sentences, "stamp": f"{make_stamp()}."}


def measure_pairs(folder: Path) -> Texts:
    """Score both trackers on the real pairs."""
    python = os.environ["AUTORIFT_PYTHON"]
    methods = {"ogive": default_chain} | real_pairs.peers(python, folder / "autorift")
    with tempfile.TemporaryDirectory() as name:
        sites = Path(name)
        scorer = Scorer(sites, write_sites(DATA, sites))
        scores = {tool: scorer.score(cache(partial(method, folder=sites))) for tool, method in methods.items()}
    rows = pd.DataFrame({tool: _format_pair_scores(figures) for tool, figures in scores.items()})
    columns = {"Site and score": "{index}"} | {tool: f"{{{tool}}}" for tool in methods}
    return {"pairs": format_table(rows.reset_index(), columns)}


def measure_rivals(folder: Path) -> Texts:
    """Count the vectors of the default kernel and its rivals, and show the rows in which it does worst."""
    rows = rivals.tabulate(folder)
    columns = {"Series": "{set}", "First image": "{season}", "Shift [px]": "{shift}"}
    columns |= {tool: f"{{{tool}:,}} ({{{tool} wrong:,}})" for tool in rivals.TOOLS}
    table = format_table(rows.head(N_WORST_ROWS), columns | {"Share [%]": "{share:.0f}"}, n_labels=3)
    typical = (
        f"In the median of all {len(rows)} rows, the default has {rows['share [%]'].median():.0f} % of the best count."
    )
    return {"rivals": f"{table}\n\n{typical}"}


def _format_pair_scores(figures: dict[str, float]) -> dict[str, str]:
    """Return the cells of one tracker; the share of wrong vectors follows that of right ones in brackets."""
    cells = {}
    for name, figure in figures.items():
        site, score = name.split(": ")
        if score == "right [%]":
            cells[site] = f"{figure:.1f} ({figures[f'{site}: wrong [%]']:.1f})"
        elif score != "wrong [%]":
            cells[name.removesuffix(" [%]")] = f"{figure:.3f}" if score.endswith("[px]") else f"{figure:.1f}"
    return cells


def measure_alps(folder: Path) -> Texts:
    """Compare the maps of both tools with a published one."""
    rows = mean_maps.tabulate_swiss(folder, MILLAN)
    columns = {
        "Map": "{glacier}, {map}",
        "Valid [%]": "{valid:.0f}",
        "Slow": "{slow:.1f}",
        "Fast": "{fast:.0f}",
        "Ratio": "{ratio:.2f}",
        "Stated 1σ": "{median 1σ:.1f}",
        "σ/RMSE": "{σ/RMSE:.1f}",
        "Inside [%]": "{inside:.0f}",
    }
    return {"alps": format_table(rows[rows["map"].isin(["ogive", "autoRIFT"])], columns)}


def measure_stakes(folder: Path) -> Texts:
    """Compare the maps of both tools with stakes."""
    rows = stakes.tabulate(folder)[stakes.TITLE]
    is_rhone = rows["glacier"] == "Rhone"
    columns = {
        "Glacier": "{glacier}",
        "Map": "{map}",
        "Sites": "{with a value}/{sites}",
        "Bias": "{bias:+.1f}",
        "Median": "{median:.1f}",
        "RMSE": "{RMSE:.1f}",
        "Stated 1σ": "{median 1σ:.1f}",
        "σ/RMSE": "{σ/RMSE:.1f}",
        "Inside [%]": "{inside:.0f}",
    }
    table = format_table(rows[is_rhone | rows["map"].isin([stakes.OGIVE, stakes.ALL_PAIRS])], columns, n_labels=2)
    return {"stakes": table}


def measure_coarse(folder: Path) -> Texts:
    """Score the maps of pixels of 30 m."""
    columns = {
        "Glacier": "{glacier}",
        "Speed read": "{ratio:.2f}",
        "Miss": "{miss:.1f}",
        "RMSE": "{RMSE:.1f}",
        "Stated 1σ": "{median 1σ:.1f}",
        "Inside [%]": "{inside:.0f}",
        "Valid [%]": "{valid:.0f}",
        "At rest, called moving [%]": "{moving:.0f}",
    }
    return {"coarse": format_table(coarse.tabulate(folder), columns)}


def measure_kernels(folder: Path) -> Texts:
    """Score every kernel on Rhone's stakes and Yahtse's icefall."""
    tables = kernels.tabulate(folder)
    rhone = {
        "Rhone": "`{kernel}`",
        "Sites": "{with a value}/{sites}",
        "Bias": "{bias:+.1f}",
        "Median": "{median:.1f}",
        "RMSE": "{RMSE:.1f}",
        "Stated 1σ": "{median 1σ:.1f}",
        "Inside [%]": "{inside:.0f}",
    }
    yahtse = {
        "Yahtse": "`{kernel}`",
        "Valid [%]": "{valid:.0f}",
        "Icefall [%]": "{icefall:.0f}",
        "Stopped [%]": "{stopped:.1f}",
        "Bias": "{bias:+.0f}",
        "RMSE": "{RMSE:.0f}",
        "Stated 1σ": "{median 1σ:.0f}",
        "Inside [%]": "{inside:.0f}",
    }
    return {
        "kernels-rhone": format_table(tables["Rhone"], rhone),
        "kernels-yahtse": format_table(tables["Yahtse"], yahtse),
    }


def measure_years(folder: Path) -> Texts:
    """Score the maps of single years beside those of all years."""
    rows = years.tabulate(folder)
    columns = {
        "Glacier": "{glacier}",
        "Year": "{year}",
        "Pairs": "{pairs}",
        "Valid [%]": "{valid:.0f}",
        "Bias": "{bias:+.1f}",
        "Median": "{median:.1f}",
        "RMSE": "{RMSE:.1f}",
        "Stated 1σ": "{median 1σ:.1f}",
        "σ/RMSE": "{σ/RMSE:.1f}",
        "Inside [%]": "{inside:.0f}",
        "Pairs alone": "{own pairs:.0f}",
        "Median alone": "{own median:.1f}",
        "RMSE alone": "{own RMSE:.1f}",
    }
    return {"years": format_table(rows, columns, n_labels=2)}


def measure_outlets(folder: Path) -> Texts:
    """Compare the runs of Jakobshavn Isbræ with autoRIFT's shortest pairs, and with ITS_LIVE."""
    rows = score_outlets(folder)
    of_map = {
        "Years": "{series}",
        "Cells": "{cells:.0f}",
        "Mean speed": "{speed:,.0f}",
        "Valid [%]": "{valid:.0f}",
        "Bias": "{bias:+,.0f}",
        "Median [%]": "{median:.1f}",
        "RMSE": "{RMSE:,.0f}",
        "σ/RMSE": "{σ/RMSE:.1f}",
        "Inside [%]": "{inside:.0f}",
        "Width": "{width:,.0f}",
        "Stuck [%]": "{stuck:.1f}",
    }
    others = {
        "Years": "{series}",
        "Windows within 25 % [%]": "{windows:.0f}",
        "Trunk, ogive ± 1σ": "{trunk:,.0f} ± {trunk error:,.0f}",
        "Trunk, ITS_LIVE": "{ITS_LIVE:,.0f}",
    }
    return {"outlets": f"{format_table(rows, of_map)}\n\n{format_table(rows, others)}"}


def measure_narrow(folder: Path) -> Texts:
    """Score narrow glaciers: plain flow at all widths, all conditions at one width, icefalls and tongues."""
    cases = narrow.list_cases(narrow.SCORING)
    plain = narrow.tabulate([case for case in cases if case[0] == "parabolic flow"], narrow.METHODS[1:])
    others = [case for case in cases if case[0] != "parabolic flow" and case[1] == NARROW_M]
    varied = pd.concat([plain[plain["width"] == NARROW_M], narrow.tabulate(others, narrow.METHODS[1:])])
    changes = narrow.tabulate(narrow.list_changes(narrow.SCORING), ["with an outline"])

    widths = _average_maps(plain, "method", "width").pivot(index="method", columns="width", values=["centre", "flux"])
    widths.columns = [f"{score} {width}" for score, width in widths.columns]
    by_width = {f"{width} m": f"{{centre {width}:.0f}} ({{flux {width}:.0f}})" for width in narrow.WIDTHS_M}

    overall = _average_maps(varied, "method")
    overall["condition"] = f"{NARROW_M} m wide, " + overall["method"]
    scores = {
        "Case": "{condition}",
        "Valid": "{valid:.0f}",
        "Bias": "{bias:+.0f}",
        "RMSE": "{RMSE:.0f}",
        "Stated 1σ": "{sigma:.0f}",
        "Inside": "{inside:.0f}",
    }
    return {
        "narrow-widths": format_table(widths.reset_index(), {"Width of the glacier": "{method}"} | by_width),
        "narrow-cases": format_table(pd.concat([overall, _average_maps(changes, "condition")]), scores),
    }


def _average_maps(rows: pd.DataFrame, *keys: str) -> pd.DataFrame:
    """Return the mean scores of the mean maps among the rows of `narrow.tabulate`."""
    return rows[rows["result"] == "map"].groupby(list(keys), as_index=False).mean(numeric_only=True)


def measure_errors(folder: Path) -> Texts:
    """Check the errors of vectors and series on Perito Moreno."""
    with tempfile.TemporaryDirectory() as name:
        cases, ice = errors.perito_moreno(Path(name))
    del cases["rock hidden in every third pair"]
    across, halves = errors.across_flow(cases, ice), errors.series_halves(cases, ice)
    rows = across.join(halves.add_prefix("series "))
    columns = {
        "Errors from": "{errors from}",
        "Across: inside [%]": "{inside:.0f}",
        "width [px]": "{width:.2f}",
        "RMSE [px]": "{RMSE:.2f}",
        "Two series: inside [%]": "{series inside:.0f}",
        "width [m/yr]": "{series width:.0f}",
        "RMSE [m/yr]": "{series RMSE:.0f}",
    }
    rows = rows.rename(columns={errors.INSIDE: "inside", f"series {errors.INSIDE}": "series inside"})
    return {"errors": format_table(rows, columns)}


def measure_winter(folder: Path) -> Texts:
    """Score the runs of mountains that stand still."""
    columns = {
        "Scenes": "{scenes}",
        "Headline": "{headline}",
        "Valid [%]": "{valid:.0f}",
        "Bias": "{bias:.0f}",
        "RMSE": "{RMSE:.0f}",
        "Rock": "{rock:.0f}",
        "σ/RMSE": "{σ/RMSE:.1f}",
        "Inside [%]": "{inside:.0f}",
        "Width": "{width:.0f}",
        "Series inside [%]": "{series:.0f}",
    }
    return {"winter": format_table(score_winter(folder), columns, n_labels=2)}


def measure_gnss(folder: Path) -> Texts:
    """Compare series with GNSS stations."""
    rows = gnss.tabulate()
    columns = {
        "Series": "{series}",
        "Intervals": "{with a value}/{intervals}",
        "RMSE [m/yr]": "{RMSE:.1f}",
        "without April": "{RMSE without April:.1f}",
        "σ/RMSE": "{σ/RMSE:.1f}",
        "Inside [%]": "{inside:.0f}",
        "Width [m/yr]": "{width:.0f}",
    }
    return {"gnss": format_table(rows, columns)}


def measure_sharpness(folder: Path) -> Texts:
    """Score the errors of series in real noise, and count the true signals that they let through."""
    tables = sharpness.tabulate()
    widths = {
        "Result": "{result}",
        "Speed": "{speed}",
        "Valid [%]": "{valid %:.0f}",
        "Bias": "{bias:+.1f}",
        "RMSE": "{RMSE:.1f}",
        "σ/RMSE": "{σ/RMSE:.1f}",
        "Inside [%]": "{inside %:.0f}",
    }
    found = {"Signal": "{result}", "True size [% of the speed]": "{size}"}
    found |= {f"Found at {speed} m/yr [%]": f"{{at {speed}:.0f}}" for speed in sharpness.SPEEDS}
    return {"sharpness": format_table(tables["widths"], widths), "found": format_table(tables["found"], found)}


def measure_ticoi(folder: Path) -> Texts:
    """Predict the pairs of withheld sensors, with ogive and with TICOI."""
    rows = withheld_sensors.tabulate()
    cells = [f"{row['ogive']:.0f} / {row['TICOI']:.0f} / {row['best']:.0f}" for row in rows.to_dict("records")]
    table = rows.assign(cell=cells).pivot(index="glacier", columns="withheld", values="cell")
    table["speed"] = rows.groupby("glacier")["speed"].median()
    columns = {"Glacier": "{glacier}", "Speed": "{speed:,.0f}"}
    columns |= {f"{sensor} withheld": f"{{{sensor}}}" for sensor in withheld_sensors.SENSORS}
    ratios = rows["ogive"] / rows["best"]
    valid = rows["ogive valid [%]"]
    summary = (
        f"The ratio of ogive's difference to TICOI's best is {ratios.median():.2f} in the median case, and ranges from "
        f"{ratios.min():.2f} to {ratios.max():.2f}.\nogive predicts {valid.median():.0f} % of the pairs in the median "
        f"case and {valid.min():.0f} % in the worst; TICOI's worst is {rows['TICOI valid [%]'].min():.0f} %."
    )
    return {"ticoi": f"{format_table(table.reset_index(), columns)}\n\n{summary}"}


def measure_ranges(folder: Path) -> Texts:
    """Map a synthetic range, and synthetic flow in the outlines of Mont Blanc."""
    cells = _to_rows(next(region.score_range("full", RangeSpec(), folder)))
    cells = cells[~cells["name"].str.startswith("EPSG")]
    by_speed = {
        "True speed": "{name}",
        "Valid": "{valid:.0%}",
        "Wrong": "{wrong:.0%}",
        "Bias": "{bias:+.1f}",
        "RMSE": "{rmse:.1f}",
        "Stated 1σ": "{width:.1f}",
        "Inside": "{coverage:.0%}",
    }
    by_width = {
        "Largest width": "{name}",
        "Glaciers": "{glaciers:.0f}",
        "Valid": "{valid:.0%}",
        "Bias": "{mean miss:+.0%}",
        "RMSE": "{rms miss:.0%}",
        "Stated 1σ": "{stated:.0%}",
        "Inside": "{coverage:.0%}",
    }
    glaciers = _to_rows(next(region_widths.tables(quick=False)))
    return {"range-cells": format_table(cells, by_speed), "range-widths": format_table(glaciers, by_width)}


def _to_rows(table: Table) -> pd.DataFrame:
    """Return the rows of a table, with classes such as `(20.0, 50.0]` in words."""
    rows = pd.DataFrame([{"name": row.name, **row.figures} for row in table.rows])
    names = rows["name"].str.replace(re.compile(r"\((\d+)\.0, inf\].*"), r"above \1", regex=True)
    return rows.assign(name=names.str.replace(re.compile(r"\((\d+)\.0, (\d+)\.0\].*"), r"\1–\2", regex=True))

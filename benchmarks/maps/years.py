"""Maps of single years, with and without borrowed scenes, beside that of all years; needs OGIVE_DATA.

    python -m benchmarks.maps.years [--keep FOLDER]

Rhone is compared with its stakes as in stakes.py; a survey counts by its days in the year. The other glaciers are
compared with the published map of mean_maps.py, in the two years from which that was made.
"""

from pathlib import Path

import pandas as pd
import pyproj

import ogive as og
from benchmarks.default_runs import make_parser, run_glacier, run_once, runs_folder
from benchmarks.maps import mean_maps, stakes
from support import DATA
from support.markdown import to_markdown

YEARS = {"Rhone": (2016, 2017, 2018)} | dict.fromkeys(("Oberaletsch", "Fiescher", "Obers Ischmeer"), (2017, 2018))


def run_year(data: Path, folder: Path, year: int, *, borrow: bool = True) -> Path:
    """Return the folder of the run of one year."""
    output = folder / f"{data.name}_{year}{'' if borrow else '_alone'}"
    return run_once(output, dates=str(year), source=data / "images", ice=data / "outline.geojson", borrow=borrow)


def score_run(glacier: str, data: Path, run: Path, year: int | None = None) -> dict[str, float]:
    """Score the map of a run [m/yr]."""
    mean = og.open_velocity(run / "map.zarr").compute()
    if glacier in stakes.GLACIERS:
        scores = stakes.score_sites(stakes.sample_map(mean, glacier, year=year))
        scores["valid [%]"] = 100 * scores["with a value"] / scores["sites"]
    else:
        scores = mean_maps.score_swiss(mean, data, pyproj.CRS(mean["mapping"].attrs["crs_wkt"]))
        scores |= {"median": scores["median difference"], "RMSE": scores["RMS difference"]}
    names = ("valid [%]", "bias", "median", "RMSE", "median 1σ", "σ/RMSE", "inside [%]")
    return {"pairs": og.open_store(run / "matches.zarr").sizes["mid_date"]} | {name: scores[name] for name in names}


def tabulate(folder: Path) -> pd.DataFrame:
    """Return a row for each glacier and year. Columns that begin with "own" are of a run that borrows nothing."""
    rows = []
    for glacier, years in YEARS.items():
        data = DATA / "imagery" / f"swiss_s2_{mean_maps.SWISS[glacier]}"
        rows.append({"glacier": glacier, "year": "all"} | score_run(glacier, data, run_glacier(data, folder)))
        for year in years:
            borrowing = run_year(data, folder, year)
            alone = run_year(data, folder, year, borrow=False)
            own_scores = {f"own {name}": score for name, score in score_run(glacier, data, alone, year).items()}
            rows.append({"glacier": glacier, "year": year} | score_run(glacier, data, borrowing, year) | own_scores)
    return pd.DataFrame(rows)


def main() -> None:
    """Print the table."""
    with runs_folder(make_parser(__doc__).parse_args().keep) as folder:
        print(to_markdown({"Maps of single years [m/yr]": tabulate(folder)}))


if __name__ == "__main__":
    main()

"""The report of a region: what is incomplete, the map of the range, and tables by year, glacier and unit."""

from collections.abc import Hashable, Iterable, Mapping
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
from odc.geo.geobox import GeoBox

from ...core import ground
from ...core._runtime.words import format_count, format_percent
from ...core._storage.objects import Storage
from ...errors import join_names
from ...products.regional._store import MosaicStore
from ...products.regional._tasks import put_if_changed
from ...products.regional.layout import MARGIN_M, MOSAIC
from ...view import style
from .. import _guide as guide
from .._answer import describe_mean, locate, name_sensors
from .._guide import Doubt
from .._paper import FILES, Methods
from ..report import Exhibit, _render_page, format_value
from ._maps import RangeMap, describe_crs, draw_speed, draw_states, read_map

_GOOD_COVER = 0.9
"""The map shows the latest year that covers this share of what the best year covers."""
_LISTED_GLACIERS = 10
_SECTIONS = {
    "Left out": guide.MISSING_PARTS,
    "Unreadable": guide.MISSING_PARTS,
    "Glaciers": guide.WINTER,
    "Registration": guide.OFFSETS,
    "Errors": guide.ERRORS,
}
"""The section of the guide for each of a region's notes that can state a doubt, and is no alert."""
_FILES = {
    "glaciers.csv": "The speed of each glacier and year.",
    "glaciers.parquet": "The same table with outlines, as GeoParquet.",
    MOSAIC: "Annual velocities with errors, counts and flags. Open it with ogive.open_velocity or the explorer.",
    "stac/catalog.json": "A STAC catalog of the units, and of the GeoTIFFs of each year in the folder cogs.",
    "map.png": "The map of the speed.",
}


def write_report(
    output: Storage,
    store: MosaicStore,
    glaciers: gpd.GeoDataFrame,
    units: gpd.GeoDataFrame,
    title: str,
    notes: dict[str, str],
    methods: Methods | None = None,
) -> None:
    """Write `report.html` and `map.png`.

    Parameters
    ----------
    output : Storage
    store : MosaicStore
        With its pyramid.
    glaciers : geopandas.GeoDataFrame
        One row for each glacier and year.
    units : geopandas.GeoDataFrame
        One row for each unit.
    title : str
    notes : dict of str to str
        Remarks by their headings. Those whose heading contains "incomplete" stand out at the top of the page.
    methods : Methods, optional
        The methods paragraph; its files are written beside the report.
    """
    grid = store.levels[0].grid
    years = store.levels[0].years
    table = pd.DataFrame(glaciers.drop(columns="geometry"))
    by_year = summarise_years(table, years)
    year = choose_year(by_year)
    totals = by_year.to_dict("index")[year]
    rows = table[table["year"] == year]
    shown = read_map(store, year, glaciers.geometry[~glaciers["id"].duplicated()])

    picture = style.picture(draw_speed(shown, title, _compose_subtitle(year, totals, units)))
    states = style.picture(draw_states(shown, units, f"Coverage in {year}, and the units"))
    speed_note = _explain_speed_map(shown, grid, is_year_chosen=len(years) > 1 and totals["covered"] > 0)
    coverage = Exhibit(f"Coverage in {year}", states, _explain_states_map(shown), [guide.SNOW, guide.WINTER])
    sections: dict[str, list[str | Exhibit]] = {
        "Map": [Exhibit(f"Surface speed in {year}", picture, speed_note, [guide.SHADOW, guide.MARGIN, guide.MELANGE])],
        "Coverage": [coverage, *_tabulate_reasons(table)],
        "Years": [_tabulate_years(by_year)],
        "Glaciers": _tabulate_glaciers(rows, year),
        "Units": [_tabulate_units(units)],
        "Methods": [] if methods is None else [methods.text],
    }

    summary = _summarise(rows, totals, year, units)
    summary.append(f"The mosaic has cells of {_format_cell_size(grid)}, on the map {describe_crs(grid)}.")
    alerts = []
    for heading, text in notes.items():
        if text and "incomplete" in heading.lower():
            alerts.append((_capitalise(heading), Doubt(text, guide.MISSING_PARTS)))
        elif text:
            sentence = f"{_capitalise(heading)}: {text}"
            summary.append(Doubt(sentence, _SECTIONS[heading]) if heading in _SECTIONS else sentence)
    if not alerts:
        alerts = _list_alerts(table, units)
    if not (by_year["covered"] > 0).any():
        text = "No glacier has a value in any year. The tables below give the reasons."
        alerts.append(("No result", Doubt(text, guide.MISSING_PARTS)))

    files = dict(_FILES)
    if methods is not None:
        files |= FILES
        for name, content in methods.files.items():
            put_if_changed(output, name, content.encode(errors="replace"))
    page = _render_page(
        title,
        summary,
        sections.items(),
        answer=summarize_region(glaciers, units),
        folded=("Units",),
        provenance={},
        alerts=alerts,
        files=files.items(),
    )
    put_if_changed(output, "map.png", picture)
    put_if_changed(output, "report.html", page.encode(errors="replace"))


def _compose_subtitle(year: int, totals: Mapping[Hashable, float], units: pd.DataFrame) -> str:
    """Return the line above the map of the speed; `totals` is the year's row of `summarise_years`."""
    remarks = [f"{format_percent(totals['covered'])} of the ice has a value"]
    if totals["seasonal"] > 0:
        remarks.append(f"{format_percent(totals['seasonal'])} of these are means of a season")
    if totals["incomplete"] or (units["status"] == "failed").any():
        remarks.append("incomplete")
    return f"Surface speed in {year}: {'; '.join(remarks)}"


def _explain_speed_map(shown: RangeMap, mosaic_grid: GeoBox, *, is_year_chosen: bool) -> str:
    """Return the note below the map of the speed; `is_year_chosen` is True if other years could have been shown."""
    note = f"Logarithmic scale; cells of {_format_cell_size(shown.grid)}."
    if is_year_chosen:
        note += f" This is the latest year with at least {format_percent(_GOOD_COVER)} of the best year's cover."
    if shown.level:
        note += (
            f" Each is the mean velocity of the ice within it, from the mosaic's cells of "
            f"{_format_cell_size(mosaic_grid)}: glaciers look larger and their fastest parts slower than they are."
        )
    return note


def _explain_states_map(shown: RangeMap) -> str:
    """Return the note below the map of the coverage."""
    note = "Where pairs cover only a season, the errors allow for the rest; the variable months names the season."
    if shown.level:
        note += (
            " A cell of this map has a remark if any of its ice has, and no value only if none of its ice has one."
            " The table of years has the shares."
        )
    return note


def _format_cell_size(grid: GeoBox) -> str:
    return style.length_text(abs(grid.resolution.x) * ground.map_unit(str(grid.crs)))


def summarize_region(glaciers: gpd.GeoDataFrame, units: pd.DataFrame) -> dict[str, str]:
    """Summarise a region's place, period, speed and coverage, under the same headings as an ordinary run.

    Speeds are those of the year that the report maps.
    """
    years = tuple(sorted(set(glaciers["year"])))
    by_year = summarise_years(pd.DataFrame(glaciers), years)
    year = choose_year(by_year)
    rows = glaciers[glaciers["year"] == year]
    done = units[units["status"] == "done"]
    measured = rows.dropna(subset="v_whole")
    speed = f"no glacier has a value in {year}"
    if len(measured):
        fastest = measured.nlargest(1, "v_whole").iloc[0]
        where = f"on the fastest ({fastest['id']})" if len(measured) > 1 else f"on {fastest['id']}"
        speed = describe_mean(fastest["v_whole"], fastest["v_whole_error"], where)
        if len(measured) > 1:
            typical = measured[["v_whole", "v_whole_error"]].median()
            speed = f"{describe_mean(typical['v_whole'], typical['v_whole_error'], 'on the median glacier')}, {speed}"
        speed = f"in {year}, {speed}"
    pairs = format_count(_format_sum(done["pairs"]), "pair")
    scenes = format_count(_format_sum(done["scenes"]), "scene")
    period = f"{years[0]} to {years[-1]}" if len(years) > 1 else str(years[0])
    centres = gpd.GeoSeries.from_xy(rows["lon"], rows["lat"], crs=4326)
    area = format_value(float(rows["area_km2"].sum()))
    return {
        "Place": f"{format_count(format_value(len(rows)), 'glacier')}, {locate(centres)}",
        "Period": f"{period}, from {pairs} of {scenes} ({name_sensors(set(done['sensor']))})",
        "Speed": speed,
        "Measured": f"{format_percent(by_year['covered'].to_dict()[year])} of the ice ({area} km²) in {year}",
    }


def summarise_years(table: pd.DataFrame, years: tuple[int, ...]) -> pd.DataFrame:
    """Return one row of totals for each year, from the table of glaciers and years.

    `glaciers`, `empty` and `incomplete` count glaciers. `covered` is a share of all ice, and `seasonal` a share of the
    covered ice. The speeds are the means of whole glaciers: `v_mean` is weighted by their covered area, and
    `v_median` and `v_error` are medians over the glaciers.
    """

    def summarise(rows: pd.DataFrame) -> dict[str, Any]:
        measured = rows[rows["v_median"].notna()]
        covered_area = rows["area_km2"] * rows["covered"].fillna(0)
        whole = rows.dropna(subset="v_whole")
        return {
            "glaciers": len(measured),
            "empty": len(rows) - len(measured),
            "incomplete": int(rows["incomplete"].sum()),
            "covered": _average(rows["covered"].fillna(0), rows["area_km2"]),
            "seasonal": _average(rows["seasonal"], covered_area),
            "v_mean": _average(rows["v_whole"], covered_area),
            "v_median": whole["v_whole"].median() if len(whole) else np.nan,
            "v_error": whole["v_whole_error"].median() if len(whole) else np.nan,
        }

    return pd.DataFrame([summarise(table[table["year"] == year]) for year in years], index=list(years))


def choose_year(by_year: pd.DataFrame) -> int:
    """Return the latest year whose coverage is at least `_GOOD_COVER` times that of the best year.

    Examples
    --------
    >>> choose_year(pd.DataFrame({"covered": [0.8, 0.75, 0.3]}, index=[2021, 2022, 2023]))
    2022
    """
    cover = by_year["covered"].fillna(0)
    return int(cover.index[cover >= _GOOD_COVER * cover.max()].max())


def _average(values: "pd.Series[float]", weights: "pd.Series[float]") -> float:
    """Return the weighted mean of the values that are not NaN; NaN if these have no weight."""
    total = weights[values.notna()].sum()
    return float((values * weights).sum() / total) if total > 0 else np.nan


def _list_alerts(table: pd.DataFrame, units: pd.DataFrame) -> list[tuple[str, Doubt]]:
    """Return an alert on failed units and incomplete glaciers, for a report whose notes do not mention them."""
    failed = sorted(units.loc[units["status"] == "failed", "unit"])
    n_incomplete = table.loc[table["incomplete"].astype(bool), "id"].nunique()
    if not failed and not n_incomplete:
        return []
    sentences = []
    if failed:
        sentences.append(f"Units that failed: {join_names(failed)}.")
    sentences.append(f"Glaciers that lack data because of a failed unit: {format_value(n_incomplete)}.")
    sentences.append("Run the same line to try again.")
    return [("Incomplete", Doubt(" ".join(sentences), guide.MISSING_PARTS))]


def _summarise(
    rows: pd.DataFrame, totals: Mapping[Hashable, float], year: int, units: pd.DataFrame
) -> list[str | Doubt]:
    """Return the first sentences of the report, from the `rows` of one year's glaciers and that year's `totals`."""
    done = units[units["status"] == "done"]
    count = format_value(len(rows))
    area = format_value(float(rows["area_km2"].sum()))
    sentences: list[str | Doubt] = [
        f"In {year}, {format_value(int(totals['glaciers']))} of "
        f"{format_count(count, 'glacier has', 'glaciers have')} a speed, and "
        f"{format_percent(totals['covered'])} of the {area} km² of ice has a value."
    ]
    if totals["seasonal"] > 0:
        text = f"Of these values, {format_percent(totals['seasonal'])} are means of a season, not of the year."
        sentences.append(Doubt(text, guide.WINTER))
    scenes = format_count(_format_sum(done["scenes"]), "scene")
    pairs = format_count(_format_sum(done["pairs"]), "pair")
    across = _format_sum(done["cross_orbit_pairs"])
    sentences.append(f"Units matched: {len(done)} of {len(units)}, with {scenes} and {pairs} ({across} across orbits).")
    return sentences


def _format_sum(counts: "pd.Series[int]") -> str:
    return format_value(int(counts.sum()))


def _tabulate_years(by_year: pd.DataFrame) -> Exhibit:
    columns = {
        "Year": by_year.index.astype(str),
        "Glaciers with a speed": by_year["glaciers"],
        "Without": by_year["empty"],
        "Incomplete": by_year["incomplete"],
        "Ice covered (%)": 100 * by_year["covered"],
        "Of it seasonal (%)": 100 * by_year["seasonal"],
        "Mean speed (m/yr)": by_year["v_mean"],
        "Median glacier (m/yr)": by_year["v_median"],
        "Median error (m/yr)": by_year["v_error"],
    }
    note = (
        "The mean speed is that of the glaciers, weighted by their covered area. Years cover different ice and "
        "different months, so a difference between rows is no measure of a change in speed."
    )
    return Exhibit("The range by year", _to_table(columns), note, [guide.WINTER])


def _tabulate_glaciers(rows: pd.DataFrame, year: int) -> list[str | Exhibit]:
    """Return the tables of the fastest and of the largest glaciers among the `rows` of a year."""

    def tabulate(column: str) -> pd.DataFrame:
        top = rows.dropna(subset=column).sort_values([column, "id"], ascending=[False, True]).head(_LISTED_GLACIERS)
        remarks = [_remark_on_glacier(row) for row in top.to_dict("records")]
        columns: dict[str, Iterable[object]] = {
            "Glacier": top["id"].astype(str),
            "Lat, lon (°)": [f"{lat:.3f}, {lon:.3f}" for lat, lon in zip(top["lat"], top["lon"], strict=True)],
            "Area (km²)": top["area_km2"],
            "Covered (%)": 100 * top["covered"],
            "Mean (m/yr)": top["v_whole"],
            "Error (m/yr)": top["v_whole_error"],
            "Median (m/yr)": top["v_median"],
            "90th percentile (m/yr)": top["v_p90"],
        }
        if any(remarks):
            columns["Remarks"] = remarks
        return _to_table(columns)

    inside = f"Median and percentile leave out a margin of {MARGIN_M:g} m, except on narrow glaciers."
    tables = {
        f"The fastest glaciers in {year}": (tabulate("v_whole"), f"By the mean of the whole glacier. {inside}"),
        f"The largest glaciers in {year}": (tabulate("area_km2"), ""),
    }
    return [Exhibit(title, frame, note) for title, (frame, note) in tables.items() if len(frame)]


def _remark_on_glacier(row: Mapping[Hashable, Any]) -> str:
    """Say why a glacier has no speed, that it is incomplete, and how much of it is seasonal; "" if nothing applies."""
    remarks = []
    if row["reason"]:
        remarks.append(row["reason"])
    if row["incomplete"]:
        remarks.append("incomplete")
    if row["seasonal"] > 0:
        remarks.append(f"{format_percent(row['seasonal'])} seasonal ({row['months']})")
    return "; ".join(remarks)


def _tabulate_reasons(table: pd.DataFrame) -> list[str | Exhibit]:
    """Return a table that counts the empty rows of the table of glaciers by their reason."""
    empty = table[table["reason"] != ""]
    if empty.empty:
        return ["No row of the table of glaciers is empty."]
    counts = empty.groupby("reason", observed=True).size().sort_values(ascending=False, kind="stable")
    areas = empty.drop_duplicates(["reason", "id"]).groupby("reason", observed=True)["area_km2"]
    columns = {
        "Reason": counts.index,
        "Rows": counts,
        "Glaciers": areas.size()[counts.index],
        "Their area (km²)": areas.sum()[counts.index],
    }
    note = (
        f"{format_value(len(empty))} of {format_count(format_value(len(table)), 'row')}, "
        "one for each glacier and year, are empty."
    )
    return [Exhibit("Why glaciers have no speed", _to_table(columns), note, [guide.MISSING_PARTS])]


def _tabulate_units(units: pd.DataFrame) -> Exhibit:
    order = units["status"].map({"failed": 0, "skipped": 1, "done": 2})
    units = units.assign(order=order).sort_values(["order", "unit"])
    statuses = [
        f"{status}: {problem}" if problem else status
        for status, problem in zip(units["status"], units["problem"], strict=True)
    ]
    columns = {
        "Unit": units["unit"],
        "Sensor": units["sensor"],
        "Status": statuses,
        "Ice (km²)": units["ice_km2"],
        "Scenes": units["scenes"],
        "First": pd.to_datetime(units["first"]).dt.normalize(),
        "Last": pd.to_datetime(units["last"]).dt.normalize(),
        "Pairs": units["pairs"],
        "Across orbits": units["cross_orbit_pairs"],
        "On rock (%)": 100 * units["on_rock"],
    }
    note = "On rock: the share of the pairs that were registered on the unit's own stable ground."
    return Exhibit("Tiles, and paths and rows", _to_table(columns), note)


def _to_table(columns: dict[str, Any]) -> pd.DataFrame:
    """Return a table of these columns, joined by position and not by their indices."""
    return pd.DataFrame({name: list(values) for name, values in columns.items()})


def _capitalise(text: str) -> str:
    return text[:1].upper() + text[1:]

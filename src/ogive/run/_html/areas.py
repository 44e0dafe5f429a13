"""Means over places and their change in a run's report: tables, figures and their captions."""

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr
from matplotlib.figure import Figure
from numpy.typing import NDArray

from ... import areas, view
from ...core._storage.paths import as_path
from ...view import style
from .._own_files import put_own
from .._steps.areas import AreaResults, log_once, write_areas
from ..config import AREAS, RunConfig
from ..report import Chapter, Exhibit, format_value

MOST_ROWS = 40
"""The largest number of rows that the report shows of a table, which is about a page. The files hold all rows."""
MOST_PANELS = 4
"""The largest number of polygons, lines, gates or glaciers whose speed through time is drawn in one figure."""
_HEADINGS = {
    "name": "Name",
    "start": "From",
    "end": "To",
    "v": "Speed (m/yr)",
    "v_error": "1σ (m/yr)",
    "v_normal": "Across (m/yr)",
    "v_normal_error": "1σ across (m/yr)",
    "v_before": "Before (m/yr)",
    "v_after": "After (m/yr)",
    "dv": "Change (m/yr)",
    "dv_error": "1σ (m/yr)",
    "dv_normal": "Change across (m/yr)",
    "dv_normal_error": "1σ across (m/yr)",
    "significant": "Significant",
    "cover": "Covered (%)",
    "note": "Note",
}
_MEANS = (
    "The error of a mean allows for the correlation between neighbouring cells, so it is far larger than that of "
    "independent cells. Covered is the share of the place, and of the period's days, that has values."
)
_ACROSS = " Across is the velocity normal to the line, positive to its right as it was drawn."
_CHANGE = "After minus before, over the cells that both periods cover. Significant means at the 95 % level."


@log_once()
def report_areas(config: RunConfig, dataset: xr.Dataset) -> Chapter:
    """Compute and write the results of the sections `areas` and `change`, and return their chapter of the report."""
    results = write_areas(config, dataset)
    section: list[str | Exhibit] = list(results.problems)
    if results.means:
        section.append(_MEANS)
    error_notes = [table.attrs.get("error_note") for table in results.means.values()]
    section += [note for note in dict.fromkeys(error_notes) if note]

    tables: dict[str, pd.DataFrame] = {}
    for kind, table in results.means.items():
        tables[kind.capitalize()] = pd.DataFrame(table.drop(columns="geometry"))
        section += _report_means(config, dataset, kind, results)
    if results.change is not None:
        outlines = results.places.get("glaciers", results.places.get("polygons"))
        figure = view.difference_map(results.change, outlines=outlines)
        picture = _save_figure(config, figure, "change.png", results)
        note = "After minus before. Each cell is tested by itself: without any change, one in twenty is significant."
        section.append(Exhibit("Change of speed", picture, note))
    for kind, table in results.changes.items():
        tables[f"Change of {kind}"] = pd.DataFrame(table.drop(columns="geometry"))
        order = _rank_places(kind, results.places[kind], table, "dv")
        section.append(_show_table(f"Change of {kind}", table, order, _CHANGE, kind))
    return Chapter(
        heading="Areas and change",
        topic="Areas",
        summary=_summarise(config, dataset, results),
        parts=section,
        tables=tables,
        files=dict.fromkeys(results.files, ""),
    )


def readable_table(table: pd.DataFrame, *, across: bool = True) -> pd.DataFrame:
    """Return the main columns of `areas.table` or `areas.change_table`, with headings in words.

    With `across`, the columns of the velocity normal to a line are included, as gates need them.
    """
    columns = [name for name in _HEADINGS if name in table]
    if not across:
        columns = [name for name in columns if "normal" not in name]
    shown = pd.DataFrame({name: table[name] for name in columns})
    shown["cover"] = (100 * shown["cover"]).round().astype(int)
    if "significant" in shown:
        shown["significant"] = shown["significant"].astype(object).where(table["dv"].notna(), None)
    for name in {"start", "end"} & set(shown):
        shown[name] = shown[name].dt.floor("D")
    if not shown["note"].any():
        shown = shown.drop(columns="note")
    return shown.rename(columns=_HEADINGS).reset_index(drop=True)


def _save_figure(config: RunConfig, figure: Figure, name: str, results: AreaResults) -> bytes:
    """Save a figure among the tables of the areas, append its path to `results.files`, and return the PNG."""
    picture = style.picture(figure)
    results.files.append(put_own(as_path(config.output), f"{AREAS}/{name}", picture))
    return picture


def _rank_places(kind: str, places: gpd.GeoDataFrame, table: pd.DataFrame, column: str) -> list[int]:
    """Return the indexes of the places in the order of the report.

    Places with a value in `column` come first. Apart from that, glaciers are sorted from large to small, and other
    places keep their order.
    """
    is_empty = ~have_values(places, table, column)
    if kind != "glaciers":
        return sorted(range(len(places)), key=lambda k: is_empty[k])
    sizes = places.area.fillna(0).to_numpy()
    return sorted(range(len(places)), key=lambda k: (is_empty[k], -sizes[k]))


def _show_table(title: str, table: pd.DataFrame, order: list[int], note: str, kind: str) -> Exhibit:
    """Return the first rows of a table that has one row for each place and period, with the places in this order."""
    n_periods = len(table) // len(order)
    rows: list[int] = []
    for place in order[:MOST_ROWS]:
        rows += range(place * n_periods, (place + 1) * n_periods)
    rows = rows[:MOST_ROWS]
    if len(rows) < len(table):
        note += f" These are {len(rows)} of {len(table)} rows"
        if kind == "glaciers":
            note += ", the largest glaciers first"
        note += f"; the folder {AREAS} has all."
    if kind == "gates":
        note += _ACROSS
    shown = readable_table(table.iloc[rows], across=kind == "gates")
    return Exhibit(title, shown, note.strip())


def _report_means(config: RunConfig, dataset: xr.Dataset, kind: str, results: AreaResults) -> list[Exhibit]:
    """Return the table of the means of one kind of places, after a figure if there are several periods.

    The figure is saved too, and its path is appended to `results.files`.
    """
    places = results.places[kind]
    table = results.means[kind]
    order = _rank_places(kind, places, table, "v")
    n_with_values = int(have_values(places, table).sum())
    drawn = order[: min(MOST_PANELS, n_with_values)]
    exhibits = []
    if drawn and len(table) > len(places):
        section = config.areas
        means = areas.mean(dataset, places.iloc[drawn], every=section.every, names="name", min_cover=section.min_cover)
        picture = _save_figure(config, view.plot_series(means), f"{kind}.png", results)
        note = ""
        if len(drawn) < len(places):
            which = "largest" if kind == "glaciers" else "first"
            note = f"The {which} {len(drawn)} of {len(places)}."
        exhibits.append(Exhibit(f"Mean speed of the {kind}", picture, note))
    exhibits.append(_show_table(f"Means of the {kind}", table, order, "", kind))
    return exhibits


def have_values(places: gpd.GeoDataFrame, table: pd.DataFrame, column: str = "v") -> NDArray[np.bool_]:
    """Test for each place whether any of its rows in the table has a value."""
    has_value = table[column].notna().to_numpy()
    return np.asarray(has_value.reshape(len(places), -1).any(axis=1))


def _summarise(config: RunConfig, dataset: xr.Dataset, results: AreaResults) -> str:
    """Say which results are missing, how many places have a mean, and what has changed."""
    sentences = list(results.problems)
    if results.means:
        counts = {kind: have_values(results.places[kind], table).sum() for kind, table in results.means.items()}
        parts = ", ".join(f"{kind} {count} of {len(results.places[kind])}" for kind, count in counts.items())
        source = "series" if "time" in dataset.dims else "pairs"
        sentences.append(f"Places with a mean from the {source}: {parts}.")
        if not all(counts.values()):
            sentences.append(f"A mean needs a cover of {100 * config.areas.min_cover:g} % (areas.min_cover).")
    if results.change is not None:
        sentences.append(describe_change(results.change))
    for kind, table in results.changes.items():
        faster = int((table["significant"] & (table["dv"] > 0)).sum())
        slower = int((table["significant"] & (table["dv"] < 0)).sum())
        compared = int(table["dv"].notna().sum())
        sentences.append(f"{kind.capitalize()}: {faster} of {compared} significantly faster, {slower} slower.")
    return " ".join(sentences)


def describe_change(change: xr.Dataset) -> str:
    """Describe a map of `areas.change` in a sentence."""
    periods = f"From {change.attrs['before']} to {change.attrs['after']}"
    cells = int(change["dv"].count())
    if not cells:
        return f"{periods}, no cell has enough values in both periods."
    faster = 100 * int((change["significant"] & (change["dv"] > 0)).sum()) / cells
    slower = 100 * int((change["significant"] & (change["dv"] < 0)).sum()) / cells
    return (
        f"{periods}, {faster:.1f} % of {format_value(cells)} cells are significantly faster and {slower:.1f} % slower; "
        "chance alone gives 2.5 % each."
    )

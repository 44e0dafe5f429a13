"""Graphs of the tables of `ogive.elevation`: shifts of DEMs, means by elevation band, discharge."""

from collections.abc import Sequence
from typing import Any, Unpack

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator

from ... import elevation
from ...core._inputs.arguments import accepts_text
from ...core._runtime.words import format_count
from ...errors import ParameterError
from ...view import style
from ...view._areas import MOST_PLACES
from ...view._options import PageStyle, spell_out_options
from ...view._panels import Panels
from ...view._quantities import QUANTITIES
from ...view._tables import choose_names, escape, mark_partial, read_table, to_days

_GAP, _SHARED = "0.92", "#c7e0ee"
_DISCHARGE_LABEL = "Discharge (Gt/yr)"
_DIRECTIONS = {"shift_x": ("east", ">"), "shift_y": ("north", "^"), "shift_z": ("up", "o")}
_MOST_DATES = 25
"""Labels along an axis of DEMs."""


@accepts_text
@spell_out_options
def plot_shifts(aligned: Any, **options: Unpack[PageStyle]) -> Figure:
    """Plot the shift of each DEM with its error, and the scatter on stable ground before and after it.

    DEMs that could not be aligned are shaded; the column `note` of the table says why.

    Parameters
    ----------
    aligned : xr.Dataset, DataFrame or path
        What `elevation.coregister` gives, its `shift_table`, or a CSV file of that. No DEM is read.
    title, width_mm, path, ax
        As in `speed_map`.
    """
    columns = ["time", *_DIRECTIONS, "nmad_before", "nmad_after", "is_aligned"]
    table = read_table(aligned, "aligned", columns, "elevation.coregister", elevation.shift_table)
    panels = Panels(options, (7.5, 5.0), 2, sharex=True)
    above, below = panels.axes
    position = np.arange(len(table))
    is_aligned = table["is_aligned"].to_numpy(bool)
    for k, (column, (direction, marker)) in enumerate(_DIRECTIONS.items()):
        shifts = table[column].where(is_aligned)
        errors = table.get(f"{column}_error")
        look: dict[str, Any] = {"fmt": marker, "ms": 4.5, "color": style.LINES[k], "elinewidth": 1.0}
        above.errorbar(position + 0.2 * (k - 1), shifts, errors, label=f"{direction} ± 1σ", **look)
    above.axhline(0, color="0.4", lw=0.6)
    below.bar(position - 0.18, table["nmad_before"], 0.36, color="0.7", label="before", zorder=2)
    below.bar(position + 0.18, table["nmad_after"].where(is_aligned), 0.36, color="0.2", label="after", zorder=2)
    for ax, label in ((above, "Shift added to the DEM (m)"), (below, "NMAD on stable ground (m)")):
        for n, k in enumerate(position[~is_aligned]):
            gap_label = "not aligned" if n == 0 else "_not aligned"  # the legend skips labels that begin with "_"
            ax.axvspan(k - 0.5, k + 0.5, color=_GAP, lw=0, zorder=0, label=gap_label)
        style.graph_axes(ax, "", label)
        ax.grid(False, axis="x")
    for k in position[is_aligned & table["nmad_before"].isna()]:
        below.text(k, 0.04, "reference", transform=below.get_xaxis_transform(), rotation=90, ha="center", fontsize=8)
    step = -(-len(table) // _MOST_DATES)
    slant: dict[str, Any] = {"rotation": 45, "ha": "right", "rotation_mode": "anchor"} if len(table) > 7 else {}
    below.set_xticks(position[::step], [str(date)[:10] for date in table["time"][::step]], **slant)
    below.set_xlim(-0.5, len(table) - 0.5)
    title = f"{is_aligned.sum()} of {format_count(len(table), 'DEM')} aligned"
    above.set_title(panels.choose_title(title), fontsize=10)
    panels.add_legend(6)
    return panels.save()


@accepts_text
@spell_out_options
def plot_bands(table: Any, *, names: Sequence[str] | str | None = None, **options: Unpack[PageStyle]) -> Figure:
    """Plot elevation change or mass balance by elevation band, with its 1-sigma error, beside the area of each band.

    Parameters
    ----------
    table : DataFrame or path
        What `elevation.mean_change` or `mean_balance` gives with `band=`, or a CSV file of that.
    names : str or sequence of str, optional
        Up to six glaciers. Default: the largest.
    title, width_mm, path, ax
        As in `speed_map`.

    Raises
    ------
    ParameterError
        The table has no bands, or a name is unknown.
    """
    made_by = "elevation.mean_change or mean_balance, with band=100,"
    rows = read_table(table, "table", ["name", "band_low", "band_high", "area", "cover"], made_by)
    rows, variable = rows.dropna(subset="band_low"), "balance" if "balance" in rows else "dhdt"
    if rows.empty or variable not in rows:
        raise ParameterError("table", rule="must have means by band", fix=f"pass what {made_by} gives")
    by_size = rows.groupby("name")["area"].sum().sort_values(ascending=False, kind="stable").index
    chosen, note = choose_names(list(by_size), names, len(style.LINES), "largest")
    panels = Panels(options, (6.5, 4.4), 1, 2, sharey=True, width_ratios=(3, 1))
    left, right = panels.axes
    for name, colour in zip(chosen, style.LINES, strict=False):
        bands = rows[rows["name"] == name].sort_values("band_low")
        middle = (bands["band_low"] + bands["band_high"]) / 2
        values = bands[variable]
        look: dict[str, Any] = {"fmt": "o-", "ms": 4, "lw": 1.0, "capsize": 2, "color": colour}
        left.errorbar(values, middle, xerr=bands.get(f"{variable}_error"), label=escape(name), **look)
        mark_partial(left, values, middle, bands["cover"], colour)
        height = bands["band_high"] - bands["band_low"]
        area = bands["area"]
        right.barh(middle, area, height, fc="none", ec=colour, lw=0.8, zorder=3)
        right.barh(middle, area * bands["cover"], height, fc=colour, alpha=0.3, zorder=2)
    left.axvline(0, color="0.4", lw=0.6)
    quantity = QUANTITIES[variable]
    style.graph_axes(left, f"{quantity.name} ({quantity.unit}) ± 1σ", "Elevation (m)")
    style.graph_axes(right, "Area (km²);\nfilled: measured")
    right.xaxis.set_major_locator(MaxNLocator(3))
    left.set_title(panels.choose_title(f"{quantity.name} by elevation band{note}"), fontsize=10)
    panels.add_legend(3)
    return panels.save()


@accepts_text
@spell_out_options
def plot_discharge(result: Any, *, names: Sequence[str] | str | None = None, **options: Unpack[PageStyle]) -> Figure:
    """Plot discharge through time, one panel for each gate; of a single period, one bar for each gate.

    The band is the error that all dates share: it moves the whole curve. The bars are the errors of each date, against
    which a change must be judged. Times without a value are shaded, and partly measured ones are hollow.

    Parameters
    ----------
    result : xr.Dataset, DataFrame or path
        What `elevation.discharge` gives, its `discharge_table`, or a CSV file of that.
    names : str or sequence of str, optional
        Up to twelve gates. Default: the first.
    title, width_mm, path, ax
        As in `speed_map`.

    Raises
    ------
    ParameterError
        It is no discharge, or a name is unknown.
    """
    columns = ["name", "discharge", "discharge_error", "discharge_shared_error", "discharge_date_error", "cover"]
    table = read_table(result, "result", columns, "elevation.discharge", elevation.discharge_table)
    chosen, note = choose_names(list(table["name"].unique()), names, MOST_PLACES, "first")
    if "start" in table and table["start"].nunique() + table["end"].nunique() > 2:
        panels = Panels(options, (7.5, 1.2 + 2.1 * len(chosen)), len(chosen), sharex=True)
        for ax, name in zip(panels.axes, chosen, strict=True):
            rows = table[table["name"] == name]
            _draw_series(ax, rows)
            ax.set_title(
                ": ".join(filter(None, (name, _find_note(rows)))), fontsize=9, loc="left", parse_math=False, wrap=True
            )
        panels.label_series(_DISCHARGE_LABEL)
    else:
        panels = Panels(options, (6.5, 1.4 + 0.7 * len(chosen)))
        _draw_gates(panels.axes[0], table.drop_duplicates("name").set_index("name").loc[chosen])
        if "start" in table:
            note = f", {str(table['start'].iloc[0])[:10]} to {str(table['end'].iloc[0])[:10]}{note}"
    if text := panels.choose_title(note and f"Discharge{note}"):
        panels.set_title(text)
    panels.add_legend(2)
    return panels.save()


def _draw_series(ax: Axes, rows: pd.DataFrame) -> None:
    """Draw one gate.

    Windows are joined by a line; pairs, which overlap, are bars from their first date to their second.
    """
    rows = rows.assign(start=to_days(rows["start"]), end=to_days(rows["end"])).sort_values("start")
    start, end, values = (rows[name].to_numpy(float) for name in ("start", "end", "discharge"))
    day = (start + end) / 2
    colour = style.LINES[0]
    is_series = bool((start[1:] > end[:-1] - 1).all())
    valid = np.isfinite(values)
    shared = rows["discharge_shared_error"].to_numpy(float)
    band: dict[str, Any] = {"lw": 0, "zorder": 2, "label": "1σ that all dates share"}
    if is_series:
        bottom = (values - shared)[valid]
        height = 2 * shared[valid]
        ax.bar(start[valid], height, (end - start)[valid], bottom, align="edge", color=_SHARED, **band)
        ax.plot(day, values, color=colour, lw=1.0, zorder=3)
        for k, (first, last) in enumerate(zip(start[~valid], end[~valid], strict=True)):
            gap_label = "no value" if k == 0 else "_no value"  # the legend skips labels that begin with "_"
            ax.axvspan(first, last, color=_GAP, lw=0, zorder=0, label=gap_label)
    else:
        ax.vlines(day, values - shared, values + shared, color=_SHARED, **band | {"lw": 5})
        ax.hlines(values, start, end, color=colour, lw=0.6, alpha=0.5, zorder=3)
        if not valid.all():
            at_foot: dict[str, Any] = {"transform": ax.get_xaxis_transform(), "color": "0.4", "ms": 4}
            ax.plot(day[~valid], np.full((~valid).sum(), 0.03), "x", label="no value", **at_foot)
    look: dict[str, Any] = {"fmt": "o", "ms": 3.5, "color": colour, "ecolor": "black", "elinewidth": 0.9, "zorder": 4}
    ax.errorbar(day, values, rows["discharge_date_error"], capsize=2, label="discharge ± 1σ of each date", **look)
    mark_partial(ax, day, values, rows["cover"].where(valid), colour)
    ax.use_sticky_edges = False
    ax.set_xlim(start.min(), end.max())
    style.graph_axes(ax)
    if not valid.any():
        ax.set_yticks([])


def _draw_gates(ax: Axes, rows: pd.DataFrame) -> None:
    position = np.arange(len(rows))
    ax.barh(position, rows["discharge"], 0.3, color=_SHARED, zorder=2)
    look: dict[str, Any] = {"fmt": "o", "ms": 3.5, "color": style.LINES[0], "ecolor": "black", "capsize": 3}
    ax.errorbar(rows["discharge"], position, xerr=rows["discharge_error"], label="discharge ± 1σ", zorder=4, **look)
    mark_partial(ax, rows["discharge"], position, rows["cover"].where(rows["discharge"].notna()), style.LINES[0])
    for k, is_gap in enumerate(rows["discharge"].isna()):
        note = _find_note(rows.iloc[[k]])
        if is_gap:
            note = f"no value: {note}" if note else "no value"
        place: dict[str, Any] = {"transform": ax.get_yaxis_transform(), "va": "top", "parse_math": False}
        ax.text(0.01, k + (-0.1 if is_gap else 0.2), note, fontsize=7, wrap=True, **place)
    ax.set_yticks(position, [escape(name) for name in rows.index])
    ax.set_ylim(len(rows) - 0.3, -0.4)
    style.graph_axes(ax, _DISCHARGE_LABEL)


def _find_note(rows: pd.DataFrame) -> str:
    """Return the remarks that the notes of all rows share."""
    notes = [str(note).split("; ") for note in rows["note"].fillna("")] if "note" in rows else [[]]
    return "; ".join(part for part in notes[0] if all(part in note for note in notes))

"""The text of a run's report, for a reader who knows glaciers and not ogive.

Programs read `RunResult.tables`, `--json` and `pairs.csv` by short, fixed column names; here they get their headings.
"""

import math
from collections.abc import Hashable, Mapping
from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr

from ... import flags
from ...core import grid, ground, provenance
from ...core._runtime.words import format_count
from .._answer import describe_pair_count
from .._steps.period import describe_borrowed
from ..report import Exhibit, format_value
from ..result import CHECK_TABLE

VALID = (
    "A vector is the velocity of one grid cell from one image pair. It is valid if the match passed every test and "
    "filter, or if a filter filled it in. Valid does not mean accurate."
)
ERRORS = (
    "Stable ground does not move, so any velocity measured there is error. Its median is the co-registration offset "
    "of a pair, and its scatter estimates the error of one vector. Errors on ice can be larger where the surface "
    "shears, melts or lacks contrast. Scatter is given as the normalised median absolute deviation (NMAD), which "
    "equals the standard deviation for normal errors. Components x and y follow the axes of the map."
)
UNCORRECTED = (
    "The pairs have no stable ground, so co-registration offsets remain in the velocities. The stated "
    "errors allow for them, and the precision of a pair is assumed, not measured."
)
_CORRECTED_BY_MAP = (
    "The pairs have no stable ground to show how far the images are offset. The offsets were estimated "
    "from the ice instead, and removed. An offset that grows steadily still looks like flow; the errors allow for that."
)
_SHARES = {
    "valid in all cells": ("Vectors, whole area", "every matched cell in every pair"),
    "valid on ice": ("Vectors on ice", "every cell within the ice outlines (without them: off the rock) in every pair"),
    "valid on stable ground": ("Vectors on stable ground", "every cell of stable ground in every pair"),
    "series": ("Values of the time series", "every matched cell in every time window"),
    "map": ("Cells of the speed map", "every matched cell once; a velocity at any date is enough"),
}
_SCORES = (
    "Bias, RMSE and NMAD are of measured minus true, per component. The last two columns test the stated errors σ: "
    "if they are right, 68 % and 95 % of the true values lie within these bounds."
)
_PAIRS = (
    "Valid: share of the cells of that area that have a valid vector. An offset is the median velocity of stable "
    "ground, which was subtracted. The file pairs.csv lists every pair."
)
_CHECK = (
    "If the stated errors are right, 68 % of the values lie within ±1σ and 95 % within ±1.96σ. The factor by which "
    "the errors need to be multiplied is then 1. Width: the mean length of the 95 % interval. "
    "All figures are per component."
)
_NOTES = {
    "Stable ground": "The offset and NMAD of the median pair. With several pairs, offsets count without their sign. "
    "The correction is fitted to this same ground, so the small remaining offset is not an independent check. "
    "px: displacement in image pixels.",
    "Flags": "Each cell counts once for each pair. A vector can have several flags, so the shares overlap.",
    "Pairs": _PAIRS,
    "Pairs by year": f"Medians over the pairs centred in each year; offsets are absolute values. {_PAIRS}",
    "Profile": "Samples of the profile above.",
    "Pairs against truth": "All vectors against the known motion of the synthetic glacier, in image pixels (px). "
    f"Valid: share of every cell of that surface in every pair. {_SCORES}",
    "Series against truth": "The time series and the mean map against the true mean velocity of their periods. "
    f"Valid: share of every cell of that surface in every period. {_SCORES}",
}
_PERCENT = {
    "valid": "Valid",
    "valid in all cells": "Valid, whole area",
    "valid on ice": "Valid on ice",
    "valid on stable ground": "Valid on stable ground",
    "share of cells": "Share of vectors",
    "in 68 %": "Truth within ±1σ",
    "in 95 %": "Truth within ±1.96σ",
}
_HEADINGS = {
    **_PERCENT,
    "stable ground": "Stage",
    "vectors": "Valid vectors",
    "ground": "Surface",
    "result": "Estimate",
    "reason": "Flag",
    "date 1": "First image",
    "date 2": "Second image",
    "days": "Interval",
    "v": "Speed",
    "v_error": "1σ error",
    "v_spread": "NMAD over time",
    "x": "x",
    "y": "y",
    "vx": "Velocity in x",
    "vy": "Velocity in y",
    "bias x": "Bias in x",
    "bias y": "Bias in y",
    "shift vx": "Offset in x",
    "shift vy": "Offset in y",
    "vx_median": "Offset in x",
    "vy_median": "Offset in y",
    "vx_nmad": "NMAD in x",
    "vy_nmad": "NMAD in y",
    "vx_nmad px": "NMAD in x (px)",
    "vy_nmad px": "NMAD in y (px)",
}
_CELLS = {
    "after correction": "after correction and filters",
    **{name: name.replace("_", " ") for name in flags.MEANINGS.values()},
}
_FLAGS = {
    flags.OUTSIDE: "The chip or its search window extends beyond the image.",
    flags.NO_DATA: "Cloud, shadow, a mask or missing data leave too few pixels.",
    flags.FLAT: "The chip has no contrast.",
    flags.RIM: "The best match is at the limit of the search; the ice may have moved further.",
    flags.LOW_CORRELATION: "The correlation is below the threshold.",
    flags.AMBIGUOUS: "A second match is almost as good as the best, or the match was stuck on standing relief.",
    flags.NOT_REFINED: "Warning only: the sub-pixel refinement failed, so the vector is less precise.",
    flags.NEIGHBOURS: "Too few neighbouring vectors agree.",
    flags.OUTLIER: "An outlier filter rejected the vector.",
    flags.FEW_NEIGHBOURS: "Warning only: the outlier test could not be made.",
    flags.INTERPOLATED: "Warning only: filled in from neighbours or from other months, not measured.",
    flags.PRIOR_MISSING: "Warning only: no first guess, so the whole window was searched.",
    flags.REJECTED: "The other pairs of the cell show that this was a chance match or an outlier.",
    flags.NOT_COMPUTED: "This part of the run is unfinished.",
    flags.NOT_ASKED: "The cell lies outside the glacier, the named places and the sample of rock, and was not matched.",
    flags.UNREADABLE: "An image of the pair could not be read.",
    flags.BEYOND_FRONT: "The cell lies beyond the calving front of its dates, or on named water in the outlines.",
    flags.TOO_NARROW: "The outlined ice is too narrow to measure with pixels of this size.",
}


class Windows(NamedTuple):
    """The numbers that the report quotes about a time series."""

    number: int
    """Number of windows."""
    valid: float
    """Share of the values, one for each matched cell and window, that are valid."""
    error: float
    """Mean error of the valid values, per component [meter/year]."""


def describe_uncorrected(result: xr.Dataset) -> str:
    """Return the warning that a map, a series or pairs were not corrected on stable ground."""
    return _CORRECTED_BY_MAP if provenance.has_map_offsets(result) else UNCORRECTED


def readable(name: str, table: pd.DataFrame) -> pd.DataFrame:
    """Return a table of a run with headings in words and shares in percent. A user's own table is not changed.

    Examples
    --------
    >>> readable("Pairs against truth", pd.DataFrame({"ground": ["ice"], "in 68 %": [0.5]})).to_dict("records")
    [{'Surface': 'ice', 'Truth within ±1σ': 50.0}]
    """
    if name not in _NOTES:
        return table
    headings = {column: _HEADINGS.get(column, column[:1].upper() + column[1:]) for column in table.columns}
    percent = {column: 100 * table[column] for column in _PERCENT if column in table}
    units = {**table.attrs.get("units", {}), **dict.fromkeys(percent, "%")}
    worded = table.assign(**percent).replace(_CELLS).rename(columns=headings)
    worded.attrs = {"units": {headings[column]: unit for column, unit in units.items() if column in headings}}
    return worded


def exhibit(name: str, table: pd.DataFrame) -> Exhibit:
    """Return a table of a run as the report shows it, with its caption; `name` is its key in `RunResult.tables`."""
    if name == "Flags":
        meanings = {flags.MEANINGS[bit]: text for bit, text in _FLAGS.items()}
        table = table.assign(meaning=table["reason"].map(meanings))
    if name == CHECK_TABLE:
        return Exhibit(name, table.drop(columns=["check", "images", "values"]), _CHECK)
    return Exhibit(name, readable(name, table), _NOTES.get(name, ""))


def shares_table(shares: Mapping[str, float]) -> Exhibit:
    """Return a table of the shares of valid values, which says for each share what was counted."""
    rows = [(what, 100 * shares[key], counted) for key, (what, counted) in _SHARES.items() if key in shares]
    table = pd.DataFrame(rows, columns=["Quantity", "Valid (%)", "Counted over"])
    return Exhibit("Valid data", table, "The shares differ because they count different things.")


def without_advice(coverage: list[str]) -> str:
    """Join the lines of `coverage` into a paragraph, without the advice after each colon.

    The lines say how many cells have a series, and why the others have none. The advice is meant for the person who
    runs ogive, and is shown in the terminal.

    Examples
    --------
    >>> without_advice(["1 of 3 cells have a series.", "2 cells with no valid pair: add pairs."])
    '1 of 3 cells have a series. Without a series: 2 cells with no valid pair.'
    """
    reasons = "; ".join(line.partition(":")[0] for line in coverage[1:])
    if not reasons:
        return coverage[0]
    return f"{coverage[0]} Without a series: {reasons}."


def findings(
    raw: xr.Dataset,
    shares: Mapping[str, float],
    stable: pd.DataFrame | None,
    windows: Windows | None,
    result: xr.Dataset,
) -> list[str]:
    """Return sentences on the data, the coverage, the stable ground and the series of a run.

    Parameters
    ----------
    raw : xr.Dataset
        The matches.
    shares : mapping of str to float
        Shares of valid vectors, by the names of their columns in the table "Pairs".
    stable : DataFrame or None
        The table "Stable ground", if the run has any.
    windows : Windows or None
        The numbers of the series, if the run has one.
    result : xr.Dataset
        The corrected pairs, or a map made from them. Its provenance tells whether a mean map has removed offsets.
    """
    first = pd.Timestamp(np.min(raw["acquisition_date_img1"].values))
    last = pd.Timestamp(np.max(raw["acquisition_date_img2"].values))
    n_pairs = raw.sizes["mid_date"]
    on_ice = f", and {100 * shares['valid on ice']:.1f} % of those on ice" if "valid on ice" in shares else ""
    cell_m = ground.pixel_size(grid.geobox_of(raw))
    decimals = 0 if cell_m >= 10 else 2
    borrowed = describe_borrowed(result)
    summary = [
        f"Surface velocity from {describe_pair_count(raw)}, "
        f"{first:%Y-%m-%d} to {last:%Y-%m-%d}, "
        f"on {raw.sizes['y']} x {raw.sizes['x']} cells of {round(cell_m, decimals):g} m.",
        *([f"{borrowed}."] if borrowed else []),
        f"Of all vectors (one for each cell and pair), {100 * shares['valid in all cells']:.1f} % are valid{on_ice}.",
        describe_uncorrected(result) if stable is None else _describe_stable_ground(stable, n_pairs),
    ]
    if windows is not None:
        summary.append(_describe_windows(windows))
    return summary


def _describe_windows(windows: Windows) -> str:
    text = f"The time series has {format_count(windows.number, 'window')}"
    if windows.valid:
        text += f". Of its values (one for each cell and window), {100 * windows.valid:.1f} % are valid"
    else:
        text += ", but no valid value"
    if math.isfinite(windows.error):
        text += f"; their mean 1σ error is {format_value(windows.error, digits=2)} m/yr per component"
    return f"{text}."


def _describe_stable_ground(table: pd.DataFrame, n_pairs: int) -> str:
    """State the offset before the correction and the scatter after it, from the table "Stable ground"."""
    before, after = table.to_dict("records")
    if not after["vectors"]:
        return "No vector on stable ground is valid, so the accuracy could not be checked there."

    def format_x_and_y(row: Mapping[Hashable, float], column: str) -> str:
        return " and ".join(format_value(abs(row[f"v{axis}_{column}"])) for axis in "xy")

    which = "a typical" if n_pairs > 1 else "the"
    return (
        f"On stable ground, {which} pair was offset by {format_x_and_y(before, 'median')} m/yr in "
        f"x and y before correction. The remaining scatter (NMAD) is {format_x_and_y(after, 'nmad')} m/yr, or "
        f"{format_x_and_y(after, 'nmad px')} image pixels."
    )

"""The text of a run's report, for a reader who knows glaciers and not ogive.

Programs read `RunResult.tables`, `--json` and `pairs.csv` by short, fixed column names; here they get their headings.
"""

import pandas as pd
import xarray as xr

from ... import flags
from ...core import provenance
from ..report import Exhibit
from ..result import CHECK_TABLE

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
    "from the ice instead, and removed. A steady drift of the images shows only at the margins of outlined ice. What "
    "remains of it is part of the errors."
)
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
    if name == CHECK_TABLE:
        return Exhibit(name, table.drop(columns=["check", "images", "values"]), _CHECK)
    return Exhibit(name, readable(name, table), _NOTES.get(name, ""))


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

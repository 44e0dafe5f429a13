"""A pin is four figures for each variable of a result. This file computes, stores and compares them."""

import csv
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import shapely
import xarray as xr

from public_calls import content

FILE = Path(__file__).with_name("values.csv")
TOLERANCE = 1e-3
"""How far a variable may move, as a share of its spread. Processors round differently, which can tip a threshold."""
_SHARE_OF_MEAN = 0.1
"""This share of the mean is added to the spread, so that a constant has a tolerance too."""
_NOISE = 1e-3
"""And this much, for a variable that is zero but for rounding."""


class Figures(NamedTuple):
    """What is kept of one variable."""

    count: int
    """Of its finite values."""
    mean: float
    spread: float
    """The mean distance from the mean."""
    pattern: float
    """The mean of the deviations, each with a random sign: it moves if values change places."""


Pin = dict[str, Figures]


def pin_result(result: Any) -> Pin:
    """Return the figures of all numbers, dates and shapes in a dataset, table, file or dict of these."""
    return {name: _summarise(values) for name, values in _list_variables(result, "")}


def _list_variables(result: Any, name: str) -> Iterator[tuple[str, np.ndarray]]:
    result = content(result)
    if isinstance(result, xr.Dataset):
        result = {key: variable.values for key, variable in result.variables.items()}
    if isinstance(result, dict | pd.DataFrame):
        for key, value in result.items():
            yield from _list_variables(value, f"{name} {key}".strip())
    elif (values := _convert_to_numbers(result)).size:
        yield name or "values", values


def _convert_to_numbers(result: Any) -> np.ndarray:
    """Return a flat array: dates and durations in days, shapes as their sizes, and nothing for text."""
    values = np.ravel(result)
    if values.dtype.kind in "biuf":
        return values.astype(float)
    if values.dtype.kind == "M":
        values = values - np.datetime64("2020-01-01")
    if values.dtype.kind == "m":
        return values / np.timedelta64(1, "D")
    if values.dtype.kind == "O" and shapely.is_geometry(values).any():
        return shapely.length(values)
    return np.empty(0)


def _summarise(values: np.ndarray) -> Figures:
    is_finite = np.isfinite(values)
    if not is_finite.any():
        return Figures(0, 0.0, 0.0, 0.0)
    signs = np.random.RandomState(0).choice([-1, 1], values.size)[is_finite]
    mean = values[is_finite].mean()
    deviations = values[is_finite] - mean
    return Figures(int(is_finite.sum()), mean, np.abs(deviations).mean(), (signs * deviations).mean())


def find_moves(old: Pin, new: Pin) -> dict[str, float]:
    """Return how far each variable has moved, if beyond the tolerance; the farthest first. New or lost is infinite."""
    moves = {name: measure_move(old[name], new[name]) if name in old and name in new else np.inf for name in old | new}
    return {name: move for name, move in sorted(moves.items(), key=lambda entry: -entry[1]) if move > TOLERANCE}


def measure_move(old: Figures, new: Figures) -> float:
    """Return the largest change of a figure, as a share of the count or of the spread."""
    count = max(old.count, 1)
    # A single score, such as a bias, is a small difference of large numbers, and has no spread to show it.
    scale = old.spread + _SHARE_OF_MEAN * abs(old.mean) + _NOISE + 1 / count
    changes = np.abs(np.subtract(new, old))
    return float(max(changes[0] / count, changes[1:].max() / scale))


def describe_moves(old: Pin, new: Pin, most: int = 5) -> str:
    """Return a line for each of the variables that have moved farthest."""
    moves = find_moves(old, new)
    lines = []
    for name, move in list(moves.items())[:most]:
        if name not in old or name not in new:
            lines.append(f"  {name}: {'new' if name in new else 'gone'}")
            continue
        pairs = zip(Figures._fields, old[name], new[name], strict=True)
        changes = ", ".join(f"{figure} {before:.5g} -> {after:.5g}" for figure, before, after in pairs)
        lines.append(f"  {name}: by {100 * move:.2g} % ({changes})")
    if len(moves) > most:
        lines.append(f"  and {len(moves) - most} more")
    return "\n".join(lines)


def read_pins() -> dict[str, Pin]:
    """Return the stored pins by their case."""
    pins: dict[str, Pin] = {}
    with FILE.open(encoding="utf-8", newline="") as file:
        for case, variable, count, *figures in list(csv.reader(file))[1:]:
            pins.setdefault(case, {})[variable] = Figures(int(count), *map(float, figures))
    return pins


def write_pins(pins: dict[str, Pin]) -> None:
    """Replace the stored pins."""
    with FILE.open("w", encoding="utf-8", newline="") as file:
        table = csv.writer(file, lineterminator="\n")
        table.writerow(["case", "variable", *Figures._fields])
        for case, pin in sorted(pins.items()):
            for variable, (count, *figures) in sorted(pin.items()):
                table.writerow([case, variable, count, *(f"{figure:.7g}" for figure in figures)])

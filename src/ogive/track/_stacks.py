"""The layers of a velocity cube. A layer is one pair, or a stack of pairs whose correlation surfaces are averaged."""

from collections.abc import Sequence

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ..core._dates import parse_duration
from ..errors import ParameterError
from ..kernels import Speckle
from . import radar

STACK_SPANS = 1.1
"""Largest ratio of the longest to the shortest time span in one stack. Displacement grows with time: spans within 10 %
of the shortest keep a peak at 5 px within half a pixel."""
_NS_PER_HALF_DAY = 43200e9


def stack_of(kernel: object, stack: str | Sequence[Sequence[int]] | None) -> str | Sequence[Sequence[int]] | None:
    """Return the argument `stack` of `track` with the kernel's default filled in; None means single pairs.

    Examples
    --------
    >>> from ogive.kernels import NCC
    >>> stack_of(NCC(), None), stack_of(Speckle(), None), stack_of(Speckle(), "none")
    (None, '36D', None)
    """
    if stack is None:
        return radar.STACK if isinstance(kernel, Speckle) else None
    if isinstance(stack, str) and stack.lower() == "none":
        return None
    return stack


def stack_rows(pairs: pd.DataFrame, stack: str | Sequence[Sequence[int]]) -> list[list[int]]:
    """Group the rows of `pairs` into stacks, and return the row numbers of each stack.

    Parameters
    ----------
    pairs : pd.DataFrame
        With the columns `t1` and `date_dt`. Pairs that differ in the optional column `view` (radar) or `pixel` never
        share a stack that is given as a time span.
    stack : str or list of lists of int
        As in `track`.

    Raises
    ------
    ParameterError
        No time span, an empty list, or rows that do not exist.

    Examples
    --------
    >>> stack_rows(pd.DataFrame({"t1": pd.to_datetime(["2020-01-08", "2020-01-13", "2020-03-01"]),
    ...                          "date_dt": [10.0, 10.0, 10.0]}), "30D")
    [[0, 1], [2]]
    """
    if not isinstance(stack, str):
        return _read_listed_stacks(stack, len(pairs))
    window = parse_duration(stack, "stack")
    if not window > pd.Timedelta(0):
        raise ParameterError("stack", rule="must be a time span", value=repr(stack), fix="'30D'")
    days = pairs["date_dt"].to_numpy(np.float64)
    bins = _number_bins(pairs, window)
    stacks: list[list[int]] = []
    for row in np.lexsort((days, bins)).tolist():
        if stacks:
            shortest = stacks[-1][0]
            if bins[row] == bins[shortest] and days[row] <= STACK_SPANS * days[shortest]:
                stacks[-1].append(row)
                continue
        stacks.append([row])
    return [sorted(rows) for rows in stacks]


def _read_listed_stacks(stack: Sequence[Sequence[int]], n_pairs: int) -> list[list[int]]:
    """Return the stacks that the user has listed as lists of integers; refuse empty ones and unknown rows."""
    stacks = [list(map(int, rows)) for rows in stack]
    if not stacks or any(not rows or min(rows) < 0 or max(rows) >= n_pairs for rows in stacks):
        raise ParameterError("stack", rule=f"must list rows 0 ... {n_pairs - 1} of the pairs", value=stack)
    return stacks


def _number_bins(pairs: pd.DataFrame, window: pd.Timedelta) -> NDArray[np.int64]:
    """Number the pairs by radar view, pixel size and the time window of their centre, counted from 1970."""
    half_spans = (pairs["date_dt"].to_numpy(np.float64) * _NS_PER_HALF_DAY).astype("timedelta64[ns]")
    centres = pairs["t1"].to_numpy("datetime64[ns]") + half_spans
    bins: NDArray[np.int64] = (centres - np.datetime64(0, "ns")) // window.to_timedelta64()
    for column in pairs.columns.intersection(["view", "pixel"]):
        codes, _ = pd.factorize(pairs[column], sort=True)
        bins = bins * len(pairs) + codes
    return bins


def tabulate_layers(pairs: pd.DataFrame, layer_rows: list[list[int]]) -> pd.DataFrame:
    """Return a table like `pairs` with one row for each layer; `layer_rows` lists the pairs of each.

    A stack runs from its earliest image 1 to its latest image 2, and its `date_dt` is the mean of its pairs. Its other
    columns are those of its first pair. The new column `stack_count` counts the pairs.
    """
    layers = pairs.iloc[[rows[0] for rows in layer_rows]].reset_index(drop=True)
    t1 = pairs["t1"].to_numpy("datetime64[ns]")
    earliest = [rows[int(np.argmin(t1[rows]))] for rows in layer_rows]
    layers["i1"] = pairs["i1"].to_numpy()[earliest]
    layers["t1"] = t1[earliest]
    t2 = pairs["t2"].to_numpy("datetime64[ns]")
    latest = [rows[int(np.argmax(t2[rows]))] for rows in layer_rows]
    layers["i2"] = pairs["i2"].to_numpy()[latest]
    layers["t2"] = t2[latest]
    days = pairs["date_dt"].to_numpy(np.float64)
    layers["date_dt"] = [days[rows].mean() for rows in layer_rows]
    layers["stack_count"] = [len(rows) for rows in layer_rows]
    layers.attrs = pairs.attrs
    return layers

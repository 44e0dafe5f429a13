"""`read_pace`: the paces of a mean map as a table."""

from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

from ..._advice import advise
from ...core._datasets import standard_input
from ...errors import ParameterError
from .._pairs import to_epoch_days
from .curve import Pace, read_paces

_COLUMNS: dict[str, Any] = {
    "pace_id": int,
    "start": "M8[ns]",
    "end": "M8[ns]",
    "pace": float,
    "pace_error": float,
    "trust": float,
}


@standard_input(directions="unused", all_pairs=True)
def read_pace(mean: xr.Dataset) -> pd.DataFrame:
    """List how fast each glacier of a mean map was in each month, as a multiple of its mean speed.

    Parameters
    ----------
    mean : xr.Dataset
        From `mean_map`, or the `map.zarr` of a run.

    Returns
    -------
    pd.DataFrame
        A row for each month and `pace_id`, which is the number that the map's cells have in that variable: `start`,
        `end`, `pace`, its 1 sigma `pace_error`, and `trust`. Where `trust` is 0, the pairs show no clear change: the
        pace is 1, and its error holds the change that they suggest. Outlines with too few pairs or moving cells have no
        rows.

    Raises
    ------
    ParameterError
        It is no mean map.

    Notes
    -----
    `mean_map` estimates the pace, or relative speed, in four steps:

    1. A sample of the glacier's cells gives each pair's offset, and its displacement relative to steady flow.
    2. These displacements are inverted like the pairs of one very precise cell. The pace, the offsets and the stuck
       pairs are fitted in turn, beginning with the short pairs.
    3. A month, a quarter, a year or the yearly cycle must differ from steady flow by 3 sigma. The short pairs alone
       must show it by 2 sigma, unless long pairs show a year that is clearly faster than all short ones. The test
       allows for 0.15 px of shading. From 3 to 4 sigma, `trust` rises from 0 to 1.
    4. The `pace_gain` of each cell is fitted with the help of the 5 x 5 cells around it. Its error enters the series.

    A pace needs ten pairs, and 25 cells that clearly move. It is trusted only if they travel two pixels from the first
    image to the last. If most travel under four pixels, their motion may be false, so cells within 64 px of each other
    count as one observation. Among hundreds of glaciers, only the largest get a pace.

    The method has these limits:

    * Without a trusted pace, the series of a cell shows less of a short change.
    * A surge front that travels down the glacier fits no single pace. The map is right, but the series are noisier.
    * Errors that all cells share in some months can pass for a change of pace.
    * In a single summer, a pace can widen the errors of a series, because it allows for shading that all cells share.
    * Without stable ground, a weak change can spread to steady ice nearby. Where the offsets follow the pace, the
      series allows for this in `v_timing_error`.

    Examples
    --------
    >>> from ogive import mean_map
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> read_pace(mean_map(velocity_cube("100")[0])).columns.tolist()
    ['pace_id', 'start', 'end', 'pace', 'pace_error', 'trust']
    """
    if "stuck_count" not in getattr(mean, "data_vars", ()):
        fix = advise("pass what {ogive.mean_map} gives")
        raise ParameterError("mean", rule="must be a mean map", value=type(mean).__name__, fix=fix)
    tables = [list_months(pace).assign(pace_id=k) for k, pace in enumerate(read_paces(mean.attrs), 1)]
    table = pd.concat(tables, ignore_index=True) if tables else pd.DataFrame(columns=list(_COLUMNS))
    return table[list(_COLUMNS)].astype(_COLUMNS)


def list_months(pace: Pace) -> pd.DataFrame:
    """Return a table of one glacier's pace by month. A first or last month of under two weeks joins its neighbour."""
    first, last = (pd.Timestamp(day, unit="D").round("s") for day in pace.own_period)
    margin = pd.Timedelta(weeks=2)
    edges = pd.DatetimeIndex([first, *pd.date_range((first + margin).ceil("D"), last - margin, freq="MS"), last])
    days = to_epoch_days(np.asarray(edges, "M8[ns]"))
    change = pace.measure_change(days[:-1], days[1:])
    error = pace.measure_error(days[:-1], days[1:])
    columns = {"start": edges[:-1], "end": edges[1:], "pace": 1 + change, "pace_error": error, "trust": pace.trust}
    return pd.DataFrame(columns)

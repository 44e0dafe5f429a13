"""The choice of the scenes in which a run maps fractures."""

from collections.abc import Sequence

import numpy as np
import pandas as pd
import xarray as xr

from ....core._advice import advise
from ....core._dates.values import parse_spans
from ....errors import ParameterError, listed

_SIMILAR_FRACTION = 0.02
"""Scenes whose usable fractions differ by less are equally clear."""
_LATE_SUMMER_DAY = 240
"""The day of the year with the least snow over the crevasses, in the north; in the south half a year earlier."""


def find_named_scenes(cube: xr.Dataset, names: Sequence[str]) -> list[str]:
    """Return the ids of the scenes that are named by id, or by their day, month or year.

    Raises
    ------
    ParameterError
        A name matches no scene.
    """
    ids, times = cube["scene_id"].values, cube["time"].values
    days = listed(np.unique(times.astype("M8[D]")).astype(str))
    fix = advise("name the id of a scene", "one of the dates $days", "set {structure.fractures: true}", days=days)
    dates = [name for name in names if name not in ids]
    try:
        spans = parse_spans(dates, "structure.fractures")
    except ParameterError as error:
        raise ParameterError(error.what, rule="must name scenes of the run", value=error.value, fix=fix) from None
    is_named, nanoseconds = np.isin(ids, names), times.astype("M8[ns]").astype(np.int64)
    for date, span in zip(dates, spans, strict=True):
        is_within = (nanoseconds >= span.start) & (nanoseconds < max(span.end, span.start + 10**9))
        if not is_within.any():
            raise ParameterError("structure.fractures", rule="must name scenes of the run", value=repr(date), fix=fix)
        is_named |= is_within
    return list(ids[is_named])


def choose_clearest(usable: pd.Series, dates: pd.Series, latitude: float) -> str:
    """Return the id of the scene with the most usable pixels; among equals, the one nearest to late summer.

    Examples
    --------
    >>> dates = pd.Series(pd.to_datetime(["2022-03-01", "2022-08-01", "2022-08-28"]), ["a", "b", "c"])
    >>> [choose_clearest(pd.Series({"a": 1.0, "b": 0.99, "c": 0.7}), dates, latitude) for latitude in (46, -50)]
    ['b', 'a']
    """
    usable = usable.fillna(0.0)
    clear = dates[usable.index[usable >= usable.max() - _SIMILAR_FRACTION]]
    offset_days = (clear.dt.dayofyear - _LATE_SUMMER_DAY + 182 * (latitude < 0)) % 365
    return str(offset_days.where(offset_days < 183, 365 - offset_days).iloc[::-1].idxmin())

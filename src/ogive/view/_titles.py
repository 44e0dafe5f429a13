"""Titles of figures: the dates shown, and whether their pairs lack stable ground."""

import numpy as np
import xarray as xr

from ..core import provenance
from ..core._runtime.words import format_count
from ..core._velocity.median_map import time_dimension
from ..products._layers import period_of
from ._mosaic import describe_cells, is_annual


def time_text(dataset: xr.Dataset, when: int | None) -> str:
    """Describe what a map of `when` shows: the pair, the window, or how many of them the median is of."""
    time = time_dimension(dataset)
    if is_annual(dataset):
        years = np.atleast_1d(dataset["year"].values)
        if when is not None or years.size == 1:
            return str(years[when or 0])
        return f"median of {format_count(years.size, 'year')}, {years.min()} to {years.max()}"
    when = when if time is not None else None
    count = dataset.sizes[time] if time is not None and when is None else 1
    dates = period_text(dataset, when)
    if count > 1:
        median = f"median of {count} {'pairs' if time == 'mid_date' else 'time windows'}"
        return f"{median}, {dates}" if dates else median
    if (period := period_of(dataset, when)) is None:
        return dates
    if time is None and "first_date" in dataset.variables:
        return f"mosaic of pairs, {dates}"
    if not {"mid_date", "time"} & set(dataset.coords):
        return dates
    return f"{dates} ({format_count(format((period[1] - period[0]) / np.timedelta64(1, 'D'), '.0f'), 'day')})"


def period_text(dataset: xr.Dataset, when: int | None = None) -> str:
    """Return the first and last date of one position in time, or of all; their centres if the bounds are lost."""
    if (period := period_of(dataset, when)) is not None:
        return " to ".join(np.datetime_as_string(period, "D"))
    time = next((name for name in ("mid_date", "time") if name in dataset.coords), None)
    if time is None:
        return ""
    if dataset[time].dtype.kind != "M" or not dataset[time].size:
        return ""
    centres = dataset[time].values.ravel()
    centres = centres if when is None else centres[[when]]
    return "centred on " + " to ".join(np.unique(np.datetime_as_string([centres.min(), centres.max()], "D")))


def title_text(dataset: xr.Dataset, when: int | None, title: str | None = None) -> str:
    """Return a title, by default `time_text`, with a second line where pairs lack stable ground.

    Examples
    --------
    >>> matches = xr.Dataset(attrs={"provenance": '{"kernel": {"name": "ncc"}}'})
    >>> title_text(matches, None, "Yahtse").splitlines(), title_text(xr.Dataset(), None, "ITS_LIVE")
    (['Yahtse', 'no stable ground'], 'ITS_LIVE')
    """
    text = time_text(dataset, when) if title is None else str(title)
    if note := describe_cells(dataset):
        text = f"{text}\n{note}".lstrip("\n")
    label = provenance.correction(dataset, when).label
    return text if label in text else f"{text}\n{label}".lstrip("\n")

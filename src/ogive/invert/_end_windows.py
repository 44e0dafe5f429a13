"""The windows at both ends of a series, which the images cover only in part.

A window counts if the images span at least half of it. It is then cut to them, so its bounds say which days its value
is the mean of. Only the annual method keeps whole years: its errors and its flag allow for the days that no image saw.
Every other window is left out, and named.
"""

import logging
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..errors import ParameterError
from ._calendar import MONTH_DAYS
from ._observations import MONTHS, Observations
from ._series_fit.model import LEAST_SEEN
from ._windows import no_window_fits, read_span, touching_windows, windows
from .annual import AnnualOptions
from .ticoi import TicoiOptions

log = logging.getLogger("ogive")

Dates = NDArray[np.datetime64]

LEFT_OUT, PARTIAL = "windows_left_out", "windows_partial"
"""The attributes of a series that list its omitted and its partly covered windows; absent if there are none."""
MAX_EXTRAPOLATED = 0.25
"""The largest fraction of a shortened end window that may lie outside the time span of a pixel's pairs. The fit
extrapolates the error of the last image as a change of speed, which can halve the speed of a month whose last twelve
days are under cloud."""
_DAY = np.timedelta64(86400 * 10**9, "ns")
_MAX_NAMED = 4
_is_quiet = ContextVar("is_quiet", default=False)


class WindowRequest(NamedTuple):
    """The arguments of `invert` that define its windows."""

    every: str | Sequence[Any] | NDArray[Any]
    length: str | None
    start: Any
    end: Any
    partial: bool


class WindowPlan(NamedTuple):
    """The windows of a series."""

    bounds: Dates
    """The start and the end of each window, (windows, 2)."""
    attrs: dict[str, str]
    """The attributes `LEFT_OUT` and `PARTIAL`, which list the omitted and the partly covered windows."""
    cut: tuple[int, ...]
    """The indices of the windows that were shortened to the time span of the images."""


def choose_step(t1: Dates, t2: Dates, request: WindowRequest, options: Any) -> Any:
    """Return the default step of a request; 30 days if that is calendar months, and the pairs span no half month."""
    if request.every == MONTHS:
        try:
            plan_windows(t1, t2, request, options)
        except ParameterError:
            return "30D"  # three weeks around the turn of a month get one window
    return request.every


def plan_windows(t1: Dates, t2: Dates, request: WindowRequest, options: Any) -> WindowPlan:
    """Choose the windows that pairs with these dates support, and describe those at the ends.

    Windows that the user has asked for, by their dates or by `start` and `end`, stay in the series even if the images
    do not support them; they have no values.

    Raises
    ------
    ParameterError
        See `windows`.

    Examples
    --------
    >>> t1, t2 = np.array(["2020-01-25"], "M8[ns]"), np.array(["2020-03-28"], "M8[ns]")
    >>> plan = plan_windows(t1, t2, WindowRequest("MS", None, None, None, partial=True), None)
    >>> plan.bounds.astype("M8[D]").astype(str).tolist()
    [['2020-02-01', '2020-03-01'], ['2020-03-01', '2020-03-28']]
    >>> plan.attrs
    {'windows_left_out': '2020-01-01 to 2020-02-01 (7 of 31 days)',
     'windows_partial': '2020-03-01 to 2020-04-01 (27 of 31 days)'}
    """
    every, length, start, end, partial = request
    images = np.array(read_span(t1, t2, None, None), "M8[ns]")
    first, last = read_span(t1, t2, start, end) if isinstance(every, str) else read_span(t1, t2, None, None)
    span = np.array([first, last], "M8[ns]")
    # 1. All windows that touch the span, and the part of each that lies in the span and between the images.
    if isinstance(every, str):
        whole = touching_windows(first, last, every, length)
        is_asked_for = (whole[:, 0] >= span[0]) & (whole[:, 1] <= span[1])
    else:
        whole = windows(t1, t2, every=every, length=length, start=start, end=end)
        is_asked_for = np.ones(len(whole), np.bool_)
    is_covered = (whole[:, 0] >= images[0]) & (whole[:, 1] <= images[1])
    is_whole = is_asked_for & is_covered
    usable = _span_of_method(t1, t2, images, options)
    cut = np.clip(np.clip(whole, *span), *usable)
    days = np.diff(cut)[:, 0] / _DAY
    whole_days = np.diff(whole)[:, 0] / _DAY
    # 2. The partly covered windows that are kept.
    if isinstance(options, AnnualOptions):
        is_partial = ~is_whole & options.partial & (days >= MONTH_DAYS * options.min_months)
        bounds = whole
    else:
        is_partial = ~is_whole & partial & (days >= LEAST_SEEN * whole_days)
        if isinstance(every, str):
            is_partial &= ~_is_repeated(cut, is_partial)
        bounds = np.where(is_partial[:, None], cut, whole)
    if not (is_asked_for | is_partial).any():
        raise no_window_fits(first, last, every, length)
    # 3. The attributes that list the omitted and the partly covered windows.
    named = {LEFT_OUT: ~is_covered & ~is_partial, PARTIAL: is_partial}
    attrs = {name: _describe(whole[rows], days[rows]) for name, rows in named.items() if rows.any()}
    is_kept = is_asked_for | is_partial
    positions = np.flatnonzero((bounds != whole).any(axis=1)[is_kept])
    return WindowPlan(bounds[is_kept], attrs, tuple(positions.tolist()))


def drop_extrapolated(
    out: dict[str, NDArray[Any]], observations: Observations, edges: NDArray[np.float64], cut: Sequence[int]
) -> None:
    """Turn shortened end windows into gaps at pixels whose pairs miss more than `MAX_EXTRAPOLATED` of the window.

    Changes: `out`.
    """
    is_valid = np.isfinite(observations.vx)
    t1, t2 = (np.broadcast_to(times[:, None], is_valid.shape) for times in (observations.t1, observations.t2))
    first = t1.min(axis=0, where=is_valid, initial=np.inf)
    last = t2.max(axis=0, where=is_valid, initial=-np.inf)
    for window in cut:
        start, end = edges[window]
        seen = np.minimum(last, end) - np.maximum(first, start)
        pixels = (seen < (1 - MAX_EXTRAPOLATED) * (end - start)) & (out["flag"][window] == 0)
        for name, values in out.items():
            if values.ndim > 1 and name != "count":
                values[window, pixels] = flags.GAP if name == "flag" else np.nan


def _span_of_method(t1: Dates, t2: Dates, images: Dates, options: Any) -> Dates:
    """Return the span in which a method gives values. TICOI's runs from the second day of images to the last."""
    days = np.unique(np.concatenate([t1, t2]).astype("M8[D]")).astype("M8[ns]")
    return days[[1, -1]] if isinstance(options, TicoiOptions) and len(days) > 2 else images


def _is_repeated(cut: Dates, rows: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Mark the windows that equal their predecessor once shortened, as sliding windows longer than the data do."""
    return np.append(False, (cut[1:] == cut[:-1]).all(axis=1) & rows[:-1])


def _describe(whole: Dates, days: NDArray[np.float64]) -> str:
    """List the dates of windows, and how many of their days the images span. A long list keeps only its two ends."""
    names = [
        f"{_date(start)} to {_date(end)} ({round(seen, 1):g} of {round((end - start) / _DAY, 1):g} days)"
        for (start, end), seen in zip(whole, days, strict=True)
    ]
    if len(names) > _MAX_NAMED:
        names = [names[0], f"{len(names) - 2} more", names[-1]]
    return ", ".join(names)


def _date(time: np.datetime64) -> str:
    return f"{pd.Timestamp(time):%Y-%m-%d %H:%M}".removesuffix(" 00:00")


def describe_end_windows(series: xr.Dataset) -> str:
    """Say in sentences which windows of a series the images cover in part, and which are left out; "" if none."""
    sentences = []
    if PARTIAL in series.attrs:
        is_annual = series.attrs.get("method") == "annual"
        treatment = "Estimated from a part of the year" if is_annual else "Cut to the days that the images cover"
        sentences.append(f"{treatment}: {series.attrs[PARTIAL]}.")
    if LEFT_OUT in series.attrs:
        sentences.append(f"Left out, because the images cover too little of them: {series.attrs[LEFT_OUT]}.")
    return " ".join(sentences)


def log_end_windows(series: xr.Dataset) -> None:
    """Warn of the windows that are partly covered or left out, unless the caller is inside `quiet_windows`."""
    if (text := describe_end_windows(series)) and not _is_quiet.get():
        log.warning("Some time windows of the series reach beyond the images. %s", text)


@contextmanager
def quiet_windows() -> Iterator[None]:
    """Keep `invert` from logging, for series that are only a step on the way and never reach the user."""
    token = _is_quiet.set(True)
    try:
        yield
    finally:
        _is_quiet.reset(token)

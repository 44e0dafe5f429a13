"""The row "Change" of a run: a surge, a difference between years, a season or an unusual month.

Nothing is estimated here. A glacier's means in the windows of the series suggest which two periods to compare, and
`areas.change_table` gives every number and its error.
"""

import calendar
from collections.abc import Iterable, Sequence
from itertools import combinations, pairwise
from typing import NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr

from .. import areas
from ..areas._periods import members_of
from ..core import grid
from ..core._runtime.quiet import suppress_log
from ..core._runtime.words import format_count
from ..invert._calendar import JULIAN_YEAR, OMEGA, QUARTER_DAYS
from ..invert._pace.curve import read_paces
from ..invert._pace.outputs import SHARE
from ..invert._pairs import to_epoch_days

Span = tuple[pd.Timestamp, pd.Timestamp]
"""The start and the end of a period."""

_SIGMAS = 3.0
"""A change is named if it exceeds this many standard errors."""
_PACED_MONTH_SIGMAS = 2.0
"""A month needs fewer if the mean map has already shown that the speed changes. Only its size is uncertain then."""
_MIN_COVER = 0.25
"""Snow often hides the upper half of a glacier, and night the winter. The errors allow for what was not seen."""
_SURGE_RATIO = 3.0
"""In a surge, a quarter is at least this many times as fast as the same quarter shortly before."""
_MAX_RISE_YEARS = 3
"""A rise that takes longer is no surge."""
_MAX_NAMED_SURGES = 3
_SEASON_STEPS = 3
"""A season needs this many changes between its fastest and slowest quarters. Two could be a single event."""
_MAX_VECTORS = 2**21
"""A mean holds all vectors of its place in memory. This many take about 250 MB."""
_MONTH = pd.Timedelta(days=30)
_QUARTER = pd.Timedelta(days=round(QUARTER_DAYS))


class Change(NamedTuple):
    """A significant row of `areas.change_table` [meter/year], and its periods."""

    before: Span
    after: Span
    v_before: float
    v_after: float
    error: float

    @property
    def dv(self) -> float:
        """The later speed minus the earlier."""
        return self.v_after - self.v_before

    def describe(self, when: str) -> str:
        """Write the change, its time and both speeds. It is in percent unless it is large, or too uncertain."""
        word = "faster" if self.dv > 0 else "slower"
        size = f"{abs(self.dv):.0f} ± {max(self.error, 1):.0f} m/yr"
        if self.v_before >= max(_SIGMAS * self.error, self.dv):
            # All of the error may be that of the divisor.
            error = 100 * self.error / self.v_before * max(self.v_after / self.v_before, 1)
            decimals = 1 if error < 1 else 0
            size = f"{100 * abs(self.dv) / self.v_before:.{decimals}f} ± {max(error, 0.1):.{decimals}f} %"
        decimals = 1 if abs(self.dv) < 5 else 0
        return f"{size} {word} {when} (from {self.v_before:.{decimals}f} to {self.v_after:.{decimals}f} m/yr)"


class SpeedHistory:
    """The speed of one glacier through time.

    Parameters
    ----------
    name : str
        What to call the glacier; "" if it needs no name.
    windows : GeoDataFrame
        Its rows of `areas.table`, one for each window of the series.
    series : xr.Dataset
    """

    def __init__(self, name: str, windows: gpd.GeoDataFrame, series: xr.Dataset) -> None:
        self.name = name
        self.windows = windows
        self.series = series
        self.measured = windows.dropna(subset="v")
        self.start: pd.Timestamp = self.measured["start"].min()
        self.end: pd.Timestamp = self.measured["end"].max()
        self.days = to_epoch_days(self.measured[["start", "end"]].to_numpy("M8[ns]"))
        self._speeds = self.measured[["v", "v_error"]].to_numpy(float)

    def tabulate_years(self) -> pd.DataFrame:
        """Return the rows of `areas.table` for the calendar years that have a mean."""
        if self.end - self.start <= pd.Timedelta(days=JULIAN_YEAR):
            return pd.DataFrame(self.windows.iloc[:0])
        with suppress_log():
            years = areas.table(self.series, self.windows.geometry.iloc[:1], every="year")
        return pd.DataFrame(years).dropna(subset="v")

    def preview(self, span: Span) -> tuple[float, float]:
        """Return the plain mean of the speeds of a period's windows, and of their errors; NaN without any."""
        members = members_of(self.days, np.array(span, "M8[ns]"))
        if not members.size:
            return np.nan, np.nan
        speed, error = self._speeds[members].mean(0)
        return float(speed), float(error)

    def preview_change(self, spans: tuple[Span, Span]) -> float:
        """Return roughly how far the speeds of two periods differ; NaN if one has no windows."""
        return abs(self.preview(spans[1])[0] - self.preview(spans[0])[0])

    def compare(self, before: Span, after: Span, sigmas: float = _SIGMAS) -> Change | None:
        """Return the change between two periods; None unless it is significant."""
        if np.isnan(self.preview_change((before, after))):
            return None
        outline = self.windows.geometry.iloc[:1]
        with suppress_log():
            row = areas.change_table(self.series, outline, before=before, after=after, min_cover=_MIN_COVER).iloc[0]
        if not abs(row["dv"]) > sigmas * row["dv_error"]:
            return None
        return Change(before, after, float(row["v_before"]), float(row["v_after"]), float(row["dv_error"]))


def read_histories(series: xr.Dataset, outlines: gpd.GeoSeries, names: Iterable[str]) -> list[SpeedHistory]:
    """Return the speed through time of each outline that has a mean in at least two windows."""
    series = _thin(series, float(outlines.area.max()))
    with suppress_log():  # the notes of the run already contain these warnings
        table = areas.table(series, outlines.reset_index(drop=True), min_cover=_MIN_COVER)
    n_windows = series.sizes["time"]
    histories = []
    for number, name in enumerate(names):
        windows = table.iloc[number * n_windows : (number + 1) * n_windows]
        if windows["v"].count() > 1:
            histories.append(SpeedHistory(name, windows, series))
    return histories


def _thin(series: xr.Dataset, area: float) -> xr.Dataset:
    """Keep every n-th row and column, so that a place of this area has at most `_MAX_VECTORS`."""
    n_cells = area / abs(grid.geobox_of(series).affine.determinant)
    stride = int(np.ceil(np.sqrt(n_cells * series.sizes["time"] / _MAX_VECTORS)))
    if stride <= 1:
        return series
    thinned = series.thin(y=stride, x=stride)
    if SHARE in thinned:
        thinned[SHARE] = thinned[SHARE] * stride**2
    return thinned


def describe_change(glaciers: Sequence[SpeedHistory]) -> str:
    """Name how the first (largest) glacier has changed, and the surges of the others; "" if nothing is significant.

    A change is reported if it exceeds three standard errors. For a single month two are enough, if the mean map has
    shown beyond doubt that the cells of the glacier speed up and slow down together. A surge is a rise to at least
    three times the speed within three years.

    A surge is reported alone. Otherwise the row gives a difference between years and a seasonal cycle, or, failing
    both, an unusual month. A run has the row only if its row "Speed" states that some ice moves, and if its series was
    made by the method `adaptive` or `annual`.
    """
    if not glaciers:
        return ""
    first, *others = glaciers
    text = _describe_surge(first)
    if not text:
        years = _describe_years(first) or _describe_ends(first)
        text = "; ".join(filter(None, [years, _describe_season(first)]))
    if not text:
        text = _describe_month(first)
    surges = list(filter(None, (_add_name(glacier, _describe_surge(glacier)) for glacier in others)))
    sentences = [_add_name(first, text), *surges[:_MAX_NAMED_SURGES]]
    if len(surges) > _MAX_NAMED_SURGES:
        sentences.append(f"A surge also on {format_count(len(surges) - _MAX_NAMED_SURGES, 'smaller glacier')}")
    return ". ".join(filter(None, sentences))


def _add_name(glacier: SpeedHistory, text: str) -> str:
    if text and glacier.name:
        return f"On {glacier.name}: {text}"
    return text[:1].upper() + text[1:]


def _describe_surge(glacier: SpeedHistory) -> str:
    """Name the clearest surge. A quarter is compared with the same one of earlier years, so a season is no surge."""
    starts = pd.date_range(glacier.start, glacier.end - _QUARTER / 2, freq=pd.Timedelta(days=JULIAN_YEAR / 12))
    quarters = [(start, start + _QUARTER) for start in starts]
    previews = [glacier.preview(quarter) for quarter in quarters]
    margins = {}
    for later, (fast, fast_error) in enumerate(previews):
        for earlier in range(later - 12, -1, -12)[:_MAX_RISE_YEARS]:
            slow, slow_error = previews[earlier]
            margin = fast - _SURGE_RATIO * slow - _SIGMAS * np.hypot(fast_error, slow_error)
            if margin > 0:
                margins[quarters[earlier], quarters[later]] = margin
    if not margins:
        return ""
    change = glacier.compare(*max(margins, key=margins.__getitem__))
    if change is None or change.v_after - _SIGMAS * change.error < _SURGE_RATIO * change.v_before:
        return ""
    slow_text = f"{change.v_before:.0f} m/yr around {_name_month(change.before)}"
    return f"a surge, from {slow_text} to {change.v_after:.0f} m/yr around {_name_month(change.after)}"


def _describe_years(glacier: SpeedHistory) -> str:
    """Compare the same months of the first and the last year, unless two other years differ over twice as much."""
    candidates = []
    for first, last in combinations(range(glacier.start.year, glacier.end.year + 1), 2):
        lag = pd.DateOffset(years=last - first)
        start = max(pd.Timestamp(first, 1, 1), glacier.start)
        end = min(pd.Timestamp(first + 1, 1, 1), glacier.end - lag)
        spans = ((start, end), (start + lag, end + lag))
        if end - start >= _MONTH and np.isfinite(glacier.preview_change(spans)):
            candidates.append(spans)
    if not candidates:
        return ""
    farthest = max(candidates, key=lambda spans: spans[1][1] - spans[0][0])
    largest = max(candidates, key=glacier.preview_change)
    change = glacier.compare(*farthest)
    if largest != farthest and (change is None or glacier.preview_change(largest) > 2 * abs(change.dv)):
        change = glacier.compare(*largest) or change
    if change is None:
        return ""
    return change.describe(f"in {change.after[0].year} than in the same months of {change.before[0].year}")


def _describe_ends(glacier: SpeedHistory) -> str:
    """Compare the last twelve months with the first. They have smaller errors than two summers."""
    year = pd.DateOffset(years=1)
    if glacier.start + year > glacier.end - year:
        return ""
    change = glacier.compare((glacier.start, glacier.start + year), (glacier.end - year, glacier.end))
    return "" if change is None else change.describe("in the last twelve months than in the first")


def _describe_season(glacier: SpeedHistory) -> str:
    """Compare the fastest quarter of the year with the slowest, if the speed rises and falls between them in turn."""
    # A yearly wave on a trend tells which quarters these are.
    middles = glacier.days.mean(1)
    design = np.stack([np.cos(OMEGA * middles), np.sin(OMEGA * middles), middles - middles[0], middles**0], 1)
    cosine, sine, *_ = np.linalg.lstsq(design, glacier.measured["v"].to_numpy(float), rcond=None)[0]
    peak_day = np.arctan2(sine, cosine) / OMEGA
    half_year = JULIAN_YEAR / 2
    first, last = (middles[[0, -1]] - peak_day) / half_year
    numbers = range(int(np.ceil(first)), int(np.floor(last)) + 1)  # an even number is a peak
    if len(numbers) <= _SEASON_STEPS:
        return ""
    n_skipped = (len(numbers) - _SEASON_STEPS - 1) // 2  # the middle of a record is known best
    rises = []
    for step in pairwise(numbers[n_skipped : n_skipped + _SEASON_STEPS + 1]):
        centres = pd.to_datetime(np.rint(peak_day + np.array(step) * half_year), unit="D")
        before, after = ((centre - _QUARTER / 2, centre + _QUARTER / 2) for centre in centres)
        change = glacier.compare(before, after)
        should_rise = step[1] % 2 == 0
        if change is None or (change.dv > 0) != should_rise:
            return ""
        if should_rise:
            rises.append(change)
    rise = min(rises, key=lambda change: change.error)
    return "a seasonal cycle, " + rise.describe(
        f"around {_name_month(rise.after)} than around {_name_month(rise.before)}"
    )


def _describe_month(glacier: SpeedHistory) -> str:
    """Compare the most unusual window with the time before it, or with the time after it if that is longer."""
    is_paced = min((pace.trust for pace in read_paces(glacier.series.attrs)), default=0) == 1
    sigmas = _PACED_MONTH_SIGMAS if is_paced else _SIGMAS
    windows = glacier.measured
    margin = (windows["v"] - windows["v"].median()).abs() - sigmas * windows["v_error"]
    start, end = windows.iloc[int(margin.argmax())][["start", "end"]]
    if margin.max() <= 0 or end - start > 2 * _MONTH:
        return ""
    month = _name_month((start, end))
    onset = glacier.compare((glacier.start, start), (start, end), sigmas)
    if start - glacier.start < glacier.end - end:
        ending = glacier.compare((start, end), (end, glacier.end), sigmas)
        if ending is None:
            return ""
        # A passing speed-up must not read as a slowdown.
        is_passing = onset is not None and onset.dv * ending.dv < 0
        if not is_passing:
            return ending.describe(f"after {month} than in that month")
    return "" if onset is None else onset.describe(f"in {month} than before")


def _name_month(span: Span) -> str:
    """Name the month in the middle of a period."""
    middle = span[0] + (span[1] - span[0]) / 2
    return f"{calendar.month_name[middle.month]} {middle.year}"

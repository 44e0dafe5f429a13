"""Means over periods, from the pairs or windows within them, and the error of such a mean or of a change.

Every day of a period counts alike, shared among the pairs or windows that span it. The arrays end in n series: the
cells of a map, or one place. In a change, each calendar month counts only as far as both periods hold it.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ..core._dates import DAY_NS, as_timestamps, split_period
from ..core._dates import parse_spans as read_spans
from ..core._velocity.error_parts import BY_IMAGE, Sharing, average_wave, variance_of_mean
from ..core.grid import YEAR_DAYS
from ..errors import ParameterError
from ..invert._calendar import MONTH_DAYS
from ..invert._pairs import to_epoch_days
from ..invert._windows import parse_step, windows
from ._persistence import Persistence
from ._source import Vectors

Float = NDArray[np.float64]
Dates = NDArray[np.datetime64]

MOST_OUTSIDE = 0.25
"""A pair or window may leave a period by this share of the period's length: a year takes windows of three months."""
_BY_MEMBER = 0.7
"""Most of the noise that is taken to belong to single pairs. If all does, 90 % still lie within the 95 % interval."""
SEASON = 0.25
"""Least variation of the velocity that is assumed for days without data, as a share of it: a strong season."""
_IRREGULAR = 0.4
"""Part of that variation which does not repeat from year to year."""
_YEAR = 365.25
_FORMS = "write a year (2019), a month ('2019-07'), or start and end (['2019-06-01', '2019-09-01'])"


def period(when: Any, name: str = "period") -> tuple[np.datetime64, np.datetime64]:
    """Return the start and the end of a period, in UTC; the end is not part of the period.

    Parameters
    ----------
    when : int, str or (start, end)
        A year, a quarter or a month ("2019-07"). Or "first/last", where a last year or month is included, as in
        `search`. Or a start and an end: the period then runs from the beginning of the one to that of the other.
    name : str
        Name of the argument, for error messages.

    Raises
    ------
    ParameterError
        It is none of these, or does not end after it starts.

    Examples
    --------
    >>> [str(date.astype("M8[D]")) for date in (*period(2019), *period("2019-07"))]
    ['2019-01-01', '2020-01-01', '2019-07-01', '2019-08-01']
    """
    try:
        parts = split_period(when) if isinstance(when, str) else when
        dates = read_spans(parts, name)
    except ParameterError as error:
        reason = error.problem.removeprefix(f"{name}: ")
        raise ParameterError(name, rule=f"must be a period; {reason}", fix=_FORMS) from error
    is_whole_period = len(dates) == 1 and (dates[0].end - dates[0].start > DAY_NS or isinstance(when, pd.Period))
    if len(dates) != 2 and not is_whole_period:
        raise ParameterError(name, rule="must be a period", value=repr(when), fix=_FORMS)
    first = dates[0]
    last = dates[-1]
    includes_last = is_whole_period or (isinstance(when, str) and last.end - last.start > DAY_NS)
    end_ns = last.end if includes_last else last.start
    start, end = as_timestamps([first.start, end_ns], name)
    if not end > start:
        raise ParameterError(name, rule="must end after it starts", value=repr(when), fix=_FORMS)
    return start, end


def period_text(bounds: Sequence[np.datetime64]) -> str:
    """Format a period as "2019-01-01/2020-01-01"."""
    return "/".join(f"{pd.Timestamp(date):%Y-%m-%d}" for date in bounds)


def periods_of(every: Any, bounds: Dates) -> Dates:
    """Return the periods (K, 2) that `every` defines within the span of the pairs or windows with these bounds."""
    first = pd.Timestamp(bounds.min())
    last = pd.Timestamp(bounds.max())
    if not isinstance(every, str):
        return windows(bounds[:, 0], bounds[:, 1], every=every)
    step = parse_step(every)
    # The first and the last period need not be whole: their cover says so.
    edges = windows(bounds[:, 0], bounds[:, 1], every=every, start=step.rollback(first.floor("D")), end=last + step)
    return np.asarray(edges[edges[:, 0] < bounds.max()])


def members_of(spans: Float, bounds: Any) -> NDArray[np.int64]:
    """Return the positions of the pairs or windows that belong to the period with the two dates `bounds`.

    `spans` (T, 2) holds their starts and ends [day]. Each may leave the period by `MOST_OUTSIDE` of the period.
    """
    start, end = to_epoch_days(np.asarray(bounds))
    inside = np.minimum(spans[:, 1], end) - np.maximum(spans[:, 0], start)
    return np.flatnonzero((inside > 0) & (spans[:, 1] - spans[:, 0] - inside <= MOST_OUTSIDE * (end - start)))


class Average(NamedTuple):
    """The mean of a period in n series, and what its error is made of. Velocities are (2, n) [meter/year].

    Attributes
    ----------
    weights : (W, n) float
        Of the members; their sum is 1, or 0 without any.
    seen : (n,) float
        Share of the days with data.
    values, neighbours
        The means of these fields of `Vectors`.
    variance
        The variance from noise and from the images.
    images : (I,) int
    by_image : (2, I, n) float
        What each image or edge of a window adds to the error, with its sign.
    drift : (2, W, n) float
        The seasonal error of each member, times its weight.
    waves : (W, 1) complex
        The time of year of each member.
    season : (n,) complex
        How much of a yearly wave the days without data would have changed.
    irregular : (n,) float
        Share of the period that is not seen, or stands for days outside it.
    variation
        Of the velocity through time.
    span : (float, float)
        Start and end [day].
    memory : (n,) float
        Days over which a series smooths.
    all_pairs
        The variance from the errors that all pairs share.
    persistence : Persistence
    level
        1 sigma of the level of a series.
    timing : (n,) float
        The signed error from changes within long gaps.
    """

    weights: Float
    seen: Float
    values: Float
    neighbours: Float
    variance: Float
    images: NDArray[np.int64]
    by_image: Float
    drift: Float
    waves: NDArray[np.complex128]
    season: NDArray[np.complex128]
    irregular: Float
    variation: Float
    span: tuple[float, float]
    memory: Float
    all_pairs: Float
    persistence: Persistence
    level: Float
    timing: Float


class Errors(NamedTuple):
    """Variances (2, n) of both components.

    Attributes
    ----------
    noise
        Of errors in any direction: a speed has the part along the flow.
    flow
        Of errors that lie along the flow, as those of smoothing and of unseen days do: a speed has their sum.
    """

    noise: Float
    flow: Float

    def components(self) -> Float:
        """1 sigma of vx and vy."""
        return np.sqrt(self.noise + self.flow)

    def along(self, share_x: Any) -> Float:
        """1 sigma in a direction whose squared x is `share_x`."""
        sigma: Float = np.sqrt(share_x * self.noise[0] + (1 - share_x) * self.noise[1] + self.flow.sum(axis=0))
        return sigma


class Period:
    """A period and the W pairs or windows that make it up.

    Parameters
    ----------
    bounds : (start, end) dates
    spans : (T, 2) float
        Of all pairs or windows [day].
    pairs : bool
        Whether they are pairs.
    members : (W,) int, optional
        Default: those of `members_of`.
    """

    def __init__(self, bounds: Any, spans: Float, pairs: bool, members: NDArray[np.int64] | None = None) -> None:
        self.members = members_of(spans, bounds) if members is None else members
        self._pairs, own = pairs, spans[self.members]
        start, end = to_epoch_days(np.asarray(bounds))
        self._span = (start, end)
        self._length = end - start
        self._days = np.diff(own)
        inside = np.clip(own, start, end)
        # The period is cut into pieces, each within one month and spanned by the same members.
        first, last = np.asarray(bounds).astype("M8[M]").astype(np.int64)
        month_starts = to_epoch_days(np.arange(first, last + 2).astype("M8[M]").astype("M8[ns]")).clip(start, end)
        edges = np.union1d(inside, month_starts)
        self._pieces = np.diff(edges)[:, None]
        self._month = (first + np.searchsorted(month_starts, edges[:-1], "right") - 1) % 12
        self._by_month = (np.arange(12)[:, None] == self._month) * self._pieces.T
        self.month_days: Float = self._by_month.sum(axis=1, keepdims=True)
        self._covers = ((inside[:, :1] <= edges[:-1]) & (inside[:, 1:] >= edges[1:])).astype(np.float64)
        self._outside = 1 - np.diff(inside) / self._days
        self._waves = average_wave(own)[:, None]
        self._wave = average_wave(np.array([[start, end]]))
        self._ends = np.argsort(own[:, 1], kind="stable")
        # Images of one overpass lie minutes apart.
        self._images, number = np.unique(np.rint(own * 24).astype(np.int64), return_inverse=True)
        self._incidence = np.zeros((len(self._images), len(own)))
        for image, sign in zip(number.reshape(-1, 2).T, (-1.0, 1.0), strict=True):
            self._incidence[image, np.arange(len(own))] += sign * np.sqrt(0.5)
        # A series resolves about a month: shorter windows share their errors as if they were that long.
        middle = own.mean(axis=1)
        half = np.maximum(self._days[:, 0], MONTH_DAYS) / 2
        if not pairs:
            shared = np.minimum.outer(middle + half, middle + half) - np.maximum.outer(middle - half, middle - half)
            self._correlation = np.maximum(shared, 0.0) / (2 * np.sqrt(np.outer(half, half)))

    def sum_months(self, valid: NDArray[np.bool_], values: Any = 1.0) -> Float:
        """Sum values (..., W, n) over the days with data of each calendar month, (..., 12, n), or count these days."""
        sums: Float = self._by_month @ (self._covers.T @ (valid * values) / np.maximum(self._covers.T @ valid, 1.0))
        return sums

    def average(self, vectors: Vectors, sizes: Float | None = None, months: Float | None = None) -> Average:
        """The mean of the vectors of the members.

        Parameters
        ----------
        vectors : Vectors
            Of W times and n series.
        sizes : (2, W, n) float, optional
            Typical size of the components, where they cancel in `vectors`.
        months : (12, n) float, optional
            Weight of a day in each calendar month, from `match_months`. Default: 1.
        """
        # The members that cover a day share its weight, so a season with many pairs counts no more than another.
        days = self._pieces / np.maximum(self._covers.T @ vectors.valid, 1.0)
        weights: Any = vectors.valid * (self._covers @ (days if months is None else days * months[self._month]))
        seen = weights.sum(axis=0) / self._length
        weights /= np.maximum(weights.sum(axis=0), 1e-300)
        values = (weights * vectors.values).sum(axis=1)
        # Errors of the images cancel along a chain of pairs and add up in a fan; others do neither. Their share is
        # known only for registration, so noise gets the larger of both.
        noise = weights * vectors.noise
        shifts = weights * vectors.image
        if not self._pairs:  # the years of a region have common errors, but no images in common
            noise = np.hypot(noise, shifts)
            shifts = np.zeros_like(shifts)
        noise_by_image = self._incidence @ noise
        shifts_by_image = self._incidence @ shifts
        by_member = (noise * (noise if self._pairs else self._correlation @ noise)).sum(axis=1)
        by_image = (noise_by_image**2).sum(axis=1)
        variance = np.maximum(by_image, _BY_MEMBER * by_member + (1 - _BY_MEMBER) * by_image)
        # Slow ice is smoothed over many windows, which then err alike: by the covariance of a smoothing spline.
        memory = (weights * vectors.memory).sum(axis=0)
        variance = np.maximum(variance, _alike(self._length, memory) / self._length**2 * noise.sum(axis=1) ** 2)
        variance = np.minimum(variance, self._of_displacement(vectors, seen))
        persistence = Persistence._make([*(weights * vectors.persistence).sum(1), (weights * self._days).sum(0)])
        stated = (persistence.scale(seen * self._length) * noise.sum(axis=1)) ** 2
        variance = np.where(persistence.is_stated, stated, variance)
        variance += variance_of_mean(Sharing.IMAGE, shifts, incidence=self._incidence)
        sizes = vectors.values if sizes is None else sizes
        size = (weights * sizes).sum(axis=1)
        scatter = (sizes - size[:, None]) ** 2 - vectors.noise**2 - vectors.image**2
        return Average(
            weights,
            seen,
            values,
            (weights * vectors.neighbours).sum(axis=1),
            variance,
            self._images,
            np.sign(noise_by_image + shifts_by_image) * np.hypot(noise_by_image, np.sqrt(BY_IMAGE) * shifts_by_image),
            weights * vectors.season,
            self._waves,
            (weights * self._waves).sum(axis=0) - self._wave,
            np.maximum(1 - seen, 0.0) + (weights * self._outside).sum(axis=0),
            np.sqrt(np.maximum((weights * scatter).sum(axis=1), (SEASON * size) ** 2)),
            self._span,
            memory,
            variance_of_mean(Sharing.ALL_PAIRS, weights * vectors.all_pairs),
            persistence,
            (weights * vectors.level).sum(axis=1),
            (weights * vectors.timing).sum(axis=0),
        )

    def _of_displacement(self, vectors: Vectors, seen: Float) -> Float:
        """Variance (n,) by the displacements of a series at both ends of the period; infinite where they do not apply.

        A window that ends too far ahead makes the next too slow, so a long mean is far better than its windows suggest.
        Each displacement holds the error of the series' first day as well, which the smallest of them stands for.
        """
        squares = np.where(vectors.displacement > 0, vectors.displacement**2, np.inf)[self._ends]
        if len(squares) < 3:
            return np.full(len(seen), np.inf)
        valid = vectors.valid[self._ends]
        series = np.arange(len(seen))
        first = valid.argmax(axis=0)
        last = len(valid) - 1 - valid[::-1].argmax(axis=0)
        ends = squares[first, series] + squares[last, series]
        usable = np.isfinite(ends) & (valid.sum(axis=0) == last - first + 1)
        metres = np.where(usable, ends - np.where(usable, squares.min(axis=0), 0.0), np.inf)
        variance: Float = metres * (YEAR_DAYS / np.maximum(seen * self._length, 1e-9)) ** 2
        return variance


def _alike(days: float, memory: Float) -> Float:
    """Variance of the way in so many days, where a smoothing spline has a velocity of variance 1 [day^2]."""
    # The spline's covariance, exp(-u) (cos u + sin u), integrated over both times. The numerator cancels as the span
    # goes to 0, hence the floor.
    spans = np.maximum(days / (np.sqrt(2) * np.maximum(memory, 1e-3)), 1e-3)
    variance: Float = days**2 * (1 - np.exp(-spans) * (np.cos(spans) + np.sin(spans))) / spans**2
    return variance


def match_months(periods: Sequence[Period], valid: Sequence[NDArray[np.bool_]]) -> Float:
    """Weights (2, 12, n) for the days of each calendar month that give two periods the same gaps in their seasons.

    A month that is part of only one period keeps its weight: then unlike seasons are compared on purpose.
    """
    days = np.array([part.month_days for part in periods])
    cover = np.array([part.sum_months(mask) for part, mask in zip(periods, valid, strict=True)]) / days.clip(1e-9)
    is_shared = (days > 0).all(axis=0) & (cover > 0)
    return np.where(is_shared, (cover.min(axis=0) / cover.clip(1e-300)).round(9), 1.0)


def estimate_season_bias(periods: Sequence[Period], days: Float, sums: Float) -> Float:
    """Estimate how far the missing days move the mean of each period (2, K), from the same months of all periods.

    `days` (12, K) and `sums` (2, 12, K) are those of `Period.sum_months` for one series.
    """
    total = days.sum(axis=1, keepdims=True)
    whole = np.hstack([part.month_days for part in periods])
    usual = sums.sum(axis=2, keepdims=True) / total.clip(1e-300)
    measured = (usual * days).sum(axis=1, keepdims=True) / days.sum(axis=0).clip(1e-300)
    bias: Float = ((usual - measured) * (whole - days) * (total > 0)).sum(axis=1) / whole.sum(axis=0)
    # A season is in proportion to the speed, so a surge in another year says little about a quiet one.
    own = sums.sum(axis=1) / days.sum(axis=0).clip(1e-300)
    return np.asarray(bias * np.minimum(own / measured[:, 0].clip(1e-300), 1))


def mean_errors(mean: Average) -> Errors:
    """The error of the mean of a period."""
    unseen = np.abs(mean.season) ** 2 + (_IRREGULAR * mean.irregular) ** 2
    drift = variance_of_mean(Sharing.SEASON, mean.drift, waves=mean.waves)
    noise = mean.variance + drift + mean.all_pairs + mean.level**2 + mean.timing**2
    flow = mean.neighbours**2 + unseen * mean.variation**2
    return Errors(noise, flow)


def change_errors(before: Average, after: Average) -> Errors:
    """The error of `after` minus `before`. Smoothing and level cancel, as do drift and gaps of like seasons."""
    # An image that ends one period and starts the other enters the change twice.
    _, first, second = np.intersect1d(before.images, after.images, assume_unique=True, return_indices=True)
    covariance = (before.by_image[:, first] * after.by_image[:, second]).sum(axis=1)
    sigmas = np.sqrt(before.variance * after.variance)
    covariance = np.clip(covariance, -sigmas, 0.0)
    # A series that is smoothed across both periods errs alike in both. But it has smoothed its season away as well,
    # and that error repeats only in the same part of another year.
    (a, b) = before.span
    (c, d) = after.span
    memory = np.minimum(before.memory, after.memory)
    # The covariance of two displacements follows from the variances of those between their four ends.
    shared = (_alike(d - a, memory) + _alike(c - b, memory) - _alike(c - a, memory) - _alike(d - b, memory)) / 2
    correlation = shared / np.sqrt(_alike(b - a, memory) * _alike(d - c, memory))
    years = max(round((c - a) / _YEAR), 1) * _YEAR
    correlation *= max(abs(c - a - years), abs(d - b - years)) < MONTH_DAYS / 2
    covariance = np.where(correlation > 0.01, np.minimum(correlation, 0.99) * sigmas, covariance)
    stated = before.persistence.correlate(before.span, after.span) * sigmas
    covariance = np.where(before.persistence.is_stated, stated, covariance)
    noise = before.variance + after.variance - 2 * covariance + before.all_pairs + after.all_pairs
    noise += (after.timing - before.timing) ** 2
    drift = np.hstack([-before.drift, after.drift])
    waves = np.vstack([before.waves, after.waves])
    noise += variance_of_mean(Sharing.SEASON, drift, waves=waves)
    unseen = np.abs(after.season * after.variation - before.season * before.variation) ** 2
    unseen += sum((_IRREGULAR * mean.irregular * mean.variation) ** 2 for mean in (before, after))
    return Errors(noise, (after.neighbours - before.neighbours) ** 2 + unseen)

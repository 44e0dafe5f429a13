"""The dates, images and shared errors of the pairs, as the fit of a cell's mean needs them."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core.grid import YEAR_DAYS
from .._calendar import JULIAN_YEAR, JUNE_SOLSTICE_DAY
from .._priors import MAP_SHORT_YEARS, MAP_STUCK_PRIOR
from .model import Complex, Float, Indices, Mask

_INTERVAL_FIELDS = ("interval_years", "interval_shares")
"""The fields of `Pairs` that do not run over the pairs."""


class Pairs(NamedTuple):
    """The timing and the shared errors of the pairs, sorted by date. An array is (pairs,) unless its shape is given."""

    years: Float
    """The time between the two images [years]."""
    image1: NDArray[np.int64]
    """The number of the first image. Images are numbered in the order of their dates."""
    image2: NDArray[np.int64]
    """The number of the second image."""
    registration: Float
    """(2, pairs): 1 sigma of the offset that remains between the images, along x and y [m]."""
    shared: Float
    """(errors, pairs): each row is an error that a group of pairs shares, as the displacement that 1 sigma adds [m]."""
    patterns: Float
    """(patterns, pairs): like `shared`, for errors that differ from place to place, and are part of the stated ones."""
    pattern_variance: Float
    """The variance that all `patterns` give the pair [m2]."""
    sun: Float
    """The change of the sun's height between the images, which is 2 from winter to summer; 0 for radar."""
    season_cosine: Float
    """The displacement that a yearly cosine of the position (amplitude 1) adds to the pair, beyond the mean flow."""
    season_sine: Float
    """The displacement that a yearly sine of the position (amplitude 1) adds to the pair, beyond the mean flow."""
    unsteady_share: Float
    """The share of the pair's speed variance that is independent of the period's mean; 0 if the pair is the period."""
    before: Float
    """The time that the pair spends before the period, when the speed may have been different [years]."""
    after: Float
    """The time that it spends after the period [years]."""
    stuck_prior: Float
    """The prior probability of a stuck match. On Alpine icefalls the surface outlasts two months, but not a winter."""
    months: NDArray[np.int64]
    """The months of the year that the pair overlaps, as bits."""
    gained: Float
    """(1 + glaciers, pairs): the displacement beyond steady flow, over the mean speed [years]. Row 0 is zero."""
    interval_years: Float
    """(images + 1,): the length of the interval before each image, and of the interval after the last."""
    interval_shares: Float
    """(images + 1,): the share of the period that lies in each of these intervals."""

    @property
    def may_be_short(self) -> Mask:
        """True for the pairs that the first pass takes. Each cell decides which of them are short for its ice."""
        return self.years < MAP_SHORT_YEARS

    @property
    def registration_variance(self) -> Float:
        """The variance of the offset that remains, as the mean of x and y [m2]."""
        return np.asarray((self.registration**2).mean(0))

    def assign_patterns(self, patterns: Float) -> "Pairs":
        """Return the pairs with these `patterns`."""
        patterns = np.array(patterns, np.float64, order="C")
        return self._replace(patterns=patterns, pattern_variance=(patterns**2).sum(0))

    def select(self, indices: Indices) -> "Pairs":
        """Return some of the pairs. The images keep their numbers and intervals."""
        fields = self._asdict()
        for name in self._fields:
            if name not in _INTERVAL_FIELDS:
                fields[name] = np.ascontiguousarray(fields[name][..., indices])
        return Pairs(**fields)


def describe_pairs(
    fields: Mapping[str, Any],
    registration: Float,
    shared: Float,
    *,
    is_radar: bool | Mask = False,
    period: tuple[float, float] | None = None,
) -> Pairs:
    """Describe pairs for the mean over a period.

    Parameters
    ----------
    fields : mapping
        `t1`, `t2` [days since 1970] and the numbers of the images `image1`, `image2`, each (pairs,).
    registration, shared : (2, pairs) and (errors, pairs) float
        As in `Pairs`, but in meter/year.
    is_radar : bool or (pairs,) bool
    period : (float, float), optional
        Start and end [days since 1970]; default from the first image to the last.

    Examples
    --------
    >>> fields = {"t1": np.zeros(2), "t2": np.array([36.5, 365.0]), "image1": [0, 0], "image2": [1, 2]}
    >>> pairs = describe_pairs(fields, np.ones((2, 2)), np.zeros((0, 2)))
    >>> pairs.unsteady_share.tolist(), pairs.stuck_prior.round(3).tolist(), bin(pairs.months[0])
    ([0.9, 0.0], [0.009, 0.9], '0b11')
    """
    t1 = fields["t1"]
    t2 = fields["t2"]
    start, end = period or (t1.min(), t2.max())
    period_days = end - start
    days = t2 - t1
    years = days / YEAR_DAYS
    days_in_period = np.maximum(np.minimum(t2, end) - np.maximum(t1, start), 0)

    wave_change = _compute_wave(t2) - _compute_wave(t1)
    season = wave_change - days / period_days * (_compute_wave(end) - _compute_wave(start))

    images, dates = _sort_images(np.concatenate([fields["image1"], fields["image2"]]), np.concatenate([t1, t2]))
    edges = np.concatenate([[min(start, dates[0])], dates, [max(end, dates[-1])]])
    return Pairs(
        years=years,
        image1=images[: len(t1)],
        image2=images[len(t1) :],
        registration=np.ascontiguousarray(registration * years, np.float64),
        shared=np.ascontiguousarray(shared * years, np.float64),
        patterns=np.zeros((0, len(t1))),
        pattern_variance=np.zeros(len(t1)),
        sun=np.where(is_radar, 0.0, wave_change.real),
        season_cosine=season.real.copy(),
        season_sine=season.imag.copy(),
        unsteady_share=np.maximum(1 - days_in_period**2 / (days * period_days), 0),
        before=np.clip(start - t1, 0, days) / YEAR_DAYS,
        after=np.clip(t2 - end, 0, days) / YEAR_DAYS,
        stuck_prior=MAP_STUCK_PRIOR * np.minimum(years, 1.0) ** 2,
        months=_list_months(t1, t2),
        gained=np.zeros((1, len(t1))),
        interval_years=np.diff(edges) / YEAR_DAYS,
        interval_shares=np.diff(edges.clip(start, end)) / period_days,
    )


def count_months(months: NDArray[np.int64]) -> NDArray[np.int64]:
    """Count the months in the lowest twelve bits.

    Examples
    --------
    >>> count_months(np.array([0, 0b111000, 0b1_0000_0000_0001])).tolist()
    [0, 3, 1]
    """
    return np.asarray(sum((months >> month) & 1 for month in range(12)))


def _sort_images(numbers: NDArray[np.int64], days: Float) -> tuple[NDArray[np.int64], Float]:
    """Number images anew in the order of their dates. Return the new `numbers`, and the date of each distinct image."""
    _, first, inverse = np.unique(numbers, return_index=True, return_inverse=True)
    order = np.argsort(days[first], kind="stable")
    rank = np.argsort(order)
    return rank[inverse].astype(np.int64), days[first][order]


def _compute_wave(days: float | Float) -> Complex:
    """Return the phase of the year as a complex number, which is 1 at the June solstice."""
    return np.asarray(np.exp(2j * np.pi * (days - JUNE_SOLSTICE_DAY) / JULIAN_YEAR))


def _list_months(t1: Float, t2: Float) -> NDArray[np.int64]:
    """Return the months of the year that each pair overlaps, as bits; January is the lowest."""
    first = _convert_to_months(t1)
    last = _convert_to_months(np.ceil(t2) - 1)
    months_after_first = (np.arange(12) - first[:, None]) % 12
    is_covered = months_after_first <= (last - first)[:, None]
    return np.asarray(is_covered @ (1 << np.arange(12)), np.int64)


def _convert_to_months(days: Float) -> NDArray[np.int64]:
    """Convert days since 1970 to whole calendar months since 1970."""
    return np.asarray(days, np.int64).astype("M8[D]").astype("M8[M]").astype(np.int64)

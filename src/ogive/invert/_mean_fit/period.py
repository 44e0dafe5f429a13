"""The mean of a period, such as a year, from pairs that reach beyond it. Runs and regions share this rule.

The paces are first fitted to all pairs. They then tell how much of each pair's motion belongs to the period. As far as
they cannot tell, a pair that reaches beyond it loses weight, and the error grows.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from .._calendar import MONTH_DAYS
from .._pace.curve import Pace
from .._series_fit.timing import measure_timing_errors
from .blocks import CellFitter
from .model import MIN_PACE, SUN_PX, Float, Mask
from .pairs import Pairs, describe_pairs
from .passes import PeriodErrors

MIN_OWN_MONTHS = 6
"""Pairs that touch fewer months of a year give the mean of another year."""
_SUDDEN_FACTOR = 2.0
"""A pace is smooth, so a sudden change at New Year lies at the very end of the range of `measure_timing_errors`. This
factor brings it into the 95 % interval."""


class PeriodFit(NamedTuple):
    """What the mean of a period is fitted with."""

    fitter: CellFitter
    paces: tuple[Pace, ...]
    """The paces, as multiples of their means in the period."""
    errors: tuple[PeriodErrors, ...]


def restrict_to_period(
    fitter: CellFitter,
    fields: Mapping[str, Any],
    paces: Sequence[Pace],
    period: Float,
    image_times: Float,
    is_free: Mask,
) -> PeriodFit:
    """Return the fitter and the paces for the mean of a period.

    Parameters
    ----------
    fitter, fields
        The pairs that overlap the period; `fields` are those of `describe_pairs`.
    paces : sequence of Pace
    period : (2,) float
        Start and end, within the time of the pairs [days since 1970].
    image_times : float array
        The sorted times of all images to which the paces were fitted.
    is_free : (pairs,) bool
        The pairs whose offsets were estimated from the ice.
    """
    t1 = fields["t1"]
    t2 = fields["t2"]
    old = fitter.pairs
    pairs = describe_pairs(fields, old.registration / old.years, old.shared / old.years, period=(period[0], period[1]))
    scaled = tuple(_add_missed(_scale_pace(pace, period, image_times), t1.min(), t2.max(), is_free) for pace in paces)
    changes = np.array([np.zeros(len(t1)), *(pace.measure_change(t1, t2) for pace in scaled)])
    pairs = pairs._replace(sun=old.sun, gained=changes * old.years).assign_patterns(old.patterns)
    outside_fractions = np.array([1.0, *(_measure_other_years(pace, period, t1.min(), t2.max()) for pace in scaled)])
    own_shading = _measure_own_shading(pairs, fitter.pixel)
    errors = []
    for pace, scaled_pace in zip(paces, scaled, strict=True):
        offset_error = pace.offset_speed * abs(float(pace.measure_excess(*period)))
        leak = np.linalg.norm([year.measure_leak(*period) for year in scaled_pace.other_years])
        missed = np.linalg.norm([year.missed for year in scaled_pace.other_years])
        shading = _measure_fitted_share(pace) * own_shading
        errors.append(PeriodErrors(offset_error, float(leak), float(missed), shading))
    return PeriodFit(replace(fitter, pairs=pairs, outside_fractions=outside_fractions), scaled, tuple(errors))


def _measure_own_shading(pairs: Pairs, pixel: float) -> float:
    """Return 1 sigma of the false speed that shading or melt gives to the pairs within the period [meter/year]."""
    years = np.where(pairs.before + pairs.after == 0, pairs.years, 0)
    if not years.any():
        return 0.0
    return float(SUN_PX * pixel * abs(years @ pairs.sun) / (years @ years))


def _measure_fitted_share(pace: Pace) -> float:
    """Return how far the steps of a pace make all borrowed pairs agree with the own ones, from 0 to 1.

    That far, the annual pairs no longer cancel the false motion of the own season.
    """
    shares = [year.change**2 / (year.change**2 + year.error**2) if year.change else 0.0 for year in pace.other_years]
    return min(shares, default=0.0)


def _scale_pace(pace: Pace, period: Float, image_times: Float) -> Pace:
    """Return a pace whose mean in a period is 1, and whose `level_error` and `covers_year` are those of that mean."""
    excess = float(pace.measure_excess(*period))
    level = max(1 + pace.trust * excess, MIN_PACE)
    path = (image_times - image_times[0]) * (1 + pace.trust * pace.measure_excess(image_times[:1], image_times))
    timing_error = np.zeros((1, 1), np.float32)
    measure_timing_errors(image_times, path[None], period[None], timing_error)
    return replace(
        pace,
        values=(1 + (np.subtract(pace.values, 1) - excess) / level).tolist(),
        errors=np.divide(pace.errors, level).tolist(),
        wave=np.divide(pace.wave, level).tolist(),
        shading=pace.shading / level,
        level_error=float(np.hypot(pace.measure_error(*period), _SUDDEN_FACTOR * timing_error.item())) / level,
        other_years=tuple(year._replace(change=year.change / level) for year in pace.other_years),
        offset_speed=pace.offset_speed * level,
        covers_year=bool(pace.covers_year and period[1] - period[0] > MIN_OWN_MONTHS * MONTH_DAYS),
    )


def _add_missed(pace: Pace, first: Float, last: Float, is_free: Mask) -> Pace:
    """Fill in `OtherYear.missed`, for pairs that span the time from `first` to `last`.

    Offsets from the ice make the own pairs agree with the borrowed ones. So a change that the step has missed leaks in.
    """
    other_years = []
    for year in pace.other_years:
        missed = is_free.mean() * year.error * year.measure_share(first, last)
        other_years.append(year._replace(missed=float(missed)))
    return replace(pace, other_years=tuple(other_years))


def _measure_other_years(pace: Pace, period: Float, first: float, last: float) -> float:
    """Return how far the speeds from `first` to a period, and from there to `last`, may differ from a scaled pace.

    The result is 1 sigma, as a fraction of the period's mean. A change that is not trusted counts as error.
    """
    starts = np.array([first, period[1]])
    ends = np.array([period[0], last])
    errors = pace.measure_error(starts, ends)
    for year in pace.other_years:
        # The more another year differs, the less its pairs count.
        errors = np.hypot(errors, np.hypot(year.error, year.change) * year.measure_share(starts, ends))
    return float(errors.max(where=ends > starts, initial=0.0))

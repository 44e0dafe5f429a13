"""The model of the series in plain NumPy, with dense matrices: the slow reference that the fast code must match.

It solves one component for given classes and variances, as "The model" in docs/inversion.md states it. Try a change of
the model here first, where nothing compiles. Units are metres and days.

The fast code solves for positions, which makes its matrix sparse. Here the parameters are the independent random
effects themselves, so the prior is diagonal, and the fit is a ridge regression.
"""

from typing import NamedTuple

import numpy as np
from scipy import linalg

from ogive.invert._calendar import DECEMBER_SOLSTICE_DAY, JULIAN_YEAR, OMEGA
from ogive.invert._numerics.structs import Float, Integers
from ogive.invert._series_fit.extra_errors import LASTING_DAYS, ExtraErrors
from ogive.invert._series_fit.model import N_HARMONICS, N_SENSOR_KINDS, RADAR
from ogive.invert._series_fit.terms import SLOW_CORRELATION
from ogive.invert._series_fit.timing import LONG_GAP_DAYS, UNIFORM_SIGMA


class Design(NamedTuple):
    """The times of a cell's knots and images, and the images of its pairs."""

    knots: Float
    """The times of the knots, at equal distances."""
    months: Float
    """The monthly nodes of the random walk and of the slowly varying errors, from the first knot to the last."""
    times: Float
    """The times of the images, in order."""
    sensor_kinds: Integers
    """The kind of sensor of each image."""
    first: Integers
    second: Integers
    """The earlier and the later image of each pair."""


class Variances(NamedTuple):
    """The prior variances of the independent effects. The parameters of the fit are these effects, in this order."""

    events: Float
    """The displacement in each knot interval that the smooth parts of the model do not explain."""
    walk: Float
    """The first velocity of the random walk, and then each month's step [m per knot spacing]."""
    cycle: Float
    """The trend, and then the cosine and the sine of each harmonic."""
    slow: Float
    """The monthly innovations of the autoregressive error of optical images, and then of radar images."""
    drift: Float
    """The drift of each kind of sensor."""
    shading: Float
    """The cosine and the sine amplitude of the yearly shading error of optical images."""
    images: Float
    """The error b of each image."""


class Posterior(NamedTuple):
    """The mean and the covariance of several quantities."""

    mean: Float
    covariance: Float

    def transform(self, matrix: Float) -> "Posterior":
        """Return the posterior of `matrix` times these quantities."""
        return Posterior(matrix @ self.mean, matrix @ self.covariance @ matrix.T)


def _interpolate(times: Float, nodes: Float) -> Float:
    """Return the matrix that interpolates values at the nodes linearly, and holds them constant beyond."""
    return np.stack([np.interp(times, nodes, unit) for unit in np.eye(nodes.size)], axis=1)


def build_path(design: Design, times: Float) -> Float:
    """Return the design matrix of the ice's position P at `times`, with columns for `events`, `walk` and `cycle`."""
    knots = design.knots
    sum_of_steps = np.tri(knots.size, knots.size - 1, -1)
    events = _interpolate(times, knots) @ sum_of_steps

    monthly_velocity = np.tri(design.months.size)
    step_velocity = _interpolate((knots[:-1] + knots[1:]) / 2, design.months) @ monthly_velocity
    knots_beyond = (times - np.clip(times, knots[0], knots[-1])) / (knots[1] - knots[0])
    end_velocity = _interpolate(times, design.months) @ monthly_velocity
    walk = events @ step_velocity + knots_beyond[:, None] * end_velocity

    middle = (design.times[0] + design.times[-1]) / 2
    cycle = [(times - middle) ** 2 / (2 * JULIAN_YEAR)]
    for frequency in OMEGA * np.arange(1, N_HARMONICS + 1):
        cycle += [np.sin(frequency * times) / frequency, -np.cos(frequency * times) / frequency]
    return np.column_stack([events, walk, *cycle])


def build_slow_errors(design: Design) -> Float:
    """Return the design matrix of the images' slowly changing error s, with columns for `slow`, `drift`, `shading`."""
    times = design.times
    is_radar = (design.sensor_kinds == RADAR)[:, None]
    autoregression = np.tril(linalg.toeplitz(SLOW_CORRELATION ** np.arange(design.months.size)))
    slow = _interpolate(times, design.months) @ autoregression

    drift = np.zeros((times.size, N_SENSOR_KINDS))
    if np.unique(design.sensor_kinds[design.first]).size > 1:
        drift[np.arange(times.size), design.sensor_kinds] = times - (times[0] + times[-1]) / 2

    phase = OMEGA * (times - DECEMBER_SOLSTICE_DAY)
    shading = np.column_stack([np.cos(phase), np.sin(phase)])
    return np.hstack([np.where(is_radar, 0, slow), np.where(is_radar, slow, 0), drift, np.where(is_radar, 0, shading)])


def build_pairs(design: Design) -> Float:
    """Return the matrix that gives the displacements d = y_j - y_i of the pairs, where y = P + s + b."""
    positions = np.hstack([build_path(design, design.times), build_slow_errors(design), np.eye(design.times.size)])
    return np.asarray(positions[design.second] - positions[design.first])


def solve(design: Design, variances: Variances, displacements: Float, precisions: Float) -> Posterior:
    """Return the posterior of the effects. `precisions` are those of the pairs' noise, and 0 unless a pair is good."""
    pairs = build_pairs(design)
    precision = pairs.T @ (precisions[:, None] * pairs) + np.diag(1 / np.concatenate(variances))
    mean = np.linalg.solve(precision, pairs.T @ (precisions * displacements))
    return Posterior(np.asarray(mean, float), np.asarray(np.linalg.inv(precision), float))


def compute_log_likelihood(design: Design, variances: Variances, displacements: Float, precisions: Float) -> float:
    """Return the logarithm of the marginal likelihood of the good pairs, by which the variances are chosen."""
    effects = solve(design, variances, displacements, precisions)
    prior = np.concatenate(variances)
    residuals = displacements - build_pairs(design) @ effects.mean
    sum_of_squares = precisions @ residuals**2 + effects.mean**2 @ (1 / prior)
    of_noise = np.log(2 * np.pi / precisions[precisions > 0]).sum()
    of_effects = np.log(prior).sum() - np.linalg.slogdet(effects.covariance).logabsdet
    return float(-(sum_of_squares + of_noise + of_effects) / 2)


def average_velocity(design: Design, effects: Posterior, spans: Float, extra: ExtraErrors) -> Posterior:
    """Return the posterior of the mean velocities in `spans` (intervals, 2), with the `extra` errors added."""
    starts, ends = spans.T
    days = (ends - starts)[:, None]
    of_effects = (build_path(design, ends) - build_path(design, starts)) / days
    velocity = effects.transform(of_effects @ np.eye(of_effects.shape[1], effects.mean.size))

    knots = design.knots
    lags = np.abs(np.subtract.outer(knots[1:], knots[1:]))
    step_covariance = extra.lasting_variance * np.exp(-lags / LASTING_DAYS) + extra.steady_variance
    sum_of_steps = np.tri(knots.size, knots.size - 1, -1) * np.diff(knots)
    knot_covariance = np.diag(extra.roughness**2) + sum_of_steps @ step_covariance @ sum_of_steps.T
    of_knots = (_interpolate(ends, knots) - _interpolate(starts, knots)) / days
    return Posterior(velocity.mean, velocity.covariance + of_knots @ knot_covariance @ of_knots.T)


def separate_level(
    design: Design, effects: Posterior, spans: Float, extra: ExtraErrors, precisions: Float
) -> Posterior:
    """Return the posterior of the mean velocities in `spans` minus the level, and as the last entry that of the level.

    The level is the mean velocity on the days that good pairs span. A mean map may replace it.
    """
    intervals = np.stack([design.times[:-1], design.times[1:]], 1)
    number = np.arange(len(intervals))[:, None]
    is_spanned = ((design.first <= number) & (number < design.second) & (precisions > 0)).any(1)
    days = np.diff(design.times) * is_spanned
    level = np.append(np.zeros(len(spans)), days / days.sum())
    departures = np.eye(len(spans), level.size) - level
    return average_velocity(design, effects, np.vstack([spans, intervals]), extra).transform(
        np.vstack([departures, level])
    )


def measure_timing_errors(times: Float, distances: Float, spans: Float) -> Float:
    """Return the signed errors of the mean speeds in `spans` from the unknown timing of changes in long gaps.

    `distances` are the fitted positions along the flow at the `times` of the images of good pairs.
    """
    position_errors = np.zeros(spans.shape)
    for gap in np.flatnonzero(np.diff(times) > LONG_GAP_DAYS):
        start, end = times[gap : gap + 2]
        edges = np.clip([start - LONG_GAP_DAYS, start, end, end + LONG_GAP_DAYS], times[0], times[-1])
        with np.errstate(invalid="ignore"):
            speeds = np.diff(np.interp(edges, times, distances)) / np.diff(edges)
        before, during, after = np.nan_to_num(speeds, nan=speeds[1])
        peak = max(during - max(before, after), 0)
        is_step = (during - before) * (after - during) > 0
        early, late = (during - before, after - during) if is_step else (2 * peak, 2 * peak)
        largest = np.minimum(abs(early) * (spans - start), abs(late) * (end - spans))
        position_errors += UNIFORM_SIGMA * np.sign(early) * np.maximum(largest, 0)
    return np.asarray(np.diff(position_errors) / np.diff(spans))[:, 0]

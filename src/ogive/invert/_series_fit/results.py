"""The results of a fitted cell: mean velocities, errors of longer means, the yearly cycle, and diagnostics."""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from ...core._jit.records import make_dtype
from ...core.grid import YEAR_DAYS
from .._calendar import JULIAN_YEAR, MONTH_DAYS, QUARTER_DAYS
from .._numerics.skyline import TILE
from .._numerics.structs import JIT, Float
from .jumps import measure_responses
from .model import COSINE_SHAPE, EVENT, SINE_SHAPE, WALK, Cell, Windows
from .read import Reader, Sums, add_span, finish, measure_covariance, reset


class Summary:
    """A cell's fit in a few numbers."""

    kappa: float
    """The relative change of the velocity from one month to the next, apart from trend and season."""
    residual: float
    """The ratio of a pair's estimated error, including that of its images, to its stated error (root mean square)."""
    shared: float
    """The share of a pair's estimated variance that is due to the errors of its two images."""
    v_drift_error: float
    """1 sigma of the false seasonal velocity, as from shading, that is left in the series [meter/year]."""
    shading: float
    """The false seasonal velocity from shading that was found across the flow, and removed [meter/year]."""
    flow_x: float
    """The mean velocity along x [m/day]."""
    flow_y: float
    """The mean velocity along y [m/day]."""


class Season:
    """The yearly wave of one component of the velocity [m/day]."""

    cosine: float
    sine: float
    cosine_variance: float
    covariance: float
    sine_variance: float


class PeriodErrors:
    """The errors of quarterly and annual means of one velocity component, without the seasonal error from shading."""

    quarter_error_ratio: float
    """The standard error of a three-month mean, divided by that of one window of the series."""
    year_error_ratio: float
    """The standard error of an annual mean, divided by that of one window of the series."""
    next_year_correlation: float
    """The correlation between the errors of the mean velocities of two consecutive years."""
    far_year_correlation: float
    """The correlation between the errors of the mean velocities of two years that are not consecutive."""


SUMMARY = make_dtype(Summary)
SEASON = make_dtype(Season)
PERIOD_ERRORS = make_dtype(PeriodErrors)
PERIODS = tuple(PeriodErrors.__annotations__)
"""The names of the variables of a series that hold its `PeriodErrors`."""


class Means(NamedTuple):
    """The mean of one velocity component in each span of time."""

    velocity: NDArray[np.float32]
    """(spans,): the posterior mean [meter/year]."""
    variance: NDArray[np.float32]
    """(spans,): the variance of that mean [(meter/year)2]."""
    responses: NDArray[np.float32]
    """(jumps, spans): the velocity that each apparent jump between two image geometries adds [meter/year]."""


@njit(**JIT)
def read_level(cell: Cell, reader: Reader, jumps: Float, level: Means) -> None:
    """Write into the one span of `level` the mean velocity on the days that good pairs span.

    Whatever is read afterwards has the errors of its departure from this level, which a mean map can then replace.
    Changes: the reader's panel and `level_loadings`.
    """
    n_opened = make_full(cell.images.size, 0)  # the good pairs that begin at each image, less those that end there
    for pair in cell.pairs:
        if pair.weight > 0:
            n_opened[pair.first] += 1
            n_opened[pair.second] -= 1
    reset(reader)
    column = 0
    n_open = 0
    start = 0.0
    for i in range(cell.images.size):
        if n_open == 0:
            start = cell.images[i].time
        n_open += n_opened[i]
        if n_open == 0 and start < cell.images[i].time:
            add_span(cell, reader, column, start, cell.images[i].time, 1.0)
    days = reader.level_factors[column]
    if days == 0:
        return
    sums = finish(reader, cell.layout.spacing)
    years = days / YEAR_DAYS
    level.velocity[0] = sums.mean[column] / years
    level.variance[0] = (sums.variance[column] + sums.shading_variance[column]) / years**2
    responses = measure_responses(jumps, reader.panel)
    for jump in range(responses.shape[0]):
        level.responses[jump, 0] = responses[jump, column] / years
    for row in range(reader.level_loadings.size):
        reader.level_loadings[row] = reader.panel[row * TILE + column] / days


@njit(**JIT)
def measure_drift(cell: Cell, reader: Reader) -> float:
    """Return 1 sigma of the velocity that shading leaves in the series, over all times of the year [m/day].

    It is read in eight equal spans of the first year. Changes: the reader's panel.
    """
    start = cell.images[0].time
    days = min(cell.images[-1].time - start, JULIAN_YEAR)
    reset(reader)
    for k in range(TILE):
        add_span(cell, reader, k, start + k * days / TILE, start + (k + 1) * days / TILE, TILE / days)
    sums = finish(reader, cell.layout.spacing)
    variance = 0.0
    for k in range(TILE):
        variance += sums.shading_variance[k] / TILE
    return math.sqrt(variance) / _compute_drift_fraction(days / TILE)


@njit(**JIT)
def _compute_drift_fraction(days: float) -> float:
    """Return the fraction of a yearly wave's amplitude that is left in its mean over some days."""
    return float(np.sinc(days / JULIAN_YEAR))


@njit(**JIT)
def _measure_noise_variance(sums: Sums, column: int, days: float, drift: float) -> float:
    """Return the variance of a mean velocity over `days`, without the seasonal error `drift` [(m/day)2].

    Shading beyond what that drift accounts for counts as noise.
    """
    drift_variance = (_compute_drift_fraction(days) * drift) ** 2
    return float(sums.variance[column] + max(sums.shading_variance[column] - drift_variance, 0.0))


@njit(**JIT)
def read_spans(
    cell: Cell, reader: Reader, windows: Windows, has_value: NDArray[np.bool_], drift: float, jumps: Float, means: Means
) -> float:
    """Write into `means` the mean velocity and its variance for each span of time that has a value.

    `jumps` comes from `whiten_jumps`. Returns the geometric mean of the windows' variances without the seasonal error
    `drift` [(m/day)2]. Changes: the reader's panel.
    """
    wanted = make_full(has_value.size, 0)
    n_wanted = 0
    for span in range(has_value.size):
        if has_value[span]:
            wanted[n_wanted] = span
            n_wanted += 1

    sum_of_logs = 0.0
    n_windows = 0
    for first in range(0, n_wanted, TILE):
        batch = wanted[first : min(first + TILE, n_wanted)]
        reset(reader)
        for column, span in enumerate(batch):
            start = windows.spans[span, 0]
            end = windows.spans[span, 1]
            add_span(cell, reader, column, start, end, 1 / (end - start))
        sums = finish(reader, cell.layout.spacing)
        responses = measure_responses(jumps, reader.panel)

        for column, span in enumerate(batch):
            days = windows.spans[span, 1] - windows.spans[span, 0]
            noise_variance = _measure_noise_variance(sums, column, days, drift)
            fraction = _compute_drift_fraction(days)
            drift_variance = (fraction * drift) ** 2 + (fraction * windows.drift) ** 2
            means.velocity[span] = sums.mean[column] * YEAR_DAYS
            means.variance[span] = (noise_variance + drift_variance) * YEAR_DAYS**2
            for jump in range(responses.shape[0]):
                means.responses[jump, span] = responses[jump, column] * YEAR_DAYS
            if span < windows.is_defined.size:
                sum_of_logs += np.log(noise_variance)
                n_windows += 1
    return math.exp(sum_of_logs / max(n_windows, 1))


@njit(**JIT)
def read_periods(
    cell: Cell,
    reader: Reader,
    spans: Float,
    has_value: NDArray[np.bool_],
    drift: float,
    window_variance: float,
    errors: PeriodErrors,
) -> None:
    """Write into `errors` the errors of quarterly and annual means, from up to eight quarters and eight years.

    `has_value` is that of the windows, and `window_variance` the result of `read_spans`. Changes: the reader's panel.
    """
    _, sigmas = _read_period_means(cell, reader, spans, has_value, drift, QUARTER_DAYS)
    errors.quarter_error_ratio = _compute_geometric_mean(sigmas) / math.sqrt(window_variance)
    starts, sigmas = _read_period_means(cell, reader, spans, has_value, drift, JULIAN_YEAR)
    errors.year_error_ratio = _compute_geometric_mean(sigmas) / math.sqrt(window_variance)

    next_sum = 0.0
    n_next = 0
    far_sum = 0.0
    n_far = 0
    for later in range(TILE):
        for earlier in range(later):
            if not sigmas[later] * sigmas[earlier] > 0:
                continue
            correlation = measure_covariance(reader, later, earlier, False) / (sigmas[later] * sigmas[earlier])
            if starts[later] - starts[earlier] > 1.5 * JULIAN_YEAR:
                far_sum += correlation
                n_far += 1
            else:
                next_sum += correlation
                n_next += 1
    errors.next_year_correlation = next_sum / max(n_next, 1)
    errors.far_year_correlation = far_sum / max(n_far, 1)


@njit(**JIT)
def _read_period_means(
    cell: Cell, reader: Reader, spans: Float, has_value: NDArray[np.bool_], drift: float, period_days: float
) -> tuple[Float, Float]:
    """Return the starts of up to eight periods, and the standard error of each period's mean; 0 if it has no window.

    The starts lie whole periods apart, because changes are measured between like seasons. Changes: the reader's panel.
    """
    first = math.inf
    last = -math.inf
    for w in range(has_value.size):
        if has_value[w]:
            first = min(first, spans[w, 0])
            last = max(last, spans[w, 1])
    n_periods = max(int((last - first) / period_days + 0.25), 1) if last > first else 0

    starts = make_full(TILE, 0.0)
    reset(reader)
    for column in range(min(n_periods, TILE)):
        starts[column] = first + period_days * _choose_period(column, n_periods)
        _add_mean_of_windows(cell, reader, column, spans, has_value, starts[column], starts[column] + period_days)
    sums = finish(reader, cell.layout.spacing)
    sigmas = make_full(TILE, 0.0)
    for column in range(TILE):
        sigmas[column] = math.sqrt(_measure_noise_variance(sums, column, period_days, drift))
    return starts, sigmas


@njit(**JIT)
def _choose_period(column: int, n_periods: int) -> int:
    """Return the index of the period to evaluate in one of eight columns.

    If there are more than eight periods, four couples of consecutive periods are spread over the record.
    """
    if n_periods <= TILE:
        return column
    couple = column // 2
    return couple * (n_periods - 2) // (TILE // 2 - 1) + column % 2


@njit(**JIT)
def _compute_geometric_mean(values: Float) -> float:
    """Return the geometric mean of the positive values; NaN if there are none."""
    sum_of_logs = 0.0
    count = 0
    for value in values:
        if value > 0:
            sum_of_logs += math.log(value)
            count += 1
    return math.exp(sum_of_logs / count) if count else math.nan


@njit(**JIT, inline="always")
def _add_mean_of_windows(
    cell: Cell, reader: Reader, column: int, spans: Float, has_value: NDArray[np.bool_], start: float, end: float
) -> None:
    """Put into `column` the mean velocity of the windows that have a value and are centred between two times."""
    days = 0.0
    for w in range(has_value.size):
        if has_value[w] and start <= (spans[w, 0] + spans[w, 1]) / 2 < end:
            days += spans[w, 1] - spans[w, 0]
    for w in range(has_value.size):
        if has_value[w] and start <= (spans[w, 0] + spans[w, 1]) / 2 < end:
            add_span(cell, reader, column, spans[w, 0], spans[w, 1], 1 / days)


@njit(**JIT)
def read_season(
    cell: Cell, reader: Reader, jumps: Float, season: Season, cosine_responses: Float, sine_responses: Float
) -> None:
    """Write the yearly cycle into `season`, and each jump's effect on its cosine and sine into the last two arrays.

    Changes: the reader's panel.
    """
    cosine_column = 0
    sine_column = 1
    reset(reader)
    reader.panel[(cell.layout.first_shape + COSINE_SHAPE) * TILE + cosine_column] = 1.0
    reader.panel[(cell.layout.first_shape + SINE_SHAPE) * TILE + sine_column] = 1.0
    sums = finish(reader, cell.layout.spacing)
    season.cosine = sums.mean[cosine_column]
    season.sine = sums.mean[sine_column]
    season.cosine_variance = measure_covariance(reader, cosine_column, cosine_column, True)
    season.covariance = measure_covariance(reader, cosine_column, sine_column, True)
    season.sine_variance = measure_covariance(reader, sine_column, sine_column, True)
    responses = measure_responses(jumps, reader.panel)
    for jump in range(responses.shape[0]):
        cosine_responses[jump] = responses[jump, cosine_column]
        sine_responses[jump] = responses[jump, sine_column]


@njit(**JIT)
def summarize(cell: Cell, slowest: float, drift: float, shading: float, summary: Summary) -> None:
    """Write the diagnostics of a fitted cell into `summary`. `slowest`, `drift` and `shading` are in m/day."""
    state = cell.state[0]
    spacing = cell.layout.spacing
    # The means of two months differ by a step of the walk, and by the events of both.
    of_events = 2 * _average_variance(cell, EVENT) * min(spacing / MONTH_DAYS, 1.0)
    change = math.sqrt(_average_variance(cell, WALK) + of_events)
    summary.kappa = change / (max(abs(state.initial_velocity), slowest) * spacing)

    # Sums over the good pairs of their learnt variances, each over its stated variance.
    of_noise = 0.0
    of_images = 0.0
    n_good = 0
    for pair in cell.pairs:
        if pair.weight > 0:
            first = cell.images[pair.first].error_variance
            second = cell.images[pair.second].error_variance
            stated = pair.stated_variance[0] + pair.stated_variance[1]
            of_noise += cell.pair_scale[pair.kind]
            of_images += (first[0] + first[1] + second[0] + second[1]) / stated
            n_good += 1
    summary.residual = math.sqrt((of_noise + of_images) / n_good) if n_good else math.nan
    summary.shared = of_images / (of_noise + of_images) if n_good else math.nan

    summary.v_drift_error = drift * YEAR_DAYS
    summary.shading = shading * YEAR_DAYS
    summary.flow_x = state.flow.real
    summary.flow_y = state.flow.imag


@njit(**JIT)
def _average_variance(cell: Cell, kind: int) -> float:
    """Return the mean variance of the prior's equations of one kind, such as `EVENT` or `WALK`."""
    total = 0.0
    count = 0
    for term in cell.terms:
        if term.kind == kind:
            total += term.variance[0]
            count += 1
    return total / count

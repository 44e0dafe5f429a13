"""The results of a fitted cell: windows, the errors of longer periods, the season, and a summary of the fit."""

from typing import Any, NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core.grid import YEAR_DAYS
from .._numerics.median import make_full
from .._numerics.skyline import TILE
from .._numerics.structs import JIT
from .jumps import measure_responses
from .model import ENOUGH, EVENT, JULIAN_YEAR, LEAST_SEEN, MONTH_DAYS, WALK, Cell
from .read import Reader, add_span, finish, measure_covariance, reset

SUMMARY = ("kappa", "residual", "shared", "v_drift_error", "shading", "flow_x", "flow_y")
"""`shading` is the drift that was seen across the flow, and removed [meter/year]."""
PERIODS = ("quarter_error_ratio", "year_error_ratio", "next_year_correlation", "far_year_correlation")
QUARTER_DAYS = JULIAN_YEAR / 4


class Windows(NamedTuple):
    """The windows that are read from each cell."""

    spans: Any
    """(F, 2) start and end [day]: first the W windows, then any other spans."""
    is_defined: Any
    """(W,) False for windows that reach beyond all images."""
    min_count: float
    min_seen: float
    """Share of a window that the pairs must cover; NaN for the rule of `LEAST_SEEN`."""
    drift: float
    common: float
    """Errors that are known besides, as in `Observations` [m/day]."""
    only_sparse: bool = False
    """True if the windows are wanted only of cells with few pairs."""


@njit(**JIT)
def count_pairs(cell: Cell, windows: Windows, min_pairs: int, count: Any, has_value: Any) -> None:
    """Fill in the number of good pairs that overlap each window, and whether they support a value."""
    images, n = cell.images, cell.images.size
    begun, ended, unseen = make_full(n + 1, 0), make_full(n + 1, 0), make_full(n, 0.0)
    for pair in cell.pairs:
        begun[pair.first + 1] += pair.weight > 0
        ended[pair.second + 1] += pair.weight > 0
    for i in range(n):
        begun[i + 1], ended[i + 1] = begun[i] + begun[i + 1], ended[i] + ended[i + 1]
    # Before each image, the days of the gaps that no good pair spans and that are longer than a month.
    last_seen = 0
    for i in range(1, n):
        if begun[i] > ended[i] or i == n - 1:
            stop = i if begun[i] == ended[i] else i - 1
            is_long = images[stop].time - images[last_seen].time > MONTH_DAYS or last_seen == 0 or stop == i
            for k in range(last_seen + 1, i + 1):
                unseen[k] = unseen[k - 1] + (is_long and k <= stop) * (images[k].time - images[k - 1].time)
            last_seen = i
    is_sparse = cell.pairs.size < ENOUGH
    for w in range(count.size):
        start, end = windows.spans[w, 0], windows.spans[w, 1]
        a, b = _count_images(images, start, True), _count_images(images, end, False)
        count[w] = begun[b] - ended[a]
        missing = _sum_unseen(images, unseen, end, b) - _sum_unseen(images, unseen, start, a)
        if np.isnan(windows.min_seen):
            is_seen = is_sparse or missing <= max((1 - LEAST_SEEN) * (end - start), MONTH_DAYS / 2)
        else:
            is_seen = missing <= (1 - windows.min_seen) * (end - start) + MONTH_DAYS / 2
        # Among few pairs one is worth a value: the error holds its uncertainty.
        least = max(np.floor(windows.min_count), 1.0) if is_sparse else max(windows.min_count, 0.5)
        has_value[w] = windows.is_defined[w] and is_seen and count[w] >= least and begun[n] >= min_pairs


@njit(**JIT)
def _count_images(images: Any, time: float, inclusive: bool) -> int:
    """Return the number of images before a time."""
    low, high = 0, int(images.size)
    while low < high:
        middle = (low + high) // 2
        if images[middle].time < time or (inclusive and images[middle].time == time):
            low = middle + 1
        else:
            high = middle
    return low


@njit(**JIT)
def _sum_unseen(images: Any, unseen: Any, time: float, before: int) -> float:
    """Return the unseen days from the first image to a time, before which lie so many images."""
    if before == 0 or before == images.size:
        i = max(before - 1, 0)
        return float(unseen[i] + time - images[i].time)
    return float(unseen[before - 1] + min(time - images[before - 1].time, unseen[before] - unseen[before - 1]))


@njit(**JIT)
def measure_drift(cell: Cell, reader: Reader) -> float:
    """Return 1 sigma of the velocity that shading leaves in the series, over all times of the year [m/day]."""
    first, span = cell.images[0].time, min(cell.images[-1].time - cell.images[0].time, JULIAN_YEAR)
    reset(reader)
    for k in range(TILE):
        add_span(cell, reader, k, first + k * span / TILE, first + (k + 1) * span / TILE, TILE / span)
    finish(cell, reader)
    variance = 0.0
    for k in range(TILE):
        variance += reader.shading[k] / TILE
    return float(np.sqrt(variance) / np.sinc(span / TILE / JULIAN_YEAR))


@njit(**JIT)
def _split_variance(reader: Reader, column: int, days: float, drift: float) -> tuple[float, float]:
    """Return the variance of a mean velocity over some days: its noise, and the drift that it is said to hold."""
    usual = (np.sinc(days / JULIAN_YEAR) * drift) ** 2
    return reader.rest[column] + max(reader.shading[column] - usual, 0.0), usual


@njit(**JIT)
def read_spans(cell: Cell, reader: Reader, windows: Windows, wanted: Any, drift: float, out: Any, moves: Any) -> float:
    """Fill (2, F) with the mean velocities of the wanted spans and their variances, in meter/year.

    `moves` (J, F) gets their responses to the jumps.
    Returns the geometric mean of the windows' variances without the drift [m/day].
    """
    chosen, total, n_windows, f = make_full(TILE, 0), 0.0, 0, 0
    while f < wanted.size:
        reset(reader)
        n = 0
        while f < wanted.size and n < TILE:
            if wanted[f]:
                start, end = windows.spans[f, 0], windows.spans[f, 1]
                add_span(cell, reader, n, start, end, 1 / (end - start))
                chosen[n], n = f, n + 1
            f += 1
        finish(cell, reader)
        responses = measure_responses(reader.jumps, reader.panel, reader.solution.size)
        for k in range(n):
            for jump in range(moves.shape[0]):
                moves[jump, chosen[k]] = responses[jump * TILE + k] * YEAR_DAYS
            days = windows.spans[chosen[k], 1] - windows.spans[chosen[k], 0]
            noise, shading = _split_variance(reader, k, days, drift)
            shading += (np.sinc(days / JULIAN_YEAR) * windows.drift) ** 2
            out[0, chosen[k]], out[1, chosen[k]] = reader.values[k] * YEAR_DAYS, (noise + shading) * YEAR_DAYS**2
            if chosen[k] < windows.is_defined.size:
                total, n_windows = total + np.log(noise), n_windows + 1
    return float(np.exp(total / max(n_windows, 1)))


@njit(**JIT)
def read_periods(cell: Cell, reader: Reader, spans: Any, has_value: Any, drift: float, usual: float, out: Any) -> None:
    """Fill in the `PERIODS`, from means of the windows in up to eight quarters and years all over the record."""
    first, last = np.inf, -np.inf
    for w in range(has_value.size):
        if has_value[w]:
            first, last = min(first, spans[w, 0]), max(last, spans[w, 1])
    starts, sigmas = make_full(TILE, 0.0), make_full(TILE, 0.0)
    for row, length in enumerate((QUARTER_DAYS, JULIAN_YEAR)):
        # Years lie whole years apart, because a change is taken between like seasons.
        n = max(int((last - first) / length + 0.25), 1) if last > first else 0
        reset(reader)
        for k in range(min(n, TILE)):
            starts[k] = first + length * (k if n <= TILE else (k // 2) * (n - 2) // (TILE // 2 - 1) + k % 2)
            _add_windows(cell, reader, k, spans, has_value, starts[k], starts[k] + length)
        finish(cell, reader)
        total, count = 0.0, 0
        for k in range(TILE):
            sigmas[k] = np.sqrt(_split_variance(reader, k, length, drift)[0])
            if sigmas[k] > 0:
                total, count = total + np.log(sigmas[k]), count + 1
        out[row] = np.exp(total / count) / np.sqrt(usual) if count else np.nan
    sums = make_full(4, 0.0)
    for a in range(TILE):
        for b in range(a):
            if sigmas[a] * sigmas[b] > 0:
                is_far = int(starts[a] - starts[b] > 1.5 * JULIAN_YEAR)
                sums[is_far] += measure_covariance(cell, reader, a, b, False) / (sigmas[a] * sigmas[b])
                sums[2 + is_far] += 1
    out[2], out[3] = sums[0] / max(sums[2], 1.0), sums[1] / max(sums[3], 1.0)


@njit(**JIT)
def _add_windows(cell: Cell, reader: Reader, column: int, spans: Any, has_value: Any, start: float, end: float) -> None:
    """Make a sum the mean of the windows that have a value and their middle in a period."""
    days = 0.0
    for is_summed in (False, True):
        for w in range(has_value.size):
            if has_value[w] and start <= (spans[w, 0] + spans[w, 1]) / 2 < end:
                if is_summed:
                    add_span(cell, reader, column, spans[w, 0], spans[w, 1], 1 / days)
                else:
                    days += spans[w, 1] - spans[w, 0]


@njit(**JIT)
def read_season(cell: Cell, reader: Reader, out: Any, moves: Any) -> None:
    """Fill in the cosine and the sine of the yearly wave [m/day], and their variances and covariance.

    `moves` (J, 2) gets the responses of both to the jumps.
    """
    reset(reader)
    for k in range(2):
        reader.panel[(cell.state[0].border + 1 + k) * TILE + k] = 1.0
    finish(cell, reader)
    out[0], out[1] = reader.values[0], reader.values[1]
    for k in range(3):
        out[2 + k] = measure_covariance(cell, reader, k // 2, (k + 1) // 2, True)
    responses = measure_responses(reader.jumps, reader.panel, reader.solution.size)
    for jump in range(moves.shape[0]):
        for k in range(2):
            moves[jump, k] = responses[jump * TILE + k]


@njit(**JIT)
def summarize(cell: Cell, slowest: float, drift: float, out: Any) -> None:
    """Fill in the `SUMMARY`."""
    state, sums = cell.state[0], make_full(4, 0.0)
    for term in cell.terms:
        if term.kind <= WALK:
            sums[term.kind] += term.variance[0]
            sums[2 + term.kind] += 1
    # The means of two months differ by a step of the walk, and by the events of both.
    change = sums[WALK] / sums[2 + WALK] + 2 * sums[EVENT] / sums[2 + EVENT] * min(state.spacing / MONTH_DAYS, 1.0)
    own, of_images, n = 0.0, 0.0, 0
    for pair in cell.pairs:
        if pair.weight > 0:
            first, second, stated = cell.images[pair.first], cell.images[pair.second], pair.stated[0] + pair.stated[1]
            own, n = own + cell.pair_scale[pair.kind], n + 1
            of_images += (first.own[0] + first.own[1] + second.own[0] + second.own[1]) / stated
    out[0] = np.sqrt(change) / (max(abs(state.start), slowest) * state.spacing)
    out[1], out[2] = (np.sqrt((own + of_images) / n), of_images / (own + of_images)) if n else (np.nan, np.nan)
    out[3], out[4], out[5], out[6] = drift * YEAR_DAYS, state.shading * YEAR_DAYS, state.flow.real, state.flow.imag

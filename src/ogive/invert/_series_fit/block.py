"""The fit of all cells of a block, from plain arrays to plain arrays."""

import math
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core.grid import YEAR_DAYS
from .._numerics.structs import JIT, Float, Integers
from .._observations import LONG_BASELINE, Arrays, Observations, Screened
from .cell import build_cell, collect_pairs
from .coverage import check_windows
from .extra_errors import ExtraErrors, measure_roughness
from .jumps import collect_jumps, whiten_jumps
from .model import ENOUGH, Cell, Settings, Windows
from .network import ImageNetwork, describe_network
from .passes import Findings, fit_cell
from .read import Reader, locate_ice, open_reader
from .results import (
    PERIOD_ERRORS,
    SEASON,
    SUMMARY,
    Means,
    measure_drift,
    read_level,
    read_periods,
    read_season,
    read_spans,
    summarize,
)
from .system import solve
from .timing import measure_timing_errors

X = 0
Y = 1
_USUAL_KAPPA_RATIO = 0.75
"""The ratio of reported to prior kappa (relative change of velocity per month) where the pairs are uninformative."""


class Fits(NamedTuple):
    """The fitted series of all cells of a block; NaN where there is no result.

    The spans are intervals of time: first the windows of the series, then any others. A jump is an apparent shift
    between two geometries of the images. An axis of length 2 holds the components `X` and `Y`.
    """

    velocity: NDArray[np.float32]
    """(cells, 2, spans): the mean velocity in each span of time [meter/year]."""
    variance: NDArray[np.float32]
    """(cells, 2, spans): the variance of that mean velocity [(meter/year)2]."""
    n_good: NDArray[np.float32]
    """(cells, windows): the number of good pairs that overlap each window."""
    has_value: NDArray[np.bool_]
    """(cells, spans): True for the spans of time whose mean velocity was computed."""
    season: NDArray[np.void]
    """(cells, 2): the yearly cycle of each component, as records with the fields of `Season`."""
    periods: NDArray[np.void]
    """(cells, 2): the errors of quarterly and annual means, as records with the fields of `PeriodErrors`."""
    summary: NDArray[np.void]
    """(cells,): the diagnostics of each fit, as records with the fields of `Summary`."""
    record_days: Float
    """(cells,): the time from the first image to the last."""
    n_distinct: Integers
    """(cells,): the number of pairs that passed screening. Repeats of a pair count once."""
    is_good: NDArray[np.bool_]
    """(cells, pairs): True for the good pairs. Among the repeats of a pair, only the first is marked."""
    n_rejected: Integers
    """(cells,): the number of pairs that the fit rejected, apart from the long ones that count as screened out."""
    velocity_responses: NDArray[np.float32]
    """(cells, 2, jumps, spans): the velocity that each jump between geometries adds in each span [meter/year]."""
    cosine_responses: Float
    """(cells, 2, jumps): the change that each jump causes in the cosine coefficient of the yearly cycle [m/day]."""
    sine_responses: Float
    """(cells, 2, jumps): the change that each jump causes in the sine coefficient of the yearly cycle [m/day]."""
    level: NDArray[np.float32]
    """(cells, 2, 1): the mean velocity on the days that good pairs span; only with a mean map [meter/year]."""
    level_variance: NDArray[np.float32]
    """(cells, 2, 1): the variance of the level [(meter/year)2]."""
    level_responses: NDArray[np.float32]
    """(cells, 2, jumps, 1): the velocity that each jump adds to the level [meter/year]."""
    contradicts_map: NDArray[np.bool_]
    """(cells,): True where the level is so far from the mean map that the cell keeps its own."""
    image_times: Float
    """(images,): the times of all images of the block, in order [day]."""
    path: Float
    """(cells, 2, images): the position of the ice in the images of good pairs [m]."""
    timing_error: NDArray[np.float32]
    """(cells, spans): the signed error from changes of unknown timing [meter/year]. `variance` does not include it."""


def fit_block(observations: Observations, screened: Screened, settings: Settings, windows: Windows) -> Fits:
    """Fit a velocity series to each cell of a block, from the pairs that passed screening.

    With a mean map, the effect of its pace (the relative speed of a glacier through time) is subtracted before the
    fit. Afterwards it is added back, and the map gives the level.

    Changes: `screened`, which also leaves out the long pairs of cells where most of these are stuck.
    """
    # The kappa that a guide has found among the neighbours counts as much as the one that is expected anywhere.
    guided_kappa = np.sqrt(observations.kappa / _USUAL_KAPPA_RATIO * settings.kappa)
    kappa = np.where(observations.kappa > 0, guided_kappa, settings.kappa)
    settings = settings._replace(is_corrected=bool(observations.drift > 0), pixel=float(observations.pixel))
    arrays = observations.arrays
    shared = observations.shared
    if shared is not None:
        vx, vy = shared.subtract(arrays.vx, arrays.vy, arrays.t1, arrays.t2)
        arrays = arrays._replace(vx=vx, vy=vy)
        kappa = kappa * shared.scale_kappa()
        windows = windows._replace(separates_level=True)
    network = describe_network(observations)
    fits = _allocate_fits(observations, windows, network.time)
    _fit_cells(arrays, network, screened, kappa, settings, windows, fits)
    if shared is not None:
        shared.restore(fits, windows.spans)
    _fill_timing_errors(fits, windows.spans)
    return fits


def _fill_timing_errors(fits: Fits, spans: Float) -> None:
    """Add the errors from long gaps in the paths to `timing_error` of the fits."""
    flow_x = fits.summary["flow_x"][:, None]
    flow_y = fits.summary["flow_y"][:, None]
    distances = (flow_x * fits.path[:, X] + flow_y * fits.path[:, Y]) / np.maximum(np.hypot(flow_x, flow_y), 1e-30)
    measure_timing_errors(fits.image_times, distances * YEAR_DAYS, spans, fits.timing_error)
    fits.timing_error[~fits.has_value] = np.nan


def apply_jumps(fits: Fits) -> Iterator[Fits]:
    """Yield, for each apparent jump between two image geometries, the fits as if the pairs contained that jump."""
    for jump in range(fits.velocity_responses.shape[2]):
        season = fits.season.copy()
        season["cosine"] += fits.cosine_responses[:, :, jump]
        season["sine"] += fits.sine_responses[:, :, jump]
        yield fits._replace(velocity=fits.velocity + fits.velocity_responses[:, :, jump], season=season)


def _allocate_fits(observations: Observations, windows: Windows, image_times: Float) -> Fits:
    n_pairs, n_cells = observations.vx.shape
    n_spans = len(windows.spans)
    n_jumps = len(observations.jumps)
    return Fits(
        velocity=np.full((n_cells, 2, n_spans), np.nan, np.float32),
        variance=np.full((n_cells, 2, n_spans), np.nan, np.float32),
        n_good=np.full((n_cells, windows.is_defined.size), np.nan, np.float32),
        has_value=np.zeros((n_cells, n_spans), np.bool_),
        season=np.full((n_cells, 2), np.nan, SEASON),
        periods=np.full((n_cells, 2), np.nan, PERIOD_ERRORS),
        summary=np.full(n_cells, np.nan, SUMMARY),
        record_days=np.full(n_cells, np.nan),
        n_distinct=np.zeros(n_cells, np.int64),
        is_good=np.zeros((n_cells, n_pairs), np.bool_),
        n_rejected=np.zeros(n_cells, np.int64),
        velocity_responses=np.zeros((n_cells, 2, n_jumps, n_spans), np.float32),
        cosine_responses=np.zeros((n_cells, 2, n_jumps)),
        sine_responses=np.zeros((n_cells, 2, n_jumps)),
        level=np.full((n_cells, 2, 1), np.nan, np.float32),
        level_variance=np.full((n_cells, 2, 1), np.nan, np.float32),
        level_responses=np.zeros((n_cells, 2, n_jumps, 1), np.float32),
        contradicts_map=np.zeros(n_cells, np.bool_),
        image_times=image_times,
        path=np.full((n_cells, 2, image_times.size), np.nan),
        timing_error=np.zeros((n_cells, n_spans), np.float32),
    )


@njit(**JIT)
def _fit_cells(
    data: Arrays,
    network: ImageNetwork,
    screened: Screened,
    kappa: Float,
    settings: Settings,
    windows: Windows,
    fits: Fits,
) -> None:
    """Fit each cell and store its results. Changes: `fits` and `screened`."""
    for pixel in range(kappa.size):
        pairs, pair_index = collect_pairs(data, pixel, network, screened.reasons[pixel], settings.floor)
        fits.n_distinct[pixel] = pairs.size
        if pairs.size < settings.min_pairs:
            continue
        cell = build_cell(pairs, network, settings.spacing)
        findings = fit_cell(cell, settings, kappa[pixel])
        fits.record_days[pixel] = cell.images[-1].time - cell.images[0].time
        _store_classes(cell, network.order, pair_index, settings.long_days, screened, fits, pixel)

        drift = math.nan
        is_wanted = screened.entered[pixel] < ENOUGH or not windows.only_sparse
        if is_wanted and windows.is_defined.size > 0:
            check_windows(cell, windows, settings.min_pairs, fits.n_good[pixel], fits.has_value[pixel])
            jumps = collect_jumps(network, pair_index, pairs.size)
            drift = _read_cell(cell, findings, windows, jumps, fits, pixel)
        summarize(cell, settings.slowest, drift, findings.shading, fits.summary[pixel])


@njit(**JIT, inline="always")
def _store_classes(
    cell: Cell, order: Integers, pair_index: Integers, long_days: float, screened: Screened, fits: Fits, pixel: int
) -> None:
    """Count each pair of a cell as good, rejected or screened.

    Changes: `is_good` and `n_rejected` of `fits`, and `reasons`, `entered` and `longest` of `screened`.
    """
    max_days = _find_max_baseline(cell, long_days)
    screened.longest[pixel] = min(screened.longest[pixel], max_days)
    previous = -1
    for j in order:
        if pair_index[j] < 0:
            continue
        pair = cell.pairs[pair_index[j]]
        is_repeat = pair_index[j] == previous
        previous = pair_index[j]
        if pair.weight > 0:
            fits.is_good[pixel, j] = not is_repeat
        elif max_days < math.inf and pair.days > long_days + 0.5:
            screened.reasons[pixel, j] |= LONG_BASELINE
        elif not is_repeat:
            fits.n_rejected[pixel] += 1
    screened.entered[pixel] = 0
    for reason in screened.reasons[pixel]:
        screened.entered[pixel] += reason == 0


@njit(**JIT)
def _find_max_baseline(cell: Cell, long_days: float) -> float:
    """Return the longest baseline at which a cell's surface can be matched, in whole days; at least `long_days`.

    There is a limit only if most long pairs are not good, and some of them are stuck. Otherwise the result is inf.
    """
    n_long = 0
    n_good = 0
    n_stuck = 0
    max_days = long_days
    for pair in cell.pairs:
        if pair.days > long_days + 0.5:
            n_long += 1
            n_stuck += pair.p_stuck > 0.5
            if pair.weight > 0:
                n_good += 1
                max_days = max(max_days, np.floor(pair.days + 0.5))
    if 2 * n_good < n_long and n_stuck > 0:
        return max_days
    return math.inf


@njit(**JIT, inline="always")
def _read_cell(cell: Cell, findings: Findings, windows: Windows, jumps: Float, fits: Fits, pixel: int) -> float:
    """Write a cell's mean velocities, errors and yearly cycle into `fits`; return 1 sigma of its drift [m/day].

    The drift is the false seasonal velocity that shading leaves in the series.
    """
    x = solve(cell, X, complex(1.0, 0.0))
    y = solve(cell, Y, complex(0.0, 1.0))
    roughness = measure_roughness(cell, x.panel, y.panel)
    extra = ExtraErrors(roughness, findings.lasting_variance, findings.steady_variance + windows.common**2)
    readers = (open_reader(cell, x, extra), open_reader(cell, y, extra))
    whitened_jumps = (whiten_jumps(cell, X, x, jumps), whiten_jumps(cell, Y, y, jumps))
    for component, reader in enumerate(readers):
        at = (pixel, component)
        _read_path(cell, reader, fits.path[at])
        if windows.separates_level:
            level = Means(fits.level[at], fits.level_variance[at], fits.level_responses[at])
            read_level(cell, reader, whitened_jumps[component], level)
    drift = math.sqrt((measure_drift(cell, readers[X]) ** 2 + measure_drift(cell, readers[Y]) ** 2) / 2)

    has_value = fits.has_value[pixel]
    window_has_value = has_value[: windows.is_defined.size]
    for component, reader in enumerate(readers):
        at = (pixel, component)
        whitened = whitened_jumps[component]
        means = Means(fits.velocity[at], fits.variance[at], fits.velocity_responses[at])
        window_variance = read_spans(cell, reader, windows, has_value, drift, whitened, means)
        read_periods(cell, reader, windows.spans, window_has_value, drift, window_variance, fits.periods[at])
        read_season(cell, reader, whitened, fits.season[at], fits.cosine_responses[at], fits.sine_responses[at])
    return float(np.hypot(drift, windows.drift))


@njit(**JIT)
def _read_path(cell: Cell, reader: Reader, path: Float) -> None:
    """Write into `path`, which starts as NaN, one component of the ice's position in the images of good pairs."""
    for pair in cell.pairs:
        for i in (pair.first, pair.second):
            number = cell.images[i].number
            if pair.weight > 0 and math.isnan(path[number]):
                path[number] = locate_ice(cell, reader, i)

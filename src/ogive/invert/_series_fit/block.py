"""The fit of all cells of a block, from plain arrays to plain arrays."""

from collections.abc import Iterator
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .._numerics.median import make_full
from .._numerics.structs import JIT
from .._observations import LONG_BASELINE, Arrays, Observations, Screened
from .cell import ImageNetwork, build_cell, collect_pairs, describe_network
from .jumps import collect_jumps, whiten_jumps
from .model import ENOUGH, Cell, Settings
from .passes import fit_cell
from .read import measure_roughness, open_reader
from .results import (
    PERIODS,
    SUMMARY,
    Windows,
    count_pairs,
    measure_drift,
    read_periods,
    read_season,
    read_spans,
    summarize,
)
from .system import solve

_USUAL_KAPPA_RATIO = 0.75
"""The kappa that a cell reports, over the one that it was told to expect, where its pairs teach nothing."""


class Fits(NamedTuple):
    """The results of P cells for W windows and F spans; NaN where there is none."""

    means: NDArray[np.float32]
    """(P, 2, 2, F) for x and y, the mean velocity in each span and its variance, in meter/year."""
    n_good: NDArray[np.float32]
    """(P, W) good pairs that overlap a window."""
    has_value: NDArray[np.bool_]
    """(P, F)"""
    season: NDArray[np.float64]
    """(P, 2, 5) for x and y, as `read_season` gives it."""
    summary: NDArray[np.float64]
    periods: NDArray[np.float64]
    """(P, `SUMMARY`) and (P, 2, `PERIODS`)"""
    extent: NDArray[np.float64]
    """(P, 2) times of the first and the last image."""
    n_distinct: NDArray[np.int64]
    """(P,) pairs that entered; repeats count once."""
    is_good: NDArray[np.bool_]
    """(P, N) of the pairs that repeat each other, only the first."""
    n_rejected: NDArray[np.int64]
    mean_moves: NDArray[np.float32]
    season_moves: NDArray[np.float64]
    """(P, 2, J, F) and (P, 2, J, 2): what each jump adds to the mean velocities, and to cosine and sine."""


def apply_jumps(fits: Fits) -> Iterator[Fits]:
    """Yield the fits as they would be if the pairs held one jump more, for each jump."""
    for jump in range(fits.mean_moves.shape[2]):
        means = fits.means.copy()
        means[:, :, 0] += fits.mean_moves[:, :, jump]
        season = fits.season.copy()
        season[:, :, :2] += fits.season_moves[:, :, jump]
        yield fits._replace(means=means, season=season)


def fit_block(observations: Observations, screened: Screened, settings: Settings, windows: Windows) -> Fits:
    """Fit the pairs that `screened` lets in, and add to it the long pairs of cells where most of these are stuck.

    Cells that follow a pace are fitted without it, and get it back with its error.
    """
    n_pairs, n = observations.vx.shape
    fits = Fits(
        np.full((n, 2, 2, len(windows.spans)), np.nan, np.float32),
        np.full((n, windows.is_defined.size), np.nan, np.float32),
        np.zeros((n, len(windows.spans)), np.bool_),
        np.full((n, 2, 5), np.nan),
        np.full((n, len(SUMMARY)), np.nan),
        np.full((n, 2, len(PERIODS)), np.nan),
        np.full((n, 2), np.nan),
        np.zeros(n, np.int64),
        np.zeros((n, n_pairs), np.bool_),
        np.zeros(n, np.int64),
        np.zeros((n, 2, len(observations.jumps), len(windows.spans)), np.float32),
        np.zeros((n, 2, len(observations.jumps), 2)),
    )
    # What the neighbours found counts as much as what is expected anywhere.
    guided = np.sqrt(observations.kappa / _USUAL_KAPPA_RATIO * settings.kappa)
    kappa = np.where(observations.kappa > 0, guided, settings.kappa)
    settings = settings._replace(is_corrected=bool(observations.drift > 0))
    arrays, shared = observations.arrays, observations.shared
    if shared is not None:
        vx, vy = shared.subtract(arrays.vx, arrays.vy, arrays.t1, arrays.t2)
        arrays = arrays._replace(vx=vx, vy=vy)
        kappa = kappa * shared.scale_kappa()
    _fit_cells(arrays, describe_network(observations), screened, kappa, settings, windows, fits)
    if shared is not None:
        shared.restore(fits, windows.spans)
    return fits


@njit(**JIT)
def _fit_cells(
    data: Arrays,
    network: ImageNetwork,
    screened: Screened,
    kappa: Any,
    settings: Settings,
    windows: Windows,
    fits: Fits,
) -> None:
    merged = make_full(network.order.size, 0)
    for pixel in range(kappa.size):
        pairs = collect_pairs(data, pixel, network, screened.reasons[pixel], settings.floor, merged)
        fits.n_distinct[pixel] = pairs.size
        if pairs.size < settings.min_pairs:
            continue
        cell = build_cell(pairs, network, settings.spacing)
        fit_cell(cell, settings, kappa[pixel])
        fits.extent[pixel, 0], fits.extent[pixel, 1] = cell.images[0].time, cell.images[-1].time
        limit = _find_longest(cell, settings.long)
        screened.longest[pixel], previous = min(screened.longest[pixel], limit), -1
        for j in network.order:
            if merged[j] < 0:
                continue
            pair, is_first, previous = pairs[merged[j]], merged[j] != previous, merged[j]
            fits.is_good[pixel, j] = is_first and pair.weight > 0
            if pair.weight == 0 and limit < np.inf and pair.days > settings.long + 0.5:
                screened.reasons[pixel, j] |= LONG_BASELINE
            else:
                fits.n_rejected[pixel] += is_first and pair.weight == 0
        n_entered = 0
        for reason in screened.reasons[pixel]:
            n_entered += reason == 0
        screened.entered[pixel], drift = n_entered, np.nan
        if windows.is_defined.size and (n_entered < ENOUGH or not windows.only_sparse):
            jumps = collect_jumps(network, merged, pairs.size)
            drift = _read_cell(cell, windows, settings.min_pairs, jumps, fits, pixel)
        summarize(cell, settings.slowest, drift, fits.summary[pixel])


@njit(**JIT)
def _find_longest(cell: Cell, long: float) -> float:
    """Return the longest good baseline, at least `long`, if most long pairs are not good and some stuck; else inf."""
    balance, n_stuck, longest = 0, 0, long
    for pair in cell.pairs:
        if pair.days > long + 0.5:
            balance, n_stuck = balance + (1 if pair.weight > 0 else -1), n_stuck + (pair.stuck > 0.5)
            longest = max(longest, np.floor(pair.days + 0.5) * (pair.weight > 0))
    return longest if balance < 0 and n_stuck else np.inf


@njit(**JIT)
def _read_cell(cell: Cell, windows: Windows, min_pairs: int, jumps: Any, fits: Fits, pixel: int) -> float:
    """Read a fitted cell, and return its drift. Spans beyond the windows are read if any window has a value."""
    n_windows, has_value, start = windows.is_defined.size, fits.has_value[pixel], cell.state[0].start
    count_pairs(cell, windows, min_pairs, fits.n_good[pixel], has_value)
    has_any = False
    for w in range(n_windows):
        has_any |= has_value[w]
    for f in range(n_windows, has_value.size):
        has_value[f] = has_any and windows.spans[f, 0] < windows.spans[f, 1]
    cell.state[0].steady += windows.common**2
    (x_factor, x), (y_factor, y) = solve(cell, 0, complex(1.0, 0.0)), solve(cell, 1, complex(0.0, 1.0))
    rough = measure_roughness(cell, x, y)
    readers = (
        open_reader(cell, x_factor, x, start.real, rough, whiten_jumps(cell, 0, x_factor, jumps)),
        open_reader(cell, y_factor, y, start.imag, rough, whiten_jumps(cell, 1, y_factor, jumps)),
    )
    drift = np.sqrt((measure_drift(cell, readers[0]) ** 2 + measure_drift(cell, readers[1]) ** 2) / 2)
    for c, reader in enumerate(readers):
        usual = read_spans(cell, reader, windows, has_value, drift, fits.means[pixel, c], fits.mean_moves[pixel, c])
        read_periods(cell, reader, windows.spans, has_value[:n_windows], drift, usual, fits.periods[pixel, c])
        read_season(cell, reader, fits.season[pixel, c], fits.season_moves[pixel, c])
    return float(np.hypot(drift, windows.drift))

"""Checks that compare a series with images that it has not seen: withheld images, or the other half of the images."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Literal, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core._datasets import standard_input
from ..core._runtime.words import format_count
from ..core._velocity.corrections import drop_map
from ..errors import ParameterError
from ..invert import Screening, invert
from ..invert._end_windows import quiet_windows
from ..invert._first_map import skip_first_map
from ..invert._invert import METHODS
from ..invert._observations import MONTHS
from ._error_check import TWO_SERIES, WITHHELD_IMAGES, Differences, ErrorCheck, count_independent_pairs, summarize
from ._sample import (
    Index,
    PairNetwork,
    draw_ice_cells,
    read_cells,
    read_network,
    require_count,
    stack_errors,
    stack_velocities,
)
from ._scores import Float

WITHHELD_FRACTION = 0.25
"""Fraction of the images that each fold withholds: over half of the pairs then stay in the series."""
MOST_VECTORS = 4_000_000
"""Most vectors in memory, of all pairs together; 100 MB with their errors."""
LONGEST_RUN = 4
"""Most consecutive images that go to one half."""

PairMask = NDArray[np.bool_]


class _Sample(NamedTuple):
    """The n cells that were drawn, and the N pairs that have a value in at least one of them."""

    network: PairNetwork
    cells: Index
    """(2, n) row and column of each cell."""
    velocity: xr.Dataset
    """The pairs at these cells, in memory, as a grid of one row."""


class _Fold(NamedTuple):
    """One choice of withheld images, as masks (N,) of the pairs."""

    training: PairMask
    """Pairs without a withheld image. The series is fitted to them."""
    tested: PairMask
    """Pairs between two withheld images, unless an earlier fold has tested them."""


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def images_hold_out(
    velocity: xr.Dataset,
    mask: Any = None,
    *,
    folds: int = 6,
    cells: int = 200,
    method: str = "adaptive",
    options: Any = None,
    screening: Screening | Literal["default"] | None = "default",
) -> ErrorCheck:
    """Check errors by withholding images: the series of the other images predicts the pairs between withheld ones.

    Each fold withholds a quarter of the images with all their pairs: at least two, and never the first or the last.
    A pair and its prediction then have no image in common, and their variances add up. Unlike `across_flow` it sees
    both components, and slow ice.

    It tests the sum of both variances, and `factor` refers to that sum. A series learns its errors from its residuals,
    so those of the prediction stay about right when the pairs state too little. Pairs whose errors are a third of the
    true size therefore give a factor of only 1.2 to 2, and the verdict is "too small" or "undecided". "consistent"
    means that such errors are excluded. `across_flow` measures the factor of the pairs alone.

    It cannot see what is the same in all pairs: a wrong scale, or the smoothing by the chip, which is left out of the
    errors for that reason.

    Parameters
    ----------
    velocity : xr.Dataset
        As for `ogive.invert`; lazy or not.
    mask : mask or outlines, optional
        bool (y, x), the cells to draw from, such as the ice; default all.
    folds : int
        Most inversions. 6: of many images, four in five are then withheld at least once.
    cells : int
        At most so many are drawn, always the same; fewer with over 20 000 pairs.
    method, options, screening
        As in `ogive.invert`.

    Returns
    -------
    ErrorCheck
        Differences are pair minus prediction. Its table has a row for each withheld pair.

    Raises
    ------
    ParameterError
        No withheld pair can be predicted; see also `ogive.invert`.
    MaskError, GridError
        The mask is empty, not boolean, or on another grid.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("500")
    >>> filtered = velocity.assign(vx=velocity["vx"].where(~velocity["outlier"]))
    >>> images_hold_out(filtered, cells=20).verdict
    'consistent'
    """
    require_count(folds, "folds")
    sample = _read_sample(velocity, mask, cells)
    network = sample.network
    drawn_folds = list(_draw_folds(network, folds))
    withheld = np.flatnonzero(np.any([fold.tested for fold in drawn_folds], 0))
    rule = "needs withheld pairs that the series of the other images covers"
    if not withheld.size:
        raise _too_few_images(rule, network)
    # 1. The prediction of each withheld pair, over exactly its interval.
    pairs = sample.velocity.isel(mid_date=withheld)
    tested = network.select(withheld)
    values = stack_velocities(pairs)
    sigma = stack_errors(pairs, smoothing=False)
    predicted = np.empty(values.shape)
    predicted_sigma = np.empty(values.shape)
    dates = np.stack([network.t1, network.t2], 1)
    for fold in drawn_folds:
        intervals, window_of_pair = np.unique(dates[fold.tested], axis=0, return_inverse=True)
        others = sample.velocity.isel(mid_date=fold.training)
        with quiet_windows(), skip_first_map():
            series = invert(others, method=method, every=intervals, partial=False, options=options, screening=screening)
        in_fold = fold.tested[withheld]
        predicted[in_fold] = stack_velocities(series)[window_of_pair.ravel()]
        predicted_sigma[in_fold] = stack_errors(series, smoothing=False)[window_of_pair.ravel()]
    # 2. The scores, and how much of the variance they check.
    differences = Differences(values - predicted, np.hypot(sigma, predicted_sigma), np.isfinite(values), tested.days)
    scored = differences.scored
    counts = scored.sum((1, 2))
    if not counts.any():
        raise _too_few_images(rule, network)
    check = summarize(
        WITHHELD_IMAGES,
        differences,
        labels=tested.label(),
        cells=sample.cells,
        images=tested.select(counts > 0).count_images(),
        freedom=2 * count_independent_pairs(tested.image1, tested.image2, counts),
    )
    own_fraction = np.median(sigma[scored] / differences.sigma[scored]) ** 2
    return replace(check, scores=check.scores | {"own_fraction": float(own_fraction)})


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def series_halves(
    velocity: xr.Dataset,
    mask: Any = None,
    *,
    every: str | Sequence[Any] | NDArray[Any] | None = None,
    cells: int = 200,
    method: str = "adaptive",
    options: Any = None,
    screening: Screening | Literal["default"] | None = "default",
) -> ErrorCheck:
    """Check the errors of a series: two series without a common image must agree within them.

    The images go to the halves by turns, singly or in runs of up to four, whichever leaves the most pairs. Each half
    has about a quarter of the pairs, so its errors are wider than those of the full series.

    It does not test the errors of the pairs; `across_flow` does. A series learns its errors from its residuals, so
    they can be right although the pairs state too little. A few months of images give only a few independent windows.
    The verdict is then often "undecided", because errors of a third of the true size cannot be excluded.

    It cannot see what both halves get wrong alike: a peak that the method smooths away, a wrong scale, or the
    smoothing by the chip, which is left out of the errors for that reason.

    Parameters
    ----------
    velocity : xr.Dataset
        As for `ogive.invert`; lazy or not.
    mask : mask or outlines, optional
        bool (y, x), the cells to draw from, such as the ice; default all.
    every, method, options, screening
        As in `ogive.invert`, but with windows of 30 days in place of calendar months.
    cells : int
        At most so many are drawn, always the same; fewer with over 20 000 pairs.

    Returns
    -------
    ErrorCheck
        Differences are the half with the first image minus the other. Its table has a row for each window.

    Raises
    ------
    ParameterError
        The halves have no window in common; see also `ogive.invert`.
    MaskError, GridError
        The mask is empty, not boolean, or on another grid.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> series_halves(velocity_cube("500")[0], every="60D", cells=20).verdict
    'consistent'
    """
    sample = _read_sample(velocity, mask, cells)
    network = sample.network
    halves = _split_images(network)
    rule = "needs two halves of the images whose series have a time window in common"
    if not all(half.any() for half in halves):
        raise _too_few_images(rule, network)
    # The same windows in both, within the time that both cover.
    start = max(network.t1[half].min() for half in halves).astype("M8[D]") + 1
    end = min(network.t2[half].max() for half in halves).astype("M8[D]")
    if end <= start:
        raise _too_few_images(rule, network)
    if every is None and method in METHODS and METHODS[method].every == MONTHS:
        every = "30D"  # calendar months would leave out up to two more
    invert_half = partial(invert, method=method, every=every, partial=False, options=options, screening=screening)
    if _is_step(every, method):
        invert_half = partial(invert_half, start=start, end=end)
    with quiet_windows(), skip_first_map():
        first = invert_half(sample.velocity.isel(mid_date=halves[0]))
        second = invert_half(sample.velocity.isel(mid_date=halves[1]))
    bounds = first["time_bnds"].values
    differences = _subtract_series(first, second)
    if not differences.scored.any():
        raise _too_few_images(rule, network)
    images = [network.select(half).count_images() for half in halves]
    check = summarize(
        TWO_SERIES,
        differences,
        labels={"start": bounds[:, 0], "end": bounds[:, 1]},
        cells=sample.cells,
        images=sum(images),
        freedom=2 * min(_count_independent_windows(differences), min(images) - 1),
    )
    # The errors of both series are the ones that are checked.
    return replace(check, scores=check.scores | {"own_fraction": 1.0})


def _is_step(every: str | Sequence[Any] | NDArray[Any] | None, method: str) -> bool:
    """Test whether the windows are given by a step such as "30D", and not by dates."""
    if every is None and method in METHODS:
        every = METHODS[method].every
    return isinstance(every, str)


def _subtract_series(first: xr.Dataset, second: xr.Dataset) -> Differences:
    """Return the first series minus the second, with their errors added in quadrature. Both have the same windows."""
    first_values = stack_velocities(first)
    second_values = stack_velocities(second)
    bounds = first["time_bnds"].values
    return Differences(
        values=first_values - second_values,
        sigma=np.hypot(stack_errors(first, smoothing=False), stack_errors(second, smoothing=False)),
        valid=np.isfinite(first_values) | np.isfinite(second_values),
        days=(bounds[:, 1] - bounds[:, 0]) / np.timedelta64(86400, "s"),
    )


def _read_sample(velocity: xr.Dataset, mask: Any, cells: int) -> _Sample:
    """Draw at most `cells` cells of the mask, and read the pairs that have a value there."""
    require_count(cells, "cells")
    network = read_network(velocity)
    cells_in_memory = max(MOST_VECTORS // network.position.size, 1)
    drawn = draw_ice_cells("validate", velocity, mask, min(cells, cells_in_memory))
    sample = read_cells(drop_map(velocity), network.position, drawn)  # the mean map has seen all images
    has_values = (np.isfinite(sample["vx"].values) & np.isfinite(sample["vy"].values)).any((1, 2))
    if not has_values.any():
        fix = "pass the ice as mask, or draw more cells"
        raise ParameterError("velocity", rule="needs values in the cells that were drawn", value=0, fix=fix)
    return _Sample(network.select(has_values), drawn, sample.isel(mid_date=has_values))


def _draw_folds(network: PairNetwork, folds: int) -> Iterator[_Fold]:
    """Yield at most `folds` choices of withheld images, always the same. No pair is tested twice."""
    order = np.random.default_rng(0).permutation(network.position.size)
    n_withheld = max(round(WITHHELD_FRACTION * network.count_images()), 2)
    # No series reaches the first or the last image once that is withheld.
    done = (network.t1 == network.t1.min()) | (network.t2 == network.t2.max())
    for _ in range(folds):
        # Images are drawn through their pairs: in a sparse network, two images at random are seldom a pair.
        images: set[int] = set()
        for row in order[~done[order]]:
            images |= {network.image1[row], network.image2[row]}
            if len(images) >= n_withheld:
                break
        first_is_withheld = np.isin(network.image1, list(images))
        second_is_withheld = np.isin(network.image2, list(images))
        training = ~first_is_withheld & ~second_is_withheld
        tested = first_is_withheld & second_is_withheld & ~done
        done |= tested
        if tested.any() and training.any():
            yield _Fold(training, tested)


def _split_images(network: PairNetwork) -> tuple[PairMask, PairMask]:
    """Deal the images to two halves in the order of their dates, and return the pairs that lie within each half."""
    images = np.concatenate([network.image1, network.image2])
    _, first_mention, image_number = np.unique(images, return_index=True, return_inverse=True)
    dates = np.concatenate([network.t1, network.t2])[first_mention]
    rank_by_date = np.argsort(np.argsort(dates, kind="stable"))
    rank1, rank2 = rank_by_date[image_number].reshape(2, -1)
    splits = []
    for run_length in range(1, LONGEST_RUN + 1):
        half1 = rank1 // run_length % 2
        half2 = rank2 // run_length % 2
        splits.append(((half1 == 0) & (half2 == 0), (half1 == 1) & (half2 == 1)))
    # A longer run must double the pairs of the smaller half: it costs resolution in time.
    pairs_of_smaller_half = np.array([min(first.sum(), second.sum()) for first, second in splits])
    has_enough = 2 * pairs_of_smaller_half >= pairs_of_smaller_half.max()
    return splits[int(np.argmax(has_enough))]


def _count_independent_windows(differences: Differences) -> float:
    """Return the effective number of independent windows, from the correlation of their differences over the cells."""
    scored = differences.scored
    z: Float = np.divide(differences.values, differences.sigma, out=np.zeros(scored.shape), where=scored)
    # Signs, so that no outlier decides; of normal variables they have the correlation 2 / pi arcsin(rho).
    signs = np.sign(z).reshape(len(z), -1)
    signs = signs[signs.any(1)]
    if not len(signs):
        return 1.0
    signs /= np.linalg.norm(signs, axis=1, keepdims=True)
    correlation = np.sin(np.pi / 2 * signs @ signs.T)
    return float(len(signs) ** 2 / (correlation**2).sum())


def _too_few_images(rule: str, network: PairNetwork) -> ParameterError:
    """Make the error for pairs that are too few for a check."""
    value = f"{format_count(network.position.size, 'pair')} of {network.count_images()} images"
    fix = advise("add scenes or pairs", "use {ogive.validate.across_flow} or ground_hold_out")
    return ParameterError("velocity", rule=rule, value=value, fix=fix)

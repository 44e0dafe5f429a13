"""Stable ground that took no part in the correction: it must be zero within its errors, as the ice would be right."""

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import correct
from .._advice import advise
from ..core import provenance
from ..core._datasets import standard_input
from ..core._datasets.axes import sort_pairs
from ..core._runtime.words import format_count
from ..core._velocity.vector_errors import is_corrected
from ..errors import MaskError, ParameterError
from ._error_check import ON_GROUND, Differences, ErrorCheck, count_independent_pairs, summarize
from ._sample import (
    Index,
    PairNetwork,
    draw_cells,
    draw_pairs,
    read_cells,
    read_network,
    require_mask,
    stack_errors,
    stack_velocities,
)


@standard_input(directions="warn", matches="pairs", all_pairs=True)
def ground_hold_out(
    matches: xr.Dataset,
    mask: Any,
    *,
    filtered: xr.Dataset | None = None,
    split: bool = True,
    max_offset: float | None = None,
    cells: int = 2000,
    pairs: int = 24,
) -> ErrorCheck:
    """Check errors on stable ground that the correction has not seen. The only check for a single pair.

    `correct.stable_ground` gets the western, eastern, northern and southern half of the mask in turn, and the opposite
    half is scored. Whole halves are withheld, not cells: a cell shares its errors with its neighbours.

    It cannot see what only ice has: deformation, melt, a smoothed margin. Ground that was found in these matches
    (`correct.find_stable_ground`) was chosen for standing still, and flatters them.

    Parameters
    ----------
    matches : xr.Dataset
        dims (mid_date, y, x), not yet corrected; lazy or not.
    mask : mask or outlines
        bool (y, x), True on stable ground.
    filtered : xr.Dataset, optional
        The same pairs as you use them, corrected and filtered. Only vectors that are valid there are scored, and a
        pair that is corrected there only where half of the ground corrects it, too.
    split : bool
        False scores `matches` as they are, on all of `mask`: for ground that you kept out of their correction.
    max_offset : float, optional
        As in `correct.stable_ground`.
    cells, pairs : int
        At most so many are drawn, always the same. 24 pairs: each is corrected four times, on all cells of a half.

    Returns
    -------
    ErrorCheck
        Each vector is scored twice, once for each cut. Its table has a row for each pair drawn.

    Raises
    ------
    ParameterError
        The matches are corrected already, `filtered` has other pairs or cells, or no vector can be scored.
    MaskError, GridError
        The mask has under two cells, is not boolean, or lies on another grid.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, truth = velocity_cube("100")
    >>> vx, vy = truth.velocity(velocity["acquisition_date_img1"].values, velocity["acquisition_date_img2"].values)
    >>> still = velocity.assign(vx=(velocity["vx"] - vx).where(~velocity["outlier"]), vy=velocity["vy"] - vy)
    >>> ground_hold_out(still, xr.ones_like(velocity["vx"][0], bool)).verdict
    'consistent'
    """
    if filtered is not None and not np.array_equal(matches["mid_date"].values, filtered["mid_date"].values):
        matches = sort_pairs(matches)  # after an update, only the corrected pairs of a run are in order of time
        filtered = sort_pairs(filtered)
    network = read_network(matches)
    mask = require_mask(matches, mask)
    if split and provenance.correction(matches).state in ("some", "all"):
        fix = "pass the raw matches, and these as filtered; " + advise(
            "or {split=False} if the mask took no part in the correction"
        )
        raise ParameterError("matches", rule="must not be corrected by stable ground yet", fix=fix)
    if filtered is not None:
        _require_same_pairs(matches, filtered, network)
    # 1. The vectors that the user retains.
    retained = matches if filtered is None else filtered
    drawn = draw_cells(matches, mask, cells)
    network = draw_pairs(retained, network, drawn, pairs)
    final = read_cells(retained, network.position, drawn)
    valid = np.isfinite(stack_velocities(final))
    # 2. The same vectors, with a correction that has not seen them.
    if split:
        must_correct = is_corrected(final).values
        cuts = [
            _score_halves(matches, mask, side, network, drawn, must_correct, max_offset)
            for side in _cut_ground(mask.values)
        ]
        values, sigma = np.concatenate(cuts, axis=2)
        valid = np.tile(valid, (1, len(cuts), 1))
    else:
        sample = final if filtered is None else read_cells(matches, network.position, drawn)
        values = stack_velocities(sample)
        sigma = stack_errors(sample, smoothing=True)
    differences = Differences(np.where(valid, values, np.nan), sigma, valid, network.days)
    counts = differences.scored.sum((1, 2))
    if not counts.any():
        rule = "must hold enough valid vectors to correct a pair on one half and to score it on the other"
        value = f"{int(valid[:, 0].sum())} in {format_count(len(counts), 'pair')}"
        raise ParameterError("mask", rule=rule, value=value, fix="enlarge the area, so that it has more stable ground")
    return summarize(
        ON_GROUND,
        differences,
        labels=network.label(),
        cells=drawn,
        images=network.select(counts > 0).count_images(),
        # Two components; on a strip of ground both cuts are the same.
        freedom=2 * count_independent_pairs(network.image1, network.image2, counts),
    )


def _require_same_pairs(matches: xr.Dataset, filtered: xr.Dataset, network: PairNetwork) -> None:
    same = all(map(np.array_equal, read_network(filtered), network))
    if not (same and all(np.array_equal(matches[name].values, filtered[name].values) for name in ("y", "x"))):
        fix = "select the same in both, or leave it out"
        raise ParameterError("filtered", rule="must have the pairs and the cells of the matches", fix=fix)


def _cut_ground(mask: NDArray[np.bool_]) -> list[NDArray[np.bool_]]:
    """One side (y, x) of the median row and of the median column, where that leaves ground on both."""
    sides: list[NDArray[np.bool_]] = []
    rows = np.arange(mask.shape[0])[:, None]
    columns = np.arange(mask.shape[1])
    for index in np.broadcast_arrays(rows, columns):
        middle = np.median(index[mask])
        side = index < middle if index[mask].min() < middle else index <= middle
        if (mask & ~side).any():
            sides.append(side)
    if not sides:
        raise MaskError("mask", rule="needs ground on both sides of a cut", value="1 cell", fix="use larger outlines")
    return sides


def _score_halves(
    matches: xr.Dataset,
    mask: xr.DataArray,
    side: NDArray[np.bool_],
    network: PairNetwork,
    drawn: Index,
    must_correct: NDArray[np.bool_],
    max_offset: float | None,
) -> NDArray[np.float64]:
    """Velocities and errors (2, N, 2, n) of the drawn cells, each corrected on the other side of a cut."""
    order = np.argsort(network.position)
    pairs = matches.isel(mid_date=network.position[order])
    result = np.full((2, order.size, 2, drawn.shape[1]), np.nan)
    for seen in (side, ~side):
        withheld = ~seen[tuple(drawn)]
        if not withheld.any():
            continue
        half, other = (mask.copy(data=mask.values & part) for part in (seen, ~seen))
        with _without_warnings():
            corrected = correct.stable_ground(pairs, half, max_offset=max_offset, ignore=other)
        sample = read_cells(corrected, np.argsort(order), drawn[:, withheld])
        values = stack_velocities(sample)
        values[must_correct & ~is_corrected(sample).values] = np.nan
        result[..., withheld] = values, stack_errors(sample, smoothing=True)
    return result


@contextmanager
def _without_warnings() -> Iterator[None]:
    """Drop what this thread logs: warnings about half of the ground would pass for warnings about the user's result."""
    log = logging.getLogger("ogive")
    thread = threading.get_ident()

    def from_other_thread(record: logging.LogRecord) -> bool:
        return record.thread != thread

    log.addFilter(from_other_thread)
    try:
        yield
    finally:
        log.removeFilter(from_other_thread)

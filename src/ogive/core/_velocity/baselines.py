"""Find, cell by cell, the pairs whose time baseline is so long that the surface has decorrelated.

Where nearly all matches of a baseline fail, the few that pass are random, yet long pairs state the smallest errors. So
a baseline is suspect at a cell if it matches less than half as often there as shorter ones. Masked cells do not count.
Unmasked cloud and snow lower the success rate too, so a suspect vector is retained if other pairs confirm it.
Shorter pairs contradict it only by more than their own errors.

A cell depends only on its own pairs: the result is the same for a map, any chunks of it, and a single cell.
`apply_mean_map` stores the result in the flags. Other steps test only pairs that it has not screened.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from .. import grid, provenance
from .._chunks import merge_time_chunks
from .vector_errors import total_error

SCREENED = "screened"
"""The finding in the provenance of `apply_mean_map` that says that it has removed chance matches and outliers."""
MIN_RELATIVE_SUCCESS = 0.5
"""A baseline is suspect below this fraction of the success rate of shorter ones. Chance gives 0.2 before any filter."""
AGREEMENT_FRACTION = 0.2
"""Shorter pairs confirm a vector that differs from them by less than this fraction of the speed."""
SEASONAL_FRACTION = 0.5
"""Replaces `AGREEMENT_FRACTION` if two more vectors of the baseline agree: a year may be that much below summer."""
STANDARD_ERRORS = 4.0
"""Tolerance for the stated errors of the shorter pairs. Their median errs by more in 3 of 10,000 cells."""
MIN_FAILURES = 10
"""A vector needs a second that agrees if pairs up to its length fail this often, and twice as often as they match."""
MAX_SPARSE_VECTORS = 8
"""`MIN_FAILURES` applies to cells with at most this many vectors; others are left to medians and robust weights."""
_BATCH_VECTORS = 2**20
"""Number of vectors that are processed together, to bound the memory of their copies."""

Mask = NDArray[np.bool_]


class Baselines(NamedTuple):
    """Time baselines of the pairs of a velocity, and the pixel size of their images."""

    days: NDArray[np.float64]
    pixel: float
    """Pixel size [m], 10 if it is not recorded. Displacements that differ by less agree."""


def find_decorrelated(
    vx: NDArray[Any], vy: NDArray[Any], flag: NDArray[Any], baselines: Baselines, errors: Sequence[NDArray[Any]] = ()
) -> Mask:
    """Return a mask of the vectors to drop because the surface has decorrelated.

    Parameters
    ----------
    vx, vy : (..., pairs) float
        Velocity [meter/year], NaN where it is not valid.
    flag : (..., pairs) uint16
    baselines : Baselines
    errors : sequence of arrays that broadcast to (..., pairs)
        1 sigma of vx and of vy [meter/year]. Without them, only the scatter of the shorter pairs tells their noise.

    Examples
    --------
    >>> vx, days = np.array([600.0, 610, 590, 70, np.nan, np.nan]), np.array([10.0, 10, 20, 360, 365, 370])
    >>> find_decorrelated(vx, 0 * vx, np.isnan(vx) * np.uint16(flags.LOW_CORRELATION), Baselines(days, 10.0)).tolist()
    [False, False, False, True, False, False]
    """
    (days, pixel) = baselines
    shape = vx.shape
    vx, vy, flag = (array.reshape(-1, len(days)) for array in (vx, vy, flag))
    errors = [np.broadcast_to(error, shape).reshape(vx.shape) for error in errors]
    dropped = np.zeros(vx.shape, np.bool_)
    # Classes of half an octave; pairs of a class and the two next to it are peers.
    classes = np.rint(2 * np.log2(np.fmax(days, 1e-3))).astype(np.int64)
    precision = (pixel * grid.YEAR_DAYS / np.fmax(days, 1e-3)).astype(np.float32)
    batch_cells = max(1, _BATCH_VECTORS // max(len(days), 1))
    for start in range(0, len(vx), batch_cells):
        batch = slice(start, start + batch_cells)
        failed = flags.failed(flag[batch])
        cells = start + np.flatnonzero(np.count_nonzero(failed, axis=1) >= 2)
        if cells.size:
            vectors = np.empty((cells.size, len(days)), np.complex64)
            vectors.real, vectors.imag = vx[cells], vy[cells]
            sigma = np.zeros(vectors.shape, np.float32)
            for error in errors:
                np.fmax(sigma, error[cells], out=sigma)
            dropped[cells] = _find_unconfirmed(vectors, sigma, flag[cells], classes, precision)
    return dropped.reshape(shape)


def _find_unconfirmed(
    vectors: NDArray[Any], sigma: NDArray[Any], flag: NDArray[Any], classes: NDArray[np.int64], precision: NDArray[Any]
) -> Mask:
    """Apply `find_decorrelated` to some cells.

    Vectors are complex; `sigma` is the larger error of their components, or 0; `precision` is one pixel as a velocity.
    """
    # A filled vector can be dropped, but confirms no other.
    present = np.isfinite(vectors)
    failed = flags.failed(flag)
    valid = present & ~failed & ~flags.has(flag, flags.INTERPOLATED)
    labels, class_index = np.unique(classes, return_inverse=True)
    successes, failures = (np.stack([a[:, classes == label].sum(1) for label in labels], 1) for a in (valid, failed))

    # 1. From short to long: classes that match much less often than the reliable shorter ones. Each is pooled with both
    # neighbouring classes, for a larger sample, and with only the longer one, in case decorrelation begins just there.
    suspect = np.zeros(successes.shape, np.bool_)
    for k, label in enumerate(labels):
        for first in (label - 1, label):
            reliable = ~suspect & (labels < first)
            peers = (labels >= first) & (labels <= label + 1)
            shorter_successes = (successes * reliable).sum(1)
            shorter_failures = (failures * reliable).sum(1)
            peer_successes = successes[:, peers].sum(1)
            peer_failures = failures[:, peers].sum(1)
            n_shorter = shorter_successes + shorter_failures
            n_peers = peer_successes + peer_failures
            rare = peer_successes * n_shorter < MIN_RELATIVE_SUCCESS * shorter_successes * n_peers
            suspect[:, k] |= rare & (peer_failures >= 2) & (shorter_successes >= 2)
    dropped = present & suspect[:, class_index]

    # 2. Their vectors are retained if they agree with the shorter pairs.
    cells = np.flatnonzero(dropped.any(1))
    shorter = valid[cells] & (class_index < suspect[cells].argmax(1)[:, None])
    dropped[cells] &= ~_find_confirmed(vectors[cells], sigma[cells], shorter, dropped[cells], classes, precision)

    # 3. Where even the shortest pairs fail, as on the sea, a vector needs a second one that agrees.
    up_to = (labels[:, None] <= labels + 1).astype(np.int64)
    mostly_failing = (failures @ up_to >= np.maximum(MIN_FAILURES, 2 * (successes @ up_to)))[:, class_index] & present
    cells = np.flatnonzero(mostly_failing.any(1) & (successes.sum(1) <= MAX_SPARSE_VECTORS))
    dropped[cells] |= mostly_failing[cells] & _find_isolated(vectors[cells], valid[cells], precision)
    return np.asarray(dropped)


def _find_confirmed(
    vectors: NDArray[Any],
    sigma: NDArray[Any],
    shorter: Mask,
    suspect: Mask,
    classes: NDArray[np.int64],
    precision: NDArray[Any],
) -> Mask:
    """Find vectors near the median of the shorter pairs. The tolerance is wider if most peers, at least 3, agree."""
    flow = _compute_masked_median(vectors, shorter)
    deviation = abs(vectors - flow)
    speed = abs(flow)
    # Three standard errors of the median; errors that pairs share leave half their scatter, however many they are.
    root_count = np.sqrt(shorter.sum(1, keepdims=True))
    observed = _compute_masked_median(deviation, shorter) * np.maximum(3 / root_count, 0.5)
    # A few noisy pairs often agree by chance, so their stated errors set a floor. A median errs 1.25 times a mean.
    stated = STANDARD_ERRORS * 1.25 * _compute_masked_median(sigma, shorter) / root_count
    uncertainty = np.maximum(observed, stated) + precision
    confirmed = deviation <= AGREEMENT_FRACTION * speed + uncertainty
    plausible = suspect & (deviation <= SEASONAL_FRACTION * speed + uncertainty)
    for label in np.unique(classes[(plausible & ~confirmed).any(0)]):
        in_class = classes == label
        near = abs(classes - label) <= 1
        peers = suspect[:, near]
        centre = _compute_masked_median(vectors[:, near], peers)
        agree = abs(vectors[:, near] - centre) <= AGREEMENT_FRACTION * abs(centre) + precision[near]
        count = (agree & peers).sum(1, keepdims=True)
        enough = (count >= 3) & (2 * count > peers.sum(1, keepdims=True))
        confirmed[:, in_class] |= plausible[:, in_class] & agree[:, in_class[near]] & enough
    return np.asarray(confirmed)


def _find_isolated(vectors: NDArray[Any], valid: Mask, precision: NDArray[Any]) -> Mask:
    """Find vectors with which no other agrees, in cells with at most `MAX_SPARSE_VECTORS`."""
    order = np.argsort(~valid, axis=1, kind="stable")[:, :MAX_SPARSE_VECTORS]
    sparse = np.take_along_axis(np.where(valid, vectors, np.nan), order, 1)
    limit = AGREEMENT_FRACTION * abs(sparse) + precision[order]
    agreeing = (abs(sparse[:, :, None] - sparse[:, None]) <= (limit[:, :, None] + limit[:, None]) / 2).sum(2)
    isolated = np.ones(valid.shape, np.bool_)
    np.put_along_axis(isolated, order, agreeing < 2, 1)
    return isolated


def _compute_masked_median(values: NDArray[Any], selected: Mask) -> NDArray[Any]:
    """Return the median of each row's selected values, (rows, 1), or NaN; real and imaginary parts separately."""
    if np.iscomplexobj(values):
        return np.asarray(
            _compute_masked_median(values.real, selected)
            + np.complex64(1j) * _compute_masked_median(values.imag, selected)
        )
    ordered = np.sort(np.where(selected, values, np.nan), axis=1)
    count = selected.sum(1, keepdims=True)
    low, high = (np.take_along_axis(ordered, k, 1) for k in (np.maximum(count - 1, 0) // 2, count // 2))
    return np.asarray((low + high) / 2)


def has_vector_flags(velocity: xr.Dataset) -> bool:
    """Test whether a velocity has the dates of its pairs, and a flag for every vector."""
    flag = velocity.get("flag")
    dates = [velocity.get(f"acquisition_date_img{k}") for k in (1, 2)]
    if flag is None or not {"vx", "vy"} <= set(velocity.variables) or set(flag.dims) != set(velocity["vx"].dims):
        return False
    has_dates = all(date is not None and date.dtype.kind == "M" and date.ndim == 1 for date in dates)
    return has_dates and flag.dtype.kind in "iu"


def is_screened(velocity: xr.Dataset) -> bool:
    """Test whether `apply_mean_map` has screened these pairs, and no others have joined them since."""
    findings = provenance.find_step(velocity, provenance.MAP_STEP) or {}
    return bool(findings.get(SCREENED)) and velocity.sizes.get("mid_date", 1) <= findings["pairs"]


def baselines_of(velocity: xr.Dataset) -> Baselines | None:
    """Return the baselines that are to be tested; None if the pairs are screened, or lack dates or flags."""
    if not has_vector_flags(velocity) or is_screened(velocity):
        return None
    return Baselines(grid.pair_days(velocity).values, provenance.pixel_size(velocity) or 10.0)


def read_stated_errors(velocity: xr.Dataset) -> dict[str, xr.DataArray]:
    """Return the total errors `vx_error` and `vy_error` of pairs, as far as they state any; lazy ones stay lazy."""
    names = [name for name in ("vx", "vy") if f"{name}_error" in velocity or f"{name}_error_px" in velocity]
    return {f"{name}_error": total_error(velocity, name) for name in names}


def find_decorrelated_pairs(velocity: xr.Dataset, baselines: Baselines, time: str = "mid_date") -> xr.DataArray:
    """Apply `find_decorrelated` to a velocity; a lazy one stays lazy, in blocks with all pairs."""
    arrays = [velocity["vx"], velocity["vy"], velocity["flag"]]
    arrays += [error for error in read_stated_errors(velocity).values() if time in error.dims]
    dropped: xr.DataArray = xr.apply_ufunc(
        _find_in_block,
        *(merge_time_chunks(array.transpose(..., time), time) for array in arrays),
        kwargs={"baselines": baselines},
        input_core_dims=[[time]] * len(arrays),
        output_core_dims=[[time]],
        dask="parallelized",
        output_dtypes=[np.bool_],
        keep_attrs=False,
    )
    return dropped.transpose(*velocity["vx"].dims)


def _find_in_block(vx: Any, vy: Any, flag: Any, *errors: Any, baselines: Baselines) -> Mask:
    return find_decorrelated(vx, vy, flag, baselines, errors)

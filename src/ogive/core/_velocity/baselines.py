"""Pairs whose baseline the surface does not outlast, cell by cell.

Where nearly all matches of a baseline fail, the few that pass are chance, and long pairs claim the smallest errors.
So a baseline is in doubt at a cell if it matches less than half as often there as shorter ones. Masked cells do not
count. Cloud and snow that no mask knows lower that share, too, so a vector in doubt stays if other pairs confirm it.

A cell depends on its own pairs alone: a map, any chunks of it and a single cell have the same answer.
"""

from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from .. import grid, provenance
from .._chunks import uncut

SHARE = 0.5
"""A baseline is in doubt below this part of the valid share of shorter ones. Chance gives a fifth before any filter."""
ALIKE, SEASONAL = 0.2, 0.5
"""Part of the speed within which a vector is confirmed by shorter pairs: alone, and with two more of its baseline that
agree with it. An annual mean may lie that far below the speed of summer."""
FAILURES, FEW = 10, 8
"""After so many failures of pairs that are no longer, and twice as many as successes, a cell's few vectors need
a second that agrees. More than FEW are left to medians and robust weights."""
_AT_ONCE = 2**20
"""Vectors whose copies are in memory together."""

Mask = NDArray[np.bool_]


class Baselines(NamedTuple):
    """Of the pairs of a velocity."""

    days: NDArray[np.float64]
    pixel: float
    """Of their images [m], 10 where it is not on record. Displacements that differ by less agree."""


def outlasted(vx: NDArray[Any], vy: NDArray[Any], flag: NDArray[Any], baselines: Baselines) -> Mask:
    """The vectors to leave out.

    Parameters
    ----------
    vx, vy : (..., pairs) float
        Velocity [meter/year], NaN where it is not valid.
    flag : (..., pairs) uint16
    baselines : Baselines

    Examples
    --------
    >>> vx, days = np.array([600.0, 610, 590, 70, np.nan, np.nan]), np.array([10.0, 10, 20, 360, 365, 370])
    >>> outlasted(vx, 0 * vx, np.isnan(vx) * np.uint16(flags.LOW_CORRELATION), Baselines(days, 10.0)).tolist()
    [False, False, False, True, False, False]
    """
    (days, pixel), shape = baselines, vx.shape
    vx, vy, flag = (array.reshape(-1, len(days)) for array in (vx, vy, flag))
    dropped = np.zeros(vx.shape, np.bool_)
    # Classes of half an octave; pairs of a class and the two next to it are peers.
    classes = np.rint(2 * np.log2(np.fmax(days, 1e-3))).astype(np.int64)
    precision = (pixel * grid.YEAR_DAYS / np.fmax(days, 1e-3)).astype(np.float32)
    count = max(1, _AT_ONCE // max(len(days), 1))
    for start in range(0, len(vx), count):
        part = slice(start, start + count)
        failed = flags.failed(flag[part])
        cells = start + np.flatnonzero(np.count_nonzero(failed, axis=1) >= 2)
        if cells.size:
            vectors = np.empty((cells.size, len(days)), np.complex64)
            vectors.real, vectors.imag = vx[cells], vy[cells]
            dropped[cells] = _unconfirmed(vectors, failed[cells - start], classes, precision)
    return dropped.reshape(shape)


def _unconfirmed(vectors: NDArray[Any], failed: Mask, classes: NDArray[np.int64], precision: NDArray[Any]) -> Mask:
    """`outlasted` of some cells, with vectors as complex numbers and the velocity of one pixel for each pair."""
    # A filled vector can be dropped, but is no witness.
    present = np.isfinite(vectors)
    valid = present & ~failed
    names, number = np.unique(classes, return_inverse=True)
    good, bad = (np.stack([a[:, classes == name].sum(1) for name in names], 1) for a in (valid, failed))

    # 1. From short to long: classes that match much less often than the sound ones below them. Each is counted with
    # both classes next to it, for numbers, and with the longer one alone, in case the surface lasts just until it.
    doubted = np.zeros(good.shape, np.bool_)
    for k, name in enumerate(names):
        for first in (name - 1, name):
            sound, peers = ~doubted & (names < first), (names >= first) & (names <= name + 1)
            short_good, short_bad = (good * sound).sum(1), (bad * sound).sum(1)
            own_good, own_bad = good[:, peers].sum(1), bad[:, peers].sum(1)
            rare = own_good * (short_good + short_bad) < SHARE * short_good * (own_good + own_bad)
            doubted[:, k] |= rare & (own_bad >= 2) & (short_good >= 2)
    dropped = present & doubted[:, number]

    # 2. Their vectors stay if they agree with the shorter pairs.
    cells = np.flatnonzero(dropped.any(1))
    shorter = valid[cells] & (number < doubted[cells].argmax(1)[:, None])
    dropped[cells] &= ~_confirmed(vectors[cells], shorter, dropped[cells], classes, precision)

    # 3. Where even the shortest pairs fail, as on the sea, a vector needs a second.
    up_to = (names[:, None] <= names + 1).astype(np.int64)
    hopeless = (bad @ up_to >= np.maximum(FAILURES, 2 * (good @ up_to)))[:, number] & present
    cells = np.flatnonzero(hopeless.any(1) & (good.sum(1) <= FEW))
    dropped[cells] |= hopeless[cells] & _alone(vectors[cells], valid[cells], precision)
    return np.asarray(dropped)


def _confirmed(
    vectors: NDArray[Any], shorter: Mask, doubted: Mask, classes: NDArray[np.int64], precision: NDArray[Any]
) -> Mask:
    """Vectors near the median of the shorter pairs; less near if most of their peers, three at least, agree."""
    flow = _median(vectors, shorter)
    off, speed = abs(vectors - flow), abs(flow)
    # Three standard errors of the median; errors that pairs share leave half their scatter, however many they are.
    unsure = _median(off, shorter) * np.maximum(3 / np.sqrt(shorter.sum(1, keepdims=True)), 0.5) + precision
    confirmed, plausible = off <= ALIKE * speed + unsure, doubted & (off <= SEASONAL * speed + unsure)
    for name in np.unique(classes[(plausible & ~confirmed).any(0)]):
        own, near = classes == name, abs(classes - name) <= 1
        peers = doubted[:, near]
        centre = _median(vectors[:, near], peers)
        agree = abs(vectors[:, near] - centre) <= ALIKE * abs(centre) + precision[near]
        count = (agree & peers).sum(1, keepdims=True)
        enough = (count >= 3) & (2 * count > peers.sum(1, keepdims=True))
        confirmed[:, own] |= plausible[:, own] & agree[:, own[near]] & enough
    return np.asarray(confirmed)


def _alone(vectors: NDArray[Any], valid: Mask, precision: NDArray[Any]) -> Mask:
    """Vectors with which no other agrees, in cells of at most FEW."""
    order = np.argsort(~valid, axis=1, kind="stable")[:, :FEW]
    few = np.take_along_axis(np.where(valid, vectors, np.nan), order, 1)
    limit = ALIKE * abs(few) + precision[order]
    agreeing = (abs(few[:, :, None] - few[:, None]) <= (limit[:, :, None] + limit[:, None]) / 2).sum(2)
    alone = np.ones(valid.shape, np.bool_)
    np.put_along_axis(alone, order, agreeing < 2, 1)
    return alone


def _median(values: NDArray[Any], chosen: Mask) -> NDArray[Any]:
    """Of the chosen values of each row, (rows, 1); of complex ones part by part. NaN where none is chosen."""
    if np.iscomplexobj(values):
        return np.asarray(_median(values.real, chosen) + np.complex64(1j) * _median(values.imag, chosen))
    ordered, count = np.sort(np.where(chosen, values, np.nan), axis=1), chosen.sum(1, keepdims=True)
    low, high = (np.take_along_axis(ordered, k, 1) for k in (np.maximum(count - 1, 0) // 2, count // 2))
    return np.asarray((low + high) / 2)


def baselines_of(velocity: xr.Dataset) -> Baselines | None:
    """What `outlasted` needs of a velocity; None if it has no dates of pairs, or no flag for every vector."""
    flag, dates = velocity.get("flag"), [velocity.get(f"acquisition_date_img{k}") for k in (1, 2)]
    if flag is None or not {"vx", "vy"} <= set(velocity.variables) or set(flag.dims) != set(velocity["vx"].dims):
        return None
    if flag.dtype.kind not in "iu" or any(date is None or date.dtype.kind != "M" or date.ndim != 1 for date in dates):
        return None
    return Baselines(grid.pair_days(velocity).values, provenance.pixel_size(velocity) or 10.0)


def outlasted_pairs(velocity: xr.Dataset, baselines: Baselines, time: str = "mid_date") -> xr.DataArray:
    """`outlasted` of a velocity; lazy if it is, in blocks with all pairs."""
    arrays = [uncut(velocity[name].transpose(..., time), time) for name in ("vx", "vy", "flag")]
    dropped: xr.DataArray = xr.apply_ufunc(
        outlasted,
        *arrays,
        kwargs={"baselines": baselines},
        input_core_dims=[[time]] * 3,
        output_core_dims=[[time]],
        dask="parallelized",
        output_dtypes=[np.bool_],
        keep_attrs=False,
    )
    return dropped.transpose(*velocity["vx"].dims)

"""The vectors that `apply_mean_map` screens out once and for all: chance matches and clear outliers.

Both tests need all pairs of a cell. Later steps read the verdict from the flag REJECTED, so a selection of pairs
cannot change it.

A map allows only for the changes of speed that a whole glacier shares. So a vector that differs from it is an outlier
only if the pairs just before and after it side with the map. In a surge or on open water they do not.
"""

from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core._chunks import merge_time_chunks
from ..core._velocity.baselines import Baselines, baselines_of, find_decorrelated
from ..core._velocity.corrections import MEAN
from ..core._velocity.map_variables import PACE_ID
from ..core._velocity.median_map import median_valid
from ._mean_fit.model import ACROSS_FRACTION
from ._pace.curve import read_paces, tabulate_changes
from ._pairs import read_pair_fields
from ._screen import read_weighting_errors

Mask = NDArray[np.bool_]
Float = NDArray[np.float64]

_OUTLIER_SIGMAS = 5.0
"""An outlier differs from the map by more than this many sigmas."""
_OUTLIER_FRACTION = 0.5
"""An outlier also differs from the map by more than this fraction of the speed."""
_STILL_FRACTION = 0.2
"""A vector below this fraction of the map's speed may be stuck, even in the shortest pair."""
_STILL_SIGMAS = 4.0
"""On ice that moves by fewer sigmas, noise brings true vectors to zero. Removing these would make means too fast."""
_CLEAR_SIGMAS = 3.0
"""A smaller difference may be noise."""
_MAX_PEER_RATIO = 3.5
"""A pair is judged by peers up to this many times as long. Longer ones hardly show what happened in its time."""
_MAX_PEER_DAYS = 60.0
"""The middle of a peer lies within this time of the pair's. Melt can spoil all matches for weeks."""
_PEERS_PER_SIDE = 3
"""So many of the nearest earlier peers vote, and so many later ones."""
_BATCH_VECTORS = 2**19
"""The number of vectors that are tested at once; each takes some 80 bytes."""
_LAYERS = ("mean_vx", "mean_vy", "pace_gain", PACE_ID, MEAN.format("count"))


class _Pairs(NamedTuple):
    """What all cells share."""

    t1: Float
    t2: Float
    changes: NDArray[np.float32]
    """(1 + paces, pairs), from `tabulate_changes`."""
    baselines: Baselines | None


def find_rejected(velocity: xr.Dataset) -> xr.Variable:
    """Find the chance matches and clear outliers of pairs that carry their map; lazy, in blocks with all pairs."""
    fields = read_pair_fields(velocity)[0]
    changes = tabulate_changes(read_paces(velocity.attrs), fields["t1"], fields["t2"])
    pairs = _Pairs(fields["t1"], fields["t2"], changes, baselines_of(velocity))
    no_flags = xr.Variable("mid_date", np.zeros(len(pairs.t1), np.uint16))
    cubes = [
        velocity.variables["vx"],
        velocity.variables["vy"],
        *(error.variable for error in read_weighting_errors(velocity)),
        no_flags if pairs.baselines is None else velocity.variables["flag"],
    ]
    is_rejected: xr.Variable = xr.apply_ufunc(
        _find_in_block,
        *(merge_time_chunks(cube, "mid_date") for cube in cubes),
        *(velocity.variables.get(name, xr.Variable((), 0)) for name in _LAYERS),
        kwargs={"pairs": pairs},
        input_core_dims=[["mid_date"]] * len(cubes) + [[]] * len(_LAYERS),
        output_core_dims=[["mid_date"]],
        dask="parallelized",
        dask_gufunc_kwargs={"allow_rechunk": True},
        output_dtypes=[np.bool_],
        keep_attrs=False,
    )
    return is_rejected.transpose(*velocity["vx"].dims)


def _find_in_block(*arrays: NDArray[Any], pairs: _Pairs) -> Mask:
    """Test a block in batches of cells. The arrays are those of `find_rejected`: (y, x, pairs), then (y, x)."""
    shape = arrays[0].shape
    cubes = [np.broadcast_to(cube, shape) for cube in arrays[: -len(_LAYERS)]]
    layers = [np.broadcast_to(layer, shape[:2]) for layer in arrays[-len(_LAYERS) :]]
    is_rejected = np.zeros(shape, np.bool_)
    rows, columns = np.nonzero(np.isfinite(cubes[0]).any(-1))
    batch_size = max(1, _BATCH_VECTORS // shape[-1])
    for start in range(0, len(rows), batch_size):
        cells = rows[start : start + batch_size], columns[start : start + batch_size]
        is_rejected[cells] = _find_in_cells([cube[cells] for cube in cubes], [layer[cells] for layer in layers], pairs)
    return is_rejected


def _find_in_cells(cubes: list[NDArray[Any]], layers: list[NDArray[Any]], pairs: _Pairs) -> Mask:
    """Test vectors (cells, pairs), given the `_LAYERS` of their cells."""
    vx, vy, vx_error, vy_error, flag = cubes
    mean_vx, mean_vy, gain, outline, count = layers
    is_chance = np.zeros(vx.shape, np.bool_)
    if pairs.baselines is not None:
        is_chance = find_decorrelated(vx, vy, flag, pairs.baselines, (vx_error, vy_error))
    # An empty cell would pass for one that a user has masked, and lose the value that the map has measured.
    is_emptied = (is_chance | np.isnan(vx)).all(1)
    is_chance[is_emptied & (count > 0)] = False

    flow = (mean_vx + 1j * mean_vy)[:, None]
    expected = flow * np.maximum(1 + gain[:, None] * pairs.changes[outline], 0)
    is_tested = ~is_chance & ~flags.has(flag, flags.INTERPOLATED) & (flow != 0)
    is_tested &= np.isfinite(vx) & np.isfinite(vy) & (vx_error > 0) & (vy_error > 0)
    residual = np.where(is_tested, vx, np.nan) + 1j * np.where(is_tested, vy, np.nan) - expected
    return is_chance | _find_outliers(residual, expected, np.maximum(vx_error, vy_error), pairs)


def _find_outliers(residual: NDArray[Any], expected: NDArray[Any], sigma: NDArray[Any], pairs: _Pairs) -> Mask:
    """Find the vectors (cells, pairs) that are far from the map while their peers are near it."""
    days = pairs.t2 - pairs.t1
    speed: Float = np.abs(expected)
    # A stuck match may state a wide error. So the usual error of the cell counts, down to half of the vector's own.
    usual_sigma = median_valid(np.where(np.isfinite(residual), sigma * days, np.nan))[:, None] / days
    is_resolved = speed > _STILL_SIGMAS * np.maximum(usual_sigma, sigma / 2)
    is_still: Mask = (abs(residual + expected) < _STILL_FRACTION * speed) & is_resolved
    is_far = is_still | (abs(residual) > np.maximum(_OUTLIER_SIGMAS * sigma, _OUTLIER_FRACTION * speed))
    # A speed-up of a few days may show in one pair only. It keeps the direction of the flow, which chance seldom does.
    turned = residual * np.exp(-1j * np.angle(expected))
    is_in_line = abs(turned.imag) < _CLEAR_SIGMAS * sigma + ACROSS_FRACTION * turned.real
    is_outlier: Mask = is_far & ~(is_in_line & (turned.real > 0))

    middles = pairs.t1 + days / 2
    order = np.lexsort([days, middles])
    for position in np.flatnonzero(is_outlier[:, order].any(0)):
        pair = order[position]
        cells = np.flatnonzero(is_outlier[:, pair])
        is_peer = (abs(middles - middles[pair]) <= _MAX_PEER_DAYS) & (days <= _MAX_PEER_RATIO * days[pair])
        margin = np.zeros(len(cells), np.intp)
        for side in (order[:position][::-1], order[position + 1 :]):
            peers = np.ix_(cells, side[is_peer[side]])
            # A pace smooths a sudden change, so the peers must be near what it expects of this very pair.
            of_peers = residual[peers] + expected[peers] - expected[cells, pair, None]
            for_map, against = _count_votes(residual[cells, pair, None], of_peers, sigma[peers], is_far[peers])
            margin += for_map - against
            is_outlier[cells, pair] &= for_map > 0  # else the speed may have changed for good
        # Stuck matches agree with each other, so their majority proves nothing.
        is_outlier[cells, pair] &= (margin > 0) | is_still[cells, pair]
    return is_outlier


def _count_votes(own: NDArray[Any], peers: NDArray[Any], sigma: NDArray[Any], is_far: Mask) -> tuple[Any, Any]:
    """Count the nearest peers that side with the map, and the others. `own` and `peers` are residuals from it."""
    can_tell = np.isfinite(peers) & (abs(own) > _CLEAR_SIGMAS * sigma)
    votes = can_tell & (can_tell.cumsum(1) <= _PEERS_PER_SIDE)
    sides_with_map = ~is_far & (abs(peers - own) > 2 * abs(peers))
    return (votes & sides_with_map).sum(1), (votes & ~sides_with_map).sum(1)

"""The cells that stand for the ice of an outline: neither the water in it, nor the rock at its edge."""

from typing import Any, NamedTuple

import numpy as np
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from .. import flags
from ..core._affine import apply_affine
from ._footprint import Footprint
from ._source import AreaInput

Float = NDArray[np.float64]
Mask = NDArray[np.bool_]

_MIN_ROCK_BORDER = 0.75
"""Least share of a polygon's border that is rock, for an `edge_error`. A cut through the ice has no slow margin."""
_MIN_WATER_CELLS = 16
"""Fewest cells of random matches that count as water. A smaller patch may be one bad chip, which cells share."""
_SHORE_CELLS = 3
"""Width of the rim around a patch of random matches in which the ice is tested for flowing into it [cells]."""
_MIN_INFLOW = 0.5
"""Least net share of the surrounding flow that must point into a patch of random matches for it to count as water.

Featureless snow gives random matches too, but ice flows out of it."""


class IceCells(NamedTuple):
    """The cells of a polygon that count, the weights of all its cells, and its share of water."""

    is_used: Mask
    weights: Float
    water_share: float = 0.0
    edge_error: float = 0.0
    """1 sigma of a mean, as a fraction of it, because the cells cover more or less than the polygon."""


def select_ice(source: AreaInput, shape: Any, cells: Footprint, block: NDArray[Any]) -> IceCells:
    """Select the cells of a polygon that stand for its ice; `block` is (layers, T, n).

    A cell that an outline cuts has the speed of its centre. If that is rock, it would slow a narrow glacier by a fifth.
    So a polygon that follows the edge of the ice takes the cells with their centre inside, and weighs them alike.
    Ice with its centre on the outline counts half, which matters where outlines follow the pixels of the images.
    """
    weights = cells.weights
    edge_error = 0.0
    x, y = apply_affine(source.geobox.affine, cells.columns + 0.5, cells.rows + 0.5)
    is_rock = source.times.is_off_ice(block)
    if is_rock.any():
        is_inside = shapely.contains_xy(shape, x, y)
        if is_inside.sum() > 2 * (is_rock & is_inside).sum() and (is_rock & ~is_inside).any():
            weights = np.where(is_inside, 1.0, 0.5 * (shapely.intersects_xy(shape, x, y) & ~is_rock))
            if is_rock[weights == 0].mean() > _MIN_ROCK_BORDER:
                # The margin that these cells miss or add may have any speed between zero and their mean.
                covered = weights.sum() * abs(source.geobox.affine.determinant)
                edge_error = float(abs(covered / (shape.area * cells.weights.sum()) - 1) / np.sqrt(3))
    is_water = _find_water(source, cells, block)
    water_share = float(np.average(is_water, weights=weights))
    if water_share == 1:  # the user asks for the water
        return IceCells(np.ones_like(is_water), cells.weights)
    weights = weights * ~is_water
    return IceCells(weights > 0, weights * (cells.weights.sum() / weights.sum()), water_share, edge_error)


def _find_water(source: AreaInput, cells: Footprint, block: NDArray[Any]) -> Mask:
    """Find the cells (n,) of a polygon that always lie beyond the front or on open water; `block` is (layers, T, n)."""
    times = source.times
    if "flag" not in times.layers:
        return np.zeros(len(cells.rows), np.bool_)
    flag = block[times.layers.index("flag")]
    is_water: Mask = (flag == flags.BEYOND_FRONT).all(0)
    is_random = (flag == flags.RANDOM_MATCHES).any(0)
    if times.kind == "pairs" or not is_random.any():
        return is_water
    valid = times.valid(block)
    is_gap = (flag == flags.TOO_FEW_PAIRS).any(0)
    at = (cells.rows - cells.rows.min(), cells.columns - cells.columns.min())
    flag_map = np.full((at[0].max() + 1, at[1].max() + 1), flags.OUTSIDE)
    flag_map[at] = np.select(
        [valid.any(0), is_random, is_gap], [0, flags.RANDOM_MATCHES, flags.TOO_FEW_PAIRS], flags.GAP
    )
    flow = np.zeros(flag_map.shape, np.complex128)
    flow[at] = np.where(valid, block[0] + 1j * block[1], 0).sum(0)
    return np.asarray(is_water | find_open_water(flag_map, flow, source.geobox)[at])


def find_open_water(flag: NDArray[Any], flow: NDArray[Any], geobox: GeoBox) -> Mask:
    """Find the patches of random matches into which the ice flows, from the flags and the vx + i vy of a map."""
    is_random = flag == flags.RANDOM_MATCHES
    # On water, the filters leave some cells with too few pairs to be recognised as random matches.
    patches, _ = ndimage.label(is_random | (flag == flags.TOO_FEW_PAIRS) | (flag == flags.SCREENED))
    flow = np.where(flag == 0, flow, 0)
    is_water = np.zeros(flag.shape, np.bool_)
    for number, (rows, columns) in enumerate(ndimage.find_objects(patches), 1):
        window = (_widen_by_shore(rows), _widen_by_shore(columns))
        patch = patches[window] == number
        n_random = is_random[window][patch].sum()
        is_mostly_random = n_random >= max(_MIN_WATER_CELLS, patch.sum() / 2)
        if is_mostly_random and _flows_into(patch, flow[window], geobox):
            is_water[window] |= patch
    return is_water


def _widen_by_shore(cells: slice) -> slice:
    return slice(max(cells.start - _SHORE_CELLS, 0), cells.stop + _SHORE_CELLS)


def _flows_into(patch: Mask, flow: NDArray[np.complexfloating], geobox: GeoBox) -> bool:
    """Test whether the ice around a patch flows into it; `flow` is vx + i vy, and 0 where no ice was measured."""
    distance, nearest = ndimage.distance_transform_edt(~patch, return_indices=True)
    down, right = nearest - np.indices(patch.shape)
    is_shore = (distance > 0) & (distance <= _SHORE_CELLS)
    # The vector from each cell to the nearest cell of the patch, as x + i y [cells].
    to_patch = right * np.sign(geobox.resolution.x) + 1j * down * np.sign(geobox.resolution.y)
    inflow = (flow[is_shore] * to_patch[is_shore].conj()).real / distance[is_shore]
    return bool(inflow.sum() > _MIN_INFLOW * np.abs(flow[is_shore]).sum())

"""One block of the mosaic, from the units that own its ice.

Cells with the same owners are estimated together, from just these units' pairs, so that no value depends on the block.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

import numpy as np
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ... import flags
from ...clean._scales import scales_of
from ...core import grid as grids
from ...core import ground
from ..fuse import jacobian
from ._matches import open_matches
from ._means import estimate_means
from ._vectors import Points, UnitState, correct_across_orbits, list_pairs, read_vectors
from .layout import MARGIN_M, RIM_M, Quality, Values, make_empty
from .ownership import find_owners

CONTEXT_M = 1000.0
"""A block needs the outlines within this distance."""
_SLIVER_M = 10.0
"""Gaps between neighbouring outlines of up to twice this width are ice."""
MAX_READ_VECTORS = 16_000_000
"""Vectors that a task holds at once, 34 bytes each; a block with more is read in strips."""
_MAX_FIT_VECTORS = 1_000_000
"""Vectors that are estimated at once; each takes some 200 bytes."""


def compute_block(
    output: str,
    grid: GeoBox,
    years: tuple[int, ...],
    outlines: NDArray[Any],
    units: Sequence[UnitState],
    max_vectors: int = MAX_READ_VECTORS,
) -> Values:
    """Compute the variables of a block.

    Parameters
    ----------
    output : str
        The folder or URL of the region.
    grid : GeoBox
        The block.
    years : tuple of int
    outlines : array of shapes
        The ice within `CONTEXT_M` of the block, on its map.
    units : sequence of UnitState
        All that cover a part of it.
    max_vectors : int
        It changes memory and speed, never the result.
    """
    axes = grids.coordinates(grid)
    x, y = (array.ravel() for array in np.meshgrid(axes["x"].values, axes["y"].values))
    out = make_empty((len(years), x.size))
    ice = _Ice(outlines, str(grid.crs))
    cells = np.flatnonzero(ice.contains(x, y, -RIM_M))
    is_ice, is_inner = (ice.contains(x[cells], y[cells], depth) for depth in (0.0, MARGIN_M))
    owners = find_owners([unit.area for unit in units], x[cells], y[cells], str(grid.crs))
    units = [unit for unit in units if owners[unit.area.name].any()]
    readable = [unit for unit in units if unit.matches]
    # 1. Cells without matches.
    out["flag"][:, cells] = flags.OUTSIDE
    for unit in units:
        out["flag"][:, cells[owners[unit.area.name]]] = flags.NO_DATA
    # 2. The others, in strips of rows.
    n_vectors = sum(len(list_pairs(output, unit)) * owners[unit.area.name] for unit in readable) + 0 * cells
    strips = np.cumsum(n_vectors) // max_vectors
    for strip in np.unique(strips[n_vectors > 0]):
        inside = (strips == strip) & (n_vectors > 0)
        owned = np.array([owners[unit.area.name][inside] for unit in readable])
        for at, means in _estimate_strip(output, grid, years, readable, cells[inside], owned, ice):
            for name, values in means.items():
                out[name][:, at] = values
    rim = out["flag"][:, cells[~is_ice]]
    out["flag"][:, cells[~is_ice]] = np.where(rim == flags.TOO_NARROW, flags.TOO_FEW_PAIRS, rim)
    # 3. Remarks.
    out["quality"][:, cells] |= np.where(is_inner, 0, np.where(is_ice, Quality.MARGIN, Quality.RIM)).astype(np.uint8)
    for unit in (unit for unit in units if unit.has_failed):
        out["quality"][:, cells[owners[unit.area.name]]] |= np.uint8(Quality.INCOMPLETE)
    return {name: values.reshape(len(years), *map(int, grid.shape)) for name, values in out.items()}


class _Ice:
    """The union of the outlines around a block."""

    def __init__(self, outlines: NDArray[Any], crs: str) -> None:
        self._metre, self._shapes = 1 / ground.map_unit(crs), {0.0: shapely.union_all(outlines)}

    def contains(self, x: Any, y: Any, depth: float) -> NDArray[np.bool_]:
        """Test whether points lie so far inside the ice [m]; a negative depth reaches beyond it."""
        if depth not in self._shapes:
            closed = self._shapes[0.0].buffer(_SLIVER_M * self._metre)
            self._shapes[depth] = closed.buffer(-(_SLIVER_M + depth) * self._metre)
        return np.asarray(shapely.intersects_xy(self._shapes[depth], x, y))


def _estimate_strip(
    output: str,
    grid: GeoBox,
    years: tuple[int, ...],
    units: Sequence[UnitState],
    cells: NDArray[np.intp],
    owned: NDArray[np.bool_],
    ice: _Ice,
) -> list[tuple[NDArray[np.intp], Values]]:
    """Return cells and their means, piece by piece; `owned` is (units, cells)."""
    axes, (rows, columns) = grids.coordinates(grid), np.divmod(cells, int(grid.shape[1]))
    vectors = {}
    for k, unit in enumerate(units):
        if (owns := owned[k]).any():
            matches = open_matches(output, unit.area.name, unit.matches)
            turn = np.eye(2, dtype=np.float32)[:, :, None]
            if matches.grid.crs != grid.crs:
                turn = jacobian(matches.grid, grid)[:, :, rows[owns], columns[owns]]
            x, y = axes["x"].values[columns[owns]], axes["y"].values[rows[owns]]
            scales = scales_of(matches.pairs)
            reach = float(np.clip(round(scales.min_chip * scales.cell / 2, -1), MARGIN_M, CONTEXT_M - RIM_M))
            points = Points(x, y, str(grid.crs), turn, ice.contains(x, y, 0.0), ~ice.contains(x, y, reach))
            vectors[k] = read_vectors(output, unit, points, partial(ice.contains, depth=0.0))
    pieces, column_in_unit = [], np.cumsum(owned, 1) - 1
    for combination in np.unique(owned, axis=1).T:
        members, owners = np.flatnonzero((combination == owned.T).all(1)), np.flatnonzero(combination).tolist()
        n_vectors = members.size * sum(len(vectors[k].pairs) for k in owners)
        for piece in np.array_split(members, -(-n_vectors // _MAX_FIT_VECTORS)):
            parts = [correct_across_orbits(vectors[k].select(column_in_unit[k, piece])) for k in owners]
            pieces.append((cells[piece], estimate_means(parts, years)))
    return pieces

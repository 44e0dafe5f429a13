"""One block of the mosaic, from the units that own its ice.

Cells with the same owners are estimated together, from just these units' pairs, and draw only on each other. With a
halo of `measure_halo`, no value then depends on the block, or on a unit that does not own the cell.
"""

import json
import math
from collections.abc import Iterator, Sequence
from functools import partial

import numpy as np
import pandas as pd
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from ... import flags
from ...clean._correlation import Correlation, assume_correlation
from ...clean._scales import scales_of
from ...clean._smoothing import measure_blend, measure_window
from ...core import grid as grids
from ...core import ground
from ...core._affine import apply_affine
from ...core._crs import get_transformer
from ...core._storage import storage_of
from ...core._velocity.rock_check import RockCheck, widen_errors
from ...invert._map_dataset import pool_correlation
from ...invert._mean_fit.blocks import Layers
from ...invert._mean_fit.passes import REACH_CELLS, Ground
from ...invert._mean_fit.shared import renumber
from ...invert._pace.curve import Pace
from .._regridding import jacobian
from ._matches import UNITS, open_matches
from ._means import estimate_means
from ._vectors import (
    Points,
    UnitState,
    Vectors,
    correct_across_orbits,
    list_pairs,
    open_cleaner,
    read_vectors,
    turn_pairs,
)
from .layout import MARGIN_M, RIM_M, Quality, Values, make_empty
from .ownership import find_owners

Float = NDArray[np.float64]
Indices = NDArray[np.intp]
Mask = NDArray[np.bool_]

ON_ROCK = "on_rock.json"
"""File of a unit: the fields of a `RockCheck` for each year that has one."""
_CONTEXT_M = 1000.0
"""A cell needs the outlines within this distance."""
_SLIVER_M = 10.0
"""Gaps between neighbouring outlines of up to twice this width are ice."""
MAX_READ_VECTORS = 16_000_000
"""The number of vectors that a task holds, 34 bytes each. A block with more is read in strips, most of them twice."""
_MAX_FIT_VECTORS = 1_000_000
"""The number of vectors that are estimated at once; each takes some 200 bytes."""


def measure_halo(output: str, units: Sequence[UnitState], grid: GeoBox) -> int:
    """Return the cells that a block of these units needs on each side."""
    matched = [unit for unit in units if unit.matches]
    return _describe_ground(output, matched, grid, np.empty(0, np.bool_)).reach if matched else REACH_CELLS


def measure_context(grid: GeoBox, halo: int) -> float:
    """Return the distance within which a block of this grid needs the outlines [m]."""
    return _CONTEXT_M + halo * _measure_cell(grid)


def compute_block(
    output: str,
    grid: GeoBox,
    years: tuple[int, ...],
    outlines: NDArray[np.object_],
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
        The ice within `measure_context` of the block, on its map.
    units : sequence of UnitState
        All units that cover a part of the block or of its halo.
    max_vectors : int
        The number of vectors that are held at once. It changes memory and speed, never the result.
    """
    halo = measure_halo(output, units, grid)
    grid = grid.pad(halo)
    crs = str(grid.crs)
    shape = (int(grid.shape[0]), int(grid.shape[1]))
    without_halo = np.s_[..., halo:-halo, halo:-halo]
    is_in_block = np.zeros(shape, np.bool_)
    is_in_block[without_halo] = True
    axes = grids.coordinates(grid)
    x, y = (array.ravel() for array in np.meshgrid(axes["x"].values, axes["y"].values))
    ice = _Ice(outlines, crs)
    ice_map = ice.contains(x, y, 0.0).reshape(shape)
    # Only the ice and its rim are mapped. `cells` are their flat indices.
    cells = np.flatnonzero(ice.contains(x, y, -RIM_M))
    owners = find_owners([unit.area for unit in units], x[cells], y[cells], crs)
    is_owned = np.array([owners[unit.area.name] for unit in units], np.bool_).reshape(len(units), cells.size)

    # 1. Cells without matches.
    block = make_empty((len(years), x.size))
    block["flag"][:, cells] = np.where(is_owned.any(0), flags.NO_DATA, flags.OUTSIDE)

    # 2. The others, in groups with the same owners.
    has_matches = np.array([bool(unit.matches) for unit in units], np.bool_)
    groups = _group_cells(is_owned, is_in_block.ravel()[cells] & is_owned[has_matches].any(0))
    order = np.concatenate([np.empty(0, np.intp), *groups])
    reader = _Reader(output, grid, ice, units, cells[order], is_owned[:, order], max_vectors)
    start = 0
    for group in groups:
        unit_numbers = np.flatnonzero(is_owned[:, group[0]] & has_matches).tolist()
        group_units = [units[k] for k in unit_numbers]
        pairs = pd.concat([turn_pairs(output, unit, crs) for unit in group_units], ignore_index=True)
        read = partial(reader.read, np.arange(start, start + group.size), unit_numbers)
        outline, paces = _find_paces(output, group_units, x, y, crs)
        setting = _describe_ground(output, group_units, grid, ice_map)
        setting = setting._replace(outline=outline.reshape(shape) * ice_map, paces=paces)
        means = estimate_means(pairs, read, setting, years)
        means |= widen_errors(means, _read_added_errors(output, group_units, years, crs)[..., None, None])
        for name, values in means.items():
            block[name][:, cells[group]] = values.reshape(len(years), -1)[:, cells[group]]
        start += group.size

    # 3. Remarks.
    is_inner = ice.contains(x[cells], y[cells], MARGIN_M)
    _mark_edges(block, cells, ice_map.ravel()[cells], is_inner)
    for unit in units:
        if unit.has_failed:
            block["quality"][:, cells[owners[unit.area.name]]] |= np.uint8(Quality.INCOMPLETE)
    return {name: values.reshape(len(years), *shape)[without_halo].copy() for name, values in block.items()}


def map_ground(output: str, unit: UnitState, grid: GeoBox, is_rock: Mask, years: tuple[int, ...]) -> Values:
    """Estimate the variables (years, y, x) of some cells of rock, on a part of a unit's own grid."""
    cells = np.flatnonzero(is_rock)
    # Rock far from the ice has no margin, and so is read like the inside of an outline.
    around = grid.extent.geom.buffer(2 * _CONTEXT_M / ground.map_unit(str(grid.crs)))
    everywhere = _Ice(np.array([around]), str(grid.crs))
    reader = _Reader(output, grid, everywhere, [unit], cells, np.ones((1, cells.size), np.bool_), MAX_READ_VECTORS)
    read = partial(reader.read, np.arange(cells.size), [0])
    without_ice = _describe_ground(output, [unit], grid, np.zeros_like(is_rock))
    return estimate_means(list_pairs(output, unit), read, without_ice, years)


def _find_paces(
    output: str, units: Sequence[UnitState], x: Float, y: Float, crs: str
) -> tuple[Indices, tuple[Pace, ...]]:
    """Return the number of the pace at each point, and these paces. The unit with the most pairs is asked first."""
    outline = np.zeros(x.size, np.intp)
    paces: list[Pace] = []
    for unit in sorted(units, key=lambda unit: -len(list_pairs(output, unit))):
        glaciers = open_cleaner(output, unit).glaciers
        if glaciers is None:
            continue
        to_cells = ~open_matches(output, unit.area.name, unit.matches).grid.affine
        columns, rows = apply_affine(to_cells, *get_transformer(crs, unit.area.crs).transform(x, y))
        # The nearest cell of the unit may lie just outside the outline, so the others around the point count too.
        for down, right in ((0, 0), (-0.5, -0.5), (-0.5, 0.5), (0.5, -0.5), (0.5, 0.5)):
            at = np.floor([rows + down, columns + right])
            numbers = ndimage.map_coordinates(glaciers.outline, at, order=0)
            outline = np.where((outline == 0) & (numbers > 0), len(paces) + numbers, outline)
        paces += glaciers.paces
    used = np.unique(outline[outline > 0]).tolist()
    return renumber(outline, used), tuple(paces[number - 1] for number in used)


def _read_added_errors(output: str, units: Sequence[UnitState], years: tuple[int, ...], crs: str) -> Float:
    """Return the errors (2, years) that the rock of these units adds to their cells on this map.

    Snow and sun are the same for all units, so the errors do not shrink with their number. Each counts by its pairs.
    """
    variances = np.zeros((2, len(years)))
    weights = np.zeros(len(years))
    for unit in units:
        try:
            checks = json.loads(storage_of(output).get(f"{UNITS}/{unit.area.name}/{ON_ROCK}"))
        except FileNotFoundError:  # programs that call `build_mosaic` themselves make no check
            continue
        n_pairs = len(list_pairs(output, unit))
        for position, year in enumerate(years):
            if str(year) in checks:
                added = RockCheck(*checks[str(year)]).added
                # The axes of another map are turned against those of the check.
                variances[:, position] += n_pairs * (added if unit.area.crs == crs else added.max()) ** 2
                weights[position] += n_pairs
    return np.asarray(np.sqrt(variances / np.maximum(weights, 1)))


def _mark_edges(block: Values, cells: Indices, is_ice: Mask, is_inner: Mask) -> None:
    """Mark the margin and the rim in the `quality` of a block (years, cells). Changes `block`.

    The masks belong to the mapped `cells`. The rim is no ice, so its gaps lose the flag TOO_NARROW.
    """
    block["quality"][:, cells[~is_inner & is_ice]] |= np.uint8(Quality.MARGIN)
    block["quality"][:, cells[~is_inner & ~is_ice]] |= np.uint8(Quality.RIM)
    rim_flag = block["flag"][:, cells[~is_ice]]
    block["flag"][:, cells[~is_ice]] = np.where(rim_flag == flags.TOO_NARROW, flags.TOO_FEW_PAIRS, rim_flag)


def _group_cells(is_owned: Mask, is_wanted: Mask) -> list[Indices]:
    """List the groups of cells with the same owners, if they have a wanted cell; `is_owned` is (units, cells)."""
    if not is_wanted.any():
        return []
    combinations = np.unique(is_owned[:, is_wanted], axis=1).T
    return [np.flatnonzero((combination == is_owned.T).all(1)) for combination in combinations]


class _Ice:
    """The union of the outlines around a block."""

    def __init__(self, outlines: NDArray[np.object_], crs: str) -> None:
        self._metre = 1 / ground.map_unit(crs)
        self._shapes = {0.0: shapely.union_all(outlines)}

    def contains(self, x: Float, y: Float, depth: float) -> NDArray[np.bool_]:
        """Test whether points lie at least `depth` [m] inside the ice; a negative depth reaches beyond the ice."""
        if depth not in self._shapes:
            closed = self._shapes[0.0].buffer(_SLIVER_M * self._metre)
            self._shapes[depth] = closed.buffer(-(_SLIVER_M + depth) * self._metre)
        return np.asarray(shapely.intersects_xy(self._shapes[depth], x, y))


class _Reader:
    """Reads the vectors at some cells of a map in strips, and holds the last strip.

    `is_owned` is (units, cells); cells with the same owners should follow each other.
    """

    def __init__(
        self,
        output: str,
        grid: GeoBox,
        ice: _Ice,
        units: Sequence[UnitState],
        cells: Indices,
        is_owned: Mask,
        max_vectors: int,
    ) -> None:
        self._output = output
        self._grid = grid
        self._ice = ice
        self._units = units
        self._cells = cells
        self._n_pairs = np.array([len(list_pairs(output, unit)) if unit.matches else 0 for unit in units], np.int64)
        self._is_owned = is_owned
        n_vectors = self._n_pairs @ is_owned
        self._strip_of_cell = np.cumsum(n_vectors) // max_vectors
        self._held_strip = -1
        self._held_vectors: dict[int, Vectors] = {}  # by the number of the unit

    def read(self, members: Indices, owners: Sequence[int]) -> Iterator[tuple[Indices, Layers]]:
        """Yield some cells piece by piece, as flat indices of the map, with the vectors of the units that own them.

        `members` are positions in the reader's `cells`, and `owners` positions in its `units`.
        """
        strips = np.unique(self._strip_of_cell[members])
        # The strip that is still held comes first.
        for strip in sorted(strips, key=lambda strip: strip != self._held_strip):
            is_in_strip = self._strip_of_cell == strip
            if strip != self._held_strip:
                self._held_strip = strip
                self._held_vectors = {}
            for k in owners:
                if k not in self._held_vectors:
                    unit_cells = self._cells[is_in_strip & self._is_owned[k]]
                    self._held_vectors[k] = self._read_unit(self._units[k], unit_cells)
            # The column of each cell in the held vectors of each owner.
            columns = np.cumsum(self._is_owned[owners] & is_in_strip, 1) - 1
            for piece in _split(members[is_in_strip[members]], self._n_pairs[owners].sum()):
                parts = [
                    self._held_vectors[k].select(unit_columns).values
                    for k, unit_columns in zip(owners, columns[:, piece], strict=True)
                ]
                yield self._cells[piece], {name: np.concatenate([part[name] for part in parts]) for name in parts[0]}

    def _read_unit(self, unit: UnitState, cells: Indices) -> Vectors:
        """Return the vectors of a unit at these cells, turned to the map's axes and corrected across orbits."""
        grid = self._grid
        ice = self._ice
        matches = open_matches(self._output, unit.area.name, unit.matches)
        axes = grids.coordinates(grid)
        rows, columns = np.divmod(cells, int(grid.shape[1]))
        turn = np.eye(2, dtype=np.float32)[:, :, None]
        if matches.grid.crs != grid.crs:
            turn = jacobian(matches.grid, grid)[:, :, rows, columns]
        x = axes["x"].values[columns]
        y = axes["y"].values[rows]
        scales = scales_of(matches.pairs)
        half_chip = round(scales.min_chip * scales.cell / 2, -1)
        reach = float(np.clip(half_chip, MARGIN_M, _CONTEXT_M - RIM_M))
        is_near_edge = ~ice.contains(x, y, reach)
        points = Points(x, y, str(grid.crs), turn, ice.contains(x, y, 0.0), is_near_edge)
        vectors = read_vectors(self._output, unit, points, partial(ice.contains, depth=0.0))
        for piece in _split(np.arange(cells.size), len(vectors.pairs)):
            for name, values in correct_across_orbits(vectors.select(piece)).values.items():
                vectors.values[name][:, piece] = values
        return vectors


def _split(cells: Indices, n_pairs: int) -> list[Indices]:
    """Split cells into pieces that are estimated at once."""
    n_pieces = math.ceil(cells.size * n_pairs / _MAX_FIT_VECTORS)
    return np.array_split(cells, min(cells.size, n_pieces))


def describe_correlation(output: str, units: Sequence[UnitState], grid: GeoBox) -> dict[str, float]:
    """Return the global attributes that state how the errors of a mosaic are correlated: as strongly as in any unit."""
    matched = [unit for unit in units if unit.matches]
    setting = _describe_ground(output, matched, grid, np.empty(0, np.bool_))
    strongest = np.max([unit.correlation or setting.correlation for unit in matched], axis=0)
    return pool_correlation(Correlation(*strongest), setting.cell).attributes()


def _describe_ground(output: str, units: Sequence[UnitState], grid: GeoBox, is_ice: Mask) -> Ground:
    """Describe a map with the finest pixel and the widest chip of these units."""
    pairs = [open_matches(output, unit.area.name, unit.matches).pairs for unit in units]
    scales = [scales_of(of_unit) for of_unit in pairs]
    correlation = max(assume_correlation(of_unit, of_unit.cell) for of_unit in scales)
    pixel = min(of_unit.pixel for of_unit in scales)
    # Only the part of an error that neighbours do not have too is worth blurring the map for.
    sharing = 1 - correlation.share
    cell = _measure_cell(grid)
    window = max(measure_window(of_unit, cell) for of_unit in pairs)
    blend_px = max(map(measure_blend, pairs))
    return Ground(is_ice, cell, pixel, correlation, sharing, has_paths=True, window=window, blend_px=blend_px)


def _measure_cell(grid: GeoBox) -> float:
    """Return the side of a cell [m]."""
    return float(grid.affine.a * ground.map_unit(str(grid.crs)))

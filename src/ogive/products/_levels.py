"""Read a region's mosaic at the resolution of a screen or a page: one window of one level of its pyramid."""

import math
from collections.abc import Iterable
from contextlib import suppress
from functools import cached_property, lru_cache
from itertools import product
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
import zarr
from numpy.typing import NDArray

from .. import flags
from ..core import grid, kinds
from ..core._affine import apply_affine
from ..core._inputs.untrusted import assert_codecs, wrap_parse_errors
from ..core._storage import storage_of
from ..core._storage._ledger import COMPLETE, STATUS, Ledger, attributes_of, is_store, make_loss_error
from ..core._storage.objects import map_keys
from ..core._storage.replaced import OpenedVersion
from ..core._tokenize.graphs import STORE_PREFIX
from ..core._zarr_conventions import drop_conventions
from ..errors import StoreError
from .regional._tasks import has_object
from .regional.layout import BLOCK_CELLS, PYRAMID_VARIABLES, VARIABLES, Tile, grid_of_level, make_empty

LEVEL = "pyramid_level"
"""The attribute of a window that holds the number of its level."""
_CACHE_BYTES = 2**28
"""Blocks that are kept, so that panning and another year read nothing twice."""


class LevelCells(NamedTuple):
    """Cells of one level."""

    level: int
    rows: range
    columns: range


class Pyramid:
    """An open mosaic. Opening reads its coordinates and no block; an unfinished one opens too.

    Parameters
    ----------
    path : path or URL

    Attributes
    ----------
    name : str
        Path or URL.
    grids : list of GeoBox
        Of each level, from the full resolution to a single block.
    years : list of int
    is_complete : bool
        False while a run writes it: blocks may be missing, and levels may disagree.
    """

    def __init__(self, path: str | Path) -> None:
        self._storage = storage_of(path)
        self._version = OpenedVersion(Ledger(self._storage))
        self.name, store = self._storage.name, self._storage.zarr()
        with wrap_parse_errors(self.name, StoreError):
            root = zarr.open_group(store, mode="r", zarr_format=3)
            count = _count_levels(root.attrs)
            self._groups: list[Any] = [root, *(root[str(level)] for level in range(1, count))]
            for group in self._groups:
                assert_codecs(group, self.name)
            labels = xr.open_zarr(store, chunks=None, zarr_format=3, drop_variables=list(VARIABLES))
            labels = labels.set_coords(list(labels.data_vars)).load()
            self.years = [int(year) for year in labels["year"].values]
        self._attrs = labels.attrs
        self.is_complete = self._attrs.get(STATUS) == COMPLETE
        self.grids = [grid_of_level(grid.geobox_of(labels), level) for level in range(count)]
        self._dates = {name: labels[name].variable for name in ("time", "time_bnds", "year")}
        self._block = lru_cache(_CACHE_BYTES // (4 * len(self.years) * BLOCK_CELLS**2))(self._read_block)

    def window(self, bounds: Iterable[float], level: int) -> LevelCells:
        """Return the cells of a level that touch a box (west, south, east, north); there may be none."""
        west, south, east, north = bounds
        inverse = ~self.grids[level].affine
        (height, width) = self.grids[level].shape
        (left, top) = apply_affine(inverse, west, north)
        (right, bottom) = apply_affine(inverse, east, south)
        rows, columns = (
            range(max(0, math.floor(first)), min(size, math.ceil(last)))
            for first, last, size in ((top, bottom, height), (left, right, width))
        )
        return LevelCells(level, rows, columns)

    def fit(self, bounds: Iterable[float], max_cells: int, finest: int = 0) -> LevelCells:
        """Return a box at the finest level that has at most `max_cells` along its sides, or else at the top."""
        top = len(self.grids) - 1
        box = tuple(bounds)
        windows = [self.window(box, level) for level in range(min(finest, top), top + 1)]
        return next((w for w in windows if max(len(w.rows), len(w.columns)) <= max_cells), windows[-1])

    def read(self, window: LevelCells, names: Iterable[str] | None = None) -> xr.Dataset:
        """Read all years of a window that is not empty; by default all variables of its level."""
        level, rows, columns = window
        variables = PYRAMID_VARIABLES if level else VARIABLES
        variables = {name: variables[name] for name in names or variables}
        values = make_empty((len(self.years), len(rows), len(columns)), variables)
        tiles = [range(span[0] // BLOCK_CELLS, span[-1] // BLOCK_CELLS + 1) for span in (rows, columns)]
        blocks = {f"{name}/{row}/{column}": (name, row, column) for name, row, column in product(variables, *tiles)}

        def copy(key: str) -> None:
            name, row, column = blocks[key]
            (to_y, from_y), (to_x, from_x) = _overlap(rows, row), _overlap(columns, column)
            values[name][:, to_y, to_x] = self._block(level, name, row, column)[:, from_y, from_x]

        n_read = self._block.cache_info().misses
        try:
            map_keys(copy, blocks, self._storage)
        finally:
            if self._block.cache_info().misses > n_read:
                self._assert_current()
        geobox = self.grids[level][rows.start : rows.stop, columns.start : columns.stop]
        maps = {
            name: (("time", "y", "x"), values[name], {**attrs, "grid_mapping": "mapping"})
            for name, (_, attrs) in variables.items()
        }
        attrs = {name: value for name, value in drop_conventions(self._attrs).items() if name != "multiscales"}
        return xr.Dataset(maps, {**self._dates, **grid.georeference(geobox)}, attrs | {LEVEL: level})

    def is_source_of(self, lazy: xr.DataArray) -> bool:
        """Test whether a variable was opened from this version of the mosaic, whose write id names its tasks."""
        return any((self._version.write_id or "") in layer for layer in lazy.data.dask.layers)

    def _assert_current(self) -> None:
        """Raise if a finished mosaic has been updated since it was opened."""
        try:
            if self.is_complete:
                self._version.assert_current()
        except StoreError:
            self._block.cache_clear()  # it may hold blocks of both versions
            raise

    def _read_block(self, level: int, name: str, row: int, column: int) -> NDArray[Any]:
        y, x = (slice(k * BLOCK_CELLS, (k + 1) * BLOCK_CELLS) for k in (row, column))
        try:
            array = self._groups[level][name]
            block = np.asarray(array[:, y, x])
        except Exception as error:  # codecs and buckets raise many kinds
            raise StoreError(
                self.name,
                rule=f"must have a readable block {row}.{column} of {name} at level {level}",
                value=str(error).partition("\n")[0],
                fix="check the access rights, or run the region again into a new output",
            ) from error
        # Zarr reads a missing chunk as fill values.
        is_empty = np.array_equal(block, np.full_like(block, array.fill_value), equal_nan=True)
        must_check = is_empty and self.is_complete and (row, column) in self._written[level]
        if must_check and not has_object(self._storage, key := f"{array.path}/c/0/{row}/{column}"):
            raise make_loss_error(self.name, key)
        return block

    @cached_property
    def _written(self) -> list[set[Tile]]:
        """The blocks that were written at each level; none are known if the ledger cannot be read."""
        tiles: Iterable[Tile] = ()
        with suppress(StoreError):
            plan = Ledger(self._storage).plan()
            tiles = (plan and plan.tiles) or ()
        return [{(row >> level, column >> level) for row, column in tiles} for level in range(len(self.grids))]


def _overlap(span: range, block: int) -> tuple[slice, slice]:
    """Return the cells that a span shares with a block, counted in the span and in the block."""
    origin = block * BLOCK_CELLS
    start = max(span.start, origin)
    stop = min(span.stop, origin + BLOCK_CELLS)
    return slice(start - span.start, stop - span.start), slice(start - origin, stop - origin)


def has_pyramid(path: Any) -> bool:
    """Return whether this is the path or URL of a region's mosaic."""
    if not isinstance(path, str | Path) or str(path).rstrip("/").endswith(".icechunk"):
        return False
    storage = storage_of(path)
    # A copy that xarray saved keeps the attribute, but has no levels.
    if not is_store(storage) or not is_mosaic(attrs := attributes_of(storage)):
        return False
    try:
        return _count_levels(attrs) == 1 or bool(storage.get("1/zarr.json"))
    except FileNotFoundError:
        return False


def _count_levels(attrs: Any) -> int:
    """Count the levels of a mosaic, with the root. Earlier releases listed the root too, as "."."""
    return 1 + len([level for level in attrs["multiscales"]["layout"] if level["asset"] != "."])


def is_mosaic(attrs: Any) -> bool:
    """Return whether these are the global attributes of a region's mosaic, or of something computed from it."""
    return "multiscales" in attrs and attrs.get("kind") == "series"


def read_reduced(source: Any, max_cells: int) -> xr.Dataset | None:
    """Read a mosaic from the finest level with at most `max_cells` along its sides, or else from the top.

    Parameters
    ----------
    source : path, URL or xr.Dataset
        A dataset may be a box or some years of a mosaic.
    max_cells : int

    Returns
    -------
    xr.Dataset or None
        None if no pyramid holds these values, as after any computation with them.
    """
    if not isinstance(source, xr.Dataset):
        if not has_pyramid(source):
            return None
        pyramid = Pyramid(source)
        return pyramid.read(pyramid.fit(pyramid.grids[0].boundingbox, max_cells))
    names = [str(name) for name, variable in source.data_vars.items() if {"y", "x"} <= set(variable.dims)]
    is_stored = is_mosaic(source.attrs) and "year" in source.coords and all(_is_selection(source[n]) for n in names)
    if not is_stored or not has_pyramid(source.encoding.get("source")):
        return None
    pyramid = Pyramid(source.encoding["source"])
    if not all(pyramid.is_source_of(source[name]) for name in names):
        return None
    geobox = grid.geobox_of(source)
    years = source["year"].values
    full = pyramid.grids[0]
    if geobox.crs != full.crs or geobox.resolution != full.resolution or not np.isin(years, pyramid.years).all():
        return None
    window = pyramid.fit(geobox.boundingbox, max_cells)
    if not (window.rows and window.columns):
        return None
    variables = [*names, "flag", "quality"]
    if window.level:
        variables.append("cells")
    cells = pyramid.read(window, dict.fromkeys(variables))
    return cells.isel(time=np.searchsorted(pyramid.years, years))


def read_overview(source: Any, max_cells: int) -> xr.Dataset | None:
    """Return the result of `read_reduced` in the form of an overview."""
    cells = read_reduced(source, max_cells)
    if cells is None:
        return None
    factor = 2 ** cells.attrs[LEVEL]
    share = cells["cells"] / factor**2 if factor > 1 else ~flags.invalid(cells["flag"])
    attrs = {"units": "1", "long_name": "share of the pixels of the cell that are valid", "grid_mapping": "mapping"}
    out = cells.assign(valid_share=(cells["flag"].dims, share.values.astype(np.float32), attrs))
    return out.assign_attrs(kind=kinds.OVERVIEW.name, overview_factor=factor, overview_pixels=max_cells)


def _is_selection(array: xr.DataArray) -> bool:
    """Return whether a variable holds the stored values of its name, by the tasks that would compute it."""
    if array.chunks is None or array.name not in VARIABLES:
        return False
    return all(
        layer.startswith("getitem-") or (STORE_PREFIX in layer and f"-{array.name}-" in layer)
        for layer in array.data.dask.layers
    )

"""The layout of `mosaic.zarr`: its variables, its blocks, and the levels of its pyramid.

The root is an ordinary store of a series with one window for each calendar year. Level k of the pyramid is the group
`k`, with cells 2**k times as wide. Blocks without ice are not written at any level.
"""

import json
import math
import warnings
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
import zarr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from zarr.storage import MemoryStore

from ... import flags
from ...core import grid as grids
from ...core import ground
from ...core._affine import compose_affine
from ...core._attrs import TIME
from ...core._storage import storage_of
from ...core._storage._ledger import ROOT
from ...core._velocity.map_variables import MAP_VARIABLES, Remark, describe_quality
from ...invert._mean_fit.passes import RIM
from ...store._schema import HAS_LEVELS
from ...store._template import build_template, decode_block, encode_block, to_buffers

MOSAIC = "mosaic.zarr"
"""The name of the store in the output of a region."""
BLOCK_CELLS = 128
"""The number of cells along the side of a block, at every level."""
RIM_M = 200.0
"""Width of the rim around the outlines that is mapped too, for ice that has advanced [m]."""
MARGIN_M = 200.0
"""Cells nearer to the edge of the ice are its margin, where a square chip sees rock [m]."""

Tile = tuple[int, int]
"""Row and column of a block."""
Values = dict[str, NDArray[Any]]
"""The variables of a block, each (years, y, x)."""


class Quality(IntEnum):
    """The bits of the variable `quality`, which qualify a value or a gap."""

    SEASONAL = Remark.SEASONAL
    """The good pairs cover only the `months` of a season."""
    INCOMPLETE = 2
    """A unit that covers the cell has failed."""
    NO_STABLE_GROUND = 4
    """Most pairs had no stable ground in their own unit; the errors are larger."""
    MARGIN = 8
    """The cell lies within `MARGIN_M` of the edge of the ice."""
    RIM = RIM
    """Outside the outlines."""
    MAYBE_STUCK = Remark.MAYBE_STUCK
    """Long pairs show no motion, but may have matched standing relief."""
    CONTRADICTED = Remark.CONTRADICTED
    """The value is far from what the cell's own shortest pairs agree on."""


VARIABLES: dict[str, tuple[Any, dict[str, Any]]] = {
    **{name: (row.dtype, dict(row.attrs)) for name, row in MAP_VARIABLES.items() if row.coarsening is not None},
    # These two differ from those of a mean map.
    "count": (np.uint16, {"units": "1", "long_name": "pairs of acquisitions with a good vector in this year"}),
    "quality": (np.uint8, describe_quality(Quality)),
}
"""Type and attributes of the variables at full resolution."""
PYRAMID_VARIABLES = VARIABLES | {
    "cells": (np.uint32, {"units": "1", "long_name": "cells of ice at full resolution that were averaged"})
}
"""Type and attributes of the variables at the coarser levels."""


def describe_months(months: int) -> str:
    """Spell the bits of `months` as ranges.

    Examples
    --------
    >>> describe_months(0b100000000111), describe_months(0b000111100000), describe_months(0)
    ('Jan-Mar Dec', 'Jun-Sep', '')
    """
    names = [name[:3].title() for name in MAP_VARIABLES["months"].attrs["flag_meanings"].split()]
    is_seen = [(months >> month) & 1 for month in range(12)]
    starts_and_stops = np.flatnonzero(np.diff([0, *is_seen, 0])).reshape(-1, 2)
    ranges = []
    for start, stop in starts_and_stops:
        if stop - start == 1:
            ranges.append(names[start])
        else:
            ranges.append(f"{names[start]}-{names[stop - 1]}")
    return " ".join(ranges)


def count_levels(grid: GeoBox) -> int:
    """Count the levels of a pyramid, full resolution included; the last is one block.

    Examples
    --------
    >>> [count_levels(GeoBox((100, n), Affine(80, 0, 0, 0, -80, 0), "EPSG:32632")) for n in (128, 129, 1000)]
    [1, 2, 4]
    """
    return 1 + max(0, math.ceil(math.log2(max(grid.shape) / BLOCK_CELLS)))


def grid_of_level(grid: GeoBox, level: int) -> GeoBox:
    """Return the grid of a level; its last row and column may reach beyond the full grid."""
    factor = 2**level
    height, width = (math.ceil(int(n) / factor) for n in grid.shape)
    return GeoBox((height, width), compose_affine(grid.affine, Affine.scale(factor)), grid.crs)


def make_empty(shape: tuple[int, ...], variables: Mapping[str, tuple[Any, Any]] = VARIABLES) -> Values:
    """Return the values of cells that were never computed."""
    values = {}
    for name, (dtype, _) in variables.items():
        if dtype is np.float32:
            values[name] = np.full(shape, np.nan, dtype)
        elif name == "flag":
            values[name] = np.full(shape, flags.NOT_COMPUTED, dtype)
        else:
            values[name] = np.zeros(shape, dtype)
    return values


@dataclass(frozen=True)
class Level:
    """One level of a mosaic, with all that a task needs to read and encode its blocks."""

    store: str
    """Path or URL of the mosaic."""
    number: int
    """0 for full resolution; each further level has cells twice as wide."""
    grid: GeoBox
    """The grid of this level."""
    years: tuple[int, ...]
    """The calendar years along `time`."""
    metadata: dict[str, Any] = field(repr=False)
    """The root object of this level alone."""

    @property
    def variables(self) -> dict[str, tuple[Any, dict[str, Any]]]:
        """Type and attributes of the level's variables."""
        return PYRAMID_VARIABLES if self.number else VARIABLES

    def spans(self, tile: Tile) -> dict[str, list[int]]:
        """Return start and stop of a block along each dimension."""
        spans = {"time": [0, len(self.years)]}
        for dim, index, size in zip(("y", "x"), tile, self.grid.shape, strict=True):
            spans[dim] = [index * BLOCK_CELLS, min((index + 1) * BLOCK_CELLS, int(size))]
        return spans

    def grid_of(self, tile: Tile) -> GeoBox:
        """Return the grid of a block."""
        spans = self.spans(tile)
        return self.grid[slice(*spans["y"]), slice(*spans["x"])]

    def encode(self, tile: Tile, values: Values) -> dict[str, bytes]:
        """Encode a block as objects of the mosaic."""
        objects = encode_block(self.metadata, values, self.spans(tile))
        return {self._prefix + key: data for key, data in objects.items()}

    def list_keys(self, tile: Tile) -> set[str]:
        """Return the keys of the objects of a block."""
        return {f"{self._prefix}{name}/c/0/{tile[0]}/{tile[1]}" for name in self.variables}

    def read(self, tile: Tile, names: Iterable[str] | None = None) -> Values:
        """Read variables of a block; one that was not written reads as never computed."""
        storage = storage_of(self.store)
        spans = self.spans(tile)
        objects = {}
        variables = {name: self.variables[name] for name in names or self.variables}
        for name in variables:
            key = f"{name}/c/0/{tile[0]}/{tile[1]}"
            with suppress(FileNotFoundError):
                objects[key] = storage.get(self._prefix + key)
        values = make_empty(tuple(stop - start for start, stop in spans.values()), variables)
        if objects:
            values |= decode_block(self.metadata, objects, spans)
        return values

    def read_window(self, tiles: Iterable[Tile], rows: slice, columns: slice) -> xr.Dataset:
        """Read a window of the grid into memory. Outside these blocks it reads as never computed."""
        window = _describe(self.grid[rows, columns], self.years, {}, self.metadata["attributes"])
        values = make_empty((len(self.years), window.sizes["y"], window.sizes["x"]), self.variables)
        for tile in tiles:
            block = self.read(tile)
            y = np.arange(*self.spans(tile)["y"]) - rows.start
            x = np.arange(*self.spans(tile)["x"]) - columns.start
            at_y, at_x = np.ix_((y >= 0) & (y < window.sizes["y"]), (x >= 0) & (x < window.sizes["x"]))
            for name, array in values.items():
                array[:, y[at_y], x[at_x]] = block[name][:, at_y, at_x]
        return window.assign({name: (("time", "y", "x"), values[name], self.variables[name][1]) for name in values})

    @property
    def _prefix(self) -> str:
        """The beginning of the keys of this level's objects."""
        return f"{self.number}/" if self.number else ""


def build_mosaic_template(
    store: str, grid: GeoBox, years: tuple[int, ...], attrs: Mapping[str, Any]
) -> tuple[list[Level], dict[str, bytes]]:
    """Return the levels of a mosaic, and all its objects except those of blocks."""
    n_levels = count_levels(grid)
    levels = []
    objects: dict[str, bytes] = {}
    for number in range(n_levels):
        level_grid = grid_of_level(grid, number)
        if number == 0:
            dataset = _describe(level_grid, years, VARIABLES, {**attrs, **_describe_pyramid(grid, n_levels)})
        else:
            dataset = _describe(level_grid, years, PYRAMID_VARIABLES, attrs)
        dataset.encoding = {HAS_LEVELS: number == 0 and n_levels > 1}
        template = build_template(dataset)
        level = Level(store, number, level_grid, years, json.loads(template[ROOT]))
        levels.append(level)
        objects |= {level._prefix + key: data for key, data in template.items()}
    # The root lists the levels too, so that one request opens them all.
    buffers = to_buffers(objects)
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", message=".*[Cc]onsolidated metadata.*")
        zarr.consolidate_metadata(MemoryStore(buffers))
    return levels, objects | {ROOT: buffers[ROOT].to_bytes()}


def _describe_pyramid(grid: GeoBox, n_levels: int) -> dict[str, Any]:
    """Return the attribute by which the root lists the coarser levels.

    The root itself has no name that Zarr allows, and GDAL would show no overview at all if the list had it as ".".
    Nor would it if a level stated its `spatial:shape`.
    """
    layout = []
    for number in range(1, n_levels):
        level: dict[str, Any] = {
            "asset": str(number),
            "spatial:transform": list(grid_of_level(grid, number).affine)[:6],
        }
        if number > 1:
            level |= {"derived_from": str(number - 1), "transform": {"scale": [2.0, 2.0]}}
        layout.append(level)
    return {"multiscales": {"layout": layout, "resampling_method": "average"}}


def _describe(
    grid: GeoBox, years: tuple[int, ...], variables: Mapping[str, tuple[Any, Any]], attrs: Mapping[str, Any]
) -> xr.Dataset:
    """Return a level as a lazy dataset without values."""
    bounds = np.array([[str(year), str(year + 1)] for year in years], "M8[ns]")
    centre = bounds[:, 0] + (bounds[:, 1] - bounds[:, 0]) // 2
    shape = (len(years), *map(int, grid.shape))
    chunks = (len(years), BLOCK_CELLS, BLOCK_CELLS)
    return xr.Dataset(
        {
            name: (
                ("time", "y", "x"),
                da.empty(shape, chunks=chunks, dtype=dtype),
                {**variable_attrs, "grid_mapping": "mapping"},
            )
            for name, (dtype, variable_attrs) in variables.items()
        },
        {
            "time": ("time", centre, {**TIME, "long_name": "centre of the year", "bounds": "time_bnds"}),
            "time_bnds": (("time", "bnds"), bounds),
            "year": ("time", np.array(years, np.int32), {"long_name": "calendar year"}),
            **grids.georeference(grid),
        },
        {
            "Conventions": "CF-1.11",
            "title": "Glacier surface velocity, annual mosaic",
            "kind": "series",
            "method": "annual",
            "year_length_days": grids.YEAR_DAYS,
            ground.LENGTHS: ground.GROUND,
            **attrs,
        },
    )

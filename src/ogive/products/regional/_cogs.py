"""The mosaic as cloud-optimised GeoTIFFs: one file for each year, variable and sheet.

A *sheet* is a square of blocks, cropped to those that hold ice. One task writes all files of a sheet.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from typing import Any, NamedTuple

import numpy as np
import rasterio
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ... import flags
from ...core._attrs import ESTIMATOR
from ...core._storage import storage_of
from ...core._storage.objects import Storage
from ...core._velocity.map_variables import MAP_VARIABLES
from ...formats._own_rasters import PERIOD
from .._layers import ANNUAL_MEANS
from ._store import MosaicStore
from ._tasks import Executor, hash_values, put_if_changed, read_state, renew, write_state
from .layout import BLOCK_CELLS, VARIABLES, Level, Tile

COGS = "cogs"
"""The subfolder of the output, and the name of the stage."""
SHEET_BLOCKS = 32
"""Blocks along the side of a sheet: 4096 cells, or 64 MB for a map of floats."""
NODATA: dict[str, float] = {
    row.name: row.cog_nodata
    for row in sorted(MAP_VARIABLES.values(), key=lambda row: row.name != "v")  # catalogs list the speed first
    if row.cog_nodata is not None
}
"""The variables that are written, and the value of their empty cells."""
_YEARS_IN_MEMORY = 5
"""A block holds all years. Longer series are read several times, so that a task holds 320 MB of blocks at most."""
_FILE_NAME = re.compile(rf"\d+(_r\d+c\d+)?_({'|'.join(NODATA)})\.tif")


class Sheet(NamedTuple):
    """The files of one year and one part of the mosaic."""

    year: int
    name: str
    """Row and column, as in `r02c11`; empty if the mosaic fits on one sheet."""
    grid: GeoBox
    keys: dict[str, str]
    """The file of each variable, relative to the output."""


def renew_cogs(output: Storage, store: MosaicStore, executor: Executor) -> list[Sheet]:
    """Write the sheets whose blocks have changed or whose files are missing, and delete those that no longer exist.

    Returns
    -------
    list of Sheet
        All sheets, by year and name.

    Raises
    ------
    StoreError
        A sheet failed; the others are written.
    """
    level = store.levels[0]
    groups: dict[str, list[Tile]] = defaultdict(list)
    is_small = max(level.grid.shape) <= SHEET_BLOCKS * BLOCK_CELLS
    for row, column in store.tiles:
        groups["" if is_small else f"r{row // SHEET_BLOCKS:02}c{column // SHEET_BLOCKS:02}"].append((row, column))
    sheets = [
        Sheet(year, name, _crop(level.grid, groups[name]), {v: _key_of(year, name, v) for v in NODATA})
        for year in level.years
        for name in sorted(groups)
    ]

    stored = {f"{COGS}/{key}" for key in storage_of(f"{output.name}/{COGS}").objects() if _FILE_NAME.fullmatch(key)}
    for key in sorted(stored.difference(*(sheet.keys.values() for sheet in sheets))):
        output.delete(key)
    lacking = {_task_of(sheet.name) for sheet in sheets if not stored.issuperset(sheet.keys.values())}
    write_state(output, COGS, {task: entry for task, entry in read_state(output, COGS).items() if task not in lacking})

    tasks = {_task_of(name): (output.name, level, name, tiles) for name, tiles in groups.items()}
    inputs = {_task_of(name): hash_values([store.versions[tile] for tile in tiles]) for name, tiles in groups.items()}
    renew(output, COGS, inputs, write_sheet, tasks.__getitem__, executor)
    return sheets


def write_sheet(output: str, level: Level, name: str, tiles: list[Tile]) -> None:
    """Write the files of all years and variables of a sheet."""
    storage = storage_of(output)
    grid = _crop(level.grid, tiles)
    for variable in NODATA:
        for year, values in _read_maps(level, tiles, variable):
            put_if_changed(storage, _key_of(year, name, variable), encode_cog(values, grid, variable, year))


def encode_cog(values: NDArray[Any], grid: GeoBox, variable: str, year: int) -> bytes:
    """Encode a map of a variable (y, x) as a cloud-optimised GeoTIFF."""
    about = VARIABLES[variable][1]
    has_bits = "flag_masks" in about
    with rasterio.MemoryFile() as memory:
        with memory.open(
            driver="COG",
            height=grid.shape.y,
            width=grid.shape.x,
            count=1,
            dtype=values.dtype,
            nodata=NODATA[variable],
            crs=rasterio.CRS.from_user_input(str(grid.crs)),
            transform=grid.affine,
            compress="deflate",
            predictor="yes",
            blocksize=512,
            # Both skip empty cells, so that small glaciers stay visible.
            overview_resampling="mode" if has_bits else "average",
        ) as image:
            image.write(values, 1)
            period = dict(zip(PERIOD, (f"{year}-01-01", f"{year + 1}-01-01"), strict=True))
            image.update_tags(year=year, **period, **{ESTIMATOR: ANNUAL_MEANS})
            image.update_tags(1, long_name=about["long_name"])
            if has_bits:
                masks = " ".join(map(str, about["flag_masks"]))
                image.update_tags(1, flag_masks=masks, flag_meanings=about["flag_meanings"])
            image.set_band_description(1, variable)
            image.set_band_unit(1, about.get("units", ""))
        return bytes(memory.getbuffer())


def _read_maps(level: Level, tiles: list[Tile], variable: str) -> Iterator[tuple[int, NDArray[Any]]]:
    """Yield each year with its map of a variable, on the grid of these blocks."""
    shape = tuple(_crop(level.grid, tiles).shape)
    (top, left) = np.min(tiles, 0)
    for first in range(0, len(level.years), _YEARS_IN_MEMORY):
        years = slice(first, first + _YEARS_IN_MEMORY)
        blocks = {}
        for tile in tiles:
            blocks[tile] = _read_block(level, tile, variable)[years].copy()
        for index, year in enumerate(level.years[years]):
            values = np.full(shape, NODATA[variable], VARIABLES[variable][0])
            for (row, column), block in blocks.items():
                y = (row - top) * BLOCK_CELLS
                x = (column - left) * BLOCK_CELLS
                values[y : y + BLOCK_CELLS, x : x + BLOCK_CELLS] = block[index]
            yield year, values
        blocks.clear()


def _read_block(level: Level, tile: Tile, variable: str) -> NDArray[Any]:
    if variable != "quality":
        return level.read(tile, [variable])[variable]
    values = level.read(tile, ["quality", "flag"])
    is_empty = (values["quality"] == 0) & (values["flag"] == flags.NOT_COMPUTED)
    return np.where(is_empty, np.uint8(NODATA["quality"]), values["quality"])


def _crop(grid: GeoBox, tiles: list[Tile]) -> GeoBox:
    """Return the part of the grid that just holds these blocks."""
    starts = np.min(tiles, 0) * BLOCK_CELLS
    stops = np.minimum((np.max(tiles, 0) + 1) * BLOCK_CELLS, tuple(grid.shape))
    return grid[int(starts[0]) : int(stops[0]), int(starts[1]) : int(stops[1])]


def _key_of(year: int, name: str, variable: str) -> str:
    return f"{COGS}/{year}_{name}_{variable}.tif" if name else f"{COGS}/{year}_{variable}.tif"


def _task_of(name: str) -> str:
    return f"sheet {name}".strip()

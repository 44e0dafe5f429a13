"""The table of a region: one row for each glacier and year, from the cells of the mosaic."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from io import BytesIO
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray

from ... import areas, flags
from ...clean._correlation import correlation_attributes
from ...core._affine import apply_affine
from ...core._inputs.untrusted import parse_error_classes
from ...core._runtime.progress import count_parts
from ...core._runtime.quiet import suppress_log
from ...core._storage._ledger import digest
from ...core._storage.objects import Storage
from ...core._tables.table import escape_formula
from ...errors import StoreError
from ._store import MosaicStore
from ._tasks import Executor, Failure, hash_values, put_if_changed, read_state, write_state
from .layout import MARGIN_M, Level, Quality, Tile, describe_months
from .outlines import Outlines

CSV = "glaciers.csv"
PARQUET = "glaciers.parquet"
MIN_COVER = 0.5
"""Least share of the cells behind a statistic that must have a value."""
MIN_CELLS = 3
"""Least number of them."""
NO_SCENE = "no scene covers it"
NO_PAIR = "no pair in this year"
FAILED = "its unit failed"
TOO_NARROW = f"too narrow: fewer than {MIN_CELLS} cells lie {MARGIN_M:.0f} m inside the ice"
TOO_FEW = "too few matches: less than half of its inner cells have a value"
UNRESOLVED = f"too narrow: most of it is narrower than a chip, or it has fewer than {MIN_CELLS} cells"
TOO_FEW_OF_ALL = "too few matches: less than half of its cells have a value"
"""The reasons for an empty row."""
_STATISTICS = ["v_mean", "v_median", "v_p90", "v_error"]
_WHOLE = ["v_whole", "v_whole_error", "margin_m"]
_SUMMARY = ["covered", *_STATISTICS, "seasonal", "months", "incomplete", "reason"]
_MEASURED = ["id", "year", *_SUMMARY, *_WHOLE]
_COLUMNS = ["id", "year", "area_km2", *_SUMMARY, "lon", "lat", *_WHOLE]
_STAGE = "table"


def renew_table(
    output: Storage,
    store: MosaicStore,
    outlines: Outlines,
    tiles: Mapping[Tile, Sequence[int]],
    executor: Executor,
    *,
    strips: bool = False,
) -> gpd.GeoDataFrame:
    """Compute the rows of glaciers on changed blocks, write the table, and return it.

    `tiles` lists the positions of the outlines on each block. Margins count only if they were matched in `strips`.

    Raises
    ------
    StoreError
        A task failed.
    """
    # 1. A glacier belongs to the task of its first block.
    tiles_of: dict[int, list[Tile]] = defaultdict(list)
    for tile in sorted(tiles):
        for position in tiles[tile]:
            tiles_of[int(position)].append(tile)
    groups: dict[str, list[int]] = defaultdict(list)
    for position in sorted(tiles_of):
        groups["{}.{}".format(*tiles_of[position][0])].append(position)
    ids = outlines.table["id"].to_numpy()
    level = store.levels[0]
    blocks = {name: sorted({tile for k in group for tile in tiles_of[k]}) for name, group in groups.items()}
    shared_inputs = outlines.hash_ice(), correlation_attributes(level.metadata["attributes"])
    inputs = {
        name: hash_values(shared_inputs, ids[group].tolist(), [store.versions[tile] for tile in blocks[name]])
        for name, group in groups.items()
    }
    # 2. Rows with unchanged inputs come from the last table.
    recorded, previous = _read_previous(output)
    todo = [name for name in groups if recorded.get(name) != inputs[name]]
    unchanged = {ids[k] for name in groups.keys() - todo for k in groups[name]}
    parts = [previous[previous["id"].isin(unchanged)]] if unchanged else []
    tasks = (
        (name, (level, blocks[name], ids[groups[name]], outlines.project(np.array(groups[name]), str(level.grid.crs))))
        for name in todo
    )
    for name, rows in count_parts(executor.map(partial(tabulate_glaciers, strips=strips), tasks, len(todo)), len(todo)):
        if isinstance(rows, Failure):
            value = f"block {name}: {rows.message}"
            raise StoreError(output.name, rule="the table was not made", value=value, fix="run the same line again")
        parts.append(rows)
    # 3. In the order of the outlines.
    about = outlines.table.drop(columns="radius").round({"area_km2": 4, "lon": 5, "lat": 5})
    about["geometry"] = outlines.in_degrees(np.arange(len(outlines)))
    measured = pd.concat(parts, ignore_index=True).sort_values("year", kind="stable")
    table = gpd.GeoDataFrame(about.merge(measured, on="id")[[*_COLUMNS, "geometry"]], crs=4326)
    if todo or recorded.keys() != inputs.keys():
        _write(output, table, inputs)
    else:
        put_if_changed(output, CSV, _to_csv(table))
    return table


def _read_previous(output: Storage) -> tuple[dict[str, str], pd.DataFrame]:
    """Return the inputs and the rows of the last table; nothing if it is missing, lacks columns, or was edited."""
    state = read_state(output, _STAGE)
    try:
        data = output.get(PARQUET)
        if digest(data) == state.get("checksum"):
            return state["inputs"], pd.read_parquet(BytesIO(data), columns=_MEASURED)
    except parse_error_classes(FileNotFoundError):
        pass
    return {}, pd.DataFrame()


def _write(output: Storage, table: gpd.GeoDataFrame, inputs: Mapping[str, str]) -> None:
    parquet = BytesIO()
    table.astype(dict.fromkeys(("id", "months", "reason"), object)).to_parquet(parquet, index=False)
    put_if_changed(output, CSV, _to_csv(table))
    put_if_changed(output, PARQUET, parquet.getvalue())
    write_state(output, _STAGE, {"inputs": inputs, "checksum": digest(parquet.getvalue())})


def _to_csv(table: gpd.GeoDataFrame) -> bytes:
    rows = pd.DataFrame(table[_COLUMNS]).assign(id=table["id"].map(escape_formula))
    # The mark lets a spreadsheet read names that are not ASCII.
    return rows.to_csv(index=False, lineterminator="\n").encode(
        "utf-8" if all(map(str.isascii, rows["id"])) else "utf-8-sig"
    )


def tabulate_glaciers(
    level: Level, tiles: Sequence[Tile], ids: Sequence[str], shapes: NDArray[Any], strips: bool = False
) -> pd.DataFrame:
    """Return the rows of some glaciers, which lie on these blocks: the body of a task."""
    west, south, east, north = shapely.total_bounds(shapes)
    columns, rows = apply_affine(~level.grid.affine, np.array([west, east]), np.array([north, south]))
    top, bottom = np.clip(np.floor(rows).astype(int) + np.array([-1, 2]), 0, level.grid.shape[0])
    left, right = np.clip(np.floor(columns).astype(int) + np.array([-1, 2]), 0, level.grid.shape[1])
    mosaic = level.read_window(tiles, slice(top, bottom), slice(left, right))
    whole = np.full((2, len(ids), len(level.years)), np.nan)
    if mosaic["v"].notnull().any():
        with suppress_log():  # the rows give the reasons
            means = areas.mean(mosaic, gpd.GeoSeries(shapes, crs=str(level.grid.crs)), min_cover=MIN_COVER)
        whole[:] = means["v"], means["v_error"]
    table = []
    for number, (name, shape) in enumerate(zip(ids, shapes, strict=True)):
        cells = _select_cells(mosaic, shape, abs(level.grid.resolution.x), strips=strips)
        for k, year in enumerate(level.years):
            of_year = {key: values[k] for key, values in cells.items()}
            row = summarise_cells(**of_year, whole=tuple(whole[:, number, k]), strips=strips)
            table.append({"id": name, "year": year, **row})
    digits = {"covered": 3, "seasonal": 3} | dict.fromkeys([*_STATISTICS, *_WHOLE], 2)
    return pd.DataFrame(table, columns=_MEASURED).round(digits)


def _select_cells(mosaic: xr.Dataset, shape: Any, size: float, *, strips: bool) -> dict[str, NDArray[Any]]:
    """Return the variables (years, cells) of `summarise_cells` inside an outline; `size` is that of a cell."""
    west, south, east, north = shape.bounds
    x = mosaic["x"].values
    y = mosaic["y"].values
    rows = np.flatnonzero((y >= south - size / 2) & (y <= north + size / 2))
    columns = np.flatnonzero((x >= west - size / 2) & (x <= east + size / 2))
    inside = shapely.contains_xy(shape, x[columns], y[rows, None])
    # A glacier between the centres of cells is too narrow, unless the cells around know a better reason.
    at_y, at_x = np.nonzero(inside if inside.any() or max(east - west, north - south) > 2 * size else ~inside)
    names = ("v", "v_error", "flag", "quality", "months")
    cells = {name: mosaic.variables[name].values[:, rows[at_y], columns[at_x]] for name in names}
    if not inside.any():  # they may be a neighbour's
        cells["quality"] |= np.uint8(Quality.RIM * strips)
    return cells


def summarise_cells(
    v: Any, v_error: Any, flag: Any, quality: Any, months: Any, whole: Any = (np.nan, np.nan), strips: bool = False
) -> dict[str, Any]:
    """Return the row of a glacier from its cells of one year, and the mean of the `whole` glacier with its error.

    With `strips`, the margins count in all statistics of a glacier that has too few inner cells.

    `v_error` is the median of the cells' errors: registration, shadows and snow are alike over a glacier.

    Examples
    --------
    >>> speeds, quality = np.array([10.0, 20, 30, 2]), np.array([0, 0, 0, Quality.MARGIN])
    >>> row = summarise_cells(speeds, speeds / 10, np.zeros(4, int), quality, np.full(4, 0b111))
    >>> row["v_median"], row["v_error"], row["covered"], row["months"], row["reason"]
    (20.0, 2.0, 1.0, 'Jan-Mar', '')
    """
    has_value = np.isfinite(v)
    is_ice = (quality & Quality.RIM == 0) & (flag != flags.NOT_COMPUTED)
    is_inner = is_ice & (quality & Quality.MARGIN == 0)
    has_failed = quality & Quality.INCOMPLETE != 0
    is_narrow = strips and is_inner.sum() < MIN_CELLS
    counted = is_ice if is_narrow else is_inner
    row = {"covered": float(has_value.mean()) if v.size else 0.0, "incomplete": bool(has_failed.any())}
    row |= dict.fromkeys(_WHOLE, np.nan)
    used = has_value & counted
    if used.sum() >= max(MIN_CELLS, MIN_COVER * counted.sum()) and (np.isfinite(whole[0]) or not is_narrow):
        speeds = v[used].astype(np.float64)
        mean, error = whole if is_narrow else (speeds.mean(), np.median(v_error[used]))
        row |= {"v_whole": whole[0], "v_whole_error": whole[1], "margin_m": 0.0 if is_narrow else MARGIN_M}
        statistics = mean, np.median(speeds), np.percentile(speeds, 90), error
        # The months that most cells have seen.
        seen = sum(1 << k for k in range(12) if np.mean(months[used] >> k & 1) >= 0.5)
        row |= dict(zip(_STATISTICS, map(float, statistics), strict=True))
        seasonal = float(np.mean(quality[used] & Quality.SEASONAL != 0))
        return row | {"seasonal": seasonal, "months": describe_months(seen), "reason": ""}
    gaps = (counted if counted.sum() >= MIN_CELLS else flag != flags.NOT_COMPUTED) & ~has_value
    causes = {FAILED: has_failed, NO_SCENE: flag == flags.OUTSIDE, NO_PAIR: flag == flags.GAP}
    reason = next((text for text, cause in causes.items() if 2 * (cause & gaps).sum() > gaps.sum()), TOO_FEW)
    if counted.sum() < MIN_CELLS and (reason != NO_SCENE or has_value.any()):
        reason = UNRESOLVED if is_narrow else TOO_NARROW
    elif is_narrow and reason == TOO_FEW:
        reason = UNRESOLVED if 2 * (gaps & (flag == flags.TOO_NARROW)).sum() >= gaps.sum() else TOO_FEW_OF_ALL
    return row | dict.fromkeys([*_STATISTICS, "seasonal"], np.nan) | {"months": "", "reason": reason}

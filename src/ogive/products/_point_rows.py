"""The rows of `export.to_points`, and their files. Rows come as an iterator of tables, one for each block."""

from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr

from .. import flags
from ..core import grid, ground
from ..core._crs import get_transformer
from ..core._tables.table import escape_formula
from ..core.provenance import label_rows
from ..formats._own_rasters import PERIOD
from ..formats._point_tables import describe_table
from ._netcdf import spans

_DATES = ("pair_id", "acquisition_date_img1", "acquisition_date_img2", "mid_date", "time")
_VALUES = ("vx", "vy", "v", "vx_error", "vy_error", "v_error", "count", "flag")
_COLUMN_ORDER = ("name", *_DATES, "x", "y", "lon", "lat", *_VALUES, "correction", *PERIOD)


def tabulate_valid(dataset: xr.Dataset) -> Iterator[pd.DataFrame]:
    """Yield a row for every valid vector, in the chunks of `vx`, so that each chunk is read once."""
    for span in spans(dataset["vx"]):
        yield _tabulate(dataset.isel(span), dataset, valid_only=True)


def tabulate_named(cells: xr.Dataset, dataset: xr.Dataset) -> Iterator[pd.DataFrame]:
    """Yield one table with a row for every time, valid or not, of some `cells` of a dataset along `name`."""
    yield _tabulate(cells, dataset, valid_only=False)


def _tabulate(block: xr.Dataset, whole: xr.Dataset, *, valid_only: bool) -> pd.DataFrame:
    """Compute the rows of a block, or of named cells, of the dataset `whole`."""
    if "time_bnds" in block.variables:
        bounds = block["time_bnds"].transpose(..., "time", missing_dims="ignore")
        block = block.assign({name: bounds[k].variable for k, name in enumerate(PERIOD)})
    names = [name for name in (*_DATES, *_VALUES, *PERIOD, "stable_shift_flag") if name in block.variables]
    block = block[names].compute()
    sizes = {dim: block.sizes[dim] for dim in ("name", "mid_date", "time", "y", "x") if dim in block.dims}
    names += ["y", "x"]
    if "name" in sizes:
        names.append("name")
    # These are views in the shape of the block; only the rows that are kept are copied.
    columns = {name: block.variables[name].set_dims(sizes).values for name in names}  # type: ignore[no-untyped-call]
    if valid_only:
        keep = np.isfinite(columns["vx"]) & np.isfinite(columns["vy"])
        if "flag" in columns:
            keep &= ~flags.invalid(columns["flag"])
    else:
        keep = np.ones(columns["vx"].shape, np.bool_)
    table = pd.DataFrame({name: values[keep] for name, values in columns.items()})
    geobox = grid.geobox_of(whole)
    if not ground.is_picture_grid(geobox):
        lon, lat = get_transformer(str(geobox.crs), 4326).transform(table["x"].to_numpy(), table["y"].to_numpy())
        table["lon"] = np.round(lon, 7)
        table["lat"] = np.round(lat, 7)
    if label := label_rows(whole):
        if "stable_shift_flag" in table:
            table["correction"] = np.where(table["stable_shift_flag"] == 0, "uncorrected", "corrected")
        else:
            table["correction"] = label
        table["correction"] = table["correction"].astype("string")  # also in a block without rows
    return describe_table(table[[name for name in _COLUMN_ORDER if name in table]], whole)


def write_csv(tables: Iterator[pd.DataFrame], path: Path) -> None:
    """Write tables one below the other as CSV. Text that a spreadsheet would compute is escaped in the tables."""
    for k, table in enumerate(tables):
        for column in table.select_dtypes(["object", "string"]):
            table[column] = table[column].map(escape_formula, na_action="ignore")
        table.to_csv(path, mode="a", header=k == 0, index=False, date_format="%Y-%m-%dT%H:%M:%S.%f")


def write_parquet(tables: Iterator[pd.DataFrame], path: Path) -> None:
    """Write tables one below the other as Parquet, with the column types of the first."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    first = pa.Table.from_pandas(next(tables), preserve_index=False)
    with pq.ParquetWriter(path, first.schema) as out:
        out.write_table(first)
        for table in tables:
            out.write_table(pa.Table.from_pandas(table, schema=first.schema, preserve_index=False))

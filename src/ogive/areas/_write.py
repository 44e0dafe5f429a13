"""Tables of places as files: CSV, GeoPackage or GeoParquet."""

from io import BytesIO
from pathlib import Path

import geopandas as gpd
import pandas as pd
import pyogrio

from .._advice import advise
from ..core._inputs.arguments import accepts_text
from ..core._storage.saving import saving
from ..core._tables.table import escape_formula
from ..errors import ParameterError, StoreError
from ..formats._pictures import export_crs

TABLE_SUFFIXES = (".csv", ".gpkg", ".parquet")
"""The formats that `write_table` writes."""


@accepts_text
def write_table(table: pd.DataFrame, path: str | Path, *, overwrite: bool | None = None) -> Path:
    """Write the result of `table` or `change_table` to a file, which appears whole or not at all.

    CSV is UTF-8 and has no geometry. A name that a spreadsheet would compute, such as `=1+1`, gets an apostrophe in
    front. If the errors rest on cautious assumptions, a last column `error_note` says so in the first row.

    Parameters
    ----------
    table : GeoDataFrame
    path : path
        Ends in `.csv`, `.gpkg` (GeoPackage) or `.parquet` (GeoParquet).
    overwrite : bool, optional
        True replaces whatever is at the path, False nothing. Default: only an earlier export that is unchanged.

    Returns
    -------
    Path

    Raises
    ------
    ParameterError
        Another suffix, or no table.
    StoreError
        The path must not be replaced or cannot be written, or its folder is missing.

    Examples
    --------
    >>> import tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     write_table(pd.DataFrame({"name": ["=A1"], "v": [-2.5]}), f"{folder}/a.csv").read_text("utf-8-sig").split()
    ['name,v', "'=A1,-2.5"]
    """
    target = Path(path)
    suffix = target.suffix.lower()
    if suffix not in TABLE_SUFFIXES:
        raise ParameterError("path", rule=f"must end in {', '.join(TABLE_SUFFIXES)}", value=str(path))
    required_type = pd.DataFrame if suffix == ".csv" else gpd.GeoDataFrame
    if not isinstance(table, required_type):
        fix = advise("pass what {ogive.areas.table} or change_table returns")
        raise ParameterError("table", rule="must be a GeoDataFrame", value=type(table).__name__, fix=fix)
    if target.is_dir():
        raise StoreError(str(target), rule="is a folder", fix="choose another path")
    rows: gpd.GeoDataFrame = table.copy()
    if suffix != ".csv" and rows.crs is not None:
        rows = rows.set_crs(export_crs(rows.crs), allow_override=True)
    note = table.attrs.get("error_note")
    if note and len(rows):
        rows["error_note"] = [note] + [""] * (len(rows) - 1)
    try:
        with saving(target, overwrite) as part:
            if suffix == ".csv":
                _write_csv(rows, part)
            elif suffix == ".gpkg":
                memory = BytesIO()  # GDAL does not report every write that fails
                rows.to_file(memory, layer="areas", driver="GPKG", index=False)
                part.write_bytes(memory.getbuffer())
            else:
                rows.to_parquet(part, index=False)
    except StoreError:
        raise
    except (OSError, pyogrio.errors.DataSourceError, pyogrio.errors.DataLayerError) as error:
        fix = "check the room on the disk and your permission"
        raise StoreError(str(target), rule="cannot be written", value=error, fix=fix) from error
    return target


def _write_csv(rows: pd.DataFrame, path: Path) -> None:
    geometries = [name for name in rows if rows[name].dtype.name == "geometry"]
    rows = pd.DataFrame(rows.drop(columns=geometries))
    for column in rows.select_dtypes(["object", "string", "category"]):
        rows[column] = rows[column].map(lambda cell: escape_formula(cell) if isinstance(cell, str) else cell)
    # The byte order mark lets a spreadsheet read names that are not ASCII.
    rows.to_csv(path, index=False, date_format="%Y-%m-%dT%H:%M:%S", encoding="utf-8-sig")

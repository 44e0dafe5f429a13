"""The files of a run for other programs: its mean map as a GeoTIFF, and the table of its glaciers.

Users may give their own files the same names, so a run replaces or deletes only files that a run has written.
"""

import logging
from contextlib import suppress

import pandas as pd
import rasterio
import xarray as xr

from ... import areas
from ...core._runtime.quiet import suppress_log
from ...core._storage.paths import AnyPath, delete_file, reading, writing
from ...export import to_geotiff
from .glaciers import COLUMNS, OPTIONAL_COLUMNS

log = logging.getLogger("ogive")

GEOTIFF = "speed.tif"
GLACIERS = "glaciers.csv"
BANDS = ("v", "vx", "vy", "v_error", "vx_error", "vy_error", "quality", "count")
_TITLE = "Mean velocity of a run of ogive"


def write_exports(output: AnyPath, mean: xr.Dataset, glaciers: pd.DataFrame | None) -> None:
    """Write the mean map as a GeoTIFF, and the table of glaciers. Without `glaciers`, delete an earlier run's table."""
    if _may_write(output / GEOTIFF):
        with suppress_log(), writing(output / GEOTIFF) as path:  # the run has already warned of uncorrected pairs
            to_geotiff(mean.assign_attrs(title=_TITLE), path, variable=BANDS, overwrite=True)
    if glaciers is None:
        if is_export(output / GLACIERS):
            delete_file(output / GLACIERS)
    elif _may_write(output / GLACIERS):
        with writing(output / GLACIERS) as path:
            areas.write_table(glaciers, path, overwrite=True)


def list_exports(output: AnyPath) -> list[str]:
    """Return the names of the exports that a run has written into this folder."""
    return [name for name in (GEOTIFF, GLACIERS) if is_export(output / name)]


def is_export(path: AnyPath) -> bool:
    """Test whether a run wrote this file, by the title of the GeoTIFF or the header of the table."""
    with suppress(OSError), reading(path) as local:
        if path.name == GLACIERS:
            with local.open(encoding="utf-8-sig", errors="replace") as file:
                header = file.readline().rstrip().split(",")
            required_columns = tuple(name for name in header if name not in OPTIONAL_COLUMNS)
            return required_columns == COLUMNS
        with rasterio.open(local) as image:
            return bool(image.tags().get("title") == _TITLE)
    return False


def _may_write(path: AnyPath) -> bool:
    """Return True unless the path holds a file of the user's own; warn in that case."""
    if path.exists() and not is_export(path):
        log.warning("%s is not from a run, so it stays as it is. Fix: rename it, and write the report again", path)
        return False
    return True

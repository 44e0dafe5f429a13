"""The files of a run for other programs: its mean map as a GeoTIFF, and the table of its glaciers."""

import pandas as pd
import xarray as xr

from ... import areas
from ...core._runtime.quiet import suppress_log
from ...core._storage.paths import AnyPath
from ...export import to_geotiff
from .._own_files import delete_own, writing_own

GEOTIFF = "speed.tif"
GLACIERS = "glaciers.csv"
BANDS = ("v", "vx", "vy", "v_error", "vx_error", "vy_error", "quality", "count")
_TITLE = "Mean velocity of a run of ogive"


def write_exports(output: AnyPath, mean: xr.Dataset, glaciers: pd.DataFrame | None) -> None:
    """Write the mean map as a GeoTIFF, and the table of glaciers. Without `glaciers`, delete an earlier run's table."""
    with suppress_log(), writing_own(output, GEOTIFF) as path:  # the run has already warned of uncorrected pairs
        to_geotiff(mean.assign_attrs(title=_TITLE), path, variable=BANDS)
    if glaciers is None:
        delete_own(output, [GLACIERS])
        return
    with writing_own(output, GLACIERS) as path:
        areas.write_table(glaciers, path)

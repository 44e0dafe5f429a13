"""The GeoTIFFs of `export.to_geotiff`: bands with names, for one time or several, and tags for global attributes."""

from collections import defaultdict
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr

from .. import flags
from ..core import grid, ground
from ..core._attrs import ESTIMATOR, TIME
from ..core._datasets.values import decode, decode_values
from ..core._tables.units import unit_of
from ..errors import StoreError
from ._file_names import component_of
from ._grids import on_grid
from ._readings import Given, periods

PERIOD = ("first_date", "last_date")
"""Tags with the dates of a map, or of a band."""
_TAGS = (ESTIMATOR, "vertical_datum", "reference_time", "time_coverage_start", "time_coverage_end", ground.LENGTHS)
_CHUNK_CELLS = 512


def read_tags(tags: Mapping[Any, Any]) -> dict[str, str]:
    """Return the tags that say what the values mean, as global attributes."""
    kind = ("kind",) if str(tags.get("kind")).startswith("ogive.") else ()
    period = {f"time_coverage_{end}": str(tags[tag]) for end, tag in zip(("start", "end"), PERIOD) if tag in tags}
    return period | {name: str(tags[name]) for name in (*_TAGS, *kind) if name in tags}


def split_dates(raw: xr.Dataset, path: str) -> list[xr.Dataset]:
    """Return the bands of each date as if they were a file of their own; any other file whole."""
    if not all({"variable", *PERIOD} <= band.attrs.keys() for band in raw.data_vars.values()):
        return [raw]
    by_variable = defaultdict(list)
    for band in raw.data_vars.values():
        by_variable[band.attrs["variable"]].append(band.assign_attrs(long_name=band.attrs["variable"]))
    dates, *others = ([{tag: band.attrs[tag] for tag in PERIOD} for band in bands] for bands in by_variable.values())
    if any(other != dates for other in others):
        rule = "must have bands of the same dates for each variable"
        raise StoreError(path, rule=rule, value=list(by_variable), fix="export it again")
    return [
        xr.Dataset({band.name: band for band in bands}, attrs=raw.attrs | period)
        for period, *bands in zip(dates, *by_variable.values(), strict=True)
    ]


def is_own_maps(raw: xr.Dataset) -> bool:
    """Return whether a GeoTIFF is an export without vectors, such as one of speed, thickness or strain."""
    names = [str(band.attrs.get("variable", band.attrs.get("long_name", ""))) for band in raw.data_vars.values()]
    return (
        bool({"provenance", "composite", ESTIMATOR} & raw.attrs.keys())
        and all(names)
        and not any(map(component_of, names))
    )


def open_own_maps(raw: xr.Dataset, path: str, given: Given) -> xr.Dataset:
    """Return the bands of such an export as lazy maps with their names; along `time` if it has several dates."""
    given.assert_unneeded(path)
    box, raw = on_grid(raw, path)
    parts = split_dates(raw, path)
    layers = [xr.Dataset({band.attrs["long_name"]: _read_band(band, path) for band in p.values()}) for p in parts]
    out = layers[0]
    if len(layers) > 1:
        bounds = periods([[part.attrs[tag] for tag in PERIOD] for part in parts], len(parts))
        middle = bounds[:, 0] + (bounds[:, 1] - bounds[:, 0]) // 2
        times = {"time": ("time", middle, {**TIME, "bounds": "time_bnds"}), "time_bnds": (("time", "bnds"), bounds)}
        out = xr.concat(layers, "time").assign_coords(times)
    return decode_values(
        out.assign_coords(grid.georeference(box)).assign_attrs(read_tags(raw.attrs)), path, strict=False
    )


def _read_band(band: xr.DataArray, path: str) -> xr.Variable:
    data = decode(band.variable, path).chunk(_CHUNK_CELLS).data
    unit = unit_of(band.attrs)
    if band.attrs["long_name"] == "flag":
        data = np.where(np.isnan(data), flags.OUTSIDE, data).astype(np.uint16)
    return xr.Variable(band.dims, data, {"grid_mapping": "mapping", **({"units": unit} if unit else {})})

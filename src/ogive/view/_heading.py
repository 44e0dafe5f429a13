"""A few lines that say what a dataset is. No map is read for them."""

import pandas as pd
import xarray as xr

from ..core import grid, ground
from ..core._runtime.words import format_count
from ..core.blocks import find_jobs
from ..errors import OgiveError

_DATES = ("acquisition_date_img1", "acquisition_date_img2", "time_bnds")
_COVERAGE = ("time_coverage_start", "time_coverage_end")
_COUNTED = {"mid_date": "pair", "time": "date"}


def describe_dataset(dataset: xr.Dataset) -> list[str]:
    """Return the place, the period and the variables with their units, as far as the dataset still has them."""
    lines = [_describe_place(dataset), _describe_period(dataset), _describe_units(dataset)]
    if find_jobs(dataset):
        lines.append("Nothing is computed yet: og.explain tells the cost, and og.write computes it.")
    return [line for line in lines if line]


def _describe_place(dataset: xr.Dataset) -> str:
    try:
        geobox = grid.geobox_of(dataset)
    except OgiveError:  # a selection of points, or a mean over the map
        return ""
    box = geobox.boundingbox
    size = f"{box.span_x / 1000:.1f} x {box.span_y / 1000:.1f} km in cells of {abs(geobox.resolution.x):.4g} m"
    if ground.is_picture_grid(geobox):
        return f"Place: {size}"
    lon, lat = geobox.extent.centroid.to_crs("EPSG:4326").coords[0]
    return f"Place: {abs(lat):.2f}° {'S' if lat < 0 else 'N'}, {abs(lon):.2f}° {'W' if lon < 0 else 'E'}; {size}"


def _describe_period(dataset: xr.Dataset) -> str:
    dates = [date for name in _DATES if name in dataset.variables for date in dataset[name].values.ravel()]
    if not dataset.sizes.keys() & _COUNTED:
        dates = dates or [dataset.attrs[name] for name in _COVERAGE if name in dataset.attrs]
    known = pd.to_datetime(dates, errors="coerce", utc=True).dropna()
    if known.empty:
        return ""
    counts = [format_count(dataset.sizes[name], word) for name, word in _COUNTED.items() if name in dataset.dims]
    return "; ".join([f"Period: {known.min():%Y-%m-%d} to {known.max():%Y-%m-%d}", *counts])


def _describe_units(dataset: xr.Dataset) -> str:
    """Name the maps that have the unit of the first one."""
    units = {str(name): values.attrs.get("units") for name, values in dataset.items() if {"y", "x"} <= {*values.dims}}
    unit = units.get("v") or next(filter(None, units.values()), None)
    if unit is None:
        return ""
    names = sorted((name for name in units if units[name] == unit), key=lambda name: (len(name), name))
    return f"Unit: {unit}, of {', '.join(names[:6])}"

"""Check that `vx` and `vy` point along the axes of the map that their cells are on.

Raster libraries reproject cells and leave their values unchanged. The global attribute `projection` then
still names the map along whose axes the components were measured.
"""

import logging
from typing import Any

import numpy as np
import pyproj
import xarray as xr
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...errors import GridError
from .. import grid
from .._crs import find_epsg, get_transformer

log = logging.getLogger("ogive")

MAX_TURN_DEGREES = 0.1
"""Axes that differ by less count as parallel, as in the two halves of a UTM zone, or in one zone with two datums."""
_NO_CODE = ("", "None")
"""The values of `projection` for a coordinate system without an EPSG code."""
_FIX = (
    advise(
        "use {ogive.regrid(velocity, like)} or {ogive.fuse([velocity], like=like)} on the data as "
        "they were, which turn the vectors"
    )
    + "; if you have turned them yourself, set attrs['projection'] to the new EPSG code"
)


def projection_attribute(geobox: GeoBox) -> dict[str, str]:
    """Return the global attribute that records the map along whose axes components are given."""
    return {"projection": str((geobox.crs and find_epsg(str(geobox.crs))) or "")}


def check_directions(dataset: Any, name: str = "velocity", *, warn: bool = False) -> None:
    """Refuse, or warn of, a dataset that was reprojected without turning its vectors.

    Raises
    ------
    GridError
    """
    if not isinstance(dataset, xr.Dataset) or "projection" not in dataset.attrs or not {"vx", "vy"} & set(dataset):
        return
    if problem := _describe_turn(dataset):
        error = GridError(name, rule="was reprojected, but vx and vy were not turned", value=problem, fix=_FIX)
        if not warn:
            raise error
        log.warning("%s", error)


def _describe_turn(dataset: xr.Dataset) -> str:
    """Describe how the axes of the components differ from those of the cells; "" if they agree or are unknown."""
    recorded = str(dataset.attrs["projection"]).removeprefix("EPSG:").removesuffix(".0")
    if "mapping" in dataset.variables and str(dataset["mapping"].attrs.get("spatial_epsg")) == recorded:
        return ""
    try:
        geobox = grid.geobox_of(dataset)
        current = projection_attribute(geobox)["projection"]
        if recorded in _NO_CODE:
            return current and f"components on a map without an EPSG code, cells on EPSG:{current}"
        if recorded == current or not recorded.isdigit():
            return ""
        angle = _largest_turn(geobox, f"EPSG:{recorded}")
    except (GridError, pyproj.exceptions.ProjError):
        return ""
    cells = f"EPSG:{current}" if current else "another map"
    text = f"components on EPSG:{recorded}, cells on {cells}, up to {angle:.1f} degrees apart"
    return text if angle > MAX_TURN_DEGREES else ""


def _largest_turn(geobox: GeoBox, other: str) -> float:
    """Return the largest angle between the y axes of a grid and of another map, at the corners of the grid [degree]."""
    left, bottom, right, top = geobox.boundingbox.bbox
    x = np.array([left, left, right, right])
    y = np.array([bottom, top, bottom, top])
    transformer = get_transformer(str(geobox.crs), other)
    (x0, y0), (x1, y1) = (transformer.transform(x, y + step) for step in (0.0, abs(geobox.resolution.y)))
    with np.errstate(invalid="ignore"):
        angles = np.degrees(np.abs(np.arctan2(x1 - x0, y1 - y0)))
    return float(np.nan_to_num(angles, nan=180.0).max())

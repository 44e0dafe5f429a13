"""The argument `reference` in any form -> a position in the stack, a DEM on its grid, or points in its pixels."""

from dataclasses import dataclass
from os import PathLike
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from odc.geo.geobox import GeoBox
from odc.geo.overlap import compute_reproject_roi
from scipy import ndimage

from ..._advice import advise
from ...core import grid as grids
from ...core._affine import apply_affine
from ...core._crs import get_transformer
from ...core._datasets.values import LENGTH, decode_array
from ...core._datasets.when import read_position
from ...core._dates.values import parse_span
from ...core._files import expand_home
from ...cube._io.rasters import warp
from ...errors import ItemError, OgiveError, ParameterError, join_names
from ..altimetry import convert_points, locate_on_map, open_result
from ..datums import assert_comparable, datum_of, datum_shift
from ..dems import open_dems
from .comparing import Points
from .moving import Heights
from .reading import Box, WindowedArray, find_footprint, read_boxes
from .sample import Layer

_RASTER_SUFFIXES = (".tif", ".tiff", ".vrt", ".hgt", ".img", ".jp2", ".asc", ".dem")
_DAY_NS = 86_400 * 10**9
_FORMS = "pass a position such as 0, the date or the scene_id of a DEM, a raster file, or the result of read_altimetry"


class Reference(NamedTuple):
    """The target to which the DEMs are aligned, and its name. A target of None leaves the choice open."""

    target: int | Layer | Points | None
    name: str = ""


def read_reference(reference: Any, dems: xr.Dataset, names: list[str], geoid: Any) -> Reference:
    """Read the reference; the heights of another DEM or of points are converted to the datum of the stack.

    Raises
    ------
    ParameterError
        It names no DEM of the stack or several, or only one of the two datums is known.
    """
    if reference is None:
        return Reference(None)
    if isinstance(reference, str) and names.count(reference) == 1:
        return Reference(names.index(reference), reference)
    if isinstance(reference, pd.DataFrame):
        return _read_points(reference, dems, geoid)
    if isinstance(reference, xr.Dataset | xr.DataArray) and {"y", "x"} <= set(reference.dims):
        return _read_dem(reference, "the reference DEM", dems, geoid)
    if isinstance(reference, pystac.Item | pystac.ItemCollection | list | tuple) or _is_file(reference):
        return _read_files(reference, dems, geoid)
    position = _find_position(reference, dems, names)
    return Reference(position, names[position])


def _is_file(reference: Any) -> bool:
    if not isinstance(reference, str):
        return isinstance(reference, PathLike)
    return Path(reference).suffix[1:2].isalpha() or Path(expand_home(reference)).exists()


def _find_position(reference: Any, dems: xr.Dataset, names: list[str]) -> int:
    count = len(names)
    if not isinstance(reference, bool) and (position := read_position(reference, dems)) is not None:
        if not -count <= position < count:
            rule = f"must be the position of one of the {count} DEMs"
            raise ParameterError("reference", rule=rule, value=position, fix="count from 0, or give a date")
        return position % count
    try:
        span = parse_span(reference.values if isinstance(reference, xr.DataArray) else reference, "reference")
    except OgiveError:
        rule = "must be a DEM or points"
        raise ParameterError("reference", rule=rule, value=repr(reference), fix=_FORMS) from None
    times = dems["time"].values.astype("datetime64[ns]").astype(np.int64)
    (matches,) = np.nonzero((times >= span.start) & (times < max(span.end, span.start + 1)))
    if not matches.size and span.start % _DAY_NS == 0:  # a date as an instant at midnight
        (matches,) = np.nonzero(times // _DAY_NS == span.start // _DAY_NS)
    if matches.size != 1:
        value = f"{matches.size} DEMs of {reference}"
        fix = f"name one of {join_names([names[k] for k in matches] or names)}"
        raise ParameterError("reference", rule="must be the date of one DEM", value=value, fix=fix)
    return int(matches[0])


def _read_files(source: Any, dems: xr.Dataset, geoid: Any) -> Reference:
    """Read rasters, a store or files of points."""
    first = source[0] if isinstance(source, list | tuple) and source else source
    if isinstance(first, str | PathLike):
        path = Path(expand_home(str(first).split("?")[0]))
        if path.suffix == ".zarr":
            return _read_dem(open_result(source), path.stem, dems, geoid)
        has_rasters = path.is_dir() and any(file.suffix.lower() in _RASTER_SUFFIXES for file in path.iterdir())
        if not has_rasters and path.suffix.lower() not in _RASTER_SUFFIXES:
            return _read_points(source, dems, geoid)
    try:
        dem = open_dems(source, grid=dems, geoid=geoid)
    except ItemError as error:
        # A reference needs no date. Any other fault is raised again.
        dates = ["2000-01-01"] * (len(source) if first is not source else 1)
        try:
            dem = open_dems(source, grid=dems, geoid=geoid, dates=dates)
        except ParameterError:  # a folder or a pattern takes no list of dates
            raise error from None
    return _read_dem(dem, str(dem["scene_id"].values[0]), dems, geoid)


def _read_points(source: Any, dems: xr.Dataset, geoid: Any) -> Reference:
    points = convert_points(source, datum_of(dems), geoid)
    geobox = grids.geobox_of(dems)
    columns, rows = (np.asarray(part) - 0.5 for part in apply_affine(~geobox.affine, *locate_on_map(points, dems)))
    heights = points["elevation"].to_numpy(np.float64)
    is_inside = (rows > -0.5) & (rows < geobox.height - 0.5) & (columns > -0.5) & (columns < geobox.width - 0.5)
    is_inside &= np.isfinite(heights)
    return Reference(Points(rows[is_inside], columns[is_inside], heights[is_inside]), "points")


def _read_dem(source: xr.Dataset | xr.DataArray, name: str, dems: xr.Dataset, geoid: Any) -> Reference:
    heights = source.get("elevation") if isinstance(source, xr.Dataset) else source
    if heights is None or heights.size != heights.sizes["y"] * heights.sizes["x"]:
        value = "no variable elevation" if heights is None else dict(heights.sizes)
        raise ParameterError(
            "reference", rule="must be one DEM", value=value, fix=advise("select one, as in {isel(time=0)}")
        )
    heights = heights.squeeze([dim for dim in heights.dims if dim not in ("y", "x")])
    assert_comparable(datum_of(dems), datum_of(source), "DEMs", "reference")
    heights = decode_array(heights, "reference", LENGTH)
    geobox = grids.geobox_of(dems)
    datums = (datum_of(source), datum_of(dems))
    is_on_grid = grids.geobox_of(source) == geobox
    footprint = find_footprint(heights.variable, geobox)
    variable = OtherDem(heights, geobox, is_on_grid, datums, geoid).as_variable()
    return Reference(Layer(name, heights.variable if is_on_grid and len({*datums}) == 1 else variable, footprint), name)


@dataclass(eq=False)
class OtherDem(WindowedArray):
    """A DEM on the grid and above the datum of a stack; `datums` are its own and the stack's."""

    heights: xr.DataArray
    geobox: GeoBox
    is_on_grid: bool
    datums: tuple[str, str]
    geoid: Any
    dtype = np.dtype(np.float32)

    def __post_init__(self) -> None:
        self.shape = self.geobox.shape.yx

    def read(self, layer: int, box: Box) -> Heights:
        """Resample and convert a window."""
        top, left, height, width = box
        window = self.geobox[top : top + height, left : left + width]
        if self.is_on_grid:
            (heights,) = read_boxes(self.heights.variable, [box])
        else:
            heights = self._resample(window)
        if self.datums[0] == self.datums[1]:
            return heights
        # A geoid is smooth: it is evaluated at every 16th pixel.
        nodes = [np.linspace(0.5, size - 0.5, 2 + size // 16) for size in (height, width)]
        x, y = apply_affine(window.affine, *np.meshgrid(nodes[1], nodes[0]))
        shifts = datum_shift(*get_transformer(str(window.crs), 4326).transform(x, y), *self.datums, self.geoid)
        zoom = height / shifts.shape[0], width / shifts.shape[1]
        return np.asarray(heights + ndimage.zoom(shifts, zoom, order=1, mode="nearest"), np.float32)

    def _resample(self, window: GeoBox) -> Heights:
        own = grids.geobox_of(self.heights)
        rows, columns = compute_reproject_roi(own, window, padding=4).roi_src
        if rows.stop <= rows.start or columns.stop <= columns.start:
            return np.full(window.shape.yx, np.nan, np.float32)
        box = rows.start, columns.start, rows.stop - rows.start, columns.stop - columns.start
        (values,) = read_boxes(self.heights.variable, [box])
        return warp(values, own[rows, columns].affine, own.crs, window, "bilinear", 1.0)

"""Masks on a grid from outlines: glacier ice and stable ground.

Vector data are reprojected to the grid and rasterised by cell centres, so a mask belongs to exactly one grid and
`correct.stable_ground` can insist on it.
"""

import logging
from os import PathLike
from typing import Any

import geopandas as gpd
import numpy as np
import odc.geo.xr  # noqa: F401, .odc of arrays
import pyproj
import rasterio.errors
import rasterio.features
import rioxarray
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox

from ._advice import advise
from .core import grid as grids
from .core import ground
from .core._datasets import standard_input
from .core._datasets.values import LENGTH, decode_array
from .core._velocity.rock_check import IS_ROCK
from .cube._clip import resample_elevations
from .cube._masks import (
    REFERENCE_CHIP,
    REFERENCE_PIXEL,
    as_shapes,
    describe_narrow_glaciers,
    image_pixel,
    mask_inside,
    place_mask,
    rasterize_counted,
)
from .errors import MaskError, ParameterError

log = logging.getLogger("ogive")

NO_GROUND_LEFT = "the masks cover everything: no stable ground is left"


@standard_input(directions="unused")
def outlines(
    source: Any,
    grid: xr.Dataset | xr.DataArray | GeoBox,
    *,
    crs: Any = None,
    buffer: float = 0.0,
    all_touched: bool = False,
    outlines: Any = None,
) -> xr.DataArray:
    """Rasterise polygons on a grid.

    Parameters
    ----------
    source : path, GeoDataFrame, GeoSeries, mask or anything of `areas.read_places`
        Vector file (GeoPackage, Shapefile, GeoJSON, OGR_GMT, ...), a table, an RGI id, a geometry or box in degrees or
        map coordinates. Lines that meet form a polygon, with the rings inside it as holes. A raster is
        inside where it is not zero; for pictures without a georeference, an image of their size is inside where white.
    grid : xr.Dataset, xr.DataArray or GeoBox
        Cube, velocity, series, mask, or a grid. It may also come first, as in `stable`.
    crs : optional
        Coordinate system of a source that declares none.
    buffer : float
        Grow (or, negative, shrink) the polygons by so much [m on the ground]; the grid must then be projected.
    all_touched : bool
        Every cell that a polygon touches, instead of those whose centre is inside.
    outlines : path or GeoDataFrame, optional
        The inventory in which an RGI id is looked up.

    Returns
    -------
    xr.DataArray
        bool (y, x), True inside, with the coordinates and the mapping of the grid.

    Raises
    ------
    MaskError
        The source has no coordinate system, no polygon, or none on the grid.
    ParameterError
        A buffer on a grid in degrees.

    Examples
    --------
    >>> from affine import Affine
    >>> box = GeoBox((4, 4), Affine(10, 0, 600000, 0, -10, 5000040), "EPSG:32632")
    >>> square = gpd.GeoSeries([shapely.box(600000, 5000000, 600020, 5000020)], crs="EPSG:32632")
    >>> outlines(square, box).values.astype(int)
    array([[0, 0, 0, 0],
           [0, 0, 0, 0],
           [1, 1, 0, 0],
           [1, 1, 0, 0]])
    """
    return mask_inside(*_in_order(source, grid), crs=crs, buffer=buffer, all_touched=all_touched, inventory=outlines)


def _in_order(source: Any, grid: Any) -> tuple[Any, Any]:
    """Return the source and the grid, which may have come in either order."""
    can_be_grid = isinstance(grid, xr.Dataset | xr.DataArray | GeoBox)
    is_swapped = isinstance(source, xr.Dataset | GeoBox) or (isinstance(source, xr.DataArray) and not can_be_grid)
    return (grid, source) if is_swapped else (source, grid)


@standard_input(directions="unused")
def ice(
    source: Any, grid: xr.Dataset | xr.DataArray | GeoBox, *, crs: Any = None, buffer: float = 0.0, outlines: Any = None
) -> xr.DataArray:
    """Rasterise glacier outlines as `outlines` does, and take an inventory as it is downloaded.

    The files of a folder and the layers of a file are joined, without debris, lakes, rock, centre lines and labels. Of
    several surveys of a glacier, the one nearest to the dates of the grid counts; for a grid without dates, the latest.

    Examples
    --------
    >>> from affine import Affine
    >>> box = GeoBox((4, 4), Affine(10, 0, 600000, 0, -10, 5000040), "EPSG:32632")
    >>> glacier = gpd.GeoSeries([shapely.box(600000, 5000000, 600020, 5000020)], crs="EPSG:32632")
    >>> int(ice(glacier, box).sum()), int(ice(glacier, box, buffer=10.0).sum())
    (4, 9)
    """
    mask = mask_inside(*_in_order(source, grid), crs=crs, buffer=buffer, inventory=outlines, is_ice=True)
    mask.name = "ice"
    mask.attrs["long_name"] = "glacier ice"
    return mask


@standard_input(directions="unused")
def stable(
    grid: xr.Dataset | xr.DataArray | GeoBox,
    *,
    ice: Any = None,
    rock: Any = None,
    water: Any = None,
    crs: Any = None,
    buffer: float | None = None,
    dem: Any = None,
    max_slope: float = 30.0,
    outlines: Any = None,
    moving: xr.Dataset | xr.DataArray | None = None,
) -> xr.DataArray:
    """Mask the stable ground: rock, or everything off the ice, without water and steep slopes.

    It warns if the ice is narrower than the square chips of these matches, because such ice reads too slow.

    Parameters
    ----------
    grid : xr.Dataset, xr.DataArray or GeoBox
    ice, rock, water : optional
        Sources as in `ice` and `outlines`; at least ice or rock. With rock, only rock counts as stable. There may be no
        water.
    crs : optional
        Coordinate system of sources that declare none.
    buffer : float, optional
        Distance kept from the ice [m]. Default: half a chip of 32 px, which keeps ice out of the chip, and as much
        again, up to 320 m in all, for ice that has advanced or was drawn too small. That is 1.6 m for pixels of 5 cm,
        320 m for 10 to 20 m, 480 m for 30 m (`image_pixel`). Water is buffered by half of it, because shores are drawn
        better.
    dem : optional
        Elevations as in `slope`. Ground steeper than `max_slope`, or without an elevation, is then not stable.
    max_slope : float
        Steepest slope that counts as stable [degrees]. 30: near the angle at which scree rests and shadows fall.
    outlines : path or GeoDataFrame, optional
        The inventory in which an RGI id is looked up.
    moving : xr.Dataset or xr.DataArray, optional
        The result of `structure.classify_motion`, or a mask that is True where the ground moves; on any grid. What
        moves is not stable, whether or not it has an outline; nor is the ground within half of `buffer`, as the motion
        is already blurred by its chips. Ground of unknown motion stays stable.

    Returns
    -------
    xr.DataArray
        bool (y, x), True on stable ground.

    Raises
    ------
    ParameterError
        Neither ice nor rock.
    MaskError
        No stable ground left; or outlines that miss the grid, so that everything would be stable.

    Examples
    --------
    >>> from affine import Affine
    >>> box = GeoBox((4, 4), Affine(10, 0, 600000, 0, -10, 5000040), "EPSG:32632")
    >>> glacier = gpd.GeoSeries([shapely.box(600000, 5000000, 600020, 5000020)], crs="EPSG:32632")
    >>> int(stable(box, ice=glacier, buffer=10.0).sum())
    7
    """
    if ice is None and rock is None:
        fix = advise("give {ice=<outlines>} (file, table or RGI id) or {rock=<polygons>}")
        raise ParameterError("stable", rule="ground is stable only in relation to ice or rock outlines", fix=fix)
    geobox = grids.geobox_of(grid)
    if buffer is None:
        chip = REFERENCE_CHIP * image_pixel(grid) / REFERENCE_PIXEL
        buffer = max(chip / 2, min(chip, REFERENCE_CHIP))
    is_stable = np.ones(tuple(geobox.shape), bool)
    if rock is not None:
        is_stable &= mask_inside(rock, grid, crs=crs, inventory=outlines).values
    if ice is not None:
        is_stable &= ~mask_inside(ice, grid, crs=crs, buffer=buffer, inventory=outlines, is_ice=True).values
        if warning := describe_narrow_glaciers(as_shapes(ice, grid, inventory=outlines), grid, crs=crs):
            fix = advise("use {ogive.measure}", "match with {ogive.Multipass()} and {ice=}")
            log.warning("%s Fix: %s", warning, fix)
    if water is not None:
        # Files of lakes cover a region: none may lie on the grid.
        name = str(water) if isinstance(water, str | PathLike) else "water"
        under_water, _ = rasterize_counted(as_shapes(water, grid, margin=buffer), name, geobox, crs, buffer / 2)
        if not under_water.any():
            log.info("%s: no water on the grid", name)
        is_stable &= ~under_water
    if moving is not None:
        is_stable &= ~rasterize_counted(_trace_moving(moving), "moving", geobox, None, buffer / 2)[0]
    if dem is not None:
        # Ground without an elevation is not stable: NaN compares as false.
        is_stable &= slope(dem, geobox).values <= max_slope
    if not is_stable.any():
        fix = "use a larger area or a smaller buffer"
        raise MaskError("stable", rule=NO_GROUND_LEFT, value=f"buffer {buffer:g} m", fix=fix)
    mask = place_mask(is_stable, geobox, "stable ground")
    mask.name = "stable"
    if rock is not None:
        mask.attrs[IS_ROCK] = 1
    return mask


def _trace_moving(moving: xr.Dataset | xr.DataArray) -> gpd.GeoSeries:
    """Outline the cells that a map of motion, or a mask, marks as moving."""
    classes = moving.get("motion") if isinstance(moving, xr.Dataset) else moving
    is_map = isinstance(classes, xr.DataArray) and classes.dims == ("y", "x")
    if classes is None or not is_map or not (classes.dtype == bool or classes.name == "motion"):
        rule = "must be a map of motion, or a boolean mask (y, x)"
        fix = "pass the result of structure.classify_motion"
        raise MaskError("moving", rule=rule, value=type(moving).__name__, fix=fix)
    geobox = grids.geobox_of(moving)
    moves = np.ascontiguousarray(classes.values == 1)
    patches = rasterio.features.shapes(moves.astype(np.uint8), moves, transform=geobox.affine)
    return gpd.GeoSeries([shapely.geometry.shape(patch) for patch, _ in patches], crs=str(geobox.crs))


@standard_input(directions="unused")
def slope(dem: Any, grid: xr.Dataset | xr.DataArray | GeoBox) -> xr.DataArray:
    """Compute the slope of the ground [degrees] on a grid.

    Parameters
    ----------
    dem : path or xr.DataArray
        Elevations [m] as a raster file, or (y, x) with a coordinate system; resampled to the grid (bilinear).
    grid : xr.Dataset, xr.DataArray or GeoBox
        Projected.

    Returns
    -------
    xr.DataArray
        float32 (y, x), NaN without an elevation.

    Raises
    ------
    MaskError
        The raster cannot be read, or has no coordinate system.
    ParameterError
        The grid is in degrees.

    Examples
    --------
    >>> from affine import Affine
    >>> box = GeoBox((4, 4), Affine(10, 0, 600000, 0, -10, 5000040), "EPSG:32632")
    >>> place = {**grids.coordinates(box), "spatial_ref": grids.mapping(box)}
    >>> ramp = xr.DataArray(np.tile(10.0 * np.arange(4), (4, 1)), place, ("y", "x"))
    >>> float(slope(ramp, box)[1, 1])
    45.0
    """
    geobox = grids.geobox_of(grid)
    target = pyproj.CRS.from_user_input(str(geobox.crs))
    if not target.is_projected:
        raise ParameterError("grid", rule="must be in metres", value=target.name, fix="use a projected grid")
    if not isinstance(dem, xr.DataArray | str | PathLike | rasterio.DatasetReader):
        fix = "pass the path of a GeoTIFF, or one variable of a dataset"
        raise MaskError("dem", rule="must be a raster file or a DataArray", value=type(dem).__name__, fix=fix)
    try:
        heights: Any = dem if isinstance(dem, xr.DataArray) else rioxarray.open_rasterio(dem, masked=True)
    except rasterio.errors.RasterioIOError as error:
        raise MaskError(str(dem), rule="must be a raster file", value=error, fix="use GeoTIFF") from error
    if heights.odc.crs is None:
        fix = advise(
            "assign one to a file with `gdal_edit -a_srs EPSG:... FILE`", "call {dem.rio.write_crs('EPSG:...')}"
        )
        raise MaskError("dem", rule="has no coordinate system", fix=fix)
    # A DEM that was opened as a cube has the unit of images.
    heights = decode_array(heights, "dem", None if heights.attrs.get("units") == "1" else LENGTH)
    up, right = np.gradient(
        resample_elevations(heights.squeeze(drop=True), geobox), geobox.resolution.y, geobox.resolution.x
    )
    # A metre of height over a unit of the map; the same matrix that makes steps shorter makes slopes steeper.
    rise = ground.to_map(ground.round_scale(ground.stretch(geobox), geobox.crs), right, up)
    steepness = np.degrees(np.arctan(np.hypot(*rise))).astype(np.float32)
    out = place_mask(steepness, geobox, "slope of the ground")
    out.attrs["units"] = "degree"
    return out

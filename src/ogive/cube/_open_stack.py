"""`open_stack`: dated rasters without a sensor, such as DEMs or thickness maps, to a lazy stack on one grid."""

import logging
import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import xarray as xr
from odc.geo.geobox import GeoBox
from xarray.core import indexing

from .._advice import advise
from ..core import grid as grids
from ..core._datasets import standard_input
from ..errors import ItemError, ParameterError, enough_memory
from ..scenes._remote.signing import Sign
from ._grid import check_overlap, choose_grid
from ._io.dated_rasters import DatedRaster, list_rasters
from ._io.loaders import OdcReader
from ._io.quantities import QuantityFile, same_quantity_unit
from ._io.rasters import OwnReader, adapt_to_grid
from ._scene_labels import to_datetime64
from ._stack import Band, Scene, SceneStack

log = logging.getLogger("ogive")

_RESAMPLING_METHODS = ("bilinear", "cubic", "nearest")
_COORDINATES = ("time", "y", "x", "mapping", "scene_id", "resampled")


@standard_input(directions="unused")
@enough_memory("open_stack")
def open_stack(
    sources: Any,
    name: str = "elevation",
    *,
    dates: Any = None,
    band: int | str | None = None,
    units: str | None = None,
    nodata: float | None = None,
    resolution: float | None = None,
    aoi: Any = None,
    buffer: float = 0.0,
    grid: GeoBox | xr.Dataset | xr.DataArray | None = None,
    resampling: str = "bilinear",
    sign: Sign | str | None = None,
) -> xr.Dataset:
    """Open dated rasters, such as DEMs or thickness maps, as a lazy time series on one grid.

    Only the headers of files are read; the files of STAC items are not opened. Each raster's own nodata value, scale
    and offset are applied. Zero and negative values are data. Units and vertical datums are never converted;
    `ogive.elevation.open_dems` does that.

    Parameters
    ----------
    sources : path, URL or pystac.Item, or several of them
        A path is a file, a pattern (`"dems/*_dem.tif"`) or a folder. Of a folder and its subfolders, the GeoTIFFs are
        taken, except those named like masks, quality layers, hillshades or orthoimages.
    name : str
        Name of the variable.
    dates : optional
        As in `local_items`: a mapping of names or item ids to dates, a table, or a pattern of `strptime`; or a list, in
        the order of `sources`. Default: a table in the folder with "date" in its name, then the files' names; for
        items, their datetime.
    band : int or str, optional
        The number of the band, from 1, in files with several; or the key of the items' asset. Default asset: `dem`,
        `data`, `elevation`, or the only one with the role "data".
    units : str, optional
        The unit of rasters that declare none.
    nodata : float, optional
        A further stored value that marks voids, in all rasters. Where neither this nor the raster names one, voids are
        -9999, -32767, -32768, -99999, -999999, and the limits other than 0 of integer types of 16 bits or more.
    resolution : float, optional
        Pixel size [m]. Default: the median of the rasters'.
    aoi : optional
        Area to cover, in any form that `search` takes. Default: the box around all rasters.
    buffer : float
        Extra margin around the AOI [m].
    grid : GeoBox, xr.Dataset or xr.DataArray, optional
        The grid to use, for example that of a velocity. Default: the pixels that most rasters have; for rasters in
        degrees, their UTM zone.
    resampling : {"bilinear", "cubic", "nearest"}
        Method for rasters on other pixels. Except with "nearest", pixels that are at least twice as fine are averaged
        first, and the result is NaN wherever a void or the raster's edge would contribute.
    sign : callable or str, optional
        As in `open_cube`.

    Returns
    -------
    xr.Dataset
        The variable `name` (time, y, x): float32, NaN in voids, sorted by time, with the attributes `units` and
        `vertical_crs` if they are known. Coordinates along time: `scene_id` (the file's stem, or the item's id) and
        `resampled`. Rasters of the same date remain separate steps.

    Raises
    ------
    SearchError
        A source names no raster.
    ItemError
        A raster is unreadable, or lacks a date or a georeference; or the rasters differ in unit or vertical datum.
    GridError
        The grid or the AOI is outside all rasters.
    ParameterError
        An invalid argument.
    """
    check_arguments(name, band, units, resampling)
    check_grid_arguments(grid, aoi, buffer, resolution)
    # 1. Describe the rasters, and check that their values are comparable.
    rasters = list_rasters(sources, dates, band, sign)
    rasters = sorted(rasters, key=lambda raster: (to_datetime64(raster.time), raster.file.scene))
    unit = _common_unit(rasters, units)
    vertical_crs = _common_vertical_crs(rasters)
    scenes = [make_scene(raster, unit, nodata) for raster in rasters]
    # 2. Choose the grid.
    geobox = choose_stack_grid(scenes, grid, aoi, buffer, resolution)
    resampled = [adapt_to_grid(raster.file, geobox)[1] for raster in rasters]
    if any(resampled):
        log.info("%d of %d rasters are resampled (%s) to the grid", sum(resampled), len(resampled), resampling)
    for k, is_resampled in enumerate(resampled):
        if is_resampled:
            scenes[k] = _set_target_grid(scenes[k], geobox)
    # 3. Wrap the rasters in a lazy array.
    stack = SceneStack(tuple(scenes), geobox, "image", OwnReader(OdcReader()), resampling)
    attrs = {"grid_mapping": "mapping"}
    if unit:
        attrs["units"] = unit
    if vertical_crs:
        attrs["vertical_crs"] = vertical_crs
    variable = xr.Variable(("time", "y", "x"), indexing.LazilyIndexedArray(stack), attrs)
    coords = {
        **grids.georeference(geobox),
        "time": ("time", np.array([to_datetime64(raster.time) for raster in rasters])),
        "scene_id": ("time", np.array([raster.file.scene for raster in rasters], object)),
        "resampled": ("time", np.array(resampled)),
    }
    return xr.Dataset({name: variable}, coords, {"resampling": resampling})


def check_arguments(name: object, band: object, units: object, resampling: object) -> None:
    """Raise a `ParameterError` if one of these arguments of `open_stack` has a wrong type or value."""
    if not isinstance(name, str) or not name or name in _COORDINATES:
        rule = "must be a text, and not the name of a coordinate"
        raise ParameterError(
            "name", rule=rule, value=repr(name), fix=advise("{name='thickness'}") + "; put several files in a list"
        )
    if not isinstance(band, int | str | None):
        raise ParameterError(
            "band", rule="must be a number or an asset's key", value=repr(band), fix=advise("{band=1}")
        )
    if not isinstance(units, str | None):
        raise ParameterError("units", rule="must be a text", value=repr(units), fix=advise("{units='m'}"))
    if resampling not in _RESAMPLING_METHODS:
        rule = f"must be one of {', '.join(_RESAMPLING_METHODS)}"
        raise ParameterError("resampling", rule=rule, value=repr(resampling))


def check_grid_arguments(grid: object, aoi: object, buffer: float, resolution: float | None) -> None:
    """Refuse `grid` together with `aoi`, `buffer` or `resolution`, which define a grid themselves."""
    if grid is not None and (resolution is not None or aoi is not None or buffer):
        raise ParameterError("grid", rule="cannot be combined with resolution, aoi or buffer", fix="leave them out")


def choose_stack_grid(
    scenes: Sequence[Scene],
    grid: GeoBox | xr.Dataset | xr.DataArray | None,
    aoi: Any,
    buffer: float,
    resolution: float | None,
) -> GeoBox:
    """Return the user's grid, or choose one around all rasters; parameters as in `open_stack`."""
    if grid is None:
        geobox = choose_grid(_commonest_pixels_first(scenes), aoi, buffer, resolution, is_stack=True)
    else:
        geobox = grids.geobox_of(grid)
    check_overlap(geobox, scenes)
    return geobox


def _common_unit(rasters: Sequence[DatedRaster], units: str | None) -> str:
    """Return the unit of all rasters; "" if neither they nor the user name one."""
    declared = [raster.file for raster in rasters if raster.file.unit]
    if not declared:
        return units or ""
    first = declared[0]
    for file in declared:
        if not same_quantity_unit(first.unit, file.unit):
            value = f"{first.scene} in {first.unit!r}, {file.scene} in {file.unit!r}"
            fix = "convert the files to one unit, or open them as separate stacks"
            raise ItemError("rasters", rule="must have the same unit", value=value, fix=fix)
    if units and not same_quantity_unit(first.unit, units):
        rule = f"must be the unit that {first.scene} declares, {first.unit!r}: values are not converted"
        raise ParameterError(
            "units",
            rule=rule,
            value=repr(units),
            fix=advise("{units=$unit}, then scale the stack", unit=repr(first.unit)),
        )
    if units:
        return units
    undeclared = [raster.file.scene for raster in rasters if not raster.file.unit]
    if undeclared:
        value = f"{first.scene} in {first.unit!r}, {undeclared[0]} without a unit"
        fix = advise("pass {units=$unit} if that holds for all", unit=repr(first.unit))
        raise ItemError("rasters", rule="must have the same unit", value=value, fix=fix)
    return "m" if same_quantity_unit(first.unit, "m") else first.unit


def _common_vertical_crs(rasters: Sequence[DatedRaster]) -> str:
    """Return the vertical datum that all rasters declare; "" if some declare none.

    Different datums are refused, because geoid and ellipsoid are up to 100 m apart.
    """
    examples = {raster.vertical_crs: raster.file.scene for raster in reversed(rasters)}
    declared = {crs: scene for crs, scene in examples.items() if crs}
    if len(declared) > 1:
        raise ItemError(
            "rasters",
            rule="must have the same vertical datum",
            value=", ".join(f"{scene} in {crs}" for crs, scene in sorted(declared.items())),
            fix="convert the heights to one datum (gdalwarp -t_srs), or open them as separate stacks",
        )
    return next(iter(examples)) if len(examples) == 1 else ""


def make_scene(raster: DatedRaster, unit: str, nodata: float | None) -> Scene:
    """Convert a raster to a `Scene` in this unit; `nodata` marks voids in addition to the raster's own values."""
    file = replace(raster.file, unit=unit)
    return add_void(Scene((Band(file, file.scale, file.offset),), None, "", raster.sign), nodata)


def add_void(scene: Scene, nodata: float | None) -> Scene:
    """Return a copy of the scene in whose file this stored value is a void too."""
    if nodata is None or math.isnan(nodata):
        return scene
    (band,) = scene.bands
    assert isinstance(band.asset, QuantityFile)
    asset = replace(band.asset, nodata=tuple(sorted({*band.asset.nodata, float(nodata)})))
    return replace(scene, bands=(replace(band, asset=asset),))


def _set_target_grid(scene: Scene, grid: GeoBox) -> Scene:
    """Return a copy of the scene whose file is resampled to `grid` when it is read."""
    (band,) = scene.bands
    assert isinstance(band.asset, QuantityFile)
    asset = replace(band.asset, target=grid)
    return replace(scene, bands=(replace(band, asset=asset),))


def _commonest_pixels_first(scenes: Sequence[Scene]) -> list[Scene]:
    """Order scenes so that the grid, which follows the first, needs the least resampling."""

    def crs_of(scene: Scene) -> str:
        return str(scene.bands[0].asset.geobox.crs)

    def lattice_of(scene: Scene) -> tuple[str | float, ...]:
        """Return a key that is equal for scenes whose pixels coincide."""
        affine = scene.bands[0].asset.geobox.affine
        phase_x = round(affine.c / (affine.a or 1), 3) % 1
        phase_y = round(affine.f / (affine.e or 1), 3) % 1
        numbers = (affine.a, affine.b, affine.d, affine.e, phase_x, phase_y)
        return crs_of(scene), *(round(number, 6) for number in numbers)

    per_crs = Counter(map(crs_of, scenes))
    per_lattice = Counter(map(lattice_of, scenes))
    return sorted(scenes, key=lambda scene: (-per_crs[crs_of(scene)], -per_lattice[lattice_of(scene)]))

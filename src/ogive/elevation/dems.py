"""`open_dems`: elevation models from files, folders and STAC items -> one lazy stack, in metres above one datum.

sources ──► dates, units, datums ──► tiles of one date joined ──► one grid ──► elevation (time, y, x)
"""

import logging
import math
import re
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
from ..core import ground, provenance
from ..core._affine import apply_affine
from ..core._crs import get_transformer
from ..core._datasets import standard_input
from ..core._tables.units import metres_per
from ..cube._dem_stack import DemStack, Layer, SmoothField
from ..cube._io.rasters import adapt_to_grid, window_offset
from ..cube._open_stack import add_void, check_arguments, check_grid_arguments, choose_stack_grid, make_scene
from ..cube._scene_labels import to_datetime64
from ..cube._stack import Scene
from ..errors import ItemError, ParameterError, enough_memory, join_names
from ..scenes._dem_products import list_products
from ..scenes._remote.signing import Sign
from ._dems.listing import Dem, list_dems, values_by_dem
from ._dems.units import check_heights, settle_units
from .datums import ATTRIBUTE, ELLIPSOID, UNKNOWN, datum_of_file, datum_shift, find_geoids, parse_datum

log = logging.getLogger("ogive")

_MAX_TILE_OVERLAP = 0.05
"""Files of one date that share more than this fraction of the smaller one are separate DEMs, not tiles."""

_NODE_SPACING_M, _MAX_NODES = 500.0, 1024
"""The shift is computed at nodes this far apart, a ninth of the spacing of EGM2008, and travels with the stack: workers
need no grid file. Beyond 500 km a side the nodes lie further apart."""


@standard_input(directions="unused")
@enough_memory("open_dems")
def open_dems(
    sources: Any,
    *,
    dates: Any = None,
    datum: Any = None,
    to_datum: Any = None,
    geoid: Any = None,
    units: Any = None,
    errors: Any = None,
    mask: bool = True,
    band: int | str | None = None,
    nodata: float | None = None,
    resolution: float | None = None,
    aoi: Any = None,
    buffer: float = 0.0,
    grid: GeoBox | xr.Dataset | xr.DataArray | None = None,
    resampling: str = "bilinear",
    sign: Sign | str | None = None,
) -> xr.Dataset:
    """Open elevation models as a lazy time series on one grid, in metres above one vertical datum.

    ArcticDEM, REMA and EarthDEM, Copernicus DEM, ASTER GDEM, SRTM, NASADEM and 3DEP are recognised by their collection
    or their file names. Tiles of one date become one layer. Only headers are read, and a sample of pixels if any DEM
    declares no unit, to catch feet and undeclared voids.

    Parameters
    ----------
    sources : path, URL or pystac.Item, or several of them
        Files, folders, patterns, items, files of items, or the result of `search(..., sensor="dem")`. Of a folder or a
        pattern, files that are named like results (dhdt, error, slope) or masks are left out, and so are pictures
        of 8 bits.
    dates : optional
        As in `open_stack`. Default: a table in the folder with the columns `filename` and `date`, then the product's
        date, the item's, or that in the name. A blend of several years, such as Copernicus DEM, needs one here unless
        it is opened alone. A year or a month alone ("1954", "1954-03") stands for its middle.
    datum : str or dict, optional
        The vertical datum of the DEMs whose own is unknown: "ellipsoid", "EGM96", "EGM2008", another name, or an EPSG
        code. A mapping of names, or words of names, to datums also overrules what is known. Default: the datum of the
        coordinate system, the one that the name spells out, or that of the product. It is unknown if the name tells of
        a conversion, as "_geoid" and "-adj" do.
    to_datum : str, optional
        The datum of the result. Default: that of the DEMs; if they differ, the ellipsoid if any has it, else that of
        most. "unknown" leaves all heights as they are.
    geoid : path or dict, optional
        A grid of geoid heights above the WGS84 ellipsoid (GeoTIFF in degrees, or GTX), or one for each datum by name.
        Default: PROJ's grids of EGM96 and EGM2008, if they are on this machine. Workers need none.
    units : str or dict, optional
        The unit of the DEMs that declare none, such as "ft"; or a mapping of names to units. Default: metres.
    errors : float, list or dict, optional
        The error of the heights [m]. Default: the column `uncertainty` of the table, or the RMSE of a strip's item.
    mask : bool
        Remove the clouds, water and edges that the bit mask of a strip marks.
    band, nodata, resolution, aoi, buffer, grid, resampling, sign
        As in `open_stack`.

    Returns
    -------
    xr.Dataset
        `elevation` (time, y, x) [m]: float32, NaN in voids, sorted by time, with the attribute `vertical_datum`.
        Coordinates along time: `scene_id`, `dem_error` [m] (NaN if unknown), `source_datum` and `resampled`; and
        `time_error` (1 sigma) [yr] if the day of a DEM is unknown.

    Raises
    ------
    SearchError
        A source names no DEM.
    ItemError
        A DEM is unreadable, lacks a date, seems to be in feet, or has an unknown datum beside known ones.
    GridError
        The grid or the AOI is outside all DEMs.
    ParameterError
        An invalid argument, or a geoid grid that is needed is not at hand.

    Notes
    -----
    ArcticDEM, REMA and EarthDEM are above the ellipsoid, Copernicus DEM above EGM2008, and 3DEP above NAVD88. SRTM,
    NASADEM and ASTER GDEM are above EGM96. SRTM and NASADEM are dated 16 February 2000.

    * A product that a name mentions as a reference (`lidar_2015_on_srtm`, `DEM_SRTM_nuth_align`) gives neither its date
      nor its datum. Any other name with a product and a date of other years needs `dates=`.
    * Strips. `_dem_10m.tif` takes `_bitmask_10m.tif`, or else `_bitmask.tif`. Of a strip's copies in a folder, the
      finest is read.
    * A year or a month alone (`map_1954.tif`, `"1954-03"`) stands for its middle, with a `time_error` of 0.29 or 0.024
      years. `trend` adds its effect to `dhdt_shared_error`, so means keep it: 4 % of the rate for two such years a
      decade apart. Files of one year are tiles only if they have one size, and names that differ only in numbers.
    * Datums. Different ones are converted to `to_datum` (default: the ellipsoid if any DEM has it). That needs PROJ's
      geoid grid on this machine, or `geoid="grid.tif"`; nothing is downloaded, and workers need no grid. Debian's
      `proj-data` has EGM96; EGM2008 is `us_nga_egm08_25.tif` at cdn.proj.org. An unknown datum beside a known one is
      refused: name it with `datum=`, or keep all heights as they are with `to_datum="unknown"`.
    * Feet are converted if the file or `units=` declares them. Otherwise 64 places are sampled, and a DEM is refused if
      it is 3.28 times as high as the others, or above 9,000 m. This misses a stack that is all in feet and below 9,000
      ft, and a DEM that hardly overlaps the others. One value that recurs 500 m below the rest of the sample, such as
      0, counts as a void.

    Only heights are converted: an offset between reference frames, such as NAD83 and WGS84, is left to `coregister`.
    """
    check_arguments("elevation", band, None, resampling)
    check_grid_arguments(grid, aoi, buffer, resolution)
    # 1. Describe the DEMs, and find what makes their heights comparable.
    dems = _with_errors(list_dems(sources, dates, band, sign, mask=mask), errors)
    dem_units = settle_units(dems, units)
    datums = _settle_datums(dems, datum)
    groups = _group_tiles(dems, datums)
    firsts = [dems[group[0]] for group in groups]
    _check_dates(firsts)
    target = _choose_datum(dems, datums, to_datum)
    scenes = [_scene_in_metres(dem, unit, nodata) for dem, unit in zip(dems, dem_units, strict=True)]
    # 2. Choose the grid, and prepare the conversions on it.
    geobox = choose_stack_grid(scenes, grid, aoi, buffer, resolution)
    shifts = _make_shifts(datums, target, geobox, geoid)
    # "All in metres" is easily said of a folder, so it is checked, too.
    is_blanket = isinstance(units, str) and metres_per(units) == 1
    is_stated = [bool(dem.raster.file.unit or (dem.is_item and dem.product)) for dem in dems]
    lacks_unit = [not unit or (is_blanket and not stated) for unit, stated in zip(dem_units, is_stated, strict=True)]
    voids = check_heights(scenes, lacks_unit, geobox)
    scenes = [add_void(scene, voids.get(scene)) for scene in scenes]
    # 3. Wrap the layers in a lazy array.
    layers = [Layer(tuple(scenes[k] for k in group), shifts.get(datums[group[0]])) for group in groups]
    attrs = {"long_name": "surface elevation", "units": "m", ATTRIBUTE: target, "grid_mapping": "mapping"}
    heights = xr.Variable(("time", "y", "x"), indexing.LazilyIndexedArray(DemStack(layers, geobox, resampling)), attrs)
    names = [dems[group[0]].name + (f" and {len(group) - 1} more" if group[1:] else "") for group in groups]
    dem_errors = [np.fmax.reduce([dems[k].error for k in group]) for group in groups]
    coords = {
        **grids.georeference(geobox),
        "time": ("time", np.array([to_datetime64(dem.raster.time) for dem in firsts])),
        "scene_id": ("time", np.array(names, object)),
        "dem_error": ("time", np.array(dem_errors), {"long_name": "error of the DEM's heights", "units": "m"}),
        "source_datum": ("time", np.array([datums[group[0]] for group in groups], object)),
        "resampled": (
            "time",
            np.array([any(adapt_to_grid(dems[k].raster.file, geobox)[1] for k in g) for g in groups]),
        ),
    }
    if vague := [f"{dem.name} ({dem.raster.time:%Y-%m-%d})" for dem in firsts if dem.time_error]:
        log.warning(
            "DEMs without a day get the middle of their year or month: %s. Fix: %s",
            join_names(vague),
            advise("pass {dates=}"),
        )
        about = {"long_name": "error of the DEM's date (1 sigma)", "units": "yr"}
        coords["time_error"] = ("time", np.array([dem.time_error for dem in firsts]), about)
    stack = xr.Dataset({"elevation": heights}, coords, {"resampling": resampling})
    return provenance.record(stack, "open_dems", dems=names, datum=target, converted=sorted(shifts), mask=mask)


def _with_errors(dems: Sequence[Dem], errors: Any) -> list[Dem]:
    """Give the DEMs the errors that the user names."""
    is_common = errors is None or np.isscalar(errors)
    named = [errors] * len(dems) if is_common else values_by_dem(errors, dems, "errors")
    for error in named:
        if error is not None and not (isinstance(error, int | float | np.number) and 0 < error < math.inf):
            raise ParameterError(
                "errors", rule="must be numbers above 0 [m]", value=repr(error), fix=advise("{errors=0.5}")
            )
    return [dem if error is None else replace(dem, error=float(error)) for dem, error in zip(dems, named, strict=True)]


def _scene_in_metres(dem: Dem, unit: str, nodata: float | None) -> Scene:
    scene = make_scene(dem.raster, unit or "m", nodata)
    (band,) = scene.bands
    factor = metres_per(unit) or 1.0
    if factor != 1:
        log.info("%s is converted from %s to metres", dem.name, unit)
    return replace(scene, bands=(replace(band, scale=band.scale * factor, offset=band.offset * factor),), mask=dem.mask)


def _group_tiles(dems: Sequence[Dem], datums: Sequence[str]) -> list[list[int]]:
    """Return the positions of the DEMs of each layer, in the order of time."""
    groups: dict[tuple[Any, ...], list[list[int]]] = {}
    for k in sorted(range(len(dems)), key=lambda k: (to_datetime64(dems[k].raster.time), dems[k].name)):
        alike = groups.setdefault((to_datetime64(dems[k].raster.time), dems[k].product, datums[k]), [])
        group = next((group for group in alike if all(_are_tiles(dems[k], dems[other]) for other in group)), None)
        if group is None:
            alike.append([k])
        else:
            group.append(k)
    return [group for alike in groups.values() for group in alike]


def _are_tiles(first: Dem, second: Dem) -> bool:
    """Check whether two files of one date and product lie side by side. Files of no product need the same pixels."""
    a = first.raster.file.geobox
    b = second.raster.file.geobox
    is_tiled = not first.product.is_strip if first.product else window_offset(a, b) is not None
    if first.time_error or second.time_error:
        # Two surveys of one year need a shift each; tiles have one size, and names that differ only in numbers.
        is_tiled &= a.shape == b.shape and re.sub(r"\d+", "", first.name) == re.sub(r"\d+", "", second.name)
    if not is_tiled or a.crs != b.crs:
        return False
    return bool((a.extent & b.extent).area <= _MAX_TILE_OVERLAP * min(a.extent.area, b.extent.area))


def _check_dates(layers: Sequence[Dem]) -> None:
    """Refuse a blend of several years as a step of a series: its rate of change would be that of a guessed date."""
    for dem in layers:
        if not dem.is_dated and dem.product and dem.product.years:
            rule = "is a {}, which blends data of {} to {}".format(dem.product.name, *dem.product.years)
            if len(layers) > 1:
                fix = advise(
                    "open it alone as the reference of the coregistration",
                    "pass {dates={$name: ...}}",
                    name=repr(dem.name),
                )
                raise ItemError(f"DEM {dem.name}", rule=f"{rule}, and has no date for a series", fix=fix)
            log.info("%s %s; its time is the middle of these years", dem.name, rule)


# --- datums -----------------------------------------------------------------------------------------------------------
# The vertical datum of each DEM, the one datum of the stack, and the shifts between them.


def _settle_datums(dems: Sequence[Dem], datum: Any) -> list[str]:
    """Return the datum of each DEM: the user's for it, else that of its coordinate system, its name or its product.

    Raises
    ------
    ParameterError
        One datum is given for all, but all have another.
    """
    own = [_own_datum(dem) for dem in dems]
    if hasattr(datum, "items") or isinstance(datum, list | tuple):
        named = values_by_dem(datum, dems, "datum")
        return [known if name is None else parse_datum(name) for known, name in zip(own, named, strict=True)]
    common = parse_datum(datum)
    if common != UNKNOWN and UNKNOWN not in own and set(own) != {common}:
        other = next(k for k, known in enumerate(own) if known != common)
        raise ParameterError(
            "datum",
            rule="is for DEMs whose own is unknown, and all have one",
            value=f"{dems[other].name} above {own[other]}",
            fix=advise(
                "pass {to_datum=$common} to convert",
                "{datum={$name: $common}} to correct it",
                common=repr(common),
                name=repr(dems[other].name),
            ),
        )
    return [common if known == UNKNOWN else known for known in own]


def _own_datum(dem: Dem) -> str:
    if dem.raster.vertical_crs:
        return parse_datum(dem.raster.vertical_crs)
    products = [dem.product, *(other for other, _ in list_products(dem.name))] if dem.product else []
    return datum_of_file(dem.name, [product.datum for product in products])


def _choose_datum(dems: Sequence[Dem], datums: Sequence[str], to_datum: Any) -> str:
    """Return the datum of the stack: the user's, else the ellipsoid if any DEM has it, else that of most DEMs.

    Raises
    ------
    ItemError
        A DEM of unknown datum would have to be converted, or lies beside DEMs of a known one.
    """
    examples = {datum: dem.name for dem, datum in zip(reversed(dems), reversed(datums), strict=True)}
    described = ", ".join(f"{name}: {datum}" for datum, name in sorted(examples.items()))
    if to_datum is not None:
        target = parse_datum(to_datum, "to_datum")
    else:
        known = Counter(datum for datum in datums if datum != UNKNOWN)
        target = ELLIPSOID if ELLIPSOID in known else max(sorted(known), key=known.__getitem__, default=UNKNOWN)
    if target != UNKNOWN and UNKNOWN in examples:
        raise ItemError(
            "DEMs",
            rule="must all have a known vertical datum, as geoid and ellipsoid are up to 100 m apart",
            value=described,
            fix=advise(
                "name it with {datum='ellipsoid'} or 'EGM96' or 'EGM2008'",
                "pass {to_datum='unknown'} to leave all heights as they are",
            ),
        )
    if len(examples) > 1 and target == UNKNOWN:
        log.warning("vertical datums are mixed (%s): coregistration removes their offset, not their tilt", described)
    elif len(examples) > 1:
        log.log(logging.INFO if to_datum else logging.WARNING, "heights are converted to %s (%s)", target, described)
    return target


def _make_shifts(datums: Sequence[str], target: str, grid: GeoBox, geoid: Any) -> dict[str, SmoothField]:
    """Compute the metres to add on the grid, for each datum that has to be converted."""
    sources = sorted(set(datums) - {target})
    if target == UNKNOWN or not sources:
        return {}
    files = find_geoids({*sources, target}, geoid)
    spacing = _NODE_SPACING_M / 111_000 if grid.crs and grid.crs.geographic else ground.on_map(_NODE_SPACING_M, grid)
    step = max(1, int(spacing / abs(grid.resolution.x)), math.ceil(max(grid.shape) / _MAX_NODES))
    rows, columns = (np.arange((size - 1) // step + 2) * step + 0.5 for size in grid.shape)
    lon, lat = get_transformer(str(grid.crs), 4326).transform(*apply_affine(grid.affine, *np.meshgrid(columns, rows)))
    return {
        source: SmoothField(datum_shift(lon, lat, source, target, files).astype(np.float32), step) for source in sources
    }

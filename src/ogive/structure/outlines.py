"""`map_ice` and `draw_outlines`: glacier outlines from late-summer scenes, and from motion where debris hides the ice.

    scenes ─► red / shortwave of each ─► low quantile ─► clean ice ─┬─► classes ─► polygons by glacier
    velocity ─► classify_motion ─► patches that reach clean ice ────┘

The results are model-labelled. Dark ground that does not move is "no ice seen": stagnant ice under debris looks so too.
"""

import logging
import math
import re
import zlib
from collections.abc import Sequence
from functools import partial
from os import PathLike
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise, register_stored
from ..core import grid as grids
from ..core import ground, provenance
from ..core._crs import get_transformer
from ..core._datasets import Images, standard_input
from ..core._inputs.numbers import check_count, check_number, check_positive
from ..core._velocity import not_asked
from ..core.kinds import Kind, register_own_kind
from ..cube._bands import PREFIX
from ..cube._unreadable import unwrap_lazy
from ..cube.windows import map_windows
from ..errors import ParameterError, join_names
from ..scenes.sensors import sensors
from ._outlines import common, ratio
from ._outlines.common import CLEAN, DEBRIS, NO_ICE, UNKNOWN, Mask
from ._outlines.debris import find_debris, find_moving_ice
from ._outlines.polygons import SOURCE, outline_glaciers
from .motion import read_motion

log = logging.getLogger("ogive")

_FEW_FIX = register_stored(advise("add other summers", "add months with {months=}", "lower {min_scenes=}"))
ICE_COVER = register_own_kind(
    Kind(
        "ogive.ice_cover",
        fill_values={"ice": UNKNOWN, "count": 0},
        flags=ratio.FLAGS,
        warning_bits=ratio.WARNINGS,
        overview_variables=("ratio", "count"),
    )
)
_CLASSES = {NO_ICE: "no_ice_seen", CLEAN: "clean_ice", DEBRIS: "debris_covered_ice", UNKNOWN: "unknown"}
_OUTPUTS = {
    "ice": ("uint8", common.class_attributes(f"ice cover, {SOURCE}", _CLASSES)),
    "ratio": ("float32", {"long_name": "red over shortwave infrared, low quantile over time", "units": "1"}),
    "count": ("uint16", {"long_name": "number of days used", "units": "1"}),
    "flag": ("uint8", common.flag_attributes(ICE_COVER)),
}
_MAX_TILE_PX = 1024
_MIN_TILE_PX = 128
_BLOCK_BYTES = 512 * 2**20
_WORKSPACE_BYTES, _READ_BYTES = 24, 39
"""The bytes per pixel and scene that classifying needs, and that reading needs."""

_TROPICS_FIX = register_stored(advise("give the end of the dry season as {months=}"))
_NORTHERN_MONTHS = (8, 9)
_SOUTHERN_MONTHS = (2, 3)
_TROPIC_DEGREES = 23.4
_OPEN_FIX = 'open the scenes with open_cube(items, ["red", "nir", "swir16"])'
_LANDSAT_LEVEL_1 = re.compile(r"L[A-Z]\d\d_L1|L[A-Z]\d{14}")


class _Stack(NamedTuple):
    """The late-summer scenes from which ice is mapped, with their metadata."""

    maps: xr.Dataset
    """`image` (scene, band, y, x) in red, shortwave and perhaps near infrared, and `mask`; as lazy as the cube."""
    times: NDArray[np.datetime64]
    ids: list[str]
    gains: tuple[float, ...]
    """The factor that converts each scene's values to true reflectance."""
    sun_elevations: tuple[float, ...]
    months: tuple[int, ...]
    swir_pixel: float
    """The pixel size of the shortwave band, or that of the cube if that is larger [m]."""
    notes: list[str]


@standard_input(directions="unused", north_up=True)
def map_ice(
    cube: Images,
    *,
    velocity: xr.Dataset | str | PathLike[str] | None = None,
    months: Sequence[int] | None = None,
    water: Any = None,
    threshold: float = 2.3,
    quantile: float = 0.2,
    min_scenes: int = 3,
    tile: int | None = None,
) -> xr.Dataset:
    """Map clean ice by a band ratio in late-summer scenes, and debris-covered ice by its motion; lazy if the cube is.

    A pixel is clean ice if red over shortwave infrared exceeds `threshold` on nearly all of its clear days, so brief
    snow does not count. Lasting snow and lasting ice on water are mistaken for glacier ice. The map is model-labelled.
    Experimental: clean ice is scored on one real massif, and debris on synthetic scenes only.

    Parameters
    ----------
    cube : xr.Dataset or xr.DataArray
        Reflectances from `open_cube(items, ["red", "nir", "swir16"])`. Near infrared is optional; it finds some lakes,
        and ice in deep shade.
    velocity : xr.Dataset or path, optional
        The result of `classify_motion`, or a velocity with errors, on any grid. Dark ground that moves and is joined to
        clean ice becomes debris-covered ice. The velocity, and the images that show this link, are read at once.
    months : sequence of int, optional
        The months with the least snow. Default: August and September, or February and March south of the equator.
    water : mask or outlines, optional
        Sea and lakes, so that sea ice, mélange and silty water are not taken for glaciers.
    threshold : float
        The ratio of ice. 2.3 is a normalised difference of 0.4, and about the ratio of a pixel that is half rock.
    quantile : float
        The quantile over time. 0.2: the lowest of up to five days, the second lowest of up to ten, which outvotes one
        cloud that the mask has missed. Lower it if nearly all scenes have fresh snow.
    min_scenes : int
        The fewest clear days that class a pixel. 3: one or two may all have fresh snow.
    tile : int, optional
        Pixels along the side of a block; it changes no value. Default: 1024, and less beyond eight scenes.

    Returns
    -------
    xr.Dataset
        On (y, x): `ice` (0 no ice seen, 1 clean ice, 2 debris-covered ice, 255 unknown); `ratio`, the quantile; `count`
        of the days used; `flag`. Unknown pixels are flagged no_data, too_few_scenes, cloud, shadow_or_water or
        not_reflectance. The warnings water and cloud_mask_overruled leave the class valid. Faults of the stack are
        logged, and stored in the attribute `note`.

    Raises
    ------
    ParameterError
        The cube has no red or no shortwave band, or no scene in the months; or an argument is invalid.
    GridError
        The grid is in degrees, or the velocity lies elsewhere.

    Notes
    -----
    A debris tongue narrower than a chip is lost, and a nunatak narrower than a chip can pass for debris.

    * Deep shade gets no class from a scene whose `sun_elevation` is under 30 degrees. In thick haze, shaded rock can
      pass for ice.
    * A stack of many years shows about the smallest extent in that time.
    * Level 1 of Landsat 4 to 7 holds digital numbers, and is flagged `not_reflectance`: use Level 2.
    """
    assert isinstance(cube, xr.Dataset)
    check_positive("threshold", threshold)
    check_number("quantile", quantile, 0, 1)
    check_count("min_scenes", min_scenes)
    check_count("tile", 1 if tile is None else tile)
    stack = _select_stack(cube, months)
    days = np.unique(stack.times.astype("datetime64[D]"), return_inverse=True)[1]
    rules = ratio.Rules(
        float(threshold), float(quantile), int(min_scenes), tuple(days.tolist()), stack.gains, stack.sun_elevations
    )
    notes = list(stack.notes)
    if (count := days.max() + 1) < min_scenes:
        notes.append(
            f"the map is empty: it takes {min_scenes} days of late summer, and there are {count}. Fix: {_FEW_FIX}"
        )
    for note in notes:
        log.warning("map_ice: %s", note)
    # 1. Clean ice.
    maps = stack.maps
    tile = int(tile or _choose_tile(days.size))
    settings: dict[str, Any] = {"threshold": threshold, "quantile": quantile, "min_scenes": min_scenes}
    if water is not None:
        maps = maps.assign(water=(("y", "x"), common.read_water(water, maps)))
        settings["water_crc"] = zlib.crc32(np.packbits(maps["water"].values).tobytes())
    apply = partial(map_windows, outputs=_OUTPUTS, tile=tile, bytes_per_pixel=96 + _WORKSPACE_BYTES * days.size)
    result = apply(maps, partial(_classify, rules=rules), halo=0)
    attrs = _describe(stack, notes)
    # 2. Debris.
    if velocity is not None:
        motion = read_motion(velocity)
        if not_asked.read_cells(motion).any():
            not_asked.warn("map_ice", "debris-covered ice cannot be found")
        attrs["chip"] = float(motion.attrs["chip"])
        blur_px = attrs["chip"] / 2 / ground.pixel_size(grids.geobox_of(maps))
        maps = maps.assign(moves=(("y", "x"), find_moving_ice(motion, result["ice"], tile)))
        result = apply(maps, partial(_classify, rules=rules, blur_px=blur_px), halo=2 * math.ceil(blur_px) + 1)
        settings["motion_crc"] = zlib.crc32(np.packbits(motion["motion"].values == common.MOVES).tobytes())
    if isinstance(unwrap_lazy(cube["image"].variable), np.ndarray):
        result = result.compute()
    result = result.assign_attrs(attrs, provenance=common.describe_origin(cube, items=stack.ids))
    return provenance.record(result, "structure.map_ice", months=stack.months, **settings)


def _choose_tile(scenes: int) -> int:
    """Return the largest tile side, a power of two [px], at which all scenes of a tile fit into `_BLOCK_BYTES`."""
    tile = _MAX_TILE_PX
    while tile > _MIN_TILE_PX and (_WORKSPACE_BYTES + _READ_BYTES) * scenes * tile**2 > _BLOCK_BYTES:
        tile //= 2
    return tile


def _describe(stack: _Stack, notes: list[str]) -> dict[str, Any]:
    start, end = np.datetime_as_string(stack.times[[0, -1]], "s").tolist()
    return {
        "kind": ICE_COVER.name,
        "source": SOURCE,
        "time_coverage_start": start,
        "time_coverage_end": end,
        "swir_pixel": stack.swir_pixel,
        "note": "; ".join(notes),
    }


def _classify(
    image: NDArray[Any],
    mask: NDArray[Any],
    rules: ratio.Rules,
    water: Mask | None = None,
    moves: Mask | None = None,
    blur_px: float = 0.0,
) -> dict[str, NDArray[Any]]:
    """Classify the pixels of one tile as clean ice, debris-covered ice or no ice, from all scenes."""
    maps = ratio.map_clean_ice(image, mask, rules)
    if water is not None:
        maps["ice"][water], maps["flag"][water] = NO_ICE, ratio.WATER
    if moves is not None:
        maps["ice"][find_debris((maps["ice"] == NO_ICE) & (maps["flag"] & ratio.WATER == 0), moves, blur_px)] = DEBRIS
    return maps


@standard_input(directions="unused")
def draw_outlines(
    ice_cover: xr.Dataset | str | PathLike[str],
    *,
    inventory: Any = None,
    min_area: float = 0.01,
    max_hole: float = 0.01,
) -> gpd.GeoDataFrame:
    """Convert the ice map that `map_ice` returns into one polygon for each glacier.

    The outlines are model-labelled, not drawn by a person. The map's classes are read into memory.

    Parameters
    ----------
    ice_cover : xr.Dataset or path
    inventory : path, GeoDataFrame or any form of `areas.mean`, optional
        Outlines that give names and ice divides: ice goes to the outline that is nearest along the ice. Without them,
        each connected body of ice is one glacier.
    min_area : float
        The smallest body of ice [km2]. 0.01, as in the Randolph Glacier Inventory.
    max_hole : float
        The largest hole that is filled [km2]. 0.01: ponds and boulders go, nunataks over 100 m across stay.

    Returns
    -------
    geopandas.GeoDataFrame
        A row for each glacier of the inventory on the grid, then one for each other body of ice, the largest first.
        `name`; `area` and `area_error` [km2], NaN where no ice was seen; `debris_share`, NaN for a map without motion;
        `open_share`, the part of the border beyond which the ground is unknown; `inventory_area` [km2], and the
        `unknown_share` of that outline; `source`; `note`. For a map without ice, the reason is logged and is in
        `attrs["note"]`.

    Raises
    ------
    ParameterError
        It is no map of `map_ice`, or an area is negative.
    MaskError
        The inventory cannot be read, or misses the grid.

    Notes
    -----
    The area is that of the ice that was seen. Its error is that of the border's position, plus the ice that pixels
    without a class may hide. For a glacier of the inventory, these are all such pixels within its outline. Otherwise,
    a gap counts by the glacier's share of its rim, so a wide sea adds little, but so does a wide cloud over a tongue.
    The error omits lasting snow, debris that was not found, and ice beyond the map's edge.
    """
    check_number("min_area", min_area, 0, unit="km2")
    check_number("max_hole", max_hole, 0, unit="km2")
    cover = common.open_result(ice_cover, "ice_cover")
    if "ice" not in cover or cover["ice"].dims != ("y", "x"):
        fix = "pass the result of structure.map_ice"
        raise ParameterError("ice_cover", rule="needs a map ice (y, x)", value=list(cover), fix=fix)
    geobox = grids.geobox_of(cover)
    ground.assert_map(geobox)
    glaciers = None if inventory is None else common.read_glaciers(inventory, geobox, "inventory")
    cover = cover[[name for name in ("ice", "flag") if name in cover]].compute()
    table = outline_glaciers(cover, glaciers, min_area=min_area, max_hole=max_hole)
    if table.attrs["note"]:
        log.warning("draw_outlines: %s", table.attrs["note"])
    return table


# --- the stack --------------------------------------------------------------------------------------------------------
# The part of a cube that `map_ice` reads: its bands, its late-summer scenes, and their gains.


def _select_stack(cube: xr.Dataset, months: Sequence[int] | None) -> _Stack:
    """Choose bands and scenes; nothing is read."""
    geobox = grids.geobox_of(cube)
    ground.assert_map(geobox)
    cube = cube.isel(band=_find_bands(cube))
    notes = (
        []
        if cube.sizes["band"] > 2
        else [f"without near infrared, turbid lakes can pass for ice, and deep shade gets no class. Fix: {_OPEN_FIX}"]
    )
    latitude = get_transformer(str(geobox.crs), 4326).transform(*geobox.extent.centroid.coords[0])[1]
    if months is None and abs(latitude) < _TROPIC_DEGREES:
        notes.append(f"the tropics have no late summer. Fix: {_TROPICS_FIX}")
    chosen = _read_months((_NORTHERN_MONTHS if latitude >= 0 else _SOUTHERN_MONTHS) if months is None else months)
    present = cube["time"].dt.month.values
    if not np.isin(present, chosen).any():
        rule = f"must have scenes of late summer (months {join_names(list(map(str, chosen)))})"
        value = f"months {sorted(set(present.tolist()))}"
        raise ParameterError(
            "cube", rule=rule, value=value, fix=advise("search those months", "choose others with {months=}")
        )
    order = np.lexsort((_read_text(cube, "scene_id"), cube["time"].values))
    cube = cube.isel(time=order[np.isin(present[order], chosen)])
    # Scenes get a dimension of another name, so that a window holds all of them.
    image, mask = (cube[name].variable for name in ("image", "mask"))
    maps = xr.Dataset({"image": image, "mask": mask}).rename_dims(time="scene")
    ids = _read_text(cube, "scene_id").tolist()
    stated_m = [sensor.swir_pixel_m for name, sensor in sensors().items() if name in _read_text(cube, "sensor")]
    swir_pixel = max([ground.pixel_size(geobox), *stated_m])
    maps = maps.assign_coords(grids.georeference(geobox))
    elevations = cube["sun_elevation"].values if "sun_elevation" in cube.variables else np.full(len(ids), np.nan)
    gains = _find_gains(ids, elevations)
    return _Stack(maps, cube["time"].values, ids, gains, tuple(elevations.tolist()), chosen, swir_pixel, notes)


def _find_bands(cube: xr.Dataset) -> list[int]:
    """Return the positions of red, shortwave infrared and, if it is there, near infrared."""
    common = {str(value) for name, value in cube.attrs.items() if str(name).startswith(PREFIX)}
    has_bands = "band" in cube["image"].dims
    names = [str(name) for name in cube["band"].values] if has_bands else sorted(common)
    # Bands that were opened by a provider's keys, such as B04, have their common names in an attribute.
    if has_bands and "swir16" not in names and len(common) == 1 and len(parts := min(common).split("+")) == len(names):
        names = parts
    if not has_bands or not {"red", "swir16"} <= set(names):
        rule = "needs a red and a shortwave infrared band, without which ice cannot be told from rock and cloud"
        fix = advise(_OPEN_FIX, "check given outlines by motion with {structure.check_outlines}")
        raise ParameterError("cube", rule=rule, value=f"bands {names}" if names else "one band", fix=fix)
    nir = [name for name in ("nir", "nir08") if name in names][:1]
    return [names.index(name) for name in ("red", "swir16", *nir)]


def _read_months(months: Sequence[int]) -> tuple[int, ...]:
    values = np.ravel(np.array(list(months) if isinstance(months, set | range) else months, object))
    if not values.size or not all(isinstance(month, int | np.integer) and 1 <= month <= 12 for month in values):
        raise ParameterError("months", rule="must be numbers from 1 to 12", value=repr(months), fix="such as [8, 9]")
    return tuple(sorted({int(month) for month in values}))


def _read_text(cube: xr.Dataset, name: str) -> NDArray[np.str_]:
    return cube[name].values.astype(str) if name in cube.variables else np.full(cube.sizes["time"], "")


def _find_gains(ids: list[str], elevations: NDArray[np.float64]) -> tuple[float, ...]:
    """Return 1 / sin(elevation of the sun) for Level 1 of Landsat, whose reflectances lack that factor; else 1."""
    return tuple(
        float(1 / np.sin(np.deg2rad(elevation))) if _LANDSAT_LEVEL_1.match(name) and elevation > 0 else 1.0
        for name, elevation in zip(ids, elevations, strict=True)
    )

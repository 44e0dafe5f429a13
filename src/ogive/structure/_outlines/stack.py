"""The part of a cube that `map_ice` reads: its bands, its late-summer scenes, and their gains."""

import re
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...core import grid as grids
from ...core import ground
from ...core._advice import advise, register_stored
from ...core._crs import get_transformer
from ...cube import quality
from ...cube._bands import PREFIX
from ...errors import ParameterError, listed

_TROPICS_FIX = register_stored(advise("give the end of the dry season as {months=}"))
NORTHERN_MONTHS, SOUTHERN_MONTHS = (8, 9), (2, 3)
_TROPIC_DEGREES = 23.4
_OPEN_FIX = 'open the scenes with open_cube(items, ["red", "nir", "swir16"])'
_LANDSAT_LEVEL_1 = re.compile(r"L[A-Z]\d\d_L1|L[A-Z]\d{14}")
_SWIR_PIXEL_M = {"sentinel-2": 20.0, "landsat": 30.0}


class Stack(NamedTuple):
    """The chosen scenes."""

    maps: xr.Dataset
    """`image` (scene, band, y, x) in red, shortwave and perhaps near infrared, and `mask`; as lazy as the cube."""
    times: NDArray[np.datetime64]
    ids: list[str]
    gains: tuple[float, ...]
    """The factors to true reflectance."""
    months: tuple[int, ...]
    swir_pixel: float
    """The pixel of the shortwave band, or of the cube if that is larger [m]."""
    notes: list[str]


def select_stack(cube: xr.Dataset, months: Sequence[int] | None) -> Stack:
    """Choose bands and scenes; nothing is read."""
    if "image" not in cube or not {"time", "y", "x"} <= set(cube["image"].dims):
        raise ParameterError("cube", rule="needs images along time", value=dict(cube.sizes), fix=_OPEN_FIX)
    geobox = grids.geobox_of(cube)
    ground.assert_map(geobox)
    cube = quality.with_mask(cube.isel(band=_find_bands(cube)))
    notes = (
        [] if cube.sizes["band"] > 2 else [f"without near infrared, turbid lakes can pass for ice. Fix: {_OPEN_FIX}"]
    )
    latitude = get_transformer(str(geobox.crs), 4326).transform(*geobox.extent.centroid.coords[0])[1]
    if months is None and abs(latitude) < _TROPIC_DEGREES:
        notes.append(f"the tropics have no late summer. Fix: {_TROPICS_FIX}")
    chosen = _read_months((NORTHERN_MONTHS if latitude >= 0 else SOUTHERN_MONTHS) if months is None else months)
    present = cube["time"].dt.month.values
    if not np.isin(present, chosen).any():
        rule = f"must have scenes of late summer (months {listed(list(map(str, chosen)))})"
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
    swir_pixel = max(ground.pixel_size(geobox), *(_SWIR_PIXEL_M.get(name, 0.0) for name in _read_text(cube, "sensor")))
    maps = maps.assign_coords(grids.georeference(geobox))
    return Stack(maps, cube["time"].values, ids, _find_gains(cube, ids), chosen, swir_pixel, notes)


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


def _find_gains(cube: xr.Dataset, ids: list[str]) -> tuple[float, ...]:
    """Return 1 / sin(elevation of the sun) for Level 1 of Landsat, whose reflectances lack that factor; else 1."""
    elevations = cube["sun_elevation"].values if "sun_elevation" in cube.variables else np.full(len(ids), np.nan)
    return tuple(
        float(1 / np.sin(np.deg2rad(elevation))) if _LANDSAT_LEVEL_1.match(name) and elevation > 0 else 1.0
        for name, elevation in zip(ids, elevations, strict=True)
    )

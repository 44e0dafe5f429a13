"""The unit of each DEM: what it declares, and a look at a few pixels for feet and voids that it does not declare."""

import logging
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core._affine import apply_affine
from ...core._crs import get_transformer
from ...core._statistics import nmad
from ...core._tables.units import metres_per as metres_per
from ...cube._io.assets import Asset, touches
from ...cube._io.quantities import QuantityFile
from ...cube._io.read import read
from ...cube._stack import Scene
from ...errors import ItemError, ParameterError
from .listing import Dem, values_by_dem

log = logging.getLogger("ogive")

FOOT_M = 0.3048
HIGHEST_M = 9000.0
"""No ground is higher."""
_SAMPLES_PER_SIDE = 8
_MIN_SAMPLES = 5
_MAX_WITNESSES = 4
"""DEMs of a known unit that are sampled for comparison."""
_MAX_DATUM_GAP_M = 250.0
"""No two datums, and no thinning of a whole scene, are so far apart."""
_MIN_VOID_DEPTH_M = 500.0
"""One repeated value so far below all other heights is hardly a sea or a lake, which has a shore."""


def settle_units(dems: Sequence[Dem], units: Any) -> list[str]:
    """Return the unit of each DEM; "" where neither it, its catalog nor the user names one.

    Raises
    ------
    ItemError
        A unit is no length, or it is missing in a DEM whose map is in feet.
    ParameterError
        `units` is no length, or contradicts the files.
    """
    is_common = isinstance(units, str | None)
    named = [units] * len(dems) if is_common else values_by_dem(units, dems, "units")
    settled = []
    for dem, unit in zip(dems, named, strict=True):
        declared = dem.raster.file.unit
        if unit is not None and (not isinstance(unit, str) or metres_per(unit) is None):
            raise ParameterError("units", rule="must be a unit of length", value=repr(unit), fix="use 'm' or 'ft'")
        if declared and metres_per(declared) is None:
            fix = "leave it out if it is no DEM, or correct its unit with gdal_edit"
            raise ItemError(f"DEM {dem.name}", rule="must have a unit of length", value=repr(declared), fix=fix)
        is_meant = not is_common or all(other.raster.file.unit for other in dems)
        if declared and unit and is_meant and not np.isclose(metres_per(declared) or 0, metres_per(unit) or 0, 1e-5):
            rule = f"must be the unit that {dem.name} declares, {declared!r}"
            fix = "leave it out: the result is in m"
            raise ParameterError("units", rule=rule, value=repr(unit), fix=fix)
        is_published = dem.product is not None and (dem.is_item or (is_common and unit is not None and len(dems) > 1))
        settled.append(declared or ("m" if is_published else unit or ""))
        crs = dem.raster.file.geobox.crs
        if not settled[-1] and crs is not None and re.search("f(oo|ee)?t", crs.units[0].lower()):
            rule = "has a map in feet, and does not say whether its heights are in feet, too"
            raise ItemError(f"DEM {dem.name}", rule=rule, fix=advise("pass {units='ft'}", "{units='m'}"))
    return settled


def check_heights(scenes: Sequence[Scene], lacks_unit: Sequence[bool], grid: GeoBox) -> dict[Scene, float]:
    """Refuse DEMs of an uncertain unit whose heights look like feet; return the values that stand for their voids.

    They are sampled at 64 places of the grid. A small DEM, which most of these miss, gets 64 places for itself.

    Raises
    ------
    ItemError
    """
    suspects = [scene for scene, is_suspect in zip(scenes, lacks_unit, strict=True) if is_suspect]
    if not suspects:
        return {}
    witnesses = [scene for scene, is_suspect in zip(scenes, lacks_unit, strict=True) if not is_suspect][:_MAX_WITNESSES]
    sampled = [*suspects, *witnesses]
    heights = np.array([_sample(scene, grid) for scene in sampled])
    _assert_metres(suspects, heights)
    counts = np.isfinite(heights).sum(1)
    widest = np.argsort(-counts, kind="stable")[:_MAX_WITNESSES].tolist()
    voids = {}
    for k, scene in enumerate(sampled):
        own = heights[k]
        asset = scene.bands[0].asset
        if counts[k] < own.size / 4 and touches(asset.geobox, grid):
            group = sorted({k, *widest})
            nearby = np.array([_sample(sampled[other], asset.geobox) for other in group])
            _assert_metres([sampled[other] for other in group if other < len(suspects)], nearby)
            own = nearby[group.index(k)]
        if (void := _find_void(scene, own)) is not None:
            voids[scene] = void
    return voids


def _find_void(scene: Scene, heights: NDArray[np.float64]) -> float | None:
    """Return the stored value that recurs far below all other heights, if there is one."""
    levels, counts = np.unique(heights[np.isfinite(heights)], return_counts=True)
    if not (len(levels) > _MIN_SAMPLES and counts[0] > 1 and levels[1] - levels[0] > _MIN_VOID_DEPTH_M):
        return None
    (band,) = scene.bands
    stored = float(f"{(levels[0] - band.offset) / band.scale:.6g}")
    log.info("DEM %s: the value %g recurs far below all other heights, and counts as a void", band.asset.scene, stored)
    return stored


def _assert_metres(suspects: Sequence[Scene], heights: NDArray[np.float64]) -> None:
    """Refuse feet; `heights` (DEM, place) begins with those of the suspects."""
    lowest = np.fmin.reduce(heights)
    for scene, own in zip(suspects, heights, strict=False):
        name = scene.bands[0].asset.scene
        fix = advise(
            "pass {units={$name: 'ft'}} to convert it", "{units={$name: 'm'}} if it is in metres", name=repr(name)
        )
        if _is_in_feet(own, lowest):
            rule = "declares no unit, and its heights are 3.28 times those of the other DEMs: it is in feet"
            raise ItemError(f"DEM {name}", rule=rule, fix=fix)
        if (own > HIGHEST_M).sum() > max(1, 0.05 * np.isfinite(own).sum()):
            rule = f"declares no unit, and is higher than {HIGHEST_M:,.0f} m: it may be in feet"
            fix = advise("pass {units={$name: 'ft'}}", "{nodata=} if this value marks voids", name=repr(name))
            raise ItemError(f"DEM {name}", rule=rule, value=f"{np.nanmax(own):.0f}", fix=fix)


def _is_in_feet(own: NDArray[np.float64], lowest: NDArray[np.float64]) -> bool:
    """Check whether heights fit the lowest of all DEMs far better as feet, by their relief or by their level."""
    differs = own - lowest > 1  # not the sea, nor where no other DEM has a value
    if differs.sum() < _MIN_SAMPLES:
        return False
    as_metres = (own - lowest)[differs]
    as_feet = (own * FOOT_M - lowest)[differs]
    is_level_off = np.median(as_metres) > max(_MAX_DATUM_GAP_M, 10 * np.median(np.abs(as_feet)))
    is_relief_off = nmad(as_metres) > max(10, 5 * nmad(as_feet)) and np.median(np.abs(as_feet)) < _MAX_DATUM_GAP_M
    return bool(is_level_off or is_relief_off)


@dataclass(frozen=True, eq=False)
class _PixelReader:
    """A reader of scattered pixels, so that they are signed and retried like any window."""

    rows: NDArray[np.int64]
    columns: NDArray[np.int64]

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        assert isinstance(asset, QuantityFile)
        return asset.read_pixels(self.rows, self.columns)


def _sample(scene: Scene, grid: GeoBox) -> NDArray[np.float64]:
    """Return the heights of a file's pixels at points that are spread over a grid; NaN outside the file."""
    fractions = (np.arange(_SAMPLES_PER_SIDE) + 0.5) / _SAMPLES_PER_SIDE
    x, y = apply_affine(
        grid.affine, *(axis.ravel() for axis in np.meshgrid(fractions * grid.width, fractions * grid.height))
    )
    (band,) = scene.bands
    own = band.asset.geobox
    with np.errstate(invalid="ignore"):
        columns, rows = apply_affine(~own.affine, *get_transformer(str(grid.crs), str(own.crs)).transform(x, y))
    inside = (rows >= 0) & (rows < own.height) & (columns >= 0) & (columns < own.width)
    heights = np.full(len(x), np.nan)
    if inside.any():
        reader = _PixelReader(rows[inside].astype(np.int64), columns[inside].astype(np.int64))
        heights[inside] = read(reader, band.asset, own, "nearest", scene.sign) * band.scale + band.offset
    return heights

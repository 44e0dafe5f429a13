"""Previews of scenes from one small read each: the fractions of cloud, snow and usable pixels on the ice; thumbnails.

A provider states the cloud cover of the full scene, ten thousand square kilometres. The overviews of the quality band
show whether the cloud is over the glacier.
"""

import math
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
import xarray as xr
from numpy.typing import NDArray
from odc.geo.crs import CRS
from odc.geo.geobox import GeoBox
from odc.geo.geom import BoundingBox
from shapely.geometry.base import BaseGeometry

from ..core._files import expand_home
from ..core._inputs.urls import is_url
from ..core._runtime.unreadable import record_unreadable
from ..errors import ParameterError, ReadError, SearchError
from ..scenes import sensors
from ..scenes._places.features import read_features
from ..scenes._places.files import names_file
from ..scenes._remote.signing import Sign
from ..scenes.aoi import project_area, resolve_aoi
from . import quality
from ._io.assets import Reader
from ._io.loaders import with_overviews
from ._masks import mask_inside
from ._open import BandChoice, open_cube
from ._previews import map_previews

_MAX_LATITUDE_DEG = 85.0
"""Web maps end at this latitude."""
_BITS = {"cloud": quality.CLOUD | quality.CIRRUS, "shadow": quality.SHADOW, "snow": quality.SNOW}
SHARES = ("valid", *_BITS, "usable")
"""The columns of `scene_cover`."""


def scene_cover(
    items: Iterable[pystac.Item],
    ice: Any,
    *,
    pixels: int = 256,
    loader: str | Reader = "odc",
    sign: Sign | str | None = None,
) -> pd.DataFrame:
    """Measure the fractions of the glacier that are visible, cloudy and snowy, with one small read per scene.

    Parameters
    ----------
    items : iterable of pystac.Item
    ice : path, GeoDataFrame, or anything that `search` takes as an area
        Outlines of the ice, or an area of interest.
    pixels : int
        Largest number of pixels that are read along the longer side of the area. They are never finer than those of
        the quality band.
    loader, sign
        As in `open_cube`.

    Returns
    -------
    pandas.DataFrame
        One row for each scene by date, index = its id. Fractions of the ice, 0 ... 1: `valid` (the scene has pixels
        there), `cloud` (cloud or cirrus), `shadow`, `snow` (what the product calls snow or ice), `usable` (may take
        part in matching). NaN where the scene has no quality band, or, with a warning, is permanently unreadable.

    Raises
    ------
    SearchError
        No items, or the area is invalid.
    MaskError
        The outlines hold no polygon.
    ReadError
        A scene is temporarily unreadable.
    """
    rows = dict(each_cover(items, ice, pixels=pixels, loader=loader, sign=sign))
    return pd.DataFrame.from_dict(rows, orient="index", columns=list(SHARES)).rename_axis("id")


def each_cover(
    items: Iterable[pystac.Item],
    ice: Any,
    *,
    pixels: int = 256,
    loader: str | Reader = "odc",
    sign: Sign | str | None = None,
) -> Iterator[tuple[str, dict[str, float]]]:
    """Yield the rows of `scene_cover` as they are read."""
    ordered = list(items)
    if not ordered:
        raise SearchError("items", rule="must hold at least one scene", value=0, fix="widen the search")
    area = resolve_aoi(ice)
    ordered.sort(key=lambda item: (str(item.datetime), item.id))
    is_remote = any(is_url(asset.href) for item in ordered for asset in item.assets.values())
    read = partial(_read_fractions, area=area, pixels=pixels, loader=loader, sign=sign)
    for item, outcome in zip(ordered, map_previews(read, ordered, is_remote=is_remote), strict=True):
        if isinstance(outcome, ReadError):
            record_unreadable(outcome)
            yield item.id, dict.fromkeys(SHARES, math.nan)
        else:
            yield item.id, outcome


def _read_fractions(
    item: pystac.Item, *, area: BaseGeometry, pixels: int, loader: str | Reader, sign: Sign | str | None
) -> dict[str, float]:
    """Compute the fractions of one scene in its own coordinate system, so that scenes need no common UTM zone."""
    mask_key = sensors.mask_asset(item)
    if mask_key is None:
        return dict.fromkeys(SHARES, math.nan)
    # At least twice the native pixel: grids that almost coincide with a scene's are refused.
    native = sensors.scene_geobox(item, mask_key)
    grid = _coarse_grid(area, native.crs, pixels, 2 * abs(native.resolution.x), tight=False)
    # Cells count by their centres, except where the ice is hardly wider than one.
    on_ice = mask_inside(area, grid, crs=None, all_touched=min(grid.shape) < 8).values
    scene = open_cube([item], grid=grid, loader=with_overviews(loader), sign=sign)
    return shares(scene["mask"].isel(time=0).values[on_ice])


def ice_within(outlines: Any, aoi: Any) -> BaseGeometry:
    """Clip the ice to an area; return the area itself if there are no outlines, or none in it.

    Parameters
    ----------
    outlines : path, GeoDataFrame or None
    aoi : as in `search`

    Examples
    --------
    >>> import geopandas as gpd
    >>> from shapely.geometry import box
    >>> ice = gpd.GeoDataFrame(geometry=[box(0, 0, 2, 2)], crs=4326)
    >>> ice_within(ice, (1, 1, 3, 3)).bounds, ice_within(None, (1, 1, 3, 3)).bounds
    ((1.0, 1.0, 2.0, 2.0), (1.0, 1.0, 3.0, 3.0))
    """
    area = resolve_aoi(aoi)
    outlines = expand_home(outlines)
    if outlines is None:
        return area
    if names_file(outlines):
        around = GeoBox.from_bbox(area.buffer(0.01).bounds, "EPSG:4326", shape=(16, 16))
        outlines = read_features(outlines, f"outlines {str(outlines)!r}", around, margin=0.0, error_class=SearchError)
    if isinstance(outlines, gpd.GeoDataFrame) and outlines.empty:
        return area
    if isinstance(outlines, str):
        outlines = Path(outlines)
    inside = resolve_aoi(outlines).intersection(area)
    return area if inside.area == 0 else inside


def shares(bits: NDArray[np.uint8]) -> dict[str, float]:
    """Compute the fractions of `scene_cover` from mask bits.

    Parameters
    ----------
    bits : uint8 array, any shape
        The bits of `ogive.quality`.

    Examples
    --------
    >>> import numpy as np
    >>> shares(np.array([quality.CLOUD, quality.SNOW, 0, quality.NO_DATA], np.uint8))
    {'valid': 0.75, 'cloud': 0.25, 'shadow': 0.0, 'snow': 0.25, 'usable': 0.5}
    """
    return {
        "valid": float(((bits & quality.NO_DATA) == 0).mean()),
        **{name: float(((bits & selected) != 0).mean()) for name, selected in _BITS.items()},
        "usable": float(quality.usable(bits).mean()),
    }


def _coarse_grid(area: BaseGeometry, crs: CRS | str | None, pixels: int, finest: float = 0.0, *, tight: bool) -> GeoBox:
    """Build a grid over an area, with at most `pixels` along its longer side, and no pixel smaller than `finest`."""
    left, bottom, right, top = project_area(area, crs).bounds
    resolution = max(max(right - left, top - bottom) / pixels, finest)
    return GeoBox.from_bbox(BoundingBox(left, bottom, right, top, crs), resolution=resolution, tight=tight)


def thumbnails(
    items: Iterable[pystac.Item],
    aoi: Any,
    *,
    band: BandChoice = None,
    pixels: int = 256,
    loader: str | Reader = "odc",
    sign: Sign | str | None = None,
) -> xr.Dataset:
    """Open small previews of scenes in Web Mercator (EPSG:3857): a lazy cube, one read for each scene.

    Parameters
    ----------
    items, band, loader, sign
        As in `open_cube`.
    aoi : as in `search`
    pixels : int
        Number of pixels along the longer side of the area.

    Raises
    ------
    ParameterError
        The area reaches beyond 85 degrees, where web maps end.
    """
    area = resolve_aoi(aoi)
    if max(abs(area.bounds[1]), abs(area.bounds[3])) > _MAX_LATITUDE_DEG:
        raise ParameterError("aoi", rule=f"must lie within {_MAX_LATITUDE_DEG:.0f} degrees of latitude for a web map")
    grid = _coarse_grid(area, "EPSG:3857", pixels, tight=True)
    return open_cube(items, band, grid=grid, loader=with_overviews(loader), resampling="nearest", sign=sign)

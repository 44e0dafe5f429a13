"""The assets of an item: single bands, bands of a multi-band file, or adjacent files of one image.

`nir` is an asset; `image.4` is the fourth band of the asset `image`, as odc-stac names it. `ogive.local_items` writes
the `ogive:` fields below for images that loaders cannot read without them.
"""

import math
import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

import pyproj
import pystac
from affine import Affine
from odc.geo.geobox import GeoBox

from ..core._affine import compose_affine
from ..core._inputs.urls import is_url
from ..errors import ItemError

NODATA = "ogive:blank"
"""Asset field: the nodata value, or None."""
PARTS = "ogive:parts"
"""Asset field: the keys of the adjacent assets that belong to the same image."""
MEMBER = "ogive:member"
"""Asset field: the path of the file inside the archive that its href names."""
SHIFT = "ogive:shift"
"""Asset field: the shift applied by co-registration [map units]."""
BITS = "ogive:bits"
"""Asset field: the bands of a mask file that form its bits."""
FILLED = "ogive:filled"
"""Asset field: True if the file has data in all four corners, so that its bounding box is its footprint."""
ONLY_BAND = "ogive:only_band"
"""Item property: the asset key of the only band that the scenes of its sensor have in its folder."""
_DISPLAY_ROLES = {"visual", "overview", "thumbnail", "metadata"}
"""Roles of assets that are only for display."""


def is_own(item: pystac.Item) -> bool:
    """Test whether a scene is of the user's own files: all are local, or `local_items` has found them in a bucket."""
    is_described = any({NODATA, FILLED} & asset.extra_fields.keys() for asset in item.assets.values())
    return is_described or not any(is_url(asset.href) for asset in item.assets.values())


def split_key(item: pystac.Item, asset: str) -> tuple[str, int]:
    """Split `image.4` into the asset key and the band number; the number is 0 for a plain asset key.

    Raises
    ------
    ItemError
        No such asset.

    Examples
    --------
    >>> from datetime import datetime
    >>> item = pystac.Item("a", None, None, datetime(2021, 7, 1), {}, assets={"image": pystac.Asset("a.tif")})
    >>> split_key(item, "image"), split_key(item, "image.4")
    (('image', 0), ('image', 4))
    """
    key, dot, number = asset.rpartition(".")
    if asset not in item.assets and dot and key in item.assets and re.fullmatch(r"[1-9]\d{0,3}", number):
        return key, int(number)
    if asset not in item.assets:
        raise ItemError(
            f"item {item.id!r}", rule="must have the asset", value=asset, fix=f"choose one of {list(item.assets)}"
        )
    return asset, 0


def band_names(asset: pystac.Asset) -> list[tuple[str, str]]:
    """List the common name and the provider's name of each band of an asset; "" where one is missing."""
    bands = asset.extra_fields.get("eo:bands") or asset.extra_fields.get("bands") or []
    # Some old items list band *numbers* here.
    return [
        (str(band.get("common_name") or band.get("eo:common_name") or ""), str(band.get("name") or ""))
        for band in bands
        if isinstance(band, Mapping)
    ]


def find_band(item: pystac.Item, name: str) -> str | None:
    """Find the asset, or the band of an asset, whose band metadata has this name."""
    for wanted in ((name, f"{name}08"), (name,)):
        for key, asset in item.assets.items():
            names = band_names(asset)
            # Common names are tried first, then the provider's.
            column = 0 if len(wanted) == 2 else 1
            band_number = next((n for n, band in enumerate(names, 1) if band[column] in wanted), 0)
            if len(names) == 1 and band_number and column == 0:
                return key
            if band_number and not _DISPLAY_ROLES & set(asset.roles or ()):
                return key if len(names) == 1 else f"{key}.{band_number}"
    return None


def find_only_image(item: pystac.Item) -> str | None:
    """Return the key of the only image of a user-supplied item, if it has a single band of any name."""
    images = [
        key for key, asset in item.assets.items() if NODATA in asset.extra_fields and BITS not in asset.extra_fields
    ]
    first = images[:1]
    if not first or len(images) != 1 + len(item.assets[first[0]].extra_fields.get(PARTS, ())):
        return None
    return first[0] if len(band_names(item.assets[first[0]])) <= 1 else None


def raster_fields(asset: pystac.Asset, number: int = 0) -> dict[str, Any]:
    """Return scale, offset and unit from any of the raster extension's three locations; empty without a scale."""
    asset_fields = asset.extra_fields
    index = max(number - 1, 0)
    candidates = [
        *(asset_fields.get("raster:bands") or [])[index : index + 1],
        *(asset_fields.get("bands") or [])[index : index + 1],
        asset_fields,
    ]
    for candidate in candidates:
        fields = {k.removeprefix("raster:"): v for k, v in candidate.items()} if isinstance(candidate, Mapping) else {}
        if fields.get("scale"):
            return fields
    return {}


def parse_transform(numbers: Sequence[Any]) -> Affine:
    """Parse a `proj:transform`, also if it is in GDAL's order: x, width, 0, y, 0, height.

    The wrong order mistakes the corner for a pixel size, so only one of the two gives nearly square pixels.

    Examples
    --------
    >>> parse_transform([600000, 10, 0, 5000000, 0, -10]) == parse_transform([10, 0, 600000, 0, -10, 5000000, 0, 0, 1])
    True
    """
    coefficients = [float(number) for number in numbers[:6]]
    stac_order = Affine(*coefficients)
    gdal_order = Affine.from_gdal(*coefficients)
    return gdal_order if _squareness(gdal_order) > max(0.1, _squareness(stac_order)) else stac_order


def _squareness(transform: Affine) -> float:
    """Return 1 for square pixels, and values towards 0 for elongated or sheared ones."""
    sides = sum(part * part for part in (transform.a, transform.b, transform.d, transform.e))
    return float(2 * abs(transform.determinant) / sides) if sides else 0.0


def union_grid(grids: Sequence[GeoBox]) -> GeoBox:
    """Return the grid that covers all grids, aligned with the pixels of the first.

    Examples
    --------
    >>> one = GeoBox((10, 10), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> union_grid([one, GeoBox((10, 10), Affine(10, 0, 600100, 0, -10, 5000000), "EPSG:32632")]).shape
    Shape2d(x=20, y=10)
    """
    if len(grids) == 1:
        return grids[0]
    first = grids[0]
    # Corners of all grids, in pixels of the first.
    corners = []
    for grid in grids:
        a = compose_affine(~first.affine, grid.affine)
        (height, width) = grid.shape
        corners += [(a.a * x + a.b * y + a.c, a.d * x + a.e * y + a.f) for x in (0, width) for y in (0, height)]
    x, y = zip(*corners, strict=True)
    left = math.floor(min(x) + 1e-3)
    top = math.floor(min(y) + 1e-3)
    shape = (math.ceil(max(y) - 1e-3) - top, math.ceil(max(x) - 1e-3) - left)
    return GeoBox(shape, compose_affine(first.affine, Affine.translation(left, top)), first.crs)


@lru_cache(maxsize=64)
def horizontal_crs(wkt: str) -> str:
    """Strip the vertical part and datum shifts from a CRS; return its EPSG code if it has one, else WKT.

    Examples
    --------
    >>> horizontal_crs(pyproj.CRS("EPSG:32632+5773").to_wkt())
    'EPSG:32632'
    """
    crs: Any = pyproj.CRS.from_wkt(wkt)
    while crs.is_compound or crs.is_bound:
        crs = crs.sub_crs_list[0] if crs.is_compound else crs.source_crs
    code = crs.to_epsg()
    return f"EPSG:{code}" if code else str(crs.to_wkt())

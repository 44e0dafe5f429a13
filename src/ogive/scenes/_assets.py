"""What the assets of an item are: bands of their own, one of several bands in a file, or files side by side.

`nir` is an asset; `image.4` is the fourth band of the asset `image`, as odc-stac names it. The fields below are ours:
`ogive.local_items` writes them for images that loaders cannot read by themselves.
"""

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any

import pyproj
import pystac
from affine import Affine
from odc.geo.geobox import GeoBox

from ..core._affine import joined
from ..errors import ItemError

BLANK, PARTS, MEMBER, SHIFT, BITS = "ogive:blank", "ogive:parts", "ogive:member", "ogive:shift", "ogive:bits"
"""Of an asset: the value that means "no data", or none; the assets beside it that are the same image; its path in the
archive that its address names; by how much it was moved [units of the map]; the bands of a mask that are its bits."""
FILLED = "ogive:filled"
"""Of an asset: whether its file has data in all four corners, so that its box is its footprint."""
_PICTURES = {"visual", "overview", "thumbnail", "metadata"}
"""Roles of assets that are for the eye."""


def split(item: pystac.Item, asset: str) -> tuple[str, int]:
    """The key of an asset, and the number of a band in it; 0: the asset is one band.

    Raises
    ------
    ItemError
        No such asset.

    Examples
    --------
    >>> from datetime import datetime
    >>> item = pystac.Item("a", None, None, datetime(2021, 7, 1), {}, assets={"image": pystac.Asset("a.tif")})
    >>> split(item, "image"), split(item, "image.4")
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


def names_of(asset: pystac.Asset) -> list[tuple[str, str]]:
    """Common name and own name of each band of an asset; "" where it has none."""
    bands = asset.extra_fields.get("eo:bands") or asset.extra_fields.get("bands") or []
    # Some old items list band *numbers* here.
    return [
        (str(band.get("common_name") or band.get("eo:common_name") or ""), str(band.get("name") or ""))
        for band in bands
        if isinstance(band, Mapping)
    ]


def band_named(item: pystac.Item, name: str) -> str | None:
    """The asset, or the band in one, that says of itself that it is called so."""
    for wanted in ((name, f"{name}08"), (name,)):
        for key, asset in item.assets.items():
            names = names_of(asset)
            # First by common names, then by those of the provider.
            column = 0 if len(wanted) == 2 else 1
            band_number = next((n for n, band in enumerate(names, 1) if band[column] in wanted), 0)
            if len(names) == 1 and band_number and column == 0:
                return key
            if band_number and not _PICTURES & set(asset.roles or ()):
                return key if len(names) == 1 else f"{key}.{band_number}"
    return None


def only_image(item: pystac.Item) -> str | None:
    """The one asset of an item with images of one's own, if it is one band: whatever that is called, it is meant."""
    images = [
        key for key, asset in item.assets.items() if BLANK in asset.extra_fields and BITS not in asset.extra_fields
    ]
    first = images[:1]
    if not first or len(images) != 1 + len(item.assets[first[0]].extra_fields.get(PARTS, ())):
        return None
    return first[0] if len(names_of(item.assets[first[0]])) <= 1 else None


def raster_fields(asset: pystac.Asset, number: int = 0) -> dict[str, Any]:
    """Scale, offset and unit of the raster extension, from its three places; empty without a scale."""
    own, at = asset.extra_fields, max(number - 1, 0)
    places = [*(own.get("raster:bands") or [])[at : at + 1], *(own.get("bands") or [])[at : at + 1], own]
    for place in places:
        fields = {k.removeprefix("raster:"): v for k, v in place.items()} if isinstance(place, Mapping) else {}
        if fields.get("scale"):
            return fields
    return {}


def transform_of(numbers: Sequence[Any]) -> Affine:
    """A `proj:transform`, also in the order of GDAL, which has the corner first: x, width, 0, y, 0, height.

    The wrong order takes the corner for the side of a pixel, so only one of the two gives nearly square pixels.

    Examples
    --------
    >>> transform_of([600000, 10, 0, 5000000, 0, -10]) == transform_of([10, 0, 600000, 0, -10, 5000000, 0, 0, 1])
    True
    """
    six = [float(number) for number in numbers[:6]]
    stated, of_gdal = Affine(*six), Affine.from_gdal(*six)
    return of_gdal if _squareness(of_gdal) > max(0.1, _squareness(stated)) else stated


def _squareness(transform: Affine) -> float:
    """1 for square pixels, towards 0 for long or sheared ones."""
    sides = sum(part * part for part in (transform.a, transform.b, transform.d, transform.e))
    return float(2 * abs(transform.determinant) / sides) if sides else 0.0


def together(grids: Sequence[GeoBox]) -> GeoBox:
    """The grid that covers several, on the pixels of the first.

    Examples
    --------
    >>> one = GeoBox((10, 10), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> together([one, GeoBox((10, 10), Affine(10, 0, 600100, 0, -10, 5000000), "EPSG:32632")]).shape
    Shape2d(x=20, y=10)
    """
    if len(grids) == 1:
        return grids[0]
    first = grids[0]
    # Corners of all, in pixels of the first.
    corners = []
    for grid in grids:
        a, (height, width) = joined(~first.affine, grid.affine), grid.shape
        corners += [(a.a * x + a.b * y + a.c, a.d * x + a.e * y + a.f) for x in (0, width) for y in (0, height)]
    x, y = zip(*corners, strict=True)
    left, top = math.floor(min(x) + 1e-3), math.floor(min(y) + 1e-3)
    shape = (math.ceil(max(y) - 1e-3) - top, math.ceil(max(x) - 1e-3) - left)
    return GeoBox(shape, joined(first.affine, Affine.translation(left, top)), first.crs)


def horizontal(wkt: str) -> str:
    """A coordinate system without its heights, and without what leads to another one; its code where it has one.

    Examples
    --------
    >>> horizontal(pyproj.CRS("EPSG:32632+5773").to_wkt())
    'EPSG:32632'
    """
    crs: Any = pyproj.CRS.from_wkt(wkt)
    while crs.is_compound or crs.is_bound:
        crs = crs.sub_crs_list[0] if crs.is_compound else crs.source_crs
    code = crs.to_epsg()
    return f"EPSG:{code}" if code else str(crs.to_wkt())

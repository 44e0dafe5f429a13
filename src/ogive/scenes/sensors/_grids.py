"""The pixel grid of an asset, from the fields of the STAC projection extension."""

import math
import re
from collections.abc import Mapping
from typing import Any

import pystac
from affine import Affine
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core._affine import compose_affine
from ...errors import ItemError
from .. import _assets
from ._band_assets import band_keys
from ._identify import sensor_of
from ._metadata import parse_integer

LARGEST = 1_000_000
"""Most pixels along a side. Real scenes have some ten thousand, and a wrong number must not exhaust the memory."""
_CRS_CODE = re.compile(r"[A-Za-z][A-Za-z0-9_]*:[0-9A-Za-z_.]+")
# Only self-contained definitions: PROJ also accepts file names, and datum shift grids are files.
_PLAIN_WKT = re.compile(
    r"(?!.*(?:BOUNDCRS|EXTENSION|grids))(?:PROJ|GEOG|GEOD)(?:CRS|CS)\[.*", re.DOTALL | re.IGNORECASE
)


def scene_geobox(item: pystac.Item, asset: str) -> GeoBox:
    """Build the pixel grid of an asset from `proj:transform`, `proj:shape` and `proj:code`; no file is opened.

    Fields of the asset win over those of the item. An image in several files gets the grid of their union.

    Raises
    ------
    ItemError
        No such asset, a field is missing, or the item's fields describe bands of another pixel size.
    """
    key, _ = _assets.split_key(item, asset)
    grids = [file_geobox(item, part) for part in (key, *item.assets[key].extra_fields.get(_assets.PARTS, ()))]
    grid = _assets.union_grid(grids)
    if max(grid.shape) > LARGEST:
        raise ItemError(
            f"item {item.id!r}", rule=f"its files must span at most {LARGEST} pixels a side", value=tuple(grid.shape)
        )
    return grid


def file_geobox(item: pystac.Item, asset: str) -> GeoBox:
    """Build the pixel grid of the single file of an asset."""
    asset, _ = _assets.split_key(item, asset)
    what = f"item {item.id!r}, asset {asset!r}"
    asset_fields = item.assets[asset].extra_fields
    item_fields = item.properties
    fields: dict[str, Any] = {
        name: asset_fields.get(name) or item_fields.get(name) for name in ("proj:transform", "proj:shape")
    }
    fields["proj:code"] = _parse_crs(asset_fields) or _parse_crs(item_fields)
    missing = [name for name, value in fields.items() if not value]
    if missing:
        raise ItemError(
            what,
            rule=f"needs {', '.join(missing)} to know its grid without opening the file",
            fix=advise(
                "search a provider that gives the STAC projection extension", "use {ogive.local_items} for your files"
            ),
        )
    transform = _assets.parse_transform(fields["proj:transform"])
    if not all(map(math.isfinite, transform)) or transform.is_degenerate:
        raise ItemError(
            what, rule="needs a proj:transform with a finite, nonzero pixel size", value=tuple(transform)[:6]
        )
    size = next((m for band, m in sensor_of(item).pixel_size.items() if asset in band_keys(item).get(band, ())), None)
    if size and "proj:transform" not in asset_fields and not math.isclose(abs(transform.a), size):
        raise ItemError(
            what,
            rule=f"needs a proj:transform of its own, because its pixels are {size:g} m",
            value=f"{abs(transform.a):g} m in the item's",
            fix="add proj:transform and proj:shape to the asset",
        )
    height, width = (int(n) for n in fields["proj:shape"])
    if size and _assets.NODATA not in asset_fields and _has_shape_of_coarser(item, transform, [height, width]):
        height, width = 2 * height - 1, 2 * width - 1
    if not (0 < height <= LARGEST and 0 < width <= LARGEST):
        raise ItemError(what, rule=f"needs a proj:shape of 1 to {LARGEST} pixels a side", value=(height, width))
    if sensor_of(item).radar and "proj:shape" not in asset_fields and (box := item_fields.get("proj:bbox")):
        # Stored records of Planetary Computer give the columns first.
        rows = round((box[1] - transform.f) / transform.e)
        columns = round((box[2] - transform.c) / transform.a)
        if (rows > height or columns > width) and rows <= width and columns <= height:
            height, width = width, height
    crs = str(fields["proj:code"])
    if not (_CRS_CODE.fullmatch(crs) or _PLAIN_WKT.fullmatch(crs)):
        raise ItemError(what, rule="needs a code (EPSG:32632) or plain WKT as its coordinate system", value=crs[:200])
    return GeoBox((height, width), transform, crs)


def _has_shape_of_coarser(item: pystac.Item, transform: Affine, shape: list[int]) -> bool:
    """Test whether a band states the shape of bands with twice its pixel size, and the same centre of the first pixel.

    Copernicus Data Space describes Landsat's 15 m band in this way, which would hide three quarters of it.
    """
    coarser = compose_affine(transform, Affine(2, 0, -0.5, 0, 2, -0.5))
    field_sets = [item.properties, *(asset.extra_fields for asset in item.assets.values())]
    transforms = [
        fields.get("proj:transform") for fields in field_sets if list(fields.get("proj:shape") or ()) == shape
    ]
    return any(_assets.parse_transform(other).almost_equals(coarser) for other in transforms if other)


def epsg_of(item: pystac.Item) -> int | None:
    """Return the EPSG code of an item, or of its default band; None if it has none."""
    field_sets: list[Mapping[str, Any]] = [item.properties, *(asset.extra_fields for asset in item.assets.values())]
    code = next((crs for crs in map(_parse_crs, field_sets) if crs), "")
    return int(code.split(":")[1]) if code.upper().startswith("EPSG:") else None


def _parse_crs(fields: Mapping[str, Any]) -> str | None:
    if fields.get("proj:code"):
        return re.sub(r"\.0+$", "", str(fields["proj:code"]))  # spreadsheets write EPSG:32632.0
    if fields.get("proj:epsg"):
        return f"EPSG:{parse_integer(fields['proj:epsg'])}"
    text = str(fields.get("proj:wkt2") or "")
    return _assets.horizontal_crs(text) if text.startswith(("COMPD_CS[", "COMPOUNDCRS[")) else text or None

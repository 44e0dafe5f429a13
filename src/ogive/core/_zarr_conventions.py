"""The Zarr conventions by which other programs place a store: `proj`, `spatial` and, for a pyramid, `multiscales`.

They are global attributes that describe the whole store. An opened store has none, as any selection would falsify them.

`spatial:dimensions` is optional for a group, and is left out. It would apply to every array, also to `time`, and GDAL
3.13 crashes on an array that lacks these dimensions.
"""

from collections.abc import Mapping
from typing import Any

from odc.geo.geobox import GeoBox

_VERSION = "v0.1"
_UUIDS = {
    "proj": "f17cb550-5864-4468-aeb7-f3180cfb622f",
    "spatial": "689b58e2-cf7b-45e0-9fff-9cfc0883d6b4",
    "multiscales": "d35379db-88df-4056-af3a-620245f8e347",
}
_DECLARATION = "zarr_conventions"


def declare_conventions(grid: GeoBox, attrs: Mapping[Any, Any], *, has_levels: bool) -> dict[Any, Any]:
    """Return the global attributes of a store, with the conventions that describe this grid in place of any others."""
    assert grid.crs is not None
    declared = [
        {
            "uuid": uuid,
            "name": name,
            "schema_url": f"https://raw.githubusercontent.com/zarr-conventions/{name}/refs/tags/{_VERSION}/schema.json",
        }
        for name, uuid in _UUIDS.items()
        if name != "multiscales" or has_levels
    ]
    return {
        **drop_conventions(attrs),
        _DECLARATION: declared,
        **({"proj:code": f"EPSG:{grid.crs.epsg}"} if grid.crs.epsg else {"proj:wkt2": grid.crs.to_wkt()}),
        "spatial:bbox": list(grid.boundingbox.bbox),
        "spatial:shape": [int(n) for n in grid.shape],
        "spatial:transform": list(grid.affine)[:6],
    }


def drop_conventions(attrs: Mapping[Any, Any]) -> dict[Any, Any]:
    """Return global attributes without those that place a store."""
    if _DECLARATION not in attrs and "spatial:transform" not in attrs:  # a copy in netCDF has lost the declaration
        return dict(attrs)
    return {
        name: value for name, value in attrs.items() if not str(name).startswith((_DECLARATION, "proj:", "spatial:"))
    }

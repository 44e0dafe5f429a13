"""Items of scenes that need no files."""

from typing import Any

import pandas as pd
import pystac
from affine import Affine
from odc.geo.geobox import GeoBox

GRID = GeoBox((240, 264), Affine(10, 0, 600000, 0, -10, 5100000), "EPSG:32632")


def make_item(number: int, date: str, grid: GeoBox = GRID, **properties: Any) -> pystac.Item:
    """A Sentinel-2 item without files, enough for the fake reader."""
    stamp = pd.Timestamp(date, tz="UTC")
    box = grid.geographic_extent
    item = pystac.Item(
        id=f"S2A_32TPS_{stamp:%Y%m%d}_{number}_L2A",
        geometry=box.json,
        bbox=list(box.boundingbox),
        datetime=stamp.to_pydatetime(),
        collection="sentinel-2-l2a",
        properties={
            "platform": "sentinel-2a",
            "constellation": "sentinel-2",
            "sat:relative_orbit": 22,
            "eo:cloud_cover": 5.0,
            "view:sun_azimuth": 150.0,
            "view:sun_elevation": 50.0,
            "s2:processing_baseline": "03.01",
            "proj:code": str(grid.crs),
            **properties,
        },
    )
    fields = {"proj:shape": list(grid.shape), "proj:transform": list(grid.affine)[:6]}
    item.add_asset("nir", pystac.Asset(f"{item.id}_nir.tif", extra_fields=fields))
    return item

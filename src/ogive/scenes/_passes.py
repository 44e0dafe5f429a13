"""One scene for each radar pass: archives cut a pass into slices, bursts or frames, which may split a glacier.

The item of a pass is that of its first slice, with the assets of the other slices added: `vv`, `vv+2` and so on.
"""

from collections.abc import Sequence

import pystac
import shapely
from shapely.geometry import mapping, shape

from . import sensors

SCALE = "ogive:backscatter"
"""Asset field: `power` (the default), `amplitude` or `decibels`."""
LAYER = "ogive:layer"
"""Asset field: the number of its band in the file."""
SHADOW = "layover_shadow"
"""Key of the asset that is nonzero in layover and shadow."""
MAX_PASS_DURATION_S = 240
"""Slices of one pass over a glacier are closer in time; the times of day of two tracks differ by 8 minutes or more."""


def slices_of(item: pystac.Item, key: str) -> list[str]:
    """List the keys of an asset in all slices of a pass."""
    return [name for name in item.assets if name.partition("+")[0] == key]


def merge_slices(slices: Sequence[pystac.Item]) -> pystac.Item:
    """Merge the slices of a pass into one item."""
    if len(slices) == 1:
        return slices[0]
    merged = slices[0].clone()
    polarisations = {key for keys in sensors.sensor_of(merged).bands.values() for key in keys}
    for part in slices[1:]:
        number = len(merged.assets)  # unique, as each slice adds assets
        for key, asset in part.assets.items():
            if key.partition("+")[0] in (*polarisations, SHADOW):
                grid = sensors.file_geobox(part, key)
                copy = asset.clone()
                copy.href = asset.get_absolute_href() or asset.href
                code = grid.crs and grid.crs.epsg
                copy.extra_fields |= {"proj:code": f"EPSG:{code}"} if code else {"proj:wkt2": str(grid.crs)}
                copy.extra_fields |= {"proj:shape": list(grid.shape), "proj:transform": list(grid.affine)[:6]}
                merged.add_asset(f"{key}+{number}", copy)
    if outlines := [shapely.make_valid(shape(part.geometry)) for part in slices if part.geometry]:
        outline = shapely.union_all(outlines)
        merged.geometry, merged.bbox = mapping(outline), list(outline.bounds)
    return merged

"""What a run keeps for its figures: a clear scene in `scene.tif`, and the name of the place in `place.json`.

A dataset leads to its run's folder by `encoding["source"]`, which `open_velocity` sets. Another run may lie there by
now, so each file states a scene and an area, and counts only for datasets that were made of that scene in that area.
"""

import json
from collections.abc import Sequence
from contextlib import suppress

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio.errors import RasterioError
from rasterio.io import MemoryFile

from ..core import grid, provenance
from ..core._storage.paths import as_path
from ..errors import OgiveError

SCENE = "scene.tif"
PLACE = "place.json"
NO_DATA = 0
"""The grey level of pixels without data."""
_TITLE = "For the figures of a run of ogive"
_STORES = ("map.zarr", "series.zarr", "velocity.zarr", "matches.zarr")
_UNUSABLE = (OSError, ValueError, KeyError, TypeError, OgiveError, RasterioError)
"""The errors of a missing, damaged or foreign file. A figure is then drawn without it."""


def read_scene(dataset: xr.Dataset) -> xr.DataArray | None:
    """Return the scene of the run that a dataset was opened from; None if there is none.

    The scene is float32 (y, x) from 0 (black) to 1 (white), with NaN for no data, and covers the whole run. It has the
    attributes `date`, such as "2016-08-03", and `scene_id`.
    """
    with suppress(*_UNUSABLE), MemoryFile(_read_beside(dataset, SCENE)) as memory, memory.open(driver="GTiff") as file:
        tags = file.tags()
        if _is_from(dataset, tags["scene_id"], file.bounds):
            levels = file.read(1).astype(np.float32)
            levels[levels == NO_DATA] = np.nan
            geobox = GeoBox(file.shape, file.transform, grid.geobox_of(dataset).crs)
            attrs = {"date": tags["date"], "scene_id": tags["scene_id"], "grid_mapping": "mapping"}
            return xr.DataArray((levels - 1) / 254, grid.georeference(geobox), ("y", "x"), attrs=attrs)
    return None


def read_place_name(dataset: xr.Dataset) -> str:
    """Return the title or the glacier of the run that a dataset was opened from; "" if it is unknown."""
    with suppress(*_UNUSABLE):
        place = json.loads(_read_beside(dataset, PLACE))
        if _is_from(dataset, place["scene_id"], place["bounds"]):
            return str(place["name"])
    return ""


def format_scene(levels: NDArray[np.uint8], geobox: GeoBox, *, scene_id: str, date: str) -> bytes:
    """Return the content of `scene.tif`, from grey levels (y, x)."""
    layout = {"height": geobox.height, "width": geobox.width, "crs": str(geobox.crs), "transform": geobox.affine}
    encoding = {"dtype": "uint8", "nodata": NO_DATA, "compress": "deflate", "predictor": 2}
    with MemoryFile() as memory:
        with memory.open(driver="GTiff", count=1, **layout, **encoding) as file:
            file.update_tags(title=_TITLE, scene_id=scene_id, date=date)
            file.write(levels, 1)
        return bytes(memory.read())


def format_place(name: str, mean: xr.Dataset) -> str:
    """Return the content of `place.json`, from the name of the place that a run's mean map shows."""
    scene_id = min(provenance.read(mean).get("items", ()), default="")
    place = {"title": _TITLE, "name": name, "scene_id": scene_id, "bounds": list(grid.geobox_of(mean).boundingbox)}
    return json.dumps(place, indent=2)


def _read_beside(dataset: xr.Dataset, name: str) -> bytes:
    """Read a file beside the store of a run; raise FileNotFoundError for any other dataset."""
    source = as_path(str(dataset.encoding.get("source", "")))
    if source.name not in _STORES or "provenance" not in dataset.attrs:
        raise FileNotFoundError(name)
    return (source.parent / name).read_bytes()


def _is_from(dataset: xr.Dataset, scene_id: str, bounds: Sequence[float]) -> bool:
    """Test whether a dataset was made of this scene, and lies within these bounds, give or take a cell."""
    left, bottom, right, top = bounds
    geobox = grid.geobox_of(dataset)
    area = geobox.boundingbox
    overhang = max(left - area.left, bottom - area.bottom, area.right - right, area.top - top)
    return overhang <= abs(geobox.resolution.x) and scene_id in provenance.read(dataset).get("items", ())

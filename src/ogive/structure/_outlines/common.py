"""What maps of classes share: their labels, their checks, and their way to and from polygons."""

import json
from collections.abc import Mapping
from typing import Any

import geopandas as gpd
import numpy as np
import rasterio.features
import shapely
import shapely.geometry
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core import ground, provenance
from ...core._datasets.axes import order_dimensions, reorder, unusual_axes
from ...core._runtime.words import format_count
from ...core.grid import assert_mask, geobox_of
from ...core.kinds import Kind
from ...cube._masks import as_mask, rasterize
from ...cube.places import read_places
from ...errors import MaskError, ParameterError

Mask = NDArray[np.bool_]
Labels = NDArray[np.int32]

STILL, MOVES = 0, 1
"""The classes of motion."""
NO_ICE, CLEAN, DEBRIS = 0, 1, 2
"""The classes of ice cover."""
UNKNOWN = 255
"""The class of a cell that could not be classified; `flag` has the reason."""
NEIGHBOURS = np.ones((3, 3), bool)


def class_attributes(long_name: str, classes: Mapping[int, str]) -> dict[str, Any]:
    """Return the CF attributes of a map of classes."""
    values = np.array(list(classes), np.uint8)
    return {"long_name": long_name, "units": "1", "flag_values": values, "flag_meanings": " ".join(classes.values())}


def flag_attributes(kind: Kind) -> dict[str, Any]:
    """Return the CF attributes of the `flag` of a kind."""
    bits = {"flag_masks": np.array(list(kind.flags), np.uint8), "flag_meanings": " ".join(kind.flags.values())}
    return {"long_name": "reason for a gap, or a warning", "units": "1", **bits}


def describe_origin(dataset: xr.Dataset, **more: Any) -> str:
    """Return the provenance of an input, or the settings of a cube, for the attribute of a result."""
    settings = {"cube": dataset.attrs} if "image" in dataset else {}
    origin = provenance.without_versions(dataset.attrs).get("provenance", settings)
    return json.dumps({**origin, **more}, sort_keys=True, default=str)


def open_result(source: Any, name: str) -> xr.Dataset:
    """Return a dataset north up, and refuse anything else."""
    if not isinstance(source, xr.Dataset):
        fix = "pass the whole dataset, or the path of its store"
        raise ParameterError(name, rule="must be an xarray.Dataset", value=type(source).__name__, fix=fix)
    return reorder(order_dimensions(source), unusual_axes(source))


def read_mask(source: Any, like: xr.Dataset, name: str) -> Mask:
    """Read outlines or a mask on the grid of a dataset."""
    mask = as_mask(source, like, name)
    assert_mask(mask, like, name, true_on=name, made_by=advise("{ogive.masks.outlines}"))
    return np.asarray(mask.transpose("y", "x").values)


def read_water(source: Any, like: xr.Dataset) -> Mask:
    """Read sea and lakes on the grid of a dataset; there may be none."""
    geobox = geobox_of(like)
    if isinstance(source, xr.DataArray | np.ndarray):
        return read_mask(source, like, "water")
    return np.zeros(geobox.shape.yx, bool) if source is None else rasterize(source, geobox)


def read_glaciers(source: Any, geobox: GeoBox, name: str) -> gpd.GeoDataFrame:
    """Read the polygons that touch a grid, with their names."""
    places = read_places(source, geobox)
    polygons = places[shapely.get_dimensions(places.geometry.to_numpy()) == 2]
    glaciers = polygons[polygons.intersects(geobox.extent.geom)].reset_index(drop=True)
    if glaciers.empty:
        fix = "check the coordinate system and the area"
        raise MaskError(
            name, rule="no polygon covers a cell of the grid", value=format_count(len(polygons), "polygon"), fix=fix
        )
    return glaciers


def burn(shapes: Any, geobox: GeoBox) -> Labels:
    """Number the cells by the shape that holds their centre, from 1; 0 outside all shapes."""
    labels = np.zeros(tuple(geobox.shape), np.int32)
    numbered = [(shape, number) for number, shape in enumerate(shapes, 1)]
    rasterio.features.rasterize(numbered, out=labels, transform=geobox.affine)
    return labels


def trace(labels: Labels, geobox: GeoBox, count: int) -> list[shapely.MultiPolygon]:
    """Return the outlines of the labels 1 to `count`, along the edges of the cells."""
    parts: list[list[Any]] = [[] for _ in range(count)]
    for shape, label in rasterio.features.shapes(labels, labels > 0, transform=geobox.affine):
        parts[int(label) - 1].append(shapely.geometry.shape(shape))
    return [shapely.MultiPolygon(polygons) for polygons in parts]


def measure_km2(shapes: Any, geobox: GeoBox) -> NDArray[np.float64]:
    """Return the areas on the ground of shapes of the map [km2]."""
    shapes = np.array(list(shapes), object)
    areas = np.asarray(shapely.area(shapes), np.float64)
    if (has_area := areas > 0).any():
        x, y = shapely.get_coordinates(shapely.centroid(shapes[has_area])).T
        xx, xy, yy = ground.round_scale(ground.stretch_at(str(geobox.crs), x, y), geobox.crs)
        areas[has_area] *= xx * yy - xy**2
    return areas / 1e6


def sum_by_label(labels: NDArray[Any], where: Mask, count: int) -> NDArray[np.int64]:
    """Count the selected cells of the labels 1 to `count`."""
    return np.bincount(labels[where], minlength=count + 1)[1:]


def share(part: NDArray[Any], whole: NDArray[Any]) -> NDArray[np.float64]:
    """Divide counts; NaN where the whole is 0."""
    return np.asarray(np.divide(part, whole, out=np.full(whole.shape, np.nan), where=whole > 0))

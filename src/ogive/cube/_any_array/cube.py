"""`as_cube`: a user's array of images in the form that `open_cube` returns. No pixel is read."""

import xarray as xr

from ...core import grid as grids
from ...core import ground
from ...core._datasets.axes import reorder, unusual_axes
from ...core._datasets.georeference import read_georeference
from ...errors import GridError
from .labels import label_scenes
from .pixels import as_pixels


def as_cube(images: xr.Dataset | xr.DataArray, name: str = "cube") -> xr.Dataset:
    """Return `image` and `mask` on (time, y, x), with a grid mapping and the labels of the scenes.

    The order of the times and the directions of y and x stay as they are.

    Raises
    ------
    ParameterError
        These are no images, they have no dates, or they are radar images that are not in dB.
    GridError
        They have no coordinates or no coordinate system, or are in degrees.
    """
    cube = read_georeference(as_pixels(images, name), name)
    if not {"y", "x"} <= set(cube.coords):
        fix = "load it with its coordinates, or reproject it if it is rotated"
        raise GridError(name, rule="needs the coordinates y and x", value=dict(cube.sizes), fix=fix)
    if not {"mapping", "spatial_ref"} & set(cube.variables):
        fix = 'in Python, import rioxarray, and pass `cube.rio.write_crs("EPSG:...")`'
        raise GridError(name, rule="needs a coordinate system", fix=fix)
    geobox = grids.geobox_of(reorder(cube, unusual_axes(cube)))
    if "mapping" not in cube.coords:
        if not ground.is_map(geobox):
            crs = ground.choose_projection(geobox)
            fix = f'in Python, import odc.geo.xr, and pass `cube.odc.reproject("{crs}", resampling="cubic")`'
            raise GridError(name, rule="must lie on a map, because degrees are no lengths", value=geobox.crs, fix=fix)
        cube = cube.drop_vars(["mapping", "spatial_ref"], errors="ignore").assign_coords(mapping=grids.mapping(geobox))
    return label_scenes(cube, geobox, name)

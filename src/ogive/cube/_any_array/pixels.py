"""The pixels of a user's array as the variables `image` and `mask`, with NaN in their gaps. They stay lazy."""

import numpy as np
import xarray as xr

from ...core._datasets.axes import order_dimensions
from ...core._datasets.variables import restore_variables
from ...errors import ParameterError
from ...scenes import sensors
from .. import quality

_AXES = {"latitude": "y", "lat": "y", "Y": "y", "longitude": "x", "lon": "x", "X": "x", "variable": "band"}
"""Other names of the dimensions; `variable` is that of xarray's `to_dataarray`."""
_NODATA = ("_FillValue", "nodata", "missing_value")


def as_pixels(images: object, name: str) -> xr.Dataset:
    """Return a dataset with `image` on (time, y, x) or (time, band, y, x), and `mask`.

    A dataset without `image` has one variable for each band, as from odc-stac.
    """
    if not isinstance(images, xr.Dataset | xr.DataArray):
        fix = "pass the result of open_cube, stackstac.stack or odc.stac.load; open a store with xr.open_zarr"
        raise ParameterError(name, rule="must be an xarray.Dataset or DataArray", value=type(images).__name__, fix=fix)
    if isinstance(images, xr.DataArray):
        images = images.drop_vars(["image", "mask"], errors="ignore").to_dataset(name="image")
    if other_names := {old: new for old, new in _AXES.items() if old in images.dims and new not in images.dims}:
        images = images.rename(other_names)
    if "image" not in images:
        images = _stack_bands(images, name)
    _check_image(images["image"], name)
    if images["image"].sizes.get("band") == 1:
        images = images.isel(band=0)
    images = images.assign(image=_blank_gaps(images["image"].variable))
    return quality.with_mask(order_dimensions(restore_variables(images)))


def _stack_bands(dataset: xr.Dataset, name: str) -> xr.Dataset:
    """Replace the images in the variables of a dataset by one, `image`, that has them as bands."""
    names = [key for key, variable in dataset.data_vars.items() if {"time", "y", "x"} <= set(variable.dims)]
    if not names or "vx" in names or (len(names) > 1 and "band" in dataset.dims):
        fix = "pass the result of open_cube, or the variable that holds the images"
        value = f"variables {', '.join(map(str, dataset)) or 'none'}"
        raise ParameterError(name, rule="needs images along time, y and x", value=value, fix=fix)
    if len(names) == 1:
        return dataset.rename({names[0]: "image"})
    bands = [_blank_gaps(dataset[key].variable) for key in names]
    # Joining would read variables that are not in chunks.
    chunked = [band if band.chunks else band.chunk({"time": 1, "y": 1024, "x": 1024}) for band in bands]
    image = xr.Variable.concat(chunked, "band")  # type: ignore[no-untyped-call]
    return dataset.drop_vars([*names, "band"], errors="ignore").assign(image=image).assign_coords(band=names)


def _check_image(image: xr.DataArray, name: str) -> None:
    """Refuse other dimensions, values that are no brightness, and a quality band among the bands."""
    if not {"time", "y", "x"} <= set(image.dims) <= {"time", "band", "y", "x"}:
        rule = "needs images along time, y and x, and perhaps band"
        fix = 'rename its dimensions, as in `cube.rename(date="time")`; join images with `xr.concat(images, "time")`'
        raise ParameterError(name, rule=rule, value=dict(image.sizes), fix=fix)
    if image.dtype.kind not in "fiu":
        raise ParameterError(name, rule="must hold real numbers", value=image.dtype.name, fix="pass the brightness")
    bands = [str(band) for band in image["band"].values] if "band" in image.dims else []
    quality_bands = {"mask"}.union(*(sensor.mask_assets for sensor in sensors.sensors().values()))
    if masks := quality_bands.intersection(bands):
        band = next((band for band in bands if band not in masks), "nir")
        fix = f"use it as a mask: `cube.sel(band={band!r}).where(clear)`, or in a dataset `cube[{band!r}].where(clear)`"
        raise ParameterError(name, rule="must have no quality band among its images", value=min(masks), fix=fix)


def _blank_gaps(image: xr.Variable) -> xr.Variable:
    """Apply the no-data value, scale and offset in the attributes. In uint16, 0 is no data unless they name another."""
    default = 0 if image.dtype == np.uint16 else None
    nodata = next((image.attrs[key] for key in _NODATA if image.attrs.get(key) is not None), default)
    if nodata is None and not {"scale_factor", "add_offset"} & image.attrs.keys():
        return image
    encoded = image.copy(deep=False)
    encoded.encoding = {}
    encoded.attrs = {key: value for key, value in image.attrs.items() if key not in _NODATA}
    if nodata is not None:
        encoded.attrs["_FillValue"] = nodata
    # Unlike `where`, this does not read a file that was opened without chunks.
    decoded = xr.decode_cf(xr.Dataset({"image": encoded}), decode_times=False, decode_coords=False)["image"].variable
    return decoded.compute() if isinstance(image._data, np.ndarray) else decoded

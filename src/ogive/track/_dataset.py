"""The dataset that `track` returns: variables with ITS_LIVE's names, the coordinates of the pairs, and attributes."""

from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from ..core import grid as grids
from ..core import ground
from ..core._attrs import ATTRIBUTES, PAIR_ATTRIBUTES, map_attributes
from ..core._velocity.pair_error import modelled_error
from ..cube._window_reader import Blocks
from ..kernels import Kernel
from ..kernels._correlation.quality import GRADIENT
from ..scenes.sensors._geometry import name_geometry
from . import radar
from ._image_faults import measure_composite_days
from ._metres import convert_to_velocity, wrap_pair_factors
from ._provenance import format_provenance
from ._scenes import measure_baseline_errors

_DIMS = ("mid_date", "y", "x")


def build_dataset(
    arrays: dict[str, da.Array],
    cube: xr.Dataset,
    *,
    layers: pd.DataFrame,
    kernel: Kernel,
    blocks: Blocks,
    settings: dict[str, Any],
    lengths: str,
) -> xr.Dataset:
    """Turn the lazy outputs of a kernel into the result of `track`.

    Parameters
    ----------
    arrays : dict of dask array (layers, ny, nx)
        From `map_overlapping`.
    cube : xr.Dataset
        The images.
    layers : pd.DataFrame
        From `tabulate_layers`.
    kernel, blocks
        As passed to `map_overlapping`.
    settings : dict
        Entries for the provenance. If one is named "stack", the result gets the variable `stack_count`.
    lengths : {"ground", "map"}
        As in `track`.
    """
    geobox = grids.geobox_of(cube)
    cell_grid = grids.coarsen(geobox, kernel.step)
    days = layers["date_dt"].to_numpy()

    maps = convert_to_velocity(arrays, geobox, days, blocks, lengths)
    # The true baseline lies anywhere up to its limit, and the scene of a composite anywhere in its period.
    limit = measure_baseline_errors(layers, cube["time_error"].values) if "time_error" in cube.coords else 0 * days
    if (fraction := np.hypot(limit / np.sqrt(3), measure_composite_days(cube) / np.sqrt(6) / days)).any():
        sigma = wrap_pair_factors(fraction, blocks)
        for name in ("vx", "vy"):
            maps[f"{name}_error_px"] = da.hypot(maps[f"{name}_error_px"], sigma * maps[name])
    for name in ("corr", "snr", "peak_ratio", "valid_fraction"):
        maps[name] = arrays[name]
    # A dense kernel may fill a cell from its neighbours.
    maps["interp_mask"] = (arrays["flag"] & np.uint16(flags.INTERPOLATED) != 0).astype(np.uint8)
    maps["flag"] = arrays["flag"]
    if set(GRADIENT) <= set(kernel.extras):
        maps |= _convert_to_strain_rates(arrays, days, blocks)
    variables = {name: xr.Variable(_DIMS, array, map_attributes(name)) for name, array in maps.items()}

    pixel_ratios = layers["pixel"].to_numpy(np.float32) / np.float32(abs(geobox.resolution.x))
    error = pair_error(geobox, days, lengths) * pixel_ratios
    for name in ("vx_error", "vy_error"):
        variables[name] = xr.Variable("mid_date", error, ATTRIBUTES[name])

    coordinates = {**_build_pair_coordinates(cube, layers), **grids.georeference(cell_grid)}
    attrs = _build_global_attributes(layers, cell_grid)
    attrs["provenance"] = format_provenance(cube, layers, kernel, cell_grid, settings)
    attrs[ground.LENGTHS] = lengths
    velocity = xr.Dataset(variables, coords=coordinates, attrs=attrs)
    velocity["flag"].attrs |= flags.attributes()
    if "stack" in settings:
        count = layers["stack_count"].to_numpy(np.int32)
        velocity["stack_count"] = ("mid_date", count, {"long_name": "pairs whose correlation surfaces were averaged"})
    return velocity


def pair_error(geobox: GeoBox, days: NDArray[np.float64], lengths: str = ground.GROUND) -> NDArray[np.float32]:
    """Return the modelled velocity error of each pair [meter/year], for the pixel size at the centre of the images."""
    pixel = ground.pixel_size(geobox) if lengths == ground.GROUND else abs(geobox.resolution.x)
    return modelled_error(days, pixel).astype(np.float32)


def _convert_to_strain_rates(
    arrays: dict[str, da.Array], days: NDArray[np.float64], blocks: Blocks
) -> dict[str, da.Array]:
    """Convert a kernel's displacement gradients [px/px] to the strain rates `exx`, `eyy` and `exy` [1/year]."""
    per_year = wrap_pair_factors(grids.YEAR_DAYS / days, blocks)
    # Rows grow downwards and y upwards. The two changes of sign cancel in eyy, and one remains in exy.
    return {
        "exx": arrays["dxdx"] * per_year,
        "eyy": arrays["dydy"] * per_year,
        "exy": (arrays["dxdy"] + arrays["dydx"]) * (per_year * np.float32(-0.5)),
    }


def compute_mid_dates(pairs: pd.DataFrame) -> NDArray[np.datetime64]:
    """Return the coordinate `mid_date` of a table of pairs."""
    # ITS_LIVE adds the date of image 1 to mid_date as YYMMDD microseconds: almost unique, and it encodes date 1.
    date1 = pd.DatetimeIndex(pairs["t1"].to_numpy("datetime64[ns]"))
    yymmdd = date1.year % 100 * 10000 + date1.month * 100 + date1.day
    return np.asarray(_compute_centres(pairs) + yymmdd.to_numpy().astype("timedelta64[us]"))


def _compute_centres(pairs: pd.DataFrame) -> NDArray[np.datetime64]:
    """Return the time halfway between the images of each pair."""
    t1 = pairs["t1"].to_numpy("datetime64[ns]")
    t2 = pairs["t2"].to_numpy("datetime64[ns]")
    # Integer microseconds, as in the store; half of an odd number of them would be a fraction.
    return np.asarray((t1 + (t2 - t1) // 2).astype("datetime64[us]").astype("datetime64[ns]"))


def _build_pair_coordinates(cube: xr.Dataset, layers: pd.DataFrame) -> dict[str, xr.Variable]:
    """Return the coordinates along `mid_date`: the dates of each layer, and the labels of its two images."""
    t1 = layers["t1"].to_numpy("datetime64[ns]")
    t2 = layers["t2"].to_numpy("datetime64[ns]")
    coordinates: dict[str, NDArray[Any]] = {
        "mid_date": compute_mid_dates(layers),
        "date_center": _compute_centres(layers),
        "acquisition_date_img1": t1,
        "acquisition_date_img2": t2,
        "date_dt": layers["date_dt"].to_numpy(np.float32),
        "pair_id": layers["pair_id"].to_numpy(np.int64),
    }
    geometries = _name_scene_geometries(cube)
    for image in (1, 2):
        scenes = layers[f"i{image}"].to_numpy()
        coordinates[f"image_id{image}"] = cube["scene_id"].values[scenes]
        for label in ("mission", "satellite", "sensor"):
            coordinates[f"{label}_img{image}"] = cube[f"{label}_code"].values[scenes]
        orbits = _read_scene_labels(cube, "relative_orbit")[scenes]
        # Cameras and constellations of small satellites share one placeholder, which names no orbit.
        coordinates[f"orbit_img{image}"] = np.where(orbits == "none", "", orbits)
        coordinates[f"geometry_img{image}"] = geometries[scenes]
    return {
        name: xr.Variable("mid_date", values, PAIR_ATTRIBUTES.get(name, {})) for name, values in coordinates.items()
    }


def _read_scene_labels(cube: xr.Dataset, name: str) -> NDArray[Any]:
    """Return a coordinate of the cube's scenes; "" for every scene if the cube lacks it."""
    return cube[name].values if name in cube.coords else np.full(cube.sizes["time"], "", object)


def _build_global_attributes(layers: pd.DataFrame, cell_grid: GeoBox) -> dict[str, Any]:
    """Return the attributes of the dataset that CF and ITS_LIVE define, and its kind and schema."""
    box = cell_grid.geographic_extent.boundingbox
    assert cell_grid.crs is not None
    return {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity from pairs of satellite images",
        "kind": "velocity",
        "schema_version": grids.SCHEMA_VERSION,
        "source": radar.SOURCE if radar.is_radar(layers.get("sensor", ())) else "optical feature tracking",
        "GDAL_AREA_OR_POINT": "Area",
        "projection": str(cell_grid.crs.epsg),
        "latitude": (box.bottom + box.top) / 2,
        "longitude": (box.left + box.right) / 2,
        "time_standard_img1": "UTC",
        "time_standard_img2": "UTC",
        "year_length_days": grids.YEAR_DAYS,
    }


def _name_scene_geometries(cube: xr.Dataset) -> NDArray[np.object_]:
    """Return each scene's elevation model or collection."""
    labels = [_read_scene_labels(cube, name) for name in ("scene_id", "sensor", "processing_baseline", "time")]
    return np.array(list(map(name_geometry, *labels)), object)

"""Helpers for exports and figures of maps: the period of each date, and the cells that are wanted."""

from collections.abc import Iterator, Sequence
from itertools import product
from typing import Any, cast

import dask.array as da
import numpy as np
import pandas as pd
import shapely
import xarray as xr
import zarr
from numpy.typing import NDArray
from rasterio.features import geometry_mask

from .. import flags, masks
from .._advice import advise
from ..core import grid, kinds, provenance
from ..core._attrs import ESTIMATOR, MEAN_OF_WINDOWS
from ..core._datasets.variables import DATES
from ..core._datasets.when import check_position
from ..core._velocity.median_map import Block, compute_map_blocks, time_dimension
from ..core._velocity.period import drop_borrowed
from ..cube._masks import as_mask, as_shapes
from ..cube.places import read_polygons
from ..errors import ParameterError
from ..formats._own_rasters import PERIOD

_BLOCK_CELLS = 1024
"""Side of the blocks in which a single map is exported; a multiple of the tiles of a GeoTIFF."""
ANNUAL_MEANS = "annual mean map of a region: robust least squares of the pairs"
_ESTIMATORS = {
    "mean_of_period": MEAN_OF_WINDOWS,
    provenance.MAP_FIT: "mean map: robust least squares of all pairs",
    "mosaic": "mosaic of pairs by the method {method}",
    "areas.change": "change between the means of two periods",
}
"""The keys are the steps that make a map. Any other is named by its function."""
_KEEP_ESTIMATOR = ("filters.", "correct.", "fuse", "overview", "open_velocity", "update", provenance.MAP_STEP)


def bounds_of(dataset: xr.Dataset) -> NDArray[np.datetime64] | None:
    """Return the first and last date (dates, 2) of each window or pair, or of a whole mosaic; None if unknown."""
    if "time_bnds" in dataset.variables and dataset["time_bnds"].dtype.kind == "M":
        return np.asarray(dataset["time_bnds"].values).reshape(-1, 2)
    if set(DATES) <= set(dataset.variables):
        return np.stack([dataset[name].values.ravel() for name in DATES], -1)
    if set(PERIOD) <= set(dataset.variables) and time_dimension(dataset) is None:
        dates = dataset[list(PERIOD)].compute()
        first, last = (dates[name].values[~np.isnat(dates[name].values)] for name in PERIOD)
        return np.array([[first.min(), last.max()]]) if first.size else None
    return _read_coverage(dataset) if not {"mid_date", "time"} & set(dataset.coords) else None


def _read_coverage(dataset: xr.Dataset) -> NDArray[np.datetime64] | None:
    """Return the period (1, 2) that the attributes of a map state; of a change, from the first period to the last."""
    ends = [str(dataset.attrs.get(f"time_coverage_{end}", "")) for end in ("start", "end")]
    if {"before", "after"} <= dataset.attrs.keys():
        ends = [str(dataset.attrs["before"]).partition("/")[0], str(dataset.attrs["after"]).rpartition("/")[2]]
    dates = pd.to_datetime(ends, errors="coerce", utc=True, format="ISO8601")
    return None if dates.hasnans else dates.tz_localize(None).to_numpy("M8[ns]")[None]


def describe_estimator(dataset: xr.Dataset, when: int | None = None, *, all_dates: bool = False) -> str:
    """Say in a few words how the values of a map came about."""
    time = time_dimension(dataset)
    if time is not None and when is None and not all_dates and dataset.sizes[time] > 1:
        count = drop_borrowed(dataset).sizes[time]
        return f"median over time of {count} {'pairs' if time == 'mid_date' else 'time windows'}"
    if "mid_date" in dataset.coords:
        return str(dataset.attrs.get(ESTIMATOR, "single image pair"))
    if "time" in dataset.coords and dataset.attrs.get("kind") == "series" and "method" in dataset.attrs:
        return str(dataset.attrs.get(ESTIMATOR, f"time window of an inversion by the method {dataset.attrs['method']}"))
    if "year" in dataset.coords:
        return ANNUAL_MEANS
    steps = provenance.without_versions(dataset.attrs).get("provenance", {}).get("steps", [])
    if not (made := [step for step in steps if not str(step.get("step")).startswith(_KEEP_ESTIMATOR)]):
        return str(dataset.attrs.get(ESTIMATOR, "not recorded"))
    name = str(made[-1].get("step"))
    return _ESTIMATORS[name].format(method=made[-1].get("method")) if name in _ESTIMATORS else f"ogive.{name}"


def period_of(dataset: xr.Dataset, when: int | None = None) -> NDArray[np.datetime64] | None:
    """Return the first and last date (2,) of one position in time, or of the median of all; None if unknown."""
    bounds = bounds_of(drop_borrowed(dataset) if when is None else dataset)
    if bounds is None:
        return None
    bounds = bounds if when is None else bounds[[when]]
    bounds = bounds[~np.isnat(bounds).any(1)]
    return np.array([bounds.min(), bounds.max()]) if bounds.size else None


def read_maps(dataset: xr.Dataset, names: list[str], when: int | None, clip: Any) -> Iterator[tuple[Block, xr.Dataset]]:
    """Yield `map_at` block by block, with NaN outside `clip`."""
    blocks = _list_blocks(dataset)
    inside = None if clip is None else _open_clip_mask(clip, dataset)
    for block, maps in zip(blocks, _compute_blocks(dataset, names, blocks, when), strict=True):
        yield block, maps if inside is None else maps.where(inside.isel(block).compute())


def _compute_blocks(
    dataset: xr.Dataset, names: list[str], blocks: Sequence[Block], when: int | None
) -> Iterator[xr.Dataset]:
    """`compute_map_blocks` for any kind: the bits of a flag mean what the dataset's own `Kind` says."""
    kind = kinds.kind_of(dataset)
    if kinds.is_built_in(kind) or not kind.flags or "flag" not in dataset or names == ["flag"]:
        return compute_map_blocks(dataset, names, blocks, when=when)
    flag = dataset["flag"]
    others = [name for name in names if name != "flag"]
    is_valid = find_valid(dataset)
    if when is None and (time := time_dimension(dataset)) and dataset.sizes[time] == 1:
        when = 0
    if when is None and time and (cyclic := [name for name in others if _has_no_median(dataset.get(name))]):
        rule = "has angles or classes, whose median over time means nothing"
        raise ParameterError(
            f"variable {cyclic[0]!r}", rule=rule, fix=advise("choose a date with {when=}", "{all_dates=True}")
        )
    measured = [n for n in others if n in dataset and dataset[n].dims == flag.dims and dataset[n].dtype.kind == "f"]
    valid = dataset.drop_vars("flag").assign({name: dataset[name].where(is_valid) for name in measured})
    maps = compute_map_blocks(valid, others, blocks, when=when)
    if "flag" not in names:
        return maps
    return (part.assign(bits) for part, bits in zip(maps, compute_map_blocks(dataset, ["flag"], blocks, when=when)))


def find_valid(dataset: xr.Dataset) -> xr.DataArray:
    """Return where the `flag` leaves values valid, by the table of the dataset's own `Kind`."""
    kind = kinds.kind_of(dataset)
    if kinds.is_built_in(kind) or not kind.flags:
        return cast(xr.DataArray, ~flags.invalid(dataset["flag"]))
    return (dataset["flag"].fillna(0).astype(np.int64) | kind.warning_bits) == kind.warning_bits


def _has_no_median(variable: xr.DataArray | None) -> bool:
    return variable is not None and ("flag_values" in variable.attrs or variable.attrs.get("units") == "degree")


def find_main_map(dataset: xr.Dataset) -> str:
    """Return the variable that stands for a dataset: the speed, the first one of its `Kind`, or its map of classes."""
    kind = kinds.kind_of(dataset)
    if kinds.is_built_in(kind) or "vx" in dataset:
        return "v"
    classes = [str(name) for name in dataset.data_vars if "flag_values" in dataset[name].attrs and name != "flag"]
    if classes and kind.name in ("ogive.ice_cover", "ogive.motion"):
        return classes[0]
    return kind.overview_variables[0] if kind.overview_variables and "v" not in dataset else "v"


def clip_mask(clip: Any, dataset: xr.Dataset) -> NDArray[np.bool_]:
    """Return the cells (y, x) of a dataset inside outlines or a mask.

    Raises
    ------
    MaskError
        It cannot be read, or holds no cell.
    """
    shape = (dataset.sizes["y"], dataset.sizes["x"])
    is_bare = isinstance(clip, np.ndarray) or (isinstance(clip, xr.DataArray) and clip.shape == shape)
    if is_bare and clip.dtype == bool:
        return grid.read_cell_mask(clip, dataset, "clip")
    is_raster = isinstance(clip, xr.DataArray)  # of another grid, or of whole numbers
    mask = masks.outlines(clip, dataset) if is_raster else as_mask(clip, dataset, "clip")
    return grid.read_cell_mask(mask.values, dataset, "clip")


def _open_clip_mask(clip: Any, dataset: xr.Dataset) -> xr.DataArray:
    """Return `clip_mask`. Outlines on a map of several blocks are rasterised block by block, and compressed."""
    geobox = grid.geobox_of(dataset)
    if max(geobox.shape) > _BLOCK_CELLS and not isinstance(clip, np.ndarray | xr.DataArray):
        margin = 2 * max(map(abs, geobox.resolution.xy))
        tree = shapely.STRtree(read_polygons(as_shapes(clip, dataset), "clip", geobox, margin=margin))
        inside = zarr.create_array({}, shape=geobox.shape.yx, chunks=(_BLOCK_CELLS,) * 2, dtype=bool)
        for block in _list_blocks(dataset):
            part = geobox[block["y"], block["x"]]
            if len(near := tree.geometries[tree.query(part.extent.geom)]):
                inside[block["y"], block["x"]] = geometry_mask(near, part.shape.yx, part.affine, invert=True)
        if inside.nchunks_initialized:  # else `clip_mask` says what is wrong
            return xr.DataArray(da.from_array(inside, _BLOCK_CELLS, name=False), dims=("y", "x"))
    return xr.DataArray(clip_mask(clip, dataset), dims=("y", "x"))


def _list_blocks(dataset: xr.Dataset) -> list[Block]:
    rows, columns = (
        [slice(start, min(start + _BLOCK_CELLS, size)) for start in range(0, size, _BLOCK_CELLS)]
        for size in (dataset.sizes["y"], dataset.sizes["x"])
    )
    return [{"y": y, "x": x} for y, x in product(rows, columns)]


def select_layers(dataset: xr.Dataset, names: list[str], when: int | None, clip: Any) -> tuple[xr.Dataset, Any]:
    """Return variables as lazy float32 (date, y, x), NaN where invalid or clipped, and their `bounds_of`.

    Raises
    ------
    ParameterError
        The dataset has no periods, or a variable is no map.
    """
    time = time_dimension(dataset)
    if time is not None and when is not None:
        check_position(when, dataset)
        dataset = dataset.isel({time: [when]})
    bounds = bounds_of(dataset)
    if bounds is None and time == "time" and kinds.kind_of(dataset).growing_dimension == time:
        is_scenes = not kinds.is_built_in(kinds.kind_of(dataset)) and dataset[time].dtype.kind == "M"
        bounds = np.repeat(dataset[time].values[:, None], 2, 1) if is_scenes else None  # a scene is an instant
    if time is None or bounds is None or not bounds.size:
        fix = "leave it out for a single map; of a series keep time_bnds when you select variables"
        raise ParameterError("all_dates", rule="needs pairs or a series", value=dict(dataset.sizes), fix=fix)
    maps = [str(n) for n, array in dataset.data_vars.items() if set(array.dims) == {time, "y", "x"}]
    is_lazy = any(dataset[name].chunks for name in maps)
    cube = dataset[maps].chunk({} if is_lazy else {time: 16, "y": 512, "x": 512}) if maps else dataset[maps]
    if {"vx", "vy"} <= set(maps):
        cube = cube.assign(v=np.hypot(cube["vx"], cube["vy"]))
    if unknown := [name for name in names if name not in cube]:
        raise ParameterError(f"variable {unknown[0]!r}", rule="must be a map for each date", fix=f"choose of {maps}")
    layers = cube[names].astype(np.float32)
    if "flag" in cube:
        layers = layers.assign(
            {n: layers[n].where(find_valid(cube.assign_attrs(dataset.attrs))) for n in names if n != "flag"}
        )
    if clip is not None:
        layers = layers.where(_open_clip_mask(clip, dataset))
    return layers.transpose(time, "y", "x").rename_dims({time: "date"}), bounds

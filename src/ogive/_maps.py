"""One map of a cube: at a time, or the median of all valid ones."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, cast

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from . import flags, grid
from ._affine import placed
from ._chunks import in_memory, uncut
from ._labels import ATTRIBUTES
from ._pace import at_cells, pace
from .errors import ParameterError, enough_memory


def time_dimension(dataset: xr.Dataset) -> str | None:
    """`mid_date` of a velocity, `time` of a series, None for a single map."""
    return next((str(d) for d in ("mid_date", "time") if d in dataset.dims), None)


def median_valid(values: NDArray[Any]) -> NDArray[Any]:
    """Median along the last axis of the values that are not NaN; NaN where there is none.

    Examples
    --------
    >>> median_valid(np.array([[3.0, np.nan, 1.0], [np.nan, np.nan, np.nan]])).tolist()
    [2.0, nan]
    """
    ordered = np.sort(values, axis=-1)  # NaN last
    count = np.isfinite(ordered).sum(-1, keepdims=True)
    low, high = np.maximum((count - 1) // 2, 0), np.minimum(count // 2, ordered.shape[-1] - 1)
    middle = (np.take_along_axis(ordered, low, -1) + np.take_along_axis(ordered, high, -1)) / 2
    return np.where(count > 0, middle, np.nan)[..., 0]


@enough_memory("map")
def map_at(dataset: xr.Dataset, names: Sequence[str], *, when: int | None = None) -> xr.Dataset:
    """Single maps of a velocity or a series, in memory: one position in time, or the median.

    Velocities of a series are measured by the pace of the ice about them (`_pace`), so that cells with gaps at other
    times can be compared. Speed is the norm of the components, and of their medians if `when` is None: the median or
    mean of magnitudes is biased high by noise. Values with an invalid flag are NaN.

    Parameters
    ----------
    dataset : xr.Dataset
        velocity, series or a single map with `vx` and `vy`.
    names : sequence of str
        Variables on (y, x) or (time, y, x).
    when : int, optional
        Position on the time dimension (negative: from the end); None: median over time.

    Returns
    -------
    xr.Dataset
        dims (y, x), float32, y descending.

    Raises
    ------
    ParameterError
        An unknown variable, one that is not a map, a position out of range, the median of flags.
    """
    time = time_dimension(dataset)
    size = dataset.sizes[time] if time else 1
    if when is not None and not -size <= when < size:
        raise ParameterError("when", rule=f"must be a position in -{size} ... {size - 1}", value=when)
    if size < 1:
        raise ParameterError("dataset", rule="needs at least one time", value=dict(dataset.sizes))
    if time and when is not None:
        dataset, time = dataset.isel({time: when}), None

    sources = [source for name in names for source in (("vx", "vy") if name == "v" and "vx" in dataset else (name,))]
    moving = time == "time" and {"vx", "vy"} & set(sources) and {"vx", "vy", "y", "x"} <= set(dataset.variables)
    sources += ["vx", "vy"] if moving else []

    def maps(part: xr.Dataset) -> xr.Dataset:
        return xr.Dataset({source: _one_map(part, source, time) for source in sources})

    computed = maps(dataset).compute() if time is None else in_memory(dataset, time, maps)
    if moving:
        computed = computed.assign(_without_gaps(dataset, computed[["vx", "vy"]]))
    if "v" in names and "vx" in dataset:
        speed = np.hypot(computed["vx"].values, computed["vy"].values)
        computed["v"] = xr.Variable(computed["vx"].dims, speed, ATTRIBUTES["v"])
    out = computed[list(dict.fromkeys(names))].astype(np.float32)
    if out.sizes["y"] > 1 and out["y"][0] < out["y"][-1]:
        out = out.isel(y=slice(None, None, -1))
    geobox = grid.geobox_of(dataset if "y" in dataset.coords else out)
    if geobox.affine.e > 0:
        geobox = geobox.flipy()
    return out.drop_vars([c for c in out.coords if c not in ("y", "x")]).assign_coords(mapping=grid.mapping(geobox))


def _without_gaps(series: xr.Dataset, medians: xr.Dataset) -> xr.Dataset:
    """Medians of the components as if no cell had gaps; `medians` are those of what is there."""
    valid = xr.Dataset({name: _valid(series, name) for name in ("vx", "vy")})
    level = medians
    # The first round makes medians comparable, by which the second knows the pace; a third changes nothing.
    for _ in range(2):
        if not level["vx"].notnull().any():
            break
        measured = partial(_measured, tiles=pace(valid, level), level=level)
        level = in_memory(valid, "time", measured)
    return level.assign({name: level[name].assign_attrs(medians[name].attrs) for name in level.data_vars})


def _measured(part: xr.Dataset, tiles: xr.DataArray, level: xr.Dataset) -> xr.Dataset:
    """Medians of velocities in units of the pace about them."""
    factor = at_cells(tiles, level, part)
    return xr.Dataset({str(name): _median(values / factor, "time") for name, values in part.data_vars.items()})


def _valid(dataset: xr.Dataset, name: str) -> xr.DataArray:
    """A variable without values that its flag calls invalid."""
    values = dataset[name]
    if "flag" in dataset and name != "flag" and dataset["flag"].dims == values.dims:
        values = values.where(~flags.invalid(dataset["flag"]))
    return values


def _median(values: xr.DataArray, time: str) -> xr.DataArray:
    median = xr.apply_ufunc(
        median_valid, uncut(values, time), input_core_dims=[[time]], dask="parallelized", output_dtypes=[np.float32]
    )
    return cast("xr.DataArray", median)


def _one_map(dataset: xr.Dataset, name: str, time: str | None) -> xr.DataArray:
    if name not in dataset or not {"y", "x"} <= set(dataset[name].dims):
        maps = [str(n) for n in dataset.data_vars if {"y", "x"} <= set(dataset[n].dims)]
        raise ParameterError(f"variable {name!r}", rule="must be a map (y, x) of the dataset", fix=f"choose of {maps}")
    values = _valid(dataset, name)
    if time is None or time not in values.dims:
        return values
    if name == "flag":
        raise ParameterError("when", rule="flags have no median", fix="pick one position with when=0")
    return _median(values, time).assign_attrs(values.attrs)


def locate(dataset: xr.Dataset, points: Mapping[str, tuple[float, float]]) -> tuple[NDArray[Any], NDArray[Any]]:
    """Rows and columns of the cells that hold named points (x, y) [m, map coordinates].

    Raises
    ------
    ParameterError
        No point, or a point outside the grid.
    """
    if not points:
        raise ParameterError("points", rule="needs at least one", fix="pass {'name': (x, y)}")
    geobox = grid.geobox_of(dataset)
    places = []
    for name, (x, y) in points.items():
        column, row = (int(np.floor(v)) for v in placed(~geobox.affine, x, y))
        if not (0 <= row < geobox.shape.y and 0 <= column < geobox.shape.x):
            box = tuple(round(v, 1) for v in geobox.boundingbox.bbox)
            fix = f"use {geobox.crs} coordinates inside left, bottom, right, top = {box}"
            raise ParameterError(f"point {name!r}", rule="must lie on the grid", value=(x, y), fix=fix)
        places.append((row, column))
    rows, columns = np.array(places).T
    return rows, columns

"""Reduce a cube to one map: a single time, or the median of all valid values."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from math import ceil, sqrt
from typing import Any, cast

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ..._advice import advise
from ...errors import ParameterError, enough_memory
from .. import grid
from .._affine import apply_affine
from .._attrs import ATTRIBUTES
from .._chunks import merge_time_chunks, reduce_in_batches
from .._inputs.off_map import is_on_grid, suggest_coordinate_fix
from .baselines import Baselines, baselines_of, find_decorrelated_pairs, read_stated_errors
from .period import drop_borrowed
from .speed_anomaly import fit_relative_speed, interpolate_tiles

Block = Mapping[str, slice]
"""A rectangle of cells, as slices of `y` and `x`."""
_MAX_LOADED_VALUES = 2**22
"""Values of a component that are read once and stay in memory while relative speeds are fitted: 16 MB."""
_MAX_SAMPLE_VALUES = {"mid_date": _MAX_LOADED_VALUES, "time": 2**28}
"""Maximum number of values to fit relative speeds to; a larger cube is thinned to every n-th row and column.

Reading is the main cost for pairs, so their sample stays in memory. For a series, the limit only holds the table of
relative speeds to 16 MB."""
_MAX_SAMPLE_CELLS = 2**21
"""A larger map is thinned, too, because the fit holds several maps of its sample. A Sentinel-2 tile at 80 m fits."""
_MIN_PAIRS = 5
"""Fewer pairs do not show how much a cell scatters."""


def time_dimension(dataset: xr.Dataset) -> str | None:
    """Return `mid_date` for a velocity, `time` for a series, and None for a single map."""
    return next((str(d) for d in ("mid_date", "time") if d in dataset.dims), None)


def median_valid(values: NDArray[Any]) -> NDArray[Any]:
    """Return the median along the last axis, ignoring NaN; NaN where there is no value.

    Examples
    --------
    >>> median_valid(np.array([[3.0, np.nan, 1.0], [np.nan, np.nan, np.nan]])).tolist()
    [2.0, nan]
    """
    ordered = np.sort(values, axis=-1)  # NaN last
    count = np.isfinite(ordered).sum(-1, keepdims=True)
    low = np.maximum((count - 1) // 2, 0)
    high = np.minimum(count // 2, ordered.shape[-1] - 1)
    middle = (np.take_along_axis(ordered, low, -1) + np.take_along_axis(ordered, high, -1)) / 2
    return np.where(count > 0, middle, np.nan)[..., 0]


@enough_memory("map")
def map_at(
    dataset: xr.Dataset, names: Sequence[str], *, when: int | None = None, adjust_pairs: bool = False
) -> xr.Dataset:
    """Compute single maps of a velocity or a series: at one position in time, or the median.

    Velocities of a series are divided by the relative speed of the surrounding ice (`speed_anomaly`), so that cells
    with gaps at different times are comparable. Speed is the norm of the components, or of their medians if `when` is
    None: noise biases the median or mean of magnitudes high. Values with an invalid flag are NaN. A median of pairs
    omits those in which the surface has decorrelated (`baselines`), and those of scenes that a run has borrowed.

    Parameters
    ----------
    dataset : xr.Dataset
        velocity, series or a single map with `vx` and `vy`.
    names : sequence of str
        Variables on (y, x) or (time, y, x).
    when : int, optional
        Position on the time dimension (negative: from the end); None: median over time.
    adjust_pairs : bool
        Adjust the median of pairs for gaps, too, as figures of speed do. This reads a large cube twice.

    Returns
    -------
    xr.Dataset
        dims (y, x), float32, y descending.

    Raises
    ------
    ParameterError
        An unknown variable, one that is not a map, a position out of range, the median of flags.
    """
    (out,) = compute_map_blocks(dataset, names, [{}], when=when, adjust_pairs=adjust_pairs)
    if out.sizes["y"] > 1 and out["y"][0] < out["y"][-1]:
        out = out.isel(y=slice(None, None, -1))
    geobox = grid.geobox_of(dataset if "y" in dataset.coords else out)
    if geobox.affine.e > 0:
        geobox = geobox.flipy()
    return out.drop_vars([c for c in out.coords if c not in ("y", "x")]).assign_coords(mapping=grid.mapping(geobox))


def compute_map_blocks(
    dataset: xr.Dataset, names: Sequence[str], blocks: Iterable[Block], *, when: int | None, adjust_pairs: bool = False
) -> Iterator[xr.Dataset]:
    """Yield the values of `map_at` for one block after another. They do not depend on the blocks."""
    if when is None:
        dataset = drop_borrowed(dataset)
    time = time_dimension(dataset)
    size = dataset.sizes[time] if time else 1
    if when is not None and not -size <= when < size:
        raise ParameterError("when", rule=f"must be a position in -{size} ... {size - 1}", value=when)
    if size < 1:
        raise ParameterError("dataset", rule="needs at least one time", value=dict(dataset.sizes))
    if time and when is not None:
        dataset = dataset.isel({time: when})
        time = None

    sources = [source for name in names for source in (("vx", "vy") if name == "v" and "vx" in dataset else (name,))]
    adjust = None
    needs_velocity = {"vx", "vy"} & set(sources) and {"vx", "vy", "y", "x"} <= set(dataset.variables)
    if needs_velocity and time and (time == "time" or (adjust_pairs and size >= _MIN_PAIRS)):
        adjust = _fit_gap_adjustment(dataset, time)
    unadjusted = [source for source in sources if adjust is None or source not in ("vx", "vy")]

    def maps(part: xr.Dataset) -> xr.Dataset:
        part = _mask_decorrelated(part, time, baselines_of(part)) if time and {"vx", "vy"} & set(unadjusted) else part
        return xr.Dataset({source: _reduce_variable(part, source, time) for source in unadjusted})

    for block in blocks:
        part = dataset.isel(block)
        computed = reduce_in_batches(part, time, maps) if time and unadjusted else maps(part).compute()
        if adjust is not None:
            computed = computed.assign(adjust(block))
        if "v" in names and "vx" in dataset:
            speed = np.hypot(computed["vx"].values, computed["vy"].values)
            computed["v"] = xr.Variable(computed["vx"].dims, speed, ATTRIBUTES["v"])
        yield computed[list(dict.fromkeys(names))].astype(np.float32)


def _fit_gap_adjustment(dataset: xr.Dataset, time: str) -> Callable[[Block], xr.Dataset]:
    """Return a function that estimates the medians that a block's components would have if no cell had gaps."""
    cube = dataset[[name for name in ("vx", "vy", "flag") if name in dataset]]
    if (baselines := baselines_of(dataset)) is not None:
        cube = cube.assign(read_stated_errors(_drop_vector_errors(dataset)))
    cube = cube.reset_coords(drop=True)
    cube = cube.drop_vars(time, errors="ignore").transpose(time, "y", "x")
    pairs = time != "time"
    cube = cube.rename_dims({time: "time"}) if pairs else cube
    cells = cube.sizes["y"] * cube.sizes["x"]
    stride = ceil(sqrt(max(cube["vx"].size / _MAX_SAMPLE_VALUES[time], cells / _MAX_SAMPLE_CELLS)))
    cube = cube.assign_coords(
        row=("y", np.arange(cube.sizes["y"]) / stride), column=("x", np.arange(cube.sizes["x"]) / stride)
    )
    sample = cube.thin(y=stride, x=stride)
    # The sample is used four times. A thinned one is worth more memory, because reading it decodes the whole cube.
    if pairs or sample["vx"].size <= _MAX_LOADED_VALUES * min(stride**2, 4):
        sample = sample.compute()
    sample = _mask_decorrelated(sample, "time", baselines)
    sample = xr.Dataset({name: _mask_invalid(sample, name) for name in ("vx", "vy")})
    medians = reduce_in_batches(sample, "time", lambda part: part.map(_median, time="time"))
    trusted = _find_above_noise(sample, medians) if pairs else True
    # The first round makes the medians comparable, the second fits relative speeds to them; a third changes nothing.
    tiles = fit_relative_speed(sample, medians.where(trusted), pairs=pairs)
    medians = reduce_in_batches(sample, "time", partial(_reduce_adjusted, tiles=tiles, baselines=None))
    tiles = fit_relative_speed(sample, medians.where(trusted), pairs=pairs)
    source = sample if stride == 1 else cube
    reduce = partial(_reduce_adjusted, tiles=tiles, baselines=None if stride == 1 else baselines)

    def adjust(block: Block) -> xr.Dataset:
        adjusted = reduce_in_batches(source.isel(block), "time", reduce)
        return xr.Dataset({name: adjusted[name].assign_attrs(dataset[name].attrs) for name in ("vx", "vy")})

    return adjust


def _find_above_noise(pairs: xr.Dataset, medians: xr.Dataset) -> xr.DataArray:
    """Find cells faster than twice their scatter. Elsewhere, noise of short pairs would pass for a speed anomaly."""
    residuals = pairs - medians
    scatter = _median(residuals["vx"] ** 2 + residuals["vy"] ** 2, "time")
    return (medians["vx"] ** 2 + medians["vy"] ** 2 > 4 * scatter) & (pairs["vx"].count("time") >= _MIN_PAIRS)


def _reduce_adjusted(part: xr.Dataset, tiles: NDArray[np.float32], baselines: Baselines | None) -> xr.Dataset:
    """Return the medians of velocities divided by the relative speed of their surroundings."""
    part = _mask_decorrelated(part, "time", baselines)
    return xr.Dataset(
        {
            name: xr.apply_ufunc(
                _compute_adjusted_median,
                _time_last(_mask_invalid(part, name), "time"),
                part["row"],
                part["column"],
                kwargs={"tiles": tiles},
                input_core_dims=[["time"], [], []],
                dask="parallelized",
                output_dtypes=[np.float32],
            )
            for name in ("vx", "vy")
        }
    )


def _compute_adjusted_median(
    values: NDArray[Any], rows: NDArray[Any], columns: NDArray[Any], tiles: NDArray[np.float32]
) -> NDArray[np.float32]:
    """Compute the adjusted median of a block (y, x, time), row by row to bound the memory of the relative speeds."""
    medians = np.full(values.shape[:2], np.nan, np.float32)
    for k, row in enumerate(rows.reshape(-1, 1)):
        has_data = np.isfinite(values[k]).any(0)  # many pairs see only cloud
        if has_data.any():
            relative_speed = interpolate_tiles(interpolate_tiles(tiles, row)[0].compress(has_data, -1), columns.ravel())
            medians[k] = median_valid(values[k].compress(has_data, -1) / relative_speed)
    return medians


def _time_last(values: xr.DataArray, time: str) -> xr.DataArray:
    """Make all times of a cell contiguous in memory, where sorting is fastest."""
    return merge_time_chunks(values.transpose(..., time), time)


def _mask_decorrelated(dataset: xr.Dataset, time: str, baselines: Baselines | None) -> xr.Dataset:
    """Mask the vectors of pairs in which the surface has decorrelated; a series is returned unchanged."""
    if baselines is None:
        return dataset
    cube = dataset.assign({name: merge_time_chunks(dataset[name], time) for name in ("vx", "vy", "flag")})
    correlated = ~find_decorrelated_pairs(_drop_vector_errors(cube), baselines, time)
    return cube.assign({name: cube[name].where(correlated) for name in ("vx", "vy")})


def _drop_vector_errors(dataset: xr.Dataset) -> xr.Dataset:
    """Keep only the errors of whole pairs. They serve a median as well, and the others would double what it reads."""
    return dataset.drop_vars([name for name, array in dataset.items() if "_error" in str(name) and array.ndim > 1])


def _mask_invalid(dataset: xr.Dataset, name: str) -> xr.DataArray:
    """Return a variable with NaN where the flag marks it as invalid."""
    values = dataset[name]
    if "flag" in dataset and name != "flag" and dataset["flag"].dims == values.dims:
        values = values.where(~flags.invalid(dataset["flag"]))
    return values


def _median(values: xr.DataArray, time: str) -> xr.DataArray:
    median = xr.apply_ufunc(
        median_valid,
        _time_last(values, time),
        input_core_dims=[[time]],
        dask="parallelized",
        output_dtypes=[np.float32],
    )
    return cast("xr.DataArray", median)


def _reduce_variable(dataset: xr.Dataset, name: str, time: str | None) -> xr.DataArray:
    if name not in dataset or not {"y", "x"} <= set(dataset[name].dims):
        maps = [str(n) for n in dataset.data_vars if {"y", "x"} <= set(dataset[n].dims)]
        raise ParameterError(f"variable {name!r}", rule="must be a map (y, x) of the dataset", fix=f"choose of {maps}")
    if others := [str(dim) for dim in dataset[name].dims if dim not in (time, "y", "x")]:
        rule = "must be one map for each time"
        fix = advise("select one with {isel($others=0)}", "take a mean", others=others[0])
        raise ParameterError(f"variable {name!r}", rule=rule, value=f"dimensions {dataset[name].dims}", fix=fix)
    values = _mask_invalid(dataset, name)
    if time is None or time not in values.dims:
        return values
    if name == "flag":
        raise ParameterError("when", rule="flags have no median", fix=advise("pick one position with {when=0}"))
    return _median(values, time).assign_attrs(values.attrs)


def locate(dataset: xr.Dataset, points: Mapping[str, tuple[float, float]]) -> tuple[NDArray[Any], NDArray[Any]]:
    """Return the rows and columns of the cells that contain named points (x, y) [m, map coordinates].

    Raises
    ------
    ParameterError
        No point, or a point outside the grid.
    """
    if not points:
        raise ParameterError("points", rule="needs at least one", fix="pass {'name': (x, y)}")
    geobox = grid.geobox_of(dataset)
    cells = []
    for name, (x, y) in points.items():
        if not is_on_grid(geobox, x, y):
            fix = suggest_coordinate_fix(geobox, [x], [y])
            raise ParameterError(f"point {name!r}", rule="must lie on the grid", value=(x, y), fix=fix)
        column, row = (int(np.floor(v)) for v in apply_affine(~geobox.affine, x, y))
        cells.append((row, column))
    rows, columns = np.array(cells).T
    return rows, columns

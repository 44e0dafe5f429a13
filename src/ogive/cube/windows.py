"""`map_windows`: a function of one scene, applied to a whole cube block by block.

    cube ──window + halo of one scene──► function ──► {name: map} ──halo trimmed──► block (1, tile, tile)

A lazily indexed cube is read inside the task, so a halo is just a larger read. Variables in Dask chunks or in memory
get their halo from the neighbouring chunks. The function sees the same pixels either way, for any tiling.
"""

import inspect
import json
import math
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import InitVar, dataclass
from functools import partial
from typing import Any
from uuid import uuid4

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import ArrayLike, DTypeLike, NDArray

from .. import flags
from .._advice import advise
from ..core import provenance
from ..core._datasets import standard_input
from ..core._tokenize.graphs import code_of
from ..core._velocity.median_map import time_dimension
from ..core.blocks import BlockCost, BlockJob, JobContext, pick
from ..errors import ParameterError
from . import quality
from ._any_array import as_cube
from ._overlap import split_with_halo
from ._unreadable import unwrap_lazy
from ._window_reader import Blocks

WindowFunction = Callable[..., Mapping[str, Any]]
Output = DTypeLike | tuple[DTypeLike, Mapping[str, Any]]

_BITS_OUTSIDE = {"mask": quality.NO_DATA, "flag": flags.OUTSIDE | flags.NO_DATA}
"""The value of each bit field beyond the edges of a cube."""
_SCENE_COORDINATES = ("time", "time_bnds", "scene_id", "y", "x", "mapping")
"""Coordinates that a result takes from a cube of scenes."""
_OUTPUTS_EXAMPLE = 'such as {"slope": "float32"}, or {"slope": ("float32", {"units": "degree"})}'


@standard_input(decode=False, all_pairs=True)
def map_windows(
    cube: xr.Dataset | xr.DataArray,
    function: WindowFunction,
    *,
    halo: int,
    outputs: Mapping[str, Output],
    tile: int = 1024,
    bytes_per_pixel: int = 64,
) -> xr.Dataset:
    """Apply a function to each scene of a cube, tile by tile with a halo, lazily.

    `explain`, `write` and `verify` treat the result like that of `track`. If the function or a value that it uses
    changes, `write` counts that as another computation. Bind further arguments with `functools.partial`.

    Parameters
    ----------
    cube : xr.Dataset or xr.DataArray
        Maps on (time, y, x) or (y, x), such as those of `open_cube`, `open_stack` or `open_store`: lazily indexed, in
        Dask chunks or in memory. An array of images, as `track` takes it, becomes the variables `image` and `mask`.
    function : callable
        Its parameters name variables of the cube, as in `def roughness(image, mask)`. It gets a north-up window of each
        map, (y, x) or (band, y, x), and the scene's value of each variable along time alone, such as `sun_elevation`.
        Numbers come as floats, with NaN for no data and beyond the edges of the cube; `mask` and `flag` keep their
        type and mark such pixels as no data; booleans are False there. It returns a dict with one array for each of
        `outputs`, in the shape (y, x) of the window; the halo is trimmed afterwards.
    halo : int
        Pixels that a window has beyond its tile, on each side. The result is the same for any tiling if each of its
        pixels depends only on pixels within this distance. The last bits of running sums and FFTs vary with the tiling.
    outputs : dict
        The type of each result, a float or an integer type, or a tuple of type and attributes.
    tile : int
        Pixels along the side of a block. The default takes about 0.1 GB.
    bytes_per_pixel : int
        The memory that the function needs for each pixel of a window, for `explain` and the memory check of `write`.
        The default allows for eight arrays of float64.

    Returns
    -------
    xr.Dataset
        The outputs on the dimensions of the cube, in blocks of one scene and one tile.

    Raises
    ------
    ParameterError
        An argument is invalid, or the function names a variable that the cube lacks. When a block is computed: the
        function returns other names, shapes or types than `outputs` declares.

    Examples
    --------
    >>> def step(elevation):
    ...     return {"step": np.roll(elevation, -1, axis=1) - elevation}
    >>> dems = xr.Dataset({"elevation": (("time", "y", "x"), [[[1.0, 2.0, 4.0, 8.0]]])})
    >>> map_windows(dems, step, halo=1, outputs={"step": "float32"}, tile=2)["step"].values
    array([[[ 1.,  2.,  4., nan]]], dtype=float32)
    """
    for name, value, minimum in (("halo", halo, 0), ("tile", tile, 1), ("bytes_per_pixel", bytes_per_pixel, 0)):
        if not isinstance(value, int | np.integer) or isinstance(value, bool) or value < minimum:
            raise ParameterError(name, rule=f"must be an integer of at least {minimum}", value=repr(value))
    if isinstance(cube, xr.DataArray):
        cube = as_cube(cube)
    time = time_dimension(cube)
    maps, per_scene = _select_inputs(cube, function, time)
    coords = {}
    for key, coord in cube.coords.variables.items():
        # Pairs keep all their coordinates, and scenes only the listed ones.
        if key in _SCENE_COORDINATES or (time != "time" and coord.dims == (time,)):
            coords[key] = coord
    dtypes, attrs = _parse_outputs(outputs, reserved={*coords, *cube.dims})
    # 1. The job reads lazily indexed maps itself; Dask hands it the windows of all others.
    shape = (cube.sizes["y"], cube.sizes["x"])
    n_scenes = cube.sizes[time] if time else 1
    blocks = Blocks(shape, n_scenes, int(tile), batch=1, step=1, halo=int(halo))
    indexed = {name: variable for name, variable in maps.items() if _is_lazily_indexed(variable)}
    chunked = {name: variable for name, variable in maps.items() if name not in indexed}
    job = WindowJob(
        function=function,
        indexed=indexed,
        chunked=tuple(chunked),
        per_scene=per_scene,
        dtypes=dtypes,
        blocks=blocks,
        time=time,
        input_bytes=_pixel_bytes(maps, time),
        workspace_bytes=int(bytes_per_pixel),
    )
    # 2. One task for each block, behind all outputs.
    results = _map_blocks(job, chunked)
    mapping = {"grid_mapping": "mapping"} if "mapping" in coords else {}
    variables = {}
    for name, dtype in dtypes.items():
        array = pick(results, name, dtype)
        if time:
            variables[name] = xr.Variable((time, "y", "x"), array, mapping | attrs[name])
        else:
            variables[name] = xr.Variable(("y", "x"), array[0], mapping | attrs[name])
    result = xr.Dataset(variables, coords, {"Conventions": "CF-1.11", "provenance": _describe_origin(cube)})
    return provenance.record(result, "map_windows", function=_name_of(function), halo=int(halo), **code_of(function))


def _map_blocks(job: "WindowJob", chunked: Mapping[str, xr.Variable]) -> da.Array:
    """Apply the job lazily. Each task gets the position of its block, and its window of each map in `chunked`."""
    blocks = job.blocks
    operands: list[da.Array | str | tuple[str, ...]] = []
    for axis, sizes in zip("tyx", blocks.chunks, strict=True):
        operands += [da.from_array(np.arange(len(sizes)), chunks=1), axis]
    for position, (name, variable) in enumerate(chunked.items()):
        windows = _split_into_windows(name, variable, blocks, job.time)
        band_axes = [f"band {position} {k}" for k in range(windows.ndim - 3)]
        operands += [windows, ("t", *band_axes, "y", "x")]
    results: da.Array = da.blockwise(
        job,
        "tyx",
        *operands,
        name=f"windows-{uuid4().hex}",
        dtype=object,
        concatenate=True,
        align_arrays=False,
        adjust_chunks=dict(zip("tyx", blocks.chunks, strict=True)),
        meta=np.empty((0, 0, 0), object),
    )
    return results


@dataclass(eq=False)
class WindowJob(BlockJob):
    """The blocks of `map_windows`: one tile of one scene each.

    Parameters
    ----------
    function : callable
    indexed : dict of str to xr.Variable
        The maps that the job reads by itself.
    chunked : tuple of str
        The names of the maps whose windows are arguments of the task.
    per_scene : dict of str to array
        The variables with one value for each scene.
    dtypes : dict of str to np.dtype
        The outputs.
    blocks : Blocks
    time : str or None
        The dimension of the scenes.
    input_bytes, workspace_bytes : int
        Memory per pixel of a window: of all maps, and of the function.
    """

    function: WindowFunction
    indexed: dict[str, xr.Variable]
    chunked: tuple[str, ...]
    per_scene: dict[str, NDArray[Any]]
    dtypes: dict[str, np.dtype[Any]]
    blocks: Blocks
    time: str | None
    input_bytes: int
    workspace_bytes: InitVar[int]

    def __post_init__(self, workspace_bytes: int) -> None:
        # Fields identify the job, and a better estimate of its memory must not make it another one.
        self._workspace_bytes = workspace_bytes

    def __call__(self, *blocks: NDArray[Any]) -> dict[str, NDArray[Any]]:
        """Compute a block from its position (scene, y, x) and the windows of the chunked maps."""
        scene, y, x = (int(position[0]) for position in blocks[:3])
        spans = {"y": self.blocks.window(0, y), "x": self.blocks.window(1, x)}
        # Copies, because the function may write into its arguments.
        windows = zip(self.chunked, blocks[3:], strict=True)
        arguments = {name: np.array(window[0], order="C") for name, window in windows}
        arguments |= {name: self._read(name, scene, spans) for name in self.indexed}
        arguments |= {name: values[scene] for name, values in self.per_scene.items()}
        height, width = (stop - start for start, stop in spans.values())
        results = self.function(**arguments)
        halo = self.blocks.halo
        _check_names(results, self.dtypes, self.function)
        block = {}
        for name, dtype in self.dtypes.items():
            values = _check_shape(name, results[name], (height, width), halo)
            block[name] = _cast(name, values[None, halo : height - halo, halo : width - halo], dtype)
        return block

    def _read(self, name: str, scene: int, spans: Mapping[str, tuple[int, int]]) -> NDArray[Any]:
        """Read the window of one map, padded where it leaves the cube."""
        variable = self.indexed[name]
        selection: dict[Hashable, int | slice] = {}
        if self.time in variable.dims:
            selection[self.time] = scene
        padding = []
        for dim, (start, stop) in spans.items():
            inside = slice(max(0, start), min(variable.sizes[dim], stop))
            selection[dim] = inside
            padding.append((inside.start - start, stop - inside.stop))
        values = _convert(name, variable, variable[selection].values)
        padding = [(0, 0)] * (values.ndim - 2) + padding
        return np.ascontiguousarray(np.pad(values, padding, constant_values=_outside_value(name, values.dtype)))

    def cost(self, context: JobContext) -> BlockCost:
        """Return the peak memory of the largest window, and the bytes of all windows."""
        halo = self.blocks.halo
        heights = [size + 2 * halo for size in self.blocks.chunks[1]]
        widths = [size + 2 * halo for size in self.blocks.chunks[2]]
        output_bytes = sum(dtype.itemsize for dtype in self.dtypes.values())
        # Inputs as read, converted and padded; outputs as trimmed, as a full chunk and compressed.
        pixel_bytes = 3 * self.input_bytes + self._workspace_bytes + 3 * output_bytes
        pixels_per_scene = sum(heights) * sum(widths)
        return BlockCost(
            memory_bytes=pixel_bytes * max(heights) * max(widths),
            read_bytes=self.input_bytes * pixels_per_scene * self.blocks.pairs,
            scenes=self.blocks.pairs,
            amplification=pixels_per_scene / math.prod(self.blocks.cells),
        )

    def sources(self) -> Iterable[xr.Variable]:
        """Return the maps that the job reads by itself."""
        return self.indexed.values()

    def scenes_read(self, *blocks: NDArray[Any] | None) -> Iterable[int] | None:
        """Return the one scene of a block, so that its task need not carry the others."""
        if blocks[0] is None or any(self.time not in variable.dims for variable in self.indexed.values()):
            return None
        return [int(blocks[0][0])]


def _select_inputs(
    cube: xr.Dataset, function: WindowFunction, time: str | None
) -> tuple[dict[str, xr.Variable], dict[str, NDArray[Any]]]:
    """Return the variables that the function names: maps as (time, ..., y, x), and values per scene."""
    if not isinstance(cube, xr.Dataset) or not all(cube.sizes.get(dim) for dim in ("y", "x", time or "y")):
        value = dict(cube.sizes) if isinstance(cube, xr.Dataset) else type(cube).__name__
        rule = "must be a dataset with pixels along y and x, and at least one scene"
        raise ParameterError("cube", rule=rule, value=value, fix="pass the result of open_cube or open_stack")
    maps = {str(name): variable for name, variable in cube.variables.items() if _is_numeric_map(variable)}
    per_scene = {str(name): variable for name, variable in cube.variables.items() if variable.dims == (time,)}
    fix = f"name its parameters after maps of the cube ({', '.join(maps)}), and bind others with functools.partial"
    try:
        parameters = inspect.signature(function).parameters.values()
    except (TypeError, ValueError):
        rule = "must be a Python function with named parameters"
        raise ParameterError("function", rule=rule, value=repr(function), fix=fix) from None
    bound = function.keywords if isinstance(function, partial) else {}
    names = []
    for parameter in parameters:
        is_named = parameter.kind in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY)
        is_variadic = parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
        if is_named and parameter.name not in bound and parameter.name in {*maps, *per_scene}:
            names.append(parameter.name)
        elif parameter.default is parameter.empty and not is_variadic:
            rule = "must have only parameters that the cube can supply by name"
            raise ParameterError(f"function {_name_of(function)}", rule=rule, value=parameter.name, fix=fix)
    if maps.keys().isdisjoint(names):
        raise ParameterError(f"function {_name_of(function)}", rule="must take at least one map of the cube", fix=fix)
    return (
        {name: _order_dimensions(maps[name], time) for name in names if name in maps},
        {name: per_scene[name].values for name in names if name in per_scene},
    )


def _is_numeric_map(variable: xr.Variable) -> bool:
    return {"y", "x"} <= set(variable.dims) and variable.dtype.kind in "fiubc"


def _order_dimensions(variable: xr.Variable, time: str | None) -> xr.Variable:
    """Transpose a map to (time, ..., y, x)."""
    leading = [time] if time in variable.dims else []
    others = [dim for dim in variable.dims if dim not in (time, "y", "x")]
    dims = (*leading, *others, "y", "x")
    return variable if variable.dims == dims else variable.transpose(*dims)


def _parse_outputs(
    outputs: Mapping[str, Output], reserved: set[Hashable]
) -> tuple[dict[str, np.dtype[Any]], dict[str, dict[str, Any]]]:
    """Return the type and the attributes of each output."""
    if not isinstance(outputs, Mapping) or not outputs:
        raise ParameterError("outputs", rule="must map names to types", value=repr(outputs), fix=_OUTPUTS_EXAMPLE)
    dtypes = {}
    attrs = {}
    for name, output in outputs.items():
        if not isinstance(name, str) or not name.isidentifier() or name in reserved:
            rule = "must have names of letters, digits and underscores that no coordinate has"
            raise ParameterError("outputs", rule=rule, value=repr(name), fix="rename this output")
        has_attrs = isinstance(output, tuple) and len(output) == 2 and isinstance(output[1], Mapping)
        declared: Any = output if has_attrs else (output, {})
        declared_type, declared_attrs = declared
        try:
            dtype = None if declared_type is None else np.dtype(declared_type)
        except (TypeError, ValueError):
            dtype = None
        # A boolean has no value to spare for blocks that were never computed.
        if dtype is None or dtype.kind not in "fiu":
            rule = "must have a float or integer type (uint8 for a mask)"
            raise ParameterError(f"output {name}", rule=rule, value=repr(output), fix=_OUTPUTS_EXAMPLE)
        dtypes[name] = dtype
        attrs[name] = dict(declared_attrs)
    return dtypes, attrs


def _is_lazily_indexed(variable: xr.Variable) -> bool:
    return variable.chunks is None and not isinstance(unwrap_lazy(variable), np.ndarray)


def _window_dtype(name: str, dtype: np.dtype[Any]) -> np.dtype[Any]:
    """Return the type in which the function gets a map: integers become floats, which can be NaN."""
    if dtype.kind in "iu" and name not in _BITS_OUTSIDE:
        return np.promote_types(dtype, np.float32)
    return dtype


def _convert(name: str, variable: xr.Variable, values: Any) -> Any:
    """Convert values of a map, in NumPy or Dask, to the type of its windows, with NaN for its `_FillValue`."""
    converted = values.astype(_window_dtype(name, variable.dtype), copy=False)
    if converted.dtype.kind == "f" and "_FillValue" in variable.attrs:
        return np.where(values == variable.attrs["_FillValue"], converted.dtype.type(np.nan), converted)
    return converted


def _outside_value(name: str, dtype: np.dtype[Any]) -> float:
    """Return the value that the windows of a map have beyond the edges of the cube."""
    if dtype.kind in "iu":
        return _BITS_OUTSIDE[name]
    if dtype.kind == "b":
        return False
    return np.nan


def _pixel_bytes(maps: Mapping[str, xr.Variable], time: str | None) -> int:
    """Return the bytes of all maps at one pixel of one scene."""
    total = 0
    for name, variable in maps.items():
        n_bands = math.prod(size for dim, size in variable.sizes.items() if dim not in (time, "y", "x"))
        total += n_bands * _window_dtype(name, variable.dtype).itemsize
    return total


def _split_into_windows(name: str, variable: xr.Variable, blocks: Blocks, time: str | None) -> da.Array:
    """Cut a map in Dask chunks or in memory into windows (1, ..., y, x); one without time has a single layer."""
    values = variable.data if time in variable.dims else variable.data[None]
    leading = (1, *[-1] * (values.ndim - 3))
    if not isinstance(values, da.Array):
        # Without a name, Dask would hash all pixels.
        values = da.from_array(values, (*leading, *blocks.chunks[1:]), name=f"scenes-{uuid4().hex}")
    values = _convert(name, variable, values)
    return split_with_halo(values, blocks.chunks[1:], blocks.halo, _outside_value(name, values.dtype), leading=leading)


def _check_names(results: object, dtypes: Mapping[str, np.dtype[Any]], function: WindowFunction) -> None:
    """Refuse a result of the user's function that is no dict with exactly the declared outputs."""
    if not isinstance(results, Mapping) or results.keys() != dtypes.keys():
        raise ParameterError(
            f"function {_name_of(function)}",
            rule=f"must return a dict with the names of outputs ({', '.join(dtypes)})",
            value=list(results) if isinstance(results, Mapping) else type(results).__name__,
            fix="return exactly these, or change outputs",
        )


def _check_shape(name: str, result: ArrayLike, shape: tuple[int, int], halo: int) -> NDArray[Any]:
    """Return a result as an array, after checking that it covers the window."""
    if np.ma.isMaskedArray(result):
        rule = "must be a plain array"
        fix = advise("replace masked pixels: {array.filled(np.nan)}")
        raise ParameterError(f"output {name}", rule=rule, value="a masked array", fix=fix)
    values = np.asarray(result)
    if values.shape != shape:
        rule = f"must have the shape {shape} of the window, including its halo of {halo}"
        fix = "return one value for each pixel of the window; map_windows trims the halo"
        raise ParameterError(f"output {name}", rule=rule, value=str(values.shape), fix=fix)
    return values


def _cast(name: str, values: NDArray[Any], dtype: np.dtype[Any]) -> NDArray[Any]:
    """Convert a result to its declared type; refuse to truncate floats or to wrap integers around."""
    convertible_kinds = "fiub" if dtype.kind == "f" else "iub"
    if values.dtype.kind not in convertible_kinds:
        fix = "declare the type that the function returns, or convert the result in the function"
        raise ParameterError(f"output {name}", rule=f"is declared as {dtype}", value=values.dtype.name, fix=fix)
    if dtype.kind != "f":
        limits = np.iinfo(dtype)
        smallest = int(values.min())
        largest = int(values.max())
        if smallest < limits.min or largest > limits.max:
            rule = f"is declared as {dtype}, which holds {limits.min} to {limits.max}"
            raise ParameterError(f"output {name}", rule=rule, value=f"{smallest} to {largest}", fix="use a wider type")
    return values.astype(dtype, order="C")


def _name_of(function: WindowFunction) -> str:
    while isinstance(function, partial):
        function = function.func
    return str(getattr(function, "__name__", type(function).__name__))


def _describe_origin(cube: xr.Dataset) -> str:
    """Return the provenance of the input; for a cube of scenes, its settings and the ids of the scenes."""
    origin = provenance.without_versions(cube.attrs).get("provenance")
    if origin is None and "scene_id" in cube.variables:
        origin = {"cube": cube.attrs, "items": np.ravel(cube["scene_id"].values).tolist()}
    return json.dumps(origin or {}, sort_keys=True, default=str)

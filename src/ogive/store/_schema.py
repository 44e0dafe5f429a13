"""The layout of a store: which variables are added to those of the user, and how all are stored.

Text has a fixed width, so that Dask can chunk it by itself. Only large blocks are shards. Programs for ITS_LIVE cubes
get `v_error` and global attributes. Only mosaics declare the Zarr conventions, because xarray cannot save a dataset
with that declaration to netCDF.
"""

import json
from collections.abc import Callable
from math import ceil
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ..core._columns import choose_side
from ..core._datasets.axes import UNSORTED_DATES
from ..core._velocity.speed import with_speed_error
from ..core._zarr_conventions import declare_conventions, drop_conventions
from ..core.kinds import COMPONENTS, OVERVIEW, PAIR_DIMENSION, VELOCITY, kind_of
from ..formats._own_exports import FOR_OTHERS

# The keys in the `encoding` of a dataset by which a run asks for a layout.
LEFT_OUT_VALUES = "left_out_values"
"""By variable, what the blocks read as that `write` leaves out for `where`."""
IS_FLAT = "is_flat"
"""True for a temporary store, which needs no groups."""
IS_BY_POINT = "is_by_point"
"""True for pairs whose blocks hold all pairs of a few cells."""
MATCHES_BORROWED = "matches_borrowed"
"""For the matches of a run that may borrow scenes: True for each pair that has one."""
HIDES_DISORDER = "hides_disorder"
"""True for the matches of a run: unless they are in order of time, `mid_date` is stored as `UNSORTED_DATES`."""
HAS_LEVELS = "has_levels"
"""Present for each group of a mosaic, and True for a root that has coarser levels."""
SERIES_CHUNK_CELLS = 64
"""Side of the chunks of a run's series: a point costs one request, and a map of 256 x 256 cells 16."""
POINT_CHUNK_CELLS = 8
"""Side of the chunks of pairs that are stored by point."""

_MIN_TEXT_CHARACTERS = 8
_MIN_ID_CHARACTERS = {"image_id1": 64, "image_id2": 64}
"""Widths of text variables. Appending a longer text changes the type of its array."""
_MIN_SHARD_BYTES = 2**21
"""Smaller blocks are one chunk, unless they hold many columns of pairs. GDAL reads shards from version 3.13 on."""
_INNER_CHUNK_CELLS = 32
"""Side of the chunks in a shard: a reader of one time series decodes 32 x 32 cells, not a whole block."""
_NON_FINITE_TEXTS = ("NaN", "Infinity", "-Infinity")
"""JSON has no such numbers, so attributes hold them as text, as Zarr's fill values do."""


def add_derived(ds: xr.Dataset) -> xr.Dataset:
    """Add the derived variable that a store holds for other programs: `v_error` of pairs."""
    has_errors = {*COMPONENTS, *(f"{name}_error" for name in COMPONENTS)} <= set(ds.data_vars)
    if not has_errors or ds[COMPONENTS[0]].dims != (PAIR_DIMENSION, "y", "x"):
        return ds
    blocks = ds[COMPONENTS[0]].variable.chunksizes
    if blocks:
        # `ds.chunk(y=..., x=...)` puts a variable with one value per pair into one chunk, whatever the maps have.
        per_pair = {name: v for name, v in ds.variables.items() if v.dims == (PAIR_DIMENSION,) and v.chunks}
        if unaligned := {name: v.compute() for name, v in per_pair.items() if v.chunks != (blocks[PAIR_DIMENSION],)}:
            ds = ds.assign(unaligned)
    extended = with_speed_error(ds.drop_vars("v_error", errors="ignore"))
    return extended.assign(v_error=extended["v_error"].variable.chunk(blocks)) if blocks else extended


def drop_derived(ds: xr.Dataset) -> xr.Dataset:
    """Drop from an opened store what was added for other programs: filters and corrections would leave it stale."""
    attrs = {name: value for name, value in drop_conventions(ds.attrs).items() if FOR_OTHERS.get(str(name)) != value}
    is_velocity = COMPONENTS[0] in ds or kind_of(ds) in (VELOCITY, OVERVIEW)
    derived = ["v_error"] if is_velocity and "v_error" in ds and PAIR_DIMENSION in ds["v_error"].dims else []
    return ds.drop_vars(derived).drop_attrs(deep=False).assign_attrs(attrs)


def to_stored_form(ds: xr.Dataset) -> xr.Dataset:
    """Give a dataset the variables, types and attributes of its store, and no encoding."""
    texts = {name: variable for name, variable in ds.variables.items() if _is_text(variable)}
    widths = {name: _MIN_ID_CHARACTERS.get(base_name(name), _MIN_TEXT_CHARACTERS) for name in texts}
    stored = ds.assign({name: v.copy(data=to_fixed_width(v.values, widths[name])) for name, v in texts.items()})
    stored = stored.assign_attrs(itslive_attributes(stored))
    if ds.encoding.get(HIDES_DISORDER) and not ds.indexes[PAIR_DIMENSION].is_monotonic_increasing:
        dates = stored.variables[PAIR_DIMENSION].to_base_variable()
        stored = stored.drop_vars(PAIR_DIMENSION).assign_coords({UNSORTED_DATES: dates})
    is_georeferenced = "mapping" in stored.variables
    stored.attrs = drop_conventions(stored.attrs)
    if HAS_LEVELS in ds.encoding:
        stored.attrs = declare_conventions(grid.geobox_of(stored), stored.attrs, has_levels=ds.encoding[HAS_LEVELS])
    for name, variable in stored.variables.items():
        # GDAL needs these for the coordinate system, and decoders for the duration.
        expected = {"grid_mapping": "mapping"} if is_georeferenced and {"y", "x"} <= set(variable.dims) else {}
        expected |= {"units": "days"} if base_name(name) == "date_dt" else {}
        variable.attrs = {**expected, **variable.attrs}
        variable.encoding = {}
    return _convert_attributes(stored, _spell_number)


def restore_numbers(ds: xr.Dataset) -> xr.Dataset:
    """Give the attributes of an opened store the NaNs and infinities back that it holds as text."""
    return _convert_attributes(ds, _parse_number)


def _convert_attributes(ds: xr.Dataset, convert: Callable[[Any], Any]) -> xr.Dataset:
    """Convert all values of all attributes, in place. xarray encodes `_FillValue` by itself."""
    owners: list[xr.Dataset | xr.Variable] = [ds, *ds.variables.values()]
    for owner in owners:
        attrs = owner.attrs.items()
        owner.attrs = {name: value if name == "_FillValue" else _map_values(convert, value) for name, value in attrs}
    return ds


def _map_values(convert: Callable[[Any], Any], value: Any) -> Any:
    if isinstance(value, np.ndarray) and value.dtype.kind == "f":
        value = value.tolist()
    if isinstance(value, dict):
        return {name: _map_values(convert, entry) for name, entry in value.items()}
    if isinstance(value, list | tuple):
        return [_map_values(convert, entry) for entry in value]
    return convert(value)


def _spell_number(value: Any) -> Any:
    return json.dumps(float(value)) if isinstance(value, float | np.floating) and not np.isfinite(value) else value


def _parse_number(value: Any) -> Any:
    return float(value) if isinstance(value, str) and value in _NON_FINITE_TEXTS else value


def base_name(path: object) -> str:
    """Return the name of a variable without its group."""
    return str(path).rpartition("/")[2]


def itslive_attributes(ds: xr.Dataset) -> dict[str, str]:
    """Return the global attributes from which programs for ITS_LIVE cubes read coordinate system and origin."""
    if not {"y", "x", "mapping"} <= set(ds.variables):
        return {}
    crs = grid.geobox_of(ds).crs
    overrides = {name: ds.attrs[name] for name in FOR_OTHERS if ds.attrs.get(name)}
    return {**FOR_OTHERS, **overrides, "projection": str((crs and crs.epsg) or "")}


def to_fixed_width(texts: NDArray[Any], width: int) -> NDArray[np.str_]:
    """Convert text to `width` characters, doubled until the longest fits; missing text becomes "".

    Examples
    --------
    >>> to_fixed_width(np.array(["2A", None, "Landsat 8"], object), 8)
    array(['2A', '', 'Landsat 8'], dtype='<U16')
    """
    values = np.where(pd.isna(texts), "", texts.astype(object)).astype(np.str_)
    longest = values.dtype.itemsize // np.dtype("U1").itemsize
    while width < longest:
        width *= 2
    return values.astype(f"U{width}")


def chunk_encoding(variable: xr.Variable, *, one_map_per_chunk: bool, is_by_point: bool) -> dict[str, Any]:
    """Return the chunks and shards of a variable that is computed block by block."""
    block = tuple(sizes[0] for sizes in variable.data.chunks)
    axes = list(zip(variable.dims, block, strict=True))
    is_small = 4 * np.prod(block) < _MIN_SHARD_BYTES
    if one_map_per_chunk:
        inner = tuple(size if dim in ("y", "x") else 1 for dim, size in axes)
    elif is_by_point:
        inner = tuple(min(size, POINT_CHUNK_CELLS) if dim in ("y", "x") else size for dim, size in axes)
    elif variable.dims == (PAIR_DIMENSION, "y", "x"):
        inner = _choose_pair_chunks(variable.shape, block, is_small=bool(is_small))
    elif is_small or (variable.dims == ("time", "y", "x") and max(block[1:]) <= SERIES_CHUNK_CELLS):
        inner = block
    else:
        side = _INNER_CHUNK_CELLS
        inner = tuple(size if dim not in ("y", "x") or size % side else side for dim, size in axes)
    if inner == block:
        return {"chunks": block}
    shard = tuple(ceil(size / chunk) * chunk for size, chunk in zip(block, inner, strict=True))
    return {"chunks": inner, "shards": shard}


def _choose_pair_chunks(shape: tuple[int, ...], block: tuple[int, ...], *, is_small: bool) -> tuple[int, ...]:
    """Return the chunks of pairs, which maps and series read in columns. A small block of few columns stays whole.

    Examples
    --------
    >>> [_choose_pair_chunks((n_pairs, 187, 20), (32, 187, 20), is_small=True) for n_pairs in (400, 4000)]
    [(32, 32, 20), (32, 16, 16)]
    >>> _choose_pair_chunks((400, 250, 250), (32, 100, 100), is_small=True)
    (32, 25, 25)
    """
    column = choose_side(shape[0])
    side = _INNER_CHUNK_CELLS if column >= _INNER_CHUNK_CELLS else _INNER_CHUNK_CELLS // 2
    if is_small and (max(block[1:]) <= 2 * side or column > 2 * side):
        return block
    chunks = [block[0]]
    for length, size in zip(shape[1:], block[1:], strict=True):
        if size == length or size <= side:
            # The only shard along an axis may reach beyond the grid.
            chunks.append(min(size, side))
        else:
            divisors = [divisor for divisor in range(side // 2, size + 1) if size % divisor == 0]
            chunks.append(min(divisors, key=lambda divisor: abs(divisor - side)))
    return tuple(chunks)


def _is_text(variable: xr.Variable) -> bool:
    """Return True if a variable holds text, of which some may be missing."""
    code = variable.dtype.kind
    return code in "UT" or (code == "O" and pd.api.types.infer_dtype(variable.values.ravel()) in ("string", "empty"))

"""The layouts that stores have had, by schema: what is written beside the variables that were asked for, and how.

    2    texts of any length; labels of pairs are coordinates of every variable; each block is a shard
    3    texts of one length, which Dask can cut into chunks by itself; labels are variables, so that a reader of one
         pixel asks for no other; a block is a shard only where it is large; `v_error` and global attributes, which
         programs for ITS_LIVE cubes ask for

A store keeps its schema as long as it lives: what continues it writes as it was begun.
"""

from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ..core.grid import SCHEMA_VERSION
from ..formats._own_exports import FOR_OTHERS, LABELS
from ..invert._series import with_speed_error

PLAIN = 3
"""The first schema whose stores other programs read as they read ITS_LIVE cubes."""
_LENGTHS = {"image_id1": 64, "image_id2": 64}
"""Least number of characters; 8 for all others. Where a store grows by a longer text, the type of its array changes."""
_UNSHARDED = 2**21
"""Blocks of fewer bytes than this are one chunk. GDAL reads shards from version 3.13 on."""
_INNER = 32
"""Cells along the chunks in a shard: a reader of one time series decodes 32 x 32 cells, not a whole block."""


def completed(ds: xr.Dataset, schema: int = SCHEMA_VERSION) -> xr.Dataset:
    """A dataset with all that a store of this schema holds."""
    pairs = {"vx", "vy", "vx_error", "vy_error"} <= set(ds.data_vars) and ds["vx"].dims == ("mid_date", "y", "x")
    if schema < PLAIN or not pairs:
        return ds
    blocks = ds["vx"].variable.chunksizes
    if blocks:
        # `ds.chunk(y=..., x=...)` leaves what has one value a pair in one piece, whatever the blocks of the maps.
        of_pairs = {name: v for name, v in ds.variables.items() if v.dims == ("mid_date",) and v.chunks}
        if apart := {name: v.compute() for name, v in of_pairs.items() if v.chunks != (blocks["mid_date"],)}:
            ds = ds.assign(apart)
    whole = with_speed_error(ds.drop_vars("v_error", errors="ignore"))
    return whole.assign(v_error=whole["v_error"].variable.chunk(blocks)) if blocks else whole


def given(ds: xr.Dataset) -> xr.Dataset:
    """An opened store without what was added for other programs: filters and corrections would not keep it true."""
    attrs = {name: value for name, value in ds.attrs.items() if FOR_OTHERS.get(str(name)) != value}
    added = [name for name in ("v_error",) if name in ds and "mid_date" in ds[name].dims]
    return ds.drop_vars(added).drop_attrs(deep=False).assign_attrs(attrs)


def plain(ds: xr.Dataset, schema: int) -> xr.Dataset:
    """The dataset whose variables are those of the store, without encoding."""
    texts = [name for name, v in ds.variables.items() if _is_text(v)]
    if schema < PLAIN:
        out = ds.assign({name: ds[name].variable.astype(object) for name in texts})
    else:
        out = ds.assign(
            {n: ds[n].variable.copy(data=of_one_length(ds[n].values, _LENGTHS.get(str(n), 8))) for n in texts}
        )
        # The mapping stays: without it a single variable does not know its coordinate system.
        labels = sorted(str(name) for name in out.coords if name not in (*out.dims, "mapping"))
        out = out.reset_coords(labels).assign_attrs({**identity(out), LABELS: " ".join(labels)})
        is_placed = "mapping" in out.variables
        for name, variable in out.variables.items():
            # GDAL finds the coordinate system, and decoders the length of time, by these.
            expected = {"grid_mapping": "mapping"} if is_placed and {"y", "x"} <= set(variable.dims) else {}
            expected |= {"units": "days"} if name == "date_dt" else {}
            variable.attrs = {**expected, **variable.attrs}
    for variable in out.variables.values():
        variable.encoding = {}
    return out


def identity(ds: xr.Dataset) -> dict[str, str]:
    """Global attributes by which programs for ITS_LIVE cubes find coordinate system and origin."""
    if not {"y", "x", "mapping"} <= set(ds.variables):
        return {}
    crs = grid.geobox_of(ds).crs
    own = {name: ds.attrs[name] for name in FOR_OTHERS if ds.attrs.get(name)}
    return {**FOR_OTHERS, **own, "projection": str((crs and crs.epsg) or "")}


def of_one_length(texts: NDArray[Any], least: int) -> NDArray[np.str_]:
    """Texts as an array of one type: of `least` characters, or twice, four times ... as many; "" where one is missing.

    Examples
    --------
    >>> of_one_length(np.array(["2A", None, "Landsat 8"], object), 8)
    array(['2A', '', 'Landsat 8'], dtype='<U16')
    """
    values = np.where(pd.isna(texts), "", texts.astype(object)).astype(np.str_)
    longest = values.dtype.itemsize // np.dtype("U1").itemsize
    while least < longest:
        least *= 2
    return values.astype(f"U{least}")


def chunks(variable: xr.Variable, schema: int, by_map: bool) -> dict[str, Any]:
    """Chunks and shards of a variable that is computed block by block; `by_map`: a chunk is a map of one time."""
    block = tuple(c[0] for c in variable.data.chunks)
    sizes = list(zip(variable.dims, block, strict=True))
    if by_map:
        inner = tuple(s if d in ("y", "x") else 1 for d, s in sizes)
    elif schema >= PLAIN and 4 * np.prod(block) < _UNSHARDED:
        inner = block
    else:
        inner = tuple(s if d not in ("y", "x") or s % _INNER else _INNER for d, s in sizes)
    return {"chunks": inner} | ({"shards": block} if inner != block else {})


def _is_text(variable: xr.Variable) -> bool:
    """Whether a variable holds texts, some of them missing perhaps."""
    kind = variable.dtype.kind
    return kind in "UT" or (kind == "O" and pd.api.types.infer_dtype(variable.values.ravel()) in ("string", "empty"))

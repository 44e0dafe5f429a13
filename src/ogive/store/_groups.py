"""What a store keeps out of the way of plain readers, in Zarr groups; ogive opens it all as one dataset.

    auxiliary    the parts of the errors, the mean map that pairs carry, and other variables that serve ogive
    borrowed     the pairs of scenes that a run has borrowed from other years

Between `arrange` and `gather`, a dataset is *flat*: each variable is named by its path, such as "auxiliary/mean_vx".
"""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core._columns import read_source, replace_source
from ..core._datasets.variables import DATES
from ..core._velocity.corrections import LAYERS
from ..core._velocity.error_parts import PARTS
from ..core._velocity.map_variables import GLACIER
from ..core._velocity.period import find_borrowed
from ..core._velocity.rock_check import STABLE_GROUND
from ..core._velocity.rounding import round_speed_error
from ..core.kinds import PAIR_DIMENSION, SERIES, VELOCITY, kind_of
from ._joined import Interleaved, Overlaid
from ._schema import IS_FLAT, LEFT_OUT_VALUES, MATCHES_BORROWED, add_derived, drop_derived

AUXILIARY, BORROWED = "auxiliary", "borrowed"
BORROWED_DIMENSION = "borrowed_pair"
_AUXILIARY_NAMES = re.compile(
    r"v[xy]_(smoothing_estimate|error_floor|error_scale|stable_shift_error|image_offset_prior|sun_shift|stuck)"
    r"|registration_source|(quarter|year)_error_ratio|(next|far)_year_correlation"
    r"|v[xy]_(amp|phase)(_error)?|dv[xy]_dt(_error)?|"
    + "|".join([STABLE_GROUND, *(set(LAYERS) - {GLACIER}), *(name for part in PARTS for name in part.variables)])
)
_EMPTY = {"vx": np.nan, "vy": np.nan, "v": np.nan, "flag": flags.NOT_ASKED}
"""The variables that borrowed matches have in their group, and what the root shows in their place."""


def arrange(ds: xr.Dataset, stored: Collection[str] | None = None) -> xr.Dataset:
    """Return the flat dataset that a store holds. With the paths of an existing store, it gets the same groups."""

    def may_have(path: str) -> bool:
        return stored is None or path in stored

    is_borrowed = ds.encoding.get(MATCHES_BORROWED)
    if stored is None and is_borrowed is not None:
        ds = _divert_borrowed(ds, is_borrowed)
    elif stored is not None and f"{BORROWED}/vx" in stored and f"{BORROWED}/{DATES[0]}" not in stored:
        ds = _divert_borrowed(ds, find_borrowed(ds) if is_borrowed is None else is_borrowed)
    elif may_have(f"{BORROWED}/vx") and not ds.encoding.get(IS_FLAT):
        ds = _move_borrowed(ds)
    ds = round_speed_error(add_derived(ds))
    if kind_of(ds) not in (VELOCITY, SERIES) or ds.encoding.get(IS_FLAT) or "vx" not in ds:
        return ds
    paths = {name: f"{AUXILIARY}/{name}" for name in map(str, ds.data_vars) if _AUXILIARY_NAMES.fullmatch(name)}
    paths = {name: path for name, path in paths.items() if may_have(path)}
    ds = ds.rename_vars(paths)
    if left_out := ds.encoding.get(LEFT_OUT_VALUES):
        ds.encoding = {**ds.encoding, LEFT_OUT_VALUES: {paths.get(name, name): left_out[name] for name in left_out}}
    return ds


def gather(flat: xr.Dataset) -> xr.Dataset:
    """Return an opened store as the dataset that was written."""
    ds = flat.rename_vars({path: name for name, path in _list_paths(flat, AUXILIARY).items()})
    borrowed = {name: ds.variables[path] for name, path in _list_paths(ds, BORROWED).items()}
    ds = drop_derived(ds.drop_vars(list(_list_paths(ds, BORROWED).values())))
    if DATES[0] in borrowed:
        return _interleave(ds, borrowed)
    for name in borrowed.keys() & set(ds.variables):
        own = ds.variables[name]
        ds[name] = replace_source(own, Overlaid(read_source(own), read_source(borrowed[name]), _EMPTY[name]))
    return ds


def list_groups(paths: Iterable[Any]) -> set[str]:
    """Return the groups that have one of these variables."""
    return {str(path).rpartition("/")[0] for path in paths} & {AUXILIARY, BORROWED}


def _list_paths(flat: xr.Dataset, group: str) -> dict[str, str]:
    """Return the paths of the variables in a group, by their names."""
    return {path.removeprefix(f"{group}/"): path for path in map(str, flat.variables) if path.startswith(f"{group}/")}


def _move_borrowed(ds: xr.Dataset) -> xr.Dataset:
    """Leave only the pairs of their own period along `mid_date`; the others get a dimension of their own."""
    is_borrowed = find_borrowed(ds)
    if not is_borrowed.any():
        return ds
    n_own = int(np.count_nonzero(~is_borrowed))
    # If the own pairs come first, their blocks stay as they are.
    own = ds.isel({PAIR_DIMENSION: ~is_borrowed if is_borrowed[:n_own].any() else slice(n_own)})
    evened = {}
    moved = {}
    for name, variable in ds.variables.items():
        if PAIR_DIMENSION in variable.dims:
            part = variable.to_base_variable().isel({PAIR_DIMENSION: is_borrowed})
            if variable.chunks is not None:
                evened[name] = own.variables[name].chunk({PAIR_DIMENSION: variable.chunksizes[PAIR_DIMENSION][0]})
                part = part.chunk({PAIR_DIMENSION: -1})
            dims = [BORROWED_DIMENSION if dim == PAIR_DIMENSION else dim for dim in part.dims]
            moved[f"{BORROWED}/{name}"] = xr.Variable(dims, part.data, part.attrs)
    return own.assign(evened).assign(moved)


def _interleave(own: xr.Dataset, borrowed: dict[str, xr.Variable]) -> xr.Dataset:
    """Join own and borrowed pairs in order of time. What a user has added to the own ones is missing in the others."""
    n_own = own.sizes[PAIR_DIMENSION]
    order = np.argsort(np.concatenate([own[PAIR_DIMENSION].values, borrowed[PAIR_DIMENSION].values]), kind="stable")
    joined = {}
    for name, variable in own.variables.items():
        if PAIR_DIMENSION not in variable.dims:
            joined[name] = variable
        elif name not in borrowed:
            padded = variable.to_base_variable().pad({PAIR_DIMENSION: (0, order.size - n_own)})
            joined[name] = padded.isel({PAIR_DIMENSION: order})
        elif variable.chunks is None:
            values = np.concatenate([variable.values, borrowed[str(name)].values])[order]
            joined[name] = xr.Variable(variable.dims, values, variable.attrs, variable.encoding)
        else:
            sources = read_source(variable), read_source(borrowed[str(name)])
            joined[name] = replace_source(variable, Interleaved(*sources, order, variable.dims.index(PAIR_DIMENSION)))
    return xr.Dataset(joined, attrs=own.attrs).set_coords(list(own.coords))


@dataclass(frozen=True, eq=False)
class _Marks:
    """Which pairs are borrowed. That changes with the dates of a run, and is no part of the matches' identity."""

    is_borrowed: NDArray[np.bool_]
    starts: NDArray[np.intp]
    """The first pair of each batch, and the number of all."""

    def __ogive_identity__(self) -> tuple[()]:
        return ()


def _divert_borrowed(matches: xr.Dataset, is_borrowed: NDArray[np.bool_]) -> xr.Dataset:
    """Move the vectors of borrowed pairs to the same positions in their group: a store can grow along one axis only."""
    diverted = {}
    for name, empty in _EMPTY.items():
        variable = matches.variables[name]
        marks = _Marks(is_borrowed, np.cumsum((0, *variable.chunksizes[PAIR_DIMENSION])))
        for path, keeps_borrowed in ((name, False), (f"{BORROWED}/{name}", True)):
            keep = partial(_keep_pairs, marks=marks, keeps_borrowed=keeps_borrowed, empty=empty)
            data = variable.data.map_blocks(keep, dtype=variable.dtype, meta=variable.data._meta)
            diverted[path] = variable.copy(deep=False, data=data)
    return matches.assign(diverted)


def _keep_pairs(block: NDArray[Any], marks: _Marks, keeps_borrowed: bool, empty: float, block_id: Any = None) -> Any:
    """Empty the own or the borrowed pairs of a block."""
    is_borrowed = marks.is_borrowed[marks.starts[block_id[0]] : marks.starts[block_id[0] + 1]]
    return np.where((is_borrowed == keeps_borrowed)[:, None, None], block, block.dtype.type(empty))

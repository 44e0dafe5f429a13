"""The mean map that corrected pairs carry, and whether it still describes them.

The map cannot be fitted again from corrected pairs: the offsets and stuck vectors that it has seen are gone. So the
pairs carry it, with the number and the plain means of each cell's vectors. Cropping, sorting and masking whole cells
leave these as they are. Any other change of the vectors or their errors shows in them, and outdates the map.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core._velocity import rock_check
from ..core._velocity.corrections import (
    CELL_SUMMARY,
    COPIED,
    FOR_LEVEL,
    LAYERS,
    MEAN,
    MEAN_QUALITY,
    read_findings,
    summarize_cells,
)
from ..core._velocity.error_parts import COMMON, STUCK
from ..core._velocity.map_variables import (
    COARSE_STUCK,
    GAIN_ERROR,
    GLACIER,
    MAP_VARIABLES,
    OUTLINE,
    PACE_ID,
    Copied,
    Remark,
    list_copied,
)
from ..core._velocity.rock_check import STILL_GROUND, RockCheck
from ._map_dataset import read_map_coordinates
from ._mean_fit.passes import Variables

Mask = NDArray[np.bool_]

_COUNT = "checksum_count"
_RELATIVE_ROUNDING = 1e-5
_ABSOLUTE_ROUNDING = 1e-3
"""How far the plain mean of a cell may move by rounding, as after a change of units and back [meter/year]."""


def _describe_copy(name: str) -> dict[str, Any]:
    """Return the attributes of a copied variable. It gets no standard name, which belongs to that of the pairs."""
    attrs = MAP_VARIABLES[name].attrs
    kept = {key: value for key, value in attrs.items() if key == "units" or key.startswith("flag_")}
    return {**kept, "long_name": f"{name} of the mean map"}


COPIED_ATTRIBUTES = {MEAN.format(name): _describe_copy(name) for name in COPIED}


def copy_layers(maps: Mapping[str, NDArray[Any]], *, has_level: bool, is_whole: bool) -> Variables:
    """Return the variables of a map that pairs carry unchanged, under the names that they have there."""
    names = list_copied(Copied.ALWAYS)
    if has_level and _select_required(FOR_LEVEL) <= set(maps):
        names += FOR_LEVEL
        others = list_copied(Copied.FOR_WHOLE_MAP)
        if is_whole and _select_required(others) <= set(maps):
            names += others
    return {MEAN.format(name): MAP_VARIABLES[name].cast(maps[name]) for name in names if name in maps}


def read_carried_ice(velocity: xr.Dataset) -> xr.DataArray | None:
    """Return the mask of the outlines that corrected pairs carry; None if they carry none."""
    if GLACIER not in velocity:
        return None
    numbers = np.nan_to_num(velocity[GLACIER].values).astype(np.intp)
    if not numbers.any():
        return None
    coords = read_map_coordinates(velocity) | {OUTLINE: xr.Variable(("y", "x"), numbers)}
    return xr.DataArray(numbers > 0, coords, ("y", "x"))


def is_map_outdated(velocity: xr.Dataset) -> bool:
    """Test whether pairs were left out or changed since they got their map; this may read them. False without a map."""
    if not {"mid_date", "y", "x"} <= set(velocity.dims) or not {"vx", "vy", *CELL_SUMMARY} <= set(velocity):
        return False
    return _find_emptied(velocity) is None


def read_carried_map(velocity: xr.Dataset, glacier: NDArray[np.intp] | None) -> Variables | None:
    """Return the variables of the map that pairs carry; None unless it is that of their vectors and these outlines."""
    copies = [MEAN.format(name) for name in _select_required(COPIED)]
    if not {"mean_vx", "mean_vy", *copies, *CELL_SUMMARY} <= set(velocity):
        return None
    layers = _read_layers(velocity, LAYERS)
    if glacier is not None and not _are_same_outlines(glacier, layers.get(GLACIER)):
        return None
    is_emptied = _find_emptied(velocity)
    if is_emptied is None:
        return None
    maps = {name: layers[MEAN.format(name)] for name in COPIED if MEAN.format(name) in layers}
    maps |= {name: layers[name] for name in (GLACIER, STILL_GROUND) if name in layers}
    maps |= {name: layers.get(name, np.zeros_like(maps["v"])) for name in (PACE_ID, "pace_gain", GAIN_ERROR)}
    maps |= {"vx": layers["mean_vx"], "vy": layers["mean_vy"]}
    maps = {name: MAP_VARIABLES[name].cast(values) for name, values in maps.items()}  # `where` makes floats of integers

    # A cell whose vectors were all stuck has the value of its neighbours. Whether a user has masked it cannot be seen,
    # so it keeps that value only while no other cell is masked.
    has_value = np.isfinite(maps["v"])
    is_empty = is_emptied | ~(layers[_COUNT] > 0)
    is_masked = is_emptied | (is_empty & (maps["count"] > maps["stuck_count"]))
    if is_masked.any():
        has_value &= ~is_empty
    _clear_cells(maps, ~has_value)
    for name in ("pace_gain", GAIN_ERROR):
        maps[name][maps[PACE_ID] == 0] = np.nan
    return maps


def inherit_doubts(maps: Variables, velocity: xr.Dataset, check: RockCheck | None) -> RockCheck | None:
    """Give a new map of corrected pairs the doubts of their first map, since the evidence may have been removed.

    These are the errors and marks for stuck pairs, and the check on rock if the new map has none. Changes `maps`, and
    returns the check that counts.
    """
    layers = _read_layers(velocity, (*STUCK.variables, MEAN_QUALITY))
    has_value = np.isfinite(maps["v"])
    added = np.zeros((2, *has_value.shape))
    if set(STUCK.variables) <= set(layers):
        for axis, name in enumerate(STUCK.variables):
            added[axis] = np.sqrt(np.fmax(layers[name] ** 2 - maps[name] ** 2, 0))
            maps[name] = np.hypot(maps[name], added[axis]).astype(np.float32)
    if check is None:
        check = rock_check.read_check(velocity.attrs)
        if check is not None:
            added = np.hypot(added, check.added[:, None, None])
    if added.any():
        maps |= rock_check.widen_errors(maps, added)
        for name, error in zip(COMMON.variables, added, strict=True):
            maps[name] = np.hypot(maps[name], error).astype(np.float32)
    if MEAN_QUALITY in layers:
        quality = MAP_VARIABLES["quality"].cast(layers[MEAN_QUALITY])
        marks = quality & np.uint8(Remark.MAYBE_STUCK | Remark.CONTRADICTED)
        maps["quality"] |= marks * has_value
    return check


def _find_emptied(velocity: xr.Dataset) -> Mask | None:
    """Find the cells (y, x) that have lost all their vectors; None if the pairs have changed in another way."""
    n_pairs = velocity.sizes["mid_date"]
    if (read_findings(velocity) or {}).get("pairs", n_pairs) != n_pairs:
        return None
    summary = summarize_cells(velocity)
    if all(_is_same_graph(layer, velocity.variables[name]) for name, layer in summary.items()):
        return np.zeros((velocity.sizes["y"], velocity.sizes["x"]), np.bool_)
    now = _read_layers(xr.Dataset(summary), CELL_SUMMARY)
    then = _read_layers(velocity, CELL_SUMMARY)
    is_same = now[_COUNT] == then[_COUNT]
    for name in CELL_SUMMARY:
        is_same &= np.isclose(now[name], then[name], rtol=_RELATIVE_ROUNDING, atol=_ABSOLUTE_ROUNDING)
    is_empty = now[_COUNT] == 0
    if not (is_same | is_empty).all():
        return None
    return np.asarray(is_empty & (then[_COUNT] != 0))


def _is_same_graph(first: xr.Variable, second: xr.Variable) -> bool:
    """Test whether two variables are lazy, and the same computation."""
    return (
        isinstance(first.data, da.Array) and isinstance(second.data, da.Array) and first.data.name == second.data.name
    )


def _are_same_outlines(numbers: NDArray[np.intp], carried: NDArray[Any] | None) -> bool:
    """Test whether two maps of outline numbers group the cells alike. A crop may number its outlines otherwise."""
    if carried is None or not np.array_equal(numbers > 0, carried > 0):
        return False
    is_ice = numbers > 0
    both = np.unique([numbers[is_ice], carried[is_ice]], axis=1)
    return bool(both.shape[1] == np.unique(both[0]).size == np.unique(both[1]).size)


def _read_layers(dataset: xr.Dataset, names: Iterable[str]) -> Variables:
    """Read those of the named variables (y, x) that a dataset has, in one pass."""
    layers = xr.Dataset({name: dataset.variables[name] for name in names if name in dataset}).compute()
    return {str(name): layer.transpose("y", "x").values for name, layer in layers.items()}


def _select_required(names: Iterable[str]) -> set[str]:
    """Return those of these variables that every complete map has."""
    return {name for name in names if not MAP_VARIABLES[name].is_optional}


def _clear_cells(maps: Variables, is_gap: Mask) -> None:
    """Remove the values of these cells; a flag that already explains the gap stays. Changes `maps`."""
    for name in maps.keys() - {"flag", GLACIER, COARSE_STUCK}:
        maps[name][is_gap] = MAP_VARIABLES[name].fill_value
    maps["flag"][is_gap & ~flags.invalid(maps["flag"])] = flags.TOO_FEW_PAIRS

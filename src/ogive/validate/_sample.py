"""Samples of a velocity for the checks of its errors: seeded, of bounded size, and the same for any chunks."""

from numbers import Integral
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..clean._masks import read_mask
from ..core import grid
from ..core._velocity import not_asked
from ..core._velocity.error_parts import Sharing, find_parts, read_parts
from ..core._velocity.vector_errors import total_error
from ..errors import MaskError, ParameterError
from ..invert._pairs import read_pair_fields
from ._scores import Float

Index = NDArray[np.int64]
COMPONENTS = ("vx", "vy")
CANDIDATES_PER_PAIR = 8
"""Pairs inspected for each one that is wanted: in a cube of ITS_LIVE, most have no value on a given glacier."""
_DAY = np.timedelta64(86400, "s")


class PairNetwork(NamedTuple):
    """Pairs as links between images: numbers and dates of both images, and the position on `mid_date`; (N,) each."""

    image1: Index
    image2: Index
    t1: NDArray[np.datetime64]
    t2: NDArray[np.datetime64]
    position: Index

    @property
    def days(self) -> Float:
        """The baselines."""
        return np.asarray((self.t2 - self.t1) / _DAY, np.float64)

    def select(self, rows: NDArray[Any]) -> "PairNetwork":
        """Select some of the pairs."""
        return PairNetwork(*(field[rows] for field in self))

    def count_images(self) -> int:
        """Count the different images."""
        return len(np.union1d(self.image1, self.image2))

    def label(self) -> dict[str, NDArray[Any]]:
        """Columns that name the pairs in a table."""
        return {"position": self.position, "date1": self.t1, "date2": self.t2}


def read_network(velocity: xr.Dataset) -> PairNetwork:
    """All pairs, in the order of their dates. Tiles of one overpass are one image.

    Raises
    ------
    ParameterError
        The dataset is no velocity with errors.
    """
    fields, t1, t2 = read_pair_fields(velocity)
    network = PairNetwork(fields["image1"], fields["image2"], t1, t2, np.arange(t1.size))
    return network.select(np.lexsort((t2, t1)))


def draw_indices(size: int, most: int) -> Index:
    """Draw at most `most` of `size` indices, in ascending order.

    At random, because every k-th pair of a network may have the same baseline, and every k-th cell the same column.

    Examples
    --------
    >>> draw_indices(3, 5).tolist(), len(draw_indices(3000, 5))
    ([0, 1, 2], 5)
    """
    return np.sort(np.random.default_rng(0).choice(size, min(size, most), replace=False))


def draw_pairs(velocity: xr.Dataset, network: PairNetwork, cells: Index, most: int) -> PairNetwork:
    """Draw at most `most` pairs; if there are more, of those that have a value in the cells."""
    require_count(most, "pairs")
    if network.position.size <= most:
        return network
    network = network.select(draw_indices(network.position.size, CANDIDATES_PER_PAIR * most))
    has_values = np.isfinite(read_cells(velocity[["vx"]], network.position, cells)["vx"].values).any((1, 2))
    network = network.select(has_values) if has_values.any() else network
    return network.select(draw_indices(network.position.size, most))


def require_count(value: object, name: str) -> None:
    """Refuse an argument that is not a positive integer."""
    if not isinstance(value, Integral) or int(value) < 1:
        raise ParameterError(name, rule="must be an integer of at least 1", value=repr(value), fix="leave it out")


def draw_cells(velocity: xr.Dataset, mask: Any, most: int) -> Index:
    """Draw cells of a mask, or of the whole grid: their rows and columns (2, n).

    Raises
    ------
    GridError, MaskError
        The mask lies on another grid, is not boolean, or is empty.
    """
    require_count(most, "cells")
    shape = (velocity.sizes["y"], velocity.sizes["x"])
    if mask is None:
        return np.array(np.unravel_index(draw_indices(shape[0] * shape[1], most), shape))
    candidates = np.flatnonzero(require_mask(velocity, mask).values)
    return np.array(np.unravel_index(candidates[draw_indices(candidates.size, most)], shape))


def draw_ice_cells(function: str, velocity: xr.Dataset, mask: Any, most: int) -> Index:
    """Draw cells as `draw_cells` does, and warn if the run did not match most of a mask. Of rock it takes a sample."""
    drawn = draw_cells(velocity, mask, most)
    if mask is not None:
        not_asked.warn_of_share(function, "the mask", not_asked.read_cells(velocity)[*drawn], not_asked.MAX_SHARE)
    return drawn


def require_mask(velocity: xr.Dataset, source: Any) -> xr.DataArray:
    """Read a mask; refuse anything but a boolean map on the grid of the velocity with at least one cell."""
    mask = read_mask(source, velocity, "mask")
    made_by = advise("{ogive.masks.ice} or {ogive.masks.stable}")
    grid.assert_mask(mask, velocity, "mask", true_on="the cells to check", made_by=made_by)
    if not mask.any():
        raise MaskError("mask", rule="must hold at least one cell", value=0, fix="check that the outlines overlap")
    return mask


def read_cells(velocity: xr.Dataset, positions: Index, cells: Index) -> xr.Dataset:
    """Read velocities, errors and flags of some pairs and cells, as a velocity in memory whose grid is one row."""
    wanted = ["flag", *(name for part in find_parts(velocity, "pairs") for name in part.variables)]
    unused = [
        name
        for name, variable in velocity.variables.items()
        if {"y", "x"} & set(variable.dims) and not (name in wanted or str(name).startswith(COMPONENTS))
    ]
    points = {name: xr.DataArray(index, dims="cell") for name, index in zip(("y", "x"), cells, strict=True)}
    source = velocity.drop_vars(unused)
    # Lazy arrays: cells first, or the selection of pairs would put whole maps into new chunks.
    lazy = velocity["vx"].chunks is not None
    sample = source.isel(points).isel(mid_date=positions) if lazy else source.isel(points | {"mid_date": positions})
    sample = sample.compute().rename_dims(cell="x")
    maps = {name: values.expand_dims("y") for name, values in sample.data_vars.items() if "x" in values.dims}
    sample = sample.assign(maps).transpose("mid_date", "y", "x", ...)
    if "mapping" not in velocity.variables or not {"y", "x"} <= set(velocity.coords):
        return sample
    # The cells keep their size, from which the pixel of others' products is guessed.
    x = velocity["x"].values
    step = x[1] - x[0] if x.size > 1 else 1.0
    return sample.assign_coords(y=velocity["y"].values[:1], x=x[0] + step * np.arange(cells.shape[1]))


def stack_velocities(sample: xr.Dataset) -> Float:
    """The vectors of a sample of pairs or of a series as (K, 2, n), NaN unless both components are finite."""
    values = _stack(sample, [sample[name] for name in COMPONENTS])
    return np.where(np.isfinite(values).all(1, keepdims=True), values, np.nan)


def stack_errors(sample: xr.Dataset, *, smoothing: bool) -> Float:
    """Return the total errors (K, 2, n) of a sample, with or without the smoothing by the chip.

    That part is the same in all pairs. Where pairs are compared with each other it cancels, and would flatter the rest.
    """
    pairs = "mid_date" in sample.dims
    total = _stack(sample, [total_error(sample, name) if pairs else sample[f"{name}_error"] for name in COMPONENTS])
    stated = find_parts(sample, "pairs" if pairs else "series")
    parts = [part for part in stated if part.sharing is Sharing.NEIGHBOURS and part.in_totals]
    if smoothing or not parts:
        return total
    layers = {name: _stack(sample, [sample[name]])[:, 0] for part in parts for name in part.variables}
    rest = [read_parts(layers, parts, name, total[:, k]).noise for k, name in enumerate(COMPONENTS)]
    return np.asarray(np.sqrt(np.stack(rest, 1)))


def _stack(sample: xr.Dataset, arrays: list[xr.DataArray]) -> Float:
    maps = [array.broadcast_like(sample["vx"]).transpose(*sample["vx"].dims).values for array in arrays]
    return np.stack(maps, 1).reshape(len(maps[0]), len(maps), -1).astype(np.float64)

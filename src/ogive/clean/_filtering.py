"""What all filters share: tests run block by block with the neighbours they need, flags added, values replaced."""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import starmap
from typing import Any, NamedTuple

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import DTypeLike, NDArray

from .. import flags
from ..core import grid
from ..core._attrs import flag_attributes, with_attrs
from ..core.provenance import record
from ..kernels import _neighbours as neighbours
from ._patches import AREA, RIDGE, Links, on_fast_ice, on_ridge, on_slope, patch_halo, small_patches
from ._scales import NOISE, TOLERANCE, USUAL_CHIP, Scales, chip_cells, scales_of


class Step(NamedTuple):
    """One test of vectors against their neighbours."""

    test: Callable[..., NDArray[np.uint8]]
    """Of `(dy, dx, stride)`."""
    flag: int
    """Of what it rejects."""
    half: int = 2
    """Strides that it looks far."""
    spare: Callable[..., NDArray[np.bool_]] | None = None
    """Of `(dy, dx, stride, rejected)`: the rejected vectors that stay."""


class Plan(NamedTuple):
    """What a filter does to each pair: the patch test, then the steps."""

    scales: Scales
    links: Links
    steps: Sequence[Step] = ()
    max_stride: int = 1
    area: float = AREA

    @property
    def stride(self) -> int:
        """Widest spacing of neighbours [cells]."""
        widest = self.scales.widest
        return self.max_stride if widest >= USUAL_CHIP else min(self.max_stride, max(1, round(widest / 2)))

    @property
    def halo(self) -> int:
        """Cells around a vector on which its flags depend."""
        strides = max(sum(step.half for step in self.steps), RIDGE) if self.steps else 0
        return patch_halo(self.scales.widest, self.area) + strides * self.stride


def planned(
    velocity: xr.Dataset, name: str, numbers: dict[str, Any], *lengths: str
) -> tuple[xr.Dataset, Plan, dict[str, float]]:
    """The velocity with a filter on record, its plan without steps, and its lengths [m], given or by default."""
    scales, defaults = scales_of(velocity), {"noise": NOISE, "tolerance": TOLERANCE}
    metres = {length: float(numbers.get(length, scales.metres(defaults[length]))) for length in lengths}
    # What the user calls noise, or agreement, parts no patch.
    links = scales.links(least=max(2 * numbers.get("noise", 0.0), numbers.get("tolerance", 0.0)))
    # Under a key of their own, so that a store with other defaults on record can still be finished.
    velocity = record(velocity, f"filters.{name}", **numbers, resolved=metres)
    return velocity, Plan(scales, links, max_stride=numbers["max_stride"]), metres


def median_test(velocity: xr.Dataset, name: str, test: Callable[..., Any], numbers: dict[str, Any]) -> xr.Dataset:
    """The dataset after the patch test and one test against a median."""
    velocity, plan, metres = planned(velocity, name, numbers, "noise")
    half = numbers["window"] // 2
    fits = partial(test, threshold=numbers["threshold"], **metres, half=half, few=numbers["min_neighbours"])
    return judged(velocity, plan._replace(steps=[Step(fits, flags.OUTLIER, half)]))


def agreement_step(plan: Plan, tolerance: float, share: float, few: int) -> Step:
    """One round of the agreement test, which allows for shear."""
    test = partial(neighbours.agreement, tolerance=tolerance, share=share, few=few)
    return Step(test, flags.NEIGHBOURS, 2, partial(on_slope, tolerance=tolerance, share=share, shear=plan.links.shear))


def judged(velocity: xr.Dataset, plan: Plan) -> xr.Dataset:
    """The dataset after these tests."""
    dx, dy = _displacements(velocity)
    others = [flags.failed(velocity["flag"]), chip_cells(velocity, plan.scales)]
    arrays = [dy, dx, *(array.broadcast_like(dy).transpose(*dy.dims) for array in others)]
    return add(velocity, windows(_flags_of_pairs, arrays, plan.halo, np.uint16, plan=plan))


def _flags_of_pairs(*arrays: NDArray[Any], plan: Plan) -> NDArray[np.uint16]:
    """Flag bits of a block (M, y, x), pair by pair."""
    bits = np.zeros(arrays[0].shape, np.uint16)
    for m, (dy, dx, failed, chip) in enumerate(zip(*arrays, strict=True)):
        if np.isfinite(dy).any():
            bits[m] = _flags_of_pair(dy, dx, failed, chip, plan)
    return bits


def _flags_of_pair(
    dy: NDArray[Any], dx: NDArray[Any], failed: NDArray[np.bool_], chip: NDArray[Any], plan: Plan
) -> NDArray[np.uint16]:
    scales, valid = plan.scales, np.isfinite(dy) & np.isfinite(dx)
    dy, dx = (np.ascontiguousarray(np.where(valid, d, np.nan), np.float64) for d in (dy, dx))
    # 1. Chance matches go first: as witnesses they would widen every limit.
    cells = np.clip(chip.astype(np.float64), scales.narrowest, scales.widest)
    small = small_patches(dy, dx, failed, cells, plan.links, widest=scales.widest, area=plan.area)
    dy[small] = dx[small] = np.nan
    bits = small * np.uint16(flags.NEIGHBOURS)
    if not plan.steps:
        return bits
    # 2. The tests, with neighbours half a chip apart.
    stride = np.ascontiguousarray(np.round(np.maximum(chip, cells) / 2).clip(1, plan.stride), np.int64)
    tested = rejections(dy, dx, stride, steps=plan.steps)
    # 3. A narrow glacier is a minority in every window, and so is fast ice at its edge.
    tested[on_fast_ice(dy, dx, stride, flags.invalid(tested), bend=scales.jump)] = 0
    tested[on_ridge(dy, dx, stride, flags.invalid(tested), jump=scales.jump)] = 0
    return np.asarray(bits | tested)


def rejections(
    dy: NDArray[Any], dx: NDArray[Any], stride: NDArray[np.int64], *, steps: Sequence[Step]
) -> NDArray[np.uint16]:
    """Flag bits of the tests, one after the other on what the ones before have left."""
    dy, dx = dy.copy(), dx.copy()
    bits = np.zeros(dy.shape, np.uint16)
    # Tasks that an earlier version has pickled hold plain tuples.
    for step in starmap(Step, steps):
        verdict = step.test(dy, dx, stride)
        rejected = verdict == neighbours.REJECTED
        if step.spare is not None:
            rejected &= ~step.spare(dy, dx, stride, rejected)
        bits[rejected] = step.flag
        dy[rejected] = dx[rejected] = np.nan
    bits[verdict == neighbours.ALONE] = flags.FEW_NEIGHBOURS
    return bits


def windows(
    function: Callable[..., NDArray[Any]], arrays: list[xr.DataArray], reach: int, dtype: DTypeLike, **options: Any
) -> xr.DataArray:
    """A function of (M, y, x) arrays, block by block with `reach` more cells on each side; lazy if one of them is."""
    first = arrays[0]
    chunks = next((a.chunks for a in arrays if a.chunks is not None), None)
    if chunks is None:
        return first.copy(data=function(*(a.values for a in arrays), **options))
    data = [a.chunk(dict(zip(first.dims, chunks, strict=True))).data for a in arrays]
    # Dask allows no overlap wider than the array.
    depth = {0: 0, 1: min(reach, first.shape[1]), 2: min(reach, first.shape[2])}
    result = da.map_overlap(
        function, *data, depth=depth, boundary="none", dtype=dtype, meta=np.empty((0, 0, 0), dtype), **options
    )
    return first.copy(data=result.rechunk(chunks))


def add(velocity: xr.Dataset, bits: xr.DataArray) -> xr.Dataset:
    """Add flag bits and drop the values that they make invalid."""
    bits = bits.astype(np.uint16)
    out = velocity.copy()
    good = ~flags.invalid(bits)
    for name in ("vx", "vy", "v"):
        out[name] = with_attrs(velocity[name].where(good), velocity[name].attrs)
    out["flag"] = with_attrs(velocity["flag"] | bits, flag_attributes(velocity["flag"]))
    return out


def _displacements(velocity: xr.Dataset) -> tuple[xr.DataArray, xr.DataArray]:
    """vx, vy as displacements between the images [m]: pairs of any baseline then share one noise."""
    days = grid.pair_days(velocity)
    years = (days / grid.YEAR_DAYS).astype(np.float64)
    dx, dy = ((velocity[name] * years).transpose("mid_date", "y", "x") for name in ("vx", "vy"))
    return dx, dy


def replaced(velocity: xr.Dataset, where: Any, values: dict[str, Any]) -> xr.Dataset:
    """Other values at some cells, of the variables that are there."""
    out = velocity.copy()
    for name, value in values.items():
        if name in velocity:
            old = velocity[name]
            out[name] = with_attrs(old.where(~where, value).transpose(*old.dims).astype(old.dtype), old.attrs)
    return out

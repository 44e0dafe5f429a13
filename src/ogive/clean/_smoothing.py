"""The error that chips leave in curved flow: each measures the mean displacement over itself.

A chip of width c is off by c^2 / 24 times the Laplacian, which the neighbours of a vector show. That is no noise: all
pairs of a cell have it alike, so it is kept apart for the series. Each pair is treated by itself.
"""

from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid, provenance
from ..core._attrs import with_attrs
from ._filtering import windows
from ._scales import chip_cells, scales_of

Real = NDArray[np.float32]

OFF_CENTRE = 0.15
"""At a margin, ice and rock differ in contrast, and the chip follows one of them: the variance gains this share of the
bias times the difference across the chip. Without it, NCC holds 59 to 74 % in shear margins, not 79 to 88 %."""
SHARPENED = 0.7
"""A half chip of `Multipass` counts as so much narrower: with its extrapolation it leaves half of the bias."""
SIGNIFICANT = 1.5
"""So many times the variance that noise gives is taken off the squared curvature: errors on rock grow by up to 6 %."""
ROUGHEST = 6.0
"""A larger second difference [px] is a false match: over 16 px it means a shear that chips do not follow."""
JUMP = 1.0
"""Least step [px] of a sharp margin, where a chip follows one side and takes no mean."""
DENSE = ("hs_robust", "hs_reference", "flow_net", "raft")
"""Kernels that follow every pixel, and take no mean over a chip."""

_DIRECTIONS = ((0, 1), (1, 0), (1, 1), (1, -1))
_NAMES = tuple(f"{name}_smoothing_{kind}" for kind in ("error", "estimate") for name in ("vx", "vy"))
_FIELDS = np.dtype([(name, np.float32) for name in _NAMES])
_INPUTS = np.dtype([(name, np.float32) for name in ("vx", "vy", "variance_x", "variance_y", "chip", "pixel")])
_LONG_NAMES = {
    "error": "part of the error of {} that the chip's smoothing of curved flow causes, alike in all pairs",
    "estimate": "mean of {} over the chip less its value in the middle, as the neighbours give it; noisy",
}


class Smoothing(NamedTuple):
    """Of one pair, each (2, y, x), in the unit of the displacements."""

    error: Real
    """1 sigma; 0 where no curvature stands out of the noise."""
    estimate: Real
    """With its sign and its noise, which a mean over pairs lessens; NaN without neighbours."""


def add_smoothing_error(velocity: xr.Dataset) -> xr.Dataset:
    """The pairs with the error of smoothing, apart and within `vx_error_px`, `vy_error_px`; lazy ones stay lazy.

    Pairs that have it already, that are no map, or that lack chips or errors of single vectors come back as they are.
    """
    if "vx_smoothing_error" in velocity or not _has_chips_on_a_map(velocity):
        return velocity
    scales, years = scales_of(velocity), grid.pair_days(velocity) / grid.YEAR_DAYS
    errors, chip = [velocity[f"{name}_error_px"] for name in ("vx", "vy")], chip_cells(velocity, scales)
    offsets = [velocity.get(f"{name}_registration_error", 0 * years) for name in ("vx", "vy")]
    # In one array, so that blocks exchange their edges once.
    inputs = xr.apply_ufunc(
        _pack,
        *(velocity["vx"], velocity["vy"], *errors, *offsets, chip, scales.pixel / years),
        kwargs={"halved": 0.75 * scales.narrowest if _kernel(velocity) == "multipass" else 0.0},
        dask="parallelized",
        output_dtypes=[_INPUTS],
    ).transpose("mid_date", "y", "x")
    space = max(1, int(scales.narrowest / 2 + 0.5))
    fields = windows(_of_pairs, [inputs], 2 * space + space // 2, _FIELDS, space=space).data
    out = velocity.copy()
    for name in _NAMES:
        attrs = {"units": "meter/year", "grid_mapping": "mapping"}
        attrs["long_name"] = _LONG_NAMES[name.split("_")[-1]].format(name[:2])
        out[name] = with_attrs(xr.DataArray(fields[name], dims=inputs.dims), attrs)
    for name, error in zip(("vx", "vy"), errors, strict=True):
        total = np.hypot(error, out[f"{name}_smoothing_error"].fillna(0)).astype(error.dtype)
        out[f"{name}_error_px"] = with_attrs(total, error.attrs)
    return out


def estimate_smoothing(field: Real, variance: Real, chip: Real, *, space: int, pixel: float) -> Smoothing:
    """What chips have smoothed away of one pair.

    Parameters
    ----------
    field, variance : (2, y, x)
        Both components, NaN where there is none, and the variances of their noise.
    chip : (y, x)
        Width of each vector's chip [cells].
    space : int
        Distance of the neighbours [cells]: half a chip. A cell depends on those within 2.5 times that.
    pixel : float
        One pixel in the unit of the field.

    Examples
    --------
    >>> parabola = np.broadcast_to(np.arange(-4, 5, dtype="f4") ** 2 / 100, (2, 9, 9))
    >>> smoothing = estimate_smoothing(parabola, 0 * parabola, np.full((9, 9), 4, "f4"), space=2, pixel=1.0)
    >>> round(float(smoothing.estimate[0, 4, 4]), 4), round(4**2 / 24 * 2 / 100, 4)
    (0.0133, 0.0133)
    """
    # 1. Laplacian and gradient per `space`, from the directions in which both neighbours are there.
    around, halfway = _neighbours(field, space), _neighbours(field, space // 2)
    bends, slopes, count = np.zeros_like(field), np.zeros_like(field), np.zeros_like(field[0])
    for down, right in _DIRECTIONS:
        before, after, length = around[-down, -right], around[down, right], abs(down) + abs(right)
        second = before + after - 2 * field
        counts = (np.abs(second) < ROUGHEST * pixel).all(0)
        if space > 1:
            counts &= ~_jumps([before, halfway[-down, -right], field, halfway[down, right], after], JUMP * pixel)
        bends += np.where(counts, second / length, 0)
        slopes += np.where(counts, (after - before) ** 2 / (4 * length), 0)
        count += counts
    count[count == 0] = np.nan
    laplacian, squared_slope, width = 2 * bends / count, 2 * slopes / count, np.where(chip > 0, chip / space, np.nan)
    # 2. Less what noise alone shows; chips that overlap share it. The mean around bridges inflections and gaps.
    near, far = np.maximum(1 - 1 / width, 0), np.maximum(1 - 2 / width, 0)
    noise = ((1.5 + 2 * near + far / 2) ** 2 - 8 * (1 + near) ** 2 + 16) * variance * (4 / count)
    excess = _mean_around(laplacian**2 - SIGNIFICANT * noise, space)
    curvature = np.sqrt(np.fmax(_mean_around(excess, space // 2) if space > 1 else excess, 0))
    slope = np.sqrt(np.fmax(squared_slope - SIGNIFICANT * variance, 0))
    # 3. What a chip makes of both.
    bias = width**2 / 24 * curvature
    error = np.sqrt(bias * (bias + OFF_CENTRE * width * slope))
    error = np.where(np.isfinite(field), np.where(np.isfinite(error + variance), error, 0), np.nan)
    return Smoothing(error.astype(np.float32), (width**2 / 24 * laplacian).astype(np.float32))


def _jumps(line: list[Real], least: float) -> NDArray[np.bool_]:
    """Where five vectors in a line differ by one step alone, or across a gap."""
    steps = np.nan_to_num([np.abs(after - before).max(0) for before, after in pairwise(line)])
    whole = np.abs(line[0] - line[2]).max(0) + np.abs(line[4] - line[2]).max(0)
    largest = np.maximum(steps.max(0), whole - steps.sum(0))
    return np.asarray((largest > least) & (largest > 0.8 * whole))


def _pack(*arrays: NDArray[Any], halved: float) -> NDArray[Any]:
    """As `_INPUTS`. Chips narrower than `halved` [cells] are half chips."""
    vx, vy, error_x, error_y, offset_x, offset_y, chip, pixel = arrays
    out = np.empty(vx.shape, _INPUTS)
    out["vx"], out["vy"], out["pixel"] = vx, vy, pixel
    # The offset of a pair is the same in all its cells, and bends nothing.
    out["variance_x"], out["variance_y"] = error_x**2 - offset_x**2, error_y**2 - offset_y**2
    out["chip"] = np.where(chip < halved, SHARPENED * chip, chip)
    return out


def _of_pairs(inputs: NDArray[Any], *, space: int) -> NDArray[Any]:
    """`estimate_smoothing` of a block (M, y, x) of `_INPUTS`, as `_FIELDS`."""
    out = np.full(inputs.shape, np.nan, _FIELDS)
    for pair, fields in zip(inputs, out, strict=True):
        field, variance = np.stack([pair["vx"], pair["vy"]]), np.stack([pair["variance_x"], pair["variance_y"]])
        if np.isfinite(field).any():
            pixel = pair["pixel"][0, 0]
            smoothing = estimate_smoothing(field, variance.clip(0), pair["chip"], space=space, pixel=pixel)
            for name, values in zip(_NAMES, (*smoothing.error, *smoothing.estimate), strict=True):
                fields[name] = _rounded(values)
    return out


def _rounded(values: Real) -> Real:
    """To five binary digits, or 3 %: no more is known of them, and a store packs the zeros."""
    fraction, exponent = np.frexp(values)
    return np.asarray(np.ldexp(np.rint(32 * fraction) / 32, exponent))


def _neighbours(values: Real, space: int) -> dict[tuple[int, int], Real]:
    """The values (2, y, x) at each of the 3 x 3 neighbours; NaN beyond the edge."""
    padded = np.pad(values, ((0, 0), (space, space), (space, space)), constant_values=np.nan)
    _, ny, nx = values.shape
    places = [(down, right) for down in (-1, 0, 1) for right in (-1, 0, 1)]
    return {(k, m): padded[:, (k + 1) * space :, (m + 1) * space :][:, :ny, :nx] for k, m in places}


def _mean_around(values: Real, space: int) -> Real:
    """Binomial mean of those of the 3 x 3 neighbours that have a value; 0 where none has."""
    total, weights = np.zeros_like(values), np.zeros_like(values)
    for (down, right), neighbour in _neighbours(values, space).items():
        weight = np.isfinite(neighbour) * np.float32((2 - abs(down)) * (2 - abs(right)))
        total += np.where(weight > 0, weight * neighbour, 0)
        weights += weight
    return np.asarray(total / np.maximum(weights, 1), np.float32)


def _has_chips_on_a_map(velocity: xr.Dataset) -> bool:
    """Whether a kernel with chips has made these vectors, and their cells still lie side by side."""
    names = ("vx", "vy", "vx_error_px", "vy_error_px", "chip_size_width")
    if not all(name in velocity and set(velocity[name].dims) == {"mid_date", "y", "x"} for name in names):
        return False
    if _kernel(velocity) in (None, *DENSE) or "mapping" not in velocity.variables:
        return False
    steps = [np.abs(np.diff(velocity[name].values)) for name in ("y", "x")]
    return all(step.size > 1 and step[0] > 0 and np.allclose(step, steps[0][0], rtol=1e-3) for step in steps)


def _kernel(velocity: xr.Dataset) -> str | None:
    """The name of the kernel on record."""
    kernel = provenance.without_versions(velocity.attrs).get("provenance", {}).get("kernel")
    return str(kernel.get("name")) if isinstance(kernel, dict) else None

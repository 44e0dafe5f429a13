"""The smoothing error in curved flow: a chip measures the mean displacement over its area.

A chip of width c is biased by c^2 / 24 times the Laplacian, which is estimated from a vector's neighbours. The bias is
the same in all pairs of a cell, so it is stored separately for the time series. Each pair is processed independently.

A map that chips have flattened shows too little curvature. Strips resolve such ice, and have an error of their own:
from how the flow changes across their width, and along their length.
"""

from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid, provenance
from ..core._bilinear import sample_at_offsets
from ..core._velocity.error_parts import SMOOTHING, add_part
from ._filtering import map_with_halo
from ._scales import chip_cells, scales_of

Real = NDArray[np.float32]

OFF_CENTRE_FRACTION = 0.15
"""Weight of an extra variance at margins, where a chip follows either ice or rock, as their contrast differs.

The variance gains this fraction of the bias times the difference across the chip. Without it, NCC's coverage in shear
margins is 59-74 %, not 79-88 %.
"""
HALF_CHIP_WIDTH_FACTOR = 0.7
"""Effective relative width of a half chip of `Multipass`: with its extrapolation it leaves half of the bias."""
STRIP_OFFSET_FRACTION = 0.07
"""Uncertainty of the position to which a strip's vector belongs, as a fraction of its effective width.

A strip (a long, narrow chip) fits the profile of the flow, but not a kink in it, so its value may belong to a place 0.3
to 0.5 px away. The steepest slope around turns that into an error, which grows as the ice gets narrower.
"""
STRIP_CHANGE_FRACTION = 0.5
"""Fraction of the flow's change over a quarter of a chip, up- and downstream, that enters the error of a strip.

Even the shortest strip smooths the end of a tongue, and a vector belongs to the middle of its path, not to its cell.
"""
NOISE_VARIANCE_FACTOR = 1.5
"""Multiple of the noise variance that is subtracted from the squared curvature: errors on rock grow by up to 6 %."""
MAX_SECOND_DIFFERENCE_PX = 6.0
"""A larger second difference [px] is a false match: over 16 px it means a shear that chips do not follow."""
MIN_JUMP_PX = 1.0
"""Minimum step [px] of a sharp margin, where a chip follows one side and takes no mean."""
DENSE_KERNELS = ("hs_robust", "hs_reference", "flow_net", "raft")
"""Kernels that follow every pixel, and take no mean over a chip. Only their mean map has a smoothing error."""
DENSE_WINDOW_PX = 40
"""The width over which they average the flow: they start from a median of 5 x 5 cells of 8 px. The resolution that they
state is typically 30 px on crevassed ice, and 43 px on a valley glacier."""

_DIRECTIONS = ((0, 1), (1, 0), (1, 1), (1, -1))
_WINDOW = tuple((down, right) for down in (-1, 0, 1) for right in (-1, 0, 1))
_OUTPUT_NAMES = tuple(f"{name}_smoothing_{kind}" for kind in ("error", "estimate") for name in ("vx", "vy"))
_OUTPUT_DTYPE = np.dtype([(name, np.float32) for name in _OUTPUT_NAMES])
_INPUT_DTYPE = np.dtype([(name, np.float32) for name in ("vx", "vy", "variance_x", "variance_y", "chip", "pixel")])
_ESTIMATE_LONG_NAME = "mean of {} over the chip less its value in the middle, as the neighbours give it; noisy"


class Smoothing(NamedTuple):
    """Smoothing bias of one pair; each field is (2, y, x), in the unit of the displacements."""

    error: Real
    """Size of the bias as an error, 1 sigma; 0 where no curvature stands out of the noise."""
    estimate: Real
    """Signed estimate of the bias; it is noisy, but less so in a mean over pairs. NaN without neighbours."""


def add_smoothing_error(velocity: xr.Dataset) -> xr.Dataset:
    """Add the smoothing error as separate variables and into `vx_error_px`, `vy_error_px`; lazy if the input is.

    The input is returned unchanged if it already has that error, is not a map, or lacks chips or per-vector errors.
    """
    if "vx_smoothing_error" in velocity or not _has_chips_on_a_map(velocity):
        return velocity
    old = velocity.variables
    scales = scales_of(velocity)
    years = grid.pair_days(velocity).variable / grid.YEAR_DAYS
    errors = [old[f"{name}_error_px"] for name in ("vx", "vy")]
    chip = chip_cells(velocity, scales)
    offsets = [old.get(f"{name}_registration_error", 0 * years) for name in ("vx", "vy")]
    # In one array, so that blocks exchange their edges once.
    inputs = xr.apply_ufunc(
        _pack_inputs,
        *(old["vx"], old["vy"], *errors, *offsets, chip, scales.pixel / years),
        kwargs={"half_chip_limit": 0.75 * scales.min_chip if _kernel_name(velocity) == "multipass" else 0.0},
        dask="parallelized",
        output_dtypes=[_INPUT_DTYPE],
    ).transpose("mid_date", "y", "x")
    spacing = max(1, int(scales.min_chip / 2 + 0.5))
    options = {"spacing": spacing, "strip_limit": HALF_CHIP_WIDTH_FACTOR * scales.max_strip}
    fields = map_with_halo(_estimate_block, [inputs], 2 * spacing + spacing // 2, _OUTPUT_DTYPE, **options).data
    parts = [xr.Variable(inputs.dims, fields[name]) for name in SMOOTHING.variables]
    estimates = {}
    for name in ("vx", "vy"):
        attrs = {"units": "meter/year", "grid_mapping": "mapping", "long_name": _ESTIMATE_LONG_NAME.format(name)}
        estimates[f"{name}_smoothing_estimate"] = xr.Variable(inputs.dims, fields[f"{name}_smoothing_estimate"], attrs)
    return add_part(velocity, SMOOTHING, parts).assign(estimates)


def measure_blend(velocity: xr.Dataset) -> float:
    """Return by how much long pairs may read too slow, as they blend motion with relief [px]; 0 for an unknown kernel.

    On the tongue of Rhone Glacier, correlation misses about 0.3 px of the stakes' motion, and optical flow up to 1.2.
    """
    name = _kernel_name(velocity)
    if name is None:
        return 0.0
    return 1.0 if name in DENSE_KERNELS else 0.25


def measure_window(velocity: xr.Dataset, cell: float) -> float:
    """Return the width over which the kernel of some pairs averages the flow, in cells of `cell` metres.

    It is 0 for an unknown kernel, and for `Multipass` with strips, which narrows its chips where the flow is curved.
    """
    name = _kernel_name(velocity)
    if name is None or "ice" in provenance.read(velocity):
        return 0.0
    scales = scales_of(velocity)
    width = DENSE_WINDOW_PX * scales.pixel if name in DENSE_KERNELS else scales.min_chip * scales.cell
    return round(width / cell, 1)


def estimate_smoothing(field: Real, variance: Real, chip: Real, *, spacing: int, pixel: float) -> Smoothing:
    """Estimate the smoothing bias of one pair.

    Parameters
    ----------
    field, variance : (2, y, x)
        Both components, NaN where there is none, and the variances of their noise.
    chip : (y, x)
        Width of each vector's chip [cells].
    spacing : int
        Distance of the neighbours [cells]: half a chip. A cell depends on those within 2.5 times that.
    pixel : float
        One pixel in the unit of the field.

    Examples
    --------
    >>> parabola = np.broadcast_to(np.arange(-4, 5, dtype="f4") ** 2 / 100, (2, 9, 9))
    >>> smoothing = estimate_smoothing(parabola, 0 * parabola, np.full((9, 9), 4, "f4"), spacing=2, pixel=1.0)
    >>> round(float(smoothing.estimate[0, 4, 4]), 4), round(4**2 / 24 * 2 / 100, 4)
    (0.0133, 0.0133)
    """
    # 1. Laplacian and gradient per `spacing`, from the directions in which both neighbours are valid.
    around = _neighbours(field, spacing)
    halfway = _neighbours(field, spacing // 2)
    curvature_sum = np.zeros_like(field)
    slope_sum = np.zeros_like(field)
    count = np.zeros_like(field[0])
    for down, right in _DIRECTIONS:
        before = around[-down, -right]
        after = around[down, right]
        length = abs(down) + abs(right)
        second_difference = before + after - 2 * field
        usable = (np.abs(second_difference) < MAX_SECOND_DIFFERENCE_PX * pixel).all(0)
        if spacing > 1:
            usable &= ~_detect_jumps(
                [before, halfway[-down, -right], field, halfway[down, right], after], MIN_JUMP_PX * pixel
            )
        curvature_sum += np.where(usable, second_difference / length, 0)
        slope_sum += np.where(usable, (after - before) ** 2 / (4 * length), 0)
        count += usable
    count[count == 0] = np.nan
    laplacian = 2 * curvature_sum / count
    squared_slope = 2 * slope_sum / count
    width = np.where(chip > 0, chip / spacing, np.nan)
    # 2. Subtract the part due to noise, which overlapping chips share. The local mean bridges inflections and gaps.
    overlap_near = np.maximum(1 - 1 / width, 0)
    overlap_far = np.maximum(1 - 2 / width, 0)
    noise = (
        ((1.5 + 2 * overlap_near + overlap_far / 2) ** 2 - 8 * (1 + overlap_near) ** 2 + 16) * variance * (4 / count)
    )
    excess = _local_mean(laplacian**2 - NOISE_VARIANCE_FACTOR * noise, spacing)
    curvature = np.sqrt(np.fmax(_local_mean(excess, spacing // 2) if spacing > 1 else excess, 0))
    slope = np.sqrt(np.fmax(squared_slope - NOISE_VARIANCE_FACTOR * variance, 0))
    # 3. The error that curvature and slope cause in a chip.
    bias = width**2 / 24 * curvature
    error = np.sqrt(bias * (bias + OFF_CENTRE_FRACTION * width * slope))
    error = np.where(np.isfinite(field), np.where(np.isfinite(error + variance), error, 0), np.nan)
    return Smoothing(error.astype(np.float32), (width**2 / 24 * laplacian).astype(np.float32))


def _measure_steepest_slope(field: Real, variance: Real, spacing: int, cells: NDArray[np.bool_]) -> Real:
    """Return the steepest slope (2, cells) from some cells to their neighbours, less its noise [per cell]."""
    both = _pad(np.concatenate([field, variance]), spacing).reshape(4, -1)
    index = np.flatnonzero(np.pad(cells, spacing))
    width = cells.shape[1] + 2 * spacing
    own = both.take(index, axis=1)
    steepest = np.zeros((2, 2, index.size), np.float32)
    for k, distance in enumerate((max(1, spacing // 2), spacing)):
        for down, right in _WINDOW:
            if down or right:
                other = both.take(index + distance * (down * width + right), axis=1)
                excess = (other[:2] - own[:2]) ** 2 - NOISE_VARIANCE_FACTOR * (other[2:] + own[2:])
                steepest[k] = np.fmax(steepest[k], excess / (distance**2 * (abs(down) + abs(right))))
    # On wide ice both distances give one slope. On ice as narrow as the window the nearer gives twice that of the
    # farther, and the margin between the cells is steeper again by as much.
    near, far = np.sqrt(steepest)
    return np.asarray(np.maximum(near, far) * np.divide(near, far, out=np.ones_like(far), where=far > 0).clip(1, 2))


def _measure_change_along_flow(field: Real, variance: Real, spacing: int, cells: NDArray[np.bool_]) -> Real:
    """Return the RMS difference (2, cells) from some cells to the map just up- and downstream, less its noise."""
    # 1. The neighbours give a direction also to ground that stands still. Rows run south.
    east, north = _local_mean(field, spacing)[:, cells]
    direction = np.array([-north, east]) / np.maximum(np.hypot(east, north), np.float32(1e-12))
    steps = spacing / 2 * np.array([direction, -direction])
    # 2. The map on both sides, as (sides, components, cells).
    beside = np.array([sample_at_offsets(field, np.nonzero(cells), step, min_weight=0.5) for step in steps])
    is_known = np.isfinite(beside[:, :1])
    squares = np.where(is_known, beside - field[:, cells], 0) ** 2
    mean = squares.sum(0) / np.maximum(is_known.sum(0, np.float32), 1)
    return np.asarray(np.sqrt(np.fmax(mean - NOISE_VARIANCE_FACTOR * variance[:, cells], 0)))


def _detect_jumps(line: list[Real], min_step: float) -> NDArray[np.bool_]:
    """Detect where five vectors in a line differ by a single step, or across a gap."""
    steps = np.nan_to_num([np.abs(after - before).max(0) for before, after in pairwise(line)])
    total = np.abs(line[0] - line[2]).max(0) + np.abs(line[4] - line[2]).max(0)
    largest = np.maximum(steps.max(0), total - steps.sum(0))
    return np.asarray((largest > min_step) & (largest > 0.8 * total))


def _pack_inputs(*arrays: NDArray[Any], half_chip_limit: float) -> NDArray[Any]:
    """Pack the inputs as `_INPUT_DTYPE`. Chips narrower than `half_chip_limit` [cells] are half chips."""
    vx, vy, error_x, error_y, offset_x, offset_y, chip, pixel = arrays
    out = np.empty(vx.shape, _INPUT_DTYPE)
    out["vx"] = vx
    out["vy"] = vy
    out["pixel"] = pixel
    # The offset of a pair is the same in all its cells, and adds no curvature.
    out["variance_x"], out["variance_y"] = error_x**2 - offset_x**2, error_y**2 - offset_y**2
    out["chip"] = np.where(chip < half_chip_limit, HALF_CHIP_WIDTH_FACTOR * chip, chip)
    return out


def _estimate_block(inputs: NDArray[Any], *, spacing: int, strip_limit: float = 0.0) -> NDArray[Any]:
    """Estimate the smoothing error and bias of a block (pairs, y, x), from `_INPUT_DTYPE` to `_OUTPUT_DTYPE`."""
    out = np.full(inputs.shape, np.nan, _OUTPUT_DTYPE)
    for pair, fields in zip(inputs, out, strict=True):
        field = np.stack([pair["vx"], pair["vy"]])
        variance = np.stack([pair["variance_x"], pair["variance_y"]])
        if np.isfinite(field).any():
            pixel = pair["pixel"][0, 0]
            smoothing = estimate_smoothing(field, variance.clip(0), pair["chip"], spacing=spacing, pixel=pixel)
            if (is_strip := (pair["chip"] < strip_limit) & np.isfinite(field[0])).any():
                slope = _measure_steepest_slope(field, variance.clip(0), spacing, is_strip)
                change = _measure_change_along_flow(field, variance.clip(0), spacing, is_strip)
                across = STRIP_OFFSET_FRACTION * pair["chip"][is_strip] * slope
                smoothing.error[:, is_strip] = np.hypot(across, STRIP_CHANGE_FRACTION * change)
                smoothing.estimate[:, is_strip] = 0
            for name, values in zip(_OUTPUT_NAMES, (*smoothing.error, *smoothing.estimate), strict=True):
                fields[name] = _round_mantissa(values)
    return out


def _round_mantissa(values: Real) -> Real:
    """Round to five binary digits, or 3 %: the estimates are no more precise, and the zeros compress well."""
    fraction, exponent = np.frexp(values)
    return np.asarray(np.ldexp(np.rint(32 * fraction) / 32, exponent))


def _pad(values: Real, cells: int, fill: float = np.nan) -> Real:
    """Pad maps (layers, y, x) with `cells` cells of the value `fill` on every side."""
    n, ny, nx = values.shape
    padded = np.full((n, ny + 2 * cells, nx + 2 * cells), fill, values.dtype)
    padded[:, cells : cells + ny, cells : cells + nx] = values
    return padded


def _neighbours(values: Real, spacing: int, fill: float = np.nan) -> dict[tuple[int, int], Real]:
    """Return the values (2, y, x) shifted to each of the 3 x 3 neighbours; `fill` beyond the edge."""
    padded = _pad(values, spacing, fill)
    _, ny, nx = values.shape
    return {(k, m): padded[:, (k + 1) * spacing :, (m + 1) * spacing :][:, :ny, :nx] for k, m in _WINDOW}


def _local_mean(values: Real, spacing: int) -> Real:
    """Return the binomial mean of the finite values among the 3 x 3 neighbours; 0 where there are none."""
    valid = np.isfinite(values)
    terms = np.concatenate([np.where(valid, values, 0), valid])
    sums = np.zeros_like(terms)
    for (down, right), neighbour in _neighbours(terms, spacing, 0.0).items():
        sums += (2 - abs(down)) * (2 - abs(right)) * neighbour
    total, weights = np.split(sums, 2)
    return np.asarray(total / np.maximum(weights, 1), np.float32)


def _has_chips_on_a_map(velocity: xr.Dataset) -> bool:
    """Return True if a kernel with chips made these vectors, and their cells still form a regular grid."""
    names = ("vx", "vy", "vx_error_px", "vy_error_px", "chip_size_width")
    if not all(name in velocity and set(velocity.variables[name].dims) == {"mid_date", "y", "x"} for name in names):
        return False
    if _kernel_name(velocity) in (None, *DENSE_KERNELS) or "mapping" not in velocity.variables:
        return False
    steps = [np.abs(np.diff(velocity[name].values)) for name in ("y", "x")]
    return all(step.size > 1 and step[0] > 0 and np.allclose(step, steps[0][0], rtol=1e-3) for step in steps)


def _kernel_name(velocity: xr.Dataset) -> str | None:
    """Return the name of the kernel in the provenance."""
    kernel = provenance.without_versions(velocity.attrs).get("provenance", {}).get("kernel")
    return str(kernel.get("name")) if isinstance(kernel, dict) else None

"""Corrections from ground that does not move: the shift of every pair, and its error as seen, not as modelled.

Two images are registered to each other only to a fraction of a pixel, and that offset is in every vector of the
pair. Where the ground is stable the velocity must be zero, so its median there *is* the offset, and its scatter there
is the error of one vector. The raw store is never changed: this is a function of what was read back from it.
`find_stable_ground` makes a mask without outlines; `stable_ground` tests every mask, wherever it came from.
"""

import zlib
from functools import partial

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import grid, ground
from .._labels import ATTRIBUTES, labelled, of_map
from ..cube import masks
from ..errors import MaskError, ParameterError
from ..provenance import record
from ..track._pair_error import modelled_error as modelled_error
from ._doubt import Ground, check_ground, warn_of_drift, warn_of_ground
from ._find_ground import find_stable_ground as find_stable_ground
from ._rigid import largest_offsets
from ._sunlight import NMAD as NMAD
from ._sunlight import sunlight as sunlight

Float = NDArray[np.float64]

CLIP = 3.0
"""Vectors beyond so many robust sigmas are not stable ground: mismatches, snow, shadows."""
ROUNDS = 10
"""Most rounds of clipping; two or three are enough where the mask is right."""
FLOOR = 0.1
"""Smallest error of a displacement with pixels of 10 m [m]: a hundredth of a pixel."""
PAIRS_AT_ONCE = 64
"""Pairs whose stable vectors are in memory together: 64 x 20 000 x 3 x 4 B = 15 MB."""

_SEEN = (
    "1.4826 MAD of stable ground and the error of the shift, in quadrature, where stable_shift_flag is 1; "
    "else the modelled error"
)

_SCALED = "; scaled to the scatter of stable ground, with the error of the shift in quadrature"


def stable_ground(
    velocity: xr.Dataset,
    mask: xr.DataArray,
    *,
    min_count: int = 50,
    max_count: int = 20_000,
    floor: float | None = None,
    max_offset: float | None = None,
) -> xr.Dataset:
    """Subtract the median velocity of stable ground from every pair, and take the errors from its scatter.

    A pair whose stable ground is too small or doubtful stays uncorrected, and a warning counts such pairs.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x), with `vx_error`, `vy_error` on mid_date.
    mask : xr.DataArray
        bool (y, x) on the grid of the velocity, True on stable ground (`ogive.masks.stable`, `find_stable_ground`).
    min_count : int
        Fewer valid stable vectors give no shift. 50: the median is then known to 0.2 of the error of one vector.
    max_count : int
        Most stable vectors used for a pair. If there are more, every k-th of them in raster order is used; they
        overlap anyway. 20 000: bounds the memory, and the median to 0.01 of the error of one vector.
    floor : float, optional
        Smallest error, as a displacement between the two images [m]. Default: a hundredth of a pixel.
    max_offset : float, optional
        How far the scenes of a pair can lie apart [m]; a larger shift is motion. Default: 3 px and at least 30 m for
        archives that place their scenes well; no limit for other images, Landsat 4 to 7, and products of others.

    Returns
    -------
    xr.Dataset
        `vx`, `vy`, `v` corrected. On mid_date: `vx_stable_shift`, `vy_stable_shift` (subtracted) and their errors
        [meter/year], `stable_count_stationary`, `stable_shift_flag` (1 stationary ground, 0 none: nothing is
        subtracted and the given errors stay), `vx_error`, `vy_error` = 1.4826 MAD of stable ground and the error of
        the shift, in quadrature. Errors of single vectors, `vx_error_px` and `vy_error_px`, are multiplied by
        `vx_error_scale`, `vy_error_scale` so that they are those of the vectors on stable ground (`scale`; never by
        less than 1), and the error of the shift is added in quadrature. The velocities stay lazy if they were; stable
        ground is read once, now: a block of the result then needs no other block.

    Raises
    ------
    MaskError
        No stable pixel, or a mask that is not boolean.
    GridError
        The mask lies on another grid.
    ParameterError
        The velocity has no errors to fall back on, or `max_offset` is not positive.

    Notes
    -----
    Median and MAD are iterated with a cut at 3 robust sigmas in either component. The error of the median is
    1.2533 sigma / sqrt(n_eff); overlapping chips are not independent, so n_eff = n min(1, a / c), a = area of the cells
    behind one vector, c = area of a chip (`chip_size_width`).

    Sea ice or a glacier in the mask shows as a second population of vectors. The rigid one nearest to zero is taken
    for the ground if the others lie beyond `max_offset`, or are smaller and twice as far from zero. Otherwise the pair
    stays uncorrected. A mask that drifts as a whole within `max_offset` shows only over several dates, as a warning.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> mask = xr.ones_like(velocity["vx"].isel(mid_date=0), bool)
    >>> corrected = stable_ground(velocity, mask)
    >>> bool(abs(corrected["vx"].median(("y", "x"))).max() < abs(velocity["vx"].median(("y", "x"))).max())
    True
    """
    for name in ("vx_error", "vy_error"):
        if name not in velocity.variables:
            fix = "add the error of modelled_error(date_dt, resolution)"
            raise ParameterError("velocity", rule=f"needs {name!r} for pairs without stable ground", fix=fix)
    if max_offset is not None and not max_offset > 0:
        raise ParameterError("max_offset", rule="must be positive [m]", value=max_offset, fix="leave it out")
    # 1. The shift of each pair, and whether to believe it.
    points, area = _points(velocity, mask, max_count)
    pixel, pairs = masks.image_pixel(velocity), velocity.sizes["mid_date"]
    # Recorded apart, so that stores whose provenance has the default of 10 m pixels can be extended.
    floor, floor_scale = (FLOOR, pixel / masks.REFERENCE_PIXEL) if floor is None else (floor, 1.0)
    limits = largest_offsets(velocity, pixel) if max_offset is None else np.full(pairs, max_offset / pixel)
    seen = _reduce(velocity, points, limits, area=area, floor=floor * floor_scale, pixel=pixel)
    enough = seen["count"] >= min_count
    stationary = enough & (seen["ground"] < Ground.TOO_FAR)
    warn_of_ground(seen["ground"].values.astype(int), enough.values, limits * pixel, min_count)
    # 2. Subtract it.
    out = velocity.copy()
    for name in ("vx", "vy"):
        shift = seen[f"{name}_shift"].where(stationary, 0.0).astype(np.float32)
        out[name] = labelled((velocity[name] - shift).astype(velocity[name].dtype), velocity[name].attrs)
        error = seen[f"{name}_error"].where(stationary, velocity[f"{name}_error"])
        shift_error = seen[f"{name}_shift_error"].where(stationary)
        out[f"{name}_error"] = _rate(error, ATTRIBUTES[f"{name}_error"]["long_name"], _SEEN)
        out[f"{name}_stable_shift"] = _rate(shift, f"shift subtracted from {name}: median of stable ground")
        out[f"{name}_stable_shift_error"] = _rate(shift_error, f"standard error of {name}_stable_shift")
        if f"{name}_error_px" in velocity:
            factor = seen[f"{name}_scale"].where(stationary, 1.0).astype(np.float32)
            single = velocity[f"{name}_error_px"]
            scaled = np.hypot(single * factor, shift_error.fillna(0)).astype(single.dtype)
            description = {"description": single.attrs.get("description", "") + _SCALED}
            out[f"{name}_error_px"] = labelled(scaled, single.attrs | description)
            text = f"by what the errors of single vectors of {name} were multiplied to fit stable ground"
            out[f"{name}_error_scale"] = labelled(factor, {"units": "1", "long_name": text})
    out["v"] = labelled(np.hypot(out["vx"], out["vy"]), velocity["v"].attrs if "v" in velocity else of_map("v"))
    # Two bytes where they are enough, as stores have it that may be extended.
    count = seen["count"].astype(np.uint16 if max_count < 65_536 else np.uint32)
    out["stable_count_stationary"] = labelled(count, {"units": "count", "long_name": "number of stable vectors used"})
    basis = {
        "long_name": "what the stable shift was taken from",
        "flag_values": np.array([0, 1], np.uint8),
        "flag_meanings": "no_correction stationary_ground",
    }
    out["stable_shift_flag"] = labelled(stationary.astype(np.uint8), basis)
    warn_of_drift(out, pixel)
    settings = {"min_count": min_count, "max_count": max_count, "floor": floor, "floor_scale": floor_scale}
    checksum = zlib.crc32(np.ascontiguousarray(mask.values).tobytes())
    return record(
        out, "correct.stable_ground", **settings, max_offset=max_offset, stable_cells=int(mask.sum()), mask_crc=checksum
    )


def stable_statistics(
    vx: Float, vy: Float, error_x: Float, error_y: Float, chip: Float, days: Float, *, area: float, floor: float
) -> Float:
    """Shift, its error, the error of one vector and the scale of given errors, from the stable vectors of each pair.

    Parameters
    ----------
    vx, vy : (M, n) float
        Velocities of n stable cells [meter/year], NaN where not valid.
    error_x, error_y : (M, n) float
        Their given errors, 1 sigma [meter/year], NaN where there is none.
    chip : (M, n)
        Chip side [m], 0 where unknown.
    days : (M,)
        Days between the images.
    area : float
        Area behind one of the n cells [m2].
    floor : float
        Smallest error, as a displacement [m].

    Returns
    -------
    (M, 9) float64
        vx: shift, error of the shift, error of one vector; the same for vy; count of vectors used; scale of the given
        errors of vx and vy (`scale`), 1 where there are none. NaN without any vector.

    Examples
    --------
    >>> v = np.array([[1.0, 2.0, 3.0, 2.0, 500.0]])
    >>> none = np.full(v.shape, np.nan)
    >>> stable_statistics(v, v, none, none, 0 * v, np.array([365.0]), area=1.0, floor=0.1)[0, [0, 6]].tolist()
    [2.0, 4.0]
    """
    out = np.full((len(vx), 9), np.nan)
    out[:, 7:] = 1.0
    for row, (x, y, side, dt) in enumerate(zip(vx, vy, chip, days, strict=True)):
        used = np.isfinite(x) & np.isfinite(y)
        vectors = np.stack([x[used], y[used]]).astype(np.float64)
        sizes = side[used]
        for _ in range(ROUNDS):
            if vectors.shape[1] == 0:
                break
            away = np.abs(vectors - np.median(vectors, 1, keepdims=True))
            # A sharp peak of equal values has MAD 0: the floor keeps its neighbours.
            limit = CLIP * np.maximum(NMAD * np.median(away, 1, keepdims=True), floor * grid.YEAR_DAYS / dt)
            keep = (away <= limit).all(0)
            if keep.all():
                break
            vectors, sizes = vectors[:, keep], sizes[keep]
        count = vectors.shape[1]
        out[row, 6] = count
        if count:
            middle = np.median(vectors, 1)
            scatter = NMAD * np.median(np.abs(vectors - middle[:, None]), 1)
            known = sizes[sizes > 0]
            footprint = float(np.median(known)) ** 2 if known.size else area
            independent = max(count * min(1.0, area / footprint), 1.0)
            error = 1.2533 * scatter / np.sqrt(independent)
            of_one_pair = np.maximum(np.hypot(scatter, error), floor * grid.YEAR_DAYS / dt)
            out[row, :6] = np.stack([middle, error, of_one_pair], 1).ravel()
            out[row, 7] = scale(x - middle[0], error_x[row])
            out[row, 8] = scale(y - middle[1], error_y[row])
    return out


def scale(values: Float, errors: Float) -> float:
    """By what errors must be multiplied to be those of values that should be zero; never less than 1.

    Four fifths of what brings 68.3 % within one sigma and a fifth of what brings 95 % within 1.96: shadows and snow
    make the tails of a pair heavier than a normal distribution's, and the first alone would not cover them. 1 with
    fewer than 50 values.

    Examples
    --------
    >>> noise = np.random.default_rng(0).standard_normal(10_000)
    >>> round(scale(3 * noise, np.ones(10_000)), 1), scale(0.1 * noise, np.ones(10_000))
    (3.0, 1.0)
    """
    known = np.isfinite(values) & np.isfinite(errors) & (errors > 0)
    if known.sum() < 50:
        return 1.0
    inner, outer = np.quantile(np.abs(values[known]) / errors[known], [0.683, 0.95])
    return max(1.0, float((4 * inner + outer / 1.96) / 5))


def _points(velocity: xr.Dataset, mask: xr.DataArray, max_count: int) -> tuple[dict[str, xr.DataArray], float]:
    """The stable cells to use, and the area behind each [m2]. They depend on the mask only, not on chunks."""
    grid.assert_mask(mask, velocity, "mask", true_on="stable ground", made_by="ogive.masks.stable(velocity)")
    iy, ix = np.nonzero(mask.values)
    if iy.size == 0 and "reason" in mask.attrs:
        fix = "give outlines to ogive.masks.stable, or leave the pairs uncorrected where not mask.any()"
        raise MaskError("mask", rule="must hold stable ground", value=mask.attrs["reason"], fix=fix)
    if iy.size == 0:
        rule = "a mask that covers everything leaves no stable ground"
        raise MaskError("mask", rule=rule, value=f"0 of {mask.size} cells", fix="use other outlines or less buffer")
    step = -(-iy.size // max_count)
    cell = ground.pixel_size(grid.geobox_of(velocity)) ** 2
    points = {name: xr.DataArray(i[::step], dims="stable") for name, i in (("y", iy), ("x", ix))}
    return points, step * cell


def _checked_statistics(*arrays: Float, area: float, floor: float, pixel: float) -> Float:
    """`stable_statistics` without the vectors that move, and the `Ground` as a tenth column.

    The arrays are those of `stable_statistics`, and the largest offset of each pair [px].
    """
    vx, vy, error_x, error_y, chip, days, limits = arrays
    table = stable_statistics(vx, vy, error_x, error_y, chip, days, area=area, floor=floor)
    grounds = np.zeros(len(table))
    for k, to_pixels in enumerate(days / grid.YEAR_DAYS / pixel):
        vectors = (vx[k].astype(np.float64) + 1j * vy[k]) * to_pixels
        valid = np.isfinite(vectors)
        if not valid.any():
            continue
        shift = complex(*table[k, [0, 3]]) * to_pixels
        # The error is the scatter, unless a given floor has raised it.
        scatter = min(table[k, [2, 5]].max() * to_pixels, NMAD * np.median(np.abs(vectors[valid] - shift)))
        grounds[k], still = check_ground(vectors[valid], shift, scatter, limits[k])
        if still is not None:
            members = (a[[k]][:, still.members(vectors)] for a in (vx, vy, error_x, error_y, chip))
            x, y, sigma_x, sigma_y, side = members
            table[k] = stable_statistics(x, y, sigma_x, sigma_y, side, days[[k]], area=area, floor=floor)[0]
    return np.column_stack([table, grounds])


def _reduce(
    velocity: xr.Dataset, points: dict[str, xr.DataArray], limits: Float, *, area: float, floor: float, pixel: float
) -> dict[str, xr.DataArray]:
    """`_checked_statistics` of the pairs, read point by point from the blocks that hold stable ground."""
    chip = velocity["chip_size_width"] if "chip_size_width" in velocity else xr.zeros_like(velocity["vx"], np.uint16)
    days = grid.pair_days(velocity)
    nothing = xr.full_like(velocity["vx"], np.nan)
    errors = [velocity.get(f"{name}_error_px", nothing) for name in ("vx", "vy")]
    used = (velocity["vx"], velocity["vy"], *errors, chip)
    arrays = [a.transpose("mid_date", "y", "x").isel(points) for a in used]
    statistics = partial(_checked_statistics, area=area, floor=floor, pixel=pixel)
    if any(a.chunks is not None for a in arrays):
        operands = [o for a in arrays for o in (a.chunk({"mid_date": PAIRS_AT_ONCE, "stable": -1}).data, "mn")]
        operands += [o for a in (days.values, limits) for o in (da.from_array(a, PAIRS_AT_ONCE), "m")]
        table = da.blockwise(
            statistics, "mk", *operands, concatenate=True, new_axes={"k": 10}, dtype=float, meta=np.empty((0, 0))
        ).compute()
    else:
        table = statistics(*(a.values for a in arrays), days.values, limits)
    names = [f"{v}_{what}" for v in ("vx", "vy") for what in ("shift", "shift_error", "error")]
    names += ["count", "vx_scale", "vy_scale", "ground"]
    coords = {"mid_date": velocity["mid_date"]}
    return {name: xr.DataArray(table[:, k], coords, "mid_date") for k, name in enumerate(names)}


def _rate(values: xr.DataArray, long_name: str, description: str = "") -> xr.DataArray:
    attrs = {"long_name": long_name, "description": description}
    return labelled(values.astype(np.float32), {"units": "meter/year"} | {k: v for k, v in attrs.items() if v})

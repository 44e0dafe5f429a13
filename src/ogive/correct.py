"""Corrections from stable ground: the shift of every pair, and errors that are observed instead of modelled.

Two images are registered to each other only to a fraction of a pixel, and that offset is in every vector of the
pair. Where the ground is stable the velocity must be zero, so its median there *is* the offset, and its scatter there
is the error of one vector. The store of raw matches is never changed: a correction returns a new dataset.
`find_stable_ground` makes a mask without outlines; `stable_ground` tests every mask, whatever its source.
"""

import zlib
from typing import Any, NamedTuple

import dask
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ._advice import advise
from .clean._correlation import Correlation
from .clean._error_parts import add_error_parts
from .clean._ground.calibration import scale as scale
from .clean._ground.drift import is_ground_moving, warn_of_drift
from .clean._ground.find import find_stable_ground as find_stable_ground
from .clean._ground.register import COLUMNS, MIN_COUNT, GroundCells, register_in_blocks
from .clean._ground.rigid import largest_offsets
from .clean._ground.stationarity import warn_of_ground
from .clean._masks import read_mask
from .clean._parallax.step import parallax as parallax
from .clean._registration import (
    COMPONENTS,
    CORRELATION_PAIRS,
    Rock,
    apply_registration,
    date_order,
    estimate_registration,
    fit_cell_correlation,
    restore_kernel_errors,
    sample_ice,
    select_cells,
    select_evenly,
)
from .clean._registration import add_registration_error as add_registration_error
from .clean._sunlight import sunlight as sunlight
from .core import grid, ground
from .core._attrs import ATTRIBUTES, make_variable, map_attributes
from .core._datasets import standard_input
from .core._velocity.error_parts import OFFSETS, add_part
from .core._velocity.pair_error import modelled_error as modelled_error
from .core._velocity.rock_check import IS_ROCK, STABLE_GROUND, label_ground
from .core._velocity.vector_errors import has_matcher_errors
from .core.provenance import UNCORRECTED_PAIRS, record
from .cube._masks import REFERENCE_PIXEL, image_pixel
from .errors import MaskError, ParameterError

Float = NDArray[np.float64]

FLOOR_M = 0.1
"""Smallest error of a displacement with pixels of 10 m [m]: a hundredth of a pixel."""

_ERROR_DESCRIPTION = (
    "1.4826 MAD of stable ground and the registration error, in quadrature, where stable_shift_flag is 1; "
    "else the larger of the given error and the registration error"
)


class _StableSample(NamedTuple):
    """The vectors of stable ground that are used."""

    vectors: xr.Dataset
    """dims (mid_date, cell); lazy if the velocity is."""
    area: float
    """Area of stable ground that each vector stands for [m2]."""


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def stable_ground(
    velocity: xr.Dataset,
    mask: Any,
    *,
    min_count: int = MIN_COUNT,
    max_count: int = 20_000,
    floor: float | None = None,
    max_offset: float | None = None,
    ignore: Any = None,
) -> xr.Dataset:
    """Subtract the median velocity of stable ground from every pair, and take the errors from its scatter.

    A pair whose stable ground is too small or suspect stays uncorrected, and a warning counts such pairs. Their errors
    grow by the size of the corrected pairs' shifts. If no pair is corrected, they grow as in `add_registration_error`.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x), with `vx_error`, `vy_error` on mid_date.
    mask : mask or outlines
        Stable ground (`ogive.masks.stable`, `find_stable_ground`); a mask is bool (y, x) on the grid of the velocity.
    min_count : int
        A pair with fewer valid stable vectors gets no shift. With 50, the median has 0.2 of the error of one vector.
    max_count : int
        Maximum number of stable vectors for a pair. Above it, every k-th in raster order is used; their chips
        overlap anyway. The limit bounds the memory. With 20 000, the median has 0.01 of the error of one vector.
    floor : float, optional
        Smallest error, as a displacement between the two images [m]. Default: a hundredth of a pixel.
    max_offset : float, optional
        Largest misregistration of a pair [m]; a larger shift is motion. Default: 3 px and at least 30 m for
        well georeferenced archives; no limit for other images, Landsat 4 to 7, and third-party products.
    ignore : mask or outlines, optional
        Cells that are neither stable ground nor ice, such as sea ice or validation ground.
        They are corrected, but are not used to calibrate the errors.

    Returns
    -------
    xr.Dataset
        The input with corrected `vx`, `vy` and `v`, and these variables on mid_date (likewise for vy):

        * `vx_stable_shift`, the shift that was subtracted, and `vx_stable_shift_error` [meter/year]. The shift is NaN
          in a pair without any vector, which does not count as uncorrected;
        * `stable_count_stationary`, the number of stable vectors used;
        * `stable_shift_flag`: 1 if the pair has stationary ground, 0 if it has none and nothing was subtracted;
        * `vx_registration_error`, the offset that may be left, and `registration_source`, the evidence for it;
        * `vx_error`: 1.4826 MAD of stable ground and the registration error, in quadrature;
        * `vx_error_scale`, never less than 1, and `vx_error_floor`, which includes the registration error.

        The variable `stable_ground` (y, x) keeps the mask, on which `mean_map` and `invert` check their errors.
        The errors of single vectors, `vx_error_px`, are multiplied by the scale, and the floor is added in quadrature.
        The velocities stay lazy if they were. Stable ground and a sample of the ice are read once, during this call, so
        that a block of the result needs no other block.

    Raises
    ------
    MaskError
        No stable pixel, or a mask that is not boolean.
    GridError
        The mask is on another grid.
    ParameterError
        The velocity has no errors to fall back on, or `max_offset` is not positive.

    Notes
    -----
    Median and MAD are iterated with a cut at 3 robust sigmas in either component. The error of the median is
    1.2533 sigma / sqrt(n_eff). Overlapping chips are not independent, so n_eff = n min(1, a / c), where a is the area
    of the cells per vector, and c the area of a chip (`chip_size_width`). If two halves of the ground disagree by more
    than that error, their disagreement counts instead. Scale and floor are calibrated on each half of the ground,
    corrected by the other half. Offsets on the ice that exceed the scatter of the ground raise the registration error.
    So the errors of a pair can depend on the other pairs; its shift never does.

    The calibration aims at 68 % of the residuals within 1 sigma, and 95 % within 1.96 sigma. Only pairs without stable
    ground are calibrated on the ice, by their motion across the flow. Ground that was found without outlines never
    lowers the errors that a third-party product states.

    Sea ice or a glacier in the mask shows as a second population of vectors. The rigid population nearest to zero is
    taken for the ground if the others lie beyond `max_offset`, or are smaller and twice as far from zero. Otherwise the
    pair stays uncorrected. If all of the mask drifts by less than `max_offset`, only several dates can show it. Over a
    pixel in the period, or in a year, all pairs stay uncorrected, unless the mask is of named rock. A drift that is
    subtracted enters the errors of the mean map.

    Examples
    --------
    >>> from ogive.testing.image_errors import make_valley
    >>> valley = make_valley(4)
    >>> corrected = stable_ground(valley.velocity, valley.rock)
    >>> bool(abs(corrected["vx"].where(valley.rock).median(("y", "x"))).max() < 1)
    True
    """
    _check_arguments(velocity, max_offset)
    mask = read_mask(mask, velocity, "mask")
    if ignore is not None:
        ignore = read_mask(ignore, velocity, "ignore")
        grid.assert_mask(
            ignore, velocity, "ignore", true_on="cells to ignore", made_by=advise("{ogive.masks.outlines}")
        )
    offset_drift = velocity.variables.get(OFFSETS.variable)
    velocity = restore_kernel_errors(velocity)
    pixel = image_pixel(velocity)
    # Recorded separately, so that stores whose provenance has the default of 10 m pixels can be extended.
    floor_scale = 1.0
    if floor is None:
        floor = FLOOR_M
        floor_scale = pixel / REFERENCE_PIXEL

    # 1. Estimate the shift of each pair, and test whether its ground is stable. All data are read in one pass.
    stable = _select_stable_vectors(velocity, mask, max_count)
    cells = GroundCells((stable.vectors["y"].values, stable.vectors["x"].values), stable.area, pixel)
    limits_px = largest_offsets(velocity, pixel, max_offset)
    days = grid.pair_days(velocity).values
    sampled_pairs = select_evenly(date_order(velocity), 2 * CORRELATION_PAIRS)
    not_ice = mask.values if ignore is None else mask.values | ignore.values
    table, has_vectors, rock_sample, ice_sample = dask.compute(  # type: ignore[attr-defined,no-untyped-call]
        register_in_blocks(
            stable.vectors, days, limits_px, cells=cells, floor=floor * floor_scale, min_count=min_count
        ),
        velocity["vx"].notnull().any(("y", "x")).data,
        stable.vectors.isel(mid_date=sampled_pairs),
        sample_ice(velocity, not_ice) if has_matcher_errors(velocity) else None,
    )
    statistics = {name: xr.Variable("mid_date", column) for name, column in zip(COLUMNS, table.T, strict=True)}
    has_enough = statistics["count"].values >= min_count
    stationary = statistics["stationary"] > 0
    shifts = np.where(stationary, statistics["vx_shift"].values + 1j * statistics["vy_shift"].values, np.nan)
    if IS_ROCK not in mask.attrs and is_ground_moving(velocity, shifts):
        stationary = xr.zeros_like(stationary)
    states = statistics["ground"].values.astype(int)
    warn_of_ground(states[has_vectors], has_enough[has_vectors], limits_px[has_vectors] * pixel, min_count)

    # 2. Subtract the shifts, and add the uncertainty of the registration to the errors.
    if mask.attrs.get("reason") and not has_matcher_errors(velocity):
        statistics |= _keep_stated_errors(statistics, velocity)
    corrected = _subtract_shifts(velocity, statistics, stationary, xr.Variable("mid_date", has_vectors))
    rock = _collect_rock_estimates(statistics, stationary.values)
    if ice_sample is not None:
        ice_sample = _subtract_from_sample(ice_sample, rock.shifts)
    registration = estimate_registration(velocity, ice_sample, rock)
    corrected = apply_registration(corrected, registration, rock)
    if offset_drift is not None:  # it stays in the pairs that only a mean map has corrected
        corrected = add_part(corrected, OFFSETS, offset_drift * ~stationary)
    correlation = _fit_correlation_on_rock(rock_sample, rock, sampled_pairs) or registration.correlation
    if correlation is not None:
        corrected = corrected.assign_attrs(correlation.attributes())

    # 3. Record what was done.
    corrected = _add_count_and_flag(corrected, statistics["count"], stationary, max_count)
    corrected[STABLE_GROUND] = label_ground(mask.values, is_rock=IS_ROCK in mask.attrs)
    warn_of_drift(corrected)
    settings = {"min_count": min_count, "max_count": max_count, "floor": floor, "floor_scale": floor_scale}
    corrected = record(
        corrected, "correct.stable_ground", **settings, max_offset=max_offset, **_describe_masks(mask, ignore)
    )
    return add_error_parts(corrected)


def _check_arguments(velocity: xr.Dataset, max_offset: float | None) -> None:
    """Refuse a velocity without the errors of its pairs, and a `max_offset` that is not positive."""
    for name in ("vx_error", "vy_error"):
        if name not in velocity.variables:
            fix = "add the error of modelled_error(date_dt, resolution)"
            raise ParameterError("velocity", rule=f"needs {name!r} for pairs without stable ground", fix=fix)
    if max_offset is not None and not max_offset > 0:
        raise ParameterError("max_offset", rule="must be positive [m]", value=max_offset, fix="leave it out")


def _keep_stated_errors(statistics: dict[str, xr.Variable], velocity: xr.Dataset) -> dict[str, xr.Variable]:
    """Return errors no smaller than a product states. Ground that was chosen for standing still scatters too little."""
    errors = {}
    for name in COMPONENTS:
        for column, stated in ((f"{name}_error",) * 2, (f"{name}_shift_error", f"{name}_registration_error")):
            if stated in velocity:
                errors[column] = xr.Variable("mid_date", np.fmax(statistics[column].values, velocity[stated].values))
    return errors


def _subtract_shifts(
    velocity: xr.Dataset, statistics: dict[str, xr.Variable], stationary: xr.Variable, has_vectors: xr.Variable
) -> xr.Dataset:
    """Subtract the shifts of the stationary pairs, and use the scatter of their ground as their error."""
    old = velocity.variables
    new = {}
    for name in COMPONENTS:
        shift = statistics[f"{name}_shift"].where(stationary, 0.0).astype(np.float32)  # type: ignore[no-untyped-call]
        new[name] = make_variable((old[name] - shift).astype(old[name].dtype), old[name].attrs)
        # Our kernels without per-vector errors need the floor here. Third-party products keep the plain scatter.
        min_error = statistics[f"{name}_floor"] if has_matcher_errors(velocity) else 0.0
        error = statistics[f"{name}_error"].clip(min_error).where(stationary, old[f"{name}_error"])  # type: ignore[no-untyped-call]
        shift_error = statistics[f"{name}_shift_error"].where(stationary)  # type: ignore[no-untyped-call]
        error_name = ATTRIBUTES[f"{name}_error"]["long_name"]
        new[f"{name}_error"] = _with_velocity_attrs(error, error_name, _ERROR_DESCRIPTION)
        shift_name = f"shift subtracted from {name}: median of stable ground"
        stated_shift = shift.where(has_vectors)
        new[f"{name}_stable_shift"] = _with_velocity_attrs(stated_shift, shift_name)
        new[f"{name}_stable_shift_error"] = _with_velocity_attrs(shift_error, f"standard error of {name}_stable_shift")
    speed_attrs = old["v"].attrs if "v" in old else map_attributes("v")
    new["v"] = make_variable(np.hypot(new["vx"], new["vy"]), speed_attrs)
    return velocity.assign(new)


def _collect_rock_estimates(statistics: dict[str, xr.Variable], stationary: NDArray[np.bool_]) -> Rock:
    """Collect shifts, shift errors, error scales and floors from stable ground; all 0 for an uncorrected pair."""

    def stack_components(estimate: str) -> Float:
        values = np.array([statistics[f"{name}_{estimate}"].values for name in COMPONENTS])
        return np.where(stationary, values, 0.0)

    return Rock(
        corrected=stationary,
        shifts=stack_components("shift"),
        shift_errors=stack_components("shift_error"),
        scatter=stack_components("error"),
        scales=stack_components("scale"),
        floors=stack_components("floor"),
        n_cells=int(statistics["count"].max()),
    )


def _subtract_from_sample(sample: xr.Dataset, shifts: Float) -> xr.Dataset:
    """Return vectors (mid_date, cell) less the shifts (2, mid_date) of their pairs."""
    return sample.assign({name: sample[name] - shift[:, None] for name, shift in zip(COMPONENTS, shifts, strict=True)})


def _fit_correlation_on_rock(vectors: xr.Dataset, rock: Rock, pairs: NDArray[np.intp]) -> Correlation | None:
    """Fit the spatial error correlation on stable ground; `vectors` holds the uncorrected vectors of `pairs`."""
    rows = select_evenly(np.flatnonzero(rock.corrected[pairs]), CORRELATION_PAIRS)
    used_pairs = pairs[rows]
    residuals = []
    errors = []
    for component, name in enumerate(COMPONENTS):
        shift = rock.shifts[component, used_pairs, None]
        scale = rock.scales[component, used_pairs, None]
        floor = rock.floors[component, used_pairs, None]
        kernel_errors = vectors[f"{name}_error_px"].values[rows] if f"{name}_error_px" in vectors else np.nan
        errors.append(np.hypot(np.nan_to_num(kernel_errors) * scale, floor))
        residuals.append(vectors[name].values[rows] - shift)
    return fit_cell_correlation(vectors, np.concatenate(residuals), np.concatenate(errors))


def _add_count_and_flag(
    velocity: xr.Dataset, count: xr.Variable, stationary: xr.Variable, max_count: int
) -> xr.Dataset:
    """Return the velocity with `stable_count_stationary` and `stable_shift_flag`."""
    # Two bytes if they suffice, as in existing stores that may be extended.
    count_type = np.uint16 if max_count < 65_536 else np.uint32
    count_attrs = {"units": "count", "long_name": "number of stable vectors used"}
    flag_attrs = {
        "long_name": "what the stable shift was taken from",
        "flag_values": np.array([0, 1], np.uint8),
        "flag_meanings": "no_correction stationary_ground",
    }
    result = velocity.assign(
        stable_count_stationary=make_variable(count.astype(count_type), count_attrs),
        stable_shift_flag=make_variable(stationary.astype(np.uint8), flag_attrs),
    )
    # The flag says which pairs are uncorrected, so a count of them that `fuse` has recorded is out of date.
    result.attrs = {name: value for name, value in result.attrs.items() if name != UNCORRECTED_PAIRS}
    return result


def _describe_masks(mask: xr.DataArray, ignore: xr.DataArray | None) -> dict[str, int]:
    """Return the entries of the provenance that identify the stable ground and the ignored cells."""
    entries = {"stable_cells": int(mask.sum()), "mask_crc": _compute_checksum(mask)}
    if mask.attrs.get("reason") or mask.attrs.get("doubt"):  # the mask was found, not outlined
        entries["found"] = True
    if ignore is not None:
        entries["ignore_crc"] = _compute_checksum(ignore)
    return entries


def _compute_checksum(mask: xr.DataArray) -> int:
    return zlib.crc32(np.ascontiguousarray(mask.values).tobytes())


def _select_stable_vectors(velocity: xr.Dataset, mask: xr.DataArray, max_count: int) -> _StableSample:
    """Select the vectors of at most `max_count` stable cells, lazily. The choice does not depend on the chunks."""
    grid.assert_mask(mask, velocity, "mask", true_on="stable ground", made_by=advise("{ogive.masks.stable(velocity)}"))
    iy, ix = np.nonzero(mask.values)
    if iy.size == 0 and "reason" in mask.attrs:
        fix = advise(
            "give outlines to {ogive.masks.stable}", "call correct.add_registration_error where not {mask.any()}"
        )
        raise MaskError("mask", rule="must hold stable ground", value=mask.attrs["reason"], fix=fix)
    if iy.size == 0:
        rule = "a mask that covers everything leaves no stable ground"
        raise MaskError("mask", rule=rule, value=f"0 of {mask.size} cells", fix="use other outlines or less buffer")
    step = -(-iy.size // max_count)
    cell_area = ground.pixel_size(grid.geobox_of(velocity)) ** 2
    return _StableSample(select_cells(velocity, iy[::step], ix[::step]), step * cell_area)


def _with_velocity_attrs(values: xr.Variable, long_name: str, description: str = "") -> xr.Variable:
    """Return a velocity, or its error, as float32 with the units meter/year and these attributes."""
    attrs = {"units": "meter/year", "long_name": long_name}
    if description:
        attrs["description"] = description
    return make_variable(values.astype(np.float32), attrs)

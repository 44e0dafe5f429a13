"""The registration error of every pair: the offset that may remain between its two images.

It is common to all cells of the pair, so no filter detects it and no mean over an area reduces it. It is included in
the error of each vector, and is also stored as `vx_registration_error` and `vy_registration_error`.

It can depend on all pairs, taken in the order of their dates on a seeded sample of cells. `update` then has to rewrite
velocity and series.
"""

from enum import IntEnum
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core import grid, ground
from ..core._attrs import make_variable, with_attrs
from ..core._datasets import standard_input
from ..core._datasets.needs import provide
from ..core._runtime.tasks import compute_calls, cut_evenly
from ..core._statistics import MAD_TO_SIGMA
from ..core._velocity.error_parts import PARTS, REGISTRATION, ErrorPart, list_outer_parts, subtract_parts
from ..core._velocity.short_pairs import MATCH, MAX_SHORT_YEARS, MIN_OVERRULING_PAIRS, find_short_pairs
from ..core._velocity.vector_errors import has_matcher_errors, is_corrected, sensor_error
from ..core.provenance import record
from ..cube._masks import image_pixel
from ..errors import ParameterError
from ._correlation import Correlation, fit_correlation
from ._error_parts import add_error_parts
from ._geometry import add_geometry_error
from ._ground.calibration import MIN_VALUES, fit_errors
from ._ground.offsets import OffsetNetwork, errors_from_ice, errors_from_shifts, widen_outlier_errors
from ._ground.rigid import find_populations, largest_offsets
from ._ground.stationarity import MOTION_THRESHOLD_PX
from ._ground.statistics import MISMATCH_SIGMAS
from ._ground.steady import TASK_PAIRS, Complex, Float, SteadyFit, fit_steady

COMPONENTS = ("vx", "vy")
SAMPLE_VECTORS = 2_500_000
"""Vectors that are read from the ice, over all pairs: 50 MB."""
MIN_SAMPLE_CELLS = 1000
MAX_SAMPLE_CELLS = 20_000
MAX_FIT_CELLS = 4000
"""Maximum number of sampled cells that enter the fit, from those with the most pairs."""
CORRELATION_PAIRS = 16
"""Number of pairs to which the spatial correlation is fitted."""
MIN_OFFSET_PX = 0.05
"""Smallest offset on corrected ice that counts as misregistration [px]: a change in the flow can mimic as much."""

_STILLEST_SHARE = 0.05
"""The least share of the vectors that counts as a part of the area."""

_TOTAL_ERROR_DESCRIPTION = (
    "matching and registration together, sized by the scatter of stable ground, or else of the ice; "
    "NaN where the match was not refined"
)


class RegistrationSource(IntEnum):
    """The evidence behind the registration error of a pair."""

    SENSOR = 0
    STABLE_GROUND = 1
    OTHER_PAIRS = 2
    ICE = 3


class Rock(NamedTuple):
    """Results from stable ground: which pairs are corrected, and their shifts and error calibration.

    The estimates are (2, pairs), in meter/year except for the scales.
    """

    corrected: NDArray[np.bool_]
    shifts: Float
    shift_errors: Float
    scatter: Float
    scales: Float
    floors: Float
    n_cells: int = 0
    """The number of stable vectors in the pair that has the most."""


class Registration(NamedTuple):
    """Registration errors (2, pairs) [meter/year], their sources, and the scale and floor for the kernel's errors."""

    errors: Float
    source: NDArray[np.uint8]
    scales: Float
    floors: Float
    """Error that is added in quadrature to the kernel's scaled errors; never less than the registration error."""
    correlation: Correlation | None
    """Spatial correlation on the ice, if errors were calibrated there."""


class _IceFit(NamedTuple):
    """A steady flow fitted to sampled ice, with residuals and kernel errors across the flow, (pairs, cells) [m]."""

    cells: xr.Dataset
    fit: SteadyFit
    across: Float
    errors: Float


@standard_input(directions="warn", all_pairs=True)
def add_registration_error(velocity: xr.Dataset) -> xr.Dataset:
    """Put the unknown offset between the images into the errors of pairs that have no stable ground.

    Ice keeps its pattern of flow, so with three or more images it shows how large the offsets are. With fewer, the
    sensor's nominal error is used, or for images that may be misplaced the shift of their stillest part, if that is
    larger. No velocity changes: an offset along the flow is indistinguishable from ice that slides faster as a whole.
    `stable_ground` does this itself for the pairs that it cannot correct.

    Parameters
    ----------
    velocity : xr.Dataset
        Filtered pairs, dims (mid_date, y, x). A sample of their cells is read now; the result stays lazy.

    Returns
    -------
    xr.Dataset
        With `vx_registration_error`, `vy_registration_error` and `registration_source` on mid_date, and with these in
        `vx_error`, `vy_error` and the errors of single vectors. Pairs that have them already are returned as they are.

    Raises
    ------
    ParameterError
        The velocity has no pairs with errors.

    Notes
    -----
    The offsets are fitted robustly to a sample of cells, together with one pattern of flow. The shorter half of the
    pairs gives their size, because a slow change of the pattern fakes larger ones in long pairs. A pair whose offset
    exceeds three times the usual one gets its own as the error. The nominal errors between two images are:

    * Sentinel-2: 4.9 m; 2.0 m from 23 August 2021 (ESA's 12 m and 5 m at 95 %, before and since geometric refinement).
    * Landsat 4 to 7: 5.6 m (Tier 1: 12 m at 90 %).
    * Landsat 8 and 9: 3 m (Assumed: a fifth of a panchromatic pixel).
    * Radar: 0.2 px (Assumed).
    * Other images: 0.5 px (Assumed).

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity = add_registration_error(velocity_cube("100")[0])
    >>> RegistrationSource(velocity["registration_source"][0]).name
    'ICE'
    """
    missing = [name for name in ("mid_date", "vx_error", "vy_error") if name not in velocity.variables]
    if missing:
        fix = advise("pass pairs as {ogive.open_velocity} gives them, before the inversion")
        raise ParameterError("velocity", rule=f"needs {missing[0]!r}", fix=fix)
    if "vx_registration_error" in velocity:
        return add_geometry_error(velocity)
    velocity = provide(velocity, "velocity", "pairs")
    # Some may be corrected already, with their errors scaled.
    corrected = is_corrected(velocity).values
    shifts, shift_errors = np.zeros((2, 2, corrected.size))
    if corrected.any():
        shifts, shift_errors = (
            np.nan_to_num([velocity[f"{name}_stable_{field}"].values for name in COMPONENTS])
            for field in ("shift", "shift_error")
        )
    rock = Rock(corrected, shifts, shift_errors, shift_errors, np.ones(shifts.shape), np.zeros(shifts.shape))
    registration = estimate_registration(velocity, sample_ice(velocity).compute(), rock)
    out = apply_registration(velocity, registration, rock)
    if registration.correlation is not None:
        out = out.assign_attrs(registration.correlation.attributes())
    return add_error_parts(record(out, "correct.add_registration_error"))


def sample_ice(velocity: xr.Dataset, not_ice: NDArray[np.bool_] | None = None) -> xr.Dataset:
    """Sample vectors lazily at seeded random cells that may be ice; dims (mid_date, cell)."""
    shape = velocity.sizes["y"], velocity.sizes["x"]
    cells = np.arange(np.prod(shape)) if not_ice is None else np.flatnonzero(~not_ice)
    count = int(np.clip(SAMPLE_VECTORS // velocity.sizes["mid_date"], MIN_SAMPLE_CELLS, MAX_SAMPLE_CELLS))
    cells = np.sort(np.random.default_rng(0).choice(cells, min(count, cells.size), replace=False))
    return select_cells(velocity, *np.unravel_index(cells, shape))


def select_cells(velocity: xr.Dataset, rows: NDArray[Any], columns: NDArray[Any]) -> xr.Dataset:
    """Select vectors, errors and chip sizes at cells, lazily; dims (mid_date, cell), with `y` and `x` in metres."""
    names = [name for name in ("vx", "vy", "vx_error_px", "vy_error_px", "chip_size_width") if name in velocity]
    cells = {"y": xr.Variable("cell", rows), "x": xr.Variable("cell", columns)}
    vectors = {name: velocity.variables[name].transpose("mid_date", "y", "x").isel(cells) for name in names}
    cell_size = ground.pixel_size(grid.geobox_of(velocity))
    return xr.Dataset(vectors, {"y": ("cell", rows * cell_size), "x": ("cell", columns * cell_size)})


def estimate_registration(velocity: xr.Dataset, sample: xr.Dataset | None, rock: Rock) -> Registration:
    """Estimate the registration error of each pair from the best available evidence.

    Parameters
    ----------
    velocity : xr.Dataset
        Only its dates and sensors are used.
    sample : xr.Dataset, optional
        From `sample_ice`, in memory, with the shifts subtracted.
    rock : Rock
    """
    # In the order of the dates, so that no sum depends on the order of the store.
    order = date_order(velocity)
    pixel = image_pixel(velocity)
    network = _build_network(velocity, order)
    corrected = rock.corrected[order]
    years = network.days / grid.YEAR_DAYS
    ice = None if sample is None else _fit_ice(sample, velocity)
    # 1. The offsets.
    errors = np.stack([network.sensor_error] * 2)
    source = np.full(order.size, RegistrationSource.SENSOR, np.uint8)
    if corrected.any():
        by_shifts = errors_from_shifts((rock.shifts[0] + 1j * rock.shifts[1])[order] * years, corrected, network)
        errors = np.where(corrected, rock.shift_errors[:, order] * years, by_shifts)
        source[:] = np.where(corrected, RegistrationSource.STABLE_GROUND, RegistrationSource.OTHER_PAIRS)
        if ice is not None:
            excess = _measure_excess(ice, corrected, network, rock.scatter[:, order] * years, rock.n_cells, pixel)
            source[(excess > errors).any(0)] = RegistrationSource.ICE
            errors = np.maximum(errors, excess)
    elif ice is not None and (by_ice := errors_from_ice(ice.fit, ~corrected, network, corrected=False)) is not None:
        errors = by_ice
        source[:] = RegistrationSource.ICE
    elif sample is not None and has_matcher_errors(velocity):
        errors = np.maximum(errors, _measure_possible_offsets(sample, velocity, pixel)[order])
    if ice is not None:
        errors = np.where(corrected, errors, widen_outlier_errors(errors, ice.fit))
    # 2. Scale and floor. The floor from withheld rock already includes an offset; that from the ice does not.
    scales = np.ones(order.size)
    floors = np.zeros(order.size)
    correlation = None
    if ice is not None and not corrected.all():
        scales, floors = _calibrate_on_ice(ice, pixel)
        correlation = _correlation_on_ice(ice, scales, floors)
    scales = np.where(corrected, rock.scales[:, order], scales)
    floors = np.where(corrected, np.maximum(rock.floors[:, order] * years, errors), np.hypot(floors, errors))
    inverse_order = np.argsort(order)
    return Registration(
        (errors / years)[:, inverse_order],
        source[inverse_order],
        scales[:, inverse_order],
        (floors / years)[:, inverse_order],
        correlation,
    )


def _measure_possible_offsets(sample: xr.Dataset, velocity: xr.Dataset, pixel: float) -> Float:
    """Return the shift of the stillest part of each pair [m], or 0 if its provider places images well.

    Where nothing shows that two images are aligned, all of that shift may be their offset.
    """
    years = grid.pair_days(velocity).values / grid.YEAR_DAYS
    shifts = (sample["vx"].values + 1j * sample["vy"].values) * years[:, None] / pixel
    offsets = np.zeros(years.size)
    for pair in np.flatnonzero(np.isinf(largest_offsets(velocity, pixel))):
        if (vectors := shifts[pair, np.isfinite(shifts[pair])]).size:
            groups = find_populations(vectors, _STILLEST_SHARE)
            offsets[pair] = abs(groups[0].centre) if groups else np.quantile(np.abs(vectors), _STILLEST_SHARE)
    return offsets * pixel


def _measure_excess(
    ice: _IceFit, corrected: NDArray[np.bool_], network: OffsetNetwork, scatter: Float, n_rock: int, pixel: float
) -> Float:
    """Return the offsets (2, pairs) that the ice shows in corrected pairs, beyond the `scatter` of the rock [m].

    A strip of rock does not show how well the images are registered over the ice. But on a small glacier, a patch of
    snow looks like an offset too. So ice counts less if it has fewer cells than the rock.
    """
    offsets = errors_from_ice(ice.fit, corrected, network, corrected=True)
    if offsets is None:
        return np.zeros(scatter.shape)
    offsets = offsets * np.sqrt(min(ice.cells.sizes["cell"] / max(n_rock, 1), 1))
    explained = np.maximum(np.mean(scatter[:, corrected] ** 2, axis=1), (MIN_OFFSET_PX * pixel) ** 2)
    observed = np.maximum(np.median(offsets[:, corrected], axis=1) ** 2, explained)
    return np.asarray(corrected * offsets * np.sqrt(1 - explained / observed)[:, None])


def apply_registration(velocity: xr.Dataset, registration: Registration, rock: Rock) -> xr.Dataset:
    """Add the registration error to all errors. `vx_error` of corrected pairs already includes the shift's error."""
    old = velocity.variables
    new = dict[str, Any]()
    for c, name in enumerate(COMPONENTS):
        error, scale, floor, shift_error = (
            xr.Variable("mid_date", a[c].astype(np.float32))
            for a in (registration.errors, registration.scales, registration.floors, rock.shift_errors)
        )
        # The error of an uncorrected pair, modelled or stated by its producer, allows for some offset.
        pair_error = old[f"{name}_error"]
        widened: Any = np.hypot(pair_error, np.sqrt(np.maximum(error**2 - shift_error**2, 0)))
        total = widened.where(xr.Variable("mid_date", rock.corrected), np.fmax(pair_error, floor))
        new[f"{name}_error"] = make_variable(total.astype(pair_error.dtype), pair_error.attrs)
        if f"{name}_error_px" in velocity:
            kernel_error = old[f"{name}_error_px"]
            calibrated = np.hypot(kernel_error * scale, floor).astype(kernel_error.dtype)
            new[f"{name}_error_px"] = make_variable(
                calibrated, kernel_error.attrs | {"description": _TOTAL_ERROR_DESCRIPTION}
            )
            long_name = f"by what the kernel's errors of {name} were multiplied"
            scale = scale * old.get(f"{name}_error_scale", np.float32(1))
            new[f"{name}_error_scale"] = "mid_date", scale.values, {"units": "1", "long_name": long_name}
            long_name = f"what was added to the kernel's errors of {name} in quadrature, registration included"
            new[f"{name}_error_floor"] = "mid_date", floor.values, {"units": "meter/year", "long_name": long_name}
        new[REGISTRATION.variable.format(name)] = "mid_date", error.values, REGISTRATION.describe(name)
    source_attrs = {
        "long_name": "what the registration error was taken from",
        "flag_values": np.array(list(RegistrationSource), np.uint8),
        "flag_meanings": " ".join(source.name.lower() for source in RegistrationSource),
    }
    new["registration_source"] = "mid_date", registration.source, source_attrs
    return velocity.drop_vars(_list_inside(REGISTRATION), errors="ignore").assign(new)


def _list_inside(host: ErrorPart) -> list[str]:
    """List the variables of the error terms that `host` includes; they are dropped when `host` is estimated again."""
    return [name for part in PARTS if part.inside is host for name in part.variables]


def restore_kernel_errors(velocity: xr.Dataset) -> xr.Dataset:
    """Restore the per-vector errors of the kernel, if an earlier correction has calibrated them."""
    if "vx_error_floor" not in velocity:
        return velocity
    added = [f"{name}_{field}" for name in COMPONENTS for field in ("error_scale", "error_floor", "smoothing_estimate")]
    added += [name for part in PARTS if part.in_totals and "pairs" in part.dims for name in part.variables]
    out = velocity.drop_vars(added, errors="ignore")
    # The floor holds the parts that are one number for each pair.
    parts = [part.variable for part in list_outer_parts(velocity) if not part.is_uniform]
    for name in COMPONENTS:
        total, *errors = (velocity[key.format(name)] for key in ("{}_error_px", "{}_error_floor", *parts))
        scaled = subtract_parts(total, *errors, min_fraction=0) ** 0.5
        out[f"{name}_error_px"] = with_attrs(scaled / velocity[f"{name}_error_scale"], total.attrs)
    return out


def date_order(velocity: xr.Dataset) -> NDArray[np.intp]:
    """Return the indices that sort the pairs by their first and then their second date."""
    return np.asarray(np.lexsort([velocity[f"acquisition_date_img{k}"].values for k in (2, 1)]))


def select_evenly(indices: NDArray[np.intp], count: int) -> NDArray[np.intp]:
    """Select at most `count` of the indices, evenly spaced from the first to the last."""
    return indices[np.linspace(0, indices.size - 1, min(count, indices.size)).round().astype(np.intp)]


def fit_cell_correlation(vectors: xr.Dataset, residuals: Float, errors: Float) -> Correlation | None:
    """Fit the spatial correlation of residuals (rows, cells) at the cells of `select_cells`; None if it cannot be."""
    z = residuals / np.where(errors > 0, errors, 1.0)
    chips = vectors["chip_size_width"].values if "chip_size_width" in vectors else np.zeros(0)
    chips = chips[chips > 0]
    if not (chips.size and z.size):
        return None
    return fit_correlation(z, vectors["y"].values, vectors["x"].values, float(np.median(chips)))


def _list_hours(velocity: xr.Dataset, order: NDArray[np.intp]) -> NDArray[np.datetime64]:
    """Return the hours of the pairs' first images, and then those of their second images."""
    # Tiles of one overpass are seconds apart, and share their misregistration.
    return np.concatenate([velocity[f"acquisition_date_img{k}"].values[order].astype("M8[h]") for k in (1, 2)])


def _build_network(velocity: xr.Dataset, order: NDArray[np.intp]) -> OffsetNetwork:
    days = grid.pair_days(velocity).values[order]
    first, second = np.unique(_list_hours(velocity, order), return_inverse=True)[1].reshape(2, -1)
    return OffsetNetwork(first, second, days, sensor_error(velocity).values[order] * days / grid.YEAR_DAYS)


def drop_stuck_baselines(sample: xr.Dataset, velocity: xr.Dataset) -> xr.Dataset:
    """Blank the longer pairs of each sampled cell that loses its surface within a season; `velocity` gives the dates.

    The steady flow comes from a cell's longer pairs. If these were stuck, the motion in the short ones would pass for
    offsets of their images.
    """
    order = date_order(velocity)
    network = _build_network(velocity, order)
    years = network.days / grid.YEAR_DAYS
    flow = (sample["vx"].values + 1j * sample["vy"].values)[order]
    hours = np.unique(_list_hours(velocity, order))
    intervals = np.diff(hours, prepend=hours[0]) / np.timedelta64(1, "D") / grid.YEAR_DAYS
    pixel = float(image_pixel(velocity))
    matches = np.zeros(order.size, MATCH)
    matches["first"] = network.first
    matches["second"] = network.second
    matches["baseline"] = years
    matches["travel"] = years
    matches["variance"] = network.sensor_error**2  # the errors of the vectors are not calibrated yet
    is_kept = np.ones(flow.shape, np.bool_)
    for cell in np.flatnonzero(np.isfinite(flow).sum(0) > MIN_OVERRULING_PAIRS):
        vectors = flow[:, cell]
        matches["displacement"] = vectors * years
        limit = find_short_pairs(matches[np.isfinite(vectors)], intervals, MAX_SHORT_YEARS, pixel).limit
        if limit < MAX_SHORT_YEARS:
            is_kept[order, cell] = years < limit
    return sample.assign({name: sample[name].where(is_kept) for name in COMPONENTS})


def _fit_ice(sample: xr.Dataset, velocity: xr.Dataset) -> _IceFit:
    """Fit steady flow. Only the cross-flow residuals count as error: changes of speed do not affect them."""
    counts = np.isfinite(sample["vx"].values).sum(0)
    # Every cell with half the maximum count of pairs is eligible, so that the best corner does not dominate the fit.
    sample = sample.isel(cell=select_evenly(np.flatnonzero(counts >= counts.max(initial=0) / 2), MAX_FIT_CELLS))
    order = date_order(velocity)
    sample = drop_stuck_baselines(sample, velocity).isel(mid_date=order)
    days = grid.pair_days(velocity).values[order]
    years = days[:, None] / grid.YEAR_DAYS
    displacements: Complex = (sample["vx"].values.astype(np.float64) + 1j * sample["vy"].values) * years
    fit = fit_steady(displacements, days)
    heading = np.exp(1j * np.angle(fit.flow))
    across = ((displacements - fit.offsets[:, None]) * np.conj(heading)).imag
    east, north = (sample[f"{name}_error_px"].values if f"{name}_error_px" in sample else np.nan for name in COMPONENTS)
    return _IceFit(sample, fit, across, np.hypot(east * heading.imag, north * heading.real) * years)


def _calibrate_on_ice(ice: _IceFit, pixel: float) -> tuple[Float, Float]:
    """Return the scale and floor [m] of each pair; a pair with too few vectors gets the median of the others."""
    calibrations = np.full((2, len(ice.across)), np.nan)
    fitted = np.flatnonzero(np.isfinite(ice.fit.offsets))
    if fitted.size >= 3:
        parts = [fitted[part] for part in cut_evenly(fitted.size, TASK_PAIRS)]
        calls = [(ice.across[pairs], ice.errors[pairs], pixel) for pairs in parts]
        calibrations[:, fitted] = np.hstack(compute_calls(_calibrate_pairs, calls))
    calibrated = np.isfinite(calibrations[0])
    calibrations[:, ~calibrated] = (
        np.median(calibrations[:, calibrated], axis=1, keepdims=True) if calibrated.any() else [[1.0], [0.0]]
    )
    return calibrations[0], calibrations[1]


def _calibrate_pairs(across: Float, errors: Float, pixel: float) -> Float:
    """Return scale and floor (2, pairs) from the motion across the flow; NaN for a pair with too few vectors."""
    calibrations = np.full((2, len(across)), np.nan)
    for p, deviation in enumerate(np.abs(across)):
        limit = max(MOTION_THRESHOLD_PX * pixel, MISMATCH_SIGMAS * MAD_TO_SIGMA * np.nanmedian(deviation))
        inliers = deviation <= limit
        if inliers.sum() >= MIN_VALUES:
            calibrations[:, p] = fit_errors(across[p, inliers], errors[p, inliers])
    return calibrations


def _correlation_on_ice(ice: _IceFit, scales: Float, floors: Float) -> Correlation | None:
    pairs = select_evenly(np.flatnonzero(np.isfinite(ice.fit.offsets)), CORRELATION_PAIRS)
    total_errors = np.hypot(ice.errors[pairs] * scales[pairs, None], floors[pairs, None])
    return fit_cell_correlation(ice.cells, ice.across[pairs], total_errors) if pairs.size >= 3 else None

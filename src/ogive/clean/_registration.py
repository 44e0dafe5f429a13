"""The registration error of every pair: how far its two images may still lie apart.

It is common to all cells of the pair, so no filter sees it and no mean over an area reduces it. It goes into the error
of each vector, and stands beside it as `vx_registration_error` and `vy_registration_error`.
"""

from enum import IntEnum
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid, ground
from ..core._attrs import with_attrs
from ..core._datasets import standard_input
from ..core._datasets.needs import provide
from ..core._statistics import MAD_TO_SIGMA
from ..core._velocity.vector_errors import is_corrected, sensor_error
from ..core.provenance import record
from ..cube import masks
from ..errors import ParameterError
from ._correlation import Correlation, fit_correlation
from ._ground.calibration import FEWEST, fit_errors
from ._ground.doubt import APART
from ._ground.offsets import Network, errors_by_ice, errors_by_shifts, with_misplaced
from ._ground.statistics import MISMATCH
from ._ground.steady import Complex, Float, SteadyFit, fit_steady
from ._smoothing import add_smoothing_error

COMPONENTS = ("vx", "vy")
SAMPLE = 2_500_000
"""Vectors that are read from the ice, over all pairs: 50 MB."""
FEWEST_CELLS, MOST_CELLS = 1000, 20_000
FITTED_CELLS = 4000
"""Of those, the cells with the most pairs enter the fit."""
CORRELATED_PAIRS = 16
"""Pairs from which the correlation in space is fitted."""
LEAST_OFFSET = 0.05
"""Smaller offsets on corrected ice do not count [px]: a change in the pattern of the flow fakes as much."""
ENOUGH_IMAGES = 6
"""From so many images on, ice that contradicts the rock also sizes factor and floor: the fit absorbs little of them."""

_WHOLE = (
    "matching and registration together, sized by the scatter of stable ground, or else of the ice; "
    "NaN where the match was not refined"
)


class Source(IntEnum):
    """Where the registration error of a pair comes from."""

    SENSOR = 0
    STABLE_GROUND = 1
    OTHER_PAIRS = 2
    ICE = 3


class Rock(NamedTuple):
    """What stable ground has given M pairs: which are corrected, and (2, M) figures for these [meter/year]."""

    corrected: NDArray[np.bool_]
    shifts: Float
    shift_errors: Float
    scales: Float
    floors: Float


class Registration(NamedTuple):
    """Of M pairs: errors (2, M) [meter/year], their `Source`, and how the kernel's errors become whole ones."""

    errors: Float
    source: NDArray[np.uint8]
    scales: Float
    floors: Float
    """Never less than `errors`."""
    correlation: Correlation | None
    """As the ice shows it, where the ice has sized errors."""


class _Ice(NamedTuple):
    """The steady fit at some cells, what it leaves across the flow, and the kernel's error there: (M, n) [m]."""

    cells: xr.Dataset
    fit: SteadyFit
    across: Float
    errors: Float


@standard_input(directions="warn")
def add_registration_error(velocity: xr.Dataset) -> xr.Dataset:
    """Put the unknown offset between the images into the errors of pairs that have no stable ground.

    Ice keeps its pattern of flow, so from three images on it shows how large the offsets are. With fewer, the sensor's
    figure serves. No velocity changes: an offset along the flow cannot be told from ice that slides faster as a whole.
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

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity = add_registration_error(velocity_cube("100")[0])
    >>> Source(velocity["registration_source"][0]).name
    'ICE'
    """
    missing = [name for name in ("mid_date", "vx_error", "vy_error") if name not in velocity.variables]
    if missing:
        fix = "pass pairs as ogive.open_velocity gives them, before the inversion"
        raise ParameterError("velocity", rule=f"needs {missing[0]!r}", fix=fix)
    if "vx_registration_error" in velocity:
        return velocity
    velocity = provide(velocity, "velocity", "pairs")
    # An earlier version may have corrected some, and scaled their errors.
    corrected = is_corrected(velocity).values
    shifts, shift_errors = np.zeros((2, 2, corrected.size))
    if corrected.any():
        shifts, shift_errors = (
            np.nan_to_num([velocity[f"{name}_stable_{what}"].values for name in COMPONENTS])
            for what in ("shift", "shift_error")
        )
    rock = Rock(corrected, shifts, shift_errors, np.ones(shifts.shape), np.zeros(shifts.shape))
    registration = estimate_registration(velocity, sample_ice(velocity).compute(), rock)
    out = with_registration(velocity, registration, rock)
    if registration.correlation is not None:
        out = out.assign_attrs(registration.correlation.attributes())
    return add_smoothing_error(record(out, "correct.add_registration_error"))


def sample_ice(velocity: xr.Dataset, no_ice: NDArray[np.bool_] | None = None) -> xr.Dataset:
    """Vectors at seeded cells that may be ice, lazily: dims (mid_date, cell)."""
    shape = velocity.sizes["y"], velocity.sizes["x"]
    cells = np.arange(np.prod(shape)) if no_ice is None else np.flatnonzero(~no_ice)
    count = int(np.clip(SAMPLE // velocity.sizes["mid_date"], FEWEST_CELLS, MOST_CELLS))
    cells = np.sort(np.random.default_rng(0).choice(cells, min(count, cells.size), replace=False))
    return at_cells(velocity, *np.unravel_index(cells, shape))


def at_cells(velocity: xr.Dataset, rows: NDArray[Any], columns: NDArray[Any]) -> xr.Dataset:
    """Vectors, their errors and chips at some cells, lazily: dims (mid_date, cell), with `y` and `x` in metres."""
    names = [name for name in ("vx", "vy", "vx_error_px", "vy_error_px", "chip_size_width") if name in velocity]
    cells = {"y": xr.Variable("cell", rows), "x": xr.Variable("cell", columns)}
    vectors = {name: velocity[name].variable.transpose("mid_date", "y", "x").isel(cells) for name in names}
    side = ground.pixel_size(grid.geobox_of(velocity))
    return xr.Dataset(vectors, {"y": ("cell", rows * side), "x": ("cell", columns * side)})


def estimate_registration(velocity: xr.Dataset, sample: xr.Dataset | None, rock: Rock) -> Registration:
    """The registration error of each pair from the best evidence that there is.

    Parameters
    ----------
    velocity : xr.Dataset
        Only its dates and sensors are used.
    sample : xr.Dataset, optional
        From `sample_ice`, in memory, with the shifts subtracted.
    rock : Rock
    """
    # In the order of the dates, so that no sum depends on the order of the store.
    order, pixel = order_of_dates(velocity), masks.image_pixel(velocity)
    network, corrected = _network(velocity, order), rock.corrected[order]
    years = network.days / grid.YEAR_DAYS
    ice = None if sample is None else _read_ice(sample.isel(mid_date=order), network.days)
    # 1. The offsets.
    errors, source = np.stack([network.sensor] * 2), np.full(order.size, Source.SENSOR, np.uint8)
    by_rock = corrected
    if corrected.any():
        by_shifts = errors_by_shifts((rock.shifts[0] + 1j * rock.shifts[1])[order] * years, corrected, network)
        errors = np.where(corrected, rock.shift_errors[:, order] * years, by_shifts)
        source[:] = np.where(corrected, Source.STABLE_GROUND, Source.OTHER_PAIRS)
        # A strip of rock does not show how the images lie over the ice.
        left = None if ice is None else errors_by_ice(ice.fit, corrected, network, corrected=True)
        if left is not None and _exceeds(left[:, corrected], errors[:, corrected], LEAST_OFFSET * pixel):
            errors, source[corrected] = np.where(corrected, np.maximum(errors, left), errors), Source.ICE
            by_rock = corrected & (network.select(corrected).freedom() + 1 < ENOUGH_IMAGES)
    elif ice is not None and (by_ice := errors_by_ice(ice.fit, ~corrected, network, corrected=False)) is not None:
        errors, source[:] = by_ice, Source.ICE
    if ice is not None:
        errors = np.where(source == Source.STABLE_GROUND, errors, with_misplaced(errors, ice.fit))
    # 2. Factor and floor. The floor of withheld rock holds an offset already; that of the ice has none.
    scales, floors, correlation = np.ones(order.size), np.zeros(order.size), None
    if ice is not None and not by_rock.all():
        scales, floors = _size_on_ice(ice, pixel)
        correlation = _correlation_on_ice(ice, scales, floors)
    scales = np.where(by_rock, rock.scales[:, order], scales)
    floors = np.where(by_rock, np.maximum(rock.floors[:, order] * years, errors), np.hypot(floors, errors))
    back = np.argsort(order)
    return Registration(
        (errors / years)[:, back], source[back], scales[:, back], (floors / years)[:, back], correlation
    )


def _exceeds(left: Float, stated: Float, least: float) -> bool:
    """Whether, in either component, the typical offset on the ice is larger than the rock lets expect."""
    return bool((np.median(left, axis=1) > np.maximum(np.median(stated, axis=1), least)).any())


def with_registration(velocity: xr.Dataset, registration: Registration, rock: Rock) -> xr.Dataset:
    """The velocity with whole errors. Those of its corrected pairs, `vx_error`, hold the error of the shift already."""
    out = velocity.copy()
    for c, name in enumerate(COMPONENTS):
        error, scale, floor, held = (
            xr.Variable("mid_date", a[c].astype(np.float32))
            for a in (registration.errors, registration.scales, registration.floors, rock.shift_errors)
        )
        # The error of an uncorrected pair, modelled or stated by its maker, allows for some offset.
        pair = velocity[f"{name}_error"]
        grown = np.hypot(pair, np.sqrt(np.maximum(error**2 - held**2, 0)))
        whole = xr.DataArray(grown).where(xr.Variable("mid_date", rock.corrected), np.fmax(pair, floor))
        out[f"{name}_error"] = with_attrs(whole.astype(pair.dtype), pair.attrs)
        if f"{name}_error_px" in velocity:
            own = velocity[f"{name}_error_px"]
            sized = np.hypot(own * scale, floor).astype(own.dtype)
            out[f"{name}_error_px"] = with_attrs(sized, own.attrs | {"description": _WHOLE})
            text = f"by what the kernel's errors of {name} were multiplied"
            scale = scale * velocity.get(f"{name}_error_scale", np.float32(1))
            out[f"{name}_error_scale"] = "mid_date", scale.values, {"units": "1", "long_name": text}
            text = f"what was added to the kernel's errors of {name} in quadrature, registration included"
            out[f"{name}_error_floor"] = "mid_date", floor.values, {"units": "meter/year", "long_name": text}
        text = f"part of the error of {name} that all cells of the pair share, 1 sigma"
        out[f"{name}_registration_error"] = "mid_date", error.values, {"units": "meter/year", "long_name": text}
    sources = {
        "long_name": "what the registration error was taken from",
        "flag_values": np.array(list(Source), np.uint8),
        "flag_meanings": " ".join(source.name.lower() for source in Source),
    }
    out["registration_source"] = "mid_date", registration.source, sources
    return out


def with_kernel_errors(velocity: xr.Dataset) -> xr.Dataset:
    """The pairs with the errors of single vectors as the kernel gave them, where a correction has sized them since."""
    if "vx_error_floor" not in velocity:
        return velocity
    sized = ("error_scale", "error_floor", "registration_error", "smoothing_error", "smoothing_estimate")
    out = velocity.drop_vars([f"{name}_{what}" for name in COMPONENTS for what in sized], errors="ignore")
    for name in COMPONENTS:
        whole, smoothing = velocity[f"{name}_error_px"], velocity.get(f"{name}_smoothing_error")
        rest = whole**2 - velocity[f"{name}_error_floor"] ** 2 - (0 if smoothing is None else smoothing.fillna(0) ** 2)
        out[f"{name}_error_px"] = with_attrs(rest.clip(0) ** 0.5 / velocity[f"{name}_error_scale"], whole.attrs)
    return out


def order_of_dates(velocity: xr.Dataset) -> NDArray[np.intp]:
    """Positions of the pairs, sorted by their first and then their second date."""
    return np.asarray(np.lexsort([velocity[f"acquisition_date_img{k}"].values for k in (2, 1)]))


def spread_evenly(positions: NDArray[np.intp], count: int) -> NDArray[np.intp]:
    """At most so many of these, from the first to the last."""
    return positions[np.linspace(0, positions.size - 1, min(count, positions.size)).round().astype(np.intp)]


def correlation_of(vectors: xr.Dataset, z: Float) -> Correlation | None:
    """The correlation in space of residuals z (rows, cells) at the cells of `at_cells`; None if it is not known."""
    chips = vectors["chip_size_width"].values if "chip_size_width" in vectors else np.zeros(0)
    chips = chips[chips > 0]
    if not (chips.size and z.size):
        return None
    return fit_correlation(z, vectors["y"].values, vectors["x"].values, float(np.median(chips)))


def _network(velocity: xr.Dataset, order: NDArray[np.intp]) -> Network:
    days = grid.pair_days(velocity).values[order]
    # Tiles of one overpass are seconds apart, and misplaced together.
    hours = [velocity[f"acquisition_date_img{k}"].values[order].astype("M8[h]") for k in (1, 2)]
    first, second = np.unique(np.concatenate(hours), return_inverse=True)[1].reshape(2, -1)
    return Network(first, second, days, sensor_error(velocity).values[order] * days / grid.YEAR_DAYS)


def _read_ice(sample: xr.Dataset, days: Float) -> _Ice:
    """Fit steady flow. Only what it leaves across the flow counts as error: changes of speed do not reach that."""
    counts = np.isfinite(sample["vx"].values).sum(0)
    # All cells with half the most pairs stand a chance, so that the fit is not left to the best corner.
    sample = sample.isel(cell=spread_evenly(np.flatnonzero(counts >= counts.max(initial=0) / 2), FITTED_CELLS))
    years = days[:, None] / grid.YEAR_DAYS
    moved: Complex = (sample["vx"].values.astype(np.float64) + 1j * sample["vy"].values) * years
    fit = fit_steady(moved, days)
    heading = np.exp(1j * np.angle(fit.flow))
    across = ((moved - fit.offsets[:, None]) * np.conj(heading)).imag
    east, north = (sample[f"{name}_error_px"].values if f"{name}_error_px" in sample else np.nan for name in COMPONENTS)
    return _Ice(sample, fit, across, np.hypot(east * heading.imag, north * heading.real) * years)


def _size_on_ice(ice: _Ice, pixel: float) -> tuple[Float, Float]:
    """Factor and floor [m] of each pair; those of the others for a pair with too few vectors."""
    sizes = np.full((2, len(ice.across)), np.nan)
    fitted = np.flatnonzero(np.isfinite(ice.fit.offsets))
    for p in fitted if fitted.size >= 3 else ():
        away = np.abs(ice.across[p])
        used = away <= max(APART * pixel, MISMATCH * MAD_TO_SIGMA * np.nanmedian(away))
        if used.sum() >= FEWEST:
            sizes[:, p] = fit_errors(ice.across[p, used], ice.errors[p, used])
    sized = np.isfinite(sizes[0])
    sizes[:, ~sized] = np.median(sizes[:, sized], axis=1, keepdims=True) if sized.any() else [[1.0], [0.0]]
    return sizes[0], sizes[1]


def _correlation_on_ice(ice: _Ice, scales: Float, floors: Float) -> Correlation | None:
    some = spread_evenly(np.flatnonzero(np.isfinite(ice.fit.offsets)), CORRELATED_PAIRS)
    whole = np.hypot(ice.errors[some] * scales[some, None], floors[some, None])
    return correlation_of(ice.cells, ice.across[some] / np.where(whole > 0, whole, 1.0)) if some.size >= 3 else None

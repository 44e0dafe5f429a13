"""Variables that every series has, and how the fit of a block fills them."""

from collections.abc import Iterable
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._velocity.error_parts import COMMON_LEVEL, GEOMETRY, LEVEL, TIMING
from ..core._velocity.speed import speed
from ..core._velocity.unseen import find_significant_cycles
from ..core.grid import YEAR_DAYS
from ..scenes.sensors._geometry import JUMP_M
from ._calendar import JULIAN_YEAR, OMEGA
from ._observations import Screened, Variable
from ._series_fit.block import Fits, X, Y

Float = NDArray[np.float64]
Outputs = dict[str, NDArray[Any]]


class Seasons(NamedTuple):
    """The annual sinusoid of each cell's velocity [m/day]. Each field is (cells,), and NaN where there is none."""

    x_cosine: Float
    x_sine: Float
    y_cosine: Float
    y_sine: Float
    cosine_variance: Float
    covariance: Float
    sine_variance: Float
    """The variances and the covariance of the cosine and sine coefficients along the flow."""
    flow_x: Float
    flow_y: Float
    """The mean velocity."""

    def project_on_flow(self) -> tuple[Float, Float]:
        """Return the cosine and sine coefficients of the velocity along the mean flow direction."""
        mean_speed = np.hypot(self.flow_x, self.flow_y)
        cosine = (self.flow_x * self.x_cosine + self.flow_y * self.y_cosine) / mean_speed
        sine = (self.flow_x * self.x_sine + self.flow_y * self.y_sine) / mean_speed
        return cosine, sine


def window_variable(units: str, long_name: str, **attrs: str) -> Variable:
    """Define a variable with one value for each window and pixel."""
    return Variable("t", np.float32, {"units": units, "grid_mapping": "mapping", **attrs, "long_name": long_name})


def pixel_variable(units: str, long_name: str, dtype: type = np.float32) -> Variable:
    """Define a variable with one value for each pixel."""
    return Variable("", dtype, {"units": units, "grid_mapping": "mapping", "long_name": long_name})


COMMON: dict[str, Variable] = {
    "vx": window_variable("meter/year", "window mean of vx", standard_name="land_ice_surface_x_velocity"),
    "vy": window_variable("meter/year", "window mean of vy", standard_name="land_ice_surface_y_velocity"),
    "v": window_variable("meter/year", "norm of vx and vy"),
    "vx_error": window_variable("meter/year", "error of vx, 1 sigma of the window mean"),
    "vy_error": window_variable("meter/year", "error of vy, 1 sigma of the window mean"),
    "v_error": window_variable("meter/year", "error of v, propagated from vx and vy"),
    "count": window_variable("1", "number of good pairs; for TICOI the sum of their weights"),
    "flag": Variable("t", np.uint16, {**flags.attributes(), "grid_mapping": "mapping"}),
    "n_pairs": pixel_variable("1", "number of pairs with a velocity and an error", np.uint32),
    "n_screened": pixel_variable("1", "number of pairs that screening left out", np.uint32),
    "n_rejected": pixel_variable("1", "number of pairs that the fit rejected", np.uint32),
    "dt_max": pixel_variable("day", "longest baseline let in; inf = any"),
}
"""The output variables that all methods share."""
JUMP_VARIABLES = {GEOMETRY.variable: window_variable(GEOMETRY.units, GEOMETRY.long_name)}
"""The variable that `add_jump_errors` adds."""
TIMING_VARIABLES = {TIMING.variable: window_variable(TIMING.units, TIMING.long_name)}
"""The variable that the methods with the adaptive fit add."""
LEVEL_VARIABLES = {
    part.variable.format(name): pixel_variable(part.units, part.long_name.format(name))
    for part in (LEVEL, COMMON_LEVEL)
    for name in ("vx", "vy")
}
"""The variables that these methods add with a mean map."""
CONTRADICTS_MAP = "contradicts_map"
"""An output of these methods that becomes a bit of `quality`."""
_JUMP_OUTPUTS: dict[tuple[str, ...], tuple[str, ...]] = {
    ("vx", "vy"): ("vx_error", "vy_error", "v_error", GEOMETRY.variable),
    ("vx0", "vy0"): ("vx0_error", "vy0_error", "v0_error"),
    ("dx", "dy"): ("d_error",),
    **{(name,): (f"{name}_error",) for name in ("vx_amp", "vy_amp", "v_amp", "vx_phase", "vy_phase", "v_phase")},
}
"""The outputs that a shift between image geometries may change, each with the errors that it then widens."""


def sum_variances(fits: Fits) -> NDArray[np.float32]:
    """Return the whole variance (cells, 2, spans) of the mean velocities: of the fit, its level, and its timing."""
    return np.asarray(fits.variance + np.nan_to_num(fits.level_variance) + fits.timing_error[:, None] ** 2, np.float32)


def collect_common(fits: Fits, screened: Screened, min_pairs: int) -> Outputs:
    """Return the variables that all methods share, from the fit of a block: (windows, cells) or (cells,)."""
    n_windows = fits.n_good.shape[1]
    vx, vy = fits.velocity[..., :n_windows].transpose(1, 2, 0).copy()
    vx_error, vy_error = np.sqrt(sum_variances(fits)[..., :n_windows]).transpose(1, 2, 0).copy()
    out: Outputs = {"vx": vx, "vy": vy, "vx_error": vx_error, "vy_error": vy_error}
    out["v"], out["v_error"] = speed(vx, vy, vx_error, vy_error)
    out[TIMING.variable] = fits.timing_error[:, :n_windows].T.copy()
    out |= zip(LEVEL.variables, np.sqrt(fits.level_variance[..., 0].T), strict=True)
    out[CONTRADICTS_MAP] = fits.contradicts_map
    was_screened = (screened.entered < min_pairs) & (min_pairs <= screened.valid)
    gap = np.select([fits.n_distinct >= min_pairs, was_screened], [flags.GAP, flags.SCREENED], flags.TOO_FEW_PAIRS)
    return out | {
        "count": fits.n_good.T.copy(),
        "flag": np.where(np.isfinite(vx), 0, gap).astype(np.uint16),
        "n_pairs": screened.valid.astype(np.uint32),
        "n_screened": (screened.valid - screened.entered).astype(np.uint32),
        "n_rejected": fits.n_rejected.astype(np.uint32),
        "dt_max": screened.longest,
    }


def collect_seasons(fits: Fits, has_season: NDArray[np.bool_]) -> Seasons:
    """Extract the annual sinusoids from a fit; NaN where `has_season` is False."""
    x = fits.season[:, X]
    y = fits.season[:, Y]
    flow_x = fits.summary["flow_x"]
    flow_y = fits.summary["flow_y"]
    x_share = (flow_x**2 + 1e-30) / (flow_x**2 + flow_y**2 + 2e-30)  # a half on ice at rest
    seasons = Seasons(
        x_cosine=x["cosine"],
        x_sine=x["sine"],
        y_cosine=y["cosine"],
        y_sine=y["sine"],
        cosine_variance=x_share * x["cosine_variance"] + (1 - x_share) * y["cosine_variance"],
        covariance=x_share * x["covariance"] + (1 - x_share) * y["covariance"],
        sine_variance=x_share * x["sine_variance"] + (1 - x_share) * y["sine_variance"],
        flow_x=flow_x,
        flow_y=flow_y,
    )
    return Seasons._make(np.where(has_season, field, np.nan) for field in seasons)


def describe_seasons(seasons: Seasons) -> Outputs:
    """Return the amplitudes of vx, vy and v, their phases, and the errors of both."""
    out: Outputs = {}
    with np.errstate(invalid="ignore", divide="ignore"):
        waves = {
            "v": seasons.project_on_flow(),
            "vx": (seasons.x_cosine, seasons.x_sine),
            "vy": (seasons.y_cosine, seasons.y_sine),
        }
        for name, (cosine, sine) in waves.items():
            # To first order, the error of an amplitude is that of (cosine, sine) in its own direction (u, v).
            angle = np.arctan2(sine, cosine)
            u = np.cos(angle)
            v = np.sin(angle)
            variance = u * u * seasons.cosine_variance + 2 * u * v * seasons.covariance + v * v * seasons.sine_variance
            out[f"{name}_amp"] = np.hypot(cosine, sine) * YEAR_DAYS
            out[f"{name}_amp_error"] = np.sqrt(variance) * YEAR_DAYS
            out[f"{name}_phase"] = angle / OMEGA % JULIAN_YEAR
            # The rest of the variance lies across that direction, and turns the angle.
            across = np.maximum(seasons.cosine_variance + seasons.sine_variance - variance, 0)
            out[f"{name}_phase_error"] = np.sqrt(across) / np.hypot(cosine, sine) / OMEGA
    return out


def clear_chance_phases(series: Outputs) -> Outputs:
    """Return the outputs without the days of the peaks, and their errors, where a cycle is not significant."""
    out = dict(series)
    for name in ("v", "vx", "vy"):
        for variable in (f"{name}_phase", f"{name}_phase_error"):
            out[variable] = np.where(find_significant_cycles(series, name), series[variable], np.nan)
    return out


def add_jump_errors(series: Outputs, moved: Iterable[Outputs], jumps: NDArray[np.float32]) -> Outputs:
    """Widen an estimator's errors by how much apparent shifts between image geometries would change its outputs.

    `jumps` is (jumps, pairs), and `moved` holds the outputs with each jump applied. The changes add linearly, because
    among three geometries one real jump affects two kinds of pairs at once.
    """
    if not len(jumps):
        return series
    out = series | {GEOMETRY.variable: 0 * np.abs(series["vx"])}
    parts: Outputs = {}
    for jump, other in zip(jumps, moved, strict=True):
        for names, errors in _JUMP_OUTPUTS.items():
            for error in out.keys() & errors:
                change = np.max([np.abs(other[name] - out[name]) for name in names], axis=0)
                if error.endswith("_phase_error"):
                    change = np.minimum(change, JULIAN_YEAR - change)
                # Where the jump turns a value into NaN, the whole size of the jump counts as its error.
                whole = JUMP_M if error == "d_error" else float(np.abs(jump).max())
                parts[error] = parts.get(error, 0) + np.nan_to_num(change, nan=whole)
    return out | {error: np.hypot(out[error], part) for error, part in parts.items()}

"""Use of a glacier's pace in the series of its cells: subtracted from the pairs, and added back after the fit."""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._velocity.error_parts import drift_fraction
from ...core.grid import YEAR_DAYS
from .._calendar import JULIAN_YEAR, QUARTER_DAYS
from .._observations import Real
from .._series_fit.block import Fits
from .curve import Pace

Float = NDArray[np.float64]

DEPARTURE_SHARE = 0.4
"""The fraction of its usual variability of speed that a cell keeps once its glacier's pace is subtracted."""


class PacedCells(NamedTuple):
    """Cells together with the paces (relative speeds of their glaciers over time) that they follow."""

    paces: tuple[Pace, ...]
    outline: NDArray[np.integer]
    """The number of each cell's pace: k means `paces[k - 1]`, and 0 none."""
    flow: NDArray[np.complex128]
    """The mean velocity of each cell, vx + i vy [meter/year]."""
    gain: Float
    gain_error: Float

    def list_groups(self) -> Iterator[tuple[Pace, NDArray[np.intp], NDArray[np.complex128]]]:
        """Yield each pace, the indices of its cells, and the velocity that they gain if the pace rises by 100 %."""
        for number in np.unique(self.outline[self.outline > 0]):
            cells = np.flatnonzero(self.outline == number)
            flow = self.flow[cells]
            gain = self.gain[cells]
            yield self.paces[number - 1], cells, gain * flow.real + 1j * (gain * flow.imag)

    def scale_kappa(self) -> Float:
        """Return for each cell the factor on its expected variability, kappa, once the pace is subtracted."""
        trust = np.array([0.0, *(pace.trust for pace in self.paces)])[self.outline]
        return np.asarray(1 - (1 - DEPARTURE_SHARE) * trust)

    def subtract(self, vx: Real, vy: Real, start: Float, end: Float) -> tuple[Real, Real]:
        """Return the velocities (pairs, cells) minus the change of speed that the paces predict."""
        if not any(pace.has_change for pace in self.paces):
            return vx, vy
        vx = vx.copy()
        vy = vy.copy()
        for pace, cells, change in self.list_groups():
            excess = pace.measure_change(start, end)[:, None]
            vx[:, cells] -= excess * change.real
            vy[:, cells] -= excess * change.imag
        return vx, vy

    def measure_errors(self, spans: Float) -> Float:
        """Return the 1-sigma error (intervals, cells) that the paces cause in the time intervals `spans`
        [meter/year]."""
        errors = np.zeros((len(spans), len(self.outline)))
        # A gain that came out low by chance must not narrow the errors.
        sizes = np.hypot(self.gain, self.gain_error) * np.hypot(self.flow.real, self.flow.imag)
        for pace, cells, _ in self.list_groups():
            errors[:, cells] = pace.measure_error(*spans.T)[:, None] * sizes[cells]
        return errors

    def restore(self, fits: Fits, spans: Float) -> None:
        """Add the paces and their errors back to `fits`, whose values are means over the time intervals `spans`.

        Changes: `velocity`, `variance`, `path`, `timing_error`, `level_variance`, `periods`, `season` and `kappa`.
        """
        pace_variances = self.measure_errors(spans).T ** 2
        n_windows = fits.n_good.shape[1]
        for pace, cells, change in self.list_groups():
            components = np.stack([change.real, change.imag], 1)
            excess = pace.measure_change(*spans.T)
            fits.velocity[cells] += components[..., None] * excess
            times = fits.image_times
            gained_years = pace.trust * pace.measure_excess(times[:1], times) * (times - times[0]) / YEAR_DAYS
            fits.path[cells] += components[..., None] * gained_years
            # Offsets that follow the pace may have been motion. As in a gap, the error is positive before a rise.
            fits.timing_error[cells] -= pace.offset_speed * pace.measure_excess(*spans.T)
            size = np.hypot(change.real, change.imag)[:, None]
            if pace.other_years:
                fits.timing_error[cells] += size * sum(year.measure_leak(*spans.T) for year in pace.other_years)
                missed_variance = size[..., None] ** 2 * sum(year.missed**2 for year in pace.other_years)
                fits.level_variance[cells] = np.maximum(fits.level_variance[cells], missed_variance)

            cell_variance = fits.variance[cells].astype(np.float64)
            # Cell and pace allow for the same shading.
            drift = np.nan_to_num(fits.summary["v_drift_error"][cells, None]) * drift_fraction(np.diff(spans).T)
            shared_variance = pace.trust * np.minimum((size * pace.measure_shading(*spans.T)) ** 2, drift**2)
            pace_variance = pace_variances[cells] - shared_variance
            added_variance = _count_once(pace_variance[:, None], cell_variance, pace.trust)
            # The cell's own fit takes up a wrong gain, as far as it resolves the window.
            flow = self.flow[cells, None, None]
            gain_variance = (self.gain_error[cells, None, None] * excess) ** 2 * (flow.real**2 + flow.imag**2)
            variance = cell_variance + added_variance + np.minimum(gain_variance, cell_variance)
            fits.variance[cells] = variance

            if n_windows:
                window_days = float(np.median(np.diff(spans[:n_windows])))
                total = np.nansum(variance[..., :n_windows], -1) + 1e-30
                pace_share = np.nansum(added_variance[..., :n_windows], -1) / total
                fits.periods[cells] = _blend_ratios(fits.periods[cells], pace_share, pace, window_days)
            fits.season[cells] = _add_wave(fits.season[cells], components / YEAR_DAYS, size / YEAR_DAYS, pace)
            kappa = fits.summary["kappa"]
            kappa[cells] = np.hypot(kappa[cells], pace.trust * pace.kappa * self.gain[cells])


def _count_once(pace_variance: Float, cell_variance: Float, trust: float) -> Float:
    """Return the variance that a pace adds. The cell's own variance already covers the pace's untrusted share."""
    return pace_variance - (1 - trust) * np.minimum(pace_variance, cell_variance)


def _blend_ratios(periods: NDArray[np.void], pace_share: Float, pace: Pace, window_days: float) -> NDArray[np.void]:
    """Return `periods` with the ratios of quarterly and annual errors to window errors adjusted for the pace.

    `pace_share` is the fraction of the windows' variance that the pace causes.
    """
    blended = periods.copy()
    for name, days in (("quarter_error_ratio", QUARTER_DAYS), ("year_error_ratio", JULIAN_YEAR)):
        pace_ratio = pace.compare_errors(days, window_days)
        blended[name] = np.sqrt((1 - pace_share) * periods[name] ** 2 + pace_share * pace_ratio**2)
    return blended


def _add_wave(season: NDArray[np.void], components: Float, size: Float, pace: Pace) -> NDArray[np.void]:
    """Return the seasonal cycles of some cells with the annual sinusoid of their pace added.

    `components` (cells, 2) is the velocity that a change of 100 % adds [m/day], and `size` (cells, 1) its length.
    """
    cosine, sine, _ = pace.wave
    total = season.copy()
    total["cosine"] += pace.trust * components * cosine
    total["sine"] += pace.trust * components * sine

    # Cell and pace have seen the same pairs and the same shading, so the larger variance counts in each phase.
    own = np.stack([season[name] for name in ("cosine_variance", "covariance", "covariance", "sine_variance")], -1)
    own = own.reshape(*season.shape, 2, 2)
    of_pace = size[..., None, None] ** 2 * pace.measure_wave_covariance()
    excess, phases = np.linalg.eigh(np.nan_to_num(of_pace - own))
    added = (phases * np.maximum(excess, 0)[..., None, :]) @ phases.swapaxes(-1, -2)
    total["cosine_variance"] += added[..., 0, 0]
    total["covariance"] += added[..., 0, 1]
    total["sine_variance"] += added[..., 1, 1]
    return total

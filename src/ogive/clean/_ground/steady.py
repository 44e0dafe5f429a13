"""Offsets of pairs, estimated from the ice itself: its pattern of flow is steady, and an offset is the same everywhere.

Pair p measures d_p(x) = a_p U(x) dt_p + o_p, with U the steady map, a_p how fast the ice was at that time, and o_p the
offset of its images. Slow and fast cells together separate a_p from o_p. Vectors are complex, east + i north.
"""

from itertools import chain
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._runtime.tasks import compute_calls, cut_evenly
from ...core._statistics import quick_median
from ...core._velocity.median_map import median_valid

Complex = NDArray[np.complex128]
Float = NDArray[np.float64]

ROUNDS = 4
"""Rounds of fitting the map and the pairs alternately; the offsets change by a hundredth after that."""
MIN_CELLS = 20
"""Minimum number of cells that a pair must share with others."""
MAX_MISFIT_RATIO = 4.0
"""A pair counts as false matches if its median residual is this many times the usual one, and not negligible."""
_NEGLIGIBLE_MISFIT = 0.01
"""Residual, as a fraction of a pair's displacement, that never marks it as false, however exact other pairs are."""
TASK_PAIRS = 256
"""The pairs that one task fits, in about a tenth of a second."""
_REWEIGHTINGS = 3
_UNIFORM_FLOW_FRACTION = 0.1
"""If speeds vary by less than this fraction of their mean, a pair's speed factor is held near 1.

In such uniform flow the factor cannot be separated from the pair's offset.
"""


class SteadyFit(NamedTuple):
    """Displacements split into a steady flow, and a speed factor and an offset per pair; in the unit of the input."""

    flow: Complex
    """Steady displacement per day of each cell (U); NaN where fewer than two pairs have a vector."""
    factors: Float
    """Speed factor of each pair (a_p); NaN for a pair with too few cells, or with mostly false matches."""
    offsets: Complex
    """Offset of each pair (o_p); NaN where its factor is. Any part that grows with the baseline counts as flow."""


def fit_steady(displacements: Complex, days: Float) -> SteadyFit:
    """Split displacements (pairs, cells), NaN where missing, into steady flow and offsets; robust to false matches.

    Examples
    --------
    >>> flow, days = np.linspace(0, 1, 50) + 0j, np.array([10.0, 10.0, 20.0])
    >>> fit = fit_steady(np.outer(days * [1.2, 0.8, 1.0], flow) + np.array([[0.4j], [-0.6j], [0]]), days)
    >>> fit.factors.round(1).tolist(), (fit.offsets.imag.round(2) + 0).tolist()
    ([1.2, 0.8, 1.0], [0.4, -0.6, 0.0])
    """
    # A cell of one pair would fit that pair exactly.
    displacements = np.where(np.isfinite(displacements).sum(0) >= 2, displacements, np.nan)
    flow = np.full(displacements.shape[1], complex(np.nan, np.nan))
    if not np.isfinite(displacements).any():
        return SteadyFit(flow, np.full(len(days), np.nan), np.full(len(days), complex(np.nan, np.nan)))
    factors = np.ones(len(days))
    offsets = np.zeros(len(days), complex)
    misfits = np.zeros(len(days))
    for _ in range(ROUNDS):
        flow = estimate_flow(displacements - offsets[:, None], factors * days)
        calls = [(displacements[part], flow, days[part]) for part in cut_evenly(len(days), TASK_PAIRS)]
        for p, fit in enumerate(chain.from_iterable(compute_calls(_fit_pairs, calls))):
            factors[p], offsets[p], misfits[p] = fit
        if np.isnan(misfits).all():
            break
        fitted = misfits <= np.fmax(
            MAX_MISFIT_RATIO * np.nanmedian(misfits), _NEGLIGIBLE_MISFIT * np.nanmedian(np.abs(flow)) * days
        )
        factors[~fitted], offsets[~fitted] = np.nan, np.nan
        # U and the offsets can trade a constant velocity: give all of it to U.
        spans = (factors * days)[fitted]
        drift = spans @ offsets[fitted] / (spans @ spans)
        offsets = offsets - drift * factors * days
        flow = flow + drift
    return SteadyFit(flow, factors, offsets)


def estimate_flow(displacements: Complex, spans: Float) -> Complex:
    """Return each cell's median velocity over the longer half of its pairs, which are the more precise."""
    spans = np.where(np.isfinite(displacements) & (spans[:, None] > 0), spans[:, None], np.nan)
    with np.errstate(invalid="ignore"):  # the shorter pairs, and those without a vector
        rates = displacements / np.where(spans >= median_valid(spans.T), spans, np.nan)
    return np.asarray(median_valid(rates.real.T) + 1j * median_valid(rates.imag.T))


def _fit_pairs(displacements: Complex, flow: Complex, days: Float) -> list[tuple[float, complex, float]]:
    return [_fit_pair(vectors, flow * dt) for vectors, dt in zip(displacements, days, strict=True)]


def _fit_pair(vectors: Complex, steady: Complex) -> tuple[float, complex, float]:
    """Fit factor and offset of one pair, and return them with the median misfit; least squares with Cauchy weights."""
    valid = np.isfinite(vectors) & np.isfinite(steady)
    if valid.sum() < MIN_CELLS:
        return np.nan, complex(np.nan, np.nan), np.nan
    steady = steady[valid]
    excess = vectors[valid] - steady
    gain = 0.0
    offset = complex(quick_median(excess.real), quick_median(excess.imag))
    for _ in range(_REWEIGHTINGS):
        misfit = np.abs(excess - gain * steady - offset)
        weights = 1 / (1 + (misfit / max(2 * float(quick_median(misfit)), 1e-9)) ** 2)
        weights /= weights.sum()
        mean = weights @ steady
        spread = max(weights @ np.abs(steady - mean) ** 2, abs(_UNIFORM_FLOW_FRACTION * mean) ** 2, 1e-18)
        gain = float(np.real(weights @ (np.conj(steady - mean) * excess)) / spread)
        offset = complex(weights @ excess - gain * mean)
    return 1 + gain, offset, float(quick_median(np.abs(excess - gain * steady - offset)))

"""How large the offsets of pairs are that no stable ground has removed: by other pairs' shifts, or by the ice.

All lengths are displacements [m], and vectors are complex, east + i north. Errors are (2, M): 1 sigma of each
component of each pair. Sizes are pooled in units of the sensors' figures, so that pairs of several sensors can mix.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import sparse
from scipy.sparse.csgraph import connected_components

from ...core._statistics import MAD_TO_SIGMA
from .steady import Complex, Float, SteadyFit

MISPLACED = 3.0
"""A pair whose offset exceeds so many robust sigmas has a misplaced image. Its error is its own offset."""
ANISOTROPY = 3.0
"""Offsets along the flow count up to so many times those across it. More is ice that slides faster as a whole."""
FEWEST_PAIRS = 10
"""The shorter half of the pairs gives the size of the offsets, but at least so many."""
UNIFORM = 0.25
"""Ice whose velocity varies by less than this share of its mean shows a pair's own offset only across the flow."""


class Network(NamedTuple):
    """M pairs: the numbers of their images, their baselines [day], and the figures of their sensors [m]."""

    first: NDArray[np.intp]
    second: NDArray[np.intp]
    days: Float
    sensor: Float

    def select(self, pairs: NDArray[np.bool_]) -> "Network":
        """Some of the pairs."""
        return Network(self.first[pairs], self.second[pairs], self.days[pairs], self.sensor[pairs])

    def incidence(self) -> sparse.csr_array:
        """(M, images): a pair's offset is the misplacement of its second image less that of its first."""
        count = len(self.days)
        places = (np.tile(np.arange(count), 2), np.concatenate([self.first, self.second]))
        return sparse.csr_array((np.repeat([-1.0, 1.0], count), places))

    def freedom(self) -> int:
        """How many independent offsets the pairs hold."""
        links = self.incidence()
        return int(links.shape[1] - connected_components(links.T @ links, directed=False)[0])


def errors_by_shifts(shifts: Complex, corrected: NDArray[np.bool_], network: Network) -> Float:
    """For any pair, the rms of the shifts of the corrected ones; the sensor's figure counts as one more.

    Few shifts say little, so the rms is widened to that of Student's t.

    Examples
    --------
    >>> network = Network(np.arange(4), np.arange(1, 5), np.full(4, 10.0), np.full(4, 2.0))
    >>> errors_by_shifts(np.array([6, -6, 6, 0j]), np.arange(4) < 3, network)[:, 3].round(1).tolist()
    [7.5, 1.4]
    """
    known = network.select(corrected)
    seen = np.mean(_components(shifts[corrected] / known.sensor) ** 2, axis=1)
    freedom = known.freedom()
    return np.outer(np.sqrt((1 + freedom * seen) / max(freedom - 1, 1)), network.sensor)


def errors_by_ice(fit: SteadyFit, pairs: NDArray[np.bool_], network: Network, *, corrected: bool) -> Float | None:
    """For any pair, from the offsets that the ice shows in these pairs; None with fewer than three images.

    The part of the offsets that grows with the baseline looks like flow. It is inferred from the size of the rest, and
    is largest in long pairs and with few images. Unless the pairs are `corrected`, the sensor's figure is a sample too.
    """
    pairs = pairs & np.isfinite(fit.offsets)
    if not pairs.any() or (known := network.select(pairs)).freedom() < 2:
        return None
    # The share of independent misplacements that a steady drift can absorb.
    direction = known.days / np.linalg.norm(known.days)
    hidden = float(np.sum((known.incidence().T @ direction) ** 2) / (2 * len(direction)))
    offsets = fit.offsets[pairs]
    offsets = (offsets - direction * (direction @ offsets)) / known.sensor
    # An offset is as large in a short pair as in a long one; a change of the pattern of flow, which fakes one, is not.
    short = known.days <= np.sort(known.days)[min(max(len(offsets) // 2, FEWEST_PAIRS), len(offsets)) - 1]
    seen = _variance(offsets[short], fit.flow)
    absorbed = hidden * np.mean(known.days[short] ** 2) / np.mean(known.days**2)
    whole, freedom = seen / (1 - absorbed), known.freedom() - 1
    whole = whole if corrected else (1 + freedom * whole) / (1 + freedom)
    # As a velocity, the hidden part is the same in all pairs.
    growth = hidden * np.mean(known.sensor**2) * network.days**2 / np.mean(known.days**2)
    return np.sqrt(np.outer(seen, network.sensor**2) + np.outer(whole, growth))


def with_misplaced(errors: Float, fit: SteadyFit) -> Float:
    """The errors, but its own offset for a pair that lies far beyond them."""
    offsets, flow = fit.offsets, fit.flow[np.isfinite(fit.flow)]
    if flow.size and np.std(flow) < UNIFORM * abs(mean := np.mean(flow)):
        offsets = 1j * mean * np.imag(offsets / mean)
    own = np.nan_to_num(np.abs(_components(offsets)))
    return np.where(own > MISPLACED * errors, own, errors)


def _variance(offsets: Complex, flow: Complex) -> Float:
    """(2,) Mean square of the components of offsets."""
    # Misplaced images do not widen the errors of the others.
    lengths = np.abs(offsets)
    usual = offsets[lengths <= MISPLACED * MAD_TO_SIGMA * np.median(lengths)]
    variance = np.mean(_components(usual) ** 2, axis=1)
    # Across the flow, by the square of the speed, which leaves out cells that have no direction.
    flow = flow[np.isfinite(flow)]
    doubled = np.sum(flow**2) / max(float(np.sum(np.abs(flow) ** 2)), np.finfo(float).tiny)
    across = np.mean(np.abs(usual) ** 2 - np.real(usual**2 * np.conj(doubled))) / 2
    return np.asarray(np.minimum(variance, ANISOTROPY**2 * max(float(across), 0.0)))


def _components(vectors: Complex) -> Float:
    return np.stack([vectors.real, vectors.imag])

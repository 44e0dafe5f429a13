"""Estimate the misregistration that stable ground has not removed, from other pairs' shifts or from the ice.

All lengths are displacements [m], and vectors are complex, east + i north. Errors are (2, pairs): 1 sigma of each
component of each pair. Offsets are pooled in units of each sensor's nominal error, so that sensors can be mixed.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import sparse
from scipy.sparse.csgraph import connected_components

from ...core._statistics import MAD_TO_SIGMA
from .steady import Complex, Float, SteadyFit

OUTLIER_SIGMAS = 3.0
"""A pair whose offset exceeds this many robust sigmas has a misregistered image. Its offset is then its error."""
MAX_ANISOTROPY = 3.0
"""Largest ratio of offsets along the flow to those across it. Any excess is ice that slides faster as a whole."""
MIN_PAIRS = 10
"""Fewest pairs from which the size of the offsets is estimated; otherwise the shorter half of the pairs is used."""


class OffsetNetwork(NamedTuple):
    """A network of pairs: the indices of their images, their baselines [day], and their sensors' errors [m]."""

    first: NDArray[np.intp]
    second: NDArray[np.intp]
    days: Float
    sensor_error: Float

    def select(self, pairs: NDArray[np.bool_]) -> "OffsetNetwork":
        """Return the network of the selected pairs."""
        return OffsetNetwork(self.first[pairs], self.second[pairs], self.days[pairs], self.sensor_error[pairs])

    def incidence(self) -> sparse.csr_array:
        """Return the incidence matrix (pairs, images): a pair's offset is its second image's less its first image's."""
        count = len(self.days)
        indices = (np.tile(np.arange(count), 2), np.concatenate([self.first, self.second]))
        return sparse.csr_array((np.repeat([-1.0, 1.0], count), indices))

    def degrees_of_freedom(self) -> int:
        """Return the number of independent offsets among the pairs."""
        incidence = self.incidence()
        return int(incidence.shape[1] - connected_components(incidence.T @ incidence, directed=False)[0])


def errors_from_shifts(shifts: Complex, corrected: NDArray[np.bool_], network: OffsetNetwork) -> Float:
    """Estimate each pair's registration error as the rms shift of the pairs that stable ground has corrected.

    The sensor's nominal error counts as one more shift. The rms of few shifts is uncertain, so it is widened to that of
    Student's t.

    Examples
    --------
    >>> network = OffsetNetwork(np.arange(4), np.arange(1, 5), np.full(4, 10.0), np.full(4, 2.0))
    >>> errors_from_shifts(np.array([6, -6, 6, 0j]), np.arange(4) < 3, network)[:, 3].round(1).tolist()
    [7.5, 1.4]
    """
    subnetwork = network.select(corrected)
    variance = np.mean(_components(shifts[corrected] / subnetwork.sensor_error) ** 2, axis=1)
    dof = subnetwork.degrees_of_freedom()
    return np.outer(np.sqrt((1 + dof * variance) / max(dof - 1, 1)), network.sensor_error)


def errors_from_ice(
    fit: SteadyFit, pairs: NDArray[np.bool_], network: OffsetNetwork, *, corrected: bool
) -> Float | None:
    """Estimate all registration errors from the selected pairs' offsets on ice; None with fewer than three images.

    The part of the offsets that grows with the baseline looks like flow. It is inferred from the size of the rest, and
    is largest in long pairs and with few images. Unless the pairs are `corrected`, the sensor's error is a sample too.
    """
    pairs = pairs & np.isfinite(fit.offsets)
    if not pairs.any() or (subnetwork := network.select(pairs)).degrees_of_freedom() < 2:
        return None
    # The fraction of independent misregistrations that a steady drift can absorb.
    direction = subnetwork.days / np.linalg.norm(subnetwork.days)
    hidden = float(np.sum((subnetwork.incidence().T @ direction) ** 2) / (2 * len(direction)))
    offsets = fit.offsets[pairs]
    offsets = (offsets - direction * (direction @ offsets)) / subnetwork.sensor_error
    # An offset is as large in a short pair as in a long one; a change of the pattern of flow, which mimics one, is not.
    short = subnetwork.days <= np.sort(subnetwork.days)[min(max(len(offsets) // 2, MIN_PAIRS), len(offsets)) - 1]
    observed_variance = _variance(offsets[short], fit.flow)
    absorbed = hidden * np.mean(subnetwork.days[short] ** 2) / np.mean(subnetwork.days**2)
    total_variance = observed_variance / (1 - absorbed)
    dof = subnetwork.degrees_of_freedom() - 1
    total_variance = total_variance if corrected else (1 + dof * total_variance) / (1 + dof)
    # As a velocity, the hidden part is the same in all pairs.
    growth = hidden * np.mean(subnetwork.sensor_error**2) * network.days**2 / np.mean(subnetwork.days**2)
    return np.sqrt(np.outer(observed_variance, network.sensor_error**2) + np.outer(total_variance, growth))


def widen_outlier_errors(errors: Float, fit: SteadyFit) -> Float:
    """Return the errors, replaced by the fitted offset for each pair whose offset is far larger."""
    magnitudes = np.nan_to_num(np.abs(_components(fit.offsets)))
    return np.where(magnitudes > OUTLIER_SIGMAS * errors, magnitudes, errors)


def _variance(offsets: Complex, flow: Complex) -> Float:
    """Return the mean square of each component of the offsets, (2,)."""
    # Misregistered images do not widen the errors of the others.
    lengths = np.abs(offsets)
    inliers = offsets[lengths <= OUTLIER_SIGMAS * MAD_TO_SIGMA * np.median(lengths)]
    variance = np.mean(_components(inliers) ** 2, axis=1)
    # Across the flow, by the square of the speed, which leaves out cells that have no direction.
    flow = flow[np.isfinite(flow)]
    double_angle = np.sum(flow**2) / max(float(np.sum(np.abs(flow) ** 2)), np.finfo(float).tiny)
    across = np.mean(np.abs(inliers) ** 2 - np.real(inliers**2 * np.conj(double_angle))) / 2
    return np.asarray(np.minimum(variance, MAX_ANISOTROPY**2 * max(float(across), 0.0)))


def _components(vectors: Complex) -> Float:
    return np.stack([vectors.real, vectors.imag])

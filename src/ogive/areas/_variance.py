"""The variance of the mean of a place with gaps and unequal errors, and the part that all its cells share."""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..clean._correlation import Correlation
from ._footprint import Footprint
from ._source import Vectors

Float = NDArray[np.float64]

_FEWEST = 4.0
"""Independent values from which the noise of a series is measured."""
_SMOOTHED = 0.25
"""Share of the variance of a smoothing spline that is its smoothing, where data are dense."""


class Coupling(NamedTuple):
    """The correlation of the errors between the cells of a place.

    Attributes
    ----------
    weights : (n,) float
        Their sum is 1.
    overlap : (n,) float
        Weighted mean overlap of each cell's chip with all chips.
    decay : float
        Weighted mean correlation of the long range between all cells.
    share : float
        Of the long range in the variance.
    mean : float
        Mean correlation between all cells.
    """

    weights: Float
    overlap: Float
    decay: float
    share: float
    mean: float

    def variance(self, sigma: Float, cover: Float) -> Float:
        """Return the variance of the mean of the valid cells, from errors (..., T, n), 0 in gaps, and cover (T,).

        Exact for equal errors without gaps. Gaps are taken to be in one piece, which leaves the rest most correlated.
        """
        common = (sigma @ self.weights / cover) ** 2
        # The mean of two variances stands for the product of their sigmas, which saves a sum over pairs at each time.
        # That errs upwards, so full correlation caps it.
        near = np.minimum(sigma**2 @ (self.weights * self.overlap) / cover**2, common)
        # The place holds 1 / decay independent values. All but the first go in proportion to the cover.
        far = common * self.decay / (self.decay + (1 - self.decay) * cover)
        variance: Float = (1 - self.share) * near + self.share * far
        return variance


def coupling_of(cells: Footprint, correlation: Correlation, cell: tuple[float, float]) -> Coupling:
    """Average the correlation over cells whose weights add up to 1; `cell` is their height and width [m].

    Examples
    --------
    >>> cells = Footprint(np.array([0, 0]), np.array([0, 1]), np.array([0.5, 0.5]), None)
    >>> coupling_of(cells, Correlation(200.0, 0.0, 1000.0), (100.0, 100.0)).mean
    0.75
    """
    mean, (overlap, decay) = correlation.covariance.average_cells(cells.rows, cells.columns, cells.weights, cell)
    return Coupling(cells.weights, overlap, min(float(decay @ cells.weights), 1.0), correlation.share, mean)


def split_series(vectors: Vectors, weights: Float, mean_correlation: float) -> tuple[Float, Float]:
    """Shares (T,) of the variance of a series that vary from cell to cell, and that all cells have in common.

    A series states one error. In it are the noise of matching, and what neighbours share: the registration of the
    images, the smoothing in time, days that were not seen. Ice keeps its direction, so what a window has across the
    mean direction is error. As far as that varies between the cells it is noise. What is left of the stated error is
    common. Without enough windows or cells to see this, all is common.

    Parameters
    ----------
    vectors : Vectors
    weights : (n,) float
    mean_correlation : float
        Of the noise between all cells of the place.
    """
    variance = (vectors.noise**2).mean(axis=0)
    precision = np.divide(1.0, variance, out=np.zeros(variance.shape), where=variance > 0)
    total = np.maximum(precision.sum(axis=0), 1e-300)
    flow = (precision * vectors.values).sum(axis=1)
    across = np.stack([-flow[1], flow[0]]) / np.maximum(np.hypot(*flow), 1e-300)
    # A window that makes up most of the mean direction has little across it.
    freedom = 1 - precision / total
    used = weights * ((precision > 0) & (freedom > 0.25))
    stated = np.einsum("cn,ctn->tn", across**2, vectors.noise**2) * freedom
    design = across[:, None] / np.sqrt(np.where(stated > 0, stated, np.inf))
    scores = (design * vectors.values).sum(axis=0).clip(-8.0, 8.0)
    cover = used.sum(axis=1) / weights.sum()
    used = used / np.maximum(used.sum(axis=1, keepdims=True), 1e-300)
    # The offset of each window, by least squares; on straight ice only its part across the flow is determined.
    normal = np.einsum("atn,btn->tab", design * used, design)
    normal += (1e-3 * np.trace(normal, axis1=1, axis2=2) + 1e-100)[:, None, None] * np.eye(2)
    right = np.einsum("ctn,tn->tc", design, used * scores)
    explained = (right * np.linalg.solve(normal, right[..., None])[..., 0]).sum(axis=1)
    correlated = mean_correlation / (mean_correlation + (1 - mean_correlation) * cover)
    # The offset of a window uses up one of its independent values.
    independent = np.where(cover > 0, 1 / correlated - 1, 0.0)
    if independent.sum() < _FEWEST:
        return np.zeros(len(cover)), np.ones(len(cover))
    # The offset also took the mean of the noise with it, so the scatter around it is too small by that share.
    local = ((used * scores**2).sum(axis=1) - explained) / np.maximum(1 - correlated, 1e-9)
    pooled = float(independent @ local / independent.sum())
    # A window with days that were not seen has a large error, of which little is noise.
    upper = local * (1 + 2 * np.sqrt(2 / np.maximum(independent, 1e-9)))
    local = np.where(cover > 0, np.clip(np.minimum(pooled, upper), 0.0, 1.0), 0.0)
    measured = float(cover @ (explained - pooled * correlated) / cover.sum())
    # Stated errors allow for false matches, which a robust series has rejected: up to as much again as is measured is
    # such caution, and no error. The smoothing in time keeps its least share.
    allowance = max(measured, 0.0) + (max(measured, 0.0) + pooled * correlated) * np.sqrt(2 / max(cover.sum() - 1, 0.5))
    unexplained = np.maximum(1 - 2 * (local + max(measured, 0.0)), _SMOOTHED)
    return local, np.maximum(np.minimum(allowance + unexplained, 1 - local), measured)

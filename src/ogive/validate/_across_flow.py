"""Motion across the flow: ice changes its speed but hardly its direction, so what a vector has across it is error."""

from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core._datasets import standard_input
from ..core._statistics import MAD_TO_SIGMA
from ..core._velocity.error_parts import subtract_parts
from ..core._velocity.median_map import median_valid
from ..core._velocity.vector_errors import registration_error
from ..errors import ParameterError
from ._error_check import ACROSS_FLOW, Differences, ErrorCheck, count_independent_pairs, summarize
from ._sample import (
    COMPONENTS,
    PairNetwork,
    draw_ice_cells,
    draw_pairs,
    read_cells,
    read_network,
    stack_errors,
    stack_velocities,
)
from ._scores import Float

LEAST_SPEED_SIGMAS = 5.0
"""A cell has a direction if its speed is so many times its error across the flow: 0.2 rad, for which sin x = x."""
OUTLIER_SIGMAS = 4.0
"""A vector so many robust sigmas across the median direction sets no direction. It is scored all the same."""


class _Vectors(NamedTuple):
    """Velocities, their total errors and the part that belongs to the images: (N, 2, n), 0 where there is none."""

    values: Float
    sigma: Float
    registration: Float


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def across_flow(velocity: xr.Dataset, mask: Any = None, *, cells: int = 2000, pairs: int = 200) -> ErrorCheck:
    """Check the errors of pairs by their motion across the steady direction of flow. Needs neither truth nor rock.

    The direction of a pair's cell is the weighted mean of the pairs that share no image with it; if there are none,
    of those without one of its images. The error of that direction, with what its pairs have in common through their
    images, is added to the stated error. Cells whose direction is not known to 0.2 rad stay out.

    It cannot see errors along the flow, nor what is the same in all pairs: the smoothing by the chip, which is left
    out of the errors for that reason, or a wrong scale. Ice that really turns, in a surge or where long pairs cut a
    bend, counts as error. Errors that were sized on the ice (`correct.add_registration_error`) have seen this motion.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x), corrected and filtered; lazy or not.
    mask : mask or outlines, optional
        bool (y, x), the cells to draw from, such as the ice; default all.
    cells, pairs : int
        At most so many are drawn, always the same. 2000 and 200: the images, not the cells, then limit what can be
        concluded, and the check takes about 120 MB.

    Returns
    -------
    ErrorCheck
        Differences are positive to the left of the flow. Its table has a row for each pair drawn.

    Raises
    ------
    ParameterError
        Fewer than three images, or no cell with a direction.
    MaskError, GridError
        The mask is empty, not boolean, or on another grid.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> filtered = velocity.assign(vx=velocity["vx"].where(~velocity["outlier"]))
    >>> across_flow(filtered).verdict
    'consistent'
    """
    network = read_network(velocity)
    drawn = draw_ice_cells("across_flow", velocity, mask, cells)
    network = draw_pairs(velocity, network, drawn, pairs)
    if (images := network.count_images()) < 3:
        fix = advise("add scenes", "check a single pair with {ogive.validate.ground_hold_out}")
        raise ParameterError("velocity", rule="needs pairs of at least 3 images for a direction", value=images, fix=fix)
    sample = read_cells(velocity, network.position, drawn)
    registration = np.stack([registration_error(sample, name).values for name in COMPONENTS], 1)
    differences = measure_across(stack_velocities(sample), stack_errors(sample, smoothing=False), registration, network)
    counts = differences.scored.sum((1, 2))
    if not counts.any():
        rule = f"needs cells that move at {LEAST_SPEED_SIGMAS:g} times the error of their mean velocity"
        fix = advise("pass the ice as mask, add longer pairs", "use {ogive.validate.images_hold_out}")
        raise ParameterError("velocity", rule=rule, value=f"none of {drawn.shape[1]}", fix=fix)
    # Image errors that grow steadily with time pass for flow: one sample fewer.
    freedom = count_independent_pairs(network.image1, network.image2, counts) - 1
    images = network.select(np.flatnonzero(differences.valid.any((1, 2)))).count_images()
    return summarize(ACROSS_FLOW, differences, labels=network.label(), cells=drawn, images=images, freedom=freedom)


def measure_across(values: Float, sigma: Float, registration: Float, network: PairNetwork) -> Differences:
    """The component of each vector across the direction of the other pairs, and its error.

    Parameters
    ----------
    values, sigma : (N, 2, n) float
        Velocities and their total errors [meter/year].
    registration : (N, 2) float
        The part of the errors that belongs to the images, half of its variance to each.
    network : PairNetwork
    """
    valid = np.asarray(np.isfinite(values).all(1))
    usable = np.asarray(valid & (np.isfinite(sigma) & (sigma > 0)).all(1))
    common = np.minimum(np.nan_to_num(registration)[:, :, None], sigma)
    vectors = _Vectors(*(np.where(usable[:, None], array, 0.0) for array in (values, sigma, common)))
    # 1. The steady velocity that each pair is compared with.
    inliers = usable & ~_find_outliers(vectors, usable, network.days)
    weights = np.divide(1.0, (vectors.sigma**2).sum(1), out=np.zeros(valid.shape), where=inliers)
    references = _choose_references(network, usable.sum(1) > 0)
    total = references @ weights
    total[total == 0] = np.nan
    steady = _sum_pairs(references, weights[:, None] * vectors.values) / total[:, None]
    speed = np.hypot(*steady.transpose(1, 0, 2))
    speed[speed == 0] = np.nan
    normal = np.stack([-steady[:, 1], steady[:, 0]], 1) / speed[:, None]
    # 2. Its error across the flow, as stated and as its pairs scatter; the larger decides whether it has a direction.
    variance, covariance = _propagate(vectors, weights, references, network)
    variance = (normal**2 * variance).sum(1) / total**2
    covariance = (normal**2 * covariance).sum(1) / total
    x, y = (weights[:, None] * vectors.values).transpose(1, 0, 2)
    moments = _sum_pairs(references, np.stack([x * x, 2 * x * y, y * y], 1))
    products = np.stack([normal[:, 0] ** 2, normal[:, 0] * normal[:, 1], normal[:, 1] ** 2], 1)
    scatter = (products * moments).sum(1) / total**2
    directed = usable & (speed**2 > LEAST_SPEED_SIGMAS**2 * np.maximum(variance, scatter))
    # 3. A direction that is off by an angle puts that fraction of the motion along the flow across it.
    along = (vectors.values * steady).sum(1) / speed**2
    across = np.where(directed, (vectors.values * normal).sum(1), np.nan)
    squared = ((normal * vectors.sigma) ** 2).sum(1) + along**2 * variance - 2 * along * covariance
    return Differences(across[:, None], np.sqrt(np.maximum(squared, 0.0))[:, None], valid[:, None], network.days)


def _choose_references(network: PairNetwork, has_values: NDArray[np.bool_]) -> Float:
    """A matrix (N, N) whose row is 1 at the pairs that set the direction for that pair."""
    without1, without2 = (
        (image[:, None] != network.image1) & (image[:, None] != network.image2) & has_values
        for image in (network.image1, network.image2)
    )
    disjoint = without1 & without2
    # Never pairs of both images: A-B and B-C together have the very error of A-C.
    fallback = np.where((without1.sum(1) > without2.sum(1))[:, None], without1, without2)
    return np.asarray(np.where(disjoint.any(1, keepdims=True), disjoint, fallback), np.float64)


def _find_outliers(vectors: _Vectors, usable: NDArray[np.bool_], days: Float) -> NDArray[np.bool_]:
    """Vectors (N, n) far across the median direction of the longer half of their cell's pairs."""
    outliers = np.zeros(usable.shape, bool)
    cells = usable.any(0)
    values = vectors.values[..., cells]
    sigma = vectors.sigma[..., cells]
    usable = usable[:, cells]
    if not cells.any():
        return outliers
    baselines = np.where(usable, days[:, None], np.nan)
    longer = baselines >= median_valid(baselines.T)
    x, y = median_valid(np.where(longer[:, None], values, np.nan).T).T
    angle = np.arctan2(y, x)
    normal = np.stack([-np.sin(angle), np.cos(angle)])
    error = np.where(usable, np.sqrt(((normal * sigma) ** 2).sum(1)), np.nan)
    z = np.abs((normal * values).sum(1)) / error
    outliers[:, cells] = z > OUTLIER_SIGMAS * np.maximum(MAD_TO_SIGMA * median_valid(z.T), 1.0)
    return outliers


def _propagate(vectors: _Vectors, weights: Float, references: Float, network: PairNetwork) -> tuple[Float, Float]:
    """Variance of the weighted sum of each pair's references, and its covariance with the pair: (N, 2, n) each."""
    local = subtract_parts(vectors.sigma, vectors.registration, min_fraction=0)
    variance = _sum_pairs(references, weights[:, None] ** 2 * local)
    covariance = np.zeros(variance.shape)
    per_image = vectors.registration / np.sqrt(2)
    for image in np.union1d(network.image1, network.image2):
        sign = (network.image2 == image).astype(np.float64) - (network.image1 == image)
        rows = np.flatnonzero(sign)
        effect = sign[rows, None, None] * per_image[rows]
        on_sum = _sum_pairs(references[:, rows], weights[rows, None] * effect)
        variance += on_sum**2
        covariance[rows] += effect * on_sum[rows]
    return variance, covariance


def _sum_pairs(references: Float, values: Float) -> Float:
    return np.tensordot(references, values, 1)

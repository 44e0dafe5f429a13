"""The error of a cell's mean, split into the part that neighbours can reduce and the part that they share.

Each source of error is propagated through the weights of the pairs. All variances are in (meter/year)^2.
"""

import math
from typing import NamedTuple

from ...core._jit.cache import njit
from ...core._jit.median import clear, square
from .._numerics.structs import JIT
from .model import ACROSS_FRACTION, OWN_CHANGE_SHARE, UNSTEADY_FRACTION, Cell, Estimate, Float, Model, Scratch
from .pairs import Pairs
from .weights import project, propagate_walk

_SCALE_PRIOR_PAIRS = 4.0
"""The stated errors weigh as much as this many pairs when the variance is scaled up to the observed scatter."""
_MAX_SCATTER = 6.0
"""No pair adds more to the scatter than this many times its expected variance."""
_CLIPPED_FRACTION = 0.1
"""The fraction of any speed variation beyond the usual that counts as error: robust weights cut the peak of a surge."""


class CellErrors(NamedTuple):
    """The standard errors of a cell's mean velocity, split into local and common parts [meter/year]."""

    local_x: float
    """The error of vx that averaging with neighbouring cells can reduce."""
    local_y: float
    """The error of vy that averaging with neighbouring cells can reduce."""
    common_x: float
    """The error of vx that neighbours share."""
    common_y: float
    """The error of vy that neighbours share."""


class _PairTerms(NamedTuple):
    """The parts of the variance of a cell's mean velocity to which each pair adds one term."""

    stated_x: float
    """The variance of vx if the pairs had only their stated errors of matching, and these were independent."""
    stated_y: float
    """The variance of vy under the same assumption."""
    own_changes: float
    """The variance that `OWN_CHANGE_SHARE` adds only to even out the weights. It is not part of the reported error."""
    bias: float
    """The variance from the bias of all matches."""


@njit(**JIT, inline="always")
def split_errors(cell: Cell, n: int, pairs: Pairs, model: Model, mean: Estimate, scratch: Scratch) -> CellErrors:
    """Return the local and the common errors of the mean that `solve_weights` has given."""
    speed = math.sqrt(square(mean.flow))
    terms = _propagate_pair_terms(cell, n, pairs, model, speed)
    sun = model.sun_variance * project(cell, n, cell.weight, pairs.sun) ** 2
    unsteady = _propagate_unsteady_flow(cell, n, pairs, model, scratch)
    offset_x = _propagate_registration(cell, n, pairs, pairs.registration[0], scratch)
    offset_y = _propagate_registration(cell, n, pairs, pairs.registration[1], scratch)
    shared = 0.0
    for group in range(len(pairs.shared)):
        shared += project(cell, n, cell.weight, pairs.shared[group]) ** 2

    # The rest of the posterior variance is local, and is divided between x and y as the stated variances are.
    rest = mean.variance - sun - unsteady - terms.own_changes - shared - (offset_x + offset_y) / 2
    stated = terms.stated_x + terms.stated_y
    local = max(rest, stated / 2) * _estimate_variance_factor(cell, n, pairs, model, mean.flow)
    local_share_x = terms.stated_x / stated if stated > 0 else 0.5

    # Two errors are not in the posterior variance: the bias, and the peaks that robust weights cut.
    shared += terms.bias
    unsteady += (_CLIPPED_FRACTION * (model.unsteady_fraction - UNSTEADY_FRACTION) * speed) ** 2

    # Changes of speed lie mostly along the flow.
    flow_share_x = mean.flow.real**2 / speed**2 if speed > 0 else 0.5
    unsteady_x = unsteady * max(flow_share_x, ACROSS_FRACTION**2)
    unsteady_y = unsteady * max(1 - flow_share_x, ACROSS_FRACTION**2)
    # Half of the drift with the sun follows the slope of the cell, and is local. The other half follows the sun alone.
    return CellErrors(
        local_x=math.sqrt(2 * local * local_share_x + sun / 2),
        local_y=math.sqrt(2 * local * (1 - local_share_x) + sun / 2),
        common_x=math.sqrt(offset_x + shared + sun / 2 + unsteady_x),
        common_y=math.sqrt(offset_y + shared + sun / 2 + unsteady_y),
    )


@njit(**JIT)
def _propagate_pair_terms(cell: Cell, n: int, pairs: Pairs, model: Model, speed: float) -> _PairTerms:
    """Return the variances of the mean from the stated errors, from the pairs' own changes, and from the bias."""
    stated_x = 0.0
    stated_y = 0.0
    own_changes = 0.0
    bias = 0.0
    for k in range(n):
        p = cell.pair[k]
        weight = cell.weight[k]
        change_variance = (model.unsteady_fraction * speed * cell.travel[k]) ** 2
        stated_x += (weight * pairs.years[p]) ** 2 * cell.vx_variance[k]
        stated_y += (weight * pairs.years[p]) ** 2 * cell.vy_variance[k]
        own_changes += weight**2 * OWN_CHANGE_SHARE * change_variance * pairs.unsteady_share[p]
        bias += weight * model.bias
    return _PairTerms(stated_x=stated_x, stated_y=stated_y, own_changes=own_changes, bias=bias**2)


@njit(**JIT)
def _propagate_unsteady_flow(cell: Cell, n: int, pairs: Pairs, model: Model, scratch: Scratch) -> float:
    """Return the variance of the mean from changes of speed: at random, with the seasons, and outside the period."""
    return (
        model.walk_variance * propagate_walk(cell, n, pairs, cell.weight, scratch).variance
        + model.season_variance * project(cell, n, cell.weight, pairs.season_cosine) ** 2
        + model.outside_variance * project(cell, n, cell.weight, pairs.before) ** 2
        + model.season_variance * project(cell, n, cell.weight, pairs.season_sine) ** 2
        + model.outside_variance * project(cell, n, cell.weight, pairs.after) ** 2
    )


@njit(**JIT)
def _propagate_registration(cell: Cell, n: int, pairs: Pairs, errors: Float, scratch: Scratch) -> float:
    """Return the variance that registration `errors` (pairs,) of one component [m] cause in the mean velocity.

    They may be errors of pairs or of images; whichever gives the larger variance counts.
    """
    clear(scratch.image_sums, len(scratch.image_sums))
    of_pairs = 0.0
    for k in range(n):
        p = cell.pair[k]
        error = cell.weight[k] * errors[p]
        of_pairs += error**2
        scratch.image_sums[pairs.image2[p]] += error
        scratch.image_sums[pairs.image1[p]] -= error
    of_images = 0.0
    for k in range(n):
        p = cell.pair[k]
        for image in (pairs.image1[p], pairs.image2[p]):
            of_images += scratch.image_sums[image] ** 2 / 2
            scratch.image_sums[image] = 0.0  # each image counts once
    return max(of_pairs, of_images)


@njit(**JIT)
def _estimate_variance_factor(cell: Cell, n: int, pairs: Pairs, model: Model, flow: complex) -> float:
    """Return the factor, at least 1, by which the squared residuals of the good pairs exceed their variances."""
    speed = math.sqrt(square(flow))
    sum_of_squares = 0.0
    n_good = 0.0
    for k in range(n):
        change_variance = (model.unsteady_fraction * speed * cell.travel[k]) ** 2
        variance = cell.stated_variance[k] + change_variance + model.sun_variance * pairs.sun[cell.pair[k]] ** 2
        residual = cell.displacement[k] - flow * cell.travel[k]
        sum_of_squares += cell.p_good[k] * min(square(residual) / (2 * variance), _MAX_SCATTER)
        n_good += cell.p_good[k]
    degrees_of_freedom = max(n_good - 1, 0.0)
    return max(1.0, (sum_of_squares + _SCALE_PRIOR_PAIRS) / (degrees_of_freedom + _SCALE_PRIOR_PAIRS))

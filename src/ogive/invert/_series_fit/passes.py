"""The iterative fit of one cell: solve, estimate variances and classify pairs, admitting ever longer baselines."""

import math
from typing import NamedTuple

from ...core._jit.cache import njit
from .._calendar import OMEGA
from .._numerics.structs import JIT
from .bridges import bridge_gaps
from .classes import classify, start_classes
from .extra_errors import estimate_lasting_variance, estimate_steady_variance
from .model import ACROSS, ALONG, ENOUGH, N_SHAPES, SNOW_SHAPE, SUN_SHAPE, Cell, Estimate, Image, Settings, State
from .read import measure_observed_speed
from .start import start_from_short_pairs
from .system import solve, update_residuals
from .variances import learn_errors, learn_terms, set_variances, start_variances

_PASSES_WITH_ALL_PAIRS = 2
_SIGMA_TOLERANCES = 5
"""The iteration goes on while any prior sigma changes by a fraction of this many times `Settings.tolerance`. Variances
matter less than the classes of the pairs: a tenth more of one error hardly moves the series."""


class Findings(NamedTuple):
    """The results of a cell's fit besides its posterior: the removed shading, and two extra variances."""

    shading: float
    """The root mean square of the velocity that shading had added across the flow, and that was removed [m/day]."""
    lasting_variance: float
    """The variance of an error of the velocity that lasts for months [(m/day)2]."""
    steady_variance: float
    """The variance of an error of the velocity that is the same at all times [(m/day)2]."""


@njit(**JIT)
def fit_cell(cell: Cell, settings: Settings, kappa: float) -> Findings:
    """Estimate the classes of a cell's pairs and its variances. `kappa` is the prior relative change per month.

    Changes: every estimated field of `cell`. Afterwards the variances are those along x and y, ready for `solve`.
    """
    state = cell.state[0]
    state.kappa = kappa
    state.is_corrected = settings.is_corrected
    start = start_from_short_pairs(cell, settings)
    _set_flow(state, state.initial_velocity, settings.slowest)
    start_classes(state)
    start_variances(cell, start.running_median, start.overdispersion)

    longest_baseline = 0.0
    for pair in cell.pairs:
        longest_baseline = max(longest_baseline, pair.days)
    max_days = start.max_days
    observed = Estimate(0.0, math.inf)
    of_short_pairs = observed  # the clearest motion that the pairs show before the long ones enter
    are_classes_settled = False
    for number in range(settings.max_passes):
        sigma_change = set_variances(cell, state.heading, state.across_share)
        if are_classes_settled and sigma_change < _SIGMA_TOLERANCES * settings.tolerance:
            break

        observed = _solve_both_components(cell)
        is_clearer = observed.speed * of_short_pairs.sigma > of_short_pairs.speed * observed.sigma
        if number == 0 or (max_days <= settings.long_days + 0.5 and is_clearer):
            of_short_pairs = observed

        learn_errors(cell)
        if cell.pairs.size >= ENOUGH:  # among a few pairs, any outlier could be made an event
            learn_terms(cell, settings)

        passes_left = settings.max_passes - number - 1
        max_days = _lengthen_max_baseline(max_days, settings.long_days, passes_left)
        # No pair enters after the last pass, because nothing would test it.
        entering_days = max_days if passes_left > 0 else 0.0
        changed_share = classify(cell, settings, entering_days, observed)
        has_bridged = bridge_gaps(cell, entering_days)
        have_all_been_tested = number > 0 and max_days >= 2 * longest_baseline
        are_classes_settled = have_all_been_tested and changed_share < settings.tolerance and not has_bridged
        _set_flow(state, _measure_mean_flow(cell), settings.slowest)

    shading = _remove_shading_across(cell)
    lasting_variance = estimate_lasting_variance(cell, of_short_pairs, observed)
    if start.fast_pair >= 0 and cell.pairs[start.fast_pair].weight > 0:
        # The fit has kept a fast season. That explains why the short pairs are faster than the mean.
        of_short_pairs = observed
    steady_variance = estimate_steady_variance(cell, of_short_pairs, observed, settings.contrast)
    # Both components are read with the same prior, so that the series follows ice that turns.
    set_variances(cell, complex(1.0, 0.0), 1.0)
    return Findings(shading, lasting_variance, steady_variance)


@njit(**JIT)
def _lengthen_max_baseline(max_days: float, long_days: float, passes_left: int) -> float:
    """Double the longest baseline that may enter, with one stop at `long_days`. The last passes take all pairs."""
    if passes_left <= _PASSES_WITH_ALL_PAIRS:
        return math.inf
    if max_days < long_days:
        return min(2 * max_days, long_days + 0.5)
    return 2 * max_days


@njit(**JIT, inline="always")
def _solve_both_components(cell: Cell) -> Estimate:
    """Solve along the flow and across it, and return the speed that the pairs in the fit show.

    Changes: the fields that `update_residuals` names.
    """
    heading = cell.state[0].heading
    along = solve(cell, ALONG, heading)
    observed = measure_observed_speed(cell, along)
    update_residuals(cell, ALONG, along)
    update_residuals(cell, ACROSS, solve(cell, ACROSS, heading * 1j))
    return observed


@njit(**JIT)
def _measure_mean_flow(cell: Cell) -> complex:
    """Return the fitted mean velocity from the first image to the last [m/day]."""
    state = cell.state[0]
    first = cell.images[0]
    last = cell.images[-1]
    displacement = state.heading * (_locate_ice(last) - _locate_ice(first))
    return state.initial_velocity + displacement * (1 / (last.time - first.time))


@njit(**JIT)
def _locate_ice(image: Image) -> complex:
    """Return the apparent position in an image minus the image's own error, as along-flow + i across-flow."""
    return complex(image.position[ALONG] - image.residual[ALONG], image.position[ACROSS] - image.residual[ACROSS])


@njit(**JIT)
def _set_flow(state: State, flow: complex, slowest: float) -> None:
    """Set `flow`, `heading` and `reference_speed` of the state."""
    speed = abs(flow)
    state.flow = flow
    state.heading = flow * (1 / speed) if speed > 0 else complex(1.0, 0.0)
    state.reference_speed = max(speed, slowest)


@njit(**JIT)
def _remove_shading_across(cell: Cell) -> float:
    """Subtract the yearly shading error across the flow, and return the root mean square of its velocity [m/day].

    In that direction, a yearly wave cannot be seasonal motion.

    Changes: `displacement` of the pairs.
    """
    squared_amplitude = 0.0
    for shape in (SUN_SHAPE, SNOW_SHAPE):
        term = cell.terms[cell.terms.size - N_SHAPES + shape]
        amplitude = 1j * cell.state[0].heading * term.residual[ACROSS]
        for pair in cell.pairs:
            pair.displacement -= amplitude * (cell.shapes[pair.second, shape] - cell.shapes[pair.first, shape])
        # Noise alone gives an amplitude the square of its own error.
        squared_amplitude += term.residual[ACROSS] ** 2
        squared_amplitude -= term.posterior_variance[ACROSS]
    return OMEGA * math.sqrt(max(squared_amplitude, 0.0) / 2)
